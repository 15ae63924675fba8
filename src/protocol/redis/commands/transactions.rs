//! `MULTI` and its relatives, and `SESSION`.

use super::prelude::*;
use crate::redis::ScriptCall;
use crate::redis::table::Call;
use raftkv_kv::{Command, Request, RequestId};

pub(super) const FAMILY: Family = Family { group: "transactions", reported_flags: &[], rows: ROWS };

#[rustfmt::skip]
const ROWS: &[Row] = &[
    command("multi", exactly(0), TopLevel, "@fast @transaction", &[],
        |_| Ok(Action::Transaction(TransactionCommand::Multi)))
        .doc("MULTI", "queue the next commands for EXEC")
        .differs("Its commands may be as long together as the longest single command. \
            [Some commands](#transactions) restrict the others. Another `MULTI`, or `WATCH`, gets \
            Redis's error, not Valkey's, and the transaction goes on."),
    command("exec", exactly(0), TopLevel, "@slow @transaction", &[],
        |_| Ok(Action::Transaction(TransactionCommand::Exec(None))))
        .doc("EXEC", "execute all queued commands as one")
        .differs("If the replies do not fit into memory, nothing is done. \
            [Below](#transactions)."),
    command("discard", exactly(0), TopLevel, "@fast @transaction", &[],
        |_| Ok(Action::Transaction(TransactionCommand::Discard)))
        .doc("DISCARD", "forget queued commands and watched keys"),
    command("watch", at_least(1), TopLevel, "@fast @transaction", &[keys_from(0, Metadata)], watch)
        .doc("WATCH key [key ...]", "let EXEC do nothing if one of the keys changes")
        .differs("A missing key also counts as changed after 65,536 creations of any keys since \
            `WATCH`, or a `SWAPDB` of over 1,024 keys. If `WATCH` fails, so does the next `EXEC`."),
    command("unwatch", exactly(0), NoScript, "@fast @transaction", &[],
        |_| Ok(Action::Transaction(TransactionCommand::Unwatch)))
        .doc("UNWATCH", "forget the watched keys"),
    command("session", at_least(1), TopLevel, "wraps @fast @transaction", &[], session)
        .doc("SESSION OPEN|id sequence command", "execute a write once, however often it is sent")
        .differs("Not in Redis; [below](#sessions)."),
];

const NOT_IN_A_SESSION: &str = "ERR SESSION takes a command that writes, EXEC or a script";

fn watch(args: &mut Args<'_>) -> Parsed {
    Ok(Action::Transaction(TransactionCommand::Watch(shared(args.rest()))))
}

/// `OPEN`, or the id of a request and its command.
fn session(args: &mut Args<'_>) -> Parsed {
    let (session, sequence, words) = match args.rest() {
        [word] if word.eq_ignore_ascii_case(b"open") => return propose(&Command::OpenSession),
        [session, sequence, words @ ..] if !words.is_empty() => (session, sequence, words),
        _ => return Err(wrong_number(args.name)),
    };
    let positive = |bytes: &[u8]| {
        let number = u64::try_from(integer(bytes)?).ok().filter(|number| *number > 0);
        number.ok_or_else(|| NOT_AN_INTEGER.to_owned())
    };
    let id = RequestId { session: positive(session)?, sequence: positive(sequence)? };
    match Call::new(words)?.action_in(args.scope, args.limits) {
        Action::Store { request: Request::Write { command }, format } => {
            let Ok(Command::Write { request: None, op }) = Command::decode(&command) else {
                return Err(NOT_IN_A_SESSION.to_owned());
            };
            ask(write_request(&Command::Write { request: Some(id), op }), format)
        }
        Action::Transaction(TransactionCommand::Exec(None)) => {
            Ok(Action::Transaction(TransactionCommand::Exec(Some(id))))
        }
        Action::Script(call) => Ok(Action::Script(ScriptCall { request: Some(id), ..call })),
        Action::Local(Local::Error(error)) => Err(error),
        Action::Store { .. }
        | Action::Index(_)
        | Action::Scan { .. }
        | Action::Transaction(_)
        | Action::Local(_) => Err(NOT_IN_A_SESSION.to_owned()),
    }
}
