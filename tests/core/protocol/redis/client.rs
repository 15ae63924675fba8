//! A client of a store. There is no node between them.

use super::*;
use raftkv_kv::{Budget, Machine, NEWEST_LEVEL};
use raftkv_protocol::redis::resp::error_reply;
use raftkv_raft::{Entry, Membership, Payload};

pub struct Client {
    machine: Machine,
    /// In milliseconds of Unix time.
    pub now_ms: u64,
    pub version: Version,
}

/// A reply as text. A space stands for the end of a line.
pub fn said(reply: &[u8]) -> String {
    String::from_utf8_lossy(reply).replace("\r\n", " ").trim_end().to_owned()
}

impl Default for Client {
    fn default() -> Self {
        let members = Membership { level: NEWEST_LEVEL, ..Membership::of_voters([1]) };
        let mut machine = Machine::default();
        let entry = Entry { term: 1, index: 1, payload: Payload::Members(members.into()) };
        machine.apply(&entry).expect("it knows the level");
        Client { machine, now_ms: 0, version: Version::Resp2 }
    }
}

fn execute(machine: &mut Machine, request: Request, now_ms: u64) -> Answer {
    let (index, leader) = (machine.applied(), 1);
    match request {
        Request::Write { mut command } => {
            Command::stamp(&mut command, now_ms);
            let index = index + 1;
            let entry = Entry { term: 1, index, payload: Payload::Command(command) };
            let executed = machine.apply(&entry).expect("a command").expect("an outcome");
            Answer::Written { outcome: executed.outcome, index, leader }
        }
        Request::Get { key } => Answer::Value { value: machine.store().get(&key), index, leader },
        Request::Read(op) => {
            let mut budget = Budget::of(Limits::default().answer_bytes_max());
            let found = op.carry_out(machine.store(), &mut budget, 0, now_ms).expect("short");
            Answer::Found { found, index, leader }
        }
        other => panic!("only a node can answer {other:?}"),
    }
}

impl Client {
    pub fn at(now_ms: u64) -> Self {
        Client { now_ms, ..Client::default() }
    }

    pub fn ask(&mut self, line: &str) -> String {
        said(&match parse(line) {
            Action::Store { request, format: Format::Shape(shape) } => {
                let answer = execute(&mut self.machine, request, self.now_ms);
                reply_to(&answer, Reply { shape, version: self.version })
            }
            Action::Local(Local::Error(error)) => error_reply(&error),
            other => panic!("{line} needs more than a store: {other:?}"),
        })
    }

    /// Sends each command, and compares its reply.
    pub fn expect(&mut self, dialogue: &[(&str, &str)]) {
        for (line, expected) in dialogue {
            assert_eq!(self.ask(line), *expected, "{line}");
        }
    }
}
