//! The slow work of an archiver: it copies a snapshot, and removes what is too old. A thread of its own
//! does that, so that the log is archived meanwhile.

use super::catalog::Catalog;
use super::follow::fetch;
use super::format::{OBJECT_BYTES, ObjectName, PartName, StateName};
use super::in_words;
use super::target::Target;
use crate::client::Client;
use crate::cltraft::backup::take_from;
use std::io::{self, Write};

/// Cuts a backup into objects.
struct PartWriter<'a> {
    target: &'a mut dyn Target,
    next: PartName,
    buffer: Vec<u8>,
}

impl PartWriter<'_> {
    fn put(&mut self) -> Result<(), String> {
        self.target.put(&self.next.to_string(), &self.buffer)?;
        self.buffer.clear();
        self.next.number += 1;
        Ok(())
    }
}

impl Write for PartWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.buffer.len() + bytes.len() > OBJECT_BYTES && !self.buffer.is_empty() {
            self.put().map_err(io::Error::other)?;
        }
        self.buffer.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A snapshot of which the archive has all parts but the last.
pub(super) struct CopiedState {
    pub last: PartName,
    pub last_bytes: Vec<u8>,
    pub state_bytes: u64,
}

pub(super) fn copy_state(
    client: &mut Client,
    target: &mut dyn Target,
    cluster: u64,
) -> Result<CopiedState, String> {
    let source = client.begin_backup().map_err(|error| error.to_string())?;
    let time_ms = fetch(client, 0, 0)?.ok_or("the leader does not tell its time")?.time_ms;
    let state = StateName { index: source.index, time_ms, cluster };
    let next = PartName { state, number: 0, is_last: false };
    let mut parts = PartWriter { target, next, buffer: Vec::with_capacity(OBJECT_BYTES) };
    let (_, summary) = take_from(client, &source, &mut parts, drop).map_err(in_words)?;
    if summary.cluster_id != cluster {
        return Err("the snapshot is that of another cluster".to_owned());
    }
    let last = PartName { is_last: true, ..parts.next };
    Ok(CopiedState { last, last_bytes: parts.buffer, state_bytes: source.bytes })
}

/// Removes what no state from this time on needs, and the files of interrupted writes.
pub(super) fn prune(target: &mut dyn Target, since_ms: u64) -> Result<(), String> {
    let names = target.list()?;
    let catalog = Catalog::of(&names).map_err(|what| format!("the archive {what}"))?;
    let newest_ms = catalog.newest_state().map_or(0, |it| it.time_ms);
    let is_leftover = |name: &&String| match name.strip_suffix(".tmp").and_then(ObjectName::parse) {
        Some(ObjectName::Log(log)) => log.time_ms < since_ms,
        Some(ObjectName::Part(part)) => part.state.time_ms < newest_ms,
        None => false,
    };
    let obsolete = catalog.obsolete(since_ms);
    obsolete.iter().chain(names.iter().filter(is_leftover)).try_for_each(|name| target.remove(name))
}
