//! The channels of `SPUBLISH` and `SSUBSCRIBE`.
//!
//! A cluster is one shard, so they reach as far as other channels. They only have names of their own.
//! Inside a node and between nodes, such a name follows a prefix that no other channel may have. So
//! transactions, scripts and queues carry both kinds without knowing of them.

use super::commands::pubsub::LONG_CHANNEL_BYTES_MAX;

pub const SHARD_PREFIX: &[u8] = b"\xffshard\xff";

/// The channel with this name for clients.
pub fn shard_channel(name: &[u8]) -> Vec<u8> {
    [SHARD_PREFIX, name].concat()
}

/// The inverse of [`shard_channel`]. `None`: it is an ordinary channel.
pub fn shard_name(channel: &[u8]) -> Option<&[u8]> {
    channel.strip_prefix(SHARD_PREFIX)
}

/// What clients call a channel of either kind.
pub fn channel_name(channel: &[u8]) -> &[u8] {
    shard_name(channel).unwrap_or(channel)
}

pub(crate) fn is_too_long(channel: &[u8]) -> bool {
    channel_name(channel).len() > LONG_CHANNEL_BYTES_MAX
}
