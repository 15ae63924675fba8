//! Tests of whole servers that wait for time to pass, or that measure it.

mod abandoned;
mod balancers;
mod blocking;
mod clocks;
mod deliveries;
mod denials;
mod everysec;
mod expiry;
mod held_pops;
mod leases;
mod levels;
mod load;
mod maintenance;
mod memory;
mod messages;
mod nesting;
mod restarts;
mod round_trips;
mod service;
mod settings;
mod timing;
mod tracking;
mod users;
mod wait;
mod watch;
mod zones;
