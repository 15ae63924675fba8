//! Removing the entries of a stream with regard to the consumer groups that still refer to them.

use super::prelude::*;
use super::stream_ids::strict_ids;
use crate::collections::{EntryId, PendingList};
use std::collections::BTreeSet;
use std::ops::Range;

#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    command("xdelex", at_least(4), "write fast @write @stream @fast", &[key(0, Write)],
        run!(delete, false))
        .writes(LEVEL_8, Growth::None, Undo::BelowLevel10, NewExpiry::None)
        .returns(extent::nothing)
        .doc("XDELEX key [KEEPREF|DELREF|ACKED] IDS n id [id ...]",
            "remove entries: for each 1 if so, -1 if there is none, 2 if a group needs it"),
    command("xackdel", at_least(5), "write fast @write @stream @fast", &[key(0, Write)],
        run!(delete, true))
        .writes(LEVEL_8, Growth::None, Undo::BelowLevel10, NewExpiry::None)
        .returns(extent::nothing)
        .doc("XACKDEL key group [KEEPREF|DELREF|ACKED] IDS n id [id ...]",
            "acknowledge entries, and do the same"),
];

/// The replies for one id.
const NOT_FOUND: i64 = -1;
const DELETED: i64 = 1;
const STILL_NEEDED: i64 = 2;

/// What happens to an entry that is pending in a group.
#[derive(Clone, Copy, PartialEq)]
pub enum Policy {
    /// The entry goes, and stays pending.
    KeepReferences,
    DeleteReferences,
    /// The entry stays until all groups have read and acknowledged it.
    OnlyAcknowledged,
}

impl Policy {
    /// `option` is in lower case.
    pub fn of_option(option: &[u8]) -> Option<Policy> {
        match option {
            b"keepref" => Some(Policy::KeepReferences),
            b"delref" => Some(Policy::DeleteReferences),
            b"acked" => Some(Policy::OnlyAcknowledged),
            _ => None,
        }
    }
}

/// The groups of a stream, copied so that the stream can change meanwhile.
pub struct Groups {
    names: Vec<Vec<u8>>,
    /// All of them have delivered the entries up to this id.
    pub delivered: EntryId,
}

impl Groups {
    const NONE: Groups = Groups { names: Vec::new(), delivered: EntryId::MAX };

    pub async fn of(cx: &Context, stream: &Collection) -> Groups {
        let mut groups = Groups::NONE;
        for (name, group) in stream.groups().1 {
            groups.names.push(name.to_vec());
            groups.delivered = groups.delivered.min(group.last_delivered);
            cx.build(name.len());
            cx.step(name.len()).await;
        }
        groups
    }

    /// Whether one of them has yet to read or to acknowledge the entry.
    pub async fn need(&self, cx: &Context, stream: &Collection, id: EntryId) -> bool {
        if id > self.delivered {
            return true;
        }
        for name in &self.names {
            cx.search(name.len()).await;
            if stream.pending(name, id).is_some() {
                return true;
            }
        }
        false
    }

    async fn forget(&self, cx: &Context, stream: &mut Edit<'_>, id: EntryId) {
        for name in &self.names {
            stream.remove_pending(name, id);
            cx.step(4 * name.len()).await;
        }
    }

    /// The entries with these ranks are no longer pending. The ranks of entries change by that.
    pub async fn forget_all(&self, cx: &Context, stream: &mut Edit<'_>, ranks: Range<usize>) {
        let (first, last) = (stream.id_at(ranks.start), stream.id_at(ranks.end.saturating_sub(1)));
        for name in self.names.iter().filter(|_| !ranks.is_empty()) {
            let (list, mut from) = (PendingList::of_group(name), Some(first));
            cx.search(name.len()).await;
            while let Some(id) = from.and_then(|from| stream.next_pending(&list, from))
                && id <= last
            {
                if stream.has_entry(id) {
                    stream.remove_pending(name, id);
                }
                cx.search(4 * name.len()).await;
                from = id.next();
            }
        }
    }
}

/// The policy may come before the ids or after them.
fn policy_and_ids<'a>(args: &mut Args<'a>) -> Result<(Policy, &'a [&'a [u8]]), String> {
    let (mut policy, mut ids) = (None, None);
    while let Some(option) = args.option() {
        match Policy::of_option(&option) {
            Some(new) if policy.is_none() => policy = Some(new),
            None if *option == *b"ids" => {
                let error = "ERR Number of IDs must be a positive integer";
                let count = integer_at_least(args.value()?, 1, error)?;
                let error = "ERR The `numids` parameter must match the number of arguments";
                ids = Some(args.several(count).ok_or(error)?);
            }
            _ => return Err(syntax_error()),
        }
    }
    Ok((policy.unwrap_or(Policy::KeepReferences), ids.ok_or_else(syntax_error)?))
}

/// `XDELEX`, and `XACKDEL` if it `acknowledges`. The entries go in a second edit, because only that
/// counts for `WATCH`.
async fn delete(cx: &Context, mut args: Args<'_>, acknowledges: bool) -> Done {
    let [key] = args.take()?;
    let group = if acknowledges { Some(args.value()?) } else { None };
    let mut stream = cx.edit_groups(key).await?;
    let (policy, ids) = policy_and_ids(&mut args)?;
    cx.array(ids.len());
    if stream.is_empty() || group.is_some_and(|name| stream.group(name).is_none()) {
        for _ in ids {
            cx.integer(NOT_FOUND);
            cx.step(0).await;
        }
        return Ok(Replied);
    }
    let ids = strict_ids(ids)?;
    let groups = match policy {
        Policy::KeepReferences => Groups::NONE,
        Policy::DeleteReferences | Policy::OnlyAcknowledged => Groups::of(cx, &stream).await,
    };
    let mut doomed = BTreeSet::new();
    for id in ids {
        cx.search(4 * group.map_or(0, <[u8]>::len)).await;
        cx.integer(if group.is_some_and(|name| !stream.remove_pending(name, id)) {
            NOT_FOUND
        } else if policy == Policy::OnlyAcknowledged && groups.need(cx, &stream, id).await {
            STILL_NEEDED
        } else {
            if policy == Policy::DeleteReferences {
                groups.forget(cx, &mut stream, id).await;
            }
            let exists = stream.has_entry(id) && doomed.insert(id);
            if exists || acknowledges { DELETED } else { NOT_FOUND }
        });
    }
    drop(stream);
    if !doomed.is_empty() {
        super::streams::remove_entries(cx, &mut cx.edit(key, Type::Stream).await?, doomed).await;
    }
    Ok(Replied)
}
