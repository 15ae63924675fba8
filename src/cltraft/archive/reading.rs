//! Reads the snapshots and the log of one cluster in an archive.

use super::catalog::Catalog;
use super::format::PartName;
use super::holdings::{Depth, Holdings};
use super::read_ahead::ReadAhead;
use super::target::{self, Stored, Target};
use crate::backup::file::{self, Contents};
use crate::backup::history::{History, shown};
use crate::command_line::backups::Before;
use crate::command_line::units::format_bytes;
use crate::complain;
use crate::progress::ProgressLine;
use raftkv_kv::{Machine, check_members};
use raftkv_raft::payload::take_level_mark;
use raftkv_raft::{Entry, Index, Membership, Position};
use std::cell::{Ref, RefCell};
use std::io::{self, Cursor, Read};
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

pub(crate) struct Archive {
    objects: ReadAhead,
    /// It has the log after the newest snapshot, and grows backwards when more is needed.
    catalog: RefCell<Catalog>,
}

/// Joins the parts of a snapshot.
pub(super) struct PartReader<'a> {
    objects: &'a mut ReadAhead,
    parts: &'a [Stored<PartName>],
    last: PartName,
    unread: RangeInclusive<u64>,
    is_bare: bool,
    part: Cursor<Vec<u8>>,
}

impl<'a> PartReader<'a> {
    pub fn new(objects: &'a mut ReadAhead, catalog: &'a Catalog, last: PartName) -> Self {
        let (parts, unread) = (catalog.parts_of(last.state), 0..=last.number);
        PartReader { objects, parts, last, unread, is_bare: false, part: Cursor::default() }
    }

    fn fetch(&mut self, number: u64) -> Result<Vec<u8>, String> {
        let name = PartName { number, is_last: number == self.last.number, ..self.last };
        let next = &self.parts[self.parts.partition_point(|it| it.name <= name)..];
        let object = self.objects.get(&name, next)?;
        if number == 0 {
            self.is_bare = PartName::is_bare(&object);
        }
        if self.is_bare { Ok(object) } else { name.decode(&object) }
    }
}

impl Read for PartReader<'_> {
    fn read(&mut self, place: &mut [u8]) -> io::Result<usize> {
        loop {
            let bytes = self.part.read(place)?;
            let Some(number) =
                (bytes == 0 && !place.is_empty()).then(|| self.unread.next()).flatten()
            else {
                return Ok(bytes);
            };
            self.part = Cursor::new(self.fetch(number).map_err(io::Error::other)?);
        }
    }
}

/// The catalogs that have a whole snapshot, earliest first. There is at least one.
pub(super) fn usable_catalogs(
    place: &Path,
    target: &dyn Target,
    depth: Depth,
) -> Result<Vec<Catalog>, String> {
    let (mut catalogs, wanted) =
        (Holdings::list(target, depth)?.catalogs, target::split_cluster(place).1);
    catalogs.retain(|it| it.newest_state().is_some() && wanted.is_none_or(|id| id == it.cluster));
    if catalogs.is_empty() {
        let place = place.display();
        return Err(format!(
            "{place} has neither the log of a node nor an archive with a whole snapshot"
        ));
    }
    Ok(catalogs)
}

/// Whether the cluster's first snapshot precedes this moment.
fn begins_before(catalog: &Catalog, moment: Before) -> bool {
    catalog.states().next().is_some_and(|first| match moment {
        Before::Index(index) => first.state.index < index,
        Before::Time(time_ms) | Before::IndexOrTime { time_ms, .. } => {
            first.state.time_ms <= time_ms
        }
    })
}

/// Fails if a cluster went on after a copy of it was recovered. Only the user knows which one counts.
fn refuse_fork(place: &Path, target: &dyn Target, catalogs: &mut [Catalog]) -> Result<(), String> {
    for at in 1..catalogs.len() {
        catalogs[at - 1].list_newest(target)?;
        let (earlier, later) = (&catalogs[at - 1], &catalogs[at]);
        let begun_ms = later.states().next().map_or(u64::MAX, |it| it.state.time_ms);
        if earlier.ends().any(|(_, time_ms)| time_ms > begun_ms) {
            let (place, earlier, later) = (place.display(), earlier.cluster, later.cluster);
            return Err(format!(
                "the cluster went on after a copy of it was recovered: name {place}@{earlier:016x} \
                 for the original, or {place}@{later:016x} for the copy"
            ));
        }
    }
    Ok(())
}

impl Archive {
    /// After a `recover`, it reads the newest cluster that has this moment.
    pub fn open(place: &Path, moment: Option<Before>) -> Result<Self, String> {
        let target = target::open(target::split_cluster(place).0)?;
        let mut catalogs = usable_catalogs(place, &*target, Depth::Snapshots)?;
        let fits = |it: &Catalog| moment.is_none_or(|moment| begins_before(it, moment));
        let chosen = catalogs.iter().rposition(fits).unwrap_or(0);
        refuse_fork(place, &*target, &mut catalogs[..=chosen])?;
        let mut catalog = catalogs.remove(chosen);
        for other in &catalogs {
            let from = shown(other.states().next().map_or(0, |it| it.state.time_ms));
            complain(&format!(
                "the cluster was recovered: this reads {:016x}, and {}@{:016x} has the one from {from}",
                catalog.cluster,
                place.display(),
                other.cluster
            ));
        }
        catalog.list_newest(&*target)?;
        Ok(Archive::of(target, catalog))
    }

    pub(super) fn of(target: Arc<dyn Target>, catalog: Catalog) -> Self {
        Archive { objects: ReadAhead::new(target), catalog: RefCell::new(catalog) }
    }

    pub(super) fn catalog(&self) -> Ref<'_, Catalog> {
        self.catalog.borrow()
    }

    pub(super) fn read_state<C: Contents>(
        &mut self,
        last: PartName,
    ) -> Result<(Position, C), String> {
        let mut parts = PartReader::new(&mut self.objects, self.catalog.get_mut(), last);
        let mut progress = ProgressLine::on_stderr();
        let read =
            file::read::<C>(&mut parts, &mut |done, total| progress.bar(done, total, format_bytes));
        progress.end();
        let (header, state) =
            read.map_err(|bad| format!("the snapshot that ends in {last} {bad}"))?;
        if (header.index, state.summary().cluster_id) != (last.state.index, last.state.cluster) {
            return Err(format!("{last} holds another snapshot than its name says"));
        }
        Ok((Position { index: header.index, term: header.term }, state))
    }

    /// The entries of the piece at this place in the catalog.
    pub(super) fn read_piece(&mut self, at: usize) -> Result<Vec<Entry>, String> {
        let logs = &self.catalog.get_mut().logs;
        logs[at].name.decode(&self.objects.get(&logs[at].name, &logs[at + 1..])?)
    }

    /// The catalog, with the log from the last snapshot before the first one that is later than this.
    fn catalog_around(&self, time_ms: u64) -> Ref<'_, Catalog> {
        let mut catalog = self.catalog.borrow_mut();
        let early = catalog.states().take_while(|it| it.state.time_ms <= time_ms).last();
        // Without these names, a search begins at that snapshot, and reports the error itself.
        let _ =
            catalog.list_back_to(&*self.objects.target, early.map_or(0, |it| it.state.index + 1));
        drop(catalog);
        self.catalog()
    }

    /// The present catalog, if an object of the known one is gone.
    fn pruned_catalog(&self) -> Option<Catalog> {
        let (known, target) = (self.catalog(), &*self.objects.target);
        let mut catalogs = Holdings::list(target, Depth::Snapshots).ok()?.catalogs.into_iter();
        let mut listed = catalogs.find(|it| it.cluster == known.cluster)?;
        listed.newest_state()?;
        listed.list_from(target, known.listed_from).ok()?;
        let has_states = known.states().all(|state| listed.states().any(|it| it == state));
        let has_logs = known.logs.iter().all(|log| listed.logs.binary_search(log).is_ok());
        (!has_states || !has_logs).then_some(listed)
    }
}

impl History for Archive {
    fn states(&self) -> Vec<Index> {
        self.catalog().states().map(|it| it.state.index).collect()
    }

    fn load(&mut self, index: Index) -> Result<(Position, Machine), String> {
        let last = self.catalog().states().rfind(|it| it.state.index == index);
        let last = last.expect("the caller has this index from `states`");
        let (position, mut machine) = self.read_state::<Machine>(last)?;
        // An older archiver was shown a lower level than the one at which the nodes applied the log.
        let mut members = Membership::clone(machine.membership());
        take_level_mark(&mut members);
        if members.level != machine.membership().level {
            check_members(&members).map_err(|why| format!("{last}: {why}"))?;
            machine.set_membership(machine.applied_revision(), members.into());
        }
        Ok((position, machine))
    }

    fn entries(&mut self, first: Index) -> Result<Vec<Entry>, String> {
        let catalog = self.catalog.get_mut();
        catalog.list_back_to(&*self.objects.target, first)?;
        let (pieces, left) = (catalog.logs.len(), catalog.logs_from(first).len());
        let mut entries = if left == 0 { Vec::new() } else { self.read_piece(pieces - left)? };
        entries.retain(|entry| entry.index >= first);
        Ok(entries)
    }

    fn forget_removed(&mut self) -> bool {
        self.pruned_catalog().map(|catalog| self.catalog.replace(catalog)).is_some()
    }

    fn last_index(&self) -> Index {
        self.catalog().last_index()
    }

    fn known_before(&self, time_ms: u64) -> Option<Index> {
        // If a later piece has an earlier time, the time was set back, and only the entries can tell.
        let catalog = self.catalog_around(time_ms);
        let logs = || catalog.logs.iter().map(|it| it.name);
        let last_early = logs().filter(|it| it.time_ms <= time_ms).map(|it| it.last).max();
        let first_late = logs().filter(|it| it.time_ms > time_ms).map(|it| it.last).min();
        let end = first_late.filter(|it| Some(*it) < last_early).unwrap_or(Index::MAX);
        let early = catalog.ends().filter(|(index, ms)| *ms <= time_ms && *index < end);
        early.map(|(index, _)| index).max()
    }

    fn known_after(&self, time_ms: u64) -> Index {
        let catalog = self.catalog_around(time_ms);
        let logs = || catalog.logs.iter().map(|it| it.name);
        let last_early = logs().filter(|it| it.time_ms <= time_ms).map(|it| it.last).max();
        logs().map(|it| it.last).filter(|last| Some(*last) > last_early).min().unwrap_or(Index::MAX)
    }
}
