//! Public paths of earlier releases, for what has moved or was renamed since. Each module re-exports its
//! part of this file. New code uses the paths that stand here.

pub(crate) mod root {
    pub use crate::util::{
        address, base64, characters, codec, duration, environment, payload, protobuf, stamp,
        suggest, version, watched_files,
    };
}

pub(crate) mod protocol {
    pub use crate::protocol::binary::{
        MessageKind, MessageKind as Kind, PEER_BATCH_BYTES_MAX, PEER_FRAME_BYTES_MAX, backup,
        changes, client, client_frame_bytes_max, frame, hello, peer, peer_frame_bytes_max, proof,
    };
    pub use crate::protocol::http1::{self as http, exposition, histogram};
    pub use crate::protocol::redis::{self as text, resp};
}

pub(crate) mod client {
    pub use crate::client::{ErrorCause as Why, LeaderChange as Change};
}

#[cfg(feature = "server")]
pub(crate) mod config {
    pub use crate::config::InitialMember as Member;
}

pub(crate) mod kv {
    pub use crate::kv::{EntryChanges as Batch, EntryMoment as Moment, TransactionStep as Step};
}

pub(crate) mod dns {
    pub use crate::net::dns::LookupStep as Step;
}

pub(crate) mod node {
    pub use crate::node::NodeConfig as Config;
}

pub(crate) mod hello {
    pub use crate::protocol::binary::hello::{Speaker as Role, WelcomingNode as Identity};
}

pub(crate) mod http {
    pub use crate::protocol::http1::{AfterAnswer as Connection, HttpRequest as Request};
}

pub(crate) mod resp {
    pub use crate::kv::parse_integer as parse_i64;
}

pub(crate) mod raft {
    pub use crate::raft::{MembershipChange as Change, RaftConfig as Config};
}

#[cfg(feature = "server")]
pub(crate) mod recover {
    pub use crate::recover::RecoveryReport as Report;
}

#[cfg(feature = "server")]
pub(crate) mod server {
    pub use crate::protocol::http1::histogram::{Histogram, SECONDS};
}

#[cfg(feature = "server")]
pub(crate) mod cltraft {
    pub use crate::cltraft::command_line::{args, help, servers, suggest, units};
    pub use crate::cltraft::demo_client::{self as main_job, lang, ledger};
}

#[cfg(feature = "server")]
pub(crate) mod status {
    pub use crate::cltraft::status::ServerReport as Report;
}
