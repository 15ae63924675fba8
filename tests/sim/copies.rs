//! A client that wants everything at once: it makes backups, and reads all keys together.
//!
//! Two bugs would hide from the other clients: a read that mixes two moments, and a backup that lacks
//! what was acknowledged before it began.

use super::clients::Ticket;
use super::faults::Fault;
use super::reference::all_keys_at;
use super::world::{Event, Heard, Input, MS, Micros, Number, World};
use raftkv_kv::{Answer, BackupPart, BackupRequest, Found, Range, ReadOp, Request};
use raftkv_node::Routing;
use raftkv_raft::{Index, Term};

/// The lowest byte of its tickets. Clients have their number there.
const MARK: u64 = 0xfc;
/// The client gives up what is not done by then, and begins anew.
const BEGIN_EVERY: (Micros, Micros) = (100 * MS, 1500 * MS);
/// Between two questions whether the snapshot is there.
const ASK_EVERY: Micros = 20 * MS;

pub struct Copies {
    rng: fastrand::Rng,
    last_ticket: u64,
    /// The question that has no answer yet.
    asked: Option<(Ticket, Request)>,
    /// The newest state that any client had seen when this copy began.
    floor: Index,
    backup: Backup,
}

/// The snapshot that the client fetches, and what it has of it.
#[derive(Default)]
struct Backup {
    index: Index,
    term: Term,
    bytes: u64,
    received: Vec<u8>,
}

pub fn is_of_copies(ticket: Ticket) -> bool {
    ticket & 0xff == MARK
}

impl Copies {
    pub fn new(rng: fastrand::Rng) -> Copies {
        Copies { rng, last_ticket: 0, asked: None, floor: 0, backup: Backup::default() }
    }
}

impl Backup {
    fn next_piece(&self) -> Request {
        let &Backup { index, term, ref received, .. } = self;
        Request::Backup(BackupRequest::Piece { index, term, offset: received.len() as u64 })
    }
}

impl World {
    pub fn copy_begins(&mut self) {
        if self.is_healed || !self.swarm.copies {
            return;
        }
        let (nodes, floor) = (self.ids(), self.clients.floor());
        let copies = &mut self.copies;
        (copies.floor, copies.backup) = (floor, Backup::default());
        let node = copies.rng.u64(nodes);
        let pause = copies.rng.u64(BEGIN_EVERY.0..=BEGIN_EVERY.1);
        let request = match copies.rng.u32(0..4) {
            0 => Request::Read(ReadOp::Range(all_keys())),
            1 => Request::Read(all_keys_at(0)),
            _ => Request::Backup(BackupRequest::Begin),
        };
        self.ask_for_copy(node, 0, request);
        self.schedule(self.now + pause, Event::CopyBegins);
    }

    fn ask_for_copy(&mut self, node: Number, after: Micros, request: Request) {
        let copies = &mut self.copies;
        copies.last_ticket += 1;
        let ticket = copies.last_ticket << 8 | MARK;
        copies.asked = Some((ticket, request.clone()));
        let (least, most) = self.swarm.latency;
        let at = self.now + after + copies.rng.u64(least..=most);
        self.trace.event(self.now, &[18, ticket, node], || format!("for a copy: {request:?}"));
        let routing = Routing::Forward { client: ticket, after: 0 };
        self.schedule(at, Event::Arrive(node, Input::Request { ticket, request, routing }));
    }

    pub fn copy_hears(&mut self, ticket: Ticket, heard: Heard) {
        let Some((_, request)) = self.copies.asked.take_if(|(asked, _)| *asked == ticket) else {
            return;
        };
        match heard {
            Heard::Answer(Answer::Failed(_)) | Heard::Refused | Heard::Nothing => {}
            Heard::Answer(Answer::Backup { part, index, leader }) => {
                self.backup_goes_on(part, index, leader);
            }
            Heard::Answer(Answer::Found { found: found @ Found::Etcd(_), index, .. }) => {
                self.judge.reference.check_read(index, &found);
                self.check_copy_is_new(index);
                self.faults.add(Fault::AllKeysRead);
            }
            Heard::Answer(answer) => {
                let index = self.judge.model.check(&request, &answer);
                let index = index.unwrap_or_else(|wrong| panic!("{answer:?} is wrong: {wrong}"));
                self.check_copy_is_new(index);
                self.faults.add(Fault::AllKeysRead);
            }
        }
    }

    fn check_copy_is_new(&self, index: Index) {
        let floor = self.copies.floor;
        assert!(index >= floor, "linearizability: a copy of {index} began after {floor} was seen");
    }

    /// All steps go to the node that has answered the first one.
    fn backup_goes_on(&mut self, part: BackupPart, index: Index, node: Number) {
        self.check_copy_is_new(index);
        let backup = &mut self.copies.backup;
        let (after, request) = match part {
            BackupPart::Begun => (0, Request::Backup(BackupRequest::Find { index })),
            BackupPart::NotYet => (ASK_EVERY, Request::Backup(BackupRequest::Find { index })),
            BackupPart::Found { term, bytes } => {
                *backup = Backup { index, term, bytes, received: Vec::new() };
                (0, backup.next_piece())
            }
            BackupPart::Piece(piece) => {
                assert!(!piece.is_empty(), "a backup of {index} never ends");
                backup.received.extend_from_slice(&piece);
                if backup.received.len() as u64 >= backup.bytes {
                    return self.check_backup();
                }
                (0, backup.next_piece())
            }
        };
        self.ask_for_copy(node, after, request);
    }

    fn check_backup(&mut self) {
        let Backup { index, received, .. } = std::mem::take(&mut self.copies.backup);
        let expected = self.judge.reference.snapshot(index);
        assert!(expected.admits(0, &received, true), "a backup has another state at {index}");
        self.faults.add(Fault::BackupMade);
    }
}

fn all_keys() -> Range {
    Range {
        start: b""[..].into(),
        end: None,
        reverse: false,
        pattern: None,
        with_values: true,
        keys_max: u32::MAX,
        partial: false,
    }
}
