//! `cltraft queues`: protects job queues, and shows what is held.

use super::Exit;
use super::commands::{CliError, To, nothing_done};
use crate::client::Client;
use crate::kv::{Protected, QueuesChange};
use crate::util::json::Object;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct QueuesCommand(Option<QueuesChange>);

impl QueuesCommand {
    /// The words after `queues`.
    pub(super) fn parse(words: &[Vec<u8>]) -> Result<Self, String> {
        let queues = || Protected::parse_all(words[1..].iter().map(Vec::as_slice));
        Ok(QueuesCommand(match (words.first().map(Vec::as_slice), words.len()) {
            (None | Some(b"list"), ..=1) => None,
            (Some(b"protect"), 2..) => Some(QueuesChange::Protect(queues()?)),
            (Some(b"unprotect"), 2..) => Some(QueuesChange::Unprotect(queues()?)),
            (Some(b"unpark"), ..=2) => {
                Some(QueuesChange::Unpark(words.get(1).cloned().unwrap_or(b"*".to_vec())))
            }
            _ => {
                return Err(
                    "needs list, protect NAME, unprotect NAME or unpark [PATTERN]".to_owned()
                );
            }
        }))
    }

    pub(super) fn is_write(&self) -> bool {
        self.0.is_some()
    }

    /// Prints the state after the change.
    pub(super) fn run(&self, client: &mut Client, to: &mut To<'_>) -> Result<Exit, CliError> {
        while let Some(change) = &self.0 {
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
                    patterns.join("\n")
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
}
