//! Replies that are produced in slices under a writer, against answers that are read in one go.

use super::{Halt, Reply, Slice};
use crate::{Budget, FreeBudget, Stay, Store};
use fastrand::Rng;
use raftkv_util::protobuf::{FieldValue, Fields, put_bytes, put_number};

/// A store, and somebody who keeps changing it.
struct Changing {
    store: Store,
    index: u64,
    rng: Rng,
}

impl Changing {
    fn new(seed: u64) -> Self {
        let mut store = Store::default();
        store.count_versions_since(Some(1));
        Changing { store, index: 1, rng: Rng::with_seed(seed) }
    }

    fn write(&mut self, key: &[u8], value: Option<&[u8]>) {
        self.index += 1;
        self.store.history_mut().begin(self.index);
        match value {
            Some(value) => self.store.put(key, value, Stay::FOREVER, self.index),
            None => drop(self.store.delete(key, self.index)),
        }
    }

    fn key(&mut self) -> Vec<u8> {
        format!("{:03}", self.rng.u32(..300)).into()
    }

    fn change(&mut self) {
        let (key, value) = (self.key(), vec![self.rng.u8(..4); self.rng.usize(..200)]);
        let is_put = self.rng.u8(..4) > 0;
        self.write(&key, is_put.then_some(&value));
        self.store.free_some(FreeBudget::of(3, usize::MAX));
    }

    fn any_range(&mut self) -> Vec<u8> {
        let mut request = Vec::new();
        let (from, to) = (self.key(), self.key());
        let rng = &mut self.rng;
        put_bytes(&mut request, 1, if rng.bool() { b"0" } else { &from });
        put_bytes(&mut request, 2, [&b""[..], b"\0", b"\0", &to][rng.usize(..4)]);
        let revision = self.store.revision();
        for (field, max) in [(3, 200), (4, revision), (5, 2), (6, 4)] {
            put_number(&mut request, field, u64::from(rng.bool()) * rng.u64(1..=max));
        }
        for (field, max) in [(8, 1), (9, 1), (10, revision), (11, revision), (12, revision)] {
            put_number(&mut request, field, u64::from(rng.u8(..8) == 0) * rng.u64(1..=max));
        }
        request
    }

    fn finish(&mut self, mut reply: Reply) -> Vec<u8> {
        let (work, bytes_max) = (self.rng.u64(1..20_000), self.rng.usize(1..2000));
        let length = loop {
            match reply.measure(&self.store, &mut Slice::of(work)) {
                Err(Halt::Paused) => self.change(),
                length => break length.expect("it can be read"),
            }
        };
        let mut answer = Vec::new();
        loop {
            let before = answer.len();
            let written = reply.write(&self.store, &mut Slice::of(work), &mut answer, bytes_max);
            assert!(
                answer.len() - before <= bytes_max + 40,
                "only the head of a key may exceed it"
            );
            match written {
                Ok(true) => break,
                Ok(false) | Err(Halt::Paused) => self.change(),
                Err(halt) => panic!("{halt:?}"),
            }
            if written == Ok(false) && self.rng.u8(..8) == 0 {
                reply.drop_batches();
            }
        }
        assert_eq!(answer.len() as u64, length);
        answer
    }
}

fn fields(message: &[u8]) -> Vec<(u64, FieldValue<'_>)> {
    Fields::new(message).collect::<Result<_, _>>().expect("a message")
}

#[test]
fn ranges_read_the_state_at_which_they_began_however_it_changes() {
    for seed in 0..12 {
        let mut changing = Changing::new(seed);
        (0..600).for_each(|_| changing.change());
        // More than a write asks for their ranges.
        let mut begun = Vec::new();
        for _ in 0..24 {
            let request = changing.any_range();
            let expected = changing.store.etcd_range(&request, &mut Budget::of(usize::MAX / 2));
            let reply = Reply::to_range(&mut changing.store, &request).expect("it is remembered");
            begun.push((request, expected.expect("it is remembered"), reply));
            (0..5).for_each(|_| changing.change());
        }
        changing.rng.shuffle(&mut begun);
        for (request, expected, reply) in begun {
            let answer = changing.finish(reply);
            assert!(fields(&answer) == fields(&expected)[1..], "{seed}: {:?}", fields(&request));
        }
        changing.store.free_some(FreeBudget::of(usize::MAX, usize::MAX));
        assert_eq!(changing.store.view_bytes(), 0);
    }
}

#[test]
fn a_range_at_an_old_revision_waits_for_the_index_instead_of_searching_all_changes() {
    let mut changing = Changing::new(0);
    changing.write(b"x", Some(b"old"));
    let mut request = ALL_FROM_M.to_vec();
    put_number(&mut request, 4, changing.store.revision());
    (0..5000).for_each(|_| changing.write(b"x", Some(b"new")));
    let mut reply = Reply::to_range(&mut changing.store, &request).expect("it is remembered");
    assert_eq!(reply.measure(&changing.store, &mut Slice::of(1_000_000)), Err(Halt::Paused));
    changing.store.free_some(FreeBudget::of(1, usize::MAX));
    assert!(reply.measure(&changing.store, &mut Slice::of(1_000_000)).is_ok());
    assert!(changing.finish(reply).windows(3).any(|bytes| bytes == b"old"));
}

const ALL_FROM_M: &[u8] = b"\x0a\x01m\x12\x01\0";

#[test]
fn a_sorted_range_reserves_the_memory_for_its_copies_or_waits_for_it() {
    let mut changing = Changing::new(0);
    (0..50).for_each(|number| changing.write(&[b'x', number], Some(&[0; 10_000])));
    let mut request = ALL_FROM_M.to_vec();
    for (field, number) in [(3, 40), (4, changing.store.revision()), (6, 3)] {
        put_number(&mut request, field, number);
    }
    changing.write(b"a", Some(b"later"));
    let mut reply = Reply::to_range(&mut changing.store, &request).expect("it is remembered");
    let slice_with = |free| {
        let mut slice = Slice::of(u64::MAX);
        (slice.sort_bytes_free, slice.sort_bytes_min) = (free, 300_000);
        slice
    };
    let mut slice = slice_with(500_000);
    assert_eq!(reply.measure(&changing.store, &mut slice), Err(Halt::Paused));
    assert!(slice.lacks_memory && reply.batch_bytes() == 0);
    let mut slice = slice_with(1_000_000);
    assert!(reply.measure(&changing.store, &mut slice).is_ok());
    assert!(reply.batch_bytes() > 400_000);
    assert_eq!(reply.batch_bytes() + slice.sort_bytes_free, 1_000_000);
}

#[test]
fn a_view_keeps_one_old_item_of_a_key_and_none_outside_its_range() {
    let mut changing = Changing::new(0);
    let _reply = Reply::to_range(&mut changing.store, ALL_FROM_M).expect("a range");
    changing.write(b"a", Some(b"1"));
    assert_eq!(changing.store.view_bytes(), 0);
    changing.write(b"x", Some(b"1"));
    let once = changing.store.view_bytes();
    (0..100).for_each(|_| changing.write(b"x", Some(b"2")));
    assert!(once > 0 && changing.store.view_bytes() == once);
}

#[test]
fn a_view_is_lost_if_it_keeps_too_much_or_all_keys_are_flushed() {
    const BYTES_MAX: usize = 4 * 1024 * 1024;
    for flushes in [false, true] {
        let mut changing = Changing::new(0);
        changing.store.limit_views(BYTES_MAX);
        changing.store.history_mut().start_after(u64::MAX - 1);
        let mut oldest = Reply::to_range(&mut changing.store, ALL_FROM_M).expect("a range");
        let value = vec![0; 1024 * 1024];
        for _ in 0..if flushes { 1 } else { BYTES_MAX / value.len() + 3 } {
            let _short = Reply::to_range(&mut changing.store, ALL_FROM_M).expect("a range");
            changing.write(b"x", Some(&value));
            changing.store.free_some(FreeBudget::of(10, usize::MAX));
            assert!(changing.store.view_bytes() <= BYTES_MAX + 3 * value.len());
        }
        if flushes {
            changing.store.flush(changing.index);
        }
        assert_eq!(oldest.measure(&changing.store, &mut Slice::of(1000)), Err(Halt::Lost));
    }
}
