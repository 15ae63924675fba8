//! Every setting of Redis and Valkey, and what it means here. The command line, `redis.conf` and
//! `CONFIG` all read this table.
//!
//! A setting is obeyed, or has no effect, or is refused. One that protects data or access is never among
//! those without effect.

use super::Notifications;
use super::commands::settings::Setting;
use Meaning::{Constant, Flag, Live, NoEffect, Refused, Start};
use log::LevelFilter;
use raftkv_kv::{EvictionPolicy, parse_integer};
use raftkv_node::AppendFsync;

/// A higher `busy-reply-threshold` counts as this one. All other requests wait for a script.
const SCRIPT_TIME_MS_MAX: u64 = 60_000;
const PERCENTILES_MAX: usize = 32;

#[derive(Debug, Clone, Copy)]
pub enum Meaning {
    /// Obeyed at the start, and by `CONFIG SET`.
    Live(fn(&str) -> Result<Setting, String>),
    /// Obeyed at the start.
    Start(StartSetting),
    /// Obeyed at the start, as this flag of `srvraft`.
    Flag(&'static str),
    /// A node always behaves as with this value, and any other has no effect.
    Constant(&'static str),
    NoEffect,
    /// Any value but `unless` is an error.
    Refused {
        unless: &'static str,
        why: &'static str,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartSetting {
    Include,
    Bind,
    User,
    Dir,
    Databases,
    BulkBytesMax,
    JoinPassword,
    RenameCommand,
    LoadModule,
    /// The values of the remaining kinds are checked, and kept under the name of their setting.
    Port,
    FileMode,
    Text,
    OneOf(&'static str),
}

pub const DEFAULT_DIALECT: &str = "search-default-dialect";
const SWITCH: Meaning = Start(StartSetting::OneOf("yes no"));

/// Settings that mean the same share a row, with spaces between their names.
#[rustfmt::skip]
const TABLE: &[(&str, Meaning)] = &[
    ("acllog-max-len", Live(|it| count(it).map(|max| Setting::DenialsMax(max as usize)))),
    ("appendfsync", Live(|it| AppendFsync::parse(it).map(Setting::AppendFsync))),
    ("appendonly", Live(|it| switch(it).map(Setting::AppendOnly))),
    ("busy-reply-threshold lua-time-limit",
        Live(|it| count(it).map(|ms| Setting::ScriptTime(ms.min(SCRIPT_TIME_MS_MAX))))),
    ("latency-monitor-threshold", Live(|it| count(it).map(Setting::LatencyThreshold))),
    ("latency-tracking", Live(|it| switch(it).map(Setting::TracksLatency))),
    ("latency-tracking-info-percentiles", Live(|it| percentiles(it).map(Setting::Percentiles))),
    ("lfu-decay-time", Live(|it| count(it).map(Setting::LfuDecayTime))),
    ("lfu-log-factor", Live(|it| count(it).map(Setting::LfuLogFactor))),
    ("loglevel", Live(|it| log_level(it).map(Setting::LogLevel))),
    ("maxmemory", Live(|it| memory_value(it).map(Setting::MaxMemory))),
    ("maxmemory-policy", Live(|it| EvictionPolicy::parse(it).map(Setting::Policy))),
    ("notify-keyspace-events",
        Live(|it| Notifications::parse(it.as_bytes()).map(Setting::Notifications))),
    ("protected-mode", Live(|it| switch(it).map(Setting::ProtectedMode))),
    ("rdbcompression", Live(|it| compression(it).map(Setting::RdbCompression))),
    ("save", Live(|it| save_points(it).map(Setting::SavePoints))),
    ("shutdown-on-sigint", Live(|it| shutdown_options(it).map(Setting::SavesAtSigint))),
    ("shutdown-on-sigterm", Live(|it| shutdown_options(it).map(Setting::SavesAtSigterm))),
    ("slowlog-log-slower-than commandlog-execution-slower-than",
        Live(|it| at_least(-1, it).map(Setting::SlowerThan))),
    ("slowlog-max-len commandlog-slow-execution-max-len",
        Live(|it| count(it).map(|max| Setting::SlowEntriesMax(max as usize)))),
    ("timeout", Live(|it| count(it).map(Setting::IdleTimeout))),

    ("cluster-enabled", Flag("cluster-enabled")),
    ("maxclients", Flag("connections-max")),
    ("requirepass", Flag("requirepass")),
    ("include", Start(StartSetting::Include)),
    ("bind", Start(StartSetting::Bind)),
    ("user", Start(StartSetting::User)),
    ("dir", Start(StartSetting::Dir)),
    ("databases", Start(StartSetting::Databases)),
    ("proto-max-bulk-len", Start(StartSetting::BulkBytesMax)),
    ("masterauth primaryauth", Start(StartSetting::JoinPassword)),
    ("rename-command", Start(StartSetting::RenameCommand)),
    ("loadmodule", Start(StartSetting::LoadModule)),
    ("port tls-port", Start(StartSetting::Port)),
    ("unixsocketperm", Start(StartSetting::FileMode)),
    ("aclfile appenddirname appendfilename dbfilename logfile pidfile unixsocket unixsocketgroup \
      tls-ca-cert-dir tls-ca-cert-file tls-cert-file tls-key-file tls-ciphers tls-ciphersuites \
      tls-protocols", Start(StartSetting::Text)),
    ("aof-load-truncated daemonize tls-cluster tls-prefer-server-ciphers tls-replication", SWITCH),
    ("acl-pubsub-default", Start(StartSetting::OneOf("resetchannels allchannels"))),
    (DEFAULT_DIALECT, Start(StartSetting::OneOf("1 2 3"))),
    ("supervised", Start(StartSetting::OneOf("no auto systemd upstart"))),
    ("tls-auth-clients", Start(StartSetting::OneOf("yes no optional"))),
    ("tls-auth-clients-user", Start(StartSetting::OneOf("off cn"))),

    ("replicaof slaveof", Refused { unless: "no one", why: "a node is no replica of Redis. Nodes form a \
        cluster with --peers NAME=HOST:PORT,..., and cltraft import copies the data of a Redis" }),
    ("min-replicas-to-write min-slaves-to-write", Refused { unless: "0", why: "a write always needs a \
        majority of the members, even if that is one node. Run three, and remove this setting" }),
    ("sentinel", Refused { unless: "", why: "nodes elect their leader themselves, and answer Sentinel \
        clients at --sentinel-port" }),
    ("preload-file", Refused { unless: "", why: "a new node loads dbfilename or the append-only files. \
        Put the file there, or use cltraft import --from-rdb" }),
    ("tls-key-file-pass", Refused { unless: "", why: "an encrypted key cannot be read. Decrypt it with \
        openssl pkey" }),
    ("tls-alt-cert-file tls-alt-key-file tls-alt-key-file-pass", Refused { unless: "", why: "a port has \
        only one certificate" }),
    ("tls-expected-peer-name", Refused { unless: "", why: "a node is no replica of Redis, and has no \
        cluster bus" }),
    ("tls-groups", Refused { unless: "", why: "the groups of the key exchange are fixed" }),
    ("bind-source-addr", Refused { unless: "", why: "the routing table chooses the source address" }),
    ("socket-mark-id", Refused { unless: "0", why: "sockets have no marks for a firewall" }),
    ("search-default-scorer", Refused { unless: "BM25STD", why: "the default scorer is fixed. Give each \
        search its SCORER" }),
    ("search-min-prefix", Refused { unless: "2", why: "a prefix always needs 2 bytes" }),
    ("search-min-stem-len", Refused { unless: "4", why: "words always have a stem from 4 bytes on" }),
    ("search-multi-text-slop", Refused { unless: "100", why: "the texts of an array are always 100 \
        words apart" }),
    ("rdma-port", Refused { unless: "0", why: "there is no RDMA" }),

    ("hash-max-listpack-entries set-max-listpack-entries", Constant("128")),
    ("stream-node-max-bytes", Constant("4096")),
    ("stream-node-max-entries", Constant("100")),
    // A node has a log and snapshots of its own.
    ("aof-disable-auto-gc aof-load-corrupt-tail-max-size aof-rewrite-incremental-fsync \
      aof-timestamp-enabled aof-use-rdb-preamble auto-aof-rewrite-min-size auto-aof-rewrite-percentage \
      no-appendfsync-on-rewrite rdb-del-sync-files rdb-save-incremental-fsync rdb-version-check \
      rdbchecksum sanitize-dump-payload shutdown-timeout stop-writes-on-bgsave-error", NoEffect),
    // Raft takes the place of Redis's replication.
    ("dual-channel-replication-enabled import-mode masteruser min-replicas-max-lag min-slaves-max-lag \
      primaryuser propagation-error-behavior repl-backlog-size repl-backlog-ttl \
      repl-disable-tcp-nodelay repl-diskless-load repl-diskless-sync repl-diskless-sync-delay \
      repl-diskless-sync-max-replicas repl-mptcp repl-ping-replica-period repl-ping-slave-period \
      repl-timeout replica-announce-ip replica-announce-port replica-announced \
      replica-full-sync-buffer-limit replica-ignore-disk-write-errors replica-ignore-maxmemory \
      replica-lazy-flush replica-priority replica-read-only replica-serve-stale-data slave-announce-ip \
      slave-announce-port slave-ignore-maxmemory slave-lazy-flush slave-priority slave-read-only \
      slave-serve-stale-data tls-client-cert-file tls-client-key-file tls-client-key-file-pass",
        NoEffect),
    // There is one shard, and no cluster bus.
    ("availability-zone cluster-allow-pubsubshard-when-down cluster-allow-reads-when-down \
      cluster-allow-replica-migration cluster-announce-bus-port cluster-announce-client-ipv4 \
      cluster-announce-client-ipv6 cluster-announce-client-port cluster-announce-client-tls-port \
      cluster-announce-hostname cluster-announce-human-nodename cluster-announce-ip \
      cluster-announce-port cluster-announce-tls-port cluster-blacklist-ttl \
      cluster-compatibility-sample-ratio cluster-config-file cluster-config-save-behavior \
      cluster-databases cluster-link-sendbuf-limit cluster-manual-failover-timeout \
      cluster-migration-barrier cluster-node-timeout cluster-port cluster-preferred-endpoint-type \
      cluster-replica-no-failover cluster-replica-validity-factor cluster-require-full-coverage \
      cluster-slave-no-failover cluster-slave-validity-factor \
      cluster-slot-migration-handoff-max-lag-bytes cluster-slot-migration-log-max-len \
      cluster-slot-migration-write-pause-timeout cluster-slot-stats-enabled \
      slot-migration-max-failover-repl-bytes", NoEffect),
    // A node chooses its encodings, and frees and defragments memory by itself.
    ("active-defrag-cycle-max active-defrag-cycle-min active-defrag-cycle-us active-defrag-ignore-bytes \
      active-defrag-max-scan-fields active-defrag-threshold-lower active-defrag-threshold-upper \
      active-expire-effort activedefrag activerehashing array-slice-size array-sparse-kmax \
      array-sparse-kmin disable-thp hash-max-listpack-value hash-max-ziplist-entries \
      hash-max-ziplist-value hash-seed hll-sparse-max-bytes jemalloc-bg-thread key-memory-histograms \
      lazyfree-lazy-eviction lazyfree-lazy-expire lazyfree-lazy-server-del lazyfree-lazy-user-del \
      lazyfree-lazy-user-flush list-compress-depth list-max-listpack-size list-max-ziplist-entries \
      list-max-ziplist-size list-max-ziplist-value maxmemory-eviction-tenacity maxmemory-samples \
      set-max-intset-entries set-max-listpack-value stream-idmp-duration stream-idmp-maxsize \
      zset-max-listpack-entries zset-max-listpack-value zset-max-ziplist-entries \
      zset-max-ziplist-value", NoEffect),
    // Connections have the limits of a node's own flags.
    ("client-output-buffer-limit client-query-buffer-limit max-new-connections-per-cycle \
      max-new-tls-connections-per-cycle maxmemory-clients mptcp rdma-bind rdma-completion-vector \
      rdma-rx-size tcp-backlog tcp-keepalive tls-auto-reload-interval tls-dh-params-file \
      tls-session-cache-size tls-session-cache-timeout tls-session-caching tracking-table-max-keys",
        NoEffect),
    // A node is one thread, with one format of log lines.
    ("always-show-logo aof-rewrite-cpulist aof_rewrite_cpulist bgsave-cpulist bgsave_cpulist \
      bio-cpulist bio_cpulist commandlog-large-reply-max-len commandlog-large-request-max-len \
      commandlog-reply-larger-than commandlog-request-larger-than crash-log-enabled \
      crash-memcheck-enabled dynamic-hz events-per-io-thread extended-redis-compatibility \
      hide-user-data-from-log hz ignore-warnings io-threads io-threads-do-reads locale-collate \
      log-format log-timestamp-format lookahead lua-replicate-commands oom-score-adj \
      oom-score-adj-values prefetch-batch-max-size proc-title-template server-cpulist server_cpulist \
      set-proc-title slowlog-entry-max-argc slowlog-entry-max-string-len syslog-enabled \
      syslog-facility syslog-ident vset-force-single-threaded-execution", NoEffect),
    // Redis 8.10 lays hashes out with these, and Valkey 9.2 tunes its replication.
    ("hash-max-template-entries hash-min-template-entries hash-rdb-load-max-template-entries \
      hash-rdb-load-min-template-entries hash-rdb-load-template-disassembly-threshold \
      off-cpu-tracking repl-compression repl-throttling-enabled", NoEffect),
    // Redis 8.12 and Valkey 9.2 have added these.
    ("bitmap-default-roaring cluster-bus-port-protected-mode cluster-replica-priority \
      forkless-infrastructure-enabled forkless-policy hotkeys-sampling-percentage hotkeys-top-k \
      hotkeys-window-seconds io-threads-client-types maxclients-reserved maxmemory-scripts \
      priority-preemptive-poll-interval-us priority-subnets stream-stats", NoEffect),
    // What these would allow does not exist.
    ("backup-sealed-ttl backupdirname enable-debug-command enable-module-command \
      enable-protected-configs", NoEffect),
];

pub const LOG_LEVELS: [(&str, LevelFilter); 5] = [
    ("debug", LevelFilter::Trace),
    ("verbose", LevelFilter::Debug),
    ("notice", LevelFilter::Info),
    ("warning", LevelFilter::Warn),
    ("nothing", LevelFilter::Off),
];

pub fn all() -> impl Iterator<Item = (&'static str, Meaning)> {
    TABLE.iter().flat_map(|(names, meaning)| names.split(' ').map(|name| (name, *meaning)))
}

/// The name in lower case, and the meaning.
#[cold]
pub fn find(name: &[u8]) -> Option<(&'static str, Meaning)> {
    all().find(|(known, _)| name.eq_ignore_ascii_case(known.as_bytes()))
}

/// Whether the value must stay out of errors and replies.
pub fn is_secret(name: &str) -> bool {
    name.ends_with("pass")
        || name.ends_with("auth")
        || matches!(name, "user" | "rename-command" | "sentinel")
}

impl Meaning {
    /// What a running node does with this value. `None`: only a start takes the setting.
    #[cold]
    pub fn parse(self, name: &'static str, value: &str) -> Result<Option<Setting>, String> {
        let without_effect = |shown| Setting::WithoutEffect { name, shown };
        Ok(Some(match self {
            Live(parse) => parse(value)?,
            Start(_) | Flag(_) => return Ok(None),
            Constant(usual) | Refused { unless: usual, .. }
                if value.eq_ignore_ascii_case(usual) =>
            {
                Setting::AlreadySo
            }
            Refused { .. } if value.is_empty() => Setting::AlreadySo,
            Refused { why, .. } => return Err(why.to_owned()),
            Constant(_) => check_constant(value).map(|()| without_effect(None))?,
            NoEffect => without_effect((!is_secret(name)).then(|| value.to_owned())),
        }))
    }
}

fn check_constant(value: &str) -> Result<(), String> {
    value.split_whitespace().try_for_each(|number| memory_value(number).map(drop))
}

/// Whether a stop saves `dump.rdb`. `None`: that depends on the save points.
fn shutdown_options(text: &str) -> Result<Option<bool>, String> {
    let mut saves = None;
    for word in text.to_ascii_lowercase().split_whitespace() {
        match word {
            "save" | "nosave" if saves.is_none() => saves = Some(word == "save"),
            "default" | "now" | "force" | "safe" | "failover" => {}
            _ => {
                return Err("argument(s) must be default, save or nosave, now and force".to_owned());
            }
        }
    }
    Ok(saves)
}

pub fn save_points(text: &str) -> Result<Vec<(u64, u64)>, String> {
    // Without a shell, the quotes of `--save ""` reach the program.
    let mut words = text.split_whitespace().filter(|_| !matches!(text, "\"\"" | "''"));
    let mut points = Vec::new();
    while let Some(seconds) = words.next() {
        let changes = words.next().ok_or("Invalid save parameters")?;
        points.push((at_least(1, seconds)? as u64, count(changes)?));
    }
    Ok(points)
}

fn at_least(min: i64, text: &str) -> Result<i64, String> {
    match parse_integer(text.as_bytes()) {
        Some(number) if number >= min => Ok(number),
        Some(_) => Err(format!("argument must be between {min} and {} inclusive", i64::MAX)),
        None => Err("argument couldn't be parsed into an integer".to_owned()),
    }
}

fn count(text: &str) -> Result<u64, String> {
    at_least(0, text).map(|number| number as u64)
}

fn switch(text: &str) -> Result<bool, String> {
    match text.to_ascii_lowercase().as_str() {
        "yes" => Ok(true),
        "no" => Ok(false),
        _ => Err("argument must be 'yes' or 'no'".to_owned()),
    }
}

/// Valkey also names algorithms. A node writes only LZF, which every server reads.
fn compression(text: &str) -> Result<bool, String> {
    let is_algorithm = ["lzf", "lz4", "zstd"].iter().any(|it| text.eq_ignore_ascii_case(it));
    if is_algorithm { Ok(true) } else { switch(text) }
}

fn log_level(text: &str) -> Result<LevelFilter, String> {
    let found = LOG_LEVELS.iter().find(|(name, _)| text.eq_ignore_ascii_case(name));
    let error =
        "argument(s) must be one of the following: debug, verbose, notice, warning, nothing";
    Ok(found.ok_or(error)?.1)
}

fn percentiles(text: &str) -> Result<Vec<f64>, String> {
    let parse = |word: &str| word.parse().ok().filter(|percent| (0.0..=100.0).contains(percent));
    let all: Option<Vec<f64>> = text.split_whitespace().map(parse).collect();
    all.filter(|all| all.len() <= PERCENTILES_MAX).ok_or_else(|| {
        format!("argument must be up to {PERCENTILES_MAX} numbers between 0 and 100")
    })
}

/// A number of bytes with one of Redis's units.
pub fn memory_value(text: &str) -> Result<usize, String> {
    const ERROR: &str = "argument must be a memory value";
    let (number, unit) = text.split_at(text.bytes().take_while(u8::is_ascii_digit).count());
    let factor = match unit.to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "k" => 1000,
        "kb" => 1 << 10,
        "m" => 1_000_000,
        "mb" => 1 << 20,
        "g" => 1_000_000_000,
        "gb" => 1 << 30,
        _ => return Err(ERROR.to_owned()),
    };
    let bytes = parse_integer(number.as_bytes()).and_then(|it| it.checked_mul(factor));
    Ok(bytes.ok_or(ERROR)? as usize)
}
