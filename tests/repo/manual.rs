//! The links between the pages of the manual resolve.

use std::fs;
use std::path::{Path, PathBuf};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

fn pages() -> Vec<PathBuf> {
    let directories = ["", "docs", "docs/guides", "docs/reference", "docs/internals"]
        .map(|it| Path::new(ROOT).join(it));
    let entries = directories.iter().flat_map(|directory| fs::read_dir(directory).unwrap());
    let paths = entries.map(|entry| entry.unwrap().path());
    paths.filter(|path| path.extension().is_some_and(|extension| extension == "md")).collect()
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The lines outside fenced code blocks.
fn prose(text: &str) -> Vec<&str> {
    text.split("```").step_by(2).flat_map(str::lines).collect()
}

/// The anchor that GitHub gives a line, if it is a heading.
fn anchor_of(line: &str) -> Option<String> {
    let title = line.strip_prefix('#')?.trim_start_matches('#').strip_prefix(' ')?;
    let is_kept = |c: &char| c.is_alphanumeric() || matches!(*c, '-' | '_');
    Some(title.trim().to_lowercase().replace(' ', "-").chars().filter(is_kept).collect())
}

/// The targets of all links and images that stay inside the repository.
fn links(text: &str) -> Vec<&str> {
    let tails = prose(text).into_iter().flat_map(|line| line.split("](").skip(1));
    let targets = tails.filter_map(|tail| tail.split(')').next());
    targets.filter(|target| !target.contains("://")).collect()
}

fn resolves(page: &Path, link: &str) -> bool {
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target =
        if file.is_empty() { page.to_path_buf() } else { page.parent().unwrap().join(file) };
    if anchor.is_empty() || !target.is_file() {
        return anchor.is_empty() && target.exists();
    }
    let text = read(&target);
    prose(&text).into_iter().filter_map(anchor_of).any(|heading| heading == anchor)
}

#[test]
fn every_link_and_anchor_resolves() {
    let (mut broken, mut checked) = (Vec::new(), 0);
    for page in pages() {
        let text = read(&page);
        for link in links(&text) {
            checked += 1;
            if !resolves(&page, link) {
                broken.push(format!("{}: {link}", page.display()));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
    assert!(checked > 100, "only {checked} links were found");
}

#[test]
fn the_index_lists_every_page() {
    let docs = Path::new(ROOT).join("docs");
    let index = docs.join("README.md");
    let listed: Vec<PathBuf> = links(&read(&index)).iter().map(|link| docs.join(link)).collect();
    for page in pages().iter().filter(|page| page.starts_with(&docs) && **page != index) {
        assert!(listed.contains(page), "docs/README.md has no link to {}", page.display());
    }
}

#[test]
fn a_broken_link_is_noticed() {
    let readme = Path::new(ROOT).join("README.md");
    for link in ["docs/none.md", "docs/none.md#tls", "docs/guides/operations.md#none", "#none"] {
        assert!(!resolves(&readme, link), "{link}");
    }
    assert!(resolves(&readme, "docs/guides/operations.md#the-clusters-secret"));
    assert_eq!(links("[a](b.md#c), [d](https://e.example)\n```\n[f](g)\n```\n"), ["b.md#c"]);
}
