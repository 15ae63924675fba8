//! Lays a compact text out in lines.

use super::pace::{Pace, SLICE_BYTES, append, spend};
use super::strings::StringTracker;

/// The options of `JSON.GET`.
#[derive(Default, Clone, Copy)]
pub struct Style<'a> {
    pub indent: &'a [u8],
    pub newline: &'a [u8],
    /// After a colon.
    pub space: &'a [u8],
}

impl Style<'_> {
    pub fn is_compact(&self) -> bool {
        self.indent.is_empty() && self.newline.is_empty() && self.space.is_empty()
    }

    /// Lays out the text that these pieces make together. `None`: it would be longer than `bytes_max`.
    pub async fn lay_out(
        &self,
        pieces: &[&[u8]],
        bytes_max: usize,
        pace: &dyn Pace,
    ) -> Option<Vec<u8>> {
        let (mut out, mut strings) = (Vec::new(), StringTracker::default());
        let (mut depth, mut previous, mut counted_bytes) = (0_usize, 0, 0);
        for &byte in pieces.iter().copied().flatten() {
            let sign = if strings.covers(byte) { b'"' } else { byte };
            let (has_opened, closes) =
                (matches!(previous, b'[' | b'{'), matches!(sign, b']' | b'}'));
            depth = depth.saturating_sub(closes.into());
            if previous == b':' {
                append(&mut out, self.space, pace).await;
            } else if previous == b',' || has_opened != closes {
                if self.indent.len().saturating_mul(depth) > bytes_max.saturating_sub(out.len()) {
                    return None;
                }
                append(&mut out, self.newline, pace).await;
                for _ in 0..if self.indent.is_empty() { 0 } else { depth } {
                    append(&mut out, self.indent, pace).await;
                }
            }
            out.push(byte);
            depth += usize::from(matches!(sign, b'[' | b'{'));
            previous = sign;
            if out.len() > bytes_max {
                return None;
            }
            let new_bytes = out.len() - counted_bytes;
            if new_bytes >= SLICE_BYTES {
                counted_bytes = out.len();
                pace.count_memory(new_bytes);
                spend(pace, 4 * new_bytes).await;
            }
        }
        Some(out)
    }
}
