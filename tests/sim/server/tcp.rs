//! TCP between the simulated machines: ordered bytes in pieces of any length, flow control, half closes,
//! resets, and retransmission across a partition until a socket's timeout.

use crate::schedule::Schedule;
use crate::trace::Trace;
use crate::world::{MS, Micros};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;

/// The machines of the nodes have the nodes' numbers. All clients run on this one.
pub const CLIENTS: usize = 9;
pub const PORT: u16 = 6000;
/// Bytes that a socket takes before the other side reads.
const WINDOW_BYTES: usize = 128 * 1024;
const RETRANSMISSION: Micros = 200 * MS;

/// The two ends of a connection differ in the lowest bit, and the even one has dialled.
pub type EndId = usize;

enum Segment {
    Syn,
    SynAck,
    Data(Vec<u8>),
    Fin,
    Reset,
}

struct InFlight {
    segment: Segment,
    sent_at: Micros,
    due_at: Micros,
}

#[derive(Default)]
pub struct End {
    pub machine: usize,
    pub token: Option<usize>,
    pub is_connected: bool,
    pub has_fin: bool,
    pub error: Option<ErrorKind>,
    pub user_timeout: Option<Micros>,
    pub inbox: VecDeque<u8>,
    /// What it has written, and the other machine has not accepted.
    pub unacknowledged_bytes: usize,
    is_closed: bool,
    in_flight: VecDeque<InFlight>,
    /// What it has written, and the other side has not read.
    unread_bytes: usize,
}

pub struct Tcp {
    pub ends: Vec<End>,
    /// For each machine that listens, the connections that it has not accepted.
    pub backlogs: BTreeMap<usize, VecDeque<EndId>>,
    /// For each machine, the ends with news, and whether its listener has some.
    pub ready: [(BTreeSet<EndId>, bool); CLIENTS + 1],
    /// Pairs of machines that cannot reach each other, in either order.
    pub cuts: BTreeSet<(usize, usize)>,
    pub powerless: BTreeSet<usize>,
    pub latency: (Micros, Micros),
    /// What a segment takes on top of that, by its sender and its receiver.
    pub delays: BTreeMap<(usize, usize), Micros>,
    pub trace: Trace,
    schedule: Schedule<EndId>,
    rng: fastrand::Rng,
}

pub fn address(machine: usize, port: u16) -> SocketAddr {
    SocketAddr::from(([192, 0, 2, machine as u8 + 1], port))
}

impl Tcp {
    pub fn new(rng: fastrand::Rng, latency: (Micros, Micros), trace: Trace) -> Self {
        let (ends, backlogs, ready, cuts, powerless, schedule) = Default::default();
        Tcp {
            ends,
            backlogs,
            ready,
            cuts,
            powerless,
            latency,
            delays: BTreeMap::new(),
            trace,
            schedule,
            rng,
        }
    }

    pub fn address_of(&self, id: EndId) -> SocketAddr {
        let port = if id % 2 == 1 { PORT } else { (10_000 + id % 50_000) as u16 };
        address(self.ends[id].machine, port)
    }

    pub fn connect(&mut self, from: usize, to: usize, now: Micros) -> EndId {
        let id = self.ends.len();
        self.ends.extend([from, to].map(|machine| End { machine, ..End::default() }));
        self.send(id, Segment::Syn, now);
        id
    }

    pub fn read(&mut self, id: EndId, place: &mut [u8]) -> io::Result<usize> {
        let end = &mut self.ends[id];
        if end.inbox.is_empty() && !end.has_fin {
            return Err(end.error.unwrap_or(ErrorKind::WouldBlock).into());
        }
        let length = place.len().min(end.inbox.len());
        io::Read::read_exact(&mut end.inbox, &mut place[..length])?;
        if self.ends[id ^ 1].unread_bytes == WINDOW_BYTES {
            self.wake(id ^ 1);
        }
        self.ends[id ^ 1].unread_bytes -= length;
        Ok(length)
    }

    pub fn write(&mut self, id: EndId, bytes: &[u8], now: Micros) -> io::Result<usize> {
        let end = &mut self.ends[id];
        if end.error.is_some() || end.unread_bytes == WINDOW_BYTES {
            return Err(end.error.unwrap_or(ErrorKind::WouldBlock).into());
        }
        let length = bytes.len().min(WINDOW_BYTES - end.unread_bytes);
        end.unread_bytes += length;
        end.unacknowledged_bytes += length;
        self.trace.mix(now ^ id as u64);
        self.trace.bytes(&bytes[..length]);
        let cut = if self.rng.u8(..8) == 0 { self.rng.usize(..=length) } else { length };
        for part in [&bytes[..cut], &bytes[cut..length]].into_iter().filter(|it| !it.is_empty()) {
            self.send(id, Segment::Data(part.to_vec()), now);
        }
        Ok(length)
    }

    pub fn shut(&mut self, id: EndId, now: Micros) {
        self.send(id, Segment::Fin, now);
    }

    /// A machine without power sends nothing. Its reset stands for the answer to a later keepalive.
    pub fn close(&mut self, id: EndId, now: Micros) {
        let end = &mut self.ends[id];
        end.is_closed = true;
        let is_lost = self.powerless.contains(&end.machine) || !end.is_connected;
        if is_lost {
            end.in_flight.clear();
        }
        let is_orderly = !is_lost && end.inbox.is_empty() && end.error.is_none();
        self.send(id, if is_orderly { Segment::Fin } else { Segment::Reset }, now);
    }

    /// Whether the other side has written more than this end has read.
    pub fn was_sent_more(&self, id: EndId) -> bool {
        self.ends[id ^ 1].unread_bytes > 0
    }

    /// Resets one of the machine's connections, as a firewall may. Returns its other end.
    pub fn reset_any(&mut self, machine: usize) -> Option<EndId> {
        let is_open = |id: &EndId| {
            let end = &self.ends[*id];
            end.machine == machine && end.is_connected && !end.is_closed
        };
        let open: Vec<EndId> = (0..self.ends.len()).filter(is_open).collect();
        let id = self.rng.choice(open)?;
        self.fail(id, ErrorKind::ConnectionReset);
        self.fail(id ^ 1, ErrorKind::ConnectionReset);
        Some(id ^ 1)
    }

    pub fn wake(&mut self, id: EndId) {
        if !self.ends[id].is_closed {
            self.ready[self.ends[id].machine].0.insert(id);
        }
    }

    fn fail(&mut self, id: EndId, error: ErrorKind) {
        self.ends[id].error.get_or_insert(error);
        self.ends[id].in_flight.clear();
        self.wake(id);
    }

    fn send(&mut self, id: EndId, segment: Segment, now: Micros) {
        let delay =
            self.delays.get(&(self.ends[id].machine, self.ends[id ^ 1].machine)).unwrap_or(&0);
        let due_at = now + delay + self.rng.u64(self.latency.0..=self.latency.1);
        self.ends[id].in_flight.push_back(InFlight { segment, sent_at: now, due_at });
        self.schedule.add(due_at, id);
    }

    pub fn next_time(&self) -> Option<Micros> {
        self.schedule.next_time()
    }

    pub fn deliver_next(&mut self, now: Micros) {
        let id = *self.schedule.take_next().expect("it has a time");
        let (from, to) = (self.ends[id].machine, self.ends[id ^ 1].machine);
        let is_cut = [(from, to), (to, from)]
            .iter()
            .any(|pair| self.cuts.contains(pair) || self.powerless.contains(&pair.0));
        while self.ends[id].in_flight.front().is_some_and(|it| it.due_at <= now) {
            let End { in_flight, user_timeout, .. } = &mut self.ends[id];
            if !is_cut {
                let segment = in_flight.pop_front().expect("it was just seen").segment;
                self.receive(id ^ 1, segment, now);
            } else if user_timeout.is_some_and(|timeout| in_flight[0].sent_at + timeout <= now) {
                self.fail(id, ErrorKind::TimedOut);
            } else {
                in_flight[0].due_at = now + RETRANSMISSION;
                self.schedule.add(now + RETRANSMISSION, id);
            }
        }
    }

    fn receive(&mut self, id: EndId, segment: Segment, now: Micros) {
        let end = &mut self.ends[id];
        match segment {
            Segment::Reset if end.is_connected => return self.fail(id, ErrorKind::ConnectionReset),
            Segment::Reset => return self.fail(id, ErrorKind::ConnectionRefused),
            Segment::Fin => end.has_fin = end.error.is_none(),
            _ if end.is_closed || end.error.is_some() => return self.send(id, Segment::Reset, now),
            Segment::Data(bytes) => {
                end.inbox.extend(&bytes);
                self.ends[id ^ 1].unacknowledged_bytes -= bytes.len();
            }
            Segment::SynAck => end.is_connected = true,
            Segment::Syn => {
                let Some(backlog) = self.backlogs.get_mut(&end.machine) else {
                    return self.close(id, now);
                };
                backlog.push_back(id);
                end.is_connected = true;
                self.ready[end.machine].1 = true;
                return self.send(id, Segment::SynAck, now);
            }
        }
        self.wake(id);
    }
}
