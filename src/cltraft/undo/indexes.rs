//! The search indexes and aliases that a mistake has dropped, flushed or replaced.
//!
//! Libraries change a schema by dropping the index and creating it again. So the successor of a dropped
//! index gives way to the old definition, as does one that the mistake has created. Any other is a
//! conflict.

use crate::backup::indexes::change_in_words;
use crate::command_line::backups::Selection;
use crate::complain;
use raftkv_client::Client;
use raftkv_kv::{Alias, Definitions, IndexChange, SavedIndex};
use raftkv_util::json::Object;
use std::collections::BTreeMap;

struct LostIndex {
    old: SavedIndex,
    /// The definition that the mistake has put in its place.
    left: Option<SavedIndex>,
    /// The next index of its name is part of the mistake.
    awaits_successor: bool,
}

struct LostAlias {
    old: Alias,
    /// The index to which the mistake has moved it.
    left: Option<Vec<u8>>,
}

#[derive(Default)]
pub(super) struct LostIndexes {
    indexes: BTreeMap<Vec<u8>, LostIndex>,
    aliases: BTreeMap<Vec<u8>, LostAlias>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum IndexVerdict {
    Missing,
    Reverted,
    Conflict,
}

/// What an undo does with each lost index, and then with each lost alias.
#[derive(Default)]
pub(super) struct IndexPlan(Vec<(IndexChange, IndexVerdict)>);

impl LostIndexes {
    pub fn is_empty(&self) -> bool {
        self.indexes.is_empty() && self.aliases.is_empty()
    }

    /// An entry has turned `before` into `after`. If it is a mistake, it comes with the selection, which
    /// takes an index by any of its prefixes. `is_named_drop`: it is the one drop that is to be undone.
    pub fn note(
        &mut self,
        [before, after]: [&Definitions; 2],
        mistake: Option<&Selection>,
        is_named_drop: bool,
    ) {
        let is_selected = |index: &&SavedIndex| {
            let prefixes = || index.parse().map_or_else(|_| vec![Vec::new()], |it| it.prefixes);
            mistake.is_some_and(|selection| prefixes().iter().any(|it| selection.has(0, it)))
        };
        let is_gone = |index: &&SavedIndex| after.get(index.name()) != Some(*index);
        for index in before.iter().filter(is_gone).filter(is_selected) {
            let lost =
                LostIndex { old: index.clone(), left: None, awaits_successor: is_named_drop };
            self.indexes.entry(index.name().to_vec()).or_insert(lost);
        }
        for old in before.aliases().iter() {
            if after.aliases().index_of(&old.name) != Some(&old.index[..])
                && before.get(&old.index).filter(is_selected).is_some()
            {
                self.aliases.entry(old.name.clone()).or_insert(LostAlias { old, left: None });
            }
        }
        // Once it is back, a later drop is its client's wish.
        self.indexes.retain(|name, lost| after.get(name) != Some(&lost.old));
        self.aliases.retain(|name, it| after.aliases().index_of(name) != Some(&it.old.index[..]));
        for (name, lost) in &mut self.aliases {
            let index = after.aliases().index_of(name);
            if index != before.aliases().index_of(name) {
                lost.left = index.filter(|_| mistake.is_some()).map(<[u8]>::to_vec);
            }
        }
        for (name, lost) in &mut self.indexes {
            let Some(new) = after.get(name).filter(|it| before.get(name) != Some(*it)) else {
                continue;
            };
            let is_mistaken = std::mem::take(&mut lost.awaits_successor) || mistake.is_some();
            lost.left = is_mistaken.then(|| new.clone());
        }
    }

    pub fn plan(&self, present: &Definitions, overwrites: bool) -> IndexPlan {
        let judge = |is_as_left| match overwrites || is_as_left {
            true => IndexVerdict::Reverted,
            false => IndexVerdict::Conflict,
        };
        let indexes = self.indexes.values().map(|it| match present.get(it.old.name()) {
            None => (IndexChange::Create(it.old.clone()), IndexVerdict::Missing),
            now => (IndexChange::Replace(it.old.clone()), judge(now == it.left.as_ref())),
        });
        let aliases =
            self.aliases.iter().map(|(name, it)| match present.aliases().index_of(name) {
                None => (IndexChange::AddAlias(it.old.clone()), IndexVerdict::Missing),
                now => (IndexChange::UpdateAlias(it.old.clone()), judge(now == it.left.as_deref())),
            });
        IndexPlan(indexes.chain(aliases).collect())
    }
}

impl IndexVerdict {
    /// For programs, and for people.
    fn names(self) -> (&'static str, &'static str) {
        match self {
            IndexVerdict::Missing => ("missing", "comes back"),
            IndexVerdict::Reverted => ("reverted", "gets its old definition back"),
            IndexVerdict::Conflict => {
                ("conflict", "has a newer definition, which stays (--on-conflict overwrite)")
            }
        }
    }
}

impl IndexPlan {
    pub fn has_conflicts(&self) -> bool {
        self.0.iter().any(|it| it.1 == IndexVerdict::Conflict)
    }

    pub fn has_changes(&self) -> bool {
        self.0.iter().any(|it| it.1 != IndexVerdict::Conflict)
    }

    pub fn lines(&self) -> String {
        let line = |(change, verdict): &(IndexChange, IndexVerdict)| {
            let (label, what) = verdict.names();
            format!("{label}: {} {what}\n", change_in_words(change))
        };
        self.0.iter().map(line).collect::<Vec<_>>().concat()
    }

    pub fn json(&self) -> impl Iterator<Item = Object> {
        self.0.iter().map(|(change, verdict)| {
            let object = match change {
                IndexChange::AddAlias(alias) | IndexChange::UpdateAlias(alias) => {
                    Object::default().bytes("name", &alias.name).bytes("alias_of", &alias.index)
                }
                _ => Object::default().bytes("name", change.added().map_or(&[], SavedIndex::name)),
            };
            object.with("verdict", verdict.names().0)
        })
    }

    /// An index that the plan has shown as missing, and that a client has just created, stays.
    pub fn carry_out(&self, client: &mut Client) -> Result<(), String> {
        for (change, _) in self.0.iter().filter(|it| it.1 != IndexVerdict::Conflict) {
            let refusal = client.change_state(change.to_bytes()).map_err(|it| it.to_string())?;
            if let Some(why) = refusal {
                complain(&format!("{} is not brought back: {why}", change_in_words(change)));
            }
        }
        Ok(())
    }
}
