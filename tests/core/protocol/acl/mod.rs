//! Users' rules: which commands, keys and channels they allow, in text and in binary requests, and the
//! command `ACL`.

mod administration;
mod commands;
mod requests;

use raftkv_kv::{Command, Machine, Outcome, User, Users, UsersChange};
use raftkv_raft::{Entry, Payload};

/// The users of a cluster after these changes, beside `default`.
fn users(changes: &[(&str, &str)]) -> Users {
    let mut machine = Machine::default();
    for (index, (name, rules)) in (1..).zip(changes) {
        let change = Command::Users(UsersChange::Set { name, rules: rules.as_bytes() });
        let payload = Payload::Command(change.to_bytes().into());
        let executed = machine.apply(&Entry { term: 1, index, payload });
        let outcome = executed.expect("a command").expect("not a no-op").outcome;
        assert_eq!(outcome, Outcome::Put, "{rules}");
    }
    machine.users().clone()
}

/// Between two rules there may be more than one space here.
fn user(rules: &str) -> User {
    let rules: Vec<&str> = rules.split_whitespace().collect();
    users(&[("app", &rules.join(" "))]).get("app").expect("there is one").clone()
}

/// Whether a rule that allows `has` is enough for `needed`. Both are `R`, `W` or `RW`; any rule is
/// enough for `any`.
fn is_enough(needed: &str, has: &str) -> bool {
    match needed {
        "any" => !has.is_empty(),
        _ => needed.chars().all(|letter| has.contains(letter)),
    }
}

fn words(line: &str) -> Vec<&[u8]> {
    line.split(' ').map(str::as_bytes).collect()
}
