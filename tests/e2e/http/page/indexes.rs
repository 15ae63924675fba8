//! Search indexes in the metrics and on the page.

use super::Seen;
use super::data::{one_node, read};
use crate::support::processes::Cluster;
use crate::support::processes::http::metrics;
use crate::support::resp::Resp;

/// The index has one key, and leaves out two.
fn with_books() -> (Cluster, Resp) {
    let cluster = one_node(&[]);
    let mut redis = Resp::connect(&cluster, 0);
    redis.expect(&[
        ("HSET book:1 year 1999", ":1"),
        ("HSET book:2 year never", ":1"),
        ("FT.CREATE <b>ooks PREFIX 1 book: SCHEMA year NUMERIC", "+OK"),
        ("HSET book:3 year soon", ":1"),
        ("FT.SEARCH <b>ooks * LIMIT 0 0", "[:1]"),
    ]);
    (cluster, redis)
}

#[test]
fn a_key_counts_as_left_out_until_it_is_mended_or_gone() {
    let (cluster, mut redis) = with_books();
    for (line, expected) in [
        ("HSET book:2 year still-never", [1.0, 2.0]),
        ("HSET book:2 year 2011", [2.0, 1.0]),
        ("HSET book:1 year lost", [1.0, 2.0]),
        ("DEL book:3", [1.0, 1.0]),
        ("SET book:1 text", [1.0, 0.0]),
    ] {
        redis.pipeline(&[line, "FT.SEARCH <b>ooks *"]);
        let all = metrics(&cluster, 0);
        let of = |name| all[&format!("raftkv_search_index_{name}{{index=\"<b>ooks\"}}")];
        assert_eq!(["keys", "left_out_keys"].map(of), expected, "{line}");
        assert!(of("built_ratio") == 1.0 && of("bytes") > 0.0);
    }
}

#[test]
fn indexes_of_any_number_and_any_names_have_a_bounded_number_of_series() {
    let (cluster, mut redis) = with_books();
    let name = |number| format!("!\"\\\n{}{number}", "n".repeat(200));
    for number in 0..120 {
        redis.send(&["FT.CREATE", &name(number), "PREFIX", "1", "none:", "SCHEMA", "a", "TAG"]);
        assert_eq!(redis.hear(), "+OK");
    }
    redis.expect(&[("FT.SEARCH <b>ooks * LIMIT 0 0", "[:1]")]);
    let all = metrics(&cluster, 0);
    let series: Vec<_> =
        all.keys().filter(|it| it.starts_with("raftkv_search_index_keys")).collect();
    assert_eq!((series.len(), all["raftkv_search_indexes"]), (100, 121.0));
    assert!(
        series[0].starts_with(r#"raftkv_search_index_keys{index="!\"\\\\\\x0annn"#),
        "{series:?}"
    );
    assert_eq!(all["raftkv_search_index_left_out_keys{index=\"<b>ooks\"}"], 2.0);
    assert_eq!(read(&cluster, "/status.json").at("search").at("indexes").list().len(), 100);
}

#[test]
#[ignore = "needs chromium"]
fn a_browser_shows_each_index_with_the_keys_that_it_leaves_out() {
    let (cluster, _) = with_books();
    let seen = Seen::of(&cluster, 0);
    seen.assert_quiet(&cluster.address(0));
    let cells = "&lt;b&gt;ooks</span></td><td>✓ built</td><td>1</td><td class=\"bad\">2</td>";
    assert!(seen.inside("indexes-rows").contains(cells), "{}", seen.inside("indexes-rows"));
}
