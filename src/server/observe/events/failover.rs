//! Changes of leadership, published in the words of Redis Sentinel.

use crate::handlers::sentinel::master_names;
use crate::observe::sentinel::{MasterAddress, leader_place};
use raftkv_node::Node;
use raftkv_protocol::redis::SENTINEL_CHANNELS;
use raftkv_raft::{Index, NodeId, quorum};

/// What subscribers have been told of the leader.
#[derive(Debug, Default)]
pub struct FailoverEvents {
    /// The present leader, or the last one.
    master: Option<MasterAddress>,
    is_down: bool,
    /// The leader and the members that were looked at last.
    seen: Option<(Option<NodeId>, Index)>,
}

/// A message is `before`, the name of the master, and `after`.
#[derive(Debug, PartialEq, Eq)]
struct FailoverEvent {
    channel: &'static str,
    before: &'static str,
    after: String,
}

impl FailoverEvents {
    /// Takes over who leads, and returns the events. `quorum`: how many nodes have to agree.
    fn leader_is(&mut self, leader: Option<MasterAddress>, quorum: usize) -> Vec<FailoverEvent> {
        let was_down = std::mem::replace(&mut self.is_down, leader.is_none());
        let Some(old) = &self.master else {
            self.master = leader;
            return Vec::new();
        };
        let event = |channel, after| FailoverEvent { channel, before: "master ", after };
        match leader {
            None if was_down => Vec::new(),
            None => vec![
                event("+sdown", old.to_string()),
                event("+odown", format!("{old} #quorum {quorum}/{quorum}")),
            ],
            Some(new) if *old != new => {
                let after = format!("{old} {new}");
                self.master = Some(new);
                vec![FailoverEvent { channel: "+switch-master", before: "", after }]
            }
            Some(_) if was_down => {
                vec![event("-sdown", old.to_string()), event("-odown", old.to_string())]
            }
            Some(_) => Vec::new(),
        }
    }

    /// Once a turn: returns channels, and messages for them.
    pub fn look(&mut self, node: &Node, cluster: &str) -> Vec<(&'static str, String)> {
        let raft = node.raft();
        let seen = Some((raft.leader(), raft.membership_index()));
        if std::mem::replace(&mut self.seen, seen) == seen {
            return Vec::new();
        }
        let needed = quorum::majority(raft.membership().voter_count());
        let events = self.leader_is(leader_place(node), needed);
        let names = master_names(cluster);
        let messages = events.iter().flat_map(|FailoverEvent { channel, before, after }| {
            debug_assert!(SENTINEL_CHANNELS.contains(channel), "no client may publish there");
            names.iter().map(move |name| (*channel, format!("{before}{name} {after}")))
        });
        messages.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place(number: u16) -> MasterAddress {
        MasterAddress { host: format!("raft-{number}"), port: 6000 + number }
    }

    fn told(herald: &mut FailoverEvents, leader: Option<u16>) -> Vec<String> {
        let events = herald.leader_is(leader.map(place), 2);
        events.iter().map(|it| format!("{} {}NAME {}", it.channel, it.before, it.after)).collect()
    }

    #[test]
    fn a_change_of_leadership_is_told_once_in_sentinels_words() {
        let mut herald = FailoverEvents::default();
        assert!(told(&mut herald, None).is_empty() && told(&mut herald, Some(0)).is_empty());
        assert!(told(&mut herald, Some(0)).is_empty());
        let switched = ["+switch-master NAME raft-0 6000 raft-1 6001"];
        assert_eq!(told(&mut herald, Some(1)), switched);
        assert_eq!(
            told(&mut herald, None),
            ["+sdown master NAME raft-1 6001", "+odown master NAME raft-1 6001 #quorum 2/2"]
        );
        assert!(told(&mut herald, None).is_empty());
        assert_eq!(
            told(&mut herald, Some(1)),
            ["-sdown master NAME raft-1 6001", "-odown master NAME raft-1 6001"]
        );
        told(&mut herald, None);
        assert_eq!(told(&mut herald, Some(2)), ["+switch-master NAME raft-1 6001 raft-2 6002"]);
        assert!(told(&mut herald, Some(2)).is_empty());
    }
}
