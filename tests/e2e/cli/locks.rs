//! `cltraft lock` and the processes below it, `cltraft elect`, and the examples of
//! `docs/guides/locks.md`.

use crate::support::processes::{Cluster, STEADY, await_condition, run, wait_for_exit};
use crate::support::resp::Resp;
use rustix::fs::{Mode, OFlags, open};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

const CLTRAFT: &str = env!("CARGO_BIN_EXE_cltraft");

/// Prints the ids of the guard, of itself, of a grandchild and of a daemon. The last two ignore SIGTERM.
const TREE: &str = r#"echo $PPID; echo $$; deaf='trap "" TERM; echo $$; exec sleep 100'
    (sh -c "$deaf"; :) & (setsid sh -c "$deaf" &); wait"#;

fn one_node() -> (Cluster, Resp) {
    // Leases count ticks, and a busy machine misses fewer of long ones.
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    let redis = Resp::connect(&cluster, 0);
    (cluster, redis)
}

fn cltraft(cluster: &Cluster, words: &[&str]) -> Command {
    let mut command = Command::new(CLTRAFT);
    command.env("RAFTKV_SERVERS", cluster.address(0)).args(words).process_group(0);
    command
}

/// Starts a command, and reads the first lines that it prints, which are numbers.
fn start(mut command: Command, lines: usize) -> (Child, Vec<i32>) {
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().expect("it starts");
    let said = BufReader::new(child.stdout.as_mut().expect("a pipe")).lines().take(lines);
    let numbers: Vec<i32> = said.map(|line| line.unwrap().parse().expect("a number")).collect();
    assert_eq!(numbers.len(), lines);
    (child, numbers)
}

fn hold(cluster: &Cluster, ttl: &str, script: &str, lines: usize) -> (Child, Vec<i32>) {
    start(cltraft(cluster, &["lock", "job", "--ttl", ttl, "--", "sh", "-c", script]), lines)
}

fn is_running(pid: &i32) -> bool {
    fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z "))
}

/// Whether it is stopped, or SIGSTOP is on its way.
fn is_stopped(pid: i32) -> bool {
    // The kernel writes the state before the signals, so one reading could miss both.
    let status = || fs::read_to_string(format!("/proc/{pid}/status")).expect("it runs");
    status().contains("ShdPnd:\t0000000000040000") || status().contains("(stopped)")
}

fn signal(pid: i32, signal: Signal) {
    kill_process(Pid::from_raw(pid).expect("a process"), signal).expect("it runs");
}

/// The key and the lease of the candidate at this place in the queue of `job`.
fn candidate(cluster: &Cluster, place: usize) -> (String, u64) {
    let mut client = cluster.client();
    await_condition("a candidate", || client.candidates(b"job").unwrap().0.len() > place);
    let key = String::from_utf8(client.candidates(b"job").unwrap().0.remove(place).key).unwrap();
    let lease = u64::from_str_radix(&key["job/".len()..], 16).expect("a lease");
    (key, lease)
}

fn a_short_wait_only_fails_for_a_lock_that_is_held(cluster: &Cluster) {
    let try_lock =
        |wait| run(&mut cltraft(cluster, &["lock", "job", "--wait", wait, "--", "true"]));
    for wait in ["0s", "0.001ms", "1ms"] {
        assert_eq!(try_lock(wait), (Some(0), String::new(), String::new()), "{wait}");
    }
    let (mut holder, _) = hold(cluster, "600s", "echo $$; sleep 100", 1);
    for wait in ["0s", "1ms"] {
        assert_eq!(try_lock(wait), (Some(1), String::new(), "job: others have the lock\n".into()));
    }
    let (mut next, _) = hold(cluster, "600s", "true", 0);
    candidate(cluster, 1);
    signal(holder.id() as i32, Signal::TERM);
    assert_eq!(wait_for_exit(&mut holder).code(), Some(128 + 15));
    assert_eq!(wait_for_exit(&mut next).code(), Some(0));
    Resp::connect(cluster, 0).expect(&[("DBSIZE", ":0"), ("LEASE LIST", "[]")]);
}

#[test]
fn a_free_lock_is_taken_however_short_the_wait() {
    a_short_wait_only_fails_for_a_lock_that_is_held(&one_node().0);
}

#[test]
fn a_user_that_may_not_follow_changes_can_wait_for_a_lock() {
    let (cluster, mut redis) = one_node();
    redis.expect(&[("ACL SETUSER default -changes -scan -watch", "+OK")]);
    a_short_wait_only_fails_for_a_lock_that_is_held(&cluster);
}

#[test]
fn json_has_the_id_of_a_lease_as_a_string_too() {
    let (cluster, mut redis) = one_node();
    let json = |words: &[&str]| run(cltraft(&cluster, words).args(["--output", "json"])).1;
    let granted = json(&["lease", "grant", "1h"]);
    let id = granted.split('"').nth(5).expect("a string");
    let fields = format!(r#""lease":{id},"lease_id":"{id}""#);
    assert_eq!(granted, format!("{{{fields}}}\n"));
    assert_eq!(redis.ask(&format!("SET a 1 LEASE {id}")), "+OK");
    assert!(json(&["ttl", "a"]).contains(&fields));
}

#[test]
fn a_name_that_is_too_long_leaves_no_lease() {
    let (cluster, mut redis) = one_node();
    let words = ["lock", &"n".repeat(70_000), "--ttl", "600s", "--", "true"];
    assert_eq!(run(&mut cltraft(&cluster, &words)).0, Some(3));
    assert_eq!(redis.ask("LEASE LIST"), "[]");
}

/// No renewal is due during the test, so only the watch of the key can tell them.
#[test]
fn holders_and_waiters_end_when_their_lease_or_key_is_removed() {
    let (cluster, mut redis) = one_node();
    let removals: [fn((String, u64)) -> String; 3] = [
        |(_, lease)| format!("LEASE REVOKE {lease}"),
        |(key, _)| format!("DEL {key}"),
        |_| "FLUSHALL".to_owned(),
    ];
    for removal in removals {
        let (mut holder, tree) = hold(&cluster, "600s", TREE, 4);
        let (mut waiter, _) = hold(&cluster, "600s", "true", 0);
        let (first, second) = (candidate(&cluster, 0), candidate(&cluster, 1));
        redis.ask(&removal(second));
        assert_eq!(wait_for_exit(&mut waiter).code(), Some(3));
        redis.ask(&removal(first));
        assert_eq!(wait_for_exit(&mut holder).code(), Some(128 + 9));
        assert!(!tree.iter().any(is_running));
        let (mut leader, _) = start(cltraft(&cluster, &["elect", "job", "me", "--ttl", "600s"]), 1);
        redis.ask(&removal(candidate(&cluster, 0)));
        assert_eq!(wait_for_exit(&mut leader).code(), Some(3));
        assert_eq!(redis.ask("LEASE LIST"), "[]");
    }
}

/// Promise: Nothing that `cltraft lock` started outlives its lease.
#[test]
fn nothing_of_a_command_is_left_for_the_next_holder_whatever_happens_to_cltraft() {
    let faults: [fn(Pid, i32); 6] = [
        |holder, _| kill_process(holder, Signal::KILL).unwrap(),
        |holder, _| kill_process(holder, Signal::STOP).unwrap(),
        |holder, _| kill_process_group(holder, Signal::KILL).unwrap(),
        |holder, _| kill_process_group(holder, Signal::STOP).unwrap(),
        |_, guard| signal(guard, Signal::KILL),
        |holder, guard| {
            signal(guard, Signal::STOP);
            await_condition("the guard to be continued", || !is_stopped(guard));
            kill_process(holder, Signal::KILL).unwrap();
        },
    ];
    std::thread::scope(|scope| {
        for (number, fault) in faults.into_iter().enumerate() {
            scope.spawn(move || {
                let (cluster, mut redis) = one_node();
                let (mut holder, tree) = hold(&cluster, "6s", TREE, 4);
                fault(Pid::from_child(&holder), tree[0]);
                await_condition("the lock to be free", || redis.ask("DBSIZE") == ":0");
                assert!(!tree[1..].iter().any(is_running), "fault {number}");
                signal(holder.id() as i32, Signal::CONT);
                assert!(!wait_for_exit(&mut holder).success(), "fault {number}");
            });
        }
    });
}

#[test]
fn a_command_that_is_cut_short_does_not_count_as_a_success() {
    let (mut cluster, _) = one_node();
    let (mut holder, _) = hold(&cluster, "6s", "trap 'exit 0' TERM; echo $$; sleep 100 & wait", 1);
    cluster.kill(0);
    assert_eq!(wait_for_exit(&mut holder).code(), Some(4));
}

#[test]
fn sigterm_ends_background_processes_before_the_lock_is_released_and_daemons_stay() {
    let (cluster, mut redis) = one_node();
    let script = r#"trap 'exit 7' TERM
        sh -c 'trap "" TERM; echo $$; setsid sh -c "echo \$\$; exec sleep 100" & exec sleep 100' & wait"#;
    let (mut holder, left) = hold(&cluster, "600s", script, 2);
    signal(holder.id() as i32, Signal::TERM);
    await_condition("the lock to be free", || redis.ask("DBSIZE") == ":0");
    assert_eq!(left.iter().map(is_running).collect::<Vec<_>>(), [false, true]);
    signal(left[1], Signal::KILL);
    assert_eq!(wait_for_exit(&mut holder).code(), Some(7));
}

#[test]
fn a_command_that_exits_by_itself_keeps_its_background_processes() {
    let (cluster, mut redis) = one_node();
    let (mut holder, left) = hold(&cluster, "600s", "sleep 100 & echo $!; exit 7", 1);
    assert_eq!(wait_for_exit(&mut holder).code(), Some(7));
    assert_eq!(redis.ask("DBSIZE"), ":0");
    assert!(is_running(&left[0]));
    signal(left[0], Signal::KILL);
}

#[test]
fn the_lock_is_released_although_sigchld_is_blocked() {
    let (cluster, mut redis) = one_node();
    let mut command = Command::new("env");
    command.args(["--block-signal=CHLD", CLTRAFT, "lock", "job", "--", "true"]);
    command.env("RAFTKV_SERVERS", cluster.address(0));
    assert_eq!(wait_for_exit(&mut start(command, 0).0).code(), Some(0));
    assert_eq!(redis.ask("DBSIZE"), ":0");
}

/// An interactive shell with job control, at a terminal of its own.
struct ShellAtTerminal {
    shell: Child,
    terminal: File,
    shown: Vec<u8>,
}

impl ShellAtTerminal {
    fn start(cluster: &Cluster) -> Self {
        let master =
            openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC).unwrap();
        grantpt(&master).and_then(|()| unlockpt(&master)).expect("it is ours");
        rustix::io::ioctl_fionbio(&master, true).expect("it is ours");
        let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC;
        let end = || open(ptsname(&master, Vec::new()).unwrap(), flags, Mode::empty()).unwrap();
        let mut shell = Command::new("setsid");
        shell.args(["--ctty", "env", "--default-signal", "bash", "--norc", "--noediting", "-i"]);
        shell.env("RAFTKV_SERVERS", cluster.address(0)).env("CLTRAFT", CLTRAFT).env("HISTFILE", "");
        let shell = shell.stdin(end()).stdout(end()).stderr(end()).spawn().expect("bash starts");
        ShellAtTerminal { shell, terminal: master.into(), shown: Vec::new() }
    }

    fn type_and_await(&mut self, keys: &str, wanted: &str) {
        self.shown.clear();
        self.terminal.write_all(keys.as_bytes()).expect("the terminal is open");
        await_condition(wanted, || {
            // It fails when there is nothing more to read for now.
            let _ = self.terminal.read_to_end(&mut self.shown);
            String::from_utf8_lossy(&self.shown).contains(wanted)
        });
    }
}

impl Drop for ShellAtTerminal {
    fn drop(&mut self) {
        let _ = self.shell.kill().and_then(|()| self.shell.wait());
    }
}

#[test]
fn a_command_at_a_terminal_reads_from_it_and_gets_its_keys() {
    let (cluster, mut redis) = one_node();
    let mut shell = ShellAtTerminal::start(&cluster);
    // The terminal echoes what is typed, so the awaited words are put together by the shell.
    let script = "trap \"echo int$((1))\" INT; echo pid $$ ready$((1)); \
        until [ \"$x\" = end ]; do read x </dev/tty && echo \"<$x>\"; done; exit 5";
    let line = format!("$CLTRAFT lock job --ttl 600s -- sh -c '{script}'\n");
    shell.type_and_await(&line, "ready1");
    let shown = String::from_utf8_lossy(&shell.shown);
    let pid = shown.rsplit("pid ").next().and_then(|rest| rest.split(' ').next());
    let pid: i32 = pid.and_then(|pid| pid.parse().ok()).expect("it has printed its id");
    shell.type_and_await("one\n", "<one>");
    shell.type_and_await("\x03", "int1");
    shell.type_and_await("two\n", "<two>");
    shell.type_and_await("\x1a", "Stopped");
    // The shell only waits for `cltraft`. Until the command has stopped too, it can still read a key.
    await_condition("the command to stop", || is_stopped(pid));
    assert_eq!(redis.ask("DBSIZE"), ":1");
    shell.type_and_await("fg; echo status $?\n", "lock job");
    shell.type_and_await("end\n", "status 5");
    assert_eq!(redis.ask("DBSIZE"), ":0");
}

#[test]
fn ctrl_c_ends_a_command_that_has_left_the_process_group() {
    let (cluster, _) = one_node();
    let mut shell = ShellAtTerminal::start(&cluster);
    let command = "timeout 600 sh -c 'echo ready$((1)); sleep 600'";
    shell.type_and_await(&format!("$CLTRAFT lock job -- {command}; echo status $?\n"), "ready1");
    shell.type_and_await("\x03", "status 143");
}

/// The shell blocks of `docs/guides/locks.md` that run this program.
fn examples(cluster: &Cluster, program: &str) -> Vec<Command> {
    let directory = cluster.data_dir(0).with_file_name("examples");
    fs::create_dir_all(&directory).expect("a directory");
    // A link, because a file that was just written cannot be run while another test forks.
    let _ = std::os::unix::fs::symlink("/bin/echo", directory.join("report.sh"));
    let programs = Path::new(CLTRAFT).parent().expect("a directory").display();
    let path = format!("{programs}:{}", std::env::var("PATH").unwrap_or_default());
    let blocks = include_str!("../../../docs/guides/locks.md").split("```sh\n").skip(1);
    let blocks = blocks.filter_map(|rest| rest.split("```").next());
    let shell = |block: &str| {
        let mut shell = Command::new("sh");
        shell.arg("-c").arg(format!("exec {}", block.replace("6000", &cluster.port(0))));
        shell.env("PATH", &path).env("RAFTKV_SERVERS", cluster.address(0)).current_dir(&directory);
        shell
    };
    blocks.filter(|block| block.starts_with(program)).map(shell).collect()
}

#[test]
fn the_documented_examples_of_cltraft_work() {
    let (cluster, _) = one_node();
    let printed: Vec<_> = examples(&cluster, "cltraft lock").iter_mut().map(run).collect();
    assert!(printed.iter().all(|(status, ..)| *status == Some(0)), "{printed:?}");
    assert_eq!((printed[0].1.as_str(), printed[1].1.as_str()), ("--all\n", "\n"));
    assert!(printed[2].1.trim().parse::<u64>().is_ok(), "{printed:?}");
    let (leader, token) = start(examples(&cluster, "cltraft elect").remove(0), 1);
    let (mut observer, _) = start(examples(&cluster, "cltraft observe").remove(0), 0);
    let mut line = String::new();
    BufReader::new(observer.stdout.as_mut().unwrap()).read_line(&mut line).expect("a line");
    assert_eq!(line, format!("{} host-1\n", token[0]));
    for mut child in [observer, leader] {
        signal(child.id() as i32, Signal::TERM);
        assert!(wait_for_exit(&mut child).success());
    }
}

#[test]
#[ignore = "needs redis-cli"]
fn the_documented_examples_of_redis_cli_work() {
    let (cluster, _) = one_node();
    let mut examples = examples(&cluster, "redis-cli");
    let printed = [0, 0, 1, 0].map(|example| run(&mut examples[example]).1);
    assert_eq!(printed, ["1\n", "0\n", "1\n", "2\n"]);
}
