//! `LCS`, with the replies of Redis 7.2.

use super::*;

#[test]
fn two_values_have_the_same_in_common_as_in_redis() {
    let mut client = Client::default();
    client.expect(&[
        // The examples of Redis's documentation.
        ("MSET a ohmytext b mynewtext", "+OK"),
        ("LCS a b", "$6 mytext"),
        ("LCS a b LEN", ":6"),
        ("LCS a b IDX", "*4 $7 matches *2 *2 *2 :4 :7 *2 :5 :8 *2 *2 :2 :3 *2 :0 :1 $3 len :6"),
        ("LCS a b IDX MINMATCHLEN 4", "*4 $7 matches *1 *2 *2 :4 :7 *2 :5 :8 $3 len :6"),
        (
            "LCS a b idx minmatchlen 4 withmatchlen",
            "*4 $7 matches *1 *3 *2 :4 :7 *2 :5 :8 :4 $3 len :6",
        ),
        ("LCS a b IDX MINMATCHLEN 5", "*4 $7 matches *0 $3 len :6"),
        ("LCS a b IDX MINMATCHLEN -5 WITHMATCHLEN", {
            "*4 $7 matches *2 *3 *2 :4 :7 *2 :5 :8 :4 *3 *2 :2 :3 *2 :0 :1 :2 $3 len :6"
        }),
        // A part ends where one of the values has something else in between.
        ("MSET a ab b axb", "+OK"),
        ("LCS a b", "$2 ab"),
        ("LCS a b IDX", "*4 $7 matches *2 *2 *2 :1 :1 *2 :2 :2 *2 *2 :0 :0 *2 :0 :0 $3 len :2"),
        ("LCS b a IDX", "*4 $7 matches *2 *2 *2 :2 :2 *2 :1 :1 *2 *2 :0 :0 *2 :0 :0 $3 len :2"),
        // Either byte would do. Redis takes the one that comes first in the second value.
        ("MSET a ab b ba", "+OK"),
        ("LCS a b", "$1 b"),
        ("LCS b a", "$1 a"),
        // Each byte counts once.
        ("MSET a aa b a", "+OK"),
        ("LCS a b", "$1 a"),
        ("LCS b a", "$1 a"),
        ("LCS a nothing", "$0"),
        ("LCS nothing a", "$0"),
        ("LCS nothing a LEN", ":0"),
        ("LCS a nothing IDX", "*4 $7 matches *0 $3 len :0"),
        ("LCS a b LEN IDX", {
            "-ERR If you want both the length and indexes, please just use IDX."
        }),
        ("LCS a b MINMATCHLEN", "-ERR syntax error"),
        ("LCS a b MINMATCHLEN x", "-ERR value is not an integer or out of range"),
        ("LCS a b SHORTEST", "-ERR syntax error"),
    ]);
    client.version = Version::Resp3;
    client.expect(&[("LCS a a IDX", "%2 $7 matches *1 *2 *2 :0 :1 *2 :0 :1 $3 len :2")]);
}

/// More would keep the node from everything else for too long.
#[test]
fn the_product_of_both_lengths_is_limited() {
    let mut client = Client::default();
    client.ask(&format!("SET a {}", "a".repeat(8192)));
    client.ask(&format!("SET b {}", "b".repeat(16384)));
    client.expect(&[
        ("LCS a b LEN", ":0"),
        ("APPEND b b", ":16385"),
        ("LCS a b LEN", {
            "-ERR LCS of 8192 and 16385 bytes: the product of both lengths, with the shorter one \
             rounded up to a multiple of 64, may be up to 134217728"
        }),
    ]);
}
