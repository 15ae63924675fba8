//! Watches, whatever a turn can do and whenever their clients read: each gets every change of its keys
//! once, in order, and never a part of a revision.

use super::watch_response::Piece;
use super::watch_scan::{MERGED_EVENTS_BYTES_MAX, WORK_PER_TURN};
use super::watches::{CallPlace, Feed, Outlet, Watch, WatchPlace, WatchedKeys, Watches};
use proptest::prelude::*;
use raftkv_kv::{Blobs, Command, FLOOR_LEVEL, FreeBudget, Machine, WriteOp};
use raftkv_net::ConnId;
use raftkv_protocol::etcd::queue::parts;
use raftkv_protocol::etcd::{Responder, number_in, revision_in, txn_of_put};
use raftkv_raft::{Entry, Index, Membership, Payload};
use std::collections::BTreeMap;
use std::time::Instant;

const MIB: usize = 1024 * 1024;

/// Revision and key of each event.
type Events = Vec<(Index, Vec<u8>)>;

#[derive(Debug)]
struct Response {
    watch_id: i64,
    revision: Index,
    compact_revision: Index,
    is_fragment: bool,
    events: Events,
    bytes: usize,
}

#[derive(Default)]
struct Client {
    room: usize,
    /// The length of a message that has begun, and its bytes so far.
    partial: Option<(usize, Vec<u8>)>,
    responses: Vec<Response>,
    is_aborted: bool,
}

impl Client {
    fn receive(&mut self, message: &[u8]) {
        let pair = |event| parts(event, 2).next().expect("a key");
        let key = |pair| (number_in(pair, 3), parts(pair, 1).next().expect("a key").to_vec());
        let response = Response {
            watch_id: number_in(message, 2) as i64,
            revision: revision_in(message),
            compact_revision: number_in(message, 5),
            is_fragment: number_in(message, 7) == 1,
            events: parts(message, 11).map(pair).map(key).collect(),
            bytes: message.len(),
        };
        assert!(response.events.iter().all(|(revision, _)| *revision <= response.revision));
        if let Some(last) = self.responses.last().filter(|last| last.is_fragment) {
            assert_eq!(last.watch_id, response.watch_id, "nothing comes between fragments");
        }
        self.responses.push(response);
    }

    fn events_of(&self, watch_id: i64) -> Events {
        let own: Vec<_> = self.responses.iter().filter(|it| it.watch_id == watch_id).collect();
        for pair in own.windows(2).filter(|pair| !pair[0].is_fragment) {
            let (last, next) = (pair[0].events.last(), pair[1].events.first());
            assert!(
                last.zip(next).is_none_or(|(last, next)| last.0 < next.0),
                "a revision is split"
            );
        }
        own.iter().flat_map(|response| response.events.clone()).collect()
    }
}

#[derive(Default)]
struct Clients(BTreeMap<CallPlace, Client>);

impl Outlet for Clients {
    fn room(&mut self, call: CallPlace) -> Option<usize> {
        Some(self.0.entry(call).or_default().room)
    }

    fn send(&mut self, call: CallPlace, bytes: Vec<u8>) {
        self.send_piece(call, Piece { begins: Some(bytes.len()), bytes, ends: true });
    }

    fn send_piece(&mut self, call: CallPlace, piece: Piece) {
        let client = self.0.entry(call).or_default();
        assert!(piece.bytes.len() <= client.room + 64, "only the header may exceed the room");
        client.room = client.room.saturating_sub(piece.bytes.len());
        if let Some(length) = piece.begins {
            assert!(client.partial.replace((length, Vec::new())).is_none(), "within a message");
        }
        if let Some((_, bytes)) = &mut client.partial {
            bytes.extend(piece.bytes);
        }
        if let Some((length, bytes)) = client.partial.take_if(|_| piece.ends) {
            assert_eq!(length, bytes.len());
            client.receive(&bytes);
        }
    }

    fn abort(&mut self, call: CallPlace) {
        self.0.entry(call).or_default().is_aborted = true;
    }

    fn wake(&mut self, _: CallPlace, _: Index) {
        unreachable!("these watches belong to clients");
    }
}

struct Bench {
    machine: Machine,
    watches: Watches,
    clients: Clients,
}

fn call(number: u32) -> CallPlace {
    (ConnId::for_test(number), 1)
}

impl Bench {
    fn new() -> Self {
        let mut bench = Bench {
            machine: Machine::default(),
            watches: Watches::default(),
            clients: Clients::default(),
        };
        let membership = Membership { level: FLOOR_LEVEL, ..Membership::default() };
        bench.apply(Payload::Members(membership.into()));
        bench
    }

    fn apply(&mut self, payload: Payload) -> Index {
        let index = self.machine.applied() + 1;
        self.machine.apply(&Entry { term: 1, index, payload }).expect("it can be applied");
        index
    }

    fn write(&mut self, op: WriteOp<'_>) -> Index {
        self.apply(Payload::Command(Command::Write { request: None, op }.to_bytes().into()))
    }

    fn put_all(&mut self, keys: &[Vec<u8>], value: &[u8]) -> Index {
        let pairs = Blobs::to_bytes(keys.iter().flat_map(|key| [key, value]));
        self.write(WriteOp::PutMany { pairs: Blobs::new(&pairs).expect("pairs") })
    }

    fn delete_all(&mut self, keys: &[Vec<u8>]) -> Index {
        let keys = Blobs::to_bytes(keys.iter().map(Vec::as_slice));
        self.write(WriteOp::DeleteMany { keys: Blobs::new(&keys).expect("keys") })
    }

    /// Makes the history long.
    fn put_through_etcd(&mut self) -> Index {
        let command = Command::txn_bytes(&txn_of_put(b"\x0a\x04etcd"), 1000);
        self.apply(Payload::Command(command.into()))
    }

    fn watch(&mut self, (number, id): (u32, i64), keys: WatchedKeys, next: Index, fragments: bool) {
        let mut watch = Watch::waking(keys, next, Instant::now());
        (watch.wanted.before_from, watch.takes_fragments) = (Some(0), fragments);
        watch.is_waking = false;
        let place: WatchPlace = (call(number).0, 1, id);
        self.watches.insert(place, watch, self.machine.store());
    }

    fn client(&mut self, number: u32) -> &mut Client {
        self.clients.0.entry(call(number)).or_default()
    }

    fn read(&mut self, number: u32, room: usize) {
        self.client(number).room = room;
        self.watches.has_room(call(number).0);
    }

    /// Ends a turn as a node does.
    fn turn(&mut self, work: usize) {
        self.machine.free_some(FreeBudget::of(usize::MAX, usize::MAX));
        let responder = Responder { cluster_id: 1, member_id: 1, raft_term: 1 };
        let (store, outlet, now) = (self.machine.store(), &mut self.clients, Instant::now());
        self.watches.feed(&mut Feed { store, outlet, responder, told_revision: 0, now, work });
    }

    /// These clients read so much in each turn, until nothing more comes. Returns the number of turns.
    fn settle(&mut self, clients: u32, room: usize) -> usize {
        for turns in 1.. {
            (0..clients).for_each(|number| self.read(number, room));
            self.turn(WORK_PER_TURN);
            if !self.watches.has_work()
                && (0..clients).all(|number| self.client(number).room == room)
            {
                return turns;
            }
        }
        unreachable!("the turns are not counted to an end")
    }
}

fn keys(prefix: &str, count: usize) -> Vec<Vec<u8>> {
    (0..count).map(|number| format!("{prefix}{number:06}").into_bytes()).collect()
}

fn at(revision: Index, keys: &[Vec<u8>]) -> Events {
    keys.iter().map(|key| (revision, key.clone())).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    /// Promise: A watch gets every event once, in order and in whole revisions, even of a delete larger
    /// than the history.
    #[test]
    fn each_watch_gets_every_change_once_and_in_order(
        steps in prop::collection::vec((0..9_u8, 0..4_u8, 1..30_000_usize, any::<u8>()), 1..60),
    ) {
        let (mut bench, mut begun, mut changed) = (Bench::new(), Vec::new(), Events::new());
        for (number, (kind, key, work, readers)) in (0_u32..).zip(steps) {
            let both = [vec![b'a' + key], vec![b'a' + (key + 1) % 4]];
            let written = &both[..=usize::from(kind % 2)];
            let index = bench.put_all(written, &vec![0; if kind > 6 { 100_000 } else { 10 }]);
            changed.extend(at(index, written));
            if number % 3 == 0 {
                let keys = WatchedKeys::new(&both[0], if kind % 4 < 2 { b"" } else { b"\0" });
                // From the past, from now on, or from the future.
                let next = (index + 3).saturating_sub(u64::from(readers % 16)).max(2);
                let place = (number % 4, i64::from(number));
                begun.push((place, keys.clone(), next));
                bench.watch(place, keys, next, readers > 127);
            }
            (0..4).filter(|it| readers & (1 << it) != 0).for_each(|it| bench.read(it, work * 3));
            bench.turn(work);
        }
        bench.settle(4, 70_000);
        for ((number, id), keys, next) in begun {
            let wanted = changed.iter().filter(|(index, key)| *index >= next && keys.contain(key));
            prop_assert_eq!(bench.client(number).events_of(id), wanted.cloned().collect::<Events>());
        }
    }
}

/// Promise: A watch gets every event once, in order and in whole revisions.
#[test]
fn a_delete_larger_than_the_history_reaches_its_watchers_whole_or_in_fragments() {
    let (mut bench, keys) = (Bench::new(), keys("k", 20_000));
    bench.machine.limit_history(MIB);
    let next = bench.put_all(&keys, &[0; 200]) + 1;
    for (number, fragments) in [(0, false), (1, true)] {
        bench.watch((number, 0), WatchedKeys::new(b"k", b"l"), next, fragments);
        bench.watch((number, 1), WatchedKeys::new(&keys[7], b""), next, fragments);
        bench.watch((number, 2), WatchedKeys::new(b"other", b""), next, fragments);
    }
    let deleted = bench.delete_all(&keys);
    let put = bench.write(WriteOp::Put { key: b"other", value: b"" });
    bench.settle(2, MIB / 4);
    for (number, messages) in [(0, 1), (1, 3)] {
        let client = bench.client(number);
        assert_eq!(client.events_of(0), at(deleted, &keys));
        assert_eq!(client.events_of(1), at(deleted, &keys[7..8]));
        assert_eq!(client.events_of(2), [(put, b"other".to_vec())]);
        assert_eq!(client.responses.iter().filter(|it| it.watch_id == 0).count(), messages);
    }
    assert!(bench.client(1).responses.iter().all(|response| response.bytes < 2 * MIB + 100));
    // The memory is freed over several turns.
    (0..5).for_each(|_| bench.turn(WORK_PER_TURN));
    assert!(bench.machine.history().bytes() <= MIB);
}

#[test]
fn a_client_that_falls_out_of_the_history_is_told_where_to_begin_again() {
    let (mut bench, keys) = (Bench::new(), keys("k", 1));
    bench.machine.limit_history(MIB);
    let next = bench.put_all(&keys, b"") + 1;
    (0..2).for_each(|number| bench.watch((number, 0), WatchedKeys::new(b"k", b"l"), next, false));
    // The second client stops in the middle of a message.
    bench.read(1, 1000);
    for _ in 0..40 {
        bench.put_all(&keys, &[0; 50_000]);
        bench.turn(WORK_PER_TURN);
    }
    assert!(bench.machine.history().bytes() <= MIB + 150_000);
    bench.settle(2, MIB);
    assert!(bench.client(1).is_aborted);
    let [Response { compact_revision, .. }] = bench.client(0).responses[..] else { panic!("one") };
    bench.watch((0, 1), WatchedKeys::new(b"k", b"l"), compact_revision, false);
    bench.settle(1, MIB);
    let revisions = bench.client(0).events_of(1).into_iter().map(|(revision, _)| revision);
    assert!(revisions.eq(compact_revision..=bench.machine.store().revision()));
}

#[test]
fn a_compaction_in_the_same_turn_cancels_only_watches_that_begin_after_it() {
    let (mut bench, keys) = (Bench::new(), keys("k", 1));
    let next = bench.put_through_etcd() + 1;
    bench.watch((0, 0), WatchedKeys::new(b"k", b"l"), next, false);
    let revisions = [(); 2].map(|()| bench.put_all(&keys, b""));
    bench.apply(Payload::Command(Command::Compact { revision: revisions[1] }.to_bytes().into()));
    bench.machine.forget_changes(revisions[1]);
    bench.watch((1, 0), WatchedKeys::new(b"k", b"l"), next, false);
    bench.settle(2, MIB);
    assert_eq!(bench.client(0).events_of(0), revisions.map(|it| (it, keys[0].clone())));
    assert!(bench.client(1).responses[0].compact_revision >= revisions[1]);
}

#[test]
fn only_small_revisions_share_a_response() {
    let (mut bench, keys) = (Bench::new(), keys("k", 1));
    let next = bench.put_all(&keys, b"") + 1;
    bench.watch((0, 0), WatchedKeys::new(b"k", b"l"), next, false);
    for length in [10, 10, 900_000, 10, 100_000, 100_000, 100_000] {
        bench.put_all(&keys, &vec![0; length]);
    }
    bench.settle(1, 4 * MIB);
    let responses = &bench.client(0).responses;
    assert_eq!(responses.iter().map(|it| it.events.len()).collect::<Vec<_>>(), [2, 1, 1, 1, 1, 1]);
    assert!(responses.iter().all(|it| it.events.len() == 1 || it.bytes < MERGED_EVENTS_BYTES_MAX));
}

#[test]
fn progress_waits_for_earlier_events_and_for_the_start_of_every_watch() {
    let (mut bench, keys) = (Bench::new(), keys("k", 1));
    let first = bench.put_all(&keys, b"");
    bench.watch((0, 0), WatchedKeys::new(b"k", b"l"), first, false);
    bench.watch((0, 1), WatchedKeys::new(b"other", b""), first + 2, false);
    bench.watches.request_progress(call(0));
    bench.settle(1, MIB);
    bench.put_all(&keys, b"");
    bench.settle(1, MIB);
    let told: Vec<_> =
        bench.client(0).responses.iter().map(|it| (it.watch_id, it.revision)).collect();
    assert_eq!(told, [(0, first), (0, first + 1), (-1, first + 1)]);
}

/// One pass through these 40,000 changes takes about two turns.
#[test]
fn watches_that_resume_share_a_scan_or_skip_what_they_do_not_want() {
    let (mut bench, watched) = (Bench::new(), keys("w", 300));
    let first = bench.put_through_etcd() + 1;
    keys("other", 40_000).chunks(100).for_each(|keys| _ = bench.put_all(keys, b""));
    let last = bench.put_all(&watched, b"");
    for (id, key) in (0..).zip(&watched) {
        bench.watch((0, id), WatchedKeys::new(key, b""), first + id as Index, false);
    }
    assert!(bench.settle(1, MIB) <= 6);
    assert!(
        (0..300).all(|id| bench.client(0).events_of(id) == at(last, &watched[id as usize..][..1]))
    );
    bench.watch((1, 0), WatchedKeys::new(&watched[0], b""), first, false);
    bench.read(1, MIB);
    bench.turn(WORK_PER_TURN / 16);
    assert_eq!(bench.client(1).events_of(0), at(last, &watched[..1]));
}
