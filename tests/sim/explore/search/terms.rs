//! Term by term, and the votes of a term before the work of its leader.
//!
//! This hides no state. A message of a newer term never leads to an event in an older one. A leader has
//! the votes of a majority before it works, so nobody else can win its term. So the events of older
//! terms could all have come first, and then the votes, with the same result. When a term begins, and
//! when its leader begins to work, all older messages, votes and leaders are over. Then many worlds
//! become the same.

use super::{Messages, Nodes, Search, World};
use crate::explore::replicas::{Input, StateId};
use crate::explore::rules::View;
use raftkv_raft::Term;
use std::rc::Rc;

impl Search {
    pub(super) fn views(&self, nodes: &Nodes) -> impl Iterator<Item = &Rc<View>> {
        nodes.states[..self.count()].iter().map(|state| self.replicas.view(*state))
    }

    pub(super) fn newest_term(&self, nodes: &Nodes) -> Term {
        self.views(nodes).map(|view| view.term).max().unwrap_or(0)
    }

    /// Only this node goes on with what it does: it is the first one in a new term, or leads it.
    pub(super) fn begin_anew(&mut self, world: &mut World, at: usize) {
        for other in (0..self.count()).filter(|other| *other != at) {
            let step = self.replicas.step(world.nodes.states[other], Input::Rest);
            let view = Rc::clone(self.replicas.view(step.after));
            world.nodes.states[other] = step.after;
            world.nodes.past = self.past_after(world.nodes.past, &step, &view);
        }
        let mut past = self.pasts[world.nodes.past as usize].clone();
        past.terms_end(self.newest_term(&world.nodes));
        world.nodes.past = self.past_id(past);
        world.messages = Messages::default();
    }

    /// An old answer changes no node. So it is right to forget them.
    pub(super) fn check_old_answers(&mut self) {
        for state in 0..self.replicas.len() as StateId {
            if self.replicas.overlaps(state).is_some() {
                continue;
            }
            let view = Rc::clone(self.replicas.view(state));
            for id in self.replicas.mail.answers_before(view.term, view.id) {
                let after = self.replicas.step(state, Input::Message(id)).after;
                let letter = self.replicas.mail.letter(id).clone();
                // A turn may change the node without any message.
                let is_unheard =
                    after == state || after == self.replicas.step(state, Input::Tick).after;
                assert!(is_unheard, "an answer of an old term has changed {view:?}: {letter:?}");
            }
        }
    }

    /// Votes come first, and then everything else.
    pub(super) fn keep_timely_messages(&mut self, world: &mut World) {
        let are_votes = !world.nodes.is_led;
        let mail = &mut self.replicas.mail;
        world.messages.iter_mut().for_each(|set| *set = mail.part(*set, are_votes));
    }
}
