//! What a connection can make this node hold before it has logged in.
//!
//! A long request is refused at its head. A login takes effect before the next request is read, so a
//! long write may follow it in the same pipeline. As in Redis, a connection is closed if it sends a long
//! command in RESP, or piles up replies or calls.
//!
//! The sizes are compared first, so that other requests do not pay for a look at the users.

use super::context::Context;
use super::users::Login;
use raftkv_protocol::acl;
use raftkv_protocol::http1::HttpRequest;
use raftkv_protocol::redis::resp;

/// The longest request in RESP or in the binary protocol. Each password for an inline `AUTH` fits.
pub const UNAUTHENTICATED_REQUEST_BYTES_MAX: usize = 64 * 1024;
/// Limit of the unread replies and the open calls of one connection.
pub const UNAUTHENTICATED_HELD_BYTES_MAX: usize = 512 * 1024;
/// As in Redis, no command for logging in has more words.
const UNAUTHENTICATED_WORDS_MAX: usize = 10;

impl Context<'_> {
    /// The last reply to a client that has not logged in, if its incomplete command announces more than
    /// any login needs. The command has at least so many bytes.
    pub fn refuse_head(&self, login: &Login, bytes: usize) -> Option<&'static str> {
        let error = if resp::announced_words(self.unread) > Some(UNAUTHENTICATED_WORDS_MAX) {
            "NOAUTH Authentication required. Protocol error: unauthenticated multibulk length"
        } else if bytes > UNAUTHENTICATED_REQUEST_BYTES_MAX {
            "NOAUTH Authentication required. Protocol error: unauthenticated bulk length"
        } else {
            return None;
        };
        self.is_unauthenticated(login).then_some(error)
    }

    pub fn is_unauthenticated(&self, login: &Login) -> bool {
        !login.is_known(self.node.users())
    }

    /// Whether [`UNAUTHENTICATED_REQUEST_BYTES_MAX`] has to be applied to the next request.
    #[inline]
    pub fn limits_request_of(&self, login: &Login) -> bool {
        self.unread.len() > UNAUTHENTICATED_REQUEST_BYTES_MAX && self.is_unauthenticated(login)
    }

    /// Whether to close the connection. `kept_bytes` is what its handler holds besides the outbox.
    #[inline]
    pub fn holds_too_much_for(&self, login: &Login, kept_bytes: usize) -> bool {
        self.unsent + kept_bytes > UNAUTHENTICATED_HELD_BYTES_MAX && self.is_unauthenticated(login)
    }

    pub fn has_right_password(&self, request: &HttpRequest) -> bool {
        let users = self.node.users();
        request.credentials.as_ref().is_some_and(|it| acl::user_of(users, it).is_some())
    }
}
