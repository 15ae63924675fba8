//! Up to Redis 4, an append-only file has each script itself, and not its effects. Such a script runs
//! here without changing anything, only to learn its writes. The replay then executes those like any.

use super::super::words::{OwnedWords, is, number};
use super::replay::{EARLIEST_MS, REDIS_LIMITS};
use raftkv_kv::Store;
use raftkv_kv::redis::{Bounds, DATABASES, Db};
use raftkv_protocol::redis::resp::Version;
use raftkv_protocol::redis::{Call, Flag};
use raftkv_script::{Arguments, CallHost, KnownKeys, Scratch, Script, Scripts, Setting};
use std::collections::HashMap;
use std::rc::Rc;
use std::time::Duration;

pub(super) const REWRITE: &str = "Run BGREWRITEAOF in Redis, and take the new files";

/// Redis has logged only scripts that have ended, so these bounds are for damaged files.
const LOGGED_TIME_MAX: Duration = Duration::from_secs(60);
const LOGGED_MEMORY_MAX: usize = 1 << 30;

/// Redis has sorted the replies of these commands for scripts. The others have told the time.
const UNCERTAIN_READS: [&str; 9] =
    ["smembers", "sinter", "sunion", "sdiff", "hkeys", "hvals", "keys", "ttl", "pttl"];

#[derive(Default)]
pub(super) struct LoggedScripts {
    compiled: Scripts,
    /// By the hash of the text that Redis has had.
    by_hash: HashMap<String, Rc<Script>>,
}

#[derive(Default)]
struct Recorder {
    writes: Vec<(Db, OwnedWords)>,
    uncertain_read: Option<&'static str>,
}

impl CallHost for Recorder {
    fn permit(&mut self, _: &Call<'_>, _: Db) -> Result<(), String> {
        Ok(())
    }

    fn is_permitted(&mut self, _: &Call<'_>, _: Db) -> bool {
        true
    }

    fn listeners(&mut self, _: &[u8]) -> usize {
        0
    }

    fn databases(&self) -> usize {
        DATABASES
    }

    fn observe(&mut self, call: &Call<'_>, db: Db) {
        if call.row.has(Flag::Write) {
            self.writes.push((db, call.words.iter().map(|word| word.to_vec()).collect()));
        } else if UNCERTAIN_READS.contains(&call.row.name) {
            self.uncertain_read = Some(call.row.name);
        }
    }
}

impl LoggedScripts {
    pub fn add(&mut self, text: &[u8]) -> Rc<Script> {
        // Redis has begun each script with this seed.
        let seeded = || Rc::new(Script::new([b"math.randomseed(0); ", text].concat()));
        Rc::clone(self.by_hash.entry(Script::new(text.to_vec()).hash).or_insert_with(seeded))
    }

    /// The writes of an `EVAL` or an `EVALSHA`, each with its database.
    pub fn writes_of(
        &mut self,
        words: &[&[u8]],
        store: &Store,
        db: Db,
    ) -> Result<Vec<(Db, OwnedWords)>, String> {
        self.run(words, store, db).map_err(|why| format!("{why}. {REWRITE}"))
    }

    fn run(
        &mut self,
        words: &[&[u8]],
        store: &Store,
        db: Db,
    ) -> Result<Vec<(Db, OwnedWords)>, String> {
        const NO_CALL: &str = "its arguments make no sense";
        let [name, script, count, rest @ ..] = words else { return Err(NO_CALL.to_owned()) };
        let (keys, arguments) =
            number(count).and_then(|count| rest.split_at_checked(count)).ok_or(NO_CALL)?;
        let script = if is(name, &["eval"]) {
            self.add(script)
        } else {
            let hash = String::from_utf8_lossy(script).to_ascii_lowercase();
            Rc::clone(self.by_hash.get(&hash).ok_or("the files lack that script")?)
        };
        let setting = Setting {
            limits: REDIS_LIMITS,
            now_ms: EARLIEST_MS,
            seed: 0,
            may_search: true,
            is_full: false,
            time: LOGGED_TIME_MAX,
            memory_bytes: LOGGED_MEMORY_MAX,
            process: None,
            written_keys_max: 0,
            entry_bounds: Bounds::MAX,
        };
        let (known, copies) = (KnownKeys::All { store, unapplied: None }, &mut Store::scratch());
        let (mut scratch, mut host) =
            (Scratch::new(setting, known, copies, &|_| {}), Recorder::default());
        let arguments = Arguments { db, keys, arguments, may_write: true, version: Version::Resp2 };
        let reply = self.compiled.execute(&script, &arguments, &mut scratch, &mut host)?;
        // An error may come from something that raftkv lacks, and Redis has gone on.
        match (reply.strip_prefix(b"-"), host.uncertain_read) {
            (Some(error), _) => Err(String::from_utf8_lossy(error.trim_ascii_end()).into_owned()),
            (_, Some(name)) => {
                Err(format!("its writes may depend on what {} gave in Redis", name.to_uppercase()))
            }
            (None, None) => Ok(host.writes),
        }
    }
}
