//! `EXEC` with scripts. The steps, scripts and messages go to the leader in their order, as one call.

use super::pending::PendingExec;
use crate::admission::Step;
use crate::handlers::context::Context;
use crate::handlers::redis::RedisHandler;
use crate::handlers::redis::scripts::{NO_SCRIPT, eval_of, load_script, resolve_script, take_name};
use raftkv_kv::redis::Db;
use raftkv_kv::redis::split_db;
use raftkv_kv::{RequestId, StepBuffer, WatchedBuffer};
use raftkv_protocol::binary::scripts::{Body, Part};
use raftkv_protocol::redis::resp::error_reply;
use raftkv_protocol::redis::{
    ExecPart, Local, Published, ScriptCall, ScriptName, ScriptQuery, Shape,
};
use raftkv_script::Script;
use std::collections::BTreeMap;
use std::rc::Rc;

/// What lies between the steps of a transaction.
#[derive(Default)]
pub(super) struct Ordered {
    /// Each with the number of steps before it.
    parts: Vec<(usize, OrderedPart)>,
    /// The steps so far.
    pub steps: usize,
    /// The scripts of deferred `SCRIPT LOAD`s, and of `EVAL`s after a flush, by their hashes. Later
    /// commands may use them.
    loaded: BTreeMap<String, Rc<Script>>,
    /// A deferred `SCRIPT FLUSH` hides the scripts of this node from later commands.
    is_flushed: bool,
}

pub(super) enum OrderedPart {
    Script(Db, Rc<Script>, Box<ScriptCall>),
    Publish(Published),
}

impl Ordered {
    pub fn push(&mut self, part: OrderedPart) {
        self.parts.push((self.steps, part));
    }

    pub fn note_deferred(&mut self, command: &Local) {
        if let Local::Scripts(ScriptQuery::Load(text)) = command {
            let script = Rc::new(Script::new(text.clone()));
            self.loaded.insert(script.hash.clone(), script);
        } else if matches!(command, Local::Scripts(ScriptQuery::Flush)) {
            self.loaded.clear();
            self.is_flushed = true;
        }
    }

    /// The scripts that have to be loaded again after a deferred `SCRIPT FLUSH`.
    pub fn scripts_after_flush(&self) -> Vec<Rc<Script>> {
        self.loaded.values().filter(|_| self.is_flushed).cloned().collect()
    }

    fn resolve(&self, context: &mut Context<'_>, name: ScriptName) -> Result<Rc<Script>, String> {
        if let ScriptName::Hash(hash) = &name {
            if !self.loaded.is_empty()
                && let Some(script) = self.loaded.get(&hash.to_ascii_lowercase())
            {
                return load_script(context, script).map(|()| Rc::clone(script));
            }
            if self.is_flushed && Script::of_function(hash).is_none() {
                return Err(NO_SCRIPT.to_owned());
            }
        }
        resolve_script(context, name)
    }

    /// A script that is unknown or does not compile is an error in its place of the reply.
    pub fn push_script(
        &mut self,
        context: &mut Context<'_>,
        db: Db,
        mut call: Box<ScriptCall>,
    ) -> ExecPart {
        let name = take_name(&mut call);
        let is_text = matches!(name, ScriptName::Text(_));
        match self.resolve(context, name) {
            Ok(script) => {
                if is_text && self.is_flushed {
                    self.loaded.insert(script.hash.clone(), Rc::clone(&script));
                }
                self.push(OrderedPart::Script(db, script, call));
                ExecPart::Step(Shape::Plain.into())
            }
            Err(error) => ExecPart::Ready(error_reply(&error)),
        }
    }

    pub fn has_scripts(&self) -> bool {
        self.parts.iter().any(|(_, part)| matches!(part, OrderedPart::Script(..)))
    }

    pub fn into_published(self) -> Vec<Published> {
        let messages = self.parts.into_iter().filter_map(|(_, part)| match part {
            OrderedPart::Publish(message) => Some(message),
            OrderedPart::Script(..) => None,
        });
        messages.collect()
    }
}

impl RedisHandler {
    pub(super) fn submit_ordered(
        &mut self,
        context: &mut Context<'_>,
        request: Option<RequestId>,
        ordered: &Ordered,
        (watched, steps): (&WatchedBuffer, &StepBuffer),
        exec: PendingExec,
    ) -> Step {
        let (mut steps, mut taken) = (steps.steps().encodings().map(Part::Step), 0);
        let (mut parts, mut scripts) = (Vec::new(), Vec::new());
        for (before, part) in &ordered.parts {
            parts.extend(steps.by_ref().take(before - std::mem::replace(&mut taken, *before)));
            parts.push(match part {
                OrderedPart::Script(db, script, call) => {
                    scripts.push(Rc::clone(script));
                    Part::Script(eval_of(*db, script, call))
                }
                OrderedPart::Publish((channel, message)) => Part::Publish { channel, message },
            });
        }
        parts.extend(steps);
        let watched = watched.watched().iter().map(|(key, version)| {
            let (db, key) = split_db(key);
            (db, key, version)
        });
        let body = Body::Transaction { watched: watched.collect(), parts };
        self.begin_scripted_transaction(context, (request, body), scripts, exec)
    }
}
