//! etcd's standard alerts, evaluated by `promtool` on what real nodes export. Each scrape counts as one
//! minute, so that the test need not wait for the alerts' delays.

use crate::support::processes::http::{etcd_call, metrics};
use crate::support::processes::{Cluster, STEADY, await_condition, run};
use std::collections::BTreeMap;
use std::fmt::Write;
use std::process::Command;

const RULES: &str = include_str!("alerts.yaml");

/// What etcd's dashboard reads besides the metrics of the alerts.
const DASHBOARD: &str = "grpc_server_started_total process_resident_memory_bytes \
    etcd_network_client_grpc_received_bytes_total etcd_network_client_grpc_sent_bytes_total \
    etcd_network_peer_received_bytes_total etcd_network_peer_sent_bytes_total";

#[derive(Default)]
struct Recording {
    /// The value of each series by minute.
    series: BTreeMap<String, BTreeMap<usize, f64>>,
    minutes: usize,
    /// Cases for `promtool test rules`.
    expectations: String,
}

impl Recording {
    fn scrape(&mut self, cluster: &Cluster) {
        for node in 0..cluster.size() {
            let is_up = cluster.running().contains(&node);
            let mut samples = if is_up { metrics(cluster, node) } else { BTreeMap::new() };
            samples.insert("up".to_owned(), f64::from(is_up));
            for (sample, value) in samples.into_iter().filter(|it| !it.0.starts_with("raftkv_")) {
                let (name, labels) = sample.split_once('{').unwrap_or((&sample, "}"));
                let series = format!("{name}{{instance=\"raft-{node}\",{labels}");
                self.series.entry(series).or_default().insert(self.minutes, value);
            }
        }
        self.minutes += 1;
    }

    /// Exactly these alerts fire at the last scrape, each for one series.
    fn expect(&mut self, alerts: &[&str]) {
        let sample = |name| format!("{{labels: '{{alertname=\"{name}\"}}', value: 1}}");
        let samples = alerts.iter().map(sample).collect::<Vec<_>>().join(", ");
        let (firing, at) =
            ("count by (alertname) (ALERTS{alertstate=\"firing\"})", self.minutes - 1);
        let case = format!("expr: '{firing}', eval_time: {at}m, exp_samples: [{samples}]");
        let _ = writeln!(self.expectations, "  - {{{case}}}");
    }

    fn check(&self) {
        let rules = format!("{}/alerts.yaml", super::DIRECTORY);
        let mut test =
            format!("rule_files: ['{rules}']\ntests:\n- interval: 1m\n  input_series:\n");
        for (series, values) in &self.series {
            let value = |minute| values.get(&minute).map_or("stale".to_owned(), f64::to_string);
            let values = (0..self.minutes).map(value).collect::<Vec<_>>().join(" ");
            let _ = writeln!(test, "  - {{series: '{series}', values: '{values}'}}");
        }
        let _ = write!(test, "  promql_expr_test:\n{}", self.expectations);
        let path = std::env::temp_dir().join(format!("raftkv-alerts-{}.yaml", std::process::id()));
        std::fs::write(&path, test).expect("a temporary file");
        let (status, output, errors) =
            run(Command::new("promtool").args(["test", "rules"]).arg(&path));
        std::fs::remove_file(&path).expect("the file is the test's own");
        assert_eq!(status, Some(0), "{output}{errors}");
    }
}

#[test]
#[ignore = "needs promtool"]
fn the_alerts_of_etcd_fire_when_members_are_lost_and_not_before() {
    let mut cluster = Cluster::start(3, &[&STEADY[..], &["--store-bytes-max", "64MiB"]].concat());
    let leader = cluster.await_leader();
    let mut recording = Recording::default();
    let work = |recording: &mut Recording, cluster: &Cluster| {
        for node in cluster.running() {
            etcd_call(cluster, node, "kv/put", r#"{"key":"YQ==","value":"Yg=="}"#);
            etcd_call(cluster, node, "kv/range", r#"{"key":"YQ=="}"#);
        }
        recording.scrape(cluster);
    };
    for _ in 0..24 {
        work(&mut recording, &cluster);
        recording.expect(&[]);
    }
    // An alert about a metric that is missing would stay silent, too.
    let words = RULES.split(|letter: char| !letter.is_ascii_lowercase() && letter != '_');
    let read = words.filter(|word| word.starts_with("etcd_") || word.starts_with("grpc_server"));
    for name in read.chain(DASHBOARD.split(' ')) {
        let is_exported = recording.series.keys().any(|it| it.starts_with(&format!("{name}{{")));
        assert!(is_exported, "{name}");
    }

    cluster.kill((leader + 1) % 3);
    (0..22).for_each(|_| work(&mut recording, &cluster));
    recording.expect(&["etcdMembersDown"]);

    cluster.kill((leader + 2) % 3);
    await_condition("the leader to step down", || cluster.nc(leader, "RAFT LEADER\n") == "$-1\r\n");
    (0..5).for_each(|_| recording.scrape(&cluster));
    recording.expect(&["etcdMembersDown", "etcdInsufficientMembers", "etcdNoLeader"]);
    recording.check();
}
