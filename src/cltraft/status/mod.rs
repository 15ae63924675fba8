//! `cltraft status`: a table of what each server says, and what is wrong with all of it together.

mod survey;
#[cfg(test)]
mod tests;

use super::colour;
use super::members::Listed;
use super::table::{MISSING, aligned, cell, line};
use crate::command_line::units::{format_bytes, format_seconds};
use raftkv_kv::Cause;
use raftkv_util::json::Object;
use std::collections::{BTreeMap, BTreeSet};
pub(super) use survey::Survey;

/// One server's answer, or why it has none.
pub struct ServerReport {
    pub server: String,
    pub answer: Result<Vec<(String, String)>, String>,
}

const COLUMNS: [&str; 10] = [
    "NODE",
    "SERVER",
    "ROLE",
    "TERM",
    "COMMIT",
    "APPLIED",
    "LOG SIZE",
    "LEADER",
    "UP",
    "CONNECTIONS",
];
const PEER: &str = "peer_";
const PROBLEM: &str = "problem_";
const REFUSED: &str = "refused_";

/// The fields of a server that answered. Another version may lack some.
struct StatusFields<'a>(BTreeMap<&'a str, &'a str>);

impl<'a> StatusFields<'a> {
    fn of(report: &'a ServerReport) -> Option<Self> {
        let pairs = report.answer.as_ref().ok()?;
        Some(StatusFields(
            pairs.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect(),
        ))
    }

    fn get(&self, key: &str) -> &'a str {
        self.0.get(key).copied().filter(|value| !value.is_empty()).unwrap_or(MISSING)
    }

    fn given(&self, key: &str) -> Option<&'a str> {
        self.0.get(key).copied().filter(|value| !value.is_empty())
    }

    fn is_removed(&self) -> bool {
        self.get("raft_role") == "removed"
    }

    fn is_waiting(&self) -> bool {
        self.get("raft_role") == "waiting"
    }

    fn members(&self) -> impl Iterator<Item = Listed<'a>> {
        let listed = self.0.iter().filter_map(|(key, value)| Listed::of(key, value));
        listed.filter(Listed::is_member)
    }

    fn number(&self, key: &str) -> Option<u64> {
        self.get(key).parse().ok()
    }

    /// The leader's name, or its number if the name is missing.
    fn leader(&self) -> Option<&'a str> {
        let (number, name) = (self.get("raft_leader"), self.get("raft_leader_name"));
        match (number, name) {
            ("-1" | MISSING, _) => None,
            (number, MISSING) => Some(number),
            (_, name) => Some(name),
        }
    }

    fn peers(&self) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.0.iter().filter_map(|(key, value)| Some((key.strip_prefix(PEER)?, *value)))
    }

    /// The problems that the server reports: the kind, the node that has it, and the text.
    fn problems(&self) -> impl Iterator<Item = (&'a str, &'a str, &'a str)> {
        let problems = self.0.iter().filter(|(key, _)| key.starts_with(PROBLEM));
        problems.filter_map(|(_, value)| {
            let (kind, words) = value.split_once(": ")?;
            Some((kind, words.split_once(": ")?.0, words))
        })
    }

    fn name(&self) -> &'a str {
        match self.get("raft_name") {
            MISSING => self.get("raft_node"),
            name => name,
        }
    }
}

/// Leaves out the servers that do not answer and whose port no member has. The default addresses are
/// those of three nodes on one machine, of which a single node has only the first.
fn without_unused_ports(mut reports: Vec<ServerReport>) -> Vec<ServerReport> {
    let port = |address: &str| address.rsplit(':').next().map(str::to_owned);
    let answered: Vec<StatusFields<'_>> = reports.iter().filter_map(StatusFields::of).collect();
    let members = answered.iter().flat_map(StatusFields::members);
    let used: BTreeSet<_> = members.map(|member| port(member.address)).collect();
    if !used.is_empty() {
        reports.retain(|report| report.answer.is_ok() || used.contains(&port(&report.server)));
    }
    reports
}

/// The table, with a line for each server, in the order of the addresses.
pub fn table(reports: &[ServerReport]) -> String {
    let mut rows = vec![COLUMNS.map(str::to_owned).to_vec()];
    let answered: Vec<StatusFields<'_>> = reports.iter().filter_map(StatusFields::of).collect();
    let members: Vec<_> = freshest(&answered).into_iter().flat_map(StatusFields::members).collect();
    rows.extend(reports.iter().map(|report| row(report, &members).to_vec()));
    aligned(&rows)
}

/// What to do about a server that has not told its status for this reason, if a login can help.
pub(super) fn login_advice(reason: &str) -> Option<&'static str> {
    (without_status(reason) != "unreachable")
        .then_some("log in with --user and --password-file, or with a URL")
}

/// What to call a server that has not told its status for this reason.
pub(super) fn without_status(reason: &str) -> &'static str {
    match reason {
        _ if Cause::NoLogin.is_quoted_in(reason) => "needs a login",
        _ if Cause::WrongPassword.is_quoted_in(reason) => "refuses the login",
        _ if Cause::NoPermission.is_quoted_in(reason) => "refuses this user",
        _ => "unreachable",
    }
}

fn row(report: &ServerReport, members: &[Listed<'_>]) -> [String; COLUMNS.len()] {
    let mut cells = [MISSING; COLUMNS.len()].map(str::to_owned);
    cells[1] = line(&report.server);
    let Some(fields) = StatusFields::of(report) else {
        let reason = report.answer.as_ref().err().map_or("", String::as_str);
        let member = members.iter().find(|it| survey::stands_for(&report.server, it.address));
        cells[0] = cell(member.map_or(MISSING, |member| member.name));
        cells[9] = cell(&format!("{}: {reason}", without_status(reason)));
        return cells;
    };
    let size = |key| fields.number(key).map_or(MISSING.to_owned(), format_bytes);
    cells[0] = cell(fields.name());
    cells[2] = cell(fields.get("raft_role"));
    cells[3] = cell(fields.get("raft_term"));
    cells[4] = cell(fields.get("raft_commit_index"));
    cells[5] = cell(fields.get("raft_last_applied"));
    cells[6] = size("raft_log_bytes");
    cells[7] = cell(fields.leader().unwrap_or(MISSING));
    cells[8] = fields.number("uptime_in_seconds").map_or(MISSING.to_owned(), format_seconds);
    let peers: Vec<_> = fields.peers().map(|(name, state)| format!("{name} {state}")).collect();
    cells[9] = if peers.is_empty() { MISSING.to_owned() } else { cell(&peers.join(", ")) };
    cells
}

/// The table with a bold first line. The leader is green, and servers without an answer are red.
pub fn coloured(table: &str) -> String {
    let paint = |(at, line): (usize, &str)| match line {
        _ if at == 0 => colour::painted(colour::BOLD, line),
        line if line.contains("unreachable: ") => colour::painted(colour::RED, line),
        line if line.split_whitespace().nth(2) == Some("leader") => {
            colour::painted(colour::GREEN, line)
        }
        line => line.to_owned(),
    };
    table.lines().enumerate().map(paint).map(|line| line + "\n").collect()
}

/// For programs: the fields of each server, or why it has none.
pub fn json(reports: &[ServerReport]) -> Object {
    let server = |report: &ServerReport| {
        let object = Object::default().with("server", &report.server);
        match &report.answer {
            Ok(fields) => {
                let add =
                    |object: Object, (key, value): &(String, String)| object.field(key, value);
                object.with("fields", fields.iter().fold(Object::default(), add))
            }
            Err(reason) => object.with("error", reason),
        }
    };
    Object::default().with_all("servers", reports.iter().map(server))
}

/// What a person should see at once. Empty if all is well.
pub fn warnings(reports: &[ServerReport]) -> Vec<String> {
    let answered: Vec<StatusFields<'_>> = reports.iter().filter_map(StatusFields::of).collect();
    if answered.is_empty() {
        let mut reasons = reports.iter().filter_map(|report| report.answer.as_ref().err());
        let warning = match reasons.find_map(|reason| login_advice(reason)) {
            Some(advice) => format!("no server told its status: {advice}"),
            None => "no server answered".to_owned(),
        };
        return vec![warning];
    }
    let mut warnings = Vec::new();
    warnings.extend(no_majority(reports.len(), &answered));
    warnings.extend(leader_trouble(&answered));
    warnings.extend(different_clusters(&answered));
    warnings.extend(problems(&answered));
    warnings.extend(dead_members(reports, &answered));
    warnings
}

/// All reported problems, each once. If the node that has a problem answers, its own text counts,
/// otherwise the leader's.
fn problems(answered: &[StatusFields<'_>]) -> Vec<String> {
    let mut told: Vec<(&str, &str)> = Vec::new();
    let mut warnings = Vec::new();
    let leads = |fields: &&StatusFields<'_>| fields.get("raft_role") == "leader";
    let leaders = answered.iter().filter(leads);
    let speakers = leaders.chain(answered.iter().filter(|fields| !leads(fields)));
    // Removed nodes have a note instead.
    let speakers = speakers.filter(|fields| !fields.is_removed());
    let said: Vec<_> = speakers.map(|fields| (fields.name(), fields.problems())).collect();
    let mut of_others = Vec::new();
    for (speaker, problems) in said {
        for problem in problems {
            match problem.1 == speaker {
                true => {
                    told.push((problem.0, problem.1));
                    warnings.push(line(problem.2));
                }
                false => of_others.push(problem),
            }
        }
    }
    for (kind, node, words) in of_others {
        if !told.contains(&(kind, node)) {
            told.push((kind, node));
            warnings.push(line(words));
        }
    }
    warnings
}

/// Members without an answer that no other node reports.
fn dead_members(reports: &[ServerReport], answered: &[StatusFields<'_>]) -> Vec<String> {
    let members = freshest(answered).into_iter().flat_map(StatusFields::members);
    let reason = |member: &Listed<'_>| {
        let report = reports.iter().find(|report| report.server == member.address)?;
        let is_told = answered
            .iter()
            .flat_map(StatusFields::problems)
            .any(|(_, node, _)| node == member.name);
        report.answer.as_ref().err().filter(|_| !is_told)
    };
    let dead = members.filter_map(|member| Some((member.name, reason(&member)?)));
    dead.map(|(name, reason)| line(&format!("{name} does not answer: {reason}"))).collect()
}

/// What may be right, but is worth knowing.
pub fn notes(reports: &[ServerReport]) -> Vec<String> {
    let answered: Vec<StatusFields<'_>> = reports.iter().filter_map(StatusFields::of).collect();
    let mut notes = Vec::new();
    for fields in answered.iter().filter(|fields| fields.is_removed()) {
        let name = cell(fields.name());
        notes.push(format!(
            "{name} was removed from the cluster: stop it, or let it join again with an empty directory"
        ));
    }
    for member in freshest(&answered).into_iter().flat_map(StatusFields::members) {
        let is_asked = answered.iter().any(|fields| fields.name() == member.name)
            || reports.iter().any(|report| report.server == member.address);
        if !is_asked {
            let (name, address) = (cell(member.name), cell(member.address));
            let mut told = answered.iter().flat_map(StatusFields::problems);
            notes.push(match told.any(|(_, node, _)| node == member.name) {
                // After a scale-down, for example.
                true => format!(
                    "{name} is a member, at {address}; if it is gone for good: cltraft member remove \
                     {name}"
                ),
                false => {
                    format!("{name} is a member too, at {address}; it was not reached from here")
                }
            });
        }
    }
    notes.extend(level_held_back(&answered).or_else(|| level_not_raised(&answered)));
    for fields in &answered {
        if fields.get("appendfsync_allowed") == "everysec" {
            notes.push(line(&format!("{}: {}", fields.name(), fields.get("durability"))));
        }
        notes.extend(fields.given("builds").map(|it| line(&format!("{}: {it}", fields.name()))));
        let refused = fields.0.iter().filter(|(key, _)| key.starts_with(REFUSED));
        notes.extend(refused.map(|(_, what)| line(&format!("{}: {what}", fields.name()))));
    }
    notes
}

/// Some commands have to wait until all members are upgraded.
fn level_held_back(answered: &[StatusFields<'_>]) -> Option<String> {
    let told = |fields: &&StatusFields<'_>| fields.given("feature_level_held_back_by").is_some();
    let leads = |fields: &&StatusFields<'_>| fields.get("raft_role") == "leader";
    let fields = answered.iter().filter(told).max_by_key(leads)?;
    let (level, older) =
        (fields.get("feature_level_max"), fields.get("feature_level_held_back_by"));
    Some(line(&format!(
        "the feature level cannot rise above {level}, because of older versions: {}; upgrade them",
        older.replace(' ', ", ")
    )))
}

/// The level is held, or a member is not connected.
fn level_not_raised(answered: &[StatusFields<'_>]) -> Option<String> {
    let leader = answered.iter().find(|fields| fields.get("raft_role") == "leader")?;
    let (level, highest) = (leader.number("feature_level")?, leader.number("feature_level_max")?);
    (level < highest).then(|| {
        format!(
            "the feature level is {level}; once all members run, and you no longer want to go back \
             to the previous release, run: cltraft member level {highest}"
        )
    })
}

/// The server with the newest list of members: the leader, or the one with the newest entry about them.
fn freshest<'a, 'b>(answered: &'b [StatusFields<'a>]) -> Option<&'b StatusFields<'a>> {
    let founded = answered.iter().filter(|fields| fields.members().next().is_some());
    founded.max_by_key(|f| (f.get("raft_role") == "leader", f.number("raft_membership_index")))
}

/// Counts the voters in the list of members. A server of another version may have no list. Then its
/// peers and itself count. If fewer servers than a majority were asked, their silence proves nothing.
fn no_majority(asked: usize, answered: &[StatusFields<'_>]) -> Option<String> {
    let (size, there) = match freshest(answered) {
        Some(fields) => count_voters(fields, answered),
        None => {
            let founded = answered.iter().filter(|fields| !fields.is_waiting());
            let size = founded.map(|fields| fields.peers().count() + 1).max()?;
            (if size == 1 { asked } else { size }, answered.len())
        }
    };
    let majority = size / 2 + 1;
    (asked >= majority && there < majority)
        .then(|| format!("no majority: {there} of {size} voters answered, {majority} are needed"))
}

/// All voters, and those that answered. If a node has a voter's name but another incarnation, the voter
/// has lost its disk.
fn count_voters(listing: &StatusFields<'_>, answered: &[StatusFields<'_>]) -> (usize, usize) {
    let voters: Vec<Listed<'_>> = listing.members().filter(Listed::is_voter).collect();
    let is_there = |voter: &&Listed<'_>| {
        let is_it = |f: &StatusFields<'_>| {
            f.name() == voter.name && voter.has_incarnation(f.get("incarnation"))
        };
        answered.iter().any(is_it)
    };
    (voters.len(), voters.iter().filter(is_there).count())
}

/// Nodes that belong to no cluster do not count.
fn leader_trouble(answered: &[StatusFields<'_>]) -> Vec<String> {
    let mut warnings = Vec::new();
    let members: Vec<_> = answered.iter().filter(|f| !f.is_removed() && !f.is_waiting()).collect();
    let leaders: BTreeSet<_> = members.iter().filter_map(|fields| fields.leader()).collect();
    match leaders.len() {
        0 => warnings.push("no leader is known".to_owned()),
        1 => {
            let ignorant = members.iter().filter(|fields| fields.leader().is_none());
            let names: Vec<_> = ignorant.map(|fields| cell(fields.name())).collect();
            if !names.is_empty() {
                warnings.push(format!("no leader known to {}", names.join(", ")));
            }
        }
        _ => {
            let says = |f: &&StatusFields<'_>| {
                Some(format!("{} says {}", cell(f.name()), cell(f.leader()?)))
            };
            let list: Vec<_> = members.iter().filter_map(says).collect();
            warnings.push(format!("the nodes disagree on the leader: {}", list.join(", ")));
        }
    }
    warnings
}

/// Clusters with different names, or two that were founded separately under one name.
fn different_clusters(answered: &[StatusFields<'_>]) -> Option<String> {
    let ids: BTreeSet<_> = answered.iter().map(|fields| fields.get("cluster_id")).collect();
    if ids.len() > 1 {
        let list: Vec<_> = ids.into_iter().map(cell).collect();
        return Some(format!("the servers belong to different clusters: {}", list.join(", ")));
    }
    let founded = |f: &&StatusFields<'_>| {
        f.given("raft_cluster_id").is_some_and(|id| id.contains(|c| c != '0'))
    };
    let founded: Vec<_> = answered.iter().filter(founded).collect();
    let ids: BTreeSet<_> = founded.iter().map(|fields| fields.get("raft_cluster_id")).collect();
    let says =
        |f: &&StatusFields<'_>| format!("{} to {}", cell(f.name()), cell(f.get("raft_cluster_id")));
    (ids.len() > 1).then(|| {
        let list: Vec<_> = founded.into_iter().map(|fields| says(&fields)).collect();
        format!("the servers belong to clusters that were founded separately: {}", list.join(", "))
    })
}
