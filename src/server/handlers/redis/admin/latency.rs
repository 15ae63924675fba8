//! `LATENCY`: the turns that took at least `latency-monitor-threshold`. Every client waits for a turn,
//! as it waits for a command in Redis.

use raftkv_host::stamp::unix_time;
use raftkv_protocol::redis::LatencyQuery;
use raftkv_protocol::redis::resp::{Version, put_array, put_bulk, put_integer, put_text};
use raftkv_util::vec_map::VecMap;
use std::collections::VecDeque;
use std::time::Duration;

/// As in Redis, an event keeps so many samples, and at most one for each second.
const LATENCY_SAMPLES_MAX: usize = 160;

#[derive(Debug, Default)]
pub struct Latency {
    /// 0: nothing is recorded.
    pub threshold_ms: u64,
    events: VecMap<&'static str, Event>,
}

#[derive(Debug, Default)]
struct Event {
    /// Seconds of Unix time and milliseconds, the oldest first. There is at least one.
    samples: VecDeque<(u64, u64)>,
    longest_ms: u64,
}

impl Latency {
    /// A turn has taken `work` beside its waits for syncs. `sync` is the longest that has ended lately.
    pub fn note_turn(&mut self, work: Duration, sync: Duration) {
        for (name, took) in [("aof-fsync-always", sync), ("command", work)] {
            if self.threshold_ms > 0 && took >= Duration::from_millis(self.threshold_ms) {
                self.note(name, unix_time().as_secs(), took.as_millis() as u64);
            }
        }
    }

    fn note(&mut self, name: &'static str, at_s: u64, ms: u64) {
        let Event { samples, longest_ms } = self.events.entry(name).or_default();
        *longest_ms = ms.max(*longest_ms);
        match samples.back_mut() {
            Some(newest) if newest.0 == at_s => newest.1 = ms.max(newest.1),
            _ => samples.push_back((at_s, ms)),
        }
        if samples.len() > LATENCY_SAMPLES_MAX {
            samples.pop_front();
        }
    }

    pub(super) fn answer(&mut self, query: &LatencyQuery, version: Version) -> Vec<u8> {
        let mut out = Vec::new();
        match query {
            LatencyQuery::Latest => {
                put_array(&mut out, self.events.len());
                for (name, Event { samples, longest_ms }) in &self.events {
                    let (at_s, ms) = samples.back().copied().unwrap_or_default();
                    put_array(&mut out, 4);
                    put_bulk(&mut out, name.as_bytes());
                    [at_s, ms, *longest_ms].iter().for_each(|it| put_integer(&mut out, *it as i64));
                }
            }
            LatencyQuery::History(wanted) => {
                let events = self.events.iter().filter(|(name, _)| name.as_bytes() == wanted);
                let samples: Vec<_> = events.flat_map(|(_, event)| &event.samples).collect();
                put_array(&mut out, samples.len());
                for (at_s, ms) in samples {
                    put_array(&mut out, 2);
                    put_integer(&mut out, *at_s as i64);
                    put_integer(&mut out, *ms as i64);
                }
            }
            LatencyQuery::Reset(names) => {
                let before = self.events.len();
                let is_named = |name: &str| names.iter().any(|it| it == name.as_bytes());
                self.events.retain(|name, _| !names.is_empty() && !is_named(name));
                put_integer(&mut out, (before - self.events.len()) as i64);
            }
            LatencyQuery::Histogram(_) => unreachable!("the counts of commands have those"),
            LatencyQuery::Doctor => put_text(&mut out, version, &self.in_words()),
        }
        out
    }

    fn in_words(&self) -> String {
        let mut text = match self.threshold_ms {
            0 => "Nothing is recorded until CONFIG SET latency-monitor-threshold MILLISECONDS.\n"
                .into(),
            ms => format!("This node records what takes {ms} ms or more.\n"),
        };
        for (name, Event { samples, longest_ms }) in &self.events {
            text += &format!("{name}: {} samples, at most {longest_ms} ms.\n", samples.len());
        }
        text + "SLOWLOG GET shows slow commands, and WHY says whether anything is wrong.\n"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_keeps_the_longest_sample_of_each_of_the_newest_seconds() {
        let mut latency = Latency::default();
        latency.note("command", 0, 900);
        for at_s in 1..=LATENCY_SAMPLES_MAX as u64 {
            [5, 7, 6].into_iter().for_each(|ms| latency.note("command", at_s, ms));
        }
        let latest = latency.answer(&LatencyQuery::Latest, Version::Resp2);
        assert_eq!(latest, b"*1\r\n*4\r\n$7\r\ncommand\r\n:160\r\n:7\r\n:900\r\n");
        let history = latency.answer(&LatencyQuery::History(b"command".into()), Version::Resp2);
        assert!(history.starts_with(b"*160\r\n*2\r\n:1\r\n:7\r\n"));
    }
}
