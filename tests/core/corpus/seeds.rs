//! Where a fuzzer begins: for each target, a few inputs that reach deep into the code.

use crate::support::documented::{documented, payload_of};
use crate::support::mem_disk::MemDisk;
use crate::support::wal_model as model;
use raftkv_kv::{
    Command, Condition, Expiry, ReadOp, RequestId, StepBuffer, TimeCondition, TimedOp, Transaction,
    TransactionStep, WatchedBuffer, WriteOp,
};
use raftkv_protocol::binary::MessageKind;
use raftkv_protocol::binary::frame::{HEADER_BYTES, MAGIC};

pub type Seed = (String, Vec<u8>);

/// How the target cuts a stream: in pieces of up to 256 bytes, or byte by byte.
const FAST: [u8; 3] = [255, 255, 255];
const SLOW: [u8; 3] = [0, 0, 0];

fn seed(name: impl Into<String>, parts: &[&[u8]]) -> Seed {
    (name.into(), parts.concat())
}

/// The payloads of the documented messages of these types.
fn payloads(first: MessageKind, last: MessageKind) -> Vec<Seed> {
    documented()
        .iter()
        .map(|(name, bytes)| seed(*name, &[payload_of(bytes)]))
        .filter(|(_, payload)| (first as u8..=last as u8).contains(&payload[0]))
        .collect()
}

pub fn hello() -> Vec<Seed> {
    let reason = [b"x", "\u{e9}".repeat(300).as_bytes()].concat();
    let mut seeds = payloads(MessageKind::Hello, MessageKind::Refused);
    let refused = [MessageKind::Refused as u8, 1, 0, 0, 2, 0x59];
    assert_eq!(reason.len(), 0x259);
    seeds.push(seed("reason-to-be-cut", &[&refused, &reason]));
    seeds
}

pub fn client_messages() -> Vec<Seed> {
    payloads(MessageKind::Get, MessageKind::Failed)
}

pub fn peer_messages() -> Vec<Seed> {
    payloads(MessageKind::RequestPreVote, MessageKind::Notice)
}

pub fn frames() -> Vec<Seed> {
    let examples = documented();
    let hello =
        examples.iter().find(|(name, _)| *name == "hello-client").expect("it is documented");
    let frames = examples.iter().map(|(_, bytes)| bytes).filter(|bytes| !bytes.starts_with(&MAGIC));
    let frames: Vec<u8> = frames.flatten().copied().collect();
    let frame = |length: u32, bytes: usize| {
        [&length.to_be_bytes()[..], &[0; HEADER_BYTES - 4], &vec![b'x'; bytes]].concat()
    };
    let (within, above) = (frame(256, 256), frame(257, 257));
    let (known, seal): ([u8; 1], [u8; 1]) = ([0], [1]);
    vec![
        seed("conversation", &[&known, &FAST, &MAGIC, &frames]),
        seed("slow-frame", &[&known, &SLOW, &hello.1]),
        seed("at-the-limit", &[&seal, &FAST, &MAGIC, &within, &within]),
        seed("above-the-limit", &[&seal, &[6, 40, 99], &MAGIC, &above, &within]),
        seed("much-above-the-limit", &[&seal, &FAST, &frame(64 << 20, 100)]),
        seed("above-what-is-skipped", &[&seal, &FAST, &frame((64 << 20) + 1, 100)]),
        seed("empty-frame", &[&seal, &FAST, &frame(0, 8)]),
        seed("tls", &[&known, &FAST, b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"]),
    ]
}

pub fn text_commands() -> Vec<Seed> {
    let array = |args: &[&[u8]]| {
        let mut out = Vec::new();
        raftkv_protocol::redis::resp::put_array(&mut out, args.len());
        args.iter().for_each(|arg| raftkv_protocol::redis::resp::put_bulk(&mut out, arg));
        out
    };
    let long = [b'v'; 101];
    let arrays = [
        array(&[b"SET", b"a", b"1"]),
        array(&[b"cas", b"a", b"1", b"2"]),
        array(&[b"IncrBy", b"a", b"-9223372036854775808"]),
        array(&[b"DECRBY", b"a", b"-9223372036854775808"]),
        b"*0\r\n*-1\r\n".to_vec(),
        array(&[b"unknown", b"\r\n", b"\xff\xfe"]),
    ]
    .concat();
    let too_long =
        [array(&[b"SET", b"a", &long]), array(&[&b"x"[..]; 9]), array(&[b"PING"])].concat();
    let lines = b"SET a \"two \\x41\\n words\"\r\nGET 'a\\'b'\nDEL a\nDIGEST\nINFO raft server\n\
        PING x\nECHO y\nHELP\nCOMMAND DOCS\nINCR a\nDECR a\nQUIT\n";
    let streams = b"CHANGES\nCHANGES FROM 7 PREFIX \"user \"\nCHANGES FROM -1\nSUBSCRIBE a b\n\
        PUNSUBSCRIBE\nSENTINEL get-master-addr-by-name mymaster\nSENTINEL x\nROLE\n";
    let browser = b"GET / HTTP/1.1\r\nHost: localhost:6000\r\n\r\n";
    vec![
        seed("arrays", &[&FAST, &arrays]),
        seed("arrays-slowly", &[&SLOW, &arrays]),
        seed("too-long", &[&[9, 70, 3], &too_long]),
        seed("lines", &[&FAST, lines]),
        seed("streams", &[&FAST, streams]),
        seed("lines-slowly", &[&SLOW, lines]),
        seed("browser", &[&FAST, browser]),
        seed("unbalanced", &[&FAST, b"SET a \"b\nSET a 'b'c\n"]),
        seed(
            "cluster",
            &[&FAST, b"WHY\nRAFT members\nRAFT ADD \"\\xff\"\nRAFT REMOVE ''\nRAFT x\n"],
        ),
    ]
}

pub fn http_requests() -> Vec<Seed> {
    let probe = b"GET /livez HTTP/1.1\r\nHost: 10.0.0.1:6000\r\nUser-Agent: kube-probe/1.29\r\n\
        Accept: */*\r\nConnection: close\r\n\r\n";
    let scrapes = b"GET /metrics?a=b HTTP/1.1\r\nHost: n\r\n\r\nHEAD / HTTP/1.0\n\
        Connection: keep-alive\n\n\r\nGET http://n:6000/readyz HTTP/1.1\r\nhost:n\r\n\
        Content-Length: 0\r\n\r\nPUT / HTTP/1.1\r\nHost: n\r\n\r\n";
    let body = b"GET / HTTP/1.1\r\nHost: n\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n";
    let long = [&b"GET / HTTP/1.1\r\nHost: n\r\nX: "[..], &[b'x'; 9000]].concat();
    vec![
        seed("probe", &[&FAST, probe]),
        seed("probe-slowly", &[&SLOW, probe]),
        seed("scrapes", &[&FAST, scrapes]),
        seed("scrapes-in-pieces", &[&[6, 40, 99], scrapes]),
        seed("body", &[&FAST, body]),
        seed("too-long", &[&FAST, &long]),
    ]
}

/// The first byte chooses the method.
pub fn etcd_json() -> Vec<Seed> {
    let txn = br#"{"compare":[{"target":"MOD","key":"YQ==","mod_revision":"0"}],"success":[{"requestPut":
        {"key":"YQ==","value":"\u0059g==","lease":-5}}],"failure":[{"request_txn":{}}],"x":[{"y":null}]}"#;
    let watch = br#"{"create_request":{"key":"YQ==","filters":["NODELETE",0],"prev_kv":true}}"#;
    let answer = b"\x0a\x04\x08\x01\x18\x09\x10\x01\x1a\x0a\x12\x08\x12\x06\x0a\x01k\x2a\x01v";
    vec![
        seed("txn", &[b"\0", txn]),
        seed("watch", &[b"\x02", watch]),
        seed(
            "member",
            &[b"\x03", br#"{"peerURLs":["http://n:1","\ud83d\ude00\n"],"isLearner":true}"#],
        ),
        seed("txn-answer", &[b"\0", answer]),
    ]
}

pub fn json_documents() -> Vec<Seed> {
    let strings = r#"{"a":"\u00e9é\n\ud83d\ude00\/", "b":{"a":[]},"\u0061" :[true,false,null]}"#;
    let numbers = b"[0,-0,1.50,1e15,1E-7,18446744073709551616,0.30000000000000004,9e307]";
    vec![seed("strings", &[strings.as_bytes()]), seed("numbers", &[numbers])]
}

pub fn json_paths() -> Vec<Seed> {
    let document = br#"{"a":[[1],{"a":{"b":"]"}},true],"b":{}}"#;
    let paths = [
        ("legacy", "a[1].a['new']"),
        ("descent", "$..*"),
        ("slice", "$..[-2:,0,::2]"),
        ("filter", r#"$..[?(!@.b&&(@>$.a[0][0]||@!=[1]))]"#),
    ];
    paths.map(|(name, path)| seed(name, &[path.as_bytes(), b"\n", document])).into()
}

pub fn http2() -> Vec<Seed> {
    let frame = |kind, flags, stream, payload: &[u8]| {
        [&[0, 0, payload.len() as u8, kind, flags, 0, 0, 0, stream], payload].concat()
    };
    let start = [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frame(4, 0, 0, &[])].concat();
    // Appendix C.4 of RFC 7541: the second request refers to a header of the first one.
    let first = b"\x82\x86\x84\x41\x8c\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff";
    let second = b"\x82\x86\x84\xbe\x58\x86\xa8\xeb\x10\x64\x9c\xbf";
    let requests = [
        frame(1, 5, 1, first),
        frame(1, 0, 3, &second[..5]),
        frame(9, 4, 3, &second[5..]),
        frame(0, 8, 3, b"\x02data\0\0"),
        frame(0, 1, 3, b"more"),
    ]
    .concat();
    // No window for bodies, which a client then opens, and a stream that it ends.
    let windows = [
        frame(4, 0, 0, &[0, 4, 0, 0, 0, 0]),
        frame(1, 5, 1, first),
        frame(1, 4, 3, second),
        frame(0, 0, 3, b"body"),
        frame(8, 0, 1, &[0, 0, 0, 1]),
        frame(3, 0, 3, &[0, 0, 0, 8]),
        frame(6, 0, 0, b"pingpong"),
        frame(2, 0, 5, &[0; 5]),
        frame(4, 0, 0, &[0, 4, 0, 0, 1, 0]),
    ]
    .concat();
    vec![
        seed("requests", &[&FAST, &start, &requests]),
        seed("requests-slowly", &[&SLOW, &start, &requests]),
        seed("windows", &[&[6, 40, 99], &start, &windows]),
        seed("another-protocol", &[&SLOW, b"PRI * HTTP/1.1\r\n"]),
    ]
}

pub fn commands() -> Vec<Seed> {
    let write = |request, op| Command::Write { request, op }.to_bytes();
    let request = |sequence| Some(RequestId { session: 1, sequence });
    let (key, value) = (&b"key"[..], &b"9223372036854775806"[..]);
    let whole = [
        Command::OpenSession.to_bytes(),
        write(request(1), WriteOp::Put { key, value }),
        write(request(2), WriteOp::Increment { key, delta: 1 }),
        write(request(2), WriteOp::Increment { key, delta: 1 }),
        write(request(1), WriteOp::Delete { key }),
        write(None, WriteOp::CompareAndSet { key, expected: None, value: b"x" }),
        write(None, WriteOp::CompareAndSet { key, expected: Some(value), value: b"x" }),
        write(None, WriteOp::Delete { key }),
    ];
    let as_they_are = |commands: &[Vec<u8>]| -> Vec<u8> {
        commands.iter().flat_map(|bytes| [&[1, bytes.len() as u8], &bytes[..]].concat()).collect()
    };
    let whole = as_they_are(&whole);
    let timed = |stamp, op| write(None, WriteOp::Timed { stamp, op });
    let (condition, expiry, get) = (Condition::Always, Expiry::After(20), true);
    let until = TimedOp::Set { key, value: b"x", condition, get, expiry };
    let gone = TimedOp::Expire { key, expiry: Expiry::At(5), condition: TimeCondition::Lt, get };
    let times = as_they_are(&[
        timed(100, until),
        timed(90, TimedOp::RemoveExpired { keys_max: 3 }),
        timed(120, TimedOp::RemoveExpired { keys_max: 3 }),
        timed(130, until),
        timed(130, gone),
        write(None, WriteOp::Flush),
    ]);
    let (mut watched, mut steps) = (WatchedBuffer::default(), StepBuffer::default());
    watched.push(key, 0);
    steps.push(&TransactionStep::Write(WriteOp::Put { key, value: b"x" }));
    steps.push(&TransactionStep::Timed(until));
    steps.push(&TransactionStep::Write(WriteOp::Flush));
    steps.push(&TransactionStep::Read(ReadOp::Values(vec![key.into()])));
    steps.push(&TransactionStep::Read(ReadOp::Expiry(key.into())));
    let together = |answer_bytes_max| {
        let (watched, steps) = (watched.watched(), steps.steps());
        TimedOp::Transaction(Transaction { watched, answer_bytes_max, steps, reply: None })
    };
    let transactions = as_they_are(&[
        timed(0, together(10)),
        timed(7, together(1000)),
        write(None, WriteOp::Put { key, value: b"y" }),
        timed(7, together(1000)),
    ]);
    // Increments one key to the end of the range, and beyond.
    let increment = [8, 1, 0x40, 0, 0, 0, 0, 0, 0, 0];
    vec![
        seed("as-they-are", &[&whole]),
        seed("put-together", &[&[10, 3, 0, 0, 2, 1, 4, 4, 1, 6, 1, 1, 0, 1, b'7', 8, 1], &[0; 8]]),
        seed("times", &[&times]),
        seed("transactions", &[&transactions]),
        seed("overflow", &[&increment, &increment, &increment]),
    ]
}

pub fn wal_recovery() -> Vec<Seed> {
    let disk = MemDisk::default();
    model::write(&disk, 1600, &model::small_log());
    let segments = model::segments(&disk.files());
    let first = segments.into_values().next().expect("a log has a segment");
    // Batches: flags, a vote if a term begins, and the length of each command. They fit into one
    // segment, or take one or two each.
    let batches =
        [0x33, 1, 100, 30, 16, 0x10, 50, 0x71, 7, 0, 40, 50, 0x14, 60, 0x20, 3, 4, 0x02, 0x10, 9];
    let one_segment = [&[255, 7], &batches[..]].concat();
    let segments = [&[30, 7], &batches[..]].concat();
    let injured =
        |name, injuries: [[u8; 6]; 3], log: &[u8]| seed(name, &[&[0], &injuries.concat(), log]);
    let none = [0; 6];
    vec![
        seed("segment", &[&[1], &first]),
        injured("sound", [none; 3], &segments),
        injured("flipped-bit", [[1, 0, 2, 40, 5, 0], none, none], &one_segment),
        injured("flipped-bits", [[1, 0, 2, 40, 5, 0], [1, 1, 2, 3, 1, 0], none], &segments),
        injured("lost-sector", [[2, 0, 2, 0, 2, 0], none, none], &one_segment),
        injured("lost-end", [[2, 4, 2, 0, 3, 255], none, none], &segments),
        injured("cut-off", [[3, 4, 2, 60, 0, 0], [4, 4, 2, 0, 0, 0], none], &segments),
        injured("lost-file", [[5, 1, 0, 0, 0, 0], none, none], &segments),
        injured("misplaced-sector", [[6, 0, 2, 0, 0, 2], none, none], &one_segment),
        injured("copied-files", [[7, 0, 0, 0, 2, 0], [7, 0, 0, 0, 0, 0], none], &segments),
    ]
}

pub fn snapshot_loading() -> Vec<Seed> {
    let put = |out: &mut Vec<u8>, key: &[u8], expires_at: u64, value: &[u8]| {
        raftkv_util::codec::put_blob(out, key);
        raftkv_util::codec::put_u64(out, 5);
        raftkv_util::codec::put_u64(out, expires_at);
        raftkv_util::codec::put_blob(out, value);
    };
    let mut pairs = Vec::new();
    put(&mut pairs, b"a", 0, b"1");
    put(&mut pairs, b"ab", 2000, b"");
    put(&mut pairs, b"b", 0, &[b'x'; 70]);
    let mut out_of_order = pairs.clone();
    put(&mut out_of_order, b"a", 0, b"again");
    let mut no_time = pairs.clone();
    put(&mut no_time, b"c", u64::MAX, b"");
    let none: [u8; 5] = [4, 0, 0, 0, 0];
    // A session that has executed nothing: id 3, sequence 0, last used at 3.
    let session: &[u8] = &[
        29, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 3, 0,
    ];
    let claimed =
        |name, pieces: &[u8; 3], rest: &[&[u8]]| seed(name, &[&[1], pieces, &[1], &rest.concat()]);
    // Two such sessions: the id and last use of each.
    let sessions = |id: u8, used_at: u8, other: u8, other_used_at: u8| {
        let one = |id, used_at| [&[0; 7][..], &[id], &[0; 15], &[used_at, 0]].concat();
        [&[54, 0, 0, 0, 2][..], &one(id, used_at), &one(other, other_used_at)].concat()
    };
    // The entries, the two snapshots, whether the log is compacted, then commands.
    let commands: [&[u8]; 7] = [
        &[18, 3, 5, 1],
        &[2],
        &[4, 1, 3, b'o', b'n', b'e'],
        &[5, 1, 1, 2, 1, b'2'],
        &[8, 3, 0, 0, 0, 0, 0, 0, 0, 9],
        &[4, 2, 60],
        &[b'v'; 60],
    ];
    let injured =
        |name, injuries: [[u8; 4]; 2]| seed(name, &[&[0], &injuries.concat(), &commands.concat()]);
    let sound = [0; 4];
    vec![
        claimed("empty", &FAST, &[&none]),
        claimed("pairs", &FAST, &[&none, &pairs]),
        claimed("pairs-slowly", &SLOW, &[&none, &pairs]),
        claimed("session", &[6, 40, 99], &[session, &pairs]),
        claimed("sessions-out-of-order", &FAST, &[&sessions(7, 8, 3, 9), &pairs]),
        claimed("sessions-used-at-once", &FAST, &[&sessions(3, 8, 7, 8), &pairs]),
        claimed("out-of-order", &FAST, &[&none, &out_of_order]),
        claimed("time-beyond-all", &FAST, &[&none, &no_time]),
        claimed("cut-short", &FAST, &[&none, &pairs[..pairs.len() - 1]]),
        injured("sound", [sound; 2]),
        injured("flipped-bit", [[1, 1, 0, 70], sound]),
        injured("both-cut", [[2, 0, 0, 80], [2, 1, 0, 3]]),
        injured("longer", [[3, 1, 0, 9], sound]),
        injured("lost-sector", [[4, 1, 0, 64], sound]),
        injured("both-lost", [[5, 0, 0, 0], [5, 0, 0, 0]]),
        injured("renamed", [[6, 0, 0, 40], sound]),
        injured("unfinished", [[7, 0, 0, 0], [7, 1, 0, 1]]),
    ]
}

/// Steps of `tests/support/lies/`: a kind, then its choices.
pub fn lying_members() -> Vec<Seed> {
    let (ticks, turn, answer) = ([4, 31], [13], [19, 1]);
    let put = |length| [9, 0, 0, 11, 1, length, 1];
    // The node asks for votes, and gets them.
    let elected = [&ticks[..], &answer, &answer, &turn, &answer, &answer, &turn].concat();
    let writes = [&put(200)[..], &turn, &answer, &answer, &turn].concat();
    // Nobody answers at first, so followers fall behind and need a snapshot.
    let denied = [&[19, 0][..], &turn, &answer, &turn].concat();
    // Entries of a leader of the next term: from, kind, term, index, term there, and how many.
    let entry = [1, 3, 50, 0];
    let follow = [&[27, 0, 4, 82, 80, 80, 3][..], &entry, &entry, &entry, &[80, 1], &turn].concat();
    let snapshot = [&[27, 0, 11, 82, 32, 80, 80, 3, 3, 80, 0][..], &turn].concat();
    let (three, one, none) = ([2, 7, 7, 7, 7], [1, 7, 7, 7, 7], [0, 0, 0, 7, 7]);
    vec![
        seed("leader", &[&three, &elected, &writes.repeat(4), &denied, &[0, 255]]),
        seed("follower", &[&three, &follow.repeat(2), &[0, 0], &follow, &snapshot]),
        seed("alone", &[&one, &ticks, &writes.repeat(4), &[0, 170], &ticks, &snapshot]),
        seed("founder", &[&none, &ticks, &answer, &answer, &ticks, &elected, &writes]),
    ]
}

/// Short, because each neighbour of a seed may use up the time of a script.
pub fn scripts() -> Vec<Seed> {
    let (resp2, resp3, generated) = ([0], [1], [0]);
    // The variable, the kind of statement, and the choices that it needs.
    let call = [0, 12, 40, 1, 2, 14, 5, 1, 0, 0, 3, 0];
    let pattern = [0, 9, 0, 1, 0, 0, 4, 2, 8, 6, 1, 1, 2, 0, 0];
    let command = [0, 7, 1, 0, 5, 1, 0, 0, 7, 0];
    vec![
        seed("call", &[&resp2, &generated, &call]),
        seed("pattern", &[&resp2, &generated, &pattern]),
        seed("command", &[&resp3, &generated, &command]),
        seed("nested-text", &[&resp2, &[0xf8, 4, 4]]),
        seed("text", &[&resp3, &[0xff], b"return {map={a=1}}"]),
    ]
}

pub fn redis_commands() -> Vec<Seed> {
    let seeds = [
        (
            "list",
            "0RPUSH l 3 1 2;0LMOVE l m LEFT RIGHT;0LPOS l 2 RANK -1;0SORT l STORE m;0LPOP m 2",
        ),
        ("hash", "1HSET h a 1 b 2;1HPEXPIRE h 9 NX FIELDS 1 a;1HINCRBYFLOAT h b .5;1HSCAN h 0"),
        ("set", "0SADD s a b c;0COPY s t;0SPOP s 2;0SDIFFSTORE s t s;0MOVE s 2;2SRANDMEMBER s -3"),
        ("sorted-set", "0ZADD z 1 a 2 b;0ZUNIONSTORE y 2 z z WEIGHTS 2 3;0ZRANGE y (1 inf BYSCORE"),
        (
            "stream",
            "0XADD x MAXLEN ~ 5 * f v;0XGROUP CREATE x g 0;0XREADGROUP GROUP g c STREAMS x >;\
             0XAUTOCLAIM x g d 0 0;0XDEL x 10-0;0XINFO STREAM x FULL",
        ),
    ];
    seeds.map(|(name, lines)| seed(name, &[lines.replace(';', "\n").as_bytes()])).into()
}

/// Redis 8.8 has saved it without a checksum, so that changed bytes get far. It has every type, a key of
/// a module, and a function.
pub fn rdb_files() -> Vec<Seed> {
    let file = include_bytes!("redis-8.rdb");
    raftkv_kv::rewrite_rdb(file, 1).expect("a sound file");
    // Without its checksum, too.
    let documents = include_bytes!("documents.rdb");
    vec![seed("redis-8", &[file]), seed("documents", &[&documents[..documents.len() - 8], &[0; 8]])]
}

/// `^` stands for the tab between two words.
pub fn searches() -> Vec<Seed> {
    let hashes = [
        concat!(
            "i^STOPWORDS^1^the^SCHEMA^t^TEXT^WEIGHT^2^SORTABLE^c^TAG^SEPARATOR^/^",
            "INDEXMISSING^n^NUMERIC^g^GEO^v^VECTOR^HNSW^6^TYPE^INT8^DIM^2^DISTANCE_METRIC^",
            "COSINE"
        ),
        "a^t^The runner runs^c^x/Y z^n^1.5^g^13 52^v^ab",
        "b^t^red houses^n^-2^v^cd",
        concat!(
            r#"?^run|-"red houses" ~%hause% @t:(w'r?n*'|*use*)=>{$weight:2}^WITHSCORES^SCORER^"#,
            "TFIDF^SLOP^1"
        ),
        concat!(
            "?^(@c:{y z|x*} @n:[(1 inf] @g:[13 52 9 km])|ismissing(@c) @n!=3^SORTBY^n^DESC^",
            "DIALECT^2"
        ),
        concat!(
            "?^*=>[KNN 2 @v $q EF_RUNTIME 5 AS d]^PARAMS^2^q^xy^SORTBY^d^RETURN^4^d^n^AS^m^",
            "DIALECT^2"
        ),
    ];
    let documents = [
        concat!(
            "j^ON^JSON^SCHEMA^$.t^AS^t^TEXT^$..c^AS^c^TAG^$.n[*]^AS^n^NUMERIC^$.v^AS^v^",
            "VECTOR^FLAT^6^TYPE^FLOAT16^DIM^2^DISTANCE_METRIC^L2"
        ),
        r#"a^{"t":["one","two"],"o":{"c":true},"n":[1,2],"v":[[1,2],[3,4]]}"#,
        r#"b^{"t":null,"c":"x","v":[0.5,1]}"#,
        concat!(
            "?^@v:[VECTOR_RANGE 1e9 $q]=>{$YIELD_DISTANCE_AS:d}^PARAMS^2^q^abcd^SORTBY^c^",
            "DIALECT^3"
        ),
        "?^one|@c:{x}^RETURN^3^t^$.o^n^FILTER^n^0^5^LIMIT^0^1",
    ];
    let aggregations = [
        concat!(
            "i^SCHEMA^n^NUMERIC^SORTABLE^g^TAG^t^TEXT^v^VECTOR^FLAT^6^TYPE^INT8^DIM^1^",
            "DISTANCE_METRIC^L2"
        ),
        "a^n^1517417144^g^x,y^t^red shoes^v^a",
        "b^n^-2.5^g^x^t^running^v^b",
        concat!(
            "+^*^LOAD^2^g^t^APPLY^split(@g)^AS^p^GROUPBY^1^@p^REDUCE^QUANTILE^2^@n^0.5^AS^q^",
            "REDUCE^TOLIST^1^@t^REDUCE^FIRST_VALUE^4^@t^BY^@n^DESC^SORTBY^2^@q^DESC^MAX^5"
        ),
        concat!(
            "+^red|run^ADDSCORES^LOAD^*^FILTER^!exists(@g) || (@n+1)*2%3 >= -inf && ",
            r#"contains(@t, "e")^APPLY^case(@n>0, parsetime(timefmt(@n, "%F %T"), "%F %T"), "#,
            r#"format("%s", substr(@t, 1, -1)))^LIMIT^0^9^WITHCURSOR^COUNT^1"#
        ),
        concat!(
            "&^SEARCH^red^SCORER^BM25^YIELD_SCORE_AS^s^VSIM^@v^$q^KNN^2^K^2^FILTER^@g:{x}^",
            "COMBINE^LINEAR^4^ALPHA^1^BETA^2^LOAD^1^@t^PARAMS^2^q^c"
        ),
        "&^SEARCH^*^VSIM^@v^$q^RANGE^2^RADIUS^9^COMBINE^RRF^2^WINDOW^1^NOSORT^PARAMS^2^q^c",
        "?^ru*|%%shoe%% -blue^HIGHLIGHT^FIELDS^1^t^TAGS^[^]",
        "",
    ];
    let all: [(_, &[_]); _] =
        [("hashes", &hashes), ("documents", &documents), ("aggregations", &aggregations)];
    let seeds = all.map(|(name, lines)| {
        let input = lines.join("\n").replace('^', "\t").into_bytes();
        let replies = raftkv_search::replay_searches(&input, u64::MAX);
        assert!(
            !replies.iter().any(|reply| reply.starts_with(b"-")),
            "a query of {name} is refused"
        );
        seed(name, &[&input])
    });
    seeds.into()
}
