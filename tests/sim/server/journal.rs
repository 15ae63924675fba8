//! What the checks know beyond what clients see: the committed log, and who had a leader when.
//!
//! Each write has a *tag* such as `<17>` among its words, and no later tag follows it in its entry. So
//! the log proposes an order of the writes, which `oracle.rs` then proves or refutes.

use super::returns::{Pop, Returned};
use crate::world::Micros;
use raftkv_kv::{LeaseId, Machine, Outcome};
use raftkv_raft::{Entry, Index, Payload, Raft, Term};
use std::collections::BTreeMap;
use std::ops::Range;

#[derive(Default)]
pub struct Journal {
    pub state: Machine,
    /// The tags of the entries that took effect.
    pub tags: Vec<usize>,
    pub pops: Vec<Pop>,
    /// Each with the number of tags that precede it.
    pub returns: Vec<(usize, Returned)>,
    /// For the keys whose pops were claimed: when the last of those was settled. `None`: it is still open.
    pub claims: BTreeMap<Vec<u8>, Option<Micros>>,
    /// For each lease, the end of the turn that committed its removal.
    pub leases: BTreeMap<LeaseId, Option<Micros>>,
    /// For the nodes that know no leader: from the end of the first such turn of their newest process
    /// to the start of the last.
    pub leaderless: BTreeMap<usize, Range<Micros>>,
    /// The last time that a node knew no leader, or a term began.
    pub unsettled_at: Micros,
    /// The last time that each node led, or began an election.
    pub led_at: BTreeMap<usize, Micros>,
    term: Term,
    /// A node that has restarted may commit entries that it has only on its disk.
    uncommitted: BTreeMap<(Index, Term), Entry>,
    /// The digest of `state` after each entry.
    digests: BTreeMap<Index, u64>,
    committed: Vec<Entry>,
}

pub fn tag(number: usize) -> String {
    format!("<{number:06}>")
}

pub fn last_tag(bytes: &[u8]) -> Option<usize> {
    let number =
        |it: &[u8]| str::from_utf8(it.strip_prefix(b"<")?.strip_suffix(b">")?).ok()?.parse().ok();
    bytes.windows(tag(0).len()).rev().find_map(number)
}

impl Journal {
    /// A node has the state that the log gives, whatever its memory, snapshots and restarts.
    pub fn check_state(&self, node: usize, state: &Machine) {
        let index = state.applied();
        if let Some(digest) = self.digests.get(&index) {
            assert_eq!(
                state.digest(),
                *digest,
                "raft-{node} differs from the log at entry {index}"
            );
        }
    }

    /// A single node has lost the entries after this one. Only the state and its digests follow that.
    pub fn lose_after(&mut self, index: Index) {
        self.committed.retain(|entry| entry.index <= index);
        self.digests.retain(|at, _| *at <= index);
        self.state = Machine::default();
        for entry in &self.committed {
            self.state.apply(entry).expect("it was applied before");
        }
    }

    fn note_effect(&mut self, command: &[u8], outcome: Outcome) {
        let (index, place) = (self.state.applied(), self.tags.len());
        let reply = if let Outcome::Etcd(Ok(reply)) = outcome { reply } else { Vec::new() };
        let reply = String::from_utf8_lossy(&reply);
        if let Some(returned) = Returned::read(command, &reply) {
            return self.returns.extend(returned.into_iter().map(|it| (place, it)));
        }
        let Some(tag) = last_tag(command) else { return };
        if is_blocking(command) && reply.starts_with('*') {
            let words = reply.lines().skip(2).step_by(2).map(str::to_owned).collect();
            self.pops.push(Pop { index, place, words });
        }
        self.tags.push(tag);
    }

    fn note_claims(&mut self, now: Micros) {
        for settled_at in self.claims.values_mut() {
            settled_at.get_or_insert(now);
        }
        self.claims.extend(self.state.claimed_keys().map(|key| (key.to_vec(), None)));
    }

    pub fn observe(&mut self, node: usize, raft: &Raft, turn: Range<Micros>) {
        if raft.is_leader() || raft.term() > self.term {
            self.led_at.insert(node, turn.end);
        }
        if raft.leader().is_none() || raft.term() > self.term {
            self.unsettled_at = turn.end.max(self.unsettled_at);
            self.term = raft.term().max(self.term);
        }
        match raft.leader() {
            None => self.leaderless.entry(node).or_insert(turn.end..turn.end).end = turn.start,
            Some(_) => drop(self.leaderless.remove(&node)),
        }
        let log = raft.log();
        for entry in (self.state.applied() + 1..=log.last().index).rev().map_while(|it| log.get(it))
        {
            if self.uncommitted.insert((entry.index, entry.term), entry.clone()).is_some() {
                break;
            }
        }
        for index in self.state.applied() + 1..=raft.commit_index() {
            let entry = log.term_at(index).and_then(|term| self.uncommitted.remove(&(index, term)));
            let entry = &entry.expect("the leader that has appended an entry had it in memory");
            let executed = self.state.apply(entry).expect("a committed entry can be applied");
            if let (Payload::Command(command), Some(executed)) = (&entry.payload, executed)
                && has_taken_effect(command, &executed.outcome)
            {
                self.note_effect(command, executed.outcome);
            }
            self.digests.insert(index, self.state.digest());
            self.committed.push(entry.clone());
            self.note_claims(turn.end);
            let leases = self.state.store().leases();
            self.leases.extend(leases.iter().map(|(id, _)| (id, None)));
            for (_, ended) in self.leases.iter_mut().filter(|(id, _)| leases.get(**id).is_none()) {
                ended.get_or_insert(turn.end);
            }
        }
    }
}

/// A script that has met a conflict, and a blocking pop that has found nothing, get a further entry.
fn has_taken_effect(command: &[u8], outcome: &Outcome) -> bool {
    match outcome {
        Outcome::Transaction(None) | Outcome::Refused(_) => false,
        Outcome::Etcd(Ok(reply)) => !(reply == b"*-1\r\n" && is_blocking(command)),
        _ => true,
    }
}

fn is_blocking(command: &[u8]) -> bool {
    command.windows(5).any(|it| it == b"blpop" || it == b"bzpop")
}
