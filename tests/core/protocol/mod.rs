//! The wire protocols as bytes and messages, without sockets.

mod acl;
mod etcd_messages;
mod http2;
mod http_parser;
mod messages;
mod parsers;
mod redis;
mod wire;

use raftkv_kv::Limits;
use raftkv_protocol::redis::{Action, Call, Local};

/// What a server makes of a Redis command. `words` begins with its name.
fn action_of(words: &[&[u8]], limits: &Limits) -> Action {
    match Call::new(words) {
        Ok(call) => call.action(limits),
        Err(error) => Action::Local(Local::Error(error)),
    }
}
