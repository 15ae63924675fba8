//! The tables of commands in the manual are those of the code.
//! `UPDATE=1 cargo test --test repo commands` writes them.

use raftkv_kv::Limits;
use raftkv_protocol::acl::names_in;
use raftkv_protocol::redis::{Action, Call, markdown_table};
use std::collections::{BTreeMap, BTreeSet};
use std::{env, fs};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/COMMANDS.md");
const REDIS_COMMANDS: &str = include_str!("redis_commands.txt");
const VALKEY_COMMANDS: &str = include_str!("valkey_commands.txt");
/// Every command is in one of them.
const CATEGORIES: [&str; 2] = ["fast", "slow"];
/// ACL categories. Other commands, and those with subcommands, keep rows that say what they do here.
const GROUPS: &str = "string bitmap hyperloglog hash list set sortedset geo stream keyspace transaction pubsub connection";

fn listed(names: &[&str]) -> String {
    format!("`{}`", names.join("`, `").to_ascii_uppercase())
}

/// The table of all commands, divided for the manual.
struct Tables {
    /// Only the names of the commands that behave as in Redis.
    same: String,
    /// Commands that a user of Redis knows, without their syntax.
    different: String,
    other: String,
}

fn tables() -> Tables {
    let all = markdown_table();
    let mut tables = Tables {
        same: "| group | commands |\n|---|---|\n".to_owned(),
        different: "| command | what differs from Redis |\n|---|---|\n".to_owned(),
        other: all.split_inclusive('\n').take(2).collect(),
    };
    let group_of: BTreeMap<String, &str> = GROUPS
        .rsplit(' ')
        .flat_map(|group| names_in(group).into_iter().map(move |name| (name, group)))
        .collect();
    let mut same: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for row in all.lines().skip(2) {
        let name = row["| `".len()..].split([' ', '`']).next().expect("a name");
        let row = row.strip_suffix(" |").expect("a row");
        let is_in_redis = REDIS_COMMANDS.lines().any(|it| it.eq_ignore_ascii_case(name));
        match group_of.get(&name.to_lowercase()) {
            Some(group) if row.ends_with('|') && is_in_redis => {
                same.entry(group).or_default().push(name)
            }
            Some(_) if is_in_redis => {
                let (_, differences) = row.rsplit_once(" | ").expect("a cell");
                tables.different += &format!("| `{name}` | {differences} |\n");
            }
            _ => tables.other += &format!("{row} |\n"),
        }
    }
    for group in GROUPS.split(' ') {
        tables.same += &format!("| {group} | {} |\n", listed(&same[group]));
    }
    tables
}

/// The commands of a list that the table lacks, and the missing subcommands of those that it has.
fn missing_commands(header: &str, list: &str) -> String {
    let ours: BTreeSet<String> = CATEGORIES.into_iter().flat_map(names_in).collect();
    let mut lacking: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    let mut absent = Vec::new();
    for name in list.lines().filter(|it| !it.starts_with('#') && !ours.contains(*it)) {
        match name.split_once('|') {
            None => absent.push(name),
            Some((command, word)) if ours.contains(command) => {
                lacking.entry(command).or_default().push(word);
            }
            Some(_) => {}
        }
    }
    let mut table =
        format!("| {header} | names |\n|---|---|\n| commands | {} |\n", listed(&absent));
    for (command, words) in lacking {
        table += &format!("| subcommands of {} | {} |\n", listed(&[command]), listed(&words));
    }
    table
}

/// One test writes all, because two would overwrite each other's page.
#[test]
fn the_page_has_the_tables_of_the_code() {
    let Tables { same, different, other } = tables();
    let of_redis = missing_commands("missing", REDIS_COMMANDS);
    let of_valkey = missing_commands("also missing of Valkey 9.1", VALKEY_COMMANDS);
    check_tables(PAGE, &[same, different, other, of_redis, of_valkey]);
}

fn check_tables(path: &str, tables: &[String]) {
    let page = fs::read_to_string(path).expect("the page exists");
    let mut expected = page.clone();
    for table in tables {
        let header = table.lines().next().expect("a header");
        let start = expected.find(header).expect("the table has a header");
        let end = start + expected[start..].find("\n\n").expect("text follows the table") + 1;
        expected.replace_range(start..end, table);
    }
    if env::var_os("UPDATE").is_some() {
        return fs::write(path, expected).expect("a page");
    }
    let advice = "UPDATE=1 cargo test --test repo commands writes the tables";
    for (row, expected) in page.lines().zip(expected.lines()) {
        assert_eq!(row, expected, "{advice}");
    }
    assert_eq!(page.len(), expected.len(), "{advice}");
}

#[test]
fn an_acl_rule_may_name_every_command_of_redis() {
    for name in
        REDIS_COMMANDS.lines().chain(VALKEY_COMMANDS.lines()).filter(|it| !it.starts_with('#'))
    {
        let rule = format!("-{name}");
        let words: [&[u8]; 4] = [b"ACL", b"SETUSER", b"me", rule.as_bytes()];
        let parsed = Call::new(&words).expect("a command").action(&Limits::default());
        assert!(matches!(parsed, Action::Store { .. }), "{name}: {parsed:?}");
    }
}

#[test]
fn the_notes_of_the_charts_name_the_command_for_the_previous_level() {
    let command = format!("cltraft member level {}\n", raftkv_kv::NEWEST_LEVEL - 1);
    for notes in [
        include_str!("../../kubernetes/chart/templates/NOTES.txt"),
        include_str!("../../kubernetes/redis-chart/templates/_notes.tpl"),
    ] {
        assert!(notes.contains(&command), "{notes}");
    }
}
