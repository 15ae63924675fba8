//! What the arguments of text commands mean, and the replies, by Redis's rules.

mod bits;
mod client;
mod clients;
mod cluster;
mod commands;
mod connection;
mod edits;
mod errors;
mod lcs;
mod leases;
mod replies;
mod scripts;
mod streams;
mod table;
mod times;
mod users;
mod waiting;

use super::action_of;
use client::{Client, said};
use raftkv_kv::{
    Answer, Blobs, Command, Condition, Failure, FailureCode, Found, KeyStat, LeaderHint, Limits,
    MemberRequest, Outcome, Range, ReadOp, Refusal, Request, RequestId, Stay, StepOutcome,
    UserError, UsersChange, WriteOp, parse_integer,
};
use raftkv_protocol::acl::{self, AclQuery, Credentials, hash_password};
use raftkv_protocol::redis::resp::{ARGUMENTS_MAX, Version};
use raftkv_protocol::redis::{
    self, Action, ClientCommand, CommandQuery, ConfigQuery, ExecPart, Format, FourLetterWord,
    FunctionCommand, Greeting, Local, Reply, Shape, TransactionCommand, answer_to_resp,
    exec_to_resp,
};
use std::rc::Rc;

fn parse(line: &str) -> Action {
    let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    action_of(&args, &Limits::default())
}

/// What is wrong with the command, whether its handler or an empty store finds that.
fn error(line: &str) -> String {
    if let Action::Local(Local::Error(error)) = parse(line) {
        return error;
    }
    let reply = Client::default().ask(line);
    reply.strip_prefix('-').unwrap_or_else(|| panic!("{line}: {reply}")).to_owned()
}

fn write(op: WriteOp<'_>) -> Action {
    write_as(op, Shape::Plain)
}

fn write_as(op: WriteOp<'_>, shape: Shape) -> Action {
    ask(command_request(&Command::Write { request: None, op }), shape)
}

fn command_request(command: &Command<'_>) -> Request {
    Request::Write { command: command.to_bytes().into() }
}

/// A name, and the password `x`.
fn credentials(name: &str) -> Credentials {
    Credentials { name: Some(name.to_owned()), password: hash_password(b"x") }
}

fn ask(request: Request, shape: Shape) -> Action {
    Action::Store { request, format: shape.into() }
}

fn reply_to(answer: &Answer, reply: Reply) -> Vec<u8> {
    let mut out = Vec::new();
    answer_to_resp(answer, reply, &mut out);
    out
}

fn written(outcome: Outcome) -> Answer {
    Answer::Written { outcome, index: 7, leader: 2 }
}

fn found(found: Found) -> Answer {
    Answer::Found { found, index: 7, leader: 2 }
}
