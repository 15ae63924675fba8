//! `FT.ALTER`, the commands of aliases and the opening of a cursor, at the client's node.
//!
//! Each first reads the definitions that it concerns, whose prefixes its user must be allowed to read.
//! `FT.ALTER` then proposes the whole new definition, on the condition that the old one is still there.
//! So apply needs no parser, and two clients that add fields at once both succeed.

use super::RedisHandler;
use super::indexes::reply_of;
use super::pending::{AnswerContext, Pending, Progress};
use raftkv_kv::{Answer, IndexChange, IndexQuestion, IndexRead, Request};
use raftkv_protocol::redis::resp::{Version, error_reply, is_error};
use raftkv_protocol::redis::{IndexEdit, Reply};

/// Asks for the definition that has to be checked next.
pub(super) fn next_read(edit: &IndexEdit) -> Option<Request> {
    let name = match edit {
        IndexEdit::Alter { name, .. } | IndexEdit::OpenCursor { name, .. } => name,
        IndexEdit::Alias { unchecked, .. } => unchecked.last()?,
    };
    let read = IndexRead::new(IndexQuestion::Definition, &[name], Version::Resp2);
    Some(Request::Read(read.into_op()))
}

fn write(command: Vec<u8>) -> Request {
    Request::Write { command: command.into() }
}

impl RedisHandler {
    /// Takes the answer to one of the requests of an edit.
    pub(super) fn continue_index_edit(
        &mut self,
        context: &mut AnswerContext<'_>,
        mut edit: Box<IndexEdit>,
        answer: Answer,
        form: Reply,
    ) {
        let progress = match self.next_edit_request(context, &mut edit, answer, form) {
            Ok(request) => Progress::Ask(request.into()),
            Err(reply) => Progress::Reply(reply),
        };
        self.proceed(context, Pending::EditIndex(edit), progress);
    }

    /// `Err` has the reply, if there is no further request.
    fn next_edit_request(
        &mut self,
        context: &mut AnswerContext<'_>,
        edit: &mut IndexEdit,
        answer: Answer,
        form: Reply,
    ) -> Result<Request, Vec<u8>> {
        if !matches!(answer, Answer::Found { .. }) {
            let reply = reply_of(&answer, form);
            let is_overtaken = reply == error_reply(IndexChange::ALTERED_MEANWHILE);
            return next_read(edit).filter(|_| is_overtaken).ok_or(reply);
        }
        let reply = self.index_reply(context, answer, form);
        match edit {
            _ if is_error(&reply) => Err(reply),
            IndexEdit::Alter { name, fields } => {
                let change = IndexChange::adding_fields(name, &reply, fields);
                change.map(|it| write(it.to_bytes())).map_err(|why| error_reply(&why))
            }
            IndexEdit::OpenCursor { read, .. } => match read.take() {
                Some(read) => Ok(Request::Read(read.into_op())),
                None => Err(reply),
            },
            IndexEdit::Alias { unchecked, change } => {
                unchecked.pop();
                if unchecked.is_empty() {
                    return Ok(write(std::mem::take(change)));
                }
                Ok(next_read(edit).expect("a name is left"))
            }
        }
    }
}
