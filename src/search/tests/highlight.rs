//! What `HIGHLIGHT` marks.

use super::sandbox;

#[test]
fn words_stems_and_patterns_are_marked_unless_they_are_negated() {
    let mut index = sandbox("i SCHEMA t AS title TEXT u TEXT NOSTEM g TAG");
    index.set("k", &["t", "The Running  fox, e\\-mail", "u", "running fox", "g", "fox"]);
    for (query, options, expected) in [
        ("run", "", "t The <b>Running</b>  fox, e\\-mail u running fox g fox"),
        ("fox", "FIELDS 1 u TAGS [ ]", "t The Running  fox, e\\-mail u running [fox] g fox"),
        ("e\\-mail th*|fo*", "TAGS [ ] RETURN 1 title", "title The Running  [fox], [e\\-mail]"),
        ("*ing -(fox dog)", "RETURN 1 u", "u <b>running</b> fox"),
        ("%fix%", "FIELDS 1 u TAGS ( ) HIGHLIGHT RETURN 1 u", "u running (fox)"),
        ("fox", "FIELDS 1 u RETURN 3 t AS u", "u The Running  fox, e\\-mail"),
        ("fox", "RETURN 3 t AS x", "x The Running  <b>fox</b>, e\\-mail"),
    ] {
        assert_eq!(index.ask(query, &format!("HIGHLIGHT {options}")), format!("1 k {expected}"));
    }
    assert_eq!(index.ask("fox", "HIGHLIGHT FIELDS 1 x"), "-Property `x` is not in schema");
    index.set("k", &["t", &"fox ".repeat(5000)]);
    let error = index.ask("fox", &format!("HIGHLIGHT TAGS {} x", "x".repeat(500_000)));
    assert!(error.starts_with("-ERR the reply would have more than"), "{error}");
    assert!(sandbox("i NOHL SCHEMA t TEXT").ask("fox", "HIGHLIGHT").contains("NOHL"));
}
