//! Compares searches with a plain scan, on random hashes, documents and queries.

use super::{floats, sandbox};
use crate::Search;
use crate::sandbox::Sandbox;
use fastrand::Rng;
use raftkv_util::resp::Version;
use std::collections::BTreeMap;

/// Each word with its stem.
const WORDS: [(&str, &str); 8] = [
    ("run", "run"),
    ("runs", "run"),
    ("running", "run"),
    ("house", "hous"),
    ("houses", "hous"),
    ("red", "red"),
    ("mouse", "mous"),
    ("über", "über"),
];
const HASHES: &str = "i SCHEMA a TEXT b TEXT WEIGHT 2 c TAG INDEXMISSING n NUMERIC SORTABLE \
                      v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2";
const DOCUMENTS: &str = "i ON JSON SCHEMA $.a AS a TEXT $.b AS b TEXT $.c AS c TAG INDEXMISSING \
                         $.n AS n NUMERIC $.v AS v VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2";

struct Item {
    texts: [Vec<(&'static str, &'static str)>; 2],
    tags: Vec<String>,
    number: Option<i32>,
    vector: [f32; 2],
    modified: usize,
}

/// Some are so long that their postings are cut, and differ only after the cut.
fn tag(rng: &mut Rng) -> String {
    format!("{}t{}", "x".repeat([0, 0, 0, 252, 300][rng.usize(..5)]), rng.usize(..12))
}

fn word(rng: &mut Rng) -> (&'static str, &'static str) {
    WORDS[rng.usize(..WORDS.len())]
}

impl Item {
    fn random(rng: &mut Rng, modified: usize) -> Item {
        Item {
            texts: [(); 2].map(|()| (0..rng.usize(..4)).map(|_| word(rng)).collect()),
            tags: (0..rng.usize(..4)).map(|_| tag(rng)).collect(),
            number: (rng.u8(..8) > 0).then(|| rng.i32(-20..20)),
            vector: [(); 2].map(|()| rng.i16(-9..9).into()),
            modified,
        }
    }

    fn write(&self, index: &mut Sandbox, key: &str, is_json: bool) {
        let [a, b] = self.texts.each_ref().map(|words| {
            words.iter().map(|it| it.0.to_uppercase()).collect::<Vec<_>>().join(", the ")
        });
        let (number, tags) = (self.number.map(|it| it.to_string()), self.tags.join(", "));
        if is_json {
            let tags =
                if tags.is_empty() { String::new() } else { format!(r#""c":{:?},"#, self.tags) };
            let (number, vector) = (number.unwrap_or("null".to_owned()), self.vector);
            return index.set(
                key,
                &[&format!(r#"{{"a":"{a}","b":"{b}",{tags}"n":{number},"v":{vector:?}}}"#)],
            );
        }
        let vector = floats(&self.vector);
        let mut values = vec![b"a", a.as_bytes(), b"b", b.as_bytes(), b"v", &vector];
        values.extend(number.iter().flat_map(|it| [b"n", it.as_bytes()]));
        if !tags.is_empty() {
            values.extend([b"c", tags.as_bytes()]);
        }
        index.write(key.as_bytes(), &values);
    }

    fn words(&self) -> Vec<(&'static str, &'static str)> {
        self.texts.concat()
    }

    /// To the vector of all queries.
    fn distance(&self) -> i32 {
        ((self.vector[0] - 1.0).powi(2) + (self.vector[1] - 2.0).powi(2)) as i32
    }
}

type Condition = (String, Box<dyn Fn(&Item) -> bool>);

fn condition(query: String, test: impl Fn(&Item) -> bool + 'static) -> Condition {
    (query, Box::new(test))
}

fn random_term(rng: &mut Rng) -> Condition {
    let ((one, stem), (other, _)) = (word(rng), word(rng));
    let (first, second, low, high) = (tag(rng), tag(rng), rng.i32(-22..22), rng.i32(-22..22));
    match rng.u8(..12) {
        0 => condition(one.to_owned(), move |it| it.words().iter().any(|it| it.1 == stem)),
        1 => condition(format!("@b:{one}"), move |it| it.texts[1].iter().any(|it| it.1 == stem)),
        2 => condition(format!("@a:\"{one} {other}\""), move |it| {
            it.texts[0].windows(2).any(|pair| (pair[0].0, pair[1].0) == (one, other))
        }),
        3 => condition(format!("{one}*"), move |it| {
            it.words().iter().any(|it| it.0.starts_with(one))
        }),
        4 => condition("*ous*".to_owned(), |it| it.words().iter().any(|it| it.0.contains("ous"))),
        5 => condition(format!("@c:{{{first}|{second}}}"), move |it| {
            it.tags.contains(&first) || it.tags.contains(&second)
        }),
        6 => condition(format!("@c:{{{first}*}}"), move |it| {
            it.tags.iter().any(|it| it.starts_with(&first))
        }),
        7 => condition(format!("@c:{{*{first}}}"), move |it| {
            it.tags.iter().any(|it| it.ends_with(&first))
        }),
        8 => condition(format!("@n:[({low} {high}]"), move |it| {
            it.number.is_some_and(|it| low < it && it <= high)
        }),
        9 => condition(format!("@n<{high}"), move |it| it.number.is_some_and(|it| it < high)),
        10 => condition("ismissing(@c)".to_owned(), |it| it.tags.is_empty()),
        _ => condition(format!("@v:[VECTOR_RANGE {} $q]", low + 22), move |it| {
            it.distance() <= low + 22
        }),
    }
}

fn random_condition(rng: &mut Rng, depth: usize) -> Condition {
    if depth == 0 || rng.u8(..4) == 0 {
        return random_term(rng);
    }
    let [(one, first), (other, second)] = [(); 2].map(|()| random_condition(rng, depth - 1));
    match rng.u8(..6) {
        0 | 1 => condition(format!("({one} {other})"), move |it| first(it) && second(it)),
        2 | 3 => condition(format!("({one} | {other})"), move |it| first(it) || second(it)),
        4 => condition(format!("-({one})"), move |it| !first(it)),
        _ => condition(format!("({one} ~({other}))"), first),
    }
}

fn check_search(rng: &mut Rng, index: &mut Sandbox, items: &BTreeMap<String, Item>) {
    let (mut query, test) = random_condition(rng, 3);
    let mut hits: Vec<_> = items.iter().filter(|(_, item)| test(item)).collect();
    if rng.u8(..3) == 0 {
        let count = rng.usize(..30);
        query = format!("({query})=>[KNN {count} @v $q]");
        hits.sort_by_key(|(_, item)| (item.distance(), item.modified));
        hits.truncate(count);
    }
    let (direction, sign) = [("ASC", 1), ("DESC", -1)][rng.usize(..2)];
    hits.sort_by_key(|(_, it)| {
        (it.number.is_none(), it.number.map(|it| sign * it), sign * it.modified as i32)
    });
    let (offset, count) = (rng.usize(..3), rng.usize(..60));
    let page = hits.iter().skip(offset).take(count).map(|(key, _)| format!(" {key}"));
    let expected = hits.len().to_string() + &page.collect::<String>();
    let options = format!("NOCONTENT SORTBY n {direction} LIMIT {offset} {count}");
    assert_eq!(
        index.ask_near(&query, &floats(&[1.0, 2.0]), &options),
        expected,
        "{query} {options}"
    );
}

#[test]
fn a_search_finds_what_a_plain_scan_finds() {
    for (seed, keys) in [(0, 20), (1, 20), (2, 200), (3, 200), (4, 2500)] {
        let (rng, is_json) = (&mut Rng::with_seed(seed), seed % 2 == 1);
        let (mut index, mut items) =
            (sandbox(if is_json { DOCUMENTS } else { HASHES }), BTreeMap::new());
        let steps = 1000 + 3 * keys;
        for step in 0..steps {
            index.slice_work = [1, 5000, u64::MAX][rng.usize(..3)];
            let key = format!("k{}", rng.usize(..keys));
            if rng.u8(..5) == 0 {
                index.set(&key, &[]);
                items.remove(&key);
            } else {
                let item = Item::random(rng, step);
                item.write(&mut index, &key, is_json);
                items.insert(key, item);
            }
            if rng.usize(..keys) < 20 {
                check_search(rng, &mut index, &items);
            }
        }
        assert_eq!(index.index.len(), items.len());
    }
}

/// Nodes index their keys in different orders, and so number them differently.
#[test]
fn scores_and_order_do_not_depend_on_earlier_writes() {
    let rng = &mut Rng::with_seed(5);
    let (mut fresh, mut used) = (sandbox(HASHES), sandbox(HASHES));
    for key in (0..300).rev() {
        Item::random(rng, 0).write(&mut used, &format!("k{key}"), false);
    }
    (100..300).for_each(|key| used.set(&format!("k{key}"), &[]));
    for key in 0..100 {
        let item = Item::random(rng, 0);
        item.write(&mut fresh, &format!("k{key}"), false);
        item.write(&mut used, &format!("k{key}"), false);
    }
    for scorer in ["BM25STD", "BM25", "TFIDF", "DISMAX"].repeat(50) {
        let (query, options) = (random_condition(rng, 2).0, format!("WITHSCORES SCORER {scorer}"));
        let [one, other] =
            [&mut fresh, &mut used].map(|it| it.ask_near(&query, &floats(&[1.0, 2.0]), &options));
        assert!(!one.starts_with('-'), "{one}");
        assert_eq!(one, other, "{query}");
    }
}

#[test]
fn a_search_that_pauses_sees_the_index_as_it_was_when_it_began() {
    let (rng, mut index) = (&mut Rng::with_seed(6), sandbox(HASHES));
    for key in 0..400 {
        Item::random(rng, 0).write(&mut index, &format!("k{key}"), false);
    }
    let words = super::split("run|house WITHSCORES LIMIT 0 400");
    let (expected, keys) = (index.search(&words, Version::Resp3), index.keys.clone());
    let mut search = Search::begin(&index.index, &words, Version::Resp3, usize::MAX).unwrap();
    let reply = loop {
        if let Some(reply) = search.step(&keys, &mut 500) {
            break reply;
        }
        index.set(&format!("k{}", rng.usize(..400)), &[]);
        Item::random(rng, 0).write(&mut index, &format!("k{}", rng.usize(..400)), false);
    };
    assert_eq!(reply, expected);
    assert_ne!(index.search(&words, Version::Resp3), expected);
}
