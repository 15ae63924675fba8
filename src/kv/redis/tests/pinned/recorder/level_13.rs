//! The entries and rules of level 13 that do not concern queues.

use super::*;
use crate::redis::commands::crc64;
use crate::{Alias, EtcdTxn};
use raftkv_util::protobuf::{put_bytes, put_nested};

/// The first and the last of each encoding.
const DATABASES: [Db; 5] = [15, 16, 254, 255, 4095];

/// So many triples that each search the whole document.
fn searching_triples(count: usize) -> Vec<u8> {
    with_bytes(&format!("json.mset{}", format!(" j $..n {count}").repeat(count)), |it| entry(0, it))
}

impl Recorder {
    pub(super) fn further_databases(&mut self) {
        for number in 1..=200 {
            let [db, other] = [(); 2].map(|()| DATABASES[self.rng.usize(..DATABASES.len())]);
            let key = KEYS[self.rng.usize(..KEYS.len())];
            let line = match self.rng.u32(0..10) {
                0 => format!("move {key} {other}"),
                1 => format!("copy {key} {key} db {other} replace"),
                2 => format!("swapdb {db} {other}"),
                _ => any_line(&mut self.rng).1,
            };
            self.propose(single(db, &line));
            if number % INSPECTION_ENTRIES == 0 {
                self.propose(remove_expired(u32::MAX));
                self.step(SNAPSHOT, &[]);
                self.scan(db, 10, None, None);
            }
        }
        self.propose(single(0, "FLUSHALL"));
        self.inspect();
    }

    pub(super) fn aliases(&mut self) {
        let (old, new) = (saved_index("a SCHEMA g TAG"), saved_index("a SCHEMA g TAG n NUMERIC"));
        let alter = IndexChange::Alter { old_digest: old.digest(), new };
        let alias = |name: &str, index: &str| Alias::new(name.as_bytes(), index.as_bytes());
        for change in [
            alter.clone(),
            IndexChange::AddAlias(alias("x", "a")),
            IndexChange::Create(old.clone()),
            IndexChange::Create(saved_index("b LANGUAGE german SCHEMA t TEXT")),
            IndexChange::AddAlias(alias("x", "a")),
            IndexChange::AddAlias(alias("x", "b")),
            IndexChange::AddAlias(alias("b", "a")),
            IndexChange::AddAlias(alias("y", "x")),
            IndexChange::Create(saved_index("x SCHEMA g TAG")),
            alter.clone(),
            alter,
            IndexChange::Replace(old),
            IndexChange::UpdateAlias(alias("x", "b")),
            IndexChange::UpdateAlias(alias("z", "a")),
            IndexChange::DropAlias(b"x".to_vec()),
            IndexChange::DropAlias(b"x".to_vec()),
            IndexChange::AddAlias(alias("x", "b")),
            IndexChange::Drop(b"a".to_vec()),
        ] {
            self.step(ENTRY, &change.to_bytes());
            self.step(SNAPSHOT, &[]);
        }
        self.propose(single(0, "FLUSHDB"));
        self.inspect();
    }

    /// If the version of a key is 0, then put the key of a list.
    pub(super) fn puts_over_collections(&mut self) {
        for compared in [b"l", b"a"] {
            let mut txn = Vec::new();
            put_nested(&mut txn, 1, |out| put_bytes(out, 3, compared));
            put_nested(&mut txn, 2, |out| put_nested(out, 2, |out| put_bytes(out, 1, b"l")));
            for command in [Command::txn_bytes(&txn, 1000), EtcdTxn::unlimited_bytes(&txn, 0)] {
                self.propose(transaction(&lines(0, &["DEL l", "rpush l a"]), ANSWER_BYTES));
                self.step(ENTRY, &command);
                self.step(SNAPSHOT, &[]);
            }
        }
    }

    /// A map with a half float and a typed array, an array of other scalars, and a text that ends early.
    pub(super) fn restored_cbor(&mut self) {
        let head = b"\x07\x81\x45\xe2\x52\x38\xdf\x91\x2c\x04\x05\x80";
        let all: [&[u8]; 3] = [
            b"\xa2\x61t\xf9\x4a\x40\x61s\xd8\x48\x42\x26\x28",
            b"\x85\xf4\xf6\x39\x03\xe7\xfa\x47\xc3\x50\x00\x80",
            b"\x63a",
        ];
        for cbor in all {
            let length = (cbor.len() as u32).to_be_bytes();
            let summed = [&head[..], &length, cbor, &[0, 9, 0]].concat();
            let payload = [&summed[..], &crc64(0, &summed).to_le_bytes()].concat();
            let arguments: [&[u8]; 4] = [b"j", b"0", &payload, b"replace"];
            self.propose(with_arguments("restore", &arguments, |it| entry(0, it)));
            self.propose(single(0, "json.get j"));
        }
        assert!(self.machine.store().is_collection(b"j"));
    }

    /// The most triples whose paths are not too much work together, and one more.
    pub(super) fn bounded_json_writes(&mut self) {
        let set = format!(r#"json.set j $ {{"text":"{}","n":0}}"#, "x".repeat(200_000));
        let set = with_bytes(&set, |it| entry(0, it));
        let is_done = |count| {
            let machine = &mut machine_at(RECORDED_LEVEL);
            apply(machine, &set);
            apply(machine, &searching_triples(count)).as_reply() == Some(&b"+OK\r\n"[..])
        };
        let counts: Vec<usize> = (1..1000).collect();
        let most = counts.partition_point(|count| is_done(*count));
        assert!((1..counts.len()).contains(&most), "{most}");
        for command in [set.clone(), searching_triples(most), searching_triples(most + 1)] {
            self.step(ENTRY, &command);
        }
        for line in ["json.set j $ [0,[1],2,3]", "json.set j $[0,-1,1,0] 7", "json.get j"] {
            self.propose(single(0, line));
        }
        // Release 0.9.0 has given this level to a write whose filter compares several matches.
        let filtered = |plain: Invocation<'_>| entry(0, Invocation { level: LEVEL_13, ..plain });
        self.propose(single(0, "json.set j $ [[1,2],[2,3]]"));
        self.propose(with_bytes("json.del j $[?(@[*]!=1)]", filtered));
    }
}
