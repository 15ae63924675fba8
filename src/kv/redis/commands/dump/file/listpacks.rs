//! Writes collections as Redis does, in listpacks. Short elements can only be compressed together.

use super::super::output::{Listpack, Output};
use super::super::{HASH_LISTPACK, LIST_LISTPACKS, PACKED_NODE, PLAIN_NODE, SORTED_SET_LISTPACK};
use crate::collections::{Collection, Type, scored};
use crate::redis::context::Context;

/// Redis's default limits for a hash or a sorted set in one listpack.
const PACKED_ELEMENTS_MAX: usize = 128;
const PACKED_ELEMENT_BYTES_MAX: usize = 64;
/// Redis's default size of a node of a list, and what an element takes there beside its bytes.
const NODE_BYTES_MAX: usize = 8192;
const NODE_ELEMENT_BYTES: usize = 4;

/// Writes a small hash or sorted set. Returns false, and writes nothing, for any other collection.
pub(super) async fn put_small(out: &mut Output<'_>, collection: &Collection) -> bool {
    let (count, mut listpack) = (collection.cardinality(), Listpack::default());
    if count > PACKED_ELEMENTS_MAX || collection.first_due().is_some() {
        return false;
    }
    let mut add_pair = |first: &[u8], second: &[u8]| {
        let fits = first.len().max(second.len()) <= PACKED_ELEMENT_BYTES_MAX;
        if fits {
            listpack.element(first);
            listpack.element(second);
        }
        fits
    };
    let (kind, fits) = match collection.key_type() {
        Type::Hash => (
            HASH_LISTPACK,
            collection.fields(0..count).all(|(field, value)| add_pair(&field, value)),
        ),
        Type::SortedSet => {
            let mut members = collection.iter(0..count).map(scored);
            let fits =
                members.all(|(member, score)| add_pair(&member, score_text(score).as_bytes()));
            (SORTED_SET_LISTPACK, fits)
        }
        _ => return false,
    };
    if fits {
        out.kind(kind).listpack(&listpack).await;
    }
    fits
}

/// The shortest digits that give the score back. Very large and very small scores get an exponent.
fn score_text(score: f64) -> String {
    let text = format!("{score:?}");
    text.strip_suffix(".0").unwrap_or(&text).to_owned()
}

/// Whether an element of this length begins a new node. `node_bytes` is the size of the present one.
fn begins_node(node_bytes: &mut usize, element_bytes: usize) -> bool {
    let bytes = element_bytes + NODE_ELEMENT_BYTES;
    let begins = *node_bytes > 0 && *node_bytes + bytes > NODE_BYTES_MAX;
    *node_bytes = if begins { bytes } else { *node_bytes + bytes };
    begins
}

/// The number of nodes comes first, so this passes the list twice.
pub(super) async fn put_list(cx: &Context, out: &mut Output<'_>, list: &Collection) {
    let (ranks, mut nodes, mut node_bytes) = (0..list.cardinality(), 1, 0);
    for bytes in list.value_lengths(ranks.clone()) {
        nodes += u64::from(begins_node(&mut node_bytes, bytes));
        cx.step(0).await;
    }
    out.kind(LIST_LISTPACKS).length(nodes);
    let (mut node, mut node_bytes) = (Listpack::default(), 0);
    for (_, value) in list.iter(ranks) {
        if begins_node(&mut node_bytes, value.len()) {
            put_node(out, std::mem::take(&mut node)).await;
        }
        // Such an element is alone in its node.
        if value.len() > NODE_BYTES_MAX {
            out.length(PLAIN_NODE).long_string(&value).await;
        } else {
            node.element(&value);
        }
        cx.step(value.len()).await;
    }
    put_node(out, node).await;
}

async fn put_node(out: &mut Output<'_>, node: Listpack<'_>) {
    if node.len() > 0 {
        out.length(PACKED_NODE).listpack(&node).await;
    }
}
