//! Reads of several keys, compared with the simplest implementation.

use super::*;
use raftkv_kv::{Budget, Failure, FailureCode, Found, Limits, Range, ReadOp, glob};
use std::rc::Rc;

/// The simplest matcher: it tries everything.
fn fits(pattern: &[u8], text: &[u8]) -> bool {
    match (pattern, text) {
        ([], text) => text.is_empty(),
        ([b'*', rest @ ..], text) => (0..=text.len()).any(|at| fits(rest, &text[at..])),
        ([b'?', rest @ ..], [_, after @ ..]) => fits(rest, after),
        ([b'[', b'^', from, b'-', to, b']', rest @ ..], [byte, after @ ..]) => {
            !(*from..=*to).contains(byte) && fits(rest, after)
        }
        ([b'[', from, b'-', to, b']', rest @ ..], [byte, after @ ..]) => {
            (*from..=*to).contains(byte) && fits(rest, after)
        }
        ([byte, rest @ ..], [other, after @ ..]) => byte == other && fits(rest, after),
        _ => false,
    }
}

fn range(start: &str, end: Option<&str>) -> Range {
    Range {
        start: start.as_bytes().into(),
        end: end.map(|end| end.as_bytes().into()),
        reverse: false,
        pattern: None,
        with_values: false,
        keys_max: u32::MAX,
        partial: false,
    }
}

fn read(store: &Store, op: &ReadOp) -> Result<Found, Failure> {
    op.carry_out(store, &mut Budget::of(Limits::default().answer_bytes_max()), 0, 0)
}

fn carry_out(store: &Store, range: Range) -> (Vec<String>, Option<Rc<[u8]>>) {
    match read(store, &ReadOp::Range(range)) {
        Ok(Found::Keys { items, next }) => {
            let text = |item: &raftkv_kv::Value| String::from_utf8(item.to_vec()).expect("text");
            (items.iter().map(text).collect(), next)
        }
        other => panic!("{other:?}"),
    }
}

proptest! {
    #[test]
    fn a_pattern_fits_as_the_plainest_matcher_says(
        pieces in prop::collection::vec(
            prop::sample::select(vec!["*", "?", "a", "b", "[a-b]", "[^b-c]"]), 0..8),
        text in "[a-d]{0,10}",
    ) {
        let pattern = pieces.concat();
        let expected = fits(pattern.as_bytes(), text.as_bytes());
        prop_assert_eq!(glob::matches(pattern.as_bytes(), text.as_bytes()), expected, "{}", pattern);
    }

    /// All pages together have the same keys as a single read, each once.
    #[test]
    fn pages_make_up_the_whole(
        keys in prop::collection::btree_set("[ab]{0,4}", 0..30),
        keys_max in 1..10u32,
        start in "[ab]{0,2}",
        end in prop::option::of("[ab]{0,2}"),
    ) {
        let pairs: Vec<_> = keys.iter().map(|key| (key.as_str(), "v")).collect();
        let store = store_of(&pairs);
        let whole = range(&start, end.as_deref());
        let expected: Vec<String> = keys
            .iter()
            .filter(|key| **key >= start && end.as_ref().is_none_or(|end| *key < end))
            .cloned()
            .collect();
        prop_assert_eq!(&carry_out(&store, whole.clone()).0, &expected);
        let mut reversed = carry_out(&store, Range { reverse: true, ..whole.clone() }).0;
        reversed.reverse();
        prop_assert_eq!(&reversed, &expected);
        let mut page = Range { keys_max, partial: true, ..whole };
        let mut found = Vec::new();
        loop {
            let (items, next) = carry_out(&store, page.clone());
            prop_assert!(items.len() <= keys_max as usize);
            found.extend(items);
            let Some(next) = next else { break };
            page.start = next;
        }
        prop_assert_eq!(found, expected);
    }

    #[test]
    fn a_random_key_is_one_of_them(keys in prop::collection::btree_set("[a-d]{1,3}", 1..6)) {
        let pairs: Vec<_> = keys.iter().map(|key| (key.as_str(), "v")).collect();
        let store = store_of(&pairs);
        for number in 0..20 {
            let key = store.random_key(number).expect("there are keys");
            prop_assert!(keys.contains(std::str::from_utf8(&key).expect("text")));
        }
    }
}

#[test]
fn a_pattern_with_many_stars_takes_no_more_than_the_product_of_lengths() {
    let text = vec![b'a'; 4096];
    let pattern = [b"a*".repeat(1000), b"b".to_vec()].concat();
    assert!(!glob::matches(&pattern, &text), "each star tried in all places would take for ever");
}

/// A scan continues, however few keys fit into a page.
#[test]
fn a_scan_continues_whatever_its_keys_cost() {
    let long = |last: char| format!("{}{last}", "k".repeat(4095));
    let (one, other) = (long('a'), long('b'));
    let value = "v".repeat(Limits::default().value_bytes_max as usize);
    let store = store_of(&[(one.as_str(), value.as_str()), (other.as_str(), value.as_str())]);
    let all = range("", None);
    let costly = "?*".repeat(2048).into_bytes();
    for (pattern, with_values) in [(Some(costly.as_slice()), false), (None, true)] {
        let whole = Range { pattern: pattern.map(Into::into), with_values, ..all.clone() };
        let too_much = read(&store, &ReadOp::Range(whole.clone()));
        assert_eq!(too_much.map_err(|failure| failure.code), Err(FailureCode::TooLarge));
        let mut page = Range { keys_max: 10, partial: true, ..whole.clone() };
        let (items, next) = carry_out(&store, page.clone());
        assert_eq!(items[0], one);
        page.start = next.expect("there is more");
        let (items, next) = carry_out(&store, page);
        assert_eq!((items[0] == other, next), (true, None));
        // One pair always fits, even the longest.
        let limited = Range { keys_max: 1, pattern: None, ..whole };
        assert_eq!(carry_out(&store, limited).0[0], one);
    }
}

#[test]
fn patterns_have_redis_s_corner_cases() {
    for (pattern, text, expected) in [
        (r"\*", "*", true),
        (r"\*", "a", false),
        ("[]a", "a", false),
        ("[a", "a", true),
        (r"[\]]", "]", true),
        ("[c-a]", "b", true),
        ("a*", "a", true),
        ("", "", true),
        ("", "a", false),
    ] {
        assert_eq!(
            glob::matches(pattern.as_bytes(), text.as_bytes()),
            expected,
            "{pattern} {text}"
        );
    }
}

/// A leader sets this much memory aside before it reads.
#[test]
fn the_estimate_of_an_answer_is_not_far_from_its_length() {
    let limits = Limits::default();
    let long = |last: char| format!("{}{last}", "k".repeat(limits.key_bytes_max as usize - 1));
    let (one, other) = (long('a'), long('b'));
    let store = store_of(&[(one.as_str(), "a value"), (other.as_str(), "")]);
    let names = (0..20).flat_map(|_| [one.as_str(), other.as_str(), "none"]);
    let keys: Vec<Rc<[u8]>> = names.map(|key| key.as_bytes().into()).collect();
    for op in [
        ReadOp::Values(keys.clone()),
        ReadOp::Lengths(keys.clone()),
        ReadOp::Versions(keys.clone()),
        ReadOp::Range(Range { keys_max: 2, ..range("", None) }),
        ReadOp::RandomKey,
        ReadOp::Expiry(keys[0].clone()),
        ReadOp::Digest,
    ] {
        let mut answer = Vec::new();
        read(&store, &op).expect("it is short").encode(&mut answer);
        let (length, known) = (answer.len(), op.answer_bytes(&store, &limits));
        let is_close = length <= known + 16 && known <= length * 3 / 2 + 16;
        assert!(is_close, "{length} bytes, the estimate was {known}");
    }
}

#[test]
fn versions_are_not_read_while_the_members_do_not_count_them() {
    let store = store_of(&[("a", "1")]);
    for op in [ReadOp::Stat(b"a"[..].into()), ReadOp::Etcd(b""[..].into())] {
        let refused = read(&store, &op).map_err(|failure| failure.code);
        assert_eq!(refused, Err(FailureCode::NotPossible), "{op:?}");
    }
}

#[test]
fn the_estimate_of_a_writes_answer_is_not_far_from_its_length() {
    let (key, value) = (b"a".to_vec(), vec![b'x'; 10_000]);
    let removal = Op::Remove(key.clone(), None, true);
    let steps = vec![super::transactions::read(&["a"]), Part::Write(removal.clone())];
    for op in [
        removal,
        Op::Set(key.clone(), b"1".to_vec(), When::Always, true),
        Op::SetUntil(1, key.clone(), b"1".to_vec(), When::Always, true, Expiry::Never),
        Op::Expire(1, key.clone(), Expiry::At(100), TimeCondition::Always, true),
        Op::Transaction(1, Together::new(Vec::new(), u32::MAX, steps)),
        Op::Set(key.clone(), b"1".to_vec(), When::Always, false),
    ] {
        let mut store = Store::default();
        store.apply(WriteOp::Put { key: &key, value: &value }, AT);
        let known = op.as_write().answer_bytes(&store, &Limits::default());
        let mut answer = Vec::new();
        store.apply(op.as_write(), AT).encode(&mut answer);
        let is_close = answer.len() <= known + 16 && known <= answer.len() + 64;
        assert!(is_close, "{} bytes, the estimate was {known}", answer.len());
    }
}

#[test]
fn what_was_read_is_the_same_after_its_way_to_the_client() {
    let text = |text: &str| raftkv_kv::Value::from(text.as_bytes());
    for found in [
        Found::Values(vec![Some(text("a")), None]),
        Found::Lengths(vec![Some(3), None]),
        Found::Keys { items: vec![text("a")], next: Some(b"b"[..].into()) },
        Found::Expiry { stay: None, now: 5 },
        Found::Versions(vec![1, 2]),
        Found::Digest { digest: 1, keys: 2 },
        Found::Lease(None),
        Found::Leases(vec![1, 2]),
        Found::Renewed(vec![1000, 0]),
        Found::Stat(None),
    ] {
        let mut bytes = Vec::new();
        found.encode(&mut bytes);
        assert_eq!(Found::read(&mut raftkv_util::codec::Reader::new(&bytes)), Ok(found));
    }
}

#[test]
fn an_answer_may_be_as_long_as_its_limit() {
    let store = store_of(&[("a", "12345")]);
    // Each item counts as five bytes more than it has.
    for (op, bytes) in [
        (ReadOp::Values(vec![b"a"[..].into(), b"none"[..].into()]), 10 + 5),
        (ReadOp::Range(range("", None)), 6),
        (ReadOp::Range(Range { with_values: true, ..range("", None) }), 6 + 10),
    ] {
        let is_found = |bytes| op.carry_out(&store, &mut Budget::of(bytes), 0, 0).is_ok();
        assert_eq!([0, bytes - 1, bytes].map(is_found), [false, false, true], "{op:?}");
    }
}

#[test]
fn the_answer_of_a_script_is_as_long_as_its_reply() {
    let (watched, mut steps) = (WatchedBuffer::default(), StepBuffer::default());
    (0..100).for_each(|_| steps.push(&put("a", "1").into()));
    let (watched, steps, reply) = (watched.watched(), steps.steps(), Some(&[b'x'; 300][..]));
    let op = TimedOp::Transaction(Transaction { watched, answer_bytes_max: 5000, steps, reply });
    let op = WriteOp::Timed { stamp: 1, op };
    assert_eq!(op.answer_bytes(&Store::default(), &Limits::default()), 300);
}
