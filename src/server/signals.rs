//! What a node does when a signal asks for something ([`raftkv_net::Asks`]).

use super::{Server, observe};
use log::info;
use raftkv_net::{Asks, asks, signal_name};
use raftkv_wal::Disk;
use std::time::Instant;

/// The sections of `INFO` that a node writes into its log when it is asked how it is. Members and
/// peers are in what `WHY` says, as far as anything is wrong with them.
const TOLD_SECTIONS: [&str; 6] =
    ["Server", "Clients", "Raft", "Replication", "Persistence", "Keyspace"];

impl<D: Disk> Server<D> {
    /// Returns whether the node ends now: the second signal that asks it to stop asks for no patience.
    pub(super) fn signalled(&mut self, signal: i32, now: Instant) -> bool {
        let name = &self.config.name;
        match asks(signal) {
            Asks::ToStop => {
                let Some(stopping) = &mut self.stopping else {
                    self.begin_to_stop(signal, now);
                    return false;
                };
                stopping.why = signal_name(signal);
                if self.handlers.redis.saves.files.take().is_some() {
                    log::warn!("a second signal ends {name} without saving Redis's files");
                }
                return true;
            }
            // Not a second one: the shell and the kernel may both send it.
            Asks::ToReload if self.stopping.is_some() => {}
            Asks::ToReload if self.terminal.is_lost() => {
                info!("{name} has lost its terminal");
                self.begin_to_stop(signal, now);
            }
            Asks::ToReload => info!("{name} has nothing to reload, and goes on: SIGHUP"),
            Asks::ForState => self.tell_state(signal, now),
            // It may have been stopped in the middle of a turn. Then no wait was too long.
            Asks::ToGoOn => self.look_for_pause(self.next_tick, now),
            Asks::Nothing => {}
        }
        false
    }

    /// For an operator who can reach the process, and not its port: what `WHY` says, and some of `INFO`.
    fn tell_state(&self, signal: i32, now: Instant) {
        let name = &self.config.name;
        let view = self.view(now);
        let why = view.why();
        info!("{name} is {}: {} ({})", why.level.name(), why.headline, signal_name(signal));
        why.details.iter().for_each(|detail| info!("{name} tells: {detail}"));
        let sections = view.sections();
        let told = sections.iter().filter(|(title, _)| TOLD_SECTIONS.contains(title));
        told.for_each(|section| info!("{name} tells: {}", observe::line(section)));
    }
}
