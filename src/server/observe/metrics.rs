//! The metrics of this node, for Prometheus. Names follow Prometheus's conventions: base units, and
//! `_total` for what only grows.

use super::problems::ProblemKind;
use super::{View, etcd_metrics, indexes, process, queue_metrics};
use crate::admission::history::long_history_bytes;
use crate::admission::memory;
use crate::handlers::Handler;
use raftkv_logging as logging;
use raftkv_node::NoGrowth;
use raftkv_protocol::http1::exposition::{Decimal, Exposition};
use raftkv_raft::{NodeId, Role};

#[cold]
pub fn exposed(view: &View<'_>) -> Vec<u8> {
    let mut out = Exposition::default();
    put_process(view, &mut out);
    put_raft(view, &mut out);
    put_peers(view, &mut out);
    put_requests(view, &mut out);
    put_connections(view, &mut out);
    put_storage(view, &mut out);
    indexes::put_metrics(view, &mut out);
    put_turns(view, &mut out);
    etcd_metrics::put(view, &mut out);
    out.into_bytes()
}

fn put_process(view: &View<'_>, out: &mut Exposition) {
    let config = view.config;
    let version = ("version", env!("CARGO_PKG_VERSION"));
    out.info("raftkv_build_info", "The version of this node.", &[version]);
    let labels = [("name", config.name.as_str()), ("cluster", config.cluster.as_str())];
    out.info("raftkv_node_info", "Which node this is.", &labels);
    let help = "Start of the process since the Unix epoch.";
    out.gauge("process_start_time_seconds", help, Decimal::seconds(view.records.meters.started_at));
    let uptime = Decimal::seconds(view.now - view.records.started);
    out.gauge("raftkv_uptime_seconds", "Time since the log was read back.", uptime);
    if let Some(certificates) = view.peers.certificates() {
        let help = "When the node's certificate or one of its CAs ends, since the Unix epoch.";
        let expires_at = certificates.expires_at().as_secs();
        out.gauge("raftkv_certificate_expires_timestamp_seconds", help, expires_at);
    }
    if let complete_ms @ 1.. = view.node.archive().complete_ms() {
        let help =
            "The time up to which `cltraft archive` has stored every write, since the Unix epoch.";
        let complete = Decimal::seconds(std::time::Duration::from_millis(complete_ms));
        out.gauge("raftkv_archive_complete_timestamp_seconds", help, complete);
    }
    let help = "Times that `cltraft archive` has asked for an entry that was gone.";
    out.counter("raftkv_archive_gaps_total", help, view.node.archive().gaps());
    let help = "Lines of the log that standard error did not take.";
    out.counter("raftkv_log_lines_dropped_total", help, logging::stderr().dropped());
    if let Some(bytes) = memory::resident_bytes() {
        out.gauge("process_resident_memory_bytes", "Resident memory size.", bytes);
    }
    if let Some([user, system]) = process::cpu_times() {
        let help = "CPU time in user mode and in the kernel.";
        out.counter("process_cpu_seconds_total", help, Decimal::seconds(user + system));
    }
    if let Some(count) = process::open_files() {
        out.gauge("process_open_fds", "Open file descriptors.", count);
    }
    if let Some(count) = process::open_files_max() {
        out.gauge("process_max_fds", "Limit of open file descriptors.", count);
    }
}

fn put_raft(view: &View<'_>, out: &mut Exposition) {
    let node = view.node;
    let raft = node.raft();
    let role = view.role();
    let roles = Role::ALL.map(|one| (one.name(), u8::from(one == role)));
    out.gauges("raftkv_role", "1 for the role that the node is in.", "role", roles);
    let ready = u8::from(view.unready().is_empty());
    out.gauge("raftkv_ready", "Whether /readyz succeeds.", ready);
    let problems = view.problems();
    let count = |kind: ProblemKind| problems.iter().filter(|problem| problem.kind == kind).count();
    let problems = ProblemKind::ALL.map(|kind| (kind.name(), count(kind)));
    let help = "Problems of any node that this node reports in WHY.";
    out.gauges("raftkv_problems", help, "problem", problems);
    out.gauge("raftkv_term", "Current term.", raft.term());
    let has_leader = u8::from(raft.leader().is_some());
    out.gauge("raftkv_has_leader", "Whether a leader of the term is known.", has_leader);
    out.gauge("raftkv_commit_index", "Newest entry known to be committed.", raft.commit_index());
    out.gauge("raftkv_applied_index", "Newest entry applied.", node.machine().applied());
    out.gauge("raftkv_log_last_index", "Newest entry in the log.", raft.log().last().index);
    let elections = raft.elections();
    let help = "Elections that this node has begun.";
    out.counter("raftkv_elections_started_total", help, elections.begun);
    out.counter("raftkv_elections_won_total", "Elections that this node has won.", elections.won);
    let help = "Leaders that this node has known, one for each term with one.";
    out.counter("raftkv_leader_changes_total", help, view.records.meters.leader_changes);
    let membership = raft.membership();
    let voters = membership.voter_count();
    let members = [("voter", voters), ("learner", membership.members.len() - voters)];
    out.gauges("raftkv_members", "Members of the cluster.", "counts_as", members);
    out.gauge("raftkv_feature_level", "Feature level of the log and the state.", node.level());
    out.gauge("raftkv_damaged", "Whether the disk has lost data.", u8::from(raft.is_damaged()));
}

fn put_peers(view: &View<'_>, out: &mut Exposition) {
    let raft = view.node.raft();
    let connected = view.peers.peers().map(|(name, is)| (name, u8::from(is)));
    out.gauges("raftkv_peer_connected", "Whether a peer is connected.", "peer", connected);
    let members = &raft.membership().members;
    let matches = raft.match_indexes();
    let matches = || {
        let named = |(id, index): &(NodeId, u64)| Some((members.get(id)?.name.as_str(), *index));
        matches.iter().filter_map(named)
    };
    let help = "At the leader: how far a peer's log is known to match.";
    out.gauges("raftkv_peer_match_index", help, "peer", matches());
    let last = raft.log().last().index;
    let lags = matches().map(|(name, index)| (name, last.saturating_sub(index)));
    let help = "At the leader: entries that a peer is not known to have.";
    out.gauges("raftkv_peer_lag_entries", help, "peer", lags);
    let help = "Messages of other nodes that no correct node sends. Their connections were closed.";
    out.counter("raftkv_rejected_peer_messages_total", help, view.peers.rejected);
}

fn put_requests(view: &View<'_>, out: &mut Exposition) {
    let node = view.node;
    let tally = node.tally();
    let help = "Requests of clients, binary and text.";
    out.counter("raftkv_requests_total", help, view.handlers.counts.requests);
    let help = "Requests refused because they had waited too long at an overloaded node.";
    out.counter("raftkv_late_requests_total", help, view.admission.late);
    out.counter(
        "raftkv_http_requests_total",
        "Requests over HTTP.",
        view.handlers.counts.http_requests,
    );
    let help = "Wrong passwords of clients.";
    out.counter("raftkv_wrong_passwords_total", help, view.handlers.counts.wrong_passwords);
    let help = "Requests that were refused because of the client's user.";
    out.counter("raftkv_denied_requests_total", help, view.handlers.counts.denied);
    let pending = node.requests_pending();
    out.gauge("raftkv_requests_pending", "Requests that have no answer yet.", pending);
    let help =
        "Watches of etcd's clients at this node, including one per waiting lock or election.";
    out.gauge("raftkv_watches", help, view.handlers.etcd.watches().len());
    out.gauge("raftkv_change_streams", "Open CHANGES streams.", view.handlers.streams.len());
    let help = "Clients that wait in a blocking command, such as BLPOP.";
    out.gauge("raftkv_blocked_clients", help, view.handlers.redis.blocking.blocked_clients());
    let help = "Writes that this node, leading, has put into the log.";
    out.counter("raftkv_proposals_total", help, tally.proposals);
    let help =
        "Reads that this node has begun as the leader or by its lease. Pipelined GETs may be one.";
    out.counter("raftkv_reads_total", help, tally.reads);
    let help = "Reads that needed no round trip, because of --lease-reads.";
    out.counter("raftkv_lease_reads_total", help, tally.lease_reads);
    let help = "Requests that this node has passed on to a leader.";
    out.counter("raftkv_forwarded_total", help, tally.forwards);
}

fn put_connections(view: &View<'_>, out: &mut Exposition) {
    let mut of =
        [("peer", 0), ("client", 0), ("text", 0), ("http", 0), ("unknown", 0), ("etcd", 0)];
    let all = &view.handlers.all;
    for handler in all.values() {
        let at = match handler {
            Handler::Peer { .. } => 0,
            Handler::Binary(_) => 1,
            Handler::Redis(_) | Handler::Sentinel(_) => 2,
            Handler::Http => 3,
            Handler::Etcd(_) => 5,
            Handler::Undecided
            | Handler::AwaitingHello
            | Handler::AwaitingWelcome { .. }
            | Handler::AwaitingProof { .. } => 4,
        };
        of[at].1 += 1;
    }
    // The handler that asks is not among them while it is being answered.
    of[3].1 += 1;
    // Those that have not said anything yet are no handlers.
    let silent = view.net.connections().saturating_sub(all.len() + 1);
    of[4].1 += silent;
    out.gauges("raftkv_connections", "Open connections.", "protocol", of);
    let net = view.net;
    let help = "Open connections with TLS, those to peers included.";
    out.gauge("raftkv_encrypted_connections", help, net.encrypted());
    let help = "Clients without TLS, except those of the Unix socket and of the port for HTTP.";
    out.gauge("raftkv_unencrypted_clients", help, net.unencrypted_clients());
    let help = "Answers that clients have not read.";
    out.gauge("raftkv_unread_bytes", help, view.admission.backlog.bytes());
    let help = "Clients that were closed because all together had too many answers unread.";
    out.counter("raftkv_unread_clients_closed_total", help, view.admission.backlog.closed.count);
    let help = "Requests of clients that are not whole, or wait to be served.";
    out.gauge("raftkv_unserved_bytes", help, net.clients_unserved());
    let help =
        "Clients that were closed because their long requests did not end while others waited.";
    out.counter("raftkv_unserved_clients_closed_total", help, net.unserved_closed());
    let help = "Memory of the connections, by kind.";
    out.gauges("raftkv_buffers_bytes", help, "of", view.buffers().parts());
    let help = "Limit of the memory of all connections.";
    out.gauge("raftkv_buffers_max_bytes", help, view.config.buffers_bytes_max);
    let help = "What this node's queues and buffers would take if all were full.";
    let long = long_history_bytes(view.config, view.node.machine().history());
    out.gauge("raftkv_memory_needed_max_bytes", help, memory::needed_max(view.config) + long);
    let help = "Connections closed because all connections together used too much memory.";
    out.counter(
        "raftkv_buffers_connections_closed_total",
        help,
        view.admission.memory.closed.count,
    );
    let help = "Requests refused because the memory of the connections was used up.";
    out.counter("raftkv_buffers_requests_refused_total", help, view.admission.memory.refused);
    let help = "Bytes read from all connections.";
    out.counter("raftkv_network_received_bytes_total", help, net.received_bytes());
    let help = "Bytes written to all connections.";
    out.counter("raftkv_network_sent_bytes_total", help, net.sent_bytes());
}

fn put_storage(view: &View<'_>, out: &mut Exposition) {
    let storage = &view.records.storage;
    let machine = view.node.machine();
    out.gauge("raftkv_log_bytes", "Size of the log on disk.", storage.log_bytes);
    out.gauge("raftkv_log_segments", "Files of the log.", storage.segments);
    let help = "Whether writes are acknowledged before their sync, as with appendfsync everysec.";
    out.gauge(
        "raftkv_commits_from_memory",
        help,
        u8::from(view.node.sync_rules().commits_from_memory()),
    );
    let help = "Whether this node has become the leader after all voters may have lost writes.";
    out.gauge(
        "raftkv_unclean_start",
        help,
        u8::from(view.node.sync_rules().may_have_lost_writes()),
    );
    out.gauge("raftkv_snapshots", "Snapshots on disk.", storage.snapshots);
    let newest = storage.newest_snapshot;
    let index = newest.map_or(0, |file| file.position.index);
    out.gauge("raftkv_snapshot_index", "Newest entry in the newest snapshot.", index);
    let bytes = newest.map_or(0, |file| file.payload_bytes);
    out.gauge("raftkv_snapshot_bytes", "Size of the newest snapshot.", bytes);
    let space = storage.space.name();
    let spaces = ["ok", "low", "none"].map(|name| (name, u8::from(name == space)));
    let help = "Disk space: low refuses writes that need space, none delays every write.";
    out.gauges("raftkv_disk_space", help, "space", spaces);
    let refused = view.node.no_growth();
    let reasons = NoGrowth::ALL.map(|reason| (reason.name(), u8::from(refused == Some(reason))));
    let help = "Whether a leader refuses what makes the state larger, and for what reason.";
    out.gauges("raftkv_growth_refused", help, "reason", reasons);
    let help = "Memory of keys and values with what belongs to them.";
    out.gauge("raftkv_store_bytes", help, machine.store().stored_bytes());
    let help = "Memory of deleted keys and old versions, which becomes free by itself.";
    out.gauge("raftkv_store_reclaimable_bytes", help, machine.store().reclaimable_bytes());
    let help =
        "The memory that this node may use, from --memory-limit or its container; 0: unknown.";
    out.gauge("raftkv_memory_limit_bytes", help, view.config.memory_limit.unwrap_or(0));
    let help = "The cap of the store, from --store-bytes-max or --memory-limit; 0: none.";
    out.gauge("raftkv_store_bytes_max", help, view.node.maxmemory().unwrap_or(0));
    let help = "Keys with an expiry time.";
    out.gauge("raftkv_expiring_keys", help, machine.store().total_expiring());
    let help =
        "How far the time in the log is ahead of this node's clock: keys expire so much later.";
    out.gauge("raftkv_log_time_ahead_seconds", help, Decimal::seconds(view.log_time_ahead()));
    let help = "Keys that were removed because their time had come.";
    out.counter("raftkv_expired_keys_total", help, view.node.tally().expired);
    let help = "Keys that were evicted because the store was nearly full.";
    out.counter("raftkv_evicted_keys_total", help, view.node.evicted_keys());
    queue_metrics::put_queues(machine, view.audience, out);
    out.gauge("raftkv_keys", "Keys in the store.", machine.store().total_keys());
    let bytes = machine.store().total_bytes();
    out.gauge("raftkv_keyspace_bytes", "Size of keys and values in the store.", bytes);
    out.gauge("raftkv_sessions", "Sessions of clients.", machine.sessions().len());
    out.gauge("raftkv_leases", "Leases in the store.", machine.store().leases().len());
}

fn put_turns(view: &View<'_>, out: &mut Exposition) {
    let meters = &view.records.meters;
    let help = "Time from a client's request to its answer.";
    out.histogram("raftkv_request_seconds", help, meters.requests.buckets());
    let help = "Time that one sync to the disk took, with the writes that it is for.";
    out.histogram("raftkv_fsync_seconds", help, meters.syncs.borrow().all.buckets());
    let help = "Time that one turn of the loop took, between two waits.";
    out.histogram("raftkv_loop_turn_seconds", help, view.records.turns.all.buckets());
    let help = "Time that one turn took without its waits for syncs to the disk.";
    out.histogram("raftkv_loop_turn_unsynced_seconds", help, view.records.turns.unsynced.buckets());
    let help = "Entries that one sync of the log made durable.";
    out.histogram("raftkv_batch_entries", help, meters.batch_entries.buckets());
    let help = "Size of the entries that one sync of the log made durable.";
    out.histogram("raftkv_batch_bytes", help, meters.batch_bytes.buckets());
}
