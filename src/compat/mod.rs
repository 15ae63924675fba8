//! Adapters for released types that cannot grow. The modules that have published them export them under
//! their old paths. The server calls none of this.

mod messages;
mod turn;

pub use messages::{PeerMessage, decode, encode};
pub use turn::Outgoing;
#[cfg(feature = "server")]
pub use turn::Speech;
