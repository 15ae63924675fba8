//! What saves of Redis's files need from the server: disk space, and the time after the last turn.

use super::{Server, ServerError};
use crate::host;
use crate::wal::Disk;

impl<D: Disk> Server<D> {
    /// After each turn.
    #[inline]
    pub(super) fn free_space_for_save(&mut self) -> Result<(), ServerError> {
        let Some(files) = self.handlers.redis.saves.files.as_mut().filter(|it| it.lacks_space())
        else {
            return Ok(());
        };
        // The end of a snapshot makes the one before it needless, and most of the log.
        if !self.replica.free_space().map_err(ServerError::Wal)?
            && !self.replica.storage().is_taking_snapshot
        {
            files.note_no_more_space();
        }
        Ok(())
    }

    /// The node has stopped serving, so this takes all steps at once.
    pub(super) fn save_at_stop(&mut self) -> Result<(), ServerError> {
        let is_member = !self.has_left();
        let Some(files) = self.handlers.redis.saves.files.as_mut().filter(|_| is_member) else {
            return Ok(());
        };
        let is_sigint = self.stopping.as_ref().is_some_and(|stopping| stopping.why == "SIGINT");
        let by_signal = if is_sigint { files.saves_at_sigint } else { files.saves_at_sigterm };
        if !files.begin_at_stop(by_signal, self.replica.inputs(), host::now()) {
            return Ok(());
        }
        while files.is_running() {
            files.go_on(self.replica.inputs(), host::now());
            if files.lacks_space() && !self.replica.free_space().map_err(ServerError::Wal)? {
                files.note_no_more_space();
            }
        }
        files.result_at_stop().map_err(ServerError::Files)
    }
}
