//! What a handler gets, and the errors for unknown commands.

use super::scope::Scope;
use super::table;
use raftkv_kv::Limits;
pub(crate) use raftkv_kv::redis::args::*;
use std::ops::{Deref, DerefMut};
use std::rc::Rc;

/// The beginnings of the names of commands that Redis has and raftkv does not, with what they are for.
const UNSUPPORTED: [(&str, &str); 7] = [
    (
        "ft.",
        "this command of search; it has FT.CREATE, FT.SEARCH, FT.AGGREGATE, FT.CURSOR, FT.HYBRID, \
         FT.INFO, FT._LIST, FT.DROPINDEX, FT.ALTER and aliases",
    ),
    ("bf. cf. cms. topk. tdigest. ts.", "modules, such as Bloom filters and time series"),
    (
        "vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrand vrange vrem vsetattr vsim",
        "vector sets",
    ),
    (
        "psync",
        "Redis's replication; `cltraft import` copies a Redis, `cltraft export` writes an RDB file, and \
         `cltraft member` adds a node",
    ),
    ("failover", "this failover; `RAFT TRANSFER` changes the leader"),
    ("migrate", "MIGRATE; `DUMP` and `RESTORE` copy a key"),
    ("debug", "DEBUG; `INFO`, `WHY` and `DIGEST` show the state of a node"),
];

/// The arguments that the handler has not read yet, and what else it may depend on.
#[derive(Debug)]
pub(crate) struct Args<'a> {
    pub call: table::Call<'a>,
    /// The limits of all members, because what goes into the log has to fit them.
    pub limits: &'a Limits,
    pub scope: Scope,
    unread: raftkv_kv::redis::args::Args<'a>,
}

impl<'a> Args<'a> {
    #[inline]
    pub fn new(call: table::Call<'a>, limits: &'a Limits, scope: Scope) -> Self {
        Args {
            call,
            limits,
            scope,
            unread: raftkv_kv::redis::args::Args::new(call.row.name, call.args),
        }
    }
}

impl<'a> Deref for Args<'a> {
    type Target = raftkv_kv::redis::args::Args<'a>;

    fn deref(&self) -> &Self::Target {
        &self.unread
    }
}

impl DerefMut for Args<'_> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.unread
    }
}

pub(crate) fn owned(args: &[&[u8]]) -> Vec<Vec<u8>> {
    args.iter().map(|arg| arg.to_vec()).collect()
}

pub(crate) fn shared(args: &[&[u8]]) -> Vec<Rc<[u8]>> {
    args.iter().map(|arg| (*arg).into()).collect()
}

/// The handler of a command that is only a container of subcommands.
pub(crate) fn unknown_subcommand<T>(args: &mut Args<'_>) -> Result<T, String> {
    let [word] = args.take()?;
    let row = table::find(args.name.as_bytes()).expect("only a command has subcommands");
    Err(no_such_subcommand(row, word))
}

/// Clients recognize this error by its first words.
pub(super) const NO_ACL_FILE: &str = "ERR This Redis instance is not configured to use an ACL file \
    while it runs. ACL SETUSER is durable, but each start restores the users of aclfile and of the \
    settings: to change those, edit the file and restart";

pub(super) fn no_such_subcommand(row: &table::Row, word: &[u8]) -> String {
    // A user with any restriction gets this error without reaching the command's handler.
    if row.name == "acl" && [b"load", b"save"].iter().any(|it| word.eq_ignore_ascii_case(*it)) {
        return NO_ACL_FILE.to_owned();
    }
    let advice = match row.subcommand(b"help") {
        Some(_) => format!("Try {} HELP", row.name.to_ascii_uppercase()),
        None => format!("There is only: {}", row.usage),
    };
    format!("ERR unknown subcommand '{}'. {advice}.", start_of(word, SHOWN_BYTES_MAX))
}

pub fn unknown_command(name: &[u8], args: &[&[u8]]) -> String {
    let begins = |start: &str| {
        name.get(..start.len()).is_some_and(|it| it.eq_ignore_ascii_case(start.as_bytes()))
    };
    if let Some((_, what)) = UNSUPPORTED.iter().find(|(starts, _)| starts.split(' ').any(begins)) {
        let name = start_of(name, SHOWN_BYTES_MAX);
        return format!("ERR unknown command '{name}': raftkv does not support {what}");
    }
    let mut shown = String::new();
    for argument in args {
        let Some(left) = SHOWN_BYTES_MAX.checked_sub(shown.len()).filter(|left| *left > 0) else {
            break;
        };
        shown.push_str(&format!("'{}' ", start_of(argument, left)));
    }
    let name = start_of(name, SHOWN_BYTES_MAX);
    format!("ERR unknown command '{name}', with args beginning with: {shown}")
}
