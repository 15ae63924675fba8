//! `COMMAND` and `HELP`: what clients ask about the command table.

use super::FAMILIES;
use super::prelude::*;
use crate::acl::names_in;
use crate::redis::key_flags::KeyFlags;
use crate::redis::logged::LOGGED;
use crate::redis::resp::{
    Version, put_array, put_bulk, put_integer, put_map, put_null, put_set, put_simple,
};
use crate::redis::table::{CATEGORIES, Call, find, names, rows};
use raftkv_kv::glob;

pub(super) const FAMILY: Family = Family { group: "server", reported_flags: &[], rows: ROWS };

#[rustfmt::skip]
const ROWS: &[Row] = &[
    command("command", at_least(0), Anywhere, "@slow @connection", &[], all_info)
        .doc("COMMAND [COUNT|DOCS|INFO|LIST|GETKEYS|GETKEYSANDFLAGS|HELP] [name ...]",
            "the list of commands")
        .differs("`INFO` has no tips and no key specs.")
        .with_subcommands(COMMAND),
    command("help", at_least(0), NoScript, "@slow @connection", &[],
        |args| local(Local::Help { topics: owned(args.rest()) }))
        .doc("HELP [command|@group ...]", "this list, or a part of it")
        .differs("Not in Redis."),
];

#[rustfmt::skip]
const COMMAND: &[Row] = &[
    command("command|count", exactly(0), Anywhere, "@slow @connection", &[],
        |_| query(CommandQuery::Count))
        .doc("COMMAND COUNT", "the number of commands"),
    command("command|docs", at_least(0), Anywhere, "@slow @connection", &[], docs)
        .doc("COMMAND DOCS [name ...]", "the summaries and groups of commands"),
    command("command|getkeys", at_least(1), Anywhere, "@slow @connection", &[], getkeys)
        .doc("COMMAND GETKEYS command [argument ...]", "the keys among the arguments"),
    command("command|getkeysandflags", at_least(1), Anywhere, "@slow @connection", &[],
        |args| local(Local::KeyFlags(KeyFlags::of(&call_with_keys(args.rest())?))))
        .doc("COMMAND GETKEYSANDFLAGS command [argument ...]", "the same, with what it does to each"),
    command("command|help", exactly(0), Anywhere, "@slow @connection", &[],
        |_| local(Local::Subcommands("command")))
        .doc("COMMAND HELP", "this list"),
    command("command|info", at_least(0), Anywhere, "@slow @connection", &[], info)
        .doc("COMMAND INFO [name ...]", "the arities, flags and key positions of commands"),
    command("command|list", at_least(0), Anywhere, "@slow @connection", &[], list)
        .doc("COMMAND LIST [FILTERBY PATTERN pattern|ACLCAT category|MODULE name]",
            "the names of commands and subcommands"),
];

/// What `COMMAND` asks for. `None` stands for an unknown command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CommandQuery {
    Count,
    /// The names that match, if there is a pattern.
    List(Option<Vec<u8>>),
    /// The keys of a command, or names of commands.
    Strings(Vec<Vec<u8>>),
    Info(Vec<Option<&'static str>>),
    Docs(Vec<&'static str>),
}

fn query(query: CommandQuery) -> Parsed {
    local(Local::Commands(query))
}

/// `COMMAND` alone is `COMMAND INFO`.
fn all_info(args: &mut Args<'_>) -> Parsed {
    if args.is_empty() { info(args) } else { unknown_subcommand(args) }
}

/// The commands that the arguments name, or all of them.
fn wanted(args: &mut Args<'_>) -> Vec<Option<&'static str>> {
    match args.rest() {
        [] => names().map(Some).collect(),
        wanted => wanted.iter().map(|name| find(name).map(|row| row.name)).collect(),
    }
}

fn info(args: &mut Args<'_>) -> Parsed {
    query(CommandQuery::Info(wanted(args)))
}

fn docs(args: &mut Args<'_>) -> Parsed {
    query(CommandQuery::Docs(wanted(args).into_iter().flatten().collect()))
}

fn list(args: &mut Args<'_>) -> Parsed {
    if args.is_empty() {
        return query(CommandQuery::List(None));
    }
    let (true, &[filter, value]) = (args.accept("filterby"), args.rest()) else {
        return Err(syntax_error());
    };
    let value = value.to_ascii_lowercase();
    query(match &*Keyword::new(filter) {
        b"pattern" => CommandQuery::List(Some(value)),
        b"aclcat" => {
            let names = names_in(&String::from_utf8_lossy(&value));
            CommandQuery::Strings(names.into_iter().map(String::into_bytes).collect())
        }
        b"module" if value == b"rejson" => CommandQuery::List(Some(b"json.*".to_vec())),
        b"module" => CommandQuery::Strings(Vec::new()),
        _ => return Err(syntax_error()),
    })
}

fn call_with_keys<'a>(words: &'a [&'a [u8]]) -> Result<Call<'a>, String> {
    let row = find(words[0]).ok_or("ERR Invalid command specified")?;
    if !row.arity.allows(words.len() - 1) {
        return Err("ERR Invalid number of arguments specified for command".to_owned());
    }
    let call = row.call(words);
    if call.row.keys.is_empty() {
        return Err("ERR The command has no key arguments".to_owned());
    }
    Ok(call)
}

fn getkeys(args: &mut Args<'_>) -> Parsed {
    let call = call_with_keys(args.rest())?;
    query(CommandQuery::Strings(call.keys().map(<[u8]>::to_vec).collect()))
}

impl CommandQuery {
    pub fn put_reply(&self, out: &mut Vec<u8>, version: Version) {
        match self {
            CommandQuery::Count => put_integer(out, names().count() as i64),
            CommandQuery::List(pattern) => {
                let matches = |name: &&str| {
                    pattern.as_ref().is_none_or(|pattern| glob::matches(pattern, name.as_bytes()))
                };
                let all = rows().flat_map(|row| [row].into_iter().chain(row.subcommands));
                let names: Vec<&str> = all.map(|row| row.name).filter(matches).collect();
                put_array(out, names.len());
                names.iter().for_each(|name| put_bulk(out, name.as_bytes()));
            }
            CommandQuery::Strings(keys) => {
                put_array(out, keys.len());
                keys.iter().for_each(|key| put_bulk(out, key));
            }
            CommandQuery::Info(wanted) => {
                put_array(out, wanted.len());
                for name in wanted {
                    match name.and_then(|name| find(name.as_bytes())) {
                        Some(row) => row.put_info(out, version),
                        None => put_null(out, version),
                    }
                }
            }
            CommandQuery::Docs(wanted) => {
                put_map(out, version, wanted.len());
                for row in wanted.iter().filter_map(|name| find(name.as_bytes())) {
                    put_bulk(out, row.name.as_bytes());
                    row.put_docs(out, version);
                }
            }
        }
    }
}

impl Row {
    /// `None`: only the state machine declares it.
    fn family(&self) -> Option<&'static Family> {
        FAMILIES.iter().find(|family| family.rows.iter().any(|row| row.name == self.name))
    }

    fn group(&self) -> &'static str {
        let logged = || Some(LOGGED.iter().find(|(_, row)| row.name == self.name)?.0);
        self.family().map(|it| it.group).or_else(logged).expect("every command has a group")
    }

    /// Its entry in `COMMAND INFO`: name, arity, flags, key positions, categories and subcommands.
    /// Cluster clients find keys by them. The lists of tips and of key specs are empty.
    pub fn put_info(&self, out: &mut Vec<u8>, version: Version) {
        put_array(out, 10);
        put_bulk(out, self.name.as_bytes());
        // Redis counts the name, and a negative arity means that more arguments may follow.
        let names = self.name.split('|').count() as i64;
        let words_min = self.arity.min as i64 + names;
        put_integer(out, if self.arity.min == self.arity.max { words_min } else { -words_min });
        let mut flags: Vec<&str> = self.reported_flags().collect();
        flags.extend(self.family().map_or(&[][..], |family| family.reported_flags));
        flags.extend(self.categories.contains("json").then_some("module"));
        let names_others = self.logged.is_some_and(|row| row.may_search());
        let is_movable = names_others || self.keys.iter().any(KeySpec::is_movable);
        flags.extend(is_movable.then_some("movablekeys"));
        put_set(out, version, flags.len());
        flags.iter().for_each(|flag| put_simple(out, flag));
        let (first, last, step) = reported_range(self.keys);
        let place = |place: i64| if place > 0 { place + names - 1 } else { place };
        [place(first), place(last), step].into_iter().for_each(|number| put_integer(out, number));
        let categories = || CATEGORIES.into_iter().filter(|name| self.categories.contains(name));
        put_set(out, version, categories().count());
        categories().for_each(|name| put_simple(out, &format!("@{name}")));
        (0..2).for_each(|_| put_set(out, version, 0));
        match self.subcommands.len() {
            0 => put_set(out, version, 0),
            count => put_array(out, count),
        }
        self.subcommands.iter().for_each(|row| row.put_info(out, version));
    }

    /// Its entry in `COMMAND DOCS`.
    pub fn put_docs(&self, out: &mut Vec<u8>, version: Version) {
        put_map(out, version, 3);
        let (since, group) = (env!("CARGO_PKG_VERSION"), self.group());
        for (name, value) in [("summary", self.summary), ("since", since), ("group", group)] {
            put_bulk(out, name.as_bytes());
            put_bulk(out, value.as_bytes());
        }
    }
}
