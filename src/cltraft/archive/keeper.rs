//! Writes objects, and keeps the archive within its age and its size.
//!
//! A moment needs the snapshot before it and the log from there. So the archive shrinks by one snapshot
//! and its log at a time, the oldest first, and the newest snapshot always stays.

use super::catalog::{Catalog, bytes_of};
use super::format::{LinkName, ObjectName, PartName, StateName};
use super::holdings::{Depth, Holdings};
use super::target::{PutError, Stored, TEMPORARY, Target};
use crate::backup::history::shown;
use crate::complain;
use raftkv_raft::Index;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread;

/// The archiver's two threads share it.
pub(super) struct Keeper {
    pub target: Arc<dyn Target>,
    bytes_max: Option<u64>,
    /// Known only if the size has a limit. Each pruning corrects it.
    used_bytes: AtomicU64,
    /// Cleared when nothing could be removed for `bytes_max`, so that not every write tries again.
    may_shrink: AtomicBool,
    /// Held while objects are removed, so that two threads do not make space for the same write.
    removing: Mutex<()>,
    /// The archiver's cluster, or 0 while that is unknown.
    cluster: AtomicU64,
    /// What was unfinished at the archiver's start. Later writes may be in flight, also another's.
    inherited: OnceLock<Vec<String>>,
}

/// Objects to remove. An interruption leaves no gap, because the last part of a snapshot goes first.
#[derive(Debug, Default)]
struct Removal {
    last_parts: Vec<String>,
    others: Vec<String>,
    /// A link goes after all objects of its earlier cluster.
    links: Vec<String>,
    bytes: u64,
}

impl Removal {
    /// What no moment from the snapshot `base` on needs, and what interrupted writes have left.
    fn before(base: Option<StateName>, holdings: &Holdings) -> Self {
        let catalogs = &holdings.catalogs;
        let kept = catalogs.iter().position(|it| Some(it.cluster) == base.map(|it| it.cluster));
        let mut removal = Removal::default();
        for (at, catalog) in catalogs.iter().enumerate() {
            let goes_whole = Some(at) < kept;
            let base = base.filter(|it| it.cluster == catalog.cluster);
            let is_old = |state| goes_whole || Some(state) < base;
            let newest = catalog.newest_state();
            let abandoned = catalog.unfinished().filter(|it| Some(it.name.state) < newest);
            let old = catalog.parts.iter().copied().filter(|it| is_old(it.name.state));
            for part in old.chain(abandoned.filter(|it| !is_old(it.name.state))) {
                let names =
                    if part.name.is_last { &mut removal.last_parts } else { &mut removal.others };
                names.push(part.name.to_string());
                removal.bytes += part.bytes;
            }
            let is_covered = |last| goes_whole || base.is_some_and(|base| last <= base.index);
            for log in catalog.logs.iter().filter(|it| is_covered(it.name.last)) {
                removal.others.push(log.name.to_string());
                removal.bytes += log.bytes;
            }
            if goes_whole {
                let link = LinkName { cluster: catalogs[at + 1].cluster, earlier: catalog.cluster };
                removal.links.push(link.to_string());
            }
            removal.others.extend(leftovers(catalog, holdings));
        }
        removal
    }

    fn is_empty(&self) -> bool {
        self.last_parts.is_empty() && self.others.is_empty() && self.links.is_empty()
    }
}

/// The temporary files that are older than the cluster's newest snapshot, and so not in flight.
fn leftovers(catalog: &Catalog, holdings: &Holdings) -> impl Iterator<Item = String> {
    let newest = catalog.newest_state();
    holdings.temporaries.iter().filter_map(move |Stored { name, .. }| match (name, newest?) {
        (ObjectName::Log(log), newest) if log.cluster == newest.cluster => {
            (log.last <= newest.index).then(|| format!("{log}{TEMPORARY}"))
        }
        (ObjectName::Part(part), newest) if part.state.cluster == newest.cluster => {
            (part.state < newest).then(|| format!("{part}{TEMPORARY}"))
        }
        _ => None,
    })
}

/// The whole snapshots. One that has lost a part replaces no older one.
fn states_of(holdings: &Holdings) -> impl DoubleEndedIterator<Item = StateName> {
    let catalogs = holdings.catalogs.iter();
    catalogs.flat_map(|it| it.states().filter(|last| it.has_parts_before(*last))).map(|it| it.state)
}

/// The parts of unfinished snapshots, and the temporary files.
fn unfinished(holdings: &Holdings) -> impl Iterator<Item = Stored<String>> {
    let parts = holdings.catalogs.iter().flat_map(Catalog::unfinished);
    let temporaries = holdings.temporaries.iter().filter_map(|it| match it.name {
        ObjectName::Log(log) => Some(format!("{log}{TEMPORARY}")),
        ObjectName::Part(part) => Some(format!("{part}{TEMPORARY}")),
        ObjectName::Link(_) => None,
    });
    // Temporary files do not count for the archive's size.
    let parts = parts.map(|it| Stored { name: it.name.to_string(), bytes: it.bytes });
    parts.chain(temporaries.map(|name| Stored { name, bytes: 0 }))
}

impl Keeper {
    pub fn new(target: Arc<dyn Target>, bytes_max: Option<u64>) -> Self {
        Keeper {
            target,
            bytes_max,
            used_bytes: AtomicU64::new(0),
            may_shrink: AtomicBool::new(true),
            removing: Mutex::new(()),
            cluster: AtomicU64::new(0),
            inherited: OnceLock::new(),
        }
    }

    /// The listing with which an archiver begins.
    pub fn take_over(&self) -> Result<Holdings, String> {
        let holdings = self.list()?;
        self.inherited.get_or_init(|| unfinished(&holdings).map(|it| it.name).collect());
        Ok(holdings)
    }

    pub fn note_cluster(&self, cluster: u64) {
        self.cluster.store(cluster, Relaxed);
    }

    /// Leaves out the successors of the archiver's cluster, whose snapshots do not replace its own.
    fn without_successors(&self, mut holdings: Holdings) -> Holdings {
        if let own @ 1.. = self.cluster.load(Relaxed) {
            let at = holdings.catalogs.iter().position(|it| it.cluster == own);
            holdings.catalogs.truncate(at.map_or(0, |at| at + 1));
        }
        holdings
    }

    /// Whether the newest snapshot and the log after it restore all entries before `next`.
    /// It is an error if a restore would not read this cluster.
    pub fn reaches(&self, cluster: u64, next: Index) -> Result<bool, String> {
        let newest = Holdings::list(&*self.target, Depth::Snapshots)?.catalogs.pop();
        let Some(mut catalog) = newest else { return Ok(false) };
        if catalog.cluster != cluster {
            return Err(format!(
                "the cluster {:016x} has taken over the archive: archive to a new directory or prefix",
                catalog.cluster
            ));
        }
        catalog.list_newest(&*self.target)?;
        let last = catalog.states().next_back().filter(|it| catalog.has_parts_before(*it));
        Ok(last.is_some_and(|it| catalog.reach_from(it.state.index) + 1 >= next))
    }

    /// Whether the parts before this last one are still there.
    pub fn has_parts_before(&self, last: PartName) -> Result<bool, String> {
        if last.number == 0 {
            return Ok(true);
        }
        let holdings = Holdings::list(&*self.target, Depth::Snapshots)?;
        Ok(holdings.catalogs.iter().any(|it| it.has_parts_before(last)))
    }

    /// [`Keeper::capacity`], unless that is `--max-size`, which the newest objects may exceed.
    pub fn volume_capacity(&self) -> Option<u64> {
        self.capacity().filter(|bytes| Some(*bytes) != self.bytes_max)
    }

    /// Lists the whole log only if its size matters.
    pub fn list(&self) -> Result<Holdings, String> {
        if self.capacity().is_none() {
            return Holdings::list(&*self.target, Depth::Snapshots);
        }
        let holdings = Holdings::list(&*self.target, Depth::Everything)?;
        self.used_bytes.store(holdings.bytes(), Relaxed);
        Ok(holdings)
    }

    /// The bytes that the archive may take in all, if there is a limit.
    pub fn capacity(&self) -> Option<u64> {
        let free = self.target.free_bytes();
        let volume = free.map(|free| free.saturating_add(self.used_bytes.load(Relaxed)));
        volume.into_iter().chain(self.bytes_max).min()
    }

    /// Gives up the oldest moments if the object needs their space. "Full" means that none are left.
    pub fn put(&self, name: &str, object: &[u8]) -> Result<(), PutError> {
        let bytes = object.len() as u64;
        while self.bytes_max.is_some_and(|max| self.used_bytes.load(Relaxed) + bytes > max)
            && self.may_shrink.load(Relaxed)
        {
            let why = match self.drop_oldest() {
                Ok(true) => continue,
                Ok(false) => "its newest snapshot and the log after it always stay".to_owned(),
                Err(why) => why,
            };
            complain(&format!("the archive exceeds --max-size: {why}"));
            self.may_shrink.store(false, Relaxed);
        }
        loop {
            match self.target.put(name, object) {
                Ok(()) => break,
                Err(PutError::Full(_)) if self.drop_oldest().map_err(PutError::Other)? => {}
                Err(error) => return Err(error),
            }
        }
        self.used_bytes.fetch_add(bytes, Relaxed);
        Ok(())
    }

    /// A newer snapshot is whole, so an older one can go.
    pub fn note_new_state(&self) {
        self.may_shrink.store(true, Relaxed);
    }

    /// Removes what no moment from this time on needs.
    pub fn prune(&self, since_ms: u64) -> Result<(), String> {
        let _removing = self.removing.lock();
        let mut holdings = self.without_successors(self.list()?);
        let base = states_of(&holdings).rfind(|it| it.time_ms <= since_ms);
        if let Some(base) = base {
            for catalog in &mut holdings.catalogs {
                let has_base = catalog.cluster == base.cluster;
                if has_base && catalog.listed_from > 0 {
                    catalog.logs = catalog.list_logs(&*self.target, 0..base.index + 1)?;
                }
                if has_base {
                    break;
                }
                catalog.list_from(&*self.target, 0)?;
            }
        }
        self.remove(&Removal::before(base, &holdings))
    }

    /// Removes the oldest snapshot and its log, unless it is the only one. Returns whether any went.
    pub fn drop_oldest(&self) -> Result<bool, String> {
        let _removing = self.removing.lock();
        let holdings = Holdings::list(&*self.target, Depth::Everything)?;
        self.used_bytes.store(holdings.bytes(), Relaxed);
        let holdings = self.without_successors(holdings);
        let is_inherited = |name: &String| self.inherited.get().is_some_and(|it| it.contains(name));
        let abandoned: Vec<_> = unfinished(&holdings).filter(|it| is_inherited(&it.name)).collect();
        if !abandoned.is_empty() {
            return self.drop_parts(&abandoned).map(|()| true);
        }
        // What lies before the oldest snapshot restores nothing, so it goes first.
        for (at, base) in states_of(&holdings).take(2).enumerate() {
            let removal = Removal::before(Some(base), &holdings);
            if !removal.is_empty() {
                self.remove(&removal)?;
                if at > 0 {
                    let from = shown(base.time_ms);
                    complain(&format!("for lack of space, the archive now begins at {from}"));
                }
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Removes the parts of all snapshots that were not finished. None may be in flight.
    pub fn drop_unfinished(&self) -> Result<(), String> {
        let _removing = self.removing.lock();
        let holdings = self.without_successors(self.list()?);
        let parts: Vec<_> = holdings.catalogs.iter().flat_map(Catalog::unfinished).collect();
        self.drop_parts(&parts)
    }

    pub fn drop_parts(&self, parts: &[Stored<impl ToString>]) -> Result<(), String> {
        let others = parts.iter().map(|it| it.name.to_string()).collect();
        self.remove(&Removal { others, bytes: bytes_of(parts), ..Removal::default() })
    }

    fn remove(&self, removal: &Removal) -> Result<(), String> {
        let remove_all = |names: &[String]| names.iter().try_for_each(|it| self.target.remove(it));
        remove_all(&removal.last_parts)?;
        let share = removal.others.len().div_ceil(self.target.concurrency()).max(1);
        thread::scope(|scope| {
            let shares = removal.others.chunks(share);
            let threads: Vec<_> = shares.map(|names| scope.spawn(|| remove_all(names))).collect();
            threads.into_iter().try_for_each(|it| it.join().expect("a removal does not panic"))
        })?;
        remove_all(&removal.links)?;
        self.used_bytes.fetch_sub(removal.bytes.min(self.used_bytes.load(Relaxed)), Relaxed);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::format::LogName;
    use super::super::target::testing::Memory;
    use super::*;

    fn log(cluster: u64, first: Index, last: Index) -> String {
        LogName { first, last, time_ms: 10 * last, cluster }.to_string()
    }

    fn part(cluster: u64, index: Index, number: u64, is_last: bool) -> String {
        let state = StateName { index, time_ms: 10 * index, cluster };
        PartName { state, number, is_last }.to_string()
    }

    fn keeper(names: &[String], bytes_max: Option<u64>) -> (Arc<Memory>, Keeper) {
        let memory = Arc::new(Memory::default());
        names.iter().for_each(|name| memory.put(name, &[0; 10]).unwrap());
        (memory.clone(), Keeper::new(memory, bytes_max))
    }

    #[test]
    fn pruning_keeps_the_snapshot_before_the_oldest_wanted_time_and_the_log_after_it() {
        let old = [part(1, 2, 1, true), part(1, 2, 0, false), log(1, 3, 4), log(1, 6, 6)];
        let logs = [log(1, 5, 7), log(1, 8, 12), log(1, 14, 15)];
        let states = [part(1, 6, 0, true), part(1, 9, 0, true), part(1, 12, 0, false)];
        let abandoned = [part(1, 7, 0, false)];
        let (memory, keeper) = keeper(&[&old[..], &logs, &states, &abandoned].concat(), None);
        keeper.prune(59).unwrap();
        assert_eq!(memory.take_removed(), abandoned);
        keeper.prune(89).unwrap();
        assert_eq!(memory.take_removed(), old);
    }

    #[test]
    fn a_write_beyond_the_size_costs_the_oldest_snapshot_and_never_the_newest() {
        let link = LinkName { cluster: 1, earlier: 2 }.to_string();
        let earlier = [part(2, 2, 0, true), log(2, 3, 9), link];
        let (older, newest) = ([part(1, 5, 0, true), log(1, 6, 7)], [part(1, 7, 0, true)]);
        let (memory, keeper) = keeper(&[&earlier[..], &older, &newest].concat(), Some(60));
        keeper.list().unwrap();
        keeper.put(&log(1, 8, 8), &[0; 10]).unwrap();
        assert!(memory.take_removed().is_empty());
        keeper.put(&log(1, 9, 9), &[0; 10]).unwrap();
        assert_eq!(memory.take_removed(), earlier);
        keeper.put(&log(1, 10, 10), &[0; 100]).unwrap();
        assert_eq!(memory.take_removed(), older);
    }

    #[test]
    fn a_lost_part_or_piece_of_the_newest_state_is_noticed() {
        let names = [part(1, 2, 0, false), part(1, 2, 1, true), log(1, 3, 4), log(1, 5, 6)];
        assert_eq!(keeper(&names, None).1.reaches(1, 7), Ok(true));
        assert_eq!(keeper(&[], None).1.reaches(1, 7), Ok(false));
        for name in &names {
            let (memory, keeper) = keeper(&names, None);
            memory.remove(name).unwrap();
            assert_eq!(keeper.reaches(1, 7), Ok(false), "{name}");
        }
    }

    #[test]
    fn neither_a_successor_nor_a_snapshot_without_its_first_part_replaces_the_own_snapshot() {
        let own = [part(1, 2, 0, true), log(1, 3, 4), part(1, 4, 1, true)];
        let foreign = [LinkName { cluster: 2, earlier: 1 }.to_string(), part(2, 9, 0, true)];
        let (memory, keeper) = keeper(&[&own[..], &foreign].concat(), None);
        keeper.note_cluster(1);
        keeper.prune(u64::MAX).unwrap();
        assert_eq!(keeper.drop_oldest(), Ok(false));
        assert!(memory.take_removed().is_empty());
        assert!(keeper.reaches(1, 5).unwrap_err().contains("has taken over"));
    }

    #[test]
    fn the_parts_that_a_killed_archiver_has_left_go_before_any_moment() {
        let good = [part(1, 2, 0, true), log(1, 3, 4), part(1, 4, 0, true)];
        let left = [part(1, 5, 0, false), format!("{}{TEMPORARY}", part(1, 5, 1, false))];
        let (memory, keeper) = keeper(&[&good[..], &left].concat(), Some(50));
        keeper.take_over().unwrap();
        keeper.put(&part(1, 6, 0, false), &[0; 10]).unwrap();
        keeper.put(&log(1, 5, 6), &[0; 10]).unwrap();
        assert_eq!(memory.take_removed(), left);
    }
}
