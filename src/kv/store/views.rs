//! Views: the strings of a range as they were at one moment, for clients that may read slowly. A view is
//! a revocable pin (`table/journal.rs`), and this file decides when it is revoked.

use super::Store;
use crate::table::{KeyBounds, Pin, PinKind, Table};
use raftkv_raft::Index;
use std::fmt;

/// Bytes of old records that views may keep beyond the size of the store. Past that, the older half of
/// the views is lost.
const VIEW_BYTES_MAX: usize = 64 * 1024 * 1024;

#[derive(Debug, Clone)]
pub(crate) struct View {
    pub pin: Pin,
    pub counted_since: Option<Index>,
}

#[derive(Default)]
pub(super) struct ViewLimits {
    /// The largest size of the store at which one of the present views was opened.
    stored_bytes: usize,
    /// Replaces [`VIEW_BYTES_MAX`] at a node with little memory.
    bytes_max: Option<usize>,
}

impl ViewLimits {
    fn bytes_max(&self) -> usize {
        self.bytes_max.unwrap_or(VIEW_BYTES_MAX)
    }

    pub fn enforce(&mut self, strings: &mut Table) {
        if strings.pin_count() == 0 {
            self.stored_bytes = 0;
        } else if strings.journal_bytes() > self.stored_bytes + self.bytes_max() {
            strings.revoke_pins(strings.pin_count().div_ceil(2));
        }
    }
}

impl Store {
    /// Opens a view of the present strings within these bounds.
    pub(crate) fn open_view(&mut self, bounds: KeyBounds<'_>) -> View {
        self.views.stored_bytes = self.views.stored_bytes.max(self.stored_bytes());
        View {
            pin: self.strings.pin(bounds, PinKind::Revocable),
            counted_since: self.counted_since,
        }
    }

    /// Lowers [`VIEW_BYTES_MAX`].
    pub(crate) fn limit_views(&mut self, bytes_max: usize) {
        self.views.bytes_max = Some(bytes_max.min(VIEW_BYTES_MAX));
    }

    /// Whether views keep more than they could of an empty store.
    pub fn views_keep_much(&self) -> bool {
        self.view_bytes() > self.views.bytes_max()
    }

    /// The memory of the old records that readers keep, in bytes.
    pub(crate) fn view_bytes(&self) -> usize {
        self.strings.journal_bytes()
    }
}

/// Shows no contents: views are not part of the state.
impl fmt::Debug for ViewLimits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ViewLimits")
    }
}
