//! Sends the queries of this node's surveys (`handlers/redis/surveys/`), and answers those of the other
//! members. Redirected invalidations take the same links.

use super::Server;
use super::handlers::Handlers;
use super::handlers::context::Moment;
use super::handlers::redis::surveys::Survey;
use super::handlers::redis::tracking::OutboundEvent;
use super::silence::Links;
use raftkv_host as host;
use raftkv_host::stamp::unix_ms;
use raftkv_net::ConnId;
use raftkv_protocol::binary::message::{
    Counters, Finding, ListenerEvent, Message, Query, SaveOrder, SaveReport,
};
use raftkv_protocol::redis::{Clients, SlowLogQuery};
use raftkv_raft::NodeId;
use raftkv_wal::Disk;
use std::time::Instant;

/// A member's list of clients, or of scripts, ends at this length.
const FINDING_BYTES_MAX: usize = 16 * 1024 * 1024;

impl<D: Disk> Server<D> {
    /// Once a turn, which has read its sockets at `read_at`.
    #[inline]
    pub(super) fn serve_surveys(&mut self, read_at: Instant) {
        let oversight = &self.handlers.redis.oversight;
        if oversight.has_pause() || !oversight.pause.unconfirmed.is_empty() {
            // A member that has started again must learn of the pause before it serves.
            self.follow_surveyable(read_at);
            self.confirm_pauses(read_at);
        }
        if !self.handlers.redis.surveys.is_idle() {
            self.advance_surveys(read_at);
        }
        if !self.handlers.redis.tracking.outbound.is_empty() {
            self.send_listener_events();
        }
    }

    pub(super) fn tick_surveys(&mut self, now: Instant) {
        self.note_removals();
        self.follow_surveyable(now);
        self.follow_saves(now);
    }

    fn follow_saves(&mut self, now: Instant) {
        let (saves, peers) = (&mut self.handlers.redis.saves, &self.peers);
        let report = saves.follow_members(self.replica.node(), &|id| peers.saves_of(id, now));
        self.peers.share_saves(&mut self.net, report);
    }

    #[cold]
    pub(super) fn receive_saves(&mut self, from: NodeId, report: SaveReport, now: Instant) {
        self.peers.note_saves(from, report);
        self.follow_saves(now);
    }

    fn spread_save(&mut self, id: u64, wanted: SaveOrder, members: &[NodeId], now: Instant) {
        let order = self.handlers.redis.saves.shared.give_order(wanted, self.config.number);
        self.follow_saves(now);
        let message = Message::Query { id, query: Query::Save(order) };
        for &member in members {
            if !self.peers.shares_saves(member)
                || !self.peers.send_for_clients(&mut self.net, member, &message, now)
            {
                self.handlers.redis.surveys.note_finding(member, id, Finding::Count(0));
            }
        }
    }

    #[cold]
    fn advance_surveys(&mut self, read_at: Instant) {
        self.follow_surveyable(read_at);
        let now = host::now();
        while let Some(survey) = self.handlers.redis.surveys.take_finished(read_at) {
            self.finish_survey(survey, now);
        }
        // These end in a later turn even if they await nobody, or a pipeline of them would take it all.
        let (own, obstacle) = (self.replica.node().raft().id(), self.obstacle_to_pause());
        while let Some(survey) = self.handlers.redis.surveys.begin_next(now) {
            if let Query::Pause(order) = survey.findings.query {
                survey.awaited.push(own);
                survey.findings.error = obstacle.clone().filter(|_| order.pause.is_some());
                let (id, members) = (survey.id, survey.awaited.clone());
                if survey.findings.error.is_none() {
                    self.spread_pause(id, order, &members, now);
                } else {
                    for member in members {
                        self.handlers.redis.surveys.note_finding(member, id, Finding::Count(0));
                    }
                }
                continue;
            }
            let (id, query, members) =
                (survey.id, survey.findings.query.clone(), survey.awaited.clone());
            if let Query::Save(wanted) = query {
                self.spread_save(id, wanted, &members, now);
                continue;
            }
            if let Query::Statistics { with_commands } = query {
                self.record_counts(with_commands, now);
                self.send_counters(&members, with_commands, now);
            } else if matches!(query, Query::ResetStatistics) {
                // A node that has just started may not know the newest epoch, but its clock is later.
                let next = self.handlers.redis.ledger.epoch().saturating_add(1);
                self.begin_epoch(next.max(unix_ms()), now);
                self.handlers.reset_own_stats();
                self.send_counters(&members, false, now);
            }
            self.send_to_each(&members, &Message::Query { id, query }, now);
        }
    }

    fn finish_survey(&mut self, mut survey: Survey, now: Instant) {
        if let Query::Statistics { with_commands } = survey.findings.query {
            survey.findings.add_totals(&self.view(now).gauges());
            survey.findings.add_totals(&self.handlers.redis.ledger.counters(with_commands));
            // Whichever member survives must know all that the client is about to see.
            self.send_counters(&self.handlers.redis.surveys.prompt_members(), with_commands, now);
        } else if let Query::Pause(order) = survey.findings.query
            && survey.findings.error.is_none()
        {
            survey.findings.error = self.error_of_pause(order, &survey.findings);
        } else if matches!(survey.findings.query, Query::Save(_)) {
            let (shared, node) = (&self.handlers.redis.saves.shared, self.replica.node());
            survey.findings.error = shared.error_of_order(node, &survey.findings.found_at);
        }
        for conn in survey.deliver(&mut self.handlers.all.redis()) {
            // `INFO` must not wait until the requests of other clients are answered.
            self.admission.end_stall(conn, &mut self.net);
            self.read(conn, now);
        }
    }

    #[cold]
    fn send_to_each(&mut self, members: &[NodeId], message: &Message, now: Instant) {
        for member in members {
            self.peers.send_for_clients(&mut self.net, *member, message, now);
        }
    }

    fn follow_surveyable(&mut self, now: Instant) {
        let (before, members) = (self.handlers.redis.surveys.members(), self.peers.surveyable(now));
        for lost in before.iter().filter(|it| !members.contains(it)) {
            self.lose_surveyable(*lost);
        }
        for new in members.iter().filter(|it| !before.contains(it)) {
            self.handlers.redis.surveys.add_member(*new, now);
            self.tell_of_pause(*new, now);
            // The counters must survive a rolling restart during which no client asks for them.
            if self.handlers.redis.ledger.is_shared() {
                self.send_counters(&[*new], true, now);
            }
        }
    }

    #[cold]
    pub(super) fn lose_surveyable(&mut self, member: NodeId) {
        let Handlers { redis, all, .. } = &mut self.handlers;
        redis.surveys.remove_member(member);
        redis.tracking.lose_member(member, &mut all.redis(), &mut self.net);
    }

    #[cold]
    pub(super) fn receive_query(&mut self, from: NodeId, id: u64, query: Query, now: Instant) {
        // A node with a new disk knows no members yet, and must not miss the pause.
        let is_trusted =
            self.peers.is_member(from) || self.replica.node().raft().membership().is_empty();
        if is_trusted && let Query::Pause(order) = query {
            self.obey_pause(from, id, order, now);
        } else if self.peers.is_member(from) && !self.peers.is_backlogged(from, usize::MAX) {
            let finding = self.execute_query(from, query, now);
            self.send_to_each(&[from], &Message::Finding { id, finding }, now);
        } else {
            // The sender may be a member that this node does not know yet, and should not wait.
            let nothing = Message::Finding { id, finding: Finding::Count(0) };
            self.peers.send_ahead(&mut self.net, from, &nothing, now);
        }
    }

    fn execute_query(&mut self, from: NodeId, query: Query, now: Instant) -> Finding {
        let handlers = &mut self.handlers;
        match query {
            Query::ListClients(filter) => return Finding::Clients(self.list_clients(&filter, now)),
            Query::KillClients(filter) => {
                return Finding::Count(handlers.kill_clients(&filter, now));
            }
            Query::Unblock { client, is_error } => {
                return Finding::Count(
                    handlers.unblock(client, is_error, self.replica.inputs()).into(),
                );
            }
            Query::Listen { client } => {
                if let Some((conn, _)) = handlers.redis_client(client) {
                    handlers.redis.tracking.add_listener(from, client, conn);
                    return Finding::Count(1);
                }
            }
            Query::Statistics { with_commands } => {
                self.record_counts(with_commands, now);
                self.send_counters(&[from], with_commands, now);
                self.follow_saves(now);
                return Finding::Gauges(self.view(now).gauges());
            }
            Query::ResetStatistics => handlers.reset_own_stats(),
            Query::SlowEntries { count } => {
                let log = &handlers.redis.slow_log;
                let newest = log.newest(count as usize, self.config.number);
                return Finding::SlowEntries { length: log.length(), newest };
            }
            Query::ResetSlowLog => {
                handlers.redis.slow_log.answer(SlowLogQuery::Reset);
            }
            Query::ConfigureSlowLog { slower_than, entries_max } => {
                if let Some(micros) = slower_than {
                    handlers.redis.slow_log.set_slower_than(micros);
                }
                if let Some(entries) = entries_max {
                    handlers.redis.slow_log.set_entries_max(entries as usize);
                }
            }
            Query::Scripts { hashes } => {
                return handlers.redis.scripts.texts_of(&hashes, FINDING_BYTES_MAX);
            }
            Query::Save(order) => {
                handlers.redis.saves.shared.receive_order(order, self.config.number);
                // The report leaves first, because it may have a higher order.
                self.follow_saves(now);
                return Finding::Count(1);
            }
            Query::Pause(_) => unreachable!("its answer may have to wait"),
        }
        Finding::Count(0)
    }

    fn list_clients(&self, filter: &Clients, now: Instant) -> String {
        let Server { handlers, admission, .. } = self;
        let (conn, node) = (ConnId::NONE, self.replica.node());
        let moment = Moment { conn, node, handlers, admission, asking: None, unread: 0, now };
        let mut lines = self.view(now).client_list(filter, &[], &moment);
        if let Some(kept) = lines.as_bytes().get(..FINDING_BYTES_MAX) {
            lines.truncate(kept.iter().rposition(|it| *it == b'\n').map_or(0, |end| end + 1));
        }
        lines
    }

    #[cold]
    pub(super) fn receive_finding(&mut self, from: NodeId, id: u64, finding: Finding) {
        if let Finding::Scripts { flushed_at_ms, texts } = &finding {
            let Server { handlers, replica, peers, net, .. } = self;
            let (node, links) = (replica.node(), Links::new(peers, net));
            let pulse = |duration| links.pulse(duration, node.raft().is_leader());
            handlers.adopt_scripts(*flushed_at_ms, texts, node, &pulse);
        }
        self.handlers.redis.surveys.note_finding(from, id, finding);
    }

    fn note_removals(&mut self) {
        let node = self.replica.node();
        let seen = [node.tally().expired, node.evicted_keys()];
        self.handlers.redis.ledger.note_removals(seen, node.raft().is_leader());
    }

    #[cold]
    fn record_counts(&mut self, with_commands: bool, now: Instant) {
        self.note_removals();
        let counts = self.view(now).counts(with_commands);
        self.handlers.redis.ledger.record(&counts);
    }

    /// This node stops. The others keep what it has counted since a client last asked.
    pub(super) fn send_last_counters(&mut self, now: Instant) {
        if self.handlers.redis.ledger.is_shared() {
            self.record_counts(true, now);
            self.send_counters(&self.handlers.redis.surveys.members(), true, now);
        }
    }

    fn begin_epoch(&mut self, epoch: u64, now: Instant) {
        self.record_counts(true, now);
        self.handlers.redis.ledger.begin_epoch(epoch);
        // A survey that is in flight must find every field, or it would show this node's own number.
        self.record_counts(false, now);
    }

    #[cold]
    fn send_counters(&mut self, members: &[NodeId], with_commands: bool, now: Instant) {
        self.send_to_each(members, &self.handlers.redis.ledger.message(with_commands), now);
    }

    #[cold]
    pub(super) fn receive_counters(&mut self, epoch: u64, counters: &Counters, now: Instant) {
        if epoch > self.handlers.redis.ledger.epoch() {
            self.begin_epoch(epoch, now);
        }
        self.handlers.redis.ledger.merge(epoch, counters);
    }

    #[inline(never)]
    fn send_listener_events(&mut self) {
        let mut lost = Vec::new();
        for OutboundEvent { to, listener, event } in
            std::mem::take(&mut self.handlers.redis.tracking.outbound)
        {
            let is_invalidation =
                matches!(event, ListenerEvent::Invalidate(_) | ListenerEvent::InvalidateAll);
            let is_sent = self.peers.send_listener_event(&mut self.net, to, listener, event);
            // A redirection may have begun just after its member was lost.
            if is_invalidation && !is_sent && !lost.contains(&to) {
                lost.push(to);
                self.lose_surveyable(to);
            }
        }
    }

    #[inline(never)]
    pub(super) fn receive_listener_event(
        &mut self,
        from: NodeId,
        listener: u64,
        event: ListenerEvent,
    ) {
        let Handlers { redis, all, .. } = &mut self.handlers;
        redis.tracking.receive_event(from, listener, event, &mut all.redis(), &mut self.net);
    }
}
