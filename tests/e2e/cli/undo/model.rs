//! Random mistakes between random writes, against a model of the table in docs/guides/undo.md. The
//! model knows only the states around the mistake, the later commands, and the present state.

use super::{command, last_index, send, single_node, words};
use crate::support::processes::{Cluster, run};
use crate::support::resp::Resp;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use std::cell::RefCell;
use std::collections::BTreeMap;

/// Each is named after its type.
const KEYS: [&str; 5] = ["string", "list", "hash", "set", "zset"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Act {
    /// Of a list: a push at the left.
    Set,
    /// Of a list: a push at the right.
    Increment,
    Remove,
    Pop,
    Delete,
    /// Makes the key a string.
    Overwrite,
}

/// How the application sends a later write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Shape {
    Plain,
    /// A worker takes its batch: it reads the list and deletes it in one transaction.
    Batch,
    /// A script cancels a job, and counts that.
    Script,
    /// It sets the value that the mistake has left.
    Equal,
}

#[derive(Debug, Clone, Copy)]
struct Write {
    shape: Shape,
    key: &'static str,
    act: Act,
    name: u8,
}

/// The type, and the elements with their values. Those of a list have only names, and keep their order.
type Value = (String, Vec<(String, i64)>);

impl Write {
    fn name(&self) -> String {
        if self.key == "string" { String::new() } else { format!("e{}", self.name) }
    }

    /// `unique` differs for each command. Elements of a list are `eN`, where N is that number.
    fn line(&self, unique: usize) -> String {
        let (key, name, value) = (self.key, self.name(), 1000 * unique);
        match (key, self.act) {
            (_, Act::Delete) | ("string", Act::Remove | Act::Pop) => format!("DEL {key}"),
            (_, Act::Overwrite) | ("string", Act::Set) => format!("SET {key} {value}"),
            ("string", Act::Increment) => format!("INCRBY {key} 3"),
            ("list", Act::Set) => format!("LPUSH {key} e{unique}"),
            ("list", Act::Increment) => format!("RPUSH {key} e{unique}"),
            ("list", Act::Remove) => format!("LREM {key} 0 {name}"),
            ("list", Act::Pop) => format!("RPOP {key}"),
            ("hash", Act::Set) => format!("HSET {key} {name} {value}"),
            ("hash", Act::Increment) => format!("HINCRBY {key} {name} 3"),
            ("hash", _) => format!("HDEL {key} {name}"),
            ("set", Act::Set | Act::Increment) => format!("SADD {key} {name}"),
            ("set", _) => format!("SREM {key} {name}"),
            (_, Act::Set) => format!("ZADD {key} {value} {name}"),
            (_, Act::Increment) => format!("ZINCRBY {key} 3 {name}"),
            (_, Act::Remove | Act::Pop) => format!("ZREM {key} {name}"),
        }
    }
}

/// Sends a write after the mistake, which has left this value. Returns whether it has succeeded.
fn send_later(client: &mut Resp, write: &Write, unique: usize, left: &Option<Value>) -> bool {
    let mut line = write.line(unique);
    let left = left.iter().flat_map(|it| &it.1).find(|it| it.0 == write.name());
    match (write.shape, write.act, left) {
        (Shape::Batch, Act::Delete, _) if write.key == "list" => {
            return client.pipeline(&["MULTI", "LRANGE list 0 -1", &line, "EXEC"])[3]
                .starts_with('[');
        }
        (Shape::Script, Act::Delete | Act::Remove, _) => {
            let words = line.replace(' ', "','");
            line = format!("EVAL redis.call('{words}')return(redis.call('incr','cancelled')) 0");
        }
        (Shape::Equal, Act::Set, Some((_, value))) => {
            line = line.replace(&(1000 * unique).to_string(), &value.to_string());
        }
        _ => {}
    }
    !client.ask(&line).starts_with('-')
}

fn read(client: &mut Resp, key: &str) -> Option<Value> {
    let key_type = client.ask(&format!("TYPE {key}"))[1..].to_owned();
    let mut ask = |line: &str| words(&client.ask(&line.replace('#', key)));
    let named = |words: Vec<String>| words.into_iter().map(|name| (name, 0)).collect();
    let paired = |words: Vec<String>| {
        words.chunks(2).map(|it| (it[0].clone(), it[1].parse().unwrap())).collect()
    };
    let mut elements: Vec<(String, i64)> = match &key_type[..] {
        "none" => return None,
        "string" => vec![(String::new(), ask("GET #")[0].parse().unwrap())],
        "list" => return Some((key_type, named(ask("LRANGE # 0 -1")))),
        "set" => named(ask("SMEMBERS #")),
        "hash" => paired(ask("HGETALL #")),
        _ => paired(ask("ZRANGE # 0 -1 WITHSCORES")),
    };
    elements.sort();
    Some((key_type, elements))
}

struct Story<'a> {
    key: &'static str,
    before: Option<Value>,
    after: Option<Value>,
    /// The later commands on this key, and whether each has succeeded.
    later: Vec<&'a (Write, bool)>,
    present: Option<Value>,
}

impl Story<'_> {
    fn elements(&self, value: &Option<Value>) -> Vec<(String, i64)> {
        value.iter().filter(|it| it.0 == self.key).flat_map(|it| it.1.clone()).collect()
    }

    fn has(&self, acts: &[Act], name: Option<&str>) -> bool {
        let is_meant =
            |write: &Write| acts.contains(&write.act) && name.is_none_or(|it| it == write.name());
        self.later.iter().any(|(write, has_succeeded)| *has_succeeded && is_meant(write))
    }

    /// What was lost, and not deleted by name since.
    fn lost(&self) -> Vec<(String, i64)> {
        let (mut lost, left) = (self.elements(&self.before), self.elements(&self.after));
        lost.retain(|element| !left.contains(element));
        for (write, has_succeeded) in &self.later {
            match write.act {
                Act::Remove if write.shape == Shape::Script && !has_succeeded => {}
                Act::Delete if self.key == "string" => lost.clear(),
                Act::Pop if self.key == "list" => {}
                Act::Remove | Act::Pop => lost.retain(|(name, _)| *name != write.name()),
                _ => {}
            }
        }
        lost
    }

    /// The key after the undo. `Err`: it is a conflict, and stays as it is.
    fn expected(&self) -> Result<Option<Value>, ()> {
        let lost = self.lost();
        if lost.is_empty() {
            return Ok(self.present.clone());
        }
        let is_foreign = self.present.as_ref().is_some_and(|it| it.0 != self.key);
        if self.has(&[Act::Delete], None) || (is_foreign && self.has(&[Act::Overwrite], None)) {
            return Err(());
        }
        let present = self.elements(&self.present);
        if self.key == "list" {
            let pushes = |act| self.later.iter().filter(|it| it.1 && it.0.act == act).count();
            let merged = if self.later.is_empty() {
                self.elements(&self.before)
            } else if pushes(Act::Increment) > pushes(Act::Set) {
                [lost, present].concat()
            } else {
                [present, lost].concat()
            };
            return Ok(Some((self.key.to_owned(), merged)));
        }
        let (mut merged, left): (BTreeMap<_, _>, BTreeMap<_, _>) =
            (present.into_iter().collect(), self.elements(&self.after).into_iter().collect());
        for (name, old) in lost {
            let is_set =
                self.has(&[Act::Set, Act::Overwrite], Some(&name)) && merged.contains_key(&name);
            match self.key {
                "string" | "hash" if is_set => return Err(()),
                "zset" if is_set && left.contains_key(&name) => return Err(()),
                "zset" if is_set => {}
                "set" => drop(merged.insert(name, 0)),
                _ => {
                    let gained =
                        merged.get(&name).map_or(0, |now| now - left.get(&name).unwrap_or(&0));
                    merged.insert(name, old + gained);
                }
            }
        }
        Ok(Some((self.key.to_owned(), merged.into_iter().collect())))
    }

    /// Elements from the middle of a list have no place that the model could know.
    fn knows_order(&self, mistakes: usize) -> bool {
        let is_whole = self.after.is_none() && mistakes == 1;
        self.later.is_empty() || (is_whole && self.has(&[Act::Set, Act::Increment], None))
    }
}

#[derive(Debug)]
struct Case {
    before: Vec<Write>,
    /// Empty: a flush.
    mistakes: Vec<Write>,
    later: Vec<Write>,
    /// A first undo takes only these keys.
    pattern: &'static str,
}

fn writes(
    acts: &[Act],
    count: std::ops::Range<usize>,
) -> impl Strategy<Value = Vec<Write>> + use<> {
    let parts = (prop::sample::select(&KEYS[..]), prop::sample::select(acts.to_vec()), 1..6_u8);
    let shapes =
        prop::sample::select(&[Shape::Plain, Shape::Batch, Shape::Script, Shape::Equal][..]);
    let write = |(shape, (key, act, name))| Write { shape, key, act, name };
    prop::collection::vec((shapes, parts).prop_map(write), count)
}

fn cases() -> impl Strategy<Value = Case> {
    use Act::*;
    let later = [
        Set, Set, Set, Increment, Increment, Increment, Increment, Remove, Remove, Pop, Delete,
        Overwrite,
    ];
    let parts = (
        writes(&[Set, Increment], 10..30),
        writes(&[Set, Remove, Remove, Delete, Overwrite], 0..6),
        writes(&later, 0..12),
        prop::sample::select(vec!["s*", "*s*t", "[hz]*"]),
    );
    parts.prop_map(|(before, mistakes, later, pattern)| Case { before, mistakes, later, pattern })
}

fn check(cluster: &Cluster, client: &mut Resp, case: &Case) {
    send(client, ["FLUSHALL", "SAVE"]);
    let mut pushes = 0;
    let mut ask = |client: &mut Resp, write: &Write, at: usize| {
        pushes += usize::from(write.key == "list");
        let is_named = write.key == "list" && at < 100;
        !client.ask(&write.line(if is_named { pushes } else { at + 1 })).starts_with('-')
    };
    for (at, write) in case.before.iter().enumerate() {
        ask(client, write, at);
    }
    let (before, first) = (KEYS.map(|key| read(client, key)), last_index(cluster) + 1);
    // What a mistake adds is no loss, so these only remove and overwrite.
    let overwrites = |write: &&Write| {
        let old = before.iter().flatten().find(|it| it.0 == write.key && it.0 != "list");
        write.act != Act::Set
            || old.is_some_and(|it| it.1.iter().any(|(name, _)| *name == write.name()))
    };
    let mistakes: Vec<_> = case.mistakes.iter().filter(overwrites).collect();
    for (at, write) in mistakes.iter().enumerate() {
        ask(client, write, 100 + at);
    }
    if mistakes.is_empty() {
        send(client, ["FLUSHALL"]);
    }
    let (after, last) = (KEYS.map(|key| read(client, key)), last_index(cluster));
    let later = case.later.iter().enumerate();
    let left = |write: &Write| &after[KEYS.iter().position(|it| *it == write.key).unwrap()];
    let later: Vec<_> = later
        .map(|(at, write)| (*write, send_later(client, write, 201 + at, left(write))))
        .collect();
    let present = KEYS.map(|key| read(client, key));

    let undo = |more: &str| {
        run(&mut command(cluster, &format!("undo --from {first} --to {last} --yes{more}")))
    };
    undo(&format!(" --match {}", case.pattern));
    let (status, out, error) = undo("");
    let (undone, mut is_in_doubt) = (KEYS.map(|key| read(client, key)), false);
    let index = last_index(cluster);
    undo("");
    assert_eq!(last_index(cluster), index, "a second run writes nothing");
    undo(" --on-conflict overwrite");
    for (at, key) in KEYS.into_iter().enumerate() {
        let later = later.iter().filter(|it| it.0.key == key).collect();
        let [before, after, present] = [&before, &after, &present].map(|it| it[at].clone());
        let story = Story { key, before, after, later, present };
        let is_named = |verdict| out.contains(&format!("{verdict}: db 0, {key}\n"));
        assert_eq!(is_named("conflict"), story.expected().is_err(), "{key}: {out}");
        let is_created = mistakes.iter().any(|it| it.key == key && it.act == Act::Overwrite);
        assert!(is_created || !is_named("new"), "{key}: {out}");
        is_in_doubt |= is_named("conflict") || is_named("new");
        let forced = story.elements(&read(client, key));
        let is_back = |(name, _): &(String, i64)| forced.iter().any(|it| it.0 == *name);
        assert!(
            story.lost().iter().all(is_back),
            "{key} after --on-conflict overwrite: {forced:?}"
        );
        let mut both = [undone[at].clone(), story.expected().unwrap_or(story.present.clone())];
        if !story.knows_order(mistakes.len().max(1)) {
            both.iter_mut().flatten().for_each(|it| it.1.sort());
        }
        assert_eq!(both[0], both[1], "{key}: {out}{error}");
    }
    assert_eq!(status, Some(i32::from(is_in_doubt)), "{out}{error}");
}

/// `UNDO_CASES` runs more of them.
/// Promise: `cltraft undo` brings back what was lost once, and loses no later write, also through
/// crashes.
#[test]
fn an_undo_follows_the_table_whatever_was_written_since() {
    let (cluster, client) = single_node(&["--undo-time", "0"]);
    let count = std::env::var("UNDO_CASES").map_or(40, |it| it.parse().expect("a number"));
    let config = Config {
        cases: count,
        failure_persistence: None,
        max_shrink_iters: 200,
        ..Config::default()
    };
    let mut runner =
        TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::ChaCha));
    let client = RefCell::new(client);
    let checked = runner.run(&cases(), |case| {
        check(&cluster, &mut client.borrow_mut(), &case);
        Ok(())
    });
    checked.unwrap_or_else(|failure| panic!("{failure}"));
}
