//! Log lines about this node's place in the cluster, one for each change. A change is another role,
//! term or leader, a cluster without a leader, or a disk that becomes slow or fast again.

use super::alarms::{Alarms, Line};
use super::events::{EventKind, Events};
use super::problems::Problem;
use super::recovery_advice::{waits_beside_recovered, waits_for_lost_disks, waits_for_sure_voter};
use super::why;
use crate::peers::Peers;
use log::{info, warn};
use raftkv_config::Config;
use raftkv_net::{Net, seconds};
use raftkv_node::{BELOW_FLOOR, Node, Standing};
use raftkv_raft::{Index, Member, Membership, NodeId, Raft, Role, TERM_MAX, Term, quorum};
use std::rc::Rc;
use std::time::{Duration, Instant};

/// If there is no leader for this many of the longest election timeouts, an election does not help.
const ELECTIONS_MAX: u32 = 10;
/// What a node waits for is worth a line when it has waited so long.
const WAIT_TOLD_AFTER: Duration = Duration::from_secs(1);

/// Role, term and leader.
type RoleAndLeader = (Role, Term, Option<NodeId>);

#[derive(Debug, Default)]
pub struct LogLines {
    pub(crate) flushes: super::page::flushes::Flushes,
    seen: Option<RoleAndLeader>,
    /// Since when there has been no leader.
    leaderless_since: Option<Instant>,
    told_leaderless: bool,
    /// Since when there has been none although this node reaches enough voters.
    electable_since: Option<Instant>,
    /// The committed membership that was told of.
    membership: Option<Rc<Membership>>,
    /// What this node has waited for, and since when; told once it has lasted.
    waits: Option<(String, Instant, bool)>,
    /// What was applied, and the newest snapshot.
    stored: Option<(Index, Index)>,
    /// The successor that this node chose because its disk was full, and the term.
    gave_way_to: Option<(Term, NodeId)>,
    is_ready: bool,
    alarms: Alarms,
    pub events: Events,
}

impl LogLines {
    /// Tells what has changed since the last look.
    pub fn look(
        &mut self,
        config: &Config,
        node: &Node,
        (peers, net): (&Peers, &Net),
        now: Instant,
    ) {
        let raft = node.raft();
        let state = (raft.role(), raft.term(), raft.leader());
        let before = self.seen.replace(state);
        // Unsure voters hold one election after another, and the log has said why these fail.
        let is_explained =
            !raft.is_sure() && raft.leader().is_none() && matches!(self.waits, Some((.., true)));
        if before.is_some_and(|before| has_lost_majority(before, state)) && !raft.is_damaged() {
            self.tell_majority_lost(config, raft.term());
        } else if before != Some(state)
            && !is_explained
            && (raft.is_leader() || !is_alone(config, raft))
        {
            self.tell_place(config, raft.membership(), state);
        }
        self.flushes.look(node);
        self.look_at_members(config, node, peers, now);
        self.look_at_disk_handover(config, node);
        if raft.leader().is_some() || !raft.is_founded() || peers.is_removed() {
            self.leaderless_since = None;
            self.electable_since = None;
            self.told_leaderless = false;
            return;
        }
        match why::is_electable(raft, peers, now) {
            true => self.electable_since = self.electable_since.or(Some(now)),
            false => self.electable_since = None,
        }
        let since = *self.leaderless_since.get_or_insert(now);
        if !self.told_leaderless
            && !is_explained
            && now - since >= config.election * 2 * ELECTIONS_MAX
        {
            self.told_leaderless = true;
            tell_leaderless(config, node, (peers, net), now - since, now);
        }
    }

    fn look_at_disk_handover(&mut self, config: &Config, node: &Node) {
        let now = node.gave_way_to();
        if now == std::mem::replace(&mut self.gave_way_to, now) {
            return;
        }
        if let Some((term, successor)) = now {
            let (own, successor) = (&config.name, why::called(node, successor));
            let what = format!(
                "{own} hands over to {successor} in term {term}, because its own disk is nearly full"
            );
            self.warn(EventKind::Election, what);
        }
    }

    fn look_at_members(&mut self, config: &Config, node: &Node, peers: &Peers, now: Instant) {
        let raft = node.raft();
        match waits_for(config, node, peers) {
            None => self.waits = None,
            Some(what) => {
                let is_new = self.waits.as_ref().is_none_or(|(before, ..)| *before != what);
                if is_new {
                    self.waits = Some((what, now, false));
                }
                if let Some((what, since, told)) = &mut self.waits
                    && !*told
                    && now >= *since + WAIT_TOLD_AFTER
                {
                    *told = true;
                    match raft.is_founded() {
                        true => warn!("{} waits {what}", config.name),
                        false => info!("{} waits {what}", config.name),
                    }
                }
            }
        }
        let membership = raft.membership();
        let is_told = self.membership.as_ref().is_some_and(|told| Rc::ptr_eq(told, membership));
        if is_told || !raft.is_founded() || !raft.membership_is_committed() {
            return;
        }
        match self.membership.replace(Rc::clone(membership)) {
            Some(before) => self.tell_changes(&before, membership),
            None if is_alone(config, raft) => {}
            None => self.tell(EventKind::Members, format!("members: {}", in_words(membership))),
        }
    }

    /// A line in the log, and on the page.
    fn tell(&mut self, kind: EventKind, what: String) {
        info!("{what}");
        self.events.note(kind, what);
    }

    fn warn(&mut self, kind: EventKind, what: String) {
        warn!("{what}");
        self.events.note(kind, what);
    }

    /// Since when there has been no leader.
    pub fn leaderless_for(&self, now: Instant) -> Duration {
        let since = self.leaderless_since;
        since.map_or(Duration::ZERO, |since| now.saturating_duration_since(since))
    }

    /// Since when there has been none although this node reaches enough voters.
    pub fn electable_for(&self, now: Instant) -> Duration {
        let since = self.electable_since;
        since.map_or(Duration::ZERO, |since| now.saturating_duration_since(since))
    }

    /// The newest snapshot is another one. What was applied before it was there tells whose it is:
    /// a leader sends one that goes further.
    pub fn look_at_snapshot(&mut self, newest: Index, applied: Index) {
        let Some((before, newest_before)) = self.stored.replace((applied, newest)) else { return };
        if newest == newest_before {
            return;
        }
        let what = match newest > before {
            true => format!("a snapshot up to index {newest} has come from the leader"),
            false => format!("a snapshot up to index {newest} is taken"),
        };
        self.events.note(EventKind::Snapshot, what);
    }

    /// `reasons`: why the node is not ready.
    pub fn look_at_readiness(&mut self, config: &Config, reasons: &[String]) {
        let is_ready = reasons.is_empty();
        if is_ready != std::mem::replace(&mut self.is_ready, is_ready) {
            let what = match is_ready {
                true => format!("{} is ready", config.name),
                false => format!("{} is not ready: {}", config.name, reasons.join("; ")),
            };
            self.events.note(EventKind::Ready, what);
        }
    }

    /// Once a second: what is wrong, and since when.
    pub fn look_at_problems(
        &mut self,
        problems: &[Problem],
        (raft, peers): (&Raft, &Peers),
        now: Instant,
    ) {
        let mut lines = self.alarms.look(problems, now);
        lines.extend(self.alarms.look_at_redundancy(raft, peers, now));
        for line in lines {
            match line {
                Line::Wrong(what) => self.warn(EventKind::Trouble, what),
                Line::Over(what) => self.tell(EventKind::Trouble, what),
            }
        }
    }

    /// This process did not run although it had something to do.
    pub fn tell_pause(&mut self, config: &Config, paused: Duration) {
        let what = format!(
            "{} did not run for {}: its process was stopped (SIGSTOP, a debugger, a suspended \
             machine) or got no processor. It goes on; another node may lead now",
            config.name,
            seconds(paused)
        );
        self.warn(EventKind::Trouble, what);
    }

    fn tell_changes(&mut self, before: &Membership, after: &Membership) {
        for (id, member) in &after.members {
            let name = &member.name;
            let what = match before.members.get(id) {
                None => match before.named(name) {
                    Some(_) => format!(
                        "{name} has lost its disk: it is removed, and taken in anew as a learner"
                    ),
                    None => format!("{name} is taken in as a learner, at {}", member.address),
                },
                Some(was) if !was.is_voter && member.is_voter => format!("{name} is a voter now"),
                Some(was) if was.address != member.address => {
                    format!("{name} has moved to {}", member.address)
                }
                Some(_) => continue,
            };
            self.tell(EventKind::Members, what);
        }
        for (id, member) in &before.members {
            if !after.contains(*id) && after.named(&member.name).is_none() {
                self.tell(EventKind::Members, format!("{} is removed", member.name));
            }
        }
        if before.level != after.level {
            self.tell(EventKind::Members, format!("the feature level is {} now", after.level));
        }
        info!("members: {}", in_words(after));
    }

    fn tell_majority_lost(&mut self, config: &Config, term: Term) {
        let what = format!(
            "{} no longer leads term {term}: no majority has answered it for an election timeout. \
             Until there is a leader, nothing is written or read",
            config.name
        );
        self.warn(EventKind::Election, what);
    }

    fn tell_place(
        &mut self,
        config: &Config,
        membership: &Membership,
        (role, term, leader): RoleAndLeader,
    ) {
        let name =
            |id: NodeId| membership.members.get(&id).map_or("?", |member| member.name.as_str());
        let own = &config.name;
        let what = match (role, leader) {
            (Role::Leader, _) => format!("{own} leads term {term}"),
            (Role::Follower, Some(leader)) => {
                format!("{own} follows {} in term {term}", name(leader))
            }
            (Role::Learner, Some(leader)) => {
                format!("{own} learns from {} in term {term}", name(leader))
            }
            (Role::Waiting, _) => format!("{own} belongs to no cluster yet"),
            (Role::Removed, _) => format!("{own} was removed from the cluster"),
            (Role::Follower | Role::Learner, None) => {
                format!("{own} knows no leader in term {term}")
            }
            (Role::PreCandidate, _) => {
                format!(
                    "{own} hears no leader in term {term}, and asks the others whether it may be elected"
                )
            }
            _ => format!("{own} stands for election in term {term}"),
        };
        self.tell(EventKind::Election, what);
    }
}

/// Why a node that belongs to no cluster does not come in, or why one that does has no leader and
/// will have none, in words.
pub fn waits_for(config: &Config, node: &Node, peers: &Peers) -> Option<String> {
    if peers.superseded.is_fenced() && node.raft().leader().is_none() {
        return Some(waits_beside_recovered(config, node, peers.superseded.record()));
    }
    if node.raft().is_founded() {
        return waits_for_a_term(node)
            .or_else(|| waits_for_level(node))
            .or_else(|| waits_for_lost_disks(config, node))
            .or_else(|| waits_for_sure_voter(config, node));
    }
    let waiting = node.founding_waits_for();
    if node.standing() == Standing::Lost {
        return Some("for a leader to send what its disk has lost".to_string());
    }
    if node.meets_a_cluster() {
        return Some("to be taken in by the leader of the cluster that it has found".to_string());
    }
    let names: Vec<String> = waiting.iter().map(|(name, why)| format!("{name} ({why})")).collect();
    Some(match names.is_empty() {
        true => "for the initial member with the lowest number to found the cluster".to_string(),
        false => format!("for all initial members to have an empty disk: {}", names.join(", ")),
    })
}

fn waits_for_level(node: &Node) -> Option<String> {
    let is_waiting = node.is_below_floor() && node.has_caught_up_once();
    is_waiting.then(|| format!("and serves no clients, because {BELOW_FLOOR}"))
}

/// Version 0.1.0 took over any term that it was sent, also the last one.
fn waits_for_a_term(node: &Node) -> Option<String> {
    let raft = node.raft();
    let is_over = raft.term() == TERM_MAX && raft.leader().is_none();
    is_over.then(|| {
        "in vain: its term is the last one there is, so nobody can be elected. Stop all nodes, \
         keep copies of their data directories, and run 'srvraft recover' on the one whose log goes \
         furthest"
            .to_string()
    })
}

/// A node that needs no other one elects itself at once, so its steps towards that are no news.
fn is_alone(config: &Config, raft: &Raft) -> bool {
    config.members.keys().eq([&config.number])
        && raft.membership().members.keys().all(|id| *id == raft.id())
}

fn in_words(membership: &Membership) -> String {
    let word = |member: &Member| match member.is_voter {
        true => member.name.clone(),
        false => format!("{} (learner)", member.name),
    };
    membership.members.values().map(word).collect::<Vec<_>>().join(", ")
}

/// A leader steps down within its own term for one reason only: check-quorum.
fn has_lost_majority(before: RoleAndLeader, now: RoleAndLeader) -> bool {
    before.0 == Role::Leader && now == (Role::Follower, before.1, None)
}

/// Members that reach each other and elect nobody have lost something: the line has to send its reader
/// there.
fn tell_leaderless(
    config: &Config,
    node: &Node,
    (peers, net): (&Peers, &Net),
    since: Duration,
    now: Instant,
) {
    let voters = node.raft().membership().voter_count();
    let damage = if node.raft().is_damaged() {
        "; this node has lost data and does not vote"
    } else if peers.peers_connected() >= voters / 2 {
        "; as these do, some of them may have lost data, and do not vote: see their logs"
    } else {
        ""
    };
    let advice = if damage.is_empty() {
        ""
    } else {
        "; if a majority has, only a sound copy of a data directory helps, and nothing is made up \
         until then"
    };
    let states: Vec<String> = why::lines(config, node, (peers, net), now).collect();
    warn!(
        "{} has had no leader for {}; {} of {voters} voters must reach each other: {}{damage}{advice}",
        config.name,
        seconds(since),
        quorum::majority(voters),
        states.join("; ")
    );
}
