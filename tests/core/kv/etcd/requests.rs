//! Requests of etcd's clients as bytes, and their answers as something to compare.

use raftkv_kv::Value;
use raftkv_util::protobuf::{FieldValue, Fields, put_bytes, put_message, put_number};
use std::collections::BTreeMap;

/// One key if the end is empty; to the last key if it is a zero byte.
pub type Keys = (Vec<u8>, Vec<u8>);

#[derive(Debug, Clone, Default)]
pub struct RangeOf {
    pub keys: Keys,
    pub limit: i64,
    pub revision: i64,
    pub order: u64,
    pub target: u64,
    pub keys_only: bool,
    pub count_only: bool,
    /// Least and greatest mod revision, then create revision.
    pub bounds: [i64; 4],
}

#[derive(Debug, Clone, Default)]
pub struct PutOf {
    pub key: Vec<u8>,
    pub value: Vec<u8>,
    pub lease: u64,
    pub prev_kv: bool,
    pub ignore_value: bool,
    pub ignore_lease: bool,
}

#[derive(Debug, Clone)]
pub enum Asked {
    Range(RangeOf),
    Put(PutOf),
    Delete(Keys, bool),
    Txn(TxnOf),
    Nothing,
}

#[derive(Debug, Clone, Default)]
pub struct TxnOf {
    pub compares: Vec<CompareOf>,
    pub success: Vec<Asked>,
    pub failure: Vec<Asked>,
}

#[derive(Debug, Clone, Default)]
pub struct CompareOf {
    pub keys: Keys,
    /// `=`, `>`, `<`, `!=`.
    pub result: u64,
    /// Version, create revision, mod revision, value, lease.
    pub target: u64,
    pub number: i64,
    pub value: Vec<u8>,
}

fn put_keys(out: &mut Vec<u8>, keys: &Keys) {
    put_bytes(out, 1, &keys.0);
    put_bytes(out, 2, &keys.1);
}

impl RangeOf {
    pub fn bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        put_keys(&mut out, &self.keys);
        put_number(&mut out, 3, self.limit as u64);
        put_number(&mut out, 4, self.revision as u64);
        put_number(&mut out, 5, self.order);
        put_number(&mut out, 6, self.target);
        put_number(&mut out, 8, u64::from(self.keys_only));
        put_number(&mut out, 9, u64::from(self.count_only));
        (10..)
            .zip(self.bounds)
            .for_each(|(field, bound)| put_number(&mut out, field, bound as u64));
        out
    }
}

impl PutOf {
    fn bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        put_bytes(&mut out, 1, &self.key);
        put_bytes(&mut out, 2, &self.value);
        put_number(&mut out, 3, self.lease);
        put_number(&mut out, 4, u64::from(self.prev_kv));
        put_number(&mut out, 5, u64::from(self.ignore_value));
        put_number(&mut out, 6, u64::from(self.ignore_lease));
        out
    }
}

impl CompareOf {
    fn bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        put_number(&mut out, 1, self.result);
        put_number(&mut out, 2, self.target);
        put_bytes(&mut out, 3, &self.keys.0);
        match self.target {
            3 => put_message(&mut out, 7, &self.value),
            target => put_number(&mut out, 4 + target, self.number as u64),
        }
        put_bytes(&mut out, 64, &self.keys.1);
        out
    }
}

impl Asked {
    fn bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        match self {
            Asked::Range(range) => put_message(&mut out, 1, &range.bytes()),
            Asked::Put(put) => put_message(&mut out, 2, &put.bytes()),
            Asked::Delete(keys, prev_kv) => {
                let mut delete = Vec::new();
                put_keys(&mut delete, keys);
                put_number(&mut delete, 3, u64::from(*prev_kv));
                put_message(&mut out, 3, &delete);
            }
            Asked::Txn(txn) => put_message(&mut out, 4, &txn.bytes()),
            Asked::Nothing => {}
        }
        out
    }
}

impl TxnOf {
    /// What an unconditional request becomes.
    pub fn of(asked: Asked) -> Self {
        TxnOf { success: vec![asked], ..TxnOf::default() }
    }

    pub fn bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.compares.iter().for_each(|compare| put_message(&mut out, 1, &compare.bytes()));
        self.success.iter().for_each(|asked| put_message(&mut out, 2, &asked.bytes()));
        self.failure.iter().for_each(|asked| put_message(&mut out, 3, &asked.bytes()));
        out
    }
}

/// A key as etcd's clients see it. The last number is the lease.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pair {
    pub key: Vec<u8>,
    pub value: Value,
    pub created: u64,
    pub modified: u64,
    pub version: u64,
    pub lease: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Told {
    Range { pairs: Vec<Pair>, more: bool, count: u64 },
    Put { before: Option<Pair> },
    Delete { deleted: u64, before: Vec<Pair> },
    Txn { succeeded: bool, parts: Vec<Told> },
}

/// Fields by number. Those that are there several times are in order.
struct Message<'a>(BTreeMap<u64, Vec<FieldValue<'a>>>);

impl<'a> Message<'a> {
    fn read(bytes: &'a [u8]) -> Self {
        let mut fields: BTreeMap<u64, Vec<FieldValue<'a>>> = BTreeMap::new();
        for field in Fields::new(bytes) {
            let (number, value) = field.expect("an answer can be read");
            fields.entry(number).or_default().push(value);
        }
        Message(fields)
    }

    fn number(&self, field: u64) -> u64 {
        self.0.get(&field).map_or(0, |values| values[0].number().expect("a number"))
    }

    fn all(&self, field: u64) -> impl Iterator<Item = &'a [u8]> {
        let values = self.0.get(&field).into_iter().flatten();
        values.map(|value| value.bytes().expect("bytes")).collect::<Vec<_>>().into_iter()
    }

    fn bytes(&self, field: u64) -> &'a [u8] {
        self.all(field).next().unwrap_or_default()
    }

    fn pairs(&self, field: u64) -> Vec<Pair> {
        self.all(field).map(read_pair).collect()
    }
}

pub fn read_pair(bytes: &[u8]) -> Pair {
    let message = Message::read(bytes);
    Pair {
        key: message.bytes(1).to_vec(),
        value: message.bytes(5).into(),
        created: message.number(2),
        modified: message.number(3),
        version: message.number(4),
        lease: message.number(6),
    }
}

/// The revision in the header of an answer.
pub fn revision(answer: &[u8]) -> u64 {
    let (field, header) = Fields::new(answer).next().expect("a header").expect("a field");
    assert_eq!(field, 1, "the header comes first");
    Message::read(header.bytes().expect("a message")).number(3)
}

pub fn read_range(answer: &[u8]) -> Told {
    let message = Message::read(answer);
    let (more, count) = (message.number(3) != 0, message.number(4));
    Told::Range { pairs: message.pairs(2), more, count }
}

pub fn read_txn(answer: &[u8]) -> Told {
    let message = Message::read(answer);
    let parts = message.all(3).map(|part| {
        let part = Message::read(part);
        let (kind, values) = part.0.first_key_value().expect("one of several");
        let bytes = values[0].bytes().expect("a message");
        let message = Message::read(bytes);
        match kind {
            1 => read_range(bytes),
            2 => Told::Put { before: message.pairs(2).pop() },
            3 => Told::Delete { deleted: message.number(2), before: message.pairs(3) },
            4 => read_txn(bytes),
            other => panic!("{other}"),
        }
    });
    Told::Txn { succeeded: message.number(2) != 0, parts: parts.collect() }
}
