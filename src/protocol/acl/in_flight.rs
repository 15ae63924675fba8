//! Checks a request again whose user's permissions have changed since its node allowed it.
//!
//! A typed operation does not tell which command has made it. So it counts as the command that does the
//! same in the binary protocol, or as any of its synonyms unless a rule forbids that command by name.

use super::databases::{check_databases, used_by_step};
use super::permissions::{Denial, Subject, admit_call, check_sets};
use super::requests::{admit_request, check_keys, check_name, check_step, name_of};
use crate::binary::scripts::{self, Body, Eval, Part};
use crate::redis::{Call, Row};
use raftkv_kv::entry::op::{Op, Ops, Step};
use raftkv_kv::redis::waiting::XREAD_OR_IDS;
use raftkv_kv::redis::{Db, Invocation, Reading};
use raftkv_kv::{Command, KeyAccess, ReadOp, Request, TransactionStep, User};
use raftkv_node::Submission;
use raftkv_util::codec::Reader;

/// The other commands that may have made the operation of this name.
fn synonyms(name: &str) -> &'static str {
    match name {
        "set" => "setex psetex setnx getset",
        "del" => "unlink",
        "mset" => "msetnx",
        "incrby" => "incr decr decrby",
        "expire" => "pexpire expireat pexpireat persist",
        "flushall" => "flushdb",
        "mget" => "get getex getrange",
        "exists" => "strlen touch type",
        "ttl" => "pttl expiretime pexpiretime",
        "scan" => "keys",
        "digest" => "dbsize",
        _ => "",
    }
}

pub fn readmit(user: &User, submission: &Submission) -> bool {
    match submission {
        Submission::Store(request) => readmit_request(user, request),
        Submission::Script(call) => {
            scripts::Call::decode(call).is_ok_and(|call| match &call.body {
                Body::Script(script) => readmit_script(user, script),
                Body::Transaction { parts, .. } => parts.iter().all(|it| readmit_part(user, it)),
            })
        }
    }
}

fn readmit_request(user: &User, request: &Request) -> bool {
    let admit = || check_sets(user, |rules| admit_request(rules, request)).is_ok();
    match request {
        Request::Read(op) => readmit_step(user, &op.step()),
        Request::Write { command } => match Command::decode(command) {
            Ok(Command::Write { op, .. }) => readmit_ops(user, &op.ops()),
            _ => admit(),
        },
        _ => admit(),
    }
}

/// Whether the user may run the command at all.
pub fn readmit_row(user: &User, row: &Row) -> bool {
    check_sets(user, |rules| Subject::of(row).check(rules)).is_ok()
}

pub fn readmit_ops(user: &User, ops: &Ops<'_>) -> bool {
    let mut are_allowed = true;
    ops.for_each_step(|step| are_allowed &= readmit_step(user, step));
    are_allowed
}

/// The leader checks each command of a script when it runs.
fn readmit_script(user: &User, script: &Eval<'_>) -> bool {
    let names = ["eval", "evalsha", "eval_ro", "evalsha_ro", "fcall", "fcall_ro"];
    user.rule_sets().any(|rules| {
        names.iter().any(|name| check_name(rules, name).is_ok())
            && readmit_declared(rules, &script.keys, script.may_write)
    })
}

/// Whether one set of rules allows the keys that a script declares.
pub fn readmit_declared(rules: &User, keys: &[&[u8]], may_write: bool) -> bool {
    check_keys(rules, keys.iter().copied(), KeyAccess { reads: true, writes: may_write }).is_ok()
}

fn readmit_part(user: &User, part: &Part<'_>) -> bool {
    match part {
        // It may stand for a command such as `SCAN`, which the leader checks when it runs.
        Part::Script(script) => {
            user.rule_sets().any(|rules| readmit_declared(rules, &script.keys, script.may_write))
        }
        Part::Step(bytes) => TransactionStep::read(&mut Reader::new(bytes))
            .is_ok_and(|step| readmit_ops(user, &step.ops())),
        &Part::Publish { channel, message } => readmit_step(
            user,
            &Step { db: 0, names_db: true, op: Op::Publish { channel, message } },
        ),
    }
}

fn readmit_step(user: &User, step: &Step<'_>) -> bool {
    let mut sets = user.rule_sets().filter(|it| check_databases(it, || used_by_step(step)).is_ok());
    sets.any(|rules| match step.op {
        Op::Command(command) => allows_command(rules, &command, step.db),
        Op::ReadCommand(bytes) => allows_command(rules, &Reading::invocation(bytes), step.db),
        // `DBSIZE` makes this read, and has other categories than `DIGEST`.
        Op::Read(ReadOp::Digest, _) if check_name(rules, "dbsize").is_ok() => true,
        op => match check_step(rules, &Step { names_db: false, ..*step }) {
            Err(Denial::Command(_)) => {
                allows_synonym(rules, name_of(&op))
                    && op.try_for_each_key(|it| check_keys(rules, [it.key], it.access)).is_ok()
            }
            checked => checked.is_ok(),
        },
    })
}

fn allows_command(rules: &User, command: &Invocation<'_>, db: Db) -> bool {
    let name = match command.row.signature.name {
        XREAD_OR_IDS => "xread",
        name => name,
    };
    let words: Vec<&[u8]> = name.split('|').map(str::as_bytes).chain(command.arguments()).collect();
    Call::new(&words).is_ok_and(|call| admit_call(rules, &call, db).is_ok())
}

fn allows_synonym(rules: &User, name: &str) -> bool {
    !rules.command_rules().split(' ').any(|rule| rule.strip_prefix('-') == Some(name))
        && synonyms(name).split_whitespace().any(|it| check_name(rules, it).is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_synonym_is_a_command() {
        for name in "set del mset incrby expire flushall mget exists ttl scan digest".split(' ') {
            for synonym in synonyms(name).split(' ') {
                assert!(crate::redis::find(synonym.as_bytes()).is_some(), "{synonym}");
            }
        }
    }
}
