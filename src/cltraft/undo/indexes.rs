//! The search indexes that a mistake has dropped, flushed or replaced.
//!
//! Libraries change a schema by dropping the index and creating it again. So the successor of a dropped
//! index gives way to the old definition, as does one that the mistake has created. Any other is a
//! conflict.

use crate::client::Client;
use crate::cltraft::backup::indexes::index_in_words;
use crate::cltraft::command_line::backups::Selection;
use crate::cltraft::complain;
use crate::kv::{Definitions, IndexChange, SavedIndex};
use crate::util::json::Object;
use std::collections::BTreeMap;

struct LostIndex {
    old: SavedIndex,
    /// The definition that the mistake has put in its place.
    left: Option<SavedIndex>,
    /// The next index of its name is part of the mistake.
    awaits_successor: bool,
}

#[derive(Default)]
pub(super) struct LostIndexes(BTreeMap<Vec<u8>, LostIndex>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum IndexVerdict {
    Missing,
    Reverted,
    Conflict,
}

/// What an undo does with each lost index.
#[derive(Default)]
pub(super) struct IndexPlan(Vec<(SavedIndex, IndexVerdict)>);

impl LostIndexes {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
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
            self.0.entry(index.name().to_vec()).or_insert(lost);
        }
        // Once it is back, a later drop is its client's wish.
        self.0.retain(|name, lost| after.get(name) != Some(&lost.old));
        for (name, lost) in &mut self.0 {
            let Some(new) = after.get(name).filter(|it| before.get(name) != Some(*it)) else {
                continue;
            };
            let is_mistaken = std::mem::take(&mut lost.awaits_successor) || mistake.is_some();
            lost.left = is_mistaken.then(|| new.clone());
        }
    }

    pub fn plan(&self, present: &Definitions, overwrites: bool) -> IndexPlan {
        let judge = |lost: &LostIndex| match present.get(lost.old.name()) {
            None => IndexVerdict::Missing,
            now if overwrites || now == lost.left.as_ref() => IndexVerdict::Reverted,
            Some(_) => IndexVerdict::Conflict,
        };
        IndexPlan(self.0.values().map(|lost| (lost.old.clone(), judge(lost))).collect())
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
        let line = |(index, verdict): &(SavedIndex, IndexVerdict)| {
            let (label, what) = verdict.names();
            format!("{label}: {} {what}\n", index_in_words(index))
        };
        self.0.iter().map(line).collect::<Vec<_>>().concat()
    }

    pub fn json(&self) -> impl Iterator<Item = Object> {
        self.0.iter().map(|(index, verdict)| {
            Object::default().bytes("name", index.name()).with("verdict", verdict.names().0)
        })
    }

    /// An index that the plan has shown as missing, and that a client has just created, stays.
    pub fn carry_out(&self, client: &mut Client) -> Result<(), String> {
        for (index, verdict) in &self.0 {
            let change = match verdict {
                IndexVerdict::Missing => IndexChange::Create(index.clone()),
                IndexVerdict::Reverted => IndexChange::Replace(index.clone()),
                IndexVerdict::Conflict => continue,
            };
            let refusal = client.change_state(change.to_bytes()).map_err(|it| it.to_string())?;
            if let Some(why) = refusal {
                complain(&format!("{} is not brought back: {why}", index_in_words(index)));
            }
        }
        Ok(())
    }
}
