//! Restores which queues are protected. Those that the cluster protects already stay so.

use super::super::commands::{CliError, nothing_done};
use raftkv_client::Client;
use raftkv_kv::{Protected, QueuesChange};

/// Protecting no queue needs the same permission, and has no effect.
pub(super) fn check_queues(client: &mut Client, queues: &[Protected]) -> Result<(), CliError> {
    if queues.is_empty() {
        return Ok(());
    }
    match client.change_state(QueuesChange::Protect(Vec::new()).to_bytes()) {
        Ok(_) => Ok(()),
        Err(error) => {
            Err(nothing_done(format!("the backup has protected queues, and {}", error.why())))
        }
    }
}

pub(super) fn restore_queues(client: &mut Client, queues: Vec<Protected>) -> Result<(), CliError> {
    if queues.is_empty() {
        return Ok(());
    }
    let why = match client.change_state(QueuesChange::Protect(queues).to_bytes()) {
        Ok(None) => return Ok(()),
        Ok(Some(refusal)) => refusal,
        Err(error) => error.to_string(),
    };
    Err(CliError::Unknown(format!(
        "{why}\nThe keys are restored, but perhaps nothing else; run it again with --merge"
    )))
}
