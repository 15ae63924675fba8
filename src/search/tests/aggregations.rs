//! What the clauses, reducers and functions of `FT.AGGREGATE` mean, and its limits.

use super::{flat, floats, sandbox, split};
use crate::Search;
use crate::sandbox::Sandbox;
use raftkv_util::resp::Version;

impl Sandbox {
    /// In `line`, `~` stands for a space within a word.
    pub(super) fn rows_in(&mut self, line: &str, version: Version) -> Vec<u8> {
        let words: Vec<_> = line.split(' ').map(|word| word.replace('~', " ")).collect();
        self.aggregate(&Vec::from_iter(words.iter().map(|it| it.as_bytes())), false, version)
    }

    pub(super) fn rows(&mut self, line: &str) -> String {
        flat(&self.rows_in(line, Version::Resp2))
    }

    fn check(&mut self, cases: &[(&str, &str)]) {
        for (line, expected) in cases {
            assert_eq!(self.rows(line), *expected, "{line}");
        }
    }
}

fn shop() -> Sandbox {
    let mut index = sandbox("i SCHEMA brand TAG SORTABLE price NUMERIC SORTABLE title TEXT");
    index.set("d", &["brand", "Ace", "price", "10", "title", "red shoes", "tags", "a, b"]);
    index.set("c", &["brand", "ACE", "price", "3", "title", "red hat", "tags", "b"]);
    index.set("b", &["brand", "Bo", "price", "8", "title", "blue hat", "tags", ""]);
    index.set("a", &["title", "sock"]);
    index
}

#[test]
fn clauses_load_filter_sort_and_limit() {
    shop().check(&[
        ("* LOAD 1 @__key", "4 __key d __key c __key b __key a"),
        ("hat LOAD 4 brand AS b @none", "2 b ACE b Bo"),
        ("sock LOAD * APPLY 1 AS one", "1 one 1 title sock"),
        ("red SORTBY 1 @brand LOAD * GROUPBY 1 @brand", "2 brand ACE brand Ace"),
        ("* SORTBY 2 @price DESC", "4 price 10 price 8 price 3"),
        ("* SORTBY 3 @brand @price ASC MAX 2", "4 brand ace price 3 brand ace price 10"),
        ("* LIMIT 1 2 SORTBY 1 @title", "4 title red hat title red shoes"),
        (
            "* LOAD 1 __key SORTBY 2 @brand DESC",
            "4 __key b brand bo __key c brand ace __key d brand ace __key a",
        ),
        ("* FILTER exists(@price)&&@price>3 LIMIT 1 5", "2 price 8"),
        ("* SORTBY 1 @price MAX 2 FILTER @price>3", "3 price 8"),
        ("* LIMIT 0 0", "4"),
        ("shoes APPLY @price/4 APPLY @price*2 AS price", "1 price 20 @price/4 2.5"),
        ("shoes ADDSCORES SCORER DOCSCORE", "1 __score 1"),
        ("@price:[$low~9] PARAMS 2 low 4 DIALECT 2 LOAD 1 title", "1 title blue hat"),
    ]);
}

#[test]
fn groups_are_reduced_exactly() {
    let mut index = shop();
    for (reducer, value) in [
        ("COUNT 0", "4"),
        ("SUM 1 @price", "21"),
        ("AVG 1 price", "7"),
        ("MIN 1 @price", "3"),
        ("MAX 1 @title", "-inf"),
        ("SUM 1 @title", "nan"),
        ("STDDEV 1 @price", "3.60555127546"),
        ("QUANTILE 2 @price 0.5", "8"),
        ("QUANTILE 2 @price 0", "3"),
        ("COUNT_DISTINCT 1 @brand", "2"),
        ("TOLIST 1 @brand", "ace bo"),
        ("FIRST_VALUE 1 @title", "red shoes"),
        ("FIRST_VALUE 3 @title BY @price", "red hat"),
        ("FIRST_VALUE 4 @title BY @brand DESC", "blue hat"),
    ] {
        let line = format!("* GROUPBY 0 REDUCE {reducer} AS x");
        assert_eq!(index.rows(&line), format!("1 x {value}"), "{reducer}");
    }
    let sample = index.rows("* GROUPBY 0 REDUCE RANDOM_SAMPLE 2 @price 2 AS x");
    let sample: Vec<_> = sample.split(' ').skip(2).collect();
    assert!(
        sample.len() == 2 && sample.iter().all(|it| ["3", "8", "10"].contains(it)),
        "{sample:?}"
    );
    index.check(&[
        ("* GROUPBY 1 @brand REDUCE COUNT 0 AS n", "3 brand $-1 n 1 brand ace n 2 brand bo n 1"),
        ("red LOAD 1 brand GROUPBY 1 @brand", "2 brand ACE brand Ace"),
        ("red GROUPBY 0 REDUCE Sum 1 @price", "1 __generated_aliassumprice 13"),
        ("none GROUPBY 0 REDUCE COUNT 0", "0"),
        (
            "red|blue LOAD 1 tags APPLY split(@tags) AS t GROUPBY 1 @t REDUCE COUNT 0 AS n",
            "3 t $-1 n 1 t a n 1 t b n 2",
        ),
        (
            "shoes APPLY split('a,b') AS x APPLY split('1,2') AS y GROUPBY 2 @x @y",
            "4 x a y 1 x a y 2 x b y 1 x b y 2",
        ),
        (
            "* GROUPBY 1 @brand REDUCE COUNT 0 AS n GROUPBY 1 @n REDUCE COUNT 0 AS m SORTBY 1 @m",
            "2 n 2 m 1 n 1 m 2",
        ),
        (
            "* GROUPBY 1 @brand REDUCE AVG 1 @price AS x SORTBY 2 @x DESC",
            "3 brand bo x 8 brand ace x 6.5 brand $-1 x nan",
        ),
    ]);
}

#[test]
fn expressions_have_the_values_that_redis_gives() {
    let mut index = shop();
    for (expression, value) in [
        ("1+2*3-2^3^2/4%5", "4"),
        ("(1+2)*-3", "-9"),
        ("1/3", "0.333333333333"),
        ("1e-7", "1e-07"),
        ("2^62", "4611686018427387904"),
        ("0/0", "nan"),
        ("0/0==5", "0"),
        ("!1==2&&'a'<\"b\"", "1"),
        ("1||@price", "1"),
        ("0||''||NULL", "0"),
        ("'10'>9&&'10'<'9'&&'x'!=1&&NULL<-inf", "1"),
        ("case(exists(@price),@price,'none')", "none"),
        ("floor(sqrt(17))+ceil(log2(5))+abs(-1)+log(exp(2))", "10"),
        ("upper(substr('hello',1,-1))", "ELL"),
        ("substr('hello',-2,9)", "lo"),
        ("lower(1)", "$-1"),
        ("format('%s%%~%s~%s',1.5,'it\\'s',NULL)", "1.5% it's (null)"),
        ("contains('aabaaabaa','aabaa')+contains('ab','')*10", "32"),
        ("startswith('ab','a')+strlen('é')", "3"),
        ("split('xax;;b','~;','x')", "a b"),
        ("to_number(to_str(5))+1", "6"),
        ("geodistance('13.361389,38.115556',15.087269,37.502669)", "166274.26"),
        ("timefmt(1517417144)", "2018-01-31T16:45:44Z"),
        ("timefmt(1609459200,'%G-%V~%U~%j~%a~%B~%r')", "2020-53 00 001 Fri January 12:00:00 AM"),
        ("timefmt(-1,'%c')", "Wed Dec 31 23:59:59 1969"),
        ("parsetime('29~feb~24~1:02~PM','%d~%b~%y~%I:%M~%p')", "1709211720"),
        ("parsetime('2024-13-01','%F')", "$-1"),
        ("format('%s~%s',month(1709211720),day(1709211720))", "1706745600 1709164800"),
        ("year(1709211720)+monthofyear(1709211720)/10+dayofweek(1709211720)/100", "2024.14"),
        ("dayofyear(1709211720)+hour(3601)+minute(61)", "3719"),
    ] {
        assert_eq!(index.rows(&format!("sock APPLY {expression} AS x")), format!("1 x {value}"));
    }
}

#[test]
fn what_is_wrong_or_missing_is_named() {
    let mut index = shop();
    let (deep, long) = ("(".repeat(100_000), "1+".repeat(10_000));
    for (clauses, error) in [
        ("APPLY @title", "Property not loaded nor in pipeline: `title`"),
        ("APPLY @price+1", "consider using EXISTS if applicable for price"),
        ("APPLY 'a'+1", "Could not convert value to a number"),
        ("FILTER 'a'<1", "Error converting string"),
        ("FILTER 1<2<3", "Syntax error at offset 3"),
        ("FILTER 'a", "Syntax error at offset 0"),
        ("APPLY abs(1,2)", "Function 'abs' expects 1 arguments, but got 2"),
        ("APPLY matched_terms()", "matched_terms is not supported"),
        ("APPLY timefmt(1,'%Q')", "%Q in the format of a time is not supported"),
        ("GROUPBY 1 @none", "No such property `none`"),
        ("GROUPBY 1 @brand SORTBY 1 @price", "Property `price` not loaded nor in schema"),
        ("GROUPBY 1 @brand REDUCE COUNT 0 AS brand", "Property `brand` specified more than once"),
        ("GROUPBY 0 REDUCE HLL 1 @price", "REDUCE HLL is not supported"),
        ("GROUPBY 0 LOAD *", "LOAD cannot be applied after"),
        ("SORTBY 1 @price SORTBY 1 @brand", "Multiple SORTBY steps"),
        ("RETURN 1 title", "RETURN in FT.AGGREGATE is not supported"),
        (&format!("APPLY {deep}"), "levels; not done"),
        (&format!("APPLY {long}1"), "operators; not done"),
        (&format!("{}LOAD *", "FILTER 1 ".repeat(1024)), "reducers; not done"),
        (&format!("APPLY 'x' AS x{}", " APPLY format('%s%s',@x,@x) AS x".repeat(60)), "a row of"),
    ] {
        let reply = index.rows(&format!("* {clauses}"));
        assert!(reply.starts_with('-') && reply.contains(error), "{clauses:.80}: {reply}");
    }
}

#[test]
fn documents_give_their_first_match_or_in_dialect_3_all() {
    let mut index = sandbox("i ON JSON SCHEMA $.n[*] AS n NUMERIC $.s AS s TAG");
    index.set("k", &[r#"{"n":[2,1.5],"s":"é\"","b":true,"o":{"x":null}}"#]);
    index.check(&[
        (
            "* LOAD 6 n s $.b $.o $.o.x b APPLY @n+1 AS m",
            "1 n 2 s é\" $.b 1 $.o {\"x\":null} $.o.x $-1 m 3",
        ),
        ("* LOAD 1 n FILTER @n==2 DIALECT 3", "1 n [2,1.5]"),
    ]);
    assert!(index.rows("* LOAD *").starts_with(r#"1 $ {"n":[2,1.5],"#));
}

#[test]
fn an_array_counts_as_its_first_element_if_it_is_sortable_or_in_dialect_3() {
    let mut index = sandbox(
        "i ON JSON SCHEMA $.n AS n NUMERIC SORTABLE $.n[*] AS each NUMERIC SORTABLE \
         $.n AS plain NUMERIC",
    );
    for (key, document) in [("a", r#"{"n":[10,1]}"#), ("b", r#"{"n":[9]}"#), ("c", r#"{"n":3}"#)] {
        index.set(key, &[document]);
    }
    index.check(&[
        ("* SORTBY 1 @n", "3 n 3 n 9 n 10"),
        ("* FILTER @n>9 LOAD 1 n", "1 n [10,1]"),
        ("* GROUPBY 0 REDUCE SUM 1 @plain AS x DIALECT 3", "1 x 22"),
        ("* SORTBY 1 @plain DIALECT 3", "3 plain [3] plain [[9]] plain [[10,1]]"),
        ("* LOAD 2 n each DIALECT 3", "3 n [[10,1]] each [10,1] n [[9]] each 9 n 3"),
    ]);
    assert_eq!(
        index.ask("*", "SORTBY n RETURN 2 n each DIALECT 3"),
        "3 c n 3 b n [[9]] each 9 a n [[10,1]] each [10,1]"
    );
}

#[test]
fn a_sortable_field_with_null_has_no_value() {
    let mut index = sandbox("i ON JSON SCHEMA $.n AS n NUMERIC SORTABLE");
    for (key, document) in [("a", r#"{"n":2}"#), ("b", r#"{"n":null}"#), ("c", r#"{"n":1}"#)] {
        index.set(key, &[document]);
    }
    index.check(&[
        ("* SORTBY 1 @n", "3 n 1 n 2"),
        ("* FILTER exists(@n) GROUPBY 0 REDUCE COUNT 0 AS x", "1 x 2"),
        ("* FILTER exists(@n) GROUPBY 0 REDUCE COUNT 0 AS x DIALECT 3", "1 x 2"),
    ]);
}

#[test]
fn the_nearest_come_first_and_have_their_distances() {
    let mut index = sandbox("i SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2");
    for (key, place) in [(b"a", 3.0), (b"b", 1.0), (b"c", 2.0)] {
        index.write(key, &[b"v", &floats(&[place])]);
    }
    let (mut words, origin) = (split("DIALECT 2 LOAD 1 __key PARAMS 2 q"), floats(&[0.0]));
    words.insert(0, b"*=>[KNN 2 @v $q AS d]");
    words.push(&origin);
    assert_eq!(flat(&index.aggregate(&words, false, Version::Resp2)), "2 d 1 __key b d 4 __key c");
}

#[test]
fn replies_and_pages_have_the_shapes_of_redis() {
    let mut index = shop();
    let mut reply = |line, version| {
        String::from_utf8(index.rows_in(line, version)).unwrap().replace("\r\n", " ")
    };
    assert_eq!(
        reply("red GROUPBY 0 REDUCE TOLIST 1 @brand AS b", Version::Resp3),
        "%5 +attributes *0 +format +STRING +results *1 %2 +extra_attributes %1 $1 b *1 $3 ace \
         +values *0 +total_results :1 +warning *0 "
    );
    assert_eq!(
        reply("* LOAD 1 price WITHCURSOR COUNT 3", Version::Resp2),
        "*2 *4 :4 *2 $5 price $2 10 *2 $5 price $1 3 *2 $5 price $1 8 :1 *2 *2 :4 *0 :0 "
    );
}

#[test]
fn work_and_memory_follow_the_rows_and_no_slice_is_long() {
    let costs = |keys: usize, line: &str| {
        let mut index = sandbox("i SCHEMA n NUMERIC");
        (0..keys).for_each(|key| index.set(&format!("k{key}"), &["n", &key.to_string()]));
        let begun =
            Search::begin_aggregation(&index.index, &split(line), false, 0, Version::Resp2, 9999);
        let (mut search, mut slices, mut bytes) = (begun.unwrap(), 0, 0);
        let reply = loop {
            (slices, bytes) = (slices + 1, search.memory_bytes().max(bytes));
            if let Some(reply) = search.step(&index.keys, &mut 1000) {
                break reply;
            }
        };
        (slices, bytes, flat(&reply))
    };
    for line in ["* GROUPBY 1 @n REDUCE TOLIST 1 @n LIMIT 0 1", "* SORTBY 2 @n DESC"] {
        let (few, many) = (costs(200, line), costs(2000, line));
        assert!(few.0 > 100 && many.0 > 8 * few.0 && many.0 < 13 * few.0, "{few:?} {many:?}");
        assert!(many.1 > 3 * few.1 && many.1 < 15 * few.1, "{few:?} {many:?}");
    }
    assert!(
        costs(2000, "* LOAD *").2.starts_with("-ERR the reply would have more than 9999 bytes")
    );
}

#[test]
fn contains_pauses_also_while_one_byte_undoes_a_long_match() {
    let mut index = sandbox("i SCHEMA n TAG");
    let part = "a".repeat(200_000);
    index.set("k", &["n", "1", "part", &part, "whole", &format!("{part}ab{part}")]);
    index.slices = 0;
    let line = "* LOAD 2 part whole APPLY contains(@whole,@part) AS n GROUPBY 1 @n";
    assert_eq!(index.rows(line), "1 n 3");
    // 600,000 bytes are read, and the `b` takes 200,000 steps.
    assert!((780..1000).contains(&index.slices), "{}", index.slices);
}
