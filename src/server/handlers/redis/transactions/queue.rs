//! What a connection collects until it becomes one entry of the log: watched keys, and commands
//! after `MULTI`.

use crate::kv::redis::Db;
use crate::kv::{
    Answer, CreationWatch, Found, Machine, Outcome, Request, StepBuffer, WatchedBuffer,
};
use crate::node::RequestKind;
use crate::protocol::redis::resp::put_simple;
use crate::protocol::redis::{
    self, Action, ExecPart, Format, Formatter, Local, Published, Reply, ScriptCall,
};
use crate::raft::Index;
use crate::server::handlers::redis::RedisHandler;
use crate::server::handlers::redis::get_runs::GetRun;
use crate::server::handlers::redis::logged_reads::LoggedRead;
use std::collections::BTreeMap;
use std::rc::Rc;

/// What a queued command takes besides its bytes.
const COMMAND_BYTES: usize = size_of::<Queued>();
/// What a word of a queued command takes besides its bytes: a place in a list, and an allocation.
const WORD_BYTES: usize = 56;
/// What a plan takes, and a key that is being looked up, besides its bytes.
const PLAN_BYTES: usize = 64;
pub(super) const KEY_BYTES: usize = 32;
/// The same for a key that is watched for its creation.
pub(super) const WATCH_BYTES: usize = 96;
/// Lists that grow have capacity for twice what is in them.
pub(super) const HELD_TIMES: usize = 2;

/// What a connection has collected.
#[derive(Debug, Default)]
pub struct Collected {
    pub(super) queue: Option<Queue>,
    /// Each key here, and in [`Plan::Watch`], begins with the number of its database.
    pub(super) watched: WatchedBuffer,
    /// The watched keys that did not exist, each with the log index at which that was seen. The entry
    /// only compares versions, and a key that is created and removed again has version 0 as before.
    pub(super) absent: Vec<(CreationWatch, Index)>,
    /// This node has just learned that all acknowledged writes are in the log up to this index.
    /// `Index::MAX`: it has asked in vain.
    pub caught_up: Option<Index>,
    /// Somebody wanted to watch keys, and could not: what comes is not protected.
    pub(super) watch_has_failed: bool,
    /// What answers are still to become, by their slots.
    pub(super) plans: BTreeMap<u64, Plan>,
    /// What these take.
    pub(super) plans_bytes: usize,
    /// How many of them are to watch keys.
    pub(super) watches_asked: usize,
    /// What a transaction that was executed has published.
    pub(super) published: Vec<Published>,
}

#[derive(Debug)]
pub(super) enum Plan {
    /// These keys are watched from then on, unless all are forgotten meanwhile.
    Watch(Vec<(Rc<[u8]>, CreationWatch)>),
    /// The read before a command that needs this node to be up to date.
    CatchUp,
    Exec {
        planned: Vec<ExecPart>,
        held_bytes: usize,
        /// What goes to subscribers once it is done.
        published: Vec<Published>,
    },
    /// The reply to a single command with a format of its own.
    Format(Formatter),
    Gets(GetRun),
    LoggedRead(LoggedRead),
}

impl Plan {
    pub(super) fn bytes(&self) -> usize {
        PLAN_BYTES
            + match self {
                Plan::Watch(keys) => keys.iter().map(|(key, _)| WATCH_BYTES + key.len()).sum(),
                Plan::CatchUp | Plan::Format(_) | Plan::Gets(_) | Plan::LoggedRead(_) => 0,
                // Answers that are known already count as waiting replies.
                Plan::Exec { planned, published, .. } => {
                    let messages = published.iter().map(|(channel, message)| {
                        size_of::<Published>() + channel.len() + message.len()
                    });
                    planned.capacity() * size_of::<ExecPart>() + messages.sum::<usize>()
                }
            }
    }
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
    /// The keys that its reads name, for client tracking, and the memory that they take.
    pub(super) read_keys: Vec<Rc<[u8]>>,
    pub(super) read_keys_bytes: usize,
    /// The version of the users that allowed them.
    pub(super) users: Index,
    /// The database after the newest queued `SELECT`.
    pub(super) db: Option<Db>,
    /// See [`Collected::has_dependent_commands`].
    pub(super) has_dependent_commands: bool,
    /// A command was queued while this node knew of feature level 7, so its step has only one form.
    pub(super) has_collections_level: bool,
    /// The leader has to run it.
    pub(super) has_scripts: bool,
    /// A queued command that needs the whole store, which scripts do not have.
    pub(super) needs_store: Option<&'static str>,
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

    /// Messages of transactions that were executed, for subscribers.
    pub fn take_published(&mut self) -> Vec<Published> {
        std::mem::take(&mut self.published)
    }

    /// A command after `MULTI` could not be understood.
    pub fn fail(&mut self) {
        if let Some(queue) = &mut self.queue {
            queue.has_failed = true;
        }
    }

    /// As at the start of the connection. Keys that are still being looked up are not watched either.
    pub fn forget(&mut self) {
        self.queue = None;
        (self.watched, self.absent) = Default::default();
        self.watch_has_failed = false;
        for plan in self.plans.values_mut() {
            let bytes = plan.bytes();
            if let Plan::Watch(keys) = plan {
                *keys = Vec::new();
            }
            self.plans_bytes -= bytes - plan.bytes();
        }
    }

    /// `EXEC` is an ordinary write, unless this node has a part in its result.
    pub fn kind_of_exec(&self) -> RequestKind {
        let is_alone = self.watches_asked > 0
            || self.watches_absent_keys()
            || self.has_dependent_commands()
            || self.queue.as_ref().is_some_and(|queue| queue.has_scripts);
        if is_alone { RequestKind::Alone } else { RequestKind::Write }
    }

    /// Whether this node executes a queued command that has to follow the commands before `MULTI`.
    pub fn has_dependent_commands(&self) -> bool {
        self.queue.as_ref().is_some_and(|queue| queue.has_dependent_commands)
    }

    pub fn watches_absent_keys(&self) -> bool {
        !self.absent.is_empty()
    }

    /// Makes the transaction conflict if a watched key that did not exist has been created since, or if
    /// this node cannot tell, because it has not applied the entry at the index `needed`.
    pub fn check_absent_keys(&mut self, machine: &Machine, needed: Index) {
        let is_behind = machine.applied() < needed;
        let was_created = |(watch, seen_at): &(CreationWatch, Index)| {
            is_behind || watch.was_created_after(machine.revision_of(*seen_at), machine.store())
        };
        if self.absent.iter().any(was_created) {
            // The empty key of database 0, with a version that no key has.
            self.watched = WatchedBuffer::default();
            self.watched.push(&[0], Index::MAX);
        }
    }

    /// The answer in this slot sets [`Collected::caught_up`].
    pub fn catch_up_in(&mut self, slot: u64) {
        self.insert_plan(slot, Plan::CatchUp);
    }

    /// The formatter writes the reply in this slot.
    pub fn format_with(&mut self, slot: u64, formatter: Formatter) {
        self.insert_plan(slot, Plan::Format(formatter));
    }

    pub(in crate::server::handlers::redis) fn reply_with(&mut self, slot: u64, run: GetRun) {
        self.insert_plan(slot, Plan::Gets(run));
    }

    pub(in crate::server::handlers::redis) fn unwrap_with(&mut self, slot: u64, read: LoggedRead) {
        self.insert_plan(slot, Plan::LoggedRead(read));
    }

    /// Whether an unanswered read has this [`LoggedRead::value`].
    pub fn awaits_value(&self, value: u64) -> bool {
        let is_it = |plan: &Plan| matches!(plan, Plan::LoggedRead(it) if it.value == Some(value));
        self.plans.values().any(is_it)
    }

    pub(super) fn insert_plan(&mut self, slot: u64, plan: Plan) {
        self.plans_bytes += plan.bytes();
        self.watches_asked += usize::from(matches!(plan, Plan::Watch(_)));
        self.plans.insert(slot, plan);
    }

    fn remove_plan(&mut self, slot: u64) -> Option<Plan> {
        let plan = self.plans.remove(&slot)?;
        self.plans_bytes -= plan.bytes();
        self.watches_asked -= usize::from(matches!(plan, Plan::Watch(_)));
        Some(plan)
    }

    /// What all of it takes.
    pub fn kept_bytes(&self) -> usize {
        let read_keys_bytes = self.queue.as_ref().map_or(0, |queue| queue.read_keys_bytes);
        let absent_bytes = self.absent.len() * WATCH_BYTES;
        HELD_TIMES * self.bytes() + self.plans_bytes + read_keys_bytes + absent_bytes
    }

    pub(super) fn bytes(&self) -> usize {
        self.watched.bytes() + self.queue.as_ref().map_or(0, |queue| queue.bytes)
    }

    fn watch(&mut self, keys: Vec<(Rc<[u8]>, CreationWatch)>, versions: &[u64], seen_at: Index) {
        for ((key, watch), version) in keys.into_iter().zip(versions) {
            // The first look counts.
            if !self.watched.contains(&key) {
                self.watched.push(&key, *version);
                self.absent.extend((*version == 0).then_some((watch, seen_at)));
            }
        }
    }
}

impl RedisHandler {
    /// The reply to what was collected, if this answer is one to it.
    pub fn collected_reply(&mut self, slot: u64, answer: &Answer, form: Reply) -> Option<Vec<u8>> {
        let mut reply = Vec::new();
        match self.collected.remove_plan(slot)? {
            Plan::Watch(keys) => {
                if let Answer::Found { found: Found::Versions(versions), index, .. } = answer {
                    self.collected.watch(keys, versions, *index);
                    put_simple(&mut reply, "OK");
                } else {
                    self.collected.watch_has_failed |= !keys.is_empty();
                    redis::answer_to_resp(answer, form, &mut reply);
                }
            }
            Plan::CatchUp => {
                let index =
                    if let Answer::Found { index, .. } = answer { *index } else { Index::MAX };
                self.collected.caught_up = Some(index);
            }
            Plan::Gets(run) => {
                self.release(run.bytes());
                reply = run.into_replies(answer, form);
            }
            Plan::Format(formatter) => formatter.put_answer(answer, form.version, &mut reply),
            Plan::LoggedRead(read) => read.put_reply(answer, form.version, &mut reply),
            Plan::Exec { planned, held_bytes, published } => {
                self.release(held_bytes);
                let is_done = matches!(
                    answer,
                    Answer::Written { outcome: Outcome::Transaction(Some(_)), .. }
                );
                if is_done {
                    self.collected.published = published;
                }
                redis::exec_to_resp(answer, &planned, form, &mut reply);
            }
        }
        Some(reply)
    }
}

/// What a command takes while it is queued.
pub(super) fn command_bytes(action: &Action, words: &[&[u8]]) -> usize {
    // Steps lie in one buffer, and everything else has an allocation of its own.
    let Action::Store { request, .. } = action else {
        let words_bytes: usize = words.iter().map(|word| WORD_BYTES + word.len()).sum();
        return COMMAND_BYTES + size_of::<Local>() + words_bytes;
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
