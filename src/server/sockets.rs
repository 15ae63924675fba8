//! The sockets of a node, with their limits.

use super::admission::HEADROOM;
use super::peers::raft_bytes_max;
use log::{info, warn};
use raftkv_config::Config;
use raftkv_host::aio;
use raftkv_net::{Net, NetConfig, ResolverConfig};
use raftkv_protocol::binary::frame;
use raftkv_protocol::binary::{PEER_FRAME_BYTES_MAX, peer_frame_bytes_max};
use raftkv_protocol::redis::resp::TextLimits;
use std::io;
use std::time::{Duration, Instant};

/// The part of the memory for connections that idle buffers of clients may keep.
const KEPT_ROOM_PART: usize = 16;

/// Listens for nodes and clients, and for HTTP alone if that is wanted. Returns the port of the
/// latter, or 0. A port that nobody has asked for `is_http_optional`, and does not stop the start.
pub fn open(config: &Config, is_http_optional: bool, now: Instant) -> io::Result<(Net, u16)> {
    let mut net = Net::new(net_config(config), now)?;
    if let Some(completions) = aio::start() {
        net.wake_for(completions)?;
    }
    let Some(address) = config.http else { return Ok((net, 0)) };
    let address = match net.listen_for_http(address) {
        Err(error) if is_http_optional => {
            warn!(
                "the page is only on the main port, because {address} cannot be used ({}); --http gives \
                 it another address",
                error.kind()
            );
            return Ok((net, 0));
        }
        address => address?,
    };
    info!("{} serves its page, probes and metrics on http://{address}/", config.name);
    Ok((net, address.port()))
}

fn net_config(config: &Config) -> NetConfig {
    let limits = &config.limits;
    let frame_bytes = peer_frame_bytes_max(limits) + frame::HEADER_BYTES;
    NetConfig {
        listen: config.listen.to_string(),
        peers: Vec::new(),
        connections_max: config.connections_max + HEADROOM,
        inbox_bytes_max: frame_bytes.max(TextLimits::new(limits).inbox_bytes_min()),
        unserved_bytes_max: config.unserved_bytes_max,
        kept_bytes_max: config.buffers_bytes_max / KEPT_ROOM_PART,
        // One reply may be as long as there is memory.
        outbox_bytes_max: config.memory_limit.unwrap_or(0).max(PEER_FRAME_BYTES_MAX),
        peer_inbox_bytes_max: PEER_FRAME_BYTES_MAX + frame::HEADER_BYTES,
        peer_outbox_bytes_max: raft_bytes_max(config) + PEER_FRAME_BYTES_MAX,
        // A member that comes back elsewhere is found within a second after its name leads there.
        connect_timeout: Duration::from_millis(400),
        redial_max: Duration::from_millis(400),
        // A machine that vanished sends no reset. After this time its connection ends, and its name
        // is looked up anew.
        user_timeout: Duration::from_millis(1500),
        silent_timeout: Duration::from_secs(10),
        resolver: ResolverConfig {
            resolv_conf: config.resolv_conf.clone(),
            hosts: config.hosts.clone(),
        },
        seed: fastrand::u64(..),
    }
}
