//! Finds out which protocol a connection speaks, from its first bytes.
//!
//! No text begins with the first byte of the binary magic. `*` begins a RESP array. A letter begins a
//! typed line or an HTTP request, and the end of the line shows which. Anything else is refused at once,
//! with a reason for the log. So a wrong port or an unexpected TLS hello causes no puzzling error later.

use super::binary::frame::MAGIC;
use super::http1;
use super::redis::resp::INLINE_BYTES_MAX;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sniffed {
    /// More bytes must decide. If none arrive, a timeout closes the connection.
    NeedMore,
    /// The whole magic has arrived. The caller still has to consume it.
    Binary,
    /// RESP arrays or typed lines. Nothing is consumed.
    Text,
    /// An HTTP request. Nothing is consumed.
    Http,
    /// HTTP/2, as clients of etcd speak it. Nothing is consumed.
    Http2,
    /// Close the connection, for this reason.
    Refused(&'static str),
}

const TLS_HANDSHAKE: u8 = 0x16;
/// The first line of HTTP/2 (RFC 9113, section 3.4).
const HTTP2_LINE: &[u8] = b"PRI * HTTP/2.0\r\n";

/// Looks at the first bytes of a connection: all that have arrived so far.
pub fn sniff(first_bytes: &[u8]) -> Sniffed {
    match first_bytes.first() {
        None => Sniffed::NeedMore,
        // Redis ignores empty lines before a command.
        Some(b'*' | b'\r' | b'\n') => Sniffed::Text,
        Some(_) if first_bytes.starts_with(HTTP2_LINE) => Sniffed::Http2,
        Some(byte) if byte.is_ascii_alphabetic() => {
            match http1::is_request(first_bytes, INLINE_BYTES_MAX) {
                None => Sniffed::NeedMore,
                Some(true) => Sniffed::Http,
                Some(false) => Sniffed::Text,
            }
        }
        Some(&byte) if byte == MAGIC[0] => sniff_magic(first_bytes),
        Some(&TLS_HANDSHAKE) => Sniffed::Refused("a TLS hello: this port speaks plain TCP"),
        Some(_) => Sniffed::Refused("neither the magic nor a text command"),
    }
}

fn sniff_magic(first_bytes: &[u8]) -> Sniffed {
    let (name, format) = MAGIC.split_at(MAGIC.len() - 1);
    let seen = first_bytes.len().min(name.len());
    if first_bytes[..seen] != name[..seen] {
        return Sniffed::Refused("a wrong magic");
    }
    match first_bytes.get(name.len()) {
        None => Sniffed::NeedMore,
        Some(byte) if *byte == format[0] => Sniffed::Binary,
        Some(_) => Sniffed::Refused("a frame format that this version does not know"),
    }
}
