//! The `FT.*` commands.

use super::prelude::*;
use crate::kv::search::Definition;
use crate::kv::{IndexChange, IndexQuestion, IndexRead, LEVEL_12, Request, SavedIndex};

pub(super) const FAMILY: Family =
    Family { group: "search", reported_flags: &["module"], rows: ROWS };

#[rustfmt::skip]
const ROWS: &[Row] = &[
    command("ft.create", at_least(1), Apart, "write denyoom @write @slow @search", &[], create)
        .doc("FT.CREATE index [ON HASH|JSON] [PREFIX n prefix ...] [option ...] SCHEMA field ...",
            "define an index of hashes or documents")
        .differs("Also in the ACL category `@write`. [Below](#search).")
        .needs_level(LEVEL_12),
    command("ft.search", at_least(2), TopLevel, "readonly @read @slow @search", &[],
        |args| ask_index(args, IndexQuestion::Search))
        .doc("FT.SEARCH index query [option ...]", "the keys that match, with their contents")
        .differs("Waits until the index is built. Refused in `MULTI` and scripts. [Below](#search).")
        .needs_level(LEVEL_12),
    command("ft.info", exactly(1), TopLevel, "readonly @search", &[],
        |args| ask_index(args, IndexQuestion::Info))
        .doc("FT.INFO index", "the definition and the size of an index")
        .needs_level(LEVEL_12),
    command("ft._list", exactly(0), TopLevel, "readonly @admin @slow @search", &[],
        |args| ask_index(args, IndexQuestion::List))
        .doc("FT._LIST", "the names of all indexes")
        .needs_level(LEVEL_12),
    command("ft.dropindex", between(1, 2), TopLevel, "write @write @slow @dangerous @search", &[],
        drop_index)
        .doc("FT.DROPINDEX index [DD]", "remove an index, and with DD its keys")
        .differs("`DD` deletes the keys in several steps, and then the index.")
        .needs_level(LEVEL_12),
    command("ft.drop", between(1, 2), TopLevel, "write @write @slow @dangerous @search", &[],
        drop_with_keys)
        .doc("FT.DROP index [KEEPDOCS]", "the older form, which deletes the keys by default")
        .needs_level(LEVEL_12),
];

/// A command whose first answer names the prefixes of its index, so that its user can be checked.
#[derive(Debug, PartialEq)]
pub enum IndexCommand {
    Read(IndexRead),
    Drop { name: Vec<u8>, deletes_keys: bool },
}

fn create(args: &mut Args<'_>) -> Parsed {
    if args.scope.db != 0 {
        return Err("Cannot create index on db != 0".to_owned());
    }
    let change = IndexChange::Create(SavedIndex::of(&Definition::parse(args.rest())?));
    ask(Request::Write { command: change.to_bytes().into() }, Shape::Plain)
}

fn ask_index(args: &mut Args<'_>, question: IndexQuestion) -> Parsed {
    let read = IndexRead::new(question, args.rest(), args.scope.version);
    // A follower may send the read to its leader.
    let bytes_max = args.limits.command_bytes_max();
    if read.bytes() > bytes_max {
        return Err(format!("ERR a search may have {bytes_max} bytes; nothing was done"));
    }
    Ok(Action::Index(IndexCommand::Read(read)))
}

fn drop_index(args: &mut Args<'_>) -> Parsed {
    let (name, deletes_keys) = name_and_option(args, b"dd")?;
    Ok(Action::Index(IndexCommand::Drop { name, deletes_keys }))
}

fn drop_with_keys(args: &mut Args<'_>) -> Parsed {
    let (name, keeps_keys) = name_and_option(args, b"keepdocs")?;
    Ok(Action::Index(IndexCommand::Drop { name, deletes_keys: !keeps_keys }))
}

/// The name of an index, and whether the option follows it.
fn name_and_option(args: &mut Args<'_>, option: &[u8]) -> Result<(Vec<u8>, bool), String> {
    let [name] = args.take()?;
    match args.rest() {
        // Some libraries send an empty word in place of the option.
        [] | [b""] => Ok((name.to_vec(), false)),
        [word] if word.eq_ignore_ascii_case(option) => Ok((name.to_vec(), true)),
        _ => Err("Unknown argument".to_owned()),
    }
}
