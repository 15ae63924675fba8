//! Takes a mistake's changes out of a JSON document that clients have written since.
//!
//! Objects merge member by member, at any depth. Every other value is one piece, an array too, because
//! an insertion moves all later elements.

use raftkv_json::{DEPTH_MAX, Kind, Unpaced, Value, finish};
use std::collections::BTreeMap;

/// The mistake and a client have changed the same value.
struct Conflict;

/// The document `now` without the changes that have turned `old` into `left`. `None`: there is a
/// conflict. With `overwrites`, the old value wins it, and the other members stay.
pub(super) fn merge(old: &[u8], left: &[u8], now: &[u8], overwrites: bool) -> Option<Vec<u8>> {
    merge_values([old, left, now].map(|it| Some(Value::root(it))), overwrites).ok()?
}

/// `None` is a member that is missing.
fn merge_values(
    versions: [Option<Value<'_>>; 3],
    overwrites: bool,
) -> Result<Option<Vec<u8>>, Conflict> {
    let [old, left, now] = versions.map(|it| it.map(Value::text));
    let objects =
        versions.map(|it| it.filter(|it| it.kind() == Kind::Object && it.depth < DEPTH_MAX));
    let chosen = match objects {
        _ if old == left || old == now => now,
        _ if left == now => old,
        [Some(old), Some(left), Some(now)] => {
            return merge_objects([old, left, now], overwrites).map(Some);
        }
        _ if overwrites => old,
        _ => return Err(Conflict),
    };
    Ok(chosen.map(<[u8]>::to_vec))
}

/// The members keep their present order, and those that come back follow.
fn merge_objects(objects: [Value<'_>; 3], overwrites: bool) -> Result<Vec<u8>, Conflict> {
    let (mut names, mut members) = (Vec::new(), BTreeMap::new());
    for (version, object) in objects.into_iter().enumerate().rev() {
        let mut children = object.children();
        while let Some(member) = finish(children.next(&Unpaced)) {
            let name = member.name().text();
            let versions = members.entry(name).or_insert_with(|| {
                names.push(name);
                [None; 3]
            });
            versions[version] = Some(member);
        }
    }
    let mut merged = Vec::new();
    for name in names {
        let value = merge_values(members[name], overwrites)?;
        merged.extend(value.map(|value| [name, b":", &value].concat()));
    }
    Ok([b"{", &merged.join(&b',')[..], b"}"].concat())
}
