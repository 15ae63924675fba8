//! What a search skips must change no result, and must save work.

use super::{floats, sandbox};
use crate::definition::{Algorithm, ELEMENT_TYPES, METRICS, VectorField};
use crate::record::{Class, RecordWriter};
use crate::sandbox::Sandbox;
use crate::sketches::SketchWriter;
use crate::vectors::Probe;
use fastrand::Rng;
use raftkv_util::cpu::{plain_product, product};
use std::collections::BTreeSet;

fn word(rng: &mut Rng) -> String {
    (0..rng.usize(2..6)).map(|_| ['b', 'd', 'o', 'u', 'é'][rng.usize(..5)]).collect()
}

fn words(rng: &mut Rng, most: usize) -> String {
    Vec::from_iter((0..rng.usize(..=most)).map(|_| word(rng))).join(" ")
}

/// The reply, and the slices that it took.
fn measured(index: &mut Sandbox, query: &str, options: &str) -> (String, u64) {
    index.slices = 0;
    (index.ask(query, &format!("NOCONTENT DIALECT 2 {options}")), index.slices)
}

/// Its keys fill several windows. Some frequencies overflow a summary, and two fields share a bit.
fn texts(rng: &mut Rng) -> Sandbox {
    let mut index = sandbox(
        "i ON JSON SCORE_FIELD $.s SCHEMA $.a AS a TEXT WEIGHT 20 $.b AS b TEXT $.c AS c TEXT \
         $.d AS d TEXT $.n AS n NUMERIC SORTABLE $.n AS m NUMERIC $.t AS t TAG",
    );
    for key in 0..4500 {
        let [a, b, c, d] = [(); 4].map(|()| words(rng, 2));
        let [one, other, tag] = [(); 3].map(|()| rng.u8(..50));
        let numbers = [format!("{one}"), format!("[{one},{other}]"), "null".to_owned()];
        let (n, s) = (&numbers[rng.usize(..3)], [1.0, 1.0, 0.5, -1.0][rng.usize(..4)]);
        let texts = format!(r#""a":"{a}","b":"{b}","c":"{c}","d":"{d}""#);
        index.set(&format!("k{key}"), &[&format!(r#"{{{texts},"n":{n},"s":{s},"t":"{tag}"}}"#)]);
    }
    index
}

const QUERIES: [&str; 12] = [
    "*",
    "bo|du|ob",
    "@c:bo* | @d:do",
    "bo* @n:[10 40]",
    "%bodu% ~@a:ob",
    "-@t:{7}",
    "*ou ~(bo|do)",
    "(bo* du*)=>{$slop: 1; $weight: 0.3} | @t:{1|2|3}",
    "@t:{w'1*'} @n:[0 20]",
    "@t:{0|1|2|3|4|5|6|7|8|9|10|11|12|13|14|15|16|17} -du*",
    "@n:[25 50]",
    "@b|d:(w'?o*' | %%dudu%%)",
];

/// A page as long as the index leaves nothing to skip.
#[test]
fn a_short_page_is_a_part_of_the_whole_result() {
    let (rng, mut orders) = (&mut Rng::with_seed(1), 0);
    let index = &mut texts(rng);
    for query in QUERIES {
        for order in ["SCORER BM25STD", "SCORER TFIDF", "SORTBY n", "SORTBY m DESC"] {
            let (whole, _) = measured(index, query, &format!("{order} LIMIT 0 5000"));
            let (total, names) = whole.split_once(' ').expect(query);
            assert_eq!(measured(index, query, "LIMIT 0 0").0, total, "{query}");
            for (offset, count) in [(0, 10), (rng.usize(..300), 3)] {
                let page = [total].into_iter().chain(names.split(' ').skip(offset).take(count));
                let (found, _) = measured(index, query, &format!("{order} LIMIT {offset} {count}"));
                assert_eq!(found, Vec::from_iter(page).join(" "), "{query} {order} {offset}");
                orders += usize::from(found.contains(' '));
            }
        }
    }
    assert!(orders > 70, "{orders}");
}

/// With one candidate, a lookup of many labels reads its record, and a cursor leaps.
#[test]
fn a_key_has_the_same_score_alone_and_among_all() {
    let rng = &mut Rng::with_seed(2);
    let index = &mut texts(rng);
    for (query, scorer) in QUERIES.iter().flat_map(|it| [(it, "BM25STD"), (it, "DISMAX")]) {
        let options = format!("WITHSCORES SCORER {scorer} LIMIT 0 5000");
        let (whole, _) = measured(index, query, &options);
        let hits = Vec::from_iter(whole.split(' ').skip(1));
        for key in (0..60).map(|_| format!("k{}", rng.usize(..4500))) {
            let hit = hits.chunks(2).find(|it| it[0] == key);
            let expected = hit.map_or("0".to_owned(), |it| format!("1 {}", it.join(" ")));
            let (found, _) = measured(index, query, &format!("{options} INKEYS 1 {key}"));
            assert_eq!(found, expected, "{query} {scorer}");
        }
    }
}

#[test]
fn a_new_frequency_or_field_of_a_word_reaches_its_posting() {
    let mut index = sandbox("i SCHEMA a TEXT b TEXT c TEXT d TEXT");
    for (field, count) in [("a", 1), ("a", 31), ("b", 32), ("c", 2), ("d", 2), ("a", 2)] {
        index.set("k", &[field, &"red ".repeat(count)]);
        for asked in ["a", "b", "c", "d"] {
            let (found, _) =
                measured(&mut index, &format!("@{asked}:red"), "WITHSCORES SCORER DISMAX");
            assert_eq!(found, if asked == field { format!("1 k {count}") } else { "0".to_owned() });
        }
    }
}

#[test]
fn a_fuzzy_word_finds_all_words_within_its_distance() {
    let (rng, mut index) = (&mut Rng::with_seed(3), sandbox("i STOPWORDS 0 SCHEMA t TEXT NOSTEM"));
    let mut all = Vec::new();
    for key in 0..1500 {
        let mut bytes = word(rng).into_bytes();
        // These are not UTF-8.
        if key % 5 == 0 {
            bytes.insert(rng.usize(..=bytes.len()), [0xc3, 0xff, 0x80][rng.usize(..3)]);
        }
        index.write(format!("{key:04}").as_bytes(), &[b"t", &bytes]);
        all.push(String::from_utf8_lossy(&bytes).into_owned());
    }
    for (wanted, distance) in (0..90).map(|it| (&all[it], 1 + it % 3)) {
        let near = (0..all.len()).filter(|it| strsim::levenshtein(&all[*it], wanted) <= distance);
        let (expected, signs) =
            (Vec::from_iter(near.map(|it| format!("{it:04}"))), "%".repeat(distance));
        assert_eq!(index.find(&format!("{signs}{wanted}{signs}")), expected.join(" "), "{wanted}");
    }
}

#[test]
fn the_work_of_a_short_page_is_far_below_that_of_reading_its_hits() {
    let mut index = sandbox("i SCHEMA n NUMERIC t TEXT");
    for key in 0..5000 {
        index.set(&format!("k{key}"), &["n", &key.to_string(), "t", &format!("red w{key}")]);
    }
    let absent = Vec::from_iter((0..40).map(|it| format!("x{it}"))).join("|");
    // A slice has 1,000 units of work, and reading 5,000 records would take 1,000 slices.
    for (query, options, slices_max) in [
        ("red", "LIMIT 0 0 VERBATIM", 3),
        ("*", "SORTBY n DESC", 80),
        ("red", "", 50),
        (&format!("red|{absent}"), "", 300),
        ("%w12345%", "", 120),
    ] {
        let (reply, slices) = measured(&mut index, query, options);
        assert!(
            !reply.starts_with(['-', '0']) && slices <= slices_max,
            "{query}: {slices} {reply}"
        );
    }
}

#[test]
fn a_record_finds_its_labels_and_no_others() {
    let rng = &mut Rng::with_seed(6);
    let mut label = |longest| {
        let len = rng.usize(..longest);
        Class::Word
            .label(&Vec::from_iter((0..len).map(|at| if at % 5 < 3 { 0 } else { rng.u8(..2) })))
    };
    for longest in [6, 15, 50].repeat(20) {
        let labels = BTreeSet::from_iter((0..40).map(|_| label(longest)));
        let mut writer = RecordWriter::new(0);
        labels.iter().zip(1..).for_each(|(label, position)| writer.put_single(label, position));
        let record = writer.finish(b"k");
        for wanted in (0..100).map(|_| label(longest)).chain(labels.iter().cloned()) {
            let found = record.entries().find(&wanted).and_then(|it| it.occurrences().next());
            let rank = labels.iter().position(|it| *it == wanted);
            assert_eq!(found, rank.map(|it| (0, it as u32 + 1)), "{wanted:?} in {labels:?}");
        }
    }
}

#[test]
fn the_instructions_of_this_cpu_give_the_plain_product() {
    let rng = &mut Rng::with_seed(3);
    for len in 0..500 {
        let own = Vec::from_iter((0..len).map(|_| rng.i16(-i16::MAX..)));
        let other = Vec::from_iter((0..len).map(|_| rng.i8(-127..) as u8));
        assert_eq!(product(&own, &other, &other[len / 2..]), plain_product(&own, &other), "{len}");
    }
}

#[test]
fn a_sketch_never_claims_more_than_the_distance() {
    let (rng, mut bounds) = (&mut Rng::with_seed(4), 0);
    for ((_, element), (_, metric)) in ELEMENT_TYPES.iter().flat_map(|it| METRICS.map(|m| (*it, m)))
    {
        for round in 0..200 {
            let dimensions = if round == 0 { 32_768 } else { rng.usize(32..100) };
            let shape = VectorField { element, dimensions, metric, algorithm: Algorithm::Flat };
            let size = 10f64.powi([0, 0, 3, -3, rng.i32(-25..25)][rng.usize(..5)]);
            // Signs have no rounding error, so only that of floats is left.
            let signs = |rng: &mut Rng| if round == 0 || rng.bool() { size } else { -size };
            let mut draw = |_| if round % 2 == 0 { signs(rng) } else { size * (rng.f64() - 0.3) };
            let own = Vec::from_iter((0..dimensions).map(&mut draw));
            let other =
                if round % 3 == 0 { own.clone() } else { (0..dimensions).map(draw).collect() };
            let [own, other] = [own, other].map(|numbers| {
                let mut blob = Vec::new();
                numbers.iter().all(|it| element.put(&mut blob, *it)).then_some(blob)
            });
            let Some((own, other)) = own.zip(other) else { continue };
            let (mut stored, mut writer) = (Vec::new(), SketchWriter::default());
            shape.put_stored(&mut stored, &other);
            writer.add(0, &shape, &stored);
            let probe = Probe::new(0, &shape, &own).unwrap();
            if let Some((own, other)) = probe.sketch.as_ref().zip(writer.finish()) {
                let (bound, distance) =
                    (own.least_distance(&other, &[]).unwrap(), probe.distance(&stored));
                assert!(bound <= distance, "{shape:?} of size {size}: {bound} for {distance}");
                bounds += 1;
            }
        }
    }
    assert!(bounds > 1800, "{bounds}");
}

#[test]
fn the_nearest_by_sketches_are_the_first_of_all_distances() {
    for (name, _) in METRICS {
        let field = format!("VECTOR FLAT 6 TYPE FLOAT32 DIM 64 DISTANCE_METRIC {name}");
        let (rng, mut index) =
            (&mut Rng::with_seed(5), sandbox(&format!("i SCHEMA u {field} v {field}")));
        let mut vector = || floats(&[(); 64].map(|()| rng.f32() - 0.5));
        let twin = vector();
        for key in (0..2500).chain(0..300) {
            let [u, v] = [vector(), if key % 100 == 0 { twin.clone() } else { vector() }];
            index.write(
                format!("k{key}").as_bytes(),
                &[&b"u"[..], &u[..], &b"v"[..], &v[..]][..if key == 7 { 2 } else { 4 }],
            );
        }
        for probe in [twin, vector(), vector()] {
            let mut ask = |query: &str| {
                index.slices = 0;
                let reply = index.ask_near(query, &probe, "SORTBY d RETURN 1 d LIMIT 0 10");
                (reply.split_once(' ').unwrap().1.to_owned(), index.slices)
            };
            let (all, _) = ask("*=>[KNN 2500 @v $q AS d]");
            let (nearest, slices) = ask("*=>[KNN 10 @v $q AS d]");
            assert!(nearest == all && slices < 300, "{name} in {slices}: {nearest} for {all}");
            let last: f64 = all.rsplit(' ').next().unwrap().parse().unwrap();
            if last > 0.0 {
                let radius = last * 1.000_001;
                assert_eq!(
                    ask(&format!("@v:[VECTOR_RANGE {radius} $q]=>{{$yield_distance_as: d}}")).0,
                    all
                );
            }
        }
    }
}
