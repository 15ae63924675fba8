//! What a release has logged keeps its results. `a6c336ad.entries` has entries of every opcode up to
//! feature level 7, each with the outcome, the digest and the revision that the release gave. A replay
//! must give the same. `src/kv/redis/tests/pinned/` records and replays the files of later releases.

mod entries;

use raftkv_kv::{Command, Machine};
use raftkv_raft::{Entry, Membership, Payload};
use raftkv_util::codec::{Reader, put_blob, put_u64};
use std::rc::Rc;
use xxhash_rust::xxh3::xxh3_64;

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/core/kv/pinned");

/// The members have agreed on this level. With 0, versions are not counted, as in an upgraded cluster.
fn machine_at(level: u16) -> Machine {
    let payload = Payload::Members(Rc::new(Membership { level, ..Membership::default() }));
    let mut machine = Machine::default();
    machine.apply(&Entry { term: 1, index: 1, payload }).expect("the level is known");
    machine
}

/// The hash of the encoded outcome, the digest and the revision.
fn apply(machine: &mut Machine, command: &[u8]) -> [u64; 3] {
    let entry =
        Entry { term: 1, index: machine.applied() + 1, payload: Payload::Command(command.into()) };
    let executed = machine.apply(&entry).expect("a release has logged it").expect("a command");
    let mut outcome = executed.index.to_be_bytes().to_vec();
    executed.outcome.encode(&mut outcome);
    [xxh3_64(&outcome), machine.digest(), machine.store().revision()]
}

#[test]
fn the_entries_of_release_a6c336ad_keep_their_results() {
    let file = std::fs::read(format!("{DIRECTORY}/a6c336ad.entries")).expect("the fixture");
    let (mut reader, mut machines) = (Reader::new(&file), [0, 7].map(machine_at));
    while !reader.rest().is_empty() {
        let command = reader.blob("command").expect("the fixture is whole");
        for machine in &mut machines {
            let expected = [(); 3].map(|()| reader.u64("result").expect("the fixture is whole"));
            let (index, level) = (machine.applied() + 1, machine.membership().level);
            let decoded = || Command::decode(command);
            assert_eq!(
                apply(machine, command),
                expected,
                "entry {index} at level {level}: {:?}",
                decoded()
            );
        }
    }
    assert!(machines[0].applied() > entries::COUNT as u64);
}

/// Run it in a checkout of the release, and name the file after that. Earlier files never change.
#[test]
#[ignore = "writes entries of the feature levels up to 7"]
fn written_anew() {
    let (mut file, mut machines) = (Vec::new(), [0, 7].map(machine_at));
    let mut generator = entries::Generator::new();
    for _ in 0..entries::COUNT {
        let command = generator.next(&machines[1]);
        put_blob(&mut file, &command);
        for machine in &mut machines {
            apply(machine, &command).into_iter().for_each(|number| put_u64(&mut file, number));
        }
    }
    std::fs::write(format!("{DIRECTORY}/new.entries"), file).expect("the directory is writable");
}
