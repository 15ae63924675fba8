//! `cltraft check` of an archive: reads every object, and says what can be restored.

use super::catalog::Catalog;
use super::format::PartName;
use super::holdings::Depth;
use super::reading::{Archive, usable_catalogs};
use super::target;
use crate::backup::history::{despite_removals, shown};
use crate::command_line::units::format_bytes;
use crate::commands::{CliError, To, nothing_done};
use crate::progress::ProgressLine;
use crate::{Exit, complain};
use raftkv_kv::{Envelope, SnapshotSummary};
use raftkv_raft::Index;
use raftkv_util::json::Object;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

/// States that follow each other without a gap, as their first and last index and time.
struct Span {
    indexes: RangeInclusive<Index>,
    from: String,
    until: String,
}

/// What the archive has of one cluster.
struct Checked {
    cluster: String,
    snapshots: usize,
    pieces: usize,
    bytes: u64,
    spans: Vec<Span>,
    last_index: Index,
}

/// The last entry of each piece of the log, and the time of its last write. The time in a piece's name
/// is that of its archiving, which may be much later.
type LastWrites = Vec<(Index, u64)>;

fn spans_of(catalog: &Catalog, writes: &LastWrites) -> Vec<Span> {
    let mut spans: Vec<Span> = Vec::new();
    for PartName { state, .. } in catalog.states() {
        if spans.last().is_none_or(|span| !span.indexes.contains(&state.index)) {
            let indexes = state.index..=catalog.reach_from(state.index);
            let writes = writes.iter().filter(|(index, _)| indexes.contains(index));
            let until = shown(writes.map(|(_, ms)| *ms).fold(state.time_ms, u64::max));
            spans.push(Span { indexes, from: shown(state.time_ms), until });
        }
    }
    spans
}

fn read_all(archive: &mut Archive) -> Result<Checked, String> {
    let states: Vec<_> = archive.catalog().states().collect();
    for last in &states {
        archive.read_state::<SnapshotSummary>(*last)?;
    }
    let (mut progress, pieces) = (ProgressLine::on_stderr(), archive.catalog().logs.len());
    let read = (0..pieces).map(|at| {
        progress.bar_or_log(at as u64, pieces as u64, |count| format!("{count} pieces"));
        let entries = archive.read_piece(at)?;
        let times = entries.iter().filter_map(|entry| Envelope::time_of(&entry.payload));
        Ok((entries.last().map_or(0, |it| it.index), times.max().unwrap_or(0)))
    });
    let writes: Result<LastWrites, String> = read.collect();
    progress.end();
    let catalog = archive.catalog();
    Ok(Checked {
        cluster: format!("{:016x}", catalog.cluster),
        snapshots: states.len(),
        pieces,
        bytes: catalog.bytes(),
        spans: spans_of(&catalog, &writes?),
        last_index: catalog.last_index(),
    })
}

fn read_clusters(place: &Path) -> Result<Vec<Checked>, String> {
    let target = target::open(target::split_cluster(place).0)?;
    let catalogs = usable_catalogs(place, &*target, Depth::Everything)?;
    let read = |catalog| despite_removals(&mut Archive::of(Arc::clone(&target), catalog), read_all);
    catalogs.into_iter().map(read).collect()
}

fn text_of(place: &Path, checked: &Checked) -> String {
    let Checked { cluster, snapshots, pieces, .. } = checked;
    let (place, size) = (place.display(), format_bytes(checked.bytes));
    let head = format!(
        "{place}: cluster {cluster}, {snapshots} snapshots, {pieces} pieces of log, {size}\n"
    );
    checked.spans.iter().fold(head, |text, Span { indexes, from, until }| {
        let (first, last) = (indexes.start(), indexes.end());
        format!("{text}restores to the indexes {first} to {last}, from {from} to {until}\n")
    })
}

fn json_of(clusters: &[Checked]) -> Object {
    let spans = clusters.iter().flat_map(|checked| {
        checked.spans.iter().map(|Span { indexes, from, until }| {
            let span = Object::default().with("first_index", *indexes.start());
            let span = span.with("last_index", *indexes.end()).with("from", from);
            span.with("until", until).with("cluster", &checked.cluster)
        })
    });
    Object::default()
        .with("cluster", &clusters.last().expect("an archive has a cluster").cluster)
        .with("snapshots", clusters.iter().map(|it| it.snapshots).sum::<usize>())
        .with("pieces", clusters.iter().map(|it| it.pieces).sum::<usize>())
        .with("bytes", clusters.iter().map(|it| it.bytes).sum::<u64>())
        .with_all("spans", spans)
}

/// A gap makes the status 1.
pub(crate) fn check(place: &Path, to: &mut To<'_>) -> Result<Exit, CliError> {
    let clusters = read_clusters(place).map_err(nothing_done)?;
    to.say(|| clusters.iter().map(|it| text_of(place, it)).collect(), || json_of(&clusters))?;
    let mut exit = Exit::Done;
    for checked in &clusters {
        for span in checked.spans.iter().filter(|it| *it.indexes.end() < checked.last_index) {
            complain(&format!("the archive has a gap after entry {}", span.indexes.end()));
            exit = Exit::No;
        }
    }
    Ok(exit)
}
