//! How an entry says which of the elements that it pops are jobs. Part of the log's format.

use super::jobs::contains;
use raftkv_util::codec::Malformed;

/// Apply searches the elements once for each mark.
const MARKS_BYTES_MAX: usize = 256;

/// Lines of words. An element is a job if it contains all words of any line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Marks<'a>(pub(super) &'a [u8]);

impl<'a> Marks<'a> {
    /// No element is a job.
    pub const NONE: Marks<'static> = Marks(b"");
    /// Every element is a job.
    pub const ANY: Marks<'static> = Marks(b"\n");

    pub(crate) fn check(bytes: &'a [u8]) -> Result<(), Malformed> {
        if bytes.len() <= MARKS_BYTES_MAX { Ok(()) } else { Err(Malformed("marks of a job")) }
    }

    pub fn are_in(self, element: &[u8]) -> bool {
        self.0.split_inclusive(|byte| *byte == b'\n').any(|line| {
            let mut words = line.split(|byte| b" \n".contains(byte));
            words.all(|word| word.is_empty() || contains(element, word))
        })
    }
}
