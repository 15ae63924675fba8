//! Messages of etcd as JSON, as its gateway writes and reads them: bytes are base64, numbers of 64 bits
//! are strings, and what is 0 or empty is left out.
//!
//! Requests may also call a field by its name in camelCase, write numbers without quotes, and say the
//! number of an enum. Unknown fields are skipped.

use super::schema::{Schema, SchemaField, ValueKind};
use raftkv_util::base64;
use raftkv_util::codec::Malformed;
use raftkv_util::json::{Json, JsonValue};
use raftkv_util::protobuf::{FieldValue, Fields, put_message, put_varint};

/// The deepest nesting of messages in a request. A transaction in a transaction is two levels deeper.
const JSON_NESTING_MAX: usize = 32;

/// The bytes of a request. A text without anything, or `null`, is an empty one, as for etcd.
///
/// # Errors
///
/// In words, for the client: what was expected, and where.
pub fn from_json(schema: &Schema, text: &[u8]) -> Result<Vec<u8>, String> {
    let text = std::str::from_utf8(text).map_err(|error| format!("the request: {error}"))?;
    let (mut json, mut out) = (Json::new(text), Vec::new());
    if matches!(json.rest().trim_ascii_end(), "" | "null") {
        return Ok(out);
    }
    let read = put_object(schema, &mut json, JSON_NESTING_MAX, &mut out);
    match read.and(ends(json)) {
        Ok(()) => Ok(out),
        Err(what) => Err(format!("byte {} of the request: {what}", text.len() - json.rest().len())),
    }
}

fn ends(json: Json<'_>) -> Result<(), Malformed> {
    if json.rest().is_empty() { Ok(()) } else { Err(Malformed("JSON: more than one value")) }
}

fn put_object(
    schema: &Schema,
    json: &mut Json<'_>,
    nesting: usize,
    out: &mut Vec<u8>,
) -> Result<(), Malformed> {
    let nesting = nesting.checked_sub(1).ok_or(Malformed("JSON: nested too deeply"))?;
    json.members(&mut |name, json| {
        let field = schema.0.iter().find(|field| is_called(field.name, name));
        match field.filter(|_| !json.rest().starts_with("null")) {
            Some(field) if field.is_list => {
                json.elements(&mut |json| put_value(field, json, nesting, out))
            }
            Some(field) => put_value(field, json, nesting, out),
            None => json.skip().map(drop),
        }
    })
}

/// `range_end` is also called `rangeEnd`.
fn is_called(field: &str, name: &str) -> bool {
    let mut is_after_line = false;
    let camel_case = field.bytes().filter_map(|byte| {
        let was_after_line = std::mem::replace(&mut is_after_line, byte == b'_');
        let byte = if was_after_line { byte.to_ascii_uppercase() } else { byte };
        (byte != b'_').then_some(byte)
    });
    field == name || camel_case.eq(name.bytes())
}

/// Also writes a 0: it may be one of several alternatives, or belong to a list.
fn put_value(
    field: &SchemaField,
    json: &mut Json<'_>,
    nesting: usize,
    out: &mut Vec<u8>,
) -> Result<(), Malformed> {
    let number = u64::from(field.number);
    match &field.kind {
        ValueKind::Of(schema) => {
            let mut inner = Vec::new();
            put_object(schema, json, nesting, &mut inner)?;
            put_message(out, number, &inner);
        }
        ValueKind::Bytes => {
            // Many encoders break their lines, and Go's decoder skips that.
            let text = json.string()?;
            let joined = || base64::decode(text.replace(['\r', '\n'], "").as_bytes());
            let bytes = base64::decode(text.as_bytes()).or_else(joined);
            put_message(out, number, &bytes.ok_or(Malformed("base64"))?);
        }
        ValueKind::Text => put_message(out, number, json.string()?.as_bytes()),
        kind => {
            let is_string = json.rest().starts_with('"');
            let text = if is_string { json.string()? } else { json.word()?.into() };
            let value = value_of(kind, &text).ok_or(Malformed("number, boolean or name"))?;
            put_varint(out, number << 3);
            put_varint(out, value);
        }
    }
    Ok(())
}

fn value_of(kind: &ValueKind, text: &str) -> Option<u64> {
    let place_in = |names: &[&str]| Some(names.iter().position(|name| *name == text)? as u64);
    match kind {
        ValueKind::Bool => place_in(&["false", "true"]),
        ValueKind::U64 => text.parse().ok(),
        ValueKind::U32 => text.parse::<u32>().ok().map(u64::from),
        ValueKind::Enum(names) => {
            place_in(names).or_else(|| text.parse::<i32>().ok().map(|number| number as u64))
        }
        _ => text.parse::<i64>().ok().map(|number| number as u64),
    }
}

/// Appends an answer. After an error, `out` has only a part of it.
///
/// # Errors
///
/// The bytes are no such message.
pub fn to_json(schema: &Schema, bytes: &[u8], out: &mut Vec<u8>) -> Result<(), Malformed> {
    // An answer can be one level deeper than its request.
    put_fields(schema, bytes, JSON_NESTING_MAX + 1, out)
}

fn put_fields(
    schema: &Schema,
    bytes: &[u8],
    nesting: usize,
    out: &mut Vec<u8>,
) -> Result<(), Malformed> {
    let nesting = nesting.checked_sub(1).ok_or(Malformed("message: nested too deeply"))?;
    out.push(b'{');
    let first_at = out.len();
    for field in schema.0 {
        let begin = out.len();
        for entry in Fields::new(bytes) {
            let (number, value) = entry?;
            if number != u64::from(field.number) {
                continue;
            }
            if !field.is_list {
                // The last one counts.
                out.truncate(begin);
                let is_default = matches!(value, FieldValue::Number(0) | FieldValue::Bytes(b""));
                if is_default && !matches!(field.kind, ValueKind::Of(_)) {
                    continue;
                }
            }
            if out.len() > begin {
                out.push(b',');
            } else {
                let comma = if begin > first_at { "," } else { "" };
                let bracket = if field.is_list { "[" } else { "" };
                put_text(out, &format!("{comma}\"{}\":{bracket}", field.name));
            }
            put_json(&field.kind, value, nesting, out)?;
        }
        if field.is_list && out.len() > begin {
            out.push(b']');
        }
    }
    out.push(b'}');
    Ok(())
}

fn put_json(
    kind: &ValueKind,
    value: FieldValue<'_>,
    nesting: usize,
    out: &mut Vec<u8>,
) -> Result<(), Malformed> {
    let (text, is_string) = match kind {
        ValueKind::Of(schema) => return put_fields(schema, value.bytes()?, nesting, out),
        ValueKind::Bytes => (base64::encode(value.bytes()?), true),
        ValueKind::Text => {
            let text = String::from_utf8_lossy(value.bytes()?);
            (JsonValue::from(&*text).into_text(), false)
        }
        ValueKind::Bool => ((value.number()? != 0).to_string(), false),
        ValueKind::U32 => ((value.number()? as u32).to_string(), false),
        ValueKind::U64 => (value.number()?.to_string(), true),
        ValueKind::I64 => ((value.number()? as i64).to_string(), true),
        ValueKind::Enum(names) => {
            let number = value.number()?;
            let name = usize::try_from(number).ok().and_then(|number| names.get(number));
            (name.map_or((number as i32).to_string(), ToString::to_string), name.is_some())
        }
    };
    let quote = if is_string { "\"" } else { "" };
    [quote, &text, quote].iter().for_each(|part| put_text(out, part));
    Ok(())
}

fn put_text(out: &mut Vec<u8>, text: &str) {
    out.extend_from_slice(text.as_bytes());
}
