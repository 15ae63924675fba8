//! What one pop has taken from a protected queue, and who has to confirm it.

use super::jobs::{self, Job, Recorder};
use super::{Marks, execute, level_13};
use crate::collections::Type;
use crate::redis::{Db, Invocation, put_db, read_db};
use crate::{EntryMoment, Store};
use raftkv_raft::{Index, NodeId};
use raftkv_util::codec::{
    Malformed, Reader, put_blob, put_list, put_option, put_sized, put_u8, put_u64, read_list,
};
use xxhash_rust::xxh3::{Xxh3, xxh3_64_with_seed};

/// One pop of one connection.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Holder {
    pub node: NodeId,
    /// The node never uses it for another connection, in this process or a later one.
    pub connection: u64,
    /// It rises with each pop of the connection, and is at least 1.
    pub pop: u64,
}

/// What a word of a hold counts besides its bytes.
pub(super) const WORD_BYTES: usize = 16;

/// The numbers of the parts of a pop have this bit, so no later pop confirms them.
const IS_PART: u64 = 1 << 63;
/// The lowest bits of such a number count the parts.
const PART_BITS: u32 = 24;

impl Holder {
    /// The length of [`Holder::to_bytes`].
    pub const BYTES: usize = 32;

    /// The pop itself, if this is the holder of one of its parts.
    pub fn whole(self) -> Holder {
        let pop =
            if self.pop & IS_PART == 0 { self.pop } else { (self.pop ^ IS_PART) >> PART_BITS };
        Holder { pop, ..self }
    }

    /// For [`Invocation::holder`]. The pop also confirms those of its connection up to `confirmed`.
    pub fn to_bytes(self, confirmed: u64) -> [u8; Holder::BYTES] {
        let numbers = [self.node, self.connection, self.pop, confirmed].map(u64::to_be_bytes);
        std::array::from_fn(|at| numbers[at / 8][at % 8])
    }

    /// Also returns the pop up to which it confirms, and the marks that follow.
    pub(super) fn from_bytes(bytes: &[u8]) -> (Self, u64, Marks<'_>) {
        let number = |at: usize| u64::from_be_bytes(bytes.as_chunks().0[at]);
        let holder = Holder { node: number(0), connection: number(1), pop: number(2) };
        (holder, number(3), Marks(&bytes[Holder::BYTES..]))
    }

    /// The holder of a delivery may name only a node. No connection would confirm its hold.
    pub fn is_of_connection(bytes: &[u8]) -> bool {
        Holder::from_bytes(bytes).0.pop > 0
    }

    /// Those bytes with these marks.
    pub fn marked(bytes: &[u8], marks: Marks<'_>) -> Vec<u8> {
        [&bytes[..Holder::BYTES], marks.0].concat()
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        [self.node, self.connection, self.pop].into_iter().for_each(|it| put_u64(out, it));
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let (node, connection) = (reader.u64("node")?, reader.u64("connection")?);
        Ok(Holder { node, connection, pop: reader.u64("number of a pop")? })
    }
}

/// Where elements came from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    Head = 0,
    Tail = 1,
    SortedSet = 2,
}

impl Place {
    pub fn key_type(self) -> Type {
        if self == Place::SortedSet { Type::SortedSet } else { Type::List }
    }

    pub fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let places = [Place::Head, Place::Tail, Place::SortedSet];
        places.get(usize::from(reader.u8("place")?)).copied().ok_or(Malformed("place of a hold"))
    }
}

/// Whether a command of this name takes elements from a queue.
#[inline]
pub fn is_pop(name: &str) -> bool {
    let name = name.strip_prefix('b').unwrap_or(name);
    matches!(
        name,
        "lpop" | "rpop" | "lmpop" | "zpopmin" | "zpopmax" | "zmpop" | "lmove" | "rpoplpush"
    )
}

/// The list to which a pop moves its element.
pub(super) fn moved_to<'a>(pop: &Invocation<'a>) -> Option<&'a [u8]> {
    let name = pop.row.signature.name;
    pop.arguments().nth(1).filter(|_| name.ends_with("lmove") || name.ends_with("rpoplpush"))
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeldPop {
    pub holder: Holder,
    /// Of the pop's entry.
    pub index: Index,
    pub db: Db,
    pub key: Box<[u8]>,
    pub(super) place: Place,
    /// The list that the element was moved to. It returns only if it is still there.
    pub moved_to: Option<Box<[u8]>>,
    /// How often its elements have returned before.
    pub(super) returns: u8,
    /// In the order of the reply. A member of a sorted set is followed by its score.
    pub(super) words: Vec<Box<[u8]>>,
    /// What its only element is. It follows from the other fields.
    pub(super) job: Option<Job>,
}

impl HeldPop {
    /// The reply names everything that was popped, so commands need not know about holds. `None`: it
    /// has no elements.
    pub fn of_reply(
        (holder, index): (Holder, Index),
        (db, pop): (Db, &Invocation<'_>),
        reply: &[u8],
    ) -> Option<HeldPop> {
        let name = Some(pop.row.signature.name).filter(|name| is_pop(name))?;
        let mut words = strings_in(reply);
        let moved_to = moved_to(pop).map(Box::from);
        let names_key = moved_to.is_none() && (name.starts_with('b') || name.ends_with("mpop"));
        let key = if names_key { words.next()? } else { pop.arguments().next()? };
        let place = match name.trim_start_matches('b') {
            "lpop" => Place::Head,
            "lmove" if pop.arguments().nth(2)?.eq_ignore_ascii_case(b"left") => Place::Head,
            "rpop" | "lmove" | "rpoplpush" => Place::Tail,
            "lmpop" => {
                let mut arguments = pop.arguments().skip(usize::from(name.starts_with('b')));
                let keys = str::from_utf8(arguments.next()?).ok()?.parse().ok()?;
                if arguments.nth(keys)?.eq_ignore_ascii_case(b"left") {
                    Place::Head
                } else {
                    Place::Tail
                }
            }
            _ => Place::SortedSet,
        };
        let words: Vec<_> = words.map(Box::from).collect();
        let (key, returns, job) = (key.into(), 0, None);
        let hold =
            HeldPop { holder, index, db, key, place, moved_to, returns, words, job }.with_job();
        // A list that is rotated has lost nothing.
        (hold.elements() > 0 && hold.moved_to.as_ref() != Some(&hold.key)).then_some(hold)
    }

    fn with_job(self) -> Self {
        let only = self.words.first().filter(|_| self.elements() == 1);
        let job =
            only.and_then(|element| jobs::job_in(self.db, &self.key, self.key_type(), element));
        HeldPop { job, ..self }
    }

    /// Who may record its job.
    pub(super) fn recorder(&self) -> Option<Recorder> {
        self.job.map(|job| job.recorder)
    }

    pub(super) fn is_celery_task(&self) -> bool {
        self.recorder() == Some(Recorder::Celery) && jobs::is_celery_task(&self.words[0])
    }

    pub(super) fn all_have(&self, marks: Marks<'_>) -> bool {
        self.words.iter().step_by(self.words_per_element()).all(|element| marks.are_in(element))
    }

    pub(super) fn has_only_known_jobs(&self, store: &Store) -> bool {
        let mut elements = self.words.iter().step_by(self.words_per_element());
        store.database(self.db).is_some_and(|store| {
            elements.all(|it| level_13::is_known_job(store, &self.key, self.key_type(), it))
        })
    }

    /// Huey takes all due jobs at once, and pushes them one by one. So each gets a hold of its own.
    pub(super) fn into_parts(self) -> Vec<HeldPop> {
        let is_of_huey = |member: &[Box<[u8]>]| {
            let job = jobs::job_in(self.db, &self.key, self.key_type(), &member[0]);
            job.is_some_and(|it| it.recorder == Recorder::HueyScheduler)
        };
        let has_numbers =
            self.elements() >> PART_BITS == 0 && self.holder.pop < IS_PART >> PART_BITS;
        if self.place != Place::SortedSet || !has_numbers || !self.words.chunks(2).all(is_of_huey) {
            return vec![self];
        }
        let part = |(number, member): (u64, &[Box<[u8]>])| {
            let holder =
                Holder { pop: IS_PART | self.holder.pop << PART_BITS | number, ..self.holder };
            HeldPop {
                holder,
                key: self.key.clone(),
                moved_to: None,
                words: member.to_vec(),
                ..self
            }
            .with_job()
        };
        (0..).zip(self.words.chunks(2)).map(part).collect()
    }

    pub fn key_type(&self) -> Type {
        self.place.key_type()
    }

    pub fn elements(&self) -> usize {
        self.words.len() / self.words_per_element()
    }

    fn words_per_element(&self) -> usize {
        if self.place == Place::SortedSet { 2 } else { 1 }
    }

    /// Never less than its encoding.
    pub fn bytes(&self) -> usize {
        let words = self.words.iter().chain(&self.moved_to);
        64 + self.key.len() + words.map(|word| WORD_BYTES + word.len()).sum::<usize>()
    }

    /// A hash that is equal for the next hold of these elements.
    pub(super) fn fingerprint(&self) -> u64 {
        xxh3_64_with_seed(&self.words[0], xxh3_64_with_seed(&self.key, self.db.into()))
    }

    pub(super) fn digest(&self) -> u64 {
        let mut hasher = Xxh3::with_seed(self.index);
        hasher.update(&self.holder.to_bytes(self.returns.into()));
        std::iter::once(&self.key).chain(&self.words).for_each(|word| hasher.update(word));
        hasher.digest()
    }

    /// Puts the elements where they came from, or to that place of another key. Returns false if the
    /// key has another type.
    pub(super) fn push_to(&self, key: &[u8], store: &mut Store, at: EntryMoment) -> bool {
        // The score comes before its member in the reversed reply, as `ZADD` wants it.
        let elements = self.words.iter().rev().map(|word| &**word);
        let (name, options): (_, &[&[u8]]) = match self.place {
            Place::Head => ("lpush", &[]),
            Place::Tail => ("rpush", &[]),
            // Whoever has added the member again has chosen a newer score.
            Place::SortedSet => ("zadd", &[b"nx"]),
        };
        let arguments: Vec<_> =
            [key].into_iter().chain(options.iter().copied()).chain(elements).collect();
        execute(self.db, name, &arguments, store, at).is_some()
    }

    /// Takes a moved element out of its new list. Returns false if its worker has done so already.
    pub(super) fn take_back(&mut self, store: &mut Store, at: EntryMoment) -> bool {
        let Some(list) = self.moved_to.take() else { return true };
        let arguments = [&list, &b"1"[..], &self.words[0]];
        execute(self.db, "lrem", &arguments, store, at) == Some(1)
    }

    /// With its length in front.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_sized(out, |out| {
            self.holder.encode(out);
            put_u64(out, self.index);
            put_db(out, self.db);
            put_blob(out, &self.key);
            put_u8(out, self.place as u8);
            put_option(out, self.moved_to.as_deref(), put_blob);
            put_u8(out, self.returns);
            put_list(out, &self.words, |out, word| put_blob(out, word));
        });
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let reader = &mut Reader::new(bytes);
        let (holder, index, db) = (Holder::read(reader)?, reader.u64("index")?, read_db(reader)?);
        let key = reader.blob("key")?.into();
        let place = Place::read(reader)?;
        let moved_to = reader.option("list", |reader| reader.blob("list").map(Box::from))?;
        let returns = reader.u8("returns")?;
        let words = read_list(reader, |reader| reader.blob("element").map(Box::from))?;
        let hold = HeldPop { holder, index, db, key, place, moved_to, returns, words, job: None }
            .with_job();
        if hold.elements() == 0 || !reader.rest().is_empty() {
            return Err(Malformed("elements of a hold"));
        }
        Ok(hold)
    }
}

/// The bulk strings and doubles of a reply that the state machine has written, without its arrays.
fn strings_in(mut reply: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        loop {
            let end = reply.iter().position(|byte| *byte == b'\r')?;
            let (kind, line) = reply[..end].split_first()?;
            reply = reply.get(end + 2..)?;
            match kind {
                b'*' => {}
                b',' => return Some(line),
                b'$' => {
                    let length = str::from_utf8(line).ok()?.parse().ok()?;
                    let (string, rest) = reply.split_at_checked(length)?;
                    reply = rest.get(2..)?;
                    return Some(string);
                }
                _ => return None,
            }
        }
    })
}
