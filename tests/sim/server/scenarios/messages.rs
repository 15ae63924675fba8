//! Pub/sub is that of one server: one order, counts of all nodes, and no silent loss.

use crate::support::processes::{Cluster, QUICK, await_condition, sleep};
use crate::support::resp::Resp;
use std::time::Duration;

fn subscriber(cluster: &Cluster, node: usize, command: &str) -> Resp {
    let mut client = Resp::connect(cluster, node);
    assert!(client.ask(command).ends_with(":1]"), "{command}");
    client
}

/// The leader, and then its followers.
fn roles(cluster: &Cluster) -> [usize; 3] {
    let leader = cluster.await_voters(&[0, 1, 2]);
    [0, 1, 2].map(|offset| (leader + offset) % 3)
}

#[test]
fn every_node_counts_a_subscriber_as_soon_as_it_is_confirmed_and_until_its_node_ends() {
    let mut cluster = Cluster::start(3, &["--election", "1s"]);
    let nodes = roles(&cluster);
    cluster.set_latency(Duration::from_millis(5));
    let mut clients = nodes.map(|node| Resp::connect(&cluster, node));
    let mut subscribers = Vec::new();
    for (count, node) in (1..).zip(nodes) {
        subscribers.push(subscriber(&cluster, node, "SUBSCRIBE news"));
        for client in &mut clients {
            client.expect(&[("PUBSUB NUMSUB news", &format!("[news :{count}]"))]);
        }
    }
    subscribers.push(subscriber(&cluster, nodes[2], "PSUBSCRIBE n*"));
    for client in &mut clients {
        client.expect(&[
            ("PUBLISH news a", ":4"),
            ("EVAL return(redis.call('publish','news','b')) 0", ":4"),
            ("EVAL return(redis.call('pubsub','numsub','news')) 0", "[news :3]"),
            ("PUBSUB CHANNELS", "[news]"),
            ("PUBSUB NUMPAT", ":1"),
        ]);
    }
    cluster.kill(nodes[2]);
    await_condition("the counts of the ended node to go", || {
        clients[1].ask("PUBLISH news c") == ":2"
    });
    cluster.start_node(nodes[2]);
    cluster.await_same_applied();
    Resp::connect(&cluster, nodes[2]).expect(&[("PUBSUB NUMSUB news", "[news :2]")]);
}

#[test]
fn messages_and_notifications_come_in_the_order_of_their_transaction_and_only_if_it_is_done() {
    let cluster = Cluster::start(3, &["--notify-keyspace-events", "K$"]);
    let [_, follower, other] = roles(&cluster);
    let mut listener = subscriber(&cluster, other, "PSUBSCRIBE *:k");
    let mut client = Resp::connect(&cluster, follower);
    client.pipeline(&["WATCH w", "SET w 1", "MULTI", "PUBLISH c:k aborted", "EXEC"]);
    client.ask("EVAL redis.call('publish','c:k','failed')error() 0");
    client.pipeline(&[
        "MULTI",
        "PUBLISH c:k 1",
        "SET k v",
        "PUBLISH c:k 2",
        "EXEC",
        "PUBLISH c:k 3",
    ]);
    client.ask("EVAL redis.call('publish','c:k',4)redis.call('append','k','v') 0");
    for expected in
        ["c:k 1", "__keyspace@0__:k set", "c:k 2", "c:k 3", "c:k 4", "__keyspace@0__:k append"]
    {
        assert_eq!(listener.hear(), format!("[pmessage *:k {expected}]"));
    }
}

/// Promise: A subscriber gets each message and notification once and in log order, or loses its
/// connection.
#[test]
fn a_subscriber_at_a_node_that_lags_gets_nothing_that_was_published_before() {
    let mut cluster = Cluster::start(3, &QUICK);
    let [leader, follower, _] = roles(&cluster);
    let mut publisher = Resp::connect(&cluster, leader);
    publisher.expect(&[("PUBLISH news replayed", ":0")]);
    cluster.kill(follower);
    publisher.expect(&[("PUBLISH news missed", ":0")]);
    cluster.start_node(follower);
    let mut listener = subscriber(&cluster, follower, "SUBSCRIBE news");
    publisher.expect(&[("PUBLISH news new", ":1")]);
    assert_eq!(listener.hear(), "[message news new]");
}

/// Promise: A subscriber gets each message and notification once and in log order, or loses its
/// connection.
#[test]
fn a_node_that_loads_a_snapshot_closes_its_subscribers() {
    let cluster = Cluster::start(3, &["--snapshot-log-bytes", "64KiB", "--request-timeout", "60s"]);
    let [leader, follower, _] = roles(&cluster);
    let mut listener = subscriber(&cluster, follower, "SUBSCRIBE news");
    let mut publisher = Resp::connect(&cluster, leader);
    cluster.pause(follower);
    let write = format!("SET large {}", "x".repeat(1 << 20));
    (0..200).for_each(|_| publisher.expect(&[(&write, "+OK")]));
    publisher.ask("PUBLISH news skipped");
    (0..200).for_each(|_| publisher.expect(&[(&write, "+OK")]));
    cluster.resume(follower);
    assert!(listener.is_over());
    cluster.await_log(follower, "skipped messages by loading a snapshot");
}

#[test]
fn without_a_leader_subscribers_are_closed_except_those_of_sentinels_events() {
    let mut cluster = Cluster::start(3, &QUICK);
    let [leader, follower, other] = roles(&cluster);
    let mut listener = subscriber(&cluster, follower, "SUBSCRIBE news");
    let mut watcher = subscriber(&cluster, follower, "SUBSCRIBE +switch-master");
    cluster.kill(leader);
    cluster.kill(other);
    assert!(listener.is_over());
    watcher.expect(&[("PING", "[pong ]")]);
    assert!(Resp::connect(&cluster, follower).ask("PUBLISH news a").starts_with("-CLUSTERDOWN"));
}

#[test]
fn direct_messages_need_no_majority() {
    let mut cluster = Cluster::start(3, &[&QUICK[..], &["--direct-messages", "on"]].concat());
    let [leader, follower, other] = roles(&cluster);
    let mut listener = subscriber(&cluster, follower, "SUBSCRIBE news");
    Resp::connect(&cluster, other).ask("PUBLISH news far");
    assert_eq!(listener.hear(), "[message news far]");
    cluster.kill(leader);
    cluster.kill(other);
    let mut client = Resp::connect(&cluster, follower);
    assert!(client.ask("GET k").starts_with("-CLUSTERDOWN"));
    Resp::connect(&cluster, follower).expect(&[("PUBLISH news near", ":1")]);
    assert_eq!(listener.hear(), "[message news near]");
}

#[test]
fn an_acknowledged_message_comes_before_the_reply_to_a_later_command_of_its_subscriber() {
    let cluster = Cluster::start(3, &["--election", "1s"]);
    let [leader, follower, _] = roles(&cluster);
    let mut publisher = Resp::connect(&cluster, leader);
    for command in ["PING", "UNSUBSCRIBE", "UNSUBSCRIBE news", "RESET", "QUIT"] {
        let mut listener = subscriber(&cluster, follower, "SUBSCRIBE news");
        cluster.machine(follower).disk_latency.set(20_000);
        publisher.ask("PUBLISH news a");
        assert_eq!(listener.ask(command), "[message news a]", "{command}");
        cluster.machine(follower).disk_latency.set(0);
    }
}

#[test]
fn a_transaction_counts_the_subscribers_at_its_exec() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    client.expect(&[("MULTI", "+OK"), ("PING", "+QUEUED"), ("PUBLISH news a", "+QUEUED")]);
    let _listener = subscriber(&cluster, 0, "SUBSCRIBE news");
    client.expect(&[("EXEC", "[+PONG :1]")]);
}

/// Promise: A subscriber gets each message and notification once and in log order, or loses its
/// connection.
#[test]
fn a_subscription_holds_from_its_arrival_whatever_its_connection_waits_for() {
    let cluster = Cluster::start(3, &["--election", "2s"]);
    let [leader, follower, _] = roles(&cluster);
    let mut publisher = Resp::connect(&cluster, leader);
    cluster.set_latency(Duration::from_millis(20));
    for is_stalled in [false, true] {
        for earlier in ["SUBSCRIBE other", "UNSUBSCRIBE old", "UNSUBSCRIBE", "PING"] {
            let mut listener = subscriber(&cluster, follower, "SUBSCRIBE old");
            if is_stalled {
                cluster.pause(follower);
            }
            for command in [earlier, "SUBSCRIBE news"] {
                listener.send_line(command);
                sleep(Duration::from_millis(1));
            }
            publisher.ask("PUBLISH news first");
            sleep(Duration::from_millis(100));
            cluster.resume(follower);
            listener.hear();
            assert!(listener.hear().starts_with("[subscribe news "), "{earlier}");
            publisher.ask("PUBLISH news second");
            assert_eq!(listener.hear(), "[message news first]", "{earlier}");
        }
    }
}

#[test]
fn a_subscription_hears_nothing_that_its_own_node_has_acknowledged_before() {
    let cluster = Cluster::start(3, &["--election", "2s"]);
    let [_, follower, _] = roles(&cluster);
    let [mut publisher, mut listener] = [follower; 2].map(|it| Resp::connect(&cluster, it));
    listener.pipeline(&["PUBLISH news old", "SUBSCRIBE news"]);
    publisher.ask("PUBLISH news new");
    assert_eq!(listener.hear(), "[message news new]");
}

#[test]
fn a_subscription_passes_the_commands_before_it_and_does_not_hear_them() {
    let cluster = Cluster::start(3, &["--election", "2s"]);
    let [leader, follower, _] = roles(&cluster);
    cluster.set_latency(Duration::from_millis(5));
    let mut publisher = Resp::connect(&cluster, leader);
    for earlier in ["GET k", "RPUSH jobs 1", "PUBLISH done own"] {
        let mut client = Resp::connect(&cluster, follower);
        client.expect(&[("EXISTS k", ":0")]);
        cluster.pause(follower);
        client.send_at_once(&[earlier, "SUBSCRIBE other", "SUBSCRIBE done"]);
        publisher.ask("PUBLISH done first");
        sleep(Duration::from_millis(100));
        cluster.resume(follower);
        assert_eq!([(); 3].map(|()| client.hear())[2], "[subscribe done :2]");
        publisher.ask("PUBLISH done second");
        let heard = [(); 2].map(|()| client.hear());
        assert_eq!(heard, ["[message done first]", "[message done second]"], "{earlier}");
    }
    for node in [leader, follower] {
        let mut client = Resp::connect(&cluster, node);
        let replies = client.pipeline(&["PUBLISH own 1", "SUBSCRIBE own", "PING", "UNSUBSCRIBE"]);
        assert_eq!(replies[..3], [":0", "[subscribe own :1]", "[pong ]"]);
    }
}

#[test]
fn a_subscription_holds_from_its_arrival_although_other_clients_have_much_in_flight() {
    let cluster = Cluster::start(3, &["--election", "2s", "--memory-limit", "96MiB"]);
    let [leader, follower, _] = roles(&cluster);
    let mut publisher = Resp::connect(&cluster, leader);
    let mut listener = Resp::connect(&cluster, follower);
    listener.expect(&[("EXISTS k", ":0")]);
    let mut greedy = [(); 16].map(|()| Resp::connect(&cluster, follower));
    cluster.set_latency(Duration::from_millis(20));
    listener.send_line("EXISTS k");
    sleep(Duration::from_millis(1));
    greedy.iter_mut().for_each(|it| it.send_line("KEYS *"));
    sleep(Duration::from_millis(1));
    listener.send_line("SUBSCRIBE news");
    sleep(Duration::from_millis(1));
    publisher.ask("PUBLISH news first");
    assert_eq!([(); 2].map(|()| listener.hear()), [":0", "[subscribe news :1]"]);
    publisher.ask("PUBLISH news second");
    assert_eq!(listener.hear(), "[message news first]");
}

#[test]
fn a_subscription_holds_from_its_arrival_although_other_clients_have_used_up_the_turn() {
    let cluster = Cluster::start(3, &["--election", "2s", "--notify-keyspace-events", "K$"]);
    let [leader, follower, _] = roles(&cluster);
    let mut publisher = Resp::connect(&cluster, leader);
    // A node that has only just started would hold the commands.
    Resp::connect(&cluster, follower).expect(&[("EXISTS k", ":0")]);
    for (commands, publish) in [
        (&["SUBSCRIBE news"][..], "PUBLISH news"),
        (&["PSUBSCRIBE n*"], "PUBLISH news"),
        (&["SSUBSCRIBE news"], "SPUBLISH news"),
        (&["CLIENT SETNAME a", "SELECT 1", "SUBSCRIBE news"], "PUBLISH news"),
        (&["PSUBSCRIBE __keyspace@0__:*"], "SET"),
    ] {
        cluster.pause(follower);
        let mut greedy = [(); 4].map(|()| Resp::connect(&cluster, follower));
        greedy.iter_mut().for_each(|it| it.send_at_once(&["PING"; 3000]));
        sleep(Duration::from_millis(10));
        let mut listener = Resp::connect(&cluster, follower);
        listener.send_at_once(commands);
        sleep(Duration::from_millis(10));
        let value = if publish == "SET" { " v" } else { "" };
        publisher.ask(&format!("{publish} first{value}"));
        sleep(Duration::from_millis(600));
        cluster.resume(follower);
        for command in commands {
            let reply = listener.hear();
            assert!(!reply.starts_with('-'), "{command}: {reply}");
        }
        publisher.ask(&format!("{publish} second{value}"));
        for message in ["first", "second"] {
            let heard = listener.hear();
            assert!(heard.contains(message), "{commands:?}: {heard}");
        }
    }
}
