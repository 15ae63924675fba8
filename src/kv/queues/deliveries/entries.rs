//! The entries that a consumer group has delivered to a waiting `XREADGROUP`, and their way back.
//!
//! If the group has delivered nothing since, it goes back to where it was. Otherwise the entries become
//! pending for [`RETURNED_CONSUMER`], whose entries `XREADGROUP` delivers before new ones. So a stream
//! has no new kind of element, and dumps and older nodes can read it.

use crate::collections::{Collection, Consumer, EntryId, Group, Pending, RETURNED_CONSUMER, Type};
use crate::redis::{Db, Invocation, put_db, read_db};
use crate::{Data, EntryMoment, Stay, Store, Stored};
use raftkv_util::codec::{Malformed, Reader, put_blob, put_list, put_option, put_u64, read_list};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct HeldEntries {
    pub db: Db,
    pub key: Box<[u8]>,
    group: Box<[u8]>,
    /// For whom the entries are pending. That is nobody with `NOACK`, and once the consumer is deleted.
    consumer: Option<Box<[u8]>>,
    ids: Vec<EntryId>,
}

impl HeldEntries {
    /// One for each stream in the reply. `None`: the command is another one, or has delivered nothing.
    pub fn of_reply(db: Db, read: &Invocation<'_>, reply: &[u8]) -> Option<Vec<Self>> {
        let mut words = (read.row.signature.name == "xreadgroup").then(|| read.arguments())?;
        let (mut names, mut is_pending) = (None, true);
        loop {
            match &*words.next()?.to_ascii_lowercase() {
                b"streams" => break,
                b"group" => names = words.next().zip(words.next()),
                b"noack" => is_pending = false,
                _ => {}
            }
        }
        let (group, consumer) = names?;
        let mut reply = ReplyCursor(reply);
        let (kind, streams) = reply.header()?;
        let mut next_stream = || {
            // RESP3 has a map, where RESP2 has pairs.
            if kind == b'*' {
                reply.header()?;
            }
            let key = reply.bulk()?.into();
            let ids = (0..reply.header()?.1).map(|_| reply.entry_id()).collect::<Option<_>>()?;
            let consumer = is_pending.then(|| consumer.into());
            Some(HeldEntries { db, key, group: group.into(), consumer, ids })
        };
        (0..streams).map(|_| next_stream()).collect()
    }

    /// Returns whether any entry has come back. One that was meanwhile claimed, read again or
    /// acknowledged stays as it is.
    pub fn give_back(&self, store: &mut Store, at: EntryMoment) -> bool {
        let slot = store.database(self.db).and_then(|store| store.collection(&self.key));
        let Some(slot) = slot.filter(|it| it.collection.key_type() == Type::Stream) else {
            return false;
        };
        let (mut stream, name, mut is_back) = (slot.collection, &*self.group, false);
        let Some(group) = stream.group(name) else { return false };
        for &id in self.ids.iter().filter(|id| **id <= group.last_delivered) {
            let pending = stream.pending(name, id).map(|it| (it.consumer, it.deliveries));
            if pending == self.consumer.as_deref().map(|consumer| (consumer, 1)) {
                let returned =
                    Pending { delivered_ms: at.now_ms, deliveries: 0, consumer: RETURNED_CONSUMER };
                stream.set_pending(name, id, returned);
                is_back = true;
            }
        }
        if is_back {
            let consumer = Consumer { seen_ms: at.now_ms, active_ms: 0 };
            stream.set_consumer(name, RETURNED_CONSUMER, consumer);
            rewind(&mut stream, name, group);
            let stored =
                Stored { data: Data::Collection(stream), stay: Stay::until(slot.expires_at) };
            store.database_mut(self.db).place_stored(&self.key, stored, at.index);
        }
        is_back
    }

    pub fn forget_consumer(&mut self, group: &[u8], consumer: &[u8]) {
        self.consumer.take_if(|own| *self.group == *group && **own == *consumer);
    }

    /// Never less than its encoding.
    pub fn bytes(&self) -> usize {
        let names = self.group.len() + self.consumer.as_ref().map_or(0, |name| name.len());
        32 + self.key.len() + names + 16 * self.ids.len()
    }

    pub fn encode(&self, out: &mut Vec<u8>) {
        put_db(out, self.db);
        put_blob(out, &self.key);
        put_blob(out, &self.group);
        put_option(out, self.consumer.as_deref(), put_blob);
        put_list(out, &self.ids, |out, id| {
            put_u64(out, id.ms());
            put_u64(out, id.0 as u64);
        });
    }

    pub fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(HeldEntries {
            db: read_db(reader)?,
            key: reader.blob("key")?.into(),
            group: reader.blob("group")?.into(),
            consumer: reader.option("consumer", |it| it.blob("consumer").map(Box::from))?,
            ids: read_list(reader, |it| Ok(EntryId::new(it.u64("id")?, it.u64("id")?)))?,
        })
    }
}

/// Moves a group back for as long as the entry that it has delivered last is a returned one.
fn rewind(stream: &mut Collection, name: &[u8], mut group: Group) {
    for rank in (0..stream.entries_between(EntryId::MIN, group.last_delivered).len()).rev() {
        let id = group.last_delivered;
        let is_returned =
            stream.pending(name, id).is_some_and(|it| it.consumer == RETURNED_CONSUMER);
        if !is_returned || !stream.has_entry(id) {
            break;
        }
        stream.remove_returned(name, id);
        let before = rank.checked_sub(1).map(|rank| stream.entry_ranks().start + rank);
        group.last_delivered = before.map_or(EntryId::MIN, |rank| stream.id_at(rank));
        group.entries_read = group.entries_read.and_then(|read| read.checked_sub(1));
    }
    stream.set_group(name, group);
}

/// The unread part of a reply to `XREADGROUP`.
struct ReplyCursor<'a>(&'a [u8]);

impl<'a> ReplyCursor<'a> {
    /// The type of the next value, and its length or number.
    fn header(&mut self) -> Option<(u8, u64)> {
        let end = self.0.iter().position(|byte| *byte == b'\r')?;
        let (kind, number) = self.0.split_off(..end + 2)?[..end].split_first()?;
        Some((*kind, str::from_utf8(number).ok()?.parse().ok()?))
    }

    fn bulk(&mut self) -> Option<&'a [u8]> {
        let length = self.header()?.1 as usize;
        self.0.split_off(..length + 2)?.get(..length)
    }

    /// Passes a whole entry: its id, its fields, and the two numbers that `CLAIM` adds.
    fn entry_id(&mut self) -> Option<EntryId> {
        let (_, items) = self.header()?;
        let (ms, sequence) = str::from_utf8(self.bulk()?).ok()?.split_once('-')?;
        for _ in 0..self.header()?.1 {
            self.bulk()?;
        }
        for _ in 2..items {
            self.header()?;
        }
        Some(EntryId::new(ms.parse().ok()?, sequence.parse().ok()?))
    }
}
