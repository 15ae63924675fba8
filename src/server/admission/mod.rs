//! Admission control: may this connection be read from now, and how much of the turn does it get?
//!
//! One type decides, [`Admission`]. A client is in one of three states:
//! - It is read from.
//! - It is *queued*: it has used its share of the turn, and a later turn serves it. See [`fair_queue`].
//! - It is *stalled*: it must first read its answers, or get those to its earlier commands. See
//!   [`stalled`].
//!
//! [`memory`] and [`reply_backlog`] say what happens when all clients together have this node keep
//! too much. [`uploads`] makes long messages of etcd's clients take turns.
//!
//! Admission sees a connection only as a [`Load`]. It never looks into a handler.

pub(crate) mod allocator;
pub mod fair_queue;
pub mod greediest;
pub mod history;
pub(crate) mod in_flight;
pub mod memory;
pub mod open_files;
pub mod reply_backlog;
pub mod resident;
pub mod session_rate;
pub mod stalled;
pub mod uploads;

use fair_queue::{Cost, FairQueue};
use in_flight::InFlight;
use memory::{Memory, Total};
use raftkv_config::Config;
use raftkv_host as host;
use raftkv_kv::{Answer, Command, Failure, FailureCode, Request};
use raftkv_net::{ConnId, Net};
use raftkv_protocol::binary::hello::Refused;
use reply_backlog::ReplyBacklog;
use session_rate::SessionRate;
use stalled::Stalled;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Instant;
use uploads::UploadBudget;

/// Connections beyond `--connections-max`: room for members however many clients there are, and for
/// telling a client why it is refused.
pub const HEADROOM: usize = 64;
/// The state of requests that short pipelines may add to that of long ones, if twice as much is free.
const SHORT_PIPELINES_BYTES: usize = 4 * 1024 * 1024;

/// Why reading from a connection ended for now.
pub enum Pause {
    /// The next message is not complete.
    NeedMore,
    /// The client must first read its answers, or get those to its earlier commands.
    Stalled,
    /// Like `Stalled`, but further input may also end the wait.
    StalledUntilInput,
    /// The client has used its share of this turn.
    TurnIsOver,
    /// The client has to go. It speaks text, and hears why.
    Refused(Refused),
    /// Close the connection at once.
    Close(String),
    /// Close it once its outbox is sent.
    CloseAfterFlush,
}

/// The result of taking in one message.
pub type Step = Result<(), Pause>;

/// Answers that a client waits for, without the bytes in its outbox.
#[derive(Debug, Clone, Copy, Default)]
pub struct Owed {
    pub answers: usize,
    /// An estimate, with the requests.
    pub bytes: usize,
    /// What a short `EXEC` would add to that.
    pub queued_bytes: usize,
    pub has_scripts: bool,
}

/// What a client has this node keep.
#[derive(Debug, Clone, Copy, Default)]
pub struct Load {
    pub owed: Owed,
    /// Bytes in its outbox.
    pub unsent: usize,
    /// Bytes that it has sent, and that are not in flight yet.
    pub unread: usize,
    /// Its next command would overtake an earlier one.
    pub is_blocked: bool,
}

pub struct Admission {
    queue: FairQueue,
    stalled: Stalled,
    pub memory: Memory,
    pub backlog: ReplyBacklog,
    pub uploads: UploadBudget,
    pub(crate) in_flight: Rc<InFlight>,
    /// What this node keeps for those requests besides, which for short ones is far more.
    pub(crate) request_state: Total,
    /// With so much `request_state`, pipelines have to be short.
    long_pipelines_max: usize,
    /// With so much `request_state`, all clients wait. It follows the free memory.
    request_state_max: usize,
    /// Requests that were rejected because they had waited too long.
    pub late: u64,
    sessions: SessionRate,
    clients_max: usize,
    pipeline_max: usize,
}

impl Admission {
    pub fn new(config: &Config) -> Self {
        let longest_value_bytes = config.limits.value_bytes_max as usize;
        Admission {
            queue: FairQueue::default(),
            stalled: Stalled::default(),
            memory: Memory::new(config),
            backlog: ReplyBacklog::new(config),
            uploads: UploadBudget::new(config),
            in_flight: Rc::new(InFlight::new(config.under_way_bytes_max(), longest_value_bytes)),
            request_state: Total::default(),
            long_pipelines_max: config.under_way_bytes_max(),
            request_state_max: config.under_way_bytes_max() + SHORT_PIPELINES_BYTES,
            late: 0,
            sessions: SessionRate::new(host::now()),
            clients_max: config.connections_max,
            pipeline_max: config.client_pipeline_max,
        }
    }

    /// Whether the connection may be read from.
    pub fn admits(&self, conn: ConnId) -> bool {
        !self.stalled.contains(conn) && !self.queue.contains(conn)
    }

    /// Whether there are more clients than there may be, or no memory for more. `accepted`:
    /// connections of clients.
    pub fn is_crowded(&self, accepted: usize) -> bool {
        self.memory.is_full() || accepted > self.clients_max
    }

    pub fn begin_turn(&mut self) {
        self.queue.begin_turn();
    }

    /// Begins to serve a client.
    pub fn serve(&mut self, conn: ConnId, now: Instant) {
        self.queue.serve(conn, now);
    }

    /// Whether the present client has a share of the turn left, or a request to be rejected.
    pub fn has_share(&self) -> bool {
        !self.queue.is_used_up() || self.queue.is_late()
    }

    /// The present client was served one message of `taken` bytes.
    pub fn served(&mut self, taken: usize, cost: Cost) {
        self.queue.heard(taken);
        if !self.queue.take_refused() {
            self.queue.pay(cost);
        }
    }

    /// The clients have waited for a long script, which is no sign of overload.
    pub fn excuse_delay(&mut self) {
        self.queue.end_turn(0, host::now());
    }

    /// Whether to reject the next request of the present client.
    pub fn is_late(&self) -> bool {
        self.queue.is_late()
    }

    /// The answer to a request that has waited for [`fair_queue::LATE`].
    pub fn refuse_late(&mut self) -> Answer {
        self.queue.refuse();
        self.late += 1;
        let message = "more is asked than this node can take; nothing was done, try again later";
        let (code, message) = (FailureCode::Overloaded, message.to_string());
        Answer::Failed(Failure { code, message, leader: None })
    }

    /// The answer to a request for one more session than its client's address may open now.
    pub fn refuse_session(
        &mut self,
        request: &Request,
        address: IpAddr,
        now: Instant,
    ) -> Option<Answer> {
        let Request::Write { command } = request else { return None };
        if !Command::opens_session(command) || self.sessions.admit(address, now) {
            return None;
        }
        let message = "this address opens too many sessions; nothing was done, try again later";
        let (code, message) = (FailureCode::Overloaded, message.to_string());
        Some(Answer::Failed(Failure { code, message, leader: None }))
    }

    /// The client has used its share. `unread`: bytes that it has sent beyond it.
    pub fn queue(&mut self, conn: ConnId, unread: usize, net: &mut Net, now: Instant) {
        self.queue.push(conn, unread, now);
        net.pause_with_grant(conn);
    }

    /// How many clients wait for a turn, without those that wait for long answers.
    pub fn queued(&self) -> usize {
        self.queue.len()
    }

    pub fn queued_for_long_answers(&self) -> usize {
        self.queue.long_len()
    }

    /// Whether the next turn has a client to serve.
    pub fn has_work(&self) -> bool {
        !self.queue.is_empty()
    }

    /// The next queued client, as long as the turn has something left.
    pub fn next_queued(&mut self, net: &mut Net) -> Option<ConnId> {
        let conn = self.queue.pop()?;
        net.pause_reading(conn, false);
        Some(conn)
    }

    /// Like `next_queued`, but for clients that wait for long answers.
    pub fn next_queued_for_long_answers(&mut self, net: &mut Net) -> Option<ConnId> {
        let conn = self.queue.pop_long()?;
        net.pause_reading(conn, false);
        Some(conn)
    }

    /// The turn did not reach `unreached` queued clients.
    pub fn end_turn(&mut self, unreached: usize, now: Instant) {
        self.queue.end_turn(unreached, now);
    }

    pub fn forget(&mut self, conn: ConnId) {
        self.stalled.remove(conn);
        self.give_up_place(conn);
        self.queue.forget(conn);
    }
}
