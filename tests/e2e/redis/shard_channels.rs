//! `SSUBSCRIBE` and `SPUBLISH`.

use crate::support::processes::{Cluster, STEADY};
use crate::support::resp::Resp;

#[test]
fn shard_channels_reach_all_nodes_and_have_names_of_their_own() {
    let cluster = Cluster::start(2, &STEADY);
    let leader = cluster.await_voters(&[0, 1]);
    let mut subscriber = Resp::connect(&cluster, 1 - leader);
    let (mut near, mut far) =
        (Resp::connect(&cluster, 1 - leader), Resp::connect(&cluster, leader));
    let long = "c".repeat(65 * 1024);
    subscriber.expect(&[
        ("PSUBSCRIBE *", "[psubscribe * :1]"),
        ("SSUBSCRIBE a", "[ssubscribe a :1]"),
        (&format!("SSUBSCRIBE {long}"), &format!("[ssubscribe {long} :2]")),
        ("UNSUBSCRIBE", "[unsubscribe (nil2) :1]"),
    ]);
    near.expect(&[
        ("PUBSUB CHANNELS", "[]"),
        ("PUBSUB SHARDCHANNELS a*", "[a]"),
        ("PUBSUB NUMSUB a", "[a :0]"),
        ("PUBSUB SHARDNUMSUB a b", "[a :1 b :0]"),
        ("SPUBLISH a 1", ":1"),
    ]);
    assert!(near.ask("CLIENT LIST").contains(" sub=0 psub=1 ssub=2 "));
    assert_eq!(subscriber.hear(), "[smessage a 1]");
    far.pipeline(&["PUBLISH a 2", "MULTI", &format!("SPUBLISH {long} 3"), "EXEC"]);
    far.expect(&[("EVAL redis.call('spublish','a',4) 0", "(nil2)")]);
    for expected in ["[pmessage * a 2]", &format!("[smessage {long} 3]"), "[smessage a 4]"] {
        assert_eq!(subscriber.hear(), expected);
    }
    subscriber.expect(&[("SUNSUBSCRIBE", "[sunsubscribe a :1]")]);
    assert_eq!(subscriber.hear(), format!("[sunsubscribe {long} :0]"));
    near.expect(&[("SPUBLISH a 5", ":0")]);
    near.send_line(r#"PUBLISH "\xffshard\xffa" 6"#);
    assert!(near.hear().starts_with("-ERR no channel may begin"));
}
