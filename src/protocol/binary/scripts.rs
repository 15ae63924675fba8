//! The call of a script as a node passes it to the node that runs it, and the answer.
//! `docs/internals/peer-protocol.md` describes the bytes.
//!
//! The call travels as the command of a write, and the answer as the outcome of a transaction. So
//! scripts share the timeouts, retries and flow control of forwarded writes.

use crate::acl::Denial;
use crate::redis::resp::Version;
use raftkv_kv::redis::{Db, put_db, read_db};
use raftkv_kv::{Found, Outcome, RequestId, StepOutcome, Value};
use raftkv_raft::Index;
use raftkv_util::codec::{
    Malformed, Reader, put_blob, put_bool, put_list, put_option, put_u8, put_u64, read_list,
};

/// The first byte of a call. No command of the log begins with it.
/// A call names its user, so only nodes may send one: the protocol of clients takes it for malformed.
pub(super) const SCRIPT_CALL: u8 = 0x3f;
/// Like `SCRIPT_CALL`, but for a call with a database, in a pipeline, or with a transaction.
pub(super) const NEWER_SCRIPT_CALL: u8 = 0x3e;

/// The outcome of a call without a text, if the node does not know the hash. Nothing was done.
pub const UNKNOWN_SCRIPT: Outcome = Outcome::Transaction(None);

const ANONYMOUS: u8 = 0;
const USER: u8 = 1;
const OPERATOR: u8 = 2;

const SCRIPT: u8 = 0;
const STEP: u8 = 1;
const PUBLISH: u8 = 2;

/// What most calls need besides their words and their text, in bytes.
const HEAD_BYTES: usize = 128;

const DENIED_COMMAND: u8 = 0;
const DENIED_KEY: u8 = 1;
const DENIED_CHANNEL: u8 = 2;
const KEY_READ: u8 = 3;
const HAS_ENTRY: u8 = 4;
const MONITOR_LINES: u8 = 5;

const IS_RESP3: u8 = 1;
const WANTS_READS: u8 = 2;
const WANTS_COMMANDS: u8 = 4;

/// What the client's node wants to know besides the reply.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WantedNotes {
    /// [`Notes::reads`] and [`Notes::has_entry`], for a client that caches keys.
    pub reads: bool,
    /// [`Notes::monitor_lines`]
    pub commands: bool,
}

/// What a script has done besides its reply.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Notes {
    /// For `ACL LOG`.
    pub denials: Vec<Denial>,
    pub reads: Vec<KeyRead>,
    /// The index of the answer is that of the script's own writes.
    pub has_entry: bool,
    pub monitor_lines: Vec<u8>,
}

/// A key that a script has read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyRead {
    pub db: Db,
    /// The revision of its last change before the script; 0 if it did not exist.
    pub version: Index,
    pub key: Vec<u8>,
}

/// Whose permissions apply to the commands of a script.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Caller {
    /// Those of `default`, as long as that needs no password.
    Anonymous,
    /// A user that was deleted and created again is another one.
    User { name: String, created_at: Index },
    /// `--local-admin`: everything is allowed.
    Operator,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Call<'a> {
    /// Earlier scripts of its connection have no answer yet.
    pub is_pipelined: bool,
    /// The form of the reply.
    pub version: Version,
    pub wanted: WantedNotes,
    pub request: Option<RequestId>,
    pub caller: Caller,
    pub body: Body<'a>,
    /// If the only key of the script may be a protected queue: [`raftkv_kv::Holder::to_bytes`].
    pub holder: Option<[u8; 32]>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Body<'a> {
    Script(Eval<'a>),
    /// A transaction with scripts. Its reply is an encoded [`Outcome`], as if it had been one entry.
    Transaction {
        watched: Vec<(Db, &'a [u8], Index)>,
        parts: Vec<Part<'a>>,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Part<'a> {
    Script(Eval<'a>),
    /// An encoded [`raftkv_kv::TransactionStep`].
    Step(&'a [u8]),
    /// It has no outcome.
    Publish {
        channel: &'a [u8],
        message: &'a [u8],
    },
}

/// One script with its arguments.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Eval<'a> {
    pub db: Db,
    pub may_write: bool,
    /// The SHA-1 of the text, in hexadecimal digits.
    pub hash: &'a str,
    pub keys: Vec<&'a [u8]>,
    pub arguments: Vec<&'a [u8]>,
    pub text: Option<&'a [u8]>,
}

impl<'a> Call<'a> {
    /// It has the short form if that can express it.
    pub fn to_bytes(&self) -> Vec<u8> {
        let script = if let Body::Script(script) = &self.body { Some(script) } else { None };
        let older = script.filter(|script| script.db == 0 && !self.is_pipelined);
        let mut out = Vec::with_capacity(HEAD_BYTES + script.map_or(0, Eval::bytes));
        put_u8(&mut out, if older.is_some() { SCRIPT_CALL } else { NEWER_SCRIPT_CALL });
        let (is_resp3, WantedNotes { reads, commands }) =
            (self.version == Version::Resp3, self.wanted);
        let flags = [(is_resp3, IS_RESP3), (reads, WANTS_READS), (commands, WANTS_COMMANDS)];
        put_u8(&mut out, flags.iter().map(|(is, flag)| u8::from(*is) * flag).sum());
        put_bool(&mut out, older.map_or(self.is_pipelined, |script| script.may_write));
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
        match older {
            Some(script) => script.encode_words(&mut out),
            None => self.body.encode(&mut out),
        }
        self.holder.iter().for_each(|holder| put_blob(&mut out, holder));
        out
    }

    pub fn decode(bytes: &'a [u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(bytes);
        let is_older = match reader.u8("command kind")? {
            SCRIPT_CALL => true,
            NEWER_SCRIPT_CALL => false,
            _ => return Err(Malformed("command kind")),
        };
        let flags = reader.u8("form of the reply")?;
        if flags > IS_RESP3 | WANTS_READS | WANTS_COMMANDS {
            return Err(Malformed("form of the reply"));
        }
        let has = |flag| flags & flag != 0;
        let flag = reader.bool("whether the script may write, or is pipelined")?;
        let call = Call {
            is_pipelined: flag && !is_older,
            version: if has(IS_RESP3) { Version::Resp3 } else { Version::Resp2 },
            wanted: WantedNotes { reads: has(WANTS_READS), commands: has(WANTS_COMMANDS) },
            request: reader.option("session", |reader| {
                Ok(RequestId { session: reader.u64("session")?, sequence: reader.u64("sequence")? })
            })?,
            caller: read_caller(&mut reader)?,
            body: match is_older {
                true => Body::Script(Eval::read_words(&mut reader, 0, flag)?),
                false => Body::read(&mut reader)?,
            },
            holder: match reader.rest() {
                [] => None,
                _ => Some(reader.blob("holder")?.try_into().map_err(|_| Malformed("holder"))?),
            },
        };
        reader.finish("call of a script: bytes after its end")?;
        Ok(call)
    }

    /// [`Call::is_pipelined`] without decoding the rest.
    pub fn is_pipelined(bytes: &[u8]) -> bool {
        matches!(bytes, [NEWER_SCRIPT_CALL, _, 1, ..])
    }

    pub fn is_transaction(&self) -> bool {
        matches!(self.body, Body::Transaction { .. })
    }

    pub fn scripts_mut(&mut self) -> Vec<&mut Eval<'a>> {
        match &mut self.body {
            Body::Script(script) => vec![script],
            Body::Transaction { parts, .. } => {
                let scripts = parts.iter_mut().filter_map(|part| match part {
                    Part::Script(script) => Some(script),
                    Part::Step(_) | Part::Publish { .. } => None,
                });
                scripts.collect()
            }
        }
    }
}

impl<'a> Body<'a> {
    fn encode(&self, out: &mut Vec<u8>) {
        put_bool(out, matches!(self, Body::Transaction { .. }));
        let (watched, parts) = match self {
            Body::Script(script) => return script.encode(out),
            Body::Transaction { watched, parts } => (watched, parts),
        };
        put_list(out, watched, |out, (db, key, version)| {
            put_db(out, *db);
            put_blob(out, key);
            put_u64(out, *version);
        });
        put_list(out, parts, |out, part| match part {
            Part::Script(script) => {
                put_u8(out, SCRIPT);
                script.encode(out);
            }
            Part::Step(step) => {
                put_u8(out, STEP);
                put_blob(out, step);
            }
            Part::Publish { channel, message } => {
                put_u8(out, PUBLISH);
                put_blob(out, channel);
                put_blob(out, message);
            }
        });
    }

    fn read(reader: &mut Reader<'a>) -> Result<Self, Malformed> {
        if !reader.bool("whether it is a transaction")? {
            return Eval::read(reader).map(Body::Script);
        }
        let watched = read_list(reader, |reader| {
            Ok((read_db(reader)?, reader.blob("watched key")?, reader.u64("its version")?))
        })?;
        let parts = read_list(reader, |reader| match reader.u8("kind of a part")? {
            SCRIPT => Eval::read(reader).map(Part::Script),
            STEP => reader.blob("step").map(Part::Step),
            PUBLISH => Ok(Part::Publish {
                channel: reader.blob("channel")?,
                message: reader.blob("message")?,
            }),
            _ => Err(Malformed("kind of a part")),
        })?;
        Ok(Body::Transaction { watched, parts })
    }
}

impl<'a> Eval<'a> {
    fn bytes(&self) -> usize {
        let words = self.keys.iter().chain(&self.arguments).chain(&self.text);
        words.map(|word| size_of::<u32>() + word.len()).sum()
    }

    fn encode(&self, out: &mut Vec<u8>) {
        put_db(out, self.db);
        put_bool(out, self.may_write);
        self.encode_words(out);
    }

    fn encode_words(&self, out: &mut Vec<u8>) {
        put_blob(out, self.hash.as_bytes());
        put_list(out, &self.keys, |out, key| put_blob(out, key));
        put_list(out, &self.arguments, |out, argument| put_blob(out, argument));
        put_option(out, self.text, put_blob);
    }

    fn read(reader: &mut Reader<'a>) -> Result<Self, Malformed> {
        let (db, may_write) = (read_db(reader)?, reader.bool("whether the script may write")?);
        Eval::read_words(reader, db, may_write)
    }

    fn read_words(reader: &mut Reader<'a>, db: Db, may_write: bool) -> Result<Self, Malformed> {
        Ok(Eval {
            db,
            may_write,
            hash: reader.text("hash of the script")?,
            keys: read_list(reader, |reader| reader.blob("key"))?,
            arguments: read_list(reader, |reader| reader.blob("argument"))?,
            text: reader.option("script", |reader| reader.blob("script"))?,
        })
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

/// The outcome of a call: the reply in RESP, and a value for each note.
pub fn to_outcome(reply: Vec<u8>, notes: &Notes) -> Outcome {
    let mut values = vec![Some(reply.into())];
    let mut add = |parts: &[&[u8]]| values.push(Some(parts.concat().into()));
    for denial in &notes.denials {
        match denial {
            Denial::Command(name) => add(&[&[DENIED_COMMAND], name.as_bytes()]),
            Denial::Key(key) => add(&[&[DENIED_KEY], key]),
            Denial::Channel(name) => add(&[&[DENIED_CHANNEL], name]),
        }
    }
    for KeyRead { db, version, key } in &notes.reads {
        add(&[&[KEY_READ], &raftkv_kv::redis::with_db(*db, b""), &version.to_be_bytes(), key]);
    }
    if notes.has_entry {
        add(&[&[HAS_ENTRY]]);
    }
    if !notes.monitor_lines.is_empty() {
        add(&[&[MONITOR_LINES], &notes.monitor_lines]);
    }
    Outcome::Transaction(Some(vec![StepOutcome::Found(Found::Values(values))]))
}

/// The reverse of [`to_outcome`].
pub fn from_outcome(outcome: &Outcome) -> Option<(&Value, Notes)> {
    let Outcome::Transaction(Some(steps)) = outcome else { return None };
    let [StepOutcome::Found(Found::Values(values))] = &steps[..] else { return None };
    let ((reply, values), mut notes) = (values.split_first()?, Notes::default());
    for value in values {
        match value.as_ref()?.split_first()? {
            (&DENIED_COMMAND, name) => {
                notes.denials.push(Denial::Command(String::from_utf8_lossy(name).into()));
            }
            (&DENIED_KEY, key) => notes.denials.push(Denial::Key(key.to_vec())),
            (&DENIED_CHANNEL, name) => notes.denials.push(Denial::Channel(name.to_vec())),
            (&KEY_READ, fields) => {
                let mut reader = Reader::new(fields);
                let (db, version) = (read_db(&mut reader).ok()?, reader.u64("version").ok()?);
                notes.reads.push(KeyRead { db, version, key: reader.rest().to_vec() });
            }
            (&HAS_ENTRY, []) => notes.has_entry = true,
            (&MONITOR_LINES, lines) => notes.monitor_lines = lines.to_vec(),
            _ => return None,
        }
    }
    Some((reply.as_ref()?, notes))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The bytes of an example in `tests/support/wire-examples.md`.
    fn documented(name: &str) -> Vec<u8> {
        let lines = include_str!("../../../tests/support/wire-examples.md").lines();
        let lines = lines.skip_while(|line| *line != format!("```hex name={name}")).skip(1);
        let digits =
            lines.take_while(|line| *line != "```").flat_map(|line| line.split('#').next());
        let bytes = digits.flat_map(str::split_whitespace);
        bytes.map(|byte| u8::from_str_radix(byte, 16).expect("a byte")).collect()
    }

    fn script() -> Eval<'static> {
        Eval {
            db: 0,
            may_write: true,
            hash: "59b6ab2fbe0ee4b25733de0f62e6cda4899ef8e9",
            keys: vec![b"a"],
            arguments: Vec::new(),
            text: Some(b"return 7"),
        }
    }

    fn example() -> Call<'static> {
        Call {
            holder: None,
            is_pipelined: false,
            wanted: WantedNotes::default(),
            version: Version::Resp2,
            request: None,
            caller: Caller::User { name: "app".to_owned(), created_at: 12 },
            body: Body::Script(script()),
        }
    }

    #[test]
    fn a_call_and_its_outcome_are_encoded_as_documented() {
        assert!(documented("forward-script").ends_with(&example().to_bytes()));
        let mut outcome = Vec::new();
        to_outcome(b":7\r\n".to_vec(), &Notes::default()).encode(&mut outcome);
        assert!(documented("forward-script-reply").ends_with(&outcome));
    }

    #[test]
    fn a_call_is_decoded_whole_or_not_at_all() {
        let read_only =
            Eval { may_write: false, arguments: vec![b"", b"x"], text: None, ..script() };
        let other = Call {
            version: Version::Resp3,
            request: Some(RequestId { session: 7, sequence: 3 }),
            caller: Caller::Operator,
            body: Body::Script(read_only.clone()),
            ..example()
        };
        let message = Part::Publish { channel: b"c", message: b"m" };
        let parts = vec![Part::Step(b"step"), Part::Script(read_only), message];
        let transaction = Body::Transaction { watched: vec![(15, b"w", 9)], parts };
        for (call, kind) in [
            (Call { caller: Caller::Anonymous, ..example() }, SCRIPT_CALL),
            (example(), SCRIPT_CALL),
            (other, SCRIPT_CALL),
            (Call { is_pipelined: true, ..example() }, NEWER_SCRIPT_CALL),
            (
                Call { body: Body::Script(Eval { db: 1, ..script() }), ..example() },
                NEWER_SCRIPT_CALL,
            ),
            (Call { body: transaction, ..example() }, NEWER_SCRIPT_CALL),
        ] {
            let bytes = call.to_bytes();
            assert_eq!((bytes[0], Call::is_pipelined(&bytes)), (kind, call.is_pipelined));
            assert_eq!(Call::decode(&bytes), Ok(call));
            assert!((0..bytes.len()).all(|end| Call::decode(&bytes[..end]).is_err()));
            assert!(Call::decode(&[&bytes[..], &[0]].concat()).is_err());
        }
    }

    #[test]
    fn an_outcome_carries_the_reply_and_every_kind_of_denial() {
        let denials =
            [Denial::Command("incr".into()), Denial::Key(Vec::new()), Denial::Channel(b"c".into())];
        let reads = vec![KeyRead { db: 2, version: 7, key: b"key".to_vec() }];
        let (denials, monitor_lines) = (denials.to_vec(), b"+line\r\n".to_vec());
        let notes = Notes { denials, reads, has_entry: true, monitor_lines };
        let outcome = to_outcome(b"+OK\r\n".to_vec(), &notes);
        let (reply, decoded) = from_outcome(&outcome).expect("it is that of a script");
        assert_eq!((&**reply, decoded), (&b"+OK\r\n"[..], notes));
        assert_eq!(from_outcome(&UNKNOWN_SCRIPT), None);
    }
}
