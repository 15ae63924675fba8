//! Requests that a follower forwards to the leader for its clients, and the leader's answers. They
//! share a connection with Raft's messages, and must neither delay nor displace them.
//!
//! So they wait here, and only a few at a time go into the outbox. A message of Raft never waits for
//! more. A follower takes no more from its clients than `Config::under_way_bytes_max`, and a
//! leader carries out no more for a follower than [`PEER_ANSWERS_BYTES_MAX`]. This bounds the queue.

use raftkv_node::NodeMessage;
use raftkv_protocol::binary::frame;
use raftkv_raft::QUEUED_BYTES_MAX;
use std::collections::VecDeque;
use std::time::Instant;

/// More of it goes into the outbox when that has less.
pub const IN_OUTBOX_BYTES: usize = 256 * 1024;
/// Answers to one peer that wait, and about what those will take that are not known yet, together
/// with their requests: twice what a follower of this version asks for. A request beyond it waits.
pub const PEER_ANSWERS_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Room beyond that, for the answer that has crossed the limit and for refusals.
const SPARE_BYTES: usize = QUEUED_BYTES_MAX + 1024 * 1024;
/// A message of this length becomes the outbox, and is not copied into it.
const LONG_BYTES: usize = 64 * 1024;
/// What a message takes besides its bytes.
const MESSAGE_BYTES: usize = 64;

/// Messages that wait for one peer.
#[derive(Debug, Default)]
pub struct ForwardQueue {
    waiting: VecDeque<Waiting>,
    bytes: usize,
}

#[derive(Debug)]
struct Waiting {
    frame: Vec<u8>,
    kind: Kind,
    since: Instant,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// With its id.
    Request(u64),
    /// It is lost only with its connection, because the peer may wait for it without a deadline.
    Answer,
    Other,
}

impl Kind {
    pub fn of(message: &NodeMessage) -> Self {
        match message {
            NodeMessage::Forward(forward) => Kind::Request(forward.id),
            NodeMessage::ForwardReply { .. } => Kind::Answer,
            _ => Kind::Other,
        }
    }

    pub fn request(self) -> Option<u64> {
        if let Kind::Request(id) = self { Some(id) } else { None }
    }
}

impl Waiting {
    fn bytes(&self) -> usize {
        MESSAGE_BYTES + self.frame.capacity().min(QUEUED_BYTES_MAX)
    }
}

impl ForwardQueue {
    /// When the oldest message has come.
    pub fn waits_since(&self) -> Option<Instant> {
        self.waiting.front().map(|waiting| waiting.since)
    }

    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// That wait, with what holding them takes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Queues the payload that `encode` writes. Returns false if there is no room.
    pub fn push(&mut self, kind: Kind, encode: impl FnOnce(&mut Vec<u8>), now: Instant) -> bool {
        if self.bytes >= PEER_ANSWERS_BYTES_MAX + SPARE_BYTES {
            return false;
        }
        let mut frame = Vec::new();
        frame::put_frame(&mut frame, encode);
        let waiting = Waiting { frame, kind, since: now };
        self.bytes += waiting.bytes();
        self.waiting.push_back(waiting);
        true
    }

    /// Moves what has waited longest into an outbox, until that has enough.
    pub fn fill(&mut self, outbox: &mut Vec<u8>, mut outbox_bytes: usize) {
        while outbox_bytes < IN_OUTBOX_BYTES
            && let Some(waiting) = self.pop()
        {
            outbox_bytes += waiting.frame.len();
            match outbox.is_empty() && waiting.frame.len() >= LONG_BYTES {
                true => *outbox = waiting.frame,
                false => outbox.extend_from_slice(&waiting.frame),
            }
        }
    }

    fn pop(&mut self) -> Option<Waiting> {
        let waiting = self.waiting.pop_front()?;
        self.bytes -= waiting.bytes();
        if self.waiting.is_empty() {
            self.waiting = VecDeque::new();
        }
        Some(waiting)
    }

    /// Drops what has come before this time, except answers. Returns the ids of the requests among it.
    pub fn give_up(&mut self, before: Instant, not_sent: &mut Vec<u64>) {
        if self.waits_since().is_none_or(|since| since >= before) {
            return;
        }
        for waiting in std::mem::take(&mut self.waiting) {
            if waiting.since >= before || waiting.kind == Kind::Answer {
                self.waiting.push_back(waiting);
            } else {
                self.bytes -= waiting.bytes();
                not_sent.extend(waiting.kind.request());
            }
        }
    }

    /// The connection is gone. Returns the ids of the requests that were here.
    pub fn clear(&mut self, not_sent: &mut Vec<u64>) {
        while let Some(waiting) = self.pop() {
            not_sent.extend(waiting.kind.request());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftkv_kv::{Answer, Request};
    use raftkv_node::Forward;
    use raftkv_protocol::binary::peer;
    use std::time::Duration;

    fn push(queue: &mut ForwardQueue, message: &NodeMessage, now: Instant) -> bool {
        queue.push(Kind::of(message), |out| peer::put_message(message, out), now)
    }

    fn request(id: u64, bytes: usize) -> NodeMessage {
        let body = Request::Get { key: vec![b'k'; bytes].into() }.into();
        NodeMessage::Forward(Forward { id, client: 0, users: 0, term: None, body })
    }

    fn encoded(messages: &[NodeMessage]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for message in messages {
            frame::put_frame(&mut bytes, |out| peer::put_message(message, out));
        }
        bytes
    }

    #[test]
    fn little_of_it_is_in_the_outbox_at_a_time_and_its_order_stays() {
        let (mut queue, now) = (ForwardQueue::default(), Instant::now());
        let messages: Vec<_> = (0..20).map(|id| request(id, 50_000)).collect();
        messages.iter().for_each(|message| assert!(push(&mut queue, message, now)));
        let mut sent = Vec::new();
        while !queue.is_empty() {
            let mut outbox = vec![0; 1000];
            queue.fill(&mut outbox, 1000);
            let taken = outbox.len() - 1000;
            assert!(taken > 0 && taken < IN_OUTBOX_BYTES + 60_000, "{taken}");
            sent.extend_from_slice(&outbox[1000..]);
        }
        assert_eq!((sent, queue.bytes()), (encoded(&messages), 0));
        let mut outbox = Vec::new();
        push(&mut queue, &messages[0], now);
        queue.fill(&mut outbox, IN_OUTBOX_BYTES);
        assert!(outbox.is_empty(), "others wait there");
    }

    #[test]
    fn what_nobody_reads_is_bounded_and_refusals_have_some_room() {
        let (mut queue, now) = (ForwardQueue::default(), Instant::now());
        let value: std::rc::Rc<[u8]> = vec![0; 1024 * 1024].into();
        let answer = Answer::Value { value: Some(value.into()), index: 1, leader: 0 };
        for id in 0..100 {
            push(&mut queue, &NodeMessage::ForwardReply { id, answer: answer.clone() }, now);
        }
        assert!(queue.bytes() < PEER_ANSWERS_BYTES_MAX + SPARE_BYTES + 2 * 1024 * 1024);
        assert!(!push(&mut queue, &request(7, 1), now), "it was not taken");
    }

    #[test]
    fn requests_that_were_not_sent_are_named_and_answers_stay() {
        let (mut queue, now) = (ForwardQueue::default(), Instant::now());
        let answer = Answer::Digest { digest: 0, keys: 0, index: 1, leader: 0 };
        push(&mut queue, &request(1, 10), now);
        push(&mut queue, &NodeMessage::ForwardReply { id: 2, answer }, now);
        push(&mut queue, &request(3, 10), now + Duration::from_secs(1));
        let mut not_sent = Vec::new();
        queue.give_up(now + Duration::from_millis(1), &mut not_sent);
        assert_eq!((&not_sent[..], queue.waits_since()), (&[1][..], Some(now)));
        queue.clear(&mut not_sent);
        assert_eq!((not_sent, queue.bytes()), (vec![1, 3], 0));
    }
}
