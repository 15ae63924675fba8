//! Two state machines for JSON commands. One pauses wherever it can, and both must agree.

use raftkv_kv::{Budget, Command, Found, Machine, NEWEST_LEVEL, Outcome, Request};
use raftkv_protocol::redis::store_request;
use raftkv_raft::{Entry, Membership, Payload};
use std::rc::Rc;

pub struct Documents([Machine; 2]);

impl Documents {
    pub fn at_newest_level() -> Self {
        let members = Rc::new(Membership { level: NEWEST_LEVEL, ..Membership::default() });
        let entry = Entry { term: 1, index: 1, payload: Payload::Members(members) };
        let mut machines = [Machine::default(), Machine::default()];
        for machine in &mut machines {
            machine.apply(&entry).expect("it knows its own level");
        }
        machines[1].limit_entry_work(1);
        Documents(machines)
    }

    /// The reply in RESP2.
    pub fn ask(&mut self, words: &[&[u8]]) -> Vec<u8> {
        let index = self.0[0].applied() + 1;
        match store_request(0, words) {
            Some(Request::Read(op)) => {
                let [one, other] = self.0.each_ref().map(|machine| {
                    op.carry_out(machine.store(), &mut Budget::of(usize::MAX), index, 0)
                });
                assert_eq!(one, other);
                if let Ok(Found::Etcd(Ok(reply))) = one { reply } else { panic!("{one:?}") }
            }
            Some(Request::Write { mut command }) => {
                Command::stamp(&mut command, 1);
                let entry = Entry { term: 1, index, payload: Payload::Command(command) };
                let [one, other] = self.0.each_mut().map(|machine| {
                    machine.apply(&entry).ok().flatten().expect("it is a command").outcome
                });
                assert_eq!(one, other);
                if let Outcome::Etcd(Ok(reply)) = one { reply } else { panic!("{one:?}") }
            }
            _ => b"-ERR a word is too long".to_vec(),
        }
    }

    /// The reply, if it is a string.
    pub fn text(&mut self, words: &[&[u8]]) -> Option<Vec<u8>> {
        let reply = self.ask(words);
        let start = reply.iter().position(|byte| *byte == b'\n').filter(|_| reply[0] == b'$')? + 1;
        Some(reply.get(start..reply.len() - 2)?.to_vec())
    }

    /// What is stored for this text. `None`: it is refused.
    pub fn compacted(&mut self, text: &[u8]) -> Option<Vec<u8>> {
        let is_stored = self.ask(&[b"JSON.SET", b"other", b"$", text]) == b"+OK\r\n";
        self.text(&[b"JSON.GET", b"other"]).filter(|_| is_stored)
    }

    pub fn check_compact(&mut self, text: &[u8]) {
        assert_eq!(self.compacted(text).as_deref(), Some(text), "{}", text.escape_ascii());
    }
}
