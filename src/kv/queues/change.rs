//! The entries that change which queues are protected, that end holds, and that put elements back.

use super::rules::PATTERN_BYTES_MAX;
use super::{HeldPop, Holder, Protected};
use crate::entry::opcode::Opcode;
use crate::{Outcome, parse_integer};
use raftkv_raft::Index;
use raftkv_util::codec::{Malformed, Reader, put_blob, put_bool, put_list, put_u64, read_list};
use raftkv_util::resp::{put_array, put_integer};
use std::collections::BTreeSet;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum QueuesChange {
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
    /// Only nodes send this, too. These holds return, which does not count towards parking them.
    Release(Vec<Holder>),
    /// Puts back the parked elements of the queues that match this pattern.
    Unpark(Vec<u8>),
    /// Only nodes send this, too, and may repeat it. It names deliveries by the entries of their pops.
    SettleDeliveries {
        sent: Vec<Index>,
        returned: Vec<Index>,
    },
    /// Likewise. The node of these pops wants to send their replies (`deliveries/claims.rs`).
    ClaimDeliveries(Vec<Index>),
    /// Likewise. These pops return unless they are claimed.
    RevokeDeliveries(Vec<Index>),
}

fn read_pops(reader: &mut Reader<'_>) -> Result<Vec<Index>, Malformed> {
    read_list(reader, |reader| reader.u64("index of a pop"))
}

impl QueuesChange {
    /// One entry settles the deliveries of so many pops.
    pub const SETTLED_POPS_MAX: usize = 2048;

    pub fn is_for_clients(command: &[u8]) -> bool {
        QueuesChange::changes_patterns(command) || command.first() == Some(&(Opcode::Unpark as u8))
    }

    pub fn settles_deliveries(command: &[u8]) -> bool {
        let opcode = command.first().and_then(|byte| Opcode::from_byte(*byte));
        matches!(opcode, Some(Opcode::SettleDeliveries | Opcode::DecideDeliveries))
    }

    /// The outcome of an entry that concerns deliveries.
    pub(super) fn reply_with_pops(pops: &BTreeSet<Index>) -> Outcome {
        let mut reply = Vec::new();
        put_array(&mut reply, pops.len());
        pops.iter().for_each(|index| put_integer(&mut reply, *index as i64));
        Outcome::reply(reply)
    }

    /// The pops that such an outcome names, the oldest first.
    pub fn pops_in_reply(reply: &[u8]) -> Vec<Index> {
        let numbers = reply.split(|byte| *byte == b':').skip(1);
        numbers.filter_map(|it| Some(parse_integer(it.trim_ascii_end())? as Index)).collect()
    }

    /// The pops whose deliveries a command returns, at least if no reply has been claimed.
    pub fn returned_deliveries(command: &[u8]) -> Vec<Index> {
        match QueuesChange::settles_deliveries(command).then(|| QueuesChange::decode(command)) {
            Some(Ok(QueuesChange::SettleDeliveries { returned, .. })) => returned,
            Some(Ok(QueuesChange::RevokeDeliveries(pops))) => pops,
            _ => Vec::new(),
        }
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
            QueuesChange::SettleDeliveries { sent, returned } => {
                out.push(Opcode::SettleDeliveries as u8);
                for pops in [sent, returned] {
                    put_list(&mut out, pops, |out, index| put_u64(out, *index));
                }
            }
            QueuesChange::ClaimDeliveries(pops) | QueuesChange::RevokeDeliveries(pops) => {
                out.push(Opcode::DecideDeliveries as u8);
                put_bool(&mut out, matches!(self, QueuesChange::ClaimDeliveries(_)));
                put_list(&mut out, pops, |out, index| put_u64(out, *index));
            }
            QueuesChange::Return(taken) => {
                out.push(Opcode::ReturnPop as u8);
                taken.encode(&mut out);
            }
            QueuesChange::Release(holders) => {
                out.push(Opcode::ReleaseHolds as u8);
                put_list(&mut out, holders, |out, it| it.encode(out));
            }
            QueuesChange::Unpark(pattern) => {
                out.push(Opcode::Unpark as u8);
                put_blob(&mut out, pattern);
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
        } else if kind == Opcode::ReleaseHolds as u8 {
            QueuesChange::Release(read_list(&mut reader, Holder::read)?)
        } else if kind == Opcode::SettleDeliveries as u8 {
            let sent = read_pops(&mut reader)?;
            QueuesChange::SettleDeliveries { sent, returned: read_pops(&mut reader)? }
        } else if kind == Opcode::DecideDeliveries as u8 {
            match reader.bool("whether deliveries are claimed")? {
                true => QueuesChange::ClaimDeliveries(read_pops(&mut reader)?),
                false => QueuesChange::RevokeDeliveries(read_pops(&mut reader)?),
            }
        } else if kind == Opcode::Unpark as u8 {
            let pattern = Some(reader.blob("pattern")?).filter(|it| it.len() <= PATTERN_BYTES_MAX);
            QueuesChange::Unpark(pattern.ok_or(Malformed("pattern of a queue"))?.to_vec())
        } else {
            let confirmed = read_list(&mut reader, Holder::read)?;
            QueuesChange::Settle { confirmed, returned: read_list(&mut reader, Holder::read)? }
        };
        reader.finish("command: bytes after its end").map(|()| change)
    }
}
