//! Every flag with name, default, help, and the place of its value.

use super::Password;
use super::by_node::{ByNode, LeaseReads, parse_lease_reads, parse_priority};
use super::parse::*;
use super::ports::parse_optional_port;
use super::redis::RedisValues;
use raftkv_kv::Protected;
use raftkv_kv::{Evictable, EvictionPolicy};
use raftkv_net::tls::TlsMode;
use raftkv_protocol::redis::Notifications;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

/// The given values, each parsed alone. `check` compares them with each other.
#[derive(Debug, Default)]
pub struct Raw {
    /// The flags that have a value from the command line, a file or the environment.
    pub given: BTreeSet<&'static str>,
    pub redis: RedisValues,
    pub is_protected: bool,
    pub trusted_hosts: Vec<String>,
    pub cluster: String,
    pub cluster_secret_file: Option<PathBuf>,
    pub cluster_secret_optional: bool,
    pub tls_cert: Option<PathBuf>,
    pub tls_key: Option<PathBuf>,
    pub tls_ca: Option<PathBuf>,
    pub tls_clients: Option<TlsMode>,
    pub tls_peers: Option<TlsMode>,
    pub local_admin: bool,
    pub password: Option<Password>,
    pub password_file: Option<PathBuf>,
    pub join_password_file: Option<PathBuf>,
    pub audit: Option<PathBuf>,
    pub audit_writes: bool,
    pub listen: Option<SocketAddr>,
    pub http: Option<SocketAddr>,
    pub http_hosts: Vec<String>,
    pub http_keys: bool,
    pub standalone_port: Option<u16>,
    pub sentinel_port: Option<u16>,
    pub sentinel_password: Option<Password>,
    pub sentinel_password_file: Option<PathBuf>,
    pub peers: Option<Vec<(String, String, u16)>>,
    pub advertise: Option<(String, u16)>,
    pub auto_members: bool,
    pub learner: bool,
    pub replicas: u64,
    pub data_dir: Option<PathBuf>,
    pub log_level: Option<log::LevelFilter>,
    pub heartbeat: Duration,
    pub election: Duration,
    pub lease_reads: ByNode<LeaseReads>,
    pub leader_priority: ByNode<u8>,
    pub request_timeout: Duration,
    pub script_timeout: Duration,
    pub stop_delay: Duration,
    pub undo_time: Duration,
    pub(crate) protect_queues: Vec<Protected>,
    pub segment_bytes: u64,
    pub snapshot_log_bytes: usize,
    pub key_bytes_max: u32,
    pub value_bytes_max: u32,
    pub store_bytes_max: Option<usize>,
    pub evictable: Evictable,
    pub eviction_policy: EvictionPolicy,
    pub history_bytes: usize,
    pub history_time: Duration,
    pub notify_keyspace_events: Notifications,
    pub is_cluster_mode: bool,
    pub has_direct_messages: bool,
    pub memory_limit: Option<usize>,
    pub append_bytes_max: usize,
    pub inflight_messages_max: usize,
    pub inflight_bytes_max: usize,
    pub uncommitted_bytes_max: usize,
    pub connections_max: usize,
    pub client_idle_timeout: Duration,
    pub client_outbox_bytes_max: usize,
    pub buffers_bytes_max: usize,
    pub unread_bytes_max: Option<usize>,
    pub unserved_bytes_max: Option<usize>,
    pub client_pipeline_max: usize,
    pub resolv_conf: PathBuf,
    pub hosts: PathBuf,
    /// Members whose data the user gives up.
    pub accept_loss_of: BTreeSet<String>,
}

pub struct Flag {
    pub name: &'static str,
    /// A name for the value in `--help`.
    pub value: &'static str,
    /// Empty: there is none.
    pub default: &'static str,
    pub help: &'static str,
    pub set: fn(&mut Raw, &str) -> Result<(), String>,
}

impl Flag {
    /// Its help and its default.
    pub fn described(&self) -> String {
        match self.default {
            "" => self.help.to_owned(),
            default => format!("{} [{default}]", self.help),
        }
    }

    /// Whether the environment may set it, too. A forgotten variable must never give up data.
    pub fn has_variable(&self) -> bool {
        self.name != ACCEPT_LOSS_OF.name
    }

    /// Sets a value that is not the default.
    pub(super) fn give(&self, raw: &mut Raw, text: &str) -> Result<(), String> {
        raw.given.insert(self.name);
        (self.set)(raw, text)
    }
}

macro_rules! set {
    ($field:ident, $parse:expr) => {
        |raw, text| {
            raw.$field = $parse(text)?;
            Ok(())
        }
    };
}

/// Only for `recover`.
pub const ACCEPT_LOSS_OF: Flag = Flag {
    name: "accept-loss-of",
    value: "NAME,...",
    default: "",
    help: "all other members, whose data is given up",
    set: |raw, text| {
        let names = text.split(',').map(str::trim).filter(|name| !name.is_empty());
        raw.accept_loss_of.extend(names.map(str::to_owned));
        Ok(())
    },
};

pub const FLAGS: &[Flag] = &[
    Flag {
        name: "listen",
        value: "ADDR:PORT",
        default: "0.0.0.0:6000",
        help: "where peers and clients connect; [::]:6000 for IPv6 too; a single node: 127.0.0.1:6000",
        set: super::ports::set_listen,
    },
    Flag {
        name: "http",
        value: "ADDR:PORT",
        default: "",
        help: "a second port for HTTP only: page, probes, metrics; browsers refuse 6000",
        set: set!(http, |text| parse_listen(text).map(Some)),
    },
    Flag {
        name: "http-hosts",
        value: "NAME,...",
        default: "",
        help: "more names for this node in HTTP requests, such as an Ingress's; *: any",
        set: set!(http_hosts, parse_hosts),
    },
    Flag {
        name: "http-keys",
        value: "on/off",
        default: "off",
        help: "the page on the --http port shows keys and values, as far as its viewer may read them",
        set: set!(http_keys, parse_switch),
    },
    Flag {
        name: "standalone-port",
        value: "PORT",
        default: "",
        help: "a port at which every node tells Redis clients that it is the master, such as 6379",
        set: set!(standalone_port, parse_optional_port),
    },
    Flag {
        name: "sentinel-port",
        value: "PORT",
        default: "",
        help: "a port at which the node is a Redis Sentinel, and serves no data, such as 26379",
        set: set!(sentinel_port, parse_optional_port),
    },
    Flag {
        name: "sentinel-requirepass",
        value: "PASSWORD",
        default: "",
        help: "the password of the sentinel port, which otherwise needs none",
        set: set!(sentinel_password, |text| Ok::<_, String>(Password::of(text))),
    },
    Flag {
        name: "sentinel-requirepass-file",
        value: "FILE",
        default: "",
        help: "the same from a file; a second line is valid too, while the password changes",
        set: set!(sentinel_password_file, parse_some_path),
    },
    Flag {
        name: "peers",
        value: "NAME=HOST:PORT,...",
        default: "",
        help: "up to 32 initial members; else by NAME, --replicas and MISUBDOMINIODNS",
        set: set!(peers, |text| parse_peers(text).map(Some)),
    },
    Flag {
        name: "advertise",
        value: "HOST:PORT",
        default: "",
        help: "where others find this node; else as in --peers, by MISUBDOMINIODNS, or --listen",
        set: set!(advertise, |text| parse_host_port(text).map(Some)),
    },
    Flag {
        name: "auto-members",
        value: "on/off",
        default: "on",
        help: "admit nodes that wait, and replace members whose disk is lost, without being asked",
        set: set!(auto_members, parse_switch),
    },
    Flag {
        name: "learner",
        value: "on/off",
        default: "off",
        help: "this node joins for reads, and never votes unless somebody promotes it",
        set: set!(learner, parse_switch),
    },
    Flag {
        name: "replicas",
        value: "N",
        default: "3",
        help: "number of initial members without --peers, up to 32: PREFIX-0 to PREFIX-(N-1)",
        set: set!(replicas, |text| parse_count(text).map(|n| n as u64)),
    },
    Flag {
        name: "data-dir",
        value: "DIR",
        default: "",
        help: "data directory, ./data/NAME if not given; one process at a time",
        set: set!(data_dir, parse_some_path),
    },
    Flag {
        name: "cluster",
        value: "TEXT",
        default: super::DEFAULT_CLUSTER,
        help: "name of the cluster; nodes of another one are refused",
        set: set!(cluster, parse_text),
    },
    Flag {
        name: "cluster-secret-file",
        value: "FILE",
        default: "",
        help: "nodes prove to each other that they know its line; two lines while it changes",
        set: set!(cluster_secret_file, parse_some_path),
    },
    Flag {
        name: "cluster-secret-optional",
        value: "on/off",
        default: "off",
        help: "accept nodes without a secret, too, while a running cluster gets one",
        set: set!(cluster_secret_optional, parse_switch),
    },
    Flag {
        name: "tls-cert",
        value: "FILE",
        default: "",
        help: "certificate for the node's name, in PEM; read again when it changes",
        set: set!(tls_cert, parse_some_path),
    },
    Flag {
        name: "tls-key",
        value: "FILE",
        default: "",
        help: "its private key",
        set: set!(tls_key, parse_some_path),
    },
    Flag {
        name: "tls-ca",
        value: "FILE",
        default: "",
        help: "the CA of all nodes and clients",
        set: set!(tls_ca, parse_some_path),
    },
    Flag {
        name: "tls-clients",
        value: "MODE",
        default: "",
        help: "off, optional or required; required if there is a certificate",
        set: set!(tls_clients, |text| parse_tls_mode(text).map(Some)),
    },
    Flag {
        name: "tls-peers",
        value: "MODE",
        default: "",
        help: "the same for nodes, which then prove their names to each other",
        set: set!(tls_peers, |text| parse_tls_mode(text).map(Some)),
    },
    Flag {
        name: "requirepass",
        value: "PASSWORD",
        default: "",
        help: "gives the user default this password, at all nodes",
        set: set!(password, |text| Ok::<_, String>(Password::of(text))),
    },
    Flag {
        name: "requirepass-file",
        value: "FILE",
        default: "",
        help: "the same from a file; a second line is valid too, while the password changes",
        set: set!(password_file, parse_some_path),
    },
    Flag {
        name: "protected-mode",
        value: "on/off",
        default: "on",
        help: "while there is no password, only this machine is served, and no stranger joins",
        set: set!(is_protected, parse_switch),
    },
    Flag {
        name: "trusted-hosts",
        value: "HOST,...",
        default: "",
        help: "names or addresses of other machines whose clients protected mode serves",
        set: set!(trusted_hosts, parse_trusted_hosts),
    },
    Flag {
        name: "join-password-file",
        value: "FILE",
        default: "",
        help: "an administrator's password, with which a new node joins a cluster that has users",
        set: set!(join_password_file, parse_some_path),
    },
    Flag {
        name: "local-admin",
        value: "on/off",
        default: "off",
        help: "Redis clients on this machine may do everything, to repair a lost password",
        set: set!(local_admin, parse_switch),
    },
    Flag {
        name: "audit",
        value: "FILE",
        default: "",
        help: "a line of JSON for administration, wrong passwords and refusals; or 'stderr'",
        set: set!(audit, parse_some_path),
    },
    Flag {
        name: "audit-writes",
        value: "on/off",
        default: "off",
        help: "the audit log has a line for each write too, with its first key",
        set: set!(audit_writes, parse_switch),
    },
    Flag {
        name: "log-level",
        value: "LEVEL",
        default: "",
        help: "error, warn, info, debug or trace; else from RUST_LOG, else info",
        set: set!(log_level, parse_level),
    },
    Flag {
        name: "heartbeat",
        value: "TIME",
        default: "50ms",
        help: "between two heartbeats of a leader",
        set: set!(heartbeat, parse_duration),
    },
    Flag {
        name: "election",
        value: "TIME",
        default: "300ms",
        help: "shortest election timeout; each is drawn between this and twice this",
        set: set!(election, parse_duration),
    },
    Flag {
        name: "lease-reads",
        value: "on/off/all",
        default: "off",
        help: "the leader, or all voters, read without a round trip; no clock may run over 10% faster",
        set: set!(lease_reads, parse_lease_reads),
    },
    Flag {
        name: "leader-priority",
        value: "N",
        default: "1",
        help: "0 to 255, or NAME=N,...; leadership moves to the healthy voter with the highest number",
        set: set!(leader_priority, parse_priority),
    },
    Flag {
        name: "request-timeout",
        value: "TIME",
        default: "5s",
        help: "how long a request waits for a leader, and for its answer",
        set: set!(request_timeout, parse_duration),
    },
    Flag {
        name: "script-timeout",
        value: "TIME",
        default: "5s",
        help: "CPU time after which a script ends and has written nothing; other requests wait",
        set: set!(script_timeout, parse_duration),
    },
    Flag {
        name: "stop-delay",
        value: "TIME",
        default: "0",
        help: "after SIGTERM, how long the node is unready but serves on, for load balancers to notice",
        set: set!(stop_delay, parse_time_or_0),
    },
    Flag {
        name: "protect-queues",
        value: "NAME,...",
        default: "",
        help: "further queues that lose no popped job: delivered:PATTERN or next-pop:PATTERN",
        set: set!(protect_queues, Protected::parse_list),
    },
    Flag {
        name: "segment-bytes",
        value: "SIZE",
        default: "16MiB",
        help: "size of a file of the write-ahead log",
        set: set!(segment_bytes, |text| parse_size(text).map(|n| n as u64)),
    },
    Flag {
        name: "snapshot-log-bytes",
        value: "SIZE",
        default: "128MiB",
        help: "log after which a snapshot is taken; up to half of the state if that is more",
        set: set!(snapshot_log_bytes, parse_size),
    },
    Flag {
        name: "key-bytes-max",
        value: "SIZE",
        default: "64KiB",
        help: "longest key; the smallest limit among all nodes counts",
        set: set!(key_bytes_max, parse_size_u32),
    },
    Flag {
        name: "value-bytes-max",
        value: "SIZE",
        default: "128MiB",
        help: "longest value, by default at most an eighth of the memory; the smallest limit among all \
            nodes counts",
        set: set!(value_bytes_max, parse_size_u32),
    },
    Flag {
        name: "store-bytes-max",
        value: "SIZE",
        default: "none",
        help: "keys, values, and 40 bytes for each; a full store refuses writes that need more",
        set: set!(store_bytes_max, parse_limit),
    },
    Flag {
        name: "evictable",
        value: "DB[:GLOB],...",
        default: "",
        help: "keys that are evicted when the store is nearly full, such as 1,0:cache:*",
        set: set!(evictable, Evictable::parse),
    },
    Flag {
        name: "maxmemory-policy",
        value: "POLICY",
        default: "noeviction",
        help: "as in Redis, such as allkeys-lru; with --evictable, it covers only those keys",
        set: set!(eviction_policy, EvictionPolicy::parse),
    },
    Flag {
        name: "undo-time",
        value: "TIME",
        default: "1h",
        help: "how long deleted data stay on disk for cltraft undo and rewind",
        set: set!(undo_time, parse_time_or_0),
    },
    Flag {
        name: "history-bytes",
        value: "SIZE",
        default: "32MiB",
        help: "for streams and old revisions; if not given, 1GiB while etcd's API is in use",
        set: set!(history_bytes, parse_size),
    },
    Flag {
        name: "history-time",
        value: "TIME",
        default: "0",
        help: "older changes are forgotten; 0: they stay until --history-bytes is used up",
        set: set!(history_time, parse_time_or_0),
    },
    Flag {
        name: "notify-keyspace-events",
        value: "FLAGS",
        default: "",
        help: "keyspace notifications for Redis clients, in Redis's letters, such as KEA",
        set: set!(notify_keyspace_events, |text: &str| Notifications::parse(text.as_bytes())),
    },
    Flag {
        name: "direct-messages",
        value: "on/off",
        default: "off",
        help: "PUBLISH bypasses the log: it needs no majority, but a fault may lose messages",
        set: set!(has_direct_messages, parse_switch),
    },
    Flag {
        name: "cluster-enabled",
        value: "on/off",
        default: "off",
        help: "shows the nodes to clients of Redis Cluster as one shard",
        set: set!(is_cluster_mode, parse_switch),
    },
    Flag {
        name: "memory-limit",
        value: "SIZE",
        default: "",
        help: "all memory of the node, from 96MiB; by default that of its container or machine",
        set: set!(memory_limit, |text| parse_size(text).map(Some)),
    },
    Flag {
        name: "append-bytes-max",
        value: "SIZE",
        default: "256KiB",
        help: "entries in one AppendEntries; a larger entry goes alone",
        set: set!(append_bytes_max, parse_size),
    },
    Flag {
        name: "inflight-messages-max",
        value: "N",
        default: "64",
        help: "AppendEntries in flight to one follower; the rest waits in the log",
        set: set!(inflight_messages_max, parse_count),
    },
    Flag {
        name: "inflight-bytes-max",
        value: "SIZE",
        default: "4MiB",
        help: "entries in flight to one follower; the rest waits in the log",
        set: set!(inflight_bytes_max, parse_size),
    },
    Flag {
        name: "uncommitted-bytes-max",
        value: "SIZE",
        default: "64MiB",
        help: "writes that wait for a majority; further ones wait for those",
        set: set!(uncommitted_bytes_max, parse_size),
    },
    Flag {
        name: "connections-max",
        value: "N",
        default: "10000",
        help: "open connections; further clients are refused, members are not",
        set: set!(connections_max, parse_count),
    },
    Flag {
        name: "client-idle-timeout",
        value: "TIME",
        default: "0",
        help: "closes clients that ask nothing for so long, but no subscribers; 0: never",
        set: set!(client_idle_timeout, parse_time_or_0),
    },
    Flag {
        name: "client-outbox-bytes-max",
        value: "SIZE",
        default: "4MiB",
        help: "replies that one client has not read; its requests wait until it reads",
        set: set!(client_outbox_bytes_max, parse_size),
    },
    Flag {
        name: "buffers-bytes-max",
        value: "SIZE",
        default: "256MiB",
        help: "memory for all connections together; by default they may also borrow free memory",
        set: set!(buffers_bytes_max, parse_size),
    },
    Flag {
        name: "unread-bytes-max",
        value: "SIZE",
        default: "",
        help: "the part of it for unread replies: a quarter if not given, at most half",
        set: set!(unread_bytes_max, |text| parse_size(text).map(Some)),
    },
    Flag {
        name: "unserved-bytes-max",
        value: "SIZE",
        default: "",
        help: "the part of it for incomplete and waiting requests: the same",
        set: set!(unserved_bytes_max, |text| parse_size(text).map(Some)),
    },
    Flag {
        name: "client-pipeline-max",
        value: "N",
        default: "16384",
        help: "unanswered requests of one connection; further ones wait unread",
        set: set!(client_pipeline_max, parse_count),
    },
    Flag {
        name: "resolv-conf",
        value: "FILE",
        default: "/etc/resolv.conf",
        help: "name servers, search domains and ndots; read for every look-up",
        set: set!(resolv_conf, parse_path),
    },
    Flag {
        name: "hosts",
        value: "FILE",
        default: "/etc/hosts",
        help: "names that need no name server",
        set: set!(hosts, parse_path),
    },
];
