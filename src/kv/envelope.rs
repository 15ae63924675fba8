//! The envelope of a forwarded write: the entry says which request of which node it is.
//!
//! So that node learns the outcome from its own log if the leader's answer never comes
//! (`node/requests/outcomes.rs`). The state machine looks only at the command inside.

use super::{Command, Outcome};
use crate::raft::{Bytes, NodeId, Payload};
use crate::util::codec::{Malformed, Reader, put_blob, put_u8, put_u64};

/// The first byte. It is no opcode, so no client can send an envelope.
const ENVELOPE: u8 = 29;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Envelope<'a> {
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
    #[inline]
    pub fn is_one(bytes: &[u8]) -> bool {
        bytes.first() == Some(&ENVELOPE)
    }

    pub fn decode(bytes: &'a [u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(bytes.get(1..).unwrap_or_default());
        let (node, id) = (reader.u64("origin of a command")?, reader.u64("id of a command")?);
        let reply = reader.blob("reply to a script")?;
        Ok(Envelope { node, id, reply, command: reader.rest() })
    }

    /// The envelope of a command in the log, if it has one.
    #[inline]
    pub fn of(bytes: &'a [u8]) -> Option<Self> {
        Envelope::is_one(bytes).then(|| Envelope::decode(bytes).ok()).flatten()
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

    pub(super) fn check_form(bytes: &'a [u8]) -> Result<(), Malformed> {
        let envelope = Envelope::decode(bytes)?;
        if !envelope.reply.is_empty() {
            envelope.script_outcome()?;
        }
        match envelope.command {
            [] => Ok(()),
            command if Envelope::is_one(command) => Err(Malformed("command: two envelopes")),
            command => Command::check_form(command),
        }
    }

    /// Also writes the stamp into the command. The command may be large, so it is copied only once.
    pub fn seal(&self, stamp: u64) -> Bytes {
        let mut head = Vec::with_capacity(32 + self.reply.len());
        put_u8(&mut head, ENVELOPE);
        put_u64(&mut head, self.node);
        put_u64(&mut head, self.id);
        put_blob(&mut head, self.reply);
        let zeros = std::iter::repeat_n(0, head.len() + self.command.len());
        let mut sealed = Bytes::from(zeros.collect::<std::rc::Rc<[u8]>>());
        let (start, command) = sealed.make_mut().split_at_mut(head.len());
        start.copy_from_slice(&head);
        command.copy_from_slice(self.command);
        Command::stamp_in_place(command, stamp);
        sealed
    }
}
