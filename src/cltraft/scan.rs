//! `cltraft scan`: keys and values in order, page by page.
//!
//! Each page is a linearizable read, and the next one begins at the key where it ended. So a key that
//! exists all the time is shown exactly once, whatever is written meanwhile. A key that is created or
//! deleted during the scan may be shown or not.

use super::commands::CliError;
use crate::command_line::args::Output;
use crate::command_line::plans::Scan;
use raftkv_client::Client;
use raftkv_kv::Range;
use raftkv_util::characters::{Escape, escaped};
use raftkv_util::json::Object;
use std::io::Write;
use std::rc::Rc;

/// Keys that one page may look at. With long values, the limit of an answer ends the page earlier.
const PAGE_KEYS_MAX: u32 = 1000;

/// Returns the number of keys that were shown.
pub fn run(
    client: &mut Client,
    scan: &Scan,
    output: Output,
    out: &mut dyn Write,
) -> Result<u64, CliError> {
    let Some((mut start, end)) = bounds(scan) else { return Ok(0) };
    let mut shown = 0;
    loop {
        let left = scan.limit.map_or(u64::MAX, |limit| limit - shown);
        let range = Range {
            start: start.as_slice().into(),
            end: end.as_deref().map(Rc::from),
            reverse: false,
            pattern: None,
            with_values: !scan.keys_only,
            keys_max: left.min(u64::from(PAGE_KEYS_MAX)) as u32,
            partial: true,
        };
        let page = client.range(range)?;
        for (key, value) in &page.pairs {
            line(key, value.as_deref(), output, out)?;
            shown += 1;
        }
        // Show each page at once.
        out.flush()?;
        match page.next {
            Some(next) if scan.limit != Some(shown) => start = next,
            _ => return Ok(shown),
        }
    }
}

/// A note if the cluster has keys that no scan shows. A user who may not ask for the status gets none.
pub fn unseen_keys(client: &mut Client) -> Option<String> {
    let leader = client.leader()?.to_owned();
    let status = client.status(&leader).ok()?;
    let number = |name| status.iter().find(|(field, _)| field == name)?.1.parse::<u64>().ok();
    let unseen = number("keys")?.checked_sub(number("db0_strings")?).filter(|keys| *keys > 0)?;
    Some(format!(
        "note: scan shows only the strings of database 0. The cluster also has {unseen} collections or \
         keys in other databases, which redis-cli --scan lists"
    ))
}

/// For a scan that found nothing, if its prefix looks like a pattern of Redis's `KEYS`.
pub fn pattern_hint(prefix: &[u8]) -> Option<String> {
    let prefix = String::from_utf8_lossy(prefix);
    let advice = match &prefix[..prefix.find(['*', '?', '['])?] {
        "" => "For all keys: cltraft scan".to_owned(),
        literal => format!("Try: cltraft scan '{literal}'"),
    };
    Some(format!("no key found for '{prefix}': scan takes a prefix, not a pattern. {advice}"))
}

/// The first key, and the key before which the scan ends. `None`: the range is empty.
fn bounds(scan: &Scan) -> Option<(Vec<u8>, Option<Vec<u8>>)> {
    let start =
        scan.start.clone().map_or(scan.prefix.clone(), |start| start.max(scan.prefix.clone()));
    let end = match (after_prefix(&scan.prefix), scan.end.clone()) {
        (Some(after), Some(end)) => Some(after.min(end)),
        (after, end) => after.or(end),
    };
    end.as_ref().is_none_or(|end| start < *end).then_some((start, end))
}

/// The smallest key after all keys with this prefix. `None`: there is none.
fn after_prefix(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|byte| *byte != 0xff)?;
    let mut after = prefix[..=last].to_vec();
    after[last] += 1;
    Some(after)
}

fn line(
    key: &[u8],
    value: Option<&[u8]>,
    output: Output,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    match (output, value) {
        (Output::Json, value) => {
            let mut object = Object::default().bytes("key", key);
            if let Some(value) = value {
                object = object.bytes("value", value);
            }
            writeln!(out, "{}", object.finish())?;
        }
        (Output::Table, Some(value)) => writeln!(out, "{}\t{}", one_line(key), one_line(value))?,
        (Output::Table, None) => writeln!(out, "{}", one_line(key))?,
    }
    Ok(())
}

/// One line of text without a tab, from which the bytes can be restored. Control characters and the
/// backslash become `\n`, `\r`, `\t`, `\\` or `\u{...}`. Bytes that are not UTF-8 become `\x..`.
fn one_line(bytes: &[u8]) -> String {
    escaped(bytes, |letter| if letter.is_control() { Escape::Rust } else { Escape::None })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_as_text() {
        assert_eq!(one_line("a\tb\\c\né \x1b[2J".as_bytes()), "a\\tb\\\\c\\né \\u{1b}[2J");
        assert_eq!(one_line(b"\xff\x00"), "\\xff\\u{0}");
    }

    #[test]
    fn what_comes_after_a_prefix() {
        assert_eq!(after_prefix(b"a"), Some(b"b".to_vec()));
        assert_eq!(after_prefix(b"a\xff"), Some(b"b".to_vec()));
        assert_eq!(after_prefix(b"\xff\xff"), None);
        assert_eq!(after_prefix(b""), None);
    }

    #[test]
    fn prefix_start_and_end_hold_together() {
        let scan = |prefix: &str, start: Option<&str>, end: Option<&str>| {
            let bytes = |text: &str| text.as_bytes().to_vec();
            let (start, end) = (start.map(bytes), end.map(bytes));
            bounds(&Scan { prefix: bytes(prefix), start, end, limit: None, keys_only: false })
        };
        let some = |start: &str, end: Option<&str>| {
            Some((start.as_bytes().to_vec(), end.map(|end| end.as_bytes().to_vec())))
        };
        assert_eq!(scan("", None, None), some("", None));
        assert_eq!(scan("p", None, None), some("p", Some("q")));
        assert_eq!(scan("p", Some("pb"), Some("z")), some("pb", Some("q")));
        assert_eq!(scan("p", Some("a"), Some("pc")), some("p", Some("pc")));
        assert_eq!(scan("p", Some("q"), None), None);
        assert_eq!(scan("", Some("b"), Some("a")), None);
    }
}
