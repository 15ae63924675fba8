//! Reads JSON (RFC 8259) from front to back, without building a tree. serde_json checks and decodes each
//! value, also one that is skipped. No text panics, and the depth of what is skipped costs no stack.

use crate::codec::Malformed;
use serde_json::value::RawValue;
use std::borrow::Cow;

const VALUE: Malformed = Malformed("JSON: a value");

/// A place in a text: whatever is read moves it on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Json<'a>(&'a str);

impl<'a> Json<'a> {
    pub fn new(text: &'a str) -> Self {
        Json(text)
    }

    /// The text from here on.
    pub fn rest(self) -> &'a str {
        self.0.trim_ascii_start()
    }

    /// The member of an object.
    pub fn get(mut self, name: &str) -> Option<Self> {
        let mut found = None;
        let whole = self.members(&mut |key, value| {
            if key == name {
                found = Some(*value);
            }
            value.skip().map(drop)
        });
        whole.ok().and(found)
    }

    fn take(&mut self, sign: u8) -> bool {
        let rest = self.rest();
        let is_next = rest.as_bytes().first() == Some(&sign);
        self.0 = &rest[usize::from(is_next)..];
        is_next
    }

    /// Reads an array. `visit` reads each element.
    pub fn elements(
        &mut self,
        visit: &mut dyn FnMut(&mut Self) -> Result<(), Malformed>,
    ) -> Result<(), Malformed> {
        self.list(*b"[]", Malformed("JSON: an array"), visit)
    }

    /// Reads an object. `visit` gets the name of each member, and reads its value.
    pub fn members(
        &mut self,
        visit: &mut dyn FnMut(&str, &mut Self) -> Result<(), Malformed>,
    ) -> Result<(), Malformed> {
        const OBJECT: Malformed = Malformed("JSON: an object");
        self.list(*b"{}", OBJECT, &mut |json| {
            let name = json.string()?;
            if json.take(b':') { visit(&name, json) } else { Err(OBJECT) }
        })
    }

    fn list(
        &mut self,
        [open, close]: [u8; 2],
        what: Malformed,
        visit: &mut dyn FnMut(&mut Self) -> Result<(), Malformed>,
    ) -> Result<(), Malformed> {
        if !self.take(open) {
            return Err(what);
        }
        if self.take(close) {
            return Ok(());
        }
        loop {
            visit(self)?;
            if !self.take(b',') {
                return if self.take(close) { Ok(()) } else { Err(what) };
            }
        }
    }

    pub fn string(&mut self) -> Result<Cow<'a, str>, Malformed> {
        const STRING: Malformed = Malformed("JSON: a string");
        let quoted = self.value_if(|first| first == b'"').ok_or(STRING)?;
        if quoted.contains('\\') {
            return serde_json::from_str(quoted).map(Cow::Owned).map_err(|_| STRING);
        }
        Ok(Cow::Borrowed(&quoted[1..quoted.len() - 1]))
    }

    /// A number, `true`, `false` or `null`, as it is written.
    pub fn word(&mut self) -> Result<&'a str, Malformed> {
        self.value_if(|first| !b"\"[{".contains(&first)).ok_or(VALUE)
    }

    /// A value of any kind, as it is written.
    pub fn skip(&mut self) -> Result<&'a str, Malformed> {
        self.value_if(|_| true).ok_or(VALUE)
    }

    /// The next value, if it is well-formed and its first byte is of the wanted kind.
    fn value_if(&mut self, is_wanted: impl Fn(u8) -> bool) -> Option<&'a str> {
        let rest = self.rest();
        rest.bytes().next().filter(|first| is_wanted(*first))?;
        let mut values = serde_json::Deserializer::from_str(rest).into_iter::<&RawValue>();
        let value = values.next()?.ok()?.get();
        self.0 = &rest[values.byte_offset()..];
        Some(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As Kubernetes 1.36 answers.
    const SCALE: &str = r#"{"kind":"Scale","apiVersion":"autoscaling/v1","metadata":{"name":"raft",
        "annotations":{"note":"\"spec\":{\"replicas\":9}, }"}},
        "status":{"replicas":5,"selector":"app=rep"},
        "spec" : { "replicas" : 3 } }"#;

    #[test]
    fn a_value_is_found_by_its_whole_path_only() {
        let scale = Json::new(SCALE);
        let replicas = |part: &str| scale.get(part)?.get("replicas")?.word().ok();
        assert_eq!((replicas("spec"), replicas("status")), (Some("3"), Some("5")));
        assert_eq!((replicas("metadata"), replicas("replicas")), (None, None));
        let note = scale.get("metadata").and_then(|it| it.get("annotations")?.get("note"));
        assert_eq!(note.unwrap().string().unwrap(), r#""spec":{"replicas":9}, }"#);
    }

    #[test]
    fn the_elements_of_an_array_in_their_order() {
        let elements = |text| {
            let (mut json, mut found) = (Json::new(text), Vec::new());
            let all = json.elements(&mut |json| json.skip().map(|value| found.push(value)));
            all.ok().map(|()| (found, json.rest()))
        };
        let text = " [ 1, \"a,]\" ,{\"b\":[2]},null] x";
        assert_eq!(elements(text), Some((vec!["1", "\"a,]\"", "{\"b\":[2]}", "null"], "x")));
        assert_eq!(elements("[]"), Some((vec![], "")));
        for text in ["", "[", "[1", "[1,", "[1,]", "[,1]", "[1 2]", "[1}", "{}", "1"] {
            assert_eq!(elements(text), None, "{text}");
        }
    }

    #[test]
    fn strings_with_escapes() {
        let string = |text| Json::new(text).string().ok();
        let all = string(r#" "\"\\\/\b\f\n\r\t\u00e9\ud83d\ude00é" "#);
        assert_eq!(all.as_deref(), Some("\"\\/\u{8}\u{c}\n\r\t\u{e9}\u{1f600}\u{e9}"));
        assert!(matches!(string("\"plain\""), Some(Cow::Borrowed("plain"))));
        for text in [r#""\x""#, r#""\u12"#, r#""\u+123""#, r#""\ud83d""#, r#""\ud83d\u0041""#] {
            assert_eq!(string(text), None, "{text}");
        }
        assert_eq!(
            (string(r#""\ude00\ud83d""#), string("\"open"), string("a")),
            (None, None, None)
        );
    }

    #[test]
    fn no_part_and_no_mistake_of_a_text_panics() {
        let broken = ["", "{", "}", "[", "\"", "{\"", "{\"a\"", "{\"a\":", "{]", "{:}", "\\", "{é"];
        let parts = (0..SCALE.len()).filter_map(|end| SCALE.get(..end));
        for text in broken.into_iter().chain(parts) {
            assert_eq!(Json::new(text).get("spec"), None, "{text}");
            assert!(Json::new(text).skip().is_err(), "{text}");
        }
        for text in ["[1 2]", "{\"a\" 1}", "[01]", "[nul]", "[1,]", "\"a\nb\""] {
            assert!(Json::new(text).skip().is_err(), "{text}");
        }
        assert!(Json::new(&("[".repeat(100_000) + &"]".repeat(100_000))).skip().is_ok());
        assert!(Json::new(&"[".repeat(100_000)).skip().is_err());
    }
}
