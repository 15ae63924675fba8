//! A loss outside memory. A value that was lost whole goes to the [`SpillFile`] at once, in blocks that
//! are sorted by the names of the elements. A block is read when one of its elements is needed.

use super::{Doomed, Loss, LostElement, Since};
use crate::undo::elements::{Element, Name, element_in, elements_of};
use crate::undo::report::Verdict;
use crate::undo::spill::SpillFile;
use raftkv_kv::collections::{Collection, EntryId, Type};
use raftkv_kv::undo::{ListPlace, UNDO_ELEMENTS_MAX};
use raftkv_kv::{Data, Stay};
use raftkv_util::codec::{
    Malformed, Reader, put_blob, put_bool, put_list, put_option, put_u8, put_u64, read_list,
};
use std::collections::VecDeque;
use std::rc::Rc;

/// A block ends with the element that reaches this size.
const BLOCK_BYTES: usize = 1 << 20;
/// What an element takes in memory besides its name and value, roughly.
const ELEMENT_BYTES: usize = 200;
const WHAT: &str = "loss";

pub(super) struct Block {
    first: Name,
    last: Name,
    offset: u64,
    /// As [`Loss::count`] counts.
    pub count: usize,
}

fn put_element(out: &mut Vec<u8>, name: &[u8], value: &[u8], expires_at: u64) {
    put_blob(out, name);
    put_blob(out, value);
    put_u64(out, expires_at);
}

fn read_bytes(reader: &mut Reader<'_>) -> Result<Vec<u8>, Malformed> {
    reader.blob(WHAT).map(<[u8]>::to_vec)
}

fn read_size(reader: &mut Reader<'_>) -> Result<usize, Malformed> {
    reader.u64(WHAT).map(|it| it as usize)
}

fn read_choice<T: Copy>(reader: &mut Reader<'_>, all: &[T]) -> Result<T, Malformed> {
    all.get(usize::from(reader.u8(WHAT)?)).copied().ok_or(Malformed(WHAT))
}

fn read_element(reader: &mut Reader<'_>) -> Result<Element, Malformed> {
    Ok(Element {
        name: read_bytes(reader)?,
        value: read_bytes(reader)?,
        expires_at: reader.u64(WHAT)?,
    })
}

/// The elements by name, each with its place in the value.
fn sorted(data: &Data) -> Box<dyn Iterator<Item = (usize, Element)> + '_> {
    let all = elements_of(data).enumerate();
    if !matches!(data.key_type(), Type::Hash | Type::Set | Type::SortedSet) {
        return Box::new(all);
    }
    let mut names: Vec<(Box<[u8]>, _)> = all.map(|(order, it)| (it.name.into(), order)).collect();
    names.sort_unstable();
    Box::new(names.into_iter().filter_map(|(name, order)| Some((order, element_in(data, &name)?))))
}

pub(super) fn pack(data: &Data, file: &SpillFile) -> VecDeque<Block> {
    let (mut blocks, mut elements) = (VecDeque::with_capacity(1), sorted(data).peekable());
    let counted_from = if data.key_type() == Type::Stream {
        Collection::entry_key(EntryId::MIN)
    } else {
        Name::new()
    };
    while let Some((_, Element { name, .. })) = elements.peek() {
        let (first, mut last, mut count, mut bytes) = (name.clone(), Name::new(), 0, Vec::new());
        for (order, element) in elements.by_ref().take(UNDO_ELEMENTS_MAX) {
            put_element(&mut bytes, &element.name, &element.value, element.expires_at);
            put_u64(&mut bytes, order as u64);
            count += usize::from(element.name >= counted_from);
            last = element.name;
            if bytes.len() >= BLOCK_BYTES {
                break;
            }
        }
        blocks.push_back(Block { first, last, offset: file.append(&bytes), count });
    }
    blocks
}

impl Loss {
    fn unpack_block(&mut self, at: usize) {
        let Some(mut block) = self.packed.remove(at) else { return };
        let (elements, lost_at) = (&mut self.elements, self.mistake[0]);
        self.file.read(&mut block.offset, |reader| {
            while !reader.is_empty() {
                let Element { name, value, expires_at } = read_element(reader)?;
                let order = read_size(reader)?;
                elements
                    .insert(name, LostElement { value, expires_at, order, lost_at, left: None });
            }
            Ok(())
        });
    }

    /// Makes `elements` complete.
    pub fn unpack(&mut self) {
        while !self.packed.is_empty() {
            self.unpack_block(0);
        }
    }

    /// Puts this element into `elements` if it is lost.
    pub(super) fn unpack_name(&mut self, name: &[u8]) {
        if self.key_type == Type::Stream {
            return self.unpack();
        }
        let at = self.packed.partition_point(|block| *block.last < *name);
        if self.packed.get(at).is_some_and(|block| *block.first <= *name) {
            self.unpack_block(at);
        }
    }

    /// Makes `elements` begin, or end, as the loss does. The verdict on a stream needs all its elements.
    pub fn unpack_end(&mut self, is_last: bool) {
        let end =
            if is_last { self.elements.last_key_value() } else { self.elements.first_key_value() };
        if self.key_type == Type::Stream {
            self.unpack();
        } else if !end.is_some_and(|(name, _)| self.precedes_packed(name, is_last)) {
            self.unpack_block(if is_last { self.packed.len().saturating_sub(1) } else { 0 });
        }
    }

    /// Whether an element comes before all packed ones, seen from the first or from the last.
    pub fn precedes_packed(&self, name: &Name, is_reversed: bool) -> bool {
        if is_reversed {
            self.packed.back().is_none_or(|block| block.last < *name)
        } else {
            self.packed.front().is_none_or(|block| *name < block.first)
        }
    }

    /// Roughly. The count stops soon after `enough`.
    pub fn memory_bytes(&self, enough: usize) -> usize {
        let mut bytes = match &self.doomed {
            Some(Doomed::Shared(data)) => data.heap_bytes(),
            Some(Doomed::Read(all)) => all.iter().map(|it| it.name.len() + it.value.len()).sum(),
            None => 0,
        };
        for (name, lost) in &self.elements {
            bytes += ELEMENT_BYTES + name.len() + lost.value.len();
            bytes += lost.left.as_ref().map_or(0, Vec::len);
            if bytes > enough {
                break;
            }
        }
        bytes
    }

    pub fn encode(&self, out: &mut Vec<u8>) {
        let sizes = [self.element_bytes as u64, self.deleted as u64];
        for number in self.mistake.into_iter().chain(sizes) {
            put_u64(out, number);
        }
        put_u8(out, self.key_type as u8);
        self.stay.encode(out);
        put_list(out, &self.packed.iter().collect::<Vec<_>>(), |out, block| {
            put_blob(out, &block.first);
            put_blob(out, &block.last);
            put_u64(out, block.offset);
            put_u64(out, block.count as u64);
        });
        put_list(out, &self.elements.iter().collect::<Vec<_>>(), |out, (name, lost)| {
            put_element(out, name, &lost.value, lost.expires_at);
            put_u64(out, lost.order as u64);
            put_u64(out, lost.lost_at);
            put_option(out, lost.left.as_deref(), put_blob);
        });
        put_list(out, &self.since.iter().collect::<Vec<_>>(), |out, (name, since)| {
            put_blob(out, name);
            put_u8(out, **since as u8);
        });
        put_bool(out, self.is_whole);
        put_bool(out, self.is_flush);
        put_option(out, self.usurper.map(|it| it as u8), put_u8);
        put_bool(out, self.is_replaced);
        put_bool(out, self.is_cleared);
        put_bool(out, self.is_taken_from);
        put_bool(out, self.has_new_lifetime);
        put_bool(out, self.has_lost_stay);
        put_option(out, self.left_stay, |out, stay| stay.encode(out));
        put_option(out, self.doomed.as_ref(), |out, doomed| {
            put_list(out, &doomed.elements().collect::<Vec<_>>(), |out, it| {
                put_element(out, &it.name, &it.value, it.expires_at);
            });
        });
        put_list(out, &self.groups, |out, (name, read)| {
            put_blob(out, name);
            put_u64(out, read.ms());
            put_u64(out, read.0 as u64);
        });
        put_option(out, self.begun.map(|it| it as u8), put_u8);
        put_option(out, self.planned, |out, (verdict, count)| {
            put_u8(out, verdict as u8);
            put_u64(out, count as u64);
        });
    }

    pub fn read(reader: &mut Reader<'_>, file: &Rc<SpillFile>) -> Result<Loss, Malformed> {
        let places = [ListPlace::Left, ListPlace::Right, ListPlace::Rank];
        let packed = |it: &mut Reader<'_>| {
            let (first, last) = (read_bytes(it)?, read_bytes(it)?);
            Ok(Block { first, last, offset: it.u64(WHAT)?, count: read_size(it)? })
        };
        let element = |it: &mut Reader<'_>| {
            let Element { name, value, expires_at } = read_element(it)?;
            let (order, lost_at, left) =
                (read_size(it)?, it.u64(WHAT)?, it.option(WHAT, read_bytes)?);
            Ok((name, LostElement { value, expires_at, order, lost_at, left }))
        };
        let since = |it: &mut Reader<'_>| {
            Ok((read_bytes(it)?, read_choice(it, &[Since::Incremented, Since::Set])?))
        };
        Ok(Loss {
            mistake: [reader.u64(WHAT)?, reader.u64(WHAT)?],
            element_bytes: read_size(reader)?,
            deleted: read_size(reader)?,
            key_type: read_choice(reader, &Type::ALL)?,
            stay: Stay::read(reader)?,
            file: Rc::clone(file),
            packed: read_list(reader, packed)?.into(),
            elements: read_list(reader, element)?.into_iter().collect(),
            since: read_list(reader, since)?.into_iter().collect(),
            is_whole: reader.bool(WHAT)?,
            is_flush: reader.bool(WHAT)?,
            usurper: reader.option(WHAT, |it| read_choice(it, &Type::ALL))?,
            is_replaced: reader.bool(WHAT)?,
            is_cleared: reader.bool(WHAT)?,
            is_taken_from: reader.bool(WHAT)?,
            has_new_lifetime: reader.bool(WHAT)?,
            has_lost_stay: reader.bool(WHAT)?,
            left_stay: reader.option(WHAT, Stay::read)?,
            doomed: reader.option(WHAT, |it| read_list(it, read_element).map(Doomed::Read))?,
            groups: read_list(reader, |it| {
                Ok((read_bytes(it)?, EntryId::new(it.u64(WHAT)?, it.u64(WHAT)?)))
            })?,
            begun: reader.option(WHAT, |it| read_choice(it, &places))?,
            planned: reader
                .option(WHAT, |it| Ok((read_choice(it, &Verdict::PATCHED)?, read_size(it)?)))?,
        })
    }
}
