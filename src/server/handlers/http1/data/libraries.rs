//! The key layouts of the queue libraries that docs/guides/queues.md names.
//!
//! A name such as `retry` or `celery` says little by itself. So it counts as a library's only if the
//! database also has a key that the library always keeps beside it.

/// What the elements of a key are to their queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum JobState {
    Waiting,
    Active,
    Scheduled,
    Failed,
    Finished,
    /// They have returned to a protected queue too often.
    Parked,
    /// No jobs, but the library's own records.
    Internal,
}

impl JobState {
    pub(super) fn name(self) -> &'static str {
        ["waiting", "active", "scheduled", "failed", "finished", "parked", "internal"]
            [self as usize]
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct LibraryKey<'a> {
    pub library: &'static str,
    /// Empty: the key belongs to all queues of the library together.
    pub queue: &'a [u8],
    pub state: JobState,
}

/// Whether the database has a collection of this name.
type Exists<'a> = &'a dyn Fn(&[u8]) -> bool;

pub(super) fn recognise<'a>(key: &'a [u8], exists: Exists<'_>) -> Option<LibraryKey<'a>> {
    let of = |library| move |(queue, state)| LibraryKey { library, queue, state };
    rq(key)
        .map(of("RQ"))
        .or_else(|| bullmq(key, exists).map(of("BullMQ")))
        .or_else(|| sidekiq(key, exists).map(of("Sidekiq")))
        .or_else(|| celery(key, exists).map(of("Celery")))
}

fn split_at_colon(key: &[u8], at: Option<usize>) -> Option<(&[u8], &[u8])> {
    at.map(|at| (&key[..at], &key[at + 1..]))
}

fn first_word(key: &[u8]) -> Option<(&[u8], &[u8])> {
    split_at_colon(key, key.iter().position(|byte| *byte == b':'))
}

/// `rq:KIND:QUEUE`.
fn rq(key: &[u8]) -> Option<(&[u8], JobState)> {
    let (kind, queue) = first_word(key.strip_prefix(b"rq:")?)?;
    Some(match (kind, queue.strip_suffix(b":intermediate")) {
        (b"queue", Some(queue)) => (queue, JobState::Active),
        (b"queue", None) => (queue, JobState::Waiting),
        (b"wip", _) => (queue, JobState::Active),
        (b"scheduled" | b"deferred", _) => (queue, JobState::Scheduled),
        (b"failed", _) => (queue, JobState::Failed),
        (b"finished", _) => (queue, JobState::Finished),
        _ => (b"", JobState::Internal),
    })
}

/// `PREFIX:QUEUE:KIND`, beside the hash `PREFIX:QUEUE:meta`. The default prefix is `bull`.
fn bullmq<'a>(key: &'a [u8], exists: Exists<'_>) -> Option<(&'a [u8], JobState)> {
    let (base, kind) = split_at_colon(key, key.iter().rposition(|byte| *byte == b':'))?;
    let state = match kind {
        b"wait" | b"paused" | b"prioritized" => JobState::Waiting,
        b"active" => JobState::Active,
        b"delayed" | b"waiting-children" => JobState::Scheduled,
        b"failed" => JobState::Failed,
        b"completed" => JobState::Finished,
        b"marker" | b"events" | b"repeat" => JobState::Internal,
        b"logs" if key.starts_with(b"bull:") => return Some((b"", JobState::Internal)),
        _ => return None,
    };
    let with_other_prefix = || exists(&[base, b":meta"].concat()).then_some(base);
    Some((base.strip_prefix(b"bull:").or_else(with_other_prefix)?, state))
}

/// `queue:QUEUE`, and three sorted sets for all queues. Clients keep the set `queues`, and workers
/// the set `processes`.
fn sidekiq<'a>(key: &'a [u8], exists: Exists<'_>) -> Option<(&'a [u8], JobState)> {
    let found: (&[u8], _) = match key {
        b"schedule" | b"retry" => (b"", JobState::Scheduled),
        b"dead" => (b"", JobState::Failed),
        _ => (key.strip_prefix(b"queue:")?, JobState::Waiting),
    };
    (exists(b"queues") || exists(b"processes")).then_some(found)
}

/// `QUEUE`, and a list for each further priority, beside the set `_kombu.binding.QUEUE`.
fn celery<'a>(key: &'a [u8], exists: Exists<'_>) -> Option<(&'a [u8], JobState)> {
    const BEFORE_PRIORITY: &[u8] = b"\x06\x16";
    if key == b"unacked_index" {
        return Some((b"", JobState::Active));
    }
    let end = key.windows(2).position(|pair| pair == BEFORE_PRIORITY);
    let queue = &key[..end.unwrap_or(key.len())];
    exists(&[b"_kombu.binding.", queue].concat()).then_some((queue, JobState::Waiting))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn described(key: &str, beside: &str) -> String {
        let found = recognise(key.as_bytes(), &|other| other == beside.as_bytes());
        found.map_or(String::new(), |LibraryKey { library, queue, state }| {
            format!("{library}/{}/{}", String::from_utf8_lossy(queue), state.name())
        })
    }

    #[test]
    fn keys_are_recognised_by_their_names_and_their_neighbours() {
        for (key, beside, expected) in [
            ("rq:queue:a:b", "", "RQ/a:b/waiting"),
            ("rq:queue:a:intermediate", "", "RQ/a/active"),
            ("rq:results:7", "", "RQ//internal"),
            ("bull:mail:delayed", "", "BullMQ/mail/scheduled"),
            ("{shop}:mail:wait", "{shop}:mail:meta", "BullMQ/{shop}:mail/waiting"),
            ("users:active", "", ""),
            ("queue:low", "queues", "Sidekiq/low/waiting"),
            ("dead", "processes", "Sidekiq//failed"),
            ("retry", "", ""),
            ("celery\x06\x163", "_kombu.binding.celery", "Celery/celery/waiting"),
            ("celery", "", ""),
            ("", "", ""),
        ] {
            assert_eq!(described(key, beside), expected, "{key:?}");
        }
    }
}
