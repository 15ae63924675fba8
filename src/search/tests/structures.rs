//! The postings, the sort, and the forms of numbers.

use crate::definition::{Algorithm, ELEMENT_TYPES, ElementType, Metric, VectorField};
use crate::meter::Task;
use crate::numbers::{format_distance, from_sortable, sortable};
use crate::postings::{Batch, Cursor, Postings, Run};
use crate::summary::Summary;
use crate::vectors::Probe;
use fastrand::Rng;
use std::collections::BTreeSet;

fn listed(postings: &Postings) -> Vec<(Vec<u8>, u32)> {
    let runs = postings.runs(0..postings.len());
    let all = runs.flat_map(|run| run.postings().map(move |it| (run.value.to_vec(), it)));
    all.inspect(|(_, (number, summary))| assert_eq!(summary.0, (number % 251) as u8))
        .map(|(value, (number, _))| (value, number))
        .collect()
}

#[test]
fn postings_are_a_sorted_set_whose_clones_stay_as_they_were() {
    for (values, value_bytes) in [(3, 1), (400, 8), (400, 15), (400, 16), (5000, 250)] {
        let rng = &mut Rng::with_seed(values);
        let (mut postings, mut model) = (Postings::default(), BTreeSet::new());
        let mut added = Vec::new();
        for share_of_insertions in [90, 90, 50, 10, 70, 0, 0, 0] {
            let (clone, before) = (postings.clone(), Vec::from_iter(model.iter().cloned()));
            for _ in 0..5000 {
                if rng.u8(..100) < share_of_insertions {
                    let value = format!("{:0value_bytes$}", rng.u64(..values)).into_bytes();
                    let number = rng.u32(..10_000) * 19;
                    postings.insert(&value, number, Summary::PLAIN);
                    postings.insert(&value, number, Summary((number % 251) as u8));
                    model.insert((value.clone(), number));
                    added.push((value, number));
                } else if !added.is_empty() {
                    let posting = added.swap_remove(rng.usize(..added.len()));
                    postings.remove(&posting.0, posting.1);
                    model.remove(&posting);
                }
            }
            let all = listed(&postings);
            assert!(all.iter().eq(&model) && listed(&clone) == before);
            for (value, _) in all.iter().step_by(37) {
                let ranks = all.partition_point(|it| it.0 < *value)
                    ..all.partition_point(|it| it.0 <= *value);
                assert_eq!(postings.ranks_of(value), ranks);
                assert_eq!(postings.ranks_between(value, value).start, ranks.start);
                let mut cursor = Cursor::new(&postings, value, ranks.clone());
                for start in (0..200_000).step_by(rng.usize(3000..70_000)) {
                    let numbers = start..start + 3000;
                    let found = std::iter::from_fn(|| cursor.next_among(&numbers));
                    let own = all[ranks.clone()].iter().map(|it| it.1);
                    let expected = own.filter(|it| numbers.contains(it));
                    assert!(found.flat_map(Run::postings).map(|it| it.0).eq(expected));
                }
            }
            assert!(postings.heap_bytes() <= 4096 + 2 * all.len() * (8 + value_bytes));
        }
        assert_eq!(postings.len(), 0);
    }
}

#[test]
fn a_batch_does_what_its_changes_do_one_by_one() {
    for value_bytes in [4, 15, 16, 200] {
        let (mut batched, mut plain) = (Postings::default(), Postings::default());
        for is_insertion in [true, false] {
            for number in 0..1500 {
                let summary = is_insertion.then_some(Summary((number % 251) as u8));
                let (rng, mut batch) = (&mut Rng::with_seed(number.into()), Batch::default());
                while !batch.is_full() {
                    let value = format!("{:0value_bytes$}", rng.u32(..3000)).into_bytes();
                    batch.add(&value, summary);
                    match summary {
                        Some(summary) => plain.insert(&value, number, summary),
                        None => plain.remove(&value, number),
                    }
                }
                batch.apply(&mut batched, number, |_, _, _| {});
                assert!(number % 100 > 0 || listed(&batched) == listed(&plain), "{number}");
            }
        }
        assert_eq!(batched.len(), 0);
    }
}

#[test]
fn the_sort_that_pauses_is_stable() {
    let rng = &mut Rng::with_seed(1);
    for len in [0, 1, 2048, 2049, 9000] {
        let mut expected: Vec<_> = (0..len).map(|at| (rng.u8(..), at)).collect();
        let mut items = expected.clone();
        expected.sort_unstable();
        let mut task = Task::new(|meter| async move {
            meter.sort(&mut items, |one, other| one.0.cmp(&other.0)).await;
            items
        });
        assert_eq!(
            std::iter::repeat_with(|| task.resume(None, &mut 100)).flatten().next(),
            Some(expected)
        );
    }
}

#[test]
fn numbers_keep_their_order_as_bytes() {
    let numbers = [f64::NEG_INFINITY, -2.5, -1e-300, 0.0, 5e-324, 1.0, 1e300, f64::INFINITY];
    assert!(numbers.map(sortable).is_sorted());
    assert_eq!(numbers.map(|it| from_sortable(&sortable(it))), numbers);
    assert_eq!(sortable(-0.0), sortable(0.0));
    let texts = [0.1f32.into(), 1.192_092_895_507_812_5e-7, -3.0, 1e30].map(format_distance);
    assert_eq!(texts, ["0.10000000149", "1.19209289551e-07", "-3", "1e+30"]);
}

fn blob(element: ElementType, numbers: &[f64]) -> Vec<u8> {
    let mut blob = Vec::new();
    assert!(numbers.iter().all(|number| element.put(&mut blob, *number)));
    blob
}

#[test]
fn half_floats_round_to_the_nearest_even_number() {
    let numbers = [1.0, -2.0, 65504.0, 1e6, 2f64.powi(-24), 1.0 + 2f64.powi(-11), 0.1];
    let expected: [u16; 7] = [0x3c00, 0xc000, 0x7bff, 0x7c00, 0x0001, 0x3c00, 0x2e66];
    assert_eq!(blob(ElementType::Float16, &numbers), expected.map(u16::to_le_bytes).concat());
    assert_eq!(blob(ElementType::BFloat16, &[1.0, -0.1]), [0x80, 0x3f, 0xcd, 0xbd]);
}

#[test]
fn every_element_type_has_every_distance() {
    let rng = &mut Rng::with_seed(2);
    for (_, element) in ELEMENT_TYPES {
        let least = if element == ElementType::Uint8 { 0 } else { -100 };
        let [one, other] =
            [(); 2].map(|()| Vec::from_iter((0..70).map(|_| f64::from(rng.i8(least..100)))));
        let product =
            |one: &[f64], other: &[f64]| one.iter().zip(other).map(|(a, b)| a * b).sum::<f64>();
        let (inner, squares) =
            (product(&one, &other), [product(&one, &one), product(&other, &other)]);
        for (metric, expected) in [
            (Metric::L2, squares[0] + squares[1] - 2.0 * inner),
            (Metric::InnerProduct, 1.0 - inner),
            (Metric::Cosine, 1.0 - inner / (squares[0] * squares[1]).sqrt()),
        ] {
            let shape = VectorField { element, dimensions: 70, metric, algorithm: Algorithm::Flat };
            let mut stored = Vec::new();
            shape.put_stored(&mut stored, &blob(element, &other));
            let found = Probe::new(0, &shape, &blob(element, &one)).unwrap().distance(&stored);
            assert!((found - expected).abs() < 1e-5, "{shape:?}: {found} is not {expected}");
        }
    }
}
