//! Reads the snapshots and the log that a node still has, for `cltraft undo` and `cltraft history`.

use super::{Client, ClientError};
use raftkv_kv::{Answer, BackupPart, BackupRequest, Request};
use raftkv_kv::{PAST_LOG_TERM, PAST_TERM_FLAG};
use raftkv_raft::{Index, Position};
use std::rc::Rc;

impl Client {
    /// Entries from `first` on; with 0, the list of snapshots. Without a server, the leader answers.
    #[doc(hidden)]
    pub fn past_log(
        &mut self,
        server: Option<&str>,
        first: Index,
    ) -> Result<Rc<[u8]>, ClientError> {
        let offset = u64::from(server.is_none());
        self.past_piece(server, BackupRequest::Piece { index: first, term: PAST_LOG_TERM, offset })
    }

    /// It is empty at the end of the snapshot.
    #[doc(hidden)]
    pub fn past_snapshot(
        &mut self,
        server: &str,
        Position { index, term }: Position,
        offset: u64,
    ) -> Result<Rc<[u8]>, ClientError> {
        let term = term | PAST_TERM_FLAG;
        self.past_piece(Some(server), BackupRequest::Piece { index, term, offset })
    }

    /// The leader that has answered last, and then the other configured servers.
    #[doc(hidden)]
    pub fn servers_from_leader(&self) -> Vec<String> {
        let leader = self.route.leader();
        let others =
            self.config.servers.iter().map(String::as_str).filter(|it| Some(*it) != leader);
        leader.into_iter().chain(others).map(str::to_owned).collect()
    }

    fn past_piece(
        &mut self,
        server: Option<&str>,
        request: BackupRequest,
    ) -> Result<Rc<[u8]>, ClientError> {
        let answer = match server {
            Some(server) => self.ask_at(server, Request::Backup(request))?,
            None => self.read(Request::Backup(request))?,
        };
        match answer {
            Answer::Backup { part: BackupPart::Piece(bytes), .. } => Ok(bytes),
            other => Err(self.nonsense(&other, false)),
        }
    }
}
