//! The envelope of a forwarded write: the entry says which request of which node it is.
//!
//! So that node learns the outcome from its own log if the leader's answer never comes
//! (`node/pipeline/recovery.rs`). The state machine looks only at the command inside.
//!
//! From feature level 9 on, an envelope may also carry the leader's time, for a command that has no
//! stamp. Only a restore to a point in time reads that.

use crate::{Command, EntryKind, Outcome};
use raftkv_raft::{Bytes, NodeId, Payload};
use raftkv_util::codec::{Malformed, Reader, put_u8, put_u32, put_u64};

/// The first byte. It is no opcode, so no client can send an envelope.
pub(crate) const ENVELOPE: u8 = 29;
/// The first byte of an envelope that begins with a time.
pub(crate) const DATED_ENVELOPE: u8 = 47;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Envelope<'a> {
    pub node: NodeId,
    /// The id of the forwarded request.
    pub id: u64,
    /// For a script: the encoded outcome that its caller gets if the command takes effect. Otherwise
    /// it is empty, and the caller gets the command's own outcome.
    pub reply: &'a [u8],
    /// Empty in a fence, after which no earlier request of that node enters the log.
    pub command: &'a [u8],
}

impl<'a> Envelope<'a> {
    pub(crate) fn is_dated(bytes: &[u8]) -> bool {
        bytes.first() == Some(&DATED_ENVELOPE)
    }

    /// The envelope of a write of the leader's own client, which no node has to recognise.
    pub fn anonymous(command: &'a [u8]) -> Self {
        Envelope { node: 0, id: 0, reply: &[], command }
    }

    /// When the leader proposed an entry, in milliseconds of Unix time, if the entry says so.
    #[cfg(feature = "server")]
    pub fn time_of(payload: &Payload) -> Option<u64> {
        match payload {
            Payload::Command(bytes) if Envelope::is_dated(bytes) => {
                Reader::new(&bytes[1..]).u64("time of a command").ok()
            }
            _ => Command::stamp_in(Envelope::command_in(payload))
                .map(|stamp| crate::Stamp::decode(stamp, crate::LEVEL_8).now_ms)
                .filter(|time_ms| *time_ms > 0),
        }
    }

    pub fn decode(bytes: &'a [u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(bytes.get(1..).unwrap_or_default());
        if Envelope::is_dated(bytes) {
            reader.u64("time of a command")?;
        }
        let (node, id) = (reader.u64("origin of a command")?, reader.u64("id of a command")?);
        let reply = reader.blob("reply to a script")?;
        Ok(Envelope { node, id, reply, command: reader.rest() })
    }

    /// The envelope of a command in the log, if it has one.
    #[inline]
    pub fn of(bytes: &'a [u8]) -> Option<Self> {
        (EntryKind::of(bytes) == EntryKind::Envelope)
            .then(|| Envelope::decode(bytes).ok())
            .flatten()
    }

    /// A command of the log without its envelope.
    #[inline]
    pub fn contents(bytes: &'a [u8]) -> &'a [u8] {
        Envelope::of(bytes).map_or(bytes, |envelope| envelope.command)
    }

    /// Like `contents`, but for an entry. It is empty if the entry has no command.
    #[inline]
    pub fn command_in(payload: &'a Payload) -> &'a [u8] {
        match payload {
            Payload::Command(bytes) => Envelope::contents(bytes),
            Payload::Noop | Payload::Members(_) => &[],
        }
    }

    pub fn script_outcome(&self) -> Result<Outcome, Malformed> {
        let mut reader = Reader::new(self.reply);
        let outcome = Outcome::decode(&mut reader)?;
        reader.finish("reply to a script: bytes after its end")?;
        Ok(outcome)
    }

    pub(crate) fn check_form(bytes: &'a [u8]) -> Result<(), Malformed> {
        let envelope = Envelope::decode(bytes)?;
        if !envelope.reply.is_empty() {
            envelope.script_outcome()?;
        }
        match envelope.command {
            [] => Ok(()),
            command if EntryKind::of(command) == EntryKind::Envelope => {
                Err(Malformed("command: two envelopes"))
            }
            command => Command::check_form(command),
        }
    }

    /// Also writes the stamp into the command. The command may be large, so it is copied only once.
    pub fn seal(&self, stamp: u64) -> Bytes {
        self.seal_dated(stamp, None)
    }

    pub fn seal_dated(&self, stamp: u64, time_ms: Option<u64>) -> Bytes {
        let mut head = Vec::with_capacity(32);
        put_u8(&mut head, if time_ms.is_some() { DATED_ENVELOPE } else { ENVELOPE });
        if let Some(time_ms) = time_ms {
            put_u64(&mut head, time_ms);
        }
        put_u64(&mut head, self.node);
        put_u64(&mut head, self.id);
        put_u32(&mut head, u32::try_from(self.reply.len()).expect("a reply is shorter than 4 GiB"));
        let zeros = std::iter::repeat_n(0, head.len() + self.reply.len() + self.command.len());
        let mut sealed = Bytes::from(zeros.collect::<std::rc::Rc<[u8]>>());
        let (start, rest) = sealed.make_mut().split_at_mut(head.len());
        let (reply, command) = rest.split_at_mut(self.reply.len());
        reply.copy_from_slice(self.reply);
        start.copy_from_slice(&head);
        command.copy_from_slice(self.command);
        Command::stamp_in_place(command, stamp);
        sealed
    }
}
