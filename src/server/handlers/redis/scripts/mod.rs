//! `EVAL` and `SCRIPT` at the client's node. It finds or compiles the script, and passes the call to the
//! node like a write. The leader runs it ([`runner`]).

mod attempt;
pub mod runner;
mod transaction;

use super::RedisHandler;
use super::clients::ClientInfo;
use crate::kv::redis::Db;
use crate::kv::{Answer, Failure, FailureCode, Outcome, Request, RequestId};
use crate::node::{Node, RequestKind, Ticket};
use crate::protocol::binary::PEER_FRAME_BYTES_MAX;
use crate::protocol::binary::scripts::{Body, Call, Eval, UNKNOWN_SCRIPT, from_outcome};
use crate::protocol::redis::resp::{error_reply, put_array, put_bulk, put_integer};
use crate::protocol::redis::{Action, Reply, ScriptCall, ScriptName, ScriptQuery, answer_to_resp};
use crate::raft::{Bytes, NodeId, Term};
use crate::script::Script;
use crate::server::admission::{Admission, Step};
use crate::server::handlers::Handlers;
use crate::server::handlers::context::Context;
use crate::server::handlers::requests::{Asked, ReplyTo};
use crate::server::handlers::users::Login;
use crate::server::handlers::users::denials::Asker;
use crate::util::codec::Reader;
use runner::RunnerContext;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Instant;

const NO_SCRIPT: &str = "NOSCRIPT No matching script. Please use EVAL.";
const UNEXPECTED: &str = "INDETERMINATE the leader's answer is not that to a script";
const TOO_LONG: &str = "ERR the script and its arguments are too long together; nothing was done";
/// Unanswered scripts of one connection. Nobody knows the length of their replies in advance.
const PIPELINED_SCRIPTS_MAX: usize = 16;
/// The longest call, which leaves space for the rest of its frame.
const CALL_BYTES_MAX: usize = PEER_FRAME_BYTES_MAX - 1024;
/// Steps of other work that take about as long as a nanosecond of compiling.
const WORK_PER_NANOSECOND: u64 = 4;

/// A client's scripts that have no answer yet. It has no other requests meanwhile.
#[derive(Debug, Default)]
pub struct RunningScripts {
    calls: Vec<RunningScript>,
    newest_slot: u64,
    /// Another script may follow them while they go to the leader of this term.
    pipeline_term: Option<Term>,
}

#[derive(Debug)]
struct RunningScript {
    slot: u64,
    /// `EVALSHA` sends only the hash, because the leader mostly knows the script. These are the call and
    /// its scripts, in case it does not.
    without_text: Option<(Bytes, Vec<Rc<Script>>)>,
    /// The script of an `EVALSHA` that the leader of this term has not run for this node yet.
    untried: Option<(Rc<Script>, Term)>,
    /// It may write, or belongs to a session.
    may_have_effect: bool,
    is_transaction: bool,
}

impl RunningScripts {
    pub fn takes_more(&self) -> bool {
        self.pipeline_term.is_some() && self.calls.len() < PIPELINED_SCRIPTS_MAX
    }

    /// Whether this command need not wait for them.
    pub fn may_be_followed_by(&self, action: &Action, node: &Node) -> bool {
        matches!(action, Action::Script(ScriptCall { request: None, .. }))
            && self.pipeline_term == node.script_pipeline_term()
    }
}

/// Finds or compiles the script. The error is the reply.
pub fn resolve_script(context: &mut Context<'_>, name: ScriptName) -> Result<Rc<Script>, String> {
    let scripts = &context.shared.redis.scripts;
    match name {
        ScriptName::Text(text) => {
            let script = scripts.with_text(text);
            load_script(context, &script).map(|()| script)
        }
        ScriptName::Hash(hash) => {
            let script = scripts.find(&hash).ok_or(NO_SCRIPT)?;
            context.shared.redis.scripts.load(&script).map(|()| script)
        }
    }
}

/// Without the text.
pub fn eval_of<'a>(db: Db, script: &'a Script, call: &'a ScriptCall) -> Eval<'a> {
    let keys = call.keys.iter().map(|key| &**key).collect();
    let arguments = call.arguments.iter().map(Vec::as_slice).collect();
    Eval { db, may_write: call.may_write, hash: &script.hash, keys, arguments, text: None }
}

/// Leaves an empty name in the call.
pub fn take_name(call: &mut ScriptCall) -> ScriptName {
    std::mem::replace(&mut call.script, ScriptName::Hash(String::new()))
}

impl RedisHandler {
    pub fn begin_script(&mut self, context: &mut Context<'_>, mut call: ScriptCall) -> Step {
        let sends_text = matches!(call.script, ScriptName::Text(_));
        let script = match resolve_script(context, take_name(&mut call)) {
            Ok(script) => script,
            Err(error) => return context.say_error(self, &error),
        };
        let text = sends_text.then(|| script.text());
        let body = Body::Script(Eval { text, ..eval_of(self.info.db, &script, &call) });
        let bytes = self.encode_call(call.request, body);
        // A command always fits, but the text of `EVALSHA` comes on top.
        if !sends_text && bytes.len() + script.text().len() > CALL_BYTES_MAX {
            return context.say_error(self, TOO_LONG);
        }
        let term = context.node.script_pipeline_term().filter(|_| call.request.is_none());
        let is_sure = |term: &Term| {
            sends_text
                || context.node.raft().is_leader()
                || context.shared.redis.scripts.is_known_in(&script, *term)
        };
        // A call that has to be sent again with its text must be the last one.
        let pipeline_term = term.filter(is_sure);
        let untried = term.filter(|_| pipeline_term.is_none()).map(|it| (Rc::clone(&script), it));
        let running = RunningScript {
            slot: self.next_slot(),
            without_text: (!sends_text).then(|| (bytes.clone(), vec![script])),
            untried,
            may_have_effect: call.may_write || call.request.is_some(),
            is_transaction: false,
        };
        self.submit_call(context, bytes, running, pipeline_term);
        Ok(())
    }

    /// Passes a transaction with these scripts to the leader. Returns the slot of its reply.
    pub fn begin_scripted_transaction(
        &mut self,
        context: &mut Context<'_>,
        (request, body): (Option<RequestId>, Body<'_>),
        mut scripts: Vec<Rc<Script>>,
    ) -> Result<u64, &'static str> {
        scripts.sort_by(|one, other| one.hash.cmp(&other.hash));
        scripts.dedup_by(|one, other| one.hash == other.hash);
        let bytes = self.encode_call(request, body);
        let texts = scripts.iter().map(|script| size_of::<u32>() + script.text().len());
        if bytes.len() + texts.sum::<usize>() > CALL_BYTES_MAX {
            return Err(TOO_LONG);
        }
        let slot = self.next_slot();
        let running = RunningScript {
            slot,
            without_text: Some((bytes.clone(), scripts)),
            untried: None,
            may_have_effect: true,
            is_transaction: true,
        };
        self.submit_call(context, bytes, running, None);
        Ok(slot)
    }

    fn encode_call(&self, request: Option<RequestId>, body: Body<'_>) -> Bytes {
        let (version, caller) = (self.version(), self.info.login.caller());
        Call { is_pipelined: self.running.is_some(), version, request, caller, body }
            .to_bytes()
            .into()
    }

    fn submit_call(
        &mut self,
        context: &mut Context<'_>,
        command: Bytes,
        call: RunningScript,
        pipeline_term: Option<Term>,
    ) {
        let reply = ReplyTo::Slot(call.slot, Reply { version: self.version(), ..Reply::default() });
        let running = self.running.get_or_insert_default();
        (running.newest_slot, running.pipeline_term) = (call.slot, pipeline_term);
        running.calls.push(call);
        self.submit(context, reply, RequestKind::Alone, Request::Write { command });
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
        self.publish_for_scripts(published, admission);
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
        self.publish_for_scripts(published, admission);
    }

    /// Takes the answer to a client's script. Returns the reply, unless the call was sent again.
    pub fn go_on_with_script(
        &mut self,
        asked: &Asked,
        answer: &Answer,
        (slot, form): (u64, Reply),
        node: &mut Node,
    ) -> Option<Vec<u8>> {
        let client = self.text_client(asked.conn)?;
        let running = client.running.as_mut().expect("whoever calls this has looked");
        let at = running.calls.iter().position(|call| call.slot == slot).expect("it was submitted");
        let is_unknown =
            matches!(answer, Answer::Written { outcome, .. } if *outcome == UNKNOWN_SCRIPT);
        if is_unknown
            && slot == running.newest_slot
            && let Some((call, scripts)) = running.calls[at].without_text.take()
        {
            running.pipeline_term = None;
            self.send_again(asked, with_texts(&call, &scripts), node);
            return None;
        }
        let call = running.calls.remove(at);
        // A later call must not succeed by being sent again after this one has failed.
        if is_unknown {
            running.calls.iter_mut().for_each(|later| later.without_text = None);
        }
        if running.calls.is_empty() {
            client.running = None;
        }
        let ended = match answer {
            Answer::Written { outcome, .. } => from_outcome(outcome),
            _ => None,
        };
        let reply = match (&ended, call.is_transaction) {
            (_, true) => client.exec_reply(slot, answer, ended.as_ref().map(|it| &**it.0), form),
            (Some((reply, _)), false) => reply.to_vec(),
            // The leader has forgotten the script, and later ones of the pipeline may have run.
            (None, false) if is_unknown => error_reply(NO_SCRIPT),
            (None, false) => call.failure_reply(answer, form),
        };
        if let Some((_, denials)) = ended.as_ref().filter(|(_, denials)| !denials.is_empty()) {
            let ClientInfo { login, id, remote, .. } = &client.info;
            let user = login.name().to_owned();
            let asker =
                Asker { user: &user, client: Some(*id), remote: *remote, at: asked.arrived };
            denials.iter().for_each(|denial| self.note_denial(asker, denial, "lua"));
        }
        let scripts = &mut self.redis.scripts;
        match (call.untried, call.without_text) {
            (Some((script, term)), _) if ended.is_some() => scripts.set_known_in(&script, term),
            (_, Some((_, all))) if is_unknown => {
                all.iter().for_each(|it| scripts.set_known_in(it, 0))
            }
            _ => {}
        }
        Some(reply)
    }

    fn send_again(&mut self, asked: &Asked, command: Bytes, node: &mut Node) -> Option<()> {
        let client = self.text_client(asked.conn)?;
        let routing = client.sequence.routing(client.info.id);
        let (place, origin) = ((asked.conn, asked.reply), (asked.arrived, asked.is_silent));
        let (login, request) = (&mut Login::of_operator(), Request::Write { command });
        let bytes = self.requests.submit(node, login, place, request, routing, origin);
        self.requests.name_newest(asked.command);
        let client = self.text_client(asked.conn)?;
        client.awaited_bytes = client.awaited_bytes - asked.bytes() + bytes;
        Some(())
    }
}

/// The same call, in which the first use of each script has its text.
fn with_texts(call: &[u8], scripts: &[Rc<Script>]) -> Bytes {
    let mut texts: BTreeMap<_, _> = scripts.iter().map(|it| (&*it.hash, it.text())).collect();
    let mut call = Call::decode(call).expect("this node has encoded it");
    call.scripts_mut().into_iter().for_each(|eval| eval.text = texts.remove(eval.hash));
    call.to_bytes().into()
}

impl RedisHandler {
    /// The reply to `EXEC`. `encoded` is its outcome, if the leader has run the transaction.
    fn exec_reply(
        &mut self,
        slot: u64,
        answer: &Answer,
        encoded: Option<&[u8]>,
        form: Reply,
    ) -> Vec<u8> {
        let outcome = encoded.and_then(|bytes| Outcome::decode(&mut Reader::new(bytes)).ok());
        let outcome = outcome.unwrap_or_else(|| Outcome::reply(error_reply(UNEXPECTED)));
        let written = Answer::Written { outcome, index: 0, leader: 0 };
        let answer = if matches!(answer, Answer::Failed(_)) { answer } else { &written };
        let reply = self.collected_reply(slot, answer, form).expect("EXEC has left its plan");
        self.recount();
        reply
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
