//! The Huffman code of HPACK (RFC 7541, appendix B), for reading.
//!
//! The code is canonical: sorted by length, and then by symbol, the codes count upwards. So the order
//! of the symbols and the number of codes of each length say everything.

use raftkv_util::codec::Malformed;

/// Codes of 1 bit, of 2 bits, and so on. The last one is that of `EOS`, which may not occur.
const COUNTS: [u32; 30] = [
    0, 0, 0, 0, 10, 26, 32, 6, 0, 5, 3, 2, 6, 2, 3, 0, 0, 0, 3, 8, 13, 26, 29, 12, 4, 15, 19, 29,
    0, 4,
];

/// The bytes, sorted by their codes.
const SYMBOLS: &[u8; 256] = b"012aceiost %-./3456789=A_bdfghlmnpru:BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz\
    &*,;XZ!\"()?'+|#>\0$@[]~^}<`{\\\xc3\xd0\x80\x82\x83\xa2\xb8\xc2\xe0\xe2\x99\xa1\xa7\xac\xb0\
    \xb1\xb3\xd1\xd8\xd9\xe3\xe5\xe6\x81\x84\x85\x86\x88\x92\x9a\x9c\xa0\xa3\xa4\xa9\xaa\xad\xb2\
    \xb5\xb9\xba\xbb\xbd\xbe\xc4\xc6\xe4\xe8\xe9\x01\x87\x89\x8a\x8b\x8c\x8d\x8f\x93\x95\x96\x97\
    \x98\x9b\x9d\x9e\xa5\xa6\xa8\xae\xaf\xb4\xb6\xb7\xbc\xbf\xc5\xe7\xef\t\x8e\x90\x91\x94\x9f\
    \xab\xce\xd7\xe1\xec\xed\xc7\xcf\xea\xeb\xc0\xc1\xc8\xc9\xca\xcd\xd2\xd5\xda\xdb\xee\xf0\xf2\
    \xf3\xff\xcb\xcc\xd3\xd4\xd6\xdd\xde\xdf\xf1\xf4\xf5\xf6\xf7\xf8\xfa\xfb\xfc\xfd\xfe\x02\x03\
    \x04\x05\x06\x07\x08\x0b\x0c\x0e\x0f\x10\x11\x12\x13\x14\x15\x17\x18\x19\x1a\x1b\x1c\x1d\x1e\
    \x1f\x7f\xdc\xf9\n\r\x16";

pub fn decode(coded: &[u8]) -> Result<Vec<u8>, Malformed> {
    let mut text = Vec::with_capacity(coded.len() * 8 / 5);
    // The bits since the last symbol, and their number.
    let (mut code, mut length) = (0_u32, 0);
    // The first code of this length, and its place in `SYMBOLS`.
    let (mut first, mut place) = (0, 0);
    for bit in coded.iter().flat_map(|byte| (0..8).rev().map(move |at| u32::from(byte >> at & 1))) {
        code = code << 1 | bit;
        let count = COUNTS[length];
        length += 1;
        if code - first < count {
            let symbol = SYMBOLS.get((place + code - first) as usize);
            text.push(*symbol.ok_or(Malformed("HPACK: the end within a text"))?);
            (code, length, first, place) = (0, 0, 0, 0);
        } else {
            place += count;
            first = (first + count) << 1;
        }
    }
    // The last byte is filled up with ones.
    match length < 8 && code == (1 << length) - 1 {
        true => Ok(text),
        false => Err(Malformed("HPACK: padding of a text")),
    }
}
