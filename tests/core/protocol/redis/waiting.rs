//! What commands take while they wait or work: both are limited.

use super::*;
use raftkv::protocol::redis::Edit;

#[test]
fn a_command_that_takes_several_steps_counts_with_all_that_it_keeps() {
    let (word, key, edit) = (size_of::<Vec<u8>>(), size_of::<Rc<[u8]>>(), size_of::<Edit>());
    let words = |line: &str| Blobs::to_bytes(line.split(' ').map(str::as_bytes)).len();
    for (line, expected) in [
        ("EVAL return 2 a bcd xy", 6 + 2 * key + 1 + 3 + word + 2),
        ("EVALSHA 0123 0", 4),
        ("SETRANGE key 7 value", edit + words("setrange key 7 value") + 3),
        ("SETBIT key 7 1", edit + words("setbit key 7 1") + 3),
        ("INCRBYFLOAT key 1", edit + words("incrbyfloat key 1") + 3),
        ("RENAME key other", edit + words("rename key other") + 3 + 5),
        ("COPY key other", edit + words("copy key other") + 3 + 5),
    ] {
        let bytes = match parse(line) {
            Action::Script(call) => call.bytes(),
            Action::Edit(edit) => edit.bytes(),
            other => panic!("{other:?}"),
        };
        assert_eq!(bytes, expected, "{line}");
    }
}

#[test]
fn only_comparing_two_values_is_much_work() {
    for (line, is_much) in [("LCS a b", true), ("LCS a b LEN", true), ("MGET a b", false)] {
        let Action::Store { format: Format::Shape(shape), .. } = parse(line) else {
            panic!("{line} is a read")
        };
        assert_eq!(shape.work() >= 1024 * 1024, is_much, "{line}");
        assert_eq!(shape.work() == 0, !is_much, "{line}");
    }
}
