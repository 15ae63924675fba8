//! Reads and changes single users, for `cltraft user`.

use super::call::{Attempts, printable};
use super::connection::{Lost, ServerSocket};
use super::patience::Patience;
use super::{Client, ClientError, ErrorCause};
use raftkv_kv::{Answer, AuthChange, Command, Outcome, Refusal, Request, UsersChange};
use raftkv_raft::Index;
use raftkv_util::resp::{put_array, put_bulk};
use std::time::Duration;

impl Client {
    /// Makes one attempt that may have an effect, because a second one would be refused if the first had
    /// succeeded.
    #[doc(hidden)]
    pub fn change_user(&mut self, change: AuthChange<'_>) -> Result<Index, ClientError> {
        let command = Command::Users(UsersChange::Auth(change)).to_bytes();
        let mut call = Attempts::once(self.config.total_timeout);
        match self.ask(Request::Write { command: command.into() }, &mut call)? {
            Answer::Written { outcome: Outcome::Put, index, .. } => Ok(index),
            Answer::Written { outcome: Outcome::Refused(refusal @ Refusal::User(_)), .. } => {
                Err(self.give_up(ErrorCause::Refused(refusal), false))
            }
            other => Err(self.nonsense(&other, true)),
        }
    }

    /// The lines of `ACL LIST`. The binary protocol has no such request, so this one speaks RESP.
    #[doc(hidden)]
    pub fn list_users(&mut self) -> Result<Vec<String>, ClientError> {
        // The leader has applied every acknowledged change. A read finds it. A user who may not read
        // gets the list of any server.
        let servers = match self.digest() {
            Ok(_) => self.route.leader().map(str::to_owned).into_iter().collect(),
            Err(error) if matches!(error.why(), ErrorCause::Rejected(_)) => {
                self.config.servers.clone()
            }
            Err(error) => return Err(error),
        };
        for server in servers {
            match self.list_users_at(&server) {
                Ok(lines) => return Ok(lines),
                Err(Lost { is_refused: true, reason, .. }) => {
                    let message = format!("{server} refused the request: {}", printable(&reason));
                    return Err(self.give_up(ErrorCause::Rejected(message), false));
                }
                Err(lost) => self.lost(&server, lost),
            }
        }
        Err(self.give_up(ErrorCause::Rejected("no server listed the users".to_owned()), false))
    }

    fn list_users_at(&mut self, server: &str) -> Result<Vec<String>, Lost> {
        let Client { config, pause, .. } = self;
        let mut stop = || pause(Duration::ZERO).is_break();
        let mut patience = Patience::new(None, &mut stop);
        let mut socket = ServerSocket::open(server, &config.dial(), &mut patience)?;
        let mut ask = |words: &[&str]| {
            let mut request = Vec::new();
            put_array(&mut request, words.len());
            words.iter().for_each(|word| put_bulk(&mut request, word.as_bytes()));
            let timeout = config.total_timeout.unwrap_or(config.request_timeout);
            socket.send(&request, timeout, &mut patience)?;
            read_strings(|| socket.receive_line(timeout, &mut patience))
        };
        if let Some((user, password)) = &config.user {
            ask(&["AUTH", user, password])?;
        }
        ask(&["ACL", "LIST"])
    }
}

/// Reads `+OK`, an error, or an array of strings. No rule of a user has a line break, so each string is
/// the line after its length.
fn read_strings(mut line: impl FnMut() -> Result<String, Lost>) -> Result<Vec<String>, Lost> {
    let head = line()?;
    let count = match head.split_at_checked(1) {
        Some(("+", _)) => Some(0),
        Some(("-", error)) => return Err(Lost { is_refused: true, ..Lost::new(error) }),
        Some(("*", count)) => count.parse::<u16>().ok(),
        _ => None,
    };
    let count = count.ok_or_else(|| Lost::new("answered something else than the users"))?;
    (0..count).map(|_| line().and_then(|_length| line())).collect()
}
