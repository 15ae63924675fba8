//! `cltraft export --rdb`: writes the state of one moment as a file that Redis and Valkey load. It
//! fetches a snapshot as a backup does, and holds one key in memory at a time. Jobs that protected
//! queues hold for workers are back in their queues.

use super::super::commands::{CliError, To};
use super::super::{Exit, complain, streams};
use super::capacity::key_in_words;
use super::indexes::index_in_words;
use super::{fetch, name_of, nonsense, refuse_existing, write_whole};
use crate::command_line::backups::{ExportPlan, FileName};
use crate::command_line::units::format_bytes;
use raftkv_client::Client;
use raftkv_host::stamp::unix_ms;
use raftkv_kv::collections::Type;
use raftkv_kv::{Definitions, KeyStream, RdbFormat, RdbWriter};
use raftkv_util::json::Object;
use std::io::{self, Write};

const NO_FILE: &str = "nothing was exported";

#[derive(Default)]
struct Exported {
    keys: u64,
    keys_with_lease: u64,
    documents: u64,
    bytes: u64,
}

pub fn export(client: &mut Client, plan: &ExportPlan, to: &mut To<'_>) -> Result<Exit, CliError> {
    let Exported { keys, keys_with_lease, documents, bytes } = match &plan.file {
        FileName::Standard => {
            let written = write(client, plan.format, to.out).and_then(|exported| {
                to.out.flush().and_then(|()| streams::await_reader_of_stdout())?;
                Ok(exported)
            });
            // A reader that has exited is an error here, because it has half a file.
            let failed =
                |error: io::Error| format!("cannot write standard output: {error}; {NO_FILE}");
            written.map_err(|trouble| match trouble {
                CliError::Output(error) => CliError::Input(failed(error)),
                other => other,
            })?
        }
        FileName::Path(path) => {
            refuse_existing(path, plan.force)?;
            write_whole(path, NO_FILE, |mut file, _| write(client, plan.format, &mut file))?
        }
    };
    let text = format!("{keys} keys exported, {}", format_bytes(bytes));
    if plan.file == FileName::Standard {
        complain(&text);
    } else {
        let name = name_of(&plan.file);
        let object =
            || Object::default().with("file", &name).with("keys", keys).with("bytes", bytes);
        to.say(|| format!("{name}: {text}\n"), object)?;
    }
    if keys_with_lease > 0 {
        complain(&format!(
            "{keys_with_lease} keys have a lease, which Redis lacks: they expire after its time to live"
        ));
    }
    if documents > 0 {
        complain(&format!(
            "warning: {documents} keys are JSON documents: a server without the JSON module refuses \
             the whole file"
        ));
    }
    Ok(Exit::Done)
}

/// Only Redis 8 has the search module. Other servers could not load a file with its record.
fn add_indexes(writer: &mut RdbWriter, all: &Definitions, format: RdbFormat, out: &mut Vec<u8>) {
    if format == RdbFormat::Redis88 {
        return writer.add_indexes(all, out);
    }
    for index in all.iter().map(index_in_words) {
        complain(&format!("warning: not exported: {index}, which needs --for redis-8.8"));
    }
}

fn write(
    client: &mut Client,
    format: RdbFormat,
    out: &mut dyn Write,
) -> Result<Exported, CliError> {
    let (source, now_ms) = (client.begin_backup()?, unix_ms());
    let (mut keys, mut bytes, mut exported) =
        (KeyStream::returning_jobs(), Vec::new(), Exported::default());
    let mut writer = RdbWriter::begin(format, &mut bytes);
    let mut has_head = false;
    fetch(client, &source, |piece| {
        let fed = keys.feed(piece).map_err(|wrong| nonsense(&source, wrong.0))?;
        if let Some(definitions) = keys.definitions().filter(|_| !has_head) {
            has_head = true;
            add_indexes(&mut writer, definitions, format, &mut bytes);
        }
        for mut saved in fed {
            exported.keys_with_lease += u64::from(saved.lease_ms.is_some());
            exported.documents += u64::from(saved.data.key_type() == Type::Json);
            saved.end_lease_from(now_ms);
            let (db, key) = (saved.db, saved.key.clone());
            writer.add(saved, &mut bytes).map_err(|what| {
                let key = key_in_words(db, &key);
                CliError::Input(format!("{key} has {what}; {NO_FILE}"))
            })?;
            exported.keys += 1;
        }
        exported.bytes += bytes.len() as u64;
        Ok(out.write_all(&std::mem::take(&mut bytes))?)
    })?;
    let state = keys.finish().map_err(|wrong| nonsense(&source, wrong.0))?;
    // Without its end, no server loads the file.
    if state.summary.is_incomplete {
        return Err(CliError::Input(format!("a restore or an import has begun: {NO_FILE}")));
    }
    state.functions.libraries().for_each(|library| writer.add_library(&library.code, &mut bytes));
    writer.end(&mut bytes);
    out.write_all(&bytes)?;
    Ok(Exported { bytes: exported.bytes + bytes.len() as u64, ..exported })
}
