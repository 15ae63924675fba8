//! A package like the repository's, but with its own sources.

use std::error::Error;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

/// Files that are not changed keep their time, so that cargo builds no more than it has to.
pub fn write_if_new(path: &Path, text: &str) -> Result<(), Box<dyn Error>> {
    if !fs::read_to_string(path).is_ok_and(|old| old == text) {
        fs::create_dir_all(path.parent().ok_or("a file has no folder")?)?;
        fs::write(path, text)?;
    }
    Ok(())
}

/// The paths of the files in `src`, from the repository on.
pub fn sources(root: &Path) -> Result<Vec<String>, Box<dyn Error>> {
    let mut list = Command::new("git");
    list.arg("-C").arg(root).args([
        "ls-files",
        "--cached",
        "--others",
        "--exclude-standard",
        "src",
    ]);
    let listed = crate::output(&mut list)?;
    Ok(listed.lines().filter(|file| root.join(file).exists()).map(str::to_owned).collect())
}

/// The root of the library, with `more` in it. The lints are for people.
pub fn library(root: &Path, more: &str) -> Result<String, Box<dyn Error>> {
    let usual = fs::read_to_string(root.join("src/lib.rs"))?;
    Ok(format!(
        "#![allow(warnings, arithmetic_overflow, unconditional_panic, unconditional_recursion)]\n\
         {usual}{more}"
    ))
}

/// Everything but the sources: a manifest without the programs, and the rest as it is.
pub fn surround(root: &Path, tree: &Path) -> Result<(), Box<dyn Error>> {
    for item in fs::read_dir(root)? {
        let (name, path) = item.map(|item| (item.file_name(), item.path()))?;
        let link = tree.join(&name);
        let is_own =
            ["src", "target", "Cargo.toml", "Cargo.lock", ".git"].iter().any(|own| name == *own);
        if !is_own && !link.exists() {
            symlink(path, link)?;
        }
    }
    let manifest = fs::read_to_string(root.join("Cargo.toml"))?
        .replace("unused_must_use = \"forbid\"", "")
        .replace("[package]", "[package]\nautobins = false");
    write_if_new(&tree.join("Cargo.toml"), &(manifest + "\n[workspace]\n"))?;
    fs::copy(root.join("Cargo.lock"), tree.join("Cargo.lock"))?;
    Ok(())
}

/// `cargo COMMAND` there. Names of files and lines would only make the programs larger.
pub fn cargo(tree: &Path, command: &str) -> Command {
    let mut cargo = Command::new("cargo");
    cargo.current_dir(tree).args([command, "--config", "profile.dev.debug=0", "--target-dir"]);
    // Without "..": a test looks for its own path among the open files.
    cargo.arg(tree.with_file_name("target"));
    cargo
}
