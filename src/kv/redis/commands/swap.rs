//! `SWAPDB`. Large databases exchange their tables (`store/exchange.rs`). The keys of small ones change
//! sides one by one, so that watchers and change streams see ordinary writes.

use super::keys::check_lease;
use super::prelude::*;
use crate::redis::Db;
use crate::redis::context::Change;
use crate::redis::signature::Nesting;
use crate::rules::EXCHANGED_TABLES;
use crate::store::EventClass;
use crate::{Key, parse_integer};

#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    command("swapdb", exactly(2), "write whole_store @keyspace @write @admin @slow @dangerous", &[],
        run!(swapdb))
        .writes(LEVEL_7, Growth::None, Undo::Never, NewExpiry::None)
        .nesting(Nesting::NoScript)
        .doc("SWAPDB db db", "exchange the keys of two databases")
        .differs("With over 1,024 keys, a swap of database 0 ends etcd's watches and change streams as \
            compacted. Refused if a key has a lease, and in or with scripts."),
];

/// The lowest key of both databases after `passed`.
async fn next_key(cx: &Context, dbs: [Db; 2], passed: Option<&Key>) -> Option<Key> {
    let from = passed.map_or(Vec::new(), |key| [key, &[0][..]].concat());
    let keys = [cx.key_from(dbs[0], &from).await, cx.key_from(dbs[1], &from).await];
    keys.into_iter().flatten().min()
}

pub async fn swapdb(cx: &Context, mut args: Args<'_>) -> Done {
    let [first, second] = args.take()?;
    for (word, which) in [(first, "first"), (second, "second")] {
        let number = parse_integer(word).and_then(|number| i32::try_from(number).ok());
        number.ok_or_else(|| format!("ERR invalid {which} DB index"))?;
    }
    let dbs = [database_at(cx.agreed_level, first)?, database_at(cx.agreed_level, second)?];
    if dbs[0] == dbs[1] || cx.exchange_tables(dbs).await {
        return Ok(cx.ok());
    }
    cx.is_one_change.set(true);
    // The first pass only checks and counts, because a command cannot fail once it has written.
    for writes in [false, true] {
        let mut passed = None;
        while let Some(key) = next_key(cx, dbs, passed.as_ref()).await {
            let held = [cx.look_in(dbs[1], &key).await, cx.look_in(dbs[0], &key).await];
            let mut bytes = key.len();
            for (db, stored) in dbs.into_iter().zip(held) {
                if let Some(Stored { data: Data::String(value), stay }) = &stored {
                    check_lease(*stay, db)?;
                    bytes += value.len();
                }
                if writes {
                    cx.change_in(db, &key, stored.map_or(Change::Delete, Change::Place));
                    cx.change_in(db, &key, Change::Event(EventClass::Unnamed, "changed"));
                }
            }
            if !writes && cx.agreed_level < EXCHANGED_TABLES {
                cx.build(bytes);
            }
            cx.search(bytes).await;
            passed = Some(key);
        }
    }
    Ok(cx.ok())
}
