//! `FT.AGGREGATE`, its cursors and `FT.HYBRID` in a cluster.

use crate::support::processes::{Cluster, STEADY, await_condition};
use crate::support::resp::Resp;

const COUNT_BY_TEAM: &str = "FT.AGGREGATE tickets * GROUPBY 1 @team REDUCE COUNT 0 AS n";
const OPEN: &str = "FT.AGGREGATE tickets * LOAD 1 @__key WITHCURSOR COUNT 1";
const HYBRID: &str =
    "FT.HYBRID tickets SEARCH @team:{b} VSIM @v $q LOAD 1 @__key LIMIT 0 1 PARAMS 2 q 4";

fn with_tickets(nodes: usize) -> (Cluster, Vec<Resp>) {
    let cluster = Cluster::start(nodes, &STEADY);
    cluster.await_voters(&Vec::from_iter(0..nodes));
    let mut clients: Vec<_> = (0..nodes).map(|node| Resp::connect(&cluster, node)).collect();
    let schema = "SCHEMA team TAG v VECTOR FLAT 6 TYPE UINT8 DIM 1 DISTANCE_METRIC L2";
    clients[0].expect(&[(&format!("FT.CREATE tickets PREFIX 1 t: {schema}"), "+OK")]);
    for (number, team) in ["a", "b", "a", "a", "b"].iter().enumerate() {
        clients[0].expect(&[(&format!("HSET t:{number} team {team} v {number}"), ":2")]);
    }
    for client in &mut clients {
        await_condition("the index", || client.ask(COUNT_BY_TEAM).starts_with('['));
    }
    (cluster, clients)
}

fn open(client: &mut Resp) -> String {
    let reply = client.ask(OPEN);
    let id = reply.strip_prefix("[[:5 [__key t:0]] :").and_then(|it| it.strip_suffix(']'));
    id.unwrap_or_else(|| panic!("{reply}")).to_owned()
}

#[test]
fn every_node_aggregates_and_continues_a_cursor_until_its_leader_is_lost() {
    let (mut cluster, mut clients) = with_tickets(3);
    let leader = cluster.await_leader();
    let follower = (leader + 1) % 3;
    for client in &mut clients {
        client.expect(&[(COUNT_BY_TEAM, "[:2 [team a n 3] [team b n 2]]")]);
        let reply = client.ask(HYBRID);
        let head = "[+total_results :5 +results [[__key t:4]] +warnings [] +execution_time ";
        assert!(reply.starts_with(head) && !reply.ends_with(" 0]"), "{reply}");
    }
    let [id, deleted, lost] = [0; 3].map(|_| open(&mut clients[follower]));
    clients[0].expect(&[("DEL t:3", ":1")]);
    let read = format!("FT.CURSOR READ tickets {id}");
    clients[0].expect(&[(&read, &format!("[[:5 [__key t:1]] :{id}]"))]);
    clients[1]
        .expect(&[(&format!("{read} COUNT 2"), &format!("[[:5 [__key t:2] [__key t:3]] :{id}]"))]);
    clients[2].expect(&[
        (&read, "[[:5 [__key t:4]] :0]"),
        (&read, &format!("-Cursor not found, id: {id}")),
        (&format!("FT.CURSOR DEL tickets {deleted}"), "+OK"),
        (&format!("FT.CURSOR DEL tickets {deleted}"), "-Cursor does not exist"),
    ]);
    cluster.kill(leader);
    let (read, error) =
        (format!("FT.CURSOR READ tickets {lost}"), format!("-Cursor not found, id: {lost}"));
    await_condition("a new leader", || {
        let reply = clients[follower].ask(&read);
        assert!(reply == error || reply.starts_with("-INDETERMINATE"), "{reply}");
        reply == error
    });
}

#[test]
fn a_user_needs_the_prefixes_and_has_only_own_cursors_which_end_with_their_index() {
    let (cluster, mut clients) = with_tickets(1);
    let (admin, mut user) = (&mut clients[0], Resp::connect(&cluster, 0));
    admin.expect(&[("ACL SETUSER ann on >secret ~t:* +@search", "+OK")]);
    user.expect(&[("AUTH ann secret", "+OK")]);
    let (own, foreign) = (open(&mut user), open(admin));
    let (read_own, read_foreign) =
        (format!("FT.CURSOR READ tickets {own}"), format!("FT.CURSOR READ tickets {foreign}"));
    user.expect(&[
        (&read_foreign, &format!("-Cursor not found, id: {foreign}")),
        (&read_own, &format!("[[:5 [__key t:1]] :{own}]")),
    ]);
    admin.expect(&[("ACL SETUSER ann resetkeys ~t:1", "+OK")]);
    for line in [COUNT_BY_TEAM, OPEN, HYBRID, &read_own] {
        let reply = user.ask(line);
        assert!(reply.starts_with("-NOPERM"), "{line}: {reply}");
    }
    admin.expect(&[
        (&read_foreign, &format!("[[:5 [__key t:1]] :{foreign}]")),
        ("FT.DROPINDEX tickets", "+OK"),
        (&read_foreign, &format!("-Cursor not found, id: {foreign}")),
        (OPEN, "-No such index tickets"),
    ]);
}

#[test]
fn searches_and_schemas_have_their_own_limits_of_arguments() {
    let (_cluster, mut clients) = with_tickets(1);
    let fields: String = (0..1024).map(|number| format!(" f{number} TAG")).collect();
    let among =
        |count| format!("FT.SEARCH tickets * NOCONTENT INKEYS {count}{}", " t:1".repeat(count));
    let mut ask = |line: &str| {
        clients[0].send(&Vec::from_iter(line.split(' ')));
        clients[0].hear()
    };
    assert_eq!(ask(&format!("FT.CREATE wide SCHEMA{fields}")), "+OK");
    assert_eq!(ask(&among(2000)), "[:1 t:1]");
    let refusal = ask(&among(32 * 1024));
    assert!(refusal.starts_with('-') && refusal.contains("32768 arguments"), "{refusal}");
}
