//! The optional ports for Redis clients.
//!
//! At `--standalone-port`, the usual handlers serve clients, and only the answers about the node differ
//! (`observe/standalone.rs`). `--sentinel-port` has a handler of its own (`handlers/sentinel/`).

use super::Server;
use super::handlers::sentinel::SentinelPassword;
use crate::config::RedisPorts;
use crate::net::Port;
use crate::protocol::binary::sentinel_port::SentinelPort;
use crate::wal::Disk;
use log::info;
use std::io;
use std::time::Instant;

impl<D: Disk> Server<D> {
    pub(super) fn open_redis_ports(&mut self, ports: &RedisPorts, now: Instant) -> io::Result<()> {
        self.handlers.sentinel.password = SentinelPassword::new(ports, now);
        for (port, flag, role) in [
            (ports.standalone.map(Port::Standalone), "--standalone-port", "standalone master"),
            (ports.sentinel.map(Port::Sentinel), "--sentinel-port", "sentinel"),
        ] {
            let Some(port) = port else { continue };
            let with_flag =
                |error: io::Error| io::Error::new(error.kind(), format!("{flag}: {error}"));
            let address = self.net.listen_at(port).map_err(with_flag)?;
            info!("{} is a {role} for Redis clients on {address}", self.config.name);
        }
        Ok(())
    }

    /// Once per tick: follows the file of the sentinel's password, and tells new members its port.
    pub(super) fn tick_sentinel(&mut self, now: Instant) {
        if let Some(port) = self.net.sentinel_port() {
            self.handlers.sentinel.password.reload_if_changed(now);
            self.peers.share_sentinel_port(&mut self.net, SentinelPort(port));
        }
    }
}
