//! What the commands of jobs mean, as simply as possible.

use super::Call;
use super::documents::Document;
use super::streams::Stream;
use crate::faults::{Counts, Fault};
use raftkv_kv::{Outcome, Refusal};
use raftkv_raft::Index;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Display;
use std::rc::Rc;

/// So many members are no longer packed, and a read of all of them pauses.
pub const LARGE: usize = 140;

const WRONG_TYPE: &str = "WRONGTYPE Operation against a key holding the wrong kind of value";
pub const NULL: &str = "$-1\r\n";
pub const NULL_ARRAY: &str = "*-1\r\n";
pub const OK: &str = "+OK\r\n";

/// RESP, or the text of an error.
pub type Reply = Result<String, String>;
/// Each field has a value, and perhaps a time at which it expires.
type Hash = BTreeMap<String, (String, Option<u64>)>;

#[derive(Debug, Clone)]
pub enum Data {
    String(String),
    List(VecDeque<String>),
    Hash(Hash),
    Set(BTreeSet<String>),
    SortedSet(BTreeMap<String, i64>),
    Stream(Stream),
    Json(Document),
}

#[derive(Debug, Clone)]
pub struct Held {
    pub data: Data,
    /// 0: never.
    pub expires_at: u64,
    pub modified: Index,
}

/// All databases while the entry at `index` is applied.
#[derive(Clone, Default)]
pub struct Keys {
    held: BTreeMap<(u8, String), Rc<Held>>,
    pub index: Index,
    pub now_ms: u64,
}

pub fn integer(number: impl Display) -> String {
    format!(":{number}\r\n")
}

pub fn bulk(text: impl Display) -> String {
    let text = text.to_string();
    format!("${}\r\n{text}\r\n", text.len())
}

pub fn array(items: impl IntoIterator<Item = String>) -> String {
    let items: Vec<String> = items.into_iter().collect();
    format!("*{}\r\n{}", items.len(), items.concat())
}

fn optional(text: Option<impl Display>) -> String {
    text.map_or(NULL.to_owned(), bulk)
}

pub fn number<T: std::str::FromStr>(word: &str) -> T {
    word.parse().unwrap_or_else(|_| panic!("{word} is no number"))
}

/// A copy of what a key holds, which is empty if the key does not exist.
macro_rules! copy_of {
    ($keys:expr, $db:expr, $key:expr, $type:ident) => {
        match $keys.get($db, $key).map(|held| &held.data) {
            None => Default::default(),
            Some(Data::$type(it)) => it.clone(),
            Some(_) => return Err(WRONG_TYPE.to_owned()),
        }
    };
}

impl Data {
    fn len(&self) -> usize {
        match self {
            Data::String(_) => 1,
            Data::List(list) => list.len(),
            Data::Hash(hash) => hash.len(),
            Data::Set(set) => set.len(),
            Data::SortedSet(set) => set.len(),
            // A stream stays without entries.
            Data::Stream(stream) => 1 + stream.len(),
            Data::Json(document) => document.len(),
        }
    }
}

impl Keys {
    pub fn get(&self, db: u8, key: &str) -> Option<&Held> {
        self.held.get(&(db, key.to_owned())).map(Rc::as_ref)
    }

    pub fn version(&self, db: u8, key: &str) -> Index {
        self.get(db, key).map_or(0, |held| held.modified)
    }

    pub fn longest(&self) -> usize {
        self.held.values().map(|held| held.data.len()).max().unwrap_or(0)
    }

    /// The members of all keys together.
    pub fn members(&self) -> usize {
        self.held.values().map(|held| held.data.len()).sum()
    }

    fn remove(&mut self, db: u8, key: &str) -> Option<Rc<Held>> {
        self.held.remove(&(db, key.to_owned()))
    }

    /// Replaces the key, or removes it if the collection is empty.
    fn set(&mut self, db: u8, key: &str, data: Data, expires_at: u64) {
        self.remove(db, key);
        if data.len() > 0 {
            let held = Held { data, expires_at, modified: self.index };
            self.held.insert((db, key.to_owned()), Rc::new(held));
        }
    }

    /// The same, but the key keeps its expiry time.
    fn update_if(&mut self, is_changed: bool, db: u8, key: &str, data: Data) {
        if is_changed {
            self.set(db, key, data, self.get(db, key).map_or(0, |held| held.expires_at));
        }
    }

    pub fn remove_expired(&mut self, seen: &mut Counts) -> usize {
        let (now_ms, before) = (self.now_ms, self.held.len());
        self.held.retain(|_, held| !(1..=now_ms).contains(&held.expires_at));
        let expired = before - self.held.len();
        for ((db, key), held) in self.held.clone() {
            let Data::Hash(hash) = &held.data else { continue };
            let mut left = hash.clone();
            left.retain(|_, (_, at_ms)| at_ms.is_none_or(|at_ms| at_ms > now_ms));
            (left.len()..hash.len()).for_each(|_| seen.add(Fault::FieldExpired));
            self.update_if(left.len() < hash.len(), db, &key, Data::Hash(left));
        }
        expired
    }

    pub fn execute(&mut self, &Call { db, ref words }: &Call) -> Outcome {
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let reply = match words[..] {
            ["SET", key, value] => {
                self.set(db, key, Data::String(value.to_owned()), 0);
                return Outcome::Put;
            }
            ["FLUSHDB"] => {
                self.held.retain(|(other, _), _| *other != db);
                return Outcome::Put;
            }
            ["DEL", ref keys @ ..] => {
                let removed = keys.iter().filter_map(|key| self.remove(db, key)).count();
                return Outcome::Counter(removed as i64);
            }
            ["PEXPIRE", key, ms] => {
                let data = self.get(db, key).map(|held| held.data.clone());
                let at_ms = self.now_ms + number::<u64>(ms);
                let done = data.map(|data| self.set(db, key, data, at_ms)).is_some();
                return Outcome::Changed { done, old: None };
            }
            ["INCR", key] => match self.increment(db, key) {
                Ok(outcome) => return outcome,
                Err(error) => Err(error),
            },
            ["RENAME" | "COPY" | "MOVE" | "MGET", ..] => self.of_any_type(db, &words),
            [name, ..] if name.starts_with(['L', 'R']) => self.of_list(db, &words),
            [name, ..] if name.starts_with('H') => self.of_hash(db, &words),
            [name, ..] if name.starts_with('S') => self.of_set(db, &words),
            [name, ..] if name.starts_with('Z') => self.of_sorted_set(db, &words),
            [name, ..] if name.starts_with('J') => self.of_document(db, &words),
            _ => self.of_stream(db, &words),
        };
        Outcome::Etcd(Ok(reply.unwrap_or_else(|error| format!("-{error}\r\n")).into_bytes()))
    }

    fn increment(&mut self, db: u8, key: &str) -> Result<Outcome, String> {
        let text: String = copy_of!(self, db, key, String);
        let Ok(count) = (if text.is_empty() { Ok(0) } else { text.parse::<i64>() }) else {
            return Ok(Outcome::Refused(Refusal::NotAnInteger));
        };
        self.update_if(true, db, key, Data::String((count + 1).to_string()));
        Ok(Outcome::Counter(count + 1))
    }

    fn of_any_type(&mut self, db: u8, words: &[&str]) -> Reply {
        let (key, source) = (words[1], self.get(db, words[1]).cloned());
        match (words, source) {
            (["MGET", _], Some(Held { data: Data::String(value), .. })) => Ok(array([bulk(value)])),
            (["MGET", _], _) => Ok(array([NULL.to_owned()])),
            (["RENAME", ..], None) => Err("ERR no such key".to_owned()),
            (["RENAME", _, to], Some(held)) => {
                if key != *to {
                    self.remove(db, key);
                    self.set(db, to, held.data, held.expires_at);
                }
                Ok(OK.to_owned())
            }
            (["COPY", _, to, "DB", other, "REPLACE"], Some(held)) => {
                self.set(number(other), to, held.data, held.expires_at);
                Ok(integer(1))
            }
            (["MOVE", _, other], Some(held)) if self.get(number(other), key).is_none() => {
                self.remove(db, key);
                self.set(number(other), key, held.data, held.expires_at);
                Ok(integer(1))
            }
            _ => Ok(integer(0)),
        }
    }

    fn of_list(&mut self, db: u8, words: &[&str]) -> Reply {
        let mut list: VecDeque<String> = copy_of!(self, db, words[1], List);
        let before = list.len();
        let reply = match *words {
            ["LLEN", _] => return Ok(integer(before)),
            ["LRANGE", _, "0", "-1"] => return Ok(array(list.iter().map(bulk))),
            ["RPUSH", _, ref values @ ..] => {
                list.extend(values.iter().map(|value| value.to_string()));
                integer(list.len())
            }
            ["LPUSH", _, value] => {
                list.push_front(value.to_owned());
                integer(list.len())
            }
            ["RPOP", _] => optional(list.pop_back()),
            ["LPOP", _, _] if before == 0 => NULL_ARRAY.to_owned(),
            ["LPOP", _, count] => array(list.drain(..before.min(number(count))).map(bulk)),
            ["LREM", _, "0", value] => {
                list.retain(|other| other != value);
                integer(before - list.len())
            }
            ["RPOPLPUSH", _, _] if before == 0 => NULL.to_owned(),
            ["RPOPLPUSH", from, to] => {
                let mut target: VecDeque<String> = copy_of!(self, db, to, List);
                let value = list.pop_back().expect("it is not empty");
                if from == to {
                    target.pop_back();
                } else {
                    self.update_if(true, db, from, Data::List(list));
                }
                target.push_front(value.clone());
                self.update_if(true, db, to, Data::List(target));
                return Ok(bulk(value));
            }
            _ => unreachable!("no job has {words:?}"),
        };
        self.update_if(list.len() != before, db, words[1], Data::List(list));
        Ok(reply)
    }

    fn of_hash(&mut self, db: u8, words: &[&str]) -> Reply {
        let mut hash: Hash = copy_of!(self, db, words[1], Hash);
        let before = hash.len();
        let (reply, is_changed) = match *words {
            ["HGETALL", _] => {
                (array(hash.iter().flat_map(|(field, it)| [bulk(field), bulk(&it.0)])), false)
            }
            ["HMGET", _, ref fields @ ..] => {
                (array(fields.iter().map(|it| optional(hash.get(*it).map(|it| &it.0)))), false)
            }
            ["HPEXPIRETIME", _, "FIELDS", _, ref fields @ ..] => {
                let time = |it: &(String, Option<u64>)| it.1.map_or(-1, |at_ms| at_ms as i64);
                (array(fields.iter().map(|it| integer(hash.get(*it).map_or(-2, time)))), false)
            }
            ["HSET", _, ref pairs @ ..] => {
                hash.extend(pairs.chunks(2).map(|it| (it[0].to_owned(), (it[1].to_owned(), None))));
                (integer(hash.len() - before), true)
            }
            ["HDEL", _, ref fields @ ..] => {
                hash.retain(|field, _| !fields.contains(&field.as_str()));
                (integer(before - hash.len()), hash.len() < before)
            }
            ["HPEXPIRE", _, ms, "FIELDS", _, ref fields @ ..] => {
                let at_ms = Some(self.now_ms + number::<u64>(ms));
                let expire = |field: &&str| hash.get_mut(*field).map(|it| it.1 = at_ms).is_some();
                let found: Vec<bool> = fields.iter().map(expire).collect();
                let replies = found.iter().map(|is_found| integer(if *is_found { 1 } else { -2 }));
                (array(replies), found.contains(&true))
            }
            _ => unreachable!("no job has {words:?}"),
        };
        self.update_if(is_changed, db, words[1], Data::Hash(hash));
        Ok(reply)
    }

    fn of_set(&mut self, db: u8, words: &[&str]) -> Reply {
        if let ["SUNIONSTORE" | "SDIFFSTORE", to, one, other] = *words {
            let one: BTreeSet<String> = copy_of!(self, db, one, Set);
            let other: BTreeSet<String> = copy_of!(self, db, other, Set);
            let result = if words[0] == "SUNIONSTORE" { &one | &other } else { &one - &other };
            let reply = integer(result.len());
            self.set(db, to, Data::Set(result), 0);
            return Ok(reply);
        }
        let mut set: BTreeSet<String> = copy_of!(self, db, words[1], Set);
        let before = set.len();
        match *words {
            ["SCARD", _] => return Ok(integer(before)),
            ["SMEMBERS", _] => return Ok(array(set.iter().map(bulk))),
            ["SUNION", _, other] => {
                let other: BTreeSet<String> = copy_of!(self, db, other, Set);
                return Ok(array(set.union(&other).map(bulk)));
            }
            ["SADD", _, ref members @ ..] => set.extend(members.iter().map(|it| it.to_string())),
            ["SREM", _, ref members @ ..] => set.retain(|it| !members.contains(&it.as_str())),
            _ => unreachable!("no job has {words:?}"),
        }
        let changes = set.len().abs_diff(before);
        self.update_if(changes > 0, db, words[1], Data::Set(set));
        Ok(integer(changes))
    }

    fn of_sorted_set(&mut self, db: u8, words: &[&str]) -> Reply {
        let mut set: BTreeMap<String, i64> = copy_of!(self, db, words[1], SortedSet);
        let before = set.clone();
        let by_score: BTreeSet<(i64, &String)> = before.iter().map(|(it, n)| (*n, it)).collect();
        let pair = |(score, member): &(i64, &String)| [bulk(member), bulk(score)];
        let reply = match *words {
            ["ZRANGE", _, "0", "-1", "WITHSCORES"] => array(by_score.iter().flat_map(pair)),
            ["ZADD", _, ref pairs @ ..] => {
                set.extend(pairs.chunks(2).map(|it| (it[1].to_owned(), number(it[0]))));
                integer(set.len() - before.len())
            }
            ["ZINCRBY", _, delta, member] => {
                let score = set.entry(member.to_owned()).or_default();
                *score += number::<i64>(delta);
                bulk(score)
            }
            ["ZPOPMIN", _, count] => {
                let popped = || by_score.iter().take(number(count));
                set.retain(|member, _| popped().all(|(_, other)| *other != member));
                array(popped().flat_map(pair))
            }
            ["ZREMRANGEBYSCORE", _, lowest, highest] => {
                set.retain(|_, score| !(number::<i64>(lowest)..=number(highest)).contains(score));
                integer(before.len() - set.len())
            }
            _ => unreachable!("no job has {words:?}"),
        };
        self.update_if(set != before, db, words[1], Data::SortedSet(set));
        Ok(reply)
    }

    fn of_document(&mut self, db: u8, words: &[&str]) -> Reply {
        let mut document = match self.get(db, words[1]).map(|held| &held.data) {
            None => Document::default(),
            Some(Data::Json(document)) => document.clone(),
            Some(_) => return Err("Existing key has wrong Redis type".to_owned()),
        };
        let (reply, is_written) = document.execute(words);
        self.update_if(is_written, db, words[1], Data::Json(document));
        reply
    }

    fn of_stream(&mut self, db: u8, words: &[&str]) -> Reply {
        let key = match words[0] {
            "XGROUP" => words[2],
            "XREADGROUP" => words[7],
            _ => words[1],
        };
        let mut stream: Stream = copy_of!(self, db, key, Stream);
        let reply = stream.execute(words, self.now_ms)?;
        // No job watches a stream, so it does not matter which commands count as a change.
        let exists = self.get(db, key).is_some() || matches!(words[0], "XADD" | "XGROUP");
        self.update_if(exists, db, key, Data::Stream(stream));
        Ok(reply)
    }
}
