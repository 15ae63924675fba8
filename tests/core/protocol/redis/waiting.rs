//! What commands take while they wait or work: both are limited.

use super::*;

#[test]
fn a_script_counts_with_all_that_it_keeps() {
    let (word, key) = (size_of::<Vec<u8>>(), size_of::<Rc<[u8]>>());
    for (line, expected) in
        [("EVAL return 2 a bcd xy", 6 + 2 * key + 1 + 3 + word + 2), ("EVALSHA 0123 0", 4)]
    {
        let Action::Script(call) = parse(line) else { panic!("{line} is a script") };
        assert_eq!(call.bytes(), expected, "{line}");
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
