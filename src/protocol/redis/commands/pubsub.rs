//! Commands after which the server sends messages on its own.

use super::prelude::*;
use crate::acl::guards;
use crate::redis::shard_channels::{shard_channel, shard_name};
use raftkv_raft::Index;
use std::rc::Rc;

pub(super) const FAMILY: Family = Family {
    group: "pubsub",
    reported_flags: &["pubsub", "noscript", "loading", "stale"],
    rows: ROWS,
};

#[rustfmt::skip]
const ROWS: &[Row] = &[
    command("changes", at_least(0), TopLevel, "@admin @slow @dangerous", &[], changes)
        .doc("CHANGES [PREFIX prefix] [FROM index]", "every change from now on, ordered as in the log")
        .differs("Not in Redis; [below](#changes).")
        .guarded_by(guards::changes),
    command("subscribe", at_least(1), Apart, "subscribed @pubsub @slow", &[], subscribe)
        .doc("SUBSCRIBE channel [channel ...]", "receive the messages of these channels")
        .differs("It receives what clients publish at any node, and [Sentinel's events](#sentinel). \
            If a subscriber leaves [too much](docs/reference/limits.md#streams-and-subscriptions) \
            unread, it is closed.")
        .guarded_by(guards::channels),
    command("psubscribe", at_least(1), Apart, "subscribed @pubsub @slow", &[], psubscribe)
        .doc("PSUBSCRIBE pattern [pattern ...]", "the same, for all channels that match")
        .guarded_by(guards::channel_patterns),
    command("unsubscribe", at_least(0), Apart, "subscribed @pubsub @slow", &[], unsubscribe)
        .doc("UNSUBSCRIBE [channel ...]", "end all subscriptions, or these"),
    command("punsubscribe", at_least(0), Apart, "subscribed @pubsub @slow", &[], punsubscribe)
        .doc("PUNSUBSCRIBE [pattern ...]", "the same, for patterns"),
    command("publish", exactly(2), Anywhere, "@pubsub @fast", &[], publish)
        .doc("PUBLISH channel message", "send a message to the subscribers at all nodes")
        .differs("It is a write to the log, and [survives a \
            failover](#pubsub). Clients cannot publish to Sentinel's channels.")
        .guarded_by(guards::first_channel),
    command("ssubscribe", at_least(1), Apart, "subscribed @pubsub @slow", &[],
        |args| shard_subscribe(args, true))
        .doc("SSUBSCRIBE channel [channel ...]", "receive the messages of these shard channels")
        .guarded_by(guards::channels),
    command("sunsubscribe", at_least(0), Apart, "subscribed @pubsub @slow", &[],
        |args| shard_subscribe(args, false))
        .doc("SUNSUBSCRIBE [channel ...]", "end all such subscriptions, or these"),
    command("spublish", exactly(2), Anywhere, "@pubsub @fast", &[], shard_publish)
        .doc("SPUBLISH channel message", "send a message to the subscribers of a shard channel")
        .differs("As `PUBLISH`, because all nodes are one shard.")
        .guarded_by(guards::first_channel),
    command("pubsub", at_least(1), Anywhere, "@slow", &[], unknown_subcommand)
        .doc("PUBSUB CHANNELS|NUMSUB|NUMPAT|SHARDCHANNELS|SHARDNUMSUB|HELP [channel ...]",
            "the subscriptions at all nodes")
        .with_subcommands(PUBSUB),
];

#[rustfmt::skip]
const PUBSUB: &[Row] = &[
    command("pubsub|channels", between(0, 1), Anywhere, "@pubsub @slow", &[], channels)
        .doc("PUBSUB CHANNELS [pattern]", "the channels that have subscribers"),
    command("pubsub|numsub", at_least(0), Anywhere, "@pubsub @slow", &[],
        |args| local(Local::PubSub(PubSubQuery::Counts(owned(args.rest())))))
        .doc("PUBSUB NUMSUB [channel ...]", "the number of subscribers of each channel"),
    command("pubsub|numpat", exactly(0), Anywhere, "@pubsub @slow", &[],
        |_| local(Local::PubSub(PubSubQuery::Patterns)))
        .doc("PUBSUB NUMPAT", "the number of subscribed patterns"),
    command("pubsub|shardchannels", between(0, 1), Anywhere, "@pubsub @slow", &[],
        |args| local(Local::ShardPubSub(PubSubQuery::Channels(names(args, check_pattern)?.pop()))))
        .doc("PUBSUB SHARDCHANNELS [pattern]", "the shard channels that have subscribers"),
    command("pubsub|shardnumsub", at_least(0), Anywhere, "@pubsub @slow", &[],
        |args| local(Local::ShardPubSub(PubSubQuery::Counts(owned(args.rest())))))
        .doc("PUBSUB SHARDNUMSUB [channel ...]", "the number of subscribers of each shard channel"),
    command("pubsub|help", exactly(0), Anywhere, "@slow", &[],
        |_| local(Local::PubSub(PubSubQuery::Help)))
        .doc("PUBSUB HELP", "the subcommands"),
];

/// The longest name of a master, and the longest channel of nodes before 0.4.0, in bytes.
pub const CHANNEL_BYTES_MAX: usize = 256;
/// The longest channel or pattern, in bytes. That of the keyspace notifications of the longest key fits.
pub(crate) const LONG_CHANNEL_BYTES_MAX: usize = 65 * 1024;

/// The channels on which Redis Sentinel reports leaders. Only nodes may publish there. Otherwise a
/// client could send other clients to its own server.
pub const SENTINEL_CHANNELS: [&str; 5] = ["+switch-master", "+sdown", "-sdown", "+odown", "-odown"];

/// `SUBSCRIBE`, `UNSUBSCRIBE` and the same for patterns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Subscribe {
    /// Names are patterns.
    pub by_pattern: bool,
    /// `false`: ends the subscriptions.
    pub wanted: bool,
    /// Empty: all subscriptions, if they end.
    pub names: Vec<Vec<u8>>,
}

impl Subscribe {
    /// The name in the reply.
    pub fn verb(&self) -> &'static str {
        match (self.by_pattern, self.wanted) {
            (false, true) => "subscribe",
            (false, false) => "unsubscribe",
            (true, true) => "psubscribe",
            (true, false) => "punsubscribe",
        }
    }
}

/// The subcommands of `PUBSUB`. They are about this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PubSubQuery {
    /// Channels with subscribers, or those of them that match the pattern.
    Channels(Option<Vec<u8>>),
    /// The number of subscribers for each.
    Counts(Vec<Vec<u8>>),
    /// The number of patterns.
    Patterns,
    Help,
}

/// The reply to `PUBSUB HELP`.
pub const PUBSUB_HELP: &[&str] = &[
    "PUBSUB <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "CHANNELS [<pattern>]",
    "    Return the currently active channels matching a <pattern> (default: '*').",
    "NUMPAT",
    "    Return number of subscriptions to patterns.",
    "NUMSUB [<channel> ...]",
    "    Return the number of subscribers for the specified channels, excluding",
    "    pattern subscriptions(default: no channels).",
    "SHARDCHANNELS [<pattern>]",
    "    Return the currently active shard level channels matching a <pattern> (default: '*').",
    "SHARDNUMSUB [<shardchannel> ...]",
    "    Return the number of subscribers for the specified shard level channel(s)",
    "HELP",
    "    Print this help.",
];

/// A channel and a message for it.
pub type Published = (Rc<[u8]>, Rc<[u8]>);

fn changes(args: &mut Args<'_>) -> Parsed {
    let (mut prefix, mut from) = (Vec::new(), None);
    while let Some(option) = args.option() {
        match &*option {
            b"prefix" => {
                prefix = args.value()?.to_vec();
                let (bytes, max) = (prefix.len(), args.limits.key_bytes_max);
                if bytes > max as usize {
                    return Err(format!("ERR prefix of {bytes} bytes, keys have up to {max}"));
                }
            }
            b"from" => {
                let index = Index::try_from(args.integer()?);
                from = Some(index.map_err(|_| "ERR FROM is a log index, which is never negative")?);
            }
            _ => return Err(syntax_error()),
        }
    }
    local(Local::Changes { prefix, from })
}

fn subscribe(args: &mut Args<'_>) -> Parsed {
    let names = names(args, check_channel)?;
    local(Local::Subscribe(Subscribe { by_pattern: false, wanted: true, names }))
}

fn psubscribe(args: &mut Args<'_>) -> Parsed {
    let names = names(args, check_pattern)?;
    local(Local::Subscribe(Subscribe { by_pattern: true, wanted: true, names }))
}

fn unsubscribe(args: &mut Args<'_>) -> Parsed {
    let names = names(args, check_channel)?;
    local(Local::Subscribe(Subscribe { by_pattern: false, wanted: false, names }))
}

fn punsubscribe(args: &mut Args<'_>) -> Parsed {
    let names = names(args, check_pattern)?;
    local(Local::Subscribe(Subscribe { by_pattern: true, wanted: false, names }))
}

fn shard_subscribe(args: &mut Args<'_>, wanted: bool) -> Parsed {
    let names = names(args, check_channel)?;
    local(Local::ShardSubscribe(Subscribe { by_pattern: false, wanted, names }))
}

fn shard_publish(args: &mut Args<'_>) -> Parsed {
    let [name, message] = args.take()?;
    check_channel(name)?;
    local(Local::Publish { channel: shard_channel(name).into(), message: message.into() })
}

fn names(
    args: &mut Args<'_>,
    check: fn(&[u8]) -> Result<(), String>,
) -> Result<Vec<Vec<u8>>, String> {
    let names = args.rest();
    names.iter().try_for_each(|name| check(name))?;
    Ok(owned(names))
}

fn check_pattern(pattern: &[u8]) -> Result<(), String> {
    check_name("pattern", pattern)
}

fn check_channel(name: &[u8]) -> Result<(), String> {
    check_name("channel", name)
}

fn check_name(what: &str, name: &[u8]) -> Result<(), String> {
    let bytes_max = LONG_CHANNEL_BYTES_MAX;
    if shard_name(name).is_some() {
        return Err("ERR no channel may begin with \\xffshard\\xff".into());
    }
    if name.len() > bytes_max {
        return Err(format!("ERR {what} of {} bytes, the limit is {bytes_max}", name.len()));
    }
    Ok(())
}

fn publish(args: &mut Args<'_>) -> Parsed {
    let [channel, message] = args.take()?;
    check_channel(channel)?;
    if SENTINEL_CHANNELS.iter().any(|own| own.as_bytes() == channel) {
        return Err("ERR only the nodes themselves publish on this channel".to_owned());
    }
    local(Local::Publish { channel: channel.into(), message: message.into() })
}

fn channels(args: &mut Args<'_>) -> Parsed {
    local(Local::PubSub(PubSubQuery::Channels(names(args, check_pattern)?.pop())))
}
