//! Continuous backup: `cltraft archive` copies snapshots and committed entries into an archive.
//!
//! An archive is a set of immutable objects whose names say what they hold (`format.rs`), in a directory
//! or in S3 (`target.rs`). It has no index that could disagree with them. `follow.rs` copies the log,
//! `states.rs` copies snapshots, and `keeper.rs` removes what is too old or too much. `reading.rs`
//! serves restores, and lists only the part of the log that they need (`holdings.rs`).

mod catalog;
mod check;
mod follow;
mod format;
mod holdings;
mod keeper;
mod lineage;
mod read_ahead;
mod readiness;
mod reading;
mod run;
mod s3;
mod states;
mod target;

pub(super) use check::check;
pub(super) use reading::Archive;
pub(super) use run::run;
pub(super) use target::is_place;

pub(super) use format::read_entries;

use super::commands::CliError;

fn in_words(error: CliError) -> String {
    match error {
        CliError::Client(error) => error.to_string(),
        CliError::Input(why) | CliError::Unknown(why) => why,
        CliError::Output(error) => error.to_string(),
    }
}
