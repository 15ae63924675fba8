//! The schedulers of Sidekiq and Huey take due jobs from a sorted set with a script, which reads its
//! first members and then removes them. From a protected set, that removal is logged as a `ZPOPMIN`. So
//! the members are held like those of any other pop (`kv/queues/`).

use super::commands::Commands;
use crate::kv::redis::{Invocation, RedisOp, Row, Writing, row_named};
use crate::kv::{ReadOp, TransactionStep, parse_integer};
use crate::protocol::redis::Call;
use crate::protocol::redis::resp::put_integer;

impl Commands<'_, '_> {
    /// Returns the reply, or `None` if the command is no such removal.
    pub(super) fn pop_instead(&mut self, call: &Call<'_>) -> Result<Option<Vec<u8>>, String> {
        let Some((key, holder)) = self.scratch.hold else { return Ok(None) };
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
        // A holder has one hold.
        self.scratch.hold = None;
        let words = &Invocation::encode_words("zpopmin", &[key, count.to_string().as_bytes()]);
        let pop = Invocation::new(const { row_named("zpopmin") }, words, 0);
        let pop = Writing::Command(pop.held_by(holder));
        self.scratch.execute(&RedisOp::to_write(self.db, pop).into(), words.len())?;
        let mut reply = Vec::new();
        put_integer(&mut reply, count);
        Ok(Some(reply))
    }

    /// The reply of a read, if that is a number.
    fn number(&mut self, row: &'static Row, args: &[&[u8]]) -> Result<Option<i64>, String> {
        let words = &Invocation::encode_words(row.signature.name, args);
        let read = ReadOp::of_command(self.db, &Invocation::new(row, words, 0));
        let reply = self.scratch.execute(&TransactionStep::Read(read), 0)?.take_reply();
        Ok(reply.and_then(|reply| parse_integer(reply.strip_prefix(b":")?.trim_ascii_end())))
    }
}
