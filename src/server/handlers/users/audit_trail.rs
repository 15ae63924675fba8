//! `--audit`: one JSON object on each line for administration, refusals and writes, with their user. It
//! has names of keys, and no values and no passwords.
//!
//! A line never waits. One that cannot be written at once is dropped, and the next one is preceded by
//! the count ([`raftkv_logging`]).

use super::Access;
use crate::handlers::context::Context;
use crate::handlers::users::denials::Asker;
use raftkv_config::Config;
use raftkv_host::private_files;
use raftkv_host::stamp::unix_ms;
use raftkv_logging::{self as logging, Lines, Stream};
use raftkv_protocol::acl::Audited;
use raftkv_util::json::Object;
use std::fs::File;
use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::path::Path;

/// In place of a file.
const STDERR: &str = "stderr";

pub struct AuditTrail {
    /// `None`: standard error.
    file: Option<Lines<'static>>,
    has_writes: bool,
}

impl AuditTrail {
    /// `None`: nobody wants one.
    pub fn open(config: &Config) -> io::Result<Option<Self>> {
        let Some(path) = &config.audit else { return Ok(None) };
        let file = match path == Path::new(STDERR) {
            true => None,
            false => {
                let file = private_files::options().create(true).append(true).open(path)?;
                // It is open as long as this process lives.
                let file: &'static File = Box::leak(Box::new(file));
                Some(Lines::new(Stream::new(file.as_fd()), "the audit"))
            }
        };
        Ok(Some(AuditTrail { file, has_writes: config.audit_writes }))
    }

    fn say(&mut self, line: &str) {
        match &mut self.file {
            Some(file) => file.say(line),
            None => logging::stderr().say(line),
        }
    }
}

impl Context<'_> {
    /// Somebody does something, and may.
    pub fn audit(&mut self, user: &str, find: impl FnOnce() -> Option<Audited>) {
        let asker = Asker { user, client: None, remote: self.remote, at: self.now };
        self.shared.access.audit_allowed(asker, find);
    }
}

impl Access {
    pub fn audit_allowed(&mut self, asker: Asker<'_>, find: impl FnOnce() -> Option<Audited>) {
        let Some(trail) = &self.audit else { return };
        let has_writes = trail.has_writes;
        if let Some(audited) = find().filter(|audited| audited.is_admin || has_writes) {
            let event = if audited.is_admin { "admin" } else { "write" };
            let (what, key) = (&audited.name, audited.key.as_deref());
            self.audit_event(asker.remote, event, asker.user, what, key);
        }
    }

    /// `what`: the name of a command, or why it was refused.
    pub(super) fn audit_event(
        &mut self,
        remote: SocketAddr,
        event: &str,
        user: &str,
        what: &str,
        key: Option<&[u8]>,
    ) {
        let Some(trail) = &mut self.audit else { return };
        let address = remote.to_string();
        let mut object = Object::default()
            .with("at_ms", unix_ms())
            .with("event", event)
            .with("user", user)
            .with("address", address.as_str())
            .with("what", what);
        if let Some(key) = key {
            object = object.with("key", String::from_utf8_lossy(key).as_ref());
        }
        trail.say(&object.finish());
    }
}
