//! What a write will cost the indexes (`search/cost.rs`), before it is applied.
//!
//! A write pays for the values that it brings under a prefix. What a key has already is paid for. The
//! rates of the indexes are summed in advance, so the time does not depend on their number.

use super::Derived;
use super::live::LiveIndex;
use super::rate_table::RateTable;
use crate::collections::Collection;
use crate::entry::op::{Op, Ops};
use crate::indexes::content::key_type_of;
use crate::redis::{Db, Invocation, restored_text_bytes};
use crate::{Load, LoadStep, Machine, Record, Store, parse_integer};
use raftkv_json::Path;
use raftkv_search::{Content, Cost, INDEXED_BYTES_MAX, KeyType, Rates};

const KEY_TYPES: [KeyType; 2] = [KeyType::Hash, KeyType::Json];

/// A value costs at most what its prefixes say, and at most what its field or its member says. One table
/// for both would have a row for each pair.
#[derive(Default)]
pub(super) struct RateTables {
    /// For each type of key.
    prefixes: [RateTable; 2],
    fields: [RateTable; 2],
}

impl RateTables {
    /// `change` adds or subtracts.
    pub fn count(&mut self, live: &LiveIndex, change: fn(usize, usize) -> usize) {
        let definition = live.index.definition();
        for prefix in &live.prefixes {
            self.prefixes[definition.key_type as usize].count(prefix, live.rates, change);
        }
        self.fields[definition.key_type as usize].count_fields(definition, change);
    }
}

/// A key that indexes of this type cover.
#[derive(Clone, Copy)]
struct Target<'a> {
    key: &'a [u8],
    key_type: KeyType,
    rates: Rates,
    fields: &'a RateTable,
}

impl Target<'_> {
    /// Without a name, the value may belong to any field.
    fn cost_of_value(&self, name: Option<&[u8]>, value: &[u8]) -> Cost {
        let rates = match name.filter(|_| self.key_type == KeyType::Hash) {
            Some(name) => self.rates.with(self.fields.get(name), usize::min),
            None => self.rates,
        };
        rates.cost_of_value(value, self.key_type)
    }

    fn cost_of_document(&self, text: &[u8]) -> Cost {
        self.rates.cost_of_document(text, &|name| self.fields.of_member(name, self.rates))
    }

    /// The cost of a JSON text that is put at this path.
    fn cost_at(&self, path: &[u8], text: &[u8]) -> Cost {
        let path = Path::parse(path).ok();
        if path.as_ref().is_some_and(Path::is_root) {
            return self.cost_of_document(text);
        }
        let name = path.as_ref().and_then(Path::first_name);
        let rates = name.map_or(self.rates, |name| self.fields.of_member(name, self.rates));
        rates.cost_of_value(text, KeyType::Json)
    }

    fn cost_of_collection(&self, content: &dyn Content) -> Cost {
        let (mut cost, names) = (self.rates.cost_of_key(self.key), &self.fields.places);
        if self.key_type == KeyType::Json {
            cost.add_value(self.cost_of_document(content.document()));
        } else if content.field_count() < names.len() {
            for (name, value) in (0..content.field_count()).map(|rank| content.field_at(rank)) {
                cost.add_value(self.cost_of_value(Some(&name), value));
            }
        } else {
            for name in names.keys() {
                cost.add_value(self.cost_of_value(Some(name), content.field(name).unwrap_or(&[])));
            }
        }
        cost
    }
}

/// The sum over the steps of one entry.
struct Bill<'a> {
    derived: &'a Derived,
    store: &'a Store,
    cost: Cost,
    /// The last key that was written, with all that its consecutive steps have cost.
    key: Vec<u8>,
    key_scratch_bytes: usize,
    /// For each type of key: the highest rates of the keys whose content comes from earlier writes.
    moved: [Rates; 2],
}

impl<'a> Bill<'a> {
    fn target<'k>(&self, db: Db, key: &'k [u8], key_type: KeyType) -> Option<Target<'k>>
    where
        'a: 'k,
    {
        let RateTables { prefixes, fields } = &self.derived.rates;
        let watch = self.derived.watch.borrow();
        let rates = watch.prefixes_of(key).map(|it| prefixes[key_type as usize].get(it));
        let rates = rates.fold(Rates::default(), Rates::plus);
        (db == 0 && rates != Rates::default()).then_some(Target {
            key,
            key_type,
            rates,
            fields: &fields[key_type as usize],
        })
    }

    fn add(&mut self, key: &[u8], cost: Cost) {
        if self.key != key {
            key.clone_into(&mut self.key);
            self.key_scratch_bytes = 0;
        }
        self.key_scratch_bytes += cost.scratch_bytes;
        self.cost.add_key(Cost { scratch_bytes: self.key_scratch_bytes, ..cost });
    }

    /// `values` has the values with their names, as far as those are known.
    fn add_values<'v>(
        &mut self,
        target: Option<Target<'_>>,
        values: &mut dyn Iterator<Item = (Option<&'v [u8]>, &'v [u8])>,
    ) {
        let Some(target) = target else { return };
        let mut cost = target.rates.cost_of_key(target.key);
        values.for_each(|(name, value)| cost.add_value(target.cost_of_value(name, value)));
        self.add(target.key, cost);
    }

    /// The key gets the `content` that another key has now, or that earlier writes give it. `freed` is
    /// that other key, if it goes.
    fn add_move(
        &mut self,
        (db, key): (Db, &[u8]),
        content: Option<&Collection>,
        freed: Option<(Db, &[u8])>,
    ) {
        for key_type in KEY_TYPES {
            let Some(target) = self.target(db, key, key_type) else { continue };
            let source = freed.and_then(|(db, key)| self.target(db, key, key_type));
            if source.is_some_and(|source| source.rates == target.rates) {
                continue;
            }
            let moved = &mut self.moved[key_type as usize];
            *moved = moved.with(target.rates, usize::max);
            if let Some(content) = content.filter(|it| key_type_of(it.key_type()) == Some(key_type))
            {
                self.add(key, target.cost_of_collection(content));
            }
        }
    }

    fn add_command(&mut self, db: Db, command: &Invocation<'_>) {
        let (name, mut args) = (command.row.signature.name, command.arguments());
        let Some(key) = args.next() else { return };
        match name {
            "rename" | "renamenx" | "copy" | "move" => {
                let Some(destination) = destination_of(db, key, command) else { return };
                let record = self.store.database(db).and_then(|store| store.record(key));
                let record = record.filter(|it| key_type_of(it.key_type()).is_some());
                let content = record.filter(|it| !it.is_lent()).map(|it| it.collection());
                self.add_move(destination, content.as_ref(), (name != "copy").then_some((db, key)));
            }
            "restore" => {
                let Some((key_type, bytes)) = args.nth(1).and_then(restored_text_bytes) else {
                    return;
                };
                if let Some(target) = key_type_of(key_type).and_then(|it| self.target(db, key, it))
                {
                    self.add(key, target.rates.cost_of_key(key));
                    self.add(key, target.rates.cost_of_unread(bytes, target.key_type));
                }
            }
            _ if !command.grows => {}
            "json.set" | "json.merge" | "json.mset" => {
                let mut args = command.arguments();
                while let (Some(key), Some(path), Some(text)) =
                    (args.next(), args.next(), args.next())
                {
                    if let Some(target) = self.target(db, key, KeyType::Json) {
                        self.add(key, target.rates.cost_of_key(key));
                        self.add(key, target.cost_at(path, text));
                    }
                }
            }
            _ if name.starts_with("json.") => {
                let target = self.target(db, key, KeyType::Json);
                self.add_values(target, &mut args.map(|value| (None, value)));
            }
            // Each command of hashes has a value right after the name of its field.
            _ if name.starts_with('h') => {
                let names = args.map(Some);
                let target = self.target(db, key, KeyType::Hash);
                self.add_values(target, &mut names.zip(command.arguments().skip(2)));
            }
            _ => {}
        }
    }

    fn add_records(&mut self, records: &[Record<'_>]) {
        let mut begun = None;
        for (at, record) in records.iter().enumerate() {
            let destination = match record {
                Record::Begin(layout) => {
                    begun = Some((at, layout.key_type()));
                    continue;
                }
                Record::End(destination) => (destination.db, destination.key),
                _ => continue,
            };
            let (first, of_key) = begun.take().unzip();
            if first.is_none() {
                let unfinished = self.store.intake.unfinished.as_ref();
                self.add_move(destination, unfinished.map(|slot| &slot.collection), None);
            }
            let may_be =
                |it: &KeyType| of_key.is_none_or(|of_key| key_type_of(of_key) == Some(*it));
            for key_type in KEY_TYPES.into_iter().filter(may_be) {
                let mut values =
                    records[first.unwrap_or(0)..at].iter().filter_map(|it| match *it {
                        Record::Element(_, value) | Record::More(value) => Some((None, value)),
                        _ => None,
                    });
                self.add_values(self.target(destination.0, destination.1, key_type), &mut values);
            }
        }
    }

    /// A key that moves may have got its content from this `entry`, or from those before it, which add
    /// `pending_bytes` to the store.
    fn total_bytes(mut self, entry: &[u8], pending_bytes: usize) -> usize {
        let mut highest = Cost::default();
        for (key_type, rates) in KEY_TYPES.into_iter().zip(self.moved) {
            if rates != Rates::default() {
                let mut cost = rates.cost_of_unread(pending_bytes, key_type);
                cost.add_value(
                    rates
                        .cost_of_value(&entry[..entry.len().min(INDEXED_BYTES_MAX)], KeyType::Hash),
                );
                highest = if cost.bytes() > highest.bytes() { cost } else { highest };
            }
        }
        self.cost.add_value(highest);
        self.cost.bytes()
    }
}

/// Of `RENAME`, `RENAMENX`, `COPY` and `MOVE`, whose first argument is `key`.
fn destination_of<'a>(db: Db, key: &'a [u8], command: &Invocation<'a>) -> Option<(Db, &'a [u8])> {
    let number = |word: &[u8]| Db::try_from(parse_integer(word)?).ok();
    let mut args = command.arguments().skip(1);
    let second = args.next()?;
    if command.row.signature.name == "move" {
        return Some((number(second)?, key));
    }
    let named = args.skip_while(|word| !word.eq_ignore_ascii_case(b"db")).nth(1);
    Some((named.map_or(Some(db), number)?, second))
}

impl Machine {
    fn bill(&self) -> Option<Bill<'_>> {
        Some(Bill {
            derived: self.indexes.derived.as_ref()?,
            store: self.store(),
            cost: Cost::default(),
            key: Vec::new(),
            key_scratch_bytes: 0,
            moved: Default::default(),
        })
    }

    /// The most memory that the indexes need for the steps of this `entry`. The entries before it will
    /// add `pending_bytes` to the store.
    pub fn index_cost_of(&self, ops: Ops<'_>, entry: &[u8], pending_bytes: usize) -> usize {
        let Some(mut bill) = self.bill() else { return 0 };
        ops.for_each_step(|step| {
            if let Op::Command(command) = &step.op {
                bill.add_command(step.db, command);
            }
        });
        bill.total_bytes(entry, pending_bytes)
    }

    /// The same for a step of a restore, an import or an undo.
    pub fn index_cost_of_load(&self, load: &Load<'_>, pending_bytes: usize) -> usize {
        let Some(mut bill) = self.bill() else { return 0 };
        match &load.step {
            LoadStep::Records { records, .. } => bill.add_records(records),
            LoadStep::Undo(undo) => {
                for patch in &undo.patches {
                    let target = key_type_of(patch.key_type)
                        .and_then(|it| bill.target(patch.db, patch.key, it));
                    let mut values = patch.elements.iter().map(|it| (Some(it.name), it.value));
                    bill.add_values(target, &mut values);
                }
            }
            _ => {}
        }
        bill.total_bytes(&[], pending_bytes)
    }
}
