//! How changes look to a Redis client and in binary frames.

use super::*;

impl Form {
    /// The history has all that such a stream shows from this index on.
    pub fn first_index(self, machine: &Machine) -> Index {
        match self {
            Form::Resp(_) => machine.history().first_with_collections(),
            Form::Frames(..) => machine.history().first(),
        }
    }

    /// The changes of collections that it shows, from this index on.
    pub fn collection_changes(
        self,
        machine: &Machine,
        from: Index,
    ) -> impl Iterator<Item = &CollectionChange> + Clone {
        let shows_them = matches!(self, Form::Resp(_));
        machine.history().collection_changes(if shows_them { from } else { Index::MAX })
    }

    /// `count` is the number of all changes. Those of strings come with their numbers in the entry.
    pub fn put_batch<'a>(
        self,
        out: &mut Vec<u8>,
        (index, count): (Index, usize),
        of_strings: impl Iterator<Item = (u32, ChangeRef<'a>)>,
        of_collections: &[&CollectionChange],
    ) {
        match self {
            Form::Resp(version) => {
                resp::put_push(out, version, 3);
                resp::put_bulk(out, b"change");
                put_index(out, index);
                resp::put_array(out, count);
                let mut of_collections = of_collections.iter().peekable();
                for (nth, change) in of_strings {
                    while let Some(earlier) = of_collections.next_if(|it| it.after <= nth) {
                        put_collection_change(out, earlier);
                    }
                    put_change(out, change);
                }
                of_collections.for_each(|change| put_collection_change(out, change));
            }
            Form::Frames(id, bytes_max) => {
                put_frames(out, id, bytes_max, index, of_strings.map(|(_, change)| change));
            }
        }
    }

    pub fn put_progress(self, out: &mut Vec<u8>, index: Index) {
        match self {
            Form::Resp(version) => {
                resp::put_push(out, version, 2);
                resp::put_bulk(out, b"progress");
                put_index(out, index);
            }
            Form::Frames(id, _) => put_frame(out, id, Streamed::Progress { index }),
        }
    }

    pub fn put_end(self, out: &mut Vec<u8>, failure: Failure) {
        match self {
            Form::Resp(_) => put_failure(out, failure),
            Form::Frames(id, _) => {
                let reply = ReplyFrame { id, body: ReplyBody::Answer(Answer::Failed(failure)) };
                frame::put_frame(out, |out| reply.encode(out));
            }
        }
    }
}

fn put_change(out: &mut Vec<u8>, change: ChangeRef<'_>) {
    let words: &[&[u8]] = match change {
        ChangeRef::Set { key, value } => &[b"set", key, value],
        ChangeRef::Deleted { key } => &[b"del", key],
        ChangeRef::Flushed => &[b"flush"],
    };
    resp::put_array(out, words.len());
    words.iter().for_each(|word| resp::put_bulk(out, word));
}

fn put_collection_change(
    out: &mut Vec<u8>,
    CollectionChange { effect, key, .. }: &CollectionChange,
) {
    match effect {
        CollectionEffect::Changed => {
            resp::put_array(out, 2);
            resp::put_bulk(out, b"changed");
            resp::put_bulk(out, key);
        }
        CollectionEffect::Deleted => put_change(out, ChangeRef::Deleted { key }),
        CollectionEffect::Flushed => put_change(out, ChangeRef::Flushed),
    }
}

pub fn put_index(out: &mut Vec<u8>, index: Index) {
    resp::put_integer(out, index as i64);
}

pub fn put_failure(out: &mut Vec<u8>, failure: Failure) {
    redis::answer_to_resp(&Answer::Failed(failure), redis::Reply::default(), out);
}

pub fn put_frame(out: &mut Vec<u8>, id: u64, streamed: Streamed) {
    let reply = ReplyFrame { id, body: ReplyBody::Changes(streamed) };
    frame::put_frame(out, |out| reply.encode(out));
}

/// As many frames as the changes of the index need.
fn put_frames<'a>(
    out: &mut Vec<u8>,
    id: u64,
    bytes_max: usize,
    index: Index,
    changes: impl Iterator<Item = ChangeRef<'a>>,
) {
    let (mut piece, mut bytes) = (Vec::new(), 0);
    for change in changes {
        if bytes > 0 && bytes + change.cost_bytes() > bytes_max {
            let changes = std::mem::take(&mut piece);
            put_frame(out, id, Streamed::Changes { index, changes, more: true });
            bytes = 0;
        }
        bytes += change.cost_bytes();
        piece.push(change.to_change());
    }
    put_frame(out, id, Streamed::Changes { index, changes: piece, more: false });
}
