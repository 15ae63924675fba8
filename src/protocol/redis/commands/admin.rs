//! What operators type. Each command but `REPLICAOF` concerns only the node that gets it.

use super::prelude::*;
use crate::acl::guards;
use crate::redis::resp::{put_array, put_error, put_integer, put_simple};
use crate::redis::{Format, REDIS_VERSION};
use raftkv_kv::following::FollowStep;
use raftkv_kv::{LEVEL_9, Outcome, Request, StepOutcome, parse_integer};
use std::time::Duration;

pub(super) const FAMILY: Family = Family { group: "server", reported_flags: &[], rows: ROWS };

#[rustfmt::skip]
const ROWS: &[Row] = &[
    command("monitor", exactly(0), TopLevel, "@admin @slow @dangerous", &[], |_| admin(Admin::Monitor))
        .doc("MONITOR", "receive the commands that this node's Redis clients send")
        .differs("Not those at other nodes or in other protocols. The leader also shows the commands \
            of the other nodes' scripts."),
    command("save", exactly(0), TopLevel, "@admin @slow @dangerous", &[], |_| admin(Admin::Save))
        .doc("SAVE", "write a snapshot at this node, and wait for it")
        .differs("Other clients are served meanwhile. Writes are durable without it. A node in the \
            place of a Redis also writes \
            [Redis's files](docs/guides/swap-the-image.md#back-up-and-restore), in a cluster at \
            [all nodes](#all-nodes-as-one-server)."),
    command("bgsave", between(0, 1), NoScript, "@admin @slow @dangerous", &[], bgsave)
        .doc("BGSAVE [SCHEDULE]", "the same without waiting")
        .differs("During a save it is no error: another one follows if needed. A node in the place of \
            a Redis writes only Redis's files."),
    command("bgrewriteaof", exactly(0), NoScript, "@admin @slow @dangerous", &[], bgrewriteaof)
        .doc("BGREWRITEAOF", "the same as BGSAVE, but for Redis's append-only files"),
    command("lastsave", exactly(0), Anywhere, "@admin @fast @dangerous", &[], |_| admin(Admin::LastSave))
        .doc("LASTSAVE", "the time of the last save, or of the start"),
    command("replconf", at_least(0), Apart, "@admin @slow @dangerous", &[], replconf)
        .doc("REPLCONF option value [option value ...]", "say what SYNC is to send")
        .differs("Only `capa`, `rdb-only` and `rdb-filter-only functions`, which `redis-cli` sends, \
            and `import-id`, which `cltraft import` sends."),
    command("replicaof", exactly(2), Apart, "@admin @slow @dangerous", &[], replicaof)
        .doc("REPLICAOF NO ONE", "stop following a Redis, keep the keys, and take writes")
        .differs("It concerns the whole cluster, and refuses an incomplete first copy. Only \
            [`cltraft import --follow`](docs/guides/move-from-redis.md) begins to follow.")
        .needs_level(LEVEL_9),
    command("slaveof", exactly(2), Apart, "@admin @slow @dangerous", &[], replicaof)
        .doc("SLAVEOF NO ONE", "the same as REPLICAOF")
        .needs_level(LEVEL_9),
    command("sync", exactly(0), TopLevel, "@admin @slow @dangerous", &[], |_| admin(Admin::SendRdb))
        .doc("SYNC", "receive an RDB file with the keys of one moment")
        .differs("Only for [`redis-cli --rdb`](docs/guides/move-from-redis.md#with-redis-cli), \
            so no writes follow the file. The user must be allowed to read all keys.")
        .guarded_by(|user, _| guards::all_keys(user)),
    command("waitaof", exactly(3), Anywhere, "@slow @connection", &[], waitaof)
        .doc("WAITAOF local replicas milliseconds",
            "whether this node has synced this connection's writes, and how many others have")
        .differs("This node syncs at once. It waits for at most the rest of a majority, which is the \
            second number."),
    command("shutdown", at_least(0), TopLevel, "@admin @slow @dangerous", &[], shutdown)
        .doc("SHUTDOWN [NOSAVE|SAVE] [NOW] [FORCE]", "stop this node, as SIGTERM does")
        .differs("`SAVE` and `NOSAVE` concern only `dump.rdb`, because the log has every write. It \
            cannot be aborted."),
    command("latency", at_least(1), NoScript, "@slow", &[], latency)
        .doc("LATENCY LATEST|HISTORY|HISTOGRAM|RESET|DOCTOR|HELP [name ...]",
            "when this node's turns took long, and how long commands take")
        .differs("Events are off until `CONFIG SET latency-monitor-threshold`. They are \
            `aof-fsync-always` for a sync, and `command` for the work of a turn.")
        .with_subcommands(LATENCY),
    command("module", at_least(1), NoScript, "@slow", &[], |_| Err(NO_MODULES.to_owned()))
        .doc("MODULE LIST|HELP", "the modules whose commands are built in")
        .with_subcommands(MODULE),
    command("lolwut", at_least(0), Anywhere, "readonly @read @fast", &[], lolwut)
        .doc("LOLWUT [argument ...]", "the version of this node"),
];

#[rustfmt::skip]
const LATENCY: &[Row] = &[
    command("latency|doctor", exactly(0), NoScript, "@admin @slow @dangerous", &[],
        |_| admin(Admin::Latency(LatencyQuery::Doctor)))
        .doc("LATENCY DOCTOR", "the events in words"),
    command("latency|help", exactly(0), Anywhere, "@slow", &[], |_| local(Local::Subcommands("latency")))
        .doc("LATENCY HELP", "this list"),
    command("latency|histogram", at_least(0), NoScript, "@admin @slow @dangerous", &[],
        |args| admin(Admin::Latency(LatencyQuery::Histogram(owned(args.rest())))))
        .doc("LATENCY HISTOGRAM [command ...]", "how long this node's clients have waited for commands"),
    command("latency|history", exactly(1), NoScript, "@admin @slow @dangerous", &[],
        |args| admin(Admin::Latency(LatencyQuery::History(args.value()?.to_vec()))))
        .doc("LATENCY HISTORY event", "the times and milliseconds of its newest samples"),
    command("latency|latest", exactly(0), NoScript, "@admin @slow @dangerous", &[],
        |_| admin(Admin::Latency(LatencyQuery::Latest)))
        .doc("LATENCY LATEST", "the newest and the longest sample of each event"),
    command("latency|reset", at_least(0), NoScript, "@admin @slow @dangerous", &[],
        |args| admin(Admin::Latency(LatencyQuery::Reset(owned(args.rest())))))
        .doc("LATENCY RESET [event ...]", "forget the samples of these events, or of all"),
];

#[rustfmt::skip]
const MODULE: &[Row] = &[
    command("module|help", exactly(0), Anywhere, "@slow", &[], |_| local(Local::Subcommands("module")))
        .doc("MODULE HELP", "this list"),
    command("module|list", exactly(0), NoScript, "@admin @slow @dangerous", &[],
        |_| admin(Admin::Modules))
        .doc("MODULE LIST", "their names and versions"),
];

pub const NO_REPLICAS: &str = "ERR raftkv has no replicas of Redis: nothing was done. It sends \
    an RDB file to `redis-cli --rdb` of Redis 6.2 or later, and `cltraft member` adds a node";

const NO_MASTER: &str = "ERR raftkv does not support Redis's replication by this command; `cltraft \
    import --follow` follows a Redis, and `cltraft member` adds a node; nothing was done";
const INCOMPLETE_COPY: &str = "ERR the first copy of Redis has not ended, so the cluster may lack keys. \
    `cltraft import --cut-over --force --partial` keeps those that it has; nothing was done";

const NO_MODULES: &str =
    "ERR raftkv does not support modules; `MODULE LIST` names those whose commands are built in";

/// No pause or wait is longer, so that its end can always be computed.
const TIMEOUT_MAX: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

#[derive(Debug, PartialEq)]
pub enum Admin {
    Monitor,
    Pause {
        time: Duration,
        scope: PauseScope,
    },
    Unpause,
    Save,
    /// With the text of its reply.
    BeginSave(&'static str),
    /// The same for `BGREWRITEAOF`, which renews only the append-only files.
    BeginRewrite(&'static str),
    LastSave,
    /// `WAITAOF`.
    WaitForDisk {
        needed: NeededDisks,
        /// `None`: it waits for ever.
        timeout: Option<Duration>,
    },
    /// `None`: the save points decide whether the RDB file is written.
    Shutdown {
        saves: Option<bool>,
    },
    Latency(LatencyQuery),
    MemoryStats,
    Modules,
    /// `REPLCONF`
    ChooseRdb(Vec<RdbOption>),
    SendRdb,
    /// The connection belongs to the import whose load has this id.
    Import(u64),
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum RdbOption {
    /// The client takes a file whose length is unknown, and that ends with a mark.
    EndMark,
    /// Whether the client wants no writes after the file.
    FileOnly(bool),
    FunctionsOnly,
}

/// Which commands wait during `CLIENT PAUSE`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PauseScope {
    Writes,
    All,
}

#[derive(Debug, PartialEq)]
pub enum LatencyQuery {
    Latest,
    History(Vec<u8>),
    /// Empty: all events.
    Reset(Vec<Vec<u8>>),
    Doctor,
    /// Empty: all commands.
    Histogram(Vec<Vec<u8>>),
}

pub(super) fn admin(command: Admin) -> Parsed {
    local(Local::Admin(command))
}

fn milliseconds(word: &[u8]) -> Result<Duration, String> {
    match parse_integer(word) {
        Some(count @ 0..) => Ok(Duration::from_millis(count as u64).min(TIMEOUT_MAX)),
        Some(_) => Err("ERR timeout is negative".to_owned()),
        None => Err("ERR timeout is not an integer or out of range".to_owned()),
    }
}

/// `CLIENT PAUSE`
pub(super) fn pause(args: &mut Args<'_>) -> Parsed {
    let time = args.value()?;
    let scope = match args.option().as_deref() {
        None | Some(b"all") => PauseScope::All,
        Some(b"write") => PauseScope::Writes,
        Some(_) => return Err("ERR CLIENT PAUSE mode must be WRITE or ALL".to_owned()),
    };
    admin(Admin::Pause { time: milliseconds(time)?, scope })
}

fn lolwut(_: &mut Args<'_>) -> Parsed {
    let text = format!("raftkv {}, Redis ver. {REDIS_VERSION}\n", env!("CARGO_PKG_VERSION"));
    local(Local::Echo(text.into_bytes()))
}

fn bgsave(args: &mut Args<'_>) -> Parsed {
    args.accept("schedule");
    args.end()?;
    let reply = if args.scope.is_queued {
        "Background saving scheduled"
    } else {
        "Background saving started"
    };
    admin(Admin::BeginSave(reply))
}

fn bgrewriteaof(args: &mut Args<'_>) -> Parsed {
    admin(Admin::BeginRewrite(if args.scope.is_queued {
        "Background append only file rewriting scheduled"
    } else {
        "Background append only file rewriting started"
    }))
}

/// The reply to `WAITAOF` in a transaction or a script, whose own reply comes after the commit.
pub fn put_synced(out: &mut Vec<u8>, commits_are_synced: bool, replicas: u32) {
    put_array(out, 2);
    put_integer(out, commits_are_synced.into());
    put_integer(out, if commits_are_synced { replicas.into() } else { 0 });
}

/// The disks that a client of `WAITAOF` waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NeededDisks {
    pub own: bool,
    pub replicas: bool,
}

fn waitaof(args: &mut Args<'_>) -> Parsed {
    let [local, replicas, timeout] = args.take()?;
    let own = match integer(local)? {
        count @ (0 | 1) => count == 1,
        _ => return Err("ERR value is out of range, value must between 0 and 1".to_owned()),
    };
    let replicas = integer(replicas)?;
    if replicas < 0 {
        return Err("ERR value is out of range, must be positive".to_owned());
    }
    let timeout = Some(milliseconds(timeout)?).filter(|time| !time.is_zero());
    admin(Admin::WaitForDisk { needed: NeededDisks { own, replicas: replicas > 0 }, timeout })
}

fn replicaof(args: &mut Args<'_>) -> Parsed {
    if !(args.accept("no") && args.accept("one")) {
        return Err(NO_MASTER.to_owned());
    }
    let promote = FollowStep::Promote { keeps_incomplete: false };
    let format = Format::with(|outcome, _, out| match outcome {
        StepOutcome::Written(Outcome::Swapped(true)) => put_simple(out, "OK"),
        StepOutcome::Written(_) | StepOutcome::Found(_) => put_error(out, INCOMPLETE_COPY),
    });
    ask(Request::Write { command: promote.to_command(FollowStep::ANY_IMPORT).into() }, format)
}

fn replconf(args: &mut Args<'_>) -> Parsed {
    if args.accept("import-id") {
        let id = str::from_utf8(args.value()?).ok().and_then(|id| id.parse().ok());
        args.end()?;
        return admin(Admin::Import(id.filter(|id| *id != 0).ok_or_else(syntax_error)?));
    }
    let mut options = Vec::new();
    while let Some(option) = args.option() {
        match (&*option, &args.value()?.to_ascii_lowercase()[..]) {
            (b"capa", b"eof") => options.push(RdbOption::EndMark),
            (b"capa", _) => {}
            (b"rdb-only", value @ (b"0" | b"1")) => {
                options.push(RdbOption::FileOnly(value == b"1"))
            }
            (b"rdb-filter-only", b"functions") => options.push(RdbOption::FunctionsOnly),
            _ => return Err(NO_REPLICAS.to_owned()),
        }
    }
    admin(Admin::ChooseRdb(options))
}

fn shutdown(args: &mut Args<'_>) -> Parsed {
    let (mut saves, mut saves_nothing) = (false, false);
    while let Some(option) = args.option() {
        match &*option {
            b"save" => saves = true,
            b"nosave" => saves_nothing = true,
            b"now" | b"force" => {}
            b"abort" if args.call.args.len() == 1 => {
                return Err("ERR No shutdown in progress that could be aborted.".to_owned());
            }
            _ => return Err(syntax_error()),
        }
    }
    if saves && saves_nothing {
        return Err(syntax_error());
    }
    admin(Admin::Shutdown { saves: (saves || saves_nothing).then_some(saves) })
}

/// Says what replaces `LATENCY GRAPH`.
fn latency(args: &mut Args<'_>) -> Parsed {
    if args.accept("graph") {
        return Err(
            "ERR there is no LATENCY GRAPH here: LATENCY HISTORY has the samples".to_owned()
        );
    }
    unknown_subcommand(args)
}
