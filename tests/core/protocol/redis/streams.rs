//! Commands after which the server speaks by itself, and those with which libraries find the leader.

use super::*;
use raftkv_kv::KEY_BYTES_MAX;
use raftkv_protocol::redis::{PubSubQuery, SENTINEL_CHANNELS, SentinelQuery, Subscribe};

#[test]
fn a_stream_of_changes_has_a_prefix_and_a_beginning() {
    let changes =
        |prefix: &str, from| Action::Local(Local::Changes { prefix: prefix.into(), from });
    let longest = "x".repeat(KEY_BYTES_MAX);
    for (line, expected) in [
        ("CHANGES", changes("", None)),
        ("CHANGES PREFIX user:", changes("user:", None)),
        ("CHANGES from 15 prefix user:", changes("user:", Some(15))),
        ("CHANGES FROM 0", changes("", Some(0))),
        (&format!("CHANGES PREFIX {longest}"), changes(&longest, None)),
    ] {
        assert_eq!(parse(line), expected, "{line}");
    }
    for (line, expected) in [
        ("CHANGES FROM", "ERR syntax error"),
        ("CHANGES SINCE 15", "ERR syntax error"),
        ("CHANGES FROM -1", "ERR FROM is a log index, which is never negative"),
        ("CHANGES FROM now", "ERR value is not an integer or out of range"),
        (&format!("CHANGES PREFIX {longest}x"), "ERR prefix of 4097 bytes, keys have up to 4096"),
    ] {
        assert_eq!(error(line), expected, "{line}");
    }
}

#[test]
fn subscriptions_begin_and_end_by_name_or_by_pattern() {
    for (verb, by_pattern, wanted) in [
        ("subscribe", false, true),
        ("unsubscribe", false, false),
        ("psubscribe", true, true),
        ("punsubscribe", true, false),
    ] {
        let names = vec![b"a".to_vec(), b"b".to_vec()];
        let expected = Subscribe { by_pattern, wanted, names };
        // The reply repeats the name of the command.
        assert_eq!(expected.verb(), verb);
        assert_eq!(parse(&format!("{verb} a b")), Action::Local(Local::Subscribe(expected)));
    }
    let all = Subscribe { by_pattern: false, wanted: false, names: vec![] };
    assert_eq!(parse("UNSUBSCRIBE"), Action::Local(Local::Subscribe(all)));
}

#[test]
fn a_channel_or_a_pattern_has_up_to_65_kib() {
    let bytes_max = 65 * 1024;
    for (commands, what) in [
        (&["SUBSCRIBE a #", "UNSUBSCRIBE #", "PUBLISH # x"], "channel"),
        (&["PSUBSCRIBE #", "PUNSUBSCRIBE #", "PUBSUB CHANNELS #"], "pattern"),
    ] {
        for command in commands {
            let with = |bytes| command.replace('#', &"x".repeat(bytes));
            assert!(
                !matches!(parse(&with(bytes_max)), Action::Local(Local::Error(_))),
                "{command}"
            );
            let expected =
                format!("ERR {what} of {} bytes, the limit is {bytes_max}", bytes_max + 1);
            assert_eq!(error(&with(bytes_max + 1)), expected, "{command}");
        }
    }
}

/// Otherwise a client could send other clients to its own server.
#[test]
fn only_nodes_publish_who_leads() {
    let published =
        Action::Local(Local::Publish { channel: b"news"[..].into(), message: b"x"[..].into() });
    assert_eq!(parse("PUBLISH news x"), published);
    for channel in SENTINEL_CHANNELS {
        let error = error(&format!("PUBLISH {channel} x"));
        assert_eq!(error, "ERR only the nodes themselves publish on this channel");
    }
}

#[test]
fn a_node_is_asked_about_its_subscribers_and_its_leader() {
    use SentinelQuery::*;
    let name = || b"mymaster".to_vec();
    let pubsub = |query| Action::Local(Local::PubSub(query));
    for (line, expected) in [
        ("PUBSUB CHANNELS", pubsub(PubSubQuery::Channels(None))),
        ("PUBSUB channels a*", pubsub(PubSubQuery::Channels(Some(b"a*".to_vec())))),
        ("PUBSUB NUMSUB", pubsub(PubSubQuery::Counts(vec![]))),
        ("PUBSUB NUMSUB a b", pubsub(PubSubQuery::Counts(vec![b"a".to_vec(), b"b".to_vec()]))),
        ("PUBSUB NUMPAT", pubsub(PubSubQuery::Patterns)),
        ("PUBSUB HELP", pubsub(PubSubQuery::Help)),
        ("SENTINEL MASTERS", Action::Local(Local::Sentinel(Masters))),
        ("SENTINEL master mymaster", Action::Local(Local::Sentinel(Master(name())))),
        (
            "SENTINEL get-master-addr-by-name mymaster",
            Action::Local(Local::Sentinel(MasterAddress(name()))),
        ),
        ("SENTINEL REPLICAS mymaster", Action::Local(Local::Sentinel(Replicas(name())))),
        ("SENTINEL SLAVES mymaster", Action::Local(Local::Sentinel(Replicas(name())))),
        ("SENTINEL SENTINELS mymaster", Action::Local(Local::Sentinel(Sentinels(name())))),
        ("SENTINEL CKQUORUM mymaster", Action::Local(Local::Sentinel(CheckQuorum(name())))),
        ("SENTINEL MYID", Action::Local(Local::Sentinel(MyId))),
        ("ROLE", Action::Local(Local::Role)),
    ] {
        assert_eq!(parse(line), expected, "{line}");
    }
    let wrong_number = |name| format!("ERR wrong number of arguments for '{name}' command");
    for (line, name) in [
        ("PUBSUB CHANNELS a b", "pubsub|channels"),
        ("PUBSUB HELP a", "pubsub|help"),
        ("SENTINEL MASTERS mymaster", "sentinel|masters"),
        ("SENTINEL Master", "sentinel|master"),
        ("SENTINEL MYID mymaster", "sentinel|myid"),
    ] {
        assert_eq!(error(line), wrong_number(name), "{line}");
    }
    assert!(error("SENTINEL FAILOVER a").starts_with("ERR unknown subcommand 'FAILOVER'. "));
}
