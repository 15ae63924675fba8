//! Sends strings of database 0 as ordinary writes, which every release takes, and which can have leases.

use raftkv_client::{Client, ErrorCause};
use raftkv_kv::{
    Blobs, Condition, Data, Expiry, Outcome, Refusal, SavedKey, Stay, StepBuffer, StepOutcome,
    TimedOp, TransactionStep, Value,
};
use raftkv_raft::Index;

/// Keys and values in one write, in bytes. A longer pair goes alone. Every server accepts frames of this
/// size.
const BATCH_BYTES_MAX: usize = 32 * 1024;
const BATCH_KEYS_MAX: usize = 256;

/// Why a string was not written.
pub(super) enum StringOutcome {
    Exists,
    LeaseHasEnded,
}

pub(super) struct StringSink {
    keeps_existing: bool,
    batch: Vec<(Vec<u8>, Value, Stay)>,
    bytes: usize,
}

fn bytes_of(saved: &SavedKey) -> usize {
    saved.key.len() + if let Data::String(value) = &saved.data { value.len() } else { 0 }
}

impl StringSink {
    pub fn new(keeps_existing: bool) -> Self {
        StringSink { keeps_existing, batch: Vec::new(), bytes: 0 }
    }

    pub fn has_space_for(&self, saved: &SavedKey) -> bool {
        self.batch.len() < BATCH_KEYS_MAX && self.bytes + bytes_of(saved) <= BATCH_BYTES_MAX
    }

    pub fn add(&mut self, saved: SavedKey) {
        self.bytes += bytes_of(&saved);
        let (key, stay) = (saved.key.to_vec(), saved.stay());
        let Data::String(value) = saved.data else { unreachable!("a collection is a record") };
        self.batch.push((key, value, stay));
    }

    /// Sends all that was added, and returns the log index of that write, if there was one.
    pub fn flush(
        &mut self,
        client: &mut Client,
        left_out: &mut dyn FnMut(&[u8], StringOutcome),
    ) -> Result<Option<Index>, String> {
        let batch = std::mem::take(&mut self.batch);
        self.bytes = 0;
        if batch.is_empty() {
            return Ok(None);
        }
        // This needs no permission for transactions.
        if !self.keeps_existing && batch.iter().all(|(.., stay)| *stay == Stay::FOREVER) {
            let pairs = Blobs::to_bytes(batch.iter().flat_map(|(key, value, _)| [&key[..], value]));
            let written = client.put_many(Blobs::new(&pairs).expect("it was just encoded"));
            return Ok(Some(written.map_err(|it| it.to_string())?.index));
        }
        let condition = if self.keeps_existing { Condition::Absent } else { Condition::Always };
        let mut steps = StepBuffer::default();
        for (key, value, stay) in &batch {
            let expiry = Expiry::from(*stay);
            let set = TimedOp::Set { key, value, condition, get: false, expiry };
            steps.push(&TransactionStep::Timed(set));
        }
        let (outcomes, index) = loop {
            match client.transact(steps.steps()) {
                // The answer was lost, and too long for the session. Writing again is harmless.
                Err(error) if *error.why() == ErrorCause::Refused(Refusal::AnswerForgotten) => {}
                written => break written.map_err(|it| it.to_string())?,
            }
        };
        for ((key, ..), outcome) in batch.iter().zip(outcomes) {
            match outcome {
                StepOutcome::Written(Outcome::Changed { done: true, .. }) => {}
                StepOutcome::Written(Outcome::Changed { .. }) => {
                    left_out(key, StringOutcome::Exists)
                }
                StepOutcome::Written(Outcome::Refused(Refusal::UnknownLease)) => {
                    left_out(key, StringOutcome::LeaseHasEnded);
                }
                other => return Err(format!("cannot write \"{}\": {other:?}", key.escape_ascii())),
            }
        }
        Ok(Some(index))
    }
}
