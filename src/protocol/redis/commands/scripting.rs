//! `EVAL` and its relatives.

use super::functions::{FUNCTION_PREFIX, by_function_name};
use super::prelude::*;
use super::server::accept_flush_mode;
use raftkv_kv::RequestId;
use std::rc::Rc;

pub(super) const FAMILY: Family =
    Family { group: "scripting", reported_flags: &["noscript"], rows: ROWS };

#[rustfmt::skip]
const ROWS: &[Row] = &[
    command("eval", at_least(2), NoScript, "may_write @slow @scripting", &[counted(1, Declared)],
        |args| eval(args, by_text, true))
        .doc("EVAL script keys [key ...] [argument ...]",
            "run a script in Lua 5.1: all of it, or nothing")
        .differs("[Below](#scripts)."),
    command("evalsha", at_least(2), NoScript, "may_write @slow @scripting", &[counted(1, Declared)],
        |args| eval(args, by_hash, true))
        .doc("EVALSHA hash keys [key ...] [argument ...]",
            "the same with a known script")
        .differs("Every node knows a script of `SCRIPT LOAD`, until `SCRIPT FLUSH` or until all nodes \
            are down at once. At the main port, only its own node knows one of `EVAL`."),
    command("eval_ro", at_least(2), NoScript, "readonly @slow @scripting", &[counted(1, Declared)],
        |args| eval(args, by_text, false))
        .doc("EVAL_RO script keys [key ...] [argument ...]", "run a script that writes nothing"),
    command("evalsha_ro", at_least(2), NoScript, "readonly @slow @scripting", &[counted(1, Declared)],
        |args| eval(args, by_hash, false))
        .doc("EVALSHA_RO hash keys [key ...] [argument ...]",
            "the same with a known script"),
    command("script", at_least(1), NoScript, "@slow @scripting", &[], unknown_subcommand)
        .doc("SCRIPT LOAD script|EXISTS hash [hash ...]|FLUSH [ASYNC|SYNC]|KILL|HELP",
            "the known scripts")
        .differs("`KILL` does nothing. Scripts have [a time limit](#scripts) instead.")
        .with_subcommands(SCRIPT),
];

#[rustfmt::skip]
const SCRIPT: &[Row] = &[
    command("script|load", exactly(1), NoScript, "@slow @scripting", &[], load)
        .doc("SCRIPT LOAD script", "compile and cache a script: its hash"),
    command("script|exists", at_least(1), NoScript, "@slow @scripting", &[], exists)
        .doc("SCRIPT EXISTS hash [hash ...]", "which of the scripts are cached"),
    command("script|flush", at_least(0), NoScript, "@slow @scripting", &[], flush)
        .doc("SCRIPT FLUSH [ASYNC|SYNC]", "forget all scripts, at every node"),
    command("script|help", exactly(0), Anywhere, "@slow @scripting", &[],
        |_| local(Local::Subcommands("script")))
        .doc("SCRIPT HELP", "this list"),
    command("script|kill", exactly(0), NoScript, "@slow @scripting", &[],
        |_| local(Local::Scripts(ScriptQuery::Kill)))
        .doc("SCRIPT KILL", "always an error, because no script runs for long"),
];

/// A script with its keys and arguments.
#[derive(Debug, Clone, PartialEq)]
pub struct ScriptCall {
    pub script: ScriptName,
    pub keys: Vec<Rc<[u8]>>,
    pub arguments: Vec<Vec<u8>>,
    pub may_write: bool,
    /// In a session, a retry gets the first reply.
    pub request: Option<RequestId>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum ScriptName {
    Text(Vec<u8>),
    /// Its SHA-1.
    Hash(String),
}

/// The words of a valid [`ScriptCall`], for a caller that needs no copy of them.
#[derive(Debug, Clone, Copy)]
pub struct ScriptWords<'a> {
    script: &'a [u8],
    /// `None`: the word is the text of the script.
    to_name: Option<fn(&[u8]) -> ScriptName>,
    pub keys: &'a [&'a [u8]],
    pub arguments: &'a [&'a [u8]],
    pub may_write: bool,
}

impl<'a> ScriptWords<'a> {
    /// `None`: the command calls no script, or its reply is an error.
    #[inline]
    pub fn of(call: &crate::redis::Call<'a>) -> Option<Self> {
        let to_name: Option<fn(&[u8]) -> ScriptName> = match call.row.name {
            "eval" | "eval_ro" => None,
            "evalsha" | "evalsha_ro" => Some(by_hash),
            "fcall" | "fcall_ro" => Some(by_function_name),
            _ => return None,
        };
        let [script, count, rest @ ..] = call.args else { return None };
        let count = usize::try_from(raftkv_kv::parse_integer(count)?).ok()?;
        let ((keys, arguments), may_write) =
            (rest.split_at_checked(count)?, !call.row.name.ends_with("_ro"));
        Some(ScriptWords { script, to_name, keys, arguments, may_write })
    }

    pub fn name(&self) -> ScriptName {
        self.to_name.unwrap_or(by_text)(self.script)
    }

    pub fn has_text(&self) -> bool {
        self.to_name.is_none()
    }
}

/// `SCRIPT`
#[derive(Debug, Clone, PartialEq)]
pub enum ScriptQuery {
    Load(Vec<u8>),
    /// Which scripts with these hashes are known.
    Exists(Vec<String>),
    Flush,
    Kill,
}

impl ScriptCall {
    /// Bytes of memory that it keeps.
    pub fn bytes(&self) -> usize {
        let name = match &self.script {
            ScriptName::Text(text) => text.len(),
            ScriptName::Hash(hash) => hash.len(),
        };
        let keys: usize = self.keys.iter().map(|key| size_of::<Rc<[u8]>>() + key.len()).sum();
        let arguments = self.arguments.iter().map(|word| size_of::<Vec<u8>>() + word.len());
        name + keys + arguments.sum::<usize>()
    }
}

fn by_text(text: &[u8]) -> ScriptName {
    ScriptName::Text(text.to_vec())
}

/// A user who may not send `FCALL` must not reach a function this way.
fn by_hash(hash: &[u8]) -> ScriptName {
    let hash = if hash.starts_with(FUNCTION_PREFIX.as_bytes()) { b"" } else { hash };
    ScriptName::Hash(str::from_utf8(hash).unwrap_or_default().to_owned())
}

fn eval(args: &mut Args<'_>, name: fn(&[u8]) -> ScriptName, may_write: bool) -> Parsed {
    let [script, count] = args.take()?;
    let count = integer(count)?;
    call_with_keys(args, name(script), count, may_write)
}

/// Takes `count` keys, and the other words as arguments.
#[inline]
pub(super) fn call_with_keys(
    args: &mut Args<'_>,
    script: ScriptName,
    count: i64,
    may_write: bool,
) -> Parsed {
    let count = usize::try_from(count).map_err(|_| "ERR Number of keys can't be negative")?;
    let keys =
        args.several(count).ok_or("ERR Number of keys can't be greater than number of args")?;
    let (keys, arguments) = (shared(keys), owned(args.rest()));
    Ok(Action::Script(ScriptCall { script, keys, arguments, may_write, request: None }))
}

fn load(args: &mut Args<'_>) -> Parsed {
    let [text] = args.take()?;
    local(Local::Scripts(ScriptQuery::Load(text.to_vec())))
}

fn exists(args: &mut Args<'_>) -> Parsed {
    let hashes = args.rest().iter().map(|hash| String::from_utf8_lossy(hash).into_owned());
    local(Local::Scripts(ScriptQuery::Exists(hashes.collect())))
}

fn flush(args: &mut Args<'_>) -> Parsed {
    accept_flush_mode(args)?;
    local(Local::Scripts(ScriptQuery::Flush))
}
