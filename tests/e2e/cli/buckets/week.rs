//! An archive of a week, with a piece for every two seconds, in a bucket that is 20 ms away.

use super::mock::{Bucket, Request};
use super::{KEYS, single_node};
use raftkv_host::stamp::{unix_ms, utc};
use raftkv_kv::{Command, Condition, Expiry, Machine, TimedOp, WriteOp};
use raftkv_protocol::binary::backup::{BackupFile, BackupHeader, PLAIN};
use raftkv_raft::payload::put_payload;
use raftkv_raft::{Entry, Member, Membership, Payload, node_id};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::{Duration, Instant, UNIX_EPOCH};
use xxhash_rust::xxh3::xxh3_64;

const CLUSTER: u64 = 0xabc;
const PIECES: u64 = 7 * 24 * 1800;
const PIECES_PER_STATE: u64 = 10_000;
const DELAY: Duration = Duration::from_millis(20);

fn payload_of(index: u64, stamp: u64) -> Payload {
    if index == 1 {
        let (name, address) = ("raft-0".to_owned(), "127.0.0.1:1".to_owned());
        let members = BTreeMap::from([(node_id(0, 1), Member { name, address, is_voter: true })]);
        let members =
            Membership { cluster_id: CLUSTER, members, level: 9, ..Membership::default() };
        return Payload::Members(members.into());
    }
    let (value, condition) = (index.to_string(), Condition::Always);
    let op = TimedOp::Set {
        key: b"n",
        value: value.as_bytes(),
        condition,
        get: false,
        expiry: Expiry::Never,
    };
    Payload::Command(
        Command::Write { request: None, op: WriteOp::Timed { stamp, op } }.to_bytes().into(),
    )
}

fn piece_of(entry: &Entry, time_ms: u64) -> Vec<u8> {
    let (mut piece, mut payload) = (b"raftkvL\x01".to_vec(), Vec::new());
    let numbers = [CLUSTER, entry.index, entry.index, time_ms, entry.term];
    piece.extend(numbers.iter().flat_map(|it| it.to_be_bytes()));
    put_payload(&mut payload, &entry.payload);
    piece.extend((payload.len() as u32).to_be_bytes());
    piece.extend(payload);
    piece.extend(xxh3_64(&piece).to_be_bytes());
    piece
}

fn backup_of(machine: &mut Machine) -> Vec<u8> {
    machine.begin_snapshot();
    let mut snapshot = Vec::new();
    loop {
        let (piece, is_last) = machine.snapshot_piece(1 << 16);
        snapshot.extend(piece);
        if is_last {
            break;
        }
    }
    let (index, bytes, mut out) = (machine.applied(), snapshot.len() as u64, Vec::new());
    let header = BackupHeader { cluster_id: CLUSTER, index, term: 1, taken_at: 0, bytes };
    let mut file = BackupFile::begin(PLAIN, &header, &mut out);
    file.add(&snapshot, &mut out);
    file.end(&mut out);
    out
}

/// In version 1 of the format. The entry N sets the key `n` to N.
fn week(begin_ms: u64) -> BTreeMap<String, Vec<u8>> {
    let (mut machine, mut objects) = (Machine::default(), BTreeMap::new());
    for index in 1..=PIECES {
        let time_ms = begin_ms + 2000 * index;
        let entry = Entry { term: 1, index, payload: payload_of(index, time_ms) };
        machine.apply(&entry).unwrap();
        let name = format!("raftkv/{CLUSTER:016x}-log-{index:020}-{index:020}-{time_ms}");
        objects.insert(name, piece_of(&entry, time_ms));
        if index % PIECES_PER_STATE == 1 {
            let name = format!("raftkv/{CLUSTER:016x}-state-{index:020}-{time_ms}-000000-end");
            objects.insert(name, backup_of(&mut machine));
        }
    }
    objects
}

#[derive(Default)]
struct Traffic {
    listings: AtomicUsize,
    fetches: AtomicUsize,
    in_flight: AtomicUsize,
    in_flight_max: AtomicUsize,
}

impl Traffic {
    fn delay(&self, request: &Request) {
        if request.key.is_empty() { &self.listings } else { &self.fetches }.fetch_add(1, SeqCst);
        self.in_flight_max.fetch_max(self.in_flight.fetch_add(1, SeqCst) + 1, SeqCst);
        std::thread::sleep(DELAY);
        self.in_flight.fetch_sub(1, SeqCst);
    }

    /// Fails if a command has made more requests than the log from the snapshot before its moment needs.
    fn measure(&self, what: &str, command: impl FnOnce() -> String) {
        let begun = Instant::now();
        command();
        let [listings, fetches, at_once] =
            [&self.listings, &self.fetches, &self.in_flight_max].map(|it| it.swap(0, SeqCst));
        let said =
            format!("{what}: {listings} listings, {fetches} fetches, up to {at_once} at once");
        println!("{said}, in {:.1?}", begun.elapsed());
        assert!(listings < 40 && fetches < 13_000 && at_once > 1, "{said}");
    }
}

#[test]
fn a_moment_of_the_last_hours_needs_only_the_log_from_the_snapshot_before_it() {
    let traffic = Arc::new(Traffic::default());
    let counted = Arc::clone(&traffic);
    let bucket = Bucket::start(None, move |request| {
        counted.delay(request);
        None
    });
    let begin_ms = unix_ms() - 2000 * PIECES;
    *bucket.objects.lock().unwrap() = week(begin_ms);
    let (archive, (cluster, mut client)) = (bucket.archive(&KEYS), single_node(&[]));
    traffic.measure("the newest state", || archive.succeeds(&cluster, "restore", &[]));
    client.expect(&[("GET n", &PIECES.to_string())]);
    traffic.measure("the last hour", || archive.succeeds(&cluster, "rewind", &["--since", "1h"]));
    // This is the worst case: the last entry before a snapshot.
    let time = utc(UNIX_EPOCH + Duration::from_millis(begin_ms + 2000 * 300_000 + 1));
    traffic.measure("80 minutes ago", || {
        archive.succeeds(&cluster, "restore", &["--replace", "--before", &time])
    });
    client.expect(&[("GET n", "300000")]);
}
