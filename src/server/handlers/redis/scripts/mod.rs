//! `EVAL` and `SCRIPT` at the client's node. It finds or compiles the script, and passes the call to the
//! node like a write ([`pipeline`]). The leader runs it (`handlers/script_runner/`). The leader's own
//! clients have a short way ([`runs`]).
//!
//! Members send each other the scripts of `SCRIPT LOAD`. A follower answers that command after a round
//! trip to the leader, and makes one before it says that it lacks a script. Scripts and requests share a
//! connection, so by then the leader has passed the script on.
//!
//! At the standalone port, a node also asks the others for a script that it lacks ([`super::surveys`]).

mod functions;
pub mod pipeline;
mod runs;

use super::RedisHandler;
use super::pending::Pending;
use super::transactions::pending::PendingExec;
use crate::admission::Step;
use crate::handlers::context::Context;
use pipeline::PendingScript;
use raftkv_host as host;
use raftkv_host::stamp::unix_ms;
use raftkv_kv::redis::Db;
use raftkv_kv::{Request, RequestId};
use raftkv_node::{Node, RequestKind};
use raftkv_protocol::binary::PEER_FRAME_BYTES_MAX;
use raftkv_protocol::binary::scripts::{Body, Call, Eval, WantedNotes};
use raftkv_protocol::redis::resp::{put_array, put_bulk, put_integer, put_simple};
use raftkv_protocol::redis::{
    Action, FUNCTION_PREFIX, Local, ScriptCall, ScriptName, ScriptQuery, TransactionCommand,
};
use raftkv_raft::Bytes;
use raftkv_script::{Loading, PULSE_EVERY, Script, Scripts, declares_no_writes};
use raftkv_util::sorting;
use std::rc::Rc;

pub(super) const NO_SCRIPT: &str = "NOSCRIPT No matching script. Please use EVAL.";
const NO_MEMORY: &str = "OOM the loaded scripts would take more memory than is free (--memory-limit); \
    nothing was done, use SCRIPT FLUSH";
const TOO_LONG: &str = "ERR the script and its arguments are too long together; nothing was done";
/// The longest call, which leaves space for the rest of its frame.
const CALL_BYTES_MAX: usize = PEER_FRAME_BYTES_MAX - 1024;
/// Steps of other work that take about as long as a nanosecond of compiling.
const WORK_PER_NANOSECOND: u64 = 4;

/// Finds or compiles the script. The error is the reply.
pub fn resolve_script(context: &mut Context<'_>, name: ScriptName) -> Result<Rc<Script>, String> {
    let scripts = &context.shared.redis.scripts;
    match name {
        ScriptName::Text(text) => {
            let script = scripts.with_text(text);
            load_script(context, &script).map(|()| script)
        }
        ScriptName::Hash(hash) => {
            // Only the leader looks a function up: this node may not have applied its library yet.
            if let Some(function) = Script::of_function(&hash) {
                return Ok(function);
            }
            let script = scripts.find(&hash).ok_or(NO_SCRIPT)?;
            load_script(context, &script).map(|()| script)
        }
    }
}

/// The call as the leader gets it. It names the script by its hash, and leaves out the script's text.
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
        let holder = self.consumer.script_holder.take();
        let sends_text = matches!(call.script, ScriptName::Text(_));
        let script = match resolve_script(context, take_name(&mut call)) {
            Ok(script) => script,
            Err(error) => return context.say_error(self, &error),
        };
        let text = sends_text.then(|| script.text());
        let body = Body::Script(Eval { text, ..eval_of(self.info.db, &script, &call) });
        let call = self.call_of(context, call.request, body, holder);
        self.submit_call(context, &call, &script)
    }

    /// For the call of this one script.
    fn submit_call(
        &mut self,
        context: &mut Context<'_>,
        call: &Call<'_>,
        script: &Rc<Script>,
    ) -> Step {
        let Body::Script(eval) = &call.body else { unreachable!("it has one script") };
        let (bytes, sends_text) = (Bytes::from(call.to_bytes()), eval.text.is_some());
        // A command always fits, but the text of `EVALSHA` comes on top.
        if !sends_text && bytes.len() + script.text().len() > CALL_BYTES_MAX {
            return context.say_error(self, TOO_LONG);
        }
        let pending = PendingScript {
            without_text: (!sends_text).then(|| (bytes.clone(), Rc::clone(script))),
            taught_in: None,
            is_tracked: self.info.is_tracked(),
            may_have_effect: eval.may_write || call.request.is_some(),
            exec: None,
        };
        self.submit_script(context, bytes, pending, call.request);
        Ok(())
    }

    /// Passes a transaction with these scripts to the leader.
    pub fn begin_scripted_transaction(
        &mut self,
        context: &mut Context<'_>,
        (request, body): (Option<RequestId>, Body<'_>),
        mut scripts: Vec<Rc<Script>>,
        exec: PendingExec,
    ) -> Step {
        sorting::sort_by(&mut scripts, |one, other| one.hash.cmp(&other.hash));
        scripts.dedup_by(|one, other| one.hash == other.hash);
        let bytes = self.call_of(context, request, body, None).to_bytes();
        let texts = scripts.iter().map(|script| size_of::<u32>() + script.text().len());
        if bytes.len() + texts.sum::<usize>() > CALL_BYTES_MAX {
            return context.say_error(self, TOO_LONG);
        }
        // The call may reach a new leader, and no client expects `NOSCRIPT` as the reply to `EXEC`.
        let bytes = pipeline::with_texts(&bytes, &scripts);
        let pending = PendingScript {
            without_text: None,
            taught_in: None,
            is_tracked: self.info.is_tracked(),
            may_have_effect: true,
            exec: Some(exec),
        };
        self.submit_script(context, bytes, pending, request);
        Ok(())
    }

    #[inline]
    fn call_of<'a>(
        &self,
        context: &Context<'_>,
        request: Option<RequestId>,
        body: Body<'a>,
        holder: Option<[u8; 32]>,
    ) -> Call<'a> {
        let (version, caller, node) = (self.version(), self.info.login.caller(), &*context.node);
        let is_monitored = !context.shared.redis.oversight.monitors.is_empty();
        let wanted = WantedNotes {
            reads: self.info.is_tracked() || self.info.skips_own_writes,
            commands: is_monitored && follows_leader(node),
        };
        let is_pipelined = !self.sequence.is_empty();
        Call { is_pipelined, version, wanted, request, caller, body, holder }
    }

    /// Whether the script or function has declared that it does not write.
    pub(in crate::handlers::redis) fn only_reads(
        &self,
        context: &Context<'_>,
        call: &ScriptCall,
    ) -> bool {
        let function = |hash: &str| {
            let name = hash.strip_prefix(FUNCTION_PREFIX)?;
            let (_, function) = context.node.machine().functions().find(name)?;
            Some(function.flag_names().any(|flag| flag == "no-writes"))
        };
        !call.may_write
            || match &call.script {
                ScriptName::Text(text) => declares_no_writes(text),
                ScriptName::Hash(hash) => function(hash).unwrap_or_else(|| {
                    context
                        .shared
                        .redis
                        .scripts
                        .find(hash)
                        .is_some_and(|it| declares_no_writes(it.text()))
                }),
            }
    }

    /// Whether the command depends on a change of scripts or functions that may be on its way here.
    #[inline]
    pub(super) fn may_lack_script(&self, context: &Context<'_>, action: &Action) -> bool {
        let is_unknown = |call: &ScriptCall| {
            matches!(&call.script, ScriptName::Hash(hash)
                if context.shared.redis.scripts.find(hash).is_none()
                    && !hash.starts_with(FUNCTION_PREFIX))
        };
        let may_learn = || follows_leader(context.node) || self.sees_other_nodes(context.node);
        match action {
            Action::Local(Local::Scripts(_)) => follows_leader(context.node),
            Action::Local(Local::Functions(_)) => context.node.raft().leader().is_some(),
            Action::Script(call) => may_learn() && is_unknown(call),
            Action::Transaction(TransactionCommand::Exec(_)) => {
                may_learn() && self.collected.scripts().any(is_unknown)
            }
            _ => false,
        }
    }

    /// Replies once the leader knows of the change.
    fn say_when_shared(&mut self, context: &mut Context<'_>, put: impl Fn(&mut Vec<u8>)) -> Step {
        let mut reply = Vec::new();
        put(&mut reply);
        if !follows_leader(context.node) {
            return context.said(self, reply);
        }
        self.submit(context, Pending::Shared(reply), RequestKind::Alone, Request::barrier());
        Ok(())
    }

    pub fn answer_about_scripts(&mut self, context: &mut Context<'_>, query: ScriptQuery) -> Step {
        let scripts = &mut context.shared.redis.scripts;
        match query {
            ScriptQuery::Load(text) => {
                let script = Rc::new(Script::new(text));
                if !scripts.may_keep(&script, context.node.free_memory_bytes()) {
                    return context.say_error(self, NO_MEMORY);
                }
                match load_script(context, &script) {
                    Ok(()) => {
                        context.shared.redis.scripts.keep(&script);
                        self.say_when_shared(context, |out| put_bulk(out, script.hash.as_bytes()))
                    }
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
                scripts.flush_everywhere(unix_ms());
                self.say_when_shared(context, |out| put_simple(out, "OK"))
            }
            // Nobody can ask while one runs.
            ScriptQuery::Kill => {
                context.say_error(self, "NOTBUSY No scripts in execution right now.")
            }
        }
    }
}

fn follows_leader(node: &Node) -> bool {
    node.raft().leader().is_some_and(|leader| leader != node.raft().id())
}

pub(super) fn load_script(context: &mut Context<'_>, script: &Rc<Script>) -> Result<(), String> {
    if context.shared.redis.scripts.mark_used(script) {
        return Ok(());
    }
    with_loading(context, |scripts, loading| scripts.load(script, loading))
}

/// Gives `load` the limits of this node. The client pays for its time.
#[cold]
fn with_loading<T>(
    context: &mut Context<'_>,
    load: impl FnOnce(&mut Scripts, &Loading<'_>) -> T,
) -> T {
    let (began, runner) = (host::now(), &mut context.shared.script_runner);
    let loading = Loading::new(
        runner.time_max(context.node),
        context.node.script_memory_bytes(),
        context.pulse,
    );
    let result = load(&mut context.shared.redis.scripts, &loading);
    let took = host::now() - began;
    context.shared.requests.work += took.as_nanos() as u64 * WORK_PER_NANOSECOND;
    if took >= PULSE_EVERY {
        runner.account_for_time(began, context.node, context.admission);
        context.now = runner.time_in_turn(context.now);
    }
    result
}
