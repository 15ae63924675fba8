//! All commands of `cltraft`, in the order of the help.

use super::backups::{ArchiveCommand, BackupTo, ExportPlan, FileName, RestoreCommand, RewindPlan};
use super::completion::Shell;
use super::demo::{DemoClientPlan, DemoPlan};
use super::import::ImportPlan;
use super::locks::{ElectPlan, LeaseCommand, LockPlan, lease_id};
use super::plans::{BenchPlan, Scan, VerifyPlan};
use super::spec::Program;
use super::texts;
use super::tls::CertsPlan;
use super::undo::{HistoryPlan, UndoPlan};
use super::users::UserCommand;
use super::values::{Bytes, bytes};
use clap::Subcommand;
use clap::builder::TypedValueParser;
use raftkv_client::Place;
use raftkv_kv::{FeatureLevel, LeaseId, Protected};
use raftkv_raft::payload::NAME_BYTES_MAX;
use raftkv_util::duration::parse_duration;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::time::Duration;

const CAS_USAGE: &str = "cltraft cas KEY OLD NEW\n       cltraft cas --absent KEY NEW";

/// `None`: for ever. Under its own name, clap would take it for an optional argument.
type Lifetime = Option<Duration>;

/// What one name stands for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Queues(pub(crate) Vec<Protected>);

#[derive(Debug, PartialEq, Eq, Subcommand)]
pub enum CliCommand {
    /// print the value of a key
    #[command(after_help = texts::GET)]
    Get {
        #[arg(value_parser = bytes())]
        key: Bytes,
        /// print only the value, without a newline
        #[arg(long)]
        raw: bool,
    },
    /// write a value
    #[command(after_help = texts::PUT)]
    Put {
        #[arg(value_parser = bytes())]
        key: Bytes,
        value: Input,
        /// the key expires after this time
        #[arg(long, value_name = "TIME", value_parser = ttl_of_key)]
        ttl: Option<Duration>,
        /// attach the key to this lease
        #[arg(long, value_name = "ID", value_parser = lease_id, conflicts_with = "ttl")]
        lease: Option<LeaseId>,
    },
    /// delete a key
    #[command(name = "del", after_help = texts::DEL)]
    Delete {
        #[arg(value_parser = bytes())]
        key: Bytes,
    },
    /// write a value if the key holds another one, or does not exist
    #[command(name = "cas", override_usage = CAS_USAGE, after_help = texts::CAS)]
    CompareAndSet {
        #[arg(value_parser = bytes())]
        key: Bytes,
        /// the expected value; with --absent, the new one
        #[arg(value_name = "OLD", value_parser = bytes())]
        first: Bytes,
        #[arg(value_name = "NEW", value_parser = bytes(), required_unless_present = "absent")]
        second: Option<Bytes>,
        /// KEY must not exist
        #[arg(long, conflicts_with = "second")]
        absent: bool,
    },
    /// add to a decimal number, and print the result
    #[command(name = "incr", after_help = texts::INCR)]
    Increment {
        #[arg(value_parser = bytes())]
        key: Bytes,
        #[arg(default_value_t = 1)]
        delta: i64,
    },
    /// the time until a key expires
    #[command(after_help = texts::TTL)]
    Ttl {
        #[arg(value_parser = bytes())]
        key: Bytes,
    },
    /// let a key expire after a time, or never
    #[command(after_help = texts::EXPIRE)]
    Expire {
        #[arg(value_parser = bytes())]
        key: Bytes,
        #[arg(value_name = "TIME", value_parser = lifetime)]
        ttl: Lifetime,
    },
    /// keys and values in order
    #[command(after_help = texts::SCAN)]
    Scan(Scan),
    /// a line for every change from now on, until you stop it
    #[command(after_help = texts::CHANGES)]
    Changes {
        /// only keys that begin with TEXT
        #[arg(long, value_name = "TEXT", value_parser = bytes())]
        prefix: Option<Bytes>,
        /// from this log index on
        #[arg(long, value_name = "INDEX", value_parser = place)]
        from: Option<Place>,
    },
    /// run a command while nobody else has a lock
    #[command(after_help = texts::LOCK)]
    Lock(LockPlan),
    /// lead an election, until you stop it
    #[command(after_help = texts::ELECT)]
    Elect(ElectPlan),
    /// a line for each leader of an election, until you stop it
    #[command(after_help = texts::OBSERVE)]
    Observe {
        #[arg(value_parser = bytes())]
        name: Bytes,
    },
    /// grant, renew, revoke and list leases
    #[command(subcommand, after_help = texts::LEASE)]
    Lease(LeaseCommand),
    /// a table of all servers, one line each
    #[command(after_help = texts::STATUS)]
    Status,
    /// why there is no leader, or what else is wrong, in words
    #[command(after_help = texts::WHY)]
    Why,
    /// a hash of the whole store, its log index and number of keys
    #[command(after_help = texts::DIGEST)]
    Digest,
    /// list, add, promote and remove members, and set the feature level
    #[command(subcommand, after_help = texts::MEMBER)]
    Member(MemberCommand),
    /// make a node the leader, or the most up-to-date voter
    #[command(after_help = texts::TRANSFER)]
    Transfer {
        #[arg(value_parser = node_name)]
        node: Option<String>,
    },
    /// on Kubernetes: keep a label on the leader's pod, until you stop it
    #[command(after_help = texts::LABEL_LEADER)]
    LabelLeader,
    /// write the state of one moment to a file
    #[command(after_help = texts::BACKUP)]
    Backup(BackupTo),
    /// write the keys of a backup or an archive into a cluster
    #[command(after_help = texts::RESTORE)]
    Restore(RestoreCommand),
    /// whether a backup or an archive is whole; needs no cluster
    #[command(after_help = texts::CHECK)]
    Check { file: FileName },
    /// make a CA, and certificates for nodes and clients
    #[command(after_help = texts::CERTS)]
    Certs(CertsPlan),
    /// measure throughput and latency
    #[command(after_help = texts::BENCH)]
    Bench(BenchPlan),
    /// let many clients write and read, and check that it is linearizable
    #[command(after_help = texts::VERIFY)]
    Verify(VerifyPlan),
    /// back up continuously, to a directory or to S3
    #[command(after_help = texts::ARCHIVE)]
    Archive(ArchiveCommand),
    /// list the likely mistakes, or bring back what one has destroyed
    #[command(after_help = texts::UNDO)]
    Undo(UndoPlan),
    /// show which commands have changed a key, and when
    #[command(after_help = texts::HISTORY)]
    History(HistoryPlan),
    /// list the destructive entries of a log, or back up the state before one
    #[command(after_help = texts::REWIND)]
    Rewind(RewindPlan),
    /// copy the keys of etcd, Redis, Valkey or an RDB file into a cluster
    #[command(after_help = texts::IMPORT)]
    Import(ImportPlan),
    /// write all keys into a file that Redis and Valkey load
    #[command(after_help = texts::EXPORT)]
    Export(ExportPlan),
    /// add, change and delete users, and decide whether clients have to log in
    #[command(subcommand, after_help = texts::USER)]
    User(UserCommand),
    /// protect job queues, and show what is held
    #[command(after_help = texts::QUEUES)]
    Queues {
        #[command(subcommand)]
        command: Option<QueuesCommand>,
    },
    /// run three nodes on this machine, and the demo client
    #[command(after_help = texts::DEMO)]
    Demo(DemoPlan),
    /// this text, or more about one command
    #[command(after_help = texts::HELP)]
    Help { command: Option<String> },
    /// a completion script for the shell
    #[command(after_help = texts::COMPLETION)]
    Completion {
        shell: Shell,
        #[arg(default_value = "cltraft")]
        program: Program,
    },
    /// the manual page, for man
    #[command(after_help = texts::MAN)]
    Man {
        #[arg(default_value = "cltraft")]
        program: Program,
    },
    /// What runs without a command.
    #[command(skip)]
    DemoClient(DemoClientPlan),
    /// Prints the help or the version.
    #[command(skip)]
    Print(String),
}

#[derive(Debug, PartialEq, Eq, Subcommand)]
pub enum MemberCommand {
    /// a table of the cluster's members, from the leader
    List,
    /// add a waiting node as a learner
    Add {
        #[arg(value_parser = node_name)]
        node: String,
    },
    /// make a voter of a learner that has caught up
    Promote {
        #[arg(value_parser = node_name)]
        node: String,
    },
    /// remove a member
    Remove {
        #[arg(value_parser = node_name)]
        node: String,
    },
    /// set the feature level, after an upgrade or before going back
    Level { level: FeatureLevel },
}

#[derive(Debug, PartialEq, Eq, Subcommand)]
pub enum QueuesCommand {
    /// the protected queues, and their held, returned and parked elements
    List,
    /// a popped job returns unless its delivery is confirmed
    Protect {
        #[arg(value_name = "NAME", value_parser = queues(), required = true)]
        names: Vec<Queues>,
    },
    /// end that; the jobs of the known libraries stay protected
    Unprotect {
        #[arg(value_name = "NAME", value_parser = queues(), required = true)]
        names: Vec<Queues>,
    },
    /// put parked jobs back into their queues, or into those that match
    Unpark {
        #[arg(value_parser = bytes(), default_value = "*")]
        pattern: Bytes,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Input {
    Literal(Vec<u8>),
    Stdin,
}

impl From<OsString> for Input {
    fn from(word: OsString) -> Self {
        if word == "-" { Input::Stdin } else { Input::Literal(word.into_vec()) }
    }
}

fn ttl_of_key(text: &str) -> Result<Duration, String> {
    let ttl = Some(parse_duration(text)?).filter(|ttl| ttl.as_millis() > 0);
    ttl.ok_or("a key stays for a millisecond at least".to_owned())
}

fn lifetime(text: &str) -> Result<Lifetime, String> {
    (text != "never").then(|| parse_duration(text)).transpose()
}

fn place(text: &str) -> Result<Place, &'static str> {
    text.parse().map_err(|_| "not a log index")
}

fn queues() -> impl TypedValueParser<Value = Queues> {
    bytes().try_map(|name| Protected::parse_all([&name[..]]).map(Queues))
}

/// Only a full name, such as `raft-2`: a number alone may be a mistake.
fn node_name(name: &str) -> Result<String, &'static str> {
    let (prefix, number) = name.rsplit_once('-').unwrap_or_default();
    let is_name = !prefix.is_empty() && number.parse::<u16>().is_ok();
    match is_name && name.len() <= NAME_BYTES_MAX && !name.contains(char::is_control) {
        true => Ok(name.to_owned()),
        false => Err("write a node's name, such as raft-2"),
    }
}

impl CliCommand {
    pub(super) fn names_keys(&self) -> bool {
        use CliCommand as C;
        matches!(self, C::DemoClient(_) | C::Bench(_) | C::Verify(_))
            || matches!(self, C::Get { .. } | C::Ttl { .. } | C::Scan(_) | C::Changes { .. })
            || matches!(self, C::Put { .. } | C::Delete { .. } | C::Expire { .. })
            || matches!(self, C::CompareAndSet { .. } | C::Increment { .. })
            || matches!(self, C::Lock(_) | C::Elect(_) | C::Observe { .. })
    }

    pub(super) fn needs_servers(&self) -> bool {
        use CliCommand::{Certs, Check, Completion, Demo, Man, Print, Rewind};
        !matches!(self, Print(_) | Completion { .. } | Man { .. })
            && !matches!(self, Demo(_) | Rewind(_) | Certs(_) | Check { .. })
    }

    /// Whether the command may have changed something when its answer is printed.
    pub fn changes_something(&self) -> bool {
        use CliCommand as C;
        match self {
            C::Put { .. } | C::Delete { .. } | C::Expire { .. } => true,
            C::CompareAndSet { .. } | C::Increment { .. } | C::Transfer { .. } => true,
            C::Lock(_) | C::Elect(_) | C::Lease(_) | C::Certs(_) => true,
            C::Restore(_) | C::Import(_) | C::Undo(_) => true,
            C::Demo(_) | C::DemoClient(_) | C::Bench(_) | C::Verify(_) => true,
            C::Member(command) => *command != MemberCommand::List,
            C::User(command) => !matches!(command, UserCommand::Get { .. } | UserCommand::List),
            C::Queues { command } => !matches!(command, None | Some(QueuesCommand::List)),
            C::Get { .. } | C::Ttl { .. } | C::Scan(_) | C::Changes { .. } => false,
            C::Observe { .. } | C::Status | C::Why | C::Digest | C::LabelLeader => false,
            C::Backup(_) | C::Check { .. } | C::Archive(_) | C::Export(_) => false,
            C::History(_) | C::Rewind(_) => false,
            C::Help { .. } | C::Completion { .. } | C::Man { .. } | C::Print(_) => false,
        }
    }
}
