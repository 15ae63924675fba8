//! A client that sends writes and reads over one connection without waiting. The requests that were
//! carried out must have taken effect in that order, whichever nodes led meanwhile.

use super::clients::Ticket;
use super::faults::Fault;
use super::world::{Event, Heard, Input, Micros, Number, World};
use raftkv_kv::{Answer, Command, Request, WriteOp};
use raftkv_node::{Routing, Sequence};
use raftkv_raft::{Bytes, Index};
use std::collections::{BTreeMap, VecDeque};

/// The lowest byte of its tickets. Clients have their number there.
const MARK: u64 = 0xfe;
/// Requests on one connection.
const REQUESTS: usize = 60;
/// No other client writes this key.
const KEY: &[u8] = b"pipeline";

pub struct Pipeline {
    rng: fastrand::Rng,
    last_ticket: u64,
    /// The node at the other end, and the number of the connection there.
    connection: Option<(Number, u64)>,
    /// When the newest request arrives there.
    arrives: Micros,
    /// What the client has sent on this connection.
    sent: BTreeMap<Ticket, Sent>,
    /// Requests that the node has read from the connection, and not yet passed to its replica.
    unasked: VecDeque<Ticket>,
    sequence: Sequence,
}

#[derive(Debug)]
struct Sent {
    request: Request,
    /// The newest state that any client had seen when this was sent.
    floor: Index,
    /// The index at which it took effect, if the client knows.
    place: Option<Index>,
    /// How many snapshots had been installed when a node took it.
    snapshots: Option<u64>,
}

pub fn is_pipelined(ticket: Ticket) -> bool {
    ticket & 0xff == MARK
}

impl Pipeline {
    pub fn new(rng: fastrand::Rng) -> Pipeline {
        Pipeline {
            rng,
            last_ticket: 0,
            connection: None,
            arrives: 0,
            sent: BTreeMap::new(),
            unasked: VecDeque::new(),
            sequence: Sequence::default(),
        }
    }

    fn hang_up(&mut self) {
        self.connection = None;
        self.sent.clear();
        self.unasked.clear();
        self.sequence = Sequence::default();
    }

    /// A write has an index of its own. A read has the index of the state that it saw.
    fn is_in_order(&self) -> bool {
        let done = self.sent.values().filter_map(|sent| Some((sent.place?, &sent.request)));
        done.is_sorted_by(|(one, _), (next, request)| {
            one < next || (one == next && !request.is_write())
        })
    }

    fn choose(&mut self, ticket: Ticket) -> Request {
        if self.rng.bool() {
            return Request::Get { key: KEY.into() };
        }
        let value = ticket.to_string();
        let op = WriteOp::Put { key: KEY, value: value.as_bytes() };
        let command: Bytes = Command::Write { request: None, op }.to_bytes().into();
        Request::Write { command }
    }
}

impl World {
    pub fn pipeline_goes_on(&mut self) {
        if self.is_healed {
            return;
        }
        let pause = self.pipeline.rng.u64(0..=2 * self.swarm.think);
        self.schedule(self.now + pause, Event::PipelineGoesOn);
        let (nodes, floor) = (self.ids(), self.clients.floor());
        let pipeline = &mut self.pipeline;
        if pipeline.sent.len() >= REQUESTS {
            pipeline.hang_up();
        }
        pipeline.last_ticket += 1;
        let ticket = pipeline.last_ticket << 8 | MARK;
        let (node, client) = match pipeline.connection {
            Some(connection) => connection,
            None => *pipeline.connection.insert((pipeline.rng.u64(nodes), ticket)),
        };
        let request = pipeline.choose(ticket);
        pipeline
            .sent
            .insert(ticket, Sent { request: request.clone(), floor, place: None, snapshots: None });
        let (least, most) = self.swarm.latency;
        pipeline.arrives = pipeline.arrives.max(self.now + pipeline.rng.u64(least..=most));
        let routing = Routing::Forward { client, after: 0 };
        let input = Input::Request { ticket, request, routing };
        self.schedule(self.pipeline.arrives, Event::Arrive(node, input));
    }

    /// The node reads this request from the connection. If the client has hung up, nobody needs the
    /// rest.
    pub fn pipeline_arrives(&mut self, ticket: Ticket) -> bool {
        let is_connected = self.pipeline.sent.contains_key(&ticket);
        if is_connected {
            self.pipeline.unasked.push_back(ticket);
        }
        is_connected
    }

    /// Does what the server does with text commands.
    pub fn ask_for_pipeline(&mut self, id: Number) {
        if let Some(process) = self.process(id) {
            process.replica.node().assert_requests_have_one_owner();
        }
        let Some((node, client)) = self.pipeline.connection.filter(|(node, _)| *node == id) else {
            return;
        };
        while let Some(ticket) = self.pipeline.unasked.front().copied() {
            let request = self.pipeline.sent[&ticket].request.clone();
            let mut sequence = std::mem::take(&mut self.pipeline.sequence);
            let replica = &mut self.process(node).expect("it is its turn").replica;
            let is_submitted =
                replica.inputs().request_in_sequence(&mut sequence, client, ticket, request);
            self.pipeline.sequence = sequence;
            if !is_submitted {
                return;
            }
            let snapshots = Some(self.faults.times(Fault::SnapshotInstalled));
            self.pipeline.sent.entry(ticket).and_modify(|sent| sent.snapshots = snapshots);
            self.pipeline.unasked.pop_front();
        }
    }

    /// The node has answered. The client may never hear it.
    pub fn pipeline_answered(&mut self, ticket: Ticket) {
        if self.pipeline.sent.contains_key(&ticket) {
            self.pipeline.sequence.answered();
        }
    }

    /// Ends the connection if it leads to this node.
    pub fn drop_pipeline(&mut self, node: Number) {
        if self.pipeline.connection.is_some_and(|(at, _)| at == node) {
            self.pipeline.hang_up();
        }
    }

    pub fn pipeline_hears(&mut self, ticket: Ticket, heard: Heard) {
        let Some(sent) = self.pipeline.sent.get(&ticket) else { return };
        match (heard, &sent.request) {
            (Heard::Answer(Answer::Failed(failure)), _) if failure.code.outcome_is_unknown() => {
                // A change of the leader or a lost connection alone leaves no outcome unknown.
                let causes = ["did not answer in time", "dropped its state", "state of this"];
                let is_excused = causes.iter().any(|cause| failure.message.contains(cause))
                    || sent.snapshots != Some(self.faults.times(Fault::SnapshotInstalled));
                assert!(is_excused, "{failure:?}, in a pipeline");
            }
            (Heard::Answer(Answer::Failed(_)), Request::Write { command }) => {
                self.judge.model.not_done(command, "not done, in a pipeline");
            }
            (Heard::Answer(Answer::Failed(_)), _) => {}
            (Heard::Answer(answer), request) => {
                let index = self.check_answer(request, &answer, sent.floor);
                let index = index.unwrap_or_else(|wrong| panic!("{answer:?} is wrong: {wrong}"));
                self.pipeline.sent.entry(ticket).and_modify(|sent| sent.place = Some(index));
                self.clients.was_told(index);
                let sent = &self.pipeline.sent;
                assert!(self.pipeline.is_in_order(), "requests of one connection: {sent:?}");
            }
            (Heard::Refused | Heard::Nothing, _) => self.pipeline.hang_up(),
        }
    }
}
