//! Why a request has failed, where its code does not say enough.
//!
//! The codes of a [`Failure`] are part of the wire protocol, and clients know no others. So a cause
//! travels as the beginning of the message, and only [`Cause::find`] knows those texts.

use crate::redis::WOULD_WRITE;
use crate::{Failure, FailureCode, STORE_IS_FULL, USERS_HAVE_CHANGED};
use raftkv_raft::ChangeError;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// Only requests that make the store larger are refused.
    StoreFull,
    /// The client's node is behind with the users.
    UsersChanged,
    /// A restore or an import is incomplete.
    Loading,
    /// The cluster follows a Redis.
    ReadOnly,
    NoLogin,
    WrongPassword,
    NoPermission,
    WrongType,
    /// A command that was tried as a read would change a key.
    WouldWrite,
    Members(ChangeError),
}

impl Cause {
    #[cold]
    fn find(has_marker: &dyn Fn(&str, Cause) -> bool) -> Option<Cause> {
        use ChangeError::{AlreadyVoter, NotCaughtUp, WouldLoseQuorum};
        const MARKERS: [(&str, Cause); 9] = [
            (STORE_IS_FULL, Cause::StoreFull),
            (USERS_HAVE_CHANGED, Cause::UsersChanged),
            ("LOADING ", Cause::Loading),
            ("READONLY You can't write", Cause::ReadOnly),
            ("NOAUTH ", Cause::NoLogin),
            ("WRONGPASS ", Cause::WrongPassword),
            ("NOPERM ", Cause::NoPermission),
            ("WRONGTYPE ", Cause::WrongType),
            (WOULD_WRITE, Cause::WouldWrite),
        ];
        let marked = MARKERS.into_iter().find(|(marker, cause)| has_marker(marker, *cause));
        marked.map(|(_, cause)| cause).or_else(|| {
            let mut errors = [WouldLoseQuorum, AlreadyVoter, NotCaughtUp].into_iter();
            errors.find(|it| has_marker(&it.to_string(), Cause::Members(*it))).map(Cause::Members)
        })
    }

    /// The cause of an error in RESP, as the state machine replies it.
    #[inline]
    pub fn of_reply(reply: &[u8]) -> Option<Cause> {
        let error = reply.strip_prefix(b"-")?;
        Cause::find(&|marker, _| error.starts_with(marker.as_bytes()))
    }

    /// Whether a text for people quotes a failure with this cause, as the client's errors do.
    pub fn is_quoted_in(self, text: &str) -> bool {
        Cause::find(&|marker, cause| cause == self && text.contains(marker)).is_some()
    }
}

impl Failure {
    pub fn cause(&self) -> Option<Cause> {
        let begins = |code, marker: &str| self.code == code && self.message.starts_with(marker);
        Cause::find(&|marker, cause| match cause {
            Cause::StoreFull | Cause::UsersChanged | Cause::Loading => {
                begins(FailureCode::Overloaded, marker)
            }
            // The name of the member comes first.
            Cause::Members(_) => self.message.contains(marker),
            _ => begins(FailureCode::NotPossible, marker),
        })
    }

    /// Whether the store is full: only requests that make it larger are refused.
    pub fn is_store_full(&self) -> bool {
        self.cause() == Some(Cause::StoreFull)
    }

    /// Whether the node that the client asked is behind with the users.
    pub fn is_about_users(&self) -> bool {
        self.cause() == Some(Cause::UsersChanged)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_has_the_cause_that_it_was_made_with_and_not_one_that_it_quotes() {
        assert_eq!(Failure::loading().cause(), Some(Cause::Loading));
        assert_eq!(Failure::read_only().cause(), Some(Cause::ReadOnly));
        assert_eq!(Failure::wrong_type().cause(), Some(Cause::WrongType));
        let message = format!("no member is called '{STORE_IS_FULL}'");
        assert_eq!(Failure { code: FailureCode::Overloaded, message, leader: None }.cause(), None);
        assert_eq!(Cause::of_reply(b"+WRONGTYPE is a value\r\n"), None);
    }
}
