//! Lets a restart of a single node end a `CONFIG SET requirepass`, as in Redis.
//!
//! The log cannot tell that command from an `ACL SETUSER`, whose password is data and stays. So the node
//! notes it in a file of its data directory. Without the file, the password stays.
//!
//! ```text
//! raftkv tried password 1
//! before #HASH #HASH
//! tried #HASH
//! ```
//!
//! A line without hashes says that `default` needs no password.

use super::password_history::{parse_hashes, replace_file, words_of};
use log::warn;
use raftkv_kv::{PasswordHash, User};
use std::fs;
use std::path::PathBuf;

const TITLE: &str = "raftkv tried password 1";

#[derive(Debug, PartialEq, Eq)]
struct Trial {
    before: Vec<PasswordHash>,
    tried: Vec<PasswordHash>,
}

pub(super) struct TriedPassword {
    path: PathBuf,
    trial: Option<Trial>,
}

/// Empty: the user needs no password. `None`: it needs one, and has none.
pub(super) fn passwords_of(user: &User) -> Option<&[PasswordHash]> {
    Some(user.password_hashes()).filter(|hashes| user.needs_no_password() || !hashes.is_empty())
}

impl TriedPassword {
    pub fn open(path: PathBuf) -> Self {
        let trial = fs::read_to_string(&path).ok().as_deref().and_then(parse);
        TriedPassword { path, trial }
    }

    /// The passwords that `default` had before, unless something else has changed them since.
    pub fn before(&self, default: &User) -> Option<&[PasswordHash]> {
        let trial =
            self.trial.as_ref().filter(|it| passwords_of(default) == Some(&it.tried[..]))?;
        Some(&trial.before)
    }

    /// `default` is about to get these passwords.
    pub fn note(&mut self, default: &User, tried: &[PasswordHash]) {
        let Some(before) = self.before(default).or(passwords_of(default)).map(<[_]>::to_vec) else {
            return self.forget();
        };
        let text = format!("{TITLE}\nbefore{}\ntried{}\n", words_of(&before), words_of(tried));
        // A node that keeps nothing on disk has no directory.
        if let Err(error) = replace_file(&self.path, &text)
            && error.kind() != std::io::ErrorKind::NotFound
        {
            let path = self.path.display();
            warn!(
                "cannot write {path}: {error}; this CONFIG SET requirepass may outlast a restart"
            );
        }
        self.trial = Some(Trial { before, tried: tried.to_vec() });
    }

    pub fn forget(&mut self) {
        if self.trial.take().is_some()
            && let Err(error) = fs::remove_file(&self.path)
        {
            warn!("cannot remove {}: {error}", self.path.display());
        }
    }
}

fn parse(text: &str) -> Option<Trial> {
    // A line that is cut short must not pass for one without passwords.
    let [TITLE, before, tried, ""] = text.split('\n').collect::<Vec<_>>()[..] else { return None };
    Some(Trial { before: parse_hashes(before, "before")?, tried: parse_hashes(tried, "tried")? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_1_of_the_file_is_read_and_a_cut_one_is_not() {
        let text = format!("raftkv tried password 1\nbefore\ntried #{}\n", "61".repeat(32));
        assert_eq!(parse(&text), Some(Trial { before: Vec::new(), tried: vec![[b'a'; 32]] }));
        assert!((0..text.len()).all(|end| parse(&text[..end]).is_none()));
    }
}
