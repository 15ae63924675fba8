//! The schedulers of Sidekiq and Huey take due jobs from a sorted set with a script, which reads its
//! first members, removes them and returns them. From a protected set, that removal is logged as a
//! `ZPOPMIN`. So the members are held like those of any other pop (`kv/queues/`).

use super::commands::Commands;
use super::scratch::Scratch;
use raftkv_kv::entry::op::{Op, Ops, Step};
use raftkv_kv::redis::{Invocation, RedisOp, Row, Writing, row_named};
use raftkv_kv::{ReadOp, StepBuffer, TransactionStep, parse_integer};
use raftkv_protocol::redis::Call;
use raftkv_protocol::redis::resp::put_integer;

/// The protected key of a script.
pub struct ScriptHold<'a> {
    key: &'a [u8],
    /// The [`Invocation::holder`] for what the script takes from it.
    holder: Vec<u8>,
    /// The first member that it has taken, as a string of RESP.
    first: Option<Vec<u8>>,
}

impl<'a> ScriptHold<'a> {
    pub fn new(key: &'a [u8], holder: Vec<u8>) -> Self {
        ScriptHold { key, holder, first: None }
    }
}

impl Scratch<'_> {
    /// The script has ended with this reply. What it has taken is held only if the client gets it, and
    /// the script has not stored it elsewhere. Otherwise a failure would undo the cancellation of a job.
    pub fn hold_returned_members(&mut self, reply: &[u8]) {
        let Some(ScriptHold { holder, first: Some(first), .. }) = self.hold.take() else { return };
        if self.steps.steps().count() != 1 || memchr::memmem::find(reply, &first).is_none() {
            return;
        }
        let mut held = StepBuffer::default();
        for only in self.steps.steps().iter() {
            let Ops::One(Step { db, op: Op::Command(pop), .. }) = only.ops() else { return };
            held.push(&RedisOp::to_write(db, Writing::Command(pop.held_by(&holder))).into());
        }
        self.steps = held;
    }
}

impl Commands<'_, '_> {
    /// Returns the reply, or `None` if the command is no such removal.
    pub(super) fn pop_instead(&mut self, call: &Call<'_>) -> Result<Option<Vec<u8>>, String> {
        let Some(ScriptHold { key, first: None, .. }) = self.scratch.hold else { return Ok(None) };
        let count = match (call.row.name, call.args) {
            ("zrem", [named, _]) if *named == key => {
                i64::from(self.number(const { row_named("zrank") }, call.args)? == Some(0))
            }
            ("zremrangebyscore", [named, b"-inf", _]) if *named == key => {
                self.number(const { row_named("zcount") }, call.args)?.unwrap_or(0)
            }
            _ => 0,
        };
        if count == 0 {
            return Ok(None);
        }
        let first = self.read(const { row_named("zrange") }, &[key, b"0", b"0"])?;
        if let Some(hold) = &mut self.scratch.hold {
            hold.first = first.strip_prefix(b"*1\r\n").map(Vec::from);
        }
        let words = &Invocation::encode_words("zpopmin", &[key, count.to_string().as_bytes()]);
        let pop = Writing::Command(Invocation::new(const { row_named("zpopmin") }, words, 0));
        self.scratch.execute(&RedisOp::to_write(self.db, pop).into(), words.len())?;
        let mut reply = Vec::new();
        put_integer(&mut reply, count);
        Ok(Some(reply))
    }

    fn read(&mut self, row: &'static Row, args: &[&[u8]]) -> Result<Vec<u8>, String> {
        let words = &Invocation::encode_words(row.signature.name, args);
        let read = ReadOp::of_command(self.db, &Invocation::new(row, words, 0));
        Ok(self.scratch.execute(&TransactionStep::Read(read), 0)?.take_reply().unwrap_or_default())
    }

    /// The reply of a read, if that is a number.
    fn number(&mut self, row: &'static Row, args: &[&[u8]]) -> Result<Option<i64>, String> {
        let reply = self.read(row, args)?;
        Ok(reply.strip_prefix(b":").and_then(|it| parse_integer(it.trim_ascii_end())))
    }
}
