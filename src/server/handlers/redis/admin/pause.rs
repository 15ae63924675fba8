//! What a node knows of the cluster's `CLIENT PAUSE`. `server/pauses.rs` tells the other members.
//!
//! `CLIENT UNPAUSE` begins a new *epoch*, which ends the pauses of the earlier ones wherever it arrives.
//! Within an epoch a pause only gets longer or stricter, as in Redis. So the order of messages does not
//! matter, and a member that was cut off cannot bring back a pause that has ended.

use raftkv_protocol::binary::message::PauseOrder;
use raftkv_protocol::redis::{Admin, PauseScope};
use raftkv_raft::NodeId;
use std::time::{Duration, Instant};

/// Bounds the time in a member's message, which must not overflow a clock.
const PAUSE_TIME_MAX: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

#[derive(Debug, Default)]
pub(crate) struct ClientPause {
    epoch: u64,
    /// It stays until the tick after its end, which releases the clients that wait.
    present: Option<(Instant, PauseScope)>,
    pub unconfirmed: Vec<UnconfirmedPause>,
}

/// A query that is answered once the writes that this node took before it have ended.
#[derive(Debug)]
pub(crate) struct UnconfirmedPause {
    pub from: NodeId,
    pub id: u64,
    pub arrived: Instant,
}

impl ClientPause {
    #[inline]
    pub fn scope(&self) -> Option<PauseScope> {
        self.present.map(|(_, scope)| scope)
    }

    pub fn until(&self) -> Option<Instant> {
        self.present.map(|(until, _)| until)
    }

    /// `None`: the command is neither `CLIENT PAUSE` nor `CLIENT UNPAUSE`.
    pub fn order_for(&self, command: &Admin) -> Option<PauseOrder> {
        match *command {
            Admin::Pause { time, scope } => {
                Some(PauseOrder { epoch: self.epoch, pause: Some((time, scope)) })
            }
            Admin::Unpause => Some(PauseOrder { epoch: self.epoch.saturating_add(1), pause: None }),
            _ => None,
        }
    }

    /// What a member has to learn that may have missed orders.
    pub fn present_order(&self, now: Instant) -> Option<PauseOrder> {
        let pause = self.present.filter(|it| it.0 > now).map(|(until, scope)| (until - now, scope));
        (self.epoch > 0 || pause.is_some()).then_some(PauseOrder { epoch: self.epoch, pause })
    }

    /// Returns false if a later `CLIENT UNPAUSE` has overtaken the order.
    pub(super) fn obey(&mut self, order: PauseOrder, now: Instant) -> bool {
        if order.epoch < self.epoch {
            return false;
        }
        if order.epoch > self.epoch || self.until().is_some_and(|until| until <= now) {
            self.present = self.present.map(|_| (now, PauseScope::Writes));
        }
        self.epoch = order.epoch;
        if let Some((time, scope)) = order.pause {
            let until = now + time.min(PAUSE_TIME_MAX);
            let (old_until, old_scope) = self.present.unwrap_or((until, scope));
            self.present = Some((until.max(old_until), scope.max(old_scope)));
        }
        true
    }

    /// Returns whether a pause has just ended.
    pub(super) fn end_if_due(&mut self, now: Instant) -> bool {
        self.present.take_if(|(until, _)| *until <= now).is_some()
    }
}
