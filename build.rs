//! Finds the commit for `--version`.

use std::path::Path;
use std::process::Command;
use std::{env, fs};

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed={COMMIT}");
    if let Some(commit) = commit() {
        println!("cargo::rustc-env={COMMIT}={commit}");
    }
}

/// Gives the commit if there is no repository, as in a container.
const COMMIT: &str = "RAFTKV_COMMIT";
/// Changes to these make a binary "dirty".
const SOURCES: [&str; 4] = ["src", "build.rs", "Cargo.toml", "Cargo.lock"];

/// `None` without git or without a repository. Debug builds never ask, because each commit would compile
/// everything again.
fn commit() -> Option<String> {
    if let Some(given) = env::var(COMMIT).ok().filter(|commit| !commit.is_empty()) {
        return Some(given);
    }
    if variable("PROFILE") != "release" {
        return None;
    }
    // If the folder lies in another repository, it has no commit of its own.
    let top = git(&["rev-parse", "--show-toplevel"])?;
    if fs::canonicalize(top).ok()? != fs::canonicalize(".").ok()? {
        return None;
    }
    let head_log = git(&["rev-parse", "--git-path", "logs/HEAD"])?;
    for path in SOURCES.into_iter().chain([&*head_log]).filter(|path| Path::new(path).exists()) {
        println!("cargo::rerun-if-changed={path}");
    }
    let mut commit = git(&["rev-parse", "--short=12", "HEAD"])?;
    if !git(&[&["status", "--porcelain", "--"][..], &SOURCES].concat())?.is_empty() {
        commit.push_str("-dirty");
    }
    Some(commit)
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}

/// A variable of cargo, which leaves out empty ones.
fn variable(name: &str) -> String {
    env::var(name).unwrap_or_default()
}
