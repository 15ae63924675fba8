//! `RAFT`: the members of the cluster and its leader.

use super::*;
use raftkv_protocol::redis::{RaftQuery, raft_help};

#[test]
fn each_subcommand_of_raft_is_understood() {
    let change = |request| ask(Request::Member(request), Shape::Plain);
    let name = || "raft-4".to_owned();
    for (line, expected) in [
        ("STATUS", Action::Local(Local::Raft(RaftQuery::Status))),
        ("leader", Action::Local(Local::Raft(RaftQuery::Leader))),
        ("MEMBERS", Action::Local(Local::Raft(RaftQuery::Members))),
        ("CLUSTER", Action::Local(Local::Raft(RaftQuery::Cluster))),
        ("CLUSTER 00000000000000ff", Action::Local(Local::Raft(RaftQuery::Expect(255)))),
        ("HELP", Action::Local(Local::Raft(RaftQuery::Help))),
        ("TRANSFER", change(MemberRequest::Transfer { to: None })),
        ("TRANSFER raft-4", change(MemberRequest::Transfer { to: Some(name()) })),
        ("ADD raft-4", change(MemberRequest::Add { name: name() })),
        ("PROMOTE raft-4", change(MemberRequest::Promote { name: name() })),
        ("REMOVE raft-4", change(MemberRequest::Remove { name: name() })),
        ("LEVEL 4", change(MemberRequest::Level { level: 4 })),
    ] {
        assert_eq!(parse(&format!("RAFT {line}")), expected, "{line}");
    }
    for (line, expected) in [
        ("FOUND", "ERR unknown subcommand 'FOUND'. Try RAFT HELP."),
        ("status 1", "ERR wrong number of arguments for 'raft|status' command"),
        ("ADD", "ERR wrong number of arguments for 'raft|add' command"),
        ("CLUSTER x", "ERR the id of a cluster has 16 hexadecimal digits"),
        ("LEVEL new", "ERR a level is a version of the protocol, such as 4"),
    ] {
        assert_eq!(error(&format!("RAFT {line}")), expected, "{line}");
    }
}

/// After a name that breaks the protocol, the leader would close the connection of this node.
#[test]
fn a_name_that_no_member_can_have_never_reaches_the_leader() {
    let (longest, too_long) = ("x".repeat(255), "x".repeat(256));
    let expected = MemberRequest::Add { name: longest.clone() };
    let expected = ask(Request::Member(expected), Shape::Plain);
    assert_eq!(parse(&format!("RAFT ADD {longest}")), expected);
    for (name, length) in [("", 0), (&too_long, 256)] {
        assert_eq!(
            error(&format!("RAFT ADD {name}")),
            format!("ERR a member's name has 1 to 255 bytes, not {length}; nothing was done")
        );
    }
    let command = action_of(&[b"RAFT", b"ADD", b"a\xff"], &Limits::default());
    let expected = "ERR the name a\u{fffd} is not UTF-8; nothing was done".to_owned();
    assert_eq!(command, Action::Local(Local::Error(expected)));
}

#[test]
fn its_help_has_a_line_for_each_subcommand() {
    let help = raft_help();
    let usage = redis::find(b"raft").expect("a command").usage;
    let names = usage.trim_start_matches("RAFT ").trim_end_matches(" [name]").split('|');
    let in_help = help.lines().map(|line| line.split(' ').nth(1).expect("a subcommand"));
    assert!(in_help.eq(names), "{help}");
}
