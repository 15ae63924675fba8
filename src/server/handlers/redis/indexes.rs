//! The reads of search indexes, and `FT.DROPINDEX`, at the client's node.
//!
//! A user needs the permission to read all prefixes of an index. Each answer names those, so the check
//! comes before the reply. `FT.DROPINDEX DD` reads a page of keys, deletes them as `DEL` does, and so
//! on. It drops the index last, so a client can repeat a command that has failed.

use super::RedisHandler;
use super::pending::{AnswerContext, Pending, Progress};
use crate::admission::Step;
use crate::handlers::context::Context;
use crate::handlers::users::NotAllowed;
use crate::handlers::users::denials::Asker;
use raftkv_host as host;
use raftkv_kv::{
    Answer, Blobs, DropMark, IndexAnswer, IndexChange, IndexQuestion, IndexRead, KeyAccess,
    Outcome, Request,
};
use raftkv_node::RequestKind;
use raftkv_protocol::acl::{self, Denial};
use raftkv_protocol::redis::resp::{Version, error_reply, is_error};
use raftkv_protocol::redis::{IndexCommand, IndexEdit, Reply, answer_to_resp};
use raftkv_raft::Index;
use raftkv_search::set_execution_time;

const PARTLY_DROPPED: &str = "INDETERMINATE some keys of the index are deleted, and then a step has \
    failed; outcome unknown, send the command again";

/// The leader may have turned the page, so a client that simply tried again could miss its rows.
const PAGE_IN_DOUBT: &str = "INDETERMINATE the leader has not given the rows of the cursor; outcome \
    unknown, begin the aggregation again";

/// An `FT.DROPINDEX` in flight.
#[derive(Debug)]
pub struct Dropping {
    name: Vec<u8>,
    deletes_keys: bool,
    /// The key from which the next page goes on. `None`: there is no further page.
    next: Option<Vec<u8>>,
    first_deletion: Option<Index>,
}

pub(super) fn reply_of(answer: &Answer, form: Reply) -> Vec<u8> {
    let mut reply = Vec::new();
    answer_to_resp(answer, form, &mut reply);
    reply
}

impl Dropping {
    pub fn bytes(&self) -> usize {
        self.name.len() + self.next.as_ref().map_or(0, Vec::len)
    }

    fn next_request(&self) -> Request {
        let Some(next) = &self.next else {
            let name = self.name.clone();
            let change = match self.first_deletion {
                Some(first_deletion) => IndexChange::DropEmptied { name, first_deletion },
                None => IndexChange::Drop(name),
            };
            return Request::Write { command: change.to_bytes().into() };
        };
        let question =
            if self.deletes_keys { IndexQuestion::Keys } else { IndexQuestion::Prefixes };
        Request::Read(IndexRead::new(question, &[&self.name, next], Version::Resp2).into_op())
    }

    fn end_with(&self, reply: Vec<u8>) -> Progress {
        let is_partial = self.first_deletion.is_some() && is_error(&reply);
        Progress::Reply(if is_partial { error_reply(PARTLY_DROPPED) } else { reply })
    }
}

impl RedisHandler {
    pub(super) fn index_command(&mut self, context: &mut Context<'_>, it: IndexCommand) -> Step {
        // A search may wait for a build. No later command of its client may see an earlier state.
        let kind = RequestKind::Alone;
        match it {
            IndexCommand::Read(mut read) => {
                let dialect = context.shared.redis.node_settings.default_dialect();
                read.complete(dialect, self.info.login.name(), || fastrand::u64(..));
                if let Some(name) = read.index_of_new_cursor() {
                    let edit = Box::new(IndexEdit::OpenCursor { name, read: Some(read) });
                    return self.index_command(context, IndexCommand::Edit(edit));
                }
                self.submit(context, Pending::IndexRead, kind, Request::Read(read.into_op()));
            }
            IndexCommand::Drop { name, deletes_keys } => {
                let next = Some(Vec::new());
                let dropping = Dropping { name, deletes_keys, next, first_deletion: None };
                let request = dropping.next_request();
                self.submit(context, Pending::DropIndex(Box::new(dropping)), kind, request);
            }
            IndexCommand::Edit(edit) => {
                let request = super::index_edits::next_read(&edit).expect("it names an index");
                self.submit(context, Pending::EditIndex(edit), kind, request);
            }
        }
        Ok(())
    }

    pub(super) fn finish_index_read(
        &mut self,
        context: &mut AnswerContext<'_>,
        answer: Answer,
        form: Reply,
    ) {
        let recipient = context.asked.recipient;
        let name = recipient.command.map_or("", |row| row.name);
        if name == "ft.cursor|read" && matches!(answer, Answer::Failed(_)) {
            return self.send_reply(context, error_reply(PAGE_IN_DOUBT));
        }
        let mut reply = self.index_reply(context, answer, form);
        if name == "ft.hybrid" {
            set_execution_time(
                &mut reply,
                host::now().saturating_duration_since(recipient.arrived),
            );
        }
        self.send_reply(context, reply);
    }

    /// The reply in the answer to a read of an index, if the user may see it. Otherwise an error.
    pub(super) fn index_reply(
        &mut self,
        context: &mut AnswerContext<'_>,
        mut answer: Answer,
        form: Reply,
    ) -> Vec<u8> {
        let Some((bytes, _)) = answer.take_reply() else { return reply_of(&answer, form) };
        let Some(answer) = IndexAnswer::decode(bytes) else {
            return error_reply("ERR the leader's answer makes no sense; nothing was done");
        };
        let denied = self.check_index_user(context, |user| {
            let hidden = answer.prefixes().find(|prefix| !user.may_read_prefix(prefix));
            hidden.map(|prefix| [prefix, b"*"].concat())
        });
        denied.unwrap_or(answer.reply)
    }

    /// The error, unless one of the user's sets of rules allows the command and has no `denied_key`.
    fn check_index_user(
        &mut self,
        context: &mut AnswerContext<'_>,
        denied_key: impl Fn(&raftkv_kv::User) -> Option<Vec<u8>>,
    ) -> Option<Vec<u8>> {
        let name = context.asked.recipient.command.expect("it is a Redis command").name;
        let (name, subcommand) = name.split_once('|').unwrap_or((name, ""));
        let checked = self.info.login.check(context.node.users(), |user| {
            acl::check_subcommand(user, name, subcommand)?;
            denied_key(user).map_or(Ok(()), |key| Err(Denial::Key(key)))
        });
        let (refused, user) = (checked.err()?, self.info.login.name());
        if let NotAllowed::Denied(denial) = &refused {
            let (conn, at) = (context.asked.recipient.conn, host::now());
            let line = self.line(conn, context.redis, Default::default(), at);
            let asker = Asker { user, client: Some(&line), remote: self.info.remote, at };
            context.access.note_denial(asker, denial, "toplevel", context.counts);
        }
        Some(error_reply(&refused.error(user)))
    }

    /// Takes the answer to one of the requests of an `FT.DROPINDEX`.
    pub(super) fn continue_dropping(
        &mut self,
        context: &mut AnswerContext<'_>,
        mut dropping: Box<Dropping>,
        answer: Answer,
        form: Reply,
    ) {
        let progress = self.resume_dropping(context, &mut dropping, answer, form);
        self.proceed(context, Pending::DropIndex(dropping), progress);
    }

    fn resume_dropping(
        &mut self,
        context: &mut AnswerContext<'_>,
        dropping: &mut Dropping,
        answer: Answer,
        form: Reply,
    ) -> Progress {
        match &answer {
            Answer::Found { .. } => {}
            Answer::Written { outcome: Outcome::Counter(_), index, .. } => {
                dropping.first_deletion.get_or_insert(*index);
                return Progress::Ask(dropping.next_request().into());
            }
            _ => return dropping.end_with(reply_of(&answer, form)),
        }
        let reply = self.index_reply(context, answer, form);
        if is_error(&reply) {
            return dropping.end_with(reply);
        }
        // The drop goes on by the name of the index, because its alias may move meanwhile.
        if let Some(name) = reply.strip_prefix(b"+") {
            dropping.name = name.to_vec();
            return Progress::Ask(dropping.next_request().into());
        }
        let page = Blobs::new(&reply).map_or_else(|_| Vec::new(), Blobs::to_vec);
        dropping.next = page.first().filter(|next| !next.is_empty()).map(|next| next.to_vec());
        let Some(keys) = page.get(1..).filter(|keys| !keys.is_empty()) else {
            return Progress::Ask(dropping.next_request().into());
        };
        if let Some(error) = self.check_index_user(context, |user| {
            keys.iter().find(|key| !user.may_use_key(key, KeyAccess::WRITE)).map(|key| key.to_vec())
        }) {
            return dropping.end_with(error);
        }
        let command = DropMark::of_index(&dropping.name).step(keys);
        Progress::Ask(Request::Write { command: command.into() }.into())
    }
}
