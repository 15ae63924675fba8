//! A protected queue. Clients push unique elements, pop them into holds, and confirm or return those, as
//! the nodes of workers do. The model knows where each element is. So a node that loses, invents or
//! reorders one, for example across a snapshot, gives a wrong reply or ends with a wrong list.

use super::Call;
use super::commands::{Keys, NULL, integer};
use crate::faults::{Counts, Fault};
use raftkv_kv::{Outcome, Request};
use raftkv_raft::Index;
use std::collections::BTreeMap;

/// No other job uses this database.
const DB: u8 = 5;
const LISTS: [&str; 2] = ["jobs", "raftkv:parked:jobs"];
const PARKED_AT_RETURN: u8 = 10;
const SETTLE_OPCODE: u8 = 39;

/// A connection, and the number of a pop.
type Holder = (u64, u64);

#[derive(Debug)]
pub enum QueueJob {
    Protect,
    Push(u64),
    /// It confirms the pops of its connection up to this number.
    Pop(Holder, u64),
    Settle {
        confirmed: Vec<Holder>,
        returned: Vec<Holder>,
    },
}

#[derive(Default)]
pub struct Holds {
    is_protected: bool,
    held: BTreeMap<Holder, (Index, String)>,
    returns: BTreeMap<String, u8>,
}

pub fn whole_reads() -> [Call; 2] {
    LISTS.map(|key| Call::new(DB, &format!("LRANGE {key} 0 -1")))
}

fn command_of(line: &str) -> Vec<u8> {
    let Request::Write { command } = Call::new(DB, line).request() else { unreachable!("{line}") };
    command.to_vec()
}

fn encoded((connection, pop): Holder) -> Vec<u8> {
    [1, connection, pop].map(u64::to_be_bytes).concat()
}

impl QueueJob {
    /// Only servers make these entries, so this follows docs/internals/peer-protocol.md.
    pub fn command(&self) -> Vec<u8> {
        match self {
            QueueJob::Protect => command_of("QUEUES PROTECT next-pop:jobs"),
            QueueJob::Push(unique) => command_of(&format!("LPUSH jobs u{unique}")),
            QueueJob::Pop(holder, confirmed) => {
                const WORDS: &[u8] = b"\0\0\0\x14\0\0\0\x02\0\0\0\x04rpop\0\0\0\x04jobs";
                const HAS_LEVEL_AND_HOLDER: u8 = 16 | 32;
                let plain = command_of("RPOP jobs");
                let head = plain.strip_suffix(WORDS).and_then(<[u8]>::split_last_chunk::<5>);
                let (head, [flags, longest_value @ ..]) = head.expect("its words come last");
                let holder =
                    [&[0, 0, 0, 32][..], &encoded(*holder), &confirmed.to_be_bytes()].concat();
                [head, &[flags | HAS_LEVEL_AND_HOLDER, 8], longest_value, &holder, WORDS].concat()
            }
            QueueJob::Settle { confirmed, returned } => {
                let mut command = vec![SETTLE_OPCODE];
                for holders in [confirmed, returned] {
                    command.extend((holders.len() as u32).to_be_bytes());
                    command.extend(holders.iter().copied().flat_map(encoded));
                }
                command
            }
        }
    }
}

impl Holds {
    pub fn choose(&self, rng: &mut fastrand::Rng, unique: u64) -> QueueJob {
        let mut some = |of: u32| self.held.keys().copied().filter(|_| rng.u32(..of) == 0).collect();
        let (confirmed, returned): (Vec<Holder>, _) = (some(4), some(2));
        match rng.u32(0..8) {
            _ if !self.is_protected => QueueJob::Protect,
            0..2 => QueueJob::Push(unique),
            2..6 => QueueJob::Pop((rng.u64(1..4), unique), confirmed.first().map_or(0, |it| it.1)),
            _ => QueueJob::Settle { confirmed, returned },
        }
    }

    pub fn execute(&mut self, job: &QueueJob, keys: &mut Keys, seen: &mut Counts) -> Outcome {
        let index = keys.index;
        let mut execute = |line: &str| keys.execute(&Call::new(DB, line));
        let reply = match job {
            QueueJob::Protect => {
                integer(u8::from(!std::mem::replace(&mut self.is_protected, true)))
            }
            QueueJob::Push(unique) => return execute(&format!("LPUSH jobs u{unique}")),
            QueueJob::Pop(holder, confirmed) => {
                self.held.retain(|(connection, pop), _| *connection != holder.0 || pop > confirmed);
                let Outcome::Etcd(Ok(reply)) = execute("RPOP jobs") else { unreachable!() };
                let reply = String::from_utf8(reply).expect("elements are text");
                if reply != NULL {
                    self.held.insert(*holder, (index, reply.lines().skip(1).collect()));
                }
                reply
            }
            QueueJob::Settle { confirmed, returned } => {
                let confirmed = confirmed.iter().filter_map(|it| self.held.remove(it)).count();
                let returned: BTreeMap<_, _> =
                    returned.iter().filter_map(|it| self.held.remove(it)).collect();
                for element in returned.values().rev() {
                    let returns = self.returns.entry(element.clone()).or_default();
                    *returns += 1;
                    let list = LISTS[usize::from(*returns == PARKED_AT_RETURN)];
                    execute(&format!("RPUSH {list} {element}"));
                    seen.add(Fault::HoldReturned);
                }
                integer(confirmed + returned.len())
            }
        };
        Outcome::Etcd(Ok(reply.into_bytes()))
    }
}
