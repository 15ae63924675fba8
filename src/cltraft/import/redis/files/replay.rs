//! Executes the commands of an append-only file in this process. So the cluster gets only the final
//! keys, and only after the whole file is known to be sound and to fit.
//!
//! A key whose time has passed may get a later time further on, and the file has a `DEL` for each key
//! that did expire. So nothing expires during the replay, as in Redis.

use super::super::indexes::SourceIndexes;
use super::super::libraries::library_name;
use super::super::new_writes::equivalent_writes;
use super::super::words::{
    NO_EFFECT, borrowed, depends_on_filter_rules, differing_effect, filtered_paths, is,
    is_json_store, keeping_empty_roots, matches_twice, number, without_decided_options,
};
use super::scripts::{LoggedScripts, REWRITE};
use raftkv_kv::redis::{DATABASES, Db, dumped_libraries};
use raftkv_kv::{Command, DetachedStore, Limits, PRODUCERS, Request};
use raftkv_protocol::redis::resp::Version;
use raftkv_protocol::redis::{Action, Call, Local, Scope, find};

/// Only the final keys have to be within the limits of the cluster.
pub(super) const REDIS_LIMITS: Limits =
    Limits { key_bytes_max: 512 << 20, value_bytes_max: 512 << 20 };
/// A time before every expiry time, in milliseconds of Unix time.
pub(super) const EARLIEST_MS: u64 = 1;

const NO_WRITE: &str = "it is no write that the import can replay";
const UNCERTAIN_FILTER: &str = "what its filter selects depends on the patch level of Redis's JSON \
    module. Run BGREWRITEAOF in Redis, and take the new files";
pub(super) const REWRITE_IF_REMOVED: &str =
    "If Redis no longer has such data, run BGREWRITEAOF there, and take the new files";

pub(super) struct Replay {
    pub store: DetachedStore,
    pub libraries: Vec<Vec<u8>>,
    pub indexes: SourceIndexes,
    scripts: LoggedScripts,
    /// What the last command has had besides keys, and raftkv lacks.
    pub left_out: Vec<String>,
    /// The database of the next command.
    pub db: usize,
    /// Only if the files say so, because the other rule loses no key.
    pub deletes_empty_roots: bool,
    /// Likewise only if the files name such a version of Redis.
    pub may_have_older_filters: bool,
    now_ms: u64,
}

/// Whether a command has a duration, which counts from now, or notes the time in a stream.
fn needs_present_time(name: &[u8], args: &[&[u8]]) -> bool {
    let options = match (name, args) {
        (b"expire" | b"pexpire" | b"hexpire" | b"hpexpire" | b"setex" | b"psetex", _) => {
            return true;
        }
        (b"restore", [_, ttl, _, options @ ..]) => {
            return *ttl != b"0" && !options.iter().any(|word| is(word, &["absttl"]));
        }
        (b"set", [_, _, options @ ..]) | (b"getex" | b"hgetex" | b"hsetex", [_, options @ ..]) => {
            options
        }
        (b"msetex", [count, rest @ ..]) => {
            rest.get(number(count).unwrap_or(0).saturating_mul(2)..).unwrap_or_default()
        }
        _ => return name.starts_with(b"x"),
    };
    let mut pairs = options.windows(2).take_while(|pair| !is(pair[0], &["fields"]));
    pairs.any(|pair| is(pair[0], &["ex", "px"]) && number(pair[1]).is_some())
}

impl Replay {
    pub fn new(now_ms: u64) -> Self {
        Replay {
            store: DetachedStore::default(),
            libraries: Vec::new(),
            indexes: SourceIndexes::default(),
            scripts: LoggedScripts::default(),
            left_out: Vec::new(),
            db: 0,
            deletes_empty_roots: false,
            may_have_older_filters: true,
            now_ms,
        }
    }

    /// The error says why the command is left out.
    pub fn execute(&mut self, words: &[&[u8]]) -> Result<(), String> {
        let (name, args) = (words[0].to_ascii_lowercase(), &words[1..]);
        if self.indexes.execute(words, &|index| self.store.has_keys_of(index)).is_some() {
            return Ok(());
        }
        if let Some(writes) = equivalent_writes(&name, args, &REDIS_LIMITS)? {
            return writes.iter().try_for_each(|words| self.execute(&borrowed(words)));
        }
        let now_ms = if needs_present_time(&name, args) { self.now_ms } else { EARLIEST_MS };
        match (&name[..], args) {
            (b"select", [db]) => {
                self.db = number(db).ok_or(NO_WRITE)?;
                Ok(())
            }
            (b"script", [action, text]) if is(action, &["load"]) => {
                self.scripts.add(text);
                Ok(())
            }
            (b"eval" | b"evalsha", _) => self.run_script(words),
            (b"ping" | b"publish" | b"spublish" | b"script", _) => Ok(()),
            // A rewrite of Redis 6.2 may begin within a transaction, and leave only its end.
            (b"exec", []) => Ok(()),
            // As from an RDB file, a stream comes without what it remembers of idempotent producers.
            (b"xcfgset", _) => Ok(()),
            (b"xidmprecord", _) => {
                self.left_out.push(PRODUCERS.to_owned());
                Ok(())
            }
            (b"function", [action, rest @ ..]) => self.change_libraries(action, rest),
            (b"flushall" | b"swapdb", _) => self.write(0, words, now_ms),
            _ if self.db >= DATABASES => Err(format!("the last database is {}", DATABASES - 1)),
            _ if find(&name).is_none() => {
                Err(format!("raftkv lacks that command. {REWRITE_IF_REMOVED}"))
            }
            (b"xadd" | b"xtrim", _) => {
                self.write(self.db as Db, &without_decided_options(words), now_ms)
            }
            _ if name.starts_with(b"json.") => self.write_documents(words, now_ms),
            _ => self.write(self.db as Db, words, now_ms),
        }
    }

    fn write_documents(&mut self, words: &[&[u8]], now_ms: u64) -> Result<(), String> {
        let db = self.db as Db;
        if self.has_uncertain_filter(words) {
            return Err(UNCERTAIN_FILTER.to_owned());
        }
        let effect = differing_effect(words, &|key, path| {
            let value = self.store.collection(db, key);
            value.as_ref().and_then(|it| it.document()).is_some_and(|it| matches_twice(path, it))
        });
        if let Some(why) = effect {
            return Err(format!("{why}. Run BGREWRITEAOF in Redis, and take the new files"));
        }
        let is_filtered_mset =
            is(words[0], &["json.mset"]) && filtered_paths(words).next().is_some();
        match words[1..].as_chunks() {
            // The work of a command is limited, and each filter passes the document anew.
            (triples, []) if is_filtered_mset => {
                triples.iter().try_for_each(|&[key, path, text]| {
                    self.write(db, &[words[0], key, path, text], now_ms)
                })
            }
            _ if self.deletes_empty_roots => self.write(db, words, now_ms),
            _ => self.write(db, &keeping_empty_roots(words), now_ms),
        }
    }

    fn run_script(&mut self, words: &[&[u8]]) -> Result<(), String> {
        let selected = self.db;
        if selected >= DATABASES {
            return Err(format!("the last database is {}", DATABASES - 1));
        }
        let writes = self.scripts.writes_of(words, self.store.store(), selected as Db)?;
        let done = writes.iter().try_for_each(|(db, words)| {
            self.db = usize::from(*db);
            self.execute(&borrowed(words))
        });
        self.db = selected;
        done.map_err(|why| format!("{why}, in a script. {REWRITE}"))
    }

    fn has_uncertain_filter(&self, words: &[&[u8]]) -> bool {
        self.may_have_older_filters
            && filtered_paths(words).any(|(key, path)| {
                let value = self.store.collection(self.db as Db, key);
                let document = value.as_ref().and_then(|it| it.document());
                document.is_some_and(|text| depends_on_filter_rules(&path, text))
            })
    }

    fn write(&mut self, db: Db, words: &[&[u8]], now_ms: u64) -> Result<(), String> {
        let scope = Scope { db, ..Scope::default() };
        let (command, format) = match Call::new(words)?.action_in(scope, &REDIS_LIMITS) {
            Action::Store { request: Request::Write { command }, format } => (command, format),
            // Redis logs a `PFCOUNT` that has updated its cache.
            Action::Store { request: Request::Read(_), .. } if is(words[0], &["pfcount"]) => {
                return Ok(());
            }
            Action::Local(Local::Error(error)) => return Err(error),
            _ => return Err(NO_WRITE.to_owned()),
        };
        let Ok(Command::Write { request: None, op }) = Command::decode(&command) else {
            return Err(NO_WRITE.to_owned());
        };
        let mut reply = Vec::new();
        format.put_step(&self.store.execute(&op, now_ms), Version::Resp2, &mut reply);
        if self.store.take_is_flushed() || is(words[0], &["flushdb"]) {
            self.indexes.flush();
        }
        match reply.strip_prefix(b"-") {
            Some(error) => Err(String::from_utf8_lossy(error.trim_ascii_end()).into_owned()),
            None if reply == b"$-1\r\n" && is_json_store(words[0]) => {
                Err(format!("{NO_EFFECT}. {REWRITE}"))
            }
            None => Ok(()),
        }
    }

    /// Redis logs only the changes that have succeeded.
    fn change_libraries(&mut self, action: &[u8], args: &[&[u8]]) -> Result<(), String> {
        match (&action.to_ascii_lowercase()[..], args) {
            (b"flush", _) => self.libraries.clear(),
            (b"delete", [name]) => self.libraries.retain(|code| library_name(code) != *name),
            (b"load", [.., code]) => self.add_library(code.to_vec()),
            (b"restore", [payload, policy @ ..]) => {
                if policy.iter().any(|word| is(word, &["flush"])) {
                    self.libraries.clear();
                }
                for code in dumped_libraries(payload)? {
                    self.add_library(code);
                }
            }
            _ => return Err(NO_WRITE.to_owned()),
        }
        Ok(())
    }

    pub fn add_library(&mut self, code: Vec<u8>) {
        self.libraries.retain(|other| library_name(other) != library_name(&code));
        self.libraries.push(code);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn execute(replay: &mut Replay, line: &str) -> Result<(), String> {
        replay.execute(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>())
    }

    #[test]
    fn a_time_that_has_passed_removes_nothing_and_a_duration_counts_from_now() {
        for (lines, expires_at) in [
            ("SET a ex PXAT 5, SET a 2 KEEPTTL, INCR a, PEXPIREAT a 9000 GT", 9000),
            ("RPUSH a x, PEXPIREAT a 5, RENAME a b, PERSIST b", 0),
            ("HSETEX a PXAT 5 FIELDS 1 ex 1, HPERSIST a FIELDS 1 ex", 0),
            ("EXEC, SET a 1 NX PX 7", 1007),
            ("SELECT 3, SADD a 1, EXPIRE a 2", 3000),
        ] {
            let mut replay = Replay::new(1000);
            for line in lines.split(", ") {
                assert_eq!(execute(&mut replay, line), Ok(()), "{line}");
            }
            let times: Vec<_> = replay.store.keys().map(|key| key.expires_at).collect();
            assert_eq!(times, [expires_at], "{lines}");
        }
    }

    #[test]
    fn a_path_selects_what_it_did_in_redis_or_the_replay_stops() {
        let (several, scalar) = ("$.a[?(@[*]!=1)]", "$.n[?(@==1)]");
        for (version, path, left) in [
            ("8.8.0", several, Some(r#"{"a":[[1,2]],"n":1}"#)),
            ("", several, None),
            ("7.4.2", "$.a[-3]", Some(r#"{"a":[[2]],"n":1}"#)),
            ("7.4.2", "$.a[?(@[0]==2)]", Some(r#"{"a":[[1,2]],"n":1}"#)),
            ("7.4.2", several, None),
            ("8.4.0", scalar, None),
        ] {
            let mut replay = Replay::new(1000);
            replay.may_have_older_filters = super::super::may_have_older_filters(version);
            execute(&mut replay, r#"JSON.SET k $ {"a":[[1,2],[2]],"n":1}"#).unwrap();
            let done = execute(&mut replay, &format!("JSON.DEL k {path}"));
            let value = replay.store.collection(0, b"k").unwrap();
            let found = done.map(|()| value.document().unwrap());
            assert_eq!(found, left.map(str::as_bytes).ok_or(UNCERTAIN_FILTER.into()), "{path}");
        }
    }

    #[test]
    fn a_logged_script_sees_keys_whose_time_has_passed_and_its_durations_count_from_now() {
        let text =
            "redis.call('select',2)redis.call('setex',KEYS[1],ARGV[1],redis.call('get','a'))";
        let hash = raftkv_script::Script::new(text.into()).hash;
        let mut replay = Replay::new(1000);
        for line in [
            "SELECT 2",
            "SET a 1 PXAT 5",
            "SELECT 0",
            &format!("EVAL {text} 1 b 2"),
            &format!("EVALSHA {hash} 1 c 3"),
            // Redis has begun each script with the same seed.
            "EVAL redis.call('set',math.random(1000),1) 0",
        ] {
            assert_eq!(execute(&mut replay, line), Ok(()), "{line}");
        }
        let shown = |it: raftkv_kv::SavedKey| (it.db, it.key.to_vec(), it.expires_at);
        let expected = [(0, "171", 0), (2, "a", 5), (2, "b", 3000), (2, "c", 4000)];
        let found: Vec<_> = replay.store.keys().map(shown).collect();
        assert_eq!(found, expected.map(|(db, key, at)| (db, key.as_bytes().to_vec(), at)));
    }

    #[test]
    fn a_script_whose_writes_are_uncertain_stops_the_replay() {
        for line in [
            "EVALSHA 0123 0",
            "EVAL redis.call('set','a',1)error('late') 0",
            "EVAL redis.call('rpush','l',unpack(redis.call('smembers','s'))) 0",
            "EVAL redis.call('set','a',redis.call('pttl','t')) 0",
        ] {
            let mut replay = Replay::new(1000);
            execute(&mut replay, "SADD s b a").unwrap();
            assert!(
                execute(&mut replay, line).is_err_and(|it| it.contains("BGREWRITEAOF")),
                "{line}"
            );
        }
    }

    #[test]
    fn a_write_to_a_path_whose_parent_redis_has_created_stops_the_replay() {
        let mut replay = Replay::new(1000);
        assert_eq!(execute(&mut replay, "JSON.SET k $ {}"), Ok(()));
        for line in ["JSON.SET k $.a.b 1", "JSON.MERGE k $.a.b 1", "JSON.MSET k $.c 1 k $.a.b 1"] {
            assert!(execute(&mut replay, line).is_err(), "{line}");
        }
    }

    #[test]
    fn a_command_that_fails_or_is_no_write_is_reported() {
        let mut replay = Replay::new(1000);
        assert_eq!(execute(&mut replay, "SET a x"), Ok(()));
        for line in ["INCR a", "LPUSH a 1", "SET a", "BF.ADD b 1", "FCALL f 0", "ACL DELUSER a"] {
            assert!(execute(&mut replay, line).is_err(), "{line}");
        }
    }
}
