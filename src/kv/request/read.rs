//! Executes reads of more than one value on the present state.

use crate::entry::op::{Op, Ops, Step};
use crate::entry::transaction::STEP_ANSWER_BYTES;
use crate::etcd::{ETCD_ANSWER_BYTES_MAX, EtcdError, RangeRequest};
use crate::redis::{Bounds, Db, Invocation, ReadOnly, Reading, Run};
use crate::{
    Failure, FailureCode, Found, KeyAccess, KeyRecord, KeyStat, Limits, Range, ReadOp, Store,
    Transaction, VERSIONS_LEVEL, Value, WriteOp, glob,
};
use std::rc::Rc;

/// Bytes of each item in an answer besides its own.
const ITEM_BYTES: usize = 5;
/// The most steps of one read. Each key takes `Range::KEY_STEPS`. Matching it against a pattern takes at
/// most the product of both lengths. All these steps take some milliseconds, so that a turn stays short.
/// The reads of a transaction share them.
pub const RANGE_WORK_MAX: usize = 16 * 1024 * 1024;

/// What a read may still use.
#[derive(Debug, Clone, Copy)]
pub struct Budget {
    /// Bytes of keys and values in the answer.
    pub answer_bytes: usize,
    /// Steps; see [`RANGE_WORK_MAX`].
    pub(crate) work: usize,
}

impl Budget {
    pub fn of(answer_bytes: usize) -> Self {
        Budget { answer_bytes, work: RANGE_WORK_MAX }
    }

    /// Uses some steps, if there are as many.
    pub(crate) fn spend(&mut self, steps: usize) -> Result<(), EtcdError> {
        self.work = self.work.checked_sub(steps).ok_or(EtcdError::TooLarge)?;
        Ok(())
    }

    /// Steps that were used.
    pub fn worked(&self) -> usize {
        RANGE_WORK_MAX - self.work
    }
}

impl ReadOp {
    /// Fails if the answer would be too long or too much work, so nothing is left out silently. `number`
    /// must differ for each call. `now` is in milliseconds of Unix time.
    pub fn carry_out(
        &self,
        store: &Store,
        budget: &mut Budget,
        number: u64,
        now: u64,
    ) -> Result<Found, Failure> {
        match self {
            ReadOp::Values(keys) | ReadOp::Lengths(keys)
                if keys.iter().any(|key| store.is_collection(key)) =>
            {
                Err(Failure::wrong_type())
            }
            ReadOp::Redis(read) => match &read.what {
                Reading::Typed(op, sees) => {
                    op.execute_in(store, (read.db, *sees), budget, (number, now))
                }
                Reading::Command(encoded) => {
                    let command = (read.db, Reading::invocation(encoded));
                    Ok(run_at_once(store, command, (now, number), budget))
                }
                Reading::Index(_) => Err(Failure {
                    code: FailureCode::NotPossible,
                    message: "only a node can read an index; nothing was read".to_owned(),
                    leader: None,
                }),
            },
            ReadOp::Values(keys) => {
                let bytes = values_bytes(keys, store);
                let bytes_max = budget.answer_bytes;
                if bytes > bytes_max {
                    return Err(too_large(format!(
                        "the values have {bytes} bytes together, the limit of an answer is \
                         {bytes_max} bytes: ask for fewer keys at a time"
                    )));
                }
                Ok(Found::Values(keys.iter().map(|key| store.get(key)).collect()))
            }
            ReadOp::Lengths(keys) => {
                let length = |bytes| u32::try_from(bytes).expect("a value is shorter than 4 GiB");
                Ok(Found::Lengths(
                    keys.iter().map(|key| store.value_bytes(key).map(length)).collect(),
                ))
            }
            ReadOp::Range(range) => range.execute(store, budget),
            ReadOp::RandomKey => {
                Ok(Found::Values(vec![store.random_key(number).map(|key| key.share().into())]))
            }
            ReadOp::Expiry(key) => Ok(Found::Expiry { stay: store.stay_of(key), now }),
            ReadOp::Versions(keys) => {
                Ok(Found::Versions(keys.iter().map(|key| store.watched_version(key)).collect()))
            }
            ReadOp::Digest => {
                Ok(Found::Digest { digest: store.digest(), keys: store.key_count() as u64 })
            }
            ReadOp::Stat(_) | ReadOp::Etcd(_) if !store.counts_versions() => {
                Err(versions_not_counted())
            }
            ReadOp::Stat(key) => Ok(Found::Stat(store.stat(key))),
            ReadOp::Etcd(request) => Ok(Found::Etcd(store.etcd_range(request, budget))),
        }
    }

    /// The longest answer that this state can give, in bytes.
    pub fn answer_bytes(&self, store: &Store, limits: &Limits) -> usize {
        match self {
            ReadOp::Values(keys) => values_bytes(keys, store),
            ReadOp::Lengths(keys) => keys.len() * ITEM_BYTES,
            ReadOp::Range(Range { with_values: false, keys_max, .. }) => {
                let key_bytes = limits.key_bytes_max as usize + ITEM_BYTES;
                limits.answer_bytes_max().min((*keys_max as usize).saturating_mul(key_bytes))
            }
            ReadOp::Range(_) => limits.answer_bytes_max(),
            ReadOp::RandomKey => limits.key_bytes_max as usize,
            ReadOp::Versions(keys) => keys.len() * size_of::<u64>(),
            ReadOp::Expiry(_) | ReadOp::Digest => STEP_ANSWER_BYTES,
            ReadOp::Stat(_) => size_of::<KeyStat>(),
            ReadOp::Etcd(request) => store.range_answer_bytes(request),
            ReadOp::Redis(_) => self.step().answer_bytes(store, limits),
        }
    }

    /// The longest answer that is allowed, in bytes.
    pub fn answer_bytes_max(&self, limits: &Limits) -> usize {
        match self {
            ReadOp::Etcd(_) => ETCD_ANSWER_BYTES_MAX,
            ReadOp::Values(_)
            | ReadOp::Lengths(_)
            | ReadOp::Range(_)
            | ReadOp::RandomKey
            | ReadOp::Expiry(_)
            | ReadOp::Versions(_)
            | ReadOp::Digest
            | ReadOp::Stat(_)
            | ReadOp::Redis(_) => limits.answer_bytes_max(),
        }
    }

    /// The length of the longest key, bound or pattern in it, in bytes.
    pub fn key_bytes(&self) -> usize {
        match self {
            ReadOp::Values(keys) | ReadOp::Lengths(keys) | ReadOp::Versions(keys) => {
                keys.iter().map(|key| key.len()).max().unwrap_or(0)
            }
            ReadOp::Range(range) => {
                let bounds = [Some(&range.start), range.end.as_ref(), range.pattern.as_ref()];
                bounds.into_iter().flatten().map(|bytes| bytes.len()).max().unwrap_or(0)
            }
            ReadOp::Expiry(key) | ReadOp::Stat(key) => key.len(),
            ReadOp::Etcd(request) => {
                RangeRequest::read(request).map_or(0, |range| range.keys.key_bytes())
            }
            ReadOp::Redis(read) => read.typed().map_or(0, ReadOp::key_bytes),
            ReadOp::RandomKey | ReadOp::Digest => 0,
        }
    }

    /// The length of the longest key or pattern to which the limit of keys applies, in bytes. Bounds are
    /// exempt, because the next page begins at the last key plus a zero byte. So are the keys of etcd's
    /// ranges, whose clients know no such limit.
    pub(crate) fn limited_key_bytes(&self) -> usize {
        match self {
            ReadOp::Range(range) => range.pattern.as_ref().map_or(0, |pattern| pattern.len()),
            ReadOp::Etcd(_) => 0,
            ReadOp::Redis(read) => read.typed().map_or(0, ReadOp::limited_key_bytes),
            _ => self.key_bytes(),
        }
    }

    /// Whether its answer may end early, and say where to go on.
    pub fn is_paged(&self) -> bool {
        match self {
            ReadOp::Range(range) => range.partial,
            ReadOp::Redis(read) => read.typed().is_some_and(ReadOp::is_paged),
            _ => false,
        }
    }

    /// Whether it looks at keys that it does not name.
    pub fn is_search(&self) -> bool {
        match self {
            ReadOp::Range(_) => true,
            ReadOp::Redis(read) => match &read.what {
                Reading::Typed(op, _) => op.is_search(),
                Reading::Command(_) => false,
                Reading::Index(_) => true,
            },
            ReadOp::Etcd(request) => {
                RangeRequest::read(request).is_ok_and(|range| range.is_search())
            }
            ReadOp::Values(_)
            | ReadOp::Lengths(_)
            | ReadOp::RandomKey
            | ReadOp::Expiry(_)
            | ReadOp::Versions(_)
            | ReadOp::Digest
            | ReadOp::Stat(_) => false,
        }
    }

    /// The keys that a typed read names, and what a user needs for them. Ranges have bounds instead.
    pub(crate) fn named_keys(&self) -> (&[Rc<[u8]>], KeyAccess) {
        match self {
            ReadOp::Values(keys) => (keys, KeyAccess::READ),
            ReadOp::Lengths(keys) | ReadOp::Versions(keys) => (keys, KeyAccess::NONE),
            ReadOp::Expiry(key) | ReadOp::Stat(key) => (std::slice::from_ref(key), KeyAccess::READ),
            ReadOp::Range(_)
            | ReadOp::RandomKey
            | ReadOp::Digest
            | ReadOp::Etcd(_)
            | ReadOp::Redis(_) => (&[], KeyAccess::NONE),
        }
    }

    /// How many keys it asks for by name.
    pub fn keys(&self) -> usize {
        match self {
            ReadOp::Values(keys) | ReadOp::Lengths(keys) | ReadOp::Versions(keys) => keys.len(),
            ReadOp::Expiry(_) | ReadOp::Stat(_) | ReadOp::Etcd(_) => 1,
            ReadOp::Redis(read) => read.typed().map_or(1, ReadOp::keys),
            ReadOp::Range(_) | ReadOp::RandomKey | ReadOp::Digest => 0,
        }
    }
}

impl WriteOp<'_> {
    /// The longest answer that this state can give, in bytes, without what every answer has.
    pub fn answer_bytes(&self, store: &Store, limits: &Limits) -> usize {
        match self.ops() {
            Ops::One(step) => step.answer_bytes(store, limits),
            Ops::Transaction(transaction) => transaction.answer_bytes(store, limits),
        }
    }
}

impl Transaction<'_> {
    fn answer_bytes(&self, store: &Store, limits: &Limits) -> usize {
        if let Some(reply) = self.reply {
            return reply.len();
        }
        let bytes = self.steps.iter().map(|it| it.step().answer_bytes(store, limits));
        bytes
            .map(|bytes| STEP_ANSWER_BYTES + bytes)
            .sum::<usize>()
            .min(self.answer_bytes_max as usize)
    }
}

impl Step<'_> {
    /// For a command, this is only an estimate.
    #[inline(always)]
    pub fn answer_bytes(&self, store: &Store, limits: &Limits) -> usize {
        let store = store.database(self.db);
        match self.op {
            Op::Command(command) if command.grows && !command.is_slow => 0,
            Op::Command(command) => {
                Invocation { is_slow: false, ..command }.reply_bytes(store, limits)
            }
            Op::ReadCommand(encoded) => Reading::invocation(encoded).reply_bytes(store, limits),
            Op::Read(read, _) => store.map_or(0, |store| read.answer_bytes(store, limits)),
            op => op.returned_key().and_then(|key| store?.value_bytes(key)).unwrap_or(0),
        }
    }
}

/// For callers that cannot wait for another turn. The command fails if it needs more than the budget.
fn run_at_once(
    store: &Store,
    (db, invocation): (Db, Invocation<'_>),
    moment: (u64, u64),
    budget: &mut Budget,
) -> Found {
    let keyspace = &mut ReadOnly(Some(store));
    let bounds =
        Bounds { work: budget.work as u64, reply_bytes: budget.answer_bytes, ..Bounds::MAX };
    let mut run = Run::new((db, &invocation), moment, keyspace, bounds);
    let reply = run.resume(keyspace, bounds.work + 1).expect("it pauses only beyond its bounds");
    budget.work = budget.work.saturating_sub(run.work() as usize);
    Found::reply(reply)
}

fn values_bytes(keys: &[Rc<[u8]>], store: &Store) -> usize {
    keys.iter().map(|key| ITEM_BYTES + store.value_bytes(key).unwrap_or(0)).sum()
}

impl Range {
    pub(crate) const KEY_STEPS: usize = 32;

    /// Charges its steps to the budget. The caller charges the length of the answer.
    fn execute(&self, store: &Store, budget: &mut Budget) -> Result<Found, Failure> {
        let mut pairs = store.strings().between(&self.start, self.end.as_deref());
        let in_order =
            std::iter::from_fn(|| if self.reverse { pairs.next_back() } else { pairs.next() });
        self.collect(in_order.map(|record| (record.key, true, Some(record))), budget)
    }

    /// Answers from these keys, each with whether it has a wanted type, and its value.
    pub(crate) fn collect<'a>(
        &self,
        mut pairs: impl Iterator<Item = (&'a [u8], bool, Option<KeyRecord<'a>>)>,
        budget: &mut Budget,
    ) -> Result<Found, Failure> {
        let mut items: Vec<Value> = Vec::new();
        let (mut bytes, mut counted) = (0, 0);
        let bytes_max = budget.answer_bytes;
        while counted < self.keys_max {
            let Some((key, is_wanted, value)) = pairs.next() else {
                return Ok(Found::Keys { items, next: None });
            };
            let pattern_bytes = self.pattern.as_ref().map_or(0, |pattern| pattern.len());
            let value = value.filter(|_| self.with_values);
            let item_bytes =
                ITEM_BYTES + key.len() + value.map_or(0, |it| ITEM_BYTES + it.value_bytes());
            let left = budget.work.checked_sub(Self::KEY_STEPS + key.len() * pattern_bytes);
            budget.work = left.unwrap_or(0);
            let is_work = left.is_none();
            let fits = is_wanted
                && self.pattern.as_ref().is_none_or(|pattern| glob::matches(pattern, key));
            if is_work || (fits && bytes + item_bytes > bytes_max) {
                if !self.partial {
                    return Err(self.too_much(is_work, bytes_max));
                }
                // It always takes the first key, whatever that costs, so that a scan makes progress.
                if counted > 0 {
                    return Ok(Found::Keys { items, next: Some(key.into()) });
                }
            }
            if fits {
                bytes += item_bytes;
                items.push(key.into());
                items.extend(value.map(|record| record.value()));
            }
            counted += u32::from(fits || self.partial);
        }
        let next = pairs.next().filter(|_| self.partial).map(|(key, ..)| key.into());
        Ok(Found::Keys { items, next })
    }

    fn too_much(&self, is_work: bool, bytes_max: usize) -> Failure {
        let instead = if self.with_values { "give a LIMIT" } else { "use SCAN" };
        too_large(match is_work {
            true => format!("there are too many keys to look at in one go: {instead}"),
            false => format!("the answer would be longer than {bytes_max} bytes: {instead}"),
        })
    }
}

/// Requests about versions are refused so while a member does not count them.
pub fn versions_not_counted() -> Failure {
    let message = format!(
        "the versions of keys are not counted, because older nodes cannot do that: when all are \
         upgraded, \"RAFT LEVEL {VERSIONS_LEVEL}\" begins"
    );
    Failure { code: FailureCode::NotPossible, message, leader: None }
}

fn too_large(message: String) -> Failure {
    Failure { code: FailureCode::TooLarge, message, leader: None }
}
