//! What members tell each other about their saves of Redis's files.

use raftkv_util::codec::{Malformed, Reader, put_bool, put_option, put_u64};

/// A `SAVE`, `BGSAVE` or `BGREWRITEAOF` for all members.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct SaveOrder {
    /// An order replaces those with lower numbers.
    pub number: u64,
    pub rdb: bool,
    pub aof: bool,
    /// Redis must be able to load the append-only files afterwards.
    pub lifts_mark: bool,
}

/// What all members come to agree on. Its numbers only rise.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct SaveLedger {
    pub order: SaveOrder,
    /// The newest order whose save has ended at all members, well or not.
    pub settled: u64,
    /// `LASTSAVE`. 0: no node has heard from all members yet.
    pub last_at_s: u64,
    pub count: u64,
}

/// The saves of one process.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct MemberSaves {
    /// The newest order that it has no more work for.
    pub ended: u64,
    /// Its last save of `dump.rdb`, or else its start.
    pub last_at_s: u64,
    pub has_saved: bool,
    /// It has caught up since its start, and so obeys orders.
    pub is_ready: bool,
    pub has_changes: bool,
    pub has_rdb_failed: bool,
    pub has_aof_failed: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SaveReport {
    pub ledger: SaveLedger,
    /// `None`: the sender keeps no files of Redis.
    pub own: Option<MemberSaves>,
}

impl SaveOrder {
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        put_u64(out, self.number);
        for flag in [self.rdb, self.aof, self.lifts_mark] {
            put_bool(out, flag);
        }
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(SaveOrder {
            number: reader.u64("order to save")?,
            rdb: reader.bool("kind of a save")?,
            aof: reader.bool("kind of a save")?,
            lifts_mark: reader.bool("kind of a save")?,
        })
    }
}

impl SaveLedger {
    pub fn merge(&mut self, other: &SaveLedger) {
        if other.order.number > self.order.number {
            self.order = other.order;
        }
        self.settled = self.settled.max(other.settled);
        self.last_at_s = self.last_at_s.max(other.last_at_s);
        self.count = self.count.max(other.count);
    }
}

impl SaveReport {
    #[cold]
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        let SaveLedger { order, settled, last_at_s, count } = self.ledger;
        order.put(out);
        for number in [settled, last_at_s, count] {
            put_u64(out, number);
        }
        put_option(out, self.own, |out, own| {
            put_u64(out, own.ended);
            put_u64(out, own.last_at_s);
            put_bool(out, own.has_saved);
            put_bool(out, own.is_ready);
            put_bool(out, own.has_changes);
            put_bool(out, own.has_rdb_failed);
            put_bool(out, own.has_aof_failed);
        });
    }

    #[cold]
    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let ledger = SaveLedger {
            order: SaveOrder::read(reader)?,
            settled: reader.u64("order to save")?,
            last_at_s: reader.u64("time of a save")?,
            count: reader.u64("number of saves")?,
        };
        let own = reader.option("saves of a member", |reader| {
            Ok(MemberSaves {
                ended: reader.u64("order to save")?,
                last_at_s: reader.u64("time of a save")?,
                has_saved: reader.bool("state of a save")?,
                is_ready: reader.bool("state of a save")?,
                has_changes: reader.bool("state of a save")?,
                has_rdb_failed: reader.bool("state of a save")?,
                has_aof_failed: reader.bool("state of a save")?,
            })
        })?;
        Ok(SaveReport { ledger, own })
    }
}
