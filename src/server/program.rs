//! The program `srvraft`: reads the configuration, opens the data folder, and runs the loop.

use crate::{
    Server, ServerError, Syncs, TimedDisk, available_memory_bytes, history_limits, limit_store,
};
use log::{Log, Metadata, Record};
use raftkv_config::{self as config, Config, Invocation, LeaveRequest, RecoverRequest, UsageError};
use raftkv_host::environment;
use raftkv_host::process_title;
use raftkv_host::stamp;
use raftkv_kubernetes::{Api, leave_if_scaled_down};
use raftkv_logging::{self as logging, clean, clean_line, count_note};
use raftkv_net::catch_early_signals;
use raftkv_node as node;
use raftkv_raft::node_id;
use raftkv_recover::{self as recover, RecoverError, asking, superseded, while_running};
use raftkv_replica::{Opened, Replica};
use raftkv_wal::{FileDisk, Identity, NodeDisk, WalConfig, WalError};
use simple_logger::SimpleLogger;
use std::io::{ErrorKind, Write};
use std::mem::ManuallyDrop;
use std::process::ExitCode;
use std::time::{Duration, UNIX_EPOCH};

/// The usual status for a wrong command line.
const EXIT_USAGE: u8 = 2;

/// Pause between two attempts to start on a full disk.
const ROOM_PAUSE: Duration = Duration::from_secs(1);

/// The part of a log line between the time and the message.
const WARN: &str = "WARN  [raftkv::lines]";
const PANIC: &str = "ERROR [srvraft]";

/// Runs the program with the arguments and the environment of the process. The two texts are those of
/// `srvraft --version` and `redis-server --version`.
pub fn main(version: fn() -> String, redis_version: fn() -> String) -> ExitCode {
    catch_early_signals();
    // Large blocks go back to the kernel at once, until the server has measured what is free.
    mimalloc::option_set(mimalloc::sys::mi_option_arena_purge_mult, 0);
    let read = environment::check(std::env::vars_os())
        .map_err(UsageError)
        .and_then(|()| config::read_command_line(std::env::args_os(), &variable));
    let invocation = match read {
        Ok(read) => read,
        Err(error) => return refuse_usage(&error),
    };
    match invocation {
        Invocation::Help => print(&Config::help()),
        Invocation::Version => print(&version()),
        Invocation::RedisVersion => print(&redis_version()),
        Invocation::Recover(request) => recover_on_request(&request),
        // Kubernetes would call anything but success a failed hook, and stop the node all the same.
        Invocation::Leave(LeaveRequest { set, ordinal, data_dir }) => {
            let api = Api::of_pod(&|name| std::env::var(name).ok());
            let said = leave_if_scaled_down(&api, &set, ordinal, &data_dir);
            print(&match said {
                Ok(said) => format!("{}\n", clean(&said)),
                Err(why) => format!("{set}-{ordinal} stays a member: {}\n", clean(&why)),
            })
        }
        Invocation::Run(config) => match config.redis.process.enter() {
            Ok(true) => match run(*config) {
                Ok(()) => ExitCode::SUCCESS,
                Err(error) => {
                    log::error!("{error}");
                    ExitCode::FAILURE
                }
            },
            Ok(false) => ExitCode::SUCCESS,
            Err(why) => {
                complain(&why);
                ExitCode::FAILURE
            }
        },
    }
}

fn refuse_usage(UsageError(what): &UsageError) -> ExitCode {
    complain(&format!("{what}\nsrvraft --help lists all flags"));
    ExitCode::from(EXIT_USAGE)
}

/// Without a flag or a variable, the memory limit is that of the container or the machine.
fn variable(name: &str) -> Option<String> {
    let given = std::env::var(name).ok();
    if name != "RAFTKV_MEMORY_LIMIT" || given.as_ref().is_some_and(|it| !it.is_empty()) {
        return given;
    }
    available_memory_bytes().map(|bytes| bytes.to_string())
}

/// Prints to standard output. A reader that exits early (`srvraft --help | head`) is no failure.
fn print(text: &str) -> ExitCode {
    let mut out = std::io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            complain(&format!("cannot write to standard output: {error}"));
            ExitCode::FAILURE
        }
        _ => ExitCode::SUCCESS,
    }
}

/// Prints an error for the person at the command line. It is no line of the log.
fn complain(what: &str) {
    // If nobody can read the error, there is nothing else to do.
    let _ = writeln!(std::io::stderr().lock(), "srvraft: {what}");
}

fn recover_on_request(request: &RecoverRequest) -> ExitCode {
    let refusal = match superseded::check(&request.data_dir).map(|()| recover_folder(request)) {
        Ok(Ok(report)) => {
            // The work is done, whether or not anybody reads this.
            let _ = print(&report.to_string());
            return ExitCode::SUCCESS;
        }
        Ok(Err(RecoverError::Wal(WalError::InUse { .. }))) => return recover_running(request),
        Ok(Err(error)) => error.to_string(),
        Err(why) => why,
    };
    complain(&refusal);
    ExitCode::FAILURE
}

/// Uses the same disk type as the server. Another type would add a second copy of the log's code to the
/// binary.
fn recover_folder(request: &RecoverRequest) -> Result<recover::RecoveryReport, RecoverError> {
    let (disk, _) = TimedDisk::new(NodeDisk::Folder(FileDisk::open_existing(&request.data_dir)?));
    let ask: asking::Ask<'_> =
        &|address, hello| asking::over_tcp(&request.resolver, address, hello);
    let report = recover::recover(disk, request, fastrand::u64(1..), ask)?;
    raftkv_takeover::NewestFiles::forget(&request.data_dir);
    Ok(report)
}

/// The node runs, and may be the only one that reaches its folder.
fn recover_running(request: &RecoverRequest) -> ExitCode {
    match while_running::ask(request) {
        Ok(()) => print(&format!(
            "{name} stops now. When it starts again, it becomes a cluster of its own, unless a majority \
             of the others answers. Its log says which.\nIf nothing starts it again, do that.\n",
            name = request.name
        )),
        Err(why) => {
            complain(&why);
            ExitCode::FAILURE
        }
    }
}

/// Before it stopped, this node may have been asked to recover.
fn recover_if_asked(config: &Config) {
    let asked =
        while_running::take(config).map_err(|error| format!("nothing is recovered: {error}"));
    let recovered = asked.and_then(|request| {
        let Some(request) = request else { return Ok(None) };
        superseded::check(&request.data_dir)?;
        recover_folder(&request).map(Some).map_err(|error| error.to_string())
    });
    match recovered {
        Ok(None) => {}
        Ok(Some(report)) => report.to_string().lines().for_each(|line| log::warn!("{line}")),
        Err(why) => log::error!("'srvraft recover' has failed: {why}"),
    }
}

/// The contents of a data folder.
struct Folder {
    identity: Identity,
    replica: Replica<TimedDisk<NodeDisk>>,
    opened: Opened,
    syncs: Syncs,
}

/// A start must write, at least the data that may not be durable yet. Without room it waits, because
/// another start would not help.
fn open_when_there_is_room(config: &Config) -> Result<Folder, WalError> {
    let mut is_told = false;
    loop {
        match open_folder(config) {
            Err(error) if error.is_full() => {
                if !std::mem::replace(&mut is_told, true) {
                    log::error!(
                        "the disk of {} is full ({error}): the node starts as soon as there is space",
                        config.data_dir.display()
                    );
                }
                std::thread::sleep(ROOM_PAUSE);
            }
            opened => return opened,
        }
    }
}

fn open_folder(config: &Config) -> Result<Folder, WalError> {
    let (mut disk, syncs) = TimedDisk::new(match config.redis.keeps_nothing {
        true => NodeDisk::Nowhere(Default::default()),
        false => NodeDisk::Folder(FileDisk::open(&config.data_dir)?),
    });
    let identity = Identity::load_or_create(
        &mut disk,
        config::cluster_id(&config.cluster),
        config.number,
        &config.name,
        fastrand::u64(1..1 << 48),
    )?;
    let seed = fastrand::u64(..);
    let node = node::NodeConfig {
        raft: config.raft(node_id(config.number, identity.incarnation), seed),
        name: config.name.clone(),
        address: config.advertise.clone(),
        initial: config.members.iter().map(|(number, m)| (*number, m.name.clone())).collect(),
        auto_members: config.auto_members,
        limits: config.limits,
        forward_timeout_ticks: config.ticks(config.request_timeout),
        tick: config.tick(),
        snapshot_log_bytes: config.snapshot_log_bytes,
        snapshot_piece_bytes: node::SNAPSHOT_PIECE_BYTES,
    };
    let wal = WalConfig { segment_bytes: config.segment_bytes, salt_seed: identity.incarnation };
    let (replica, opened) = Replica::open_in_memory_limit(
        node,
        disk,
        wal,
        history_limits(config),
        config.memory_limit,
    )?;
    Ok(Folder { identity, replica, opened, syncs })
}

fn run(mut config: Config) -> Result<(), ServerError> {
    start_logger(&config);
    if let Err(error) = process_title::replace(&[&config.name, &config.listen.to_string()]) {
        log::warn!("ps shows the command line, so give passwords in a file or a variable: {error}");
    }
    limit_store(&mut config).map_err(ServerError::Memory)?;
    raftkv_takeover::decide_on_disk(&mut config);
    config.fit_disk().map_err(ServerError::Files)?;
    let variables = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    for what in config::unknown_variables(variables) {
        log::warn!("{what}");
    }
    if let Some(warning) = config.unreachable_warning() {
        log::warn!("{warning}");
    }
    raftkv_takeover::run(&config).map_err(ServerError::Files)?;
    recover_if_asked(&config);
    let folder = open_when_there_is_room(&config).map_err(|error| match error {
        WalError::Corrupt { .. } if config.members.len() == 1 => ServerError::Files(format!(
            "{error}. To use a backup, or to start anew, first run: mv {0} {0}.old",
            config.data_dir.display()
        )),
        error => ServerError::Wal(error),
    })?;
    let Folder { identity, replica, opened, syncs } = folder;
    if opened.torn_bytes > 0 {
        let bytes = opened.torn_bytes;
        log::warn!(
            "a crash has cut the last write short: {bytes} bytes are removed. \
             No client was told that they were written"
        );
    }
    for note in &opened.notes {
        log::warn!("{note}");
    }
    let process = config.redis.process.clone();
    // The process ends with the server. To free a million keys first would only take time.
    let mut server = ManuallyDrop::new(Server::start(config, identity, replica, syncs)?);
    if let Some(damage) = opened.damaged {
        log::error!("{damage}; this node does not vote until the leader has sent it again");
    }
    // Only now is it sure that no other process runs this node, and owns the file.
    process.write_pid_file();
    let result = server.run();
    process.remove_pid_file();
    result
}

/// The level comes from the flag, then from `RUST_LOG`, and is info otherwise.
fn start_logger(config: &Config) {
    let logger = SimpleLogger::new();
    let logger = match config.log_level {
        Some(level) => logger.with_level(level),
        None => logger.with_level(log::LevelFilter::Info).env(),
    };
    logging::stderr().set_note(|count, why| dressed(WARN, &count_note("log line", count, why)));
    logging::set_panic_hook(|line| dressed(PANIC, line));
    log::set_max_level(logger.max_level());
    // From here on the global level alone filters, so that `CONFIG SET loglevel` can raise it.
    let logger = logger.with_level(log::LevelFilter::Trace);
    log::set_boxed_logger(Box::new(Harmless(logger))).expect("no other logger is set");
}

/// `SimpleLogger` decides which lines are logged. It would print them with `eprintln`, which panics if
/// standard error fails, and blocks if its reader hangs. So this wrapper writes them. It also writes the
/// time, because the logger's own feature for that needs a whole calendar.
struct Harmless(SimpleLogger);

impl Log for Harmless {
    fn enabled(&self, metadata: &Metadata) -> bool {
        self.0.enabled(metadata)
    }

    fn log(&self, record: &Record) {
        if self.enabled(record.metadata()) {
            // Lines name the crates as modules of one: `raftkv::net`.
            let target = match record.target() {
                module_path!() => "srvraft".to_owned(),
                target => target.replacen("raftkv_", "raftkv::", 1),
            };
            let head = format!("{:<5} [{target}]", record.level());
            let line = dressed(&head, &record.args().to_string());
            logging::stderr().say(&line);
        }
    }

    /// Lines that could not be written are tried again.
    fn flush(&self) {
        logging::stderr().retry();
    }
}

/// Adds the time.
fn dressed(head: &str, text: &str) -> String {
    clean_line(&format!("{} {head} ", stamp::utc(UNIX_EPOCH + stamp::unix_time())), text)
}
