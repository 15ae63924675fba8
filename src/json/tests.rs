use super::path::{PATH_BYTES_MAX, PathError};
use super::select::TooCostly;
use super::*;

fn compacted(text: &str) -> Result<String, String> {
    let compact = finish(compact(text.as_bytes(), &Unpaced)).map_err(|error| error.to_string())?;
    Ok(String::from_utf8(compact.text).unwrap())
}

fn found(document: &str, path: &str) -> String {
    found_by(PathRules::Current, document, path)
}

fn found_by(rules: PathRules, document: &str, path: &str) -> String {
    let parsed = Path::parse(path.as_bytes()).expect(path);
    let values = finish(parsed.select(document.as_bytes(), rules, &Unpaced)).expect(path);
    let texts: Vec<_> = values.iter().map(|it| str::from_utf8(it.text()).unwrap()).collect();
    texts.join(" ")
}

/// The stored text is part of the log's format.
#[test]
fn each_value_has_one_spelling() {
    for (text, expected) in [
        (" { \"a\" : [ 1 , true , null ] ,\n\"b\" : { } } ", r#"{"a":[1,true,null],"b":{}}"#),
        (r#"{"b":1,"a":{"x":1,"x":[2]},"\u0062":{"c":3}}"#, r#"{"b":{"c":3},"a":{"x":[2]}}"#),
        (r#""\u00e9\/\u000A\u001F\ud83d\ude00\"\\""#, r#""é/\n\u001f😀\"\\""#),
        ("[2.0,3e2,-0,-0.0,0.10,1E+2,1e-400]", "[2.0,300.0,-0.0,-0.0,0.1,100.0,0.0]"),
        ("[1e21,1e16,1e15,0.000001,1e-5]", "[1e21,1e16,1000000000000000.0,1e-6,0.00001]"),
        (
            "[18446744073709551615,18446744073709551616]",
            "[18446744073709551615,1.8446744073709552e19]",
        ),
        ("[0.012345678901234567,0.9999999999999999]", "[0.012345678901234567,0.9999999999999999]"),
    ] {
        assert_eq!(compacted(text).as_deref(), Ok(expected));
    }
}

#[test]
fn what_is_no_json_is_refused_with_its_place() {
    assert_eq!(compacted("1e400").unwrap_err(), "number out of range at line 1 column 5");
    assert_eq!(compacted("{\"a\":").unwrap_err(), "EOF while parsing a value at line 1 column 5");
    assert_eq!(compacted("[1,\n NaN]").unwrap_err(), "expected value at line 2 column 2");
    let texts =
        r#"01 1. - .5 +1 1e tru nul1 [1,] [,1] [1}  {"a"} {"a":1,} {a:1} 1,2 [ " "\x" "\ud83d""#;
    for text in texts.split(' ').chain(["\"\n\"", "1 2", r#""\ude00\ud83d""#]) {
        assert!(compacted(text).is_err(), "{text}");
    }
    assert!(finish(compact(b"\"\xff\"", &Unpaced)).is_err());
    let nested = |depth| "[".repeat(depth) + &"]".repeat(depth);
    assert!(compacted(&nested(DEPTH_MAX)).is_ok());
    assert!(compacted(&nested(DEPTH_MAX + 1)).unwrap_err().contains("128 levels"));
}

#[test]
fn a_large_object_keeps_each_name_once() {
    let members =
        |value| (0..100).map(|it| format!("\"{it}\":{value}")).collect::<Vec<_>>().join(",");
    let text = format!("{{{},{}}}", members(1), members(2));
    assert_eq!(compacted(&text), Ok(format!("{{{}}}", members(2))));
}

#[test]
fn a_slice_may_end_anywhere_in_a_string() {
    for shift in 0..12 {
        let string = "x".repeat(shift) + &"😀\\\",é\\\\".repeat(4000);
        let text = format!("[\"{string}\",7]");
        assert_eq!(compacted(&text).as_ref(), Ok(&text));
        assert_eq!(found(&text, "$[1]"), "7");
    }
}

#[test]
fn paths_select_in_the_order_of_redis() {
    let document = r#"{"n":{"a":2},"a":[0,1,2.0,{"a":"x,]"}],"b-c:d":true,"q\"'":null,"max":1}"#;
    for (path, expected) in [
        (".", document),
        ("n.a", "2"),
        (".b-c:d", "true"),
        (r#"$['q"\'']"#, "null"),
        (r#"["n"].['a']"#, "2"),
        ("$..a", r#"[0,1,2.0,{"a":"x,]"}] 2 "x,]""#),
        ("$.a[-1].*", r#""x,]""#),
        ("$.a[2, 0, 9]", "2.0 0"),
        ("$.a[-1, 1, 'a', 0:1, 1, -9]", r#"{"a":"x,]"} 1 0 1 0"#),
        ("$['max', 0, 'none', 'n', 'max']", r#"1 {"a":2} 1"#),
        ("$.a[:-1:2]", "0 2.0"),
        ("$.a[-3:3]", "1 2.0"),
        ("$['max','n'][0]", ""),
        ("$.a[?(@>$.max)]", "2.0"),
        ("$.a[?(@==2 || @ >= 0 && @ < 1)]", "0 2.0"),
        ("$.a[?(!(@.a) && @ != 1)]", "0 2.0"),
        ("$..[?(@.a > 'x')].a", r#""x,]""#),
        (r#"$[?(@ == {"a": 2})]"#, r#"{"a":2}"#),
    ] {
        assert_eq!(found(document, path), expected, "{path}");
    }
}

#[test]
fn filters_follow_redis_and_entries_of_level_12_keep_their_rules() {
    let items = r#"[{"id":1,"t":["x","y"],"n":[1,5],"b":true},{"id":2,"t":["y"],"n":[3],"b":false},
        {"id":3,"t":["x"],"n":[],"b":null}]"#;
    let document = compacted(&format!(r#"{{"a":{items},"w":["z","x"],"m":[0,4],"s":1}}"#)).unwrap();
    for (test, current, at_level_12) in [
        ("@.t[*] == 'x'", "1 3", "3"),
        ("'x' == @.t[*]", "1 3", "3"),
        ("@.t[*] != 'x'", "2", "1 2"),
        ("!(@.t[*] == 'x')", "2", "1 2"),
        ("@.n[*] != 3", "1 3", "1 3"),
        ("@.n[*] > 4", "1", ""),
        ("@.n[*] >= 3", "1 2", "2"),
        ("@.n[0,1] < 2", "1", ""),
        ("@.n[0:] <= 3", "1 2", "2"),
        ("@..* == 5", "1", ""),
        ("@.n[?(@ > 0)] == 5", "1", ""),
        ("@.t[*] == $.w[*]", "1 3", ""),
        ("@.t[*] != $.w[*]", "2", "1 2 3"),
        ("@.n[*] > $.m[*]", "1 2", ""),
        ("@.n[*]", "1 2", "1 2"),
        ("$.w[*]", "1 2 3", ""),
        ("@.b > false", "1", ""),
        ("@.b <= null", "3", "3"),
        ("@.t == @.t", "1 2 3", "1 2 3"),
        ("@.t >= @.t", "", "1 2 3"),
        ("@.none == @.none", "", ""),
        ("@.id[?(@ == 1)]", "", "1"),
    ] {
        let path = format!("$.a[?({test})].id");
        let both =
            [PathRules::Current, PathRules::Level12].map(|it| found_by(it, &document, &path));
        assert_eq!(both, [current, at_level_12], "{test}");
    }
    for (path, current, at_level_12) in [("$.s[?(@ == 1)]", "", "1"), ("$.m[-3]", "0", "")] {
        let both = [PathRules::Current, PathRules::Level12].map(|it| found_by(it, &document, path));
        assert_eq!(both, [current, at_level_12], "{path}");
    }
}

#[test]
fn paths_have_limits() {
    let parse = |path: &str| Path::parse(path.as_bytes());
    for path in
        ["", "$.", "$..", "$[", "$[1", "$['a]", "$[::0]", "$.a b", "$[?(1)]", "$.a.length()"]
    {
        assert!(matches!(parse(path), Err(PathError::Syntax { .. })), "{path}");
    }
    assert_eq!(parse("$[?(@ =~ 'a')]"), Err(PathError::RegularExpression));
    assert_eq!(parse(&"a".repeat(PATH_BYTES_MAX + 1)), Err(PathError::TooLong));
    assert_eq!(parse(&format!("$[?{}", "(".repeat(1000))), Err(PathError::TooDeep));
    let deep = "[".repeat(100) + &"]".repeat(100);
    for step in ["..*", "[0,0]"] {
        let path = parse(&format!("${}", step.repeat(50))).unwrap();
        let selected = finish(path.select(deep.as_bytes(), PathRules::Current, &Unpaced));
        assert_eq!(selected.err(), Some(TooCostly));
    }
    let (pairs, zeros) = (parse("$[?($[*] < $[*])]").unwrap(), format!("[{}0]", "0,".repeat(999)));
    let selected = finish(pairs.select(zeros.as_bytes(), PathRules::Current, &Unpaced));
    assert_eq!(selected.err(), Some(TooCostly));
}

#[test]
fn escaped_strings_have_the_order_of_their_characters() {
    let mut rng = fastrand::Rng::with_seed(1);
    let mut any = |length_max: usize| -> String {
        let characters = ['\\', '\\', '"', '\n', '\u{1}', '\u{1f}', 'n', 'u', '0', 'A', 'é'];
        (0..rng.usize(..=length_max)).map(|_| rng.choice(characters).unwrap()).collect()
    };
    for round in 0..5000 {
        let start = any(if round % 10 == 0 { 400 } else { 3 });
        let (left, right) = (start.clone() + &any(3), start + &any(3));
        let [a, b] = [&left, &right].map(|text| {
            let escapes: String = text.chars().map(|it| format!("\\u{:04x}", it as u32)).collect();
            compacted(&format!("\"{escapes}\"")).unwrap()
        });
        let [a, b] = [&a, &b].map(|it| Value::root(it.as_bytes()).inside());
        assert_eq!(order_of_escaped(a, b), left.cmp(&right), "{left:?} {right:?}");
    }
}
