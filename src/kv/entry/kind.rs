//! The kinds of commands that a log entry may hold.

use super::envelope::{DATED_ENVELOPE, ENVELOPE};
use super::opcode::{Family, Opcode};

/// Each kind names the type that decodes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EntryKind {
    /// [`crate::Command`], which also refuses all bytes that have no kind.
    Command,
    /// [`crate::Envelope`]: a fence, or a command of another kind with the request that it comes
    /// from.
    Envelope,
    /// [`crate::Eviction`].
    Eviction,
    /// [`crate::FunctionsChange`].
    Functions,
    /// [`crate::IndexChange`].
    Index,
    /// [`crate::Load`].
    Load,
    /// [`crate::QueuesChange`].
    Queues,
    /// [`crate::RemoveDue`].
    RemoveDue,
    /// [`crate::SettingChange`].
    Settings,
    /// [`crate::TimeShift`].
    TimeShift,
}

static BY_FIRST_BYTE: [EntryKind; 256] = {
    let (mut kinds, mut byte) = ([EntryKind::Command; 256], 0);
    while byte < kinds.len() {
        if let Some(opcode) = Opcode::from_byte(byte as u8)
            && let Family::Other(kind) = opcode.traits().family
        {
            kinds[byte] = kind;
        }
        byte += 1;
    }
    kinds[ENVELOPE as usize] = EntryKind::Envelope;
    kinds[DATED_ENVELOPE as usize] = EntryKind::Envelope;
    kinds
};

impl EntryKind {
    #[inline]
    pub fn of(command: &[u8]) -> EntryKind {
        command.first().map_or(EntryKind::Command, |byte| BY_FIRST_BYTE[usize::from(*byte)])
    }
}
