//! The log may have any words, and a restore may bring any elements.

use super::*;
use crate::collections::{Collection, Layout};
use crate::store::{Data, Stored};
use crate::{EntryMoment, Stay, Store};

const ODD_WORDS: &str = "0 -1 - + * $ > ( [ (1 nan inf -inf 1e400 9223372036854775807 \
    -9223372036854775808 18446744073709551615 18446744073709551615-18446744073709551615 0-0 5-* \
    count limit fields streams rev byscore bylex withscores store get by nx ~ l h s z x";

fn odd_line(rng: &mut fastrand::Rng) -> Line {
    // A typed operation has no words in the log.
    let mut lines = std::iter::repeat_with(|| any_line(rng));
    let (db, line) = lines.find(|it| it.1.starts_with(char::is_lowercase)).expect("they go on");
    let mut words: Vec<&str> = line.split(' ').collect();
    for _ in 0..rng.u32(1..4) {
        let odd = rng.choice(ODD_WORDS.split(' ').collect::<Vec<_>>()).expect("there are some");
        let at = rng.usize(1..=words.len().min(9));
        match rng.u32(0..6) {
            0 => words.truncate(at),
            1 => words.insert(at, odd),
            _ => drop(words.splice(at..words.len().min(at + 1), [odd])),
        }
    }
    (db, words.join(" "))
}

/// Promise: No command or restored element crashes a node.
#[test]
fn wrong_words_never_panic_and_an_error_changes_nothing() {
    let mut errors = 0;
    for seed in 0..20 {
        let (mut machine, mut rng) = (filled(seed, 100), fastrand::Rng::with_seed(!seed));
        for _ in 0..1000 {
            let (line, before) = (odd_line(&mut rng), machine.digest());
            let outcome = apply(&mut machine, &with_op(&line, encode));
            if matches!(outcome, Outcome::Etcd(Ok(reply)) if reply[0] == b'-') {
                assert_eq!(machine.digest(), before, "seed {seed}: {line:?}");
                errors += 1;
            }
        }
    }
    assert!(errors > 5000, "{errors} errors");
}

/// Some elements are cut, repeated, missing, out of order or of extreme numbers, or have another layout.
fn malformed(sound: &Collection, rng: &mut fastrand::Rng) -> Collection {
    let other = Layout::from_byte(rng.u8(0..28)).unwrap_or(sound.layout());
    let mut collection = Collection::new(other);
    let odds = 2 * sound.len().clamp(4, 40);
    for (key, value) in sound.iter(0..sound.len()) {
        let (key, value) = (&*key, &*value);
        let rank = rng.usize(0..=collection.len());
        match rng.usize(0..odds) {
            0 => {}
            1 => collection.push(&key[..rng.usize(0..=key.len())], value),
            2 => collection.push(key, &value[..rng.usize(0..=value.len())]),
            3 => collection.push(key, &[0xff; 40][..rng.usize(8..40)]),
            4 => collection.push(&[&key[..key.len().min(1)], &[0xff; 16]].concat(), value),
            5 => collection.insert_at(rank, key, value),
            6 => (0..2).for_each(|_| collection.push(key, value)),
            _ => collection.push(key, value),
        }
    }
    collection
}

/// Promise: No command or restored element crashes a node.
#[test]
fn malformed_elements_never_panic() {
    let mut replies = 0;
    for seed in 0..20 {
        let (sound, mut rng) = (filled(seed, 200), fastrand::Rng::with_seed(!seed));
        for index in 1..50 {
            let (mut store, at) = (Store::default(), EntryMoment { index, now_ms: 100 * index });
            for slot in sound.store().collections().iter(0..usize::MAX).map(|record| record.slot())
            {
                let data = Data::Collection(malformed(&slot.collection, &mut rng));
                store.set_stored(&slot.key, Stored { data, stay: Stay::FOREVER }, index);
            }
            for _ in 0..30 {
                let outcome = with_op(&(0, any_line(&mut rng).1), |op| store.apply(op, at));
                replies += usize::from(matches!(outcome, Outcome::Etcd(Ok(it)) if it[0] != b'-'));
            }
            store.apply(
                WriteOp::Timed { stamp: 0, op: TimedOp::RemoveExpired { keys_max: 99 } },
                at,
            );
        }
    }
    assert!(replies > 10_000, "{replies} commands have worked on them");
}

/// Such entries may be in the log of an earlier release, which has answered them with an error.
#[test]
fn an_entry_of_level_7_does_not_know_later_options() {
    let mut machine = Machine::default();
    apply(&mut machine, &single(0, "xgroup|create x g 0 mkstream"));
    for line in [
        "xadd x acked 1 f v",
        "xtrim x maxlen 0 delref",
        "xreadgroup group g c claim 0 streams x >",
    ] {
        for (level, is_error) in [(7, true), (8, false)] {
            let command = with_words(line, |it| {
                encode(RedisOp::to_write(0, Writing::Command(Invocation { level, ..it })))
            });
            let outcome = apply(&mut machine, &command);
            assert_eq!(outcome.as_reply().map(|it| it[0] == b'-'), Some(is_error), "{line}");
        }
    }
}
