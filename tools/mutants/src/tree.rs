//! A package like the repository's, but with its own sources.

use std::error::Error;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

/// The rooms with mutants, and what they and their tests use. The rest would double the time to build.
const MODULES: [&str; 14] = [
    "base64",
    "characters",
    "codec",
    "json",
    "kv",
    "linearizable",
    "lines",
    "node",
    "payload",
    "protobuf",
    "protocol",
    "raft",
    "replica",
    "wal",
];

/// Files that are not changed keep their time, so that cargo builds no more than it has to.
pub fn write_if_new(path: &Path, text: &str) -> Result<(), Box<dyn Error>> {
    if !fs::read_to_string(path).is_ok_and(|old| old == text) {
        fs::create_dir_all(path.parent().ok_or("a file has no folder")?)?;
        fs::write(path, text)?;
    }
    Ok(())
}

/// The paths of the sources that the tree needs, from the repository on.
pub fn sources(root: &Path) -> Result<Vec<String>, Box<dyn Error>> {
    files(root, MODULES.iter().flat_map(|name| [format!("src/{name}"), format!("src/{name}.rs")]))
}

/// The files of the repository that are at these paths, or in them.
pub fn files(
    root: &Path,
    paths: impl IntoIterator<Item = String>,
) -> Result<Vec<String>, Box<dyn Error>> {
    let mut list = Command::new("git");
    list.arg("-C").arg(root).args(["ls-files", "--cached", "--others", "--exclude-standard", "--"]);
    let listed = crate::output(list.args(paths))?;
    Ok(listed.lines().filter(|file| root.join(file).exists()).map(str::to_owned).collect())
}

/// The root of the library, with `more` in it. The lints are for people.
pub fn library(more: &str) -> String {
    let modules: String = MODULES.iter().map(|name| format!("pub mod {name};\n")).collect();
    format!(
        "#![allow(warnings, arithmetic_overflow, unconditional_panic, unconditional_recursion)]\n\
         {more}{modules}"
    )
}

/// Everything but the sources: the manifest with the dependencies that they name, and the rest as it is.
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
    let mut code = String::new();
    for file in sources(root)? {
        code += &fs::read_to_string(root.join(file))?;
    }
    let text = fs::read_to_string(root.join("Cargo.toml"))?;
    let (mut manifest, mut section) = (String::new(), "");
    for line in text.lines() {
        section = if line.starts_with('[') { line } else { section };
        let is_unused = |name: &str| !code.contains(&format!("{}::", name.replace('-', "_")));
        if section == "[dependencies]"
            && line.split_once(" = ").is_some_and(|(name, _)| is_unused(name))
        {
            continue;
        }
        manifest += &format!("{line}\n");
    }
    let manifest = manifest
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
