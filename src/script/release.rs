//! Libraries release a lock by a script that deletes its key if that still has their value. `DELIFEQ`
//! does the same. It needs no interpreter and no read before its entry of the log, so a lock is released
//! in half the time.

/// As Redis's documentation has it, and with it most libraries.
const DOCUMENTED: &[u8] = b"if redis.call('get', KEYS[1]) == ARGV[1] then \
    return redis.call('del', KEYS[1]) else return 0 end";
/// As redis-py has it.
const WITH_TOKEN: &[u8] = b"local token = redis.call('get', KEYS[1]) \
    if not token or token ~= ARGV[1] then return 0 end redis.call('del', KEYS[1]) return 1";

/// Whether a script does with its only key and argument what `DELIFEQ` does.
pub fn is_release(text: &[u8]) -> bool {
    [DOCUMENTED, WITH_TOKEN].into_iter().any(|known| Tokens(text).eq(Tokens(known)))
}

/// The words of Lua in a text, without the blanks between them. A comment is no word, so a text with one
/// is like no other.
struct Tokens<'a>(&'a [u8]);

#[derive(Debug)]
enum Token<'a> {
    Word(&'a [u8]),
    /// The name of a command, in any case and in any quotes.
    Quoted(&'a [u8]),
}

impl PartialEq for Token<'_> {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Token::Word(one), Token::Word(other)) => one == other,
            (Token::Quoted(one), Token::Quoted(other)) => one.eq_ignore_ascii_case(other),
            _ => false,
        }
    }
}

impl<'a> Iterator for Tokens<'a> {
    type Item = Token<'a>;

    fn next(&mut self) -> Option<Token<'a>> {
        let text = self.0.trim_ascii_start();
        let is_word = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_';
        let (token, rest) = match text.split_first()? {
            (quote @ (b'\'' | b'"'), inner) => {
                let end = inner.iter().position(|byte| byte == quote).unwrap_or(inner.len());
                (Token::Quoted(&inner[..end]), inner.get(end + 1..).unwrap_or_default())
            }
            _ => {
                let length = text.iter().take_while(|byte| is_word(byte)).count().max(1);
                (Token::Word(&text[..length]), &text[length..])
            }
        };
        self.0 = rest;
        Some(token)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::{Command, EntryMoment, Item, Limits, Request, Stay, Store, WriteOp};
    use crate::protocol::redis::resp::Version;
    use crate::protocol::redis::{self, Published, Reply, Spec, TextCommand};
    use crate::script::{Host, Inputs, KnownKeys, Ran, Script, Scripts};
    use std::collections::BTreeMap;
    use std::rc::Rc;

    struct Anybody;

    impl Host for Anybody {
        fn permit(&mut self, _: &'static Spec, _: &[&[u8]]) -> Result<(), String> {
            Ok(())
        }

        fn listeners(&mut self, _: &[u8]) -> usize {
            0
        }
    }

    /// The reply of the script, and whether it deletes the key.
    fn by_script(text: &[u8], value: Option<&[u8]>, expected: &[u8]) -> (Vec<u8>, bool) {
        let (key, limits): (Rc<[u8]>, _) = (b"lock"[..].into(), Limits::default());
        let item = value.map(|value| Item::new(&key, value.into(), 7, Stay::FOREVER));
        let known = BTreeMap::from([(key.clone(), item)]);
        let (keys, arguments) = ([key], [expected.to_vec()]);
        let inputs =
            Inputs { keys: &keys, arguments: &arguments, may_write: true, limits, now_ms: 1 };
        let script = Rc::new(Script::new(text.to_vec()));
        let ran = Scripts::default().run(&script, &inputs, KnownKeys::Only(&known), &mut Anybody);
        let Ok(Ran::Done(done)) = ran else { panic!("{ran:?}") };
        let published: Vec<Published> = done.published;
        assert!(published.is_empty());
        (done.reply, done.steps.steps().count() == 1)
    }

    /// The same of `DELIFEQ`.
    fn by_command(value: Option<&[u8]>, expected: &[u8]) -> (Vec<u8>, bool) {
        let mut store = Store::default();
        let at = EntryMoment { index: 7, now_ms: 1 };
        value.map(|value| store.apply(WriteOp::Put { key: b"lock", value }, at));
        let words = [b"DELIFEQ", &b"lock"[..], expected];
        let TextCommand::Ask { request: Request::Write { command }, shape } =
            redis::parse(&words, &Limits::default())
        else {
            panic!("it writes")
        };
        let Ok(Command::Write { op, .. }) = Command::decode(&command) else {
            panic!("{command:?}")
        };
        let outcome = store.apply(op, EntryMoment { index: 8, now_ms: 1 });
        let answer = crate::kv::Answer::Written { outcome, index: 8, leader: 0 };
        let mut reply = Vec::new();
        redis::answer_to_resp(&answer, Reply { shape, version: Version::Resp2 }, &mut reply);
        (reply, value.is_some() && store.get(b"lock").is_none())
    }

    #[test]
    fn a_script_that_releases_a_lock_does_what_delifeq_does() {
        for text in [DOCUMENTED, WITH_TOKEN] {
            for value in [None, Some(&b"mine"[..]), Some(b"theirs"), Some(b"")] {
                let by_script = by_script(text, value, b"mine");
                assert_eq!(by_script, by_command(value, b"mine"), "{value:?}");
            }
        }
    }

    #[test]
    fn only_blanks_quotes_and_the_case_of_commands_may_differ() {
        let spread = String::from_utf8_lossy(DOCUMENTED).replace(' ', "\n\t").replace('\'', "\"");
        assert!(is_release(spread.as_bytes()));
        let loud = String::from_utf8_lossy(DOCUMENTED).replace("get", "GET");
        assert!(is_release(loud.as_bytes()));
        for (what, other) in [
            ("'del'", "'unlink'"),
            ("KEYS[1]", "KEYS[2]"),
            ("return 0", "return -1"),
            ("==", "~="),
            ("end", "end return 1"),
            ("if", "-- if"),
        ] {
            let text = String::from_utf8_lossy(DOCUMENTED).replacen(what, other, 1);
            assert!(!is_release(text.as_bytes()), "{text}");
        }
        assert!(!is_release(b"") && !is_release(b"'") && !is_release(b"if redis.call("));
    }
}
