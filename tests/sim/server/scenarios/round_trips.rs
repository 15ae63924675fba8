//! Whatever a client sends at once shares its round trips between the nodes.

use crate::server::pipelines::{READS, WRITES};
use crate::support::processes::{Cluster, sleep, unix_time};
use crate::support::resp::Resp;
use std::time::Duration;

const ROUND_TRIP: Duration = Duration::from_millis(20);
const MESSAGES: [&str; 4] = [
    "PUBLISH news #",
    "SPUBLISH news #",
    "MULTI;SET s? #;PUBLISH news #;EXEC",
    "EVAL return(redis.call('publish','news',ARGV[1])) 0 #",
];
/// These wait by their nature: for an element, for versions, or for a view of all keys. A script may
/// wait for a change of a consumer group, which leaves no version to watch.
const WAITING: [&str; 5] = ["BLPOP", "BZPOPMIN", "WATCH", "KEYS", "MULTI;XGROUP"];

fn draw(templates: &[&str], count: usize) -> Vec<String> {
    let filled = (0..count).map(|number| {
        let template =
            templates[fastrand::usize(..templates.len())].replace('#', &format!("tag{number}"));
        template
            .chars()
            .map(|it| if it == '?' { fastrand::digit(2) } else { it })
            .collect::<String>()
    });
    filled.flat_map(|lines| lines.split(';').map(str::to_owned).collect::<Vec<_>>()).collect()
}

/// The round trips between the nodes, without the one between the client and its node.
fn round_trips(client: &mut Resp, lines: &[String]) -> f64 {
    let began = unix_time();
    let replies = client.pipeline(&Vec::from_iter(lines.iter().map(String::as_str)));
    assert!(!replies.iter().any(|it| it.contains("nothing was done")), "{replies:?}");
    (unix_time() - began).as_secs_f64() / ROUND_TRIP.as_secs_f64() - 1.0
}

#[test]
fn no_pair_of_commands_on_data_and_channels_stalls_a_pipeline() {
    let cluster = Cluster::start(3, &["--election", "2s"]);
    let leader = cluster.await_voters(&[0, 1, 2]);
    cluster.set_latency(ROUND_TRIP / 2);
    let mut all = [WRITES, READS, &MESSAGES].concat();
    all.retain(|it| !WAITING.iter().any(|name| it.starts_with(name)));
    let mut slow = Vec::new();
    for (node, allowed) in [(leader, 1.5), ((leader + 1) % 3, 2.6)] {
        let mut client = Resp::connect(&cluster, node);
        client.expect(&[("PING", "+PONG")]);
        for first in &all {
            for kinds in [1, 1, 1, 4] {
                let others = (0..kinds).map(|_| all[fastrand::usize(..all.len())]);
                let templates: Vec<&str> = others.chain([*first]).collect();
                let took = round_trips(&mut client, &draw(&templates, 20));
                if took > allowed {
                    slow.push(format!("{took:.1} at raft-{node}: {templates:?}"));
                }
                sleep(2 * ROUND_TRIP);
            }
        }
    }
    assert!(slow.is_empty(), "raft-{leader} leads:\n{}", slow.join("\n"));
}

#[test]
fn subscriptions_that_are_sent_at_once_share_their_round_trips() {
    let cluster = Cluster::start(3, &["--election", "2s"]);
    let follower = (cluster.await_voters(&[0, 1, 2]) + 1) % 3;
    cluster.set_latency(ROUND_TRIP / 2);
    let mut client = Resp::connect(&cluster, follower);
    client.expect(&[("PING", "+PONG")]);
    let took = round_trips(&mut client, &draw(&["SUBSCRIBE #", "PSUBSCRIBE #*"], 200));
    assert!(took < 4.5, "{took}");
}
