//! The list in `NO_PROXY`. `ureq` knows neither ranges of addresses nor ports in it.

use std::net::IpAddr;
use ureq::http::Uri;

pub(super) fn covers(list: &str, uri: &Uri) -> bool {
    let host = bare(uri.host().unwrap_or_default());
    let port = uri.port_u16().unwrap_or(if uri.scheme_str() == Some("https") { 443 } else { 80 });
    list.split([',', ' ']).filter(|it| !it.is_empty()).any(|entry| {
        // An address of IPv6 has a port only after brackets.
        match entry.rsplit_once(':').filter(|(name, _)| name.ends_with(']') || !name.contains(':'))
        {
            Some((name, wanted)) => wanted.parse() == Ok(port) && names(&bare(name), &host),
            None => names(&bare(entry), &host),
        }
    })
}

fn bare(host: &str) -> String {
    host.trim_matches(['[', ']']).trim_end_matches('.').to_ascii_lowercase()
}

fn names(entry: &str, host: &str) -> bool {
    let (network, bits) = entry.split_once('/').unwrap_or((entry, "128"));
    if let (Ok(network), Ok(bits)) = (network.parse(), bits.parse()) {
        return host.parse().is_ok_and(|address| common_bits(network, address) >= Some(bits));
    }
    match (entry.strip_prefix('*'), entry.strip_suffix('*')) {
        (Some(end), _) => host.ends_with(end),
        (_, Some(start)) => host.starts_with(start),
        _ => host == entry || host.ends_with(&format!(".{}", entry.trim_start_matches('.'))),
    }
}

/// How many leading bits are equal: 128 for the same address, and `None` for two families.
fn common_bits(one: IpAddr, other: IpAddr) -> Option<u32> {
    let difference = match (one, other) {
        (IpAddr::V4(a), IpAddr::V4(b)) => u128::from(a.to_bits() ^ b.to_bits()) << 96,
        (IpAddr::V6(a), IpAddr::V6(b)) => a.to_bits() ^ b.to_bits(),
        _ => return None,
    };
    Some(difference.leading_zeros())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_has_names_addresses_ranges_and_ports() {
        for (list, covered, other) in [
            ("a, 10.0.0.0/9", "http://10.127.0.1:9000", "http://10.128.0.1"),
            ("10.0.0.1", "http://10.0.0.1:9000", "http://10.0.0.0"),
            ("10.0.0.1:9000", "http://10.0.0.1:9000", "http://10.0.0.1"),
            ("fd00::/8", "http://[fd12::1]", "http://253.0.0.1"),
            ("::1", "http://[::1]:9000", "http://[::2]"),
            ("[::1]:80", "http://[::1]", "https://[::1]"),
            ("Store.test:443", "https://b.store.test", "https://mystore.test"),
            (".svc", "http://s3.svc", "http://svc.test"),
            ("*.svc,", "http://s3.svc", "http://s3"),
        ] {
            let found = [covered, other].map(|url| covers(list, &url.parse().unwrap()));
            assert_eq!(found, [true, false], "{list}");
        }
        assert!(covers("*", &Uri::from_static("http://10.0.0.1")));
    }
}
