//! `cltraft changes`: prints a line for every change.

use super::data::Data;
use super::signals::Signals;
use super::{Exit, complain, output_failed};
use raftkv_client::{Client, Place, StreamEvent};
use raftkv_kv::Change;
use raftkv_raft::Index;
use raftkv_util::characters::{Escape, escaped};
use std::io::{self, Write};
use std::ops::ControlFlow;
use std::sync::Arc;

/// Runs until a signal comes, or until the servers have forgotten the next changes. `client` is new.
pub fn run(client: Client, prefix: &[u8], from: Option<Place>) -> Exit {
    let signals = match Signals::install() {
        Ok(signals) => Arc::new(signals),
        Err(error) => {
            complain(&format!("cannot catch signals: {error}"));
            return Exit::NotDone;
        }
    };
    let mut client = client.pause_with({
        let signals = Arc::clone(&signals);
        move |duration| signals.wait(duration)
    });
    let (mut failed, mut out) = (None, Data::on_stdout(&signals));
    let ended = client.changes(prefix, from, |event| match tell(event, &mut out) {
        Ok(()) => ControlFlow::Continue(()),
        Err(error) => {
            failed = Some(error);
            ControlFlow::Break(())
        }
    });
    match (ended, failed) {
        (_, Some(error)) => output_failed(&error, false),
        (Ok(()), None) => Exit::Done,
        // The user has stopped it.
        (Err(_), None) if signals.wait(std::time::Duration::ZERO).is_break() => Exit::Done,
        (Err(error), None) => {
            complain(&error.to_string());
            Exit::NotDone
        }
    }
}

fn tell(event: StreamEvent, out: &mut dyn Write) -> io::Result<()> {
    match event {
        StreamEvent::Begun { server, from, cluster } => {
            complain(&format!("{server} sends changes from index {from}@{cluster:016x} on"));
        }
        StreamEvent::Lost { server, reason } => {
            complain(&format!("{server} is lost ({reason}); another server is asked"));
        }
        StreamEvent::Changes { index, changes } => {
            for change in &changes {
                out.write_all(line(index, change).as_bytes())?;
            }
            out.flush()?;
        }
        StreamEvent::Progress { .. } => {}
    }
    Ok(())
}

/// Index, what happened, key and value. The key has no spaces, so the rest of the line is the value.
fn line(index: Index, change: &Change) -> String {
    let mut line = match change {
        Change::Set { key, value } => {
            format!("{index} set {} {}", shown(key, true), shown(value, false))
        }
        Change::Deleted { key } => format!("{index} del {}", shown(key, true)),
        Change::Flushed => format!("{index} flush"),
    };
    line.push('\n');
    line
}

/// The text itself, except for bytes that would break a line or could not be read back.
fn shown(bytes: &[u8], in_words: bool) -> String {
    escaped(bytes, |letter| match letter {
        '\n' | '\t' | '\r' => Escape::Rust,
        _ if letter.is_control() || (in_words && letter.is_whitespace()) => Escape::Bytes,
        _ => Escape::None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_one_line_whatever_is_in_it() {
        let set = |key: &[u8], value: &[u8]| Change::Set { key: key.into(), value: value.into() };
        for (change, expected) in [
            (set(b"a", b"1"), "7 set a 1\n"),
            (set(b"a b\\", b"two words\n\x1b[2J"), "7 set a\\x20b\\\\ two words\\n\\x1b[2J\n"),
            (set("ñ\u{a0}\u{85}".as_bytes(), b"\xff\t"), "7 set ñ\\xc2\\xa0\\xc2\\x85 \\xff\\t\n"),
            (Change::Deleted { key: b"\0"[..].into() }, "7 del \\x00\n"),
            (Change::Flushed, "7 flush\n"),
        ] {
            assert_eq!(line(7, &change), expected);
        }
    }
}
