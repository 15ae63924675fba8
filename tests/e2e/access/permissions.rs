//! Every operation, in every protocol, as every kind of user: one model says what is allowed.

use super::{PASSWORD, call, encoded, start_with_users, token};
use crate::support::processes::{Cluster, PATIENCE};
use crate::support::resp::Resp;
use raftkv::client::{self, Client, ClientConfig, LockRequest};
use raftkv_kv::{self as kv, Expiry};
use std::ops::ControlFlow;
use std::time::Duration;

/// Users are given rights to the first of these prefixes, and some also to the second.
const PREFIXES: [&str; 2] = ["mine/", "theirs/"];

struct UserKind {
    name: &'static str,
    rules: &'static str,
    /// What it may do below each of `PREFIXES`.
    access: [&'static str; 2],
    /// The command that it may not run.
    lacks: &'static str,
}

const fn kind(
    name: &'static str,
    rules: &'static str,
    access: [&'static str; 2],
    lacks: &'static str,
) -> UserKind {
    UserKind { name, rules, access, lacks }
}

const USERS: [UserKind; 12] = [
    kind("root", "+role:root", ["RW", "RW"], ""),
    kind("prefix", "~mine/* +@all -@admin -@dangerous", ["RW", ""], ""),
    kind("glob", "~mine/* ~t[h]eirs/* +@all", ["RW", "RW"], "ranges of theirs"),
    kind("reads-all", "%R~* ~mine/* +@all", ["RW", "R"], ""),
    kind("reader", "%R~mine/* +@all", ["R", ""], ""),
    kind("writer", "%W~mine/* +@all", ["W", ""], ""),
    kind("role", "+role:readwrite", ["RW", ""], ""),
    kind("reading-role", "+role:read", ["R", ""], ""),
    kind("no-exec", "~mine/* +@all -exec", ["RW", ""], "exec"),
    kind("no-lease", "~* +@all -lease", ["RW", "RW"], "lease"),
    kind("no-range", "~* +@all -range -scan", ["RW", "RW"], "range"),
    kind("", "", ["", ""], "everything"),
];

#[derive(Debug, Clone, Copy, PartialEq)]
enum Operation {
    Get,
    Put,
    Delete,
    Range,
    Grant,
    /// Gives the lease to a new key below `mine/`.
    Attach,
    Renew,
    Revoke,
    TimeToLive,
    LeaseKeys,
    Leases,
    Lock,
}
use Operation::*;

/// With the commands that each needs, and the access to the keys that it is about.
const OPERATIONS: [(Operation, &[&str], &str); 12] = [
    (Get, &["get"], "R"),
    (Put, &["set"], "W"),
    (Delete, &["del"], "W"),
    (Range, &["range"], "R"),
    (Grant, &["lease"], ""),
    (Attach, &["set"], "W"),
    (Renew, &["lease"], "W"),
    (Revoke, &["lease"], "W"),
    (TimeToLive, &["lease"], ""),
    (LeaseKeys, &["lease"], "R"),
    (Leases, &["lease"], "R"),
    (Lock, &["lease", "set", "range"], "RW"),
];

#[derive(Debug, Clone, Copy, PartialEq)]
enum Protocol {
    Resp,
    Multi,
    Script,
    Binary,
    Etcd,
    /// In the `failure` branch of a transaction in a transaction.
    EtcdTxn,
}

const PROTOCOLS: [Protocol; 6] = [
    Protocol::Resp,
    Protocol::Multi,
    Protocol::Script,
    Protocol::Binary,
    Protocol::Etcd,
    Protocol::EtcdTxn,
];

/// One cell of the matrix. `key` exists below `prefix`, and has `lease`.
struct Case<'a> {
    operation: Operation,
    prefix: &'a str,
    key: String,
    /// Below `mine/`; it does not exist.
    new_key: String,
    lease: u64,
}

fn is_allowed(user: &UserKind, operation: usize, protocol: Protocol, prefix: usize) -> bool {
    let (operation, commands, access) = OPERATIONS[operation];
    let has =
        |prefix: usize, access: &str| access.chars().all(|it| user.access[prefix].contains(it));
    let has_commands = match user.lacks {
        "everything" => false,
        "exec" => !matches!(protocol, Protocol::Multi | Protocol::EtcdTxn),
        // A range needs a pattern that is a prefix and a star.
        "ranges of theirs" => prefix == 0 || !commands.contains(&"range"),
        command => !commands.contains(&command),
    };
    // As in Redis, `EVAL` needs both rights to the keys that it declares.
    let access = if protocol == Protocol::Script && operation != Get { "RW" } else { access };
    has_commands
        && has(prefix, access)
        && (operation != Attach || has(0, access))
        && (operation != Leases || has(1 - prefix, "R"))
}

/// A user's connections to one node.
struct Session<'a> {
    cluster: &'a Cluster,
    node: usize,
    resp: Resp,
    config: ClientConfig,
    client: Client,
    token: String,
}

impl<'a> Session<'a> {
    fn new(cluster: &'a Cluster, node: usize, user: &str) -> Self {
        let (mut resp, mut config) =
            (Resp::connect(cluster, node), ClientConfig::new([cluster.address(node)]));
        config.total_timeout = Some(PATIENCE);
        let mut own_token = String::new();
        if !user.is_empty() {
            resp.expect(&[(&format!("AUTH {user} {PASSWORD}"), "+OK")]);
            config.user = Some((user.to_owned(), PASSWORD.to_owned()));
            own_token = token(cluster, node, user);
        }
        let client = Client::new(config.clone());
        Session { cluster, node, resp, config, client, token: own_token }
    }

    /// `None`: the protocol has no such operation.
    fn run(&mut self, protocol: Protocol, case: &Case<'_>) -> Option<Result<(), String>> {
        match protocol {
            Protocol::Binary => Some(self.binary(case)),
            Protocol::Etcd | Protocol::EtcdTxn => self.etcd(protocol, case),
            _ => self.text(protocol, case),
        }
    }

    fn text(&mut self, protocol: Protocol, case: &Case<'_>) -> Option<Result<(), String>> {
        let Case { operation, prefix, key, new_key, lease } = case;
        let line = match operation {
            Get => format!("GET {key}"),
            Put => format!("SET {key} v"),
            Delete => format!("DEL {key}"),
            Attach => format!("SET {new_key} v LEASE {lease}"),
            _ if protocol != Protocol::Resp => return None,
            Range => format!("RANGE {prefix}a {prefix}b"),
            Grant => "LEASE GRANT 600".to_owned(),
            Renew => format!("LEASE KEEPALIVE {lease}"),
            Revoke => format!("LEASE REVOKE {lease}"),
            TimeToLive => format!("LEASE TTL {lease}"),
            LeaseKeys => format!("LEASE TTL {lease} KEYS"),
            Leases => "LEASE LIST".to_owned(),
            Lock => return None,
        };
        let replies = match protocol {
            Protocol::Multi => {
                let replies = ["MULTI", &line, "EXEC"].map(|line| self.resp.ask(line));
                self.resp.ask("DISCARD");
                replies.to_vec()
            }
            Protocol::Script => {
                let keys = if *operation == Attach { vec![&**key, new_key] } else { vec![&**key] };
                let count = keys.len().to_string();
                // A script knows only the leases of keys that it has looked at.
                let script = "redis.call('EXISTS', KEYS[1]) return redis.call(unpack(ARGV))";
                let command = if *operation == Get { "EVAL_RO" } else { "EVAL" };
                let mut words = vec![command, script, &count];
                words.extend(keys.into_iter().chain(line.split(' ')));
                self.resp.send(&words);
                vec![self.resp.hear()]
            }
            _ => vec![self.resp.ask(&line)],
        };
        Some(replies.into_iter().find(|reply| reply.starts_with('-')).map_or(Ok(()), Err))
    }

    fn binary(&mut self, case: &Case<'_>) -> Result<(), String> {
        let (client, key, lease) = (&mut self.client, case.key.as_bytes(), case.lease);
        let ttl = Duration::from_secs(600);
        let bound = |letter: &str| [case.prefix, letter].concat().as_bytes().into();
        let done = match case.operation {
            Get => client.get(key).map(drop),
            Put => client.put(key, b"v").map(drop),
            Delete => client.delete(key).map(drop),
            Range => {
                let (start, end, pattern) = (bound("a"), Some(bound("b")), None);
                let (reverse, with_values, keys_max, partial) = (false, true, 10, true);
                let range =
                    kv::Range { start, end, reverse, pattern, with_values, keys_max, partial };
                client.range(range).map(drop)
            }
            Grant => client.grant_lease(ttl).map(drop),
            Attach => {
                client.put_until(case.new_key.as_bytes(), b"v", Expiry::Lease(lease)).map(drop)
            }
            Renew => client.keep_lease(lease).map(drop),
            Revoke => client.end_lease(lease).map(drop),
            TimeToLive => client.lease(lease, false).map(drop),
            LeaseKeys => client.lease(lease, true).map(drop),
            Leases => client.leases().map(drop),
            Lock => {
                let request = LockRequest { name: key, value: b"v", ttl, wait: None };
                let lock =
                    client::Lock::acquire(&self.config, &request, |_| ControlFlow::Continue(()));
                lock.map_err(|error| error.to_string())?.release()
            }
        };
        done.map_err(|error| error.to_string())
    }

    fn etcd(&mut self, protocol: Protocol, case: &Case<'_>) -> Option<Result<(), String>> {
        let (key, new_key, lease) = (encoded(&case.key), encoded(&case.new_key), case.lease);
        let [start, end] = ["a", "b"].map(|letter| encoded(&[case.prefix, letter].concat()));
        let (path, fields) = match case.operation {
            Get => ("kv/range", format!(r#""key":"{key}""#)),
            Put => ("kv/put", format!(r#""key":"{key}""#)),
            Delete => ("kv/deleterange", format!(r#""key":"{key}""#)),
            Range => ("kv/range", format!(r#""key":"{start}","range_end":"{end}""#)),
            Attach => ("kv/put", format!(r#""key":"{new_key}","lease":{lease}"#)),
            _ if protocol == Protocol::EtcdTxn => return None,
            Grant => ("lease/grant", r#""TTL":600"#.to_owned()),
            Renew => ("lease/keepalive", format!(r#""ID":{lease}"#)),
            Revoke => ("lease/revoke", format!(r#""ID":{lease}"#)),
            TimeToLive => ("lease/timetolive", format!(r#""ID":{lease}"#)),
            LeaseKeys => ("lease/timetolive", format!(r#""ID":{lease},"keys":true"#)),
            Leases => ("lease/leases", String::new()),
            Lock => ("lock/lock", format!(r#""name":"{key}""#)),
        };
        let (path, fields) = match protocol {
            Protocol::EtcdTxn => ("kv/txn", nested(path, &fields, case)),
            _ => (path, fields),
        };
        let answer = call(self.cluster, self.node, &self.token, path, &format!("{{{fields}}}"));
        Some(if answer.contains(r#""header""#) { Ok(()) } else { Err(answer) })
    }
}

/// The operation, beside two writes or a condition that the same access allows.
fn nested(path: &str, fields: &str, case: &Case<'_>) -> String {
    let own = |name: &str| format!(r#"{{"request_{name}":{{{fields}}}}}"#);
    let other = encoded(&format!("{}-other", case.key));
    let (operation, inner) = match path {
        "kv/range" => (own("range"), format!(r#""compare":[{{"key":"{other}"}}]"#)),
        _ => (
            own(if path == "kv/put" { "put" } else { "delete_range" }),
            format!(r#""success":[{{"request_put":{{"key":"{other}"}}}}]"#),
        ),
    };
    format!(r#""success":[{{"request_txn":{{{inner},"failure":[{operation}]}}}}]"#)
}

fn is_refusal(error: &str) -> bool {
    let signs = ["noperm", "noauth", "no permissions", "permission denied", "user name is empty"];
    signs.iter().any(|sign| error.to_lowercase().contains(sign))
}

fn run_matrix(at_leader: bool) {
    let users: Vec<_> = USERS.iter().map(|user| (user.name, user.rules)).collect();
    let (cluster, leader) = start_with_users(&users[1..users.len() - 1]);
    let node = if at_leader { leader } else { (leader + 1) % cluster.size() };
    let mut root = Session::new(&cluster, leader, "root").resp;
    let (mut wrong, mut lease, mut outcomes) = (Vec::new(), 1 << 40, [0, 0]);
    let mut new_case = |operation, prefix| {
        lease += 1;
        let (key, new_key) = (format!("{prefix}k{lease}"), format!("mine/n{lease}"));
        root.send_line(&format!("LEASE GRANT 600 {lease}\nSET {key} v LEASE {lease}"));
        assert_eq!([root.hear(), root.hear()], [format!(":{lease}"), "+OK".to_owned()]);
        Case { operation, prefix, key, new_key, lease }
    };
    // `Leases` meets keys below both prefixes from its first case on.
    let _ = PREFIXES.map(|prefix| new_case(Leases, prefix));
    for user in &USERS {
        let mut session = Session::new(&cluster, node, user.name);
        for (number, (operation, ..)) in OPERATIONS.into_iter().enumerate() {
            for (place, prefix) in PREFIXES.into_iter().enumerate() {
                let mut case = new_case(operation, prefix);
                for protocol in PROTOCOLS {
                    let Some(done) = session.run(protocol, &case) else { continue };
                    let expected = is_allowed(user, number, protocol, place);
                    outcomes[usize::from(expected)] += 1;
                    if done.as_ref().map_or_else(|it| expected || !is_refusal(it), |()| !expected) {
                        let name = user.name;
                        wrong.push(format!("{name} {operation:?} {prefix} {protocol:?}: {done:?}"));
                    }
                    if done.is_ok() && matches!(operation, Put | Delete | Attach | Revoke | Lock) {
                        case = new_case(operation, prefix);
                    }
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{} cases are wrong:\n{}", wrong.len(), wrong.join("\n"));
    assert!(outcomes.iter().all(|count| *count > 300), "refused and allowed: {outcomes:?}");
}

#[test]
fn all_protocols_allow_the_same_at_the_leader() {
    run_matrix(true);
}

/// Promise: Operations and leases need the same rights in every protocol.
#[test]
fn all_protocols_allow_the_same_at_a_follower() {
    run_matrix(false);
}
