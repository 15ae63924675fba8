//! The words of a command as Redis logs it, for its replicas and in its append-only file.

use raftkv_json::{Path, PathRules, Unpaced, finish};
use std::collections::{HashMap, HashSet};

pub(super) type OwnedWords = Vec<Vec<u8>>;

pub(super) fn borrowed(words: &[Vec<u8>]) -> Vec<&[u8]> {
    words.iter().map(Vec::as_slice).collect()
}

pub(super) fn is(word: &[u8], names: &[&str]) -> bool {
    names.iter().any(|name| word.eq_ignore_ascii_case(name.as_bytes()))
}

pub(super) fn number(word: &[u8]) -> Option<usize> {
    str::from_utf8(word).ok()?.parse().ok()
}

/// Redis logs `XADD` and `XTRIM` with an exact threshold, and leaves in a `LIMIT` that no client may
/// combine with that. It has also decided whether an entry with a producer's id is a duplicate.
pub(super) fn without_decided_options<'a>(words: &[&'a [u8]]) -> Vec<&'a [u8]> {
    let (mut words, mut at) = (words.to_vec(), 2);
    while let Some([option, next, rest @ ..]) = words.get(at..) {
        if is(option, &["limit", "idmpauto"]) {
            words.drain(at..at + 2);
        } else if is(option, &["idmp"]) && !rest.is_empty() {
            words.drain(at..at + 3);
        } else if is(option, &["maxlen", "minid"]) {
            at += if is(next, &["=", "~"]) { 3 } else { 2 };
        } else if is(option, &["nomkstream", "keepref", "delref", "acked"]) {
            at += 1;
        } else {
            break;
        }
    }
    words
}

/// Redis logs these writes only if they have changed something. If one replies null here, its path has
/// no parent, which Redis 8.12 can be set to create.
pub(super) fn is_json_store(name: &[u8]) -> bool {
    is(name, &["json.set", "json.merge", "json.mset"])
}

pub(super) const NO_EFFECT: &str =
    "it changes nothing here, but Redis may have created the members of its path";

/// Whether `JSON.DEL` in this version of Redis deletes a key with the last value of its root. Redis
/// Stack 7 and Valkey, which calls itself Redis 7.2, leave the empty root.
pub(super) fn deletes_empty_roots(redis_version: &str) -> bool {
    redis_version.split('.').next().and_then(|major| number(major.as_bytes())) >= Some(8)
}

/// A logged write, so that it has the effect of a source that leaves empty roots. If the source has
/// deleted the key after all, the empty root must not hold back a later `JSON.SET` with `NX`, which
/// is logged only if it has succeeded.
pub(super) fn keeping_empty_roots<'a>(words: &[&'a [u8]]) -> Vec<&'a [u8]> {
    match *words {
        [name, key, path] if is(name, &["json.del", "json.forget"]) => {
            vec![name, key, path, b"KEEPKEY"]
        }
        [name, key, path, text, option] if is(name, &["json.set"]) && is(option, &["nx"]) => {
            vec![name, key, path, text]
        }
        _ => words.to_vec(),
    }
}

/// Whether `JSON.*` in this version of Redis, or in an unknown one, may have the older rules for
/// filters. Each branch before 8.8 has got the new ones with some patch of its module, whose version no
/// file names.
pub(super) fn may_have_older_filters(redis_version: &str) -> bool {
    let mut parts = redis_version.split('.').map(|part| number(part.as_bytes()));
    parts.next().flatten().zip(parts.next().flatten()).is_none_or(|version| version < (8, 8))
}

/// The keys and the paths of a write to documents, as far as those paths have filters.
pub(super) fn filtered_paths<'a>(words: &[&'a [u8]]) -> impl Iterator<Item = (&'a [u8], Path)> {
    let step = if is(words[0], &["json.mset"]) { 3 } else { usize::MAX };
    let pairs = words[1..].windows(2).step_by(step).filter(|pair| pair[1].contains(&b'?'));
    pairs.filter_map(|pair| Some((pair[0], Path::parse(pair[1]).ok()?)))
}

/// Whether the older rules for filters, which level 12 has too, select other values in this document.
pub(super) fn depends_on_filter_rules(path: &Path, document: &[u8]) -> bool {
    let spans = |rules| {
        let values = finish(path.select(document, rules, &Unpaced)).ok()?;
        Some(values.into_iter().map(|value| value.span()).collect::<Vec<_>>())
    };
    spans(PathRules::Level12) != spans(PathRules::Current)
}

/// Why a write to documents may have had another effect in Redis, which follows all paths of `JSON.MSET`
/// before it writes, and changes a value once for each match. `is_repeated` is asked whether a path
/// that may match a value of a key twice does so.
pub(super) fn differing_effect(
    words: &[&[u8]],
    is_repeated: &dyn Fn(&[u8], &Path) -> bool,
) -> Option<&'static str> {
    match *words {
        [name, ref triples @ ..] if is(name, &["json.mset"]) => has_dependent_triples(triples)
            .then_some("one of its paths may depend on the value that it sets at another"),
        // A repetition of these changes nothing.
        [name, ..] if is(name, &["json.set", "json.merge", "json.clear"]) => None,
        [_, key, path, ..] => Path::parse(path)
            .is_ok_and(|path| path.may_match_twice() && is_repeated(key, &path))
            .then_some("its path may match a value twice, which only Redis then changes twice"),
        _ => None,
    }
}

fn has_dependent_triples(triples: &[&[u8]]) -> bool {
    /// Each path is compared with all earlier ones of its key. More of them count as dependent.
    const COMPARED_PATHS_MAX: usize = 10_000;
    let mut paths: HashMap<&[u8], Vec<Path>> = HashMap::new();
    triples.as_chunks().0.iter().any(|&[key, path, _]| {
        let Ok(path) = Path::parse(path) else { return false };
        let earlier = paths.entry(key).or_default();
        let depends =
            earlier.len() == COMPARED_PATHS_MAX || earlier.iter().any(|it| path.may_depend_on(it));
        earlier.push(path);
        depends
    })
}

pub(super) fn matches_twice(path: &Path, document: &[u8]) -> bool {
    let values = finish(path.select(document, PathRules::Current, &Unpaced)).unwrap_or_default();
    let mut starts = HashSet::new();
    !values.iter().all(|value| starts.insert(value.span().start))
}
