//! The user that asks, from the command line or the environment. Pure: the program reads the file.

use super::args::Env;
use super::url::RedisUrl;
use clap::Args;
use raftkv_kv::DEFAULT_USER;
use std::path::PathBuf;

#[derive(Debug, PartialEq, Eq)]
pub struct CliUser {
    pub name: String,
    pub password: PasswordFrom,
}

/// No option takes a password, because other users of the machine can read the command line. That of a
/// URL counts as a variable, which is where applications have their URLs.
#[derive(Debug, PartialEq, Eq)]
pub enum PasswordFrom {
    Variable(String),
    File(PathBuf),
}

#[derive(Default, Args)]
pub(super) struct LoginOptions {
    /// the user to log in as (else from RAFTKV_USER, else default); needs a password
    #[arg(long, global = true, value_name = "NAME")]
    user: Option<String>,
    /// a file with the password (else from RAFTKV_PASSWORD)
    #[arg(long, global = true, value_name = "FILE")]
    password_file: Option<String>,
}

impl LoginOptions {
    /// The user that asks, from the options, else from a URL, else from the environment.
    pub fn user(self, env: Env<'_>, urls: &[RedisUrl]) -> Result<Option<CliUser>, String> {
        let variable = |name: &str| env(name).filter(|value| !value.is_empty());
        let name = self.user.or_else(|| urls.iter().find_map(|it| it.user.clone()));
        let of_url = urls.iter().find_map(|url| url.password.clone());
        // A Secret of Kubernetes often ends in a newline, which the nodes drop from their file too.
        let of_variable = || Some(variable("RAFTKV_PASSWORD")?.lines().next()?.to_owned());
        let password = match (self.password_file, of_url.or_else(of_variable)) {
            (Some(file), _) => PasswordFrom::File(file.into()),
            (None, Some(password)) => PasswordFrom::Variable(password),
            (None, None) if name.is_some() => {
                return Err("--user needs a password: --password-file FILE, or the variable \
                            RAFTKV_PASSWORD"
                    .to_owned());
            }
            (None, None) => return Ok(None),
        };
        let name = name.or_else(|| variable("RAFTKV_USER"));
        Ok(Some(CliUser { name: name.unwrap_or_else(|| DEFAULT_USER.to_owned()), password }))
    }
}
