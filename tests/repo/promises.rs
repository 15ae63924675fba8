//! Every promise of `docs/internals/promises.md` has tests in `promises.txt`, and these tests exist.

use std::fs;
use std::path::PathBuf;

const DOCUMENT: &str = include_str!("../../docs/internals/promises.md");
const TESTS: &str = include_str!("promises.txt");

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

/// The ids of the document's list items that look like `- E1: ...`, sorted.
fn promised_ids() -> Vec<&'static str> {
    let is_id = |id: &&str| id.get(1..).is_some_and(|number| number.parse::<u32>().is_ok());
    let items = DOCUMENT.lines().filter_map(|line| line.strip_prefix("- ")?.split_once(": "));
    let mut ids: Vec<&str> = items.map(|(id, _)| id).filter(is_id).collect();
    ids.sort_unstable();
    ids
}

/// Each id of `promises.txt` with its tests, sorted.
fn tests_by_id() -> Vec<(&'static str, Vec<&'static str>)> {
    let mut found: Vec<(&str, Vec<&str>)> = Vec::new();
    for line in TESTS.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        if line.starts_with(' ') {
            found.last_mut().expect("an id comes first").1.push(line.trim());
        } else {
            found.push((line, Vec::new()));
        }
    }
    found.sort_unstable();
    found
}

/// Whether the file has a test of this name, written with or without proptest.
fn has_test(source: &str, function: &str) -> bool {
    let lines: Vec<&str> = source.lines().map(str::trim).collect();
    let starts = [format!("fn {function}("), format!("fn {function}<")];
    let at = lines.iter().position(|line| starts.iter().any(|start| line.starts_with(start)));
    at.is_some_and(|at| {
        lines[..at].iter().rev().take_while(|line| line.starts_with('#')).any(|l| *l == "#[test]")
    })
}

fn problem(name: &str) -> Option<String> {
    let tests = root().join("tests");
    let Some((file, function)) = name.split_once("::") else {
        let is_script = name.starts_with("core/raft/golden/") && tests.join(name).is_file();
        return (!is_script).then(|| format!("{name} is no script"));
    };
    match fs::read_to_string(tests.join(file)) {
        Err(error) => Some(format!("{name}: {error}")),
        Ok(source) => (!has_test(&source, function)).then(|| format!("{name} is no test")),
    }
}

#[test]
fn every_promise_names_tests_that_exist() {
    let tests = tests_by_id();
    let mut ids: Vec<&str> = tests.iter().map(|(id, _)| *id).collect();
    assert_eq!(ids, promised_ids(), "promises.txt and the document have the same ids");
    ids.dedup();
    assert_eq!(ids.len(), tests.len(), "an id stands for one promise");
    assert!(ids.len() > 50, "{} promises were understood", ids.len());
    let mut problems = Vec::new();
    for (id, names) in tests {
        if names.is_empty() {
            problems.push(format!("{id} has no test"));
        }
        problems.extend(names.into_iter().filter_map(problem).map(|what| format!("{id}: {what}")));
    }
    assert!(problems.is_empty(), "{problems:#?}");
}

#[test]
fn a_name_without_a_test_is_noticed() {
    for name in [
        "repo/promises.rs::root",
        "repo/promises.rs::no_such_function",
        "none.rs::a",
        "core/raft/golden/x.txt",
    ] {
        assert!(problem(name).is_some(), "{name}");
    }
    assert_eq!(problem("repo/promises.rs::a_name_without_a_test_is_noticed"), None);
}
