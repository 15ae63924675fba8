//! Adapters for released types that cannot grow. The modules that have published them export them under
//! their old paths. The server calls none of this.

mod etcd;
mod messages;
mod redis;
mod refusal;
mod turn;

pub use etcd::{only_range, split_events, txn_response_of_range};
pub use messages::{PeerMessage, decode, encode};
pub use redis::{
    Planned, SPECS, Spec, TextCommand, Verb, Word, audited_command, check_command, check_lease_end,
    is_free, keys_to_get, look_up, names, parse, parse_as, transaction_to_resp,
};
pub use turn::Outgoing;
#[cfg(feature = "server")]
pub use turn::Speech;
