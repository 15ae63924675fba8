//! A JSON document as a value of the module `ReJSON-RL`: the id of that type, and then fields that each
//! begin with their kind, up to the kind 0. The first field is the text, or from Redis 8.8 on its CBOR.

use super::cbor;
use super::input::{BAD_FORMAT, Input, Parsed};
use super::output::Output;
use crate::collections::Collection;
use crate::redis::commands::json::Meter;
use crate::redis::context::Context;

pub const MODULE_VALUE: u8 = 7;
/// The name of the type in six bits a letter, and then the version of its encoding in ten.
const TYPE_ID: u64 = 0x45E2_5238_DF91_2C00;
const VERSION: u64 = 3;
/// It has further fields about an index that no module keeps any more.
const OLD_VERSION: u64 = 2;
const CBOR_VERSION: u64 = 4;
const VERSIONS: u64 = 1 << 10;
const STRING_FIELD: u64 = 5;

pub async fn dump(out: &mut Output<'_>, text: &[u8]) {
    out.kind(MODULE_VALUE).length(TYPE_ID | VERSION).length(STRING_FIELD).long_string(text).await;
    out.length(0);
}

/// Whether the arguments of `RESTORE` have the payload of a document.
pub fn is_restored(args: &[&[u8]]) -> bool {
    let version = args.get(2).and_then(|payload| version_of(payload));
    matches!(version, Some(OLD_VERSION | VERSION | CBOR_VERSION))
}

pub fn has_cbor(payload: &[u8]) -> bool {
    version_of(payload) == Some(CBOR_VERSION)
}

fn version_of(payload: &[u8]) -> Option<u64> {
    let [MODULE_VALUE, 0x81, rest @ ..] = payload else { return None };
    Some(u64::from_be_bytes(*rest.first_chunk()?) ^ TYPE_ID)
}

/// Reads the value of any module to its end. The inner error says why it is no document for us. Entries
/// below level 13 do not read CBOR.
pub async fn read(
    cx: &Context,
    input: &mut Input<'_>,
    reads_cbor: bool,
) -> Parsed<Result<Collection, String>> {
    let (version, mut first) = (input.length()? ^ TYPE_ID, None);
    loop {
        match input.length()? {
            0 => break,
            1 | 2 => _ = input.length()?,
            3 => _ = input.array::<4>()?,
            4 => _ = input.array::<8>()?,
            STRING_FIELD => _ = first.get_or_insert(input.element()?),
            _ => return Err(BAD_FORMAT),
        }
        cx.step(0).await;
    }
    let text = match (version, first) {
        (OLD_VERSION | VERSION, Some(text)) => {
            cx.build(text.len());
            text
        }
        (CBOR_VERSION, Some(bytes)) if reads_cbor => {
            cx.build(bytes.len());
            let Some(text) = cbor::to_json(cx, &bytes).await else {
                return Ok(Err("its JSON is refused: it has damaged or too deep CBOR".to_owned()));
            };
            text
        }
        (..VERSIONS, _) => {
            return Ok(Err(format!("its JSON has the unknown version {version} of the format")));
        }
        _ => return Ok(Err("its type belongs to a module".to_owned())),
    };
    let parsed = Meter::new(cx).parse(&text).await.map_err(|reply| {
        let why = reply.trim_start_matches("ERR ").trim_end_matches("; nothing was done");
        format!("its JSON is refused: {why}")
    });
    Ok(parsed.map(|it| Collection::of_document(&it.text)))
}
