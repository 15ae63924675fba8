//! A recording of a command leaves the same state as its execution.

use super::{any_line, with_words};
use crate::kv::redis::{Bounds, Db, Invocation, Keyspace, Recording, Recordings, Run, Writable};
use crate::kv::{FeatureLevel, LEVEL_10, Store};
use crate::raft::{Index, Position};

struct Recorded<'a>(Writable<'a>, Recording);

impl Keyspace for Recorded<'_> {
    fn to_read(&mut self, db: Db, key: &[u8]) -> Result<Option<&Store>, String> {
        self.0.to_read(db, key)
    }

    fn to_write(&mut self, db: Db, key: &[u8]) -> Result<(&mut Store, Index), String> {
        self.0.to_write(db, key)
    }

    fn is_read_only(&self) -> bool {
        false
    }

    fn agreed_level(&self) -> FeatureLevel {
        LEVEL_10
    }

    fn wants_events(&self) -> bool {
        self.1.has_events()
    }

    fn recording(&mut self) -> Option<&mut Recording> {
        Some(&mut self.1)
    }
}

fn new_store() -> Store {
    let mut store = Store::default();
    store.set_agreed_level(LEVEL_10);
    store
}

fn scripted<T>(line: &str, at: Index, then: impl FnOnce(&Invocation<'_>) -> T) -> T {
    with_words(line, |command| then(&Invocation { moment: Some((at, at)), ..command }))
}

fn record(store: &mut Store, db: Db, line: &str, at: Index) -> Recording {
    let recording = Recording::for_store(store);
    let mut keyspace = Recorded(Writable(store, at), recording);
    keyspace.1.begin_command(at);
    scripted(line, at, |command| {
        Run::new((db, command), (0, 0), &keyspace, Bounds::NONE).resume(&mut keyspace, u64::MAX)
    });
    keyspace.1.end_command(true);
    keyspace.1
}

#[test]
fn a_leader_stays_like_its_follower_even_if_its_scripts_see_other_keys() {
    let (mut installed, mut executed) = (0, 0);
    for seed in 0..60 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let [mut scratch, mut leader, mut follower] = [(); 3].map(|()| new_store());
        let take_events = |store: &mut Store| {
            let events = store.take_events(seed % 3 > 0).unwrap_or_default();
            Vec::from_iter(events.iter().map(|it| (it.db, it.name, it.key.to_vec())))
        };
        for store in [&mut scratch, &mut leader, &mut follower] {
            take_events(store);
        }
        for at in 1..150 {
            let (db, line) = any_line(&mut rng);
            if line.starts_with(char::is_uppercase) {
                continue;
            }
            let mut recording = record(&mut scratch, db, &line, at);
            if seed % 2 == 1 && rng.u32(0..20) == 0 {
                continue;
            }
            record(&mut follower, db, &line, at);
            if scripted(&line, at, |command| recording.install(&mut leader, (db, command), at)) {
                installed += 1;
            } else {
                record(&mut leader, db, &line, at);
                executed += 1;
            }
            let state = |store: &Store| {
                let version = |key: &str| store.database(db).map(|it| it.modified(key.as_bytes()));
                (store.digests(), super::KEYS.map(|key| version(key).unwrap_or(0)))
            };
            assert_eq!(state(&leader), state(&follower), "seed {seed}: {line}");
            assert_eq!(take_events(&mut leader), take_events(&mut follower), "seed {seed}: {line}");
        }
    }
    assert!(installed > 2000 && executed > 500, "{installed}, {executed}");
}

#[test]
fn a_command_is_executed_if_a_listener_has_come_since_its_recording() {
    let (mut recording, mut store) =
        (record(&mut new_store(), 0, "xadd x 1-1 f v", 1), new_store());
    store.take_events(true);
    assert!(!scripted("xadd x 1-1 f v", 1, |command| recording.install(
        &mut store,
        (0, command),
        1
    )));
}

#[test]
fn the_entry_of_another_leader_gets_no_recording() {
    let mut recordings = Recordings::default();
    for (index, term) in [(5, 1), (6, 1), (9, 1), (7, 3)] {
        recordings.add(Position { index, term }, record(&mut new_store(), 0, "xadd x 1-1 f v", 1));
    }
    let found = [(4, 1), (5, 1), (6, 2), (7, 3), (9, 3)]
        .map(|(index, term)| recordings.take(Position { index, term }).is_some());
    assert_eq!(found, [false, true, false, true, false]);
}
