//! The page at `/`: one file without anything from elsewhere, and what it shows as JSON.

pub(crate) mod flushes;
mod samples;
mod status;

pub use samples::{Sample, Samples, Times, Totals};
pub use status::{history, status};

/// Styles and script stand in the file itself.
pub const PAGE: &str = include_str!("index.html");
pub const HTML: &str = "text/html; charset=utf-8";
pub const JSON: &str = "application/json";

/// What a browser may do with the page: run its own script, and ask this node. The hashes are those
/// of what stands between `<style>` and `</style>`, and between `<script>` and `</script>`;
/// `tests/repo/page_policy.rs` computes them.
pub const POLICY: &str = "default-src 'none'; \
    script-src 'sha256-itRIZoXnnxYYMQCbVCHTk03hi565tNpxrgHxdd67HFc='; \
    style-src 'sha256-O9Wta/R13h8Qiijjw5FTZIcpoQP33XScNNKC77B0Ays='; \
    connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";
