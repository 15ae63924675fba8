//! The rules of "In Search of an Understandable Consensus Algorithm (Extended Version)", section by
//! section. `../extensions` tests what goes beyond the paper.

mod elections;
mod replication;
mod safety;
mod terms;

use raftkv_raft::{AppendOutcome, Message};

pub fn granted(message: &Message) -> bool {
    match message {
        Message::VoteReply { granted, .. } => *granted,
        other => panic!("not a VoteReply: {other:?}"),
    }
}

pub fn outcome(message: &Message) -> AppendOutcome {
    match message {
        Message::AppendReply { outcome, .. } => *outcome,
        other => panic!("not an AppendReply: {other:?}"),
    }
}
