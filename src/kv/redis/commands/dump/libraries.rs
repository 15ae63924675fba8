//! The payload of `FUNCTION DUMP`: the code of each library after a byte that marks it, and then the
//! version and the checksum, as in the payload of a key.

use super::input::plain_string;
use super::output::crc64;
use crate::{LIBRARIES_BYTES_MAX, too_many_functions};

const LIBRARY: u8 = 0xF5;
/// Redis 7.0 has introduced functions with this version.
const VERSION: u16 = 10;
/// Before a length of 4 bytes.
const LONG_LENGTH: u8 = 0x80;

pub fn dump_libraries<'a>(codes: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut out = Vec::new();
    for code in codes {
        out.extend([LIBRARY, LONG_LENGTH]);
        out.extend((code.len() as u32).to_be_bytes());
        out.extend_from_slice(code);
    }
    out.extend(VERSION.to_le_bytes());
    out.extend(crc64(0, &out).to_le_bytes());
    out
}

/// The code of each library. The error is the reply.
pub fn dumped_libraries(payload: &[u8]) -> Result<Vec<Vec<u8>>, String> {
    if payload.len() > LIBRARIES_BYTES_MAX {
        return Err(too_many_functions());
    }
    let mut rest =
        super::checked(payload).ok_or("ERR DUMP payload version or checksum are wrong")?;
    let (mut codes, mut bytes_left) = (Vec::new(), LIBRARIES_BYTES_MAX);
    while let Some(kind) = rest.split_off_first() {
        if *kind != LIBRARY {
            return Err("ERR given type is not a function".to_owned());
        }
        let code = plain_string(&mut rest, bytes_left)?.ok_or_else(too_many_functions)?;
        bytes_left -= code.len();
        codes.push(code);
    }
    Ok(codes)
}
