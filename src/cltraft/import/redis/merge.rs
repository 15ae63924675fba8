//! `cltraft import --merge`: adds a source to a cluster that has keys, and that goes on serving.
//!
//! The import notes a fingerprint of each key of the source, and then reads a backup of the cluster. A
//! key that is in both with other contents is a conflict. A key with the same contents is skipped, so an
//! interrupted merge can be repeated. A key that a client creates after the backup is a conflict too,
//! which the writer finds.

use super::super::Target;
use super::super::spool::Spool;
use super::libraries::{LIST_LIBRARIES, has_namesake, library_name, listed_libraries};
use super::session::Session;
use super::snapshot::Counts;
use crate::backup::capacity::{Capacity, Footprint, KeyFootprint, key_in_words};
use crate::backup::indexes::change_in_words;
use crate::backup::merge_writer::MergeWriter;
use crate::backup::take_with_indexes;
use crate::command_line::import::OnConflict;
use crate::commands::{CliError, nothing_done};
use crate::complain;
use raftkv_client::{Client, ClientConfig};
use raftkv_kv::collections::{Pair, Type};
use raftkv_kv::{Data, Definitions, IndexChange, Load, LoadStep, Record, SavedKey};
use std::collections::HashMap;
use std::io;
use xxhash_rust::xxh3::{xxh3_64_with_seed, xxh3_128_with_seed};

/// So many conflicts are named.
const NAMED_CONFLICTS_MAX: u64 = 100;

struct SourceKey {
    fingerprint: u64,
    footprint: KeyFootprint,
    is_in_cluster: bool,
    is_skipped: bool,
}

/// Stays empty without `--merge`.
#[derive(Default)]
pub(super) struct MergePlan {
    /// In the order of the spool.
    keys: Vec<SourceKey>,
    /// The position in `keys`, by a hash of the database and the name.
    positions: HashMap<u128, usize>,
    /// Keys, libraries, indexes and aliases that the cluster has with other contents.
    pub conflicts: u64,
}

fn name_hash(saved: &SavedKey) -> u128 {
    xxh3_128_with_seed(&saved.key, saved.db as u64)
}

/// Covers the type, the contents and the expiry times, but not the layout of a hash or a set.
fn fingerprint(saved: &SavedKey) -> u64 {
    let chain =
        |seed, (key, value): Pair<'_>| xxh3_64_with_seed(&value, xxh3_64_with_seed(&key, seed));
    let contents = match &saved.data {
        Data::String(value) => xxh3_64_with_seed(value, 0),
        Data::Collection(it) if matches!(it.key_type(), Type::Hash | Type::Set) => (it
            .fields(0..it.cardinality()))
        .map(|(field, value)| chain(it.field_deadline(&field).unwrap_or(0), (field, value.into())))
        .fold(0, u64::wrapping_add),
        // Redis reports these times as ages, or does not log them, so each reading finds other ones.
        Data::Collection(it) if it.key_type() == Type::Stream => {
            it.timeless_elements().fold(0, chain)
        }
        Data::Collection(it) => it.iter(0..it.len()).fold(0, chain),
    };
    let rest = [saved.data.key_type() as u64, saved.expires_at, saved.lease_ms.unwrap_or(0)];
    xxh3_64_with_seed(rest.map(u64::to_le_bytes).as_flattened(), contents)
}

impl Counts {
    /// With `--merge`, finds the conflicts. The footprint becomes the most that the cluster will hold.
    pub fn plan_merge(
        &mut self,
        client: &mut Client,
        config: &ClientConfig,
        target: &Target,
    ) -> Result<(), CliError> {
        let Some(policy) = target.merge else { return Ok(()) };
        let compared = self.merge.compare(client, &target.capacity, policy).inspect_err(|_| {
            complain(
                "--merge needs a backup of the cluster to find conflicts: the import is not done",
            );
        })?;
        let (footprint, indexes) = compared;
        self.footprint = footprint;
        if policy == OnConflict::Keep {
            self.copied -= self.merge.conflicts;
        }
        self.compare_indexes(&indexes, policy);
        if self.libraries.is_empty() {
            return Ok(());
        }
        let present = Session::new(config)
            .read(client, |leader| listed_libraries(&leader.ask(LIST_LIBRARIES)?))
            .map_err(nothing_done)?;
        for code in self.libraries.iter().filter(|code| has_namesake(code, &present)) {
            self.merge.note_conflict(&format!("the library {}", library_name(code).escape_ascii()));
        }
        self.libraries
            .retain(|code| policy == OnConflict::Overwrite || !has_namesake(code, &present));
        Ok(())
    }

    /// A name conflicts if the cluster searches something else under it.
    fn compare_indexes(&mut self, present: &Definitions, policy: OnConflict) {
        for change in self.indexes.definitions().changes() {
            let removal = match &change {
                IndexChange::Replace(index) => {
                    let own = present.resolve(index.name()).filter(|it| *it != index);
                    own.map(|_| IndexChange::Drop(index.name().to_vec()))
                }
                IndexChange::UpdateAlias(alias) => {
                    let own = present.resolve(&alias.name).filter(|it| it.name() != alias.index);
                    own.map(|_| IndexChange::DropAlias(alias.name.clone()))
                }
                _ => None,
            };
            let Some(removal) = removal else { continue };
            self.merge.note_conflict(&change_in_words(&change));
            if policy != OnConflict::Overwrite {
                self.indexes.take(raftkv_kv::SearchItem::Change(removal));
            }
        }
    }
}

impl MergePlan {
    pub fn add(&mut self, saved: &SavedKey, footprint: KeyFootprint) {
        self.positions.insert(name_hash(saved), self.keys.len());
        let fingerprint = fingerprint(saved);
        self.keys.push(SourceKey {
            fingerprint,
            footprint,
            is_in_cluster: false,
            is_skipped: false,
        });
    }

    fn compare(
        &mut self,
        client: &mut Client,
        capacity: &Capacity,
        policy: OnConflict,
    ) -> Result<(Footprint, Definitions), CliError> {
        let mut peak = Footprint::default();
        // The cluster holds a key until its replacement is whole, but only one such key at a time.
        let mut overlap: Option<KeyFootprint> = None;
        let source = client.begin_backup()?;
        let (.., indexes) = take_with_indexes(client, &source, io::sink(), |present| {
            let old = capacity.lasting_footprint(&present);
            let Some(at) = self.positions.get(&name_hash(&present)) else { return peak.add(old) };
            let key = &mut self.keys[*at];
            let differs = key.fingerprint != fingerprint(&present);
            key.is_in_cluster = true;
            key.is_skipped = !differs || policy == OnConflict::Keep;
            if key.is_skipped {
                peak.add(old);
            } else {
                let mut both = [old, key.footprint];
                both.sort_by_key(|it| it.store_bytes);
                let [smaller, larger] = both;
                peak.add(larger);
                overlap =
                    overlap.filter(|it| it.store_bytes > smaller.store_bytes).or(Some(smaller));
            }
            if differs {
                self.note_conflict(&key_in_words(present.db, &present.key));
            }
        })?;
        let new = self.keys.iter().filter(|key| !key.is_in_cluster).map(|key| key.footprint);
        for footprint in new.chain(overlap) {
            peak.add(footprint);
        }
        Ok((peak, indexes))
    }

    fn note_conflict(&mut self, what: &str) {
        self.conflicts += 1;
        if self.conflicts <= NAMED_CONFLICTS_MAX {
            complain(&format!("conflict: the cluster has {what} with other contents"));
        }
    }

    pub fn conflicts_in_words(&self, policy: OnConflict) -> String {
        let outcome = match policy {
            OnConflict::Refuse => "choose --on-conflict keep or --on-conflict overwrite",
            OnConflict::Keep => "the cluster keeps its own",
            OnConflict::Overwrite => "those of the source replace the cluster's",
        };
        format!(
            "{} keys, libraries or indexes differ between the source and the cluster: {outcome}",
            self.conflicts
        )
    }

    /// Whether the cluster will have all of the source.
    pub fn takes_all(&self, target: &Target) -> bool {
        self.conflicts == 0 || target.merge == Some(OnConflict::Overwrite)
    }

    /// Returns how many keys it has left out because clients have created them meanwhile.
    pub fn run(
        &mut self,
        client: &mut Client,
        target: &Target,
        spool: Spool,
    ) -> Result<u64, CliError> {
        let overwrites = target.merge == Some(OnConflict::Overwrite);
        let mut writer = MergeWriter::new(client, target.loading, overwrites);
        let (known_conflicts, mut position, mut has_sent_records) = (self.conflicts, 0, false);
        let sent = spool.replay(&mut |step| {
            let mut step = Load::decode(&step).map_err(|error| error.to_string())?.step;
            if let LoadStep::Records { records, .. } = &mut step {
                has_sent_records = true;
                records.retain(|record| {
                    let is_skipped = self.keys[position].is_skipped;
                    position += usize::from(matches!(record, Record::String(..) | Record::End(_)));
                    !is_skipped
                });
            }
            writer.send(step, &mut |db, key| self.note_conflict(&key_in_words(db.into(), key)))
        });
        // After a failure, this frees the collection that is not whole.
        match sent.and(writer.send(LoadStep::Close, &mut |_, _| {})) {
            Ok(()) => Ok(self.conflicts - known_conflicts),
            Err(why) if !has_sent_records => Err(nothing_done(why)),
            Err(why) => Err(CliError::Unknown(format!(
                "{why}; outcome unknown\nThe cluster may have a part of the source: run the \
                 command again"
            ))),
        }
    }
}
