//! The `FT.*` commands.

use super::prelude::*;
use raftkv_kv::{
    Alias, Blobs, IndexChange, IndexQuestion, IndexRead, LEVEL_12, LEVEL_13, Request, SavedIndex,
};
use raftkv_search::Definition;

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
    command("ft.aggregate", at_least(2), TopLevel, "readonly @read @slow @search", &[], aggregate)
        .doc("FT.AGGREGATE index query [option ...] [clause ...] [WITHCURSOR [COUNT n] [MAXIDLE ms]]",
            "group, compute, filter and sort the values of the keys that match")
        .differs("As `FT.SEARCH`. [Below](#aggregations).")
        .needs_level(LEVEL_13),
    command("ft.cursor", at_least(1), TopLevel, "readonly @read @slow @search", &[], unknown_subcommand)
        .doc("FT.CURSOR READ index id [COUNT n]|DEL index id",
            "the next rows of an aggregation, or no more")
        .differs("At any node, but only for the user who has opened the cursor. [Below](#aggregations).")
        .needs_level(LEVEL_13)
        .with_subcommands(CURSOR),
    command("ft.hybrid", at_least(6), TopLevel, "readonly @read @slow @search", &[],
        |args| ask_index(args, IndexQuestion::Hybrid))
        .doc("FT.HYBRID index SEARCH query VSIM @field $vector [option ...] [clause ...]",
            "the best keys by a text and a vector together")
        .differs("As `FT.SEARCH`, and also in the ACL category `@read`. [Below](#hybrid-search).")
        .needs_level(LEVEL_13),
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
    command("ft.alter", at_least(4), TopLevel, "write denyoom @write @slow @search", &[], alter)
        .doc("FT.ALTER index SCHEMA ADD field ...", "add fields to an index")
        .differs("Searches wait until the index is built anew. Refused in `MULTI` and scripts.")
        .needs_level(LEVEL_13),
    command("ft.aliasadd", exactly(2), TopLevel, "write @write @slow @search", &[],
        |args| put_alias(args, IndexChange::AddAlias))
        .doc("FT.ALIASADD alias index", "give an index another name")
        .needs_level(LEVEL_13),
    command("ft.aliasupdate", exactly(2), TopLevel, "write @write @slow @search", &[],
        |args| put_alias(args, IndexChange::UpdateAlias))
        .doc("FT.ALIASUPDATE alias index", "the same, also if another index has that alias")
        .needs_level(LEVEL_13),
    command("ft.aliasdel", exactly(1), TopLevel, "write @write @slow @search", &[], drop_alias)
        .doc("FT.ALIASDEL alias", "remove an alias")
        .needs_level(LEVEL_13),
];

#[rustfmt::skip]
const CURSOR: &[Row] = &[
    command("ft.cursor|read", between(2, 4), TopLevel, "readonly @read @slow @search", &[],
        |args| use_cursor(args, IndexQuestion::ReadCursor))
        .doc("FT.CURSOR READ index id [COUNT n]", "the next rows, and the id or 0 after the last")
        .needs_level(LEVEL_13),
    command("ft.cursor|del", exactly(2), TopLevel, "readonly @read @slow @search", &[],
        |args| use_cursor(args, IndexQuestion::DeleteCursor))
        .doc("FT.CURSOR DEL index id", "end a cursor")
        .needs_level(LEVEL_13),
];

/// A command whose first answer names the prefixes of its index, so that its user can be checked.
#[derive(Debug, PartialEq)]
pub enum IndexCommand {
    Read(IndexRead),
    Drop { name: Vec<u8>, deletes_keys: bool },
    Edit(Box<IndexEdit>),
}

#[derive(Debug, PartialEq)]
pub enum IndexEdit {
    /// The fields are encoded words.
    Alter { name: Vec<u8>, fields: Vec<u8> },
    /// The change is an entry. Its user must be allowed to read what these names stand for.
    Alias { unchecked: Vec<Vec<u8>>, change: Vec<u8> },
    /// A cursor takes memory at the leader, so its user is checked before the read. `None`: it has left.
    OpenCursor { name: Vec<u8>, read: Option<IndexRead> },
}

impl IndexEdit {
    pub fn bytes(&self) -> usize {
        match self {
            IndexEdit::Alter { name, fields } => name.len() + fields.len(),
            IndexEdit::Alias { unchecked, change } => {
                unchecked.iter().map(Vec::len).sum::<usize>() + change.len()
            }
            IndexEdit::OpenCursor { name, read } => {
                name.len() + read.as_ref().map_or(0, IndexRead::bytes)
            }
        }
    }
}

fn edit(args: &Args<'_>, edit: IndexEdit) -> Parsed {
    let bytes_max = args.limits.command_bytes_max();
    if edit.bytes() > bytes_max {
        return Err(format!(
            "ERR a change of an index may have {bytes_max} bytes; nothing was done"
        ));
    }
    Ok(Action::Index(IndexCommand::Edit(Box::new(edit))))
}

fn alter(args: &mut Args<'_>) -> Parsed {
    let [name, schema, action] = args.take()?;
    if schema.eq_ignore_ascii_case(b"skipinitialscan") {
        return Err("ERR SKIPINITIALSCAN in FT.ALTER is not supported; not done".to_owned());
    } else if !schema.eq_ignore_ascii_case(b"schema") {
        return Err("ALTER must be followed by SCHEMA".to_owned());
    } else if !action.eq_ignore_ascii_case(b"add") {
        return Err("Unknown action passed to ALTER SCHEMA".to_owned());
    }
    let fields = Blobs::to_bytes(args.rest().iter().copied());
    edit(args, IndexEdit::Alter { name: name.to_vec(), fields })
}

fn put_alias(args: &mut Args<'_>, change: fn(Alias) -> IndexChange) -> Parsed {
    let [name, index] = args.take()?;
    let change = change(Alias::new(name, index)).to_bytes();
    edit(args, IndexEdit::Alias { unchecked: vec![name.to_vec(), index.to_vec()], change })
}

fn drop_alias(args: &mut Args<'_>) -> Parsed {
    let [name] = args.take()?;
    let change = IndexChange::DropAlias(name.to_vec()).to_bytes();
    edit(args, IndexEdit::Alias { unchecked: vec![name.to_vec()], change })
}

fn create(args: &mut Args<'_>) -> Parsed {
    if args.scope.db != 0 {
        return Err("Cannot create index on db != 0".to_owned());
    }
    let change = IndexChange::Create(SavedIndex::of(&Definition::parse(args.rest())?));
    ask(Request::Write { command: change.to_bytes().into() }, Shape::Plain)
}

/// If `WITHCURSOR` turns out to be a value, the aggregation merely runs at the leader.
fn aggregate(args: &mut Args<'_>) -> Parsed {
    let may_open = args.call.args.iter().any(|word| word.eq_ignore_ascii_case(b"withcursor"));
    ask_index(args, if may_open { IndexQuestion::OpenCursor } else { IndexQuestion::Aggregate })
}

fn use_cursor(args: &mut Args<'_>, question: IndexQuestion) -> Parsed {
    let number = |word| str::from_utf8(word).ok()?.parse().ok().map(u64::to_be_bytes);
    let [index, id] = args.take()?;
    let count = match args.rest() {
        [] => [0; 8],
        [option, count] if option.eq_ignore_ascii_case(b"count") => {
            number(count).ok_or("Bad value for COUNT")?
        }
        _ => return Err("Unknown argument".to_owned()),
    };
    ask_with(args, question, &[index, &number(id).ok_or("Bad cursor ID")?, &count])
}

fn ask_index(args: &mut Args<'_>, question: IndexQuestion) -> Parsed {
    let words = args.rest();
    ask_with(args, question, words)
}

fn ask_with(args: &Args<'_>, question: IndexQuestion, words: &[&[u8]]) -> Parsed {
    let read = IndexRead::new(question, words, args.scope.version);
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
