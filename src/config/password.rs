//! The passwords that a node is started with.

use raftkv_host::text_file::{plain_string, secret_lines};
use raftkv_kv::PasswordHash;
use raftkv_protocol::acl::{PASSWORD_CHARS_MIN, hash_password};
use std::fmt;

/// The present password, and the one before or after it.
const FILE_PASSWORDS_MAX: usize = 2;

#[derive(Clone, PartialEq, Eq)]
pub struct Password {
    text: String,
    pub hash: PasswordHash,
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Password").finish_non_exhaustive()
    }
}

impl Password {
    /// As in Redis, an empty one is none.
    pub(super) fn of(text: &str) -> Option<Password> {
        let hash = hash_password(text.as_bytes());
        (!text.is_empty()).then(|| Password { text: text.to_owned(), hash })
    }

    /// Those of a file, one in each line. A file without any is an error, or a mistake would leave the
    /// cluster open.
    pub fn all_in(bytes: &[u8]) -> Result<Vec<Password>, String> {
        let text = plain_string(bytes);
        let passwords: Vec<_> = secret_lines(&text).into_iter().filter_map(Password::of).collect();
        match passwords.len() {
            1..=FILE_PASSWORDS_MAX => Ok(passwords),
            count => Err(format!("the file has {count} passwords, and needs one, or two lines")),
        }
    }

    pub fn as_bytes(&self) -> &[u8] {
        self.text.as_bytes()
    }

    pub fn is_short(&self) -> bool {
        self.text.len() < PASSWORD_CHARS_MIN
    }
}
