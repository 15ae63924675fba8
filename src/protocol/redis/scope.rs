//! The form in which a command goes to the store, which depends on its connection.

use super::action::{Action, Parsed, ask, read};
use super::reply::{Format, Shape};
use super::resp::Version;
use raftkv_kv::collections::Type;
use raftkv_kv::redis::{Db, Reading, RedisOp, Sees, Writing};
use raftkv_kv::{Command, ReadOp, Request, TimedOp, TransactionStep, WriteOp};

/// Space for what a command has before an operation in a database.
const PLACED_HEAD_BYTES: usize = 32;

#[derive(Debug, Clone, Copy, Default)]
pub struct Scope {
    pub db: Db,
    pub version: Version,
    /// The command is part of a transaction, so it gets into the log even if it only reads.
    pub is_queued: bool,
}

impl Scope {
    /// A read that sees the keys of all types, or of one.
    pub fn read_keys(&self, op: ReadOp, only: Option<Type>) -> ReadOp {
        ReadOp::in_database(self.db, Reading::Typed(op, Sees::Keys(only)))
    }

    /// The same operation in the database of the connection.
    pub fn read_here(&self, op: ReadOp) -> ReadOp {
        if self.db == 0 {
            op
        } else {
            ReadOp::in_database(self.db, Reading::Typed(op, Sees::Strings))
        }
    }

    /// Moves a typed operation into the database of the connection.
    #[inline]
    pub(super) fn place(&self, action: Action) -> Parsed {
        match action {
            Action::Store { request, format } if self.db != 0 => {
                self.place_request(request, format)
            }
            action => Ok(action),
        }
    }

    fn place_request(&self, request: Request, format: Format) -> Parsed {
        match request {
            Request::Get { key } => read(self.read_here(ReadOp::Values(vec![key])), Shape::First),
            Request::Read(ReadOp::Stat(_)) => Err("ERR only database 0 has revisions".to_owned()),
            Request::Read(op) if !matches!(op, ReadOp::Redis(_)) => {
                read(self.read_here(op), format)
            }
            Request::Write { ref command } => match Command::decode(command) {
                Ok(Command::Write { request: None, op })
                    if !matches!(op, WriteOp::Timed { op: TimedOp::Redis(_), .. }) =>
                {
                    let mut step = Vec::with_capacity(command.len());
                    TransactionStep::from(op).encode(&mut step);
                    // Each form is freed once the next is made, so a long one is there only twice.
                    drop(request);
                    let mut placed = Vec::with_capacity(PLACED_HEAD_BYTES + step.len());
                    let op = RedisOp::to_write(self.db, Writing::Op(&step));
                    Command::Write { request: None, op }.encode(&mut placed);
                    drop(step);
                    ask(Request::Write { command: placed.into() }, format)
                }
                _ => ask(request, format),
            },
            request => ask(request, format),
        }
    }
}
