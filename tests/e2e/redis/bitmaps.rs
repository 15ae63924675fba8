//! Strings as bitmaps and as HyperLogLogs. The replies are those of Redis 8.8.

use crate::support::processes::{Cluster, STEADY};
use crate::support::resp::Resp;

#[test]
fn fields_of_bits_wrap_saturate_or_fail_and_bitmaps_combine() {
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    Resp::connect(&cluster, 0).expect(&[
        ("BITFIELD n GET u8 0", "[:0]"),
        ("EXISTS n", ":0"),
        ("BITFIELD n SET i8 #1 -100 INCRBY i8 8 -100 GET u4 10", "[:0 :56 :14]"),
        ("BITFIELD n OVERFLOW SAT INCRBY i8 8 100 OVERFLOW FAIL INCRBY i8 8 1", "[:127 (nil2)]"),
        ("BITFIELD n SET i64 3 -1 GET u63 4", "[:285978576338026496 :9223372036854775807]"),
        ("BITFIELD n SET u8 0 0 GET u8 -1", "-ERR bit offset is not an integer or out of range"),
        (
            "BITFIELD n SET u8 0 0 SET u8 4000000000 1",
            "-ERR string exceeds maximum allowed size (proto-max-bulk-len)",
        ),
        ("BITFIELD_RO n SET u8 0 0", "-ERR BITFIELD_RO only supports the GET subcommand"),
        ("BITPOS n 1", ":3"),
        ("BITPOS n 0 3 -1 BIT", ":67"),
        ("BITPOS n 0 1 2", ":-1"),
        ("MSET a foobar b abcdef", "+OK"),
        ("BITOP AND c a b", ":6"),
        ("GET c", "`bc`ab"),
        ("BITOP ONE c a b b", ":6"),
        ("BITCOUNT c", ":9"),
        ("BITOP NOT c none", ":0"),
        ("EXISTS c", ":0"),
    ]);
}

/// The lengths end inside words, and before, at and after the ends of pieces.
#[test]
fn bitmaps_of_any_lengths_combine_as_their_single_bits_do() {
    type Rule = fn(bool, usize) -> bool;
    let rules: [(&str, Rule); 7] = [
        ("AND", |first, others| first && others == 2),
        ("OR", |first, others| first || others > 0),
        ("XOR", |first, others| first != (others == 1)),
        ("ONE", |first, others| usize::from(first) + others == 1),
        ("DIFF", |first, others| first && others == 0),
        ("DIFF1", |first, others| !first && others > 0),
        ("ANDOR", |first, others| first && others > 0),
    ];
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    let (mut client, mut rng) = (Resp::connect(&cluster, 0), fastrand::Rng::with_seed(1));
    let mut store = cluster.client();
    for lengths in [[7, 8, 9], [0, 17, 3], [16_384, 33_003, 16_389], [40_001, 16_383, 32_768]] {
        let values = lengths.map(|length| Vec::from_iter((0..length).map(|_| rng.u8(..))));
        for (key, value) in [b"a", b"b", b"c"].iter().zip(&values) {
            store.put(*key, value).expect("a write");
        }
        let has = |source: usize, at: usize, bit: u8| {
            values[source].get(at).is_some_and(|byte| byte & (1 << bit) != 0)
        };
        let longest = lengths.into_iter().max().expect("there are three");
        let mut check = |line: &str, rule: Rule, length: usize| {
            let is_set = |at, bit| {
                rule(has(0, at, bit), (1..3).filter(|source| has(*source, at, bit)).count())
            };
            let byte = |at| (0..8).filter(|bit| is_set(at, *bit)).map(|bit| 1 << bit).sum();
            let expected: Vec<u8> = (0..length).map(byte).collect();
            let ones: u32 = expected.iter().map(|byte| byte.count_ones()).sum();
            client.expect(&[(line, &format!(":{length}")), ("BITCOUNT to", &format!(":{ones}"))]);
            let found = store.get(b"to").expect("a read").value.unwrap_or_default();
            assert!(found == expected, "{line} of {lengths:?}");
        };
        for (name, rule) in rules {
            check(&format!("BITOP {name} to a b c"), rule, longest);
        }
        check("BITOP NOT to a", |first, _| !first, lengths[0]);
    }
}

#[test]
fn hyperloglogs_count_and_merge() {
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    Resp::connect(&cluster, 0).expect(&[
        ("PFADD p a b c", ":1"),
        ("PFADD p a", ":0"),
        ("PFADD q c d", ":1"),
        ("PFCOUNT p q none", ":4"),
        ("PEXPIREAT p 9000000000000", ":1"),
        ("PFMERGE p q", "+OK"),
        ("PFCOUNT p", ":4"),
        ("PEXPIRETIME p", ":9000000000000"),
        ("SET s word", "+OK"),
        ("PFADD s a", "-WRONGTYPE Key is not a valid HyperLogLog string value."),
        ("APPEND q x", ":25"),
        ("PFMERGE p q", "-INVALIDOBJ Corrupted HLL object detected"),
    ]);
}

#[test]
fn a_transaction_reads_many_parts_of_a_large_bitmap() {
    let cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_leader();
    let reads = ["GETBIT b 8000000", "BITCOUNT b -9 -1 BIT", "GETRANGE b 0 1", "SUBSTR b 1 1"];
    let transaction = [&["MULTI"], &reads.repeat(200)[..], &["EXEC"]].concat();
    for node in [leader, (leader + 1) % 3] {
        let mut client = Resp::connect(&cluster, node);
        client.expect(&[("SET b ab", "+OK"), ("SETBIT b 8000000 1", ":0"), ("BITCOUNT b", ":7")]);
        let expected = format!("[{}]", vec![":1 :1 ab b"; 200].join(" "));
        assert_eq!(client.pipeline(&transaction).last(), Some(&expected));
    }
}
