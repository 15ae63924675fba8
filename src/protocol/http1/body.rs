//! Reads the body of a request piece by piece, whether it has a length or comes in chunks (RFC 9112,
//! sections 6 and 7.1). As in the head, whatever two readers could understand differently is refused.

use super::{HEAD_BYTES_MAX, Status};

/// What comes next in a body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BodyReader {
    /// So many bytes, and then the end. The body is complete at 0.
    Rest(usize),
    ChunkSize,
    /// So many bytes of a chunk, and then a line ending.
    Chunk(usize),
    /// Trailers, which mean nothing here. They have had so many bytes.
    Trailers(usize),
}

impl BodyReader {
    pub fn is_done(self) -> bool {
        self == BodyReader::Rest(0)
    }

    /// The bytes of the body that stand at the front of `unread`. If there are none, call
    /// [`BodyReader::skip_framing`].
    pub fn data(self, unread: &[u8]) -> &[u8] {
        match self {
            BodyReader::Rest(left) | BodyReader::Chunk(left) => &unread[..left.min(unread.len())],
            BodyReader::ChunkSize | BodyReader::Trailers(_) => &[],
        }
    }

    /// The caller has used the first `bytes` of [`BodyReader::data`].
    pub fn advance(&mut self, bytes: usize) {
        if let BodyReader::Rest(left) | BodyReader::Chunk(left) = self {
            *left -= bytes;
        }
    }

    /// Reads one line between the chunks, and returns its length. `None`: more bytes have to come.
    pub fn skip_framing(&mut self, unread: &[u8]) -> Result<Option<usize>, Status> {
        let window = &unread[..unread.len().min(HEAD_BYTES_MAX)];
        let Some(end) = window.iter().position(|byte| *byte == b'\n') else {
            return if window.len() < HEAD_BYTES_MAX { Ok(None) } else { Err(Status::BadRequest) };
        };
        let line = &window[..=end];
        let text = line.strip_suffix(b"\r\n").ok_or(Status::BadRequest)?;
        *self = match (*self, text) {
            (BodyReader::Chunk(0), b"") => BodyReader::ChunkSize,
            (BodyReader::ChunkSize, [first, ..]) if first.is_ascii_hexdigit() => {
                match httparse::parse_chunk_size(line) {
                    Ok(httparse::Status::Complete((_, 0))) => BodyReader::Trailers(0),
                    Ok(httparse::Status::Complete((_, size))) => BodyReader::Chunk(size as usize),
                    _ => return Err(Status::BadRequest),
                }
            }
            (BodyReader::Trailers(_), b"") => BodyReader::Rest(0),
            (BodyReader::Trailers(bytes), _) if bytes + line.len() <= HEAD_BYTES_MAX => {
                BodyReader::Trailers(bytes + line.len())
            }
            _ => return Err(Status::BadRequest),
        };
        Ok(Some(line.len()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The body and what follows it, if `stream` arrives in pieces of this length.
    fn read(stream: &[u8], piece: usize) -> Result<(Vec<u8>, Vec<u8>), Status> {
        let (mut reader, mut body, mut inbox) = (BodyReader::ChunkSize, Vec::new(), Vec::new());
        for piece in stream.chunks(piece) {
            inbox.extend_from_slice(piece);
            while !reader.is_done() && !inbox.is_empty() {
                let data = reader.data(&inbox);
                body.extend_from_slice(data);
                reader.advance(data.len());
                let used = match data.len() {
                    0 => reader.skip_framing(&inbox)?,
                    bytes => Some(bytes),
                };
                let Some(used) = used else { break };
                inbox.drain(..used);
            }
        }
        assert!(reader.is_done(), "{}", stream.escape_ascii());
        Ok((body, inbox))
    }

    #[test]
    fn chunks_are_joined_at_any_speed() {
        let stream = b"2\r\nab\r\n00A;name=\"x\"\r\n\r\n0\r\n\r\ncde\r\n0\r\nA: b\r\n\r\nPOST";
        for piece in 1..=stream.len() {
            assert_eq!(read(stream, piece), Ok((b"ab\r\n0\r\n\r\ncde".to_vec(), b"POST".to_vec())));
        }
    }

    #[test]
    fn ambiguous_or_endless_framing_is_refused() {
        let endless_trailers = ["0\r\n", &"A: b\r\n".repeat(HEAD_BYTES_MAX)].concat();
        for stream in [
            "\r\n\r\n",
            ";x\r\n\r\n",
            "1\na\r\n",
            "1;x\ny\r\na\r\n",
            "1;x\ry\r\na\r\n",
            "1\r\na\n",
            "1\r\nab\r\n",
            "+1\r\n",
            "0x1\r\n",
            "10000000000000000\r\n",
            &"0".repeat(HEAD_BYTES_MAX),
            &endless_trailers,
        ] {
            assert_eq!(read(stream.as_bytes(), 100), Err(Status::BadRequest), "{stream:.20?}");
        }
    }
}
