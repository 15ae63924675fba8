//! `EVAL` and `SCRIPT` at the client's node. It finds or compiles the script, and passes the call to the
//! node like a write. The leader runs it ([`runner`]).

mod attempt;
pub mod runner;

use super::RedisHandler;
use super::clients::ClientInfo;
use crate::kv::{Answer, Failure, FailureCode, Request};
use crate::node::{Node, RequestKind, Ticket};
use crate::protocol::binary::PEER_FRAME_BYTES_MAX;
use crate::protocol::binary::scripts::{Call, UNKNOWN_SCRIPT, from_outcome};
use crate::protocol::redis::resp::{error_reply, put_array, put_bulk, put_integer};
use crate::protocol::redis::{
    self, Action, Reply, ScriptCall, ScriptName, ScriptQuery, answer_to_resp,
};
use crate::raft::{Bytes, NodeId};
use crate::script::{Script, is_release};
use crate::server::admission::{Admission, Step};
use crate::server::handlers::Handlers;
use crate::server::handlers::context::Context;
use crate::server::handlers::requests::{Asked, ReplyTo};
use crate::server::handlers::users::Login;
use crate::server::handlers::users::denials::Asker;
use runner::RunnerContext;
use std::rc::Rc;
use std::time::Instant;

const NO_SCRIPT: &str = "NOSCRIPT No matching script. Please use EVAL.";
const UNEXPECTED: &str = "INDETERMINATE the leader's answer is not that to a script";
const TOO_LONG: &str = "ERR the script and its arguments are too long together; nothing was done";
/// The longest call, which leaves space for the rest of its frame.
const CALL_BYTES_MAX: usize = PEER_FRAME_BYTES_MAX - 1024;
/// Steps of other work that take about as long as a nanosecond of compiling.
const WORK_PER_NANOSECOND: u64 = 4;

/// A client's script that has no answer yet.
#[derive(Debug)]
pub struct RunningScript {
    /// `EVALSHA` sends only the hash, because the leader mostly knows the script. These are the call and
    /// its script, in case it does not.
    without_text: Option<(Bytes, Rc<Script>)>,
    /// It may write, or belongs to a session.
    may_have_effect: bool,
}

impl RedisHandler {
    /// A script that only releases a lock becomes the command that does so.
    pub fn shorten_script(&mut self, context: &mut Context<'_>, call: ScriptCall) -> Action {
        let ([key], [value], true, None) =
            (&call.keys[..], &call.arguments[..], call.may_write, call.request)
        else {
            return Action::Script(call);
        };
        let scripts = &mut context.shared.redis.scripts;
        let script = match &call.script {
            ScriptName::Text(text) => is_release(text).then(|| Rc::new(Script::new(text.clone()))),
            ScriptName::Hash(hash) => scripts.find(hash).filter(|script| script.is_release),
        };
        // What its user may do depends on the commands of the script.
        if let Some(script) = script
            && !self.collected.is_queueing()
            && self.info.login.is_unrestricted(context.node.machine().users())
            && scripts.load(&script).is_ok()
        {
            let words: [&[u8]; 3] = [b"DELIFEQ", key, value];
            let release = redis::Call::new(&words).expect("DELIFEQ takes a key and a value");
            return release.action_in(self.scope(context), &context.node.cluster_limits().limits);
        }
        Action::Script(call)
    }

    pub fn begin_script(&mut self, context: &mut Context<'_>, call: ScriptCall) -> Step {
        let ScriptCall { script, keys, arguments, may_write, request } = call;
        let sends_text = matches!(script, ScriptName::Text(_));
        let script = match script {
            ScriptName::Text(text) => Some(context.shared.redis.scripts.with_text(text)),
            ScriptName::Hash(hash) => context.shared.redis.scripts.find(&hash),
        };
        let Some(script) = script else { return context.say_error(self, NO_SCRIPT) };
        if let Err(error) = load_script(context, &script) {
            return context.say_error(self, &error);
        }
        let (version, caller) = (self.version(), self.info.login.caller());
        let (hash, text) = (&script.hash, sends_text.then(|| script.text()));
        let call = Call { version, may_write, request, caller, hash, keys, arguments, text };
        let call = Bytes::from(call.to_bytes());
        // A command always fits, but the text of `EVALSHA` comes on top.
        if !sends_text && call.len() + script.text().len() > CALL_BYTES_MAX {
            return context.say_error(self, TOO_LONG);
        }
        let without_text = (!sends_text).then(|| (call.clone(), script));
        let may_have_effect = may_write || request.is_some();
        self.running = Some(Box::new(RunningScript { without_text, may_have_effect }));
        let reply = ReplyTo::Slot(self.next_slot(), Reply { version, ..Reply::default() });
        self.submit(context, reply, RequestKind::Alone, Request::Write { command: call });
        Ok(())
    }

    pub fn answer_about_scripts(&mut self, context: &mut Context<'_>, query: ScriptQuery) -> Step {
        let scripts = &mut context.shared.redis.scripts;
        match query {
            ScriptQuery::Load(text) => {
                let script = Rc::new(Script::new(text));
                match load_script(context, &script) {
                    Ok(()) => context.say(self, |out, _| put_bulk(out, script.hash.as_bytes())),
                    Err(error) => context.say_error(self, &error),
                }
            }
            ScriptQuery::Exists(hashes) => {
                let known: Vec<bool> =
                    hashes.iter().map(|hash| scripts.find(hash).is_some()).collect();
                context.say(self, |out, _| {
                    put_array(out, known.len());
                    known.iter().for_each(|known| put_integer(out, i64::from(*known)));
                })
            }
            ScriptQuery::Flush => {
                scripts.flush();
                context.say_ok(self)
            }
            // Nobody can ask while one runs.
            ScriptQuery::Kill => {
                context.say_error(self, "NOTBUSY No scripts in execution right now.")
            }
        }
    }
}

/// The client pays for the time of compiling.
fn load_script(context: &mut Context<'_>, script: &Rc<Script>) -> Result<(), String> {
    let began = Instant::now();
    let loaded = context.shared.redis.scripts.load(script);
    context.shared.requests.work += began.elapsed().as_nanos() as u64 * WORK_PER_NANOSECOND;
    loaded
}

impl Handlers {
    /// Once per turn: runs scripts, if this is the node for that.
    pub fn run_scripts(
        &mut self,
        node: &mut Node,
        is_backlogged: &dyn Fn(NodeId) -> bool,
        admission: &mut Admission,
    ) {
        let super::RedisState { script_runner, scripts, pubsub, .. } = &mut self.redis;
        let published =
            script_runner.run(&mut RunnerContext { node, scripts, pubsub, is_backlogged });
        self.publish_all(published, admission);
    }

    /// The node has answered a request of the runner.
    pub fn answer_runner(
        &mut self,
        ticket: Ticket,
        answer: Answer,
        node: &mut Node,
        admission: &mut Admission,
    ) {
        let published = self.redis.script_runner.answer(ticket, answer, node);
        self.publish_all(published, admission);
    }

    /// Takes the answer to a client's script. Returns the reply, unless the call was sent again.
    pub fn go_on_with_script(
        &mut self,
        asked: &Asked,
        answer: &Answer,
        form: Reply,
        node: &mut Node,
    ) -> Option<Vec<u8>> {
        let client = self.text_client(asked.conn)?;
        let mut running = client.running.take().expect("whoever calls this has looked");
        let Answer::Written { outcome, .. } = answer else {
            return Some(running.failure_reply(answer, form));
        };
        if *outcome == UNKNOWN_SCRIPT
            && let Some((call, script)) = running.without_text.take()
        {
            let call = Call::decode(&call).expect("this node has encoded it");
            let command = Call { text: Some(script.text()), ..call }.to_bytes().into();
            client.running = Some(running);
            let routing = client.sequence.routing(client.info.id);
            let (place, origin) = ((asked.conn, asked.reply), (asked.arrived, asked.is_silent));
            let bytes = self.requests.submit(
                node,
                &mut Login::of_operator(),
                place,
                Request::Write { command },
                routing,
                origin,
            );
            let client = self.text_client(asked.conn)?;
            client.awaited_bytes = client.awaited_bytes - asked.bytes() + bytes;
            return None;
        }
        let Some((reply, denials)) = from_outcome(outcome) else {
            return Some(error_reply(UNEXPECTED));
        };
        if !denials.is_empty() {
            let ClientInfo { login, id, remote, .. } = &client.info;
            let user = login.name().to_owned();
            let asker =
                Asker { user: &user, client: Some(*id), remote: *remote, at: asked.arrived };
            denials.iter().for_each(|denial| self.note_denial(asker, denial, "lua"));
        }
        Some(reply.to_vec())
    }
}

impl RunningScript {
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
