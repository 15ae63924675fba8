//! Continuous backup: `cltraft archive` copies snapshots and committed entries into an archive.
//!
//! An archive is a set of immutable objects whose names say what they hold (`format.rs`), in a directory
//! or in S3 (`target.rs`). It has no index that could disagree with them. `follow.rs` copies the log,
//! `states.rs` copies snapshots and removes what is old, and `reading.rs` serves restores.

mod catalog;
mod follow;
mod format;
mod http;
mod reading;
mod s3;
mod states;
mod target;

pub(super) use follow::run;
pub(super) use reading::{Archive, check};
pub(super) use target::is_url;

use super::commands::CliError;

fn in_words(error: CliError) -> String {
    match error {
        CliError::Client(error) => error.to_string(),
        CliError::Input(why) | CliError::Unknown(why) => why,
        CliError::Output(error) => error.to_string(),
    }
}
