//! Snapshots of collections and databases.

use super::*;

#[test]
fn a_snapshot_in_pieces_is_the_state_at_its_start_and_loads_cut_anywhere() {
    for seed in 0..30 {
        let (mut machine, mut twin) = (filled(seed, 80), filled(seed, 80));
        let (frozen, state) = (snapshot(&mut twin), contents(&twin));
        assert!(frozen.len() <= machine.snapshot_bytes(), "seed {seed}: the estimate is too low");
        let (mut rng, mut taken) = (fastrand::Rng::with_seed(!seed), Vec::new());
        machine.begin_snapshot();
        loop {
            let (piece, is_last) = machine.snapshot_piece(rng.usize(1..400));
            taken.extend(piece);
            if is_last {
                break;
            }
            let flushes = rng.u32(0..40) == 0;
            let command = if flushes { single(0, "FLUSHALL") } else { any_command(&mut rng) };
            assert_eq!(apply(&mut machine, &command), apply(&mut twin, &command), "seed {seed}");
            free_all(&mut machine);
        }
        assert!(taken == frozen, "seed {seed}");
        assert_eq!(contents(&machine), contents(&twin), "seed {seed}");
        for piece_bytes in [1, rng.usize(2..100)] {
            let loaded = load(taken.chunks(piece_bytes)).expect("it is sound");
            assert_eq!(contents(&loaded), state, "seed {seed}");
        }
    }
}

/// The file's checksums find all damage. The digest covers neither users nor the indexes of changes.
#[test]
fn a_damaged_snapshot_is_refused_or_has_the_same_elements() {
    let mut machine = Machine::default();
    let writes = "rpush l a b; hset h a 1 b 2; hpexpire h 900 fields 1 a; zadd z 1 a; PEXPIRE z 900; \
                  xadd x 1-1 f v; xgroup|create x g 0; xreadgroup group g c streams x >; SET k v";
    writes.split("; ").for_each(|line| drop(apply(&mut machine, &single(0, line))));
    apply(&mut machine, &transaction(&lines(2, &["sadd s a b", "SET k v"]), ANSWER_BYTES));
    let (sound, mut refused) = (snapshot(&mut machine), 0);
    let digest = machine.store().digest();
    for at in 0..sound.len() {
        assert!(load(sound[..at].chunks(50)).is_none(), "it ends after {at} bytes");
        for bit in [1, 0x80] {
            let mut damaged = sound.clone();
            damaged[at] ^= bit;
            match load(damaged.chunks(50)) {
                Some(loaded) => assert_eq!(loaded.store().digest(), digest, "byte {at}"),
                None => refused += 1,
            }
        }
    }
    assert!(refused > sound.len(), "{refused} of {} are refused", 2 * sound.len());
}
