//! `DUMP` and `RESTORE`.

use super::*;
use crate::redis::commands::{crc64, restored_bytes};
use crate::{EntryMoment, Store};

const LIST: &str = "a 12 -100 3000 -70000 5000000000 abababababababababababababababababababab";
const STREAM: &str = "1-1 a 1 9-0 b 3 c 4";

/// What Redis 6.2 and then 8.8 have dumped, a command that reads it, and the strings in its reply.
const PAYLOADS: [(&str, &str, &str); 12] = [
    (
        "0e01c3304050045000000025200319070000016103fd02fe9c03c0b80b04f090eefe05e000f2052a01201c030a28\
         6162e01c010162ff090088653e41473cd7d1",
        "lrange k 0 -1",
        LIST,
    ),
    (
        "0d161600000012000000040000016103f2020162030178ff09009c46b2a1a651af0b",
        "hgetall k",
        "a 1 b x",
    ),
    (
        "0c191900000013000000040000016203fefe0301610303312e35ff0900dd0c54b381b01cd7",
        "zrange k 0 -1 withscores",
        "b -2 a 1.5",
    ),
    (
        "0f0110000000000000000100000000000000013b3b0000001800020101010101816102000102010001000101010401\
         0301000101010201040100010801dfff020201816202030181630204010801ff020900010167010101000000000000\
         000100000000000000016689e5b2a2010000010103616e6e6689e5b2a2010000010000000000000001000000000000\
         00010900dc28d4bcf04867f1",
        "xrange k - +",
        STREAM,
    ),
    ("00c1d4fe0e00b49f5e5cad8dca5f", "mget k", "-300"),
    (
        "120102c32a404b1b4b00000007008161020c01df9c02cbb802f290eefe04f400f2052a01201a0309a86162e01d0101\
         29ff0e007c41a08e547d865d",
        "lrange k 0 -1",
        LIST,
    ),
    ("0b10040000000200000090eefeff070000000e00c8b7ab4d99f9046b", "smembers k", "-70000 7"),
    ("140c0c00000002008161020701ff0e00bf0a5366c0ea5f0e", "smembers k", "a 7"),
    ("10121200000004008161020101816202817802ff0e000a5c94148ae4116e", "hgetall k", "a 1 b x"),
    (
        "1900d8c32cbb0300001e1e0000000600816202817802f400d8c32cbb0300000981610201010001ff0e0079d432b329\
         10f64f",
        "hpexpiretime k fields 2 a b",
        ":-1 :4102444800000",
    ),
    (
        "1115150000000400816202dffe0281610283312e3504ff0e001e6e458960e39f2c",
        "zrange k 0 -1 withscores",
        "b -2 a 1.5",
    ),
    (
        "1b0110000000000000000100000000000000013b3b0000001800020101010101816102000102010001000101010401\
         0301000101010201040100010801dfff020201816202030181630204010801ff0209000101010203010167010181ff\
         ffffffffffffff01000000000000000100000000000000017189e5b2a2010000010103616e6e7189e5b2a201000071\
         89e5b2a2010000010000000000000001000000000000000100406440640000000e002b65aaa0d71fe0ae",
        "xpending k g",
        ":1 1-1 1-1 ann 1",
    ),
];

fn unhex(text: &str) -> Vec<u8> {
    let byte = |at| u8::from_str_radix(&text[at..at + 2], 16).expect("they are digits");
    (0..text.len()).step_by(2).map(byte).collect()
}

fn run(store: &mut Store, name: &str, args: &[&[u8]]) -> Vec<u8> {
    let words = &Invocation::encode_words(name, args);
    let outcome = with_words(name, |plain| {
        let (level, value_bytes_max) = (plain.row.level_with(args), 1 << 20);
        let command = Writing::Command(Invocation { words, level, value_bytes_max, ..plain });
        store.apply(RedisOp::to_write(0, command), EntryMoment { index: 1, now_ms: 1000 })
    });
    let Outcome::Etcd(Ok(reply)) = outcome else { unreachable!("a command has a reply") };
    reply
}

/// The lines of the reply, without the lengths.
pub(super) fn ask(store: &mut Store, line: &str) -> String {
    let words: Vec<&[u8]> = line.split(' ').skip(1).map(str::as_bytes).collect();
    let reply = run(store, line.split(' ').next().expect("it has a name"), &words);
    let reply = String::from_utf8_lossy(&reply);
    reply.lines().filter(|line| !line.starts_with(['*', '$'])).collect::<Vec<_>>().join(" ")
}

fn restore(store: &mut Store, payload: &[u8]) -> String {
    String::from_utf8_lossy(&run(store, "restore", &[b"k", b"0", payload, b"replace"])).into_owned()
}

fn dump(store: &mut Store, key: &[u8]) -> Vec<u8> {
    let reply = run(store, "dump", &[key]);
    reply[reply.iter().position(|byte| *byte == b'\n').expect("a line") + 1..reply.len() - 2]
        .to_vec()
}

fn sealed(value: &[u8]) -> Vec<u8> {
    let summed = [value, &[9, 0]].concat();
    [&summed[..], &crc64(0, &summed).to_le_bytes()].concat()
}

fn restore_cbor(store: &mut Store, cbor: &[u8]) -> String {
    let head = unhex("078145e25238df912c040580");
    restore(store, &sealed(&[&head, &(cbor.len() as u32).to_be_bytes()[..], cbor, &[0]].concat()))
}

#[test]
fn documents_of_redis_8_8_are_restored_from_level_13_on() {
    let store = &mut Store::default();
    store.set_agreed_level(crate::LEVEL_12);
    assert_eq!(restore_cbor(store, &[1]), "-ERR Bad data format\r\n");
    store.set_agreed_level(crate::LEVEL_13);
    for (cbor, text) in [
        // Redis 8.8.0 has written the first.
        (
            "a3647573657263616e6e65746f74616cf94a406573697a6573d848422628",
            r#"{"user":"ann","total":12.5,"sizes":[38,40]}"#,
        ),
        ("86f4f5f680a0818180", "[false,true,null,[],{},[[[]]]]"),
        ("83201bffffffffffffffff3903e7", "[-1,18446744073709551615,-1000]"),
        ("83f94000fa47c35000fb3ff199999999999a", "[2.0,100000.0,1.1]"),
        ("65225c0ac3a9", r#""\"\\\né""#),
        ("84d84041ffd84841ffd845420080d84d420080", "[[255],[-1],[32768],[-32768]]"),
        ("82d84644feffffffd84f48feffffffffffffff", "[[4294967294],[-2]]"),
        ("83d85442b15cd855440000c0bfda0001000042c03f", "[[300.25],[-1.5],[1.5]]"),
        ("82d856489a9999999999b93fd84840", "[[0.1],[]]"),
    ] {
        let cbor = unhex(cbor);
        assert_eq!(restore_cbor(store, &cbor), "+OK\r\n", "{text}");
        for length in 0..cbor.len() {
            assert!(restore_cbor(store, &cbor[..length]).starts_with('-'), "{text}");
        }
        assert_eq!(ask(store, "json.get k"), text);
    }
    let deep = "81".repeat(1000) + "01";
    for cbor in
        ["0101", "a10101", "61ff", "f97c00", "9fff", "d8454100", "bbffffffffffffffff", &deep]
    {
        assert_eq!(restore_cbor(store, &unhex(cbor)), "-ERR Bad data format\r\n", "{cbor}");
    }
}

#[test]
fn an_empty_collection_is_skipped_in_a_file_and_refused_as_a_payload() {
    let rewritten = |keys: &[u8]| {
        let file = [b"REDIS0009", keys, b"\0\x01a\x01b\xff", &[0; 8]].concat();
        crate::rewrite_rdb(&file, 1).expect("it is sound")
    };
    for kind in [1, 2, 3, 4, 5, 14, 18] {
        // The expiry time must not pass to the next key.
        let key = [&b"\xfc\0\0\0\0\0\x02\0\0"[..], &[kind, 1, b'k', 0]].concat();
        assert_eq!(rewritten(&key), rewritten(b""), "{kind}");
        assert_eq!(restore(&mut Store::default(), &sealed(&[kind, 0])), "-ERR Bad data format\r\n");
    }
}

#[test]
fn payloads_of_redis_are_restored() {
    for (payload, line, expected) in PAYLOADS {
        let store = &mut Store::default();
        assert_eq!(restore(store, &unhex(payload)), "+OK\r\n", "{payload}");
        assert_eq!(ask(store, line), expected);
    }
}

#[test]
fn every_value_comes_back_as_it_was_dumped() {
    for seed in 0..30 {
        let machine = filled(seed, 200);
        for (key, _) in machine.store().keys_of_all_types(b"", None) {
            let (store, stored) = (&mut Store::default(), machine.store().stored(key));
            store.set_stored(b"old", stored.expect("it was listed"), 1);
            let payload = dump(store, b"old");
            assert_eq!(restore(store, &payload), "+OK\r\n", "seed {seed}");
            let sorted = |mut bytes: Vec<u8>| {
                bytes.truncate(bytes.len() - 8);
                bytes.sort_unstable();
                bytes
            };
            // A hash or a set that has shrunk comes back small, in another order.
            assert_eq!(sorted(dump(store, b"k")), sorted(payload), "seed {seed}");
            if ask(store, "type k") == "+stream" {
                let digest = |key| store.collection(key).map(|it| it.collection.digest());
                assert_eq!(digest(b"k"), digest(b"old"), "seed {seed}");
            }
        }
    }
}

#[test]
fn a_damaged_payload_never_panics_and_a_refused_one_changes_nothing() {
    let (mut rng, store, mut accepted) = (fastrand::Rng::with_seed(1), &mut Store::default(), 0);
    for (payload, line, _) in PAYLOADS.iter().cycle().take(30_000) {
        let mut bytes = unhex(payload);
        if rng.bool() {
            restore(store, &bytes);
            bytes = dump(store, b"k");
        }
        bytes.truncate(bytes.len() - 10);
        for _ in 0..rng.u32(1..4) {
            let at = rng.usize(..bytes.len());
            match rng.u32(0..12) {
                0 => bytes.truncate(at + 1),
                1 => drop(bytes.splice(at..at, [0x81].into_iter().chain([0xFF; 8]))),
                _ => bytes[at] = [rng.u8(..), rng.u8(..28), 0xFF][rng.usize(..3)],
            }
        }
        let before = store.digest();
        match restore(store, &sealed(&bytes)).starts_with('+') {
            true => accepted += 1,
            false => assert_eq!(store.digest(), before),
        }
        ask(store, line);
    }
    assert!((1000..25_000).contains(&accepted), "{accepted}");
}

#[test]
fn a_short_payload_cannot_build_a_huge_value() {
    // One literal byte, and 3000 copies of 264 bytes.
    let compressed = [&[0, b'x'][..], &[0xE0, 0xFF, 0].repeat(3000)].concat();
    let length = |bytes: usize| [&[0x80][..], &(bytes as u32).to_be_bytes()].concat();
    let string = [&[0xC3][..], &length(compressed.len()), &length(792_001), &compressed].concat();
    let list = |count: usize| sealed(&[&[1][..], &length(count), &string.repeat(count)].concat());
    let store = &mut Store::default();
    assert_eq!(restore(store, &list(2)), "+OK\r\n");
    assert!(restore(store, &list(90)).contains("expands to more than 64 MiB"));
    assert_eq!(ask(store, "llen k"), ":2");
    assert!(
        restored_bytes(&list(2))
            >= store.stored(b"k").expect("it is there").data.bytes(crate::LEVEL_9)
    );
    assert!((792_001..810_000).contains(&restored_bytes(&sealed(&[&[0], &string[..]].concat()))));
}

#[test]
fn fields_keep_their_times_and_expired_ones_are_left_out() {
    let store = &mut Store::default();
    let of_valkey = "16020161c00100d8c32cbb0300000162c002ffffffffffffffff50005f5f2bc0a7e3b8d3";
    assert_eq!(restore(store, &unhex(of_valkey)), "+OK\r\n");
    assert_eq!(ask(store, "hpexpiretime k fields 2 a b"), ":4102444800000 :-1");
    // The first field expires at 1000, which is now, and the second one never.
    let hash = |count: u8, fields: &[u8]| {
        sealed(&[&[24][..], &1000_u64.to_le_bytes(), &[count], fields].concat())
    };
    assert_eq!(restore(store, &hash(2, b"\x01\x01a\x01v\x00\x01b\x01w")), "+OK\r\n");
    assert_eq!(ask(store, "hgetall k"), "b w");
    assert_eq!(restore(store, &hash(1, b"\x01\x01a\x01v")), "+OK\r\n");
    assert_eq!(ask(store, "exists k"), ":0");
}

#[test]
fn the_name_of_a_restored_group_has_the_usual_limit() {
    // An empty stream with one group, which has no consumers.
    let stream = |bytes: u16| {
        let name = [&(0x4000 | bytes).to_be_bytes()[..], &vec![b'g'; bytes.into()]].concat();
        sealed(&[&[15, 0, 0, 0, 0, 1][..], &name, &[0, 0, 0, 0]].concat())
    };
    let store = &mut Store::default();
    assert_eq!(restore(store, &stream(4096)), "+OK\r\n");
    assert_eq!(restore(store, &stream(4097)), "-ERR Bad data format\r\n");
}

/// Redis 8.8 has dumped it after `XNACK` of the first of two pending entries.
#[test]
fn entries_that_were_given_back_are_restored_from_level_8_on() {
    let payload = unhex(
        "1b01100000000000000001000000000000000028280000000f000201000101018161020001020100010001816202\
         04010201010100018162020401ff0202000100000002010167020002020000000000000001000000000000000000\
         000000000000000100000000000000020000000000000000ea5fc8b3a201000001010163ea5fc8b3a2010000ea5f\
         c8b3a201000001000000000000000200000000000000000100000000000000010000000000000000406440640000\
         000e00f914e6468bee49e1",
    );
    let store = &mut Store::default();
    assert_eq!(restore(store, &payload), "-ERR Bad data format\r\n");
    store.set_agreed_level(crate::LEVEL_8);
    assert_eq!(restore(store, &payload), "+OK\r\n");
    let dumped = dump(store, b"k");
    assert_eq!(restore(store, &dumped), "+OK\r\n");
    assert_eq!(ask(store, "xpending k g"), ":2 1-0 2-0 c 1");
    assert_eq!(ask(store, "xpending k g - + 1"), "1-0  :-1 :1");
    assert_eq!(ask(store, "xautoclaim k g d 500 0 justid"), "0-0 1-0");
    assert_eq!(ask(store, "xpending k g"), ":2 1-0 2-0 c 1 d 1");
}
