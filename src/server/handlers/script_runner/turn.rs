//! Gives the runner what it needs of the handlers, and passes on what scripts publish.

use super::RunnerContext;
use crate::kv::Answer;
use crate::node::{Node, Ticket};
use crate::raft::NodeId;
use crate::script::Pulse;
use crate::server::admission::Admission;
use crate::server::handlers::Handlers;
use crate::server::handlers::redis::RedisState;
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
        let Handlers { script_runner, redis, .. } = self;
        let logs_messages = redis.logs_messages();
        let RedisState { scripts, pubsub, oversight, node_settings, .. } = redis;
        let (excused, monitors) = (script_runner.excused(), &mut oversight.monitors);
        let published = script_runner.run(&mut RunnerContext {
            databases: node_settings.databases.reachable(node),
            node,
            scripts,
            pubsub,
            logs_messages,
            monitors,
            disabled_commands: &node_settings.disabled_commands,
            is_backlogged,
            pulse,
            until,
        });
        if script_runner.excused() > excused {
            admission.excuse_delay();
        }
        redis.publish_for_scripts(published, admission);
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

    /// The memory of compiled and waiting scripts.
    pub fn script_bytes(&self) -> usize {
        self.redis.scripts.bytes() + self.script_runner.bytes()
    }
}
