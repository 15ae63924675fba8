//! Would a test notice if this operator, result or match arm were wrong?
//!
//! `cargo mutants` builds the program once for each of its mutants: for 6,000 of them, that takes days.
//! Here a copy of the sources contains all of them, each behind a switch, and is built once. A variable
//! switches one on, and the tests that reach it run until one fails. The few for which no switch can
//! be made are built one by one.
//!
//! Needs cargo-mutants, which makes the list. Works in `target/mutants`, and the next run goes on there.
//! It begins with mutants that no run has judged, and judges missed ones again. Remove the folder to
//! begin anew.
//!
//! The first argument is the time in seconds; further ones, such as `raft` or `kv/strings/glob.rs`, limit the
//! run to those parts of `src/`. A whole run takes several hours on two cores, and no file may change
//! meanwhile. `tests.rs` has the settings that keep the tests fast. A mutant in a constant is first
//! compared with `docs/reference/limits.md`.
//!
//! For each mutant that is missed, write a test of the behaviour, or delete code that does nothing. If
//! it behaves as the program does, add it to `equivalent.txt`, with the reason.
//! `target/mutants/numbers.txt` numbers the mutants: with `MUTANT=n`, the test programs in
//! `target/mutants/target` have that fault.

mod alone;
mod judge;
mod list;
mod plant;
mod tests;
mod tree;

use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use std::{env, fs};

/// What a command prints. It fails with the command's own errors.
pub fn output(command: &mut Command) -> Result<String, Box<dyn Error>> {
    let output = command.output()?;
    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.stderr);
        return Err(format!("{command:?}: {}\n{errors}", output.status).into());
    }
    Ok(String::from_utf8(output.stdout)?)
}

/// Where the tool works.
pub struct Folders {
    /// The repository.
    pub root: PathBuf,
    /// What the runs know.
    pub notes: PathBuf,
    /// The repository with mutants.
    pub tree: PathBuf,
}

fn main() -> Result<(), Box<dyn Error>> {
    let usage = "usage: cargo run --release --manifest-path tools/mutants/Cargo.toml --example mutants -- \
         SECONDS [PATH...]";
    let mut words = env::args().skip(1);
    let seconds = words.next().and_then(|seconds| seconds.parse().ok()).ok_or(usage)?;
    let paths: Vec<String> = words.map(|path| format!("src/{path}")).collect();
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize()?;
    let notes = root.join("target/mutants");
    let folders = Folders { tree: notes.join("tree"), root, notes };
    fs::create_dir_all(&folders.tree)?;
    let mutants = list::list(&folders.root)?;
    let planted = plant::plant_what_compiles(&folders, &mutants)?;
    let (all, switched, alone) = (mutants.len(), planted.switched.len(), planted.alone.len());
    println!(
        "{all} mutants: {switched} have a switch, {alone} need a build, the rest does not compile"
    );
    let numbers =
        planted.switched.iter().map(|number| format!("{number}\t{}\n", mutants[*number].name));
    fs::write(folders.notes.join("numbers.txt"), numbers.collect::<String>())?;
    let programs = tests::build(tree::cargo(&folders.tree, "test"), &tests::PROGRAMS)?;
    let tests = tests::measure(&folders, &programs)?;
    let until = Instant::now() + Duration::from_secs(seconds);
    judge::judge(&folders, &tests, &mutants, &planted, &paths, until)
}
