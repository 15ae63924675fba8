//! What this node knows of itself and of the others, for the page.

use super::samples::{SAMPLES_MAX, Sample};
use crate::admission::memory;
use crate::observe::View;
use crate::observe::indexes::with_indexes;
use raftkv_config::parse_host_port;
use raftkv_host::stamp::unix_ms;
use raftkv_logging::clean_quoted;
use raftkv_protocol::binary::hello::VERSION_MAX;
use raftkv_raft::{Entry, Payload};
use raftkv_util::json::{JsonValue, Object};

/// Entries of the log's end that are listed.
const TAIL_MAX: u64 = 32;
/// Samples that come with each status. A page that has missed more asks for all.
const LATEST_SAMPLES: usize = 10;

/// The present state.
pub fn status(view: &View<'_>) -> String {
    let parts = [
        with_node,
        with_health,
        with_members,
        with_log,
        with_store,
        with_indexes,
        with_latest,
        with_events,
    ];
    document(parts.iter().fold(Object::default(), |object, with| with(object, view)))
}

/// The last minutes, a sample a second.
pub fn history(view: &View<'_>) -> String {
    document(with_samples(Object::default(), view, SAMPLES_MAX))
}

/// Names and reasons in it come from other nodes.
fn document(object: Object) -> String {
    clean_quoted(&object.finish()) + "\n"
}

fn with_node(object: Object, view: &View<'_>) -> Object {
    let raft = view.node.raft();
    let leader = raft.leader().and_then(|id| Some((id, raft.membership().members.get(&id)?)));
    let leader = leader.map(|(id, leader)| {
        // The page makes a link of it, so it has to be an address and nothing else.
        let page = parse_host_port(&leader.address).ok().map(|_| {
            // Browsers refuse the port where it serves everything.
            let port = view.node.http_port_of(id);
            let host = leader.address.rsplit_once(':').map_or("", |(host, _)| host);
            port.map_or(leader.address.clone(), |port| format!("{host}:{port}"))
        });
        Object::default()
            .with("name", &leader.name)
            .with("address", &leader.address)
            .with("page", page.as_deref())
    });
    object
        .with("now_ms", unix_ms())
        .with("name", &view.config.name)
        .with("cluster", &view.config.cluster)
        .with("version", env!("CARGO_PKG_VERSION"))
        .with("uptime_seconds", (view.now - view.records.started).as_secs())
        .with("role", view.role().name())
        .with("term", raft.term())
        .with("leader", leader)
        .with("election_ms", view.config.election.as_millis())
        .with("memory_bytes", memory::resident_bytes())
}

fn with_health(object: Object, view: &View<'_>) -> Object {
    let why = view.why();
    let health = Object::default()
        .with("level", why.level.name())
        .with("headline", &why.headline)
        .with_all("details", &why.details);
    object.with("health", health)
}

fn with_members(object: Object, view: &View<'_>) -> Object {
    let members = view.members().into_iter().map(|node| {
        let (release, protocol) = match view.peers.traffic(node.number) {
            _ if node.is_self => (Some(env!("CARGO_PKG_VERSION")), Some(VERSION_MAX)),
            Some(traffic) => (traffic.release.as_deref(), traffic.protocol),
            None => (None, None),
        };
        Object::default()
            .with("name", &node.name)
            .with("number", node.number)
            .with("address", &node.address)
            .with("counts_as", node.counts_as)
            .with("role", node.role)
            .with("is_self", node.is_self)
            .with("is_connected", node.is_connected)
            .with("is_answering", node.is_answering)
            .with("state", &node.state)
            .with("match_index", node.match_index)
            .with("lag", node.lag)
            .with("version", release)
            .with("protocol", protocol)
            .with("url", page_url(view, node.number, &node.address).as_ref())
    });
    let (level_max, held_back_by) = view.node.level_held_back();
    object
        .with_all("nodes", members)
        .with("feature_level", view.node.level())
        .with("feature_level_max", level_max)
        .with_all("feature_level_held_back_by", held_back_by)
}

/// Where a member has its page. The page makes a link of it, so it has to be an address and nothing
/// else. Browsers refuse the usual main port, so the port for HTTP only comes first.
fn page_url(view: &View<'_>, number: u64, address: &str) -> Option<String> {
    let id = view.node.raft().membership().numbered(number)?;
    parse_host_port(address).ok()?;
    let (host, _) = address.rsplit_once(':')?;
    Some(match view.node.http_port_of(id) {
        Some(port) => format!("http://{host}:{port}/"),
        None if view.is_encrypted || view.config.clients_need_tls() => {
            format!("https://{address}/")
        }
        None => format!("http://{address}/"),
    })
}

fn with_log(object: Object, view: &View<'_>) -> Object {
    let storage = &view.records.storage;
    let node = view.node;
    let (raft, log) = (node.raft(), node.raft().log());
    let newest = storage.newest_snapshot;
    let from = log.last().index.saturating_sub(TAIL_MAX - 1).max(log.evicted().index + 1);
    let shown = Object::default()
        .with("first", log.before().index + 1)
        .with("last", log.last().index)
        .with("durable", node.synced_index())
        .with("durability", node.sync_rules().sync_policy().promise())
        .with("commit", raft.commit_index())
        .with("applied", node.machine().applied())
        .with("bytes", storage.log_bytes)
        .with("snapshots", storage.snapshots)
        .with("snapshot_index", newest.map_or(0, |file| file.position.index))
        .with("snapshot_bytes", newest.map_or(0, |file| file.payload_bytes))
        .with("space", storage.space.name())
        .with_all("tail", log.iter_from(from).map(shown_entry));
    object.with("log", shown)
}

/// Index, term, kind, size. Keys and values are nobody's business here.
fn shown_entry(entry: &Entry) -> JsonValue {
    let kind = match entry.payload {
        Payload::Noop => "no-op",
        Payload::Command(_) => "write",
        Payload::Members(_) => "members",
    };
    let (index, term, bytes) = (entry.index, entry.term, entry.payload.len());
    JsonValue::from_iter([JsonValue::from(index), term.into(), kind.into(), bytes.into()])
}

fn with_store(object: Object, view: &View<'_>) -> Object {
    let machine = view.node.machine();
    let filled = machine.store().databases().filter(|(_, store)| store.key_count() > 0);
    let databases = filled
        .map(|(db, it)| Object::default().with("db", u32::from(db)).with("keys", it.key_count()));
    let store = Object::default()
        .with("keys", machine.store().total_keys())
        .with("bytes", machine.store().total_bytes())
        .with("leases", machine.store().leases().len())
        .with("used_bytes", machine.store().stored_bytes())
        .with("bytes_max", view.node.maxmemory())
        .with("returned_elements", machine.queues().returned_elements())
        .with_all("databases", databases);
    let watchers = Object::default()
        .with("watches", view.handlers.etcd.watches().len())
        .with("watch_streams", view.watch_streams())
        .with("change_streams", view.handlers.streams.len())
        .with("blocked_clients", view.handlers.redis.blocking.blocked_clients())
        .with("subscribers", view.handlers.redis.pubsub().clients());
    object
        .with("store", store)
        .with("watchers", watchers)
        .with("clients", view.net.clients())
        .with("requests_pending", view.node.requests_pending())
}

fn with_latest(object: Object, view: &View<'_>) -> Object {
    with_samples(object, view, LATEST_SAMPLES)
}

fn with_samples(object: Object, view: &View<'_>, count: usize) -> Object {
    let samples = view.records.samples.newest(count);
    let samples = samples.map(|sample| JsonValue::from_iter(sample.values()));
    object.with_all("sample_fields", Sample::FIELDS).with_all("samples", samples)
}

fn with_events(object: Object, view: &View<'_>) -> Object {
    let events = view.records.log_lines.events.newest().map(|event| {
        Object::default()
            .with("number", event.number)
            .with("at_ms", event.at_ms)
            .with("kind", event.kind.name())
            .with("text", &event.text)
    });
    object.with_all("events", events).with_all("flushes", view.records.log_lines.flushes.json())
}
