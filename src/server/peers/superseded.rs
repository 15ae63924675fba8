//! Whether another member of this node's cluster has been recovered. Only the refusal of a member that
//! this node has dialled counts, because anybody can call under a member's name.

use crate::recover::superseded;
use log::warn;
use std::path::Path;

#[derive(Debug, Default)]
pub(crate) struct Superseded {
    /// The recovered member that has refused this node since the last call of `follow`.
    refused_by: Option<String>,
    by: Option<String>,
}

impl Superseded {
    /// The name of the recovered member.
    pub fn by(&self) -> Option<&str> {
        self.by.as_deref()
    }

    pub(super) fn note_recovered(&mut self, name: &str) {
        self.refused_by = Some(name.to_owned());
    }

    /// Once a second: keeps the data directory's record in step. A cluster with a leader lives on,
    /// whatever has become of one member.
    pub fn follow(&mut self, data_dir: &Path, has_leader: bool) {
        let recorded = superseded::read(data_dir);
        let by = self.refused_by.take().or_else(|| recorded.clone()).filter(|_| !has_leader);
        if by != recorded
            && let Err(error) = superseded::write(data_dir, by.as_deref())
            && by != self.by
        {
            warn!(
                "the recovery of another member cannot be recorded in the data directory: {error}"
            );
        }
        self.by = by;
    }
}
