//! `cltraft queues`: protects job queues, and shows what is held.

use super::Exit;
use super::command_line::commands::{Queues, QueuesCommand};
use super::commands::{CliError, To, nothing_done};
use raftkv_client::Client;
use raftkv_kv::QueuesChange;
use raftkv_util::json::Object;

/// `protected` is `RULE:PATTERN`, as the status has it.
fn in_words(protected: &str) -> String {
    let (rule, pattern) = protected.split_once(':').unwrap_or(("", protected));
    let queues = match pattern.strip_suffix(r"\x06\x16*") {
        Some(queue) => format!("the priorities of Celery's queue {queue}"),
        None if pattern.contains(['*', '?', '[']) => format!("the queues {pattern}"),
        None => format!("the queue {pattern}"),
    };
    format!("protected by the rule {rule}: {queues}")
}

/// Prints the state after the change.
pub(super) fn run(
    client: &mut Client,
    command: Option<&QueuesCommand>,
    to: &mut To<'_>,
) -> Result<Exit, CliError> {
    let all = |names: &[Queues]| names.iter().flat_map(|it| it.0.clone()).collect();
    let change = match command {
        None | Some(QueuesCommand::List) => None,
        Some(QueuesCommand::Protect { names }) => Some(QueuesChange::Protect(all(names))),
        Some(QueuesCommand::Unprotect { names }) => Some(QueuesChange::Unprotect(all(names))),
        Some(QueuesCommand::Unpark { pattern }) => Some(QueuesChange::Unpark(pattern.clone())),
    };
    while let Some(change) = &change {
        let changed = client.count_changes(change.to_bytes())?.map_err(nothing_done)?;
        if changed == 0 || !matches!(change, QueuesChange::Unpark(_)) {
            break;
        }
    }
    let fields = client.leader_status()?;
    let field = |wanted: &str| fields.iter().find(|(name, _)| name == wanted).map(|it| &it.1);
    let number = |name: &str| field(name).and_then(|it| it.parse::<u64>().ok()).unwrap_or(0);
    let patterns: Vec<_> =
        (0..).map_while(|at| field(&format!("protected_{at}")).map(String::as_str)).collect();
    let [held, returned, parked] =
        ["held", "returned", "parked"].map(|it| number(&format!("{it}_elements")));
    to.say(
        || {
            let list = if patterns.is_empty() {
                "no queue is protected by name; the jobs of the known libraries need none"
                    .to_owned()
            } else {
                patterns.iter().map(|it| in_words(it)).collect::<Vec<_>>().join("\n")
            };
            format!("{list}\nelements: {held} held, {returned} returned, {parked} parked\n")
        },
        || {
            let object = Object::default()
                .with_all("protected", patterns.iter().copied())
                .with("held", held);
            object.with("returned", returned).with("parked", parked)
        },
    )?;
    Ok(Exit::Done)
}
