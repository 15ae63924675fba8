//! Whether a recovery has replaced this node's cluster. Then this node takes no part in consensus any
//! more, or a voter that returns could revive the old cluster with it.
//!
//! Only a refusal at a voter's address counts. Anybody can call under a member's name, and a standby may
//! be recovered in a drill.

use crate::config::Config;
use crate::recover::superseded;
use log::warn;
use std::path::Path;
use std::time::Instant;

/// A leader without a majority steps down, and its followers notice, within so many election timeouts.
const DEPOSED_ELECTIONS: u32 = 4;

#[derive(Debug)]
pub(crate) struct Superseded {
    /// The node of a recovered cluster that has refused this one since the last call of `follow`.
    refused_by: Option<String>,
    first_refused_at: Option<Instant>,
    /// This cluster has kept a leader in spite of such refusals, so it has only lost a member.
    has_gone_on: bool,
    by: Option<String>,
}

impl Superseded {
    pub(super) fn open(data_dir: &Path) -> Self {
        let by = superseded::read(data_dir);
        Superseded { refused_by: None, first_refused_at: None, has_gone_on: false, by }
    }

    /// The name of a node of the recovered cluster.
    pub fn by(&self) -> Option<&str> {
        self.by.as_deref()
    }

    pub(super) fn note_refusal(&mut self, name: &str) {
        self.refused_by = Some(name.to_owned());
    }

    /// Call this once a second. An operator may have deleted the record in the data directory.
    pub fn follow(&mut self, config: &Config, has_leader: bool, now: Instant) {
        if self.refused_by.is_some() {
            let lasted = now - *self.first_refused_at.get_or_insert(now);
            self.has_gone_on |= has_leader && lasted >= config.election * DEPOSED_ELECTIONS;
        }
        let refused_by = self.refused_by.take().filter(|_| !has_leader && !self.has_gone_on);
        let data_dir = &config.data_dir;
        let recorded = superseded::read(data_dir);
        if let Some(name) = refused_by.as_ref().filter(|_| recorded.is_none())
            && let Err(error) = superseded::write(data_dir, name)
            && self.by.is_none()
        {
            warn!("the recovery of this cluster cannot be recorded in the data directory: {error}");
        }
        self.by = recorded.or(refused_by);
    }
}
