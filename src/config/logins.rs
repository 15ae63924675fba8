//! Who may log in at a node, and from where.

use super::flags::Raw;
use super::{DeclaredUser, Password, UsageError, users};
use raftkv_host::watched_files::read_file;
use std::path::{Path, PathBuf};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoginConfig {
    /// From `--requirepass`, or from `password_file`.
    pub passwords: Vec<Password>,
    pub password_file: Option<PathBuf>,
    pub join_passwords: Vec<Password>,
    pub users: Vec<DeclaredUser>,
    pub is_protected: bool,
    pub trusted_hosts: Vec<String>,
    /// With these settings, releases up to 0.8.0 have served other machines without a password.
    pub was_open_by_default: bool,
}

fn read_passwords(flag: &str, path: Option<&Path>) -> Result<Vec<Password>, UsageError> {
    let Some(path) = path else { return Ok(Vec::new()) };
    let passwords = read_file(path).and_then(|bytes| Password::all_in(&bytes));
    passwords.map_err(|what| UsageError(format!("{flag}: {what}")))
}

/// The passwords of `flag`, or of its counterpart that names a file.
pub(super) fn passwords_of_flags(
    flag: &str,
    password: Option<&Password>,
    file: Option<&Path>,
) -> Result<Vec<Password>, UsageError> {
    match (password, file) {
        (Some(_), Some(_)) => {
            Err(UsageError(format!("give either {flag} or {flag}-file, not both")))
        }
        (Some(password), None) => Ok(vec![password.clone()]),
        (None, path) => read_passwords(&format!("{flag}-file"), path),
    }
}

fn was_open_by_default(raw: &Raw) -> bool {
    let binds = raw.redis.binds.iter().map(|it| it.ip);
    let is_public = binds.chain(raw.listen.map(|it| it.ip())).any(|ip| !ip.is_loopback());
    is_public && !raw.redis.has_its_defaults && !raw.given.contains("protected-mode")
}

impl LoginConfig {
    /// Reads the files with passwords.
    #[cold]
    pub(super) fn check(raw: &Raw) -> Result<Self, UsageError> {
        let passwords = passwords_of_flags(
            "--requirepass",
            raw.password.as_ref(),
            raw.password_file.as_deref(),
        )?;
        let mut join_passwords =
            read_passwords("--join-password-file", raw.join_password_file.as_deref())?;
        if join_passwords.is_empty() {
            join_passwords.extend(raw.redis.join_password.clone());
        }
        Ok(LoginConfig {
            users: users::check(&raw.redis, &passwords).map_err(UsageError)?,
            passwords,
            password_file: raw.password_file.clone(),
            join_passwords,
            is_protected: raw.is_protected,
            trusted_hosts: raw.trusted_hosts.clone(),
            was_open_by_default: was_open_by_default(raw),
        })
    }
}
