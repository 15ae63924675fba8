//! A node that is started without a name and without peers: the only member of its cluster, on the
//! loopback address.

use super::flags::Raw;
use super::{Config, NAME_VARIABLE, PORT};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

/// The name of the first member of any cluster, so that the node can grow into one.
pub const NAME: &str = "raft-0";
/// How far the port of the page is above the node's, which browsers refuse.
pub const HTTP_PORT_OFFSET: u16 = 100;

/// Whether nothing says that the node is one of several. A pod that lacks one of its two variables must
/// fail, and not begin a cluster of its own.
pub fn is_meant(raw: &Raw, words: &[String], env: &dyn Fn(&str) -> Option<String>) -> bool {
    let is_set = |name| env(name).is_some_and(|value: String| !value.is_empty());
    let is_of_several = ["MINOMBREPOD", "MISUBDOMINIODNS", NAME_VARIABLE].into_iter().any(is_set);
    words.is_empty() && raw.peers.is_none() && !is_of_several
}

/// Sets the flags that follow from `--listen`.
pub fn complete(raw: &mut Raw) {
    let own = on_this_machine(raw.listen.expect("the flag has a default"));
    let (host, port) = raw.advertise.clone().unwrap_or((own.ip().to_string(), own.port()));
    raw.peers = Some(vec![(NAME.to_owned(), host, port)]);
    // A node in the place of a Redis opens no port that Redis would not. Nor does one without plain TCP.
    if raw.http.is_none() && !raw.redis.has_its_defaults && raw.redis.port("port") != Some(0) {
        let port = own.port().checked_add(HTTP_PORT_OFFSET);
        raw.http = port.map(|port| SocketAddr::new(own.ip(), port));
        // Only those reach this page who reach the node itself, so it may show keys.
        raw.http_keys |= !raw.given.contains("http-keys");
    }
}

/// Where a client on the same machine reaches a socket that listens at `address`.
fn on_this_machine(address: SocketAddr) -> SocketAddr {
    match address {
        _ if !address.ip().is_unspecified() => address,
        SocketAddr::V4(_) => (Ipv4Addr::LOCALHOST, address.port()).into(),
        SocketAddr::V6(_) => (Ipv6Addr::LOCALHOST, address.port()).into(),
    }
}

impl Config {
    /// Whether the node listens on every address, and has taken loopback for its own.
    pub fn is_address_guessed(&self) -> bool {
        !self.given.contains("advertise")
            && !self.given.contains("peers")
            && self.listen.ip().is_unspecified()
            && self.advertise.parse() == Ok(on_this_machine(self.listen))
    }

    /// Log lines for somebody who tries a single node. Other nodes have none.
    pub fn how_to_connect(&self) -> Vec<String> {
        self.how_to_connect_with(self.http)
    }

    /// The same, if the page is at this address.
    pub fn how_to_connect_with(&self, page: Option<SocketAddr>) -> Vec<String> {
        let is_single = self.members.keys().eq([&self.number]) && self.tls.is_none();
        let Some(http) = page.filter(|http| is_single && http.port() != 0) else {
            return Vec::new();
        };
        let own = on_this_machine(self.listen);
        let is_default = own == (Ipv4Addr::LOCALHOST, PORT).into();
        let servers = if is_default { String::new() } else { format!(" --servers {own}") };
        vec![
            format!("its data is in {}; connect with one of these:", self.data_dir.display()),
            format!("  cltraft{servers} put colour blue"),
            format!("  redis-cli -h {} -p {}", own.ip(), own.port()),
            format!("  etcdctl --endpoints {own} get colour"),
            format!("  a browser: http://{}/", on_this_machine(http)),
        ]
    }
}
