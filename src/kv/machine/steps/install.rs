//! Applies an entry by installing what it has done on the leader's scratch (`../recordings.rs`).

use super::{Execution, drops_outcomes, outcome_of_transaction};
use crate::entry::op::Ops;
use crate::machine::recordings::RecordedEntry;
use crate::redis::Db;
use crate::{EntryMoment, Found, Key, Outcome, StepOutcome, Store, Transaction, WatchedBuffer};

impl Execution {
    /// Returns the outcome, or `None` if the entry has to be executed.
    #[inline(never)]
    pub fn install(
        &self,
        mut recorded: Box<RecordedEntry>,
        store: &mut Store,
        entry: (&Ops<'_>, EntryMoment),
    ) -> Option<Outcome> {
        let fits = recorded.fits(store, entry, self.bounds);
        let outcome = self.outcome_of(entry.0, recorded.reply.take()).filter(|_| fits);
        let Some(outcome) = outcome else {
            recorded.recording.discard(store);
            return None;
        };
        let expected =
            if cfg!(debug_assertions) { self.aside(&recorded, store, entry) } else { None };
        let changes_before = if cfg!(debug_assertions) { store.changes() } else { 0 };
        recorded.recording.install(store, entry.1.index);
        if let Some(Aside { copy, keys, outcome: expected }) = expected {
            assert_eq!((&outcome, store.changes() - changes_before), (&expected, copy.changes()));
            assert_eq!(store.present_creations(), copy.present_creations());
            for (db, key) in keys {
                let [installed, executed] = [&*store, &copy].map(|store| {
                    let record = store.database(db)?.record(&key)?;
                    Some((record.modified(), record.digest()))
                });
                assert_eq!(installed, executed, "{key:?} differs from its recording");
            }
        }
        Some(outcome)
    }

    /// `reply` is that of the only step.
    fn outcome_of(&self, ops: &Ops<'_>, reply: Option<Vec<u8>>) -> Option<Outcome> {
        let Ops::Transaction(transaction) = ops else { return reply.map(Outcome::reply) };
        let outcomes = match reply {
            _ if !self.is_measured => return None,
            _ if drops_outcomes(self.is_measured, transaction) => Vec::new(),
            reply => vec![StepOutcome::Found(Found::reply(reply?))],
        };
        Some(outcome_of_transaction(transaction, outcomes))
    }

    /// Executes the entry on copies of its keys, so that every test checks the recording.
    fn aside(
        &self,
        recorded: &RecordedEntry,
        store: &Store,
        (ops, at): (&Ops<'_>, EntryMoment),
    ) -> Option<Aside> {
        let (mut copy, nothing) = (Store::scratch(), WatchedBuffer::default());
        copy.set_agreed_level(store.agreed_level());
        let keys: Vec<(Db, Key)> =
            recorded.recording.found_keys().map(|(db, key)| (db, key.into())).collect();
        for (db, key) in &keys {
            if let Some(database) = store.database(*db) {
                copy.database_mut(*db).adopt_held(key, database.held(key));
            }
        }
        let ops = match *ops {
            // The copy may lack the keys that are only watched.
            Ops::Transaction(it) if it.steps.count() > recorded.steps => return None,
            Ops::Transaction(it) => {
                Ops::Transaction(Transaction { watched: nothing.watched(), ..it })
            }
            Ops::One(step) => Ops::One(step),
        };
        let Execution { bounds, is_measured, is_remembered, .. } = *self;
        let mut execution = Execution { is_measured, is_remembered, ..Execution::within(bounds) };
        let outcome = execution.resume(&mut copy, (&ops, at), u64::MAX)?;
        Some(Aside { copy, keys, outcome })
    }
}

struct Aside {
    copy: Store,
    keys: Vec<(Db, Key)>,
    outcome: Outcome,
}
