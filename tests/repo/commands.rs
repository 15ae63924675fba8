//! The tables in `COMMANDS.md` are those of the code. `UPDATE=1 cargo test --test repo commands` writes them.

use raftkv::kv::Limits;
use raftkv::protocol::acl::names_in;
use raftkv::protocol::redis::resp::ARGUMENTS_MAX;
use raftkv::protocol::redis::{TextCommand, markdown_table, parse};
use std::collections::{BTreeMap, BTreeSet};
use std::{env, fs};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/COMMANDS.md");
const DOCUMENT: &str = include_str!("../../COMMANDS.md");
const REDIS_COMMANDS: &str = include_str!("redis_commands.txt");
/// Every command is in one of them.
const CATEGORIES: [&str; 2] = ["fast", "slow"];

/// The commands of Redis that the table lacks, and the missing subcommands of those that it has.
fn missing_commands() -> String {
    let ours: BTreeSet<String> = CATEGORIES.into_iter().flat_map(names_in).collect();
    let mut lacking: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    let mut absent = Vec::new();
    for name in REDIS_COMMANDS.lines().filter(|it| !it.starts_with('#') && !ours.contains(*it)) {
        match name.split_once('|') {
            None => absent.push(name),
            Some((command, word)) if ours.contains(command) => {
                lacking.entry(command).or_default().push(word);
            }
            Some(_) => {}
        }
    }
    let listed = |names: &[&str]| format!("`{}`", names.join("`, `").to_ascii_uppercase());
    let mut table = format!("| missing | names |\n|---|---|\n| commands | {} |\n", listed(&absent));
    for (command, words) in lacking {
        table += &format!("| subcommands of {} | {} |\n", listed(&[command]), listed(&words));
    }
    table
}

/// One test writes both, because two would overwrite each other's page.
#[test]
fn the_page_has_the_tables_of_the_code() {
    let page = fs::read_to_string(PAGE).expect("the page exists");
    let mut expected = page.clone();
    for (header, table) in [("| command |", markdown_table()), ("| missing |", missing_commands())]
    {
        let start = expected.find(header).expect("the table has a header");
        let end = start + expected[start..].find("\n\n").expect("text follows the table") + 1;
        expected.replace_range(start..end, &table);
    }
    if env::var_os("UPDATE").is_some() {
        return fs::write(PAGE, expected).expect("a page");
    }
    let advice = "UPDATE=1 cargo test --test repo commands writes the tables";
    for (row, expected) in page.lines().zip(expected.lines()) {
        assert_eq!(row, expected, "{advice}");
    }
    assert_eq!(page.len(), expected.len(), "{advice}");
}

#[test]
fn an_acl_rule_may_name_every_command_of_redis() {
    for name in REDIS_COMMANDS.lines().filter(|it| !it.starts_with('#')) {
        let rule = format!("-{name}");
        let parsed = parse(&[b"ACL", b"SETUSER", b"me", rule.as_bytes()], &Limits::default());
        assert!(matches!(parsed, TextCommand::Ask { .. }), "{name}: {parsed:?}");
    }
}

#[test]
fn its_limit_of_words_is_that_of_the_code() {
    assert!(DOCUMENT.contains(&format!("up to {ARGUMENTS_MAX} words")));
}
