//! Writes that do the same with each of their arguments, such as `LPUSH`, `HSET` and `ZREM`.
//!
//! A command is its step for one element. A few elements are done at once, and many with pauses.

use super::args::Args;
use super::context::{Context, Done, Replied};
use super::plain::{Keys, PlainDone, Stop};
use super::plain_context::PlainContext;
use crate::collections::{Collection, Type};
use crate::store::ShortEdit;

pub(super) struct ForEach {
    pub key_type: Type,
    /// An element has two words instead of one.
    pub has_pairs: bool,
    /// Does the command's work on one element, and counts it.
    pub step: fn(&PlainContext, &mut Collection, &[&[u8]]) -> Effect,
    pub event: &'static str,
    pub reply: Reply,
    /// The command does nothing unless the key exists.
    pub needs_key: bool,
}

/// What a step has done to its element.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Effect {
    None,
    AddedOrRemoved,
    Replaced,
}

impl From<bool> for Effect {
    fn from(is_added_or_removed: bool) -> Effect {
        if is_added_or_removed { Effect::AddedOrRemoved } else { Effect::None }
    }
}

#[derive(Clone, Copy)]
pub(super) enum Reply {
    /// How many elements were added or removed.
    Count,
    Length,
    Ok,
}

#[derive(Default)]
struct Counts {
    added_or_removed: usize,
    replaced: usize,
}

impl Counts {
    #[inline]
    fn add(&mut self, effect: Effect) {
        self.added_or_removed += usize::from(effect == Effect::AddedOrRemoved);
        self.replaced += usize::from(effect == Effect::Replaced);
    }

    fn members(&self) -> usize {
        self.added_or_removed + self.replaced
    }
}

type Words<'a> = &'a [&'a [u8]];

impl ForEach {
    /// The key, and the words of all elements.
    #[inline]
    fn parse<'a>(&self, mut args: Args<'a>) -> Result<(&'a [u8], Words<'a>), String> {
        let [key] = args.take()?;
        Ok((key, if self.has_pairs { args.pairs()? } else { args.rest() }))
    }

    /// The elements that the command does something with.
    #[inline]
    fn elements<'a>(&self, words: Words<'a>, of: &Collection) -> std::slice::Chunks<'a, &'a [u8]> {
        let words = if self.needs_key && of.is_empty() { &[] } else { words };
        words.chunks(1 + usize::from(self.has_pairs))
    }

    fn put_reply(&self, cx: &PlainContext, collection: &Collection, counts: &Counts) -> Replied {
        match self.reply {
            Reply::Count => cx.count(counts.added_or_removed),
            Reply::Length => cx.count(collection.len()),
            Reply::Ok => cx.ok(),
        }
    }

    #[inline]
    pub fn at_once(&self, cx: &PlainContext, keys: &mut Keys<'_>, args: Args<'_>) -> PlainDone {
        let (key, words) = self.parse(args)?;
        if words.is_empty() {
            return Err(Stop::IsLong);
        }
        keys.edit(key, self.key_type, &mut |collection| {
            let mut counts = Counts::default();
            for element in self.elements(words, collection) {
                counts.add((self.step)(cx, collection, element));
            }
            self.put_reply(cx, collection, &counts);
            Ok(ShortEdit { members: counts.members(), event: self.event })
        })
    }

    pub async fn with_pauses(&self, cx: &Context, args: Args<'_>) -> Done {
        let (key, words) = self.parse(args)?;
        let (mut collection, mut counts) = (cx.edit(key, self.key_type).await?, Counts::default());
        // The log may have a push or an `HSET` without elements, which counts as a change.
        let always_writes = (self.key_type == Type::List || self.has_pairs)
            && !(self.needs_key && collection.is_empty());
        for element in self.elements(words, &collection) {
            counts.add((self.step)(cx, collection.uncounted(), element));
            collection.pause().await;
        }
        collection.count_members(counts.replaced);
        collection.note_if(always_writes || counts.members() > 0, self.event);
        Ok(self.put_reply(cx, &collection, &counts))
    }
}
