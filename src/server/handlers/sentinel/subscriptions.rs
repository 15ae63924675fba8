//! Subscriptions to a sentinel's events. A client may name any channel, but only the events of this node
//! are ever delivered: messages of clients and keyspace notifications never come here.

use crate::handlers::{Handler, HandlerTable};
use raftkv_kv::glob;
use raftkv_net::Net;
use raftkv_protocol::redis::resp::{self, Version};
use raftkv_protocol::redis::{CHANNEL_BYTES_MAX, Subscribe};
use raftkv_util::sorting;
use std::collections::BTreeSet;

/// Channels of one client. A sentinel of Redis has about fifty kinds of events.
const SENTINEL_CHANNELS_MAX: usize = 128;
/// Patterns of one client. Each can cause a message for each event, and all are sent in one turn.
const SENTINEL_PATTERNS_MAX: usize = 16;
/// What a name takes besides its bytes.
const EVENT_NAME_BYTES: usize = 64;

#[derive(Debug, Default)]
pub(super) struct EventSubscriptions {
    pub channels: BTreeSet<Vec<u8>>,
    pub patterns: BTreeSet<Vec<u8>>,
}

impl EventSubscriptions {
    pub fn count(&self) -> usize {
        self.channels.len() + self.patterns.len()
    }

    pub fn kept_bytes(&self) -> usize {
        self.channels.iter().chain(&self.patterns).map(|name| EVENT_NAME_BYTES + name.len()).sum()
    }

    /// Executes the command, and writes a reply for each name.
    pub fn change(
        &mut self,
        command: Subscribe,
        version: Version,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        let verb = command.verb();
        let Subscribe { by_pattern, wanted, mut names } = command;
        let (own, others, names_max) = match by_pattern {
            true => (&mut self.patterns, self.channels.len(), SENTINEL_PATTERNS_MAX),
            false => (&mut self.channels, self.patterns.len(), SENTINEL_CHANNELS_MAX),
        };
        if wanted {
            let new: BTreeSet<_> =
                sorting::inserted(names.iter().filter(|name| !own.contains(*name)));
            let is_long = new.iter().any(|name| name.len() > CHANNEL_BYTES_MAX);
            if is_long || own.len() + new.len() > names_max {
                return Err(format!(
                    "ERR a client of a sentinel may {verb} to {names_max} names of up to \
                     {CHANNEL_BYTES_MAX} bytes; nothing was done"
                ));
            }
        } else if names.is_empty() {
            names.extend(own.iter().cloned());
        }
        let mut confirm = |name: Option<&[u8]>, count: usize| {
            resp::put_push(out, version, 3);
            resp::put_bulk(out, verb.as_bytes());
            match name {
                Some(name) => resp::put_bulk(out, name),
                None => resp::put_null(out, version),
            }
            resp::put_integer(out, (others + count) as i64);
        };
        if names.is_empty() {
            confirm(None, 0);
        }
        for name in names {
            if wanted {
                own.insert(name.clone());
            } else {
                own.remove(&name);
            }
            confirm(Some(&name), own.len());
        }
        Ok(())
    }

    fn put_messages(&self, channel: &[u8], message: &[u8], version: Version, out: &mut Vec<u8>) {
        let mut put = |parts: &[&[u8]]| {
            resp::put_push(out, version, parts.len());
            parts.iter().for_each(|part| resp::put_bulk(out, part));
        };
        if self.channels.contains(channel) {
            put(&[b"message", channel, message]);
        }
        for pattern in self.patterns.iter().filter(|pattern| glob::matches(pattern, channel)) {
            put(&[b"pmessage", pattern, channel, message]);
        }
    }
}

/// Sends an event to the subscribers at the sentinel port.
pub fn publish_event(handlers: &HandlerTable, net: &mut Net, channel: &str, message: &str) {
    for (conn, handler) in handlers.iter() {
        if let Handler::Sentinel(client) = handler
            && client.is_subscribed()
            && let Some(outbox) = net.outbox(conn)
        {
            let (channel, message) = (channel.as_bytes(), message.as_bytes());
            client.subscriptions.put_messages(channel, message, client.info.version, outbox);
        }
    }
}
