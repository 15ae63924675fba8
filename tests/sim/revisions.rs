//! Transactions of etcd's clients: a key gets a value if nobody has changed it since the client looked.
//! Some also delete a range, and are applied over several turns.

use raftkv_kv::{Command, EtcdTxn, Outcome};
use raftkv_raft::Index;
use raftkv_util::protobuf::{Fields, put_bytes, put_message, put_nested, put_number};

/// The answers have only numbers.
const ANSWER_BYTES_MAX: u32 = 1000;
/// The number of `mod_revision` among the targets of a compare.
const MOD: u64 = 2;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Swap {
    pub key: Vec<u8>,
    /// 0: the key does not exist.
    pub modified: Index,
    pub value: Vec<u8>,
    /// It also deletes the keys from the first of these on and before the second.
    pub clears: Option<(Vec<u8>, Vec<u8>)>,
}

/// The field with this number.
fn bytes(message: &[u8], wanted: u64) -> &[u8] {
    let mut fields = Fields::new(message).map(|field| field.expect("it can be read"));
    let found = fields.find(|(number, _)| *number == wanted);
    found.map_or(b"", |(_, value)| value.bytes().expect("bytes"))
}

impl Swap {
    pub fn command(&self) -> Vec<u8> {
        let mut request = Vec::new();
        put_nested(&mut request, 1, |out| {
            put_number(out, 2, MOD);
            put_bytes(out, 3, &self.key);
            put_number(out, 6, self.modified);
        });
        put_nested(&mut request, 2, |out| {
            put_nested(out, 2, |out| {
                put_bytes(out, 1, &self.key);
                put_bytes(out, 2, &self.value);
            });
        });
        let Some((from, to)) = &self.clears else {
            return Command::txn_bytes(&request, ANSWER_BYTES_MAX);
        };
        put_nested(&mut request, 2, |out| {
            put_nested(out, 3, |out| {
                put_bytes(out, 1, from);
                put_bytes(out, 2, to);
            });
        });
        EtcdTxn::unlimited_bytes(&request, 0)
    }

    pub fn read(request: &[u8]) -> Self {
        let (compare, put) = (bytes(request, 1), bytes(bytes(request, 2), 2));
        let mut fields = Fields::new(compare).map(|field| field.expect("it can be read"));
        let modified = fields.find(|(number, _)| *number == 6);
        let modified = modified.map_or(0, |(_, value)| value.number().expect("a number"));
        let second = Fields::new(request).flatten().filter(|(number, _)| *number == 2).nth(1);
        let clears = second.map(|(_, operation)| {
            let delete = bytes(operation.bytes().expect("an operation"), 3);
            (bytes(delete, 1).to_vec(), bytes(delete, 2).to_vec())
        });
        Swap { key: bytes(put, 1).to_vec(), modified, value: bytes(put, 2).to_vec(), clears }
    }

    pub fn deletes(&self, key: &[u8]) -> bool {
        self.clears.as_ref().is_some_and(|(from, to)| &from[..] <= key && key < &to[..])
    }

    /// The outcome at this index of one that has deleted a range with this many keys.
    pub fn outcome_of_clearing(index: Index, deleted: usize) -> Outcome {
        let (mut answer, mut header) = (Vec::new(), Vec::new());
        put_number(&mut answer, 2, 1);
        put_number(&mut header, 3, index);
        for (kind, deleted) in [(2, 0), (3, deleted)] {
            let (mut response, mut operation) = (Vec::new(), Vec::new());
            put_message(&mut response, 1, &header);
            put_number(&mut response, 2, deleted as u64);
            put_message(&mut operation, kind, &response);
            put_message(&mut answer, 3, &operation);
        }
        Outcome::Etcd(Ok(answer))
    }

    /// The outcome at this index, without the revision of the whole store.
    pub fn outcome(index: Index, is_done: bool) -> Outcome {
        let mut answer = Vec::new();
        if is_done {
            put_number(&mut answer, 2, 1);
            put_nested(&mut answer, 3, |out| {
                put_nested(out, 2, |out| {
                    let mut header = Vec::new();
                    put_number(&mut header, 3, index);
                    put_message(out, 1, &header);
                });
            });
        }
        Outcome::Etcd(Ok(answer))
    }
}

/// The outcome without the header of its answer.
pub fn without_header(outcome: &Outcome) -> Outcome {
    match outcome {
        Outcome::Etcd(Ok(answer)) => Outcome::Etcd(Ok(answer[2 + usize::from(answer[1])..].into())),
        other => other.clone(),
    }
}
