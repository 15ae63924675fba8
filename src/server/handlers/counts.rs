//! What the clients of this node have asked, counted.

use super::command_stats::CommandStats;
use super::etcd::call_metrics::CallMetrics;
use raftkv_kv::{Answer, FailureCode, Found};
use raftkv_protocol::redis::{Flag, Row, resp};

#[derive(Debug, Default)]
pub struct ClientCounts {
    /// Requests of binary and Redis clients.
    pub requests: u64,
    pub http_requests: u64,
    /// Clients that were refused because there were too many.
    pub rejected: u64,
    /// Text commands that were answered by an error.
    pub errors: u64,
    pub wrong_passwords: u64,
    /// Commands that were refused because of the client's user.
    pub denied: u64,
    /// Those of them in which a key was the reason, or a channel.
    pub denied_keys: u64,
    pub denied_channels: u64,
    /// Reads that were answered, and those of them that this node answered from what it has.
    pub reads: u64,
    pub local_reads: u64,
    /// Keys that these reads found, and those that they did not.
    pub hits: u64,
    pub misses: u64,
    /// Writes that failed because the cluster could not commit them in time.
    pub failed_writes: u64,
    pub calls: CallMetrics,
    pub(crate) commands: CommandStats,
    /// Metrics only rise, so `CONFIG RESETSTAT` remembers the counts, and `INFO` subtracts them.
    at_reset: [u64; 4],
}

impl ClientCounts {
    fn resettable(&self) -> [u64; 4] {
        [self.requests, self.errors, self.hits, self.misses]
    }

    /// The denials for which neither a key nor a channel was the reason.
    pub fn denied_commands(&self) -> u64 {
        self.denied - self.denied_keys - self.denied_channels
    }

    pub fn reset_stats(&mut self) {
        self.at_reset = self.resettable();
        self.commands.reset();
    }

    /// A Redis client gets this reply. If it is an error, it counts as a failure of `command`.
    #[inline]
    pub(crate) fn replied(&mut self, reply: &[u8], command: Option<&'static Row>) {
        if resp::is_error(reply) {
            self.errors += 1;
            self.commands.note_error(reply);
            let Some(row) = command else { return };
            let counts = self.commands.of(row);
            // Redis refuses such a command before it executes it.
            if row.has(Flag::DenyOom) && reply.starts_with(b"-OOM ") {
                counts.calls = counts.calls.saturating_sub(1);
                counts.rejected += 1;
            } else {
                counts.failed += 1;
            }
        }
    }

    /// Requests, errors, hits and misses since `CONFIG RESETSTAT`.
    pub fn since_reset(&self) -> [u64; 4] {
        std::array::from_fn(|at| self.resettable()[at] - self.at_reset[at])
    }

    /// A write has this answer. Invalid requests and redirects are no failures of the cluster.
    pub fn wrote(&mut self, answer: &Answer) {
        use FailureCode::{NoLeader, OutcomeUnknown, Overloaded, TimedOut};
        if let Answer::Failed(failure) = answer {
            let is_failed =
                matches!(failure.code, NoLeader | Overloaded | OutcomeUnknown | TimedOut);
            self.failed_writes += u64::from(is_failed);
        }
    }

    /// Several commands have become one read, which is counted when it has its answer.
    pub(super) fn read_run(&mut self, row: &'static Row, commands: u64) {
        self.requests += commands;
        self.reads += commands - 1;
        self.commands.of(row).calls += commands;
    }

    /// The keys of commands whose answers are encoded already.
    pub(crate) fn looked_up(&mut self, (hits, misses): (u64, u64)) {
        self.hits += hits;
        self.misses += misses;
    }

    /// A read has this answer.
    pub fn read(&mut self, answer: &Answer) {
        let (found, asked) = match answer {
            Answer::Failed(_) => return,
            Answer::Value { value, .. } => (usize::from(value.is_some()), 1),
            Answer::Found { found: Found::Values(values), .. } => {
                (values.iter().flatten().count(), values.len())
            }
            Answer::Found { found: Found::Lengths(lengths), .. } => {
                (lengths.iter().flatten().count(), lengths.len())
            }
            _ => (0, 0),
        };
        self.reads += 1;
        self.hits += found as u64;
        self.misses += (asked - found) as u64;
    }
}
