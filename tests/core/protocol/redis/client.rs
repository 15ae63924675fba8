//! A client of a store. There is no node between them.

use super::*;
use raftkv::kv::{Budget, Machine};
use raftkv::protocol::redis::resp::error_reply;
use raftkv::protocol::redis::{Edit, Edited};
use raftkv::raft::{Entry, Payload};

#[derive(Default)]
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

impl Client {
    pub fn at(now_ms: u64) -> Self {
        Client { now_ms, ..Client::default() }
    }

    pub fn carry_out(&mut self, request: Request) -> Answer {
        let (index, leader) = (self.machine.applied(), 1);
        let store = self.machine.store();
        match request {
            Request::Write { mut command } => {
                Command::stamp(&mut command, self.now_ms);
                let index = index + 1;
                let entry = Entry { term: 1, index, payload: Payload::Command(command) };
                let executed = self.machine.apply(&entry).expect("a command").expect("an outcome");
                Answer::Written { outcome: executed.outcome, index, leader }
            }
            Request::Get { key } => Answer::Value { value: store.get(&key), index, leader },
            Request::Read(op) => {
                let mut budget = Budget::of(Limits::default().answer_bytes_max());
                let found = op.carry_out(store, &mut budget, 0, self.now_ms).expect("short");
                Answer::Found { found, index, leader }
            }
            other => panic!("only a node can answer {other:?}"),
        }
    }

    fn steps(&mut self, request: Request) -> Option<Vec<StepOutcome>> {
        match self.carry_out(request) {
            Answer::Written { outcome: Outcome::Transaction(steps), .. } => steps,
            other => panic!("not a transaction: {other:?}"),
        }
    }

    /// The reply to a command in steps, if the keys stay the same between them. `others` are commands of
    /// other clients meanwhile.
    pub fn edit(&mut self, edit: &Edit, others: &[&str]) -> Option<Vec<u8>> {
        let limits = Limits::default();
        let read = self.steps(edit.read(&limits)).expect("a read watches nothing");
        others.iter().for_each(|line| drop(self.ask(line)));
        match edit.go_on(&read, &limits).expect("the answer to the read") {
            Edited::Reply(reply) => Some(reply),
            Edited::Write { request, reply } => self.steps(request).map(|_| reply),
        }
    }

    pub fn ask(&mut self, line: &str) -> String {
        let reply = match parse(line) {
            TextCommand::Ask { request, shape } => {
                reply_to(&self.carry_out(request), Reply { shape, version: self.version })
            }
            TextCommand::Edit(edit) => self.edit(&edit, &[]).expect("there is no other client"),
            TextCommand::Error(error) => error_reply(&error),
            other => panic!("{line} needs more than a store: {other:?}"),
        };
        said(&reply)
    }

    /// Sends each command, and compares its reply.
    pub fn expect(&mut self, dialogue: &[(&str, &str)]) {
        for (line, expected) in dialogue {
            assert_eq!(self.ask(line), *expected, "{line}");
        }
    }
}
