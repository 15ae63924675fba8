//! A pipeline has the replies and effects of the same commands sent one by one.

use crate::support::processes::{Cluster, STEADY};
use crate::support::resp::{Resp, Said};

/// Commands of all families. Those of one line stay together. `K` is a key of any type, `S` one of a
/// string, and `N` a digit.
const GROUPS: &str = "
    SET S N
    SET K N
    INCR S
    GET S
    GET S; GET S; GET K
    MGET S K
    DEL K
    EXISTS K K
    RENAME K K
    COPY K K REPLACE
    SETRANGE S 1 N
    RPUSH l N N
    LRANGE l 0 -1
    RPUSH l N; BLPOP l 0
    BLPOP none 0.001
    HSET h N N
    HGETALL h
    ZADD z N N; ZRANGE z 0 -1
    SORT l STORE b
    XADD x N-1 f N; XREAD BLOCK 1 STREAMS x 0
    SCAN 0 COUNT 1000
    SET S N; SCAN 0 COUNT 1000; DEL S
    KEYS *
    RANGE a z
    DBSIZE
    DIGEST
    SELECT 9; SET only 1; RANDOMKEY; DEL only; SELECT 0
    SELECT 1
    SELECT 0
    SWAPDB 0 1
    FLUSHDB
    PUBLISH news N
    SET S N; PUBLISH news N
    SUBSCRIBE quiet; PING; UNSUBSCRIBE quiet
    WATCH K
    WATCH new; SET new N; DEL new; MULTI; INCR S; EXEC
    UNWATCH
    MULTI; INCR S; GET S; EXEC
    MULTI; GET S; PUBLISH news N; EXEC
    MULTI; PUBLISH news N; INFO keyspace; EXEC
    MULTI; EVAL return(redis.call('incr',KEYS[1])) 1 S; GET S; EXEC
    EVAL return(redis.call('incr',KEYS[1])) 1 S
    SCRIPT LOAD return(1)
    EVALSHA HASH 0
    SCRIPT EXISTS HASH
    SCRIPT FLUSH
    LEASE GRANT 1000 7
    SET S N LEASE 7
    LEASE TTL 7 KEYS; SET S N LEASE 7
    LEASE KEEPALIVE 7; LEASE REVOKE 7
    LEASE LIST; LEASE GRANT 1000 7
    ACL SETUSER ann -get -publish; GET S
    ACL SETUSER ann +@all; GET S
    ACL DRYRUN ann GET a
    CONFIG SET notify-keyspace-events KA
    CONFIG SET notify-keyspace-events EA
    CLIENT SETNAME nN; CLIENT GETNAME
    INFO keyspace
    SET S N; INFO keyspace
    READONLY; SET S N; GET S; KEYS *
    READWRITE
    RESET; AUTH ann 0123456789abcdefghijklmn
    WAIT 1 0
";

fn any_pipeline(rng: &mut fastrand::Rng, hash: &str) -> Vec<String> {
    let groups: Vec<&str> = GROUPS.trim().lines().map(str::trim).collect();
    let chosen: Vec<&str> = (0..30).map(|_| groups[rng.usize(..groups.len())]).collect();
    let mut fill = |word: &str| match word {
        "K" => ["a", "b", "l", "h"][rng.usize(..4)].to_owned(),
        "S" => ["a", "b"][rng.usize(..2)].to_owned(),
        "N" | "nN" | "N-1" => word.replace('N', &rng.u8(..10).to_string()),
        "HASH" => hash.to_owned(),
        _ => word.to_owned(),
    };
    let lines = chosen.iter().flat_map(|group| group.split("; "));
    let lines = lines.chain(["RESET", "PUBLISH end now", "QUIT"]);
    lines.map(|line| Vec::from_iter(line.split(' ').map(&mut fill)).join(" ")).collect()
}

/// Removes what depends on the time, or on the length of the log.
fn comparable(line: &str, reply: &str) -> Said {
    let is_left_out = |letter: char| line.starts_with("LEASE TTL") && letter.is_ascii_digit();
    let ends = [" index ", "digests_compared:"].map(|word| reply.find(word).unwrap_or(reply.len()));
    let reply = reply[..ends[0].min(ends[1])].replace(is_left_out, "");
    format!("{line}: {reply}")
}

/// The replies from an empty store on, and then the messages that a subscriber to everything has got.
fn observe(cluster: &Cluster, node: usize, lines: &[&str], is_pipelined: bool) -> Vec<Said> {
    let (mut client, mut subscriber) = (Resp::connect(cluster, node), Resp::connect(cluster, node));
    client.pipeline(&[
        "FLUSHALL",
        "SCRIPT FLUSH",
        "LEASE REVOKE 7",
        "ACL SETUSER ann on >0123456789abcdefghijklmn ~* &* +@all",
        "CONFIG SET notify-keyspace-events KA",
    ]);
    client.expect(&[("AUTH ann 0123456789abcdefghijklmn", "+OK")]);
    subscriber.expect(&[("PSUBSCRIBE *", "[psubscribe * :1]")]);
    let replies = match is_pipelined {
        true => client.pipeline(lines),
        false => lines.iter().map(|line| client.ask(line)).collect(),
    };
    let replies = lines.iter().zip(&replies).map(|(line, reply)| comparable(line, reply));
    let messages = std::iter::repeat_with(|| subscriber.hear());
    let seen = replies.chain(messages.take_while(|it| it != "[pmessage * end now]")).collect();
    subscriber.expect(&[("PUNSUBSCRIBE *", "[punsubscribe * :0]")]);
    seen
}

/// `PIPELINE_SEEDS` asks for more.
#[test]
fn random_pipelines_do_what_their_commands_do_one_by_one() {
    let seeds = std::env::var("PIPELINE_SEEDS").map_or(10, |it| it.parse().expect("a number"));
    let cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_leader();
    let hash = Resp::connect(&cluster, leader).ask("SCRIPT LOAD return(1)");
    for (role, node) in [("leader", leader), ("follower", (leader + 1) % 3)] {
        // A follower's requests are refused until it has applied the last change of users.
        cluster.await_same_applied();
        for seed in 0..seeds {
            let lines = any_pipeline(&mut fastrand::Rng::with_seed(seed), &hash);
            let lines: Vec<&str> = lines.iter().map(String::as_str).collect();
            let [expected, found] = [false, true].map(|it| observe(&cluster, node, &lines, it));
            let difference = found.iter().zip(&expected).enumerate().find(|(_, it)| it.0 != it.1);
            assert_eq!(difference, None, "seed {seed} at the {role}: {lines:?}");
            assert_eq!(found.len(), expected.len(), "seed {seed} at the {role}: {lines:?}");
        }
    }
}

/// A subscriber at each node, which also hears of every `SET`.
fn subscribers(cluster: &Cluster) -> Vec<Resp> {
    let subscribe = |node| {
        let mut client = Resp::connect(cluster, node);
        client.expect(&[("CONFIG SET notify-keyspace-events E$", "+OK")]);
        client.expect(&[("SUBSCRIBE news", "[subscribe news :1]")]);
        client.ask("SUBSCRIBE __keyevent@0__:set");
        client
    };
    (0..3).map(subscribe).collect()
}

#[test]
fn at_every_node_a_message_follows_the_writes_and_the_messages_before_it() {
    let cluster = Cluster::start(3, &STEADY);
    cluster.await_leader();
    let mut subscribers = subscribers(&cluster);
    for publisher in 0..3 {
        let mut client = Resp::connect(&cluster, publisher);
        for round in 0..40 {
            let lines = [
                format!("SET k{round} 1"),
                format!("PUBLISH news a{round}"),
                format!("EVAL redis.call('publish','news','b{round}') 0"),
                format!("PUBLISH news c{round}"),
                format!("EVAL redis.call('set','s',1)redis.call('publish','news','d{round}') 0"),
                format!("PUBLISH news e{round}"),
            ];
            client.pipeline(&lines.each_ref().map(String::as_str));
            for (node, subscriber) in subscribers.iter_mut().enumerate() {
                let heard: Vec<Said> = (0..7).map(|_| subscriber.hear()).collect();
                let at = |text: String| heard.iter().position(|it| *it == text).expect("heard");
                let news = |name| at(format!("[message news {name}{round}]"));
                let set = |key: &str| at(format!("[message __keyevent@0__:set {key}]"));
                let what = format!("from {publisher} to {node}: {heard:?}");
                assert!(["a", "b", "c", "d", "e"].map(news).is_sorted(), "{what}");
                assert!(set(&format!("k{round}")) < news("a") && set("s") < news("d"), "{what}");
            }
        }
    }
}

#[test]
fn a_subscriber_at_any_node_reads_there_what_was_written_before_the_message() {
    let cluster = Cluster::start(3, &STEADY);
    cluster.await_leader();
    for (publisher, node) in (0..9).map(|pair| (pair / 3, pair % 3)) {
        let [mut client, mut subscriber, mut reader] =
            [publisher, node, node].map(|node| Resp::connect(&cluster, node));
        subscriber.expect(&[("SUBSCRIBE news", "[subscribe news :1]")]);
        reader.expect(&[("READONLY", "+OK")]);
        for round in 0..20 {
            let value = format!("{publisher}{node}-{round}");
            client.pipeline(&[&format!("SET k {value}"), &format!("PUBLISH news {value}")]);
            // Messages of the pair before may still be on their way.
            while subscriber.hear() != format!("[message news {value}]") {}
            assert_eq!(reader.ask("GET k"), value);
        }
    }
}
