//! Surveys: how a command at the standalone port covers all nodes.
//!
//! The command stays unread while its node sends a [`Query`] to the other members. Then it is executed
//! as usual, with their [`Findings`] at hand ([`commands`]). So a pipeline keeps its order, and `EXEC`
//! only has to make the surveys of its commands first. `server/surveys.rs` sends and answers queries.
//!
//! A survey needs no leader, and never fails: it leaves out a member that does not answer in time. That
//! time runs from the member's oldest unanswered query, so a frozen member delays clients only once.
//! Only pauses (`server/pauses.rs`) and saves (`admin/shared_saves.rs`) fail without a member.

pub(super) mod commands;
pub(crate) mod ledger;

use crate::admission::memory::{Charge, Total};
use crate::handlers::client_ids::node_of;
use crate::handlers::table::RedisClients;
use raftkv_config::Config;
use raftkv_net::ConnId;
use raftkv_protocol::binary::message::{Counters, Finding, Query, SlowEntry};
use raftkv_raft::{NodeId, number};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// Bounds the work that one node causes in a turn of another.
const SURVEYS_IN_FLIGHT_MAX: usize = 8;
/// A query is compared with so many of the newest unsent ones, to share a survey.
const COMPARED_SURVEYS_MAX: usize = 32;
/// A member has this time to answer, or `--election` if that is longer.
const SURVEY_TIMEOUT_MIN: Duration = Duration::from_secs(1);
/// `INFO` is also a health check, so it waits only for this part of the timeout.
const STATISTICS_PART: u32 = 4;

pub(crate) struct Surveys {
    unsent: VecDeque<Survey>,
    in_flight: Vec<Survey>,
    /// The other members that can be asked.
    members: Vec<Member>,
    own_number: u64,
    next_id: u64,
    timeout: Duration,
    /// A new process has no counters until it meets a member. Surveys wait for that until this time.
    held_until: Option<Instant>,
    all_kept: Total,
}

struct Member {
    id: NodeId,
    /// When the first query left after the member's last answer.
    owes_since: Option<Instant>,
    asked_at: Instant,
}

pub(crate) struct Survey {
    pub id: u64,
    pub findings: Findings,
    /// The members that were asked, and have not answered.
    pub awaited: Vec<NodeId>,
    sent_at: Instant,
    clients: Vec<ConnId>,
}

/// The answers of the other members to one query, combined.
#[derive(Debug)]
pub(crate) struct Findings {
    pub query: Query,
    count: u64,
    /// The members whose count was not 0.
    pub found_at: Vec<NodeId>,
    /// The reply, if the command has failed.
    pub error: Option<String>,
    /// The lines of `CLIENT LIST`, in the order of the members' numbers.
    client_lists: Vec<(NodeId, String)>,
    slow_entries: Vec<SlowEntry>,
    totals: Counters,
    kept: Charge,
}

impl Findings {
    pub fn add_totals(&mut self, counters: &Counters) {
        self.totals.add_all(counters);
        self.kept.set(self.totals.bytes());
    }

    fn add(&mut self, from: NodeId, finding: Finding) {
        match finding {
            // Scripts go straight into the node's cache.
            Finding::Count(0) | Finding::Scripts { .. } => {}
            Finding::Count(count) => {
                self.count = self.count.saturating_add(count);
                self.found_at.push(from);
            }
            Finding::Clients(lines) => {
                self.kept.add(lines.len());
                let place = self.client_lists.partition_point(|it| number(it.0) < number(from));
                self.client_lists.insert(place, (from, lines));
            }
            Finding::Gauges(gauges) => self.add_totals(&gauges),
            Finding::SlowEntries { length, mut newest } => {
                self.count = self.count.saturating_add(length);
                self.kept.add(newest.iter().map(|entry| entry.reply.len()).sum());
                self.slow_entries.append(&mut newest);
            }
        }
    }
}

/// A client's id names its node, so the other members need not be asked about that client.
fn concerns(query: &Query, member: NodeId) -> bool {
    let is_there = |client: &u64| node_of(*client) == number(member);
    match query {
        Query::ListClients(filter) | Query::KillClients(filter) => {
            filter.ids.is_empty() || filter.ids.iter().any(is_there)
        }
        Query::Unblock { client, .. } | Query::Listen { client } => is_there(client),
        _ => true,
    }
}

impl Surveys {
    pub fn new(config: &Config, all_kept: &Total, now: Instant) -> Self {
        Surveys {
            unsent: VecDeque::new(),
            in_flight: Vec::new(),
            members: Vec::new(),
            own_number: config.number,
            next_id: 0,
            timeout: config.election.max(SURVEY_TIMEOUT_MIN),
            held_until: Some(now + SURVEY_TIMEOUT_MIN * 3 / 2),
            all_kept: Rc::clone(all_kept),
        }
    }

    #[inline]
    pub fn is_idle(&self) -> bool {
        self.unsent.is_empty() && self.in_flight.is_empty()
    }

    #[inline]
    pub fn has_finished(&self) -> bool {
        self.in_flight.iter().any(|survey| survey.awaited.is_empty())
    }

    /// Returns the survey's id. Only an unsent survey is shared, because the answers to another may be
    /// older than the command.
    fn request(&mut self, query: Query, conn: ConnId, now: Instant) -> u64 {
        let counts_effects = matches!(query, Query::KillClients(_) | Query::Unblock { .. });
        let mut newest = self.unsent.iter_mut().rev().take(COMPARED_SURVEYS_MAX);
        if !counts_effects && let Some(same) = newest.find(|it| it.findings.query == query) {
            same.clients.push(conn);
            return same.id;
        }
        let findings = Findings {
            query,
            count: 0,
            found_at: Vec::new(),
            error: None,
            client_lists: Vec::new(),
            slow_entries: Vec::new(),
            totals: Counters::default(),
            kept: Charge::new(&self.all_kept),
        };
        self.next_id += 1;
        let (id, clients) = (self.next_id, vec![conn]);
        self.unsent.push_back(Survey { id, findings, awaited: Vec::new(), sent_at: now, clients });
        id
    }

    fn timeout_of(&self, query: &Query) -> Duration {
        self.timeout / if matches!(query, Query::Statistics { .. }) { STATISTICS_PART } else { 1 }
    }

    /// Puts the next survey in flight. The caller sends its query to the awaited members.
    pub fn begin_next(&mut self, now: Instant) -> Option<&mut Survey> {
        self.held_until.take_if(|until| *until <= now);
        let is_pause = matches!(self.unsent.front()?.findings.query, Query::Pause(_));
        if (self.held_until.is_some() && !is_pause) || self.in_flight.len() >= SURVEYS_IN_FLIGHT_MAX
        {
            return None;
        }
        let mut survey = self.unsent.pop_front()?;
        let timeout = self.timeout_of(&survey.findings.query);
        let must_arrive = is_pause
            || matches!(
                survey.findings.query,
                Query::ResetSlowLog | Query::ConfigureSlowLog { .. } | Query::KillClients(_)
            );
        for member in self.members.iter_mut().filter(|it| concerns(&survey.findings.query, it.id)) {
            // Queries must not pile up for a late member. A few still go, in case an answer was lost.
            let is_late = now >= *member.owes_since.get_or_insert(now) + timeout;
            if !is_late || must_arrive || now >= member.asked_at + timeout {
                member.asked_at = now;
                survey.awaited.push(member.id);
            }
        }
        survey.sent_at = now;
        self.in_flight.push(survey);
        self.in_flight.last_mut()
    }

    pub fn note_finding(&mut self, from: NodeId, id: u64, finding: Finding) {
        if let Some(member) = self.members.iter_mut().find(|it| it.id == from) {
            member.owes_since = None;
        }
        if let Some(survey) = self.in_flight.iter_mut().find(|it| it.id == id)
            && let Some(place) = survey.awaited.iter().position(|it| *it == from)
        {
            survey.awaited.swap_remove(place);
            survey.findings.add(from, finding);
        }
    }

    /// `read_at` is when the sockets were read, so that a long turn of this node makes no member late.
    pub fn take_finished(&mut self, read_at: Instant) -> Option<Survey> {
        let place = self.in_flight.iter().position(|survey| {
            let timeout = self.timeout_of(&survey.findings.query);
            // A pause also waits for the writes of this node.
            let awaits_itself = survey.awaited.iter().any(|it| number(*it) == self.own_number);
            if awaits_itself && read_at < survey.sent_at + timeout {
                return false;
            }
            self.members.iter().filter(|it| survey.awaited.contains(&it.id)).all(|member| {
                read_at >= member.owes_since.unwrap_or(read_at).min(survey.sent_at) + timeout
            })
        })?;
        Some(self.in_flight.remove(place))
    }

    pub fn members(&self) -> Vec<NodeId> {
        self.members.iter().map(|it| it.id).collect()
    }

    /// The members that owe no answer.
    pub fn prompt_members(&self) -> Vec<NodeId> {
        self.members.iter().filter(|it| it.owes_since.is_none()).map(|it| it.id).collect()
    }

    pub fn add_member(&mut self, id: NodeId, now: Instant) {
        self.held_until = None;
        self.members.push(Member { id, owes_since: None, asked_at: now });
    }

    pub fn remove_member(&mut self, id: NodeId) {
        self.members.retain(|it| it.id != id);
    }
}

impl Survey {
    /// Gives the findings to the clients. Returns their connections, which may be read again.
    pub fn deliver(self, clients: &mut RedisClients<'_>) -> Vec<ConnId> {
        let findings = Rc::new(self.findings);
        for conn in &self.clients {
            if let Some(client) = clients.get_mut(*conn) {
                client.note_findings(self.id, &findings);
            }
        }
        self.clients
    }
}
