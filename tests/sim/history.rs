//! Judges what the clients saw from outside, without the log: only by the times of calls and returns.

use super::clients::Record;
use super::revisions::{Swap, without_header};
use super::world::World;
use raftkv_kv::{
    Answer, Command, Expiry, Found, Outcome, ReadOp, Refusal, Request, StepOutcome, TimedOp,
    TransactionStep, WriteOp,
};
use raftkv_linearizable::{self as linearizable, Call, Op, Res};

/// States that the search for an order may visit for one key. If it needs more, only the check of each
/// answer against the log counts.
const STATES_MAX: usize = 200_000;

impl World {
    /// Returns false if the search found no order, but did not rule one out either.
    pub fn check_history(&self) -> bool {
        let unanswered = self.clients.unanswered();
        let records = self.clients.history.iter().chain(&unanswered);
        // Only the log judges jobs.
        let records = records.filter(|record| match &record.request {
            Request::Write { command } => self.judge.model.redis.job(command).is_none(),
            _ => true,
        });
        let keys: Vec<Vec<u8>> = self.judge.model.newest().map(|(key, _)| key.to_vec()).collect();
        let ops: Vec<Op> = records.flat_map(|record| ops(record, &keys)).collect();
        match linearizable::check(&ops, STATES_MAX) {
            Ok(()) => true,
            Err(violation) if violation.is_undecided() => false,
            Err(violation) => panic!("linearizability: {violation}"),
        }
    }
}

/// What a request does to each key. This check does not see that one request may change several keys at
/// the same moment. The log shows that.
fn ops(record: &Record, keys: &[Vec<u8>]) -> Vec<Op> {
    let answer = record.answer.as_ref().map(|(_, answer)| answer);
    match &record.request {
        Request::Digest
        | Request::Backup(_)
        | Request::Member(_)
        | Request::Read(_)
        | Request::Lease(_) => Vec::new(),
        Request::Get { key } => {
            let result = answer.map(|answer| match answer {
                Answer::Value { value, .. } => value_read(value.as_deref()),
                other => unreachable!("{other:?} is not a value"),
            });
            vec![op(record, key, Call::Get, result)]
        }
        Request::Write { command } => {
            let wanted = match Command::decode(command) {
                Ok(Command::Write { op, .. }) => op,
                Ok(Command::Txn(txn)) => return swap(record, keys, &Swap::read(txn.request)),
                _ => return Vec::new(),
            };
            let outcome = answer.map(|answer| match answer {
                Answer::Written { outcome, .. } => outcome,
                other => unreachable!("{other:?} is not about a write"),
            });
            write_ops(record, keys, wanted, outcome)
        }
    }
}

/// A transaction that puts a key and may delete others, or does nothing. This check does not know
/// revisions.
fn swap(record: &Record, keys: &[Vec<u8>], swap: &Swap) -> Vec<Op> {
    let answer = record.answer.as_ref().map(|(_, answer)| answer);
    let failed = Swap::outcome(0, false);
    match answer {
        Some(Answer::Written { outcome, .. }) if without_header(outcome) == failed => {
            vec![op(record, &swap.key, Call::Get, None)]
        }
        answer => {
            let cleared = keys.iter().filter(|key| swap.deletes(key)).map(|key| (key, Call::Clear));
            let calls = cleared.chain([(&swap.key, Call::Put(swap.value.clone()))]);
            calls.map(|(key, call)| op(record, key, call, answer.map(|_| Res::Put))).collect()
        }
    }
}

fn op(record: &Record, key: &[u8], call: Call, result: Option<Res>) -> Op {
    let at = record.answer.as_ref().map(|(at, _)| *at);
    Op {
        client: record.client as u32,
        key: key.to_vec(),
        call,
        invoked: record.invoked,
        returned: at.filter(|_| result.is_some()),
        result,
    }
}

fn write_ops(
    record: &Record,
    keys: &[Vec<u8>],
    wanted: WriteOp<'_>,
    outcome: Option<&Outcome>,
) -> Vec<Op> {
    let (key, call) = match wanted {
        WriteOp::Put { key, value } => (key, Call::Put(value.to_vec())),
        WriteOp::Delete { key } => (key, Call::Delete),
        WriteOp::CompareAndSet { key, expected, value } => {
            let expected = expected.map(<[u8]>::to_vec);
            (key, Call::CompareAndSet { expected, value: value.to_vec() })
        }
        WriteOp::Increment { key, delta } => (key, Call::Increment(delta)),
        WriteOp::Flush => {
            let result = outcome.map(|_| Res::Put);
            return keys.iter().map(|key| op(record, key, Call::Clear, result.clone())).collect();
        }
        WriteOp::Timed { op, .. } => return timed_ops(record, keys, op, outcome),
        other => unreachable!("no client of the simulation sends {other:?}"),
    };
    vec![op(record, key, call, outcome.map(result))]
}

fn timed_ops(
    record: &Record,
    keys: &[Vec<u8>],
    wanted: TimedOp<'_>,
    outcome: Option<&Outcome>,
) -> Vec<Op> {
    match wanted {
        TimedOp::Set { key, value, .. } => {
            let put = op(record, key, Call::Put(value.to_vec()), outcome.map(|_| Res::Put));
            vec![put, goes_by_itself(record, key)]
        }
        TimedOp::Expire { key, expiry: Expiry::After(_), .. } => vec![goes_by_itself(record, key)],
        TimedOp::Transaction(transaction) => {
            let outcomes = match outcome {
                None => None,
                Some(Outcome::Transaction(Some(outcomes))) => Some(outcomes),
                // The transaction was carried out, but the answers to its steps are lost.
                Some(Outcome::Refused(Refusal::AnswerForgotten)) => None,
                Some(_) => return Vec::new(),
            };
            let of_step = |(at, step): (usize, TransactionStep<'_>)| {
                let outcome = outcomes.map(|outcomes| &outcomes[at]);
                step_ops(record, keys, step, outcome)
            };
            transaction.steps.iter().enumerate().flat_map(of_step).collect()
        }
        _ => Vec::new(),
    }
}

fn step_ops(
    record: &Record,
    keys: &[Vec<u8>],
    step: TransactionStep<'_>,
    outcome: Option<&StepOutcome>,
) -> Vec<Op> {
    let written = outcome.and_then(|outcome| match outcome {
        StepOutcome::Written(outcome) => Some(outcome),
        StepOutcome::Found(_) => None,
    });
    match (step, outcome) {
        (TransactionStep::Write(op), _) => write_ops(record, keys, op, written),
        (TransactionStep::Timed(op), _) => timed_ops(record, keys, op, written),
        (
            TransactionStep::Read(ReadOp::Values(read)),
            Some(StepOutcome::Found(Found::Values(values))),
        ) => read
            .iter()
            .zip(values)
            .map(|(key, value)| op(record, key, Call::Get, Some(value_read(value.as_deref()))))
            .collect(),
        (TransactionStep::Read(_), _) => Vec::new(),
    }
}

/// The key may expire at any later moment, or never: this check does not know the clocks.
fn goes_by_itself(record: &Record, key: &[u8]) -> Op {
    op(record, key, Call::Delete, None)
}

fn value_read(value: Option<&[u8]>) -> Res {
    Res::Value(value.map(<[u8]>::to_vec))
}

fn result(outcome: &Outcome) -> Res {
    match outcome {
        Outcome::Put => Res::Put,
        Outcome::Deleted(existed) => Res::Deleted(*existed),
        Outcome::Swapped(swapped) => Res::Swapped(*swapped),
        Outcome::Counter(sum) => Res::Counter(*sum),
        Outcome::Refused(Refusal::NotAnInteger) => Res::NotAnInteger,
        Outcome::Refused(Refusal::Overflow) => Res::Overflow,
        other => unreachable!("{other:?} is not about a key"),
    }
}
