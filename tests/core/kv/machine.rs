//! Entries go in, outcomes come out, and both are the same on every node.

use super::*;
use raftkv_kv::{LOOK_AHEAD_KEYS, NEWEST_LEVEL};
use raftkv_raft::Membership;

#[test]
fn an_entry_that_is_no_command_is_an_error_and_changes_nothing() {
    for bytes in [&[][..], &[9], &[1, 2, 3], &[0, 0], &[15], &[13; 17]] {
        let mut machine = Machine::default();
        let entry = Entry { term: 1, index: 1, payload: Payload::Command(bytes.into()) };
        assert!(machine.apply(&entry).is_err(), "{bytes:?}");
        assert_eq!((machine.applied(), machine.store().len()), (0, 0));
    }
}

/// Otherwise this node would apply entries that it does not understand.
#[test]
fn members_on_the_level_of_a_later_release_are_refused() {
    for (level, is_known) in [(NEWEST_LEVEL, true), (NEWEST_LEVEL + 1, false)] {
        let membership = Membership { level, ..Membership::of_voters([1]) };
        let payload = Payload::Members(membership.into());
        let entry = Entry { term: 1, index: 1, payload };
        assert_eq!(Machine::default().apply(&entry).is_ok(), is_known, "{level}");
    }
}

/// The node reads the keys of several writes from memory at once, some at a time.
#[test]
fn a_look_ahead_takes_a_limited_number_of_keys() {
    let mut machine = Machine::default();
    apply(&mut machine, Command::Write { request: None, op: put("0", "1") });
    let names: Vec<String> = (0..LOOK_AHEAD_KEYS + 8).map(|key| key.to_string()).collect();
    let mut keys = names.iter().map(|key| key.as_bytes());
    assert_eq!(machine.look_ahead(&mut keys), LOOK_AHEAD_KEYS);
    assert_eq!((machine.look_ahead(&mut keys), machine.look_ahead(&mut keys)), (8, 0));
}

#[test]
#[should_panic(expected = "entries are applied in order, each once")]
fn an_entry_is_not_applied_twice() {
    let mut machine = Machine::default();
    let noop = Entry { term: 1, index: 1, payload: Payload::Noop };
    machine.apply(&noop).expect("a no-op");
    let _ = machine.apply(&noop);
}

/// A step of a random log. Some steps open sessions, some use them, and some use them wrongly.
#[derive(Debug, Clone)]
pub enum Step {
    Noop,
    Open,
    Write(Option<(u64, u64)>, Op),
}

pub fn step() -> impl Strategy<Value = Step> {
    let request = prop::option::of((1u64..12, 0u64..4));
    prop_oneof![
        1 => Just(Step::Noop),
        2 => Just(Step::Open),
        6 => (request, op()).prop_map(|(request, op)| Step::Write(request, op)),
    ]
}

pub fn log_of(steps: &[Step]) -> Vec<Entry> {
    let entry = |(index, step): (Index, &Step)| match step {
        Step::Noop => Entry { term: 1, index, payload: Payload::Noop },
        Step::Open => entry(index, Command::OpenSession),
        Step::Write(request, op) => {
            let request = request.map(|(session, sequence)| RequestId { session, sequence });
            entry(index, Command::Write { request, op: op.as_write() })
        }
    };
    (1..).zip(steps).map(entry).collect()
}

proptest! {
    #[test]
    fn the_same_entries_give_the_same_state_and_outcomes(
        steps in prop::collection::vec(step(), 0..80)
    ) {
        let (mut one, mut two) = (Machine::default(), Machine::default());
        for entry in log_of(&steps) {
            prop_assert_eq!(one.apply(&entry), two.apply(&entry.clone()));
            prop_assert_eq!(one.store().digest(), two.store().digest());
        }
        prop_assert_eq!(format!("{one:?}"), format!("{two:?}"));
    }

    /// The final state is that of the new requests, each carried out once, in their order.
    #[test]
    fn every_request_takes_effect_at_most_once(steps in prop::collection::vec(step(), 0..80)) {
        let mut machine = Machine::default();
        let mut model = Model::default();
        let mut newest: BTreeMap<u64, Option<(u64, Executed)>> = BTreeMap::new();
        for (entry, step) in log_of(&steps).iter().zip(&steps) {
            let executed = machine.apply(entry).expect("a command");
            let index = entry.index;
            let refused = |refusal| Executed { index, outcome: Outcome::Refused(refusal) };
            let expected = match step {
                Step::Noop => None,
                Step::Open => {
                    newest.insert(index, None);
                    Some(Executed { index, outcome: Outcome::SessionOpened { session: index } })
                }
                Step::Write(request, op) => Some(match request {
                    None => Executed { index, outcome: model.apply(op, index) },
                    Some((session, sequence)) => match newest.get(session) {
                        None => refused(Refusal::UnknownSession),
                        Some(Some((last, first))) if last == sequence => first.clone(),
                        Some(Some((last, _))) if last > sequence => refused(Refusal::StaleSequence),
                        Some(_) => {
                            let executed = Executed { index, outcome: model.apply(op, index) };
                            newest.insert(*session, Some((*sequence, remembered(&executed))));
                            executed
                        }
                    },
                }),
            };
            prop_assert_eq!(executed, expected, "{:?}", step);
        }
        assert_same(machine.store(), &model);
    }
}

/// What a session remembers of an outcome. It forgets long values.
fn remembered(executed: &Executed) -> Executed {
    let bytes = match &executed.outcome {
        Outcome::Changed { old: Some(old), .. } => old.len(),
        Outcome::Transaction(Some(steps)) => steps.iter().map(|step| 16 + answer_bytes(step)).sum(),
        _ => 0,
    };
    let is_long = bytes > SESSION_VALUE_BYTES_MAX;
    let forgotten = Outcome::Refused(Refusal::AnswerForgotten);
    let outcome = if is_long { forgotten } else { executed.outcome.clone() };
    Executed { outcome, ..executed.clone() }
}
