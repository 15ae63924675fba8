//! JSON (RFC 8259). This file writes it: for the page, for `--output json` and for etcd's clients.
//! [`Json`] reads it.
//!
//! Keys and values of the store may be any bytes. If they are UTF-8, they are a string under their own
//! name. Otherwise they are base64 (RFC 4648, section 4) under the name with `_base64` after it. So a
//! reader that finds the plain name has the exact bytes.

mod read;

pub use read::Json;

use crate::base64;
use std::fmt::Write;

/// Fields of a server that are text, even if they only have digits: hexadecimal numbers, and names that
/// people choose.
const TEXTS: [&str; 8] = [
    "cluster",
    "cluster_id",
    "incarnation",
    "raft_cluster_id",
    "digest",
    "raft_name",
    "raft_leader_name",
    "run_id",
];

/// A value, as it stands in the text.
#[derive(Debug)]
pub struct JsonValue(String);

impl JsonValue {
    /// As it stands in the text: a string has its quotes.
    pub fn into_text(self) -> String {
        self.0
    }
}

macro_rules! written_as_displayed {
    ($($number:ty)*) => {
        $(impl From<$number> for JsonValue {
            fn from(value: $number) -> Self {
                JsonValue(value.to_string())
            }
        })*
    };
}
written_as_displayed!(bool i64 u16 u32 u64 u128 usize);

/// A number that is not finite is `null`.
impl From<f64> for JsonValue {
    fn from(number: f64) -> Self {
        JsonValue(if number.is_finite() { number.to_string() } else { "null".to_owned() })
    }
}

impl From<&str> for JsonValue {
    fn from(text: &str) -> Self {
        let mut out = serde_json::to_string(text).expect("JSON can hold every string");
        // JSON allows DEL and the C1 controls, with which a value could control the terminal.
        while let Some(control) = out.chars().find(|it| it.is_control()) {
            out = out.replace(control, &format!("\\u{:04x}", u32::from(control)));
        }
        JsonValue(out)
    }
}

impl From<&String> for JsonValue {
    fn from(text: &String) -> Self {
        text.as_str().into()
    }
}

impl From<Object> for JsonValue {
    fn from(object: Object) -> Self {
        JsonValue(object.finish())
    }
}

/// `None` is `null`.
impl<T: Into<JsonValue>> From<Option<T>> for JsonValue {
    fn from(value: Option<T>) -> Self {
        value.map_or_else(|| JsonValue("null".to_owned()), Into::into)
    }
}

/// An array.
impl<T: Into<JsonValue>> FromIterator<T> for JsonValue {
    fn from_iter<I: IntoIterator<Item = T>>(values: I) -> Self {
        let values: Vec<String> = values.into_iter().map(|value| value.into().0).collect();
        JsonValue(format!("[{}]", values.join(",")))
    }
}

/// An object under construction: `{"name":value,...}`.
#[derive(Debug)]
pub struct Object {
    text: String,
}

impl Default for Object {
    fn default() -> Self {
        Object { text: "{".to_owned() }
    }
}

impl Object {
    pub fn with(mut self, name: &str, value: impl Into<JsonValue>) -> Self {
        if self.text.len() > 1 {
            self.text.push(',');
        }
        let (JsonValue(name), JsonValue(value)) = (name.into(), value.into());
        let _ = write!(self.text, "{name}:{value}");
        self
    }

    /// An array.
    pub fn with_all<T: Into<JsonValue>>(
        self,
        name: &str,
        values: impl IntoIterator<Item = T>,
    ) -> Self {
        self.with(name, JsonValue::from_iter(values))
    }

    /// A key or value of the store.
    pub fn bytes(self, name: &str, value: &[u8]) -> Self {
        match std::str::from_utf8(value) {
            Ok(text) => self.with(name, text),
            Err(_) => self.with(&format!("{name}_base64"), &base64::encode(value)),
        }
    }

    /// A field of a server's status. All of them arrive as text.
    pub fn field(self, name: &str, value: &str) -> Self {
        match value.parse::<i64>() {
            Ok(number) if !TEXTS.contains(&name) && number.to_string() == value => {
                self.with(name, number)
            }
            _ => self.with(name, value),
        }
    }

    /// The object as one line, without a newline.
    pub fn finish(mut self) -> String {
        self.text.push('}');
        self.text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_of_a_server_are_numbers_where_they_mean_one() {
        let fields = [
            ("raft_term", "4"),
            ("raft_leader", "-1"),
            ("digest", "1234567890123456"),
            ("version", "0.1.0"),
            ("why_0", "007"),
            ("empty", ""),
        ];
        let object =
            fields.iter().fold(Object::default(), |all, (name, value)| all.field(name, value));
        assert_eq!(
            object.finish(),
            "{\"raft_term\":4,\"raft_leader\":-1,\"digest\":\"1234567890123456\",\"version\":\"0.1.0\",\
             \"why_0\":\"007\",\"empty\":\"\"}"
        );
    }

    #[test]
    fn objects_and_their_escapes() {
        let inner = Object::default().with("yes", true).with("none", None::<u64>);
        let text = Object::default()
            .with("a\"b", "x\\y\n\x1b[2J\u{7f}é")
            .bytes("key", b"k")
            .bytes("value", b"\xff")
            .with("n", i64::MIN)
            .with("r", 1.5)
            .with("nan", f64::NAN)
            .with_all("t", ["1", "2"])
            .with_all("o", [inner])
            .finish();
        assert_eq!(
            text,
            "{\"a\\\"b\":\"x\\\\y\\n\\u001b[2J\\u007fé\",\"key\":\"k\",\"value_base64\":\"/w==\",\
             \"n\":-9223372036854775808,\"r\":1.5,\"nan\":null,\"t\":[\"1\",\"2\"],\
             \"o\":[{\"yes\":true,\"none\":null}]}"
        );
        assert_eq!(Object::default().finish(), "{}");
    }
}
