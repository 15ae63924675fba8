//! Leases in the state: all keys of one go together, and only with it.

use super::*;
use raftkv_kv::{
    EndedLeases, FIRST_LEVEL, LARGE_LEVEL, LEASE_KEYS_MAX, LEASES_MAX, LeaseChange, LeaseId,
    Loader, USERS_LEVEL,
};

fn grant(machine: &mut Machine, id: LeaseId) -> Outcome {
    apply(machine, Command::Lease(LeaseChange::Grant { id, ttl_ms: 1000 })).outcome
}

fn end(machine: &mut Machine, leases: &[(LeaseId, Index)]) -> Outcome {
    let ended = EndedLeases::to_bytes(leases.iter().copied());
    apply(machine, Command::Lease(LeaseChange::End(EndedLeases::new(&ended)))).outcome
}

fn timed(machine: &mut Machine, op: TimedOp<'_>) -> Outcome {
    apply(machine, Command::Write { request: None, op: WriteOp::Timed { stamp: 10, op } }).outcome
}

fn set(machine: &mut Machine, key: &str, expiry: Expiry) -> Outcome {
    let (key, condition) = (key.as_bytes(), Condition::Always);
    timed(machine, TimedOp::Set { key, value: b"v", condition, get: false, expiry })
}

const DONE: Outcome = Outcome::Changed { done: true, old: None };

fn keys(machine: &Machine) -> Vec<String> {
    let keys = machine.store().range(b"", None);
    keys.map(|(key, _)| String::from_utf8(key.to_vec()).unwrap()).collect()
}

#[test]
fn all_keys_of_a_lease_go_with_it_and_no_others() {
    let mut machine = Machine::default();
    assert_eq!(grant(&mut machine, 5), Outcome::Counter(5));
    for (key, expiry) in [
        ("a", Expiry::Lease(5)),
        ("b", Expiry::Lease(5)),
        ("c", Expiry::Never),
        ("d", Expiry::After(50)),
    ] {
        assert_eq!(set(&mut machine, key, expiry), DONE);
    }
    assert_eq!((machine.store().leased_keys(5), machine.store().expiring()), (2, 1));
    assert_eq!(end(&mut machine, &[(5, 0)]), Outcome::Counter(2));
    assert_eq!(keys(&machine), ["c", "d"]);
    assert!(machine.store().leases().is_empty());
    assert_eq!(end(&mut machine, &[(5, 0)]), Outcome::Refused(Refusal::UnknownLease));
}

/// A write without a lease takes the key away from it, as it takes away an expiry time.
#[test]
fn a_key_stays_with_its_lease_until_it_is_written_or_gets_a_time() {
    let mut machine = Machine::default();
    grant(&mut machine, 5);
    let leased = |machine: &Machine| machine.store().leased_keys(5);
    let expire = |machine: &mut Machine, expiry| {
        let condition = TimeCondition::Always;
        timed(machine, TimedOp::Expire { key: b"a", expiry, condition, get: false })
    };
    set(&mut machine, "a", Expiry::Lease(5));
    set(&mut machine, "a", Expiry::Keep);
    assert_eq!(leased(&machine), 1);
    assert_eq!(expire(&mut machine, Expiry::Never), DONE);
    assert_eq!(leased(&machine), 0);
    assert_eq!(expire(&mut machine, Expiry::Lease(5)), DONE);
    assert_eq!(expire(&mut machine, Expiry::After(7)), DONE);
    assert_eq!((leased(&machine), machine.store().next_expiry()), (0, Some(17)));
    set(&mut machine, "a", Expiry::Lease(5));
    apply(&mut machine, Command::Write { request: None, op: put("a", "w") });
    assert_eq!(end(&mut machine, &[(5, 0)]), Outcome::Counter(0));
    assert_eq!(keys(&machine), ["a"]);
}

/// The entry that ends a lease may come after that lease was ended and granted anew.
#[test]
fn a_new_lease_with_an_old_id_is_another_one() {
    let mut machine = Machine::default();
    grant(&mut machine, 5);
    let granted_at = machine.applied();
    end(&mut machine, &[(5, granted_at)]);
    grant(&mut machine, 5);
    set(&mut machine, "a", Expiry::Lease(5));
    assert_eq!(end(&mut machine, &[(5, granted_at)]), Outcome::Refused(Refusal::UnknownLease));
    assert_eq!(keys(&machine), ["a"]);
}

#[test]
fn an_id_is_chosen_if_none_is_given_and_never_given_twice() {
    let mut machine = Machine::default();
    assert_eq!(grant(&mut machine, 0), Outcome::Counter(1));
    assert_eq!(grant(&mut machine, 4), Outcome::Counter(4));
    assert_eq!(grant(&mut machine, 5), Outcome::Counter(5));
    assert_eq!(grant(&mut machine, 0), Outcome::Counter(6), "4 and 5 are taken");
    assert_eq!(grant(&mut machine, 4), Outcome::Refused(Refusal::LeaseExists));
}

#[test]
fn there_are_limits_for_leases_and_for_their_keys() {
    let mut machine = Machine::default();
    for _ in 0..LEASES_MAX {
        assert!(matches!(grant(&mut machine, 0), Outcome::Counter(_)));
    }
    assert_eq!(grant(&mut machine, 0), Outcome::Refused(Refusal::TooManyLeases));
    for number in 0..LEASE_KEYS_MAX {
        assert_eq!(set(&mut machine, &number.to_string(), Expiry::Lease(1)), DONE);
    }
    let full = Outcome::Refused(Refusal::LeaseIsFull);
    assert_eq!(set(&mut machine, "one more", Expiry::Lease(1)), full);
    assert_eq!(set(&mut machine, "7", Expiry::Lease(1)), DONE, "it has the lease already");
    let none = Outcome::Refused(Refusal::UnknownLease);
    assert_eq!(set(&mut machine, "a", Expiry::Lease(1 << 40)), none);
}

#[test]
fn a_transaction_that_is_undone_gives_no_key_a_lease() {
    let mut machine = Machine::default();
    grant(&mut machine, 5);
    set(&mut machine, "a", Expiry::Lease(5));
    let mut steps = StepBuffer::default();
    let (condition, get) = (Condition::Always, true);
    for (key, expiry) in [(b"a", Expiry::Never), (b"b", Expiry::Lease(5))] {
        let op = TimedOp::Set { key, value: b"w", condition, get, expiry };
        steps.push(&TransactionStep::Timed(op));
    }
    let watched = WatchedBuffer::default();
    let op = TimedOp::Transaction(Transaction {
        watched: watched.watched(),
        answer_bytes_max: 1,
        steps: steps.steps(),
        reply: None,
    });
    assert_eq!(timed(&mut machine, op), Outcome::Refused(Refusal::TransactionTooLarge));
    assert_eq!(machine.store().keys_of_lease(5).len(), 1);
    assert_eq!(machine.store().item(b"a").map(|item| item.stay), Some(Stay::with_lease(5)));
}

#[test]
fn snapshots_have_leases_and_other_versions_need_not_know_them() {
    let mut machine = Machine::default();
    set(&mut machine, "c", Expiry::Never);
    let without = machine.digest();
    assert_eq!(machine.level(), FIRST_LEVEL);
    grant(&mut machine, 5);
    set(&mut machine, "a", Expiry::Lease(5));
    assert_eq!(machine.level(), USERS_LEVEL);
    machine.begin_snapshot();
    let mut loader = Loader::default();
    loop {
        let (piece, is_last) = machine.snapshot_piece(1);
        piece.chunks(3).for_each(|part| loader.feed(part).expect("a part of a snapshot"));
        if is_last {
            break;
        }
    }
    let mut loaded = loader.finish().expect("a whole snapshot");
    assert_eq!(loaded.digest(), machine.digest());
    assert_eq!(loaded.store().leases(), machine.store().leases());
    assert_eq!(end(&mut loaded, &[(5, 0)]), Outcome::Counter(1));
    assert_eq!((loaded.digest(), loaded.level()), (without, FIRST_LEVEL));
}

/// Older nodes would stop at such an entry, so its first byte says what is in it.
#[test]
fn a_command_that_gives_a_lease_to_a_key_is_known_by_its_first_byte() {
    let (condition, get) = (Condition::Always, false);
    let set = |expiry| TimedOp::Set { key: b"a", value: b"v", condition, get, expiry };
    fn bytes(op: TimedOp<'_>) -> Vec<u8> {
        let op = WriteOp::Timed { stamp: 0, op };
        Command::Write { request: None, op }.to_bytes()
    }
    let transaction = |expiry| {
        let mut steps = StepBuffer::default();
        steps.push(&TransactionStep::Timed(set(expiry)));
        let watched = WatchedBuffer::default();
        let (watched, steps) = (watched.watched(), steps.steps());
        bytes(TimedOp::Transaction(Transaction {
            watched,
            answer_bytes_max: 100,
            steps,
            reply: None,
        }))
    };
    let negative = LeaseChange::Grant { id: u64::MAX, ttl_ms: 1 };
    assert_eq!(Command::level(&Command::Lease(negative).to_bytes()), LARGE_LEVEL);
    for (expiry, level) in [
        (Expiry::Never, FIRST_LEVEL),
        (Expiry::Lease(5), USERS_LEVEL),
        (Expiry::Lease(u64::MAX), LARGE_LEVEL),
    ] {
        for mut bytes in [bytes(set(expiry)), transaction(expiry)] {
            assert_eq!(Command::level(&bytes), level);
            assert!(Command::decode(&bytes).is_ok());
            bytes[0] ^= 0x80;
            assert!(Command::decode(&bytes).is_err(), "it says something else");
        }
    }
}

#[test]
fn the_digest_of_a_state_includes_its_leases() {
    let mut machine = Machine::default();
    let before = machine.digest();
    grant(&mut machine, 7);
    assert_ne!(machine.digest(), before);
    end(&mut machine, &[(7, 0)]);
    assert_eq!(machine.digest(), before);
}

#[test]
fn the_end_of_a_lease_costs_what_its_keys_cost() {
    let mut machine = Machine::default();
    grant(&mut machine, 5);
    (0..20).for_each(|key| drop(set(&mut machine, &key.to_string(), Expiry::Lease(5))));
    let ended = EndedLeases::to_bytes([(5, 0)]);
    let command = Command::Lease(LeaseChange::End(EndedLeases::new(&ended)));
    let known = command.needs(machine.store()).work;
    let before = machine.store().work();
    apply(&mut machine, command);
    let cost = machine.store().work() - before;
    assert!(cost <= known && known <= 2 * cost, "{cost}, the estimate was {known}");
}

#[test]
fn states_differ_in_their_digest_if_only_a_lease_does() {
    let digest = |id, ttl_ms| {
        let mut machine = Machine::default();
        apply(&mut machine, Command::Lease(LeaseChange::Grant { id, ttl_ms }));
        machine.digest()
    };
    assert_ne!(digest(1, 1000), digest(2, 1000));
    assert_ne!(digest(1, 1000), digest(1, 2000));
}
