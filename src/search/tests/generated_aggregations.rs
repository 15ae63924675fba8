//! Aggregations from a seed: beside a plain computation, and made of random words.

use super::sandbox;
use crate::replay_searches;
use fastrand::Rng;
use std::collections::BTreeMap;

#[test]
fn groups_and_sorted_pages_are_those_of_a_plain_computation() {
    for seed in 0..20 {
        let rng = &mut Rng::with_seed(seed);
        let mut index = sandbox("i SCHEMA g TAG n NUMERIC");
        let mut groups: BTreeMap<String, Vec<i32>> = BTreeMap::new();
        let (least, mut rows) = (rng.i32(-60..20), Vec::new());
        for key in 0..rng.usize(1..400) {
            // Names that begin alike, and zero bytes, test the encoding of keys.
            let group: String =
                (0..rng.usize(1..4)).map(|_| ['a', '\0', 'é'][rng.usize(..3)]).collect();
            let number = rng.i32(-50..50);
            index.set(&format!("k{key}"), &["g", &group, "n", &number.to_string()]);
            if number >= least {
                groups.entry(group.clone()).or_default().push(number);
                rows.push((std::cmp::Reverse(group), number, key));
            }
        }
        let mut expected = groups.len().to_string();
        for (group, numbers) in &mut groups {
            numbers.sort_unstable();
            let (sum, median) = (numbers.iter().sum::<i32>(), numbers[(numbers.len() - 1) / 2]);
            numbers.dedup();
            expected += &format!(" g {group} s {sum} m {median} d {}", numbers.len());
        }
        let head = format!("* LOAD 3 g n __key FILTER @n>={least}");
        let reducers =
            "REDUCE SUM 1 n AS s REDUCE QUANTILE 2 n 0.5 AS m REDUCE COUNT_DISTINCT 1 n AS d";
        assert_eq!(index.rows(&format!("{head} GROUPBY 1 @g {reducers}")), expected, "seed {seed}");

        rows.sort();
        let (offset, count, mut expected) =
            (rng.usize(..20), rng.usize(1..20), rows.len().to_string());
        for (group, number, key) in rows.iter().skip(offset).take(count) {
            expected += &format!(" g {} n {number} __key k{key}", group.0);
        }
        let line = format!("{head} SORTBY 3 @g DESC @n LIMIT {offset} {count}");
        assert_eq!(index.rows(&line), expected, "seed {seed}");
    }
}

fn pick<'a>(rng: &mut Rng, words: &'a str) -> &'a str {
    let words: Vec<_> = words.split(' ').collect();
    words[rng.usize(..words.len())]
}

fn expression(rng: &mut Rng, depth: usize) -> String {
    const OPERANDS: &str = "@n @g @x 0 -1.5 1e300 inf NULL '' 'a,b' '%s%' '%F%V' '1,2' \"\\\"\"";
    const UNARY: &str =
        "abs log exists upper strlen split to_str to_number timefmt day dayofyear !";
    const BINARY: &str = "contains startswith format split timefmt parsetime geodistance";
    let kind = if depth == 0 { 0 } else { rng.usize(..6) };
    let [a, b, c] =
        [0; 3].map(|_| if kind == 0 { String::new() } else { expression(rng, depth - 1) });
    match kind {
        0 | 1 => pick(rng, OPERANDS).to_owned(),
        2 => format!("({a}{}{b})", pick(rng, "+ - * / % ^ == != < >= && ||")),
        3 => format!("{}({a})", pick(rng, UNARY)),
        4 => format!("{}({a},{b})", pick(rng, BINARY)),
        _ => format!("{}({a},{b},{c})", pick(rng, "case substr split geodistance format")),
    }
}

fn clause(rng: &mut Rng) -> String {
    const REDUCERS: &str = "SUM AVG MIN STDDEV TOLIST COUNT_DISTINCT FIRST_VALUE";
    let (name, other) = (pick(rng, "@n @g @x"), pick(rng, "@n @g @x"));
    match rng.usize(..8) {
        0 | 1 => format!("APPLY {} AS {}", expression(rng, 2), &name[1..]),
        2 => format!("FILTER {}", expression(rng, 2)),
        3 => format!("SORTBY 3 {name} DESC {other} MAX {}", rng.usize(..4)),
        4 => format!("LIMIT {} {}", rng.usize(..3), pick(rng, "1 2 9223372036854775807")),
        5 => format!("GROUPBY 2 @g @x REDUCE {} 1 {name} AS n", pick(rng, REDUCERS)),
        6 => format!(
            "GROUPBY 1 @x REDUCE QUANTILE 2 {name} 1 AS n REDUCE RANDOM_SAMPLE 2 {other} 2 AS g"
        ),
        _ => pick(rng, "LOAD\t* ADDSCORES WITHCURSOR NOSORT COMBINE\tRRF\t2\tWINDOW\t1").to_owned(),
    }
}

#[test]
fn no_words_panic_and_pauses_change_no_reply() {
    const KEYS: &str = "i SCHEMA n NUMERIC g TAG v VECTOR FLAT 6 TYPE INT8 DIM 1 DISTANCE_METRIC L2\n\
        a n 1 g x,y v a\nb n -2.5 g x v b\nc n 1e18 g 13,52 v c";
    let (mut errors, mut results) = (0, 0);
    for seed in 0..150 {
        let (rng, mut input) = (&mut Rng::with_seed(seed), KEYS.as_bytes().to_vec());
        for _ in 0..10 {
            let head = pick(rng, "+\t* &\tSEARCH\t*\tVSIM\t@v\t$q\tKNN\t2\tK\t2\tPARAMS\t2\tq\tb");
            let clauses: Vec<_> = (0..rng.usize(1..4)).map(|_| clause(rng)).collect();
            let line = format!("\n{head} LOAD 2 n g APPLY split(@g) AS x {}", clauses.join(" "));
            let mut line = line.into_bytes();
            for _ in 0..rng.usize(..6).saturating_sub(3) {
                let place = rng.usize(3..line.len());
                match rng.bool() {
                    true => line[place] = line[rng.usize(3..line.len())],
                    false => line.truncate(place + 1),
                }
            }
            input.extend(line);
        }
        input.iter_mut().filter(|byte| **byte == b' ').for_each(|byte| *byte = b'\t');
        let replies = replay_searches(&input, u64::MAX);
        assert_eq!(replay_searches(&input, 10), replies, "seed {seed}");
        errors += replies.iter().filter(|it| it[0] == b'-').count();
        results += replies.iter().filter(|it| it[0] != b'-').count();
    }
    assert!(errors > 600 && results > 900, "{errors} errors and {results} results");
}
