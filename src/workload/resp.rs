//! Requests to raftkv and Redis.

use super::{Received, Wire};
use raftkv_protocol::redis::resp::{put_array, put_bulk};

#[derive(Debug, Default)]
pub struct Resp {
    /// A name and its password.
    user: Option<(String, String)>,
    /// Whether the server still has to answer who the user is.
    is_unknown: bool,
}

impl Resp {
    pub fn of_user(user: Option<(String, String)>) -> Self {
        Resp { is_unknown: user.is_some(), user }
    }
}

impl Wire for Resp {
    fn greet(&mut self, out: &mut Vec<u8>) {
        if let Some((user, password)) = &self.user {
            command(&[b"AUTH", user.as_bytes(), password.as_bytes()], out);
        }
    }

    fn is_ready(&self) -> bool {
        !self.is_unknown
    }

    fn put(&mut self, key: &[u8], value: &[u8], out: &mut Vec<u8>) {
        command(&[b"SET", key, value], out);
    }

    fn get(&mut self, key: &[u8], out: &mut Vec<u8>) {
        command(&[b"GET", key], out);
    }

    fn receive(&mut self, inbox: &[u8], _: &mut Vec<u8>) -> Result<Received, String> {
        let Some(consumed) = reply_bytes(inbox)? else { return Ok(Received::NeedMore) };
        let result = match inbox[0] {
            b'-' => Err(String::from_utf8_lossy(&inbox[1..consumed]).trim_end().to_string()),
            _ => Ok(()),
        };
        if self.is_unknown {
            self.is_unknown = false;
            return result.map(|()| Received::Passed(consumed));
        }
        Ok(Received::Answer { consumed, result })
    }
}

/// The length of the reply at the front, once it is complete.
fn reply_bytes(inbox: &[u8]) -> Result<Option<usize>, String> {
    let Some(end) = inbox.windows(2).position(|pair| pair == b"\r\n") else { return Ok(None) };
    let after = end + 2;
    let text = String::from_utf8_lossy(&inbox[1..end]);
    // -1 stands for no value.
    let count = || text.parse::<i64>().map_err(|_| format!("a length of {text:?}"));
    match inbox[0] {
        b'+' | b':' | b'_' | b'-' => Ok(Some(after)),
        b'$' => {
            let whole = usize::try_from(count()?).map_or(after, |length| after + length + 2);
            Ok((inbox.len() >= whole).then_some(whole))
        }
        b'*' => {
            let mut whole = after;
            for _ in 0..count()?.max(0) {
                let Some(item) = reply_bytes(&inbox[whole..])? else { return Ok(None) };
                whole += item;
            }
            Ok(Some(whole))
        }
        other => Err(format!("an answer that begins with {:?}", char::from(other))),
    }
}

pub fn command(words: &[&[u8]], out: &mut Vec<u8>) {
    put_array(out, words.len());
    words.iter().for_each(|word| put_bulk(out, word));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_is_taken_once_it_is_whole() {
        let replies: [&[u8]; 5] =
            [b"+OK\r\n", b"$2\r\nab\r\n", b"$-1\r\n", b"*2\r\n:1\r\n$1\r\nx\r\n", b"-ERR no\r\n"];
        for reply in replies {
            for end in 0..reply.len() {
                assert_eq!(
                    Resp::default().receive(&reply[..end], &mut Vec::new()),
                    Ok(Received::NeedMore)
                );
            }
            let result = if reply[0] == b'-' { Err("ERR no".to_owned()) } else { Ok(()) };
            let whole = Received::Answer { consumed: reply.len(), result };
            let more = [reply, b"+more"].concat();
            assert_eq!(Resp::default().receive(&more, &mut Vec::new()), Ok(whole));
        }
    }
}
