//! The scripts of one connection between their submission and their replies.
//!
//! Scripts may follow each other without waiting while they go to one leader, which runs them in order.
//! `EVALSHA` sends only the hash, because the leader mostly knows the script. If it does not, the call
//! is sent again with its text, but only if that cannot change the order of the connection's scripts.

use super::NO_SCRIPT;
use crate::kv::{Answer, Failure, FailureCode, Outcome, Request};
use crate::node::{Node, RequestKind};
use crate::protocol::binary::scripts::{Call, UNKNOWN_SCRIPT, from_outcome};
use crate::protocol::redis::resp::error_reply;
use crate::protocol::redis::{Action, Reply, ScriptCall, answer_to_resp};
use crate::raft::{Bytes, Term};
use crate::script::Script;
use crate::server::handlers::context::Context;
use crate::server::handlers::redis::RedisHandler;
use crate::server::handlers::redis::clients::ClientInfo;
use crate::server::handlers::redis::pending::{AnswerContext, Pending, Progress};
use crate::server::handlers::redis::slots::SlotId;
use crate::server::handlers::redis::transactions::pending::PendingExec;
use crate::server::handlers::users::denials::Asker;
use crate::util::codec::Reader;
use std::collections::BTreeMap;
use std::rc::Rc;

const UNEXPECTED: &str = "INDETERMINATE the leader's answer is not that to a script";
/// Unanswered scripts of one connection. Nobody knows the length of their replies in advance.
const PIPELINED_SCRIPTS_MAX: usize = 16;

/// The order of a connection's unanswered scripts. While it has any, it has no other requests.
#[derive(Debug, Default)]
pub struct ScriptPipeline {
    unanswered: usize,
    /// The only script that may be sent again: the newest, unless the leader has lacked the text of an
    /// earlier one. A later script must not succeed by being sent again after that one has failed.
    repeatable: Option<SlotId>,
    /// Another script may follow while they go to the leader of this term.
    term: Option<Term>,
}

impl ScriptPipeline {
    pub fn is_empty(&self) -> bool {
        self.unanswered == 0
    }

    /// Whether the next command is read although scripts are unanswered.
    pub fn takes_more(&self) -> bool {
        self.term.is_some() && (1..PIPELINED_SCRIPTS_MAX).contains(&self.unanswered)
    }

    /// Whether this command need not wait for them.
    pub fn may_be_followed_by(&self, action: &Action, node: &Node) -> bool {
        matches!(action, Action::Script(ScriptCall { request: None, .. }))
            && self.term == node.script_pipeline_term()
    }
}

/// A script, or a transaction with scripts, that has no answer yet.
#[derive(Debug)]
pub struct PendingScript {
    /// The call and its scripts, if it was sent without their texts.
    pub(super) without_text: Option<(Bytes, Vec<Rc<Script>>)>,
    /// The script of an `EVALSHA` that the leader of this term has not run for this node yet.
    pub(super) untried: Option<(Rc<Script>, Term)>,
    /// It may write, or belongs to a session.
    pub(super) may_have_effect: bool,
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
    /// Passes an encoded call on to the node. `term`: another script may follow it to this term's
    /// leader.
    pub(super) fn submit_script(
        &mut self,
        context: &mut Context<'_>,
        command: Bytes,
        script: PendingScript,
        term: Option<Term>,
    ) {
        let unanswered = self.scripts.unanswered + 1;
        self.scripts = ScriptPipeline { unanswered, repeatable: Some(self.slots.next_id()), term };
        let pending = Pending::Script(Box::new(script));
        self.submit(context, pending, RequestKind::Alone, Request::Write { command });
    }

    /// Takes the answer to a script.
    pub(in crate::server::handlers::redis) fn resume_script(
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
            && let Some((call, scripts)) = script.without_text.take()
        {
            self.scripts.term = None;
            return Progress::Ask(Request::Write { command: with_texts(&call, &scripts) });
        }
        self.scripts.unanswered -= 1;
        let ended = outcome.and_then(from_outcome);
        let reply = match (&script.exec, &ended) {
            (Some(exec), _) => exec_reply(exec, answer, ended.as_ref().map(|it| &**it.0), form),
            (None, Some((reply, _))) => reply.to_vec(),
            // The leader has forgotten the script, and later ones of the pipeline may have run.
            (None, None) if is_unknown => error_reply(NO_SCRIPT),
            (None, None) => script.failure_reply(answer, form),
        };
        for denial in ended.iter().flat_map(|(_, denials)| denials) {
            let (ClientInfo { login, id, remote, .. }, at) =
                (&self.info, context.asked.recipient.arrived);
            let asker = Asker { user: login.name(), client: Some(*id), remote: *remote, at };
            context.access.note_denial(asker, denial, "lua", context.counts);
        }
        let known = &mut context.redis.scripts;
        match (&script.untried, &script.without_text) {
            (Some((script, term)), _) if ended.is_some() => known.set_known_in(script, *term),
            (_, Some((_, all))) if is_unknown => {
                all.iter().for_each(|it| known.set_known_in(it, 0))
            }
            _ => {}
        }
        Progress::Reply(reply)
    }
}

/// Encodes the call again, with the text of each script at its first use.
fn with_texts(call: &[u8], scripts: &[Rc<Script>]) -> Bytes {
    let mut texts: BTreeMap<_, _> = scripts.iter().map(|it| (&*it.hash, it.text())).collect();
    let mut call = Call::decode(call).expect("this node has encoded it");
    call.scripts_mut().into_iter().for_each(|eval| eval.text = texts.remove(eval.hash));
    call.to_bytes().into()
}

/// The reply to `EXEC`. `encoded` is its outcome, if the leader has run the transaction.
fn exec_reply(exec: &PendingExec, answer: &Answer, encoded: Option<&[u8]>, form: Reply) -> Vec<u8> {
    if matches!(answer, Answer::Failed(_)) {
        return exec.reply(answer, form);
    }
    let outcome = encoded.and_then(|bytes| Outcome::decode(&mut Reader::new(bytes)).ok());
    let outcome = outcome.unwrap_or_else(|| Outcome::reply(error_reply(UNEXPECTED)));
    exec.reply(&Answer::Written { outcome, index: 0, leader: 0 }, form)
}
