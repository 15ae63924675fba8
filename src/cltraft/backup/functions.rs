//! Restores the libraries of Redis's functions, in one entry.

use super::super::commands::{CliError, nothing_done};
use raftkv_client::Client;
use raftkv_kv::{AddPolicy, Functions, FunctionsChange, Limits};

fn change(functions: &Functions, policy: AddPolicy) -> FunctionsChange {
    FunctionsChange::Add(policy, functions.libraries().cloned().collect())
}

/// Adding no library needs the same permission, and has no effect.
pub(super) fn check_functions(
    client: &mut Client,
    functions: &Functions,
    limits: &Limits,
) -> Result<(), CliError> {
    if functions.is_empty() {
        return Ok(());
    }
    if change(functions, AddPolicy::Replace).to_bytes().len() > limits.command_bytes_max() {
        return Err(nothing_done(
            "the backup's functions need a higher --value-bytes-max".to_owned(),
        ));
    }
    let checked = client.change_state(change(&Functions::default(), AddPolicy::Replace).to_bytes());
    checked
        .map(drop)
        .map_err(|error| nothing_done(format!("the backup has functions, and {}", error.why())))
}

pub(super) fn restore_functions(
    client: &mut Client,
    functions: &Functions,
    policy: AddPolicy,
) -> Result<(), CliError> {
    if functions.is_empty() {
        return Ok(());
    }
    let why = match client.change_state(change(functions, policy).to_bytes()) {
        Ok(None) => return Ok(()),
        Ok(Some(refusal)) => {
            format!("{refusal}; FUNCTION DELETE removes a library that is in the way")
        }
        Err(error) => error.to_string(),
    };
    Err(CliError::Unknown(format!(
        "{why}\nThe keys are restored, but perhaps no functions and no users; run it again with --merge"
    )))
}
