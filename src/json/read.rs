//! Reads JSON (RFC 8259) from front to back, without building a tree. What is skipped is not checked in
//! full. No text panics, and the depth of what is skipped costs no stack.

use crate::util::codec::Malformed;
use std::borrow::Cow;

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
        self.list([b'[', b']'], Malformed("JSON: an array"), visit)
    }

    /// Reads an object. `visit` gets the name of each member, and reads its value.
    pub fn members(
        &mut self,
        visit: &mut dyn FnMut(&str, &mut Self) -> Result<(), Malformed>,
    ) -> Result<(), Malformed> {
        const OBJECT: Malformed = Malformed("JSON: an object");
        self.list([b'{', b'}'], OBJECT, &mut |json| {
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
        let mut rest = self.rest().strip_prefix('"').ok_or(STRING)?;
        // Copies only if there are escapes.
        let mut text = Cow::Borrowed("");
        loop {
            let end = rest.bytes().position(|byte| byte == b'"' || byte == b'\\').ok_or(STRING)?;
            text += &rest[..end];
            let is_end = rest.as_bytes()[end] == b'"';
            rest = &rest[end + 1..];
            if is_end {
                self.0 = rest;
                return Ok(text);
            }
            let (c, after) = escaped(rest).ok_or(STRING)?;
            text.to_mut().push(c);
            rest = after;
        }
    }

    /// A number, `true`, `false` or `null`, as it is written.
    pub fn word(&mut self) -> Result<&'a str, Malformed> {
        let rest = self.rest();
        let is_end = |byte: u8| !byte.is_ascii_alphanumeric() && !b"+-.".contains(&byte);
        let (word, after) = rest.split_at(rest.bytes().position(is_end).unwrap_or(rest.len()));
        if word.is_empty() {
            return Err(Malformed("JSON: a value"));
        }
        self.0 = after;
        Ok(word)
    }

    /// A value of any kind, as it is written.
    pub fn skip(&mut self) -> Result<&'a str, Malformed> {
        let (whole, mut depth) = (self.rest(), 0_usize);
        loop {
            let rest = self.rest();
            match rest.as_bytes().first() {
                Some(b'"') => drop(self.string()?),
                Some(b'{' | b'[') => (self.0, depth) = (&rest[1..], depth + 1),
                Some(b'}' | b']') if depth > 0 => (self.0, depth) = (&rest[1..], depth - 1),
                Some(b',' | b':') if depth > 0 => self.0 = &rest[1..],
                _ => drop(self.word()?),
            }
            if depth == 0 {
                return Ok(&whole[..whole.len() - self.0.len()]);
            }
        }
    }
}

/// The character that follows a backslash, and the text after it.
fn escaped(text: &str) -> Option<(char, &str)> {
    let mut chars = text.chars();
    let c = match chars.next()? {
        'b' => '\u{8}',
        'f' => '\u{c}',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'u' => {
            let (unit, rest) = utf16_unit(chars.as_str())?;
            if let Some(c) = char::from_u32(u32::from(unit)) {
                return Some((c, rest));
            }
            let (second, rest) = utf16_unit(rest.strip_prefix("\\u")?)?;
            return Some((char::decode_utf16([unit, second]).next()?.ok()?, rest));
        }
        c @ ('"' | '\\' | '/') => c,
        _ => return None,
    };
    Some((c, chars.as_str()))
}

fn utf16_unit(text: &str) -> Option<(u16, &str)> {
    let (digits, rest) = text.split_at_checked(4)?;
    let is_hex = digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    Some((u16::from_str_radix(digits, 16).ok().filter(|_| is_hex)?, rest))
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
            let is_balanced = ["{]", "{:}"].contains(&text);
            assert_eq!(Json::new(text).skip().is_ok(), is_balanced, "{text}");
        }
        assert!(Json::new(&"[".repeat(100_000)).skip().is_err());
    }
}
