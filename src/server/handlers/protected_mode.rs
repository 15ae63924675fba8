//! Redis's `protected-mode`: while `default` needs no password, only this machine is served. That holds
//! for every protocol, because all of them reach the same data.

use super::Handlers;
use super::context::Context;
use crate::kv::DEFAULT_USER;
use crate::node::Node;
use crate::protocol::http1::{Status, put_error};
use crate::protocol::redis::resp;
use crate::protocol::sniff::Sniffed;
use crate::server::admission::Pause;
use std::net::SocketAddr;

pub(crate) const DENIED: &str = "DENIED This server is in protected mode and has no password, so it \
    only serves clients on loopback. Start it with --requirepass PASSWORD, or with --protected-mode no \
    if everybody who reaches it may have its data";

impl Handlers {
    pub(crate) fn is_protected_from(&self, remote: SocketAddr, node: &Node) -> bool {
        self.redis.node_settings.is_protected
            && !remote.ip().is_loopback()
            && node.users().get(DEFAULT_USER).is_some_and(|it| it.is_on() && it.needs_no_password())
    }
}

impl Context<'_> {
    #[cold]
    pub(super) fn deny(&mut self, protocol: Sniffed) -> Pause {
        self.shared.counts.rejected += 1;
        match protocol {
            Sniffed::Text => resp::put_error(self.out, DENIED),
            Sniffed::Http => put_error(Status::Forbidden, self.out),
            _ => {}
        }
        Pause::CloseAfterFlush
    }
}
