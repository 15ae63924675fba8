//! Metrics under etcd's names, types, labels and buckets, so that its alerts and dashboards work
//! unchanged. Some of its gauges end in `_total`.
//!
//! Label values are methods, status codes and the ids of members, so clients cannot add series.

use super::View;
use crate::handlers::etcd::call_metrics::{CODE_NAMES, MethodMetrics};
use crate::handlers::etcd::{ETCD_CLUSTER_VERSION, ETCD_VERSION};
use crate::peers::Traffic;
use raftkv_protocol::etcd::{Code, Method};
use raftkv_protocol::http1::exposition::Exposition;
use raftkv_raft::number;

#[cold]
pub fn put(view: &View<'_>, out: &mut Exposition) {
    put_server(view, out);
    put_storage(view, out);
    put_peers(view, out);
    put_calls(view, out);
}

fn put_server(view: &View<'_>, out: &mut Exposition) {
    let raft = view.node.raft();
    let help = "The version of etcd whose API this node serves.";
    out.info("etcd_server_version", help, &[("server_version", ETCD_VERSION)]);
    let minor = ETCD_CLUSTER_VERSION.trim_end_matches(".0");
    let help = "The same without its patch level.";
    out.info("etcd_cluster_version", help, &[("cluster_version", minor)]);
    let id = format!("{:x}", raft.id());
    out.info("etcd_server_id", "The id of this member, in hexadecimal.", &[("server_id", &id)]);
    let has_leader = u8::from(raft.leader().is_some());
    out.gauge("etcd_server_has_leader", "Whether this node knows a leader.", has_leader);
    out.gauge("etcd_server_is_leader", "Whether this node leads.", u8::from(raft.is_leader()));
    let membership = raft.membership();
    let is_learner = membership.contains(raft.id()) && !membership.is_voter(raft.id());
    out.gauge("etcd_server_is_learner", "Whether this node is a learner.", u8::from(is_learner));
    let changes = view.records.meters.leader_changes;
    out.counter("etcd_server_leader_changes_seen_total", "Leader changes seen.", changes);
    out.gauge("etcd_server_proposals_committed_total", "The commit index.", raft.commit_index());
    let applied = view.node.machine().applied();
    out.gauge("etcd_server_proposals_applied_total", "The applied index.", applied);
    let help = "Writes of this node's clients that have no answer yet.";
    out.gauge("etcd_server_proposals_pending", help, view.handlers.requests.writes());
    let help = "Writes of this node's clients that failed: no leader, overload, or a timeout.";
    out.counter("etcd_server_proposals_failed_total", help, view.handlers.counts.failed_writes);
}

fn put_storage(view: &View<'_>, out: &mut Exposition) {
    let store = view.node.machine().store();
    // With a quota of 0, the alerts would divide by it and fire.
    if let Some(bytes) = view.node.maxmemory() {
        let help = "The limit of the store. Absent if there is none.";
        out.gauge("etcd_server_quota_backend_bytes", help, bytes);
    }
    let help = "Size of the store, as its limit counts it.";
    out.gauge("etcd_mvcc_db_total_size_in_bytes", help, store.stored_bytes());
    let help = "The same, because the store is never fragmented.";
    out.gauge("etcd_mvcc_db_total_size_in_use_in_bytes", help, store.stored_bytes());
    out.gauge("etcd_debugging_mvcc_keys_total", "Keys in the store.", store.len());
    out.gauge("etcd_debugging_mvcc_current_revision", "The newest revision.", store.revision());
    let help = "The oldest revision that can be read.";
    out.gauge("etcd_debugging_mvcc_compact_revision", help, store.compact_revision());
    let watches = view.handlers.etcd.watches().len();
    out.gauge("etcd_debugging_mvcc_watcher_total", "Watches at this node.", watches);
    let streams = view.watch_streams();
    out.gauge("etcd_debugging_mvcc_watch_stream_total", "Open Watch calls.", streams);
    let syncs = view.records.meters.syncs.borrow();
    let help = "Time of one sync of the log, with its writes.";
    out.histogram("etcd_disk_wal_fsync_duration_seconds", help, syncs.of_log.buckets());
    let help = "Time of one sync of a snapshot file, which is how the store reaches the disk.";
    out.histogram("etcd_disk_backend_commit_duration_seconds", help, syncs.of_snapshots.buckets());
}

fn put_peers(view: &View<'_>, out: &mut Exposition) {
    let members = view.node.raft().membership().members.keys();
    let peers: Vec<(String, &Traffic)> = members
        .filter_map(|id| Some((format!("{id:x}"), view.peers.traffic(number(*id))?)))
        .collect();
    let each = |count: fn(&Traffic) -> u64| {
        peers.iter().map(move |(id, traffic)| (id.as_str(), count(traffic)))
    };
    let help = "Bytes sent to a member.";
    out.counters("etcd_network_peer_sent_bytes_total", help, "To", each(|it| it.sent_bytes));
    let (help, received) = ("Bytes received from a member.", each(|it| it.received_bytes));
    out.counters("etcd_network_peer_received_bytes_total", help, "From", received);
    let help = "Messages that were dropped because a member was not connected or did not read.";
    out.counters("etcd_network_peer_sent_failures_total", help, "To", each(|it| it.send_failures));
    let name = "etcd_network_peer_round_trip_time_seconds";
    out.head(name, "Round trip to a member, through both event loops.", "histogram");
    for (id, traffic) in &peers {
        out.buckets(name, &[("To", id)], traffic.round_trips.buckets());
    }
}

fn put_calls(view: &View<'_>, out: &mut Exposition) {
    let calls = &view.handlers.counts.calls;
    let received: u64 = calls.all().map(|metrics| metrics.bytes_received).sum();
    let help = "Bytes of the messages from etcd's clients.";
    out.counter("etcd_network_client_grpc_received_bytes_total", help, received);
    let sent: u64 = calls.all().map(|metrics| metrics.bytes_sent).sum();
    let help = "Bytes of the messages to etcd's clients.";
    out.counter("etcd_network_client_grpc_sent_bytes_total", help, sent);

    let methods: Vec<_> = calls.all().map(|it| (MethodLabels::of(it.method), it)).collect();
    let mut counter = |name, help, count: fn(&MethodMetrics) -> u64| {
        out.head(name, help, "counter");
        for (labels, metrics) in &methods {
            out.sample(name, &labels.pairs(), &count(metrics));
        }
    };
    counter("grpc_server_started_total", "Calls begun, over gRPC or as JSON.", |it| it.started);
    counter("grpc_server_msg_received_total", "Messages from clients.", |it| it.messages_received);
    counter("grpc_server_msg_sent_total", "Messages to clients.", |it| it.messages_sent);

    let name = "grpc_server_handled_total";
    out.head(name, "Calls ended. A code other than OK appears with its first call.", "counter");
    for (labels, metrics) in &methods {
        for (code, count) in metrics.handled.iter().enumerate() {
            if *count > 0 || code == Code::Ok as usize {
                let labels = [&[("grpc_code", CODE_NAMES[code])], &labels.pairs()[..]].concat();
                out.sample(name, &labels, count);
            }
        }
    }
    let name = "grpc_server_handling_seconds";
    out.head(name, "Duration of calls. A method appears with its first call.", "histogram");
    for (labels, metrics) in methods.iter().filter(|(_, metrics)| metrics.started > 0) {
        out.buckets(name, &labels.pairs(), metrics.seconds.buckets());
    }
}

struct MethodLabels {
    method: &'static str,
    service: String,
    kind: &'static str,
}

impl MethodLabels {
    fn of(method: Method) -> Self {
        let (service, name) = method.name().split_once('/').expect("a service and a method");
        let kind = match (method.hears_many(), method.answers_many()) {
            (true, _) => "bidi_stream",
            (false, true) => "server_stream",
            (false, false) => "unary",
        };
        MethodLabels { method: name, service: format!("{}.{service}", method.package()), kind }
    }

    fn pairs(&self) -> [(&str, &str); 3] {
        [("grpc_method", self.method), ("grpc_service", &self.service), ("grpc_type", self.kind)]
    }
}
