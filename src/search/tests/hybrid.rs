//! What `FT.HYBRID` means.

use super::{flat, floats, sandbox, split};
use crate::set_execution_time;
use raftkv_util::resp::Version;
use std::time::Duration;

fn reply(metric: &str, line: &str, version: Version) -> Vec<u8> {
    let vector = format!("v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC {metric}");
    let mut index = sandbox(&format!("i SCHEMA t TEXT g TAG {vector}"));
    for (key, text, group, place) in
        [("a", "red red", "x", 3.0), ("b", "red", "y", 1.0), ("c", "blue", "x", 2.0)]
    {
        let values = [b"t", text.as_bytes(), b"g", group.as_bytes(), b"v", &floats(&[place])];
        index.write(key.as_bytes(), &values);
    }
    let probe = floats(&[1.0]);
    index.aggregate(&[split(line), split("PARAMS 2 q"), vec![&probe]].concat(), true, version)
}

fn results(metric: &str, line: &str) -> String {
    let reply = flat(&reply(metric, line, Version::Resp2)).replace("+total_results ", "");
    reply.replace(" +results", "").replace(" +warnings +execution_time 0", "")
}

#[test]
fn ranks_or_scores_are_fused_and_clauses_follow() {
    for (options, expected) in [
        (
            "KNN 2 K 2",
            "3 __key b __score 0.032522474881 __key a __score 0.016393442623 \
             __key c __score 0.0161290322581",
        ),
        ("COMBINE RRF 4 CONSTANT 1 WINDOW 1", "2 __key a __score 0.5 __key b __score 0.5"),
        (
            "COMBINE LINEAR 4 ALPHA 1 BETA 10",
            "3 __key b __score 11 __key c __score 5 __key a __score 4",
        ),
        (
            "RANGE 2 RADIUS 1 FILTER @g:{x} YIELD_SCORE_AS s LOAD 1 @t",
            "3 t red red s 0.5 t blue t red",
        ),
        (
            "FILTER 3 @g:{y} POLICY ADHOC COMBINE LINEAR 2 YIELD_SCORE_AS f LIMIT 0 1",
            "2 __key b f 1",
        ),
        ("COMBINE RRF 4 CONSTANT 1 WINDOW 1 YIELD_SCORE_AS f", "2 __key a f 0.5 __key b f 0.5"),
        ("GROUPBY 1 @g REDUCE COUNT 0 AS n LOAD 1 @g SORTBY 2 @n DESC", "2 g x n 2 g y n 1"),
        ("LOAD 1 @g FILTER @g=='x' SORTBY 2 @__key DESC LIMIT 0 1", "2 g x"),
    ] {
        let line = format!("SEARCH red SCORER DISMAX VSIM @v $q {options}");
        assert_eq!(results("L2", &line), expected, "{options}");
    }
    let line = "SEARCH none VSIM @v $q KNN 2 K 2 COMBINE LINEAR 4 ALPHA 0 BETA 1";
    assert_eq!(results("IP", line), "2 __key a __score 2 __key c __score 1.5");
}

#[test]
fn tags_select_but_do_not_score() {
    let options = "SCORER DISMAX VSIM @v $q KNN 2 K 1 COMBINE LINEAR 4 ALPHA 1 BETA 0";
    for tags in ["@g:{x}", "@g:{w'x*'|z}=>{$weight:2}"] {
        let found = results("L2", &format!("SEARCH ({tags})(red|blue) {options}"));
        assert_eq!(found, "3 __key a __score 2 __key c __score 1 __key b __score 0", "{tags}");
    }
}

#[test]
fn a_vector_without_a_cosine_adds_nothing_to_the_score() {
    let mut index =
        sandbox("i SCHEMA t TEXT v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC COSINE");
    let probe = floats(&[1.0]);
    index.write(b"zero", &[b"t", b"red", b"v", &floats(&[0.0])]);
    index.write(b"near", &[b"t", b"red", b"v", &probe]);
    let line = "SEARCH red SCORER DISMAX VSIM @v $q COMBINE LINEAR 4 ALPHA 1 BETA 1 PARAMS 2 q";
    let reply = flat(&index.aggregate(&[split(line), vec![&probe]].concat(), true, Version::Resp2));
    assert!(reply.contains("__key near __score 2 __key zero __score 1 "), "{reply}");
}

#[test]
fn what_is_wrong_or_missing_is_named() {
    for (line, error) in [
        ("SEARCH red VSIM @t $q", "Expected a VECTOR field `t`"),
        ("SEARCH red VSIM @v $p", "No such parameter `p`"),
        ("SEARCH red VSIM @v $q KNN 2 K 0", "Invalid K value"),
        ("SEARCH red VSIM @v $q COMBINE LINEAR 2 ALPHA 1", "Missing value for BETA"),
        ("SEARCH red VSIM @v $q WITHCURSOR", "WITHCURSOR in FT.HYBRID is not supported"),
        ("SEARCH red YIELD_SCORE_AS s VSIM @v $q YIELD_SCORE_AS s", "specified more than once"),
    ] {
        assert!(results("L2", line).contains(error), "{line}");
    }
}

#[test]
fn the_reply_is_a_map_that_gets_its_time() {
    let mut reply = reply("L2", "SEARCH red VSIM @v $q LOAD 1 @g LIMIT 0 1", Version::Resp3);
    set_execution_time(&mut reply, Duration::from_micros(1500));
    assert_eq!(
        String::from_utf8(reply).unwrap().replace("\r\n", " "),
        "%4 +total_results :3 +results *1 %1 $1 g $1 y +warnings *0 +execution_time ,1.5 "
    );
}

#[test]
fn equal_keys_of_one_transaction_come_in_the_order_of_their_counter() {
    let mut index = sandbox("i SCHEMA g TAG v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2");
    let vector = floats(&[1.0]);
    index.is_in_transaction = true;
    for key in ["k:2", "k:7", "k:12"] {
        index.write(key.as_bytes(), &[b"g", b"x", b"v", &vector]);
    }
    assert_eq!(index.ask("@g:{x}", "NOCONTENT"), "3 k:2 k:7 k:12");
    let line = "SEARCH @g:{x} VSIM @v $q COMBINE LINEAR 0 LOAD 1 @__key PARAMS 2 q";
    let reply =
        flat(&index.aggregate(&[split(line), vec![&vector]].concat(), true, Version::Resp2));
    assert!(reply.contains("__key k:2 __key k:7 __key k:12"), "{reply}");
}
