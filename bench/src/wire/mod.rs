//! The protocol of each kind of server. raftkv and Redis share one.

mod etcd;

pub use etcd::Etcd;
pub use raftkv_workload::resp::{Resp, command};
pub use raftkv_workload::{Received, Wire};

fn be32(bytes: &[u8]) -> u32 {
    u32::from_be_bytes(bytes[..4].try_into().expect("four bytes"))
}
