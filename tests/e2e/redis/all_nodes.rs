//! At the standalone port, what Redis keeps for the whole server covers all nodes.

use super::ports::Nodes;
use crate::support::processes::forger::{Forger, standing_of_a_member, stranger};
use crate::support::processes::{STEADY, await_condition};
use crate::support::resp::Resp;
use raftkv_protocol::binary::frame::put_frame;

const NO_LISTENER: &str = "-ERR The client ID you want redirect to does not exist";

/// Three nodes that all reach each other, and a client of each, named `at-0` to `at-2`.
fn start() -> (Nodes, [Resp; 3]) {
    let nodes = Nodes::start(3, &STEADY);
    nodes.cluster.await_voters(&[0, 1, 2]);
    let mut clients = [0, 1, 2].map(|node| nodes.standalone(node));
    for (node, client) in clients.iter_mut().enumerate() {
        client.expect(&[("SET a 1", "+OK"), (&format!("CLIENT SETNAME at-{node}"), "+OK")]);
    }
    for client in &mut clients {
        await_condition("all links", || names(&client.ask("CLIENT LIST")) == "0 1 2");
    }
    (nodes, clients)
}

fn names(list: &str) -> String {
    Vec::from_iter(list.split(' ').filter_map(|it| it.strip_prefix("name=at-"))).join(" ")
}

fn id_of(client: &mut Resp) -> String {
    client.ask("CLIENT ID")[1..].to_owned()
}

/// The numbers that follow these texts in `INFO`. A missing one is 0.
fn numbers<const N: usize>(client: &mut Resp, labels: [&str; N]) -> [u64; N] {
    let info = client.ask("INFO everything");
    labels.map(|label| {
        let rest = info.lines().find_map(|line| line.strip_prefix(label));
        rest.and_then(|it| it.split(',').next()).map_or(0, |it| it.parse().expect("a number"))
    })
}

fn counted(client: &mut Resp) -> [u64; 3] {
    numbers(client, ["keyspace_hits:", "cmdstat_mget:calls=", "errorstat_WRONGTYPE:count="])
}

fn count_once(client: &mut Resp) {
    client.expect(&[("MGET a", "[1]")]);
    assert!(client.ask("LPUSH a 1").starts_with("-WRONGTYPE"));
}

fn redirect(reader: &mut Resp, listener: &mut Resp) -> String {
    let id = id_of(listener);
    listener.ask("SUBSCRIBE __redis__:invalidate");
    reader.expect(&[(&format!("CLIENT TRACKING ON REDIRECT {id}"), "+OK"), ("GET a", "1")]);
    id
}

#[test]
fn clients_of_other_nodes_are_listed_unblocked_and_killed() {
    let (nodes, [mut worker, mut admin, mut subscriber]) = start();
    let id = id_of(&mut worker);
    let address =
        worker.ask("CLIENT INFO").split(' ').nth(1).expect("a field").replace("addr=", "");
    subscriber.ask("SUBSCRIBE news");
    admin.ask("HELLO 3");
    let by_id = format!("CLIENT LIST ID {id}");
    let replies = admin.pipeline(&["INCR n", &by_id, "CLIENT LIST TYPE pubsub", "INCR n"]);
    assert_eq!(
        [&replies[0], &names(&replies[1]), &names(&replies[2]), &replies[3]],
        [":1", "0", "2", ":2"]
    );
    let mut main = Resp::connect(&nodes.cluster, 1);
    assert_eq!(names(&main.ask("CLIENT LIST")), "1");
    main.expect(&[(&format!("CLIENT KILL ID {id}"), ":0")]);

    worker.send(&["BLPOP", "jobs", "0"]);
    await_condition("it waits", || numbers(&mut admin, ["blocked_clients:"]) == [1]);
    let unblock = format!("CLIENT UNBLOCK {id} ERROR");
    admin.expect(&[(&unblock, ":1"), (&unblock, ":0")]);
    assert!(worker.hear().starts_with("-UNBLOCKED"));

    let kill = format!("CLIENT KILL {address}");
    admin.expect(&[(&kill, "+OK"), (&kill, "-ERR No such client")]);
    let replies =
        admin.pipeline(&["MULTI", "INCR n", "CLIENT KILL TYPE pubsub", &by_id, "INCR n", "EXEC"]);
    assert_eq!(replies[5], "[:3 :1 txt: :4]");
    let mut last = nodes.standalone(2);
    last.expect(&[("CLIENT KILL USER default SKIPME no", ":3")]);
    assert!([worker, admin, subscriber, main, last].iter_mut().all(Resp::is_over));
}

#[test]
fn a_refused_command_and_a_node_that_is_no_member_kill_nobody() {
    let (nodes, [mut admin, mut app, _other]) = start();
    let kill = "CLIENT KILL TYPE normal";
    assert!(app.pipeline(&["MULTI", kill, "NONSENSE", "EXEC"])[3].starts_with("-EXECABORT"));
    admin.expect(&[("ACL SETUSER app on nopass +@all", "+OK")]);
    app.expect(&[("AUTH app any", "+OK"), ("MULTI", "+OK"), (kill, "+QUEUED")]);
    nodes.standalone(1).expect(&[("ACL SETUSER app -client|kill", "+OK"), ("GET a", "1")]);
    assert!(app.ask("EXEC").starts_with("-EXECABORT"));
    assert!(app.ask(kill).starts_with("-NOPERM"));

    let standing = standing_of_a_member(&nodes.cluster.info(0).expect("it answers"));
    let (mut outsider, _) = Forger::connect(&nodes.cluster, 0, stranger(7, standing));
    let mut kill_all = Vec::new();
    put_frame(&mut kill_all, |out| out.extend([&[0x69][..], &[0; 8], &[1], &[0; 9]].concat()));
    outsider.send_bytes(&kill_all);
    while outsider.next_payload().expect("a finding")[0] != 0x6a {}
    assert_eq!(names(&admin.ask("CLIENT LIST")), "0 1 2");
}

#[test]
fn counters_survive_a_restart_of_each_node_until_they_are_reset() {
    let (mut nodes, mut clients) = start();
    clients.iter_mut().for_each(count_once);
    Resp::connect(&nodes.cluster, 1).expect(&[("CONFIG RESETSTAT", "+OK")]);
    assert_eq!(counted(&mut Resp::connect(&nodes.cluster, 2)), [1; 3]);
    clients[0].expect(&[("SET brief 1 PX 1", "+OK")]);
    await_condition("the expiry", || numbers(&mut clients[0], ["expired_keys:"]) == [1]);
    for (node, sum) in [(0, 3), (1, 4), (2, 5)] {
        let next = &mut nodes.standalone((node + 1) % 3);
        await_condition("all counts", || counted(next) == [sum; 3]);
        nodes.cluster.kill(node);
        assert_eq!(counted(&mut nodes.standalone((node + 2) % 3)), [sum; 3]);
        nodes.start_command(node, nodes.command(node));
        nodes.cluster.await_voters(&[0, 1, 2]);
        await_condition("the old counts", || counted(&mut nodes.standalone(node)) == [sum; 3]);
        count_once(&mut nodes.standalone(node));
    }
    let client = &mut nodes.standalone(0);
    await_condition("the histogram", || client.ask("LATENCY HISTOGRAM mget").contains("calls :6"));
    let replies = client.pipeline(&["MULTI", "INFO stats", "CONFIG RESETSTAT", "EXEC"]);
    assert!(replies[3].contains("keyspace_hits:6\r"), "{replies:?}");
    for node in 0..3 {
        assert_eq!(counted(&mut nodes.standalone(node)), [0; 3]);
    }
}

#[test]
fn frozen_and_dead_nodes_are_left_out_even_without_a_leader() {
    let (mut nodes, [mut client, mut frozen, _dead]) = start();
    let id = id_of(&mut frozen);
    count_once(&mut frozen);
    await_condition("the count", || counted(&mut client) == [1; 3]);
    nodes.cluster.pause(1);
    nodes.cluster.kill(2);
    assert_eq!(counted(&mut client), [1; 3]);
    assert_eq!(names(&client.ask("CLIENT LIST")), "0");
    client.expect(&[
        ("SLOWLOG RESET", "+OK"),
        (&format!("CLIENT TRACKING ON REDIRECT {id}"), NO_LISTENER),
    ]);
    nodes.cluster.resume(1);
    await_condition("its return", || names(&client.ask("CLIENT LIST")) == "0 1");
}

#[test]
fn a_frozen_node_kills_its_client_when_it_wakes() {
    let (nodes, [mut client, mut frozen, _other]) = start();
    let id = id_of(&mut frozen);
    nodes.cluster.pause(1);
    assert_eq!(names(&client.ask("CLIENT LIST")), "0 2");
    client.expect(&[(&format!("CLIENT KILL ID {id}"), ":0")]);
    nodes.cluster.resume(1);
    assert!(frozen.is_over());
}

#[test]
fn the_slow_log_has_the_newest_entries_of_all_nodes() {
    let (_nodes, mut clients) = start();
    clients[0].expect(&[("CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 4", "+OK")]);
    for node in [0, 1, 2, 0, 2, 1] {
        clients[node].ask(&format!("ECHO name=at-{node}"));
    }
    clients[1].expect(&[("CONFIG SET slowlog-log-slower-than -1", "+OK"), ("SLOWLOG LEN", ":4")]);
    let log = clients[0].ask("SLOWLOG GET");
    assert_eq!(names(&log.replace(']', "")), "1 2 0 2");
    let ids = log.split("[:").skip(1).map(|it| it.split(' ').next()?.parse::<u64>().ok());
    assert!(ids.is_sorted_by(|newer, older| Some(1 << 53) > *newer && newer > older), "{log}");
    let replies = clients[2].pipeline(&["MULTI", "SLOWLOG GET -1", "SLOWLOG RESET", "EXEC"]);
    assert_eq!(replies[3], format!("[{log} +OK]"));
    clients[0].expect(&[("SLOWLOG LEN", ":0")]);
}

#[test]
fn a_script_of_eval_is_known_at_every_node_until_a_flush() {
    let (nodes, mut clients) = start();
    let leader = nodes.cluster.await_leader();
    let [one, other] = [1, 2].map(|it| (leader + it) % 3);
    let [first, second] = [1, 2].map(|it| {
        clients[leader].ask(&format!("EVAL return({it}) 0"));
        clients[leader].ask(&format!("EVAL return(redis.sha1hex(ARGV[1])) 0 return({it})"))
    });
    let (exists, call) = (format!("SCRIPT EXISTS {first} {second}"), format!("EVALSHA {first} 0"));
    Resp::connect(&nodes.cluster, one).expect(&[(&exists, "[:0 :0]")]);
    assert_eq!(clients[one].pipeline(&["INCR a", &call, &exists]), [":2", ":1", "[:1 :1]"]);
    assert_eq!(clients[other].pipeline(&["MULTI", &call, "EXEC"])[2], "[:1]");
    clients[one].expect(&[("SCRIPT FLUSH", "+OK")]);
    for client in &mut clients {
        client.expect(&[(&exists, "[:0 :0]")]);
        assert!(client.ask(&call).starts_with("-NOSCRIPT"));
    }
}

#[test]
fn invalidations_reach_a_listener_at_another_node_until_it_closes() {
    let (_nodes, [mut reader, mut listener, mut writer]) = start();
    reader.ask("HELLO 3");
    let id = redirect(&mut reader, &mut listener);
    for (write, keys) in [("SET a 2", "[a]"), ("FLUSHALL", "(nil2)")] {
        writer.ask(write);
        assert_eq!(listener.hear(), format!("[message __redis__:invalidate {keys}]"));
        reader.ask("GET a");
    }
    drop(listener);
    await_condition("it has gone", || {
        reader.ask("CLIENT TRACKINGINFO").contains("broken_redirect")
    });
    writer
        .expect(&[(&format!("CLIENT TRACKING ON REDIRECT {id}"), NO_LISTENER), ("SET a 3", "+OK")]);
    assert_eq!(reader.hear(), format!(">[tracking-redir-broken :{id}]"));
}

#[test]
fn the_loss_of_either_node_of_a_redirect_is_reported_at_the_other() {
    for is_frozen in [false, true] {
        let (mut nodes, [mut reader, mut lost_listener, mut listener]) = start();
        let mut lost_reader = nodes.standalone(1);
        redirect(&mut reader, &mut lost_listener);
        redirect(&mut lost_reader, &mut listener);
        if is_frozen {
            nodes.cluster.pause(1);
        } else {
            nodes.cluster.kill(1);
        }
        assert!(reader.is_over());
        assert_eq!(listener.hear(), "[message __redis__:invalidate (nil2)]");
        assert!(listener.is_over());
    }
}
