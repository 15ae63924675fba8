//! `LEASE`, and keys that stay as long as a lease.

use super::*;
use raftkv_kv::{EndedLeases, FoundLease, LEASE_TTL_MS_MAX, LeaseChange, LeaseRequest};
use raftkv_protocol::redis::LeaseReply;

const NOT_POSITIVE: &str = "ERR a lease has a positive number, and a time of 1 second or more";
const NOT_AN_INTEGER: &str = "ERR value is not an integer or out of range";

#[test]
fn each_subcommand_asks_for_one_thing() {
    let grant = |id, ttl_ms| {
        let change = Command::Lease(LeaseChange::Grant { id, ttl_ms });
        ask(command_request(&change), Shape::Plain)
    };
    let ended = EndedLeases::to_bytes([(7, 0)]);
    let revoke = Command::Lease(LeaseChange::End(EndedLeases::new(&ended)));
    let about = |request, shape| ask(Request::Lease(request), shape);
    let renew = |ids| about(LeaseRequest::KeepAlive { ids }, Shape::Plain);
    let find =
        |with_keys, reply| about(LeaseRequest::Find { id: 7, with_keys }, Shape::Lease(reply));
    let longest = LEASE_TTL_MS_MAX / 1000;
    for (line, expected) in [
        ("LEASE GRANT 30", grant(0, 30_000)),
        ("lease grant 1 7", grant(7, 1000)),
        (&format!("LEASE GRANT {longest}"), grant(0, longest * 1000)),
        ("LEASE KEEPALIVE 7", renew(vec![7])),
        ("LEASE KEEPALIVE 7 8", renew(vec![7, 8])),
        ("LEASE REVOKE 7", ask(command_request(&revoke), Shape::Plain)),
        ("LEASE TTL 7", find(false, LeaseReply::Left)),
        ("LEASE TTL 7 KEYS", find(true, LeaseReply::WithKeys)),
        ("LEASE LIST", about(LeaseRequest::List, Shape::Plain)),
    ] {
        assert_eq!(parse(line), expected, "{line}");
    }
    let too_long = format!("LEASE GRANT {}", longest + 1);
    let wrong_number = |name| format!("ERR wrong number of arguments for 'lease|{name}' command");
    for (line, expected) in [
        ("LEASE GRANT 0", NOT_POSITIVE),
        ("LEASE GRANT -1", NOT_POSITIVE),
        ("LEASE GRANT 1 0", NOT_POSITIVE),
        ("LEASE GRANT 1 -7", NOT_POSITIVE),
        ("LEASE REVOKE 0", NOT_POSITIVE),
        ("LEASE GRANT x", NOT_AN_INTEGER),
        ("LEASE GRANT 9223372036854775807", NOT_AN_INTEGER),
        (&too_long, NOT_AN_INTEGER),
        ("LEASE KEEPALIVE 7 x", NOT_AN_INTEGER),
        ("LEASE KEEPALIVE", &wrong_number("keepalive")),
        ("LEASE TTL 7 VALUES", &wrong_number("ttl")),
        ("LEASE List 7", &wrong_number("list")),
    ] {
        assert_eq!(error(line), expected, "{line}");
    }
    assert!(
        error("LEASE EXTEND 7").starts_with("ERR unknown subcommand 'EXTEND'. There is only: ")
    );
}

/// What only a leader knows.
#[test]
fn what_a_leader_says_of_leases_becomes_a_reply() {
    let lease = |with_keys| {
        let keys = if with_keys { vec![b"a"[..].into(), b"b"[..].into()] } else { vec![] };
        Found::Lease(Some(FoundLease { ttl_ms: 30_000, left_ms: 2500, keys }))
    };
    let left = Shape::Lease(LeaseReply::Left);
    let with_keys = Shape::Lease(LeaseReply::WithKeys);
    for (answer, shape, expected) in [
        (lease(false), left, ":3"),
        (lease(false), Shape::Plain, ":3"),
        (lease(true), with_keys, "*3 :3 :30 *2 $1 a $1 b"),
        (Found::Lease(None), left, ":-2"),
        (Found::Lease(None), with_keys, "$-1"),
        (Found::Leases(vec![7, 9]), Shape::Plain, "*2 :7 :9"),
        (Found::Renewed(vec![30_000]), Shape::Plain, ":30"),
        (Found::Renewed(vec![0]), Shape::Plain, "-ERR there is no such lease, or it has ended"),
        (Found::Renewed(vec![30_000, 0]), Shape::Plain, "*2 :30 :-2"),
    ] {
        let answer = found(answer);
        let reply = reply_to(&answer, Reply { shape, ..Reply::default() });
        assert_eq!(said(&reply), expected, "{answer:?}");
    }
}

#[test]
fn a_key_goes_with_its_lease() {
    let mut client = Client::default();
    client.expect(&[
        ("LEASE GRANT 30 7", ":7"),
        ("LEASE GRANT 30 7", "-ERR there is a lease with this id already"),
        ("SET a 1 LEASE 7", "+OK"),
        ("TTL a", ":-1"),
        ("SET b 1 LEASE 8", "-ERR there is no such lease, or it has ended"),
        ("SET b 1 EX 10", "+OK"),
        ("SET b 1 LEASE 0", &format!("-{NOT_POSITIVE}")),
        ("LEASE REVOKE 7", ":1"),
        ("EXISTS a b", ":1"),
    ]);
    // A key has either a lease or a time.
    for options in ["LEASE 7 LEASE 7", "LEASE 7 EX 1", "EX 1 LEASE 7", "KEEPTTL LEASE 7", "LEASE"] {
        assert_eq!(error(&format!("SET a 1 {options}")), "ERR syntax error", "{options}");
    }
    assert_eq!(error("SET a 1 LEASE 7 KEEPTTL"), "ERR syntax error");
}
