//! The scripts of one connection between their submission and their replies.
//!
//! The leader keeps a script in order with the writes around it, so a script
//! is pipelined like a write. `EVALSHA` sends only the hash once the leader has run the script for this
//! node. If the leader has forgotten it, the call is sent again with its text, but only if that cannot
//! change the order of the connection's commands. A transaction always has its texts.

use super::NO_SCRIPT;
use crate::handlers::context::Context;
use crate::handlers::redis::RedisHandler;
use crate::handlers::redis::clients::ClientInfo;
use crate::handlers::redis::pending::{AnswerContext, Pending, Progress};
use crate::handlers::redis::slots::SlotId;
use crate::handlers::redis::transactions::pending::PendingExec;
use crate::handlers::requests::Recipient;
use crate::handlers::users::denials::Asker;
use raftkv_kv::{Answer, Failure, FailureCode, Outcome, RequestId};
use raftkv_node::{RequestKind, Submission};
use raftkv_protocol::binary::scripts::{Call, Notes, UNKNOWN_SCRIPT, from_outcome};
use raftkv_protocol::redis::resp::error_reply;
use raftkv_protocol::redis::{Reply, answer_to_resp};
use raftkv_raft::{Bytes, Index, Term};
use raftkv_script::Script;
use raftkv_util::codec::Reader;
use raftkv_util::vec_map::VecMap;
use std::rc::Rc;

const UNEXPECTED: &str = "INDETERMINATE the leader's answer is not that to a script";
/// Nobody knows the length of a script's reply in advance. So a connection has as many unanswered ones
/// as would fill so many bytes with replies like its recent ones, but at least so many.
const PIPELINED_REPLY_BYTES: usize = 2 * 1024 * 1024;
const PIPELINED_SCRIPTS_MIN: usize = 16;
/// The length that is assumed before the first reply, and the lowest that counts.
const FIRST_REPLY_BYTES: usize = 16 * 1024;
const COUNTED_REPLY_BYTES_MIN: usize = 256;

/// A connection's unanswered scripts.
#[derive(Debug)]
pub struct ScriptPipeline {
    unanswered: usize,
    /// The only script that may be sent again: the newest request, unless the leader has lacked the text
    /// of an earlier one. A later script must not succeed by being sent again after that one has failed.
    pub repeatable: Option<SlotId>,
    /// The longest of the recent replies.
    reply_bytes: usize,
}

impl Default for ScriptPipeline {
    fn default() -> Self {
        ScriptPipeline { unanswered: 0, repeatable: None, reply_bytes: FIRST_REPLY_BYTES }
    }
}

impl ScriptPipeline {
    pub fn is_empty(&self) -> bool {
        self.unanswered == 0
    }

    /// The kind of the next script. One in a session may have to run again, so nothing follows it.
    pub fn kind_of_next(&self, session: Option<RequestId>) -> RequestKind {
        let unanswered_max = (PIPELINED_REPLY_BYTES / self.reply_bytes).max(PIPELINED_SCRIPTS_MIN);
        if session.is_none() && self.unanswered < unanswered_max {
            RequestKind::Write
        } else {
            RequestKind::Alone
        }
    }

    fn note_reply(&mut self, bytes: usize) {
        self.unanswered -= 1;
        self.note_length(bytes);
    }

    pub(super) fn note_length(&mut self, bytes: usize) {
        self.reply_bytes = (self.reply_bytes / 16 * 15).max(bytes).max(COUNTED_REPLY_BYTES_MIN);
    }
}

/// A script, or a transaction with scripts, that has no answer yet.
#[derive(Debug)]
pub struct PendingScript {
    /// The call without the text of its script, and that script.
    pub(super) without_text: Option<(Bytes, Rc<Script>)>,
    /// The call has brought that text to the leader of this term.
    pub(super) taught_in: Option<Term>,
    /// Its client caches what it reads.
    pub(super) is_tracked: bool,
    /// It may write, or belongs to a session.
    pub may_have_effect: bool,
    /// The rest of the reply, if it is a transaction.
    pub(super) exec: Option<PendingExec>,
}

impl PendingScript {
    pub fn exec(&self) -> Option<&PendingExec> {
        self.exec.as_ref()
    }

    fn failure_reply(&self, answer: &Answer, form: Reply) -> Vec<u8> {
        let mut reply = Vec::new();
        match answer {
            // The node takes every script for a write.
            Answer::Failed(failure)
                if failure.code.outcome_is_unknown() && !self.may_have_effect =>
            {
                let message = "the leader has not answered; nothing was done, try again".to_owned();
                let failure = Failure { code: FailureCode::NoLeader, message, leader: None };
                answer_to_resp(&Answer::Failed(failure), form, &mut reply);
            }
            Answer::Failed(_) => answer_to_resp(answer, form, &mut reply),
            _ => reply = error_reply(UNEXPECTED),
        }
        reply
    }
}

impl RedisHandler {
    /// Passes an encoded call on to the node, with the texts that the leader may lack.
    pub(super) fn submit_script(
        &mut self,
        context: &mut Context<'_>,
        mut command: Bytes,
        mut script: PendingScript,
        session: Option<RequestId>,
    ) {
        let (node, known) = (&*context.node, &context.shared.redis.scripts);
        let term = node.script_leader_term().filter(|_| !node.raft().is_leader());
        if let (Some(term), Some((call, called))) = (term, &script.without_text)
            && called.function_name().is_none()
            && !known.is_known_in(called, term)
        {
            command = with_texts(call, std::slice::from_ref(called));
            script.taught_in = Some(term);
        }
        let (kind, slot) = (self.scripts.kind_of_next(session), self.slots.next_id());
        self.submit(context, Pending::Script(Box::new(script)), kind, Submission::Script(command));
        self.scripts.unanswered += 1;
        self.scripts.repeatable = Some(slot);
    }

    /// Takes the answer to a script.
    pub(in crate::handlers::redis) fn resume_script(
        &mut self,
        context: &mut AnswerContext<'_>,
        script: &mut PendingScript,
        answer: &Answer,
        form: Reply,
    ) -> Progress {
        let outcome =
            if let Answer::Written { outcome, .. } = answer { Some(outcome) } else { None };
        let is_unknown = outcome == Some(&UNKNOWN_SCRIPT);
        if is_unknown
            && self.scripts.repeatable.take() == Some(context.slot)
            && let Some((call, called)) = script.without_text.take()
        {
            self.sequence.close();
            return Progress::Ask(Submission::Script(with_texts(&call, &[called])));
        }
        let ended = outcome.and_then(from_outcome);
        let reply = match (&mut script.exec, &ended) {
            (Some(exec), _) => {
                self.exec_reply(context, exec, answer, ended.as_ref().map(|it| &**it.0), form)
            }
            (None, Some((reply, _))) => reply.to_vec(),
            // The leader has forgotten the script, and later ones of the pipeline may have run.
            (None, None) if is_unknown => error_reply(NO_SCRIPT),
            (None, None) => script.failure_reply(answer, form),
        };
        if let (Some((_, notes)), Answer::Written { index, .. }) = (&ended, answer) {
            self.take_notes(context, notes, *index, script.is_tracked);
        }
        let known = &mut context.redis.scripts;
        let known_in =
            if is_unknown { Some(0) } else { script.taught_in.filter(|_| ended.is_some()) };
        if let (Some(term), Some((_, called))) = (known_in, &script.without_text) {
            known.set_known_in(called, term);
        }
        self.scripts.note_reply(reply.len());
        Progress::Reply(reply)
    }

    /// The reply to `EXEC`. `encoded` is its outcome, if the leader has run the transaction.
    fn exec_reply(
        &mut self,
        context: &AnswerContext<'_>,
        exec: &mut PendingExec,
        answer: &Answer,
        encoded: Option<&[u8]>,
        form: Reply,
    ) -> Vec<u8> {
        if matches!(answer, Answer::Failed(_)) {
            return exec.reply(answer, form);
        }
        let outcome = encoded.and_then(|bytes| Outcome::decode(&mut Reader::new(bytes)).ok());
        let outcome = outcome.unwrap_or_else(|| Outcome::reply(error_reply(UNEXPECTED)));
        let index = if let Answer::Written { index, .. } = answer { *index } else { 0 };
        let mut answer = Answer::Written { outcome, index, leader: 0 };
        if self.take_effects(exec, &mut answer, &context.redis.slow_log) {
            Vec::new()
        } else {
            exec.reply(&answer, form)
        }
    }

    fn take_notes(
        &self,
        context: &mut AnswerContext<'_>,
        notes: &Notes,
        index: Index,
        is_tracked: bool,
    ) {
        let Recipient { conn, arrived: at, .. } = context.asked.recipient;
        let ClientInfo { login, remote, skips_own_writes, .. } = &self.info;
        for denial in &notes.denials {
            let line = self.line(conn, context.redis, Default::default(), at);
            let asker = Asker { user: login.name(), client: Some(&line), remote: *remote, at };
            context.access.note_denial(asker, denial, "lua", context.counts);
        }
        let own_write = (notes.has_entry && *skips_own_writes).then_some(index);
        if let Some(index) = own_write {
            context.redis.tracking.note_own_write(conn, index);
        }
        for read in notes.reads.iter().filter(|_| is_tracked) {
            context.redis.tracking.track_earlier_read(
                conn,
                read,
                own_write,
                context.node.machine(),
            );
        }
        if !notes.monitor_lines.is_empty() {
            context.redis.oversight.monitors.add_lines(&notes.monitor_lines);
        }
    }
}

/// Encodes the call again, with the text of each script at its first use.
pub(super) fn with_texts(call: &[u8], scripts: &[Rc<Script>]) -> Bytes {
    let scripts = scripts.iter().filter(|script| script.function_name().is_none());
    let mut texts: VecMap<_, _> = scripts.map(|it| (&*it.hash, it.text())).collect();
    let mut call = Call::decode(call).expect("this node has encoded it");
    call.scripts_mut().into_iter().for_each(|eval| eval.text = texts.remove(eval.hash));
    call.to_bytes().into()
}
