//! The inputs and the flush of a node, with messages in their released form.

use super::PeerMessage;
use crate::kv::Answer;
use crate::node::{Node, Ticket, TurnOutput, Unreadable};
use crate::raft::{Entry, LogRead, NodeId, Ready, Waits};
#[cfg(feature = "server")]
use crate::replica::{Replica, ReplicaError, SendPoint};

fn convert<A, B: From<A>>(messages: Vec<(NodeId, A)>) -> Vec<(NodeId, B)> {
    messages.into_iter().map(|(to, message)| (to, message.into())).collect()
}

/// What leaves a node at the end of a turn.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Outgoing {
    pub messages: Vec<(NodeId, PeerMessage)>,
    pub answers: Vec<(Ticket, Answer)>,
}

impl From<TurnOutput> for Outgoing {
    fn from(output: TurnOutput) -> Self {
        Outgoing { messages: convert(output.messages), answers: output.answers }
    }
}

impl Outgoing {
    /// The state behind these answers has turned out to be wrong. Replaces them with failures.
    pub fn doubt(&mut self) {
        let Outgoing { messages, answers } = std::mem::take(self);
        let mut output = TurnOutput { messages: convert(messages), answers };
        output.doubt();
        *self = output.into();
    }
}

/// The function that each of these calls has its documentation.
impl Node {
    /// Takes a request as a server does: under load it waits in the leader's queue.
    #[cfg(feature = "simulation")]
    pub fn simulate_request(
        &mut self,
        ticket: Ticket,
        request: crate::kv::Request,
        routing: crate::node::Routing,
    ) {
        self.take_request(ticket, request, routing);
    }

    /// Like `simulate_request`, for a message of a peer.
    #[cfg(feature = "simulation")]
    pub fn simulate_message(
        &mut self,
        from: NodeId,
        message: PeerMessage,
    ) -> Result<(), crate::raft::Distrust> {
        self.receive(from, message.received())
    }

    pub fn take_ready(&mut self, waits: Waits) -> (Ready, Vec<(NodeId, PeerMessage)>) {
        self.release_queue_untried();
        let (ready, messages) = self.begin_flush(waits);
        (ready, convert(messages))
    }

    pub fn log_read(
        &mut self,
        read: LogRead,
        entries: Vec<Entry>,
    ) -> Option<(NodeId, PeerMessage)> {
        self.send_read_entries(read, entries).map(|(to, message)| (to, message.into()))
    }

    pub fn persisted(&mut self, ready: Ready) -> Vec<(NodeId, PeerMessage)> {
        convert(self.note_persisted(ready))
    }

    pub fn carry_out(&mut self) -> Result<Outgoing, Unreadable> {
        self.end_flush().map(Outgoing::from)
    }

    pub fn held(&mut self) -> Outgoing {
        self.postpone_flush().into()
    }

    pub fn start_over(&mut self) -> Outgoing {
        self.discard_state().into()
    }
}

/// Messages that leave during a flush.
#[cfg(feature = "server")]
#[derive(Debug)]
pub enum Speech {
    /// Nothing in them has to be on disk first.
    Early(Vec<(NodeId, PeerMessage)>),
    /// What they promise is on disk.
    Durable(Vec<(NodeId, PeerMessage)>),
}

#[cfg(feature = "server")]
impl<D: crate::wal::Disk> Replica<D> {
    /// Ends the turn, as `Replica::flush_turn` does.
    pub fn flush(
        &mut self,
        wanted: Waits,
        mut speak: impl FnMut(Speech),
    ) -> Result<Outgoing, ReplicaError> {
        self.inputs().release_queue_untried();
        let output = self.flush_turn(wanted, |point, messages| match point {
            SendPoint::BeforeSync => speak(Speech::Early(convert(messages))),
            SendPoint::AfterSync => speak(Speech::Durable(convert(messages))),
        });
        output.map(Outgoing::from)
    }
}
