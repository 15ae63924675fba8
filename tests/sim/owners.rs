//! Owners of leases: each renews its lease for a while, and then lets it end. No lease may end before
//! its time has passed since its owner sent the last renewal that was answered.

use super::clients::Ticket;
use super::faults::Fault;
use super::world::{Event, Heard, Input, MS, Micros, World};
use raftkv_kv::{
    Answer, Command, Condition, Expiry, Found, LeaseChange, LeaseId, LeaseRequest, Outcome,
    Request, TimedOp, WriteOp,
};
use raftkv_node::Routing;
use std::collections::BTreeMap;

/// The lowest byte of their tickets. Clients have their number there.
const MARK: u64 = 0xfd;

pub struct Owners {
    rng: fastrand::Rng,
    last_ticket: u64,
    last_lease: LeaseId,
    /// The lease that is renewed now.
    current: LeaseId,
    leases: BTreeMap<LeaseId, Owned>,
    asked: BTreeMap<Ticket, Asked>,
}

/// A lease as its owner sees it.
struct Owned {
    ttl: Micros,
    renewals_left: u32,
    /// It cannot have ended before.
    safe_until: Micros,
    ended_at: Option<Micros>,
}

struct Asked {
    lease: LeaseId,
    what: Step,
    at: Micros,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    Grant,
    Put,
    Renew,
}

pub fn is_owners(ticket: Ticket) -> bool {
    ticket & 0xff == MARK
}

impl Owners {
    pub fn new(rng: fastrand::Rng) -> Owners {
        let (leases, asked) = (BTreeMap::new(), BTreeMap::new());
        Owners { rng, last_ticket: 0, last_lease: 0, current: 0, leases, asked }
    }

    fn request(&self, lease: LeaseId, what: Step) -> Request {
        let command = match what {
            Step::Renew => return Request::Lease(LeaseRequest::KeepAlive { ids: vec![lease] }),
            Step::Grant => {
                let ttl_ms = self.leases[&lease].ttl / MS;
                Command::Lease(LeaseChange::Grant { id: lease, ttl_ms }).to_bytes()
            }
            Step::Put => {
                let value = lease.to_string();
                let op = TimedOp::Set {
                    key: b"leased",
                    value: value.as_bytes(),
                    condition: Condition::Always,
                    get: false,
                    expiry: Expiry::Lease(lease),
                };
                let op = WriteOp::Timed { stamp: 0, op };
                Command::Write { request: None, op }.to_bytes()
            }
        };
        Request::Write { command: command.into() }
    }
}

impl World {
    pub fn owner_acts(&mut self) {
        if self.is_healed {
            return;
        }
        let owners = &mut self.owners;
        let what = match owners.leases.get_mut(&owners.current) {
            Some(owned) if owned.renewals_left > 0 && owned.ended_at.is_none() => {
                owned.renewals_left -= 1;
                Step::Renew
            }
            _ => {
                owners.last_lease += 1;
                owners.current = owners.last_lease;
                let ttl = owners.rng.u64(50..=1500) * MS;
                let renewals_left = owners.rng.u32(0..8);
                let owned = Owned { ttl, renewals_left, safe_until: 0, ended_at: None };
                owners.leases.insert(owners.current, owned);
                Step::Grant
            }
        };
        self.owner_asks(self.owners.current, what);
        let owners = &mut self.owners;
        let pause = owners.rng.u64(1..=owners.leases[&owners.current].ttl);
        self.schedule(self.now + pause, Event::OwnerActs);
    }

    fn owner_asks(&mut self, lease: LeaseId, what: Step) {
        let (nodes, now) = (self.ids(), self.now);
        let owners = &mut self.owners;
        owners.last_ticket += 1;
        let ticket = owners.last_ticket << 8 | MARK;
        owners.asked.insert(ticket, Asked { lease, what, at: now });
        let (request, node) = (owners.request(lease, what), owners.rng.u64(nodes));
        let (least, most) = self.swarm.latency;
        let at = now + self.owners.rng.u64(least..=most);
        self.trace.event(now, &[17, ticket, node], || format!("lease {lease}: {what:?} at {node}"));
        let routing = Routing::Forward { client: ticket, after: 0 };
        self.schedule(at, Event::Arrive(node, Input::Request { ticket, request, routing }));
    }

    pub fn owner_hears(&mut self, ticket: Ticket, heard: Heard) {
        let Some(Asked { lease, what, at }) = self.owners.asked.remove(&ticket) else { return };
        let Heard::Answer(answer) = heard else { return };
        match (what, answer) {
            (Step::Grant, Answer::Written { outcome: Outcome::Counter(id), .. }) => {
                assert_eq!(id, lease as i64);
                self.lease_is_safe(lease, at);
                self.owner_asks(lease, Step::Put);
            }
            (Step::Renew, Answer::Found { found: Found::Renewed(ttls), .. }) if ttls[0] > 0 => {
                self.faults.add(Fault::LeaseRenewed);
                self.lease_is_safe(lease, at);
            }
            _ => {}
        }
    }

    /// The owner has an answer to what it sent at that time.
    fn lease_is_safe(&mut self, lease: LeaseId, sent: Micros) {
        let drift = self.swarm.drift;
        let owned = self.owners.leases.get_mut(&lease).expect("it was asked for");
        // A clock that runs ahead makes all times shorter.
        let until = sent + (owned.ttl as f64 * (1.0 - drift)) as Micros;
        owned.safe_until = owned.safe_until.max(until);
        self.check_lease(lease);
    }

    /// Looks which leases the newest entries have ended.
    pub fn note_leases(&mut self) {
        for lease in std::mem::take(&mut self.judge.model.ended_leases) {
            self.faults.add(Fault::LeaseEnded);
            let now = self.now;
            if let Some(owned) = self.owners.leases.get_mut(&lease) {
                owned.ended_at = Some(now);
            }
            self.check_lease(lease);
        }
    }

    fn check_lease(&self, lease: LeaseId) {
        // A member that lies may say that a leader still leads.
        if self.faults.has(Fault::ClockFast) || self.swarm.liar.is_some() {
            return;
        }
        let Some(Owned { safe_until, ended_at: Some(ended_at), .. }) =
            self.owners.leases.get(&lease)
        else {
            return;
        };
        assert!(
            ended_at >= safe_until,
            "lease {lease} ended after {ended_at} us, but its owner relied on it until {safe_until}"
        );
    }
}
