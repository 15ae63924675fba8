//! Runs the scripts of all clients of the cluster at the leader, in the order in which they came.
//!
//! A script runs when the result of every entry in the log is known: the entry is applied, or holds the
//! effects of an earlier script ([`Unapplied`]). Until then the node defers new writes. The effects are
//! proposed at once, so no write comes between a script and its entry, and a script runs once.
//!
//! An entry may still do nothing, for instance because its session has expired. So a script watches the
//! keys that it took from unapplied entries, and runs again if they have turned out differently.
//!
//! Each turn runs one batch of bounded length, and then the deferred writes follow.

mod older_leader;

use super::attempt::{Attempt, AttemptId, ScriptEnd};
use crate::config::Config;
use crate::kv::{Answer, Failure, FailureCode, Found, Outcome, ReadOp, Request, WATCHED_KEYS_MAX};
use crate::node::{Node, ScriptRequest, ScriptSite, Ticket};
use crate::protocol::binary::scripts::{Call, UNKNOWN_SCRIPT, to_outcome};
use crate::protocol::redis::resp::Version;
use crate::protocol::redis::{Published, Reply, answer_to_resp};
use crate::raft::{Index, NodeId, Term, number};
use crate::script::{Scripts, Unapplied};
use crate::server::handlers::redis::subscriptions::PubSub;
use crate::util::stamp::unix_time;
use older_leader::CatchUp;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::{Duration, Instant};

/// Replies, messages and values of the scripts that wait for their entries. Beyond it, no script begins.
const SCRIPTS_IN_FLIGHT_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Runs of one script before it fails as not done.
const SCRIPT_RUNS_MAX: u32 = 16;
/// The runner's tickets are above those of clients.
const FIRST_TICKET: Ticket = 1 << 63;

/// What scripts use of the rest of the server.
pub struct RunnerContext<'a> {
    pub node: &'a mut Node,
    pub scripts: &'a mut Scripts,
    pub pubsub: &'a PubSub,
    /// Whether so many answers wait for a peer that its scripts have to wait.
    pub is_backlogged: &'a dyn Fn(NodeId) -> bool,
}

#[derive(Debug)]
struct Job {
    request: ScriptRequest,
    arrived: Instant,
    runs: u32,
    /// Under an older leader: the keys that its last run has used.
    keys: Vec<Rc<[u8]>>,
}

/// A script has run, and waits for the node's answer.
#[derive(Debug)]
struct InFlight {
    job: Job,
    end: ScriptEnd,
    version: Version,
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
    in_flight: BTreeMap<Ticket, InFlight>,
    in_flight_bytes: usize,
    last_ticket: Ticket,
    unapplied: Unapplied,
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
}

impl ScriptRunner {
    pub fn new(config: &Config) -> Self {
        ScriptRunner {
            queue: VecDeque::new(),
            in_flight: BTreeMap::new(),
            in_flight_bytes: 0,
            last_ticket: FIRST_TICKET,
            unapplied: Unapplied::default(),
            site: ScriptSite::Elsewhere,
            catch_up: None,
            paused_until: None,
            tick: config.tick(),
            heartbeat: config.heartbeat,
            wait_max: config.request_timeout / 2,
        }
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
            return false;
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
    pub fn run(&mut self, context: &mut RunnerContext<'_>) -> Vec<Published> {
        let (began, mut published) = (Instant::now(), Vec::new());
        let new = |request| Job { request, arrived: began, runs: 0, keys: Vec::new() };
        self.queue.extend(context.node.take_scripts().into_iter().map(new));
        self.follow(context.node.script_site());
        self.expire(context.node, began);
        self.paused_until = self.paused_until.filter(|until| began < *until);
        let until = began + self.tick / 2;
        match self.site {
            ScriptSite::Elsewhere => {
                context.node.release_writes();
                self.queue.drain(..).for_each(|job| context.node.reroute_script(job.request));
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
        // A turn counts one tick at most. Without a pause, a series of slow scripts would slow the
        // node's clock, and with it heartbeats and leases.
        let ended = Instant::now();
        let excess = (ended - began).checked_sub(self.tick);
        self.paused_until = excess.map(|excess| ended + excess.min(self.heartbeat));
        context.node.release_writes();
        published
    }

    /// If leadership has changed, a read may wait for entries that are gone. Its script starts over.
    fn follow(&mut self, site: ScriptSite) {
        if std::mem::replace(&mut self.site, site) == site {
            return;
        }
        self.catch_up = None;
        let is_read =
            |(_, script): &(&Ticket, &InFlight)| matches!(script.awaits, Awaited::Read { .. });
        let reads: Vec<Ticket> = self.in_flight.iter().filter(is_read).map(|(id, _)| *id).collect();
        for ticket in reads {
            let script = self.land(ticket).expect("it was just seen");
            self.requeue(script.job);
        }
    }

    fn expire(&mut self, node: &mut Node, now: Instant) {
        while self.queue.front().is_some_and(|job| job.arrived + self.wait_max <= now) {
            let job = self.queue.pop_front().expect("it was just seen");
            refuse(node, job, "the script has waited too long for those before it");
        }
    }

    /// Whether the result of every entry in the log is known.
    fn knows_log(&self, node: &Node) -> bool {
        let last = node.raft().log().last();
        node.machine().applied() == last.index || self.unapplied.reaches(last)
    }

    fn has_capacity(&self) -> bool {
        self.in_flight_bytes < SCRIPTS_IN_FLIGHT_BYTES_MAX
    }

    /// The place in the queue of the script to run next.
    fn next(&self, is_backlogged: &dyn Fn(NodeId) -> bool) -> Option<usize> {
        self.queue.iter().position(|job| !job.request.peer().is_some_and(is_backlogged))
    }

    fn run_batch(
        &mut self,
        term: Term,
        until: Instant,
        context: &mut RunnerContext<'_>,
        published: &mut Vec<Published>,
    ) {
        self.unapplied.look(term, context.node.machine().applied());
        self.unapplied.revision_offset = context.node.machine().revision_of(0);
        while self.has_capacity()
            && self.knows_log(context.node)
            && let Some(job) = self.next(context.is_backlogged).and_then(|at| self.queue.remove(at))
        {
            published.extend(self.run_at_leader(job, term, context));
            if Instant::now() >= until {
                break;
            }
        }
    }

    fn run_at_leader(
        &mut self,
        job: Job,
        term: Term,
        context: &mut RunnerContext<'_>,
    ) -> Vec<Published> {
        let bytes = job.request.call.clone();
        let Some((job, call, mut attempt)) = begin(job, &bytes, Some(&self.unapplied), context)
        else {
            return Vec::new();
        };
        let node = &mut *context.node;
        if attempt.seen.is_empty() && !attempt.needs_entry(&call) {
            return finish(node, job, attempt.end);
        }
        let is_unapplied = |(key, _): &&(Rc<[u8]>, Index)| self.unapplied.get(key).is_some();
        let watched: Vec<_> = attempt.seen.iter().filter(is_unapplied).cloned().collect();
        if watched.len() > WATCHED_KEYS_MAX {
            // Once the log is applied, it needs to watch nothing.
            self.unapplied.distrust();
            self.requeue(job);
            return Vec::new();
        }
        let (ticket, size, last) = (self.next_ticket(), attempt.bytes(), node.raft().log().last());
        let awaits = if attempt.needs_entry(&call) {
            let id = attempt_id(node, ticket);
            node.propose_for_script(ticket, attempt.command(&call, id, &watched, node));
            if node.raft().log().last() != last {
                self.unapplied.add(last.index + 1, std::mem::take(&mut attempt.written));
            }
            Awaited::Entry(call.request.map(|_| id))
        } else {
            let after = if watched.is_empty() { 0 } else { last.index };
            let (keys, versions) = watched.into_iter().unzip();
            node.read_for_script(ticket, Request::Read(ReadOp::Versions(keys)), after);
            Awaited::Read { term, versions }
        };
        let (end, version) = (attempt.end, call.version);
        self.launch(ticket, InFlight { job, end, version, bytes: size, awaits });
        Vec::new()
    }

    fn next_ticket(&mut self) -> Ticket {
        self.last_ticket += 1;
        self.last_ticket
    }

    fn launch(&mut self, ticket: Ticket, script: InFlight) {
        self.in_flight_bytes += script.bytes;
        self.in_flight.insert(ticket, script);
    }

    fn land(&mut self, ticket: Ticket) -> Option<InFlight> {
        let script = self.in_flight.remove(&ticket)?;
        self.in_flight_bytes -= script.bytes;
        Some(script)
    }

    /// The script keeps its place among those that wait.
    fn requeue(&mut self, job: Job) {
        let at = self.queue.partition_point(|other| other.arrived < job.arrived);
        self.queue.insert(at, job);
    }

    /// The node has answered a request of the runner. Returns the messages of a script that has ended.
    pub fn answer(&mut self, ticket: Ticket, answer: Answer, node: &mut Node) -> Vec<Published> {
        let Some(InFlight { job, end, version, awaits, .. }) = self.land(ticket) else {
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
                let remembered = id.and_then(|id| end.in_session(id, outcome, version));
                Some(remembered.unwrap_or_else(|| in_resp(&answer, version)))
            }
            (Awaited::Entry(_), _) => {
                node.answer_script(job.request, answer);
                return Vec::new();
            }
        };
        let Some(end) = end else {
            // The scripts behind it may have built on it, and further ones must not build on those.
            self.unapplied.distrust();
            self.requeue(job);
            return Vec::new();
        };
        finish(node, job, end)
    }
}

/// Runs the script of a job, whose call has these bytes. `None`: it has not run, and is answered.
fn begin<'a>(
    mut job: Job,
    bytes: &'a [u8],
    unapplied: Option<&Unapplied>,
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
    let answer = match Call::decode(bytes) {
        Ok(call) => match Attempt::run(&call, node, unapplied, context.scripts, context.pubsub) {
            Some(attempt) => return Some((job, call, attempt)),
            None => written(node, UNKNOWN_SCRIPT),
        },
        Err(malformed) => failed(FailureCode::Malformed, format!("{malformed}; nothing was done")),
    };
    node.answer_script(job.request, answer);
    None
}

/// Answers a script that has taken effect. Returns its messages.
fn finish(node: &mut Node, job: Job, end: ScriptEnd) -> Vec<Published> {
    node.answer_script(job.request, written(node, to_outcome(end.reply, &end.denials)));
    end.published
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
fn in_resp(answer: &Answer, version: Version) -> ScriptEnd {
    let mut reply = Vec::new();
    answer_to_resp(answer, Reply { version, ..Reply::default() }, &mut reply);
    ScriptEnd::of_reply(reply)
}

/// The ticket tells two attempts apart that a coarse clock does not.
fn attempt_id(node: &Node, ticket: Ticket) -> AttemptId {
    let nanos = unix_time().as_nanos() as u64;
    (nanos.wrapping_add(ticket) ^ number(node.raft().id()).rotate_right(16)).to_be_bytes()
}
