//! The sections `Commandstats`, `Latencystats` and `Errorstats` of `INFO`, and `LATENCY HISTOGRAM`: what
//! this node's Redis clients have sent and how long they have waited, by command, and the errors that
//! they got, by code. Commands that scripts call are not counted.

use super::latencies::Latencies;
use raftkv_protocol::binary::message::{CounterKind, Counters};
use raftkv_protocol::redis::Row;
use raftkv_protocol::redis::resp::{Version, put_bulk, put_map};
use raftkv_util::sorting;
use raftkv_util::vec_map::VecMap;
use std::collections::BTreeSet;
use std::time::Duration;

/// Scripts choose the codes of their errors, so only this many codes are counted, each cut to a length.
const ERROR_CODES_MAX: usize = 128;
const ERROR_CODE_BYTES_MAX: usize = 32;
/// More than there are commands and subcommands.
const STATS_SLOTS: usize = 1024;

#[derive(Debug, Default, Clone)]
pub(crate) struct CommandCounts {
    pub calls: u64,
    /// From reading the command to the node's answer, as in `SLOWLOG`.
    pub time: Duration,
    /// It was refused before it was executed, and is not among the calls.
    pub rejected: u64,
    pub failed: u64,
    latencies: Latencies,
}

#[derive(Debug)]
pub(crate) struct CommandStats {
    /// A hash table by the address of the row, because every command comes here. It is empty until then.
    slots: Vec<(Option<&'static Row>, CommandCounts)>,
    errors: VecMap<String, u64>,
    /// Redis's `latency-tracking` and `latency-tracking-info-percentiles`.
    pub tracks_latency: bool,
    pub percentiles: Vec<f64>,
}

impl Default for CommandStats {
    fn default() -> Self {
        let (slots, errors) = Default::default();
        CommandStats { slots, errors, tracks_latency: true, percentiles: vec![50.0, 99.0, 99.9] }
    }
}

/// All commands and subcommands.
fn all_rows() -> impl Iterator<Item = &'static Row> {
    raftkv_protocol::redis::rows().flat_map(|row| row.subcommands.iter().chain([row]))
}

fn names() -> impl Iterator<Item = &'static str> {
    all_rows().map(|row| row.name)
}

impl CommandStats {
    /// The settings stay.
    pub fn reset(&mut self) {
        (self.slots, self.errors) = Default::default();
    }

    /// The errors, and perhaps the commands, in the form that members exchange.
    #[cold]
    pub fn counters(&self, with_commands: bool) -> Counters {
        let mut counters = Counters::default();
        for (row, counts) in &self.slots {
            if let Some(row) = row.filter(|_| with_commands) {
                let mut values = vec![
                    counts.calls,
                    counts.time.as_micros() as u64,
                    counts.rejected,
                    counts.failed,
                ];
                values.extend_from_slice(counts.latencies.buckets());
                counters.add(CounterKind::Command, row.name, &values);
            }
        }
        for (code, count) in &self.errors {
            counters.add(CounterKind::Error, code, &[*count]);
        }
        counters
    }

    /// The same settings, with the sums of [`CommandStats::counters`] of all nodes.
    #[cold]
    pub fn with_totals(&self, totals: &Counters) -> CommandStats {
        let (tracks_latency, percentiles) = (self.tracks_latency, self.percentiles.clone());
        let mut stats = CommandStats { tracks_latency, percentiles, ..CommandStats::default() };
        for total in totals.iter() {
            if total.kind == CounterKind::Error && total.value(0) > 0 {
                *stats.errors.entry(total.name.clone()).or_default() = total.value(0);
            } else if total.kind == CounterKind::Command
                && let Some(row) = all_rows().find(|row| row.name == total.name)
            {
                *stats.of(row) = CommandCounts {
                    calls: total.value(0),
                    time: Duration::from_micros(total.value(1)),
                    rejected: total.value(2),
                    failed: total.value(3),
                    latencies: Latencies::of_buckets(|bucket| total.value(4 + bucket)),
                };
            }
        }
        stats
    }

    /// A client has waited so long for this command.
    #[inline]
    pub fn note_time(&mut self, row: &'static Row, took: Duration) {
        self.note_times(row, took, 1);
    }

    /// The same for `count` calls.
    #[inline]
    pub fn note_times(&mut self, row: &'static Row, took: Duration, count: u32) {
        let (tracks_latency, counts) = (self.tracks_latency, self.of(row));
        counts.time += took * count;
        if tracks_latency {
            counts.latencies.note_times(took, count);
        }
    }

    fn counts_of(&self, name: &str) -> impl Iterator<Item = &CommandCounts> {
        let slots = self.slots.iter().filter(move |(row, _)| row.is_some_and(|it| it.name == name));
        slots.map(|(_, counts)| counts)
    }

    /// The commands that have latencies, as far as they are wanted.
    fn latencies(&self, is_wanted: impl Fn(&str) -> bool) -> Vec<(&'static str, Latencies)> {
        let of = |name| (name, Latencies::sum(self.counts_of(name).map(|it| &it.latencies)));
        names().filter(|name| is_wanted(name)).map(of).filter(|(_, it)| it.count() > 0).collect()
    }

    pub fn latency_fields(&self) -> Vec<(String, String)> {
        let field = |(name, latencies): (&str, Latencies)| {
            let of = |percent: &f64| format!("p{percent}={}.000", latencies.percentile(*percent));
            let values: Vec<String> = self.percentiles.iter().map(of).collect();
            (format!("latency_percentiles_usec_{name}"), values.join(","))
        };
        self.latencies(|_| self.tracks_latency).into_iter().map(field).collect()
    }

    /// The reply to `LATENCY HISTOGRAM`. The name of a command stands for its subcommands, too.
    pub fn histograms(&self, wanted: &[Vec<u8>], version: Version) -> Vec<u8> {
        let wanted: BTreeSet<_> =
            sorting::inserted(wanted.iter().map(|name| name.to_ascii_lowercase()));
        let is_named = |name: &str| wanted.is_empty() || wanted.contains(name.as_bytes());
        let found = self.latencies(|name| is_named(name) || name.split('|').take(1).any(is_named));
        let mut out = Vec::new();
        put_map(&mut out, version, found.len());
        for (name, latencies) in found {
            put_bulk(&mut out, name.as_bytes());
            latencies.put_histogram(&mut out, version);
        }
        out
    }

    #[inline]
    pub fn of(&mut self, row: &'static Row) -> &mut CommandCounts {
        if self.slots.is_empty() {
            self.slots = vec![Default::default(); STATS_SLOTS];
        }
        let mut at = std::ptr::from_ref(row).addr() / size_of::<Row>() % STATS_SLOTS;
        // A constant row may have several addresses, and so several slots.
        while !std::ptr::eq(*self.slots[at].0.get_or_insert(row), row) {
            at = (at + 1) % STATS_SLOTS;
        }
        &mut self.slots[at].1
    }

    /// `reply` is an error in RESP.
    #[cold]
    pub fn note_error(&mut self, reply: &[u8]) {
        let code = reply.iter().skip(1).take_while(|byte| byte.is_ascii_graphic());
        let plain = |byte: &u8| if byte.is_ascii_alphanumeric() { char::from(*byte) } else { '_' };
        let code: String = code.take(ERROR_CODE_BYTES_MAX).map(plain).collect();
        if self.errors.len() < ERROR_CODES_MAX || self.errors.contains_key(&code) {
            *self.errors.entry(code).or_default() += 1;
        }
    }

    pub fn command_fields(&self) -> Vec<(String, String)> {
        let mut fields = Vec::new();
        for name in names() {
            let [mut calls, mut usec, mut rejected, mut failed] = [0; 4];
            for counts in self.counts_of(name) {
                (calls, usec) = (calls + counts.calls, usec + counts.time.as_micros() as u64);
                (rejected, failed) = (rejected + counts.rejected, failed + counts.failed);
            }
            if [calls, rejected, failed] != [0; 3] {
                let mean = usec as f64 / calls.max(1) as f64;
                let value = format!(
                    "calls={calls},usec={usec},usec_per_call={mean:.2},rejected_calls={rejected},\
                     failed_calls={failed}"
                );
                fields.push((format!("cmdstat_{name}"), value));
            }
        }
        fields
    }

    pub fn error_fields(&self) -> Vec<(String, String)> {
        let field = |(code, count)| (format!("errorstat_{code}"), format!("count={count}"));
        self.errors.iter().map(field).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_has_a_slot_and_error_codes_are_bounded() {
        let mut stats = CommandStats::default();
        let rows = raftkv_protocol::redis::rows();
        let rows: Vec<_> = rows.flat_map(|row| row.subcommands.iter().chain([row])).collect();
        assert!(2 * rows.len() < STATS_SLOTS);
        rows.iter().for_each(|row| stats.of(row).calls += 1);
        assert_eq!(stats.command_fields().len(), rows.len());
        (0..999).for_each(|code| stats.note_error(format!("-A:{code} why\r\n").as_bytes()));
        stats.note_error(b"-A:0\r\n");
        assert_eq!(stats.error_fields().len(), ERROR_CODES_MAX);
        assert_eq!(stats.error_fields()[0], ("errorstat_A_0".into(), "count=2".into()));
    }
}
