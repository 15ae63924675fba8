//! Replies that need no answer of the node.

use super::RedisHandler;
use crate::admission::Step;
use crate::handlers::context::{Context, Question};
use raftkv_kv::Failure;
use raftkv_protocol::redis;
use raftkv_protocol::redis::resp::{self, Version};

impl Context<'_> {
    /// Answers a Redis client at once, after its earlier commands.
    pub fn say(
        &mut self,
        client: &mut RedisHandler,
        write: impl FnOnce(&mut Vec<u8>, Version),
    ) -> Step {
        let mut reply = Vec::new();
        write(&mut reply, client.version());
        self.said(client, reply)
    }

    pub fn said(&mut self, client: &mut RedisHandler, reply: Vec<u8>) -> Step {
        self.shared.counts.replied(&reply, client.command);
        if self.is_silent && client.aside.is_none() {
            return Ok(());
        }
        client.reply_in_order(reply, self.out);
        Ok(())
    }

    /// `reply` is in RESP, and no error.
    #[inline]
    pub fn say_status(&mut self, client: &mut RedisHandler, reply: &[u8]) -> Step {
        if self.is_silent || client.aside.is_some() || client.slots.len() > 0 {
            return self.said(client, reply.to_vec());
        }
        self.out.extend_from_slice(reply);
        Ok(())
    }

    pub fn say_ok(&mut self, client: &mut RedisHandler) -> Step {
        self.say_status(client, b"+OK\r\n")
    }

    pub fn say_number(&mut self, client: &mut RedisHandler, number: i64) -> Step {
        self.say(client, |out, _| resp::put_integer(out, number))
    }

    pub fn say_error(&mut self, client: &mut RedisHandler, error: &str) -> Step {
        self.say(client, |out, _| resp::put_error(out, error))
    }

    /// Answers with a failure, in the words that Redis clients expect of the store.
    pub fn say_failed(&mut self, client: &mut RedisHandler, failure: Failure) -> Step {
        let answer = raftkv_kv::Answer::Failed(failure);
        self.say(client, |out, _| redis::answer_to_resp(&answer, redis::Reply::default(), out))
    }

    pub fn say_about(&mut self, client: &mut RedisHandler, question: &Question<'_>) -> Step {
        let reply = self.answer_about(question, Some(client));
        self.said(client, reply)
    }

    /// Ends the change stream, the subscriptions and the `MONITOR` of a client.
    pub fn stop_listening(&mut self, client: &mut RedisHandler) {
        client.stop_listening();
        self.shared.streams.forget(self.conn);
        self.shared.redis.pubsub.forget(self.conn);
        self.shared.redis.oversight.forget(self.conn);
    }

    /// Reads nothing more. The connection closes after the answers to what came before.
    pub fn leave(&mut self, client: &mut RedisHandler) {
        client.leave();
        self.stop_listening(client);
    }

    /// The bytes make no sense from here on: says so and leaves.
    pub fn last_words(&mut self, client: &mut RedisHandler, error: &str) -> Step {
        self.leave(client);
        self.say_error(client, error)
    }
}
