//! The optional ports for Redis clients, and the password of the sentinel port.

use super::flags::Raw;
use super::tuning::passwords_of_flags;
use super::{Password, UsageError};
use std::path::PathBuf;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RedisPorts {
    pub standalone: Option<u16>,
    pub sentinel: Option<u16>,
    /// From `--sentinel-requirepass`, or from `sentinel_password_file`. Empty: the sentinel needs none.
    pub sentinel_passwords: Vec<Password>,
    pub sentinel_password_file: Option<PathBuf>,
}

/// As in Redis, 0 turns a port off. So a flag can override a variable.
pub fn parse_optional_port(text: &str) -> Result<Option<u16>, String> {
    let port: u16 = text.parse().map_err(|_| "not a number from 1 to 65535, or 0 for none")?;
    Ok((port != 0).then_some(port))
}

impl RedisPorts {
    pub(super) fn check(raw: &Raw) -> Result<RedisPorts, UsageError> {
        let (standalone, sentinel) = (raw.standalone_port, raw.sentinel_port);
        let ports = [
            ("--standalone-port", standalone),
            ("--sentinel-port", sentinel),
            ("--listen", raw.listen.map(|address| address.port())),
        ];
        for (at, (flag, port)) in ports.iter().enumerate() {
            if let Some((other, Some(port))) = ports[at + 1..].iter().find(|it| it.1 == *port) {
                return Err(UsageError(format!(
                    "{flag} and {other} both have the port {port}: give each its own"
                )));
            }
        }
        let file = raw.sentinel_password_file.clone();
        let (flag, password) = ("--sentinel-requirepass", raw.sentinel_password.as_ref());
        let sentinel_passwords = passwords_of_flags(flag, password, file.as_deref())?;
        if sentinel.is_none() && !sentinel_passwords.is_empty() {
            return Err(UsageError(format!(
                "{flag} protects only --sentinel-port, which is off; --requirepass protects the data"
            )));
        }
        Ok(RedisPorts { standalone, sentinel, sentinel_passwords, sentinel_password_file: file })
    }
}
