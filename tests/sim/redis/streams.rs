//! The model of a stream with at most one group, which is named `g`.

use super::commands::{NULL, NULL_ARRAY, OK, Reply, array, bulk, integer, number};
use std::collections::BTreeMap;

/// Milliseconds and a sequence number.
type Id = (u64, u64);

#[derive(Debug, Clone, Default)]
pub struct Stream {
    /// The value of the only field of each entry.
    entries: BTreeMap<Id, String>,
    last: Id,
    /// The last entry that the group has delivered, if there is a group.
    delivered: Option<Id>,
    /// The consumer of each entry that is not acknowledged.
    pending: BTreeMap<Id, String>,
}

fn text((ms, sequence): &Id) -> String {
    format!("{ms}-{sequence}")
}

fn entry((id, value): (&Id, &String)) -> String {
    array([bulk(text(id)), array([bulk("f"), bulk(value)])])
}

impl Stream {
    pub fn len(&self) -> usize {
        self.entries.len() + self.pending.len()
    }

    pub fn pending_ids(&self) -> impl Iterator<Item = String> {
        self.pending.keys().map(text)
    }

    pub fn execute(&mut self, words: &[&str], now_ms: u64) -> Reply {
        let no_group = |key: &str, rest: &str| {
            format!("NOGROUP No such key '{key}' or consumer group 'g'{rest}")
        };
        match *words {
            ["XRANGE", _, "-", "+"] => Ok(array(self.entries.iter().map(entry))),
            ["XADD", _, "MAXLEN", kept, "*", "f", value] => {
                self.last = (now_ms, 0).max((self.last.0, self.last.1 + 1));
                self.entries.insert(self.last, value.to_owned());
                while self.entries.len() > number(kept) {
                    self.entries.pop_first();
                }
                Ok(bulk(text(&self.last)))
            }
            ["XGROUP", "CREATE", _, "g", "0", "MKSTREAM"] if self.delivered.is_none() => {
                self.delivered = Some((0, 0));
                Ok(OK.to_owned())
            }
            ["XGROUP", ..] => Err("BUSYGROUP Consumer Group name already exists".to_owned()),
            ["XREADGROUP", "GROUP", "g", consumer, "COUNT", count, "STREAMS", key, ">"] => {
                let missing = || no_group(key, " in XREADGROUP with GROUP option");
                let after = self.delivered.ok_or_else(missing)?;
                let new = self.entries.iter().filter(|(id, _)| **id > after);
                let new: Vec<_> = new.take(number(count)).collect();
                let Some((last, _)) = new.last() else { return Ok(NULL_ARRAY.to_owned()) };
                self.delivered = Some(**last);
                self.pending.extend(new.iter().map(|(id, _)| (**id, consumer.to_owned())));
                Ok(array([array([bulk(key), array(new.into_iter().map(entry))])]))
            }
            ["XACK", _, "g", ref ids @ ..] => {
                let before = self.pending.len();
                self.pending.retain(|id, _| !ids.contains(&text(id).as_str()));
                Ok(integer(before - self.pending.len()))
            }
            ["XAUTOCLAIM", key, "g", consumer, "0", "0", "COUNT", "1000", "JUSTID"] => {
                self.delivered.ok_or_else(|| no_group(key, ""))?;
                let (kept, trimmed): (Vec<Id>, Vec<Id>) =
                    self.pending.keys().partition(|id| self.entries.contains_key(id));
                self.pending = kept.iter().map(|id| (*id, consumer.to_owned())).collect();
                let ids = |ids: &[Id]| array(ids.iter().map(text).map(bulk));
                Ok(array([bulk("0-0"), ids(&kept), ids(&trimmed)]))
            }
            ["XPENDING", key, "g"] => {
                self.delivered.map(|_| self.summary()).ok_or_else(|| no_group(key, ""))
            }
            _ => unreachable!("no job has {words:?}"),
        }
    }

    fn summary(&self) -> String {
        let mut counts = BTreeMap::<&String, usize>::new();
        self.pending.values().for_each(|consumer| *counts.entry(consumer).or_default() += 1);
        let counts = counts.iter().map(|(consumer, count)| array([bulk(consumer), bulk(count)]));
        match self.pending_ids().next().zip(self.pending_ids().last()) {
            Some((first, last)) => {
                array([integer(self.pending.len()), bulk(first), bulk(last), array(counts)])
            }
            None => array([integer(0), NULL.to_owned(), NULL.to_owned(), NULL_ARRAY.to_owned()]),
        }
    }
}
