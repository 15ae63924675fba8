//! Gives the runner what it needs of the handlers, and passes on what scripts publish.

use super::at_once::EarlyRun;
use super::{RunnerContext, ScriptRunner};
use crate::admission::Admission;
use crate::handlers::Handlers;
use crate::handlers::redis::RedisState;
use raftkv_kv::Answer;
use raftkv_node::{Node, Ticket};
use raftkv_protocol::binary::scripts::Call;
use raftkv_raft::NodeId;
use raftkv_script::{Loading, Pulse, Script};
use std::rc::Rc;
use std::time::Instant;

impl Handlers {
    /// Once per turn: runs scripts, if this is the node for that.
    pub fn run_scripts(
        &mut self,
        node: &mut Node,
        is_backlogged: &dyn Fn(NodeId) -> bool,
        pulse: Pulse<'_>,
        until: Instant,
        admission: &mut Admission,
    ) {
        let (runner, mut context) = self.runner(node, is_backlogged, pulse, until);
        let published = runner.run(&mut context, admission);
        self.redis.publish_for_scripts(published, admission);
    }

    /// See [`ScriptRunner::run_at_once`]. No script begins after `until`.
    #[inline]
    pub(crate) fn run_script_at_once(
        &mut self,
        script: &Rc<Script>,
        call: &Call<'_>,
        node: &mut Node,
        until: Instant,
    ) -> Option<EarlyRun> {
        let (runner, mut context) = self.runner(node, &|_| false, &|_| {}, until);
        runner.run_at_once(script, call, &mut context)
    }

    /// See [`ScriptRunner::continue_from`].
    pub(crate) fn continue_script(
        &mut self,
        run: EarlyRun,
        call: &Call<'_>,
        node: &mut Node,
        admission: &mut Admission,
    ) {
        let published = self.script_runner.continue_from(run, call, node);
        self.redis.publish_for_scripts(published, admission);
    }

    #[inline]
    fn runner<'a>(
        &'a mut self,
        node: &'a mut Node,
        is_backlogged: &'a dyn Fn(NodeId) -> bool,
        pulse: Pulse<'a>,
        until: Instant,
    ) -> (&'a mut ScriptRunner, RunnerContext<'a>) {
        let Handlers { script_runner, redis, .. } = self;
        let logs_messages = redis.logs_messages();
        let RedisState { scripts, pubsub, oversight, node_settings, .. } = redis;
        let context = RunnerContext {
            databases: node_settings.databases.reachable(node),
            node,
            scripts,
            pubsub,
            logs_messages,
            monitors: &mut oversight.monitors,
            disabled_commands: &node_settings.disabled_commands,
            is_backlogged,
            pulse,
            until,
        };
        (script_runner, context)
    }

    /// The node has answered a request of the runner.
    pub fn answer_runner(
        &mut self,
        ticket: Ticket,
        answer: Answer,
        node: &mut Node,
        admission: &mut Admission,
    ) {
        let published = self.script_runner.answer(ticket, answer, node);
        self.redis.publish_for_scripts(published, admission);
    }

    /// Compiles the scripts that another member has sent.
    pub fn adopt_scripts(
        &mut self,
        flushed_at_ms: u64,
        texts: &[Vec<u8>],
        node: &Node,
        pulse: Pulse<'_>,
    ) {
        let loading =
            Loading::new(self.script_runner.time_max(node), node.script_memory_bytes(), pulse);
        self.redis.scripts.adopt_texts(flushed_at_ms, texts, &loading);
    }

    /// The memory of compiled and waiting scripts.
    pub fn script_bytes(&self) -> usize {
        self.redis.scripts.bytes() + self.script_runner.bytes()
    }
}
