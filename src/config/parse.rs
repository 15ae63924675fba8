//! Single values: turns a text into a number, time, size, address or path, or says what is wrong.

use super::PORT;
use raftkv_net::address::{parse_address, parse_socket_address};
use raftkv_net::tls::TlsMode;
use raftkv_util::duration;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

pub fn parse_listen(text: &str) -> Result<SocketAddr, String> {
    let bare_port = text.strip_prefix(':').unwrap_or(text);
    let address = match bare_port.parse::<u16>() {
        Ok(port) => SocketAddr::from(([0, 0, 0, 0], port)),
        Err(_) => parse_socket_address(text).ok_or(
            "not an address (no name but localhost) and a port, such as 0.0.0.0:6000 or [::1]:6000",
        )?,
    };
    Ok(address)
}

pub fn parse_known_listen(text: &str) -> Result<SocketAddr, String> {
    match parse_listen(text)? {
        free if free.port() == 0 => {
            Err("port 0 is any free one, where nobody would find this node".to_string())
        }
        known => Ok(known),
    }
}

pub fn parse_peers(text: &str) -> Result<Vec<(String, String, u16)>, String> {
    let peers = text.split(',').map(str::trim).filter(|peer| !peer.is_empty()).map(parse_peer);
    match peers.collect::<Result<Vec<_>, _>>()? {
        none if none.is_empty() => Err("no members: NAME=HOST:PORT,...".to_string()),
        peers => Ok(peers),
    }
}

pub fn parse_peer(text: &str) -> Result<(String, String, u16), String> {
    let wrong = || format!("'{text}' is not NAME=HOST:PORT, such as raft-0=10.0.0.1:6000");
    let (name, address) = text.split_once('=').ok_or_else(wrong)?;
    let (host, port) = parse_host_port(address)?;
    if name.is_empty() {
        return Err(wrong());
    }
    Ok((name.to_string(), host, port))
}

/// `10.0.0.1:6000`, `[::1]:6000`, `raft-0.raft-service` (with the default port).
pub fn parse_host_port(text: &str) -> Result<(String, u16), String> {
    parse_address(text, Some(PORT))
}

pub fn parse_tls_mode(text: &str) -> Result<TlsMode, String> {
    match text {
        "off" => Ok(TlsMode::Off),
        "optional" => Ok(TlsMode::Optional),
        "required" => Ok(TlsMode::Required),
        _ => Err("none of off, optional and required".to_string()),
    }
}

/// Names without ports, or `*`.
pub fn parse_hosts(text: &str) -> Result<Vec<String>, String> {
    let names = text.split(',').map(str::trim).filter(|name| !name.is_empty());
    let checked = names.map(|name| match parse_host_port(name) {
        _ if name == "*" => Ok(name.to_string()),
        Ok((host, _)) if host == name => Ok(host),
        Ok(_) => Err(format!("'{name}' has a port; write the name alone")),
        Err(why) => Err(why),
    });
    checked.collect()
}

pub fn parse_trusted_hosts(text: &str) -> Result<Vec<String>, String> {
    let hosts = parse_hosts(text)?;
    if hosts.iter().any(|host| host == "*") {
        return Err("* is no host: to serve everybody, give --protected-mode no".to_owned());
    }
    Ok(hosts)
}

pub fn parse_switch(text: &str) -> Result<bool, String> {
    match text.to_ascii_lowercase().as_str() {
        "on" | "true" | "yes" | "1" => Ok(true),
        "off" | "false" | "no" | "0" => Ok(false),
        _ => Err("neither on nor off".to_string()),
    }
}

pub fn parse_text(text: &str) -> Result<String, String> {
    Ok(text.to_string())
}

pub fn parse_path(text: &str) -> Result<PathBuf, String> {
    Ok(PathBuf::from(text))
}

pub fn parse_some_path(text: &str) -> Result<Option<PathBuf>, String> {
    parse_path(text).map(Some)
}

pub fn parse_level(text: &str) -> Result<Option<log::LevelFilter>, String> {
    text.parse()
        .map(Some)
        .map_err(|_| "not one of off, error, warn, info, debug, trace".to_string())
}

pub fn parse_count(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(0) | Err(_) => Err("not a whole number above 0".to_string()),
        Ok(count) => Ok(count),
    }
}

/// `50ms`, `2s`, `1m`.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let duration = duration::parse_duration(text)?;
    let (least, most) = (Duration::from_millis(1), Duration::from_secs(24 * 3600));
    match (least..=most).contains(&duration) {
        true => Ok(duration),
        false => Err("not between 1 ms and a day".to_string()),
    }
}

/// A duration, or `0`.
pub fn parse_time_or_0(text: &str) -> Result<Duration, String> {
    if text == "0" { Ok(Duration::ZERO) } else { parse_duration(text) }
}

pub fn parse_size_u32(text: &str) -> Result<u32, String> {
    u32::try_from(parse_size(text)?).map_err(|_| "not below 4 GiB".to_string())
}

/// A size, or `none`.
pub fn parse_limit(text: &str) -> Result<Option<usize>, String> {
    match text {
        "none" => Ok(None),
        size => parse_size(size).map(Some),
    }
}

/// `4096`, `4KiB`, `1.5MiB`. `1GB`, `1gb`, `1Gi` and `1G` are `1GiB`, as `1gb` is for Redis.
pub fn parse_size(text: &str) -> Result<usize, String> {
    let wrong = || "not a size: bytes, or a number with KiB, MiB or GiB".to_string();
    let split = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, unit) = text.split_at(split);
    let factor = match unit.trim().to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "kib" | "kb" | "ki" | "k" => 1 << 10,
        "mib" | "mb" | "mi" | "m" => 1 << 20,
        "gib" | "gb" | "gi" | "g" => 1 << 30,
        "tib" | "tb" | "ti" | "t" => 1 << 40,
        _ => return Err(wrong()),
    };
    let bytes = decimal(number, factor).ok_or_else(wrong)?;
    if !(1..=1_000_000_000_000_000).contains(&bytes) {
        return Err("not between 1 byte and 1e15".to_string());
    }
    Ok(bytes as usize)
}

/// `1.5` times a factor, rounded down. What is too large becomes `u64::MAX`, which is above every limit.
fn decimal(text: &str, factor: u64) -> Option<u64> {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    let number: f64 = text.parse().ok().filter(|_| is_plain)?;
    Some((number * factor as f64) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_written_as_for_redis_docker_and_kubernetes() {
        for text in ["1GiB", "1GB", "1gb", "1Gi", "1g", "1 GB", "1024MB", "1048576kB"] {
            assert_eq!(parse_size(text), Ok(1 << 30), "{text}");
        }
        for text in ["GB", "1GBs", "1iB", "1PB", "0GB"] {
            assert!(parse_size(text).is_err(), "{text}");
        }
    }

    #[test]
    fn what_is_no_decimal_is_none_and_what_is_too_large_is_the_largest() {
        for text in ["", ".", "1.2.3", "-1", "+1", "1e3", "x", "1.x", "1 ", "inf"] {
            assert_eq!(decimal(text, 1), None, "{text:?}");
        }
        assert_eq!(
            (decimal("5.", 10), decimal(".5", 10), decimal("1.5", 1 << 20)),
            (Some(50), Some(5), Some(1_572_864))
        );
        assert_eq!(decimal("99999999999999999999", 1), Some(u64::MAX));
    }
}
