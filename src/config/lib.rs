//! Turns arguments, environment and a configuration file into a checked [`Config`]. All other code only
//! sees valid values.
//!
//! Every flag is a row of `flags::FLAGS`. A default is parsed like a given value, and `--help` prints
//! the same row. So flag, default and help cannot disagree.

pub mod by_node;
mod disk_size;
mod file;
mod flags;
mod habits;
mod help;
mod leave;
mod logins;
mod members;
mod memory_limit;
mod parse;
mod password;
mod ports;
mod process;
mod recover;
mod redis;
mod redis_config;
mod settings_check;
mod single;
mod tls;
mod typed;
mod unknown;
mod users;

pub use disk_size::segment_bytes_in;
pub use flags::{FLAGS, Flag};
pub use help::{CHAPTERS, INTRODUCTION, SUMMARY, USAGE, commands};
pub use leave::LeaveRequest;
pub use logins::LoginConfig;
pub use members::{InitialMember, split_name};
pub use memory_limit::smallest_memory_limit;
pub use parse::{parse_duration, parse_host_port, parse_size};
pub use password::Password;
pub use ports::{BindAddress, RedisPorts};
pub use process::ProcessSettings;
pub use recover::RecoverRequest;
pub use redis::DATA_SUBDIRECTORY;
pub use redis_config::RedisConfig;
pub use settings_check::SettingsCheck;
pub use single::HTTP_PORT_OFFSET;
pub use tls::TlsConfig;
pub use users::DeclaredUser;

use flags::Raw;
use members::NodePlace;
use raftkv_kv::{HistoryLimits, Limits};
use raftkv_protocol::binary::{PEER_BATCH_BYTES_MAX, peer_frame_bytes_max};
use raftkv_protocol::redis::{Notifications, known_settings};
use raftkv_raft::{self as raft, NodeId};
use raftkv_util::suggest::closest;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;
use typed::{Dialect, Typed};

/// The prefix of all variables.
const VARIABLE_PREFIX: &str = "RAFTKV_";

/// The default port of a node.
pub const PORT: u16 = 6000;
/// The name of a cluster without `--cluster`.
pub const DEFAULT_CLUSTER: &str = "raftkv";

/// A checked configuration of one server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    pub name: String,
    /// The number at the end of its name.
    pub number: u64,
    pub cluster: String,
    /// The secret that nodes must know. `None`: the cluster has none.
    pub cluster_secret_file: Option<PathBuf>,
    /// Nodes without a secret are accepted, too.
    pub cluster_secret_optional: bool,
    /// `None`: this node has no certificate.
    pub tls: Option<TlsConfig>,
    /// Redis clients on this machine may do everything.
    pub local_admin: bool,
    /// Where to write what users do; `stderr` or a file.
    pub audit: Option<PathBuf>,
    /// Also every write.
    pub audit_writes: bool,
    pub listen: SocketAddr,
    /// A second port, for HTTP only.
    pub http: Option<SocketAddr>,
    /// More names for this node in HTTP requests; `*`: any.
    pub http_hosts: Vec<String>,
    /// Whether the port for HTTP only shows keys, values, leases and locks.
    pub http_keys: bool,
    /// Where others find this node: `host:port`.
    pub advertise: String,
    /// The nodes that found the cluster, by number. Other nodes wait to join.
    pub members: BTreeMap<u64, InitialMember>,
    /// Whether a leader admits nodes and promotes learners by itself.
    pub auto_members: bool,
    /// Whether this node stays a learner until somebody makes it a voter.
    pub learner: bool,
    pub data_dir: PathBuf,
    /// `None`: `RUST_LOG` decides.
    pub log_level: Option<log::LevelFilter>,
    pub heartbeat: Duration,
    /// The shortest election timeout. The longest is twice as long.
    pub election: Duration,
    /// Whether this node gives promises for read leases, and uses them when it leads.
    pub lease_reads: bool,
    pub request_timeout: Duration,
    pub segment_bytes: u64,
    pub snapshot_log_bytes: usize,
    pub limits: Limits,
    /// The size of the store. `None`: no limit.
    pub store_bytes_max: Option<usize>,
    /// The memory for the newest changes.
    pub history_bytes_max: usize,
    /// Like `history_bytes_max`, but while clients write through etcd's API. It is larger unless
    /// `--history-bytes` is given.
    pub long_history_bytes_max: usize,
    /// The age at which they are forgotten. 0: any.
    pub history_time: Duration,
    /// Until a client changes it with `CONFIG SET`.
    pub notify_keyspace_events: Notifications,
    /// All memory that the node may use. `None`: no limit.
    pub memory_limit: Option<usize>,
    pub append_bytes_max: usize,
    pub inflight_messages_max: usize,
    pub inflight_bytes_max: usize,
    pub uncommitted_bytes_max: usize,
    pub connections_max: usize,
    /// 0: never.
    pub client_idle_timeout: Duration,
    pub client_outbox_bytes_max: usize,
    /// The memory for all connections together. The next two are parts of it.
    pub buffers_bytes_max: usize,
    pub unread_bytes_max: usize,
    pub unserved_bytes_max: usize,
    pub client_pipeline_max: usize,
    pub resolv_conf: PathBuf,
    pub hosts: PathBuf,
    pub logins: LoginConfig,
    pub redis: RedisConfig,
    pub stop_delay: Duration,
    pub undo_time: Duration,
    /// The value of `--lease-reads`, which may name nodes.
    pub lease_reads_by_node: by_node::ByNode<by_node::LeaseReads>,
    pub leader_priority: by_node::ByNode<u8>,
    /// The domain in which nodes find each other by their names, if there is no `--peers`.
    pub subdomain: Option<String>,
    /// The size from which a cache evicts, so that its log and snapshots fit on the disk.
    pub disk_cache_bytes: Option<usize>,
    /// The flags that were given. The others have defaults, which may still be fitted to the machine.
    pub given: BTreeSet<&'static str>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Invocation {
    Run(Box<Config>),
    Recover(RecoverRequest),
    Leave(LeaveRequest),
    Help,
    Version,
    /// `--version` under the name of Redis's server.
    RedisVersion,
}

/// A wrong command line: what is wrong, and what to do.
#[derive(Debug, PartialEq, Eq)]
pub struct UsageError(pub String);

/// Reads a whole command line, which begins with the program's name.
pub fn read_command_line(
    mut args: impl Iterator<Item = OsString>,
    env: &dyn Fn(&str) -> Option<String>,
) -> Result<Invocation, UsageError> {
    let program = args.next().unwrap_or_default();
    let is_redis =
        ["redis-server", "valkey-server"].iter().any(|it| Path::new(&program).ends_with(it));
    let dialect = if is_redis { Dialect::RedisServer } else { Dialect::Node };
    match read_invocation(args.collect(), dialect, env)? {
        Invocation::Version if is_redis => Ok(Invocation::RedisVersion),
        invocation => Ok(invocation),
    }
}

#[cold]
fn read_invocation(
    args: Vec<OsString>,
    dialect: Dialect,
    env: &dyn Fn(&str) -> Option<String>,
) -> Result<Invocation, UsageError> {
    match args.split_first() {
        Some((first, rest)) if first == recover::COMMAND => {
            return recover::parse(rest.to_vec(), env);
        }
        Some((first, rest)) if first == leave::COMMAND => return leave::parse(rest.to_vec(), env),
        _ => {}
    }
    let (raw, words) = match read_node(args, dialect, env)? {
        Typed::Help => return Ok(Invocation::Help),
        Typed::Version => return Ok(Invocation::Version),
        Typed::Values(raw, words) => (raw, words),
    };
    if let [name, other, ..] = &words[..] {
        return Err(UsageError(format!(
            "'{name}' and '{other}': a node has one NAME, and everything else is a --flag"
        )));
    }
    let name = name_of(words, env, "the node's name, such as raft-0")?;
    let given = raw.given.clone();
    raw.check(name, env).map(|config| Invocation::Run(Box::new(config.fit_memory_limit(&given))))
}

/// The values of a node, with the defaults that depend on other values.
#[cold]
fn read_node(
    args: Vec<OsString>,
    dialect: Dialect,
    env: &dyn Fn(&str) -> Option<String>,
) -> Result<Typed, UsageError> {
    let mut typed = typed::read(&node_flags(), dialect, args, env, unknown_flag)?;
    let Typed::Values(raw, words) = &mut typed else { return Ok(typed) };
    match words.first().map(String::as_str) {
        Some("help") => return Ok(Typed::Help),
        Some("version") => return Ok(Typed::Version),
        _ => habits::refuse_file(words)?,
    }
    let is_single = single::is_meant(raw, words, env);
    redis::complete(raw).map_err(UsageError)?;
    ports::complete(raw, is_single).map_err(UsageError)?;
    tls::check_replication(raw, is_single).map_err(UsageError)?;
    if is_single {
        single::complete(raw);
        words.push(single::NAME.to_owned());
    }
    Ok(typed)
}

impl Config {
    /// A value comes from the command line, then from a configuration file, then from the environment
    /// (`RAFTKV_LISTEN` for `--listen`), then from the default.
    pub fn from_args(
        args: impl IntoIterator<Item = OsString>,
        env: impl Fn(&str) -> Option<String>,
    ) -> Result<Invocation, UsageError> {
        read_invocation(args.into_iter().collect(), Dialect::Node, &env)
    }

    /// Whether a client with this address is on the node's machine.
    pub fn is_local(&self, client: IpAddr) -> bool {
        raftkv_net::address::is_local(client, self.listen)
    }

    /// The text of `--help`.
    pub fn help() -> String {
        help::text()
    }

    /// The settings of the consensus core, in ticks of `self.tick()`.
    pub fn raft(&self, id: NodeId, seed: u64) -> raft::RaftConfig {
        let election_ticks_min = self.ticks(self.election).max(2);
        let heartbeat_ticks = self.ticks(self.heartbeat).max(1);
        raft::RaftConfig {
            heartbeat_ticks: u32::try_from(heartbeat_ticks).unwrap_or(u32::MAX),
            election_ticks_min: u32::try_from(election_ticks_min).unwrap_or(u32::MAX),
            election_ticks_max: u32::try_from(2 * election_ticks_min).unwrap_or(u32::MAX),
            append_bytes_max: self.append_bytes_max,
            inflight_messages_max: self.inflight_messages_max,
            inflight_bytes_max: self.inflight_bytes_max,
            uncommitted_bytes_max: self.uncommitted_bytes_max,
            ..raft::RaftConfig::new(id, [], seed)
        }
    }

    /// The unit of the core's time: a fifth of a heartbeat, but at least a millisecond.
    pub fn tick(&self) -> Duration {
        (self.heartbeat / 5).max(Duration::from_millis(1))
    }

    /// The number of ticks that last at least this long.
    pub fn ticks(&self, duration: Duration) -> u64 {
        u64::try_from(duration.as_micros().div_ceil(self.tick().as_micros())).unwrap_or(u64::MAX)
    }
}

impl Raw {
    /// Compares times and sizes with each other.
    fn check_sizes(&self) -> Result<Limits, UsageError> {
        if self.election < self.heartbeat * 2 {
            return Err(UsageError(format!(
                "--election {:?} is less than twice --heartbeat {:?}: one lost heartbeat would cost an \
                 election",
                self.election, self.heartbeat
            )));
        }
        if self.append_bytes_max > PEER_BATCH_BYTES_MAX {
            return Err(UsageError(format!(
                "--append-bytes-max is {}, at most {PEER_BATCH_BYTES_MAX} fit into a frame",
                self.append_bytes_max
            )));
        }
        let limits =
            Limits { key_bytes_max: self.key_bytes_max, value_bytes_max: self.value_bytes_max };
        raftkv_protocol::binary::validate_limits(&limits).map_err(UsageError)?;
        let buffers_min = buffers_bytes_min(&limits.ordinary());
        if self.buffers_bytes_max < buffers_min {
            return Err(UsageError(format!(
                "--buffers-bytes-max is {}, but keys and values of these lengths need {buffers_min}",
                self.buffers_bytes_max
            )));
        }
        Ok(limits)
    }

    fn place<'a>(&self, subdomain: Option<&'a str>, listen: SocketAddr) -> NodePlace<'a> {
        let (peers, advertise) = (self.peers.clone(), self.advertise.clone());
        NodePlace { peers, replicas: self.replicas, subdomain, advertise, listen }
    }

    /// A command line may give only the parts. The total limit still holds.
    fn part_of_buffers(&self, wanted: Option<usize>) -> usize {
        wanted.unwrap_or(self.buffers_bytes_max / 4).min(self.buffers_bytes_max / 2)
    }

    fn long_history_bytes(&self) -> usize {
        match self.given.contains("history-bytes") {
            true => self.history_bytes,
            false => HistoryLimits::default().long,
        }
    }

    #[cold]
    fn check(
        self,
        name: String,
        env: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Config, UsageError> {
        let (logins, redis) = (LoginConfig::check(&self)?, RedisConfig::check(&self, env)?);
        let (_, number) = split_name(&name).map_err(UsageError)?;
        let (limits, tls) = (self.check_sizes()?, TlsConfig::check(&self)?);
        let listen = self.listen.expect("the flag has a default");
        let subdomain = env("MISUBDOMINIODNS").filter(|domain| !domain.is_empty());
        let (members, advertise) =
            self.place(subdomain.as_deref(), listen).of(&name, self.learner)?;
        Ok(Config {
            long_history_bytes_max: self.long_history_bytes(),
            unread_bytes_max: self.part_of_buffers(self.unread_bytes_max),
            unserved_bytes_max: self.part_of_buffers(self.unserved_bytes_max),
            data_dir: self.data_dir.unwrap_or_else(|| PathBuf::from("data").join(&name)),
            lease_reads: self.lease_reads.of(&name) >= Some(by_node::LeaseReads::On),
            name,
            number,
            cluster: self.cluster,
            cluster_secret_file: self.cluster_secret_file,
            cluster_secret_optional: self.cluster_secret_optional,
            tls,
            local_admin: self.local_admin,
            audit: self.audit,
            audit_writes: self.audit_writes,
            listen,
            http: self.http,
            http_hosts: self.http_hosts,
            http_keys: self.http_keys,
            advertise,
            members,
            auto_members: self.auto_members,
            learner: self.learner,
            log_level: self.log_level,
            heartbeat: self.heartbeat,
            election: self.election,
            request_timeout: self.request_timeout,
            snapshot_log_bytes: self.snapshot_log_bytes,
            segment_bytes: self.segment_bytes.max(SEGMENT_BYTES_MIN),
            limits,
            store_bytes_max: self.store_bytes_max,
            history_bytes_max: self.history_bytes,
            history_time: self.history_time,
            notify_keyspace_events: self.notify_keyspace_events,
            memory_limit: self.memory_limit,
            append_bytes_max: self.append_bytes_max,
            inflight_messages_max: self.inflight_messages_max,
            inflight_bytes_max: self.inflight_bytes_max,
            uncommitted_bytes_max: self.uncommitted_bytes_max,
            connections_max: self.connections_max,
            client_idle_timeout: self.client_idle_timeout,
            client_outbox_bytes_max: self.client_outbox_bytes_max,
            buffers_bytes_max: self.buffers_bytes_max,
            client_pipeline_max: self.client_pipeline_max,
            resolv_conf: self.resolv_conf,
            hosts: self.hosts,
            logins,
            redis,
            stop_delay: self.stop_delay,
            undo_time: self.undo_time,
            lease_reads_by_node: self.lease_reads,
            leader_priority: self.leader_priority,
            subdomain: subdomain.filter(|_| self.peers.is_none()),
            disk_cache_bytes: None,
            given: self.given,
        })
    }
}

/// For a service whose command line is fixed.
const NAME_VARIABLE: &str = "RAFTKV_NAME";

/// The name on the command line, that of the pod, or that of the environment.
fn name_of(
    words: Vec<String>,
    env: &dyn Fn(&str) -> Option<String>,
    what: &str,
) -> Result<String, UsageError> {
    let name = words.into_iter().next();
    let given = |variable| env(variable).filter(|name| !name.is_empty());
    let name = name.or_else(|| given("MINOMBREPOD")).or_else(|| given(NAME_VARIABLE));
    name.ok_or_else(|| UsageError(format!("NAME is missing: {what}")))
}

/// The least memory for connections: the limit for requests under way, and a few long
/// messages.
fn buffers_bytes_min(limits: &Limits) -> usize {
    const UNDER_WAY: usize = 16 * 1024 * 1024;
    UNDER_WAY + peer_frame_bytes_max(limits).saturating_mul(4)
}

const SEGMENT_BYTES_MIN: u64 = 4 * 1024;

/// A hash of the cluster's name in every hello. Nodes refuse those with another one. 0 means any.
pub fn cluster_id(name: &str) -> u64 {
    xxhash_rust::xxh3::xxh3_64(name.as_bytes()).max(1)
}

fn variable(flag: &str) -> String {
    format!("{VARIABLE_PREFIX}{}", flag.to_ascii_uppercase().replace('-', "_"))
}

/// Variables of the client and of `run.sh`. A node may find them in its environment.
const OTHER_VARIABLES: [&str; 10] = [
    NAME_VARIABLE,
    "RAFTKV_BIN",
    "RAFTKV_CLIENT_BASE",
    "RAFTKV_CLIENT_LISTEN",
    "RAFTKV_DATA",
    "RAFTKV_PORT",
    "RAFTKV_PREFIX",
    "RAFTKV_REGISTRY_IMAGE",
    "RAFTKV_REPLICAS",
    "RAFTKV_SERVERS",
];

/// Returns a warning for each variable that looks like one of this program, but does not exist.
pub fn unknown_variables(names: impl IntoIterator<Item = String>) -> Vec<String> {
    let known: Vec<String> = FLAGS.iter().map(|flag| variable(flag.name)).collect();
    let known = || known.iter().map(String::as_str);
    let is_unknown = |name: &String| {
        let is_ours = name.starts_with(VARIABLE_PREFIX);
        is_ours && !known().chain(OTHER_VARIABLES).any(|known| known == name)
    };
    let unknown = names.into_iter().filter(is_unknown);
    let complaint = |name: String| {
        let word = &name[VARIABLE_PREFIX.len()..];
        let words = known().map(|known| &known[VARIABLE_PREFIX.len()..]);
        let hint = closest(word, words)
            .map_or(String::new(), |word| format!("; did you mean {VARIABLE_PREFIX}{word}?"));
        format!("{name} is no variable of srvraft, and is ignored{hint}")
    };
    unknown.map(complaint).collect()
}

fn node_flags() -> Vec<&'static Flag> {
    FLAGS.iter().collect()
}

fn unknown_flag(flag: &str) -> UsageError {
    let bare = flag.trim_start_matches('-').replace('_', "-");
    if let Some(advice) = habits::counterpart(&bare) {
        return UsageError(format!("there is no {flag}: {advice}"));
    }
    let known = FLAGS.iter().map(|flag| flag.name).chain(["help", "version"]);
    let meant = closest(&bare, known.chain(known_settings::all().map(|(name, _)| name)));
    let dashes = if flag.starts_with('-') { "--" } else { "" };
    let hint = meant.map_or(String::new(), |known| format!(" (did you mean {dashes}{known}?)"));
    UsageError(format!("there is no {flag}{hint}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_is_local_at_loopback_and_at_the_address_of_the_node() {
        let args = ["--listen", "10.0.0.1:6000"].map(OsString::from);
        let Ok(Invocation::Run(config)) = Config::from_args(args, |_| None) else {
            panic!("valid")
        };
        let clients = ["127.0.0.1", "::ffff:127.0.0.1", "10.0.0.1", "10.0.0.2"];
        let is_local = clients.map(|client| config.is_local(client.parse().unwrap()));
        assert_eq!(is_local, [true, true, true, false]);
    }
}
