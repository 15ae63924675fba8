//! Everything that is wrong, in words: why there is no leader, why this node cannot serve, and so on.
//! `WHY`, the page, `/readyz` and the log show it.

use super::View;
use crate::observe::log_lines;
use crate::observe::problems::{Problem, ProblemKind};
use crate::peers::{Peers, Reach};
use raftkv_config::Config;
use raftkv_logging::clean;
use raftkv_net::{Net, seconds};
use raftkv_node::Node;
use raftkv_raft::{NodeId, Raft, number, quorum};
use std::time::Instant;

/// An election may take so many of the longest election timeouts.
const QUICK_ELECTIONS: u32 = 4;

/// How much is wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    Ok,
    /// Clients are served, and something is missing.
    Degraded,
    /// Clients of this node are not served.
    Down,
}

/// What `WHY` answers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Why {
    pub level: Level,
    /// In one sentence or two.
    pub headline: String,
    /// All of them, also those that the headline tells.
    pub problems: Vec<Problem>,
    /// One thing each: problems that the headline does not tell, and what else is worth knowing.
    pub details: Vec<String>,
}

impl Level {
    pub fn name(self) -> &'static str {
        match self {
            Level::Ok => "ok",
            Level::Degraded => "degraded",
            Level::Down => "down",
        }
    }
}

impl Why {
    /// A line for each.
    pub fn text(&self) -> String {
        let details = self.details.iter().map(|detail| format!("\n{}", clean(detail)));
        clean(&self.headline) + &details.collect::<String>()
    }
}

impl View<'_> {
    #[cold]
    pub fn why(&self) -> Why {
        let raft = self.node.raft();
        let (problems, reasons) = (self.problems(), self.reasons());
        let belongs = raft.is_founded() && raft.membership().contains(raft.id());
        let has_no_leader = belongs && !self.peers.is_removed() && raft.leader().is_none();
        let headline = if has_no_leader {
            self.unled()
        } else if !reasons.is_empty() {
            let reasons: Vec<&str> = reasons.iter().map(|reason| reason.what.as_str()).collect();
            format!("{} is not ready: {}.", self.config.name, reasons.join("; "))
        } else {
            self.led(&problems)
        };
        let is_in_headline = |problem: &&Problem| match has_no_leader {
            true => problem.kind == ProblemKind::NoLeader,
            false => reasons.contains(problem),
        };
        let mut details = Vec::new();
        if has_no_leader {
            // What goes on changing is no part of the headline, which is read out whenever it changes.
            let lasts = seconds(self.records.log_lines.leaderless_for(self.now));
            details.push(format!("{}: has known no leader for {lasts}", self.config.name));
        }
        details.extend(problems.iter().filter(|one| !is_in_headline(one)).map(Problem::line));
        details.extend(self.remarks(has_no_leader, belongs));
        let level = problems.iter().map(|problem| problem.level).max().unwrap_or(Level::Ok);
        Why { level, headline, problems, details }
    }

    fn line(&self, reach: &Reach<'_>) -> String {
        line(self.config, self.node, reach)
    }

    /// There is no leader.
    fn unled(&self) -> String {
        let (config, node) = (self.config, self.node);
        let raft = node.raft();
        let (name, term) = (&config.name, raft.term());
        let voters = raft.membership().voter_count();
        let others = voters - usize::from(raft.membership().is_voter(raft.id()));
        let answering = voters_that_answer(raft, self.peers, self.now);
        let role = raft.role().name();
        let needed = quorum::majority(voters);
        if let Some(what) = log_lines::waits_for(config, node, self.peers) {
            format!("There is no leader in term {term}: {name} waits {what}.")
        } else if !is_electable(raft, self.peers, self.now) {
            format!(
                "There is no leader in term {term}: {name} reaches {answering} of {others} other \
                 voters, and {needed} of {voters} must reach each other."
            )
        } else if self.records.log_lines.electable_for(self.now)
            < config.election * 2 * QUICK_ELECTIONS
        {
            format!(
                "There is no leader in term {term}: an election is under way; {name} is a {role}."
            )
        } else {
            format!(
                "There is no leader in term {term}, though {name}, a {role}, reaches {answering} \
                 of {others} other voters: some may have lost data, and do not vote."
            )
        }
    }

    /// There is a leader, and this node is ready.
    fn led(&self, problems: &[Problem]) -> String {
        let raft = self.node.raft();
        let membership = raft.membership();
        let leader = raft.leader().and_then(|id| membership.members.get(&id));
        let leader = leader.map_or("?", |member| member.name.as_str());
        let (term, name) = (raft.term(), &self.config.name);
        let members = membership.members.len();
        let count =
            |kinds: &[ProblemKind]| problems.iter().filter(|one| kinds.contains(&one.kind)).count();
        let missing = count(&[ProblemKind::Disconnected, ProblemKind::Silent]);
        let there = members - missing.min(members);
        match (missing == 0, raft.is_leader(), members) {
            (true, _, 1) => format!("The only node works. {}", self.survival()),
            (true, true, _) => match count(&[ProblemKind::Behind]) {
                0 => format!("All {members} nodes work. {leader} leads term {term}."),
                lagging => format!(
                    "All {members} nodes work, and {lagging} of them lags. {leader} leads term {term}."
                ),
            },
            (true, false, _) => {
                format!("{leader} leads term {term}, and {name} reaches all {members} nodes.")
            }
            (false, true, _) => {
                let spare = self.spare();
                format!("{there} of {members} nodes work. {leader} leads term {term}{spare}.")
            }
            (false, false, _) => {
                format!("{leader} leads term {term}; {name} reaches {there} of {members} nodes.")
            }
        }
    }

    /// What becomes of a single node's data without its machine.
    fn survival(&self) -> &'static str {
        if self.node.archive().is_archived() {
            "Its data would survive this machine if their archive is on another one."
        } else {
            "Its data would not survive the loss of this machine: it has no other node and no archive."
        }
    }

    /// How many more voters a leader may lose.
    fn spare(&self) -> String {
        let raft = self.node.raft();
        let membership = raft.membership();
        let answering = membership.voters().filter(|id| raft.was_heard_lately(*id)).count();
        match answering.saturating_sub(quorum::majority(membership.voter_count())) {
            0 => "; if one more voter fails, there is no majority".to_string(),
            1 => "; one more voter may fail".to_string(),
            spare => format!("; {spare} more voters may fail"),
        }
    }

    /// What is worth knowing and is no problem of its own.
    fn remarks(&self, has_no_leader: bool, belongs: bool) -> Vec<String> {
        let node = self.node;
        let raft = node.raft();
        let mut remarks = Vec::new();
        if has_no_leader || !belongs {
            let is_new = |reach: &Reach<'_>| {
                let is_member = raft.membership().numbered(reach.number).is_some();
                // Members that do not answer are problems.
                !is_member && !belongs || is_member && reach.is_answering()
            };
            remarks.extend(
                self.peers
                    .reaches(self.net, self.now)
                    .filter(is_new)
                    .map(|reach| self.line(&reach)),
            );
        }
        let voted_for = raft.hard_state().voted_for.filter(|id| *id != raft.id());
        let is_voter = raft.membership().is_voter(raft.id());
        if let Some(voted_for) = voted_for.filter(|_| has_no_leader && is_voter) {
            let (name, candidate) = (&self.config.name, called(node, voted_for));
            remarks.push(format!("{name}: has voted for {candidate} in term {}", raft.term()));
        }
        for applicant in node.applicants().filter(|one| !raft.membership().contains(one.id)) {
            remarks.push(format!("{}: waits to be taken in", applicant.name));
        }
        remarks.extend(self.peers.refused_nodes(self.now).map(str::to_string));
        remarks.extend(self.builds_in_words().map(|it| format!("{}: {it}", self.config.name)));
        remarks
    }
}

/// Other voters that are connected and have said something lately. A node that has a voter's name but
/// another data directory is not that voter.
pub fn voters_that_answer(raft: &Raft, peers: &Peers, now: Instant) -> usize {
    peers.answering_ids(now).filter(|id| raft.membership().is_voter(*id)).count()
}

/// Whether this node reaches as many voters as an election takes.
pub fn is_electable(raft: &Raft, peers: &Peers, now: Instant) -> bool {
    let membership = raft.membership();
    let own = usize::from(membership.is_voter(raft.id()));
    let needed = quorum::majority(membership.voter_count());
    voters_that_answer(raft, peers, now) + own >= needed
}

pub fn called(node: &Node, id: NodeId) -> String {
    let member = node.raft().membership().members.get(&id);
    member.map_or_else(|| format!("node {}", number(id)), |member| member.name.clone())
}

/// A few words about each other member: whether it is reached, and what keeps it from following or from
/// electing. Other lines of the log say why a member is not reached.
pub fn lines<'a>(
    config: &'a Config,
    node: &'a Node,
    (peers, net): (&'a Peers, &'a Net),
    now: Instant,
) -> impl Iterator<Item = String> + 'a {
    let membership = node.raft().membership();
    let members =
        peers.reaches(net, now).filter(|reach| membership.numbered(reach.number).is_some());
    members.map(move |reach| line(config, node, &Reach { trouble: String::new(), ..reach }))
}

fn line(config: &Config, node: &Node, reach: &Reach<'_>) -> String {
    format!("{}: {}", reach.name, state(config, node, reach))
}

/// How it stands with another node, without its name.
pub fn state(config: &Config, node: &Node, reach: &Reach<'_>) -> String {
    let raft = node.raft();
    if !reach.is_connected {
        let (since, trouble) = (seconds(reach.since), &reach.trouble);
        let what = format!("not connected for {since}");
        return if trouble.is_empty() { what } else { format!("{what}: {trouble}") };
    }
    let mut words = vec!["connected".to_string()];
    let id = raft.membership().numbered(reach.number);
    if reach.is_silent {
        words.push(format!("silent for {}", seconds(reach.since)));
    }
    let Some(id) = id else { return words.remove(0) };
    if !node.is_connected(id) {
        words.push("with another data directory than the member's".to_string());
    }
    let is_voter = raft.membership().is_voter(id);
    if !is_voter {
        words.push("a learner, which has no vote".to_string());
    }
    match raft.vote_of(id) {
        Some(true) => words.push(format!("gives {} its vote", config.name)),
        Some(false) => words.push(format!(
            "refuses {} its vote: its log goes further, it hears a leader, or it has lost data",
            config.name
        )),
        None => {}
    }
    words.join(", ")
}
