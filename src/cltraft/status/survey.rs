//! Whom `status` and `why` ask: the given servers, and then the other members that those list.

use super::{ServerReport, StatusFields, freshest, without_unused_ports};
use crate::members::Listed;
use raftkv_client::{Client, parse_address};

pub(crate) struct Survey {
    /// The given servers, then the other members that have answered, then those that have not.
    pub reports: Vec<ServerReport>,
    judged: usize,
}

impl Survey {
    /// `are_guessed`: the servers are the default ones.
    pub fn take(client: &mut Client, servers: &[String], are_guessed: bool) -> Survey {
        let mut reports: Vec<_> = servers.iter().map(|server| ask(client, server)).collect();
        if are_guessed {
            reports = without_unused_ports(reports);
        }
        let answered: Vec<_> = reports.iter().filter_map(StatusFields::of).collect();
        let is_asked = |member: &Listed<'_>| {
            answered.iter().any(|fields| fields.name() == member.name)
                || servers.iter().any(|server| stands_for(server, member.address))
        };
        let members = freshest(&answered).into_iter().flat_map(StatusFields::members);
        let others = members.filter(|it| !is_asked(it)).map(|it| ask_member(client, &it));
        let (reached, unreached): (Vec<_>, Vec<_>) = others.partition(|it| it.answer.is_ok());
        reports.extend(reached);
        let judged = reports.len();
        reports.extend(unreached);
        Survey { reports, judged }
    }

    /// The reports that decide on warnings and the exit status. Behind a forwarded port, the members'
    /// addresses lead nowhere although all is well. If a member is really down, the others report that.
    pub fn judged(&self) -> &[ServerReport] {
        &self.reports[..self.judged]
    }
}

fn ask(client: &mut Client, server: &str) -> ServerReport {
    ServerReport { server: server.to_owned(), answer: client.status(server) }
}

fn ask_member(client: &mut Client, member: &Listed<'_>) -> ServerReport {
    let mut report = ask(client, member.address);
    if StatusFields::of(&report).is_some_and(|it| !member.has_incarnation(it.get("incarnation"))) {
        report.answer = Err("a node with another data directory answers there".to_owned());
    }
    report
}

/// Whether `server` is a member's address, or short for it, as `raft-0.raft-service` is in a pod.
pub(super) fn stands_for(server: &str, address: &str) -> bool {
    let parse = |text: &str| parse_address(&text.replace("localhost", "127.0.0.1"), None).ok();
    parse(server).zip(parse(address)).is_some_and(|((short, port), (host, member_port))| {
        port == member_port && format!("{host}.").starts_with(&format!("{short}."))
    })
}
