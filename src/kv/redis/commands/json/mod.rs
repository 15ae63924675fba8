//! The `JSON.*` commands. A document is a collection with one element, its compact text (`json/`).
//!
//! A write makes a whole new text, and stores it as its last act. So it can be given up at any point,
//! and an error changes nothing. Errors that clients know from Redis have its words, some without a
//! code.

mod batch;
mod changes;
mod reads;
mod writes;

use super::prelude::*;
use crate::Stay;
use crate::redis::context::PART_BYTES;
use crate::redis::signature::between;
use crate::rules::{BOUNDED_JSON_WRITES, CURRENT_PATH_FILTERS};
use raftkv_json::{
    Compact, DEPTH_MAX, Edits, Location, Pace, Path, PathRules, TOO_DEEP, Value, compact,
};
use reads::Question;
use std::cell::Cell;

const AT_PATH: Growth = Growth::AtPaths { step: usize::MAX };

#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    command("json.set", at_least(3), "write denyoom @write @json @slow", &[key(0, ReadWrite)],
        run!(writes::set))
        .writes(LEVEL_12, AT_PATH, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .doc("JSON.SET key path json [NX|XX]", "store a document, or values in it")
        .differs("Refuses `FPHA`."),
    command("json.mset", at_least(3), "write denyoom @write @json @slow", &[triples(ReadWrite)],
        run!(writes::mset))
        .writes(LEVEL_12, Growth::AtPaths { step: 3 }, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .doc("JSON.MSET key path json [key path json ...]", "the same for several documents at once"),
    command("json.merge", exactly(3), "write denyoom @write @json @slow", &[key(0, ReadWrite)],
        run!(writes::merge))
        .writes(LEVEL_12, AT_PATH, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .doc("JSON.MERGE key path json", "add and replace members, and remove those that are null"),
    command("json.get", at_least(1), "readonly @read @json @slow", &[key(0, Read)], run!(reads::get))
        .reads(LEVEL_12)
        .doc("JSON.GET key [INDENT text] [NEWLINE text] [SPACE text] [path ...]",
            "a document, or values in it, as JSON")
        .differs("Refuses `FORMAT`."),
    command("json.mget", at_least(2), "readonly @read @json @slow",
        &[keys_from(0, Read).except_last(1)], run!(reads::mget))
        .reads(LEVEL_12)
        .doc("JSON.MGET key [key ...] path", "the values at one path in several documents"),
    command("json.del", between(1, 3), "write @write @json @slow", &[key(0, ReadWrite)],
        run!(writes::delete))
        .writes(LEVEL_12, Growth::None, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .doc("JSON.DEL key [path [KEEPKEY]]", "delete a document, or values in it: how many")
        .differs("The other members keep their order. Only raftkv has `KEEPKEY`."),
    command("json.forget", between(1, 3), "write @write @json @slow", &[key(0, ReadWrite)],
        run!(writes::delete))
        .writes(LEVEL_12, Growth::None, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .doc("JSON.FORGET key [path [KEEPKEY]]", "the same"),
    command("json.clear", between(1, 2), "write @write @json @slow", &[key(0, ReadWrite)],
        run!(writes::clear))
        .writes(LEVEL_12, Growth::None, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .doc("JSON.CLEAR key [path]", "empty arrays and objects, and set numbers to 0: how many"),
    command("json.type", between(1, 2), "readonly @read @json @slow", &[key(0, Read)],
        run!(reads::type_of))
        .reads(LEVEL_12)
        .returns(number_at_path)
        .doc("JSON.TYPE key [path]", "object, array, string, integer, number, boolean or null"),
    command("json.numincrby", exactly(3), "write denyoom @write @json @slow", &[key(0, ReadWrite)],
        run!(changes::calculate, raftkv_json::Number::plus))
        .writes(LEVEL_12, AT_PATH, Undo::Never, NewExpiry::None)
        .returns(number_at_path)
        .doc("JSON.NUMINCRBY key path n", "add to numbers, the results"),
    command("json.nummultby", exactly(3), "write denyoom @write @json @slow", &[key(0, ReadWrite)],
        run!(changes::calculate, raftkv_json::Number::times))
        .writes(LEVEL_12, AT_PATH, Undo::Never, NewExpiry::None)
        .returns(number_at_path)
        .doc("JSON.NUMMULTBY key path n", "multiply numbers, the results"),
    command("json.numpowby", exactly(3), "write denyoom @write @json @slow", &[key(0, ReadWrite)],
        run!(changes::calculate, raftkv_json::Number::power))
        .writes(LEVEL_12, AT_PATH, Undo::Never, NewExpiry::None)
        .returns(number_at_path)
        .doc("JSON.NUMPOWBY key path n", "raise numbers to a power, the results"),
    command("json.toggle", between(1, 2), "write denyoom @write @json @slow", &[key(0, ReadWrite)],
        run!(changes::toggle))
        .writes(LEVEL_12, AT_PATH, Undo::Never, NewExpiry::None)
        .returns(number_at_path)
        .doc("JSON.TOGGLE key [path]", "exchange true and false, the results"),
    command("json.strappend", between(2, 3), "write denyoom @write @json @slow", &[key(0, ReadWrite)],
        run!(changes::strappend))
        .writes(LEVEL_12, AT_PATH, Undo::Never, NewExpiry::None)
        .returns(number_at_path)
        .doc("JSON.STRAPPEND key [path] json", "append to strings, their new lengths"),
    command("json.strlen", between(1, 2), "readonly @read @json @slow", &[key(0, Read)],
        run!(reads::ask, Question::StringLength))
        .reads(LEVEL_12)
        .returns(number_at_path)
        .doc("JSON.STRLEN key [path]", "the lengths of strings in bytes"),
    command("json.arrappend", at_least(3), "write denyoom @write @json @slow", &[key(0, ReadWrite)],
        run!(changes::arrinsert, false))
        .writes(LEVEL_12, AT_PATH, Undo::Never, NewExpiry::None)
        .returns(number_at_path)
        .doc("JSON.ARRAPPEND key path json [json ...]", "append to arrays, their new lengths"),
    command("json.arrinsert", at_least(4), "write denyoom @write @json @slow", &[key(0, ReadWrite)],
        run!(changes::arrinsert, true))
        .writes(LEVEL_12, AT_PATH, Undo::Never, NewExpiry::None)
        .returns(number_at_path)
        .doc("JSON.ARRINSERT key path index json [json ...]", "the same, before an index"),
    command("json.arrpop", between(1, 3), "write @write @json @slow", &[key(0, ReadWrite)],
        run!(changes::arrpop))
        .writes(LEVEL_12, Growth::None, Undo::Never, NewExpiry::None)
        .doc("JSON.ARRPOP key [path [index]]", "remove and return an element, by default the last"),
    command("json.arrtrim", exactly(4), "write @write @json @slow", &[key(0, ReadWrite)],
        run!(changes::arrtrim))
        .writes(LEVEL_12, Growth::None, Undo::Never, NewExpiry::None)
        .returns(number_at_path)
        .doc("JSON.ARRTRIM key path first last", "keep only these elements, the new lengths"),
    command("json.arrindex", between(3, 5), "readonly @read @json @slow", &[key(0, Read)],
        run!(reads::arrindex))
        .reads(LEVEL_12)
        .returns(number_at_path)
        .doc("JSON.ARRINDEX key path json [start [end]]", "the first index of a value, or -1"),
    command("json.arrlen", between(1, 2), "readonly @read @json @slow", &[key(0, Read)],
        run!(reads::ask, Question::ArrayLength))
        .reads(LEVEL_12)
        .returns(number_at_path)
        .doc("JSON.ARRLEN key [path]", "the lengths of arrays"),
    command("json.objlen", between(1, 2), "readonly @read @json @slow", &[key(0, Read)],
        run!(reads::ask, Question::MemberCount))
        .reads(LEVEL_12)
        .returns(number_at_path)
        .doc("JSON.OBJLEN key [path]", "how many members objects have"),
    command("json.objkeys", between(1, 2), "readonly @read @json @slow", &[key(0, Read)],
        run!(reads::ask, Question::Names))
        .reads(LEVEL_12)
        .doc("JSON.OBJKEYS key [path]", "the names of their members"),
    command("json.resp", between(1, 2), "readonly @read @json @slow", &[key(0, Read)],
        run!(reads::ask, Question::Resp))
        .reads(LEVEL_12)
        .doc("JSON.RESP key [path]", "values as nested arrays of RESP"),
    command("json.debug", between(1, 3), "readonly @read @json @slow", &[key(1, Read)],
        run!(reads::debug))
        .reads(LEVEL_12)
        .doc("JSON.DEBUG MEMORY key [path]", "the sizes of values")
        .differs("The length of their text in bytes."),
];

const NO_DOCUMENT: &str = "Existing key has wrong Redis type";
const NO_KEY: &str = "ERR could not perform this operation on a key that doesn't exist";
const NO_PATH: &str = "ERR Path does not exist";
const TOO_LONG: &str = "ERR the document would be longer than --value-bytes-max; nothing was done";
const TOO_MUCH_WORK: &str = "ERR the paths are too much work for a write or a transaction; nothing \
    was done, simplify them or split the command";

/// All clients wait for an entry. So the paths of a command in it may take this much work, about 0.1 s,
/// and so much more for each byte of its documents and of its triples. Part of the log's format.
const PATHS_WORK_MAX: usize = 100_000_000;
const PATHS_WORK_PER_BYTE_MAX: usize = 32;

/// The path of a command that names none.
const LEGACY_ROOT: &[u8] = b".";

/// So much of a command's scratch memory does not count, so that short writes work however little
/// memory is free. Part of the log's format, as is the next.
const FREE_SCRATCH_BYTES: usize = 64 * 1024;
/// A shorter document lies in the record of its key, and the undo counts its old version.
const SHARED_BYTES_MIN: usize = 256;

/// The extent of a command that replies with a number for each match.
fn number_at_path(command: &Invocation<'_>, _: usize) -> Option<usize> {
    command.arguments().nth(1).is_none_or(|path| !may_match_several(path)).then_some(0)
}

/// False only if this path matches one value at most. It is quicker than parsing, and is part of the
/// log's format.
pub(in crate::redis) fn may_match_several(path: &[u8]) -> bool {
    let path = &path[..path.len().min(PART_BYTES)];
    let has_one_of = |signs: &[u8]| path.iter().any(|byte| signs.contains(byte));
    has_one_of(b"*")
        || has_one_of(b"[") && has_one_of(b"?,:")
        || path.windows(2).any(|it| it == b"..")
}

/// Counts the work and the memory of `json/` for a command.
pub struct Meter<'a> {
    cx: &'a Context,
    /// The scratch memory in use, and the most that it has been. Only the latter counts.
    scratch_bytes: Cell<usize>,
    peak_bytes: Cell<usize>,
    /// The work of its paths so far, with that of the versions which they have made.
    paths_work: Cell<usize>,
    /// The bytes of the documents and the triples of a command that may have several.
    input_bytes: Cell<usize>,
}

impl Pace for Meter<'_> {
    fn count_work(&self, work: usize) {
        self.cx.add_work(work as u64);
    }

    fn count_memory(&self, bytes: usize) {
        self.scratch_bytes.update(|it| it.saturating_add(bytes));
        let counted = self.scratch_bytes.get().saturating_sub(self.peak_bytes.get());
        for total in [&self.peak_bytes, &self.cx.built_bytes, &self.cx.scratch_bytes] {
            total.update(|it| it.saturating_add(counted));
        }
    }

    fn must_pause(&self) -> bool {
        self.cx.all_work() >= self.cx.pause_at.get()
    }
}

/// A key that holds a document.
struct Document {
    collection: Collection,
    stay: Stay,
    /// The present command has made this version, and the store does not have it.
    is_pending: bool,
}

impl Document {
    async fn find(cx: &Context, key: &[u8]) -> Result<Option<Document>, String> {
        match cx.look(key).await {
            None => Ok(None),
            Some(Stored { data: Data::Collection(it), stay }) if it.key_type() == Type::Json => {
                Ok(Some(Document { collection: it, stay, is_pending: false }))
            }
            Some(_) => Err(NO_DOCUMENT.to_owned()),
        }
    }

    /// The next version of `old`, which keeps its expiry time.
    fn after(old: Option<&Document>, text: &[u8]) -> Document {
        let stay = old.map_or(Stay::FOREVER, |it| it.stay);
        Document { collection: Collection::of_document(text), stay, is_pending: true }
    }

    fn text(&self) -> &[u8] {
        self.collection.document().unwrap_or_default()
    }

    fn store(self, cx: &Context, key: &[u8], event: &'static str) {
        cx.set(key, Stored { data: Data::Collection(self.collection), stay: self.stay }, event);
    }
}

impl<'a> Meter<'a> {
    pub fn new(cx: &'a Context) -> Self {
        let (scratch_bytes, paths_work, input_bytes) = Default::default();
        let peak_bytes = Cell::new(FREE_SCRATCH_BYTES);
        Meter { cx, scratch_bytes, peak_bytes, paths_work, input_bytes }
    }

    fn add_input(&self, bytes: usize) {
        self.input_bytes.update(|it| it.saturating_add(bytes));
    }

    fn add_paths_work(&self, work: usize) {
        self.paths_work.update(|it| it.saturating_add(work));
    }

    /// The work that the paths may still take, now that they come to this document.
    fn paths_work_left(&self, text: &[u8]) -> usize {
        if self.cx.is_read || self.cx.agreed_level < BOUNDED_JSON_WRITES {
            return usize::MAX;
        }
        let bytes = self.input_bytes.get().max(text.len());
        let work_max = bytes.saturating_mul(PATHS_WORK_PER_BYTE_MAX).saturating_add(PATHS_WORK_MAX);
        work_max.saturating_sub(self.paths_work.get())
    }

    /// The command is about to allocate so many bytes at once. It is given up first if they do not fit.
    async fn reserve(&self, bytes: usize) {
        self.count_memory(bytes);
        self.cx.note_hashed(4 * bytes);
        self.cx.pause().await;
    }

    /// The compact form of an argument.
    pub async fn parse(&self, text: &[u8]) -> Result<Compact, String> {
        self.reserve(text.len()).await;
        let parsed = compact(text, self).await.map_err(|error| error.to_string())?;
        if parsed.text.len() > self.cx.value_bytes_max {
            return Err(TOO_LONG.to_owned());
        }
        // Numbers such as 1e15 are longer in their stored form.
        if parsed.text.len() > text.len() {
            self.cx.build(parsed.text.len() - text.len());
        }
        Ok(parsed)
    }

    fn path(&self, text: &[u8]) -> Result<Path, String> {
        const WORK_PER_BYTE: usize = 20;
        let path = Path::parse(text).map_err(|error| error.to_string())?;
        self.count_work(WORK_PER_BYTE * text.len());
        Ok(path)
    }

    async fn select<'d>(&self, path: &Path, text: &'d [u8]) -> Result<Vec<Value<'d>>, String> {
        let is_current = self.cx.is_read || self.cx.agreed_level >= CURRENT_PATH_FILTERS;
        let rules = if is_current { PathRules::Current } else { PathRules::Level12 };
        let (work_left, before) = (self.paths_work_left(text), self.cx.work.get());
        let matches = path.select_within(text, rules, work_left, self).await;
        let work = (self.cx.work.get() - before) as usize;
        self.add_paths_work(work);
        matches
            .map_err(|it| if work > work_left { TOO_MUCH_WORK.to_owned() } else { it.to_string() })
    }

    /// Empty if that is too much work, so that the next [`Meter::select`] fails.
    async fn locate<'d>(&self, paths: &[Path], text: &'d [u8]) -> Vec<Location<'d>> {
        let before = self.cx.work.get();
        let locations = Path::locate_all(paths, text, self.paths_work_left(text), self).await;
        self.add_paths_work((self.cx.work.get() - before) as usize);
        locations.unwrap_or_default()
    }

    /// The next version of a document, and the number of changes that have had an effect.
    async fn apply(&self, old: &Document, edits: Edits<'_>) -> Result<(Document, usize), String> {
        let ((count, bytes), old_bytes) = (edits.measure().await, old.text().len());
        if bytes > self.cx.value_bytes_max.max(old_bytes) {
            return Err(TOO_LONG.to_owned());
        }
        let keeps_old = bytes >= SHARED_BYTES_MIN && !old.is_pending;
        self.cx.build(if keeps_old { bytes } else { bytes.saturating_sub(old_bytes) });
        if old.is_pending {
            self.count_memory(old_bytes);
        }
        self.reserve(bytes).await;
        let text = edits.apply(bytes).await;
        self.cx.step(text.len()).await;
        self.add_paths_work(text.len());
        Ok((Document::after(Some(old), &text), count))
    }
}

/// Checks a value that would lie within so many arrays and objects.
fn check_depth(value: &Compact, outer_depth: usize) -> Result<(), String> {
    if value.depth + outer_depth > DEPTH_MAX { Err(TOO_DEEP.to_owned()) } else { Ok(()) }
}

/// An index into an array that is not empty. A negative one counts from the end, and one beyond either
/// end stands for that end.
fn nearest_index(index: i64, length: usize) -> usize {
    let from_start = if index < 0 { index + length as i64 } else { index };
    (from_start.max(0) as usize).min(length.saturating_sub(1))
}
