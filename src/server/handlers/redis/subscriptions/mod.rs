//! The subscriptions of this node's clients, and the messages that wait for them.
//!
//! One message may be for ten thousand clients. So messages wait here in their order, and a turn
//! delivers only so much.

mod counts;
mod direct;
mod losses;
pub mod notifications;
mod order;
pub mod pubsub;
mod sequencer;

use crate::admission::memory::{Charge, Total};
use crate::handlers::redis::slots::SlotId;
pub(crate) use direct::Outbound;
pub(super) use losses::Loss;
pub(super) use order::MessageBarrier;
use order::Since;
pub(crate) use order::is_urgent_subscription;
use raftkv_kv::{KeyEvent, glob};
use raftkv_net::ConnId;
use raftkv_protocol::binary::message::Topic;
use raftkv_protocol::redis::resp::{self, Version};
use raftkv_protocol::redis::shard_channels::{
    SHARD_PREFIX, channel_name, shard_channel, shard_name,
};
use raftkv_protocol::redis::{Notifications, PUBSUB_HELP, PubSubQuery, Subscribe};
use raftkv_raft::{Index, NodeId};
use sequencer::Sequencer;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::{Duration, Instant};

/// The most steps for comparing one channel with all patterns, or one pattern with all channels.
const MATCHING_STEPS_MAX: usize = 16 * 1024 * 1024;
const TOO_MANY_STEPS: &str =
    "ERR comparing all channels would take too long: begin the pattern with plain text";
/// Messages that wait to be delivered, with the lists of their receivers, in bytes.
const WAITING_BYTES_MAX: usize = 16 * 1024 * 1024;
/// What each receiver costs besides, in bytes.
pub const DELIVERY_BYTES: usize = 1024;

/// So many patterns are compared faster than they are looked up.
const FEW_PATTERNS: usize = 64;
/// Patterns are looked up by so many bytes at most, because each byte costs a copy of all before.
const LOOKUP_BYTES_MAX: usize = 256;
/// What finding a pattern costs, in steps of matching.
const PATTERN_STEPS: usize = 8;
/// The work of a step of matching.
const STEP_WORK: usize = 4;

/// What a name takes besides its bytes, here and with its connection.
pub const NAME_BYTES: usize = 192;
/// What a message takes besides its bytes.
const POST_BYTES: usize = 128;

/// A channel or a pattern.
pub type Name = Rc<[u8]>;

/// The two kinds of channels, which have separate names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChannelKind {
    Ordinary,
    Shard,
}

impl ChannelKind {
    fn of(channel: &[u8]) -> Self {
        if shard_name(channel).is_some() { ChannelKind::Shard } else { ChannelKind::Ordinary }
    }

    /// The channel of this kind that clients call so.
    fn channel(self, name: &[u8]) -> Vec<u8> {
        if self == ChannelKind::Shard { shard_channel(name) } else { name.to_vec() }
    }
}

/// How much a connection has subscribed to.
#[derive(Debug, Clone, Copy, Default)]
pub struct Subscriptions {
    pub channels: usize,
    pub patterns: usize,
    pub shard_channels: usize,
    kept_bytes: usize,
}

impl Subscriptions {
    pub fn count(&self) -> usize {
        self.channels + self.patterns + self.shard_channels
    }

    pub fn is_empty(&self) -> bool {
        self.count() == 0
    }

    /// What they take.
    pub fn kept_bytes(&self) -> usize {
        self.kept_bytes
    }
}

/// The subscriptions of this node's clients, and the messages that wait for them.
#[derive(Debug)]
pub struct PubSub {
    clients: BTreeMap<ConnId, Names>,
    channels: BTreeMap<Name, Subscribers>,
    patterns: BTreeMap<Name, Subscribers>,
    /// The topics whose numbers of subscribers the other members have not been told.
    changed: VecDeque<Topic>,
    /// The memory for the numbers of other members.
    kept_for_members: Charge,
    /// Clients that have missed a message, and have to be closed.
    lost: Vec<(ConnId, Loss)>,
    sequencer: Sequencer,
    /// The commit index that this node knew before it last read its sockets. What it has read together
    /// with a `SUBSCRIBE` may have been published after that command arrived.
    pub(super) known_commit: Index,
    /// The entries that subscribers have written, until their messages are delivered.
    own_writes: BTreeMap<Index, (ConnId, SlotId)>,
    waiting: VecDeque<Waiting>,
    prepaid_bytes: usize,
    kept: Charge,
    /// Notifications, and messages from and for other nodes, for which there was no room.
    dropped: u64,
}

/// The subscribers of one channel or pattern.
#[derive(Debug, Default)]
struct Subscribers {
    here: BTreeSet<ConnId>,
    /// How many the other members have. None of the numbers is 0.
    elsewhere: Vec<(NodeId, u32)>,
}

impl Subscribers {
    fn count_elsewhere(&self) -> usize {
        self.elsewhere.iter().map(|(_, count)| *count as usize).sum()
    }

    fn count(&self) -> usize {
        self.here.len() + self.count_elsewhere()
    }
}

/// What one connection has subscribed to.
#[derive(Debug, Default)]
struct Names {
    channels: BTreeMap<Name, Since>,
    patterns: BTreeMap<Name, Since>,
    /// How many of the channels are shard channels.
    shard_channels: usize,
    /// What both take.
    kept_bytes: usize,
}

#[derive(Debug)]
enum Waiting {
    Post(Post),
    /// At least one event, and the setting at its time.
    Events(VecDeque<KeyEvent>, Notifications),
}

/// A message on its way.
#[derive(Debug)]
pub struct Post {
    /// The entry that has caused it. `Index::MAX`: it is not in the log.
    pub index: Index,
    pub channel: Name,
    pub message: Rc<[u8]>,
    /// Those that are still to be told, and the pattern that fits if it is one; `None`: nobody has
    /// looked yet.
    pub receivers: Option<Vec<Receiver>>,
}

pub type Receiver = (ConnId, Option<Name>);

/// A step of delivering.
pub enum Delivery {
    Tell {
        receiver: Receiver,
        channel: Name,
        message: Rc<[u8]>,
    },
    /// Somebody had to be found first.
    Looked {
        cost_bytes: usize,
    },
}

/// Who gets a message.
#[derive(Debug)]
pub struct Audience {
    /// Those at this node. The next one is taken from the end.
    pub receivers: Vec<Receiver>,
    /// How many the other members have.
    pub elsewhere: usize,
    /// What finding them has cost.
    pub work: usize,
    /// False if some patterns were left out, because comparing them all would stall the node.
    pub is_complete: bool,
}

impl Audience {
    /// The reply to `PUBLISH`.
    pub fn count(&self) -> usize {
        self.receivers.len() + self.elsewhere
    }
}

impl Post {
    /// A message that is not in the log.
    fn direct(channel: Name, message: Rc<[u8]>, receivers: Option<Vec<Receiver>>) -> Self {
        Post { index: Index::MAX, channel, message, receivers }
    }

    pub fn bytes(&self) -> usize {
        let receivers = self.receivers.as_ref().map_or(0, Vec::capacity);
        POST_BYTES + self.channel.len() + self.message.len() + receivers * size_of::<Receiver>()
    }
}

impl PubSub {
    /// A message waits for earlier writes until this node has applied nothing for `stall_timeout`.
    pub fn new(all_kept: &Total, stall_timeout: Duration) -> Self {
        PubSub {
            clients: BTreeMap::new(),
            channels: BTreeMap::new(),
            patterns: BTreeMap::new(),
            changed: VecDeque::new(),
            kept_for_members: Charge::new(all_kept),
            lost: Vec::new(),
            sequencer: Sequencer::new(stall_timeout),
            known_commit: 0,
            own_writes: BTreeMap::new(),
            waiting: VecDeque::new(),
            prepaid_bytes: 0,
            kept: Charge::new(all_kept),
            dropped: 0,
        }
    }

    pub fn clients(&self) -> usize {
        self.clients.len()
    }

    pub fn channels(&self) -> usize {
        self.channels.len()
    }

    /// How many of them are shard channels.
    pub fn shard_channels(&self) -> usize {
        let from_prefix = self.channels.range(Name::from(SHARD_PREFIX)..);
        from_prefix.take_while(|(channel, _)| shard_name(channel).is_some()).count()
    }

    pub fn patterns(&self) -> usize {
        self.patterns.len()
    }

    /// A message finds no room.
    pub fn drop_one(&mut self) {
        self.dropped += 1;
    }

    pub fn dropped(&self) -> u64 {
        self.dropped
    }

    /// Whether the next turn has something to deliver.
    pub fn has_work(&self) -> bool {
        !self.waiting.is_empty() || self.sequencer.has_ready() || !self.changed.is_empty()
    }

    pub fn forget(&mut self, conn: ConnId) {
        let Some(names) = self.clients.remove(&conn) else { return };
        for (is_pattern, names) in [(false, names.channels), (true, names.patterns)] {
            names.into_keys().for_each(|name| self.leave(Topic { is_pattern, name }, conn));
        }
    }

    pub fn subscriptions(&self, conn: ConnId) -> Subscriptions {
        let Some(names) = self.clients.get(&conn) else { return Subscriptions::default() };
        Subscriptions {
            channels: names.channels.len() - names.shard_channels,
            shard_channels: names.shard_channels,
            patterns: names.patterns.len(),
            kept_bytes: names.kept_bytes,
        }
    }

    /// What a connection has subscribed to, and whether each name is a pattern.
    pub fn names(&self, conn: ConnId) -> impl Iterator<Item = (&[u8], bool)> {
        self.clients.get(&conn).into_iter().flat_map(|own| {
            let channels = own.channels.keys().map(|name| (channel_name(name), false));
            channels.chain(own.patterns.keys().map(|name| (&**name, true)))
        })
    }

    /// The command in this slot of a subscriber has become this entry.
    pub fn note_own_write(&mut self, index: Index, conn: ConnId, slot: SlotId) {
        self.own_writes.insert(index, (conn, slot));
    }

    /// Executes a command, and writes a reply for each name.
    pub fn change(
        &mut self,
        (conn, since): (ConnId, Since),
        kind: ChannelKind,
        command: Subscribe,
        out: &mut Vec<u8>,
        version: Version,
    ) {
        let verb =
            format!("{}{}", if kind == ChannelKind::Shard { "s" } else { "" }, command.verb());
        let Subscribe { by_pattern, wanted, mut names } = command;
        let own = self.clients.entry(conn).or_default();
        let own_of_kind = if by_pattern { &own.patterns } else { &own.channels };
        let lets_go_of_all = !wanted && names.is_empty();
        if lets_go_of_all {
            let all = own_of_kind.keys().filter(|name| ChannelKind::of(name) == kind);
            names = all.map(|name| channel_name(name).to_vec()).collect();
        }
        let put = |out: &mut Vec<u8>, name: Option<&[u8]>, count: usize| {
            resp::put_push(out, version, 3);
            resp::put_bulk(out, verb.as_bytes());
            match name {
                Some(name) => resp::put_bulk(out, name),
                None => resp::put_null(out, version),
            }
            resp::put_integer(out, count as i64);
        };
        if lets_go_of_all && names.is_empty() {
            put(out, None, self.count(conn, kind));
        }
        for name in names {
            match wanted {
                true => self.join((conn, since), kind.channel(&name).into(), by_pattern),
                false => self.part(conn, &kind.channel(&name), by_pattern),
            }
            put(out, Some(&name), self.count(conn, kind));
        }
        self.forget_if_empty(conn);
    }

    /// The number in the replies to a connection's commands.
    fn count(&self, conn: ConnId, kind: ChannelKind) -> usize {
        let own = self.subscriptions(conn);
        if kind == ChannelKind::Shard { own.shard_channels } else { own.channels + own.patterns }
    }

    fn forget_if_empty(&mut self, conn: ConnId) {
        if self.subscriptions(conn).is_empty() {
            self.clients.remove(&conn);
        }
    }

    fn join(&mut self, (conn, since): (ConnId, Since), name: Name, by_pattern: bool) {
        let own = self.clients.entry(conn).or_default();
        let (all, names) = match by_pattern {
            true => (&mut self.patterns, &mut own.patterns),
            false => (&mut self.channels, &mut own.channels),
        };
        // One name for all who have subscribed to it.
        let name = all.get_key_value(&name).map_or(name, |(known, _)| Rc::clone(known));
        if all.entry(Rc::clone(&name)).or_default().here.insert(conn) {
            names.insert(Rc::clone(&name), since);
            own.kept_bytes += NAME_BYTES + name.len();
            own.shard_channels += usize::from(shard_name(&name).is_some());
            self.changed.push_back(Topic { is_pattern: by_pattern, name });
        }
    }

    fn part(&mut self, conn: ConnId, name: &[u8], by_pattern: bool) {
        let Some(own) = self.clients.get_mut(&conn) else { return };
        let names = if by_pattern { &mut own.patterns } else { &mut own.channels };
        let Some((name, _)) = names.remove_entry(name) else { return };
        own.kept_bytes -= NAME_BYTES + name.len();
        own.shard_channels -= usize::from(shard_name(&name).is_some());
        self.leave(Topic { is_pattern: by_pattern, name }, conn);
    }

    fn leave(&mut self, topic: Topic, conn: ConnId) {
        let all = if topic.is_pattern { &mut self.patterns } else { &mut self.channels };
        if let Some(subscribers) = all.get_mut(&topic.name) {
            subscribers.here.remove(&conn);
            if subscribers.count() == 0 {
                all.remove(&topic.name);
            }
        }
        self.changed.push_back(topic);
    }

    /// How many have subscribed to the channel itself, at all members.
    pub fn count_by_name(&self, channel: &[u8]) -> usize {
        self.channels.get(channel).map_or(0, Subscribers::count)
    }

    /// Those that have subscribed to the channel, and then once more for each pattern that fits, as
    /// in Redis.
    pub fn audience(&self, channel: &[u8]) -> Audience {
        let by_name = self.channels.get(channel);
        let mut receivers: Vec<Receiver> =
            by_name.iter().flat_map(|it| &it.here).map(|conn| (*conn, None)).collect();
        let mut elsewhere = by_name.map_or(0, Subscribers::count_elsewhere);
        let patterns = shard_name(channel).is_none().then(|| self.candidates(channel));
        let (mut steps, mut is_complete) = (0, true);
        for (pattern, subscribers) in patterns.into_iter().flatten() {
            steps += PATTERN_STEPS;
            match glob::matches_within(pattern, channel, &mut steps, MATCHING_STEPS_MAX) {
                Some(true) => {
                    receivers
                        .extend(subscribers.here.iter().map(|it| (*it, Some(pattern.clone()))));
                    elsewhere += subscribers.count_elsewhere();
                }
                Some(false) => {}
                None => {
                    is_complete = false;
                    break;
                }
            }
        }
        receivers.reverse();
        Audience { receivers, elsewhere, work: steps * STEP_WORK, is_complete }
    }

    /// The audience of a message that cannot be refused. It counts as dropped if patterns miss it.
    fn audience_to_tell(&mut self, channel: &[u8]) -> Audience {
        let audience = self.audience(channel);
        self.dropped += u64::from(!audience.is_complete);
        audience
    }

    /// At least the patterns whose text before the first wildcard begins this channel.
    fn candidates(&self, channel: &[u8]) -> Vec<(&Name, &Subscribers)> {
        if self.patterns.len() <= FEW_PATTERNS {
            return self.patterns.iter().collect();
        }
        let starting = |start: Name| {
            self.patterns
                .range(Rc::clone(&start)..)
                .take_while(move |(it, _)| it.starts_with(&start))
        };
        let plain = glob::literal_prefix(channel);
        let plain = &plain[..plain.len().min(LOOKUP_BYTES_MAX)];
        let is_cut = plain.len() == LOOKUP_BYTES_MAX;
        let texts = (0..plain.len() + usize::from(!is_cut)).map(|length| &plain[..length]);
        let texts = texts.take_while(|text| starting((*text).into()).next().is_some());
        let starts = texts.flat_map(|text| glob::WILDCARDS.map(|byte| [text, &[byte]].concat()));
        let starts = starts.chain(is_cut.then(|| plain.to_vec()));
        let exact = self.patterns.get_key_value(plain).filter(|_| !is_cut);
        starts.flat_map(|start| starting(start.into())).chain(exact).collect()
    }

    /// `spare_bytes`: what connections may still take. Long messages borrow from it.
    pub fn has_room(&self, bytes: usize, spare_bytes: usize) -> bool {
        self.kept.bytes() + bytes <= WAITING_BYTES_MAX.max(spare_bytes / 4)
    }

    pub fn push(&mut self, post: Post) {
        self.kept.add(post.bytes());
        self.waiting.push_back(Waiting::Post(post));
    }

    /// As [`PubSub::push`], but the message waits until this entry is applied.
    pub fn push_after(&mut self, index: Index, post: Post) {
        self.kept.add(post.bytes());
        self.sequencer.push(index, post);
    }

    /// This node has applied so much, and has passed on its events.
    pub fn release(&mut self, applied: Index, now: Instant) {
        let index = self.sequencer.advance(applied, now);
        self.release_upto(index);
    }

    /// Forgets the writes whose messages are delivered.
    fn forget_own_writes(&mut self, applied: Index) {
        while self.waiting.is_empty()
            && let Some(oldest) = self.own_writes.first_entry().filter(|it| *it.key() <= applied)
        {
            oldest.remove();
        }
    }

    fn release_upto(&mut self, index: Index) {
        while let Some(post) = self.sequencer.pop_upto(index) {
            self.waiting.push_back(Waiting::Post(post));
        }
    }

    /// The next step of delivering, if a message waits.
    pub fn next(&mut self) -> Option<Delivery> {
        let cost_bytes = match self.waiting.pop_front()? {
            Waiting::Events(mut events, wanted) => {
                let event = events.pop_front().expect("there is at least one");
                if !events.is_empty() {
                    self.waiting.push_front(Waiting::Events(events, wanted));
                }
                self.unfold(&event, wanted)
            }
            Waiting::Post(mut post) if post.receivers.is_none() => {
                let before = post.bytes();
                let Audience { receivers, work, .. } = self.audience_to_tell(&post.channel);
                post.receivers = Some(receivers);
                self.kept.add(post.bytes() - before);
                self.waiting.push_front(Waiting::Post(post));
                DELIVERY_BYTES + work
            }
            Waiting::Post(mut post) => {
                if let Some(receiver) = post.receivers.as_mut().and_then(Vec::pop) {
                    let (channel, message) = (Rc::clone(&post.channel), Rc::clone(&post.message));
                    let is_wanted = self.is_wanted(&receiver, &post);
                    self.waiting.push_front(Waiting::Post(post));
                    return Some(match is_wanted {
                        true => Delivery::Tell { receiver, channel, message },
                        false => Delivery::Looked { cost_bytes: POST_BYTES },
                    });
                }
                self.kept.take(post.bytes());
                POST_BYTES
            }
        };
        Some(Delivery::Looked { cost_bytes })
    }

    /// Whether the client wanted it when it was published, and still does.
    fn is_wanted(&self, receiver: &Receiver, post: &Post) -> bool {
        self.since(receiver, &post.channel).is_some_and(|since| since.index < post.index)
            && !self.follows_own_write(receiver, &post.channel, post.index)
    }

    fn since(&self, (conn, pattern): &Receiver, channel: &[u8]) -> Option<&Since> {
        self.clients.get(conn).and_then(|names| match pattern {
            Some(pattern) => names.patterns.get(pattern),
            None => names.channels.get(channel),
        })
    }

    /// Whether the client has sent the write in this entry before its subscription.
    fn follows_own_write(&self, receiver: &Receiver, channel: &[u8], index: Index) -> bool {
        self.own_writes.get(&index).is_some_and(|(writer, slot)| {
            *writer == receiver.0 && self.since(receiver, channel).is_some_and(|it| *slot < it.slot)
        })
    }

    /// Returns the work that it has taken.
    pub fn put_reply(
        &self,
        kind: ChannelKind,
        query: &PubSubQuery,
        bytes_max: usize,
        out: &mut Vec<u8>,
    ) -> usize {
        let mut steps = 0;
        match query {
            PubSubQuery::Channels(pattern) => {
                match self.fitting_channels(kind, pattern.as_deref(), bytes_max, &mut steps) {
                    Ok(names) => {
                        resp::put_array(out, names.len());
                        names.iter().for_each(|name| resp::put_bulk(out, name));
                    }
                    Err(error) => resp::put_error(out, error),
                }
            }
            PubSubQuery::Counts(names) => {
                resp::put_array(out, 2 * names.len());
                for name in names {
                    resp::put_bulk(out, name);
                    resp::put_integer(out, self.count_by_name(&kind.channel(name)) as i64);
                }
            }
            PubSubQuery::Patterns => resp::put_integer(out, self.patterns.len() as i64),
            PubSubQuery::Help => resp::put_lines(out, PUBSUB_HELP),
        }
        steps
    }

    /// The channels of this kind that fit the pattern.
    fn fitting_channels(
        &self,
        kind: ChannelKind,
        pattern: Option<&[u8]>,
        bytes_max: usize,
        steps: &mut usize,
    ) -> Result<Vec<&[u8]>, &'static str> {
        let (mut names, mut bytes) = (Vec::new(), 0);
        for channel in self.channels.keys().filter(|it| ChannelKind::of(it) == kind) {
            let name = channel_name(channel);
            let fits =
                glob::matches_within(pattern.unwrap_or(b"*"), name, steps, MATCHING_STEPS_MAX);
            if fits.ok_or(TOO_MANY_STEPS)? {
                names.push(name);
                bytes += name.len();
            }
            if bytes > bytes_max {
                return Err("ERR the names would be longer than an answer may be: ask for fewer");
            }
        }
        Ok(names)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subscribe(
        pubsub: &mut PubSub,
        slot: u32,
        by_pattern: bool,
        wanted: bool,
        names: &[&[u8]],
    ) -> String {
        let names = names.iter().map(|name| name.to_vec()).collect();
        let mut out = Vec::new();
        let command = Subscribe { by_pattern, wanted, names };
        pubsub.change(
            (ConnId::for_test(slot), Since::default()),
            ChannelKind::Ordinary,
            command,
            &mut out,
            Version::Resp2,
        );
        String::from_utf8(out).expect("text")
    }

    /// The slots of the receivers, in order.
    fn told(pubsub: &PubSub, channel: &[u8]) -> Vec<usize> {
        pubsub.audience(channel).receivers.iter().rev().map(|(conn, _)| conn.slot()).collect()
    }

    #[test]
    fn subscriptions_are_counted_once_each() {
        let mut pubsub = PubSub::new(&Total::default(), Duration::ZERO);
        let names: Vec<Vec<u8>> = (0..=2000).map(|name| format!("{name:4}").into_bytes()).collect();
        let names: Vec<&[u8]> = names.iter().map(Vec::as_slice).collect();
        subscribe(&mut pubsub, 0, false, true, &names[1..]);
        subscribe(&mut pubsub, 0, false, true, &names);
        subscribe(&mut pubsub, 0, false, false, &names[..1]);
        let kept_bytes = pubsub.subscriptions(ConnId::for_test(0)).kept_bytes();
        assert_eq!((pubsub.channels(), kept_bytes), (2000, 2000 * (NAME_BYTES + 4)));
        // Names that are there already take no place.
        let reply = subscribe(&mut pubsub, 0, false, true, &names[1..3]);
        assert!(reply.starts_with("*3\r\n$9\r\nsubscribe\r\n$4\r\n   1\r\n:2000\r\n"), "{reply}");
        subscribe(&mut pubsub, 0, false, false, &[]);
        assert_eq!((pubsub.channels(), pubsub.clients()), (0, 0));
        let reply = subscribe(&mut pubsub, 0, false, false, &[]);
        assert_eq!(reply, "*3\r\n$11\r\nunsubscribe\r\n$-1\r\n:0\r\n");
    }

    #[test]
    fn among_very_many_patterns_a_channel_finds_exactly_those_that_fit() {
        let mut pubsub = PubSub::new(&Total::default(), Duration::ZERO);
        let long = "l".repeat(LOOKUP_BYTES_MAX);
        let odd = ["*", "", "user:7:a", "user:?:a", "[tu]ser*", r"user:\*", "user:*", "user:"];
        let longs = ["", "*", "l", "l*", "x*"].map(|end| format!("{long}{end}"));
        let many = (0..100_000).map(|number| format!("user:{number}:*:events"));
        for pattern in many.chain(odd.map(String::from)).chain(longs) {
            assert!(subscribe(&mut pubsub, 0, true, true, &[pattern.as_bytes()]).starts_with('*'));
        }
        let (shorter, longer) = (&long[1..], &format!("{long}l"));
        let short = ["user:7:a", "user:99999:a:events", "user:*", "user:?:a", "", "x"];
        for channel in short.into_iter().chain([shorter, &long, longer]).map(str::as_bytes) {
            let Audience { receivers, work, .. } = pubsub.audience(channel);
            let mut found: Vec<_> = receivers.into_iter().flat_map(|it| it.1).collect();
            found.sort();
            assert!(
                found.iter().eq(pubsub.patterns.keys().filter(|it| glob::matches(it, channel)))
            );
            assert!(pubsub.candidates(channel).len() < 10);
            assert!(work < 10_000, "{work}");
        }
        pubsub.forget(ConnId::for_test(0));
        assert_eq!((pubsub.patterns(), pubsub.clients()), (0, 0));
    }

    #[test]
    fn very_many_patterns_may_begin_with_a_star() {
        let mut pubsub = PubSub::new(&Total::default(), Duration::ZERO);
        for number in 0..100_000 {
            subscribe(&mut pubsub, number, true, true, &[format!("*:user:{number}").as_bytes()]);
        }
        assert_eq!(told(&pubsub, b"events:user:99999"), [99_999]);
    }

    #[test]
    fn patterns_miss_a_long_channel_only_if_comparing_them_takes_too_long() {
        let long = |prefix: &str| [prefix.as_bytes(), &[b'0'; 64 * 1024]].concat();
        for users in [10, 10_000] {
            let mut pubsub = PubSub::new(&Total::default(), Duration::ZERO);
            let fast = (0..users).map(|number| (number, format!("user:{number}:*")));
            let slow = (1..10).map(|number| (20_000, format!("slow:*{number:0200}*")));
            for (slot, pattern) in fast.chain(slow) {
                subscribe(&mut pubsub, slot, true, true, &[pattern.as_bytes()]);
            }
            subscribe(&mut pubsub, 30_000, false, true, &[&long("slow:")]);
            assert_eq!(told(&pubsub, &long("user:7:")), [7]);
            assert_eq!(told(&pubsub, &[&long("slow:")[..1000], b"1"].concat()), [20_000]);
            let Audience { receivers, work, .. } = pubsub.audience_to_tell(&long("slow:"));
            assert_eq!(receivers, [(ConnId::for_test(30_000), None)]);
            assert!(pubsub.dropped() == 1 && work < 2 * MATCHING_STEPS_MAX * STEP_WORK);
        }
    }

    #[test]
    fn listing_long_channels_ends_early_only_if_the_pattern_is_tried_very_often() {
        let mut pubsub = PubSub::new(&Total::default(), Duration::ZERO);
        for number in 0..100 {
            let name = format!("{}:{number}", "a".repeat(64 * 1024));
            subscribe(&mut pubsub, 0, false, true, &[name.as_bytes()]);
        }
        let list = |pattern: &str| {
            let (pattern, mut steps) = (Some(pattern.as_bytes()), 0);
            let names =
                pubsub.fitting_channels(ChannelKind::Ordinary, pattern, usize::MAX, &mut steps);
            (names.map(|names| names.len()).ok(), steps)
        };
        assert_eq!(list("a*"), (Some(100), 200));
        assert_eq!(list("*:[7]?").0, Some(10));
        let (count, steps) = list(&format!("*{}b*", "a".repeat(200)));
        assert!(count.is_none() && steps < 2 * MATCHING_STEPS_MAX, "{steps}");
    }

    #[test]
    fn a_message_is_for_the_channel_and_once_more_for_each_pattern_that_fits() {
        let mut pubsub = PubSub::new(&Total::default(), Duration::ZERO);
        subscribe(&mut pubsub, 1, false, true, &[b"news", b"other"]);
        subscribe(&mut pubsub, 2, true, true, &[b"n*", b"*s", b"x*"]);
        subscribe(&mut pubsub, 3, false, true, &[b"news"]);
        subscribe(&mut pubsub, 3, true, true, &[b"n*"]);
        assert_eq!(told(&pubsub, b"news"), [1, 3, 2, 2, 3]);
        assert_eq!(told(&pubsub, b"other"), [1]);
        subscribe(&mut pubsub, 3, false, false, &[b"news"]);
        pubsub.forget(ConnId::for_test(2));
        assert_eq!(told(&pubsub, b"news"), [1, 3]);
        assert_eq!(told(&pubsub, b"zero"), [0; 0]);
    }

    #[test]
    fn the_subscribers_of_other_members_count_until_they_or_their_member_leave() {
        use raftkv_protocol::binary::message::SubscriberCounts;
        let total = Total::default();
        let mut pubsub = PubSub::new(&total, Duration::ZERO);
        let topic = |is_pattern, name: &[u8]| Topic { is_pattern, name: name.into() };
        subscribe(&mut pubsub, 1, false, true, &[b"news"]);
        pubsub.note_elsewhere(
            2,
            SubscriberCounts(vec![(topic(false, b"news"), 5), (topic(true, b"n*"), 2)]),
        );
        pubsub.note_elsewhere(3, SubscriberCounts(vec![(topic(false, b"news"), 1)]));
        assert_eq!((pubsub.audience(b"news").count(), pubsub.count_by_name(b"news")), (9, 7));
        assert_eq!(pubsub.shared_topics(), BTreeSet::from([topic(false, b"news")]));
        pubsub.note_elsewhere(3, SubscriberCounts(vec![(topic(false, b"news"), 0)]));
        pubsub.forget(ConnId::for_test(1));
        assert_eq!(pubsub.audience(b"news").count(), 7);
        pubsub.forget_member(2);
        assert_eq!((pubsub.channels(), pubsub.patterns(), total.get()), (0, 0, 0));
    }

    #[test]
    fn what_waits_is_counted_until_all_are_told() {
        let total = Total::default();
        let mut pubsub = PubSub::new(&total, Duration::ZERO);
        (0..5).for_each(|slot| drop(subscribe(&mut pubsub, slot, false, true, &[b"a"])));
        assert_eq!(pubsub.take_changed().len(), 5);
        for message in [&b"one"[..], b"two"] {
            pubsub.push(Post::direct(b"a"[..].into(), message.into(), None));
        }
        assert!(total.get() > 0 && pubsub.has_work());
        let mut told = Vec::new();
        while let Some(next) = pubsub.next() {
            if let Delivery::Tell { receiver: (conn, None), message, .. } = next {
                told.push((message.len(), conn.slot()));
            }
        }
        assert_eq!(
            told,
            [3, 3]
                .map(|len| (0..5).map(move |slot| (len, slot)))
                .into_iter()
                .flatten()
                .collect::<Vec<_>>()
        );
        assert_eq!((total.get(), pubsub.has_work()), (0, false));
    }
}
