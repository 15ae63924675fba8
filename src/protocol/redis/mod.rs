//! Redis's commands: what their arguments mean, and their replies in RESP.
//!
//! Each command is one row: in `kv/redis/commands/` if the state machine executes its words, and
//! otherwise in `commands/`. `table.rs` has both kinds. A request takes these steps: [`resp`] splits it
//! into words, `Call::new` finds its row, the row's handler turns the arguments into an `Action`, the
//! server executes that, and `reply.rs` formats the store's answer.
//!
//! Names, arguments, replies and error texts are those of Redis, where Redis has the command.
//! `COMMANDS.md` lists the differences. The codes of errors also say whether a command was executed.
//! Client libraries repeat a command by themselves after `CLUSTERDOWN` and `TRYAGAIN`. So these mean
//! that it was certainly not executed. If that is unknown, the code is `INDETERMINATE`, which no
//! library repeats.

mod action;
mod args;
mod blocking;
mod commands;
mod disabled;
mod hello;
mod help;
mod key_flags;
pub mod known_settings;
mod lcs;
mod logged;
mod modules;
mod named_databases;
mod notifications;
mod reply;
mod requests;
pub mod resp;
mod scope;
pub mod shard_channels;
pub mod stock_settings;
pub(super) mod table;

pub use action::{Action, FourLetterWord, Local, PasswordChange, TransactionCommand};
pub use args::unknown_command;
pub use blocking::{BlockingCommand, Tried, Try};
pub use commands::acl::{checked_rule, joined_selectors, shown_rule};
pub use commands::admin::{
    Admin, LatencyQuery, NO_REPLICAS, NeededDisks, PauseScope, RdbOption, put_synced,
};
pub use commands::client::TrackingOptions;
pub use commands::client::{CLIENT_HELP, Caching, ClientCommand, ClientKind, Clients, Replies};
pub use commands::cluster::{RaftQuery, SentinelQuery, raft_help};
pub use commands::cluster_mode::{CLUSTER_MODE_IS_OFF, ClusterQuery, HASH_SLOTS, hash_slot};
pub use commands::connection::Greeting;
pub use commands::expiry::Time;
pub use commands::functions::FUNCTION_PREFIX;
pub use commands::functions::FunctionCommand;
pub use commands::introspection::CommandQuery;
pub use commands::leases::LeaseReply;
pub use commands::pubsub::{
    CHANNEL_BYTES_MAX, PUBSUB_HELP, PubSubQuery, Published, SENTINEL_CHANNELS, Subscribe,
};
pub use commands::queues::put_queues;
pub use commands::scripting::ScriptWords;
pub use commands::scripting::{ScriptCall, ScriptName, ScriptQuery};
pub use commands::search::{IndexCommand, IndexEdit};
pub use commands::server::ConfigQuery;
pub use commands::settings::{Setting, SlowLogQuery};
pub use disabled::DisabledCommands;
pub use hello::put_hello;
pub use help::{help, markdown_table};
pub use help::{help_on, put_subcommands};
pub use modules::{MODULES, put_modules};
pub use notifications::Notifications;
pub use reply::user_error;
pub use reply::{ExecPart, Format, Formatter, Reply, Shape, answer_to_resp, exec_to_resp};
#[doc(hidden)]
pub use requests::{store_request, watch_step};
pub use scope::Scope;
pub use table::{AllowedCommands, Call, Flag, Row, find, names, rows};

/// The version of Redis that this server is compatible with: the newest one whose commands on
/// Redis's own data types all exist here.
pub const REDIS_VERSION: &str = "8.4.0";

/// How other protocols begin whose clients send the first line, in upper case.
const OTHER_PROTOCOLS: [(&[u8], &str); 6] = [
    (b"PROXY", "a PROXY header: turn it off where it is added, at the load balancer"),
    (b"PRI", "HTTP/2 without TLS: use HTTP/1.1"),
    (b"EHLO", "SMTP"),
    (b"HELO", "SMTP"),
    (b"USER", "FTP or POP3"),
    (b"NICK", "IRC"),
];

/// If the first line of a connection belongs to another protocol, returns an error that names it. Names
/// of commands only have letters. So `SSH-2.0-OpenSSH` is another protocol, but the typo `GTE a` is not.
pub fn other_protocol(args: &[&[u8]]) -> Option<String> {
    let name = args.first()?;
    let is_name = |known: &&(&[u8], &str)| name.eq_ignore_ascii_case(known.0);
    let what = match OTHER_PROTOCOLS.iter().find(is_name) {
        _ if find(name).is_some() => return None,
        Some((_, what)) => what,
        None if name.iter().all(u8::is_ascii_alphabetic) => return None,
        None => "no command begins so",
    };
    Some(format!("ERR Protocol error: this is another protocol ({what}); the connection is closed"))
}
