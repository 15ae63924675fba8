use super::*;
use crate::collections::Layout;
use crate::redis::{Invocation, RedisOp, Writing};
use crate::{Loader, Machine, RequestId, TimedOp, VERSIONS_LEVEL};
use raftkv_raft::{Entry, Membership, Payload};
use std::rc::Rc;

const NEGATIVE: LeaseId = -5_i64 as LeaseId;

fn apply(machine: &mut Machine, payload: Payload) -> Option<Outcome> {
    let entry = Entry { term: 1, index: machine.applied() + 1, payload };
    machine.apply(&entry).expect("a valid entry").map(|executed| executed.outcome)
}

fn machine() -> Machine {
    let mut machine = Machine::default();
    for _ in 0..10 {
        apply(&mut machine, Payload::Noop);
    }
    let membership = Membership { level: VERSIONS_LEVEL, ..Membership::default() };
    apply(&mut machine, Payload::Members(Rc::new(membership)));
    machine
}

fn write(machine: &mut Machine, op: WriteOp<'_>) {
    apply(machine, Payload::Command(Command::Write { request: None, op }.to_bytes().into()));
}

fn accepts(machine: &mut Machine, id: u64, step: LoadStep<'_>) -> bool {
    let is_document = |it: &Record<'_>| matches!(it, Record::Begin(Layout::Json));
    let level = match &step {
        LoadStep::Records { records, .. } if records.iter().any(is_document) => crate::LEVEL_12,
        LoadStep::Open | LoadStep::Records { .. } | LoadStep::Close => COLLECTIONS_LEVEL,
        _ => LARGE_LEVEL,
    };
    let command = Load { id, step }.to_bytes();
    assert_eq!(Command::level(&command), level);
    apply(machine, Payload::Command(command.into())) == Some(Outcome::Swapped(true))
}

fn begin(above: Index) -> LoadStep<'static> {
    LoadStep::Begin { above, existing: ExistingKeys::Refuse, is_exclusive: false }
}

fn keys(key: &[u8], stay: Stay) -> LoadStep<'_> {
    LoadStep::Keys(vec![LoadedKey { key, value: b"v", created: 2, modified: 7, version: 3, stay }])
}

fn counts(machine: &Machine, key: &[u8]) -> (Index, Index, u64) {
    let stat = machine.store().stat(key).expect("the key exists");
    (stat.create_revision, stat.mod_revision, stat.version)
}

fn rest_of_snapshot(machine: &mut Machine) -> Machine {
    let mut loader = Loader::default();
    loop {
        let (piece, is_last) = machine.snapshot_piece(64);
        loader.feed(&piece).expect("a valid piece");
        if is_last {
            return loader.finish().expect("a whole snapshot");
        }
    }
}

fn reloaded(machine: &mut Machine) -> Machine {
    machine.begin_snapshot();
    rest_of_snapshot(machine)
}

#[test]
fn no_entry_removes_an_expired_key_while_a_load_follows() {
    let (mut machine, id) = (machine(), FOLLOWING_TAG << FOLLOWING_TAG_SHIFT);
    let membership = Membership { level: crate::LEVEL_8, ..Membership::default() };
    apply(&mut machine, Payload::Members(Rc::new(membership)));
    assert!(accepts(&mut machine, id, begin(100)));
    assert!(accepts(&mut machine, id, keys(b"k", Stay::until(5))));
    let mut machine = reloaded(&mut machine);
    let sweep = |keys_max| WriteOp::Timed { stamp: 9, op: TimedOp::RemoveExpired { keys_max } };
    [1, u32::MAX].into_iter().for_each(|keys_max| write(&mut machine, sweep(keys_max)));
    apply(
        &mut machine,
        Payload::Command(crate::RemoveDue { stamp: 9, key: b"k" }.to_bytes().into()),
    );
    assert_eq!(machine.store().total_keys(), 1);
    assert!(accepts(&mut machine, id, LoadStep::Finish { above: 0 }));
    write(&mut machine, sweep(1));
    assert_eq!(machine.store().total_keys(), 0);
}

fn set_level(machine: &mut Machine, level: FeatureLevel) {
    apply(machine, Payload::Members(Rc::new(Membership { level, ..Membership::default() })));
}

fn follows(machine: &mut Machine, id: u64, step: FollowStep<'_>) -> bool {
    apply(machine, Payload::Command(step.to_command(id).into())) == Some(Outcome::Swapped(true))
}

fn follow(session: u64, successor_of: u64) -> FollowStep<'static> {
    FollowStep::Begin { session, redis: Default::default(), replaces: true, successor_of }
}

/// A machine in the first copy of import 7, and the session of that import.
fn replica() -> (Machine, u64) {
    let mut machine = machine();
    set_level(&mut machine, LEVEL_9);
    apply(&mut machine, Payload::Command(Command::OpenSession.to_bytes().into()));
    let session = machine.applied();
    assert!(follows(&mut machine, 7, follow(session, 0)));
    (machine, session)
}

fn may_put(machine: &mut Machine, session: Option<u64>) -> bool {
    let request = session.map(|session| RequestId { session, sequence: machine.applied() });
    let command = Command::Write { request, op: WriteOp::Put { key: b"k", value: b"v" } };
    apply(machine, Payload::Command(command.to_bytes().into())) == Some(Outcome::Put)
}

#[test]
fn either_the_import_may_write_or_all_others() {
    let (mut machine, session) = replica();
    let promote = FollowStep::Promote { keeps_incomplete: false };
    write(&mut machine, WriteOp::Flush);
    assert!(!follows(&mut machine, 1, promote));
    assert!(accepts(&mut machine, 7, LoadStep::Finish { above: 0 }));
    let mut machine = reloaded(&mut machine);
    assert!(may_put(&mut machine, Some(session)) && !may_put(&mut machine, None));
    assert!(!accepts(&mut machine, 8, begin(0)) && !accepts(&mut machine, 8, LoadStep::Open));
    assert!(follows(&mut machine, 1, promote));
    assert!(!may_put(&mut machine, Some(session)) && may_put(&mut machine, None));
    // Neither a late copy of its first step nor a copy after a gap empties the store.
    assert!(!follows(&mut machine, 7, follow(session, 0)));
    assert!(!follows(&mut machine, 8, follow(session, 7)));
    assert!(!follows(&mut machine, 7, FollowStep::CutOver { attempt: 0 }));
    assert_eq!(machine.store().total_keys(), 1);
    set_level(&mut machine, LEVEL_9 - 1);
    assert_eq!(machine.level(), LEVEL_9 - 1);
}

#[test]
fn a_cut_over_is_either_done_or_cancelled() {
    let (mut machine, _) = replica();
    assert!(!follows(&mut machine, 7, FollowStep::CutOver { attempt: 0 }));
    assert!(accepts(&mut machine, 7, LoadStep::Finish { above: 0 }));
    for (step, is_accepted) in [
        (FollowStep::Cancel { attempt: 0 }, true),
        (FollowStep::Cancel { attempt: 0 }, true),
        (FollowStep::CutOver { attempt: 0 }, false),
        (FollowStep::CutOver { attempt: 1 }, true),
        (FollowStep::Cancel { attempt: 1 }, false),
        (FollowStep::CutOver { attempt: 1 }, true),
    ] {
        assert_eq!(follows(&mut machine, 7, step), is_accepted, "{step:?}");
        machine = reloaded(&mut machine);
    }
}

#[test]
fn the_sessions_of_others_do_not_displace_that_of_an_idle_import() {
    let (mut machine, session) = replica();
    for _ in 0..crate::SESSIONS_MAX {
        apply(&mut machine, Payload::Command(Command::OpenSession.to_bytes().into()));
        assert!(follows(&mut machine, 7, FollowStep::KeepAlive));
    }
    assert!(may_put(&mut machine, Some(session)));
}

#[test]
fn the_copy_of_an_older_import_can_be_kept() {
    let (mut machine, id) = (machine(), FOLLOWING_TAG << FOLLOWING_TAG_SHIFT);
    assert!(accepts(&mut machine, id, begin(100)));
    assert!(accepts(&mut machine, id, keys(b"k", Stay::until(5))));
    set_level(&mut machine, LEVEL_9);
    assert!(!accepts(&mut machine, id + 1, begin(0)));
    assert!(!follows(&mut machine, 1, FollowStep::Promote { keeps_incomplete: false }));
    assert!(follows(&mut machine, 1, FollowStep::Promote { keeps_incomplete: true }));
    assert!(!machine.is_expiry_suspended() && machine.store().total_keys() == 1);
}

#[test]
fn keys_keep_their_revisions_and_later_writes_get_higher_ones() {
    let mut machine = machine();
    assert!(accepts(&mut machine, 1, begin(5_000_000_000)));
    let lease = LoadedLease { id: NEGATIVE, ttl_ms: 9000, left_ms: 1000 };
    assert!(accepts(&mut machine, 1, LoadStep::Leases(vec![lease])));
    assert!(accepts(&mut machine, 1, keys(b"k", Stay::with_lease(NEGATIVE))));
    let mut machine = reloaded(&mut machine);
    assert!(machine.is_incomplete());
    assert!(accepts(&mut machine, 1, LoadStep::Finish { above: 6_000_000_000 }));
    let mut machine = reloaded(&mut machine);
    assert!(!machine.is_incomplete());
    assert_eq!((machine.store().revision(), machine.level()), (6_000_000_001, LARGE_LEVEL));
    assert_eq!(counts(&machine, b"k"), (2, 7, 3));
    assert_eq!(machine.store().lease_of(b"k"), Some(NEGATIVE));
    write(&mut machine, WriteOp::Put { key: b"k", value: b"w" });
    assert_eq!(counts(&reloaded(&mut machine), b"k"), (2, 6_000_000_002, 4));
    assert!(machine.store().changes_since(7).is_err());
}

#[test]
fn a_cluster_that_is_further_keeps_its_revisions_and_its_level() {
    let mut machine = machine();
    for step in [begin(7), keys(b"k", Stay::FOREVER), LoadStep::Finish { above: 7 }] {
        assert!(accepts(&mut machine, 1, step));
    }
    assert_eq!((machine.store().revision(), machine.level()), (machine.applied(), VERSIONS_LEVEL));
    assert_eq!(counts(&machine, b"k"), (2, 7, 3), "although it is older than the level");
}

#[test]
fn an_interrupted_load_is_repeated_unless_that_would_lose_a_write() {
    let mut machine = machine();
    assert!(accepts(&mut machine, 1, begin(100)));
    assert!(accepts(&mut machine, 1, keys(b"first", Stay::FOREVER)));
    assert!(accepts(&mut machine, 1, begin(100)) && machine.store().len() == 1, "a retry");
    assert!(accepts(&mut machine, 2, begin(100)) && machine.store().is_empty());
    assert!(!accepts(&mut machine, 1, keys(b"late", Stay::FOREVER)));
    assert!(!accepts(&mut machine, 1, LoadStep::Finish { above: 100 }));

    write(&mut machine, WriteOp::Put { key: b"k", value: b"of a client" });
    assert!(accepts(&mut machine, 2, keys(b"k", Stay::FOREVER)));
    assert_eq!(machine.store().get(b"k").as_deref(), Some(&b"of a client"[..]));
    assert!(!accepts(&mut reloaded(&mut machine), 3, begin(100)));
    for (id, existing, keys) in [(3, ExistingKeys::Resume, 1), (4, ExistingKeys::Replace, 0)] {
        assert!(accepts(
            &mut machine,
            id,
            LoadStep::Begin { above: 100, existing, is_exclusive: false }
        ));
        assert_eq!(machine.store().len(), keys);
    }
    write(&mut machine, WriteOp::Flush);
    assert!(!machine.is_incomplete());
}

/// A snapshot tells newer keys by their revisions, and those of loaded keys are old.
#[test]
fn a_snapshot_leaves_out_keys_that_are_loaded_while_it_is_taken() {
    let mut machine = machine();
    assert!(accepts(&mut machine, 1, begin(100)));
    assert!(accepts(&mut machine, 1, keys(b"a", Stay::FOREVER)));
    let digest = machine.digest();
    machine.begin_snapshot();
    assert!(accepts(&mut machine, 1, keys(b"b", Stay::FOREVER)));
    assert!(accepts(&mut machine, 1, keys(b"c", Stay::FOREVER)));
    write(&mut machine, WriteOp::Put { key: b"c", value: b"changed" });
    assert_eq!(rest_of_snapshot(&mut machine).digest(), digest);
}

#[test]
fn a_key_from_the_future_is_refused() {
    let mut machine = machine();
    assert!(accepts(&mut machine, 1, begin(0)));
    let stay = Stay::FOREVER;
    let key = LoadedKey { key: b"k", value: b"", created: 1, modified: 100, version: 1, stay };
    assert!(!accepts(&mut machine, 1, LoadStep::Keys(vec![key])));
}

#[test]
fn a_new_cluster_begins_above_the_revision_without_an_offset() {
    let mut machine = machine();
    assert!(accepts(&mut machine, 1, LoadStep::Raise { above: 1000 }));
    let membership = Rc::clone(machine.membership());
    machine.begin_cluster(machine.applied_revision() + 10, membership);
    assert_eq!((machine.applied(), machine.applied_revision()), (1011, 1011));
    assert_eq!(machine.level(), VERSIONS_LEVEL);
}

/// An observer of an election watches from the revision in the header of a read, not from the next one.
#[test]
fn a_watch_can_begin_at_the_first_revision_after_a_load_and_in_a_new_cluster() {
    let has_present_events = |machine: &mut Machine| {
        let revision = machine.store().revision();
        [&reloaded(machine), &*machine].map(|it| it.store().events_since(revision).is_ok())
    };
    let mut machine = machine();
    assert!(accepts(&mut machine, 1, begin(100)));
    assert!(accepts(&mut machine, 1, keys(b"k", Stay::FOREVER)));
    assert_eq!(has_present_events(&mut machine), [false; 2], "the loaded key is no event");
    assert!(accepts(&mut machine, 1, LoadStep::Finish { above: 0 }));
    assert_eq!(has_present_events(&mut machine), [true; 2]);
    let membership = Rc::clone(machine.membership());
    machine.begin_cluster(machine.applied_revision() + 10, membership);
    assert_eq!(has_present_events(&mut machine), [true; 2]);
}

fn records<'a>(sequence: u64, records: &[Record<'a>]) -> LoadStep<'a> {
    LoadStep::Records { sequence, on_existing: super::OnExisting::Yield, records: records.to_vec() }
}

fn opened() -> Machine {
    let mut machine = machine();
    assert!(accepts(&mut machine, 1, begin(100)) && accepts(&mut machine, 1, LoadStep::Open));
    machine
}

fn at(db: u16, expires_at: u64) -> Destination<'static> {
    Destination { db, key: b"k", expires_at }
}

fn expire(machine: &mut Machine) {
    write(machine, WriteOp::Timed { stamp: 1000, op: TimedOp::RemoveExpired { keys_max: 100 } });
}

fn redis(machine: &mut Machine, line: &str) {
    let (name, args) = line.split_once(' ').expect("it has arguments");
    let args: Vec<_> = args.split(' ').map(str::as_bytes).collect();
    let words = &Invocation::encode_words(name, &args);
    let invocation = Invocation::new(crate::redis::row_named(name), words, 1024);
    write(machine, RedisOp::to_write(0, Writing::Command(invocation)));
}

#[test]
fn a_collection_appears_whole_despite_repeated_steps_snapshots_and_its_expiry_time() {
    let mut machine = opened();
    let first = records(1, &[Record::Begin(Layout::List), Record::Element(b"", b"a")]);
    let second = records(2, &[Record::More(b"b"), Record::Element(b"", b"c")]);
    let last = records(3, &[Record::End(at(5, 1))]);
    assert!(!accepts(&mut machine, 1, second.clone()), "it is too early");
    assert!(accepts(&mut machine, 1, first.clone()));
    machine.begin_snapshot();
    assert!(accepts(&mut machine, 1, second.clone()));
    let mut machine = rest_of_snapshot(&mut machine);
    for step in [LoadStep::Open, first.clone(), second.clone(), second] {
        assert!(accepts(&mut machine, 1, step));
        expire(&mut machine);
        assert_eq!((machine.store().total_keys(), machine.level()), (0, COLLECTIONS_LEVEL));
    }
    assert!(accepts(&mut machine, 1, last.clone()));
    let slot = machine.store().database(5).and_then(|it| it.collection(b"k")).expect("it is whole");
    assert_eq!(format!("{:?}", slot.collection), r#"List{"": "ab", "": "c"}"#);
    expire(&mut machine);
    for step in [first, last, LoadStep::Finish { above: 0 }] {
        assert!(accepts(&mut machine, 1, step));
    }
    assert!(!machine.store().has_redis_data());
}

#[test]
fn interrupted_records_are_repeated_unless_that_would_lose_a_write_to_a_collection() {
    let mut machine = opened();
    let strings = [Record::String(at(0, 1), b"v"), Record::String(at(1, 0), b"v")];
    assert!(accepts(&mut machine, 1, records(1, &strings)));
    expire(&mut machine);
    assert!(accepts(&mut machine, 2, begin(100)) && machine.store().total_keys() == 0);
    assert!(
        !accepts(&mut machine, 1, LoadStep::Open) && !accepts(&mut machine, 1, records(2, &[]))
    );

    assert!(accepts(&mut machine, 2, LoadStep::Open));
    redis(&mut machine, "rpush k job");
    assert!(accepts(&mut machine, 2, records(1, &strings)) && machine.store().is_collection(b"k"));
    assert!(!accepts(&mut reloaded(&mut machine), 3, begin(100)));
    write(&mut machine, WriteOp::Flush);
    assert!(machine.is_incomplete(), "database 1 still has a part");
}

#[test]
fn records_in_a_wrong_order_end_their_sequence() {
    let (list, end) = (Record::Begin(Layout::List), Record::End(at(0, 0)));
    for wrong in
        [[list, end], [list, list], [list, Record::More(b"a")], [Record::Element(b"", b""), end]]
    {
        let mut machine = opened();
        assert!(!accepts(&mut machine, 1, records(1, &wrong)) && !machine.store().has_redis_data());
    }
}

/// Damages the elements of real collections, because random ones would hardly be looked at.
#[test]
fn no_command_crashes_on_wrong_elements() {
    const COMMANDS: &str = "hset k a 1 b 2 c 3;hpexpireat k 500 fields 2 a b;sadd k a b c;\
        zadd k 1 a 2 b 3 c;xadd k 1-1 f v;xadd k 2-1 f v;xgroup|create k g 0;\
        xreadgroup group g c streams k >;hgetall k;hscan k 0 count 1;hrandfield k -3;hdel k a;\
        hpttl k fields 1 a;smembers k;spop k;srandmember k 2;sinterstore d k k;\
        zrange k 0 -1 withscores;\
        zrank k a;zrevrank k b;zrangebyscore k -inf +inf;zrevrangebyscore k +inf -inf;zcount k 0 9;\
        zrangebylex k - +;zpopmax k 2;zpopmin k 9;zincrby k 1 a;zremrangebyscore k -inf +inf;\
        zremrangebyrank k 0 -1;zunionstore d 1 k;zrandmember k -3;zscan k 0;sort k alpha;xrange k - +;\
        xrevrange k + -;xinfo|stream k full;xinfo|stream k;xinfo|groups k;xinfo|consumers k g;\
        xpending k g;\
        xpending k g - + 9 c;xautoclaim k g d 0 0;xclaim k g d 0 1-1;xack k g 1-1;xtrim k maxlen 0;\
        xreadgroup group g c streams k 0;xgroup|delconsumer k g c;xgroup|destroy k g;xdel k 1-1";
    let commands: Vec<&str> = COMMANDS.split(';').collect();
    let mut random = fastrand::Rng::with_seed(1);
    for round in 0..400 {
        let (mut source, mut machine) = (machine(), opened());
        commands[[0, 2, 3, 4][round % 4]..8].iter().for_each(|line| redis(&mut source, line));
        let real = &source.store().collection(b"k").expect("it was written").collection;
        let mut elements: Vec<_> =
            real.iter(0..99).map(|it| [it.0.to_vec(), it.1.to_vec()]).collect();
        for _ in 0..3 {
            let at = random.usize(..elements.len());
            let bytes = &mut elements[at][random.usize(..2)];
            match (random.u8(..3), random.usize(..=bytes.len())) {
                (0, at) => bytes.truncate(at),
                (1, at) => bytes[at..].fill(u8::MAX),
                (_, at) => bytes.insert(at, random.u8(..6)),
            }
        }
        let layout = Layout::from_byte(random.u8(..28)).unwrap_or(real.layout());
        let mut all = vec![Record::Begin(layout)];
        all.extend(elements.iter().map(|[key, value]| Record::Element(key, value)));
        all.push(Record::End(at(0, 0)));
        assert!(accepts(&mut machine, 1, records(1, &all)));
        (0..80).for_each(|_| redis(&mut machine, commands[random.usize(..commands.len())]));
        expire(&mut machine);
        assert_eq!(reloaded(&mut machine).digest(), machine.digest());
    }
}

#[test]
fn an_exclusive_load_refuses_writes_across_a_snapshot_until_it_is_aborted_or_the_level_falls() {
    let step = |machine: &mut Machine, id, step| {
        let command = Load { id, step }.to_bytes();
        assert_eq!(Command::level(&command), LEVEL_10);
        apply(machine, Payload::Command(command.into())) == Some(Outcome::Swapped(true))
    };
    let set_level = |machine: &mut Machine, level| {
        apply(machine, Payload::Members(Rc::new(Membership { level, ..Membership::default() })));
    };
    let takes_writes = |machine: &mut Machine| {
        write(machine, WriteOp::Put { key: b"theirs", value: b"v" });
        machine.store().stat(b"theirs").is_some()
    };
    let begin = |existing| LoadStep::Begin { above: 100, existing, is_exclusive: true };
    let mut machine = machine();
    set_level(&mut machine, LEVEL_10);
    assert!(step(&mut machine, 1, begin(ExistingKeys::Refuse)));
    assert!(accepts(&mut machine, 1, keys(b"old", Stay::FOREVER)));
    let mut machine = reloaded(&mut machine);
    assert!(!takes_writes(&mut machine));
    assert!(
        step(&mut machine, 2, begin(ExistingKeys::Refuse)),
        "a refused write is in no one's way"
    );
    assert!(accepts(&mut machine, 2, keys(b"k", Stay::FOREVER)));

    assert!(step(&mut machine, 3, LoadStep::Abort) && !step(&mut machine, 3, LoadStep::Abort));
    assert!(!accepts(&mut machine, 2, keys(b"late", Stay::FOREVER)));
    assert!(takes_writes(&mut machine) && machine.store().total_keys() == 2);

    assert!(step(&mut machine, 4, begin(ExistingKeys::Replace)) && !takes_writes(&mut machine));
    set_level(&mut machine, LEVEL_9);
    assert!(takes_writes(&mut machine) && machine.is_incomplete());
}
