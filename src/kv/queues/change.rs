//! The entries that change which queues are protected, that end holds, and that return pops.

use super::{HeldPop, Holder, Protected};
use crate::kv::opcode::Opcode;
use crate::util::codec::{Malformed, Reader, put_bool, put_list, read_list};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum QueuesChange {
    Protect(Vec<Protected>),
    /// The holds of these queues stay until they are settled.
    Unprotect(Vec<Protected>),
    /// Only nodes send this. Holds that have ended already are left out, so it may be repeated.
    Settle {
        confirmed: Vec<Holder>,
        returned: Vec<Holder>,
    },
    /// Only nodes send this, too. No hold has these elements, and their client has not got them.
    Return(HeldPop),
}

impl QueuesChange {
    /// Whether a command is such a change. [`crate::kv::Command`] decodes all others.
    #[inline]
    pub fn is_one(command: &[u8]) -> bool {
        let kinds = [Opcode::ProtectQueues, Opcode::SettleHolds, Opcode::ReturnPop];
        command.first().is_some_and(|first| kinds.map(|it| it as u8).contains(first))
    }

    #[inline]
    pub fn changes_patterns(command: &[u8]) -> bool {
        command.first() == Some(&(Opcode::ProtectQueues as u8))
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        match self {
            QueuesChange::Protect(queues) | QueuesChange::Unprotect(queues) => {
                out.push(Opcode::ProtectQueues as u8);
                put_bool(&mut out, matches!(self, QueuesChange::Protect(_)));
                put_list(&mut out, queues, |out, it| it.encode(out));
            }
            QueuesChange::Settle { confirmed, returned } => {
                out.push(Opcode::SettleHolds as u8);
                for holders in [confirmed, returned] {
                    put_list(&mut out, holders, |out, it| it.encode(out));
                }
            }
            QueuesChange::Return(taken) => {
                out.push(Opcode::ReturnPop as u8);
                taken.encode(&mut out);
            }
        }
        out
    }

    pub fn decode(command: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(command);
        let kind = reader.u8("command kind")?;
        let change = if QueuesChange::changes_patterns(command) {
            let protects = reader.bool("whether queues are protected")?;
            let queues = read_list(&mut reader, Protected::read)?;
            if protects { QueuesChange::Protect(queues) } else { QueuesChange::Unprotect(queues) }
        } else if kind == Opcode::ReturnPop as u8 {
            QueuesChange::Return(HeldPop::decode(reader.blob("returned elements")?)?)
        } else {
            let confirmed = read_list(&mut reader, Holder::read)?;
            QueuesChange::Settle { confirmed, returned: read_list(&mut reader, Holder::read)? }
        };
        reader.finish("command: bytes after its end").map(|()| change)
    }
}
