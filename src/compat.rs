//! Public paths of earlier releases, for what has moved since. Each module re-exports its part of this
//! file. New code uses the paths that stand here.

pub(crate) mod root {
    pub use crate::util::{
        address, base64, characters, codec, duration, environment, payload, protobuf, stamp,
        suggest, version, watched_files,
    };
}

pub(crate) mod protocol {
    pub use crate::protocol::binary::{
        MessageKind, PEER_BATCH_BYTES_MAX, PEER_FRAME_BYTES_MAX, backup, changes, client,
        client_frame_bytes_max, frame, hello, peer, peer_frame_bytes_max, proof,
    };
    pub use crate::protocol::http1::{self as http, exposition, histogram};
    pub use crate::protocol::redis::{self as text, resp};
}
