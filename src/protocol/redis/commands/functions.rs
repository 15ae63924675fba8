//! `FUNCTION` and `FCALL`.

use super::prelude::*;
use super::scripting::{ScriptName, call_with_keys};
use super::server::accept_flush_mode;
use crate::redis::resp::{
    Version, put_array, put_bulk, put_integer, put_map, put_null, put_simple,
};
use raftkv_kv::redis::{dump_libraries, dumped_libraries};
use raftkv_kv::{
    AddPolicy, FUNCTION_NAME_BYTES_MAX, Functions, LEVEL_8, LIBRARIES_BYTES_MAX, Library,
    NO_LIBRARY, glob, is_function_name, parse_integer, too_many_functions,
};
use raftkv_util::resp::put_set;

pub(super) const FAMILY: Family =
    Family { group: "scripting", reported_flags: &["noscript"], rows: ROWS };

/// Where the call of a script has a hash, that of a function has this and its name in lower case.
pub const FUNCTION_PREFIX: &str = "function ";
/// The longest pattern of `FUNCTION LIST`. Matching takes its length times that of all names.
const LIBRARY_PATTERN_BYTES_MAX: usize = 128;

#[rustfmt::skip]
const ROWS: &[Row] = &[
    command("fcall", at_least(2), NoScript, "may_write @slow @scripting", &[counted(1, Declared)],
        |args| fcall(args, true))
        .doc("FCALL function keys [key ...] [argument ...]", "run a function, as a script is run"),
    command("fcall_ro", at_least(2), NoScript, "readonly @slow @scripting", &[counted(1, Declared)],
        |args| fcall(args, false))
        .doc("FCALL_RO function keys [key ...] [argument ...]", "run one that has the flag no-writes"),
    command("function", at_least(1), NoScript, "@slow", &[], unknown_subcommand)
        .doc("FUNCTION LOAD|DELETE|FLUSH|LIST|STATS|DUMP|RESTORE|KILL|HELP [argument ...]",
            "the libraries of functions")
        .differs("[Below](#functions).")
        .with_subcommands(FUNCTION),
];

#[rustfmt::skip]
const FUNCTION: &[Row] = &[
    command("function|load", at_least(1), Apart, "write denyoom @write @slow @scripting", &[], load)
        .doc("FUNCTION LOAD [REPLACE] <FUNCTION CODE>", "store a library at all nodes: its name")
        .needs_level(LEVEL_8),
    command("function|delete", exactly(1), Apart, "write @write @slow @scripting", &[], delete)
        .doc("FUNCTION DELETE library", "remove a library")
        .needs_level(LEVEL_8),
    command("function|flush", at_least(0), NoScript, "write @write @slow @scripting", &[], flush)
        .doc("FUNCTION FLUSH [ASYNC|SYNC]", "remove all libraries"),
    command("function|list", at_least(0), NoScript, "@slow @scripting", &[], list)
        .doc("FUNCTION LIST [LIBRARYNAME pattern] [WITHCODE]", "the libraries and their functions"),
    command("function|stats", exactly(0), NoScript, "@slow @scripting", &[],
        |_| query(FunctionQuery::Stats))
        .doc("FUNCTION STATS", "how many libraries and functions there are"),
    command("function|dump", exactly(0), NoScript, "@slow @scripting", &[],
        |_| query(FunctionQuery::Dump))
        .doc("FUNCTION DUMP", "all libraries in Redis's serialization format"),
    command("function|restore", at_least(1), Apart, "write denyoom @write @slow @scripting", &[],
        restore)
        .doc("FUNCTION RESTORE <PAYLOAD> [FLUSH|APPEND|REPLACE]",
            "store what FUNCTION DUMP has returned")
        .needs_level(LEVEL_8),
    command("function|kill", exactly(0), NoScript, "@slow @scripting", &[],
        |_| local(Local::Scripts(super::scripting::ScriptQuery::Kill)))
        .doc("FUNCTION KILL", "always an error, because nobody can ask while a function runs"),
    command("function|help", exactly(0), Anywhere, "@slow @scripting", &[],
        |_| local(Local::Subcommands("function")))
        .doc("FUNCTION HELP", "this text"),
];

/// `FUNCTION`. The client's node needs its interpreter to make an entry of code.
#[derive(Debug, PartialEq)]
pub enum FunctionCommand {
    Load {
        replaces: bool,
        code: Vec<u8>,
    },
    Restore(AddPolicy, Vec<Vec<u8>>),
    Delete(String),
    Flush,
    Query(FunctionQuery),
    /// An `FCALL` with this error in its arguments. As in Redis, an unknown name is reported first.
    BadCall {
        name: String,
        error: String,
    },
}

#[derive(Debug, PartialEq)]
pub enum FunctionQuery {
    /// The pattern is in lower case.
    List {
        pattern: Option<Vec<u8>>,
        with_code: bool,
    },
    Stats,
    Dump,
}

fn query(query: FunctionQuery) -> Parsed {
    local(Local::Functions(FunctionCommand::Query(query)))
}

fn function_name(word: &[u8]) -> String {
    String::from_utf8_lossy(&word[..word.len().min(FUNCTION_NAME_BYTES_MAX + 1)])
        .to_ascii_lowercase()
}

pub(super) fn by_function_name(word: &[u8]) -> ScriptName {
    ScriptName::Hash([FUNCTION_PREFIX, &function_name(word)].concat())
}

fn fcall(args: &mut Args<'_>, may_write: bool) -> Parsed {
    let [name, count] = args.take()?;
    let call = match parse_integer(count) {
        Some(count) => call_with_keys(args, by_function_name(name), count, may_write),
        None => Err("ERR Bad number of keys provided".to_owned()),
    };
    let bad = |error| FunctionCommand::BadCall { name: function_name(name), error };
    call.or_else(|error| local(Local::Functions(bad(error))))
}

/// Redis has this error, and not the usual one, if these subcommands get more than `count` arguments.
fn at_most(args: &Args<'_>, count: usize) -> Result<(), String> {
    if args.call.args.len() <= count {
        return Ok(());
    }
    let word = start_of(args.call.words[1], SHOWN_BYTES_MAX);
    Err(format!(
        "ERR unknown subcommand or wrong number of arguments for '{word}'. Try FUNCTION HELP."
    ))
}

fn load(args: &mut Args<'_>) -> Parsed {
    let (code, options) = args.rest().split_last().expect("the arity was checked");
    if let Some(option) = options.iter().find(|it| !it.eq_ignore_ascii_case(b"replace")) {
        return Err(format!("ERR Unknown option given: {}", start_of(option, SHOWN_BYTES_MAX)));
    }
    if code.len() > LIBRARIES_BYTES_MAX {
        return Err(too_many_functions());
    }
    local(Local::Functions(FunctionCommand::Load {
        replaces: !options.is_empty(),
        code: code.to_vec(),
    }))
}

fn delete(args: &mut Args<'_>) -> Parsed {
    let [name] = args.take()?;
    let name = str::from_utf8(name).ok().filter(|_| is_function_name(name)).ok_or(NO_LIBRARY)?;
    local(Local::Functions(FunctionCommand::Delete(name.to_owned())))
}

fn flush(args: &mut Args<'_>) -> Parsed {
    at_most(args, 1)?;
    accept_flush_mode(args).map_err(|_| "ERR FUNCTION FLUSH only supports SYNC|ASYNC option")?;
    local(Local::Functions(FunctionCommand::Flush))
}

fn restore(args: &mut Args<'_>) -> Parsed {
    at_most(args, 2)?;
    let [payload] = args.take()?;
    let policy = match args.option().as_deref() {
        None | Some(b"append") => AddPolicy::Append,
        Some(b"replace") => AddPolicy::Replace,
        Some(b"flush") => AddPolicy::Flush,
        Some(_) => {
            let error =
                "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.";
            return Err(error.to_owned());
        }
    };
    local(Local::Functions(FunctionCommand::Restore(policy, dumped_libraries(payload)?)))
}

fn list(args: &mut Args<'_>) -> Parsed {
    let (mut pattern, mut with_code) = (None, false);
    while !args.is_empty() {
        if !with_code && args.accept("withcode") {
            with_code = true;
        } else if pattern.is_none() && args.accept("libraryname") {
            let [word] = args.take().map_err(|_| "ERR library name argument was not given")?;
            if word.len() > LIBRARY_PATTERN_BYTES_MAX {
                return Err(format!(
                    "ERR the pattern is longer than {LIBRARY_PATTERN_BYTES_MAX} bytes"
                ));
            }
            pattern = Some(word.to_ascii_lowercase());
        } else {
            let [word] = args.take()?;
            return Err(format!("ERR Unknown argument {}", start_of(word, SHOWN_BYTES_MAX)));
        }
    }
    query(FunctionQuery::List { pattern, with_code })
}

impl FunctionQuery {
    pub fn put_reply(&self, functions: &Functions, out: &mut Vec<u8>, version: Version) {
        match self {
            FunctionQuery::List { pattern, with_code } => {
                let is_wanted = |library: &&Library| {
                    let name = library.name.to_ascii_lowercase();
                    pattern.as_ref().is_none_or(|pattern| glob::matches(pattern, name.as_bytes()))
                };
                let libraries: Vec<_> =
                    functions.libraries().map(|it| &**it).filter(is_wanted).collect();
                put_array(out, libraries.len());
                libraries.iter().for_each(|library| put_library(out, version, library, *with_code));
            }
            FunctionQuery::Stats => {
                put_map(out, version, 2);
                put_bulk(out, b"running_script");
                put_null(out, version);
                put_bulk(out, b"engines");
                put_map(out, version, 1);
                put_bulk(out, b"LUA");
                put_map(out, version, 2);
                put_bulk(out, b"libraries_count");
                put_integer(out, functions.libraries().len() as i64);
                put_bulk(out, b"functions_count");
                put_integer(out, functions.count() as i64);
            }
            FunctionQuery::Dump => {
                put_bulk(out, &dump_libraries(functions.libraries().map(|it| &it.code[..])));
            }
        }
    }
}

fn put_library(out: &mut Vec<u8>, version: Version, library: &Library, with_code: bool) {
    put_map(out, version, 3 + usize::from(with_code));
    for word in ["library_name", &library.name, "engine", "LUA", "functions"] {
        put_bulk(out, word.as_bytes());
    }
    put_array(out, library.functions.len());
    for function in &library.functions {
        put_map(out, version, 3);
        ["name", &function.name, "description"].iter().for_each(|it| put_bulk(out, it.as_bytes()));
        match &function.description {
            Some(description) => put_bulk(out, description),
            None => put_null(out, version),
        }
        put_bulk(out, b"flags");
        put_set(out, version, function.flag_names().count());
        function.flag_names().for_each(|flag| put_simple(out, flag));
    }
    if with_code {
        put_bulk(out, b"library_code");
        put_bulk(out, &library.code);
    }
}
