//! `FUNCTION` at the client's node. It makes the entry of a change, and answers a question from its own
//! state, after a barrier ([`RedisHandler::may_lack_script`]).

use super::with_loading;
use crate::admission::Step;
use crate::handlers::context::Context;
use crate::handlers::redis::RedisHandler;
use crate::handlers::redis::pending::Pending;
use raftkv_kv::following::FollowStep;
use raftkv_kv::{
    AddPolicy, FUNCTIONS_CHANGE_BYTES_MAX, FunctionsChange, Library, Request, too_many_functions,
};
use raftkv_node::RequestKind;
use raftkv_protocol::redis::{FunctionCommand, Shape};
use raftkv_script::NO_FUNCTION;
use std::rc::Rc;

const IN_TRANSACTION: &str = "ERR a transaction cannot remove functions; nothing was removed";

impl RedisHandler {
    pub fn function_command(
        &mut self,
        context: &mut Context<'_>,
        command: FunctionCommand,
    ) -> Step {
        let (functions, is_queued) = (context.node.machine().functions(), self.aside.is_some());
        let change = match command {
            FunctionCommand::Query(query) => {
                let mut reply = Vec::new();
                query.put_reply(functions, &mut reply, self.version());
                context.shared.requests.work += functions.bytes() as u64;
                return context.said(self, reply);
            }
            // Libraries of clients send it to clean up, also where no entry could say it.
            FunctionCommand::Flush if functions.is_empty() && is_queued => {
                return context.say_ok(self);
            }
            FunctionCommand::Flush if is_queued => Err(IN_TRANSACTION.to_owned()),
            FunctionCommand::Flush => Ok(FunctionsChange::Add(AddPolicy::Flush, Vec::new())),
            FunctionCommand::BadCall { name, error } => {
                Err(if functions.find(&name).is_some() { error } else { NO_FUNCTION.to_owned() })
            }
            FunctionCommand::Delete(name) => Ok(FunctionsChange::Delete(name)),
            FunctionCommand::Load { replaces, code } => examine(context, vec![code])
                .map(|mut one| FunctionsChange::Load { replaces, library: one.remove(0) }),
            FunctionCommand::Restore(policy, codes) => {
                examine(context, codes).map(|libraries| FunctionsChange::Add(policy, libraries))
            }
        };
        match change.map(|change| change.to_bytes()) {
            Ok(command) if command.len() <= FUNCTIONS_CHANGE_BYTES_MAX => {
                let command = match self.import {
                    Some(id) => FollowStep::Functions(&command).to_command(id),
                    None => command,
                };
                let request = Request::Write { command: command.into() };
                self.submit(context, Pending::Shape(Shape::Plain), RequestKind::Alone, request);
                Ok(())
            }
            Ok(_) => context.say_error(self, &too_many_functions()),
            Err(error) => context.say_error(self, &error),
        }
    }
}

fn examine(context: &mut Context<'_>, codes: Vec<Vec<u8>>) -> Result<Vec<Rc<Library>>, String> {
    with_loading(context, |scripts, loading| scripts.examine_libraries(codes, loading))
}
