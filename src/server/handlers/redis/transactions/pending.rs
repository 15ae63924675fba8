//! `WATCH` and `EXEC` while they wait for the node's answer.

use super::effects::Effects;
use super::long_reply::LongReply;
use super::queue::{Collected, HELD_TIMES, WATCH_BYTES};
use crate::handlers::redis::RedisHandler;
use crate::handlers::redis::pending::Pending;
use raftkv_kv::{Answer, Found, Outcome, version_of_absent_key};
use raftkv_node::Node;
use raftkv_protocol::redis::resp::put_simple;
use raftkv_protocol::redis::{ExecPart, Published, Reply, answer_to_resp, exec_to_resp};
use std::rc::Rc;

/// More acknowledgements are worth a send of their own, and their client reads them meanwhile.
const DEFERRED_BYTES_MAX: usize = 4096;

/// A `WATCH` that waits for the versions of its keys.
#[derive(Debug)]
pub struct PendingWatch {
    /// Each begins with the number of its database.
    keys: Vec<Rc<[u8]>>,
    /// [`Collected::generation`] when the command came.
    generation: u64,
}

impl PendingWatch {
    pub(super) fn begin(keys: Vec<Rc<[u8]>>, collected: &mut Collected) -> Self {
        collected.keys_asked += keys.len();
        PendingWatch { keys, generation: collected.generation }
    }

    /// What its keys will take once they are watched, when it is too late to let it wait.
    pub fn bytes(&self) -> usize {
        self.keys.iter().map(|key| HELD_TIMES * (WATCH_BYTES + key.len())).sum()
    }

    /// Watches the keys from here on, unless all were forgotten meanwhile. Returns the reply.
    pub fn finish(self, answer: &Answer, form: Reply, collected: &mut Collected) -> Vec<u8> {
        let keys = if self.generation == collected.generation { self.keys } else { Vec::new() };
        collected.keys_asked -= keys.len();
        let mut reply = Vec::new();
        let Answer::Found { found: Found::Versions(versions), index, .. } = answer else {
            collected.watch_has_failed |= !keys.is_empty();
            answer_to_resp(answer, form, &mut reply);
            return reply;
        };
        for (key, &version) in keys.into_iter().zip(versions) {
            // The first look counts.
            if collected.watched_keys.insert(key.clone()) {
                collected.has_absent_keys |= version == 0;
                let version = if version == 0 { version_of_absent_key(*index) } else { version };
                collected.watched.push(&key, version);
            }
        }
        put_simple(&mut reply, "OK");
        reply
    }
}

/// An `EXEC` that waits for the outcomes of its steps.
#[derive(Debug)]
pub struct PendingExec {
    /// One for each queued command.
    pub(super) parts: Vec<ExecPart>,
    /// The length of the replies of the commands that this node has executed by itself.
    pub(super) ready_bytes: usize,
    /// What goes to subscribers if the transaction takes effect.
    pub(super) published: Vec<Published>,
    pub(super) effects: Option<Box<Effects>>,
}

impl PendingExec {
    pub(super) fn steps(&self) -> usize {
        self.parts.iter().filter(|part| matches!(part, ExecPart::Step(_))).count()
    }

    pub fn held_bytes(&self) -> usize {
        self.ready_bytes
    }

    pub fn kept_bytes(&self) -> usize {
        let bytes =
            |(channel, message): &Published| size_of::<Published>() + channel.len() + message.len();
        self.parts.capacity() * size_of::<ExecPart>()
            + self.published.iter().map(bytes).sum::<usize>()
            + self.effects.as_ref().map_or(0, |effects| effects.kept_bytes)
    }

    /// Its messages, if the answer says that it has taken effect.
    pub fn take_published(&mut self, answer: &Answer) -> Vec<Published> {
        let is_done =
            matches!(answer, Answer::Written { outcome: Outcome::Transaction(Some(_)), .. });
        if is_done { std::mem::take(&mut self.published) } else { Vec::new() }
    }

    /// Takes the outcomes out of the answer, if they are too long to be copied.
    pub fn long_reply(
        &mut self,
        answer: &mut Answer,
        form: Reply,
        node: &Node,
    ) -> Option<LongReply> {
        let Answer::Written { outcome, .. } = answer else { return None };
        let is_long = node.prefers_pieces(outcome.value_bytes());
        let Outcome::Transaction(Some(steps)) = outcome else { return None };
        (is_long && self.steps() == steps.len()).then(|| {
            LongReply::new(std::mem::take(&mut self.parts), std::mem::take(steps), form.version)
        })
    }

    pub fn reply(&self, answer: &Answer, form: Reply) -> Vec<u8> {
        let mut reply = Vec::new();
        // A long reply that grew would be in memory twice.
        if let Answer::Written { outcome, .. } = answer {
            reply.reserve(outcome.value_bytes() + self.ready_bytes);
        }
        exec_to_resp(answer, &self.parts, form, &mut reply);
        reply
    }
}

impl RedisHandler {
    /// Whether the `unsent` bytes are only the `OK` and `QUEUED` before an `EXEC` that is under way. No
    /// client waits for those alone, so one send can take them together with its reply.
    #[inline]
    pub fn only_awaits_exec(&self, unsent: usize) -> bool {
        let exec = match self.slots.get(self.slots.first_id()) {
            Some(Pending::Exec(exec)) => Some(&**exec),
            Some(Pending::Script(script)) => script.exec(),
            _ => None,
        };
        exec.is_some_and(|it| it.is_preceded_by_only(unsent))
    }
}

impl PendingExec {
    fn is_preceded_by_only(&self, bytes: usize) -> bool {
        bytes
            <= (b"+OK\r\n".len() + self.parts.len() * b"+QUEUED\r\n".len()).min(DEFERRED_BYTES_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_acknowledgements_of_a_short_transaction_wait_for_its_reply() {
        let waits = |commands: usize, unsent: &str| {
            let parts = (0..commands).map(|_| ExecPart::Ready(Vec::new())).collect();
            let exec = PendingExec { parts, ready_bytes: 0, published: Vec::new(), effects: None };
            exec.is_preceded_by_only(unsent.len())
        };
        assert!(waits(2, "+OK\r\n+QUEUED\r\n+QUEUED\r\n") && waits(2, "+QUEUED\r\n"));
        assert!(!waits(2, ":1\r\n+OK\r\n+QUEUED\r\n+QUEUED\r\n"));
        assert!(!waits(1000, &"+QUEUED\r\n".repeat(1000)));
    }
}
