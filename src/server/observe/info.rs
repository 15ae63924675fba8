//! What a node says of itself: `INFO` in Redis's form, and the same fields for the binary status
//! request.
//!
//! What Redis has too has Redis's name, unit and order, so that its tools find it. A figure that a node
//! does not measure is left out. It is 0 only if the thing does not exist here, such as a child process.
//! Some tools look for the first place where a name occurs, so free text and longer names come after
//! short names such as `used_memory`.

use super::View;
use super::problems::Problem;
use super::{log_lines, process};
use crate::admission::Admission;
use crate::admission::history::long_history_bytes;
use crate::admission::memory::{self, Buffers, CONNECTION_BYTES, PEER_BYTES};
use crate::admission::resident::machine_memory_bytes;
use crate::handlers::command_stats::CommandStats;
use crate::handlers::redis::settings::maxmemory_in_force;
use raftkv_kv::following::{FollowStage, FollowedRedis};
use raftkv_kv::parked_elements;
use raftkv_logging::{self as logging, clean};
use raftkv_net::SocketUsage;
use raftkv_node::{DiskSpace, NoGrowth};
use raftkv_protocol::etcd::Method;
use raftkv_protocol::redis::REDIS_VERSION;
use raftkv_raft::{Member, NodeId, Role, number};
use std::fmt::Display;
use std::time::{Duration, Instant};

/// A title with its fields.
pub type Section = (&'static str, Vec<(String, String)>);

/// In an order for people.
pub type Sections = Vec<Section>;

impl View<'_> {
    /// The fields of the binary status. Released programs expect a member's role without a name there.
    pub fn sections(&self) -> Sections {
        self.sections_with("", &[])
    }

    /// `role_label` stands before the role of each member. Only the `wanted` sections are computed.
    #[cold]
    fn sections_with(&self, role_label: &str, wanted: &[String]) -> Sections {
        let is_cluster = self.handlers.redis.is_cluster_at(self.port);
        let mut sections = Sections::new();
        let mut add = |title, fields: &dyn Fn() -> Vec<(String, String)>| {
            if is_wanted(title, wanted) || (title == "Keyspace" && is_wanted("Store", wanted)) {
                sections.push((title, fields()));
            }
        };
        add("Server", &|| self.server_section());
        add("Clients", &|| self.clients_section());
        add("Memory", &|| self.memory_section());
        add("Persistence", &|| self.persistence_section());
        add("Stats", &|| self.stats_section());
        add("Replication", &|| self.replication_section());
        add("CPU", &cpu_section);
        add("Cluster", &|| fields(&[("cluster_enabled", &u8::from(is_cluster))]));
        add("Keyspace", &|| self.keyspace_section());
        add("Queues", &|| self.queues_section());
        add("Raft", &|| self.raft_section());
        add("Members", &|| self.members_section(role_label));
        add("Peers", &|| self.peers_section());
        add("Health", &|| self.health_section());
        sections
    }

    /// Like `sections`, but for `INFO` with these arguments. Three sections are long, and come only on
    /// request.
    pub(super) fn sections_for(&self, wanted: &[String], stats: &CommandStats) -> Sections {
        let mut sections = self.sections_with("role=", wanted);
        separate_store_section(&mut sections, self.port.is_standalone());
        let module =
            |(name, ver): &(_, _)| ("module".to_owned(), format!("name={name},ver={ver},api=1"));
        sections.push(("Search", self.search_section()));
        let modules = raftkv_protocol::redis::MODULES.iter().map(module).collect();
        let mut of_commands = vec![("Modules", modules)];
        let is_asked =
            |title| wanted.iter().any(|name| [title, "all", "everything"].contains(&name.as_str()));
        of_commands
            .extend(is_asked("commandstats").then(|| ("Commandstats", stats.command_fields())));
        of_commands.extend(is_asked("errorstats").then(|| ("Errorstats", stats.error_fields())));
        of_commands
            .extend(is_asked("latencystats").then(|| ("Latencystats", stats.latency_fields())));
        let at =
            sections.iter().position(|(title, _)| *title == "Cluster").unwrap_or(sections.len());
        sections.splice(at..at, of_commands);
        sections
    }

    fn search_section(&self) -> Vec<(String, String)> {
        fields(&[
            ("search_number_of_indexes", &self.node.machine().definitions().iter().len()),
            ("search_used_memory_indexes", &self.node.machine().store().index_bytes()),
        ])
    }

    /// What `WHY` says, a field for each line. `builds` is for `cltraft status`.
    fn health_section(&self) -> Vec<(String, String)> {
        let why = self.why();
        let lines = std::iter::once(why.headline).chain(why.details);
        let named = lines.enumerate().map(|(at, line)| (format!("why_{at}"), line));
        let problem = |problem: &Problem| format!("{}: {}", problem.kind.name(), problem.line());
        let problems = why.problems.iter().map(problem).enumerate();
        let problems = problems.map(|(at, text)| (format!("problem_{at}"), text));
        let health = std::iter::once(("health".to_string(), why.level.name().to_string()));
        let builds = self.builds_in_words().map(|it| ("builds".to_owned(), it));
        health.chain(named).chain(problems).chain(builds).collect()
    }

    pub(super) fn server_section(&self) -> Vec<(String, String)> {
        let identity = self.peers.identity();
        let uptime = (self.now - self.records.started).as_secs();
        let os = format!("{} {}", std::env::consts::OS, std::env::consts::ARCH);
        fields(&[
            ("redis_version", &REDIS_VERSION),
            ("server_name", &"raftkv"),
            ("version", &env!("CARGO_PKG_VERSION")),
            ("redis_mode", &self.handlers.redis.mode(self.port)),
            ("os", &os),
            ("arch_bits", &usize::BITS),
            ("process_id", &std::process::id()),
            ("run_id", &self.run_id(self.node.raft().id())),
            ("tcp_port", &self.port.address(self.net.local_addr()).port()),
            ("server_time_usec", &(self.node.wall_ms() * 1000)),
            ("uptime_in_seconds", &uptime),
            ("uptime_in_days", &(uptime / (24 * 60 * 60))),
            ("io_threads_active", &0),
            ("cluster", &self.config.cluster),
            ("cluster_id", &format_args!("{:016x}", identity.cluster_id)),
            ("incarnation", &format_args!("{:016x}", identity.incarnation)),
            ("log_lines_dropped", &logging::stderr().dropped()),
        ])
    }

    fn clients_section(&self) -> Vec<(String, String)> {
        let watches =
            || self.handlers.redis_clients().map(|(_, client)| client.collected.watches());
        let largest = |bytes: fn(SocketUsage) -> usize| {
            let all = self.handlers.redis_clients().map(|(conn, _)| self.net.usage_of(conn));
            all.map(bytes).max().unwrap_or(0)
        };
        fields(&[
            ("connected_clients", &self.net.clients()),
            ("cluster_connections", &self.peers.peers_connected()),
            ("encrypted_connections", &self.net.encrypted()),
            ("unencrypted_clients", &self.net.unencrypted_clients()),
            ("maxclients", &self.config.connections_max),
            ("client_recent_max_input_buffer", &largest(|it| it.inbox_bytes)),
            ("client_recent_max_output_buffer", &largest(|it| it.outbox_bytes)),
            ("blocked_clients", &self.handlers.redis.blocking.blocked_clients()),
            ("tracking_clients", &self.handlers.redis.tracking().clients()),
            ("pubsub_clients", &self.handlers.redis.pubsub().clients()),
            ("watching_clients", &watches().filter(|keys| *keys > 0).count()),
            ("total_watched_keys", &watches().sum::<usize>()),
            ("total_blocking_keys", &self.node.wait_queues().keys()),
            ("total_blocking_keys_on_nokey", &self.node.wait_queues().group_keys()),
            ("requests_received", &self.handlers.counts.requests),
            ("requests_pending", &self.node.requests_pending()),
            ("unread_bytes", &self.admission.backlog.bytes()),
            ("unread_clients_closed", &self.admission.backlog.closed.count),
            ("unserved_bytes", &self.net.clients_unserved()),
            ("unserved_clients_closed", &self.net.unserved_closed()),
            ("change_streams", &self.handlers.streams.len()),
            ("etcd_watches", &self.handlers.etcd.watches().len()),
            ("etcd_watch_streams", &self.watch_streams()),
        ])
    }

    /// Calls of etcd's clients to Watch that have not ended.
    pub(super) fn watch_streams(&self) -> u64 {
        self.handlers.counts.calls.of(Method::Watch).open_calls()
    }

    /// What connections have this node hold, and the most that it needs beside its data.
    fn memory_section(&self) -> Vec<(String, String)> {
        let buffers = self.buffers();
        let store = self.node.machine().store();
        let (used, data) = (self.used_memory(), store.stored_bytes());
        let peak = self.admission.memory.peak.max(used);
        let resident = memory::resident_bytes().unwrap_or(0);
        let maxmemory = maxmemory_in_force(self.node, self.config).unwrap_or(0);
        let system = machine_memory_bytes().unwrap_or(0);
        let percent =
            |part, whole: usize| format!("{:.2}%", 100.0 * part as f64 / whole.max(1) as f64);
        let mut section = fields(&[
            ("used_memory", &used),
            ("used_memory_human", &human(used)),
            ("used_memory_rss", &resident),
            ("used_memory_rss_human", &human(resident as usize)),
            ("used_memory_peak", &peak),
            ("used_memory_peak_human", &human(peak)),
            ("used_memory_peak_perc", &percent(used, peak)),
            ("used_memory_overhead", &(used - data)),
            ("used_memory_dataset", &data),
            ("used_memory_dataset_perc", &percent(data, used)),
            ("total_system_memory", &system),
            ("total_system_memory_human", &human(system)),
            ("number_of_cached_scripts", &self.handlers.redis.cached_scripts()),
            ("number_of_functions", &self.node.machine().functions().count()),
            ("number_of_libraries", &self.node.machine().functions().libraries().len()),
            ("used_memory_scripts", &self.handlers.script_bytes()),
            ("maxmemory", &maxmemory),
            ("maxmemory_human", &human(maxmemory)),
            ("maxmemory_policy", &self.node.eviction_policy().name()),
            ("evictable", self.node.evictable()),
            (
                "mem_fragmentation_ratio",
                &format_args!("{:.2}", resident as f64 / used.max(1) as f64),
            ),
            ("mem_fragmentation_bytes", &(resident as usize).saturating_sub(used)),
            ("mem_replication_backlog", &0),
            ("mem_clients_slaves", &0),
            ("mem_clients_normal", &buffers.clients),
            ("mem_cluster_links", &buffers.peers),
            ("mem_allocator", &"mimalloc"),
            ("used_memory_reclaimable", &store.reclaimable_bytes()),
            ("active_defrag_running", &u8::from(self.node.is_defragmenting())),
            ("lazyfree_pending_objects", &store.garbage_items()),
            ("buffers_bytes", &buffers.total()),
            ("buffers_bytes_max", &self.config.buffers_bytes_max),
            ("buffers_connections_closed", &self.admission.memory.closed.count),
            ("buffers_requests_refused", &self.admission.memory.refused),
        ]);
        let part = |(name, bytes)| (format!("buffers_{name}_bytes"), format!("{bytes}"));
        section.extend(buffers.parts().map(part));
        let long = long_history_bytes(self.config, self.node.machine().history());
        let needed_max = (memory::needed_max(self.config) + long).to_string();
        section.push(("memory_needed_max_bytes".to_string(), needed_max));
        let part = |(name, bytes)| (format!("memory_needed_{name}_bytes"), format!("{bytes}"));
        let with_long =
            |(name, bytes)| (name, if name == "history" { bytes + long } else { bytes });
        section.extend(memory::needed(self.config).map(with_long).map(part));
        section
    }

    /// What all connections make this node keep.
    pub fn buffers(&self) -> Buffers {
        let Admission { backlog, memory, in_flight, .. } = self.admission;
        let for_peers = self.peers.forwarding_bytes_of_all()
            + self.node.forwarded_bytes_of_all()
            + self.peers.held.bytes();
        Buffers {
            connections: self.net.connections_known() * CONNECTION_BYTES,
            clients: self.net.clients_held() + memory.calls.get(),
            replies: backlog.held.get(),
            kept: memory.kept.get(),
            under_way: in_flight.bytes(),
            peers: self.net.peers_held() + self.peers.known() * PEER_BYTES + for_peers,
        }
    }

    /// The sum of all that is counted: the store with what it is about to free, the newest changes,
    /// buffers and scripts.
    pub fn used_memory(&self) -> usize {
        let store = self.node.machine().store();
        let data = store.stored_bytes() + store.reclaimable_bytes() + store.history().bytes();
        let scripts = self.handlers.script_bytes();
        data + self.buffers().total() + scripts
    }

    fn stats_section(&self) -> Vec<(String, String)> {
        let net = self.net;
        let [commands, received, sent] = self.records.meters.lately.per_second;
        let [requests, errors, hits, misses] = self.handlers.counts.since_reset();
        let pubsub = self.handlers.redis.pubsub();
        let kib = |bytes: u64| format!("{:.2}", bytes as f64 / 1024.0);
        fields(&[
            ("total_connections_received", &net.accepted_ever()),
            ("total_commands_processed", &requests),
            ("instantaneous_ops_per_sec", &commands),
            ("total_net_input_bytes", &net.received_bytes()),
            ("total_net_output_bytes", &net.sent_bytes()),
            ("instantaneous_input_kbps", &kib(received)),
            ("instantaneous_output_kbps", &kib(sent)),
            ("rejected_connections", &self.handlers.counts.rejected),
            ("expired_keys", &self.node.tally().expired),
            ("evicted_keys", &self.node.evicted_keys()),
            ("evicted_clients", &self.admission.memory.closed.count),
            ("keyspace_hits", &hits),
            ("keyspace_misses", &misses),
            ("pubsub_channels", &(pubsub.channels() - pubsub.shard_channels())),
            ("pubsub_patterns", &pubsub.patterns()),
            ("pubsubshard_channels", &pubsub.shard_channels()),
            ("latest_fork_usec", &0),
            ("total_forks", &self.handlers.redis.saves.count()),
            ("migrate_cached_sockets", &0),
            ("slave_expires_tracked_keys", &0),
            ("tracking_total_keys", &self.handlers.redis.tracking().keys()),
            ("tracking_total_items", &self.handlers.redis.tracking().items()),
            ("tracking_total_prefixes", &self.handlers.redis.tracking().prefixes.count()),
            ("total_error_replies", &errors),
            ("io_threaded_reads_processed", &0),
            ("io_threaded_writes_processed", &0),
            ("client_query_buffer_limit_disconnections", &net.unserved_closed()),
            ("client_output_buffer_limit_disconnections", &self.admission.backlog.closed.count),
            ("acl_access_denied_auth", &self.handlers.counts.wrong_passwords),
            ("acl_access_denied_cmd", &self.handlers.counts.denied_commands()),
            ("acl_access_denied_key", &self.handlers.counts.denied_keys),
            ("acl_access_denied_channel", &self.handlers.counts.denied_channels),
            ("acl_access_denied", &self.handlers.counts.denied),
            ("rejected_peer_messages", &self.peers.rejected),
            ("pubsub_messages_dropped", &pubsub.dropped()),
        ])
    }

    pub fn raft_section(&self) -> Vec<(String, String)> {
        let node = self.node;
        let raft = node.raft();
        let leader = raft.leader();
        let membership = raft.membership();
        let leader_name = leader.and_then(|id| membership.members.get(&id));
        let (level_max, held_back_by) = node.level_held_back();
        fields(&[
            ("raft_node", &number(raft.id())),
            ("raft_name", &self.config.name),
            ("raft_role", &self.role().name()),
            ("raft_term", &raft.term()),
            ("raft_leader", &leader.map_or("-1".to_string(), |id| number(id).to_string())),
            ("raft_leader_name", &leader_name.map_or(String::new(), |member| member.name.clone())),
            ("raft_commit_index", &raft.commit_index()),
            ("raft_last_applied", &node.machine().applied()),
            ("raft_last_log_index", &raft.log().last().index),
            ("raft_last_log_term", &raft.log().last().term),
            ("raft_voters", &membership.voter_count()),
            ("raft_learners", &(membership.members.len() - membership.voter_count())),
            ("raft_cluster_id", &format_args!("{:016x}", membership.cluster_id)),
            ("raft_membership_index", &raft.membership_index()),
            ("feature_level", &node.level()),
            ("feature_level_agreed", &membership.level.max(raftkv_kv::FIRST_LEVEL)),
            ("feature_level_max", &level_max),
            ("feature_level_held_back_by", &held_back_by.join(" ")),
            (
                "raft_waits_for",
                &log_lines::waits_for(self.config, node, self.peers).unwrap_or_default(),
            ),
            ("key_bytes_max", &node.cluster_limits().limits.key_bytes_max),
            ("value_bytes_max", &node.cluster_limits().limits.value_bytes_max),
            (
                "limits_differ",
                &node.cluster_limits().trouble(&self.config.limits).unwrap_or_default(),
            ),
        ])
    }

    /// A node that was removed may have to be told so by others.
    pub fn role(&self) -> Role {
        if self.peers.is_removed() { Role::Removed } else { self.node.raft().role() }
    }

    /// Every member, this node included: whether it votes, and its address. The leader also lists
    /// nodes that wait to join.
    fn members_section(&self, role_label: &str) -> Vec<(String, String)> {
        let membership = self.node.raft().membership();
        let member = |(id, member): (&NodeId, &Member)| {
            let counts = if member.is_voter { "voter" } else { "learner" };
            let place = place(*id, &self.address_for_client(*id, &member.address));
            (format!("member_{}", member.name), format!("{role_label}{counts},{place}"))
        };
        let applicants = self.node.applicants();
        let waiting = applicants.filter(|applicant| !membership.contains(applicant.id));
        let applicants = waiting.map(|applicant| {
            (format!("applicant_{}", applicant.name), place(applicant.id, &applicant.address))
        });
        membership.members.iter().map(member).chain(applicants).collect()
    }

    fn peers_section(&self) -> Vec<(String, String)> {
        let matches = self.node.raft().match_indexes();
        let mut section = Vec::new();
        for (id, name, state) in self.peers.peer_states(self.net, self.now) {
            section.push((format!("peer_{name}"), state));
            if let Some((_, index)) = matches.iter().find(|(peer, _)| number(*peer) == id) {
                section.push((format!("match_index_{name}"), index.to_string()));
            }
            let Some(traffic) = self.peers.traffic(id) else { continue };
            section.extend(traffic.release.clone().map(|it| (format!("release_{name}"), it)));
            section.extend(traffic.protocol.map(|it| (format!("protocol_{name}"), it.to_string())));
        }
        let refused = self.peers.refused_nodes(self.now).enumerate();
        section.extend(refused.map(|(at, what)| (format!("refused_{at}"), what.to_string())));
        section
    }

    /// At a node that keeps no files of Redis, a save is a snapshot, and the log is the append-only
    /// file.
    fn save_fields(&self) -> Vec<(String, String)> {
        let (node, storage, saves) = (self.node, &self.records.storage, &self.handlers.redis.saves);
        let snapshot_index = storage.newest_snapshot.map_or(0, |file| file.position.index);
        let status = |is_ok| if is_ok { "ok" } else { "err" };
        let (files, has_space) = (saves.files.as_deref(), storage.space == DiskSpace::Ok);
        let changes =
            files.map_or(node.machine().applied() - snapshot_index, |it| it.rdb.changes(node));
        let all = saves.of_all(self.port.is_standalone());
        let changes = changes.max(all.is_some_and(|it| it.has_changes()).into());
        let awaited = all.map(|it| it.in_progress()).unwrap_or_default();
        let failed = all.map(|it| it.failed()).unwrap_or_default();
        let is_saving = files.map(|it| it.in_progress().rdb);
        let is_saving =
            awaited.rdb || is_saving.unwrap_or(storage.is_taking_snapshot || saves.is_wanted());
        let is_rewriting = awaited.aof || files.is_some_and(|it| it.in_progress().aof);
        let rdb_status =
            status(has_space && !failed.rdb && files.is_none_or(|it| it.rdb.error.is_none()));
        let aof_status =
            status(has_space && !failed.aof && files.is_none_or(|it| it.aof.error.is_none()));
        let appends = files.is_none_or(|it| it.failure_to_append().is_none());
        let aof_times = files.map(|it| it.aof.times).unwrap_or_default();
        fields(&[
            ("loading", &u8::from(node.is_loading() || node.machine().is_loading_exclusively())),
            ("async_loading", &0),
            ("rdb_changes_since_last_save", &changes),
            ("rdb_bgsave_in_progress", &u8::from(is_saving)),
            ("rdb_last_save_time", &saves.last_at_s(self.port.is_standalone())),
            ("rdb_last_bgsave_status", &rdb_status),
            ("rdb_last_bgsave_time_sec", &saves.times().last_s()),
            ("rdb_current_bgsave_time_sec", &saves.times().current_s(self.now)),
            ("rdb_saves", &all.map_or(saves.count(), |it| it.ledger.count)),
            ("rdb_last_cow_size", &0),
            ("aof_enabled", &u8::from(files.is_none_or(|it| it.is_append_only()))),
            ("aof_rewrite_in_progress", &u8::from(is_rewriting)),
            ("aof_rewrite_scheduled", &0),
            ("aof_last_rewrite_time_sec", &aof_times.last_s()),
            ("aof_current_rewrite_time_sec", &aof_times.current_s(self.now)),
            ("aof_last_bgrewrite_status", &aof_status),
            ("aof_last_write_status", &status(!self.is_out_of_space() && appends)),
            ("aof_last_cow_size", &0),
            ("module_fork_in_progress", &0),
            ("module_fork_last_cow_size", &0),
        ])
    }

    fn persistence_section(&self) -> Vec<(String, String)> {
        let storage = &self.records.storage;
        let node = self.node;
        let raft = node.raft();
        let newest = storage.newest_snapshot;
        let snapshot_index = newest.map_or(0, |file| file.position.index);
        let is_taking_snapshot = u8::from(storage.is_taking_snapshot);
        let mut section = self.save_fields();
        section.extend(fields(&[
            ("aof_current_size", &storage.log_bytes),
            ("appendfsync_in_force", &node.sync_rules().sync_policy().name()),
            ("appendfsync_allowed", &node.sync_rules().own_sync_policy().name()),
            ("durability", &node.sync_rules().sync_policy().promise()),
            ("raft_log_synced_index", &node.synced_index()),
            ("raft_log_bytes", &storage.log_bytes),
            ("raft_log_segments", &storage.segments),
            ("raft_log_first_index", &(raft.log().before().index + 1)),
            ("raft_snapshots", &storage.snapshots),
            ("raft_snapshot_index", &snapshot_index),
            ("raft_snapshot_bytes", &newest.map_or(0, |file| file.payload_bytes)),
            ("raft_snapshot_in_progress", &is_taking_snapshot),
            ("disk_io", &if raftkv_host::aio::is_accepted() { "async" } else { "blocking" }),
            ("disk_space", &storage.space.name()),
            ("growth_refused", &node.no_growth().map_or("", NoGrowth::name)),
            ("raft_damaged", &u8::from(raft.is_damaged())),
            ("slowest_flush_milliseconds", &self.records.slowest_flush.as_millis()),
            ("slowest_turn_milliseconds", &self.records.turns.slowest.as_millis()),
            (
                "slowest_turn_unsynced_milliseconds",
                &self.records.turns.slowest_unsynced.as_millis(),
            ),
        ]));
        section.extend(self.load_fields());
        // The space that the log and the snapshots could take, whatever they take now.
        section.extend(storage.room.map(|room| {
            let snapshots = newest.map_or(0, |file| file.payload_bytes) * storage.snapshots as u64;
            let reserve = room.needed.saturating_sub(node.machine().snapshot_bytes() as u64);
            let bytes = (room.free + storage.log_bytes + snapshots).saturating_sub(reserve);
            ("disk_capacity_bytes".to_owned(), bytes.to_string())
        }));
        section
    }

    /// `cltraft restore` and `cltraft import` decide by these.
    fn load_fields(&self) -> Vec<(String, String)> {
        let machine = self.node.machine();
        let state = match machine.last_import().map(|import| import.stage) {
            _ if machine.is_expiry_suspended() && machine.is_incomplete() => "copying",
            Some(FollowStage::Active) => "following",
            Some(FollowStage::CutOver) => "cut_over",
            Some(FollowStage::Promoted) => "promoted",
            None => "none",
        };
        let mut section = fields(&[
            ("restore_unfinished", &u8::from(machine.is_incomplete() || machine.is_following())),
            ("import_state", &state),
        ]);
        if let Some(import) = machine.last_import() {
            let FollowedRedis { history, address } = import.redis;
            section.extend(fields(&[
                ("import_ids", &format!("{:x},{history:x},{address:x}", import.id)),
                ("import_cut_overs_cancelled", &import.attempt),
            ]));
        }
        section
    }

    fn queues_section(&self) -> Vec<(String, String)> {
        let (queues, store) = (self.node.machine().queues(), self.node.machine().store());
        let mut section = fields(&[
            ("protected_patterns", &queues.patterns().len()),
            ("held_elements", &queues.held_elements()),
            ("returned_elements", &queues.returned_elements()),
            ("parked_elements", &parked_elements(store)),
        ]);
        section.extend(queues.patterns().enumerate().map(|(at, it)| {
            (format!("protected_{at}"), format!("{}:{}", it.rule.name(), it.pattern.escape_ascii()))
        }));
        section
    }

    fn keyspace_section(&self) -> Vec<(String, String)> {
        let machine = self.node.machine();
        let store = machine.store();
        let filled = store.databases().filter(|(_, database)| database.key_count() > 0);
        filled
            .map(|(db, database)| {
                let (keys, (expires, mean)) = (database.key_count(), database.expiry_figures());
                let avg_ttl = mean.map_or(0, |mean| mean.saturating_sub(self.node.now_ms()));
                (format!("db{db}"), format!("keys={keys},expires={expires},avg_ttl={avg_ttl}"))
            })
            .chain(fields(&[
                ("digest", &format_args!("{:016x}", machine.keys_digest())),
                ("digests_compared", &self.node.digests_compared()),
                ("keys", &store.total_keys()),
                ("db0_strings", &store.len()),
                ("expiring_keys", &store.total_expiring()),
                ("log_time_ahead_milliseconds", &self.log_time_ahead().as_millis()),
                ("keyspace_bytes", &store.total_bytes()),
                ("store_bytes", &machine.store().stored_bytes()),
                ("store_bytes_max", &self.node.maxmemory().unwrap_or(0)),
                ("sessions", &machine.sessions().len()),
                ("leases", &store.leases().len()),
                ("changes_first_index", &machine.history().first()),
                ("changes_bytes", &machine.history().bytes()),
            ]))
            .collect()
    }
}

/// Leaves only the databases in `Keyspace`, as in Redis, because tools take each line of that section
/// for a database. Some also take each field whose name begins with `db` for one, so a port that stands
/// in for a Redis has no such field.
fn separate_store_section(sections: &mut Sections, is_standalone: bool) {
    let Some((_, keyspace)) = sections.iter_mut().find(|it| it.0 == "Keyspace") else { return };
    let databases = keyspace.iter().take_while(|(name, _)| name.starts_with("db")).count();
    let mut store = keyspace.split_off(databases);
    store.retain(|(name, _)| !is_standalone || !name.starts_with("db"));
    sections.push(("Store", store));
}

/// What only grows, by how much it did in the last second.
#[derive(Debug, Default)]
pub struct Lately {
    before: Option<(Instant, [u64; 3])>,
    /// Commands, bytes read, bytes written.
    pub per_second: [u64; 3],
}

impl Lately {
    /// To be called about once a second.
    pub fn look(&mut self, totals: [u64; 3], now: Instant) {
        if let Some((at, before)) = self.before.replace((now, totals)) {
            let millis = now.saturating_duration_since(at).as_millis().max(1) as u64;
            self.per_second = std::array::from_fn(|i| (totals[i] - before[i]) * 1000 / millis);
        }
    }
}

pub(super) fn cpu_section() -> Vec<(String, String)> {
    let Some([user, system]) = process::cpu_times() else { return Vec::new() };
    let seconds = |time: Duration| format!("{:.6}", time.as_secs_f64());
    fields(&[
        ("used_cpu_sys", &seconds(system)),
        ("used_cpu_user", &seconds(user)),
        ("used_cpu_sys_children", &seconds(Duration::ZERO)),
        ("used_cpu_user_children", &seconds(Duration::ZERO)),
    ])
}

/// As Redis writes it: `1.50M`.
fn human(bytes: usize) -> String {
    let units = ["K", "M", "G", "T"];
    let mut amount = bytes as f64;
    let mut unit = "B";
    for next in units {
        if amount < 1024.0 {
            break;
        }
        (amount, unit) = (amount / 1024.0, next);
    }
    if unit == "B" { format!("{bytes}B") } else { format!("{amount:.2}{unit}") }
}

fn place(id: NodeId, address: &str) -> String {
    format!("incarnation={:012x},address={address}", id & ((1 << 48) - 1))
}

pub fn fields(fields: &[(&str, &dyn Display)]) -> Vec<(String, String)> {
    fields.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect()
}

/// `INFO` has all sections, or those that are named, in any case.
fn is_wanted(title: &str, wanted: &[String]) -> bool {
    let everything = ["all", "default", "everything"];
    wanted.is_empty()
        || wanted
            .iter()
            .any(|name| name.eq_ignore_ascii_case(title) || everything.contains(&name.as_str()))
}

/// The text of `INFO`.
pub fn text(sections: &Sections, wanted: &[String]) -> String {
    let mut text = String::new();
    for (title, fields) in sections.iter().filter(|(title, _)| is_wanted(title, wanted)) {
        if !text.is_empty() {
            text.push_str("\r\n");
        }
        text.push_str(&format!("# {title}\r\n"));
        for (name, value) in fields {
            put_field(&mut text, name, value);
        }
    }
    text
}

/// A field in Redis's grammar, whatever names and free texts contain. A name ends at the first colon. A
/// value with a comma and an equals sign is a list of `name=value`, and parsers fail at any other item.
fn put_field(out: &mut String, name: &str, value: &str) {
    let is_plain = |text: &str, separator| {
        text.bytes().all(|byte| matches!(byte, b' '..=b'~') && byte != separator)
    };
    if is_plain(name, b':') && is_plain(value, b',') {
        return out.extend([name, ":", value, "\r\n"]);
    }
    let mut value = clean(value);
    if value.contains(',') && value.split(',').any(|item| item.matches('=').count() != 1) {
        value = value.replace('=', "\\x3d");
    }
    out.extend([&*clean(name).replace(':', "_"), ":", &value, "\r\n"]);
}

/// A section in one line, for the log.
pub fn line((title, fields): &Section) -> String {
    let fields = fields.iter().map(|(name, value)| format!(" {name}={value}"));
    format!("{title}:{}", fields.collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_written_as_in_redis() {
        let sizes = [(0, "0B"), (1023, "1023B"), (1024, "1.00K"), (1_572_864, "1.50M")];
        sizes.iter().for_each(|(bytes, text)| assert_eq!(human(*bytes), *text));
        assert_eq!(human(3 << 40), "3.00T");
        assert_eq!(human(5000 << 40), "5000.00T");
    }

    #[test]
    fn no_name_or_value_breaks_the_grammar() {
        let pairs: [(_, &dyn Display); 5] = [
            ("plain", &"a:b=c"),
            ("a:b", &1),
            ("lines", &"a\r\nb\u{7f}\u{202e}"),
            ("list", &"a=1,b=2"),
            ("prose", &"a=1, or less"),
        ];
        let sections = vec![("One", fields(&pairs)), ("Other", Vec::new())];
        assert_eq!(
            text(&sections, &["one".to_owned()]),
            "# One\r\nplain:a:b=c\r\na_b:1\r\nlines:a\\r\\nb\\u{7f}\\u{202e}\r\nlist:a=1,b=2\r\n\
             prose:a\\x3d1, or less\r\n"
        );
    }

    #[test]
    fn rates_are_those_of_the_last_interval() {
        let (mut lately, now) = (Lately::default(), Instant::now());
        lately.look([100, 0, 0], now);
        assert_eq!(lately.per_second, [0; 3]);
        lately.look([300, 1000, 50], now + Duration::from_secs(2));
        assert_eq!(lately.per_second, [100, 500, 25]);
    }
}
