//! `cltraft label-leader`: keeps the label `raftkv/role: leader` on the pod of the node that leads,
//! and on no other pod of its StatefulSet. So a Service can select the leader.
//!
//! It changes a pod only if its label is wrong. A pod that was started again has lost its label, also if
//! its node leads as before. So it looks at the labels from time to time, too.
//!
//! It asks the nodes' HTTP port who leads, because that needs no certificate and no password. So the
//! Service stays right while TLS or users are turned on, whatever settings this pod was started with.

use super::{complain, members};
use raftkv_client::{Client, parse_address};
use raftkv_config::split_name;
use raftkv_kubernetes::{Api, leader_according_to};
use raftkv_util::json::Json;
use std::ops::ControlFlow;
use std::time::{Duration, Instant};

/// How often the cluster is asked who leads.
const ASKED_EVERY: Duration = Duration::from_secs(1);
/// How often the labels are read although the leader is the same.
const READ_EVERY: Duration = Duration::from_secs(10);

const WITH_LABEL: &str = "?labelSelector=raftkv%2Frole%3Dleader";

/// The HTTP ports of these servers. `http` is the nodes' `RAFTKV_HTTP`, of which only the port counts.
pub(super) fn http_ports(servers: &[String], http: Option<&str>) -> Vec<(String, u16)> {
    let Some(Ok((_, port))) = http.map(|http| parse_address(http, None)) else { return Vec::new() };
    let hosts = servers.iter().filter_map(|server| parse_address(server, None).ok());
    hosts.map(|(host, _)| (host, port)).collect()
}

/// Runs until `wait` ends it. The client has to give up after some time, or this never sees the signal.
pub fn keep(client: &mut Client, api: &Api, wait: &dyn Fn(Duration) -> ControlFlow<()>) {
    keep_over_http(Vec::new(), client, api, wait);
}

/// As [`keep`], but `client` is only used if none of these HTTP ports answers `/leader`.
pub fn keep_over_http(
    mut http_ports: Vec<(String, u16)>,
    client: &mut Client,
    api: &Api,
    wait: &dyn Fn(Duration) -> ControlFlow<()>,
) {
    let mut done: Option<(String, Instant)> = None;
    let mut trouble = String::new();
    loop {
        let leader = find_leader(&mut http_ports, client);
        let is_due = |leader: &String| {
            !done.as_ref().is_some_and(|(at, read)| at == leader && read.elapsed() < READ_EVERY)
        };
        let labelled = match leader {
            Ok(leader) if is_due(&leader) => label(api, &leader).map(|()| {
                done = Some((leader, Instant::now()));
            }),
            Ok(_) => Ok(()),
            Err(why) => Err(why),
        };
        let now = labelled.err().unwrap_or_default();
        // Each trouble is told once.
        if now != trouble && !now.is_empty() && wait(Duration::ZERO).is_continue() {
            complain(&now);
        }
        trouble = now;
        if wait(ASKED_EVERY).is_break() {
            return;
        }
    }
}

fn find_leader(http_ports: &mut [(String, u16)], client: &mut Client) -> Result<String, String> {
    let mut has_answer = false;
    for _ in 0..http_ports.len() {
        let (host, port) = &http_ports[0];
        match leader_according_to(host, *port) {
            Ok(Some(leader)) => return Ok(leader),
            answer => has_answer |= answer.is_ok(),
        }
        // A node that hangs must not delay every round.
        http_ports.rotate_left(1);
    }
    if has_answer {
        return Err("no node knows a leader".to_owned());
    }
    let fields = client.leader_status().map_err(|error| error.to_string())?;
    members::own_name(&fields).ok_or_else(|| "the leader has no name".to_owned())
}

/// First the new leader gets its label. So the Service has a pod all the time.
fn label(api: &Api, leader: &str) -> Result<(), String> {
    let (set, _) = split_name(leader)?;
    let pods = format!("/api/v1/namespaces/{}/pods", api.namespace()?);
    let list = api.get(&format!("{pods}{WITH_LABEL}"))?;
    let items = Json::new(&list).get("items");
    let mut items = items.ok_or_else(|| format!("{pods} is no list of pods"))?;
    let mut labelled: Vec<String> = Vec::new();
    // An empty list may be `null`.
    let _ = items.elements(&mut |pod| {
        let name = pod.get("metadata").and_then(|metadata| metadata.get("name")?.string().ok());
        labelled.extend(name.map(String::from));
        pod.skip().map(drop)
    });
    let change = |pod: &str, value: &str| {
        let change = format!(r#"{{"metadata":{{"labels":{{"raftkv/role":{value}}}}}}}"#);
        api.merge(&format!("{pods}/{pod}"), &change).map(drop)
    };
    if !labelled.iter().any(|pod| pod == leader) {
        change(leader, r#""leader""#)?;
        complain(&format!("{leader} leads, and has the label"));
    }
    // Other clusters in the namespace have leaders, too.
    let is_ours = |pod: &&String| split_name(pod).is_ok_and(|(other, _)| other == set);
    for former in labelled.iter().filter(is_ours).filter(|pod| *pod != leader) {
        change(former, "null")?;
        complain(&format!("{former} has the label no more"));
    }
    Ok(())
}
