//! The table in `COMMANDS.md` is that of the code. `UPDATE=1 cargo test --test repo commands` writes it.

use raftkv::kv::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
use raftkv::protocol::redis::markdown_table;
use raftkv::protocol::redis::resp::ARGUMENTS_MAX;
use std::{env, fs};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/COMMANDS.md");
const DOCUMENT: &str = include_str!("../../COMMANDS.md");

#[test]
fn the_page_has_the_table_of_the_code() {
    let page = fs::read_to_string(PAGE).expect("the page exists");
    let start = page.find("| command |").expect("the table has a header");
    let end = start + page[start..].find("\n\n").expect("text follows the table") + 1;
    let expected = markdown_table();
    if env::var_os("UPDATE").is_some() {
        return fs::write(PAGE, [&page[..start], &expected, &page[end..]].concat())
            .expect("a page");
    }
    let advice = "UPDATE=1 cargo test --test repo commands writes the table";
    for (row, expected) in page[start..end].lines().zip(expected.lines()) {
        assert_eq!(row, expected, "{advice}");
    }
    assert_eq!(page[start..end].len(), expected.len(), "{advice}");
}

#[test]
fn its_limits_are_those_of_the_code() {
    let keys = format!("Keys have up to {} KiB", KEY_BYTES_MAX / 1024);
    let values = format!("values up to {} MiB", VALUE_BYTES_MAX as f64 / 1024.0 / 1024.0);
    for words in [keys, values, format!("up to {ARGUMENTS_MAX} words")] {
        assert!(DOCUMENT.contains(&words), "{words}");
    }
}
