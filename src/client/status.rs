//! Reads the status of servers.

use super::call::{self, Attempts};
use super::connection::{Dial, Lost, ServerConnection};
use super::error::is_denial;
use super::patience::Patience;
use super::{Client, ClientError, ErrorCause, UserPassword};
use raftkv_kv::{Answer, Request};
use raftkv_protocol::binary::client::{ReplyBody, RequestBody};
use raftkv_protocol::binary::hello::Welcome;
use raftkv_raft::Standing;
use std::time::{Duration, Instant};

/// What a server says of itself to everybody.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerPlace {
    pub name: String,
    /// The id of its data folder.
    pub incarnation: u64,
    pub standing: Standing,
}

impl Client {
    /// The status of the leader, as in [`Client::status`]. A read just before proves that it leads.
    pub fn leader_status(&mut self) -> Result<Vec<(String, String)>, ClientError> {
        let began = Instant::now();
        let mut call = Attempts::read(self.config.total_timeout);
        loop {
            self.ask(Request::Digest, &mut call)?;
            let server = self.route.leader().expect("it has just answered").to_owned();
            let reason = match self.status(&server) {
                Ok(fields) if leads(&fields) => return Ok(fields),
                Ok(_) => "no longer leads".to_owned(),
                Err(reason) if is_denial(&reason) => {
                    let message = format!("{server} refused the request: {reason}");
                    return Err(self.give_up(ErrorCause::Rejected(message), false));
                }
                Err(reason) => reason,
            };
            self.route.failed(&server, reason);
            self.end_of_round(began.elapsed(), &call);
        }
    }

    /// The status of one server: names and values. Makes one attempt, without redirects. The error says
    /// why there is no answer.
    pub fn status(&mut self, server: &str) -> Result<Vec<(String, String)>, String> {
        let timeout = self.config.request_timeout;
        let user = self.config.user.clone();
        let reply = self.connect_once(server, user.as_ref(), |connection, patience| {
            connection.ask(&RequestBody::Status, timeout, patience)
        });
        match reply? {
            ReplyBody::Status(fields) => Ok(fields),
            ReplyBody::Answer(Answer::Failed(failure)) => Err(call::in_words(&failure)),
            ReplyBody::Answer(_) | ReplyBody::Changes(_) | ReplyBody::LoggedIn => {
                Err("answered something else than its status".to_owned())
            }
        }
    }

    /// Who a server is, and whether it belongs to a cluster. Every server tells this before it asks for
    /// a user. Makes one attempt.
    pub fn place(&mut self, server: &str) -> Result<ServerPlace, String> {
        self.connect_once(server, None, |connection, _| {
            let Welcome { name, incarnation, standing, .. } = connection.welcome.clone();
            Ok(ServerPlace { name, incarnation, standing })
        })
    }

    fn connect_once<T>(
        &mut self,
        server: &str,
        user: Option<&UserPassword>,
        ask: impl FnOnce(&mut ServerConnection, &mut Patience<'_>) -> Result<T, Lost>,
    ) -> Result<T, String> {
        let Client { config, pause, .. } = self;
        let mut stop = || pause(Duration::ZERO).is_break();
        let mut patience = Patience::new(None, &mut stop);
        let dial = Dial { user, ..config.dial() };
        let answer = ServerConnection::open(server, &dial, &mut patience)
            .and_then(|mut connection| ask(&mut connection, &mut patience));
        answer.map_err(|lost| call::printable(&lost.reason))
    }
}

fn leads(fields: &[(String, String)]) -> bool {
    fields.iter().any(|(name, value)| name == "raft_role" && value == "leader")
}
