//! Whether this node can serve clients or pass them on, and in words why not.

use super::{View, log_lines};
use crate::observe::problems::ProblemKind;
use raftkv_node::{BELOW_FLOOR, Service};
use raftkv_raft::{Index, Raft};
use std::time::{Duration, Instant};

/// When a node has caught up. Under load it is always a little behind. So it need not have applied
/// what is committed now, but what was committed some time ago.
#[derive(Debug, Default)]
pub struct CatchUp {
    sampled: Option<Sampled>,
}

#[derive(Debug, Clone, Copy)]
struct Sampled {
    /// What has to be applied.
    target: Index,
    /// What will have to be after `until`.
    next: Index,
    until: Instant,
}

impl CatchUp {
    /// Once a turn. Without a leader nobody knows what is committed, and the next one's word counts at
    /// once.
    pub fn look(&mut self, raft: &Raft, period: Duration, now: Instant) {
        let known = raft.known_commit();
        let until = now + period;
        self.sampled = match self.sampled {
            _ if raft.leader().is_none() || known == 0 => None,
            None => Some(Sampled { target: known, next: known, until }),
            Some(Sampled { next, until: over, .. }) if now >= over => {
                Some(Sampled { target: next, next: known, until })
            }
            same => same,
        };
    }

    /// How many entries are missing; `None` if what is committed is not known.
    fn behind(&self, applied: Index) -> Option<Index> {
        self.sampled.map(|sampled| sampled.target.saturating_sub(applied))
    }
}

impl View<'_> {
    /// Why this node cannot serve a client at the moment. Empty: it can.
    pub fn unready(&self) -> Vec<(ProblemKind, String)> {
        let node = self.node;
        let raft = node.raft();
        let mut reasons = Vec::new();
        if self.is_stopping {
            reasons.push((ProblemKind::Stopping, "it is stopping".to_string()));
        }
        if self.peers.is_removed() {
            let what = "it was removed from the cluster: stop it, or start it with an empty \
                directory to come in anew";
            reasons.push((ProblemKind::Removed, what.to_string()));
            return reasons;
        }
        if !raft.is_founded() || !raft.membership().contains(raft.id()) {
            let waits = log_lines::waits_for(self.config, node, self.peers)
                .map_or(String::new(), |what| format!(": it waits {what}"));
            reasons.push((ProblemKind::NotAMember, format!("it belongs to no cluster{waits}")));
            return reasons;
        }
        // A roll-out that went on to the next voter meanwhile could take the majority away. A read
        // replica or a standby is not waiting for a vote.
        if !raft.membership().is_voter(raft.id()) && !self.config.learner {
            reasons
                .push((ProblemKind::Learner, "it is a learner, which has no vote yet".to_string()));
        }
        if raft.is_damaged() {
            let what = "its disk has lost data; it does not vote until it has it back";
            reasons.push((ProblemKind::DataLost, what.to_string()));
        }
        if raft.is_leader() && self.is_out_of_space() {
            reasons.extend(self.own_disk());
        }
        let unserved = self.unreached().or_else(|| self.lags()).or_else(|| self.holds_clients());
        reasons.extend(unserved.or_else(|| self.rebuild().filter(|_| node.stands_back())));
        reasons
    }

    /// Whether it serves etcd's clients, which are also refused while a restore is incomplete.
    pub fn is_healthy(&self) -> bool {
        !self.node.machine().is_incomplete() && self.unready().is_empty()
    }

    /// Why a request would reach no leader.
    fn unreached(&self) -> Option<(ProblemKind, String)> {
        let node = self.node;
        let raft = node.raft();
        let Some(leader) = raft.leader() else {
            let waits = log_lines::waits_for(self.config, node, self.peers)
                .map_or(String::new(), |what| format!("; it waits {what}"));
            let what = format!("it knows no leader in term {}{waits}", raft.term());
            return Some((ProblemKind::NoLeader, what));
        };
        let name = raft.membership().members.get(&leader).map_or("?", |member| &member.name);
        let is_reached = leader == raft.id() || node.is_connected(leader);
        let what = || format!("it is not connected to the leader, {name}");
        (!is_reached).then(|| (ProblemKind::LeaderUnreached, what()))
    }

    fn holds_clients(&self) -> Option<(ProblemKind, String)> {
        let what = match self.node.service() {
            Service::Serving | Service::Restoring => return None,
            Service::Starting if self.node.has_caught_up_once() && self.node.is_below_floor() => {
                BELOW_FLOOR
            }
            Service::Starting if self.node.has_caught_up_once() => {
                "the cluster does not have the password of --requirepass yet"
            }
            Service::Starting => "it has not caught up since its start",
            Service::Stalled => "it has applied nothing for --request-timeout",
        };
        Some((ProblemKind::Behind, what.to_owned()))
    }

    fn lags(&self) -> Option<(ProblemKind, String)> {
        match self.records.level.behind(self.node.machine().applied()) {
            None => {
                Some((ProblemKind::Behind, "it has not heard yet what is committed".to_string()))
            }
            Some(0) => None,
            // Every other member works on the same long entry.
            Some(_) if self.node.is_applying_news() => None,
            Some(behind) if self.node.machine().index_backlog_bytes() > 0 => {
                let what =
                    format!("it is {behind} entries behind, and busy indexing them for search");
                Some((ProblemKind::Behind, what))
            }
            Some(behind) => Some((ProblemKind::Behind, format!("it is {behind} entries behind"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftkv_raft::Restored;
    use raftkv_raft::{Message, RaftConfig};

    const PERIOD: Duration = Duration::from_millis(100);

    /// Hears of a leader that has committed so much, of which nothing arrives here.
    fn hear(raft: &mut Raft, leader_commit: Index) {
        let message = Message::AppendEntries {
            term: 1,
            prev_log_index: 1000,
            prev_log_term: 1,
            leader_commit,
            round: 0,
            entries: Vec::new(),
        };
        raft.step(2, message).expect("one leader");
    }

    #[test]
    fn a_node_is_behind_until_it_has_applied_what_its_leader_has_told_of() {
        let mut raft = Raft::restore(RaftConfig::new(1, [1, 2, 3], 1), Restored::default());
        let (mut level, start) = (CatchUp::default(), Instant::now());
        level.look(&raft, PERIOD, start);
        assert_eq!(level.behind(0), None, "nobody has told anything");
        hear(&mut raft, 50);
        assert_eq!(raft.commit_index(), 0, "nothing of it is here");
        level.look(&raft, PERIOD, start);
        assert_eq!(
            (level.behind(0), level.behind(49), level.behind(50)),
            (Some(50), Some(1), Some(0))
        );
    }

    #[test]
    fn what_is_committed_just_now_need_not_be_applied_yet() {
        let mut raft = Raft::restore(RaftConfig::new(1, [1, 2, 3], 1), Restored::default());
        let (mut level, start) = (CatchUp::default(), Instant::now());
        hear(&mut raft, 50);
        level.look(&raft, PERIOD, start);
        hear(&mut raft, 80);
        level.look(&raft, PERIOD, start + PERIOD / 2);
        level.look(&raft, PERIOD, start + PERIOD);
        assert_eq!(level.behind(50), Some(0), "80 was told within the last period");
        level.look(&raft, PERIOD, start + PERIOD * 2);
        assert_eq!(level.behind(50), Some(30));
    }

    #[test]
    fn the_next_leaders_word_counts_at_once() {
        let mut raft = Raft::restore(RaftConfig::new(1, [1, 2, 3], 1), Restored::default());
        let (mut level, start) = (CatchUp::default(), Instant::now());
        hear(&mut raft, 50);
        level.look(&raft, PERIOD, start);
        raft.peer_process_ended(2);
        level.look(&raft, PERIOD, start);
        assert_eq!(level.behind(50), None);
        hear(&mut raft, 90);
        level.look(&raft, PERIOD, start);
        assert_eq!(level.behind(50), Some(40));
    }
}
