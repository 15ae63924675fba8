//! The released inputs of a node, which refuse a request under load. A server lets it wait instead, and
//! stops reading from its client.

use super::PeerMessage;
use crate::kv::{Failure, FailureCode, Request};
use crate::node::{
    ForwardBody, Node, NodeMessage, PENDING_WORK_MAX, REQUESTS_MAX, Routing, Submission, Ticket,
    overloaded,
};
use crate::raft::{Distrust, NodeId};

impl Node {
    /// A client sends a request, and the present users allow that. A later flush returns the answer
    /// under the same ticket. Returns the approximate length of the answer in bytes, as far as this node
    /// knows.
    pub fn request(&mut self, ticket: Ticket, request: Request, routing: Routing) -> usize {
        if let Err(failure) = check_count(self) {
            self.refuse_request(ticket, failure);
            return 0;
        }
        self.bypass_gate(|node| node.take_request(ticket, request, routing), check_work)
    }

    pub fn peer_message(&mut self, from: NodeId, message: PeerMessage) -> Result<(), Distrust> {
        let forward = match message.received() {
            NodeMessage::Forward(forward) => forward,
            message => return self.receive(from, message),
        };
        let checked = match forward.body {
            ForwardBody::Submission(Submission::Script(_)) => {
                let message = "this node runs no scripts; nothing was done".to_owned();
                Err(Failure { code: FailureCode::Malformed, message, leader: None })
            }
            ForwardBody::Submission(_) | ForwardBody::ReadIndex => check_count(self),
            _ => Ok(()),
        };
        match checked {
            Ok(()) => self.bypass_gate(|node| node.take_forward(from, forward), check_work),
            Err(failure) => self.refuse_forward(from, forward.id, failure),
        }
        Ok(())
    }
}

fn check_count(node: &Node) -> Result<(), Failure> {
    if node.requests_pending() >= REQUESTS_MAX {
        return Err(overloaded(format!("{REQUESTS_MAX} requests are unanswered")));
    }
    Ok(())
}

fn check_work(pending_work: u64) -> Result<(), Failure> {
    if pending_work > PENDING_WORK_MAX {
        return Err(overloaded("the writes before this one take too long already".to_owned()));
    }
    Ok(())
}
