//! A client of a store. There is no node between them.
//!
//! `parse` gives the requests for a cluster with an older member. Each command also goes to a second
//! store as a node of the newest level would send it, and must get the same reply there.

use super::*;
use raftkv::kv::{Budget, Machine, NEWEST_LEVEL};
use raftkv::protocol::redis::resp::error_reply;
use raftkv::protocol::redis::{Edit, Edited};
use raftkv::raft::{Entry, Membership, Payload};

pub struct Client {
    machine: Machine,
    newest: Machine,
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
        let mut newest = Machine::default();
        let entry = Entry { term: 1, index: 1, payload: Payload::Members(members.into()) };
        newest.apply(&entry).expect("it knows the level");
        Client { machine: Machine::default(), newest, now_ms: 0, version: Version::Resp2 }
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

    /// The reply at the newest level, in the shape of the typed form. `None`: it needs no store.
    pub fn ask_newest(&mut self, line: &str, shape: Shape) -> Option<String> {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let answer = execute(&mut self.newest, redis::store_request(0, &words)?, self.now_ms);
        Some(said(&reply_to(&answer, Reply { shape, version: self.version })))
    }

    fn steps(&mut self, request: Request) -> Option<Vec<StepOutcome>> {
        match execute(&mut self.machine, request, self.now_ms) {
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
        let (reply, shape) = match parse(line) {
            Action::Store { request, format: Format::Shape(shape) } => {
                let answer = execute(&mut self.machine, request, self.now_ms);
                (reply_to(&answer, Reply { shape, version: self.version }), shape)
            }
            Action::Edit(edit) => {
                (self.edit(&edit, &[]).expect("there is no other client"), Shape::Plain)
            }
            Action::Local(Local::Error(error)) => (error_reply(&error), Shape::Plain),
            other => panic!("{line} needs more than a store: {other:?}"),
        };
        let reply = said(&reply);
        match self.ask_newest(line, shape) {
            Some(newest) => assert_eq!(newest, reply, "{line} at the newest level"),
            None => assert!(reply.starts_with('-'), "{line} is refused at the newest level"),
        }
        reply
    }

    /// Sends each command, and compares its reply.
    pub fn expect(&mut self, dialogue: &[(&str, &str)]) {
        for (line, expected) in dialogue {
            assert_eq!(self.ask(line), *expected, "{line}");
        }
    }
}
