//! The call of a script as a node passes it to the node that runs it, and the answer.
//! `docs/peer-protocol.md` describes the bytes.
//!
//! The call travels as the command of a write, and the answer as the outcome of a transaction. So
//! scripts share the timeouts, retries and flow control of forwarded writes.

use crate::kv::{Found, Outcome, RequestId, StepOutcome, Value};
use crate::node::SCRIPT_CALL;
use crate::protocol::acl::Denial;
use crate::protocol::redis::resp::Version;
use crate::raft::Index;
use crate::util::codec::{
    Malformed, Reader, put_blob, put_bool, put_list, put_option, put_u8, put_u64, read_list,
};
use std::rc::Rc;

/// The outcome of a call without a text, if the node does not know the hash. Nothing was done.
pub(crate) const UNKNOWN_SCRIPT: Outcome = Outcome::Transaction(None);

const ANONYMOUS: u8 = 0;
const USER: u8 = 1;
const OPERATOR: u8 = 2;

const DENIED_COMMAND: u8 = 0;
const DENIED_KEY: u8 = 1;
const DENIED_CHANNEL: u8 = 2;

/// Whose permissions apply to the commands of a script.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Caller {
    /// Those of `default`, as long as that needs no password.
    Anonymous,
    /// A user that was deleted and created again is another one.
    User { name: String, created_at: Index },
    /// `--local-admin`: everything is allowed.
    Operator,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Call<'a> {
    /// The form of the reply.
    pub version: Version,
    pub may_write: bool,
    pub request: Option<RequestId>,
    pub caller: Caller,
    /// The SHA-1 of the text, in hexadecimal digits.
    pub hash: &'a str,
    pub keys: Vec<Rc<[u8]>>,
    pub arguments: Vec<Vec<u8>>,
    pub text: Option<&'a [u8]>,
}

impl<'a> Call<'a> {
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = vec![SCRIPT_CALL];
        put_bool(&mut out, self.version == Version::Resp3);
        put_bool(&mut out, self.may_write);
        put_option(&mut out, self.request, |out, request| {
            put_u64(out, request.session);
            put_u64(out, request.sequence);
        });
        match &self.caller {
            Caller::Anonymous => put_u8(&mut out, ANONYMOUS),
            Caller::User { name, created_at } => {
                put_u8(&mut out, USER);
                put_blob(&mut out, name.as_bytes());
                put_u64(&mut out, *created_at);
            }
            Caller::Operator => put_u8(&mut out, OPERATOR),
        }
        put_blob(&mut out, self.hash.as_bytes());
        put_list(&mut out, &self.keys, |out, key| put_blob(out, key));
        put_list(&mut out, &self.arguments, |out, argument| put_blob(out, argument));
        put_option(&mut out, self.text, put_blob);
        out
    }

    pub fn decode(bytes: &'a [u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(bytes);
        if reader.u8("command kind")? != SCRIPT_CALL {
            return Err(Malformed("command kind"));
        }
        let is_resp3 = reader.bool("whether the reply is in RESP3")?;
        let call = Call {
            version: if is_resp3 { Version::Resp3 } else { Version::Resp2 },
            may_write: reader.bool("whether the script may write")?,
            request: reader.option("session", |reader| {
                Ok(RequestId { session: reader.u64("session")?, sequence: reader.u64("sequence")? })
            })?,
            caller: read_caller(&mut reader)?,
            hash: reader.text("hash of the script")?,
            keys: read_list(&mut reader, |reader| reader.blob("key").map(Rc::from))?,
            arguments: read_list(&mut reader, |reader| reader.blob("argument").map(Vec::from))?,
            text: reader.option("script", |reader| reader.blob("script"))?,
        };
        reader.finish("call of a script: bytes after its end")?;
        Ok(call)
    }
}

fn read_caller(reader: &mut Reader<'_>) -> Result<Caller, Malformed> {
    match reader.u8("caller")? {
        ANONYMOUS => Ok(Caller::Anonymous),
        USER => Ok(Caller::User {
            name: reader.text("name of the user")?.to_owned(),
            created_at: reader.u64("creation of the user")?,
        }),
        OPERATOR => Ok(Caller::Operator),
        _ => Err(Malformed("caller")),
    }
}

/// The outcome of a call: the reply in RESP, and what the script was denied, for `ACL LOG`.
pub(crate) fn to_outcome(reply: Vec<u8>, denials: &[Denial]) -> Outcome {
    let denials = denials.iter().map(|denial| match denial {
        Denial::Command(name) => [&[DENIED_COMMAND], name.as_bytes()].concat(),
        Denial::Key(key) => [&[DENIED_KEY], &key[..]].concat(),
        Denial::Channel(name) => [&[DENIED_CHANNEL], &name[..]].concat(),
    });
    let values = std::iter::once(reply).chain(denials).map(|bytes| Some(bytes.into()));
    Outcome::Transaction(Some(vec![StepOutcome::Found(Found::Values(values.collect()))]))
}

/// The reverse of [`to_outcome`].
pub(crate) fn from_outcome(outcome: &Outcome) -> Option<(&Value, Vec<Denial>)> {
    let Outcome::Transaction(Some(steps)) = outcome else { return None };
    let [StepOutcome::Found(Found::Values(values))] = &steps[..] else { return None };
    let (reply, denials) = values.split_first()?;
    let denials = denials.iter().map(|denial| match denial.as_ref()?.split_first()? {
        (&DENIED_COMMAND, name) => Some(Denial::Command(String::from_utf8_lossy(name).into())),
        (&DENIED_KEY, key) => Some(Denial::Key(key.to_vec())),
        (&DENIED_CHANNEL, name) => Some(Denial::Channel(name.to_vec())),
        _ => None,
    });
    Some((reply.as_ref()?, denials.collect::<Option<_>>()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The bytes of an example in `docs/peer-protocol.md`.
    fn documented(name: &str) -> Vec<u8> {
        let lines = include_str!("../../../docs/peer-protocol.md").lines();
        let lines = lines.skip_while(|line| *line != format!("```hex name={name}")).skip(1);
        let digits =
            lines.take_while(|line| *line != "```").flat_map(|line| line.split('#').next());
        let bytes = digits.flat_map(str::split_whitespace);
        bytes.map(|byte| u8::from_str_radix(byte, 16).expect("a byte")).collect()
    }

    fn example() -> Call<'static> {
        Call {
            version: Version::Resp2,
            may_write: true,
            request: None,
            caller: Caller::User { name: "app".to_owned(), created_at: 12 },
            hash: "59b6ab2fbe0ee4b25733de0f62e6cda4899ef8e9",
            keys: vec![b"a"[..].into()],
            arguments: Vec::new(),
            text: Some(b"return 7"),
        }
    }

    #[test]
    fn a_call_and_its_outcome_are_encoded_as_documented() {
        assert!(documented("forward-script").ends_with(&example().to_bytes()));
        let mut outcome = Vec::new();
        to_outcome(b":7\r\n".to_vec(), &[]).encode(&mut outcome);
        assert!(documented("forward-script-reply").ends_with(&outcome));
    }

    #[test]
    fn a_call_is_decoded_whole_or_not_at_all() {
        let other = Call {
            version: Version::Resp3,
            may_write: false,
            request: Some(RequestId { session: 7, sequence: 3 }),
            caller: Caller::Operator,
            arguments: vec![Vec::new(), b"x".to_vec()],
            text: None,
            ..example()
        };
        for call in [Call { caller: Caller::Anonymous, ..example() }, example(), other] {
            let bytes = call.to_bytes();
            assert_eq!(Call::decode(&bytes), Ok(call));
            assert!((0..bytes.len()).all(|end| Call::decode(&bytes[..end]).is_err()));
            assert!(Call::decode(&[&bytes[..], &[0]].concat()).is_err());
        }
    }

    #[test]
    fn an_outcome_carries_the_reply_and_every_kind_of_denial() {
        let denials =
            [Denial::Command("incr".into()), Denial::Key(Vec::new()), Denial::Channel(b"c".into())];
        let outcome = to_outcome(b"+OK\r\n".to_vec(), &denials);
        let (reply, decoded) = from_outcome(&outcome).expect("it is that of a script");
        assert_eq!((&**reply, &decoded[..]), (&b"+OK\r\n"[..], &denials[..]));
        assert_eq!(from_outcome(&UNKNOWN_SCRIPT), None);
    }
}
