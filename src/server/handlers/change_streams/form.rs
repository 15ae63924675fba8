//! How changes look to a text client and in binary frames.

use super::*;

impl Form {
    pub fn put_batch<'a>(
        self,
        out: &mut Vec<u8>,
        batch: &EntryChanges<'_>,
        count: usize,
        changes: impl Iterator<Item = ChangeRef<'a>>,
    ) {
        match self {
            Form::Resp(version) => {
                resp::put_push(out, version, 3);
                resp::put_bulk(out, b"change");
                put_index(out, batch.index);
                resp::put_array(out, count);
                changes.for_each(|change| put_change(out, change));
            }
            Form::Frames(id, bytes_max) => {
                put_frames(out, id, bytes_max, batch.index, changes);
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
