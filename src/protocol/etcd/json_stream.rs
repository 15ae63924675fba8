//! Turns one long message into JSON while its bytes arrive in pieces, which may be cut anywhere.
//!
//! Short fields are converted whole, by [`to_json`]. Of a long one only its beginning and its end are
//! written here. The elements of a list must follow each other, as they do in every answer of this node.

use super::schema::{Schema, ValueKind};
use super::to_json;
use raftkv_util::base64;
use raftkv_util::codec::Malformed;
use raftkv_util::protobuf::field_head;

/// A longer field is converted in pieces.
const WHOLE_FIELD_BYTES_MAX: u64 = 16 * 1024;

pub struct JsonStream {
    /// The messages that have begun and not ended, the outermost first.
    open: Vec<Object>,
    /// What is still to come of a long field of bytes.
    bytes_left: usize,
    /// The beginning of a short field, or of three bytes for base64.
    unread: Vec<u8>,
}

struct Object {
    schema: &'static Schema,
    /// Bytes of the fields that have not begun.
    left: u64,
    /// The field that was written last, and whether it is a list.
    last: Option<(u64, bool)>,
}

impl Object {
    /// Writes what stands before a value of this field.
    fn put_name(&mut self, (number, name, is_list): (u64, &str, bool), out: &mut Vec<u8>) {
        match self.last.replace((number, is_list)) {
            Some((last, true)) if last == number => return out.push(b','),
            Some((_, true)) => out.extend_from_slice(b"],"),
            Some((_, false)) => out.push(b','),
            None => {}
        }
        for part in ["\"", name, if is_list { "\":[" } else { "\":" }] {
            out.extend_from_slice(part.as_bytes());
        }
    }
}

impl JsonStream {
    /// Begins a message of this many bytes.
    pub fn begin(schema: &'static Schema, bytes: u64, out: &mut Vec<u8>) -> Self {
        out.push(b'{');
        let open = vec![Object { schema, left: bytes, last: None }];
        JsonStream { open, bytes_left: 0, unread: Vec::new() }
    }

    /// Appends the JSON of the next piece. After the last piece, it is complete.
    pub fn feed(&mut self, piece: &[u8], out: &mut Vec<u8>) -> Result<(), Malformed> {
        let mut unread = std::mem::take(&mut self.unread);
        unread.extend_from_slice(piece);
        let mut rest = &unread[..];
        while let Some(taken) = self.convert(rest, out)? {
            rest = &rest[taken..];
        }
        self.unread = rest.to_vec();
        Ok(())
    }

    /// Takes one step. Returns how many bytes that has used; `None` if it needs more.
    fn convert(&mut self, bytes: &[u8], out: &mut Vec<u8>) -> Result<Option<usize>, Malformed> {
        if self.bytes_left > 0 {
            let is_last = bytes.len() >= self.bytes_left;
            let taken = if is_last { self.bytes_left } else { bytes.len() / 3 * 3 };
            out.extend_from_slice(base64::encode(&bytes[..taken]).as_bytes());
            out.extend(is_last.then_some(b'"'));
            self.bytes_left -= taken;
            return Ok((taken > 0).then_some(taken));
        }
        let Some(object) = self.open.last_mut() else { return Ok(None) };
        if object.left == 0 {
            out.extend(object.last.filter(|(_, is_list)| *is_list).map(|_| b']'));
            out.push(b'}');
            self.open.pop();
            return Ok(Some(0));
        }
        let Some((number, head_bytes, body_bytes)) = field_head(bytes) else { return Ok(None) };
        let field = object.schema.0.iter().find(|field| u64::from(field.number) == number);
        let field = field.ok_or(Malformed("message: a field that JSON does not know"))?;
        let name = (number, field.name, field.is_list);
        let whole_bytes = body_bytes.saturating_add(head_bytes as u64);
        let is_long = body_bytes > WHOLE_FIELD_BYTES_MAX && !matches!(field.kind, ValueKind::Text);
        if !is_long && (bytes.len() as u64) < whole_bytes {
            return Ok(None);
        }
        object.left = object.left.checked_sub(whole_bytes).ok_or(Malformed("message: length"))?;
        if !is_long {
            let mut json = Vec::new();
            to_json(object.schema, &bytes[..whole_bytes as usize], &mut json)?;
            // That is `{"name":value}`, or `{"name":[value]}`, or `{}` for a default.
            let brackets = 1 + usize::from(field.is_list);
            if let Some(value) = json.get(brackets + field.name.len() + 3..json.len() - brackets) {
                object.put_name(name, out);
                out.extend_from_slice(value);
            }
            return Ok(Some(whole_bytes as usize));
        }
        object.put_name(name, out);
        if let ValueKind::Of(schema) = field.kind {
            out.push(b'{');
            self.open.push(Object { schema, left: body_bytes, last: None });
        } else {
            out.push(b'"');
            self.bytes_left = body_bytes as usize;
        }
        Ok(Some(head_bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd::Method;
    use raftkv_util::protobuf::{put_bytes, put_message, put_nested, put_number};

    #[test]
    fn a_message_in_pieces_gives_the_same_json_as_a_whole_one() {
        let mut message = Vec::new();
        put_nested(&mut message, 1, |out| put_number(out, 3, 77));
        put_number(&mut message, 2, 1);
        for value_lengths in [&[0, 5, 40_001][..], &[], &[20_000, 20_002, 1]] {
            let mut range = Vec::new();
            for (number, length) in value_lengths.iter().enumerate() {
                put_nested(&mut range, 2, |out| {
                    put_bytes(out, 1, b"key");
                    put_number(out, 3, 300);
                    put_bytes(out, 5, &(0..*length).map(|at| at as u8).collect::<Vec<u8>>());
                    put_number(out, 6, number as u64);
                });
            }
            put_number(&mut range, 4, value_lengths.len() as u64);
            put_nested(&mut message, 3, |out| put_message(out, 1, &range));
        }
        let (schema, mut whole) = (Method::Txn.response(), Vec::new());
        to_json(schema, &message, &mut whole).expect("a message");
        for piece_bytes in [1, 2, 1000, 16_385, message.len()] {
            let mut json = Vec::new();
            let mut stream = JsonStream::begin(schema, message.len() as u64, &mut json);
            for piece in message.chunks(piece_bytes) {
                stream.feed(piece, &mut json).expect("a piece");
                assert!(stream.unread.len() <= WHOLE_FIELD_BYTES_MAX as usize + 8);
            }
            assert!(json == whole, "in pieces of {piece_bytes} bytes");
        }
    }
}
