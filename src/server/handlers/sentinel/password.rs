//! `--sentinel-requirepass`. As a sentinel's password in Redis, it belongs to one process, and is not
//! replicated. So it also works without a leader, when clients need the sentinel most.

use log::{info, warn};
use raftkv_config::{Password, RedisPorts};
use raftkv_host::watched_files::WatchedFiles;
use raftkv_kv::{DEFAULT_USER, PasswordHash};
use raftkv_protocol::acl::{Credentials, PASSWORD_CHARS_MIN};
use std::time::Instant;

#[derive(Default)]
pub struct SentinelPassword {
    /// Empty: no password is required.
    accepted: Vec<Password>,
    file: Option<WatchedFiles>,
}

impl SentinelPassword {
    pub(crate) fn new(ports: &RedisPorts, now: Instant) -> Self {
        // A pipe can be read only once.
        let path = ports.sentinel_password_file.clone().filter(|path| path.is_file());
        let mut file = path.map(|path| WatchedFiles::open(vec![path], now));
        if let Some(file) = &mut file {
            // The file may have changed while the node read its log.
            file.forget();
        }
        warn_if_short(&ports.sentinel_passwords);
        SentinelPassword { accepted: ports.sentinel_passwords.clone(), file }
    }

    pub fn is_required(&self) -> bool {
        !self.accepted.is_empty()
    }

    /// The only user is `default`. Without a password of its own, it takes any.
    pub fn accepts(&self, credentials: &Credentials) -> bool {
        let matches = |known: &Password| are_equal(&known.hash, &credentials.password);
        credentials.name.as_deref().is_none_or(|name| name == DEFAULT_USER)
            && (!self.is_required() || self.accepted.iter().any(matches))
    }

    /// Clients that have logged in stay so, as in Redis.
    pub fn reload_if_changed(&mut self, now: Instant) {
        let Some(file) = &mut self.file else { return };
        if !file.have_changed(now) {
            return;
        }
        match file.contents().and_then(|contents| Password::all_in(&contents[0])) {
            Ok(passwords) if passwords == self.accepted => {}
            Ok(passwords) => {
                info!("the sentinel port now has the password of --sentinel-requirepass-file");
                warn_if_short(&passwords);
                self.accepted = passwords;
            }
            Err(what) => {
                warn!("--sentinel-requirepass-file: {what}; the passwords stay as they are")
            }
        }
    }
}

fn warn_if_short(passwords: &[Password]) {
    if passwords.iter().any(Password::is_short) {
        warn!(
            "the password of the sentinel port has fewer than {PASSWORD_CHARS_MIN} characters, so it \
             may be guessed"
        );
    }
}

/// Takes the same time wherever the hashes differ.
fn are_equal(known: &PasswordHash, given: &PasswordHash) -> bool {
    known.iter().zip(given).fold(0, |differs, (a, b)| differs | (a ^ b)) == 0
}
