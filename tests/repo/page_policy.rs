//! The page in the binary loads nothing from elsewhere, and its policy fits it.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::digest::{SHA256, digest};

const PAGE: &str = include_str!("../../src/server/observe/page/index.html");
const POLICY: &str = include_str!("../../src/server/observe/page/mod.rs");

/// Every node's binary has the page.
const PAGE_BYTES_MAX: usize = 52 * 1024;

fn between<'a>(text: &'a str, open: &str, close: &str) -> &'a str {
    assert_eq!(text.matches(open).count(), 1, "{open}");
    let after = text.split_once(open).expect("it is there").1;
    after.split_once(close).expect("it ends").0
}

#[test]
fn the_policy_allows_its_style_and_its_script_and_no_other() {
    for (what, element) in [("script-src", "script"), ("style-src", "style")] {
        let text = between(PAGE, &format!("<{element}>"), &format!("</{element}>"));
        let hash = format!("{what} 'sha256-{}'", STANDARD.encode(digest(&SHA256, text.as_bytes())));
        assert!(POLICY.contains(&hash), "src/server/observe/page/mod.rs is to have {hash}");
    }
    assert!(POLICY.contains("default-src 'none'") && !POLICY.contains("unsafe"));
}

#[test]
fn nothing_comes_from_elsewhere() {
    for (at, line) in PAGE.lines().enumerate() {
        let foreign = line.replace("xmlns='http://www.w3.org/2000/svg'", "");
        for sign in ["http:", "https:", "//", "@import", "url(", "src="] {
            let is_comment = sign == "//" && foreign.trim_start().starts_with("// ");
            assert!(!foreign.contains(sign) || is_comment, "line {}: {line}", at + 1);
        }
        assert!(!line.contains(" style=") && !line.contains("innerHTML"), "{line}");
    }
    assert!(PAGE.len() <= PAGE_BYTES_MAX, "{} bytes", PAGE.len());
}
