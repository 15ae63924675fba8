//! Runs the scripts of all clients of the cluster at the leader, in the order in which they came.
//!
//! A script runs when the result of every entry in the log is known: the entry is applied, or holds the
//! effects of an earlier script ([`Unapplied`]). Until then the node defers new writes. The effects are
//! proposed at once, so no write comes between a script and its entry, and a script runs once.
//!
//! An entry may still do nothing, for instance because its session has expired. So a script watches the
//! keys that it took from unapplied entries, and runs again if they have turned out differently.
//!
//! A script that has met a due key has no effect. It runs again after the removal of that key, at the
//! time of the removal, so that no further key becomes due meanwhile.
//!
//! The scripts of one connection may be pipelined. One that a later one has overtaken fails as not done
//! instead of running again.
//!
//! Each turn runs one batch, which ends early after a long script, and then the deferred writes follow.

mod older_leader;

use super::attempt::{Attempt, AttemptId, ReplyForm, ScriptEnd, Site};
use crate::config::{Config, Tuning};
use crate::host;
use crate::kv::{
    Answer, Failure, FailureCode, Found, Key, Outcome, ReadOp, Request, STEPS_MAX, Store, UsedKey,
    WATCHED_KEYS_MAX,
};
use crate::node::{DueKeys, Node, ScriptRequest, ScriptSite, Ticket};
use crate::protocol::binary::scripts::{Call, UNKNOWN_SCRIPT, to_outcome};
use crate::protocol::redis::{Published, Reply, Scope, answer_to_resp};
use crate::raft::{Index, NodeId, Term, number};
use crate::script::{Effects, PULSE_EVERY, Pulse, Scripts, Seen, Unapplied};
use crate::server::handlers::redis::admin::Monitors;
use crate::server::handlers::redis::subscriptions::PubSub;
use crate::util::stamp::{unix_ms, unix_time};
use older_leader::CatchUp;
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

/// Replies, messages and values of the scripts that wait for their entries. Beyond it, no script begins.
const SCRIPTS_IN_FLIGHT_BYTES_MAX: usize = 8 * 1024 * 1024;
/// After a script that has written more keys, the next one waits until its entry is applied. Forgetting
/// them would take a long turn.
const UNAPPLIED_KEYS_MAX: usize = 4096;
/// Runs of one script before it fails as not done.
const SCRIPT_RUNS_MAX: u32 = 16;
/// The runner's tickets are above those of clients.
const FIRST_TICKET: Ticket = 1 << 63;

/// What scripts have published, each message with the member that has forwarded its script.
type Messages = Vec<(Option<NodeId>, Published)>;

/// What scripts use of the rest of the server.
pub struct RunnerContext<'a> {
    pub node: &'a mut Node,
    pub scripts: &'a mut Scripts,
    pub pubsub: &'a PubSub,
    pub monitors: &'a mut Monitors,
    /// Whether so many answers wait for a peer that its scripts have to wait.
    pub is_backlogged: &'a dyn Fn(NodeId) -> bool,
    pub pulse: Pulse<'a>,
}

#[derive(Debug)]
struct Job {
    request: ScriptRequest,
    arrived: Instant,
    /// [`ScriptRunner::excused`] at that time.
    excused_before: Duration,
    runs: u32,
    /// What [`ScriptRunner::pipelined`] had for its source before its last run.
    follows: Option<Ticket>,
    /// When its last run has met a due key, in milliseconds of Unix time.
    met_due_key_at: Option<u64>,
    /// Under an older leader: the keys that its last run has used.
    keys: Vec<Key>,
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
    /// Boxed, because the allocator is slow for nodes of more than a kilobyte.
    in_flight: BTreeMap<Ticket, Box<InFlight>>,
    in_flight_bytes: usize,
    last_ticket: Ticket,
    unapplied: Unapplied,
    scratch: Store,
    /// The newest pipelined script of each [`ScriptRequest::source`], while older ones are in flight.
    pipelined: BTreeMap<(Option<NodeId>, u64), Ticket>,
    /// Pipelined scripts wait for this one. It is the newest whose entry may do nothing, or whose
    /// messages they could overtake.
    barrier: Ticket,
    /// The newest forwarded script that writes nothing. Its reply is not in the log, so it must leave
    /// before a later script of its connection can take effect.
    traced_read: Ticket,
    /// Where scripts ran in the last turn.
    site: ScriptSite,
    catch_up: Option<CatchUp>,
    /// No batch begins before this time.
    paused_until: Option<Instant>,
    tick: Duration,
    heartbeat: Duration,
    /// Half of the time after which a follower gives up. So its client hears "not done", and not
    /// "outcome unknown".
    wait_max: Duration,
    /// All time that long scripts, large entries and pauses of the process have taken. It does not count
    /// as waiting.
    excused: Duration,
    /// When the last turn with scripts has ended.
    ran_until: Instant,
    time_max: Duration,
}

impl ScriptRunner {
    pub fn new(config: &Config) -> Self {
        ScriptRunner {
            queue: VecDeque::new(),
            in_flight: BTreeMap::new(),
            in_flight_bytes: 0,
            last_ticket: FIRST_TICKET,
            unapplied: Unapplied::default(),
            scratch: Store::scratch(),
            pipelined: BTreeMap::new(),
            barrier: FIRST_TICKET,
            traced_read: FIRST_TICKET,
            site: ScriptSite::Elsewhere,
            catch_up: None,
            paused_until: None,
            tick: config.tick(),
            heartbeat: config.heartbeat,
            wait_max: config.request_timeout / 2,
            excused: Duration::ZERO,
            ran_until: host::now(),
            time_max: Tuning::default().script_timeout,
        }
    }

    pub fn limit_time(&mut self, time_max: Duration) {
        self.time_max = time_max;
    }

    /// It rises with each long script.
    pub fn excused(&self) -> Duration {
        self.excused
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
            && !node.has_scripts()
            && !node.defers_writes()
    }

    /// Whether the next turn can go on without further input. A pause ends with a tick.
    pub fn has_work(&self, node: &Node, is_backlogged: &dyn Fn(NodeId) -> bool) -> bool {
        if node.has_scripts() {
            return true;
        }
        if self.queue.is_empty() || self.paused_until.is_some() {
            return self.queue.is_empty()
                && node.has_deferred_writes()
                && !node.is_space_in_doubt();
        }
        match node.script_site() {
            ScriptSite::Leader(_) => {
                let may_run = || self.has_capacity() && self.next(is_backlogged).is_some();
                self.knows_log(node) && (node.has_deferred_writes() || may_run())
            }
            ScriptSite::UnderOlderLeader => self.has_work_under_older_leader(node),
            ScriptSite::Elsewhere => true,
        }
    }

    /// Once per turn, before the flush. Returns the messages of scripts that have ended.
    pub fn run(&mut self, context: &mut RunnerContext<'_>) -> Messages {
        let (began, mut published) = (host::now(), Vec::new());
        let waited = began - std::mem::replace(&mut self.ran_until, began);
        // A node that runs has a turn in every tick.
        let was_paused = waited > self.wait_max / 4;
        if (was_paused || context.node.machine().is_applying()) && !self.queue.is_empty() {
            self.excused += waited;
        }
        let excused_before = self.excused;
        let new = |request| Job {
            request,
            arrived: began,
            excused_before,
            runs: 0,
            follows: None,
            met_due_key_at: None,
            keys: Vec::new(),
        };
        self.queue.extend(context.node.take_scripts().map(new));
        self.follow(context.node);
        self.expire(context.node, began);
        self.paused_until = self.paused_until.filter(|until| began < *until);
        let until = began + self.tick / 2;
        match self.site {
            ScriptSite::Elsewhere => {
                context.node.release_writes();
                context.node.reroute_scripts(self.queue.drain(..).map(|job| job.request).collect());
                return published;
            }
            _ if self.queue.is_empty() || self.paused_until.is_some() => {
                context.node.release_writes();
                return published;
            }
            ScriptSite::Leader(_) if !self.knows_log(context.node) => {
                context.node.defer_writes();
                return published;
            }
            ScriptSite::Leader(term) => self.run_batch(term, until, context, &mut published),
            ScriptSite::UnderOlderLeader => {
                self.run_under_older_leader(until, context, &mut published)
            }
        }
        // Without a pause, a series of slow scripts would leave other clients one turn between two of
        // them, and a request needs several.
        let ended = host::now();
        self.ran_until = ended;
        if ended - began >= PULSE_EVERY.max(self.tick) {
            self.excused += ended - began;
            // The deferred writes must not get expiry times that have passed meanwhile.
            context.node.set_time(unix_ms());
        }
        let excess = (ended - began).checked_sub(self.tick);
        self.paused_until = excess.map(|excess| ended + excess.min(self.heartbeat));
        // Writes advance the log's time, which must not keep a script from ever running.
        match self.queue.front() {
            Some(Job { met_due_key_at: Some(_), runs: 2.., .. }) => context.node.defer_writes(),
            _ => context.node.release_writes(),
        }
        published
    }

    /// If leadership has changed, a read may wait for entries that are gone. Its script starts over.
    fn follow(&mut self, node: &mut Node) {
        let site = node.script_site();
        if std::mem::replace(&mut self.site, site) == site {
            return;
        }
        self.catch_up = None;
        // A leader that begins a transfer still answers its reads.
        let led = node.raft().is_leader().then(|| node.raft().term());
        let is_void =
            |it: &InFlight| matches!(it.awaits, Awaited::Read { term, .. } if led != Some(term));
        let reads = self.in_flight.iter().filter(|(_, it)| is_void(it));
        let reads: Vec<Ticket> = reads.map(|(ticket, _)| *ticket).collect();
        // The newest comes first, so that it no longer keeps those before it from running again.
        for ticket in reads.into_iter().rev() {
            let script = self.land(ticket).expect("it was just seen");
            self.run_again(ticket, script.job, node);
        }
    }

    fn expire(&mut self, node: &mut Node, now: Instant) {
        let (wait_max, excused) = (self.wait_max, self.excused);
        let is_late = |job: &Job| job.arrived + wait_max + (excused - job.excused_before) <= now;
        while self.queue.front().is_some_and(is_late) {
            let job = self.queue.pop_front().expect("it was just seen");
            refuse(node, job, "the script has waited too long for those before it");
        }
    }

    /// Whether the result of every entry in the log is known.
    fn knows_log(&self, node: &Node) -> bool {
        let last = node.raft().log().last();
        let is_known = self.unapplied.reaches(last);
        (node.machine().applied() == last.index || is_known) && !node.machine().is_applying()
    }

    fn forget_applied(&mut self, node: &mut Node) {
        self.unapplied.look(node.raft().term(), node.machine().applied());
        self.unapplied.discarded.drain(..).for_each(|it| node.discard_collection(it));
    }

    fn has_capacity(&self) -> bool {
        self.in_flight_bytes < SCRIPTS_IN_FLIGHT_BYTES_MAX
    }

    /// The place in the queue of the script to run next.
    fn next(&self, is_backlogged: &dyn Fn(NodeId) -> bool) -> Option<usize> {
        let at =
            self.queue.iter().position(|job| !job.request.peer().is_some_and(is_backlogged))?;
        let is_pipelined = Call::is_pipelined(&self.queue[at].request.call);
        (!is_pipelined || !self.in_flight.contains_key(&self.barrier)).then_some(at)
    }

    fn run_batch(
        &mut self,
        term: Term,
        until: Instant,
        context: &mut RunnerContext<'_>,
        published: &mut Messages,
    ) {
        self.forget_applied(context.node);
        let oldest = self.in_flight.first_key_value().map_or(Ticket::MAX, |(ticket, _)| *ticket);
        self.pipelined.retain(|_, newest| *newest > oldest);
        self.unapplied.revision_offset = context.node.machine().revision_of(0);
        while self.has_capacity()
            && self.knows_log(context.node)
            && let Some(job) = self.next(context.is_backlogged).and_then(|at| self.queue.remove(at))
        {
            let wall_ms = context.node.wall_ms();
            context.node.set_time(job.met_due_key_at.unwrap_or(wall_ms));
            published.extend(self.run_at_leader(job, term, context));
            context.node.set_time(wall_ms);
            if host::now() >= until {
                break;
            }
        }
    }

    fn run_at_leader(&mut self, job: Job, term: Term, context: &mut RunnerContext<'_>) -> Messages {
        let bytes = job.request.call.clone();
        let Some((mut job, call, mut attempt)) = self.begin(job, &bytes, context) else {
            return Vec::new();
        };
        let (node, needs_entry) = (&mut *context.node, attempt.needs_entry(&call));
        let due = due_keys(&attempt, job.runs, node);
        if due.is_some() || must_see_applied_log(&attempt, needs_entry) {
            job.met_due_key_at = due.is_some().then(|| node.now_ms());
            if due.is_some_and(|due| node.remove_due(due).is_err()) {
                refuse(node, job, "the leader cannot remove the script's expired keys now");
                return Vec::new();
            }
            self.unapplied.distrust();
            self.requeue(job);
            return Vec::new();
        }
        if needs_entry && call.is_pipelined && self.in_flight.contains_key(&self.traced_read) {
            self.barrier = self.traced_read;
            self.requeue(job);
            return Vec::new();
        }
        let Effects { seen, has_searched, has_read_functions, .. } = &attempt.effects;
        let has_read = !seen.is_empty() || *has_searched || *has_read_functions;
        if !has_read && !needs_entry && !call.is_pipelined {
            return finish(node, job, attempt.end);
        }
        let (ticket, size, last) = (self.next_ticket(), attempt.bytes(), node.raft().log().last());
        if call.is_pipelined {
            job.follows = self.pipelined.insert(job.request.source(), ticket);
        }
        if call.request.is_some() || (!needs_entry && !attempt.end.published.is_empty()) {
            self.barrier = ticket;
        }
        let awaits = if needs_entry {
            let id = call.request.map(|_| attempt_id(node, ticket));
            let command = attempt.command(&call, id.unwrap_or_default(), is_unapplied, node);
            let reply = (job.request.is_traced() && id.is_none())
                .then(|| to_outcome(attempt.end.reply.clone(), &attempt.end.denials));
            let growth_bytes = attempt.effects.growth_bytes;
            node.propose_for_script((ticket, &job.request), command, growth_bytes, reply);
            let is_small = attempt.effects.written.len() <= UNAPPLIED_KEYS_MAX;
            if node.raft().log().last() != last && attempt.effects.is_predictable && is_small {
                let written = std::mem::take(&mut attempt.effects.written);
                self.unapplied.add_written(last.index + 1, written);
            }
            Awaited::Entry(id)
        } else {
            let watched = || attempt.effects.seen.iter().filter(|seen| seen.is_unapplied);
            let db = watched().next().map(|seen| seen.db);
            let after = if db.is_some() || call.is_pipelined { last.index } else { 0 };
            let (keys, versions) = watched().map(|seen| (seen.key.share(), seen.version)).unzip();
            let scope = Scope { db: db.unwrap_or(0), ..Scope::default() };
            let read = Request::Read(scope.read_here(ReadOp::Versions(keys)));
            node.read_for_script(ticket, read, after);
            if job.request.is_traced() {
                self.traced_read = ticket;
            }
            Awaited::Read { term, versions }
        };
        let (end, form) = (attempt.end, ReplyForm::of(&call));
        self.launch(ticket, InFlight { job, end, form, bytes: size, awaits });
        Vec::new()
    }

    fn next_ticket(&mut self) -> Ticket {
        self.last_ticket += 1;
        self.last_ticket
    }

    fn launch(&mut self, ticket: Ticket, script: InFlight) {
        self.in_flight_bytes += script.bytes;
        self.in_flight.insert(ticket, Box::new(script));
    }

    fn land(&mut self, ticket: Ticket) -> Option<InFlight> {
        let script = self.in_flight.remove(&ticket)?;
        self.in_flight_bytes -= script.bytes;
        Some(*script)
    }

    /// The script keeps its place among those that wait.
    fn requeue(&mut self, job: Job) {
        let at = self.queue.partition_point(|other| other.arrived < job.arrived);
        self.queue.insert(at, job);
    }

    /// The run with this ticket has had no effect.
    fn run_again(&mut self, ticket: Ticket, job: Job, node: &mut Node) {
        if self.pipelined.get(&job.request.source()).is_some_and(|newest| *newest > ticket) {
            return refuse(node, job, "the script would have to run again, after a later one");
        }
        if let Some(newest) =
            self.pipelined.get_mut(&job.request.source()).filter(|it| **it == ticket)
        {
            *newest = job.follows.unwrap_or(FIRST_TICKET);
        }
        self.requeue(job);
    }

    /// The node has answered a request of the runner. Returns the messages of a script that has ended.
    pub fn answer(&mut self, ticket: Ticket, answer: Answer, node: &mut Node) -> Messages {
        self.forget_applied(node);
        let Some(InFlight { job, end, form, awaits, .. }) = self.land(ticket) else {
            self.caught_up(ticket, answer, node);
            return Vec::new();
        };
        let end = match (awaits, &answer) {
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
                let remembered = id.and_then(|id| end.in_session(id, outcome, form));
                Some(remembered.unwrap_or_else(|| in_resp(&answer, form)))
            }
            (Awaited::Entry(_), _) => {
                if !node.has_repeated_script(ticket) {
                    node.answer_script(job.request, answer);
                }
                return Vec::new();
            }
        };
        let Some(end) = end else {
            // The scripts behind it may have built on it, and further ones must not build on those.
            self.unapplied.distrust();
            self.run_again(ticket, job, node);
            return Vec::new();
        };
        finish(node, job, end)
    }

    /// Runs the script of a job, whose call has these bytes. `None`: it has not run, and is answered.
    fn begin<'a>(
        &mut self,
        mut job: Job,
        bytes: &'a [u8],
        context: &mut RunnerContext<'_>,
    ) -> Option<(Job, Call<'a>, Attempt)> {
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
        let seed = self.next_ticket().rotate_left(32) ^ node.now_ms();
        let unapplied = matches!(self.site, ScriptSite::Leader(_)).then_some(&self.unapplied);
        let (scripts, pubsub, scratch) = (&mut *context.scripts, context.pubsub, &mut self.scratch);
        let (time, pulse, monitors) = (self.time_max, context.pulse, &mut *context.monitors);
        let site = Site { node, unapplied, scripts, pubsub, monitors, scratch, seed, time, pulse };
        let answer = match Call::decode(bytes) {
            Ok(call) => match Attempt::run(&call, site) {
                Some(attempt) => {
                    if node.is_eviction_on() {
                        attempt.effects.seen.iter().for_each(|seen| node.touch(seen.db, &seen.key));
                    }
                    return Some((job, call, attempt));
                }
                None => written(node, UNKNOWN_SCRIPT),
            },
            Err(malformed) => {
                failed(FailureCode::Malformed, format!("{malformed}; nothing was done"))
            }
        };
        node.answer_script(job.request, answer);
        None
    }
}

fn is_unapplied(seen: &Seen) -> bool {
    seen.is_unapplied
}

/// The due keys that the attempt has met. A script may find further keys in each run, so after a few
/// runs all due keys are removed.
fn due_keys(attempt: &Attempt, runs: u32, node: &Node) -> Option<DueKeys> {
    let mut due = DueKeys::default();
    let seen = attempt.effects.seen.iter();
    seen.filter(|seen| seen.is_due).for_each(|seen| due.add(UsedKey::Named(&seen.key)));
    if (attempt.effects.has_searched && node.has_due_keys()) || (runs > 3 && !due.is_empty()) {
        due.add(UsedKey::Any);
    }
    Some(due).filter(|due| !due.is_empty() && !node.machine().is_expiry_suspended())
}

/// Whether one entry, or one read, cannot check all that the attempt has taken from unapplied entries.
/// Once the log is applied, it needs to check nothing.
fn must_see_applied_log(attempt: &Attempt, needs_entry: bool) -> bool {
    let watched = || attempt.effects.seen.iter().filter(|seen| seen.is_unapplied);
    let first_db = watched().next().map(|seen| seen.db);
    let (count, steps) = (watched().count(), attempt.effects.steps.steps().count());
    attempt.effects.needs_applied_log
        || count > WATCHED_KEYS_MAX.min(STEPS_MAX.saturating_sub(steps))
        || (!needs_entry && watched().any(|seen| Some(seen.db) != first_db))
}

/// Answers a script that has taken effect. Returns its messages.
fn finish(node: &mut Node, job: Job, end: ScriptEnd) -> Messages {
    let origin = job.request.peer();
    node.answer_script(job.request, written(node, to_outcome(end.reply, &end.denials)));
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
