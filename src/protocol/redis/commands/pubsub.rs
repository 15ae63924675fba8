//! Commands after which the server sends messages by itself, and those with which libraries find the
//! leader.

use super::{SYNTAX_ERROR, TextCommand, integer, owned, unknown_subcommand, wrong_number};
use crate::kv::Limits;
use crate::raft::Index;
use std::rc::Rc;

/// The longest name of a channel, pattern or master, in bytes.
pub const CHANNEL_BYTES_MAX: usize = 256;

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
    "PUBSUB <subcommand> [<arg> ...]. What there is at this node. Subcommands are:",
    "CHANNELS [<pattern>]",
    "    The channels with subscribers, or those of them that fit.",
    "NUMPAT",
    "    The number of patterns that clients have subscribed to.",
    "NUMSUB [<channel> ...]",
    "    The number of subscribers of each channel, without those of patterns.",
];

/// The subcommands of `SENTINEL`. Names are those of a master.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SentinelQuery {
    MasterAddress(Vec<u8>),
    Masters,
    Master(Vec<u8>),
    Replicas(Vec<u8>),
    Sentinels(Vec<u8>),
    CheckQuorum(Vec<u8>),
    MyId,
}

pub(super) fn changes(args: &[&[u8]], limits: &Limits) -> Result<TextCommand, String> {
    let (mut prefix, mut from) = (Vec::new(), None);
    let mut options = args;
    while let Some((option, rest)) = options.split_first() {
        let [value, rest @ ..] = rest else { return Err(SYNTAX_ERROR.to_owned()) };
        match option.to_ascii_lowercase().as_slice() {
            b"prefix" if value.len() > limits.key_bytes_max as usize => {
                let (bytes, max) = (value.len(), limits.key_bytes_max);
                return Err(format!("ERR prefix of {bytes} bytes, keys have up to {max}"));
            }
            b"prefix" => prefix = value.to_vec(),
            b"from" => {
                let index = Index::try_from(integer(value)?);
                from = Some(index.map_err(|_| "ERR FROM is a log index, which is never negative")?);
            }
            _ => return Err(SYNTAX_ERROR.to_owned()),
        }
        options = rest;
    }
    Ok(TextCommand::Changes { prefix, from })
}

pub(super) fn subscribe(
    names: &[&[u8]],
    by_pattern: bool,
    wanted: bool,
) -> Result<TextCommand, String> {
    names.iter().try_for_each(|name| check_channel(name))?;
    Ok(TextCommand::Subscribe(Subscribe { by_pattern, wanted, names: owned(names) }))
}

fn check_channel(name: &[u8]) -> Result<(), String> {
    match name.len() {
        0..=CHANNEL_BYTES_MAX => Ok(()),
        bytes => Err(format!("ERR channel of {bytes} bytes, the limit is {CHANNEL_BYTES_MAX}")),
    }
}

/// A channel and a message for it.
pub type Published = (Rc<[u8]>, Rc<[u8]>);

pub(super) fn publish(channel: &[u8], message: &[u8]) -> Result<TextCommand, String> {
    check_channel(channel)?;
    if SENTINEL_CHANNELS.iter().any(|own| own.as_bytes() == channel) {
        return Err("ERR only the nodes themselves publish on this channel".to_owned());
    }
    Ok(TextCommand::Publish { channel: channel.into(), message: message.into() })
}

pub(super) fn pubsub(args: &[&[u8]]) -> Result<PubSubQuery, String> {
    let (what, rest) = args.split_first().expect("its row asks for an argument");
    Ok(match (what.to_ascii_lowercase().as_slice(), rest) {
        (b"channels", []) => PubSubQuery::Channels(None),
        (b"channels", [pattern]) => {
            check_channel(pattern)?;
            PubSubQuery::Channels(Some(pattern.to_vec()))
        }
        (b"numsub", channels) => PubSubQuery::Counts(owned(channels)),
        (b"numpat", []) => PubSubQuery::Patterns,
        (b"help", []) => PubSubQuery::Help,
        (b"channels" | b"numpat" | b"help", _) => {
            let name = String::from_utf8_lossy(what).to_ascii_lowercase();
            return Err(wrong_number(&format!("pubsub|{name}")));
        }
        _ => return Err(unknown_subcommand("PUBSUB", what)),
    })
}

pub(super) fn sentinel(args: &[&[u8]]) -> Result<TextCommand, String> {
    let (what, rest) = args.split_first().expect("its row asks for an argument");
    let lower = what.to_ascii_lowercase();
    let query = match (lower.as_slice(), rest) {
        (b"get-master-addr-by-name", [name]) => SentinelQuery::MasterAddress(name.to_vec()),
        (b"masters", []) => SentinelQuery::Masters,
        (b"master", [name]) => SentinelQuery::Master(name.to_vec()),
        (b"replicas" | b"slaves", [name]) => SentinelQuery::Replicas(name.to_vec()),
        (b"sentinels", [name]) => SentinelQuery::Sentinels(name.to_vec()),
        (b"ckquorum", [name]) => SentinelQuery::CheckQuorum(name.to_vec()),
        (b"myid", []) => SentinelQuery::MyId,
        (
            b"get-master-addr-by-name"
            | b"masters"
            | b"master"
            | b"replicas"
            | b"slaves"
            | b"sentinels"
            | b"ckquorum"
            | b"myid",
            _,
        ) => {
            let name = String::from_utf8_lossy(&lower);
            return Err(wrong_number(&format!("sentinel|{name}")));
        }
        _ => return Err(unknown_subcommand("SENTINEL", what)),
    };
    Ok(TextCommand::Sentinel(query))
}
