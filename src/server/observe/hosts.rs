//! Which `Host` a request over HTTP may be for.
//!
//! A page can always send requests to its own site. If DNS then leads that site's name to a node, the
//! browser lets the page read what the node answers (DNS rebinding). So a node answers only for names
//! that no such site has: addresses, private names, those of members and of their Services, and those
//! in its certificate. `--http-hosts` adds others.

use super::View;
use raftkv_config::parse_host_port;
use raftkv_logging::clean;
use std::net::IpAddr;

/// In `--http-hosts`: any name. For a node behind a proxy that checks them.
const ANY: &str = "*";
/// Below these, nobody can have a site on the Internet.
const PRIVATE: [&str; 3] = [".localhost", ".svc", ".svc.cluster.local"];
/// The Services of the chart besides the headless one, which is part of the members' names.
const SERVICES: [&str; 2] = ["raft-clients", "raft-leader"];

impl View<'_> {
    /// Why a request for this `Host` is refused, if it is.
    pub(super) fn refuse_host(&self, host: &str) -> Option<String> {
        let name = parse_host_port(host).map_or(clean(host), |(name, _)| name);
        let members = self.node.raft().membership().members.values();
        let members = members.map(|member| member.address.as_str());
        let known = members.chain([self.config.advertise.as_str()]);
        let known = known.filter_map(|address| Some(parse_host_port(address).ok()?.0));
        let known = known.chain(self.config.members.values().map(|member| member.host.clone()));
        let is_own = is_known(&name, &self.config.http_hosts, known)
            || self.net.has_certificate_for(name.trim_end_matches('.'));
        (!is_own).then(|| {
            let own = &self.config.name;
            format!("{own} is not known as {name}: if it should be, add --http-hosts {name}\n")
        })
    }
}

fn is_known(name: &str, wanted: &[String], mut known: impl Iterator<Item = String>) -> bool {
    let name = name.trim_end_matches('.').to_ascii_lowercase();
    let is_private = !name.contains('.') || PRIVATE.iter().any(|end| name.ends_with(end));
    name.parse::<IpAddr>().is_ok()
        || is_private
        || wanted.iter().any(|wanted| wanted == ANY || wanted.eq_ignore_ascii_case(&name))
        || known.any(|known| {
            let known = known.to_ascii_lowercase();
            is_short_for(&name, &known) || services_of(&known).any(|it| is_short_for(&name, &it))
        })
}

/// The whole names of the Services that lead to a pod, which is `POD.SERVICE.NAMESPACE.svc.DOMAIN`.
fn services_of(pod: &str) -> impl Iterator<Item = String> {
    let labels: Vec<&str> = pod.splitn(5, '.').collect();
    let names = match labels[..] {
        [_, headless, namespace, "svc", domain] => {
            let services = SERVICES.into_iter().chain([headless]);
            services.map(|service| format!("{service}.{namespace}.svc.{domain}")).collect()
        }
        _ => Vec::new(),
    };
    names.into_iter()
}

/// Whether both are the same name. Pods may leave out the end of a name of Kubernetes.
fn is_short_for(name: &str, known: &str) -> bool {
    let known = known.trim_end_matches('.');
    let rest = known.strip_prefix(name);
    rest.is_some_and(|rest| rest.is_empty() || (rest.starts_with('.') && known.contains(".svc.")))
}

#[cfg(test)]
mod tests {
    #[test]
    fn names_of_other_sites_are_not_known() {
        let members = ["raft-0.raft-service.prod.svc.cluster.local", "n1.example.com", "10.0.0.1"];
        let is_known = |name: &str, wanted: &str| {
            let wanted: Vec<String> = wanted.split(',').map(str::to_string).collect();
            super::is_known(name, &wanted, members.map(str::to_string).into_iter())
        };
        for name in [
            "192.168.1.7",
            "::1",
            "localhost",
            "raft.localhost",
            "raft-service",
            "raft-0.raft-service",
            "raft-0.raft-service.prod",
            "raft-service.prod",
            "raft-clients.prod",
            "Raft-Leader.prod.",
            "raft-clients.prod.svc",
            "raft-clients.prod.svc.cluster.local",
            "N1.Example.COM.",
        ] {
            assert!(is_known(name, ""), "{name}");
        }
        for name in [
            "evil.example",
            "example.com",
            "n1.example",
            "localhost.evil.example",
            "raft-0.raft-service.evil.example",
            "raft-0.raft",
            "evil.prod",
            "raft-clients.example",
            "raft-clients.example.com",
            "raft-clients.prod.example",
            "10.0.0.1.evil.example",
            "svc.cluster.local.evil.example",
        ] {
            assert!(!is_known(name, "raft.example.org"), "{name}");
        }
        assert!(is_known("raft.example.org", "a.b,Raft.example.org"));
        assert!(is_known("evil.example", "*"));
    }
}
