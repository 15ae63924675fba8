//! Elements that have returned too often wait in a key of their own, until a person puts them back.

use super::execute;
use crate::collections::Type;
use crate::redis::Db;
use crate::{EntryMoment, Store, glob};

/// The parked elements of a queue are in the key with this prefix, in the same database.
pub const PARKED_PREFIX: &[u8] = b"raftkv:parked:";
/// One entry puts back so many elements, and about so many bytes.
const UNPARKED_ELEMENTS_MAX: usize = 4096;
const UNPARKED_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Each queue that has parked elements, with their number.
pub fn parked_queues(store: &Store) -> impl Iterator<Item = (Db, &[u8], usize)> {
    store.databases().flat_map(|(db, store)| {
        let keys = store.keys_of_all_types(PARKED_PREFIX, None).map(|(key, _)| key);
        keys.take_while(|key| key.starts_with(PARKED_PREFIX)).filter_map(move |key| {
            Some((db, &key[PARKED_PREFIX.len()..], store.collection(key)?.collection.cardinality()))
        })
    })
}

pub fn parked_elements(store: &Store) -> usize {
    parked_queues(store).map(|(_, _, elements)| elements).sum()
}

/// Puts back the parked elements of the queues that match. Returns how many, or an error if none can be.
pub(super) fn unpark(pattern: &[u8], store: &mut Store, at: EntryMoment) -> Result<usize, String> {
    let queues = parked_queues(store).filter(|(_, queue, _)| glob::matches(pattern, queue));
    let queues: Vec<_> =
        queues.take(UNPARKED_ELEMENTS_MAX).map(|it| (it.0, it.1.to_vec())).collect();
    let (mut elements, mut bytes, mut refused) = (0, 0, None);
    for (db, queue) in queues {
        let parked = [PARKED_PREFIX, &queue].concat();
        while elements < UNPARKED_ELEMENTS_MAX
            && bytes < UNPARKED_BYTES_MAX
            && let Some((key_type, words)) = first_of(store, db, &parked)
        {
            let (add, remove) =
                if key_type == Type::List { ("rpush", "lpop") } else { ("zadd", "zpopmin") };
            let arguments = Vec::from_iter([&queue].into_iter().chain(&words).map(Vec::as_slice));
            if execute(db, add, &arguments, store, at).is_none() {
                refused = Some(queue);
                break;
            }
            execute(db, remove, &[&parked], store, at);
            elements += 1;
            bytes += words.iter().map(Vec::len).sum::<usize>();
        }
    }
    match refused.filter(|_| elements == 0) {
        None => Ok(elements),
        Some(queue) => Err(format!(
            "ERR '{}' has another type than its parked elements; nothing was done",
            queue[..queue.len().min(128)].escape_ascii()
        )),
    }
}

/// The type of a list or a sorted set, and the arguments that add its first element to another.
fn first_of(store: &Store, db: Db, key: &[u8]) -> Option<(Type, Vec<Vec<u8>>)> {
    let parked = store.database(db)?.collection(key)?.collection;
    let words = match parked.key_type() {
        Type::List => vec![parked.at(0)?.1.to_vec()],
        Type::SortedSet => {
            let (member, score) = parked.member_at(0);
            // Whoever has added the member again has chosen a newer score.
            vec![b"nx".to_vec(), format!("{score:e}").into_bytes(), member.to_vec()]
        }
        _ => return None,
    };
    Some((parked.key_type(), words))
}
