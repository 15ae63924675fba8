//! Copies a snapshot into an archive. A thread of its own does that, so that the log is archived
//! meanwhile.

use super::follow::fetch;
use super::format::{OBJECT_BYTES, PartName, StateName};
use super::in_words;
use crate::backup::take_from;
use raftkv_client::Client;
use std::io::{self, Write};

/// Stores an object under its name.
pub(super) type Put<'a> = &'a mut dyn FnMut(&str, &[u8]) -> Result<(), String>;

/// Cuts a backup into objects.
struct PartWriter<'a> {
    put: Put<'a>,
    next: PartName,
    buffer: Vec<u8>,
    stored_bytes: u64,
}

impl Write for PartWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.buffer.len() + bytes.len() > OBJECT_BYTES && !self.buffer.is_empty() {
            let object = self.next.encode(&self.buffer);
            (self.put)(&self.next.to_string(), &object).map_err(io::Error::other)?;
            self.stored_bytes += object.len() as u64;
            self.buffer.clear();
            self.next.number += 1;
        }
        self.buffer.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Size {
    /// Before compression, which decides how long a restore takes.
    pub plain_bytes: u64,
    pub stored_bytes: u64,
}

/// A snapshot of which the archive has all parts but the last.
pub(super) struct CopiedState {
    pub last: PartName,
    pub last_object: Vec<u8>,
    pub size: Size,
}

pub(super) fn copy_state(
    client: &mut Client,
    cluster: u64,
    put: Put<'_>,
) -> Result<CopiedState, String> {
    let source = client.begin_backup().map_err(|error| error.to_string())?;
    let time_ms = fetch(client, 0, 0)?.ok_or("the leader does not tell its time")?.time_ms;
    let state = StateName { index: source.index, time_ms, cluster };
    let next = PartName { state, number: 0, is_last: false };
    let buffer = Vec::with_capacity(OBJECT_BYTES);
    let mut parts = PartWriter { put, next, buffer, stored_bytes: 0 };
    let (_, summary) = take_from(client, &source, &mut parts, drop).map_err(in_words)?;
    if summary.cluster_id != cluster {
        return Err("the snapshot is that of another cluster".to_owned());
    }
    let last = PartName { is_last: true, ..parts.next };
    let last_object = last.encode(&parts.buffer);
    let stored_bytes = parts.stored_bytes + last_object.len() as u64;
    Ok(CopiedState { last, last_object, size: Size { plain_bytes: source.bytes, stored_bytes } })
}
