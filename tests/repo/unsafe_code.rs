//! One module may use unsafe code, and each of its blocks says why it is sound.

use std::process::Command;

const MODULE: &str = "src/script/stack.rs";

/// The compiler denies unsafe code wherever no attribute names the lint.
#[test]
fn one_module_allows_unsafe_code() {
    assert!(include_str!("../../Cargo.toml").contains("\nunsafe_code = \"deny\""));
    let mut grep = Command::new("git");
    grep.args(["grep", "--untracked", "-w", "unsafe_code", "--", "*.rs", ":!tests/repo"]);
    let found = grep.current_dir(env!("CARGO_MANIFEST_DIR")).output().expect("git runs").stdout;
    let found = String::from_utf8(found).expect("sources are text");
    let is_strict = |line: &&str| {
        ["#![forbid(unsafe_code)]", "#![deny(unsafe_code)]"].iter().any(|it| line.ends_with(it))
    };
    let others: Vec<&str> = found.lines().filter(|line| !is_strict(line)).collect();
    assert_eq!(others, [format!("{MODULE}:#![allow(unsafe_code)]")]);
}

#[test]
fn each_unsafe_block_has_its_argument() {
    let (mut is_argued, mut blocks) = (false, 0);
    for (at, line) in include_str!("../../src/script/stack.rs").lines().enumerate() {
        is_argued = !line.is_empty() && (is_argued || line.contains("// SAFETY: "));
        if line.contains("unsafe {") {
            assert!(is_argued, "{MODULE}:{}: no SAFETY comment", at + 1);
            (is_argued, blocks) = (false, blocks + 1);
        }
    }
    assert!(blocks > 0, "the module is somewhere else");
}
