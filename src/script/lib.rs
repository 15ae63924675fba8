//! Redis's scripts: Lua 5.1 that reads and writes keys.
//!
//! # Effects, not scripts, are replicated
//!
//! A script runs without changing anything. What it wants to write becomes one transaction, which the
//! leader proposes. So applying the log needs no interpreter, and a script may take a different time on
//! each machine. If every node ran the script instead, all nodes of all versions would need exactly the
//! same Lua, and a slow script would hold up all of them.
//!
//! # The way of a script
//!
//! 1. [`Scripts`] compiles it once, and remembers it for `EVALSHA` (`loaded.rs`). All scripts of a node
//!    share one Lua state (`interpreter.rs`), in which `prelude.lua` keeps them apart. Values pass
//!    between Lua and Rust on Lua's stack (`stack.rs`).
//! 2. `redis.call` parses its words as those of any client (`commands.rs`). A logged command needs no
//!    request.
//! 3. The operation is executed on a *scratch*: a small store that adopts each key before a write
//!    (`scratch.rs`, `keys.rs`). It runs the state machine's own code, so a command does in a script
//!    what it does elsewhere.
//! 4. The scratch collects the operations that have changed something, and the versions of the keys that
//!    the script has seen. The caller makes them the steps and the watched keys of the transaction.
//! 5. Until that entry is applied, [`Unapplied`] has what it writes. So the next script on the same keys
//!    need not wait for a commit. Entries of other commands get there when a script needs them
//!    (`unapplied.rs`, `replay.rs`).
//! 6. Followers execute the steps. The leader installs what the scratch has recorded of them
//!    (`kv/store/recording.rs`).
//!
//! `FCALL` takes the same way, with a callback from a library in place of step 1 (`functions.rs`).
//!
//! A script that fails writes and publishes nothing. `server/handlers/script_runner/` decides on which
//! node a script runs, and when.
//!
//! # Limits
//!
//! A script runs inside one turn of the event loop, so its time (`clock.rs`) and its memory
//! (`memory.rs`) are limited. Lua can interrupt its own instructions, but not a function in C. That is
//! why patterns, `string.format`, `cjson`, `cmsgpack` and `struct` are written here, and report their
//! work as they go. `loading.rs` has the limits of the compiler.

mod census;
mod clock;
mod commands;
mod format;
mod functions;
mod held_pops;
mod interpreter;
mod json;
mod json_options;
mod kept;
mod keys;
mod library;
mod loaded;
mod loading;
mod memory;
mod meter;
mod msgpack;
mod native;
mod numbers;
mod pattern;
mod places;
mod replay;
mod replies;
mod scratch;
mod shebang;
mod stack;
mod strings;
mod structs;
mod tables;
mod unapplied;
mod values;

pub use clock::{PULSE_EVERY, Pulse};
pub use commands::CallHost;
pub use commands::UNKNOWN_COMMAND;
pub use functions::NO_FUNCTION;
pub use held_pops::ScriptHold;
pub use keys::KnownKeys;
pub use keys::{Seen, written_key};
pub use loading::Loading;
pub use memory::ProcessMemory;
pub use replay::CERTAIN_BYTES;
pub use replies::convert_reply;
pub use scratch::{Effects, Scratch, Setting};
pub use unapplied::{Unapplied, WrittenItem};

use commands::Commands;
use functions::CompiledLibrary;
use interpreter::Interpreter;
use kept::Kept;
use loaded::Loaded;
use raftkv_kv::redis::Db;
use raftkv_kv::{Held, Limits, StepBuffer, Store};
use raftkv_protocol::redis::resp::{Version, error_reply};
use raftkv_protocol::redis::{FUNCTION_PREFIX, Published};
use raftkv_raft::{Index, Term};
use raftkv_util::vec_map::VecMap;
use scratch::OOM;
use shebang::Declared;
pub use shebang::declares_no_writes;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// Scripts that a node keeps compiled, and the bytes of their texts. The one that was not used for the
/// longest time is evicted. Then `EVALSHA` finds it only if it came with `SCRIPT LOAD`.
pub const SCRIPTS_MAX: usize = 500;
pub const SCRIPTS_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The least memory for compiling a script, and the memory of one that [`Scripts::run`] runs, in bytes.
/// A node gives a script more if it has more.
pub const SCRIPT_MEMORY_MAX: usize = 16 * 1024 * 1024;
/// How deep tables may lie in each other, in a reply, in JSON or in MessagePack.
pub const SCRIPT_NESTING_MAX: usize = 128;
/// What takes the place of `--script-timeout` in [`Scripts::run`], which no node uses.
pub const SCRIPT_TIME_MAX: Duration = Duration::from_millis(50);

/// The text of a script, and its SHA-1 in hexadecimal digits.
#[derive(Debug, PartialEq, Eq)]
pub struct Script {
    pub hash: String,
    text: Arc<[u8]>,
}

impl Script {
    pub fn new(text: Vec<u8>) -> Self {
        Script { hash: library::sha1hex(&text), text: text.into() }
    }

    /// What stands for a function in a call, if `hash` names one. It has no text.
    pub fn of_function(hash: &str) -> Option<Rc<Self>> {
        let script = || Script { hash: hash.to_owned(), text: Arc::default() };
        hash.starts_with(FUNCTION_PREFIX).then(script).map(Rc::new)
    }

    #[inline]
    pub fn function_name(&self) -> Option<&str> {
        if self.text.is_empty() { self.hash.strip_prefix(FUNCTION_PREFIX) } else { None }
    }

    pub fn text(&self) -> &[u8] {
        &self.text
    }
}

/// What a script runs with.
#[derive(Debug)]
pub struct Inputs<'a> {
    pub keys: &'a [Rc<[u8]>],
    pub arguments: &'a [Vec<u8>],
    pub may_write: bool,
    pub limits: Limits,
    /// In milliseconds of Unix time.
    pub now_ms: u64,
}

/// The part of that which differs between the scripts of one transaction.
#[derive(Debug, Clone, Copy)]
pub struct Arguments<'a> {
    pub db: Db,
    pub keys: &'a [&'a [u8]],
    pub arguments: &'a [&'a [u8]],
    pub may_write: bool,
    /// Of the reply.
    pub version: Version,
}

#[derive(Debug)]
pub enum Ran {
    /// It wants to see these keys too.
    Needs(Vec<Rc<[u8]>>),
    Done(Done),
}

/// What has come out of a script.
#[derive(Debug)]
pub struct Done {
    /// In the version of RESP that the script was run for.
    pub reply: Vec<u8>,
    /// The keys of database 0 that it has seen, each with the index of its last change.
    pub seen: Vec<(Rc<[u8]>, Index)>,
    /// What it wants to write. Nothing if it has failed.
    pub steps: StepBuffer,
    /// What is then in those keys that it writes. A collection is no item.
    pub written: Vec<WrittenItem>,
    /// Messages to send when it has taken effect.
    pub published: Vec<Published>,
}

/// The scripts of a node.
#[derive(Default)]
pub struct Scripts {
    /// Made for the first script.
    interpreter: Option<Interpreter>,
    known: BTreeMap<String, KnownScript>,
    by_text: BTreeMap<Arc<[u8]>, Rc<Script>>,
    bytes: usize,
    uses: u64,
    loaded: Loaded,
    /// By their names.
    libraries: VecMap<String, CompiledLibrary>,
}

struct KnownScript {
    script: Rc<Script>,
    function: Rc<Kept>,
    declared: Declared,
    used: u64,
    /// The newest term whose leader has run it for this node; 0: none.
    leader_term: Term,
}

impl Scripts {
    /// By its hash, in any case.
    pub fn find(&self, hash: &str) -> Option<Rc<Script>> {
        let find = |hash: &str| {
            let compiled = self.known.get(hash).map(|known| &known.script);
            compiled.or_else(|| self.loaded.by_hash.get(hash))
        };
        find(hash).or_else(|| find(&hash.to_ascii_lowercase())).cloned()
    }

    /// The script with this text. Finding a known one costs much less than hashing it.
    pub fn with_text(&self, text: Vec<u8>) -> Rc<Script> {
        self.by_text.get(&text[..]).cloned().unwrap_or_else(|| Rc::new(Script::new(text)))
    }

    /// Whether the leader of this term knows a script too, unless it has forgotten it since.
    pub fn is_known_in(&self, script: &Script, term: Term) -> bool {
        self.known.get(&script.hash).is_some_and(|known| known.leader_term == term)
    }

    pub fn set_known_in(&mut self, script: &Script, term: Term) {
        if let Some(known) = self.known.get_mut(&script.hash) {
            known.leader_term = term;
        }
    }

    /// Forgets the scripts. Libraries keep their variables, and so the interpreter.
    pub fn flush(&mut self) {
        let libraries = std::mem::take(&mut self.libraries);
        let interpreter = self.interpreter.take().filter(|_| !libraries.is_empty());
        *self = Scripts { interpreter, libraries, ..Scripts::default() };
        self.interpreter.iter_mut().for_each(Interpreter::forget_live_bytes);
        self.tidy();
    }

    pub fn count(&self) -> usize {
        let loaded = &self.loaded.by_hash;
        loaded.len() + self.known.keys().filter(|hash| !loaded.contains_key(*hash)).count()
    }

    /// Bytes that are kept for all scripts.
    pub fn bytes(&self) -> usize {
        self.interpreter.as_ref().map_or(0, Interpreter::bytes) + self.bytes + self.loaded.bytes
    }

    /// Compiles a script, unless it is known, and remembers it.
    pub fn load(&mut self, script: &Rc<Script>, loading: &Loading<'_>) -> Result<(), String> {
        if self.mark_used(script) { Ok(()) } else { self.compile(script, loading).map(drop) }
    }

    /// Returns false if the script is not compiled.
    pub fn mark_used(&mut self, script: &Script) -> bool {
        self.compiled(script).is_some()
    }

    fn compiled(&mut self, script: &Script) -> Option<(Rc<Kept>, Declared)> {
        self.uses += 1;
        let known = self.known.get_mut(&script.hash)?;
        known.used = self.uses;
        Some((known.function.clone(), known.declared))
    }

    fn compile(
        &mut self,
        script: &Rc<Script>,
        loading: &Loading<'_>,
    ) -> Result<(Rc<Kept>, Declared), String> {
        let (declared, code) = shebang::split(&script.text)?;
        let compiled = self.interpreter().compile(code, loading);
        let function = Rc::new(compiled.inspect_err(|_| self.tidy())?);
        self.evict_for(script.text.len());
        self.bytes += script.text.len();
        let known = KnownScript {
            script: Rc::clone(script),
            function: function.clone(),
            declared,
            used: self.uses,
            leader_term: 0,
        };
        self.known.insert(script.hash.clone(), known);
        self.by_text.insert(Arc::clone(&script.text), Rc::clone(script));
        Ok((function, declared))
    }

    /// The interpreter, with space for more code.
    fn interpreter(&mut self) -> &mut Interpreter {
        self.tidy();
        self.interpreter.get_or_insert_with(Interpreter::new)
    }

    /// Forgets all compiled scripts if they take too much memory.
    fn tidy(&mut self) {
        let library_bytes = || self.libraries.values().map(CompiledLibrary::code_bytes).sum();
        if self.interpreter.as_mut().is_some_and(|interpreter| !interpreter.tidy(library_bytes)) {
            *self = Scripts { loaded: std::mem::take(&mut self.loaded), ..Scripts::default() };
        }
    }

    fn evict_for(&mut self, bytes: usize) {
        while self.known.len() >= SCRIPTS_MAX || self.bytes + bytes > SCRIPTS_BYTES_MAX {
            let oldest = self.known.iter().min_by_key(|(_, known)| known.used);
            let Some(hash) = oldest.map(|(hash, _)| hash.clone()) else { return };
            let known = self.known.remove(&hash).expect("it was just found");
            self.by_text.remove(&known.script.text);
            self.bytes -= known.script.text.len();
        }
    }

    /// [`Scripts::run_in`] with a reply in RESP2.
    pub fn run(
        &mut self,
        script: &Rc<Script>,
        inputs: &Inputs<'_>,
        known: KnownKeys<'_>,
        host: &mut dyn CallHost,
    ) -> Result<Ran, String> {
        self.run_in(Version::Resp2, script, inputs, known, host)
    }

    /// Runs a script on the keys as they are `known`. An error is one of the script's text.
    pub fn run_in(
        &mut self,
        version: Version,
        script: &Rc<Script>,
        inputs: &Inputs<'_>,
        known: KnownKeys<'_>,
        host: &mut dyn CallHost,
    ) -> Result<Ran, String> {
        let Inputs { keys, arguments, may_write, limits, now_ms } = *inputs;
        let keys = &keys.iter().map(|key| &**key).collect::<Vec<_>>();
        let arguments = &arguments.iter().map(Vec::as_slice).collect::<Vec<_>>();
        let arguments = Arguments { db: 0, keys, arguments, may_write, version };
        let seed = self.uses << 20 ^ now_ms;
        let setting = Setting {
            limits,
            now_ms,
            seed,
            may_search: true,
            is_full: false,
            time: SCRIPT_TIME_MAX,
            memory_bytes: SCRIPT_MEMORY_MAX,
            process: None,
            written_keys_max: usize::MAX,
            entry_bounds: raftkv_kv::redis::Bounds::MAX,
        };
        // Compiling has its own time.
        self.load(script, &Loading::new(SCRIPT_TIME_MAX, Some(SCRIPT_MEMORY_MAX), &|_| {}))?;
        let store = &mut Store::scratch();
        let mut scratch = Scratch::new(setting, known, store, &|_| {});
        let reply = self.execute(script, &arguments, &mut scratch, host)?;
        let Effects { seen, written, steps, published, missing, .. } = scratch.finish();
        if !missing.is_empty() {
            return Ok(Ran::Needs(missing));
        }
        let seen = seen.iter().filter(|seen| seen.db == 0).map(|it| (it.key.share(), it.version));
        let written = written
            .into_iter()
            .filter(|it| it.db == 0)
            .map(|it| (it.key.share(), if let Held::Item(item) = it.held { item } else { None }));
        let (seen, written) = (seen.collect(), written.collect());
        Ok(Ran::Done(Done { reply, seen, steps, written, published }))
    }

    /// Runs a script after whatever has run on the scratch, and returns its reply. If it fails, it
    /// leaves no effects. An error is one of the script's text.
    pub fn execute(
        &mut self,
        script: &Rc<Script>,
        arguments: &Arguments<'_>,
        scratch: &mut Scratch<'_>,
        host: &mut dyn CallHost,
    ) -> Result<Vec<u8>, String> {
        let (function, declared) = match script.function_name() {
            None => match self.compiled(script) {
                Some(compiled) => compiled,
                None => self.compile(script, &Loading::of_script(scratch))?,
            },
            Some(name) => {
                scratch.has_read_functions = true;
                self.callback(name, host.functions(), scratch)?
            }
        };
        if matches!(declared, Declared::Writes | Declared::AllowsOom) && !arguments.may_write {
            return Err(
                "ERR Can not execute a script with write flag using *_ro command.".to_owned()
            );
        }
        let may_grow = !scratch.setting.is_full || declared == Declared::AllowsOom;
        if declared == Declared::Writes && !may_grow {
            scratch.lacks_space = true;
            return Err(format!(
                "{OOM}, and the script lacks the flag allow-oom; nothing was done"
            ));
        }
        let may_write = arguments.may_write && declared != Declared::NoWrites;
        let interpreter = self.interpreter.as_mut().expect("it has compiled the script");
        let (mark, mut reply) = (scratch.begin_script(), Vec::new());
        let commands = Commands { scratch, host, db: arguments.db, may_write, may_grow };
        let has_failed = interpreter.run((script, &function), arguments, commands, &mut reply);
        let failure = scratch.take_failure();
        let has_lost_effects = (has_failed || failure.is_some()) && scratch.undo_script(&mark);
        // The library's variables must not tell of what was undone or cut short. After refused memory
        // they may also have a damaged table (`Stack::has_refused`).
        if let Some(name) = script.function_name()
            && (has_lost_effects || failure.is_some() || scratch.clock.is_over())
        {
            self.reset_library_of(name);
        }
        drop(function);
        self.tidy();
        Ok(failure.filter(|_| !has_failed).map_or(reply, |failure| error_reply(&failure)))
    }
}
