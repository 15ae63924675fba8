//! Failures that may keep a library from recording the job that it has received.
//!
//! Celery, RQ and the schedulers write that record over another connection, perhaps to another node. If
//! the write fails, they drop the job, and may close the connection of the pop in order. So the nodes
//! tell each other when they fail a client, and each notices the members that stop answering.

use super::HeldPops;
use super::receipts::Ending;
use crate::handlers::redis::RedisHandler;
use raftkv_host as host;
use raftkv_kv::{Cause, Failure, FailureCode};
use raftkv_net::ConnId;
use std::time::{Duration, Instant};

/// For so long after the loss of a member, workers still run into their idle connections to it. Celery
/// uses its own every ten seconds, and then waits for its timeout.
const STALE_CONNECTIONS_TIME: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(super) struct Failures {
    /// Since the last look.
    has_failed_client: bool,
    /// The connections of the members that were heard at that look, and when one was last found missing.
    /// A member that has restarted has another one.
    heard: Vec<ConnId>,
    lost_at: Option<Instant>,
}

fn lacks_majority(code: FailureCode) -> bool {
    code.outcome_is_unknown() || matches!(code, FailureCode::NoLeader | FailureCode::NotLeader)
}

impl HeldPops {
    /// Another node has failed a client. A worker may have closed its connection because of that.
    pub fn note_failure_elsewhere(&mut self, now: Instant) {
        self.receipts.values_mut().for_each(|receipts| receipts.doubt(now));
    }

    /// This node turns a client away, or refuses its command for a reason that is not the client's.
    pub fn note_failed_client(&mut self) {
        self.failures.has_failed_client = true;
    }

    /// Whether this node has failed a client since the last look.
    pub(super) fn is_failing(&self) -> bool {
        self.failures.has_failed_client || self.is_closing
    }

    /// Before each look. `heard` has the members that seem to run. Returns whether they have to be told
    /// that this node has failed a client.
    pub fn note_members(&mut self, heard: &[ConnId], now: Instant) -> bool {
        let is_failing = self.is_failing();
        if is_failing {
            self.failures.has_failed_client = false;
            // A connection that ended before the failure had another reason.
            let open = self.receipts.values_mut().filter(|it| it.ended.is_none());
            open.for_each(|receipts| receipts.doubt(now));
        }
        if self.failures.heard.iter().any(|conn| !heard.contains(conn)) {
            self.failures.lost_at = Some(now);
        }
        heard.clone_into(&mut self.failures.heard);
        if self.failures.lost_at.is_some_and(|lost_at| now < lost_at + STALE_CONNECTIONS_TIME) {
            self.note_failure_elsewhere(now);
        }
        is_failing
    }
}

impl RedisHandler {
    /// A command of this connection has failed. Errors in the command itself say nothing about records.
    pub(in crate::handlers::redis) fn note_failure(
        &mut self,
        failure: &Failure,
        held: &mut HeldPops,
    ) {
        let is_busy = matches!(failure.code, FailureCode::Overloaded | FailureCode::ShuttingDown);
        if lacks_majority(failure.code) {
            self.note_no_majority(failure.code, held);
        } else if is_busy || failure.cause() == Some(Cause::StoreFull) {
            held.for_each_open(&self.consumer, |receipts| receipts.refuse(host::now()));
            held.note_failed_client();
        }
    }

    /// The workers of Celery and RQ exit at an error reply, and may reconnect if their connection ends.
    /// While there is no majority, that is as true an answer. A connection that never pops is still
    /// told of an unknown outcome, because redis-py would send its write again.
    pub(in crate::handlers::redis) fn note_no_majority(
        &mut self,
        code: FailureCode,
        held: &mut HeldPops,
    ) {
        // The client may never have got its elements, or drops them because its job has failed.
        held.for_each_open(&self.consumer, |it| it.ended = Some((Ending::Failed, host::now())));
        held.note_failed_client();
        let is_sent_away = code == FailureCode::NoLeader && held.is_protecting;
        if (is_sent_away || self.consumer.is_worker)
            && self.info.library_name.starts_with("redis-py")
        {
            self.consumer.is_cut_off = true;
            self.leave();
        } else if is_sent_away {
            // A load balancer moves no open connection, so the client would stay at a node that is cut
            // off. It gets its error first.
            self.leave();
        }
    }
}
