//! Search indexes as operators see them: in `WHY`, in the metrics and on the dashboard.

use super::View;
use super::audience::HIDDEN_NAME;
use super::problems::ProblemKind;
use raftkv_kv::IndexSummary;
use raftkv_protocol::http1::exposition::Exposition;
use raftkv_util::characters::{Escape, escaped, is_harmful};
use raftkv_util::json::Object;
use raftkv_util::sorting;
use std::cmp::Reverse;
use xxhash_rust::xxh3::xxh3_64;

/// The most indexes that have metrics of their own, and rows on the dashboard.
const SHOWN_INDEXES_MAX: usize = 100;
/// A longer name is cut.
const SHOWN_NAME_BYTES_MAX: usize = 128;
/// The most builds that a remark names.
const NAMED_BUILDS_MAX: usize = 3;

/// Prometheus refuses two series with the same labels, so different names have different texts.
fn shown_name(name: &[u8]) -> String {
    let (start, rest) = name.split_at(name.len().min(SHOWN_NAME_BYTES_MAX));
    let text = escaped(start, |it| if is_harmful(it) { Escape::Bytes } else { Escape::None });
    if rest.is_empty() { text } else { format!("{text}…{:016x}", xxh3_64(rest)) }
}

fn percent(share: f64) -> u32 {
    (share * 100.0) as u32
}

impl View<'_> {
    /// Those that need attention come first, and then the largest. All that the audience may not see are
    /// shown as one, with the progress of the slowest.
    fn shown_indexes(&self) -> Vec<IndexSummary<'_>> {
        let (machine, name) = (self.node.machine(), HIDDEN_NAME.as_bytes());
        let is_seen = |it: &IndexSummary<'_>| {
            it.name != name && self.audience.may_see_index(machine, it.name)
        };
        let (mut all, hidden): (Vec<_>, Vec<_>) = machine.index_summaries().partition(is_seen);
        all.extend((!hidden.is_empty()).then(|| IndexSummary {
            name,
            keys: hidden.iter().map(|it| it.keys).sum(),
            left_out_keys: hidden.iter().map(|it| it.left_out_keys).sum(),
            memory_bytes: hidden.iter().map(|it| it.memory_bytes).sum(),
            built_share: hidden.iter().map(|it| it.built_share).fold(1.0, f64::min),
        }));
        sorting::sort_by_key(&mut all, |it| {
            (it.is_built(), it.left_out_keys == 0, Reverse(it.memory_bytes))
        });
        all.truncate(SHOWN_INDEXES_MAX);
        all
    }

    fn builds(&self) -> impl Iterator<Item = IndexSummary<'_>> {
        self.node.machine().index_summaries().filter(|it| !it.is_built())
    }

    fn lacks_memory_for_index(&self) -> bool {
        self.node.has_stuck_builds() && self.builds().next().is_some()
    }

    /// Why searches wait at a node that has started.
    pub(super) fn rebuild(&self) -> Option<(ProblemKind, String)> {
        let what = "it rebuilds its search indexes, and searches wait for that";
        self.node.is_rebuilding().then(|| (ProblemKind::IndexRebuild, what.to_owned()))
    }

    /// Unless the node is unready for it, and has said so.
    pub(super) fn index_problem(&self) -> Option<(ProblemKind, String)> {
        if self.lacks_memory_for_index() {
            let what = "it lacks the memory to build a search index, whose searches fail: delete \
                keys, drop an index, or give the node more memory";
            return Some((ProblemKind::IndexMemory, what.to_owned()));
        }
        self.rebuild().filter(|_| !self.node.stands_back())
    }

    /// The indexes that are not built, with their progress.
    pub(super) fn builds_in_words(&self) -> Option<String> {
        let mut builds = self.builds();
        let words = |it: IndexSummary<'_>| {
            let is_seen = self.audience.may_see_index(self.node.machine(), it.name);
            let name = if is_seen { it.name } else { HIDDEN_NAME.as_bytes() };
            format!("'{}' is {} % built", shown_name(name), percent(it.built_share))
        };
        let named: Vec<_> = builds.by_ref().take(NAMED_BUILDS_MAX).map(words).collect();
        let others = match builds.count() {
            0 => String::new(),
            count => format!(", and {count} more are not built"),
        };
        (!named.is_empty()).then(|| format!("the search index {}{others}", named.join(", ")))
    }
}

pub(super) fn put_metrics(view: &View<'_>, out: &mut Exposition) {
    let machine = view.node.machine();
    out.gauge("raftkv_search_indexes", "Search indexes.", machine.definitions().iter().len());
    let help = "Memory of all search indexes, which is a part of raftkv_store_bytes.";
    out.gauge("raftkv_search_bytes", help, machine.store().index_bytes());
    let shown = view.shown_indexes();
    let names: Vec<_> = shown.iter().map(|it| shown_name(it.name)).collect();
    let mut put = |name, help, value: fn(&IndexSummary<'_>) -> f64| {
        out.gauges(name, help, "index", names.iter().map(|it| &**it).zip(shown.iter().map(value)));
    };
    put("raftkv_search_index_bytes", "Memory of a search index.", |it| it.memory_bytes as f64);
    put("raftkv_search_index_keys", "Keys in a search index.", |it| it.keys as f64);
    let help = "Keys that a search index leaves out, because a value does not fit its field.";
    put("raftkv_search_index_left_out_keys", help, |it| it.left_out_keys as f64);
    let help = "Progress of the build of a search index. Below 1, its searches wait or fail.";
    put("raftkv_search_index_built_ratio", help, |it| it.built_share);
}

/// A part of `/status.json`.
pub(super) fn with_indexes(object: Object, view: &View<'_>) -> Object {
    let machine = view.node.machine();
    let row = |it: IndexSummary<'_>| {
        Object::default()
            .with("name", &shown_name(it.name))
            .with("keys", it.keys)
            .with("left_out_keys", it.left_out_keys)
            .with("bytes", it.memory_bytes)
            .with("built", it.built_share)
    };
    let search = Object::default()
        .with("count", machine.definitions().iter().len())
        .with("bytes", machine.store().index_bytes())
        .with("lacks_memory", view.lacks_memory_for_index())
        .with_all("indexes", view.shown_indexes().into_iter().map(row));
    object.with("search", search)
}
