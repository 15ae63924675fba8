//! Requests whose work or answer is too large for one turn.

use super::*;

const KV: &str = "/etcdserverpb.KV/";
const KEYS: usize = 12_000;
const VALUE: [u8; 120] = [b'v'; 120];

fn key(number: usize) -> Vec<u8> {
    format!("k/{number:06}").into()
}

fn nested(field: u64, inner: &[u8]) -> Vec<u8> {
    let mut message = Vec::new();
    put_message(&mut message, field, inner);
    message
}

/// A request for the prefix of all these keys, with some numbers by their fields.
fn prefix(numbers: &[(u64, u64)]) -> Vec<u8> {
    let mut request = [nested(1, b"k/"), nested(2, b"k0")].concat();
    numbers.iter().for_each(|(field, number)| put_number(&mut request, *field, *number));
    request
}

fn put(key: &[u8], value: &[u8], lease: u64) -> Vec<u8> {
    let mut request = [nested(1, key), nested(2, value)].concat();
    put_number(&mut request, 3, lease);
    request
}

/// An operation of this kind in the branch for success.
fn then(kind: u64, request: &[u8]) -> Vec<u8> {
    nested(2, &nested(kind, request))
}

fn all(message: &[u8], wanted: u64) -> Vec<&[u8]> {
    let fields = Fields::new(message).map(|field| field.expect("a message"));
    let found = fields.filter(|(number, _)| *number == wanted);
    found.map(|(_, value)| value.bytes().expect("bytes")).collect()
}

impl Grpc {
    fn kv(&mut self, method: &str, request: &[u8]) -> Vec<u8> {
        let (answer, trailers) = self.call(&format!("{KV}{method}"), request);
        assert!(!answer.is_empty(), "{method}: {}", String::from_utf8_lossy(&trailers));
        answer
    }

    fn fill(&mut self, keys: impl Iterator<Item = Vec<u8>>, value: &[u8], lease: u64) {
        let puts: Vec<Vec<u8>> = keys.map(|key| then(2, &put(&key, value, lease))).collect();
        puts.chunks(128).for_each(|puts| drop(self.kv("Txn", &puts.concat())));
    }
}

/// Three nodes with the keys, and a follower.
fn filled(flags: &[&str]) -> (Cluster, usize) {
    let cluster = Cluster::start(3, flags);
    let leader = cluster.await_leader();
    let mut redis = Resp::connect(&cluster, leader);
    let value = String::from_utf8_lossy(&VALUE);
    for first in (0..KEYS).step_by(400) {
        let pairs = (first..first + 400).map(|number| format!(" k/{number:06} {value}"));
        assert_eq!(redis.ask(&format!("MSET{}", pairs.collect::<String>())), "+OK");
    }
    (cluster, (leader + 1) % 3)
}

fn assert_are_all_keys(pairs: &[&[u8]]) {
    assert_eq!(pairs.len(), KEYS);
    for (number, pair) in pairs.iter().enumerate() {
        assert_eq!((field(pair, 1), field(pair, 5)), (key(number), VALUE.to_vec()));
    }
}

#[test]
fn a_list_that_is_read_slowly_shows_one_revision_without_any_history() {
    let (cluster, follower) = filled(&["--history-bytes", "64KiB"]);
    let mut reader = Grpc::connect(&cluster, follower);
    let stream = reader.begin(&format!("{KV}Range"), None, &prefix(&[]));
    while reader.next().0 != HEADERS {}
    let mut writer = Grpc::connect(&cluster, follower);
    writer.kv("Put", &put(&key(KEYS - 1), b"new", 0));
    assert_eq!(number_in(&writer.kv("DeleteRange", &prefix(&[])), 2), KEYS as u64);
    writer.kv("Put", &put(&key(KEYS), b"new", 0));
    assert_eq!(number_in(&writer.kv("Range", &prefix(&[(9, 1)])), 4), 1);
    let (body, _) = reader.answer(stream);
    assert_are_all_keys(&all(&body[5..], 2));
}

/// The `RangeResponse` in each message of a `RangeStream`.
fn chunks(mut body: &[u8]) -> Vec<Vec<u8>> {
    let next = || {
        let (message, consumed) =
            next_message(body, 4 << 20).expect("a message within gRPC's limit")?;
        body = &body[consumed..];
        Some(field(message, 1))
    };
    let chunks = std::iter::from_fn(next).collect();
    assert!(body.is_empty(), "the stream ends within a message");
    chunks
}

#[test]
fn the_chunks_of_a_stream_add_up_to_the_answer_of_range() {
    let (cluster, follower) = filled(&[]);
    let mut grpc = Grpc::connect(&cluster, follower);
    let old = number_in(&field(&grpc.kv("Put", &put(&key(7), &vec![7; 1_500_000], 0)), 1), 3);
    grpc.kv("DeleteRange", &[nested(1, &key(100)), nested(2, &key(6000))].concat());
    let numbers = |answer: &[u8]| (field(answer, 1), number_in(answer, 3), number_in(answer, 4));
    let options: [&[_]; 8] = [
        &[],
        &[(3, 8)],
        &[(3, 9)],
        &[(3, 5000), (4, old)],
        &[(4, old), (7, 1)],
        &[(5, 1), (8, 1)],
        &[(9, 1)],
        &[(3, 1 << 40)],
    ];
    for request in options.map(prefix).into_iter().chain([nested(1, &key(7)), nested(1, b"none")]) {
        let whole = grpc.kv("Range", &request);
        let (body, trailers) = grpc.call_for_many(&format!("{KV}RangeStream"), &request);
        assert_eq!(trailers, grpc.call(&format!("{KV}Range"), &nested(1, b"none")).1);
        let chunks = chunks(&body);
        assert!(chunks.iter().flat_map(|chunk| all(chunk, 2)).eq(all(&whole, 2)), "{request:?}");
        let (last, earlier) = chunks.split_last().expect("a message");
        assert_eq!(numbers(last), numbers(&whole));
        assert!(earlier.iter().all(|chunk| numbers(chunk) == (Vec::new(), 0, 0)));
        assert!(earlier.is_empty() || chunks.iter().all(|chunk| !all(chunk, 2).is_empty()));
        assert!(whole.len() < 2_000_000 || !earlier.is_empty());
    }
}

#[test]
fn a_stream_is_refused_as_by_etcd() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let mut grpc = Grpc::connect(&cluster, 0);
    let [old, new] = [b"old", b"new"]
        .map(|value| number_in(&field(&grpc.kv("Put", &put(&key(0), value, 0)), 1), 3));
    let mut compact = Vec::new();
    put_number(&mut compact, 1, new);
    grpc.kv("Compact", &compact);
    let mut refuses = |request: Vec<u8>, why: &str| {
        let (body, trailers) = grpc.call_for_many(&format!("{KV}RangeStream"), &request);
        let trailers = String::from_utf8_lossy(&trailers);
        assert!(body.is_empty() && trailers.contains(why), "{why}: {trailers}");
    };
    refuses(Vec::new(), "key is not provided");
    refuses(prefix(&[(5, 3)]), "invalid sort option");
    refuses(prefix(&[(5, 2)]), "RangeStream does not support custom sort orders");
    refuses(prefix(&[(5, 1), (6, 3)]), "RangeStream does not support custom sort orders");
    refuses(prefix(&[(12, 1)]), "RangeStream does not support revision filters");
    refuses(prefix(&[(4, old)]), "has been compacted");
    refuses(prefix(&[(4, 1 << 40)]), "is a future revision");
    assert_eq!(post(&cluster, 0, "/v3/", JSON, "{}").0, 404);
    Resp::connect(&cluster, 0).expect(&[("ACL SETUSER default resetkeys ~k/0*", "+OK")]);
    refuses(prefix(&[]), "permission denied");
}

#[test]
fn streams_that_are_read_slowly_take_no_memory_and_show_one_revision() {
    let (cluster, follower) = filled(&["--history-bytes", "64KiB"]);
    cluster.await_same_applied();
    let (before, mut readers) = (cluster.peak_mib(follower), Vec::new());
    for _ in 0..60 {
        let mut grpc = Grpc::connect(&cluster, follower);
        let stream = grpc.begin(&format!("{KV}RangeStream"), None, &prefix(&[]));
        while grpc.next().0 != HEADERS {}
        readers.push((grpc, stream));
    }
    let after = cluster.peak_mib(follower);
    assert!(after < before + 20, "{before} MiB, then {after}");
    let (mut first, stream) = readers.swap_remove(0);
    drop(readers);
    let deleted = Grpc::connect(&cluster, follower).kv("DeleteRange", &prefix(&[]));
    let chunks = chunks(&first.answer(stream).0);
    assert_are_all_keys(&chunks.iter().flat_map(|chunk| all(chunk, 2)).collect::<Vec<_>>());
    let revision = |answer: &[u8]| number_in(&field(answer, 1), 3);
    assert!(
        chunks.len() > 2 && (1..revision(&deleted)).contains(&revision(&chunks[chunks.len() - 1]))
    );
}

#[test]
fn a_client_of_a_follower_gets_the_long_answer_to_its_write() {
    let (cluster, follower) = filled(&[]);
    let mut grpc = Grpc::connect(&cluster, follower);
    let last = grpc.kv("Range", &prefix(&[(3, 1), (5, 2)]));
    assert_eq!((field(&field(&last, 2), 1), number_in(&last, 4)), (key(KEYS - 1), KEYS as u64));
    // The version of each key is above 0.
    let mut exists = [nested(3, b"k/"), nested(64, b"k0")].concat();
    put_number(&mut exists, 1, 1);
    let (list, delete) = (then(1, &prefix(&[])), then(3, &prefix(&[(3, 1)])));
    let txn = [nested(1, &exists), list.clone(), then(4, &delete), list].concat();
    let answer = grpc.kv("Txn", &txn);
    let [before, inner, after] = all(&answer, 3)[..] else { panic!("three responses") };
    assert_are_all_keys(&all(&field(before, 1), 2));
    let deleted = field(&field(&field(inner, 4), 3), 3);
    assert_eq!(number_in(&deleted, 2), KEYS as u64);
    assert_are_all_keys(&all(&deleted, 3));
    assert_eq!(number_in(&field(after, 1), 4), 0);
}

#[test]
fn no_reader_sees_a_part_of_a_deletion_and_a_restart_repeats_it() {
    let (mut cluster, follower) = filled(&[]);
    cluster.await_same_applied();
    let (mut grpc, mut redis) =
        (Grpc::connect(&cluster, follower), Resp::connect(&cluster, follower));
    redis.expect(&[("READONLY", "+OK")]);
    let digest = |cluster: &Cluster| cluster.info(follower).expect("it answers")["digest"].clone();
    let digests = [digest(&cluster), format!("{:016x}", 0)];
    let mut deleter = Grpc::connect(&cluster, follower);
    let stream = deleter.begin(&format!("{KV}DeleteRange"), None, &prefix(&[(3, 1)]));
    let mut left = KEYS as u64;
    while left > 0 {
        assert!(digests.contains(&digest(&cluster)));
        let size = redis.ask("DBSIZE");
        assert!([":0".to_owned(), format!(":{KEYS}")].contains(&size), "{size}");
        left = number_in(&grpc.kv("Range", &prefix(&[(7, 1), (9, 1)])), 4);
        assert!([0, KEYS as u64].contains(&left), "{left}");
    }
    assert_are_all_keys(&all(&deleter.answer(stream).0[5..], 3));
    cluster.kill(follower);
    cluster.start_node(follower);
    cluster.await_same_applied();
    Resp::connect(&cluster, follower).expect(&[("READONLY", "+OK"), ("DBSIZE", ":0")]);
}

#[test]
fn a_transaction_that_writes_reads_old_revisions_until_they_are_compacted() {
    let cluster = Cluster::start(3, &[]);
    cluster.await_leader();
    for node in 0..3 {
        let mut grpc = Grpc::connect(&cluster, node);
        let [old, new] = [b"old", b"new"]
            .map(|value| number_in(&field(&grpc.kv("Put", &put(&key(0), value, 0)), 1), 3));
        let ranges = [old, new, 0].map(|revision| then(1, &prefix(&[(4, revision)])));
        let txn = |value: &[u8]| [then(2, &put(&key(0), value, 0)), ranges.concat()].concat();
        let answer = grpc.kv("Txn", &txn(b"now"));
        let values =
            all(&answer, 3).into_iter().skip(1).map(|it| field(&field(&field(it, 1), 2), 5));
        assert_eq!(values.collect::<Vec<_>>(), [b"old", b"new", b"now"]);
        let mut compact = Vec::new();
        put_number(&mut compact, 1, new);
        grpc.kv("Compact", &compact);
        let (_, trailers) = grpc.call(&format!("{KV}Txn"), &txn(b"never"));
        assert!(String::from_utf8_lossy(&trailers).contains("has been compacted"));
        assert_eq!(field(&field(&grpc.kv("Range", &prefix(&[])), 2), 5), b"now");
    }
}

#[test]
fn a_long_list_is_the_same_as_json() {
    let (cluster, follower) = filled(&[]);
    let answer = call(&cluster, follower, "/v3/kv/range", r#"{"key":"ay8=","range_end":"azA="}"#);
    assert_eq!(answer.matches(r#"{"key":"ay8"#).count(), KEYS);
    assert!(answer.ends_with(&format!(r#""}}],"count":"{KEYS}"}}"#)));
}

#[test]
fn a_lease_with_very_many_keys_lists_them_and_ends() {
    let cluster = Cluster::start(3, &[]);
    let mut grpc = Grpc::connect(&cluster, (cluster.await_leader() + 1) % 3);
    let lease = |grpc: &mut Grpc, method: &str, numbers: [u64; 2]| {
        let mut request = Vec::new();
        (1..).zip(numbers).for_each(|(field, number)| put_number(&mut request, field, number));
        grpc.call(&format!("/etcdserverpb.Lease/{method}"), &request).0
    };
    assert_eq!(number_in(&lease(&mut grpc, "LeaseGrant", [600, 7]), 2), 7);
    let count = raftkv_kv::LEASE_KEYS_MAX + 1;
    let long_key = |number| [key(number), vec![b'x'; 100]].concat();
    grpc.fill((0..count).map(long_key), b"", 7);
    grpc.kv("Put", &put(&key(5), b"without a lease", 0));
    let answer = lease(&mut grpc, "LeaseTimeToLive", [7, 1]);
    assert_eq!((number_in(&answer, 2), number_in(&answer, 4)), (7, 600));
    assert!(all(&answer, 5) == (0..count).map(long_key).collect::<Vec<_>>());
    assert!(!lease(&mut grpc, "LeaseRevoke", [7, 0]).is_empty());
    assert_eq!(number_in(&grpc.kv("Range", &prefix(&[(9, 1)])), 4), 1);
}

#[test]
fn lists_that_nobody_reads_take_no_memory_and_delay_no_other_call() {
    let cluster = Cluster::start(1, &[]);
    cluster.await_leader();
    let mut grpc = Grpc::connect(&cluster, 0);
    (0..8).for_each(|number| drop(grpc.kv("Put", &put(&key(number), &[0; 1_000_000], 0))));
    let before = cluster.peak_mib(0);
    grpc.send(WINDOW_UPDATE, 0, 0, &(1_u32 << 30).to_be_bytes());
    for _ in 0..100 {
        grpc.begin(&format!("{KV}Range"), None, &prefix(&[(7, 1)]));
    }
    let count = grpc.begin(&format!("{KV}Range"), None, &prefix(&[(9, 1)]));
    let mut answers = BTreeMap::new();
    assert_eq!(grpc.read_until_one_ends(&mut answers), count);
    while answers.len() <= 100 {
        let (_, _, stream, _) = grpc.next();
        answers.entry(stream).or_default();
    }
    assert!(cluster.peak_mib(0) < before + 20, "{before} MiB, then {}", cluster.peak_mib(0));
}

#[test]
fn slow_readers_of_one_long_value_are_not_disconnected() {
    let cluster = Cluster::start(1, &[]);
    cluster.await_leader();
    let value = vec![b'v'; 1_500_000];
    Grpc::connect(&cluster, 0).kv("Put", &put(b"big", &value, 0));
    let before = cluster.peak_mib(0);
    let mut readers = Vec::new();
    for _ in 0..60 {
        let mut grpc = Grpc::connect(&cluster, 0);
        let stream = grpc.begin(&format!("{KV}Range"), None, &nested(1, b"big"));
        while grpc.next().0 != HEADERS {}
        readers.push((grpc, stream));
    }
    assert!(cluster.peak_mib(0) < before + 20, "{before} MiB, then {}", cluster.peak_mib(0));
    let (mut first, stream) = readers.swap_remove(0);
    assert!(field(&field(&first.answer(stream).0[5..], 2), 5) == value);
}

#[test]
fn sorted_lists_that_nobody_reads_give_their_memory_to_one_that_is_read() {
    let (cluster, follower) = filled(&[]);
    let by_version = prefix(&[(5, 2), (6, 1)]);
    let mut idle = Vec::new();
    for _ in 0..12 {
        let mut grpc = Grpc::connect(&cluster, follower);
        let stream = grpc.begin(&format!("{KV}Range"), None, &by_version);
        while grpc.next().0 != HEADERS {}
        idle.push((grpc, stream));
    }
    assert_are_all_keys(&all(&Grpc::connect(&cluster, follower).kv("Range", &by_version), 2));
    let (mut first, stream) = idle.swap_remove(0);
    assert_are_all_keys(&all(&first.answer(stream).0[5..], 2));
}

#[test]
fn a_serializable_transaction_needs_no_majority() {
    let mut cluster = Cluster::start(3, &QUICK);
    cluster.await_leader();
    let mut grpc = Grpc::connect(&cluster, 0);
    grpc.fill((0..2).map(key), b"v", 0);
    assert_eq!(number_in(&grpc.kv("Range", &prefix(&[])), 4), 2);
    (1..3).for_each(|node| cluster.kill(node));
    let range = then(1, &prefix(&[(7, 1)]));
    let answer = grpc.kv("Txn", &[range.clone(), then(4, &range)].concat());
    assert_eq!(number_in(&field(all(&answer, 3)[0], 1), 4), 2);
    await_condition("the node to answer by itself", || {
        let (_, trailers) = grpc.call(&format!("{KV}Range"), &prefix(&[(4, 1 << 40), (7, 1)]));
        String::from_utf8_lossy(&trailers).contains("is a future revision")
    });
}

#[test]
fn a_request_of_one_and_a_half_mib_is_accepted() {
    let cluster = Cluster::start(3, &[]);
    let mut grpc = Grpc::connect(&cluster, (cluster.await_leader() + 1) % 3);
    let value = vec![b'v'; 1536 * 1024 - 100];
    grpc.kv("Put", &put(b"big", &value, 0));
    assert!(field(&field(&grpc.kv("Range", &nested(1, b"big")), 2), 5) == value);
    let (_, trailers) = grpc.call(&format!("{KV}Put"), &put(b"big", &[0; 1537 * 1024], 0));
    assert!(String::from_utf8_lossy(&trailers).contains("etcdserver: request is too large"));
}
