//! The bytes of Raft's notices.

use super::MessageKind;
use super::peer::{micros, number, term_of_message};
use raftkv_node::NodeMessage;
use raftkv_raft::{LogEnd, Notice, Position, Term};
use raftkv_util::codec::{Malformed, Reader, put_u8, put_u64};
use std::time::Duration;

const SYNCED: u8 = 0;
const HOLDER_SYNCED: u8 = 1;
const REQUEST_LEASE: u8 = 2;
const GRANT_LEASE: u8 = 3;
const RECALL_LEASE: u8 = 4;
const RETURN_LEASE: u8 = 5;
const WANTS_STRETCH: u8 = 6;
const WANTS_NO_STRETCH: u8 = 7;
const SURE_VOTE: u8 = 8;
const WHOLE_LOG_END: u8 = 9;
const DAMAGED_LOG_END: u8 = 10;
const WANTS_BARRIER: u8 = 11;

pub(super) fn put(term: Term, notice: &Notice, out: &mut Vec<u8>) {
    let (kind, numbers): (u8, &[u64]) = match notice {
        Notice::Synced { index, .. } => (SYNCED, &[*index]),
        Notice::HolderSynced { index } => (HOLDER_SYNCED, &[*index]),
        Notice::RequestLease { asked_at } => (REQUEST_LEASE, &[micros(asked_at)]),
        Notice::GrantLease { asked_at, length, floor } => {
            (GRANT_LEASE, &[micros(asked_at), micros(length), *floor])
        }
        Notice::RecallLease => (RECALL_LEASE, &[]),
        Notice::ReturnLease { at } => (RETURN_LEASE, &[micros(at)]),
        Notice::WantsStretch(true) => (WANTS_STRETCH, &[]),
        Notice::WantsStretch(false) => (WANTS_NO_STRETCH, &[]),
        Notice::WantsBarrier => (WANTS_BARRIER, &[]),
        Notice::SureVote => (SURE_VOTE, &[]),
        Notice::LogEnd(LogEnd::Whole(end)) => (WHOLE_LOG_END, &[end.index, end.term]),
        Notice::LogEnd(LogEnd::Damaged(end)) => (DAMAGED_LOG_END, &[end.index, end.term]),
    };
    put_u8(out, MessageKind::Notice as u8);
    put_u64(out, term);
    put_u8(out, kind);
    numbers.iter().for_each(|number| put_u64(out, *number));
    if let Notice::Synced { holders, .. } = notice {
        put_u8(out, u8::try_from(holders.len()).expect("a cluster has fewer members"));
        holders.iter().for_each(|id| put_u64(out, *id));
    }
}

fn position(reader: &mut Reader<'_>) -> Result<Position, Malformed> {
    Ok(Position { index: number(reader, "log index")?, term: number(reader, "log term")? })
}

/// Reads what follows the type of the message.
pub(super) fn read(reader: &mut Reader<'_>) -> Result<NodeMessage, Malformed> {
    let time = |reader: &mut Reader<'_>| reader.u64("time of a lease").map(Duration::from_micros);
    let term = term_of_message(reader)?;
    let notice = match reader.u8("kind of notice")? {
        SYNCED => {
            let (index, count) = (number(reader, "log index")?, reader.u8("number of holders")?);
            let holders = (0..count).map(|_| reader.u64("holder")).collect::<Result<_, _>>()?;
            Notice::Synced { index, holders }
        }
        HOLDER_SYNCED => Notice::HolderSynced { index: number(reader, "log index")? },
        REQUEST_LEASE => Notice::RequestLease { asked_at: time(reader)? },
        GRANT_LEASE => Notice::GrantLease {
            asked_at: time(reader)?,
            length: time(reader)?,
            floor: number(reader, "log index")?,
        },
        RECALL_LEASE => Notice::RecallLease,
        RETURN_LEASE => Notice::ReturnLease { at: time(reader)? },
        WANTS_STRETCH => Notice::WantsStretch(true),
        WANTS_NO_STRETCH => Notice::WantsStretch(false),
        WANTS_BARRIER => Notice::WantsBarrier,
        SURE_VOTE => Notice::SureVote,
        WHOLE_LOG_END => Notice::LogEnd(LogEnd::Whole(position(reader)?)),
        DAMAGED_LOG_END => Notice::LogEnd(LogEnd::Damaged(position(reader)?)),
        _ => return Err(Malformed("kind of notice")),
    };
    Ok(NodeMessage::Notice { term, notice })
}
