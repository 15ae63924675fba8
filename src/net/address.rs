//! `host:port` as people write it: for both command lines, and for addresses from other nodes.

use crate::dns::{HOST_NAME_MAX, is_host_name, literal};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// Splits `host:port`, `[v6]:port`, or `host` alone if there is a `default_port`. The host may be a name
/// or an IP address. Removes the brackets. The error is a message for people.
pub fn parse_address(text: &str, default_port: Option<u16>) -> Result<(String, u16), String> {
    let wrong = |what: &str| format!("'{text}' is not an address: {what}");
    if text.contains("://") {
        return Err(wrong("it is a URL; write only host:port"));
    }
    if text.contains(|c: char| c.is_whitespace() || c == ';') {
        return Err(wrong("it has a blank or a semicolon; separate addresses by commas"));
    }
    let (host, port) = match text.strip_prefix('[') {
        Some(rest) => {
            let (host, after) = rest.split_once(']').ok_or(wrong("the ']' is missing"))?;
            if literal(&format!("[{host}]")).is_none() {
                return Err(wrong("between brackets goes an IPv6 address"));
            }
            match after.strip_prefix(':') {
                Some(port) => (host, Some(port)),
                None if after.is_empty() => (host, None),
                None => return Err(wrong("after ']' comes :port")),
            }
        }
        None => match text.split_once(':') {
            Some((_, port)) if port.contains(':') => {
                return Err(wrong("an IPv6 address goes in brackets, as in [::1]:6000"));
            }
            Some((host, port)) => (host, Some(port)),
            None => (text, None),
        },
    };
    if host.is_empty() {
        return Err(wrong("write host:port"));
    }
    if host.len() > HOST_NAME_MAX {
        let bytes = host.len();
        return Err(wrong(&format!("the name has {bytes} bytes, the limit is {HOST_NAME_MAX}")));
    }
    if literal(host).is_none() && !is_host_name(host) {
        return Err(wrong("a host name has letters, digits, '-', '_' and dots"));
    }
    let port = match port {
        Some(port) => port.parse().ok().filter(|port| *port > 0),
        None => default_port,
    };
    Ok((host.to_owned(), port.ok_or(wrong("the port is a number from 1 to 65535"))?))
}

/// An address to listen on: `ip:port`, or `localhost:port`. Other names may have many addresses.
pub fn parse_socket_address(text: &str) -> Option<SocketAddr> {
    match text.strip_prefix("localhost:") {
        Some(port) => Some((Ipv4Addr::LOCALHOST, port.parse().ok()?).into()),
        None => text.parse().ok(),
    }
}

/// Whether a client is on the machine of a node that listens at `listen`. A node that listens on one
/// address only cannot be reached over loopback, and a local client then has that address too.
pub fn is_local(client: IpAddr, listen: SocketAddr) -> bool {
    client.to_canonical().is_loopback() || client == listen.ip()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn good_ones() {
        for (text, host, port) in [
            ("127.0.0.1:6001", "127.0.0.1", 6001),
            ("raft-0.raft-service", "raft-0.raft-service", 6000),
            ("[::1]:7000", "::1", 7000),
            ("[::1]", "::1", 6000),
            ("a.b.:65535", "a.b.", 65535),
            ("docker_host:1", "docker_host", 1),
        ] {
            assert_eq!(parse_address(text, Some(6000)), Ok((host.to_owned(), port)), "{text}");
        }
    }

    #[test]
    fn bad_ones_are_told_what_is_wrong() {
        for (text, hint) in [
            ("", "write host:port"),
            (":6000", "write host:port"),
            ("a:", "the port is a number"),
            ("a:0", "the port is a number"),
            ("a:65536", "the port is a number"),
            ("a:b", "the port is a number"),
            ("::1", "goes in brackets"),
            ("[::1", "']' is missing"),
            ("[::1]x", "comes :port"),
            ("[a]:1", "an IPv6 address"),
            ("http://a:1", "a URL"),
            ("http://[::1]:1", "a URL"),
            ("a b:1", "separate addresses by commas"),
            ("a:1;b:1", "separate addresses by commas"),
            ("a/b:1", "letters, digits"),
            ("a..b:1", "letters, digits"),
        ] {
            let error = parse_address(text, Some(6000)).expect_err(text);
            assert!(error.contains(hint), "{text}: {error}");
        }
        assert!(parse_address("a", None).is_err());
    }
}
