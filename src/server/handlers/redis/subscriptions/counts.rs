//! The numbers of subscribers that members tell each other, so that `PUBLISH` and `PUBSUB` count as one
//! server does. No message depends on them: every node applies every entry.

use super::{NAME_BYTES, PubSub};
use raftkv_protocol::binary::message::{SubscriberCounts, Topic};
use raftkv_raft::NodeId;
use raftkv_util::sorting;
use std::collections::BTreeSet;

/// A turn passes on so many changes, or this part of them, so that it keeps up with any rate.
const SHARED_TOPICS_MIN: usize = 4096;
const SHARED_TOPICS_PART: usize = 256;

impl PubSub {
    /// False if no member can lack a number.
    #[inline]
    pub(crate) fn has_any_to_share(&self) -> bool {
        !self.clients.is_empty() || !self.changed.is_empty()
    }

    /// The memory for the numbers of other members, which [`PubSub::forget_member`] works through.
    pub(crate) fn member_bytes(&self) -> usize {
        self.kept_for_members.bytes()
    }

    /// The oldest of the topics whose subscribers at this node have changed.
    pub(crate) fn take_changed(&mut self) -> Vec<Topic> {
        let count = SHARED_TOPICS_MIN.max(self.changed.len() / SHARED_TOPICS_PART);
        let taken = self.changed.drain(..count.min(self.changed.len())).collect();
        if self.changed.is_empty() {
            self.changed = Default::default();
        }
        taken
    }

    /// All that have subscribers at this node.
    pub(crate) fn shared_topics(&self) -> BTreeSet<Topic> {
        let kinds = [(false, &self.channels), (true, &self.patterns)].into_iter();
        let topics = kinds.flat_map(|(is_pattern, all)| {
            let here = all.iter().filter(|(_, subscribers)| !subscribers.here.is_empty());
            here.map(move |(name, _)| Topic { is_pattern, name: name.clone() })
        });
        sorting::inserted(topics)
    }

    pub(crate) fn count_here(&self, topic: &Topic) -> u32 {
        let all = if topic.is_pattern { &self.patterns } else { &self.channels };
        all.get(&topic.name).map_or(0, |subscribers| subscribers.here.len() as u32)
    }

    pub(crate) fn note_elsewhere(&mut self, member: NodeId, counts: SubscriberCounts) {
        for (Topic { is_pattern, name }, count) in counts.0 {
            let all = if is_pattern { &mut self.patterns } else { &mut self.channels };
            let subscribers = all.entry(name.clone()).or_default();
            if let Some(at) = subscribers.elsewhere.iter().position(|it| it.0 == member) {
                subscribers.elsewhere.swap_remove(at);
                self.kept_for_members.take(NAME_BYTES + name.len());
            }
            if count > 0 {
                subscribers.elsewhere.push((member, count));
                self.kept_for_members.add(NAME_BYTES + name.len());
            } else if subscribers.count() == 0 {
                all.remove(&name);
            }
        }
    }

    /// The connection to it has ended. If it returns, it sends all its numbers again.
    pub(crate) fn forget_member(&mut self, member: NodeId) {
        if self.member_bytes() == 0 {
            return;
        }
        for all in [&mut self.channels, &mut self.patterns] {
            all.retain(|name, subscribers| {
                if let Some(at) = subscribers.elsewhere.iter().position(|it| it.0 == member) {
                    subscribers.elsewhere.swap_remove(at);
                    self.kept_for_members.take(NAME_BYTES + name.len());
                }
                subscribers.count() > 0
            });
        }
    }
}
