//! Commands that read a value, compute another one from it, and write that if nothing has changed
//! meanwhile ([`Edit`]). A connection has one of them at a time, and nothing else beside it.

use super::RedisHandler;
use super::pending::{Pending, Progress};
use crate::kv::{Answer, Limits, Outcome, Request, StepOutcome};
use crate::node::{RequestKind, request_bytes};
use crate::protocol::redis::resp::error_reply;
use crate::protocol::redis::{Action, Call, Edit, Edited, Reply, Scope, Support, answer_to_resp};
use crate::server::admission::Step;
use crate::server::handlers::context::Context;

/// Attempts before the command gives up.
const TRIES_MAX: u32 = 16;
const CHANGED: &str =
    "TRYAGAIN the key is being changed by others all the time; nothing was done, try again";
const STEP_FAILED: &str =
    "INDETERMINATE a part of the command was refused; outcome unknown, read its keys";

/// An edit in flight.
#[derive(Debug)]
pub struct Editing {
    edit: Edit,
    /// The logged command, in case its key holds a collection.
    logged: Option<Request>,
    tries: u32,
    /// The reply, once the value was read, if the new value is written.
    reply: Option<Vec<u8>>,
}

impl Editing {
    pub fn bytes(&self) -> usize {
        self.edit.bytes()
            + self.logged.as_ref().map_or(0, request_bytes)
            + self.reply.as_ref().map_or(0, Vec::capacity)
    }
}

impl Editing {
    /// Takes the answer to one of its requests.
    pub fn resume(&mut self, answer: &Answer, form: Reply, limits: &Limits) -> Progress {
        self.go_on(answer, limits).unwrap_or_else(|| {
            let mut reply = Vec::new();
            answer_to_resp(answer, form, &mut reply);
            Progress::Reply(reply)
        })
    }

    /// `None`: the answer is the reply.
    fn go_on(&mut self, answer: &Answer, limits: &Limits) -> Option<Progress> {
        let Answer::Written { outcome: Outcome::Transaction(steps), .. } = answer else {
            return None;
        };
        let Some(steps) = steps else {
            self.tries += 1;
            self.reply = None;
            return Some(match self.tries > TRIES_MAX {
                true => Progress::Reply(error_reply(CHANGED)),
                false => Progress::Ask(self.edit.read(limits).into()),
            });
        };
        if let Some(reply) = self.reply.take() {
            // The reply was computed before the write, so it counts only if no step has failed.
            let has_failed = |step: &StepOutcome| {
                step.as_reply().is_some()
                    || matches!(step, StepOutcome::Written(Outcome::Refused(_)))
            };
            let reply = if steps.iter().any(has_failed) { error_reply(STEP_FAILED) } else { reply };
            return Some(Progress::Reply(reply));
        }
        if steps.iter().any(|step| step.as_reply().is_some())
            && let Some(logged) = self.logged.take()
        {
            return Some(Progress::Ask(logged.into()));
        }
        Some(match self.edit.go_on(steps, limits) {
            Ok(Edited::Reply(reply)) => Progress::Reply(reply),
            Ok(Edited::Write { request, reply }) => {
                self.reply = Some(reply);
                Progress::Ask(request.into())
            }
            Err(error) => Progress::Reply(error_reply(&error)),
        })
    }
}

impl RedisHandler {
    pub fn begin_edit(&mut self, context: &mut Context<'_>, call: &Call<'_>, edit: Edit) -> Step {
        let limits = &context.node.cluster_limits().limits;
        let request = edit.read(limits);
        let scope = Scope { support: Support::InUse, ..self.scope(context) };
        let logged = match call.action_in(scope, limits) {
            Action::Store { request, .. } => Some(request),
            _ => None,
        };
        let editing = Box::new(Editing { edit, logged, tries: 1, reply: None });
        self.submit(context, Pending::Edit(editing), RequestKind::Alone, request);
        Ok(())
    }
}
