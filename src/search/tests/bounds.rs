//! Limits, pauses, and how work and memory grow.

use super::{sandbox, split};
use crate::extraction::INDEXED_BYTES_MAX;
use crate::query::{QUERY_BYTES_MAX, QUERY_DEPTH_MAX, QUERY_NODES_MAX};
use crate::sandbox::Sandbox;
use crate::{FIRST_PAGE_BYTES, Keys, Rates, Search};
use raftkv_util::resp::Version;

fn filled(keys: usize) -> Sandbox {
    let mut index = sandbox("i SCHEMA own TAG all TAG t TEXT");
    for key in 0..keys {
        index.set(
            &format!("k{key}"),
            &["own", &format!("{key}"), "all", "x", "t", &format!("w{key} red")],
        );
    }
    index
}

fn slices_of(index: &mut Sandbox, query: &str) -> u64 {
    index.slices = 0;
    assert!(!index.find(query).starts_with('-'));
    index.slices
}

/// `values` gives those of each key.
fn check_cost(definition: &str, values: &dyn Fn(usize) -> Vec<String>) {
    let (mut index, mut cost_bytes) = (sandbox(definition), 0);
    let rates = Rates::of_index(index.index.definition());
    for number in 0..512 {
        let (key, values) = (format!("k{number}"), values(number));
        index.set(&key, &Vec::from_iter(values.iter().map(String::as_str)));
        let content = index.keys.content(key.as_bytes()).unwrap();
        let definition = index.index.definition();
        let cost = definition.cost_of(rates, &|_| rates, key.as_bytes(), &*content, &mut 0);
        cost_bytes += cost.kept_bytes;
    }
    assert_eq!(index.index.len(), 512);
    let taken_bytes = index.index.memory_bytes() - FIRST_PAGE_BYTES;
    assert!(taken_bytes <= cost_bytes, "{definition}: {cost_bytes} for {taken_bytes}");
}

#[test]
fn the_cost_of_keys_covers_their_postings_and_their_sketches() {
    for (kind, padding) in [("TAG", 0), ("TEXT NOSTEM", 0), ("TAG", 12), ("TAG", 250)] {
        let terms =
            |key: usize| Vec::from_iter((0..20).map(|it| format!("{:0padding$x}", it * 512 + key)));
        check_cost(&format!("i SCHEMA t {kind}"), &|key: usize| {
            vec!["t".to_owned(), terms(key).join(",")]
        });
    }
    for (element, bytes) in [("FLOAT16", 2), ("FLOAT32", 4), ("FLOAT64", 8)] {
        for dimensions in [32, 33, 129] {
            let field = format!("VECTOR FLAT 6 TYPE {element} DIM {dimensions} DISTANCE_METRIC L2");
            // These bytes are a float of a usual size in every type.
            let blob = "?".repeat(bytes * dimensions);
            check_cost(&format!("i SCHEMA v {field}"), &|_| vec!["v".to_owned(), blob.clone()]);
            let document = format!("{{\"v\":{:?}}}", vec![1; dimensions]);
            check_cost(&format!("i ON JSON SCHEMA $.v {field}"), &|_| vec![document.clone()]);
        }
    }
}

#[test]
fn a_query_past_a_limit_is_refused() {
    let mut index = filled(3);
    let nested = |depth| format!("{}red{}", "(".repeat(depth), ")".repeat(depth));
    assert_eq!(index.find(&nested(QUERY_DEPTH_MAX)), "k0 k1 k2");
    let many_tags = (0..20_000).map(|tag| tag.to_string()).collect::<Vec<_>>().join("|");
    assert_eq!(index.find(&format!("@own:{{{many_tags}}}")), "k0 k1 k2");
    let parameter = format!("DIALECT 2 PARAMS 2 p {}", "x".repeat(100_000));
    for (query, options, unit) in [
        (nested(QUERY_DEPTH_MAX + 1), "", "levels"),
        ("-".repeat(100_000), "DIALECT 2", "levels"),
        ("@t:".repeat(100_000), "", "levels"),
        ("x".repeat(QUERY_BYTES_MAX + 1), "", "bytes"),
        ("red ".repeat(QUERY_NODES_MAX), "", "operators"),
        ("$p ".repeat(100), &parameter, "bytes"),
        (format!("%{}%", "x".repeat(1000)), "", "characters"),
    ] {
        let error = index.ask(&query, options);
        assert!(error.ends_with(&format!("{unit}; not done")), "{error}");
    }
}

#[test]
fn a_key_or_a_reply_past_its_limit_is_refused() {
    let mut index = filled(1);
    index.set("k0", &["own", &"x".repeat(INDEXED_BYTES_MAX + 1)]);
    assert_eq!((index.index.len(), index.index.failures.count), (0, 1));
    index.set("k0", &["other", &"x".repeat(2 << 20)]);
    assert!(index.ask("*", "").starts_with("-ERR the reply would have more than"));
}

#[test]
fn a_path_with_too_many_matches_keeps_its_key_out_of_the_index() {
    let mut index = sandbox("i ON JSON SCHEMA $[*] AS n NUMERIC");
    index.slice_work = u64::MAX;
    index.set("k", &[&format!("[{}1]", "1,".repeat(800_000))]);
    let (reason, _) = index.index.failures.last.unwrap();
    assert!(reason.contains("the matches of a path"), "{reason}");
}

#[test]
fn the_work_of_a_search_follows_its_most_selective_part() {
    let (mut small, mut large) = (filled(300), filled(3000));
    for query in ["@own:{7}", "@all:{x} red @own:{7|8}"] {
        assert_eq!(slices_of(&mut small, query), slices_of(&mut large, query), "{query}");
    }
    for query in ["@all:{x}", "-@own:{7}"] {
        let (few, many) = (slices_of(&mut small, query), slices_of(&mut large, query));
        assert!(few > 50 && many > 8 * few && many < 11 * few, "{query}: {few} and {many}");
    }
}

#[test]
fn a_long_text_is_indexed_searched_and_removed_in_slices() {
    let mut index = sandbox("i SCHEMA t TEXT");
    index.slice_work = 100_000;
    let text: String = (0..20_000).map(|word| format!("w{word} ")).collect();
    index.set("k", &["t", &text]);
    assert!(index.slices > 200, "{}", index.slices);
    assert_eq!([index.find("\"w19998 w19999\""), index.find("\"w7 w9\"")], ["k", ""]);
    assert!(slices_of(&mut index, "w'*1*2'") > 10);
    index.slices = 0;
    index.set("k", &[]);
    assert!(index.slices > 100, "{}", index.slices);
}

#[test]
fn memory_follows_the_keys_and_a_dropped_index_is_freed_in_slices() {
    let (empty, few) = (filled(0).index.memory_bytes(), filled(300).index.memory_bytes());
    let mut index = filled(3000);
    let many = index.index.memory_bytes();
    assert_eq!(index.index.words, 3001);
    assert!(many > 8 * few && many < 11 * few, "{few} and {many}");
    assert!(many < 3000 * 250, "{many}");
    let search = Search::begin(&index.index, &split("*"), Version::Resp2, 100).unwrap();
    (0..3000).for_each(|key| index.set(&format!("k{key}"), &[]));
    assert_eq!(index.index.words, 0);
    assert!(index.index.memory_bytes() <= empty + 256, "{}", index.index.memory_bytes());
    for mut remains in [search.into_remains(), filled(3000).index.into_remains()] {
        assert!(
            std::iter::repeat_with(|| remains.free(&mut 10_000)).take_while(|it| !it).count() > 20
        );
        assert_eq!(remains.memory_bytes(), 0);
    }
}
