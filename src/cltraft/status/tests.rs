use super::*;

fn node(number: u64, role: &str, leader: i64) -> ServerReport {
    let mut pairs = vec![
        ("raft_node".to_owned(), number.to_string()),
        ("raft_name".to_owned(), format!("raft-{number}")),
        ("raft_role".to_owned(), role.to_owned()),
        ("raft_term".to_owned(), "4".to_owned()),
        ("raft_commit_index".to_owned(), "120".to_owned()),
        ("raft_last_applied".to_owned(), "119".to_owned()),
        ("raft_log_bytes".to_owned(), "67108864".to_owned()),
        ("raft_leader".to_owned(), leader.to_string()),
        ("uptime_in_seconds".to_owned(), "61".to_owned()),
        ("cluster_id".to_owned(), "77".to_owned()),
        ("incarnation".to_owned(), format!("{:016x}", number + 10)),
        ("raft_cluster_id".to_owned(), "00000000000000c1".to_owned()),
        ("raft_membership_index".to_owned(), "1".to_owned()),
        ("raft_waits_for".to_owned(), String::new()),
        ("something_new".to_owned(), "ignored".to_owned()),
    ];
    if leader >= 0 {
        pairs.push(("raft_leader_name".to_owned(), format!("raft-{leader}")));
    }
    for peer in (0..3).filter(|peer| *peer != number) {
        pairs.push((format!("peer_raft-{peer}"), "connected".to_owned()));
    }
    for member in 0..3 {
        let text = format!("voter,incarnation={:012x},address=127.0.0.1:600{member}", member + 10);
        pairs.push((format!("member_raft-{member}"), text));
    }
    ServerReport { server: format!("127.0.0.1:600{number}"), answer: Ok(pairs) }
}

fn set(report: &mut ServerReport, name: &str, value: &str) {
    let pairs = report.answer.as_mut().expect("it answered");
    pairs.retain(|(key, _)| key != name);
    pairs.push((name.to_owned(), value.to_owned()));
}

fn down(number: u64) -> ServerReport {
    let server = format!("127.0.0.1:600{number}");
    ServerReport { server, answer: Err("connection refused".to_owned()) }
}

#[test]
fn a_healthy_cluster() {
    let reports = [node(0, "follower", 1), node(1, "leader", 1), node(2, "follower", 1)];
    let text = table(&reports);
    let lines: Vec<_> = text.lines().collect();
    assert_eq!(lines.len(), 4);
    assert!(lines[0].starts_with("NODE    SERVER          ROLE      TERM  COMMIT"), "{text}");
    assert_eq!(
        lines[2],
        "raft-1  127.0.0.1:6001  leader    4     120     119      64.0 MiB  raft-1  61 s  \
         raft-0 connected, raft-2 connected"
    );
    assert_eq!(warnings(&reports), Vec::<String>::new());
}

#[test]
fn an_unreachable_server_has_its_line() {
    let reports = [node(0, "leader", 0), node(1, "follower", 0), down(2)];
    let text = table(&reports);
    let last = text.lines().last().unwrap();
    assert!(last.contains("127.0.0.1:6002") && last.ends_with("unreachable: connection refused"));
    assert_eq!(warnings(&reports), ["raft-2 does not answer: connection refused"]);
}

#[test]
fn what_several_nodes_say_of_one_is_told_once_and_in_its_own_words_if_it_speaks() {
    let mut reports = [node(0, "follower", 1), node(1, "leader", 1), node(2, "follower", 1)];
    set(&mut reports[0], "problem_0", "disk_low: raft-1: its disk is nearly full");
    set(&mut reports[1], "problem_0", "disk_low: raft-1: 3 MiB are free");
    set(&mut reports[0], "problem_1", "silent: raft-3: connected, silent for 3 s");
    set(&mut reports[1], "problem_1", "silent: raft-3: connected, silent for 4 s");
    let found = warnings(&reports);
    assert_eq!(found, ["raft-1: 3 MiB are free", "raft-3: connected, silent for 4 s"]);
}

#[test]
fn a_lost_majority_is_said() {
    let reports = [node(0, "pre-candidate", -1), down(1), down(2)];
    let warnings = warnings(&reports);
    assert_eq!(
        warnings,
        [
            "no majority: 1 of 3 voters answered, 2 are needed",
            "no leader is known",
            "raft-1 does not answer: connection refused",
            "raft-2 does not answer: connection refused",
        ]
    );
}

#[test]
fn asking_one_server_is_no_lost_majority() {
    assert!(warnings(&[node(0, "follower", 2)]).is_empty());
}

#[test]
fn two_opinions_on_the_leader() {
    let reports = [node(0, "leader", 0), node(1, "leader", 1), node(2, "follower", -1)];
    assert_eq!(
        warnings(&reports),
        ["the nodes disagree on the leader: raft-0 says raft-0, raft-1 says raft-1"]
    );
    let reports = [node(0, "leader", 0), node(1, "follower", -1), node(2, "follower", 0)];
    assert_eq!(warnings(&reports), ["no leader known to raft-1"]);
}

#[test]
fn different_clusters_and_nobody() {
    let mut stranger = node(1, "follower", 0);
    set(&mut stranger, "cluster_id", "78");
    let found = warnings(&[node(0, "leader", 0), stranger]);
    assert_eq!(found, ["the servers belong to different clusters: 77, 78"]);
    assert_eq!(warnings(&[down(0), down(1)]), ["no server answered"]);
}

#[test]
fn two_founded_separately_under_one_name_are_different_clusters() {
    let mut stranger = node(1, "leader", 1);
    set(&mut stranger, "raft_cluster_id", "00000000000000c2");
    let found = warnings(&[node(0, "follower", 1), stranger]);
    let expected = "the servers belong to clusters that were founded separately: \
                    raft-0 to 00000000000000c1, raft-1 to 00000000000000c2";
    assert_eq!(found, [expected]);
}

#[test]
fn a_node_that_waits_has_no_say_on_the_leader() {
    let mut waiting = node(2, "waiting", -1);
    set(&mut waiting, "raft_cluster_id", "0000000000000000");
    (0..3).for_each(|member| {
        let pairs = waiting.answer.as_mut().expect("it answered");
        pairs.retain(|(key, _)| *key != format!("member_raft-{member}"));
    });
    let found = warnings(&[node(0, "leader", 0), node(1, "follower", 0), waiting]);
    assert_eq!(found, Vec::<String>::new());
}

#[test]
fn a_voter_that_lost_its_disk_is_no_longer_one() {
    let mut empty = node(2, "waiting", -1);
    set(&mut empty, "incarnation", "00000000000000ff");
    let found = warnings(&[node(0, "follower", -1), empty, down(1)]);
    assert_eq!(found[0], "no majority: 1 of 3 voters answered, 2 are needed");
}

#[test]
fn a_member_that_does_not_listen_is_one_warning() {
    let mut leader = node(0, "leader", 0);
    set(&mut leader, "peer_raft-2", "disconnected: refused by 127.0.0.1:6002");
    let found = warnings(&[leader, node(1, "follower", 0), down(2)]);
    assert_eq!(found, ["raft-2 does not answer: connection refused"], "it is not turned away");
}

#[test]
fn members_that_nobody_asked_and_removed_nodes_are_notes() {
    let mut leader = node(0, "leader", 0);
    set(&mut leader, "member_raft-3", "learner,incarnation=0d,address=127.0.0.1:6003");
    set(&mut leader, "refused_0", "a connection from 127.0.0.1 is refused: Removed: so");
    set(&mut leader, "applicant_raft-7", "incarnation=0e,address=127.0.0.1:6007");
    let mut removed = node(4, "removed", 2);
    set(&mut removed, "raft_membership_index", "0");
    set(&mut removed, "peer_raft-0", "disconnected: it refuses this node: Removed: so");
    let reports = [leader, node(1, "follower", 0), node(2, "follower", 0), removed];
    assert_eq!(warnings(&reports), Vec::<String>::new());
    let notes = notes(&reports);
    assert_eq!(notes.len(), 3, "{notes:?}");
    assert!(notes[0].starts_with("raft-4 was removed from the cluster: stop it"), "{notes:?}");
    assert!(notes[1].starts_with("raft-3 is a member too, at 127.0.0.1:6003"), "{notes:?}");
    assert_eq!(notes[2], "raft-0: a connection from 127.0.0.1 is refused: Removed: so");
}

/// That is no trouble, but some commands wait for it.
#[test]
fn members_that_hold_the_feature_level_back_are_a_note() {
    let mut leader = node(0, "leader", 0);
    set(&mut leader, "feature_level_max", "12");
    set(&mut leader, "feature_level_held_back_by", "raft-1 raft-2");
    let reports = [leader, node(1, "follower", 0), node(2, "follower", 0)];
    assert_eq!(warnings(&reports), Vec::<String>::new());
    let note = "the feature level cannot rise above 12, because of older versions: raft-1, raft-2; \
                upgrade them";
    assert_eq!(notes(&reports), [note]);
}

#[test]
fn missing_and_hostile_fields() {
    let answer = vec![
        ("raft_name".to_owned(), "evil\x1b[2J\nraft-9".to_owned()),
        ("raft_role".to_owned(), "x".repeat(10_000)),
        ("raft_log_bytes".to_owned(), "many".to_owned()),
    ];
    let text = table(&[ServerReport { server: "s:1".to_owned(), answer: Ok(answer) }]);
    assert_eq!(text.lines().count(), 2);
    assert!(!text.contains('\x1b'));
    assert!(text.len() < 1000);
}

#[test]
fn a_default_address_is_left_out_only_if_no_member_has_its_port() {
    let kept = |members: &[&str]| {
        let field =
            |port| (format!("member_raft-{port}"), format!("voter,address=localhost:{port}"));
        let answers =
            [Ok(members.iter().map(field).collect()), Err(String::new()), Err(String::new())];
        let reports = (6000..)
            .zip(answers)
            .map(|(port, answer)| ServerReport { server: format!("127.0.0.1:{port}"), answer });
        without_unused_ports(reports.collect()).len()
    };
    assert_eq!([kept(&["6000"]), kept(&["6000", "6002"]), kept(&[])], [1, 2, 3]);
}
