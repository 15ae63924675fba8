//! What JSON writes with many paths do, and what they may cost.

use super::payloads::ask;
use crate::{FeatureLevel, LEVEL_12, LEVEL_13, Store};

const TOO_MUCH_WORK: &str = "-ERR the paths are too much work";

fn store_at(level: FeatureLevel, document: &str) -> Store {
    let mut store = Store::default();
    store.set_agreed_level(level);
    assert_eq!(ask(&mut store, &format!("json.set d $ {document}")), "+OK");
    store
}

fn joined(count: usize, between: &str, part: impl Fn(usize) -> String) -> String {
    (0..count).map(part).collect::<Vec<_>>().join(between)
}

/// 2,000 items in about 100 KB.
fn catalogue() -> String {
    let item = |it| format!(r#"{{"id":{it},"name":"{:020}","price":0}}"#, it);
    format!(r#"{{"items":[{}]}}"#, joined(2000, ",", item))
}

#[test]
fn many_indexes_pass_their_array_once_from_level_13_on() {
    let line = format!(
        "json.set d $.items[{}].price 1",
        joined(2000, ",", |it| (!(it as i64)).to_string())
    );
    let store = &mut store_at(LEVEL_13, &catalogue());
    assert_eq!(ask(store, &line), "+OK");
    assert_eq!(ask(store, "json.get d $.items[?(@.price!=1)]"), "[]");
    let zeros = format!(r#"{{"items":[{}]}}"#, joined(200, ",", |_| "0".to_owned()));
    let refusal = ask(&mut store_at(LEVEL_12, &zeros), &line);
    assert!(refusal.starts_with("-ERR the path passes the same values too often"), "{refusal}");
}

/// One after the other, these triples would be three times too much work.
#[test]
fn the_triples_of_a_document_share_one_search_and_one_copy() {
    let store = &mut store_at(LEVEL_13, &catalogue());
    let triples = |it| format!("d $.items[{it}].price 1 other $ {it} d $.items[{it}].new 2");
    assert_eq!(ask(store, &format!("json.mset {}", joined(2000, " ", triples))), "+OK");
    assert_eq!(ask(store, "json.get d $.items[?(@.price!=1||@.new!=2)]"), "[]");
    assert_eq!(ask(store, "json.get other"), "1999");
}

#[test]
fn the_paths_of_a_command_have_one_limit_together_from_level_13_on() {
    let document = format!(r#"{{"text":"{}","n":0}}"#, "x".repeat(500_000));
    let line = format!("json.mset {}", joined(120, " ", |_| "d $..n 1".to_owned()));
    let store = &mut store_at(LEVEL_13, &document);
    assert!(ask(store, &line).starts_with(TOO_MUCH_WORK));
    let path = format!("$[{}]", joined(400, ",", |_| "*".to_owned()));
    assert!(ask(store, &format!("json.numincrby d {path} 1")).starts_with(TOO_MUCH_WORK));
    assert_eq!(ask(store, "json.get d n"), "0");
    assert_eq!(ask(&mut store_at(LEVEL_12, &document), &line), "+OK");
}

/// Level 12 sets the values one after the other.
#[test]
fn a_batch_has_the_effect_of_its_triples_in_their_order() {
    let document = r#"{"a":{"a":[1,{"b":2}],"b":{}},"b":[{"a":1},[2,3]],"c":0}"#;
    let mut rng = fastrand::Rng::with_seed(1);
    let mut stored = 0;
    for _ in 0..3000 {
        let mut line = "json.mset".to_owned();
        for _ in 0..rng.usize(2..8) {
            line += if rng.u8(..5) == 0 { " e $" } else { " d $" };
            for _ in 0..rng.choice([0, 1, 1, 1, 1, 1, 2, 2, 2, 2, 3]).expect("one") {
                let steps = [".a", ".a", ".a", ".b", ".b", ".c", ".d", ".e"];
                let rare = ["[0]", "[-1]", "[1]", ".*"];
                let choices: &[&str] = if rng.u8(..8) == 0 { &rare } else { &steps };
                line += choices[rng.usize(..choices.len())];
            }
            let values = ["7", "{}", r#"{"a":{"b":1}}"#, "[4,5]", r#""x,""#];
            line += &format!(" {}", if rng.u8(..50) == 0 { "{" } else { values[rng.usize(..5)] });
        }
        let [old, new] = [LEVEL_12, LEVEL_13].map(|level| {
            let store = &mut store_at(level, document);
            ask(store, "json.set e $ {}");
            [&line, "json.get d", "json.get e"].map(|it| ask(store, it))
        });
        assert_eq!(old, new, "{line}");
        stored += usize::from(!new[0].starts_with('-'));
    }
    assert!(stored > 1000, "{stored}");
}
