//! Answers of any length, which are produced a slice at a time and are never in memory as a whole.
//!
//! A reply is a list of parts. Its keys are not among them: it only has views of the store, from which
//! [`Listing`] reads them. So a reply is cheap to make, also in the middle of applying a transaction.

use super::branches::{Branches, Step};
use super::listing::{Chunk, Form, Listing};
use super::request::{KeyRange, RangeRequest, TxnRequest};
use super::scan::{Halt, Slice, Source};
use super::{EtcdError, put_header};
use crate::{LeaseId, Store};
use raftkv_raft::Index;
use raftkv_util::protobuf::{message_bytes, number_bytes, put_message_head, put_number};
use std::collections::VecDeque;
use std::ops::Bound;
use std::rc::Rc;

/// Fields of `TxnResponse`, and of `ResponseOp`.
const SUCCEEDED: u64 = 2;
const RESPONSES: u64 = 3;
pub(super) const RESPONSE_RANGE: u64 = 1;
pub(super) const RESPONSE_PUT: u64 = 2;
pub(super) const RESPONSE_DELETE: u64 = 3;
const RESPONSE_TXN: u64 = 4;

/// The work of one part, besides its keys.
const PART_WORK: u64 = 32;

enum Part {
    /// The header of an operation's response, with its revision.
    Header(Index),
    Number {
        field: u64,
        number: u64,
    },
    /// A nested message, up to the matching `Close`. Measuring sets its length.
    Open {
        field: u64,
        bytes: u64,
    },
    Close,
    Keys(Box<Listing>),
}

/// The request of a transaction, the branches chosen so far, and what its compares read.
type Choosing = (Rc<[u8]>, Branches, Source);

/// A response without its own header, which has [`Reply::revision`].
#[derive(Default)]
pub struct Reply {
    pub revision: Index,
    parts: VecDeque<Part>,
    /// How many transactions have begun and not ended.
    depth: usize,
    /// A transaction that only reads, until its branches are chosen.
    choosing: Option<Box<Choosing>>,
}

impl Reply {
    /// Begins to answer a `RangeRequest`.
    pub(crate) fn to_range(store: &mut Store, request: &[u8]) -> Result<Self, EtcdError> {
        let range = RangeRequest::read(request)?;
        let mut reply = Reply::at_present(store)?;
        let source = match reply.past_source(store, &range)? {
            Some(past) => past,
            None => Source::View(store.open_view(range.keys.bounds())),
        };
        reply.add_keys(&range, source, Form::Range)?;
        Ok(reply)
    }

    /// Begins to answer a `TxnRequest` that has no writes.
    pub(crate) fn to_txn(store: &mut Store, request: &[u8]) -> Result<Self, EtcdError> {
        let reply = Reply::at_present(store)?;
        let source = Source::View(store.open_view((Bound::Unbounded, Bound::Unbounded)));
        Ok(Reply {
            choosing: Some(Box::new((request.into(), Branches::default(), source))),
            ..reply
        })
    }

    /// Begins to list the keys of a lease.
    pub(crate) fn to_lease(store: &mut Store, id: LeaseId) -> Result<Self, EtcdError> {
        let mut reply = Reply::at_present(store)?;
        let Some((first, last)) = store.leased(id).and_then(|keys| keys.first().zip(keys.last()))
        else {
            return Ok(reply);
        };
        let (key, range_end) = (first.to_vec(), [last, &[0][..]].concat());
        let keys = KeyRange { key: &key, range_end: &range_end };
        let source = Source::View(store.open_view(keys.bounds()));
        reply.add_keys(&RangeRequest::of(keys), source, Form::Leased(id))?;
        Ok(reply)
    }

    fn at_present(store: &Store) -> Result<Self, EtcdError> {
        match store.counts_versions() {
            true => Ok(Reply { revision: store.revision(), ..Reply::default() }),
            false => Err(EtcdError::NoVersions),
        }
    }

    /// `None`: the range reads the revision of this reply.
    fn past_source(
        &self,
        store: &Store,
        range: &RangeRequest<'_>,
    ) -> Result<Option<Source>, EtcdError> {
        let revision = Index::try_from(range.revision).unwrap_or(0);
        if revision == 0 || revision == self.revision {
            return Ok(None);
        }
        if revision > self.revision {
            return Err(EtcdError::FutureRevision);
        }
        store.check_revision(revision)?;
        Ok(Some(Source::past(store, revision)))
    }

    pub(super) fn begin_txn(&mut self, succeeded: bool) {
        if self.depth > 0 {
            self.begin_response(RESPONSE_TXN, 0);
        }
        self.depth += 1;
        self.add_number(SUCCEEDED, u64::from(succeeded));
    }

    pub(super) fn end_txn(&mut self) {
        self.depth -= 1;
        if self.depth > 0 {
            self.end_response();
        }
    }

    pub(super) fn begin_response(&mut self, kind: u64, revision: Index) {
        let open = |field| Part::Open { field, bytes: 0 };
        self.parts.extend([open(RESPONSES), open(kind), Part::Header(revision)]);
    }

    pub(super) fn end_response(&mut self) {
        self.parts.extend([Part::Close, Part::Close]);
    }

    pub(super) fn add_number(&mut self, field: u64, number: u64) {
        self.parts.push_back(Part::Number { field, number });
    }

    pub(super) fn add_keys(
        &mut self,
        range: &RangeRequest<'_>,
        source: Source,
        form: Form,
    ) -> Result<(), EtcdError> {
        self.parts.push_back(Part::Keys(Box::new(Listing::new(range, source, form)?)));
        Ok(())
    }

    /// Turns the reply to a transaction of one operation into the response of that operation.
    pub fn unwrap_operation(&mut self) {
        if let Some(header) = self.parts.iter().position(|part| matches!(part, Part::Header(_))) {
            self.parts.drain(..=header);
            self.parts.retain(|part| !matches!(part, Part::Close));
        }
    }

    /// The memory that it takes, in bytes, without the old items that its views keep.
    pub fn held_bytes(&self) -> usize {
        let listings = self.parts.iter().map(|part| match part {
            Part::Keys(listing) => listing.held_bytes(),
            _ => 0,
        });
        let request = self.choosing.as_ref().map_or(0, |choosing| choosing.0.len());
        self.parts.capacity() * size_of::<Part>() + listings.sum::<usize>() + request
    }

    /// The part of it that is for sorting.
    pub fn batch_bytes(&self) -> usize {
        let batches = self.parts.iter().map(|part| match part {
            Part::Keys(listing) => listing.batch_bytes(),
            _ => 0,
        });
        batches.sum()
    }

    /// Frees that part. The keys that were in it are sorted again when they are needed.
    pub fn drop_batches(&mut self) {
        for part in &mut self.parts {
            if let Part::Keys(listing) = part {
                listing.drop_batch();
            }
        }
    }

    fn choose(&mut self, store: &Store, slice: &mut Slice) -> Result<(), Halt> {
        let Some((request, branches, source)) = self.choosing.as_deref_mut() else { return Ok(()) };
        let (request, source) = (Rc::clone(request), source.clone());
        for step in branches.choose(TxnRequest(&request), (store, &source), slice)? {
            match step {
                Step::Begin { succeeded } => self.begin_txn(succeeded),
                Step::End => self.end_txn(),
                Step::Range(range) => {
                    let source = self.past_source(store, &range)?.unwrap_or_else(|| source.clone());
                    self.begin_response(RESPONSE_RANGE, self.revision);
                    self.add_keys(&range, source, Form::Range)?;
                    self.end_response();
                }
                Step::Put(_) | Step::Delete(_) => return Err(EtcdError::Malformed.into()),
            }
        }
        self.choosing = None;
        Ok(())
    }

    /// Returns the length of all that [`Reply::write`] writes, in bytes.
    pub fn measure(&mut self, store: &Store, slice: &mut Slice) -> Result<u64, Halt> {
        self.choose(store, slice)?;
        // Each nested message that is open: its place, and the length of what came before it.
        let (mut open, mut length) = (Vec::new(), 0);
        for at in 0..self.parts.len() {
            match &mut self.parts[at] {
                Part::Header(revision) => length += message_bytes(number_bytes(*revision)),
                Part::Number { number, .. } => length += number_bytes(*number),
                Part::Keys(listing) => length += listing.measure(store, slice)?,
                Part::Open { .. } => open.push((at, std::mem::take(&mut length))),
                Part::Close => {
                    let (opened_at, before) = open.pop().expect("each message was opened");
                    if let Part::Open { bytes, .. } = &mut self.parts[opened_at] {
                        *bytes = length;
                    }
                    length = before + message_bytes(length);
                }
            }
        }
        slice.spend(PART_WORK * self.parts.len() as u64);
        Ok(length)
    }

    /// In place of [`Reply::measure`], for the reply to a range: [`Reply::write`] then writes only this
    /// chunk, of about `bytes_max`.
    pub fn next_chunk(
        &mut self,
        store: &Store,
        slice: &mut Slice,
        bytes_max: u64,
    ) -> Result<Chunk, Halt> {
        let Some(Part::Keys(listing)) = self.parts.front_mut() else {
            unreachable!("the reply to a range has its keys until the last chunk")
        };
        listing.next_chunk(store, slice, bytes_max)
    }

    /// After measuring: appends about `bytes_max` more bytes. Returns whether that was all. What it has
    /// appended counts even if it pauses.
    pub fn write(
        &mut self,
        store: &Store,
        slice: &mut Slice,
        out: &mut Vec<u8>,
        bytes_max: usize,
    ) -> Result<bool, Halt> {
        let end = out.len().saturating_add(bytes_max);
        while let Some(part) = self.parts.front_mut() {
            match part {
                Part::Header(revision) => put_header(out, *revision),
                Part::Number { field, number } => put_number(out, *field, *number),
                Part::Open { field, bytes } => put_message_head(out, *field, *bytes),
                Part::Close => {}
                Part::Keys(listing) => {
                    if !listing.write(store, slice, (out, end))? {
                        return Ok(false);
                    } else if listing.has_later_chunks() {
                        return Ok(true);
                    }
                }
            }
            self.parts.pop_front();
        }
        Ok(true)
    }
}
