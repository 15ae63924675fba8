//! What etcd's requests mean, a second time and as simply as possible.

use super::requests::*;
use raftkv_kv::Store;
use std::collections::BTreeMap;

/// All keys at some revision.
pub type State = BTreeMap<Vec<u8>, Pair>;

pub fn present(store: &Store) -> State {
    let pair = |key: &[u8], value: &raftkv_kv::Value| {
        let stat = store.stat(key).expect("the key exists");
        Pair {
            key: key.to_vec(),
            value: value.clone(),
            created: stat.create_revision,
            modified: stat.mod_revision,
            version: stat.version,
            lease: stat.stay.lease().unwrap_or(0),
        }
    };
    store.range(b"", None).map(|(key, value)| (key.to_vec(), pair(&key, &value))).collect()
}

fn is_in(keys: &Keys, key: &[u8]) -> bool {
    let (from, to) = keys;
    match &to[..] {
        [] => key == from,
        [0] => key >= &from[..],
        to => key >= &from[..] && key < to,
    }
}

fn pairs(state: &State, keys: &Keys) -> Vec<Pair> {
    state.values().filter(|pair| is_in(keys, &pair.key)).cloned().collect()
}

pub fn range(state: &State, asked: &RangeOf) -> Told {
    let mut pairs = pairs(state, &asked.keys);
    let count = pairs.len() as u64;
    let [least_mod, most_mod, least_create, most_create] = asked.bounds.map(|bound| bound as u64);
    let fits =
        |number: u64, least: u64, most: u64| number >= least && (most == 0 || number <= most);
    pairs.retain(|pair| {
        fits(pair.modified, least_mod, most_mod) && fits(pair.created, least_create, most_create)
    });
    match asked.target {
        0 => {}
        1 => pairs.sort_by_key(|pair| pair.version),
        2 => pairs.sort_by_key(|pair| pair.created),
        3 => pairs.sort_by_key(|pair| pair.modified),
        _ => pairs.sort_by(|a, b| a.value.cmp(&b.value)),
    }
    if asked.order == 2 {
        // Equal ones stay in the order of their keys.
        let rank = |pair: &Pair| match asked.target {
            0 => (0, pair.key.clone()),
            1 => (pair.version, Vec::new()),
            2 => (pair.created, Vec::new()),
            3 => (pair.modified, Vec::new()),
            _ => (0, pair.value.to_vec()),
        };
        pairs.sort_by_key(|pair| pair.key.clone());
        pairs.sort_by_key(|pair| std::cmp::Reverse(rank(pair)));
    }
    let limit = if asked.limit > 0 { asked.limit as usize } else { usize::MAX };
    let more = !asked.count_only && pairs.len() > limit;
    pairs.truncate(if asked.count_only { 0 } else { limit });
    if asked.keys_only {
        pairs.iter_mut().for_each(|pair| pair.value = [].into());
    }
    Told::Range { pairs, more, count }
}

fn holds(state: &State, compare: &CompareOf) -> bool {
    let pairs = pairs(state, &compare.keys);
    let fits = |order: std::cmp::Ordering| match compare.result {
        0 => order.is_eq(),
        1 => order.is_gt(),
        2 => order.is_lt(),
        _ => order.is_ne(),
    };
    let number = |pair: &Pair| match compare.target {
        0 => pair.version,
        1 => pair.created,
        2 => pair.modified,
        _ => pair.lease,
    };
    match (compare.target, pairs.is_empty()) {
        (3, true) => false,
        (3, false) => pairs.iter().all(|pair| fits((*pair.value).cmp(&compare.value))),
        (_, true) => fits(0.cmp(&compare.number)),
        (_, false) => pairs.iter().all(|pair| fits((number(pair) as i64).cmp(&compare.number))),
    }
}

/// Carries out a transaction that nobody refuses. Conditions are about `before`.
pub fn txn(before: &State, state: &mut State, asked: &TxnOf, at: u64) -> Told {
    let succeeded = asked.compares.iter().all(|compare| holds(before, compare));
    let parts = if succeeded { &asked.success } else { &asked.failure };
    let told = parts.iter().map(|part| match part {
        Asked::Range(asked) => range(state, asked),
        Asked::Put(asked) => put(state, asked, at),
        Asked::Delete(keys, prev_kv) => {
            let gone = pairs(state, keys);
            gone.iter().for_each(|pair| drop(state.remove(&pair.key)));
            let deleted = gone.len() as u64;
            Told::Delete { deleted, before: if *prev_kv { gone } else { Vec::new() } }
        }
        Asked::Txn(asked) => txn(before, state, asked, at),
        Asked::Nothing => unreachable!("it is refused"),
    });
    Told::Txn { succeeded, parts: told.collect() }
}

fn put(state: &mut State, asked: &PutOf, at: u64) -> Told {
    let before = state.get(&asked.key).cloned();
    let mut pair = Pair {
        key: asked.key.clone(),
        value: asked.value.as_slice().into(),
        created: at,
        modified: at,
        version: 1,
        lease: asked.lease,
    };
    if let Some(before) = &before {
        pair.created = before.created;
        pair.version = before.version + u64::from(before.modified < at);
        if asked.ignore_value {
            pair.value = before.value.clone();
        }
        if asked.ignore_lease {
            pair.lease = before.lease;
        }
    }
    state.insert(asked.key.clone(), pair);
    Told::Put { before: before.filter(|_| asked.prev_kv) }
}
