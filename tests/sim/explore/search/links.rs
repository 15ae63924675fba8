//! Connections: their messages arrive in order, and a restart ends them. Raft's own messages need none.

use super::{Event, Nodes, Search, World};
use crate::explore::mail::MessageId;
use crate::explore::replicas::{Input, Step, place};
use std::collections::BTreeMap;

/// What is under way on the connections, oldest first, from one place to another.
pub type Links = BTreeMap<(usize, usize), Vec<MessageId>>;

impl Search {
    /// The oldest message on a connection arrives.
    pub(super) fn hear_in_order(
        &mut self,
        before: usize,
        mut world: World,
        from: usize,
        at: usize,
    ) {
        let mut links = self.links[world.nodes.links as usize].clone();
        let Some(queue) = links.get_mut(&(from, at)) else { return };
        let input = Input::Message(queue.remove(0));
        links.retain(|_, queue| !queue.is_empty());
        world.nodes.links = self.links_id(links);
        self.event = Event { at, input, is_cut: false };
        let step = self.replicas.step(world.nodes.states[at], input);
        self.go_both_ways(before, world, self.event, &step);
    }

    fn links_id(&mut self, links: Links) -> u32 {
        let next = self.links.len() as u32;
        let id = *self.by_links.entry(links.clone()).or_insert(next);
        if id == next {
            self.links.push(links);
        }
        id
    }

    /// New connections between this node and all others.
    pub(super) fn connect(&mut self, nodes: &mut Nodes, at: usize) {
        let mut links = self.links[nodes.links as usize].clone();
        for other in (0..self.count()).filter(|other| *other != at) {
            for (from, to) in [(at, other), (other, at)] {
                let hello = self.replicas.hello(nodes.states[from], nodes.states[to]);
                links.insert((from, to), vec![hello]);
            }
        }
        nodes.links = self.links_id(links);
    }

    /// The node may have new connections, and speaks on them.
    pub(super) fn say_in_order(&mut self, nodes: &mut Nodes, event: Event, step: &Step) {
        if event.is_cut || matches!(event.input, Input::Restart | Input::Wipe) {
            self.connect(nodes, event.at);
        }
        let mut links = self.links[nodes.links as usize].clone();
        for id in &step.in_order {
            let to = place(self.replicas.mail.letter(*id).to);
            links.entry((event.at, to)).or_default().push(*id);
        }
        nodes.links = self.links_id(links);
    }
}
