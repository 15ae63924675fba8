//! How the libraries name a job, in a queue and in the record that they write once they have it.
//!
//! From feature level 9 on, these names decide what entries do. So a change needs a new level.

use crate::FeatureLevel;
use crate::collections::Type;
use crate::redis::{Db, Invocation};
use crate::rules::RQ_JOB_STATUS;
use xxhash_rust::xxh3::xxh3_64_with_seed;

const CELERY_TAG: &[u8] = b"\"delivery_tag\"";
const CELERY_TASK: &[u8] = b"\"task\"";
const SIDEKIQ_ID: &[u8] = b"\"jid\"";
pub(super) const RQ_QUEUE: &[u8] = b"rq:queue:";
pub(super) const RQ_JOB: &[u8] = b"rq:job:";
const RQ_EXECUTIONS: &[u8] = b"rq:wip:";
const UUID_BYTES: usize = 36;

/// Who takes the job, and with which write it records it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Recorder {
    /// `HSET unacked TAG ...`
    Celery = 0,
    /// `HSET rq:job:ID status started`, because RQ 3.1 retries an abandoned job only if it has this
    /// status. At the latest `ZREM rq:wip:QUEUE ID:EXECUTION`: a job may fail before its start, and its
    /// hash may have another prefix. Below level 12, the `ZADD` of that member, which precedes both.
    Rq = 1,
    /// `LPUSH queue:NAME JOB`
    SidekiqScheduler = 2,
    /// `LPUSH huey.redis.NAME JOB`, or `ZADD` with priorities.
    HueyScheduler = 3,
    /// `RPUSH queue:NAME JOB`, only if it stops before the job is done.
    SidekiqWorker = 4,
}

/// A hash of a job's name, its recorder and its database.
pub(super) type JobId = u64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Job {
    pub recorder: Recorder,
    pub id: JobId,
}

impl Recorder {
    fn id(self, db: Db, name: &[u8]) -> JobId {
        xxh3_64_with_seed(name, u64::from(db) << 8 | self as u64)
    }
}

/// The job that an element of this key is, if its library may record it. Keys may have a prefix.
pub(super) fn job_in(db: Db, key: &[u8], key_type: Type, element: &[u8]) -> Option<Job> {
    let (recorder, name) = match key_type {
        Type::List if contains(key, RQ_QUEUE) => (Recorder::Rq, element),
        Type::List => match contains(key, b"queue:").then(|| sidekiq_id(element)) {
            Some(Some(id)) => (Recorder::SidekiqWorker, id),
            _ => (Recorder::Celery, celery_tag(element)?),
        },
        _ if contains(key, b"huey.schedule.") => (Recorder::HueyScheduler, first_uuid(element)?),
        _ if key.ends_with(b"schedule") || key.ends_with(b"retry") => {
            (Recorder::SidekiqScheduler, sidekiq_id(element)?)
        }
        _ => return None,
    };
    Some(Job { recorder, id: recorder.id(db, name) })
}

/// Visits the jobs that a command records at this level.
pub(super) fn visit_recorded(
    db: Db,
    command: &Invocation<'_>,
    level: FeatureLevel,
    mut visit: impl FnMut(JobId),
) {
    let mut arguments = command.arguments();
    let Some(key) = arguments.next() else { return };
    let mut visit = |recorder: Recorder, name: &[u8]| visit(recorder.id(db, name));
    match command.row.signature.name {
        "hset" | "hmset" if level >= RQ_JOB_STATUS && contains(key, RQ_JOB) => {
            let mut fields = std::iter::from_fn(|| Some((arguments.next()?, arguments.next()?)));
            if let Some(id) = after(key, RQ_JOB)
                && fields.any(|(field, value)| field == b"status" && value == b"started")
            {
                visit(Recorder::Rq, id);
            }
        }
        // The name of Celery's hash is a setting, and its tags are unique.
        "hset" => arguments.take(1).for_each(|tag| visit(Recorder::Celery, tag)),
        "zadd" if level < RQ_JOB_STATUS && contains(key, RQ_EXECUTIONS) => {
            arguments.last().into_iter().flat_map(rq_ids).for_each(|id| visit(Recorder::Rq, id));
        }
        // RQ's cleanup of abandoned executions uses `ZREMRANGEBYSCORE`, and so takes back no copy.
        "zrem" if level >= RQ_JOB_STATUS && contains(key, RQ_EXECUTIONS) => {
            arguments.flat_map(rq_ids).for_each(|id| visit(Recorder::Rq, id));
        }
        "lpush" | "zadd" if contains(key, b"huey.redis.") => {
            arguments.filter_map(first_uuid).for_each(|id| visit(Recorder::HueyScheduler, id));
        }
        "lpush" if contains(key, b"queue:") => {
            let ids = arguments.filter_map(sidekiq_id);
            ids.for_each(|id| visit(Recorder::SidekiqScheduler, id));
        }
        "rpush" if contains(key, b"queue:") => {
            let ids = arguments.filter_map(sidekiq_id);
            ids.for_each(|id| visit(Recorder::SidekiqWorker, id));
        }
        _ => {}
    }
}

/// Results and events are messages, too, but their consumers record nothing.
pub(super) fn is_celery_task(message: &[u8]) -> bool {
    json_text(message, CELERY_TASK).is_some()
}

/// The ids that a member of `rq:wip:QUEUE` may stand for. Before RQ 2, it has no execution.
fn rq_ids(member: &[u8]) -> impl Iterator<Item = &[u8]> {
    let colon = member.iter().rposition(|byte| *byte == b':');
    std::iter::once(member).chain(colon.map(|colon| &member[..colon]))
}

pub(super) fn sidekiq_id(job: &[u8]) -> Option<&[u8]> {
    json_text(job, SIDEKIQ_ID)
}

pub(super) fn celery_tag(message: &[u8]) -> Option<&[u8]> {
    json_text(message, CELERY_TAG)
}

#[inline]
pub(super) fn position_of(bytes: &[u8], part: &[u8]) -> Option<usize> {
    bytes.windows(part.len()).position(|it| it[0] == part[0] && it == part)
}

#[inline]
pub(super) fn contains(bytes: &[u8], part: &[u8]) -> bool {
    position_of(bytes, part).is_some()
}

/// What follows the first occurrence of `part`.
fn after<'a>(bytes: &'a [u8], part: &[u8]) -> Option<&'a [u8]> {
    Some(&bytes[position_of(bytes, part)? + part.len()..])
}

/// The string in the last field of this name. A job's own fields follow its arguments.
fn json_text<'a>(json: &'a [u8], name: &[u8]) -> Option<&'a [u8]> {
    let fields = json.strip_prefix(b"{")?;
    let at = fields.windows(name.len()).rposition(|it| it[1] == name[1] && it == name)?;
    let value = fields[at + name.len()..].trim_ascii_start().strip_prefix(b":")?;
    value.trim_ascii_start().strip_prefix(b"\"")?.split(|byte| *byte == b'"').next()
}

fn first_uuid(bytes: &[u8]) -> Option<&[u8]> {
    let fits = |(at, byte): (usize, &u8)| match at {
        8 | 13 | 18 | 23 => *byte == b'-',
        _ => byte.is_ascii_hexdigit(),
    };
    bytes.windows(UUID_BYTES).find(|it| it[8] == b'-' && it.iter().enumerate().all(fits))
}
