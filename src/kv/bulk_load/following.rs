//! The cluster as a replica of a Redis: what `cltraft import --follow` keeps in the state, from feature
//! level 9 on.
//!
//! ```text
//!       Begin            LoadStep::Finish            CutOver, by the import
//! ---> first copy, incomplete ---------> whole copy ------------------------> ended
//!                                                    Promote, by an operator
//! ```
//!
//! Until the end, only the import's session may write, and no key expires or is evicted. Apply decides
//! that, so it holds in every protocol and under every leader. The end closes the session, so an import
//! that still runs can write nothing more.
//!
//! An exclusive load refuses the same writes. It needs no session, because it only sends its own steps.

use super::{ExistingKeys, Load, LoadStep, Loads};
use crate::entry::op::{Op, Ops, Step};
use crate::etcd::{TouchKind, touched};
use crate::machine::session::Sessions;
use crate::{
    Answer, Cause, Command, Failure, FailureCode, FunctionsChange, LeaseChange, Outcome, Store,
};
use raftkv_raft::{Index, NodeId};
use raftkv_util::codec::{Malformed, Reader, put_blob, put_bool, put_u8, put_u64};
use raftkv_util::resp::error_reply;

/// The first sentence is Redis's, which libraries look for.
pub const READ_ONLY_REPLICA: &str = "READONLY You can't write against a read only replica. The \
    cluster follows a Redis until `cltraft import --cut-over`; nothing was done";

/// The first word is Redis's, after which libraries connect again.
pub const LOADING: &str = "LOADING a restore or an import is incomplete; nothing was done. Wait \
    for it, run it again, or end it with `cltraft restore --abort`";

const BEGIN: u8 = 0;
const KEEP_ALIVE: u8 = 1;
const FUNCTIONS: u8 = 2;
const CUT_OVER: u8 = 3;
const CANCEL: u8 = 4;
const PROMOTE: u8 = 5;

/// Hashes by which `cltraft` recognises the Redis that the copy is of.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FollowedRedis {
    /// Of its replication id, which a restart changes.
    pub history: u64,
    pub address: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FollowStep<'a> {
    /// Begins the first copy. Unless `successor_of` is 0, that import must still be followed.
    Begin { session: u64, redis: FollowedRedis, replaces: bool, successor_of: u64 },
    /// Shows whether the cluster still follows this import, and keeps its session from being forgotten.
    KeepAlive,
    /// An encoded [`FunctionsChange`], which cannot belong to a session. The outcome is its reply.
    Functions(&'a [u8]),
    /// Ends the following with all writes of Redis, unless this attempt was cancelled.
    CutOver { attempt: u64 },
    /// From anybody. If it is accepted, no attempt up to this one can succeed any more.
    Cancel { attempt: u64 },
    /// From anybody: `REPLICAOF NO ONE`. It is refused only for an incomplete first copy.
    Promote { keeps_incomplete: bool },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FollowStage {
    Active = 0,
    CutOver = 1,
    Promoted = 2,
}

/// The newest import that has followed. It stays after its end, so that a cut-over learns its outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FollowState {
    /// The id of the load.
    pub id: u64,
    session: u64,
    pub redis: FollowedRedis,
    /// The number of the first attempt to cut over that is not cancelled.
    pub attempt: u64,
    pub stage: FollowStage,
}

impl FollowedRedis {
    fn encode(self, out: &mut Vec<u8>) {
        put_u64(out, self.history);
        put_u64(out, self.address);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(FollowedRedis { history: reader.u64("history")?, address: reader.u64("address")? })
    }
}

impl<'a> FollowStep<'a> {
    /// The id for the steps that anybody may send.
    pub const ANY_IMPORT: u64 = 1;

    pub fn to_command(self, id: u64) -> Vec<u8> {
        Load { id, step: LoadStep::Follow(self) }.to_bytes()
    }

    pub(super) fn encode(self, out: &mut Vec<u8>) {
        match self {
            FollowStep::Begin { session, redis, replaces, successor_of } => {
                put_u8(out, BEGIN);
                put_u64(out, session);
                redis.encode(out);
                put_bool(out, replaces);
                put_u64(out, successor_of);
            }
            FollowStep::KeepAlive => put_u8(out, KEEP_ALIVE),
            FollowStep::Functions(change) => {
                put_u8(out, FUNCTIONS);
                put_blob(out, change);
            }
            FollowStep::CutOver { attempt } => {
                put_u8(out, CUT_OVER);
                put_u64(out, attempt);
            }
            FollowStep::Cancel { attempt } => {
                put_u8(out, CANCEL);
                put_u64(out, attempt);
            }
            FollowStep::Promote { keeps_incomplete } => {
                put_u8(out, PROMOTE);
                put_bool(out, keeps_incomplete);
            }
        }
    }

    pub(super) fn read(reader: &mut Reader<'a>) -> Result<Self, Malformed> {
        const WHAT: &str = "step of an import that follows";
        Ok(match reader.u8(WHAT)? {
            BEGIN => FollowStep::Begin {
                session: reader.u64("session")?,
                redis: FollowedRedis::read(reader)?,
                replaces: reader.bool("whether an import replaces keys")?,
                successor_of: reader.u64("id of a load")?,
            },
            KEEP_ALIVE => FollowStep::KeepAlive,
            FUNCTIONS => {
                let change = reader.blob("change of functions")?;
                FunctionsChange::decode(change)?;
                FollowStep::Functions(change)
            }
            CUT_OVER => FollowStep::CutOver { attempt: reader.u64("attempt")? },
            CANCEL => FollowStep::Cancel { attempt: reader.u64("attempt")? },
            PROMOTE => {
                FollowStep::Promote { keeps_incomplete: reader.bool("whether a part is kept")? }
            }
            _ => return Err(Malformed(WHAT)),
        })
    }
}

impl FollowState {
    pub(crate) const ENCODED_BYTES: usize = 41;

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        put_u64(out, self.id);
        put_u64(out, self.session);
        self.redis.encode(out);
        put_u64(out, self.attempt);
        put_u8(out, self.stage as u8);
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        const WHAT: &str = "stage of an import";
        let stages = [FollowStage::Active, FollowStage::CutOver, FollowStage::Promoted];
        Ok(FollowState {
            id: reader.u64("id of a load")?,
            session: reader.u64("session")?,
            redis: FollowedRedis::read(reader)?,
            attempt: reader.u64("attempt")?,
            stage: *stages.get(usize::from(reader.u8(WHAT)?)).ok_or(Malformed(WHAT))?,
        })
    }
}

fn may_change_keys(command: &Command<'_>) -> bool {
    let mut writes = false;
    match command {
        Command::Write { op, .. } => op.ops().for_each_step(|step| {
            let is_harmless =
                matches!(step.op, Op::Watch { .. } | Op::RemoveExpired { .. } | Op::Publish { .. });
            writes |= !step.op.is_read() && !is_harmless;
        }),
        Command::Txn(txn) => {
            touched(txn.request, &mut |it| writes |= !matches!(it.kind, TouchKind::Read));
        }
        Command::Lease(LeaseChange::Grant { .. }) => writes = true,
        // No key of a Redis has a lease, and a load leaves out the keys of a lease that has ended.
        Command::Lease(LeaseChange::End(_))
        | Command::OpenSession
        | Command::Users(_)
        | Command::Compact { .. } => {}
    }
    writes
}

impl Loads {
    /// Whether only an import or an exclusive load may write.
    #[inline]
    pub fn has_one_writer(&self) -> bool {
        self.is_exclusive || self.active_import().is_some()
    }

    /// The outcome of a command that only that writer may send. No session remembers it.
    #[cold]
    pub fn refusal_of(&self, command: &Command<'_>) -> Option<Outcome> {
        let (session, ops) = match command {
            Command::Write { request, op } => (request.map(|it| it.session), Some(op.ops())),
            _ => (None, None),
        };
        if let Some(import) = self.active_import() {
            let is_refused = session != Some(import.session) && may_change_keys(command);
            return is_refused.then(Outcome::read_only);
        }
        // `FLUSHALL` ends a load. A transaction that only reads would see a part of the keys.
        let is_refused = match ops {
            Some(Ops::One(Step { op: Op::FlushAll, .. })) => false,
            Some(Ops::Transaction(_)) => true,
            _ => may_change_keys(command),
        };
        is_refused.then(|| Outcome::reply(error_reply(LOADING)))
    }

    /// The import that the cluster follows now.
    #[inline]
    pub fn active_import(&self) -> Option<&FollowState> {
        self.import.as_ref().filter(|import| import.stage == FollowStage::Active)
    }

    /// Applies the entry with this log index.
    pub fn apply(
        &mut self,
        load: &Load<'_>,
        index: Index,
        store: &mut Store,
        sessions: &mut Sessions,
    ) -> Outcome {
        let is_foreign = self.active_import().is_some_and(|import| import.id != load.id);
        match load.step {
            LoadStep::Follow(step) => {
                Outcome::Swapped(self.apply_follow(load.id, step, index, store, sessions))
            }
            LoadStep::Begin { existing: ExistingKeys::Resume, .. } if is_foreign => {
                Outcome::Swapped(false)
            }
            LoadStep::Begin { existing: ExistingKeys::Refuse, .. }
            | LoadStep::Raise { .. }
            | LoadStep::Abort
            | LoadStep::Open
                if is_foreign =>
            {
                Outcome::read_only()
            }
            LoadStep::Abort => Outcome::Swapped(self.keep_what_has_arrived(index, store)),
            LoadStep::Begin { .. } => {
                let outcome = self.apply_step(load, index, store);
                if outcome == Outcome::Swapped(true) {
                    self.forget_import(sessions);
                }
                outcome
            }
            _ => {
                // The first copy may take long, and does not use the session.
                if let Some(import) = self.active_import() {
                    sessions.touch(import.session, index);
                }
                self.apply_step(load, index, store)
            }
        }
    }

    /// Returns false if no load is incomplete.
    fn keep_what_has_arrived(&mut self, index: Index, store: &mut Store) -> bool {
        let finish = Load { id: self.incomplete, step: LoadStep::Finish { above: 0 } };
        self.is_incomplete() && self.apply_step(&finish, index, store) == Outcome::Swapped(true)
    }

    pub fn forget_import(&mut self, sessions: &mut Sessions) {
        if let Some(import) = self.import.take() {
            sessions.close(import.session);
        }
    }

    fn end_import(&mut self, stage: FollowStage, sessions: &mut Sessions) {
        if let Some(import) = self.import.as_mut().filter(|it| it.stage == FollowStage::Active) {
            import.stage = stage;
            sessions.close(import.session);
        }
    }

    /// Returns whether the step is accepted.
    fn apply_follow(
        &mut self,
        id: u64,
        step: FollowStep<'_>,
        index: Index,
        store: &mut Store,
        sessions: &mut Sessions,
    ) -> bool {
        let active = self.active_import().copied();
        let own = active.filter(|import| import.id == id);
        match step {
            FollowStep::Begin { .. } if self.import.is_some_and(|it| it.id == id) => own.is_some(),
            FollowStep::Begin { session, redis, replaces, successor_of } => {
                let may_begin = match successor_of {
                    0 => replaces || active.is_none() || store.total_keys() == 0,
                    _ => active.is_some_and(|import| import.id == successor_of),
                };
                let existing = if replaces { ExistingKeys::Replace } else { ExistingKeys::Refuse };
                let begin =
                    Load { id, step: LoadStep::Begin { above: 0, existing, is_exclusive: false } };
                if !may_begin || self.apply_step(&begin, index, store) != Outcome::Swapped(true) {
                    return false;
                }
                self.forget_import(sessions);
                let stage = FollowStage::Active;
                self.import = Some(FollowState { id, session, redis, attempt: 0, stage });
                true
            }
            FollowStep::KeepAlive | FollowStep::Functions(_) => {
                let Some(import) = own else { return false };
                sessions.touch(import.session, index);
                true
            }
            FollowStep::CutOver { attempt } => {
                if own.is_some_and(|import| attempt >= import.attempt) && !self.is_incomplete() {
                    self.end_import(FollowStage::CutOver, sessions);
                }
                self.import.is_some_and(|it| it.id == id && it.stage == FollowStage::CutOver)
            }
            FollowStep::Cancel { attempt } => {
                let Some(import) = active else { return false };
                let attempt = import.attempt.max(attempt.saturating_add(1));
                self.import = Some(FollowState { attempt, ..import });
                true
            }
            FollowStep::Promote { keeps_incomplete } => {
                if self.is_incomplete() && (active.is_some() || self.has_following_tag()) {
                    if !keeps_incomplete {
                        return false;
                    }
                    self.keep_what_has_arrived(index, store);
                }
                self.end_import(FollowStage::Promoted, sessions);
                true
            }
        }
    }
}

impl Outcome {
    /// Of a write that apply has refused because the cluster follows. No session remembers it.
    pub(crate) fn read_only() -> Outcome {
        Outcome::reply(error_reply(READ_ONLY_REPLICA))
    }
}

impl Failure {
    pub(crate) fn read_only() -> Failure {
        let message = READ_ONLY_REPLICA.to_owned();
        Failure { code: FailureCode::NotPossible, message, leader: None }
    }

    /// Binary clients try again after this code.
    pub fn loading() -> Failure {
        Failure { code: FailureCode::Overloaded, message: LOADING.to_owned(), leader: None }
    }

    /// Every protocol can report a failure, so an outcome of [`Loads::refusal_of`] becomes one.
    #[inline]
    pub fn of_refusal(outcome: &Outcome) -> Option<Failure> {
        match Cause::of_reply(outcome.as_reply()?)? {
            Cause::ReadOnly => Some(Failure::read_only()),
            Cause::Loading => Some(Failure::loading()),
            _ => None,
        }
    }
}

impl Answer {
    /// The answer to an applied write.
    #[inline]
    pub fn of_entry(outcome: Outcome, index: Index, leader: NodeId) -> Answer {
        match Failure::of_refusal(&outcome) {
            Some(failure) => Answer::Failed(failure),
            None => Answer::Written { outcome, index, leader },
        }
    }
}
