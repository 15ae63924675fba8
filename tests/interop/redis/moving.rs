//! Moves from a real Redis or Valkey while it is written to, and back.

mod gate;
mod losses;
mod replica;

use super::import::info_number;
use crate::support::processes::{
    Cluster, QUICK, STEADY, await_condition, free_ports, run, wait_for_exit,
};
use crate::support::redis_data::{contents, succeed, write_all_types};
use crate::support::resp::Resp;
use crate::support::valkey::Valkey;
use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};
use std::fs::{self, File};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Child, Command};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;

const PAGE: &str = include_str!("../../../docs/guides/move-from-redis.md");
/// The address of Redis on that page.
const URL: &str = "redis://10.0.1.1:6379";
const NODE_URL: &str = "redis://10.0.0.1:6000";
const FOLLOW: &str = "cltraft import --from-redis $REDIS_URL --follow";
const CUT_OVER: &str = "cltraft import --from-redis $REDIS_URL --cut-over --timeout 30s";
const FORCE: &str = "cltraft import --from-redis $REDIS_URL --cut-over --timeout 30s --force";

/// Debian's Redis, the newest Redis, and Valkey.
fn programs() -> [String; 3] {
    let named = |variable, default: &str| std::env::var(variable).unwrap_or(default.to_owned());
    [
        "redis-server".to_owned(),
        named("REDIS_SERVER", "redis-server"),
        named("VALKEY_SERVER", "valkey-server"),
    ]
}

/// A command that is killed when this is dropped.
struct Background {
    process: Child,
    log: PathBuf,
}

impl Background {
    fn said(&self) -> String {
        fs::read_to_string(&self.log).expect("its log")
    }

    fn await_words(&self, words: &str) {
        await_condition(words, || self.said().contains(words));
    }

    fn signal(&self, signal: Signal) {
        let pid = Pid::from_child(&self.process);
        kill_process(pid, signal).expect("the process is ours");
        // Its other threads go on until one has taken the signal.
        if signal == Signal::STOP {
            waitpid(Some(pid), WaitOptions::UNTRACED).expect("it stops");
        }
    }

    fn expect_exit(&mut self, status: i32) {
        assert_eq!(wait_for_exit(&mut self.process).code(), Some(status), "{}", self.said());
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        // It may have exited.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// A source, a cluster, and a shell that knows both.
struct Move {
    source: Valkey,
    cluster: Cluster,
    directory: PathBuf,
}

impl Move {
    fn new(program: &str, cluster: Cluster) -> Self {
        let directory = cluster.data_dir(0).with_file_name("work");
        fs::create_dir_all(&directory).expect("a new directory");
        let flags = ["--dir", directory.to_str().expect("text"), "--repl-diskless-sync-delay", "0"];
        let source = Valkey::start_program(program, &flags);
        cluster.await_leader();
        Move { source, cluster, directory }
    }

    fn redis(&self) -> Resp {
        Resp::over(self.source.connect())
    }

    /// A connection to a follower, if there is one.
    fn ours(&self) -> Resp {
        let leader = self.cluster.await_leader();
        let follower = self.cluster.running().into_iter().find(|node| *node != leader);
        Resp::connect(&self.cluster, follower.unwrap_or(leader))
    }

    fn stop_redis(&self) {
        self.redis().send_line("SHUTDOWN NOSAVE NOW");
        await_condition("Redis's end", || TcpStream::connect(self.source.address()).is_err());
    }

    fn shell(&self, line: &str) -> Command {
        let servers: Vec<_> = (0..self.cluster.size()).map(|it| self.cluster.address(it)).collect();
        let mut shell = Command::new("bash");
        let line = line.replace("cltraft ", "\"$CLTRAFT\" ").replace(URL, "$REDIS_URL");
        let line = line.replace(NODE_URL, &format!("redis://{}", servers[0]));
        assert!(!line.contains("10.0."), "no test leaves this machine: {line}");
        shell.args(["-c", &format!("exec {line}")]).current_dir(&self.directory);
        shell
            .env("CLTRAFT", env!("CARGO_BIN_EXE_cltraft"))
            .env("RAFTKV_SERVERS", servers.join(","));
        shell.env("REDIS_URL", format!("redis://{}/0", self.source.address()));
        shell
    }

    fn expect(&self, line: &str, status: i32, part: &str) {
        let (code, output, errors) = run(&mut self.shell(line));
        let said = output + &errors;
        assert!(code == Some(status) && said.contains(part), "{line}: {code:?}: {said}");
    }

    fn spawn(&self, line: &str) -> Background {
        let log = self.directory.join(format!("{:x}.log", fastrand::u64(..)));
        let file = File::create(&log).expect("a file");
        let mut shell = self.shell(line);
        shell.stdout(file.try_clone().expect("a descriptor")).stderr(file);
        Background { process: shell.spawn().expect("bash starts"), log }
    }

    fn follow(&self) -> Background {
        let follower = self.spawn(FOLLOW);
        follower.await_words("caught up");
        follower
    }
}

fn expect_read_only(client: &mut Resp, line: &str) {
    let reply = client.ask(line);
    assert!(reply.starts_with("-READONLY You can't write against"), "{line}: {reply}");
}

fn load_function(redis: &mut Resp, name: &str) {
    let code =
        format!("#!lua name={name}\nredis.register_function('{name}', function() return 7 end)");
    redis.send(&["FUNCTION", "LOAD", &code]);
    assert_eq!(redis.hear(), name);
}

const CALLS: [(&str, &str); 2] = [("FCALL early 0", ":7"), ("FCALL late 0", ":7")];

#[test]
#[ignore = "needs redis-server, redis-cli and valkey-server"]
fn the_commands_of_the_page_move_there_and_back() {
    let blocks = PAGE.split("```sh\n").skip(1).filter_map(|it| it.split("```").next());
    let lines: Vec<_> = blocks.flat_map(str::lines).collect();
    for program in programs() {
        let moving = Move::new(&program, Cluster::start(1, &STEADY));
        let (mut redis, mut ours) = (moving.redis(), Resp::connect(&moving.cluster, 0));
        write_all_types(&mut redis, "", 150, false);
        load_function(&mut redis, "early");
        let (mut follower, mut compared) = (None, 0);
        for line in &lines {
            if line.ends_with("--follow") {
                follower.insert(moving.spawn(line)).await_words("caught up");
                write_all_types(&mut redis, "later-", 150, false);
                load_function(&mut redis, "late");
            } else if let Some(flags) = line.strip_prefix("redis-server") {
                let port = free_ports(1)[0];
                let _server =
                    moving.spawn(&format!("{program} {flags} --bind 127.0.0.1 --port {port}"));
                let connect = || TcpStream::connect(("127.0.0.1", port)).map(Resp::over);
                await_condition("the keys", || {
                    connect().is_ok_and(|mut it| it.ask("PING") == "+PONG")
                });
                assert_eq!(
                    contents(&mut connect().expect("it listens"), false),
                    contents(&mut ours, false)
                );
                connect().expect("it listens").expect(&CALLS);
                compared += 1;
            } else {
                moving.expect(line, 0, "");
            }
            if line.contains("--cut-over") || line.contains("--from-rdb") {
                follower.take().iter_mut().for_each(|follower| follower.expect_exit(0));
                // Redis 7.0 does not tell its replicas how many entries a group has read.
                let comparable = |client: &mut Resp| {
                    let all = contents(client, false).into_iter();
                    all.filter(|it| program != "redis-server" || !it.contains("later-stream"))
                        .collect::<Vec<_>>()
                };
                assert_eq!(comparable(&mut ours), comparable(&mut redis), "{program}: {line}");
                ours.expect(&CALLS);
                if line.contains("--cut-over") {
                    succeed(&mut ours, "FUNCTION FLUSH");
                }
                compared += 1;
            }
        }
        assert_eq!(compared, 4);
    }
}

#[test]
#[ignore = "needs redis-server"]
fn each_write_arrives_once_through_a_failover_and_a_lost_link() {
    let mut moving = Move::new(&programs()[1], Cluster::start(3, &QUICK));
    let (mut redis, mut writer) = (moving.redis(), moving.redis());
    succeed(&mut redis, "CONFIG SET repl-backlog-size 64mb");
    let (mut follower, leader) = (moving.follow(), moving.cluster.await_leader());
    let mut ours = Resp::connect(&moving.cluster, (leader + 1) % 3);
    let (written, is_over) = (AtomicU64::new(0), AtomicBool::new(false));
    let mut counted = || {
        let said = ours.ask("MGET a b");
        let (a, b) = said.trim_matches(['[', ']']).split_once(' ').unwrap_or_default();
        assert!(said.starts_with('-') || a == b, "half a transaction: {said}");
        a.parse().unwrap_or(0)
    };
    let mut await_more = || {
        let wanted = written.load(Ordering::SeqCst) + 20;
        await_condition("further writes", || counted() >= wanted);
    };
    thread::scope(|scope| {
        scope.spawn(|| {
            // The bound ends this thread if the test fails.
            while !is_over.load(Ordering::SeqCst) && written.load(Ordering::SeqCst) < 50_000 {
                writer.pipeline(&["MULTI", "INCR a", "INCR b", "EXEC"]);
                written.fetch_add(1, Ordering::SeqCst);
                thread::sleep(std::time::Duration::from_millis(2));
            }
        });
        await_more();
        moving.cluster.kill(leader);
        await_more();
        redis.expect(&[("CLIENT KILL TYPE replica", ":1")]);
        await_more();
        is_over.store(true, Ordering::SeqCst);
    });
    moving.expect(CUT_OVER, 0, "has all writes");
    follower.expect_exit(0);
    assert!(follower.said().contains("goes on where it was lost"), "{}", follower.said());
    await_condition("the last write, and no more", || counted() == written.load(Ordering::SeqCst));
}

#[test]
#[ignore = "needs redis-server"]
fn no_cut_over_takes_redis_from_a_sidekiq_that_runs_jobs() {
    let moving = Move::new(&programs()[1], Cluster::start(1, &STEADY));
    let mut redis = moving.redis();
    for line in ["SET processes 1", "SELECT 2", "SADD processes host:1 expired"] {
        succeed(&mut redis, line);
    }
    let mut follower = moving.follow();
    for state in ["quiet false busy 0", "quiet true busy 2"] {
        succeed(&mut redis, &format!("HSET host:1 {state}"));
        moving.expect(CUT_OVER, 3, "1, such as host:1");
    }
    succeed(&mut redis, "HSET host:1 busy 0");
    succeed(&mut redis, "HSET expired quiet false busy 1 beat 1700000000.5");
    moving.expect(CUT_OVER, 0, "has all writes");
    follower.expect_exit(0);

    succeed(&mut redis, "CLIENT UNPAUSE");
    succeed(&mut redis, "HSET host:1 busy 1");
    let follower = moving.spawn(&format!("{FOLLOW} --replace"));
    follower.await_words("caught up");
    moving.expect(&format!("{CUT_OVER} --force"), 0, "has all writes");
}

#[test]
#[ignore = "needs redis-server"]
fn only_redis_decides_what_expires_until_the_cut_over() {
    let moving = Move::new(&programs()[1], Cluster::start(1, &STEADY));
    let (mut redis, mut ours) = (moving.redis(), Resp::connect(&moving.cluster, 0));
    let mut follower = moving.follow();
    follower.signal(Signal::STOP);
    // A paused Redis hides a key whose time has come, and does not remove it.
    let lines =
        "MULTI, SET kept 1 PX 200, PERSIST kept, SET held 1 PX 200, CLIENT PAUSE 60000 WRITE, EXEC";
    redis.pipeline(&lines.split(", ").collect::<Vec<_>>());
    await_condition("the time", || redis.ask("EXISTS held") == ":0");
    follower.signal(Signal::CONT);
    await_condition("the keys", || ours.ask("GET kept") == "1");
    await_condition("the time", || ours.ask("PTTL held") == ":0");
    ours.expect(&[("GET held", "1"), ("EVAL return(redis.call('get','held')) 0", "1")]);
    succeed(&mut redis, "CLIENT UNPAUSE");
    await_condition("Redis's removal", || ours.ask("EXISTS held") == ":0");
    moving.expect(CUT_OVER, 0, "");
    follower.expect_exit(0);
    succeed(&mut ours, "SET later 1 PX 1");
    await_condition("expiry", || ours.ask("KEYS *") == "[kept]");
}

#[test]
#[ignore = "needs redis-server"]
fn a_gap_means_a_new_copy() {
    let moving = Move::new(&programs()[1], Cluster::start(1, &STEADY));
    let (mut redis, mut ours) = (moving.redis(), Resp::connect(&moving.cluster, 0));
    moving.expect(CUT_OVER, 3, "no import");
    // This Redis saves its snapshot before it sends it.
    succeed(&mut redis, "CONFIG SET repl-backlog-size 16kb repl-diskless-sync no");
    succeed(&mut redis, "SET old 1");
    let mut follower = moving.follow();
    follower.signal(Signal::STOP);
    redis.expect(&[("CLIENT KILL TYPE replica", ":1"), ("DEL old", ":1")]);
    let missed = info_number(&mut redis, "master_repl_offset");
    await_condition("Redis to trim its backlog", || {
        succeed(&mut redis, &format!("SET new {}", "x".repeat(50_000)));
        info_number(&mut redis, "repl_backlog_first_byte_offset") > missed
    });
    follower.signal(Signal::CONT);
    follower.await_words("the copy begins again");
    await_condition("the new copy", || ours.ask("KEYS *") == "[new]");
    expect_read_only(&mut ours, "SET foreign 1");
    moving.expect(CUT_OVER, 0, "has all writes");
    follower.expect_exit(0);
    moving.expect(&format!("{FOLLOW} --dry-run"), 0, "1 keys can be imported");
    succeed(&mut redis, "PFSELFTEST");
    moving.expect(&format!("{FOLLOW} --replace --dry-run"), 1, "raftkv lacks PFSELFTEST");
}

#[test]
#[ignore = "needs redis-server and valkey-server"]
fn fields_keep_their_expiry_times_although_the_import_lags() {
    for program in &programs()[1..] {
        let moving = Move::new(program, Cluster::start(1, &STEADY));
        let (mut redis, mut ours) = (moving.redis(), Resp::connect(&moving.cluster, 0));
        succeed(&mut redis, "HSET h a 1 b 2 early 3");
        succeed(&mut redis, "HEXPIRE h 5000 FIELDS 1 early");
        let mut follower = moving.follow();
        follower.signal(Signal::STOP);
        let lines = "MULTI, HPEXPIRE h 200 NX FIELDS 3 a b early, HEXPIRE h 9000 GT FIELDS 2 a b, \
                     SET clock 1 PX 200, EXEC";
        redis.pipeline(&lines.split(", ").collect::<Vec<_>>());
        await_condition("the time", || redis.ask("GET clock") != "1");
        follower.signal(Signal::CONT);
        moving.expect(CUT_OVER, 0, "");
        follower.expect_exit(0);
        let times = "HPEXPIRETIME h FIELDS 3 a b early";
        assert_eq!(ours.ask(times), redis.ask(times), "{program}");
    }
}

#[test]
#[ignore = "needs redis-server"]
fn neither_the_backlog_nor_the_pause_may_make_redis_lose_writes() {
    let program = &programs()[1];
    let moving = Move::new(program, Cluster::start(1, &STEADY));
    let (mut redis, mut sentinel) = (moving.redis(), moving.redis());
    succeed(&mut redis, "CONFIG SET repl-backlog-size 64mb maxmemory 64mb");
    moving.expect(FOLLOW, 3, "Lower repl-backlog-size");
    succeed(&mut redis, "CONFIG SET repl-backlog-size 16mb");
    let mut follower = moving.follow();
    let replica = Valkey::start_program(program, &["--repl-diskless-load", "swapdb"]);
    let master = moving.source.address().replace(':', " ");
    succeed(&mut Resp::over(replica.connect()), &format!("REPLICAOF {master}"));
    succeed(&mut sentinel, "SUBSCRIBE __sentinel__:hello");
    let mut await_replicas = |line| await_condition(line, || redis.ask("INFO").contains(line));
    await_replicas("connected_slaves:2");
    moving.expect(CUT_OVER, 3, "Stop Redis's replicas");
    drop(replica);
    await_replicas("connected_slaves:1");
    moving.expect(CUT_OVER, 0, "has all writes");
    follower.expect_exit(0);
}
