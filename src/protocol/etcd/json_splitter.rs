//! Finds where each message ends in a stream of JSON objects. A parser could tell that too, but it would
//! read a message from its start again whenever a piece arrives.

use raftkv_util::codec::Malformed;

#[derive(Debug, Default)]
pub struct JsonSplitter {
    /// Objects that are open. 0 between two messages.
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl JsonSplitter {
    /// Reads on. Returns how many of these bytes complete a message, or `None` if it needs them all and
    /// more. The message may still be invalid.
    pub fn end_in(&mut self, bytes: &[u8]) -> Result<Option<usize>, Malformed> {
        for (at, byte) in bytes.iter().enumerate() {
            match byte {
                _ if self.is_escaped => self.is_escaped = false,
                b'\\' if self.is_in_string => self.is_escaped = true,
                b'"' if self.depth > 0 => self.is_in_string = !self.is_in_string,
                _ if self.is_in_string => {}
                b'{' => self.depth += 1,
                b'}' if self.depth > 0 => {
                    self.depth -= 1;
                    if self.depth == 0 {
                        return Ok(Some(at + 1));
                    }
                }
                _ if self.depth > 0 || byte.is_ascii_whitespace() => {}
                _ => return Err(Malformed("JSON: a message is an object")),
            }
        }
        Ok(None)
    }

    pub fn is_between_messages(&self) -> bool {
        self.depth == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_ends_with_its_own_brace_wherever_it_is_cut() {
        let message = br#" {"a":[{"b":"}\"}\\"}],"{":{}}"#;
        let stream = [&message[..], b"\n{}"].concat();
        for cut in 0..message.len() {
            let mut splitter = JsonSplitter::default();
            assert_eq!(splitter.end_in(&stream[..cut]), Ok(None));
            assert_eq!(splitter.end_in(&stream[cut..]), Ok(Some(message.len() - cut)));
            assert_eq!(splitter.end_in(&stream[message.len()..]), Ok(Some(3)));
        }
        for other in ["}", "[{}]", "\"{}\"", ",{}"] {
            assert!(JsonSplitter::default().end_in(other.as_bytes()).is_err(), "{other}");
        }
    }
}
