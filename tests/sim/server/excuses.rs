//! An error needs an excuse. A refusal, a closed connection or a long silence fails a random run, unless
//! a fault at that time explains it.
//!
//! | event | explains |
//! |---|---|
//! | a fault of the client's node, of a leader, or of half of the nodes | all three |
//! | a full disk there | the same, but at most three request timeouts of silence |
//! | a fault of another follower | nothing |
//! | the removal of a node that was not stopped first | all three, at that node |
//! | a full store | `OOM` |
//! | a planned stop | that this node closes its connections, and subscribers while it starts again |
//! | other planned work, eviction, a wrong clock | nothing |
//!
//! Nothing explains that a client with the right password is denied.

use super::cluster::Cluster;
use super::tcp::EndId;
use crate::world::{MS, Micros, SECOND};
use std::collections::BTreeSet;
use std::ops::Range;

/// So long after a fault, each node has reconnected and caught up.
pub const RECOVERY: Micros = 2 * SECOND;
/// A leader has a turn at least this often.
const HEARTBEAT: Micros = 100 * MS;

const DENIALS: [&str; 4] = ["NOAUTH", "WRONGPASS", "NOPERM", "etcdserver: auth"];
const FULL_STORE: [&str; 2] = ["OOM", "database space exceeded"];
pub const NOT_DONE: [&str; 6] =
    ["TRYAGAIN", "CLUSTERDOWN", "LOADING", "OOM", "EXECABORT", "nothing was done"];

/// Whether the reply is an error that says something about the cluster, and not about the command.
pub fn is_refusal(reply: &str) -> bool {
    let mut codes = NOT_DONE.iter().chain(&DENIALS).chain(&["INDETERMINATE"]);
    reply.starts_with('-') && codes.any(|code| reply.contains(code))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    /// The node has crashed, stands still, is slow, or cannot reach another one.
    Fault(usize),
    FullDisk(usize),
    PlannedStop(usize),
    /// The node is removed while it runs, although the manual says to stop it first.
    Removed(usize),
    WrongClock(usize),
    FullStore,
    /// The network has reset this connection of a client.
    Reset(EndId),
    /// This connection asks for more memory than a node has.
    Oversized(EndId),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Harm<'a> {
    Refusal(&'a str),
    Closed,
    Silence,
    /// A write that the client has resent is done twice.
    Duplicate,
}

#[derive(Debug)]
pub struct Complaint<'a> {
    pub harm: Harm<'a>,
    pub node: usize,
    pub connection: EndId,
    pub during: Range<Micros>,
}

#[derive(Default)]
pub struct Excuses {
    pub request_timeout: Micros,
    /// A shorter silence needs no excuse.
    pub silence_max: Micros,
    /// Each time includes the recovery.
    events: Vec<(Event, Range<Micros>)>,
}

/// An event lasts until this is dropped.
#[must_use]
pub struct Ongoing<'a> {
    cluster: &'a Cluster,
    place: usize,
}

impl Drop for Ongoing<'_> {
    fn drop(&mut self) {
        let (event, time) = &mut self.cluster.excuses.borrow_mut().events[self.place];
        let is_planned = matches!(event, Event::PlannedStop(_));
        time.end = self.cluster.now() + if is_planned { HEARTBEAT } else { RECOVERY };
    }
}

impl Cluster {
    pub fn begin_event(&self, event: Event) -> Ongoing<'_> {
        let events = &mut self.excuses.borrow_mut().events;
        events.push((event, self.now()..Micros::MAX));
        Ongoing { cluster: self, place: events.len() - 1 }
    }

    /// The events at any moment of that time, each with its beginning.
    pub fn events(&self, during: &Range<Micros>) -> Vec<(Event, Micros)> {
        let events = &self.excuses.borrow().events;
        let overlapping =
            events.iter().filter(|(_, time)| time.start <= during.end && during.start <= time.end);
        overlapping.map(|(event, time)| (*event, time.start)).collect()
    }

    pub fn demand_excuse(&self, complaint: &Complaint<'_>) {
        assert!(
            self.is_excused(complaint),
            "no excuse for {complaint:?} among {:?}",
            self.events(&complaint.during)
        );
    }

    pub fn is_excused(&self, complaint: &Complaint<'_>) -> bool {
        let Complaint { harm, node, connection, ref during } = *complaint;
        let Excuses { request_timeout, silence_max, .. } = *self.excuses.borrow();
        let length = during.end.saturating_sub(during.start);
        if harm == Harm::Silence && length <= silence_max {
            return true;
        }
        let mut events = self.events(during);
        let has = |event| events.iter().any(|it| it.0 == event);
        let has_full_disk = (0..self.nodes.len()).any(|it| has(Event::FullDisk(it)));
        match harm {
            Harm::Refusal(text) if DENIALS.iter().any(|it| text.contains(it)) => return false,
            Harm::Refusal(_) if has(Event::Oversized(connection)) => return true,
            Harm::Refusal(text) if FULL_STORE.iter().any(|it| text.contains(it)) => {
                // etcd has one error for both.
                return has(Event::FullStore) || (has_full_disk && !text.contains("OOM"));
            }
            Harm::Closed if has(Event::Reset(connection)) || has(Event::PlannedStop(node)) => {
                return true;
            }
            _ if has(Event::Removed(node)) => return true,
            Harm::Silence if length > 3 * request_timeout => {
                events.retain(|it| !matches!(it.0, Event::FullDisk(_)));
            }
            _ => {}
        }
        self.is_node_affected(node, &events)
    }

    fn is_node_affected(&self, node: usize, events: &[(Event, Micros)]) -> bool {
        let (mut absent, mut has_fault) = (BTreeSet::new(), false);
        for &(event, began_at) in events {
            match event {
                Event::Fault(struck) | Event::FullDisk(struck) => {
                    let led_at = self.journal.borrow().led_at.get(&struck).copied();
                    if struck == node || led_at.is_some_and(|it| it + HEARTBEAT >= began_at) {
                        return true;
                    }
                    absent.insert(struck);
                    has_fault = true;
                }
                Event::PlannedStop(stopped) => drop(absent.insert(stopped)),
                _ => {}
            }
        }
        has_fault && 2 * absent.len() >= self.initial_members
    }
}

#[test]
fn only_a_fault_that_concerns_the_client_is_an_excuse() {
    use Event::{Fault, FullDisk, FullStore, PlannedStop, WrongClock};
    let (own, leader, other, refusal) = (0, 1, 2, Harm::Refusal("-TRYAGAIN"));
    let cases: [(&[Event], Harm<'_>, bool); 16] = [
        (&[], Harm::Silence, false),
        (&[Fault(own)], refusal, true),
        (&[Fault(leader)], Harm::Silence, true),
        (&[Fault(other)], refusal, false),
        (&[Fault(other), PlannedStop(leader)], refusal, true),
        (&[Fault(own)], Harm::Refusal("-NOAUTH"), false),
        (&[Fault(own)], Harm::Refusal("-OOM"), false),
        (&[FullStore], Harm::Refusal("-OOM"), true),
        (&[FullStore], refusal, false),
        (&[FullDisk(own)], Harm::Closed, true),
        (&[FullDisk(own)], Harm::Silence, false),
        (&[PlannedStop(own)], Harm::Closed, true),
        (&[PlannedStop(own)], refusal, false),
        (&[PlannedStop(leader)], Harm::Closed, false),
        (&[PlannedStop(own)], Harm::Duplicate, false),
        (&[WrongClock(own)], refusal, false),
    ];
    for (events, harm, is_excused) in cases {
        let cluster = Cluster::stopped(1, 3, &[], crate::trace::Trace::new(false));
        cluster.excuses.borrow_mut().request_timeout = SECOND;
        cluster.journal.borrow_mut().led_at.insert(leader, 0);
        for event in events {
            drop(cluster.begin_event(*event));
        }
        let from = |at| Complaint { harm, node: own, connection: 0, during: at..at + 4 * SECOND };
        assert_eq!(cluster.is_excused(&from(0)), is_excused, "{events:?}, {harm:?}");
        assert!(!cluster.is_excused(&from(RECOVERY + 1)), "long after {events:?}");
    }
}
