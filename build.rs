//! Finds the commit for `--version`, and keeps static programs small.

use std::path::Path;
use std::process::Command;
use std::{env, fs};

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed={COMMIT}");
    if let Some(commit) = commit() {
        println!("cargo::rustc-env={COMMIT}={commit}");
    }
    let is_static = variable("CARGO_CFG_TARGET_FEATURE").split(',').any(|it| it == "crt-static");
    // GNU ld needs many gigabytes for the counters of scripts/profile.sh.
    let is_counting = variable("CARGO_ENCODED_RUSTFLAGS").contains("profile-generate");
    if is_static && !is_counting && variable("PROFILE") == "release" && variable("DEBUG") == "false"
    {
        discard_unwind_tables();
    }
}

/// The tables of the Rust code take 500 KB. Nothing reads them: a panic aborts, and the backtrace of a
/// stripped program has no names. With LTO, `-C force-unwind-tables=no` has no effect. The C library
/// keeps its own tables, which only GNU ld can tell from the others.
fn discard_unwind_tables() {
    let path = Path::new(&variable("OUT_DIR")).join("unwind.ld");
    let script = "SECTIONS { /DISCARD/ : { *.rcgu.o(.eh_frame) } } INSERT AFTER .text;";
    fs::write(&path, script).expect("cargo has created this directory");
    println!("cargo::rustc-link-arg-bins=-fuse-ld=bfd");
    println!("cargo::rustc-link-arg-bins=-T{}", path.display());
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
