//! The frame lengths that follow from the limits for keys and values.

use super::frame::SKIP_BYTES_MAX;
use raftkv_kv::{Failure, FailureCode, Limits};

/// The entries of one AppendEntries, in bytes, without the last one: the entry that reaches this limit
/// ends the batch.
pub const PEER_BATCH_BYTES_MAX: usize = 256 * 1024;

/// The longest payload that a client may send or receive, in bytes. It has room for a compare-and-set
/// with the longest key and two of the longest values.
pub fn client_frame_bytes_max(limits: &Limits) -> usize {
    limits.command_bytes_max()
}

/// The longest payload that a node accepts from another one, in bytes. It does not depend on the limits
/// for keys and values, because the logs and snapshots of others keep what was written under older
/// limits.
pub const PEER_FRAME_BYTES_MAX: usize = SKIP_BYTES_MAX;

/// The longest payload that a node sends to another one because of its clients, in bytes. It has room
/// for a full batch whose last entry is the longest possible one.
pub fn peer_frame_bytes_max(limits: &Limits) -> usize {
    client_frame_bytes_max(limits).saturating_add(PEER_BATCH_BYTES_MAX)
}

/// Whether a node can run with these limits. The error is for the person who set them.
pub fn validate_limits(limits: &Limits) -> Result<(), String> {
    let frame = peer_frame_bytes_max(limits);
    if frame <= SKIP_BYTES_MAX {
        return Ok(());
    }
    Err(format!(
        "keys of {} bytes and values of {} bytes need frames of {frame} bytes between nodes, and \
         frames end at {SKIP_BYTES_MAX} bytes: lower the limit of values",
        limits.key_bytes_max, limits.value_bytes_max
    ))
}

/// The answer to a client's frame that was too long, and was skipped.
pub fn frame_too_large(limits: &Limits, payload_bytes: usize) -> Failure {
    let limit = client_frame_bytes_max(limits);
    failure(
        FailureCode::TooLarge,
        format!(
            "frame of {payload_bytes} bytes, the limit is {limit}: keys have up to {} bytes, values \
             up to {}",
            limits.key_bytes_max, limits.value_bytes_max
        ),
    )
}

fn failure(code: FailureCode, message: String) -> Failure {
    Failure { code, message, leader: None }
}
