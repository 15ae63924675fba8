//! The keys under the prefixes of an index. The prefixes are in order, and none begins with another.

use crate::KeyRecord;
use crate::table::Table;

/// The lowest key above all that have this prefix.
pub(in crate::indexes) fn end_of(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|byte| *byte != u8::MAX)?;
    Some([&prefix[..last], &[prefix[last] + 1]].concat())
}

/// The lowest key above this one.
pub(super) fn successor_of(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

fn prefixes_from<'a>(prefixes: &'a [Vec<u8>], start: &[u8]) -> &'a [Vec<u8>] {
    &prefixes[prefixes.partition_point(|it| **it < *start && !start.starts_with(it))..]
}

/// The records from `start` on, in order.
pub(in crate::indexes) fn records_under<'a>(
    table: &'a Table,
    prefixes: &'a [Vec<u8>],
    start: &'a [u8],
) -> impl Iterator<Item = KeyRecord<'a>> {
    prefixes_from(prefixes, start).iter().flat_map(move |prefix| {
        let records = table.between(start.max(prefix), None);
        records.take_while(|record| record.key.starts_with(prefix))
    })
}

/// The number of those records.
pub(super) fn count_under(table: &Table, prefixes: &[Vec<u8>], start: &[u8]) -> usize {
    let count = |prefix: &Vec<u8>| table.ranks(start.max(prefix), end_of(prefix).as_deref()).len();
    prefixes_from(prefixes, start).iter().map(count).sum()
}
