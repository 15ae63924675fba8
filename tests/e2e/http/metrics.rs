//! `/metrics` at real nodes: what is counted, the format, and the reference in
//! `docs/reference/metrics.md`.

use crate::support::processes::http::{etcd_call, etcd_request, metrics, metrics_text};
use crate::support::processes::{Cluster, QUICK, STEADY, await_condition};
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::process::{Command, Stdio};

/// etcd names these gauges as if they were counters.
const ETCD_GAUGES: [&str; 5] = [
    "etcd_server_proposals_committed_total",
    "etcd_server_proposals_applied_total",
    "etcd_debugging_mvcc_keys_total",
    "etcd_debugging_mvcc_watcher_total",
    "etcd_debugging_mvcc_watch_stream_total",
];

/// Promise: Metrics count every operation, in valid format.
#[test]
fn metrics_count_every_operation() {
    let cluster = Cluster::start(3, &QUICK);
    let leader = cluster.await_leader();
    let follower = (leader + 1) % 3;
    cluster.await_same_applied();
    let before = metrics(&cluster, leader);
    let followed_before = metrics(&cluster, follower);
    for key in 0..20 {
        assert_eq!(cluster.nc(follower, &format!("SET k{key} 1\n")), "+OK\r\n");
        assert_eq!(cluster.nc(leader, &format!("GET k{key}\n")), "$1\r\n1\r\n");
    }
    cluster.await_same_applied();
    let after = metrics(&cluster, leader);
    let grown = |name: &str| after[name] - before[name];
    assert_eq!(grown("raftkv_proposals_total"), 20.0);
    assert_eq!(grown("raftkv_reads_total"), 20.0);
    assert_eq!(grown("raftkv_applied_index"), 20.0);
    assert_eq!(grown("raftkv_http_requests_total"), 1.0);
    assert!(grown("raftkv_fsync_seconds_count") >= grown("raftkv_batch_entries_count"));
    assert!(grown("raftkv_loop_turn_seconds_count") >= 40.0);
    assert!(grown("raftkv_network_received_bytes_total") > 400.0);
    assert!(grown("raftkv_network_sent_bytes_total") > 400.0);
    assert_eq!(after["raftkv_elections_won_total"], 1.0);
    assert_eq!(after["raftkv_connections{protocol=\"peer\"}"], 2.0);
    assert_eq!(after["raftkv_connections{protocol=\"http\"}"], 1.0);
    assert_eq!(after["raftkv_keys"], 20.0);
    for peer in (0..3).filter(|node| *node != leader) {
        let of = |name: &str| after[&format!("raftkv_peer_{name}{{peer=\"raft-{peer}\"}}")];
        assert_eq!(of("connected"), 1.0);
        assert_eq!((of("match_index"), of("lag_entries")), (after["raftkv_log_last_index"], 0.0));
    }
    let at_follower = metrics(&cluster, follower);
    // A leader's own disk may be behind.
    let batches = "raftkv_batch_entries_sum";
    assert_eq!(at_follower[batches] - followed_before[batches], 20.0);
    assert_eq!(at_follower["raftkv_forwarded_total"], 20.0);
    assert_eq!(at_follower["raftkv_proposals_total"], 0.0);
    assert_eq!(at_follower["raftkv_term"], after["raftkv_term"]);
}

/// Promise: Metrics count every operation, in valid format.
#[test]
fn every_metric_has_help_and_a_type_and_stands_once() {
    let cluster = Cluster::start(3, &QUICK);
    let leader = cluster.await_leader();
    let text = metrics_text(&cluster, leader);
    let mut types = BTreeMap::new();
    let mut seen = BTreeSet::new();
    let mut buckets: BTreeMap<&str, f64> = BTreeMap::new();
    for line in text.lines() {
        if let Some(head) = line.strip_prefix("# TYPE ") {
            let (name, kind) = head.split_once(' ').expect("a name and a type");
            assert!(text.contains(&format!("# HELP {name} ")), "{name}");
            assert_eq!(types.insert(name, kind), None, "{name} stands twice");
            let is_total = name.ends_with("_total") && !ETCD_GAUGES.contains(&name);
            assert_eq!(kind == "counter", is_total, "{line}");
        } else if !line.starts_with("# HELP ") {
            let (sample, value) = line.rsplit_once(' ').expect("a name and a value");
            let value: f64 = value.parse().expect("a number");
            assert!(seen.insert(sample), "{sample} stands twice");
            let name = sample.split('{').next().expect("a name");
            let base = ["_bucket", "_sum", "_count"].iter().find_map(|end| name.strip_suffix(end));
            let base = base.filter(|base| types.get(base) == Some(&"histogram")).unwrap_or(name);
            assert!(types.contains_key(base), "{line} comes before its type");
            if name.ends_with("_bucket") {
                let below = buckets.insert(base, value).unwrap_or(0.0);
                assert!(value >= below, "buckets never shrink: {line}");
            }
            if name.ends_with("_count") && base != name {
                assert_eq!(buckets.insert(base, 0.0), Some(value), "the last has all: {line}");
            }
        }
    }
    assert_eq!(buckets.len(), 9, "{buckets:?}");
}

/// Asks Prometheus's own tool. `cargo test` does not need it.
#[test]
#[ignore = "needs promtool"]
fn promtool_is_content_with_the_metrics() {
    let cluster = Cluster::start(3, &QUICK);
    let leader = cluster.await_leader();
    for node in [leader, (leader + 1) % 3] {
        let mut command = Command::new("promtool");
        command.args(["check", "metrics"]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.stderr(Stdio::piped()).spawn().expect("promtool is there");
        let text = metrics_text(&cluster, node);
        let mut input = child.stdin.take().expect("it is piped");
        input.write_all(text.as_bytes()).expect("promtool reads");
        drop(input);
        let output = child.wait_with_output().expect("promtool ends");
        let said = String::from_utf8_lossy(&output.stderr);
        let is_expected = |line: &str| ETCD_GAUGES.iter().any(|name| line.starts_with(name));
        assert!(
            said.lines().all(is_expected) && said.lines().count() == ETCD_GAUGES.len(),
            "{said}"
        );
    }
}

/// The sum of the samples of a metric that have all these label values.
fn sum(samples: &BTreeMap<String, f64>, name: &str, values: &[&str]) -> f64 {
    let fits = |sample: &str| {
        sample.split('{').next() == Some(name)
            && values.iter().all(|value| sample.contains(&format!("\"{value}\"")))
    };
    samples.iter().filter(|(sample, _)| fits(sample)).map(|(_, value)| value).sum()
}

#[test]
fn an_answer_that_is_sent_in_pieces_is_counted() {
    const VALUE_BYTES: usize = 900_000;
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    cluster.client().put(b"a", &vec![b'v'; VALUE_BYTES]).expect("it is written");
    etcd_call(&cluster, 0, "kv/range", r#"{"key":"AA==","range_end":"AA=="}"#);
    let all = metrics(&cluster, 0);
    assert_eq!(sum(&all, "grpc_server_msg_sent_total", &["Range"]), 1.0);
    assert!(all["etcd_network_client_grpc_sent_bytes_total"] > VALUE_BYTES as f64);
}

#[test]
fn calls_are_counted_by_method_and_code_however_they_end() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let now = |name: &str, values: &[&str]| sum(&metrics(&cluster, 0), name, values);
    let series = metrics(&cluster, 0).len();
    for path in ["kv/none", "none/put"] {
        assert!(cluster.nc(0, &etcd_request(path, "{}")).starts_with("HTTP/1.1 404 "));
    }
    assert_eq!(metrics(&cluster, 0).len(), series, "clients cannot invent labels");

    etcd_call(&cluster, 0, "kv/put", r#"{"key":"YQ==","value":"Yg=="}"#);
    assert_eq!(now("etcd_network_client_grpc_received_bytes_total", &[]), 6.0);
    assert!(now("etcd_network_client_grpc_sent_bytes_total", &[]) > 0.0);
    cluster.nc(0, &etcd_request("kv/put", r#"{"key":"YQ==","lease":"7"}"#));
    let put = ["Put", "etcdserverpb.KV", "unary"];
    assert_eq!(now("grpc_server_started_total", &put), 2.0);
    assert_eq!(now("grpc_server_handling_seconds_count", &put), 2.0);
    assert_eq!(now("grpc_server_handled_total", &["Put", "OK"]), 1.0);
    assert_eq!(now("grpc_server_handled_total", &["Put", "NotFound"]), 1.0);
    assert_eq!(now("etcd_server_proposals_failed_total", &[]), 0.0, "that was the client's fault");

    etcd_call(&cluster, 0, "lease/grant", r#"{"TTL":600}"#);
    let mut watching = cluster.connect(0);
    let watch = etcd_request("watch", r#"{"create_request":{"key":"YQ=="}}"#);
    watching.write_all(watch.as_bytes()).expect("it is sent");
    await_condition("the watch", || now("etcd_debugging_mvcc_watcher_total", &[]) == 1.0);
    for name in ["raftkv_watches", "raftkv_leases", "etcd_debugging_mvcc_watch_stream_total"] {
        assert_eq!(now(name, &[]), 1.0, "{name}");
    }
    let info = cluster.nc(0, "INFO\n");
    for field in ["leases", "etcd_watches", "etcd_watch_streams"] {
        assert!(info.contains(&format!("\n{field}:1\r")), "{field}: {info}");
    }
    let status = cluster.nc(0, "GET /status.json HTTP/1.0\r\n\r\n");
    assert!(status.contains(r#""watchers":{"watches":1,"watch_streams":1,"#), "{status}");
    drop(watching);
    let cancelled = ["etcdserverpb.Watch", "bidi_stream", "Canceled"];
    await_condition("its end", || now("grpc_server_handled_total", &cancelled) == 1.0);
    assert_eq!(now("raftkv_watches", &[]), 0.0);
}

#[test]
fn traffic_and_failures_are_counted_for_each_member() {
    let mut cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_leader();
    let (lost, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let id = |node| {
        let samples = metrics(&cluster, node);
        let sample = samples.keys().find(|sample| sample.starts_with("etcd_server_id{"));
        sample.and_then(|sample| sample.split('"').nth(1)).expect("an id").to_owned()
    };
    let (leader_id, lost_id, other_id) = (id(leader), id(lost), id(other));
    let of = |cluster: &Cluster, node, name: &str, id: &str| {
        sum(&metrics(cluster, node), &format!("etcd_network_peer_{name}"), &[id])
    };
    cluster.client().put(b"k", &[0; 50_000]).expect("it is written");
    cluster.await_same_applied();
    assert!(of(&cluster, leader, "sent_bytes_total", &lost_id) > 50_000.0);
    assert!(of(&cluster, lost, "received_bytes_total", &leader_id) > 50_000.0);
    assert!(of(&cluster, lost, "received_bytes_total", &other_id) < 50_000.0);
    await_condition("a round trip between followers", || {
        of(&cluster, lost, "round_trip_time_seconds_count", &other_id) > 0.0
    });
    let release = format!("release_raft-{other}:{}\r", env!("CARGO_PKG_VERSION"));
    assert!(cluster.nc(lost, "INFO peers\n").contains(&release));

    let failures = |cluster: &Cluster, id: &str| of(cluster, leader, "sent_failures_total", id);
    let before = (failures(&cluster, &lost_id), failures(&cluster, &other_id));
    cluster.kill(lost);
    await_condition("failures to go on", || failures(&cluster, &lost_id) > before.0 + 3.0);
    assert_eq!(failures(&cluster, &other_id), before.1);
    cluster.kill(other);
    let reply = cluster.nc(leader, "SET a 1\n");
    assert!(reply.starts_with('-'));
    assert_eq!(metrics(&cluster, leader)["etcd_server_proposals_failed_total"], 1.0, "{reply}");
    await_condition("no leader", || metrics(&cluster, leader)["etcd_server_has_leader"] == 0.0);
}

#[test]
fn syncs_of_the_log_and_of_snapshots_are_told_apart() {
    let cluster = Cluster::start(1, &["--snapshot-log-bytes", "64KiB"]);
    cluster.await_leader();
    let syncs = |of: &str| metrics(&cluster, 0)[&format!("etcd_disk_{of}_duration_seconds_count")];
    let (mut client, before) = (cluster.client(), syncs("wal_fsync"));
    client.put(b"k", b"v").expect("it is written");
    assert!(syncs("wal_fsync") > before);
    assert_eq!(syncs("backend_commit"), 0.0);
    client.put(b"k", &[0; 200_000]).expect("it is written");
    await_condition("a snapshot", || syncs("backend_commit") > 0.0);
}

/// A row for each metric in the text, in its order.
fn reference_rows(text: &str) -> Vec<String> {
    let row = |family: &str| {
        let mut lines = family.lines();
        let (name, help) = lines.next().and_then(|line| line.split_once(' ')).expect("a help");
        let kind = lines.next().and_then(|line| line.rsplit(' ').next()).expect("a type");
        let labels =
            lines.next().and_then(|line| line.split_once('{')).map_or("", |(_, rest)| rest);
        let labels = labels.split("\",").filter_map(|pair| Some(pair.split_once('=')?.0));
        let labels: Vec<_> = labels.filter(|it| *it != "le").map(|it| format!("`{it}`")).collect();
        format!("| `{name}` | {kind} | {} | {help} |\n", labels.join(", "))
    };
    text.split("# HELP ").skip(1).map(row).collect()
}

/// `UPDATE=1` rewrites the tables.
#[test]
fn the_reference_lists_what_a_leader_exports() {
    const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/metrics.md");
    const HEAD: &str = "| metric | type | labels | meaning |\n|---|---|---|---|\n";
    const ETCD_HEAD: &str = "| etcd's metrics that exist |\n|---|\n";
    let cluster = Cluster::start(2, &[&STEADY[..], &["--store-bytes-max", "64MiB"]].concat());
    let leader = cluster.await_leader();
    etcd_call(&cluster, leader, "maintenance/status", "{}");
    cluster.await_voters(&[0, 1]);
    cluster.nc(leader, "QUEUES PROTECT rq\nRPUSH rq:queue:a job\nFT.CREATE i SCHEMA a TAG\n");
    let (own, of_etcd): (Vec<_>, Vec<_>) = reference_rows(&metrics_text(&cluster, leader))
        .into_iter()
        .partition(|row| !row.starts_with("| `etcd_") && !row.starts_with("| `grpc_"));
    let page = std::fs::read_to_string(PAGE).expect("the reference");
    let names: Vec<_> = of_etcd.iter().filter_map(|row| row.split(' ').nth(1)).collect();
    let mut expected = page.clone();
    for (head, rows) in [(HEAD, own.concat()), (ETCD_HEAD, format!("| {} |\n", names.join(", ")))] {
        let start = expected.find(head).expect("the head of a table") + head.len();
        let end = start + expected[start..].find("\n\n").expect("text follows the table") + 1;
        expected.replace_range(start..end, &rows);
    }
    if std::env::var_os("UPDATE").is_some() {
        return std::fs::write(PAGE, expected).expect("the reference is written");
    }
    assert!(page == expected, "run UPDATE=1 cargo test --test e2e the_reference_lists");
}
