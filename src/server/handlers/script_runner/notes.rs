//! What passes between a script and the server besides keys: its questions about the node, and the names
//! of the keys that it reads.
//!
//! A running script sees only the node and the store. So a run that asks `INFO` does not count. The
//! server answers between two runs, and the next run finds that answer.

use raftkv_kv::redis::Db;
use raftkv_protocol::binary::scripts::KeyRead;
use raftkv_protocol::redis::Local;
use raftkv_protocol::redis::resp::{Version, error_reply};
use raftkv_script::Seen;
use std::collections::BTreeMap;

/// Each different question costs a run of its script.
const SCRIPT_QUESTIONS_MAX: usize = 8;

/// The words of a command, and the version of RESP for its reply.
type Asked = (Vec<Vec<u8>>, Version);

#[derive(Debug)]
pub struct NodeQuestion {
    asked: Asked,
    pub(crate) what: Local,
}

impl NodeQuestion {
    pub(crate) fn new(words: &[&[u8]], what: Local, version: Version) -> Self {
        NodeQuestion { asked: (words.iter().map(|word| word.to_vec()).collect(), version), what }
    }

    pub fn version(&self) -> Version {
        self.asked.1
    }
}

/// The answers for the next run of one script.
#[derive(Debug, Default)]
pub struct NodeAnswers(Vec<(Asked, Vec<u8>)>);

impl NodeAnswers {
    pub fn add(&mut self, question: NodeQuestion, reply: Vec<u8>) {
        self.0.push((question.asked, reply));
    }

    pub fn find(&self, words: &[&[u8]], version: Version) -> Option<Vec<u8>> {
        let known = self.0.iter().find(|(asked, _)| asked.0 == words && asked.1 == version);
        known.map(|(_, reply)| reply.clone()).or_else(|| {
            (self.0.len() >= SCRIPT_QUESTIONS_MAX).then(|| {
                error_reply(&format!(
                    "ERR a script may ask {SCRIPT_QUESTIONS_MAX} different questions about the server"
                ))
            })
        })
    }
}

/// The keys of a script's commands that only read, each with its version once that is known.
#[derive(Debug, Default)]
pub struct ReadKeys(BTreeMap<(Db, Vec<u8>), u64>);

impl ReadKeys {
    pub fn add<'a>(&mut self, db: Db, keys: impl Iterator<Item = &'a [u8]>) {
        self.0.extend(keys.map(|key| ((db, key.to_vec()), 0)));
    }

    /// `seen` may lack keys that do not exist.
    pub(crate) fn with_versions(mut self, seen: &[Seen]) -> Vec<KeyRead> {
        for seen in seen {
            self.0.entry((seen.db, seen.key.to_vec())).and_modify(|it| *it = seen.version);
        }
        self.0.into_iter().map(|((db, key), version)| KeyRead { db, version, key }).collect()
    }
}
