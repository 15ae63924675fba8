//! The optional ports, addresses and the Unix socket for Redis clients.
//!
//! At `--standalone-port`, the usual handlers serve clients, and only the answers about the node differ
//! (`observe/standalone.rs`). `--sentinel-port` has a handler of its own (`handlers/sentinel/`).

use super::Server;
use super::handlers::sentinel::SentinelPassword;
use log::{info, warn};
use raftkv_config::{BindAddress, RedisPorts};
use raftkv_host::watched_files::WatchedFiles;
use raftkv_net::{Entrance, Port};
use raftkv_wal::Disk;
use std::io;
use std::net::SocketAddr;
use std::time::Instant;

impl<D: Disk> Server<D> {
    #[cold]
    pub(super) fn open_redis_ports(&mut self, ports: &RedisPorts, now: Instant) -> io::Result<()> {
        self.handlers.sentinel.password = SentinelPassword::new(ports, now);
        if let Some(tls) = &ports.tls {
            self.tls_port = Some((tls.clone(), WatchedFiles::open(tls.files.clone(), now)));
            self.load_tls_port().map_err(|why| io::Error::other(format!("tls-port: {why}")))?;
        }
        let main = self.net.local_addr();
        let of_main = [BindAddress { ip: main.ip(), is_optional: false }];
        let binds = if ports.binds.is_empty() { &of_main } else { &ports.binds[..] };
        let role = |number| match number {
            _ if number == main.port() && !ports.is_main_standalone => Port::Main,
            number => Port::Standalone(number),
        };
        for (port, entrance, flag) in [
            (ports.plain.map(role), Entrance::Tcp, "--port"),
            (ports.tls.as_ref().map(|tls| role(tls.port)), Entrance::Tls, "--tls-port"),
            (ports.standalone.map(Port::Standalone), Entrance::Tcp, "--standalone-port"),
            (ports.sentinel.map(Port::Sentinel), Entrance::Tcp, "--sentinel-port"),
        ] {
            let Some(port) = port else { continue };
            let role = match port {
                Port::Main => "node",
                Port::Standalone(_) => "standalone master",
                Port::Sentinel(_) => "sentinel",
            };
            for bind in binds {
                let address = port.address(SocketAddr::new(bind.ip, main.port()));
                match self.net.listen_at(address, port, entrance) {
                    Ok(()) if address == main && port == Port::Main => {}
                    Ok(()) => {
                        info!("{} is a {role} for Redis clients on {address}", self.config.name)
                    }
                    Err(error) if bind.is_optional && error.kind() != io::ErrorKind::AddrInUse => {
                        info!("the optional address {address} is not available");
                    }
                    Err(error) => {
                        return Err(io::Error::new(error.kind(), format!("{flag}: {error}")));
                    }
                }
            }
        }
        if let Some(socket) = &ports.unix {
            let path = socket.path.display();
            let failed = |error| io::Error::other(format!("cannot listen on {path}: {error}"));
            self.net.listen_at_path(socket, self.config.listen.port()).map_err(failed)?;
            info!("{} is a standalone master for Redis clients on {path}", self.config.name);
        }
        Ok(())
    }

    fn load_tls_port(&mut self) -> Result<(), String> {
        if let Some((tls, files)) = &mut self.tls_port {
            self.net.use_at_tls_port(tls.credentials(files.contents()?)?);
        }
        Ok(())
    }

    /// Once per tick. Existing connections keep the old certificate.
    pub(super) fn reload_tls_port(&mut self, now: Instant) {
        if self.tls_port.as_mut().is_some_and(|(_, files)| files.have_changed(now)) {
            match self.load_tls_port() {
                Ok(()) => info!("tls-port: new certificates are in use for new connections"),
                Err(why) => warn!("tls-port: the old certificates stay in use: {why}"),
            }
        }
    }

    /// Once per tick: follows the file of the sentinel's password, and tells new members its port.
    pub(super) fn tick_sentinel(&mut self, now: Instant) {
        if let Some(port) = self.net.sentinel_port() {
            self.handlers.sentinel.password.reload_if_changed(now);
            self.peers.share_sentinel_port(&mut self.net, port);
        }
    }
}
