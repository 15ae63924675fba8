//! `OBJECT FREQ`. The counters of the LFU policies are no part of the state, so the node answers itself.

use super::RedisHandler;
use crate::protocol::redis::resp::put_null;
use crate::server::admission::Step;
use crate::server::handlers::context::Context;

/// Redis's counter of a new key. Ours begins at 0, and then rises alike.
const NEW_KEY_FREQUENCY: u8 = 5;

impl RedisHandler {
    #[cold]
    pub(super) fn tell_frequency(&mut self, context: &mut Context<'_>, key: &[u8]) -> Step {
        if !context.node.has_key(self.info.db, key) {
            return context.say(self, put_null);
        }
        match context.node.frequency(self.info.db, key) {
            Some(counter) => {
                context.say_number(self, counter.saturating_add(NEW_KEY_FREQUENCY).into())
            }
            None => context.say_error(
                self,
                "ERR An LFU maxmemory policy is not selected, so frequencies are not counted: \
                 set maxmemory-policy to allkeys-lfu or volatile-lfu",
            ),
        }
    }
}
