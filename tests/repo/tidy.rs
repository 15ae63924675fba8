//! The laws of the house. They keep the sources readable, and the map in ARCHITECTURE.md true.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

const FUNCTION_LINES_MAX: usize = 70;
const COLUMNS_MAX: usize = 105;

/// A source without its unit tests.
struct Source {
    /// Such as `src/raft/log.rs`.
    path: String,
    text: String,
}

fn read(path: impl AsRef<Path>) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Names of files and folders, without `.rs`.
fn listed(folder: &str) -> Vec<(String, bool)> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(folder);
    let entries = fs::read_dir(&path).unwrap_or_else(|error| panic!("{folder}: {error}"));
    let mut names: Vec<(String, bool)> = entries
        .map(|entry| entry.expect("a folder that can be read"))
        .map(|entry| (entry.file_name().into_string().unwrap(), entry.path().is_dir()))
        .collect();
    names.sort();
    names
}

fn sources_in(folder: &str, found: &mut Vec<Source>) {
    for (name, is_folder) in listed(folder) {
        let path = format!("{folder}/{name}");
        if is_folder {
            sources_in(&path, found);
        } else if name.ends_with(".rs") && name != "tests.rs" {
            let text = read(&path);
            let end = text.find("#[cfg(test)]\nmod tests {").unwrap_or(text.len());
            found.push(Source { path, text: text[..end].to_owned() });
        }
    }
}

fn sources() -> Vec<Source> {
    let mut found = Vec::new();
    sources_in("src", &mut found);
    assert!(found.len() > 100, "the sources are somewhere else");
    found
}

fn none(what: &str, found: &[String]) {
    assert!(found.is_empty(), "{what}:\n  {}", found.join("\n  "));
}

/// `scripts/planted/run.sh` takes too long for each change.
#[test]
fn planted_bugs_fit_the_source() {
    let check = |patch: &Path| Command::new("git").args(["apply", "--check"]).arg(patch).output();
    let patches = fs::read_dir("scripts/planted").expect("a folder").flatten();
    let patches = patches.map(|entry| entry.path());
    let patches: Vec<_> =
        patches.filter(|path| path.extension().is_some_and(|it| it == "patch")).collect();
    assert!(!patches.is_empty(), "the planted bugs are somewhere else");
    let broken = patches.iter().filter(|path| !check(path).expect("git runs").status.success());
    none("write it anew", &broken.map(|path| path.display().to_string()).collect::<Vec<_>>());
}

/// Otherwise a seed would not repeat a run of whole servers.
#[test]
fn a_server_takes_time_and_secrets_only_from_its_host() {
    let is_simulated = |it: &Source| {
        ["src/server/", "src/script/", "src/net/turn.rs"]
            .iter()
            .any(|path| it.path.starts_with(path))
            && !it.path.ends_with("_tests.rs")
    };
    let bypasses = |it: &Source| {
        ["Instant::now", "SystemTime::now", ".elapsed()", "SystemRandom"]
            .iter()
            .any(|call| it.text.contains(call))
    };
    let found = sources().into_iter().filter(is_simulated).filter(bypasses);
    none("use src/host/", &found.map(|it| it.path).collect::<Vec<_>>());
}

#[test]
fn functions_and_lines_are_short() {
    let (sources, mut found) = (sources(), Vec::new());
    for Source { path, text } in &sources {
        let lines: Vec<&str> = text.lines().collect();
        for (at, line) in lines.iter().enumerate() {
            // A row of a table cannot be broken.
            let is_row = line.starts_with("//! |");
            if line.chars().count() > COLUMNS_MAX && !is_row {
                found.push(format!("{path}:{}: more than {COLUMNS_MAX} columns", at + 1));
            }
            let Some(name) = function_in(line) else { continue };
            let indent = &line[..line.len() - line.trim_start().len()];
            let end = lines[at..].iter().position(|line| *line == format!("{indent}}}"));
            let length = end.map_or(1, |end| end + 1);
            if length > FUNCTION_LINES_MAX {
                found.push(format!(
                    "{path}: {name} has {length} lines, at most {FUNCTION_LINES_MAX}"
                ));
            }
        }
    }
    none("too long", &found);
}

/// The name of the function that begins in this line.
fn function_in(line: &str) -> Option<&str> {
    let (before, after) = line.split_once("fn ")?;
    let is_head = before
        .split_whitespace()
        .all(|word| word.starts_with("pub") || ["const", "in", "crate::node)"].contains(&word));
    let name = after.split(['(', '<']).next()?;
    (is_head && line.trim_end().ends_with(['{', '(', '<'])).then_some(name)
}

/// A row of the map in ARCHITECTURE.md.
struct Place {
    /// `raft`, or `server/admission`.
    name: String,
    is_folder: bool,
    may_use: BTreeSet<String>,
}

fn names_in(cell: &str) -> BTreeSet<String> {
    cell.split('`').skip(1).step_by(2).map(str::to_owned).collect()
}

fn map() -> Vec<Place> {
    let text = read("ARCHITECTURE.md");
    let rows = text.lines().filter(|line| line.starts_with("| `src/"));
    let places = rows.map(|row| {
        let cells: Vec<&str> = row.trim_matches('|').split('|').map(str::trim).collect();
        let [place, _, may_use] = cells[..] else { panic!("three cells: {row}") };
        let path = place.trim_matches('`').trim_start_matches("src/");
        Place {
            name: path.trim_end_matches('/').trim_end_matches(".rs").to_owned(),
            is_folder: path.ends_with('/'),
            may_use: names_in(may_use),
        }
    });
    places.collect()
}

#[test]
fn the_map_names_every_module_and_no_other() {
    let mut found = Vec::new();
    let map = map();
    let has_row = |name: &str| map.iter().any(|place| place.name == name);
    for place in &map {
        let path = format!("src/{}{}", place.name, if place.is_folder { "/" } else { ".rs" });
        if !Path::new(env!("CARGO_MANIFEST_DIR")).join(&path).exists() {
            found.push(format!("{path} does not exist"));
        }
    }
    let top = listed("src");
    let top =
        top.iter().map(|(name, _)| name.trim_end_matches(".rs")).filter(|name| *name != "lib");
    found.extend(top.filter(|name| !has_row(name)).map(|name| format!("src/{name} has no row")));
    none("ARCHITECTURE.md, the map", &found);
}

/// The modules that a source names, from the root of the crate: `["server", "admission", "Step"]`.
fn references(source: &Source) -> Vec<Vec<String>> {
    let own: Vec<String> = source.path["src/".len()..]
        .trim_end_matches(".rs")
        .trim_end_matches("/mod")
        .split('/')
        .map(str::to_owned)
        .collect();
    let mut found = Vec::new();
    let code: String = source
        .text
        .lines()
        .filter(|line| !line.trim_start().starts_with("//"))
        .flat_map(|line| [line, "\n"])
        .collect();
    for (root, mut base) in [
        ("crate::", Vec::new()),
        ("raftkv::", Vec::new()),
        ("super::", own[..own.len() - 1].to_vec()),
    ] {
        let is_word = |c: char| c.is_alphanumeric() || c == '_' || c == ':';
        for (at, _) in code.match_indices(root) {
            if !code[..at].ends_with(is_word) {
                expand(&code[at + root.len()..], &mut base, &mut found);
            }
        }
    }
    found
}

/// Follows a path, and each branch of `{...}`. Returns the text after it.
fn expand<'a>(mut rest: &'a str, base: &mut Vec<String>, found: &mut Vec<Vec<String>>) -> &'a str {
    let depth = base.len();
    loop {
        rest = rest.trim_start();
        if let Some(branches) = rest.strip_prefix('{') {
            rest = branches;
            while !rest.trim_start().starts_with('}') {
                rest = expand(rest, base, found).trim_start().trim_start_matches(',');
            }
            rest = &rest.trim_start()[1..];
            break;
        }
        let end = rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len());
        if rest[..end] == *"super" {
            base.pop();
        } else {
            base.push(rest[..end].to_owned());
        }
        rest = &rest[end..];
        match rest.strip_prefix("::") {
            Some(more) => rest = more,
            None => {
                found.push(base.clone());
                // `as other`, or a glob.
                let end = rest.find([',', '}', ';', '\n', ')']).unwrap_or(rest.len());
                rest = &rest[end..];
                break;
            }
        }
    }
    base.truncate(depth);
    rest
}

/// The place of a path: the longest name on the map that it begins with.
fn place_of<'a>(map: &'a [Place], path: &[String]) -> Option<&'a Place> {
    let joined = format!("{}/", path.join("/"));
    let fits = map.iter().filter(|place| joined.starts_with(&format!("{}/", place.name)));
    fits.max_by_key(|place| place.name.len())
}

#[test]
fn a_module_uses_only_what_the_map_allows_and_the_arrows_go_one_way() {
    let map = map();
    let mut found = BTreeSet::new();
    for source in sources().iter().filter(|source| source.path != "src/lib.rs") {
        let path = source.path["src/".len()..].trim_end_matches(".rs").trim_end_matches("/mod");
        let path: Vec<String> = path.split('/').map(str::to_owned).collect();
        let own = place_of(&map, &path).unwrap_or_else(|| panic!("{} has no place", source.path));
        for reference in references(source) {
            let Some(used) = place_of(&map, &reference) else { continue };
            if used.name != own.name && !own.may_use.contains(&used.name) {
                found.insert(format!("{} uses {}", source.path, used.name));
            }
        }
    }
    let found: Vec<String> = found.into_iter().collect();
    none("not allowed by the map", &found);
    for (at, place) in map.iter().enumerate() {
        for used in &place.may_use {
            let is_above = map[..at].iter().any(|above| above.name == *used);
            assert!(is_above, "the map: {} uses {used}, which is not above it", place.name);
        }
    }
}
