//! Redis's client libraries against real clusters.

mod commands;
mod import;
mod languages;
mod python;
mod queues;
mod scripts;
mod suites;
