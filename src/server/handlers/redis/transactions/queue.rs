//! What a connection collects until it becomes one entry of the log: watched keys, and commands
//! after `MULTI`.

use super::apart::QueuedWords;
use crate::handlers::users::Login;
use raftkv_kv::redis::Db;
use raftkv_kv::redis::split_db;
use raftkv_kv::rules::SAVED_CREATIONS;
use raftkv_kv::{
    Machine, ReadOp, Request, StepBuffer, TransactionStep, User, WatchedBuffer, absent_since,
};
use raftkv_node::{Node, RequestKind};
use raftkv_protocol::acl::{readmit_declared, readmit_ops, readmit_row};
use raftkv_protocol::redis::shard_channels::channel_name;
use raftkv_protocol::redis::{Action, Format, Local, Row, ScriptCall};
use raftkv_raft::Index;
use std::collections::BTreeSet;
use std::rc::Rc;

/// What a queued command takes besides its bytes.
const COMMAND_BYTES: usize = size_of::<Queued>();
/// What a word of a queued command takes besides its bytes: a place in a list, and an allocation.
const WORD_BYTES: usize = 56;
/// What a key that a queued read names takes besides its bytes.
pub(super) const KEY_BYTES: usize = 32;
/// What a watched key takes besides its bytes.
pub(super) const WATCH_BYTES: usize = 96;
/// Lists that grow have capacity for twice what is in them.
pub(super) const HELD_TIMES: usize = 2;

/// What a connection has collected.
#[derive(Debug, Default)]
pub struct Collected {
    pub(super) queue: Option<Box<Queue>>,
    /// Each key begins with the number of its database.
    pub(super) watched: WatchedBuffer,
    /// The same keys, to find one among many.
    pub(super) watched_keys: BTreeSet<Rc<[u8]>>,
    /// One of them did not exist.
    pub(super) has_absent_keys: bool,
    /// Somebody wanted to watch keys, and could not: what comes is not protected.
    pub(super) watch_has_failed: bool,
    /// How many keys are watched as soon as their versions are known.
    pub(super) keys_asked: usize,
    /// Rises whenever all is forgotten, so that the answer to an earlier `WATCH` watches nothing.
    pub(super) generation: u64,
}

/// What came after `MULTI`.
#[derive(Debug, Default)]
pub(super) struct Queue {
    pub(super) commands: Vec<Queued>,
    pub(super) steps: StepBuffer,
    /// One was refused: nothing will be done.
    pub(super) has_failed: bool,
    /// The size of all commands.
    pub(super) bytes: usize,
    /// What they take besides that, because some have allocations of their own.
    pub(super) allocated_bytes: usize,
    /// The keys that its reads name, for client tracking, and the memory that they take.
    pub(super) read_keys: Vec<Rc<[u8]>>,
    pub(super) read_keys_bytes: usize,
    /// For each `PUBLISH`, the subscribers whose patterns fit. `EXEC` could not find all in one turn.
    pub(super) pattern_listeners: Vec<usize>,
    /// For each `PUBLISH` that is a step instead: its place among the commands, its channel, and that
    /// number.
    pub(super) publishing_steps: Vec<(usize, Rc<[u8]>, usize)>,
    /// What has allowed the commands ([`crate::handlers::users::Login::authority`]).
    pub(super) authority: Index,
    /// The rows of the commands, each once.
    pub(super) rows: Vec<&'static Row>,
    /// The database after the newest queued `SELECT`.
    pub(super) db: Option<Db>,
    /// See [`Collected::has_dependent_commands`].
    pub(super) has_dependent_commands: bool,
    /// A queued command changes the connection or the node ([`super::effects`]).
    pub(super) has_effects: bool,
    /// The leader has to run it.
    pub(super) has_scripts: bool,
    /// A queued command that needs the whole store, which scripts do not have.
    pub(super) needs_store: Option<&'static str>,
    pub(super) words: QueuedWords,
}

impl Queue {
    pub(super) fn note_row(&mut self, row: &'static Row) {
        if !self.rows.iter().any(|known| known.name == row.name) {
            self.rows.push(row);
        }
    }

    /// Each command was checked when it was queued, so only a change of users needs another check.
    #[inline]
    pub(super) fn is_still_allowed(&self, login: &mut Login, node: &Node) -> bool {
        self.authority == login.authority(node)
            || login.user(node.users()).is_some_and(|it| self.is_allowed_for(it))
    }

    /// Checks the commands again, after the user's permissions have changed.
    fn is_allowed_for(&self, user: &User) -> bool {
        let may_use_names = |command: &Queued| match command {
            Queued::Step(_) => true,
            Queued::Script(_, call) => {
                let keys: Vec<&[u8]> = call.keys.iter().map(|key| &**key).collect();
                user.rule_sets().any(|rules| readmit_declared(rules, &keys, call.may_write))
            }
            Queued::Local(local) => {
                let Local::Publish { channel, .. } = &**local else { return true };
                user.rule_sets().any(|rules| rules.may_use_channel(channel_name(channel)))
            }
        };
        self.rows.iter().all(|row| readmit_row(user, row))
            && self.steps.steps().iter().all(|step| readmit_ops(user, &step.ops()))
            && self.commands.iter().all(may_use_names)
    }

    /// The error if its commands cannot be one entry or one call of a script.
    pub(super) fn conflict_of_commands(&self) -> Option<String> {
        let of_store = self.needs_store.filter(|_| self.has_scripts).map(|it| (it, "scripts"));
        let others = "WATCH, a blocking command, or several commands on keys";
        let (name, others) = self.words.needed_by.map(|it| (it, others)).or(of_store)?;
        let name = name.to_ascii_uppercase().replace('|', " ");
        Some(format!("ERR {name} cannot be queued with {others}; nothing was done"))
    }
}

#[derive(Debug)]
pub(super) enum Queued {
    /// The next of the steps, and how its answer is written.
    Step(Format),
    /// What the node need not be asked.
    Local(Box<Local>),
    /// A script, and the database in which it begins.
    Script(Db, Box<ScriptCall>),
}

impl Collected {
    pub fn is_queueing(&self) -> bool {
        self.queue.is_some()
    }

    /// How many commands are queued, after `MULTI`.
    pub fn queued(&self) -> Option<usize> {
        self.queue.as_ref().map(|queue| queue.commands.len())
    }

    pub fn queued_db(&self) -> Option<Db> {
        self.queue.as_ref()?.db
    }

    /// How many keys are watched.
    pub fn watches(&self) -> usize {
        self.watched.watched().count()
    }

    /// A command after `MULTI` was refused. The others are dropped, so that their memory serves the
    /// transactions that can still succeed.
    pub fn fail(&mut self) {
        if let Some(queue) = &mut self.queue {
            **queue = Queue { has_failed: true, ..Queue::default() };
        }
    }

    /// There is no memory for a copy of the next command in [`QueuedWords`].
    pub(crate) fn keep_no_words(&mut self) {
        if let Some(queue) = &mut self.queue {
            queue.words.give_up();
        }
    }

    /// `WATCH` was refused, so the next transaction is not protected.
    pub fn fail_watch(&mut self) {
        self.watch_has_failed = true;
    }

    /// As at the start of the connection. Keys that are still being looked up are not watched either.
    pub fn forget(&mut self) {
        self.queue = None;
        (self.watched, self.watched_keys, self.has_absent_keys) = Default::default();
        self.watch_has_failed = false;
        self.keys_asked = 0;
        self.generation += 1;
    }

    /// `EXEC` is an ordinary write, unless this node has a part in its result.
    pub fn kind_of_exec(&self, kind_of_script: RequestKind, machine: &Machine) -> RequestKind {
        let is_alone = self.keys_asked > 0
            || self.must_check_absent_keys(machine)
            || self.has_dependent_commands();
        let has_scripts = self.queue.as_ref().is_some_and(|queue| queue.has_scripts);
        if is_alone || self.has_effects() {
            RequestKind::Alone
        } else if has_scripts {
            kind_of_script
        } else {
            RequestKind::Write
        }
    }

    pub fn has_failed(&self) -> bool {
        self.queue.as_ref().is_some_and(|queue| queue.has_failed)
    }

    /// Whether this node executes a queued command that has to follow the commands before `MULTI`.
    pub fn has_dependent_commands(&self) -> bool {
        self.queue.as_ref().is_some_and(|queue| queue.has_dependent_commands)
    }

    /// Whether this node executes the queued local commands only after the outcome.
    #[inline]
    pub fn has_effects(&self) -> bool {
        self.queue.as_ref().is_some_and(|queue| queue.has_effects)
    }

    /// Whether `EXEC` may change a key or publish, apart from its scripts.
    pub fn may_write(&self) -> bool {
        let has_effect = |command: &Queued| match command {
            Queued::Step(_) | Queued::Script(..) => false,
            Queued::Local(local) => matches!(**local, Local::Publish { .. }),
        };
        self.queue.as_ref().is_some_and(|queue| {
            queue.steps.steps().iter().any(|step| !matches!(step, TransactionStep::Read(_)))
                || queue.commands.iter().any(has_effect)
        })
    }

    pub fn scripts(&self) -> impl Iterator<Item = &ScriptCall> {
        let queue = self.queue.iter().filter(|queue| queue.has_scripts);
        queue.flat_map(|queue| &queue.commands).filter_map(|command| match command {
            Queued::Script(_, call) => Some(&**call),
            Queued::Step(_) | Queued::Local(_) => None,
        })
    }

    /// The queued commands that this node executes by itself.
    pub(crate) fn locals(&self) -> impl Iterator<Item = &Local> {
        self.queue.iter().flat_map(|queue| &queue.commands).filter_map(|command| match command {
            Queued::Local(local) => Some(&**local),
            Queued::Step(_) | Queued::Script(..) => None,
        })
    }

    /// Whether this node has to look for creations of the watched keys, because no entry can.
    pub fn must_check_absent_keys(&self, machine: &Machine) -> bool {
        self.has_absent_keys && machine.membership().level < SAVED_CREATIONS
    }

    /// A read of the names of the watched keys, whatever their databases are.
    pub fn read_of_watched(&self) -> Request {
        Request::Read(ReadOp::Versions(
            self.watched_keys.iter().map(|key| split_db(key).1.into()).collect(),
        ))
    }

    /// Gives version 0 to the absent keys that no applied entry has created, if this node has applied
    /// the entry at the index `needed`. Below [`SAVED_CREATIONS`], the version of any other conflicts.
    pub fn check_absent_keys(&mut self, machine: &Machine, needed: Index) {
        if !self.must_check_absent_keys(machine) || machine.applied() < needed {
            return;
        }
        for (key, version) in std::mem::take(&mut self.watched).watched().iter() {
            let (db, name) = split_db(key);
            let is_absent = absent_since(version)
                .is_some_and(|index| !machine.store().may_have_created(db, name, index));
            self.watched.push(key, if is_absent { 0 } else { version });
        }
    }

    /// What all of it takes.
    pub fn kept_bytes(&self) -> usize {
        let other_bytes = self
            .queue
            .as_ref()
            .map_or(0, |it| size_of::<Queue>() + it.read_keys_bytes + it.allocated_bytes);
        HELD_TIMES * self.bytes() + other_bytes + self.watched_keys.len() * WATCH_BYTES
    }

    #[inline]
    pub fn bytes(&self) -> usize {
        self.watched.bytes() + self.queue.as_ref().map_or(0, |queue| queue.bytes)
    }
}

/// Steps lie in one buffer, and every other command has allocations of its own.
pub(super) fn allocated_bytes(action: &Action, words: &[&[u8]]) -> usize {
    let is_step = matches!(action, Action::Store { .. });
    if is_step { 0 } else { size_of::<Local>() + WORD_BYTES * words.len() }
}

/// What a command counts towards the length of its transaction.
pub(super) fn command_bytes(action: &Action, words: &[&[u8]]) -> usize {
    let Action::Store { request, .. } = action else {
        return COMMAND_BYTES
            + words.iter().map(|word| size_of::<u32>() + word.len()).sum::<usize>();
    };
    let bytes = match request {
        Request::Write { command } => command.len(),
        Request::Get { key } => key.len(),
        Request::Read(op) => {
            let mut encoded = Vec::new();
            op.encode(&mut encoded);
            encoded.len()
        }
        Request::Digest | Request::Member(_) | Request::Backup(_) | Request::Lease(_) => 0,
    };
    COMMAND_BYTES + bytes
}
