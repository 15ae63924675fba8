//! What definitions, queries and options mean.

use super::{flat, floats, sandbox, split};
use crate::Definition;
use crate::sandbox::Sandbox;
use raftkv_util::resp::Version;

fn houses() -> Sandbox {
    let mut index = sandbox("h SCHEMA t TEXT c TAG n NUMERIC g GEO");
    index.set(
        "1",
        &["t", "The runner runs to the red house", "c", "x, Y", "n", "1", "g", "13.4,52.5"],
    );
    index.set("2", &["t", "running houses", "c", "x", "n", "2", "g", "2.35,48.85"]);
    index.set("3", &["t", "a house, red", "c", "z", "n", "4.50"]);
    index
}

/// The figures are those of Redis with RediSearch 8.4.10.
#[test]
fn scores_are_those_of_redis() {
    let mut index = houses();
    let mut scores =
        |query, scorer| index.ask(query, &format!("WITHSCORES NOCONTENT SCORER {scorer}"));
    assert_eq!(scores("run", "BM25STD"), "2 2 0.5235483641776448 1 0.3901917033780118");
    assert_eq!(
        scores("house", "BM25STD"),
        "3 3 0.672292244038961 1 0.5010479906310616 2 0.14874387986131624"
    );
    assert_eq!(
        scores("house", "BM25"),
        "3 1 0.6249999829257533 3 0.6249999829257533 2 0.31249999146287666"
    );
    assert_eq!(scores("house", "TFIDF"), "3 1 2 3 2 2 1");
}

#[test]
fn weights_and_own_scores_change_the_order() {
    let mut index = sandbox("i SCORE_FIELD s SCHEMA a TEXT b TEXT WEIGHT 5");
    index.set("1", &["a", "cat", "b", "dog"]);
    index.set("2", &["a", "dog", "b", "cat"]);
    assert_eq!(index.ask("cat", "NOCONTENT"), "2 2 1");
    assert_eq!(index.ask("(@a:cat)=>{$weight: 9} | @b:cat", "NOCONTENT DIALECT 2"), "2 1 2");
    index.set("2", &["a", "dog", "b", "cat", "s", "0.1"]);
    assert_eq!(index.ask("cat", "NOCONTENT"), "2 1 2");
}

#[test]
fn each_kind_of_term_finds_its_keys() {
    let mut index = houses();
    for (query, expected) in [
        ("houses", "1 2 3"),
        ("\"houses\"", "2"),
        ("'red house'", "1"),
        ("\"runs to the red\"", "1"),
        ("(house red)=>{$slop: 0}", "1 3"),
        ("(house red)=>{$slop: 0; $inorder: true}", "3"),
        ("(runner house)=>{$slop: 1}", ""),
        ("(runner house)=>{$slop: 2}", "1"),
        ("the", ""),
        ("the @c:{z}", "3"),
        ("r*", ""),
        ("*ner", "1"),
        ("w'r?n*g'", "2"),
        ("%hause%", "1 3"),
        ("%%hauses%%", "1 2 3"),
        ("@c:{ y | \"Z\" }", "1 3"),
        ("@n:[2]", "2"),
        ("@n:[-inf (2]", "1"),
        ("@n!=2", "1 3"),
        ("@n>=4.5e0", "3"),
        ("@g:[13 52 100 km]", "1"),
        ("@g:[13 52 600 mi]", "1 2"),
        ("", ""),
    ] {
        assert_eq!(index.find(query), expected, "{query}");
    }
}

#[test]
fn the_dialects_bind_differently() {
    let mut index = houses();
    for (query, old, modern) in [
        ("@c:{x} @n:[1 1] | @c:{z}", "1", "1 3"),
        ("-runner red", "2 3", "3"),
        ("@nothing:{a}", "", "-Unknown field at offset 0 near nothing"),
        ("@n:{a}", "", "-Expected a TAG field at offset 0 near n"),
        ("@c:{}", "-Syntax error at offset 4 near c", "-Syntax error at offset 4 near c"),
    ] {
        assert_eq!([index.find_with(query, ""), index.find(query)], [old, modern], "{query}");
    }
}

#[test]
fn a_phrase_that_is_copied_from_a_text_finds_it() {
    let mut index = sandbox("i SCHEMA t TEXT");
    let text =
        r"COVID-19 hit +5 on 2020-03-11, Python 3.11 costs $9 (1e-3 -inf) w'x' a\-b @you 5*3";
    index.set("1", &["t", text]);
    index.set("2", &["t", "19 covid 11 3 python"]);
    let words: Vec<_> = text.split(' ').collect();
    for phrase in words.windows(2).map(|pair| pair.join(" ")).chain(["covid-19".into()]) {
        assert_eq!(index.find(&format!("@t:\"{phrase}\"")), "1", "{phrase}");
    }
    assert_eq!(index.find("'python 3.11'"), "1");
}

#[test]
fn the_name_of_a_key_can_be_returned() {
    let mut hashes = sandbox("i SCHEMA t TEXT");
    hashes.set("1", &["t", "x"]);
    hashes.set("2", &["t", "x", "__key", "own"]);
    assert_eq!(hashes.ask("*", "RETURN 4 __key AS id t"), "2 1 id 1 t x 2 id own t x");
    let mut documents = sandbox("j ON JSON SCHEMA $.t AS t TEXT");
    documents.set("1", &[r#"{"t":"x","__key":"own"}"#]);
    for dialect in 1..=3 {
        assert_eq!(documents.ask("*", &format!("RETURN 1 __key DIALECT {dialect}")), "1 1 __key 1");
    }
}

#[test]
fn documents_are_sorted_by_their_bytes() {
    for kind in ["TEXT", "TEXT SORTABLE", "TAG SORTABLE"] {
        let mut index = sandbox(&format!("j ON JSON SCHEMA $.t AS t {kind}"));
        for name in ["banana", "Cherry", "apple"] {
            index.set(name, &[&format!(r#"{{"t":"{name}"}}"#)]);
        }
        assert_eq!(index.ask("*", "SORTBY t NOCONTENT"), "3 Cherry apple banana", "{kind}");
    }
}

#[test]
fn long_texts_are_sorted_by_all_their_bytes() {
    // The escape of a line break begins with a higher byte than `A`.
    let endings = [("4", "b", "b"), ("2", "\n", "\\n"), ("1", "", ""), ("3", "A", "A")];
    for length in [4095, 4096, 9000] {
        let mut hashes = sandbox("i SCHEMA t TEXT");
        let mut documents = sandbox("j ON JSON SCHEMA $.t AS t TAG");
        let start = "x".repeat(length);
        for (key, plain, escaped) in endings {
            hashes.set(key, &["t", &format!("{start}{plain}")]);
            documents.set(key, &[&format!(r#"{{"t":["{start}{escaped}"]}}"#)]);
        }
        for index in [&mut hashes, &mut documents] {
            assert_eq!(index.ask("*", "SORTBY t NOCONTENT"), "4 1 2 3 4");
            assert_eq!(index.ask("*", "SORTBY t DESC NOCONTENT LIMIT 1 2"), "4 3 2");
        }
    }
}

#[test]
fn options_of_a_search_are_obeyed() {
    let mut index = houses();
    for (query, options, expected) in [
        ("houses", "VERBATIM", "2"),
        ("the red", "NOSTOPWORDS", ""),
        ("red house", "INORDER", "1"),
        ("house", "INKEYS 3 3 2 9", "2 3"),
        ("house", "INFIELDS 1 c", ""),
        ("house", "FILTER n (1 +inf GEOFILTER g 2 48 200 km", "2"),
        ("@n:[$low 9] @c:{$tag}", "PARAMS 4 low (1 tag X DIALECT 2", "2"),
    ] {
        assert_eq!(index.find_with(query, options), expected, "{options}");
    }
    assert_eq!(
        index.ask("*", "SORTBY t DESC RETURN 4 n AS m lacking LIMIT 1 2"),
        "3 3 m 4.5 1 m 1"
    );
    assert_eq!(index.ask("@c:{z}", "SORTBY n"), "1 3 n 4.5 t a house, red c z");
    assert_eq!(index.ask("*", "LIMIT 0 0"), "3");
}

#[test]
fn options_of_a_definition_are_obeyed() {
    let mut index = sandbox(
        "i STOPWORDS 1 Cat SCHEMA a TEXT NOSTEM INDEXEMPTY b TAG SEPARATOR ; CASESENSITIVE \
         c TEXT SORTABLE NOINDEX d TEXT SORTABLE UNF",
    );
    index.set("1", &["a", "the cat runs\nfar\\-off", "b", "A,b;c", "c", "ant", "d", "ant"]);
    index.set("2", &["a", "", "c", "Bee", "d", "Bee"]);
    let queries =
        ["the", "cat", "@a:run", "far\\-off", "@b:{A\\,b}", "@b:{C}", "@c:bee", "@a:\"\""];
    assert_eq!(queries.map(|it| index.find(it)), ["1", "", "", "1", "1", "", "", "2"]);
    assert_eq!(
        ["c", "d"].map(|it| index.ask("*", &format!("NOCONTENT SORTBY {it}"))),
        ["2 1 2", "2 2 1"]
    );
}

#[test]
fn a_value_of_the_wrong_type_keeps_its_key_out_of_the_index() {
    let mut index = sandbox(
        "j ON JSON SCHEMA $.t AS t TAG $.n AS n NUMERIC \
         $.v AS v VECTOR FLAT 6 TYPE INT8 DIM 2 DISTANCE_METRIC L2",
    );
    let wrong = [r#"{"t":7}"#, r#"{"n":"7"}"#, r#"{"t":{}}"#, r#"{"v":[1]}"#, r#"{"v":[1,300]}"#];
    for document in wrong {
        index.set("k", &[r#"{"t":[true,null],"n":[1,2],"v":[[1,2],[5,5]]}"#]);
        assert_eq!(
            index.ask_near("@t:{true} @n:[2 2] @v:[VECTOR_RANGE 0 $q]", &[5, 5], "NOCONTENT"),
            "1 k"
        );
        index.set("k", &[document]);
        assert_eq!(index.find("*"), "", "{document}");
    }
    assert!(flat(&index.index.info(Version::Resp2, 1.0)).contains("+hash_indexing_failures 5"));
}

#[test]
fn a_reply_has_distances_and_json_values_in_both_versions() {
    let mut index = sandbox(
        "j ON JSON SCHEMA $.v AS v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC COSINE",
    );
    index.set("1", &[r#"{"v":[0.6,0.8],"s":"a\"b","z":null}"#]);
    index.set("2", &[r#"{"v":[1,0]}"#]);
    let reply = index.ask_near(
        "*=>[KNN 2 @v $q AS d]",
        &floats(&[1.0, 0.1]),
        "SORTBY d RETURN 3 $.s $.z d",
    );
    assert_eq!(reply, "2 2 d 0.00496286153793 1 d 0.32337474823 $.s a\"b $.z $-1");
    let reply = index.search(&split("* WITHSCORES LIMIT 1 1"), Version::Resp3);
    let expected = "%5 +attributes *0 +format +STRING +results *1 %4 +id $1 2 +score ,0 \
                    +extra_attributes %1 $1 $ $11 {\"v\":[1,0]} +values *0 \
                    +total_results :2 +warning *0 ";
    assert_eq!(String::from_utf8_lossy(&reply), expected.replace(' ', "\r\n"));
}

/// The words are part of the log's format.
#[test]
fn the_canonical_words_name_every_default() {
    let words = "i NOHL STOPWORDS 2 B a SCHEMA t TEXT SORTABLE NOSTEM c TAG n NUMERIC SORTABLE NOINDEX \
                 v VECTOR hnsw 8 DIM 3 TYPE float16 INITIAL_CAP 9 DISTANCE_METRIC ip INDEXMISSING";
    let canonical = Definition::parse(&split(words)).unwrap().words().join(&b' ');
    let expected = "i ON HASH PREFIX 1  SCORE 1 STOPWORDS 2 a b NOHL SCHEMA t AS t TEXT WEIGHT 1 NOSTEM \
                    SORTABLE c AS c TAG SEPARATOR , n AS n NUMERIC SORTABLE UNF NOINDEX v AS v \
                    VECTOR HNSW 14 TYPE FLOAT16 DIM 3 DISTANCE_METRIC IP M 16 \
                    EF_CONSTRUCTION 200 EF_RUNTIME 10 EPSILON 0.01 INDEXMISSING";
    assert_eq!(String::from_utf8_lossy(&canonical), expected);
}

#[test]
fn what_is_left_out_is_refused_by_name() {
    let is_refused = |error: &str, name: &str| {
        error.contains(name) && error.ends_with("not supported; not done")
    };
    for option in
        ["FILTER x", "TEMPORARY 9", "LANGUAGE hindi", "LANGUAGE_FIELD l", "SKIPINITIALSCAN"]
    {
        let error = Definition::parse(&split(&format!("i {option} SCHEMA t TEXT"))).unwrap_err();
        assert!(is_refused(&error, option.split(' ').next().unwrap()), "{error}");
    }
    for kind in ["TEXT PHONETIC", "GEOSHAPE", "VECTOR SVS-VAMANA"] {
        let error = Definition::parse(&split(&format!("i SCHEMA t {kind}"))).unwrap_err();
        assert!(is_refused(&error, kind.split(' ').next_back().unwrap()), "{error}");
    }
    for option in ["SUMMARIZE", "WITHSORTKEYS", "SCORER HAMMING", "DIALECT 4", "LANGUAGE irish"] {
        let error = houses().ask("house", option);
        assert!(is_refused(&error, option), "{error}");
    }
}

#[test]
fn only_the_strings_of_one_field_lie_far_apart() {
    let mut index = sandbox("i ON JSON SCHEMA $.a AS a TEXT $.b AS b TEXT");
    index.set("k", &[r#"{"a":["red","hat"],"b":"shop"}"#]);
    let mut find = |query, slop| index.find_with(query, &format!("SLOP {slop}"));
    assert_eq!([find("red hat", 98), find("red hat", 99), find("hat shop", 0)], ["", "k", "k"]);
}

#[test]
fn a_word_is_not_near_to_itself() {
    let mut index = sandbox("i SCHEMA t TEXT");
    for (key, text) in [("1", "red"), ("2", "red blue"), ("3", "red red")] {
        index.set(key, &["t", text]);
    }
    let found =
        ["red red", "re* red", "red red blue"].map(|it| index.find_with(it, "SLOP 0 DIALECT 2"));
    assert_eq!(found, ["3", "3", "2"]);
}

#[test]
fn the_rarity_of_the_older_scorers_counts_one_more_key() {
    let mut index = sandbox("i SCHEMA t TEXT");
    index.set("a", &["t", "red"]);
    index.set("b", &["t", "blue"]);
    assert_eq!(index.ask("red", "NOCONTENT WITHSCORES SCORER TFIDF"), "1 a 2");
}

#[test]
fn the_distance_of_words_counts_in_an_optional_query_and_not_before_knn() {
    let mut index =
        sandbox("i SCHEMA t TEXT v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2");
    let vector = floats(&[1.0]);
    index.write(b"a", &[b"t", b"red old fox hat", b"v", &vector]);
    index.write(b"b", &[b"t", b"dog", b"v", &vector]);
    let mut ask = |query| index.ask_near(query, &vector, "NOCONTENT WITHSCORES SCORER TFIDF");
    assert_eq!(ask("red|hat"), "1 a 1.3333333333333333");
    assert_eq!(ask("~(red|hat)"), "2 a 1.3333333333333333 b 0");
    assert_eq!(ask("(red|hat)=>[KNN 1 @v $q]"), "1 a 4");
}
