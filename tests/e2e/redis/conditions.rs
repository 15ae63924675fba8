//! Writes that depend on a value, on a digest, or on consumer groups. The replies are those of Redis
//! 8.8.

use crate::support::processes::{Cluster, STEADY};
use crate::support::resp::Resp;

fn started() -> (Cluster, Resp) {
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    let client = Resp::connect(&cluster, 0);
    (cluster, client)
}

#[test]
fn strings_and_fields_change_only_if_the_condition_holds() {
    let (_cluster, mut client) = started();
    client.expect(&[
        ("SET s foobar IFNE foobar", "+OK"),
        ("SET s other IFNE foobar", "(nil2)"),
        ("DIGEST s", "d78fda63144c5c84"),
        ("EVAL return(redis.call('digest','s')) 0", "d78fda63144c5c84"),
        ("SET s other IFDNE d78fda63144c5c84", "(nil2)"),
        ("SET s other IFDEQ D78FDA63144C5C84 GET PXAT 9000000000000", "foobar"),
        ("MSETEX 2 s 1 t 2 NX", ":0"),
        ("MSETEX 2 s 1 t 2 KEEPTTL", ":1"),
        ("PEXPIRETIME s", ":9000000000000"),
        ("PEXPIRETIME t", ":-1"),
        ("DELEX s IFDEQ short", "-ERR must be exactly 16 hexadecimal characters"),
        ("DELEX s IFEQ 2", ":0"),
        ("DELEX s IFNE 2", ":1"),
        ("HSETEX h FXX FIELDS 1 a 1", ":0"),
        ("HSETEX h FNX PXAT 9000000000000 FIELDS 2 a 1 b 2", ":1"),
        ("HSETEX h FIELDS 1 a 3", ":1"),
        ("HPEXPIRETIME h FIELDS 2 a b", "[:-1 :9000000000000]"),
        ("HGETDEL h FIELDS 3 a a b", "[3 (nil2) 2]"),
        ("EXISTS h s", ":0"),
    ]);
    assert!(client.ask("EVAL return(redis.call('digest')) 0").contains("not allowed"));
}

#[test]
fn entries_stay_while_a_group_needs_them() {
    let (_cluster, mut client) = started();
    for id in 1..=5 {
        client.ask(&format!("XADD x {id} f v"));
    }
    client.expect(&[
        ("XGROUP CREATE x g 0", "+OK"),
        ("XREADGROUP GROUP g c COUNT 2 STREAMS x >", "[[x [[1-0 [f v]] [2-0 [f v]]]]]"),
        ("XREADGROUP GROUP g c COUNT 1 CLAIM 9000000 STREAMS x >", "[[x [[3-0 [f v] :0 :0]]]]"),
        ("XDELEX x ACKED IDS 2 1 4", "[:2 :2]"),
        ("XACKDEL x g ACKED IDS 3 3 3 4", "[:1 :-1 :-1]"),
        ("XACK x g 2", ":1"),
        ("XTRIM x MAXLEN 0 ACKED", ":1"),
        ("XRANGE x - 4", "[[1-0 [f v]] [4-0 [f v]]]"),
        ("XADD x DELREF MAXLEN 1 6 f v", "6-0"),
        ("XPENDING x g - + 9", "[]"),
    ]);
}

#[test]
fn a_waiting_consumer_claims_an_entry_once_it_is_idle() {
    let (_cluster, mut client) = started();
    client.expect(&[
        ("XADD x 1 f v", "1-0"),
        ("XGROUP CREATE x g 0", "+OK"),
        ("XREADGROUP GROUP g first STREAMS x >", "[[x [[1-0 [f v]]]]]"),
    ]);
    let reply = client.ask("XREADGROUP GROUP g second CLAIM 300 BLOCK 0 STREAMS x >");
    let idle = reply.strip_prefix("[[x [[1-0 [f v] :").and_then(|it| it.strip_suffix(" :1]]]]"));
    assert!(idle.and_then(|ms| ms.parse().ok()).is_some_and(|ms: u64| ms >= 300), "{reply}");
    client.expect(&[("XPENDING x g", "[:1 1-0 1-0 [[second 1]]]")]);
}

#[test]
fn a_counter_stays_within_its_bounds_and_gets_its_expiry_time_once() {
    let (_cluster, mut client) = started();
    client.expect(&[
        ("INCREX n UBOUND 0 EX 10", "[:0 :0]"),
        ("EXISTS n", ":0"),
        ("INCREX n PXAT 9000000000000 ENX", "[:1 :1]"),
        ("INCREX n BYINT 5 UBOUND 3", "[:1 :0]"),
        ("INCREX n BYINT 5 UBOUND 3 SATURATE PXAT 1 ENX", "[:3 :2]"),
        ("PEXPIRETIME n", ":9000000000000"),
        ("INCREX n BYFLOAT -0.1 PERSIST", "[2.9 -0.1]"),
        ("TTL n", ":-1"),
        ("INCREX n", "-ERR value is not an integer or out of range"),
        ("INCREX n BYFLOAT -9 LBOUND 0.5 SATURATE PXAT 1", "[0.5 -2.4]"),
        ("EXISTS n", ":0"),
        ("SET n 9223372036854775807", "+OK"),
        ("INCREX n", "[:9223372036854775807 :0]"),
        ("INCREX n UBOUND -5 SATURATE", "-ERR applied increment would overflow"),
        ("INCREX n ENX", "-ERR ENX flag requires an expiration"),
        ("INCREX n LBOUND 2 UBOUND 1", "-ERR LBOUND can't be greater than UBOUND"),
        ("COMMAND GETKEYSANDFLAGS INCREX n", "[[n [+RW +access +update]]]"),
        (
            "COMMAND GETKEYSANDFLAGS LMOVE a b LEFT LEFT",
            "[[a [+RW +access +delete]] [b [+RW +insert]]]",
        ),
    ]);
}

#[test]
fn an_entry_that_is_given_back_can_be_claimed_at_once() {
    let (_cluster, mut client) = started();
    for id in 1..=4 {
        client.expect(&[(&format!("XADD x {id} f v"), &format!("{id}-0"))]);
    }
    client.expect(&[("XGROUP CREATE x g 0", "+OK")]);
    assert!(client.ask("XREADGROUP GROUP g ann COUNT 3 STREAMS x >").contains("3-0"));
    client.expect(&[
        ("XNACK x g SILENT IDS 1 1", ":1"),
        ("XNACK x g FAIL IDS 2 2 4", ":1"),
        ("XNACK x g FATAL IDS 1 3", ":1"),
        ("XNACK x g FAIL IDS 2 4 5 FORCE RETRYCOUNT 7", ":1"),
        ("XNACK x g FAIL IDS 2 1 x", "-ERR Invalid stream ID specified as stream command argument"),
        (
            "XPENDING x g - + 9",
            "[[1-0  :-1 :0] [2-0  :-1 :1] [3-0  :-1 :9223372036854775807] [4-0  :-1 :7]]",
        ),
        ("XREADGROUP GROUP g ann STREAMS x 0", "[[x []]]"),
        ("XCLAIM x g bob 3600000 3", "[[3-0 [f v]]]"),
    ]);
    assert!(client.ask("XPENDING x g - + 9 bob").ends_with(" :9223372036854775807]]"));
    assert!(client.ask("XINFO STREAM x FULL").contains("pel-count :4 nacked-count :3 pending"));
    let replies = client.pipeline(&["MULTI", "INCR written", "XINFO STREAM x FULL", "EXEC"]);
    assert!(replies[3].contains("nacked-count :3"), "{replies:?}");
}
