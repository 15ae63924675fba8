//! Runs the scripts of all clients of the cluster at the leader, each client's in their order.
//!
//! A script runs on the state at the end of the log, which an overlay shows before it is applied
//! ([`Unapplied`]). Its effects are proposed at once, so no write comes between a script and its entry,
//! and a script runs once. After a rare entry whose results only apply can tell, such as a flush, the
//! script waits until the log is applied, and the node defers new writes meanwhile.
//!
//! The node lets later requests of the same source go on once a script is *placed*, and from then on the
//! script cannot run again. So two kinds stay unplaced until they are answered:
//!
//! - A script whose entry may do nothing, for instance because its session has expired. The scripts
//!   after it watch the keys that they took from unapplied entries, and run again if those differ.
//! - A script that writes nothing, and so has no entry. If a request has to follow it, it gets an entry
//!   with only its reply. A failover then cannot separate the two.
//!
//! A script that has met a due key has no effect. It runs again after the removal of that key, at the
//! time of the removal, so that no further key becomes due meanwhile.

mod at_once;
mod attempt;
mod backlog;
mod builders;
mod libraries;
mod notes;
mod replay;
mod transaction;
mod turn;

use crate::admission::Admission;
use crate::handlers::redis::admin::Monitors;
use crate::handlers::redis::subscriptions::PubSub;
use attempt::{Attempt, AttemptId, ReplyForm, ScriptEnd, Site, empty_command, remembered_attempt};
use backlog::Backlog;
use libraries::{LibraryVariables, reset_libraries_of};
use notes::{NodeAnswers, NodeQuestion};
use raftkv_config::Config;
use raftkv_host as host;
use raftkv_host::stamp::unix_time;
use raftkv_kv::{
    Answer, Cause, Failure, FailureCode, Found, Outcome, ReadOp, Request, STEPS_MAX, Store,
    UsedKey, WATCHED_KEYS_MAX,
};
use raftkv_node::{
    DueKeys, FORWARDED_OUTCOME_BYTES_MAX, LEFT_OUT, Node, RequestSource, ScriptRequest, ScriptSite,
    Ticket,
};
use raftkv_protocol::binary::scripts::{Body, Call, UNKNOWN_SCRIPT, to_outcome};
use raftkv_protocol::redis::DisabledCommands;
use raftkv_protocol::redis::{Published, Reply, Scope, answer_to_resp};
use raftkv_raft::{Index, NodeId, Term, number};
use raftkv_script::{Effects, PULSE_EVERY, Pulse, Script, Scripts, Seen, Unapplied};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::{Duration, Instant};

/// Replies, messages and values of the scripts that wait for their entries. Beyond it, no script begins.
/// One turn may make them all, so within these bounds they get only a quarter of the free memory.
const SCRIPTS_IN_FLIGHT_BYTES_MIN: usize = 1024 * 1024;
const SCRIPTS_IN_FLIGHT_BYTES_MAX: usize = 8 * 1024 * 1024;
/// After a script that has written more keys, the next one waits until its entry is applied. Forgetting
/// them would take a long turn.
const UNAPPLIED_KEYS_MAX: usize = 4096;
/// Runs of one script before it fails as not done.
const SCRIPT_RUNS_MAX: u32 = 16;
/// After so many runs, a script that meets a due key has all due keys removed.
const NAMED_REMOVAL_RUNS: u32 = 3;
/// The runner's tickets are above those of clients.
const FIRST_TICKET: Ticket = 1 << 63;

/// What scripts have published, each message with the member that has forwarded its script.
type Messages = Vec<(Option<NodeId>, Published)>;

/// What scripts use of the rest of the server.
pub struct RunnerContext<'a> {
    pub node: &'a mut Node,
    pub scripts: &'a mut Scripts,
    pub pubsub: &'a PubSub,
    pub logs_messages: bool,
    pub monitors: &'a mut Monitors,
    pub(crate) disabled_commands: &'a DisabledCommands,
    pub(crate) databases: usize,
    /// Whether so many answers wait for a peer that its scripts have to wait.
    pub is_backlogged: &'a dyn Fn(NodeId) -> bool,
    pub pulse: Pulse<'a>,
    /// No further script or builder begins in this turn after this time.
    pub until: Instant,
}

#[derive(Debug)]
struct Job {
    request: ScriptRequest,
    /// Its place among the waiting scripts of its group, while the queue is being interleaved.
    round: usize,
    runs: u32,
    /// When its last run has met a due key, in milliseconds of Unix time.
    met_due_key_at: Option<u64>,
    answers: NodeAnswers,
}

/// A script has run, and waits for the node's answer.
#[derive(Debug)]
struct InFlight {
    job: Job,
    end: ScriptEnd,
    form: ReplyForm,
    bytes: usize,
    awaits: Awaited,
}

#[derive(Debug)]
enum Awaited {
    /// Its entry. It has an id if it belongs to a session.
    Entry(Option<AttemptId>),
    /// It writes nothing. Its reply counts if this node still leads this term, and a read finds these
    /// versions of the keys that it took from unapplied entries.
    Read { term: Term, versions: Vec<Index> },
}

#[derive(Debug)]
pub struct ScriptRunner {
    queue: VecDeque<Job>,
    backlog: Backlog,
    /// Boxed, because the allocator is slow for nodes of more than a kilobyte.
    in_flight: BTreeMap<Ticket, Box<InFlight>>,
    in_flight_bytes: usize,
    last_ticket: Ticket,
    unapplied: Unapplied,
    scratch: Store,
    variables: LibraryVariables,
    /// The scripts in flight that write nothing and have no entry, but could get one.
    reads: BTreeMap<RequestSource, Vec<Ticket>>,
    /// Pipelined scripts wait for this one. It is the newest whose entry may do nothing, or whose
    /// messages they could overtake.
    barrier: Ticket,
    /// Where scripts ran in the last turn.
    site: ScriptSite,
    /// No batch begins before this time.
    paused_until: Option<Instant>,
    /// No script runs at once before this time (`at_once.rs`).
    queues_until: Option<Instant>,
    long_run_ended: Option<Instant>,
    tick: Duration,
    heartbeat: Duration,
    time_max: Duration,
    /// The first script in the queue waits for the answer.
    question: Option<Box<NodeQuestion>>,
}

impl ScriptRunner {
    pub fn new(config: &Config) -> Self {
        ScriptRunner {
            queue: VecDeque::new(),
            backlog: Backlog::default(),
            in_flight: BTreeMap::new(),
            in_flight_bytes: 0,
            last_ticket: FIRST_TICKET,
            unapplied: Unapplied::default(),
            scratch: Store::recording_scratch(),
            variables: LibraryVariables::default(),
            reads: BTreeMap::new(),
            barrier: FIRST_TICKET,
            site: ScriptSite::Elsewhere,
            paused_until: None,
            queues_until: None,
            long_run_ended: None,
            tick: config.tick(),
            heartbeat: config.heartbeat,
            time_max: config.redis.script_timeout,
            question: None,
        }
    }

    /// `--script-timeout`, unless `CONFIG SET` has allowed more.
    pub fn time_max(&self, node: &Node) -> Duration {
        let configured = node.configured(raftkv_kv::ClusterSetting::ScriptTime).unwrap_or(0);
        self.time_max.max(Duration::from_millis(configured))
    }

    /// After [`ScriptRunner::run`]: what a script wants to know. Its answer must come in this turn.
    #[inline]
    pub fn take_question(&mut self) -> Option<Box<NodeQuestion>> {
        self.question.take()
    }

    pub fn answer_question(&mut self, question: NodeQuestion, reply: Vec<u8>) {
        if let Some(job) = self.queue.front_mut() {
            job.answers.add(question, reply);
        }
    }

    /// The time for commands in a turn that began at `now`. Their timeouts must not count a long script
    /// that has run before them.
    #[inline]
    pub fn time_in_turn(&self, now: Instant) -> Instant {
        self.long_run_ended.map_or(now, |ended| ended.max(now))
    }

    /// Whether the answer with this ticket is for [`ScriptRunner::answer`].
    pub fn owns(ticket: Ticket) -> bool {
        ticket >= FIRST_TICKET
    }

    pub fn bytes(&self) -> usize {
        self.in_flight_bytes
    }

    /// Whether [`ScriptRunner::run`] has nothing to look at.
    #[inline]
    pub fn is_idle(&self, node: &Node) -> bool {
        self.queue.is_empty()
            && self.in_flight.is_empty()
            && !self.unapplied.has_results()
            && !node.queue().has_scripts()
            && !node.queue().defers_writes()
    }

    /// Whether the next turn can go on without further input. A pause ends with a tick.
    pub fn has_work(&self, node: &Node, is_backlogged: &dyn Fn(NodeId) -> bool) -> bool {
        if node.queue().has_scripts() {
            return true;
        }
        let may_run = !self.queue.is_empty() && self.paused_until.is_none();
        match node.script_site() {
            ScriptSite::Leader(_) if may_run && !self.knows_log(node) => false,
            ScriptSite::Leader(_) => {
                let has_capacity = self.has_capacity(node) && !node.is_gate_closed();
                // Only a run resumes deferred writes, even if no script can run.
                let has_writes = node.queue().waiting() > 0 && !node.is_gate_closed();
                (may_run && has_capacity && self.next(is_backlogged).is_some())
                    || (node.queue().defers_writes() && (!may_run || has_writes))
                    || self.reads.keys().any(|source| node.queue().has_lane(*source))
            }
            ScriptSite::Elsewhere => !self.queue.is_empty() && !node.raft().is_leader(),
        }
    }

    /// Once per turn, before the flush. Returns the messages of scripts that have ended.
    pub fn run(&mut self, context: &mut RunnerContext<'_>, admission: &mut Admission) -> Messages {
        let (began, mut published) = (host::now(), Vec::new());
        self.share_time(began);
        self.take_arrived(context.node);
        self.follow(context.node);
        if context.node.is_stalled() && context.node.raft().is_leader() {
            for job in std::mem::take(&mut self.queue) {
                refuse(context.node, job, "the leader cannot write its log");
            }
        }
        self.paused_until = self.paused_until.filter(|until| began < *until);
        let node = &mut *context.node;
        let is_elsewhere = self.site == ScriptSite::Elsewhere && !node.raft().is_leader();
        if node.has_lost_lanes() || (is_elsewhere && !self.queue.is_empty()) {
            node.reroute_queue(self.queue.drain(..).map(|job| job.request).collect());
            return published;
        }
        let may_run = !self.queue.is_empty() && self.paused_until.is_none();
        self.forget_applied(node);
        if may_run && matches!(self.site, ScriptSite::Leader(_)) && !self.follow_log(node) {
            node.defer_writes();
            return published;
        }
        match self.site {
            ScriptSite::Leader(term) if may_run => {
                self.run_with_lanes(term, context, &mut published);
            }
            // During a leadership transfer, scripts wait for its outcome.
            _ => {
                self.unblock_lanes(context.node);
                return published;
            }
        }
        self.account_for_time(began, context.node, admission);
        // Writes advance the log's time, which must not keep a script from ever running.
        match self.queue.front() {
            Some(Job { met_due_key_at: Some(_), runs: 2.., .. }) => context.node.defer_writes(),
            _ => self.unblock_lanes(context.node),
        }
        published
    }

    /// Scripts have run since `began`, and their entries are proposed. Without a pause, a series of slow
    /// ones would leave other clients one turn between two of them, and a request needs several.
    #[inline]
    pub(crate) fn account_for_time(
        &mut self,
        began: Instant,
        node: &mut Node,
        admission: &mut Admission,
    ) {
        let ended = host::now();
        if ended - began >= PULSE_EVERY.max(self.tick) {
            admission.excuse_delay();
            self.long_run_ended = Some(ended);
            // The waiting writes must not get expiry times that have passed meanwhile.
            node.advance_time(host::since_boot().as_millis() as u64);
        }
        let excess = (ended - began).checked_sub(self.tick);
        self.paused_until = excess.map(|excess| ended + excess.min(self.heartbeat));
    }

    fn take_arrived(&mut self, node: &mut Node) {
        self.queue.extend(node.take_scripts().map(|request| Job {
            request,
            round: 0,
            runs: 0,
            met_due_key_at: None,
            answers: NodeAnswers::default(),
        }));
    }

    /// Runs scripts, and the requests that wait between them, for as long as the turn allows.
    fn run_with_lanes(
        &mut self,
        term: Term,
        context: &mut RunnerContext<'_>,
        published: &mut Messages,
    ) {
        loop {
            let has_time = self.run_batch(term, context, published);
            if !has_time || !self.queue.is_empty() {
                return;
            }
            self.unblock_lanes(context.node);
            context.node.release_queue(|node, builder| {
                self.try_builder(builder, node, context.pulse);
                host::now() < context.until
            });
            if !context.node.queue().has_scripts() {
                return;
            }
            self.take_arrived(context.node);
        }
    }

    /// Lets the requests go on that wait for scripts. The node releases them.
    fn unblock_lanes(&mut self, node: &mut Node) {
        if matches!(self.site, ScriptSite::Leader(_)) {
            let followed = self.reads.keys().filter(|source| node.queue().has_lane(**source));
            for source in followed.copied().collect::<Vec<_>>() {
                self.log_reads_of(source, node);
            }
        }
        node.resume_writes();
    }

    /// Gives an entry to each script of this source that has written nothing.
    fn log_reads_of(&mut self, source: RequestSource, node: &mut Node) {
        for read in self.reads.remove(&source).unwrap_or_default() {
            let Some(mut script) = self.remove_in_flight(read) else { continue };
            let (ticket, request) = (self.next_ticket(), &mut script.job.request);
            let reply = logged_reply(request, &mut script.end, node);
            node.propose_for_script(
                (ticket, request),
                empty_command(node),
                Default::default(),
                reply,
            );
            node.place_script(request);
            self.add_in_flight(ticket, InFlight { awaits: Awaited::Entry(None), ..script });
        }
    }

    /// If leadership has changed, a read may wait for entries that are gone. Its script starts over.
    fn follow(&mut self, node: &mut Node) {
        let site = node.script_site();
        if std::mem::replace(&mut self.site, site) == site {
            return;
        }
        self.variables.void();
        // A leader that begins a transfer still answers its reads.
        let led = node.raft().is_leader().then(|| node.raft().term());
        let is_void =
            |it: &InFlight| matches!(it.awaits, Awaited::Read { term, .. } if led != Some(term));
        let reads = self.in_flight.iter().filter(|(_, it)| is_void(it));
        let reads: Vec<Ticket> = reads.map(|(ticket, _)| *ticket).collect();
        for ticket in reads {
            let script = self.remove_in_flight(ticket).expect("it was just seen");
            self.run_again(script.job, node);
        }
    }

    fn has_capacity(&self, node: &Node) -> bool {
        self.in_flight_bytes < SCRIPTS_IN_FLIGHT_BYTES_MIN
            || self.in_flight_bytes < SCRIPTS_IN_FLIGHT_BYTES_MAX.min(node.free_memory_bytes() / 4)
    }

    /// The place in the queue of the script to run next.
    fn next(&self, is_backlogged: &dyn Fn(NodeId) -> bool) -> Option<usize> {
        let at =
            self.queue.iter().position(|job| !job.request.peer().is_some_and(is_backlogged))?;
        let is_pipelined = Call::is_pipelined(&self.queue[at].request.call);
        (!is_pipelined || !self.is_behind_barrier()).then_some(at)
    }

    fn is_behind_barrier(&self) -> bool {
        self.in_flight.contains_key(&self.barrier)
    }

    /// Returns whether the turn has time left.
    fn run_batch(
        &mut self,
        term: Term,
        context: &mut RunnerContext<'_>,
        published: &mut Messages,
    ) -> bool {
        while self.has_capacity(context.node)
            && self.question.is_none()
            && !self.queue.is_empty()
            && context.node.admit_script()
            && self.follow_log(context.node)
            && let Some(job) = self.next(context.is_backlogged).and_then(|at| self.queue.remove(at))
        {
            let wall_ms = context.node.wall_ms();
            context.node.set_time(job.met_due_key_at.map_or(wall_ms, |ms| ms.min(wall_ms)));
            published.extend(self.run_at_leader(job, term, context));
            context.node.set_time(wall_ms);
            if host::now() >= context.until {
                return false;
            }
        }
        true
    }

    /// Whether an entry that is not executed yet may use a key that the script declares.
    fn declares_unexecuted_key(&self, call: &Call<'_>) -> bool {
        let unexecuted = &self.unapplied.unexecuted;
        !unexecuted.is_empty()
            && matches!(&call.body, Body::Script(eval)
                if eval.keys.iter().any(|key| unexecuted.may_use(key)))
    }

    fn run_at_leader(&mut self, job: Job, term: Term, context: &mut RunnerContext<'_>) -> Messages {
        let bytes = job.request.call.clone();
        let call = match Call::decode(&bytes) {
            Ok(call) => call,
            Err(malformed) => {
                let answer =
                    failed(FailureCode::Malformed, format!("{malformed}; nothing was done"));
                context.node.answer_script(job.request, answer);
                return Vec::new();
            }
        };
        if self.declares_unexecuted_key(&call) {
            self.replay_entries(context.node, context.pulse);
            self.queue.push_front(job);
            return Vec::new();
        }
        let monitored = context.monitors.mark();
        let Some((mut job, mut attempt)) = self.begin(job, &call, context) else {
            return Vec::new();
        };
        self.question = attempt.question.take();
        let (node, needs_entry) = (&mut *context.node, attempt.needs_entry(&call));
        let Effects { seen, has_searched, needs_replay, .. } = &attempt.effects;
        if self.question.is_some() {
            job.runs -= 1;
        } else if *needs_replay {
            self.replay_entries(node, context.pulse);
        } else if attempt.effects.lacks_space && node.await_removals_of(job.request.source()) {
            job.runs -= 1;
        } else if let Some(due) = due_keys(&attempt, job.runs, node) {
            job.met_due_key_at = Some(node.now_ms());
            if node.remove_due(due).is_err() {
                refuse(node, job, "the leader cannot remove the script's expired keys now");
                reset_libraries_of(&call, context.scripts);
                return Vec::new();
            }
            self.note_removals(seen, node);
            if *has_searched || job.runs > NAMED_REMOVAL_RUNS {
                self.unapplied.invalidate();
            }
        } else if must_see_applied_log(&attempt, needs_entry) {
            job.met_due_key_at = None;
            self.unapplied.invalidate();
        } else {
            return self.conclude(job, &call, attempt, term, node);
        }
        reset_libraries_of(&call, context.scripts);
        context.monitors.take_back(monitored);
        self.queue.push_front(job);
        Vec::new()
    }

    /// The attempt counts. Returns the messages of a script that has ended with it.
    fn conclude(
        &mut self,
        job: Job,
        call: &Call<'_>,
        attempt: Attempt,
        term: Term,
        node: &mut Node,
    ) -> Messages {
        if !(attempt.effects.has_read() || attempt.needs_entry(call) || call.is_pipelined) {
            return finish(node, job, attempt.end, None);
        }
        self.submit(job, call, attempt, term, node);
        Vec::new()
    }

    /// Proposes the effects of a script, or asks for the proof that its reply counts.
    fn submit(
        &mut self,
        mut job: Job,
        call: &Call<'_>,
        mut attempt: Attempt,
        term: Term,
        node: &mut Node,
    ) {
        let (source, needs_entry) = (job.request.source(), attempt.needs_entry(call));
        if needs_entry && self.reads.contains_key(&source) {
            self.log_reads_of(source, node);
            self.follow_log(node);
        }
        let (ticket, bytes, last) = (self.next_ticket(), attempt.bytes(), node.raft().log().last());
        let is_in_doubt = call.request.is_some()
            || (needs_entry && !attempt.effects.is_certain)
            || (!needs_entry && !attempt.end.published.is_empty())
            || (self.is_behind_barrier() && attempt.effects.seen.iter().any(is_unapplied));
        if is_in_doubt {
            self.barrier = ticket;
        }
        let calls_function = attempt.effects.has_read_functions;
        if calls_function && (needs_entry || attempt.effects.seen.iter().any(is_unapplied)) {
            self.variables.note_entry(last.index + Index::from(needs_entry));
        }
        let awaits = if needs_entry {
            let id = call.request.map(|_| attempt_id(node, ticket));
            let command = attempt.command(call, id.unwrap_or_default(), is_unapplied, node);
            (attempt.effects.steps, attempt.effects.seen) = Default::default();
            let reply = if id.is_none() {
                logged_reply(&job.request, &mut attempt.end, node)
            } else {
                None
            };
            let Effects { growth, is_predictable, ref mut written, .. } = attempt.effects;
            node.propose_for_script((ticket, &job.request), command, growth, reply);
            if node.raft().log().last() != last {
                if let Some(recorded) = attempt.effects.recorded {
                    node.add_recording(last.index + 1, recorded);
                }
                match is_predictable {
                    true => self.unapplied.add_written(last.index + 1, std::mem::take(written)),
                    false => self.unapplied.invalidate(),
                }
            }
            if !is_in_doubt {
                node.place_script(&mut job.request);
            }
            Awaited::Entry(id)
        } else {
            let (read, versions) = read_of_unapplied(&attempt.effects.seen);
            let after = match calls_function {
                _ if !versions.is_empty() || call.is_pipelined => last.index,
                true => self.variables.awaited_entry(last.index),
                false => 0,
            };
            node.read_for_script(ticket, read, after);
            if !is_in_doubt && !node.machine().has_one_writer() {
                self.reads.entry(source).or_default().push(ticket);
            }
            Awaited::Read { term, versions }
        };
        // A follower answers the reads before a script when it applies the script's entry.
        let may_follow_reads = call.is_pipelined && source.0.is_some();
        let (end, form) = (attempt.end, ReplyForm::of(call));
        self.add_in_flight(ticket, InFlight { job, end, form, bytes, awaits });
        if may_follow_reads {
            self.log_reads_of(source, node);
        }
    }

    fn next_ticket(&mut self) -> Ticket {
        self.last_ticket += 1;
        self.last_ticket
    }

    fn add_in_flight(&mut self, ticket: Ticket, script: InFlight) {
        self.in_flight_bytes += script.bytes;
        self.in_flight.insert(ticket, Box::new(script));
    }

    fn remove_in_flight(&mut self, ticket: Ticket) -> Option<InFlight> {
        let script = self.in_flight.remove(&ticket)?;
        if let Entry::Occupied(mut reads) = self.reads.entry(script.job.request.source()) {
            reads.get_mut().retain(|read| *read != ticket);
            if reads.get().is_empty() {
                reads.remove();
            }
        }
        self.in_flight_bytes -= script.bytes;
        Some(*script)
    }

    /// The last run of the script has had no effect. It keeps its place among those that wait.
    fn run_again(&mut self, job: Job, node: &mut Node) {
        if job.request.is_placed() {
            return refuse(node, job, "the script would have to run again, after later commands");
        }
        self.requeue(job);
    }

    /// The node has answered a request of the runner. Returns the messages of a script that has ended.
    pub fn answer(&mut self, ticket: Ticket, answer: Answer, node: &mut Node) -> Messages {
        self.forget_applied(node);
        let Some(InFlight { job, end, form, awaits, .. }) = self.remove_in_flight(ticket) else {
            return Vec::new();
        };
        let end = match (awaits, &answer) {
            // Running it again would meet the same restore.
            (Awaited::Read { .. }, Answer::Failed(failure))
                if failure.cause() == Some(Cause::Loading) =>
            {
                node.answer_script(job.request, answer);
                return Vec::new();
            }
            (Awaited::Read { term, versions }, answer) => {
                let is_same = matches!(answer,
                    Answer::Found { found: Found::Versions(found), .. } if *found == versions);
                let still_leads = node.raft().is_leader() && node.raft().term() == term;
                (is_same && still_leads).then_some(end)
            }
            (_, Answer::Written { outcome: Outcome::Transaction(None), .. }) => None,
            (Awaited::Entry(None), Answer::Written { outcome: Outcome::Transaction(_), .. }) => {
                Some(end)
            }
            (Awaited::Entry(id), Answer::Written { outcome, .. }) => {
                let remembered = id.zip(remembered_attempt(outcome));
                let is_own = remembered.is_some_and(|(id, (first, _))| id == *first);
                if !is_own {
                    self.variables.note_lost_entry(&job.request.call);
                }
                Some(match remembered {
                    _ if is_own => end,
                    Some((_, (_, reply))) => ScriptEnd::of_earlier_attempt(reply, form),
                    None => in_resp(&answer, form),
                })
            }
            (Awaited::Entry(_), _) => {
                self.variables.note_lost_entry(&job.request.call);
                if !node.has_repeated_script(ticket) {
                    node.answer_script(job.request, answer);
                }
                return Vec::new();
            }
        };
        let Some(end) = end else {
            // The scripts behind it may have built on it, and further ones must not build on those.
            self.unapplied.invalidate();
            self.variables.void();
            self.run_again(job, node);
            return Vec::new();
        };
        let entry = if let Answer::Written { index, .. } = answer { Some(index) } else { None };
        finish(node, job, end, entry)
    }

    /// Runs the script of a job. `None`: it has not run, and is answered.
    fn begin(
        &mut self,
        mut job: Job,
        call: &Call<'_>,
        context: &mut RunnerContext<'_>,
    ) -> Option<(Job, Attempt)> {
        let node = &mut *context.node;
        if node.is_abandoned(&job.request) {
            refuse(node, job, "the connection to the node that forwarded the script was lost");
            return None;
        }
        if job.runs >= SCRIPT_RUNS_MAX {
            refuse(node, job, "the keys of the script are being changed by others all the time");
            return None;
        }
        job.runs += 1;
        let time = self.time_max(node);
        let Some(attempt) = self.attempt(call, None, &job.answers, time, context) else {
            let answer = written(context.node, UNKNOWN_SCRIPT);
            context.node.answer_script(job.request, answer);
            return None;
        };
        Some((job, attempt))
    }

    /// See [`Attempt::run`].
    #[inline]
    fn attempt(
        &mut self,
        call: &Call<'_>,
        script: Option<&Rc<Script>>,
        answers: &NodeAnswers,
        time: Duration,
        context: &mut RunnerContext<'_>,
    ) -> Option<Attempt> {
        self.variables.reset_if_void(context.scripts);
        let node = &mut *context.node;
        let site = Site {
            seed: self.next_ticket().rotate_left(32) ^ node.now_ms(),
            node,
            unapplied: &self.unapplied,
            scripts: context.scripts,
            script,
            pubsub: context.pubsub,
            logs_messages: context.logs_messages,
            monitors: context.monitors,
            disabled_commands: context.disabled_commands,
            databases: context.databases,
            answers,
            scratch: &mut self.scratch,
            time,
            pulse: context.pulse,
        };
        let attempt = Attempt::run(call, site);
        if let Some(attempt) = attempt.as_ref().filter(|_| node.is_eviction_on()) {
            attempt.effects.seen.iter().for_each(|seen| node.touch(seen.db, &seen.key));
        }
        attempt
    }
}

fn is_unapplied(seen: &Seen) -> bool {
    seen.is_unapplied
}

fn unapplied(seen: &[Seen]) -> impl Iterator<Item = &Seen> {
    seen.iter().filter(|seen| is_unapplied(seen))
}

/// The read that must find these versions of the keys that a script has taken from unapplied entries.
fn read_of_unapplied(seen: &[Seen]) -> (Request, Vec<Index>) {
    let (keys, versions) = unapplied(seen).map(|seen| (seen.key.share(), seen.version)).unzip();
    let scope = Scope { db: unapplied(seen).next().map_or(0, |seen| seen.db), ..Scope::default() };
    (Request::Read(scope.read_here(ReadOp::Versions(keys))), versions)
}

/// The due keys that the attempt has met. A script may find further keys in each run, so after a few
/// runs all due keys are removed.
fn due_keys(attempt: &Attempt, runs: u32, node: &Node) -> Option<DueKeys> {
    let mut due = DueKeys::default();
    let seen = attempt.effects.seen.iter();
    seen.filter(|seen| seen.is_due).for_each(|seen| due.add(UsedKey::Named(&seen.key)));
    if (attempt.effects.has_searched && node.has_due_keys())
        || (runs > NAMED_REMOVAL_RUNS && !due.is_empty())
    {
        due.add(UsedKey::Any);
    }
    Some(due).filter(|due| !due.is_empty() && !node.machine().is_expiry_suspended())
}

/// Whether one entry, or one read, cannot check all that the attempt has taken from unapplied entries.
/// Once the log is applied, it needs to check nothing.
fn must_see_applied_log(attempt: &Attempt, needs_entry: bool) -> bool {
    let watched = || unapplied(&attempt.effects.seen);
    let first_db = watched().next().map(|seen| seen.db);
    let (count, steps) = (watched().count(), attempt.effects.steps.steps().count());
    attempt.effects.needs_applied_log
        || count > WATCHED_KEYS_MAX.min(STEPS_MAX.saturating_sub(steps))
        || (!needs_entry && watched().any(|seen| Some(seen.db) != first_db))
}

/// What the next entry carries to the node that has forwarded the script.
fn logged_reply(request: &ScriptRequest, end: &mut ScriptEnd, node: &mut Node) -> Option<Outcome> {
    if !end.published.is_empty() {
        node.withhold_next_entry();
    }
    request.is_traced().then(|| {
        end.is_reply_logged = end.reply.len() > FORWARDED_OUTCOME_BYTES_MAX;
        let reply =
            if end.is_reply_logged { std::mem::take(&mut end.reply) } else { end.reply.clone() };
        to_outcome(reply, &end.notes)
    })
}

/// Answers a script that has taken effect, possibly in this `entry`. Returns its messages.
fn finish(node: &mut Node, job: Job, end: ScriptEnd, entry: Option<Index>) -> Messages {
    let origin = job.request.peer();
    let outcome = if end.is_reply_logged { LEFT_OUT } else { to_outcome(end.reply, &end.notes) };
    let mut answer = written(node, outcome);
    if let (Answer::Written { index, .. }, Some(entry), true) =
        (&mut answer, entry, end.notes.has_entry)
    {
        *index = entry;
    }
    node.answer_script(job.request, answer);
    end.published.into_iter().map(|message| (origin, message)).collect()
}

fn refuse(node: &mut Node, job: Job, why: &str) {
    let message = format!("{why}; nothing was done, try again");
    node.answer_script(job.request, failed(FailureCode::Overloaded, message));
}

fn written(node: &Node, outcome: Outcome) -> Answer {
    Answer::Written { outcome, index: node.machine().applied(), leader: number(node.raft().id()) }
}

fn failed(code: FailureCode, message: String) -> Answer {
    Answer::Failed(Failure { code, message, leader: None })
}

/// The state machine has refused the entry, or the session remembers another kind of request.
fn in_resp(answer: &Answer, form: ReplyForm) -> ScriptEnd {
    let version = if let ReplyForm::Resp(version) = form { version } else { Default::default() };
    let mut reply = Vec::new();
    answer_to_resp(answer, Reply { version, ..Reply::default() }, &mut reply);
    ScriptEnd::of_reply(form.of_resp(reply))
}

/// The ticket tells two attempts apart that a coarse clock does not.
fn attempt_id(node: &Node, ticket: Ticket) -> AttemptId {
    let nanos = unix_time().as_nanos() as u64;
    (nanos.wrapping_add(ticket) ^ number(node.raft().id()).rotate_right(16)).to_be_bytes()
}
