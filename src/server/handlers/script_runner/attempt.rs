//! One run of a script on this node's state, and what has to happen before its reply counts.

use super::UNAPPLIED_KEYS_MAX;
use super::libraries::reset_libraries_of;
use super::notes::{NodeAnswers, NodeQuestion, ReadKeys};
use super::transaction;
use crate::admission::allocator::purge;
use crate::admission::resident::ResidentMeter;
use crate::handlers::redis::admin::{Monitors, put_monitor_line};
use crate::handlers::redis::commands::sure_replicas;
use crate::handlers::redis::subscriptions::ChannelKind;
use crate::handlers::redis::subscriptions::PubSub;
use crate::handlers::users::leases::lease_error;
use crate::handlers::users::{Login, NotAllowed};
use raftkv_kv::redis::{Db, RedisOp, Writing};
use raftkv_kv::{
    BUFFER_BYTES_MIN, Command, Found, Functions, Held, Holder, Marks, Outcome, Request, RequestId,
    SESSION_VALUE_BYTES_MAX, StepBuffer, StepOutcome, Store, TimedOp, Transaction, Users,
    WatchedBuffer, WriteOp, marks_of_schedule,
};
use raftkv_node::Node;
use raftkv_protocol::acl::{self, LeaseUse};
use raftkv_protocol::binary::scripts::{Body, Call, Eval, Notes, WantedNotes};
use raftkv_protocol::redis::resp::{Version, error_reply};
use raftkv_protocol::redis::{self, DisabledCommands, Local, Published};
use raftkv_raft::Bytes;
use raftkv_script::{
    Arguments, CallHost, Effects, KnownKeys, ProcessMemory, Pulse, Scratch, Script, ScriptHold,
    Scripts, Seen, Setting, UNKNOWN_COMMAND, Unapplied, convert_reply,
};
use std::rc::Rc;
use std::time::Duration;

/// What a changed collection does not share with the store, roughly, in bytes.
const COLLECTION_BYTES: usize = 1024;
/// The results of a script that has taken more memory are not kept for the next one, which waits until
/// the entry is applied.
pub(super) const UNAPPLIED_BYTES_MAX: usize = 4 * 1024 * 1024;
/// How often the steps or the reply of a script are copied on their way to the disk and the client.
const ENTRY_FORMS: usize = 6;
/// What each command adds to the time of its transaction, so that very many short scripts fit.
const QUEUED_COMMAND_TIME: Duration = Duration::from_micros(30);
/// Refusals of one script that `ACL LOG` shows.
const REFUSALS_MAX: usize = 8;
/// The monitors at a follower get so much of the commands of one script.
const MONITORED_BYTES_MAX: usize = 256 * 1024;

/// What others learn of a script once it has taken effect.
#[derive(Debug, Default)]
pub struct ScriptEnd {
    pub reply: Vec<u8>,
    pub published: Vec<Published>,
    pub notes: Notes,
    /// The reply is long, and only the entry carries it to the node of the client.
    pub is_reply_logged: bool,
}

/// The form of [`ScriptEnd::reply`].
#[derive(Debug, Clone, Copy)]
pub enum ReplyForm {
    Resp(Version),
    /// The encoded outcome of a transaction.
    Outcome,
}

/// A script or a transaction has run, and has changed nothing yet.
#[derive(Debug)]
pub struct Attempt {
    pub end: ScriptEnd,
    pub effects: Effects,
    /// It has to run again with the answer to this.
    pub question: Option<Box<NodeQuestion>>,
    /// It has used up its time or its memory.
    pub is_over: bool,
    /// An error has replaced all that it has done.
    has_failed: bool,
}

/// What an attempt runs on.
pub struct Site<'a> {
    pub node: &'a Node,
    pub unapplied: &'a Unapplied,
    pub scripts: &'a mut Scripts,
    /// The only script of the call, if the caller has found it.
    pub script: Option<&'a Rc<Script>>,
    pub pubsub: &'a PubSub,
    pub logs_messages: bool,
    pub monitors: &'a mut Monitors,
    pub disabled_commands: &'a DisabledCommands,
    pub databases: usize,
    pub answers: &'a NodeAnswers,
    /// Empty between attempts.
    pub scratch: &'a mut Store,
    /// It differs for each attempt.
    pub seed: u64,
    pub time: Duration,
    pub pulse: Pulse<'a>,
}

/// Tells an attempt from the other attempts of the same request of a session. What the session remembers
/// begins with it.
pub type AttemptId = [u8; 8];

/// For the commands of a script.
struct NodeHost<'a> {
    users: &'a Users,
    login: Login,
    pubsub: &'a PubSub,
    logs_messages: bool,
    monitors: &'a mut Monitors,
    disabled_commands: &'a DisabledCommands,
    databases: usize,
    node: &'a Node,
    wanted: WantedNotes,
    notes: Notes,
    read_keys: ReadKeys,
    answers: &'a NodeAnswers,
    question: Option<Box<NodeQuestion>>,
}

impl CallHost for NodeHost<'_> {
    fn functions(&self) -> Option<&Functions> {
        Some(self.node.machine().functions())
    }

    fn databases(&self) -> usize {
        self.databases
    }

    fn syncs_commits(&self) -> bool {
        self.node.syncs_commits()
    }

    fn sure_replicas(&self) -> u32 {
        sure_replicas(self.node)
    }

    fn is_permitted(&mut self, call: &redis::Call<'_>, db: Db) -> bool {
        !self.disabled_commands.contains(call.command)
            && self.login.check(self.users, |user| acl::check_call(user, call, db)).is_ok()
    }

    fn permit(&mut self, call: &redis::Call<'_>, db: Db) -> Result<(), String> {
        if self.disabled_commands.contains(call.command) {
            return Err(UNKNOWN_COMMAND.to_owned());
        }
        let checked = self.login.check(self.users, |user| acl::check_call(user, call, db));
        let Err(refused) = checked else { return Ok(()) };
        let error = refused.error(self.login.name());
        if let NotAllowed::Denied(denial) = refused
            && self.notes.denials.len() < REFUSALS_MAX
            && !self.notes.denials.contains(&denial)
        {
            self.notes.denials.push(denial);
        }
        Err(error)
    }

    fn observe(&mut self, call: &redis::Call<'_>, db: Db) {
        if !self.monitors.is_empty() {
            self.monitors.note(call, db, &"lua");
        }
        if self.wanted.commands && self.notes.monitor_lines.len() < MONITORED_BYTES_MAX {
            put_monitor_line(&mut self.notes.monitor_lines, call, db, &"lua");
        }
        if self.wanted.reads && call.row.has(redis::Flag::ReadOnly) {
            self.read_keys.add(db, call.keys());
        }
    }

    fn ask_node(&mut self, words: &[&[u8]], what: Local, version: Version) -> Option<Vec<u8>> {
        let known = self.answers.find(words, version);
        if known.is_none() && self.question.is_none() {
            self.question = Some(Box::new(NodeQuestion::new(words, what, version)));
        }
        known
    }

    fn listeners(&mut self, channel: &[u8]) -> usize {
        self.pubsub.audience(channel).count()
    }

    fn put_pubsub(
        &self,
        query: &redis::PubSubQuery,
        is_of_shards: bool,
        bytes_max: usize,
        out: &mut Vec<u8>,
    ) -> bool {
        let kind = if is_of_shards { ChannelKind::Shard } else { ChannelKind::Ordinary };
        self.pubsub.put_reply(kind, query, bytes_max, out);
        true
    }

    fn logs_messages(&self) -> bool {
        self.logs_messages
    }
}

/// `None`: the call has no text, and this node does not know the script.
pub fn find_script(eval: &Eval<'_>, scripts: &Scripts) -> Option<Rc<Script>> {
    let of_text = || eval.text.map(|text| Rc::new(Script::new(text.to_vec())));
    Script::of_function(eval.hash).or_else(|| scripts.find(eval.hash)).or_else(of_text)
}

/// Returns the reply, which may be an error.
pub fn run_script(
    (script, eval): (&Rc<Script>, &Eval<'_>),
    version: Version,
    scripts: &mut Scripts,
    scratch: &mut Scratch<'_>,
    host: &mut dyn CallHost,
) -> Vec<u8> {
    let Eval { db, may_write, ref keys, ref arguments, .. } = *eval;
    let arguments = Arguments { db, keys, arguments, may_write, version };
    scripts.execute(script, &arguments, scratch, host).unwrap_or_else(|error| error_reply(&error))
}

/// `None`: the script's key is not protected.
fn hold_of<'a>(eval: &Eval<'a>, holder: &[u8], node: &Node) -> Option<ScriptHold<'a>> {
    let key = *eval.keys.first()?;
    let marks = marks_of_schedule(key);
    let is_protected = marks.is_some() || node.machine().queues().rule_of(key).is_some();
    let marks = marks.filter(|_| node.marks_jobs()).unwrap_or(Marks::NONE);
    is_protected.then(|| ScriptHold::new(key, Holder::marked(holder, marks)))
}

/// `None`: this node measures nothing.
pub(super) fn process_memory(node: &Node) -> Option<ProcessMemory> {
    let base_bytes = Some(node.process_bytes()).filter(|bytes| *bytes > 0)?;
    Some(ProcessMemory { base_bytes, resident_bytes: || ResidentMeter::open().bytes(), purge })
}

impl Site<'_> {
    fn setting(&self, call: &Call<'_>) -> Setting {
        let Site { node, seed, time, .. } = *self;
        let time = match &call.body {
            Body::Script(_) => time,
            Body::Transaction { parts, .. } => {
                time.saturating_add(QUEUED_COMMAND_TIME * parts.len() as u32)
            }
        };
        Setting {
            limits: node.cluster_limits().limits,
            // The entry gets the same time, so keys expire there as they did here.
            now_ms: node.now_ms(),
            seed,
            may_search: true,
            is_full: node.is_store_full(),
            time,
            memory_bytes: node.script_memory_bytes().unwrap_or(usize::MAX / 8),
            process: process_memory(node),
            written_keys_max: UNAPPLIED_KEYS_MAX,
            entry_bounds: node.bounds_of_script_write(),
        }
    }
}

impl Attempt {
    /// Runs the call on the applied state and what is unapplied. `None`: this node lacks the text of a
    /// script.
    pub fn run(call: &Call<'_>, site: Site<'_>) -> Option<Attempt> {
        let setting = site.setting(call);
        let Site { node, unapplied, scripts, pubsub, monitors, answers, scratch, pulse, .. } = site;
        let mut host = NodeHost {
            users: node.machine().users(),
            login: Login::of_caller(&call.caller),
            pubsub,
            logs_messages: site.logs_messages,
            monitors,
            disabled_commands: site.disabled_commands,
            databases: site.databases,
            node,
            wanted: call.wanted,
            notes: Notes::default(),
            read_keys: ReadKeys::default(),
            answers,
            question: None,
        };
        let known = KnownKeys::All { store: node.machine().store(), unapplied: Some(unapplied) };
        // Nothing is adopted before all scripts are found, so an early return leaves the scratch empty.
        let mut scratch = Scratch::new(setting, known, scratch, pulse);
        let reply = match &call.body {
            Body::Script(eval) => {
                let script = site.script.cloned().or_else(|| find_script(eval, scripts))?;
                scratch.hold = call.holder.and_then(|holder| hold_of(eval, &holder, node));
                let reply =
                    run_script((&script, eval), call.version, scripts, &mut scratch, &mut host);
                scratch.hold_returned_members(&reply);
                Ok(reply)
            }
            Body::Transaction { watched, parts } => {
                let found = transaction::find_scripts(parts, scripts)?;
                let run = transaction::Run {
                    version: call.version,
                    reply_bytes_max: setting.reply_bytes_max(),
                    found,
                    scripts,
                };
                run.execute(watched, parts, &mut scratch, &mut host).map(|it| encoded(&it))
            }
        };
        let (is_over, mut effects) = (scratch.is_over(), scratch.finish());
        let published = std::mem::take(&mut effects.published);
        let end = ScriptEnd { published, notes: host.notes, ..ScriptEnd::default() };
        let mut attempt =
            Attempt { end, effects, question: host.question, is_over, has_failed: false };
        match reply {
            Ok(reply) => attempt.end.reply = reply,
            Err(error) => attempt.fail(call, &error),
        }
        attempt.check_memory(call, node);
        attempt.check_leases(call, &mut host.login, node);
        if attempt.has_failed {
            reset_libraries_of(call, scripts);
        }
        if call.wanted.reads {
            attempt.end.notes.reads = host.read_keys.with_versions(&attempt.effects.seen);
            attempt.end.notes.has_entry = attempt.effects.steps.steps().count() > 0;
        }
        Some(attempt)
    }

    /// It has no effect.
    fn fail(&mut self, call: &Call<'_>, error: &str) {
        (self.effects.steps, self.effects.written, self.end.published) = Default::default();
        (self.effects.recorded, self.has_failed) = (None, true);
        self.end.reply = ReplyForm::of(call).of_resp(error_reply(error));
    }

    /// Frees what a large script has made, for its entry. Refuses a script whose entry does not fit.
    fn check_memory(&mut self, call: &Call<'_>, node: &Node) {
        let Effects { built_bytes, peak_bytes, growth, ref steps, .. } = self.effects;
        let checked = node
            .check_memory_for_effects(steps.bytes(), self.end.reply.len(), built_bytes)
            .and_then(|()| node.check_script_growth(growth));
        if let Err(failure) = checked {
            self.fail(call, &format!("OOM {}", failure.message));
        }
        if built_bytes.max(peak_bytes) > UNAPPLIED_BYTES_MAX {
            (self.effects.written, self.effects.recorded) = Default::default();
            self.effects.is_predictable = false;
        }
        // The forms of an entry replace each other within one turn, and the freed ones must not add up.
        let all_forms_bytes = peak_bytes + ENTRY_FORMS * (built_bytes + self.end.reply.len());
        if all_forms_bytes > (node.free_memory_bytes() / 2).max(UNAPPLIED_BYTES_MAX) {
            purge();
        }
    }

    /// A script that attaches a key to a lease that its user may not use writes nothing.
    fn check_leases(&mut self, call: &Call<'_>, login: &mut Login, node: &Node) {
        if self.effects.steps.steps().count() == 0 || login.is_unrestricted(node.machine().users())
        {
            return;
        }
        let command = self.command(call, AttemptId::default(), |_| false, node);
        let used = LeaseUse::of(&Request::Write { command }, node.machine().store());
        if let Some(Err(denial)) = used.map(|used| login.check_leases(&used, node, &mut 0)) {
            self.fail(call, &lease_error(&denial, login.name()));
            self.end.notes.denials.push(denial);
        }
    }

    /// In a session, the reply has to be in the log, whatever the script does.
    pub fn needs_entry(&self, call: &Call<'_>) -> bool {
        self.effects.steps.steps().count() > 0 || call.request.is_some()
    }

    /// The command for the log. It does nothing unless the watched keys are as they were seen.
    pub fn command(
        &self,
        call: &Call<'_>,
        id: AttemptId,
        is_watched: fn(&Seen) -> bool,
        node: &Node,
    ) -> Bytes {
        let (mut watched, mut first) = (WatchedBuffer::default(), StepBuffer::default());
        for Seen { db, key, version, .. } in self.effects.seen.iter().filter(|it| is_watched(it)) {
            let version = *version;
            match *db {
                0 => watched.push(key, version),
                db => first.push(&RedisOp::to_write(db, Writing::Watch { key, version }).into()),
            }
        }
        let mut steps = &self.effects.steps;
        if first.steps().count() > 0 {
            steps.steps().iter().for_each(|step| first.push(&step));
            steps = &first;
        }
        // No session remembers a longer one.
        let short = &self.end.reply[..self.end.reply.len().min(SESSION_VALUE_BYTES_MAX)];
        let remembered = call.request.map(|request| (request, [&id, short].concat()));
        let once = remembered.as_ref().map(|(request, reply)| (*request, &reply[..]));
        entry_of(once, &watched, steps, node)
    }

    /// The memory that it keeps until its entry is applied.
    pub fn bytes(&self) -> usize {
        let ScriptEnd { reply, published, notes, .. } = &self.end;
        let published = published.iter().map(|(channel, message)| channel.len() + message.len());
        let denied = notes.denials.iter().map(|denial| denial.object().len());
        let read = notes.reads.iter().map(|read| size_of_val(read) + read.key.len());
        let seen = self.effects.seen.iter().map(|seen| size_of::<Seen>() + seen.key.len());
        let written = self.effects.written.iter().map(|it| match &it.held {
            // A long value is shared with the store, or counted with the step that has made it.
            Held::Item(item) => item.as_ref().map_or(0, |it| it.value.len().min(BUFFER_BYTES_MIN)),
            Held::Slot(slot) => slot.snapshot_bytes().min(COLLECTION_BYTES),
        });
        let parts: usize = published.chain(denied).chain(read).chain(seen).chain(written).sum();
        reply.len() + notes.monitor_lines.len() + self.effects.built_bytes + parts
    }
}

/// The command for a script that writes nothing, but whose reply has to be in the log.
pub fn empty_command(node: &Node) -> Bytes {
    let (watched, steps) = Default::default();
    entry_of(None, &watched, &steps, node)
}

/// The steps run unless a watched key has changed. With `once`, a session remembers the reply.
fn entry_of(
    once: Option<(RequestId, &[u8])>,
    watched: &WatchedBuffer,
    steps: &StepBuffer,
    node: &Node,
) -> Bytes {
    let answer_bytes_max = node.cluster_limits().limits.answer_bytes_max() as u32;
    let (watched, steps, (request, reply)) = (watched.watched(), steps.steps(), once.unzip());
    let op = TimedOp::Transaction(Transaction { watched, answer_bytes_max, steps, reply });
    Command::Write { request, op: WriteOp::Timed { stamp: 0, op } }.to_bytes().into()
}

fn encoded(outcome: &Outcome) -> Vec<u8> {
    let mut bytes = Vec::new();
    outcome.encode(&mut bytes);
    bytes
}

impl ReplyForm {
    pub fn of(call: &Call<'_>) -> Self {
        if call.is_transaction() { ReplyForm::Outcome } else { ReplyForm::Resp(call.version) }
    }

    /// A reply that stands for the whole call.
    pub fn of_resp(self, reply: Vec<u8>) -> Vec<u8> {
        match self {
            ReplyForm::Resp(_) => reply,
            ReplyForm::Outcome => encoded(&Outcome::reply(reply)),
        }
    }
}

impl ScriptEnd {
    pub fn of_reply(reply: Vec<u8>) -> Self {
        ScriptEnd { reply, ..ScriptEnd::default() }
    }

    /// The reply of an earlier attempt counts, and its messages are not sent again.
    pub fn of_earlier_attempt(reply: &[u8], form: ReplyForm) -> Self {
        ScriptEnd::of_reply(match form {
            ReplyForm::Resp(version) => convert_reply(reply, version),
            ReplyForm::Outcome => reply.to_vec(),
        })
    }
}

/// The attempt that a session remembers in this `outcome`, with its reply. `None`: the request with this
/// number was no script.
pub fn remembered_attempt(outcome: &Outcome) -> Option<(&AttemptId, &[u8])> {
    let Outcome::Transaction(Some(steps)) = outcome else { return None };
    let [StepOutcome::Found(Found::Values(values))] = &steps[..] else { return None };
    values.first()?.as_ref()?.split_first_chunk()
}
