//! The fields of `INFO` that the standalone port adds up over all nodes.

use super::info::Sections;
use super::{View, process};
use raftkv_protocol::binary::message::{CounterKind, Counters};

impl View<'_> {
    /// What this process has counted. These numbers stay in the sums when it exits.
    #[cold]
    pub(crate) fn counts(&self, with_commands: bool) -> Counters {
        let View { net, admission, handlers, .. } = self;
        let (counts, redis) = (&handlers.counts, &handlers.redis);
        let [expired, evicted] = redis.ledger.removals_led;
        let mut counters = counts.commands.counters(with_commands);
        for (name, value) in &[
            ("acl_access_denied", counts.denied),
            ("acl_access_denied_auth", counts.wrong_passwords),
            ("acl_access_denied_channel", counts.denied_channels),
            ("acl_access_denied_cmd", counts.denied_commands()),
            ("acl_access_denied_key", counts.denied_keys),
            ("client_output_buffer_limit_disconnections", admission.backlog.closed.count),
            ("client_query_buffer_limit_disconnections", net.unserved_closed()),
            ("evicted_clients", admission.memory.closed.count),
            ("evicted_keys", evicted),
            ("expired_keys", expired),
            ("keyspace_hits", counts.hits),
            ("keyspace_misses", counts.misses),
            ("pubsub_messages_dropped", redis.pubsub().dropped()),
            ("rdb_saves", redis.saves.count()),
            ("rejected_connections", counts.rejected),
            ("rejected_peer_messages", self.peers.rejected),
            ("total_commands_processed", counts.requests),
            ("total_connections_received", net.accepted_ever()),
            ("total_error_replies", counts.errors),
            ("total_forks", redis.saves.count()),
            ("total_net_input_bytes", net.received_bytes()),
            ("total_net_output_bytes", net.sent_bytes()),
        ] {
            counters.add(CounterKind::Field, name, &[*value]);
        }
        let [user, system] = process::cpu_times().unwrap_or_default();
        counters.add(CounterKind::CpuMicros, "used_cpu_sys", &[system.as_micros() as u64]);
        counters.add(CounterKind::CpuMicros, "used_cpu_user", &[user.as_micros() as u64]);
        counters
    }

    /// The numbers that describe the present, and count only while this node answers.
    #[cold]
    pub(crate) fn gauges(&self) -> Counters {
        let redis = &self.handlers.redis;
        let (mut watching, mut watched) = (0, 0);
        for (_, client) in self.handlers.redis_clients() {
            let keys = client.collected.watches();
            watching += usize::from(keys > 0);
            watched += keys;
        }
        let [commands, received, sent] = self.records.meters.lately.per_second;
        let mut gauges = Counters::default();
        for (name, value) in &[
            ("blocked_clients", redis.blocking.blocked_clients()),
            ("connected_clients", self.net.clients()),
            ("instantaneous_ops_per_sec", commands as usize),
            ("maxclients", self.config.connections_max),
            ("pubsub_clients", redis.pubsub().clients()),
            ("total_watched_keys", watched),
            ("tracking_clients", redis.tracking().clients()),
            ("tracking_total_items", redis.tracking().items()),
            ("tracking_total_keys", redis.tracking().keys()),
            ("tracking_total_prefixes", redis.tracking().prefixes.count()),
            ("unencrypted_clients", self.net.unencrypted_clients()),
            ("watching_clients", watching),
        ] {
            gauges.add(CounterKind::Field, name, &[*value as u64]);
        }
        gauges.add(CounterKind::BytesPerSecond, "instantaneous_input_kbps", &[received]);
        gauges.add(CounterKind::BytesPerSecond, "instantaneous_output_kbps", &[sent]);
        gauges
    }

    /// The sections of `INFO`, with these sums in place of this node's own numbers.
    #[cold]
    pub(super) fn sections_of_all(&self, wanted: &[String], totals: &Counters) -> Sections {
        let mut sections =
            self.sections_for(wanted, &self.handlers.counts.commands.with_totals(totals));
        // The sum of the members' saves would rise before the last member has saved.
        let has_own_count = self.handlers.redis.saves.of_all(true).is_some();
        for total in totals.iter().filter(|it| !(has_own_count && it.name == "rdb_saves")) {
            let text = match total.kind {
                CounterKind::Field => total.value(0).to_string(),
                CounterKind::CpuMicros => format!("{:.6}", total.value(0) as f64 / 1e6),
                CounterKind::BytesPerSecond => format!("{:.2}", total.value(0) as f64 / 1024.0),
                CounterKind::Command | CounterKind::Error => continue,
            };
            let mut fields = sections.iter_mut().flat_map(|(_, fields)| fields);
            if let Some((_, value)) = fields.find(|(name, _)| *name == total.name) {
                *value = text;
            }
        }
        sections
    }
}
