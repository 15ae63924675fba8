//! Tells a server who the client is, on each new connection.

use super::connection::{Lost, ServerConnection};
use super::patience::Patience;
use raftkv_kv::Answer;
use raftkv_protocol::binary::client::{ReplyBody, RequestBody};
use std::time::Duration;

/// A name and its password.
pub type UserPassword = (String, String);

impl ServerConnection {
    pub(super) fn log_in(
        &mut self,
        (user, password): &UserPassword,
        timeout: Duration,
        patience: &mut Patience<'_>,
    ) -> Result<(), Lost> {
        let (user, password) = (user.clone(), password.clone().into_bytes());
        match self.ask(&RequestBody::LogIn { user, password }, timeout, patience) {
            Ok(ReplyBody::LoggedIn) => Ok(()),
            Ok(ReplyBody::Answer(Answer::Failed(failure))) => {
                // A node that has just started may not know the user yet.
                let is_refused = failure.code != raftkv_kv::FailureCode::Overloaded;
                Err(Lost { is_refused, ..Lost::new(failure.message) })
            }
            Ok(_) => Err(Lost::new("did not answer whether the password is right")),
            // The caller's own request has not left.
            Err(lost) => Err(Lost { sent: false, ..lost }),
        }
    }
}
