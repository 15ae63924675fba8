//! Real processes whose standard output or error takes nothing: the disk is full, the reader of the pipe
//! has exited, or nobody reads. A lost log line harms no process, and no data is lost silently.

use crate::support::processes::{
    Cluster, QUICK, await_condition, cltraft_at, free_ports, wait_for_exit,
};
use raftkv_config::cluster_id;
use raftkv_logging as logging;
use raftkv_node::Standing;
use raftkv_protocol::binary::frame::{MAGIC, put_frame};
use raftkv_protocol::binary::hello::{Hello, Speaker};
use rustix::fs::{OFlags, fcntl_getfl, fcntl_setfl};
use rustix::process::{Pid, Signal, kill_process};
use std::fs::File;
use std::io::{BufRead, BufReader, ErrorKind, PipeReader, PipeWriter, Read, Write, pipe};
use std::net::TcpStream;
use std::os::fd::{AsFd, OwnedFd};
use std::process::{Child, Command, Stdio};

const FILLING: u8 = b'#';

fn full_disk() -> OwnedFd {
    File::options().write(true).open("/dev/full").expect("Linux has it").into()
}

/// Returns the exit status and the standard error.
fn run_into(output: OwnedFd, command: &mut Command) -> (Option<i32>, String) {
    let ended = command.stdin(Stdio::null()).stdout(output).output().expect("the program starts");
    (ended.status.code(), String::from_utf8_lossy(&ended.stderr).into_owned())
}

fn pipe_without_reader() -> OwnedFd {
    pipe().expect("a pipe").1.into()
}

/// A full pipe, and its reader, which does not read.
fn full_pipe() -> (PipeReader, OwnedFd) {
    let (reader, writer) = pipe().expect("a pipe");
    fill(&writer);
    (reader, writer.into())
}

fn fill(mut writer: &PipeWriter) {
    let flags = fcntl_getfl(writer.as_fd()).expect("its flags");
    fcntl_setfl(writer.as_fd(), flags | OFlags::NONBLOCK).expect("it is ours");
    for piece in [&[FILLING; 4096][..], &[FILLING]] {
        while writer.write(piece).is_ok() {}
    }
    // A process that writes to this pipe blocks, unless it prevents that.
    fcntl_setfl(writer.as_fd(), flags).expect("it is ours");
}

/// What can be read now, without the bytes that filled the pipe.
fn read_now(reader: &mut PipeReader) -> String {
    let flags = fcntl_getfl(reader.as_fd()).expect("its flags");
    fcntl_setfl(reader.as_fd(), flags | OFlags::NONBLOCK).expect("it is ours");
    let mut bytes = Vec::new();
    if let Err(error) = reader.read_to_end(&mut bytes) {
        assert_eq!(error.kind(), ErrorKind::WouldBlock);
    }
    bytes.retain(|byte| *byte != FILLING);
    String::from_utf8(bytes).expect("text")
}

fn dropped(cluster: &Cluster) -> u64 {
    cluster.info(0).expect("it answers")["log_lines_dropped"].parse().expect("a number")
}

/// A node that leads and has data. It writes its log to `output`.
fn node_that_says_it_to(output: OwnedFd) -> Cluster {
    let mut cluster = Cluster::stopped(1, &QUICK);
    let mut command = cluster.command(0);
    command.stdin(Stdio::null());
    cluster.start_with_output(0, command, output);
    cluster.await_leader();
    assert_eq!(cluster.nc(0, "SET a 1\n"), "+OK\r\n");
    assert!(dropped(&cluster) > 0);
    cluster
}

/// Promise: Unwritable log lines are dropped and counted.
#[test]
fn a_node_whose_log_is_on_a_full_disk_continues_and_counts_the_missing_lines() {
    let mut cluster = node_that_says_it_to(full_disk());
    let trouble = "lines of its log are lost: stderr took no more (No space left on device)";
    assert!(cluster.nc(0, "WHY\n").contains(&format!("raft-0: {trouble}\r\n")));
    let metrics = cluster.nc(0, "GET /metrics HTTP/1.0\r\n\r\n");
    let sample = metrics.lines().find(|line| line.starts_with("raftkv_log_lines_dropped_total "));
    assert!(!sample.expect("it is counted").ends_with(" 0"), "{metrics}");
    assert_eq!(cluster.terminate(0).code(), Some(0));
    // Starts once more, from the same folder.
    let mut command = cluster.command(0);
    command.stdin(Stdio::null());
    cluster.start_with_output(0, command, full_disk());
    cluster.await_leader();
    assert_eq!(cluster.nc(0, "GET a\n"), "$1\r\n1\r\n");
}

/// Promise: Unwritable log lines are dropped and counted.
#[test]
fn a_node_whose_logs_reader_has_exited_continues() {
    let mut cluster = node_that_says_it_to(pipe_without_reader());
    assert!(cluster.nc(0, "WHY\n").contains("stderr took no more (Broken pipe)"));
    assert_eq!(cluster.terminate(0).code(), Some(0));
}

/// Promise: Unwritable log lines are dropped and counted.
#[test]
fn a_node_whose_log_nobody_reads_continues_and_later_reports_the_missing_lines() {
    let (mut reader, output) = full_pipe();
    let mut cluster = node_that_says_it_to(output.try_clone().expect("a second handle"));
    let missing = dropped(&cluster);
    // The standard library must not block either, when it prints its last message after memory or stack
    // run out.
    let flags = std::fs::read_to_string(format!("/proc/{}/fdinfo/2", cluster.process_id(0)));
    let flags = flags.expect("it runs");
    let flags = flags.lines().find_map(|line| line.strip_prefix("flags:")).expect("its flags");
    let flags = u32::from_str_radix(flags.trim(), 8).expect("a number");
    assert!(OFlags::from_bits_retain(flags).contains(OFlags::NONBLOCK), "{flags:o}");
    let why = "stderr took no more (nobody reads it, or too slowly)";
    let note = format!(" log lines were dropped: {why}\n");
    let mut said = String::new();
    await_condition("the count", || {
        said += &read_now(&mut reader);
        said.contains(&note)
    });
    let (first, _) = said.split_once(&note).expect("it is there");
    let (_, told) = first.split_once("WARN  [raftkv::lines] ").expect("it is a warning");
    let told: u64 = told.parse().expect("nothing stands before it");
    // A slow machine may have had something more to say.
    assert!(told >= missing, "{said}");
    assert!(!cluster.nc(0, "WHY\n").contains("lines of its log"));
    cluster.signal(0, Signal::HUP);
    await_condition("the lines after it", || {
        said += &read_now(&mut reader);
        said.contains("raft-0 has nothing to reload, and goes on: SIGHUP\n")
    });
    assert_eq!(dropped(&cluster), told);
    // Other processes share the open pipe, and still wait for its reader.
    assert!(!fcntl_getfl(&output).expect("its flags").contains(OFlags::NONBLOCK));
    assert_eq!(cluster.terminate(0).code(), Some(0));
}

/// Promise: Unwritable log lines are dropped and counted.
#[test]
fn a_node_whose_log_may_not_grow_continues() {
    let mut cluster = Cluster::stopped(1, &QUICK);
    let log = File::options().create(true).append(true).open(cluster.log_path(0)).unwrap();
    // Longer than any file of the node, and as long as a file may be.
    log.set_len(32 << 20).expect("a file with a hole");
    let given = cluster.command(0);
    let mut command = Command::new("bash");
    command.args(["-c", "ulimit -f $((32 << 10)); exec \"$0\" \"$@\""]).arg(given.get_program());
    command.args(given.get_args()).stdin(Stdio::null());
    cluster.start_with_output(0, command, log.into());
    cluster.await_leader();
    assert!(cluster.nc(0, "WHY\n").contains("stderr took no more (File too large)"));
    assert_eq!(cluster.terminate(0).code(), Some(0));
}

/// A disk leaves such a line if it was full when the node was killed.
/// Promise: Neither input nor a full disk splits or joins log lines.
#[test]
fn half_a_line_of_a_killed_node_is_not_joined_to_the_next() {
    let mut cluster = Cluster::stopped(1, &QUICK);
    std::fs::write(cluster.log_path(0), "half a li").expect("the file is the test's own");
    cluster.start_node(0);
    cluster.await_leader();
    let log = cluster.log(0);
    let (first, second) = log.split_once('\n').expect("it has lines");
    assert_eq!(first, "half a li");
    assert!(second.contains(" INFO  [raftkv::"), "{log}");
}

/// Anybody can send any name in a hello.
/// Promise: Neither input nor a full disk splits or joins log lines.
#[test]
fn names_from_strangers_stay_one_log_line_without_control_characters() {
    let cluster = Cluster::start(3, &["--log-level", "debug", "--cluster", "test"]);
    let leader = cluster.await_leader();
    let number = u64::from(leader == 0);
    let with_escapes = "evil\r\nraft_role:none\x1b[2J".to_string();
    let reversed = format!("evil\u{202e}{}", "\u{2028}".repeat(70));
    let peer = |name: &String| Speaker::Peer {
        node: number,
        incarnation: 7,
        name: name.clone(),
        standing: Standing::Empty,
        address: name.clone(),
        limits: None,
        nonce: None,
    };
    let client = |name: &String| Speaker::Client { name: name.clone() };
    for speaker in [peer(&with_escapes), client(&with_escapes), peer(&reversed), client(&reversed)]
    {
        let hello =
            Hello { version_min: 2, version_max: 2, cluster_id: cluster_id("test"), speaker };
        let mut bytes = MAGIC.to_vec();
        put_frame(&mut bytes, |out| hello.encode(out));
        let mut stream = cluster.connect(leader);
        stream.write_all(&bytes).expect("it is sent");
        assert!(stream.read_exact(&mut [0; 8]).is_err(), "{hello:?}");
    }
    await_condition("all to be told", || {
        cluster.log(leader).matches("malformed name\n").count() == 4
    });
    let log = cluster.log(leader);
    assert!(
        log.chars().all(|letter| letter == '\n' || logging::clean(&letter.to_string()).len() == 1)
    );
    assert_eq!(cluster.info(leader).expect("it answers")["raft_role"], "leader");
}

const CHILD: &str = "RAFTKV_TEST_PANICS";

/// Runs the next test in a process of its own, with `error` as its standard error.
fn panics(error: Stdio) -> Child {
    Command::new(std::env::current_exe().expect("it runs"))
        .args(["--exact", "cluster::lines::a_panic", "--ignored", "--nocapture"])
        .env(CHILD, "1")
        .env_remove("RUST_BACKTRACE")
        .stdout(Stdio::null())
        .stderr(error)
        .spawn()
        .expect("it starts")
}

/// Promise: Unwritable log lines are dropped and counted.
#[test]
fn a_panic_is_one_line_and_waits_for_no_reader() {
    let (_reader, writer) = full_pipe();
    assert_eq!(wait_for_exit(&mut panics(writer.into())).code(), Some(0));
    let mut child = panics(Stdio::piped());
    assert_eq!(wait_for_exit(&mut child).code(), Some(0));
    let mut said = String::new();
    child.stderr.take().expect("it is piped").read_to_string(&mut said).expect("it is text");
    assert!(
        said.starts_with(
            "dressed: thread 'cluster::lines::a_panic' panicked at tests/e2e/cluster/lines.rs:"
        ),
        "{said}"
    );
    assert!(said.ends_with(": the first line\\nthe second\n"), "{said}");
}

#[test]
#[ignore = "panics: the test before this one runs it"]
fn a_panic() {
    if std::env::var_os(CHILD).is_some() {
        logging::set_panic_hook(|line| format!("dressed: {}", logging::clean(line)));
        let panicked = std::panic::catch_unwind(|| panic!("the first line\nthe second"));
        std::process::exit(i32::from(panicked.is_ok()));
    }
}

#[test]
fn help_is_printed_as_far_as_somebody_reads_it() {
    let srvraft = || Command::new(env!("CARGO_BIN_EXE_srvraft"));
    for words in [&["--help"][..], &["--version"]] {
        let (status, said) = run_into(pipe_without_reader(), srvraft().args(words));
        assert_eq!((status, said.as_str()), (Some(0), ""));
        let (status, said) = run_into(full_disk(), srvraft().args(words));
        assert_eq!(status, Some(1));
        assert!(said.starts_with("srvraft: cannot write to standard output: No space"), "{said}");
    }
    for error in [full_disk(), pipe_without_reader()] {
        let status = srvraft().arg("--nonsense").stderr(error).status().expect("it starts");
        assert_eq!(status.code(), Some(2));
    }
}

/// The demo client of `cltraft`, observed through its port.
struct MainJob {
    child: Child,
    address: String,
}

impl MainJob {
    fn start(cluster: &Cluster, stdout: Stdio, stderr: Stdio) -> MainJob {
        let address = format!("127.0.0.1:{}", free_ports(1)[0]);
        let child = Command::new(env!("CARGO_BIN_EXE_cltraft"))
            .env_clear()
            .args(["--servers", &cluster.address(0), "--interval", "1ms", "--listen", &address])
            .stdin(Stdio::null())
            .stdout(stdout)
            .stderr(stderr)
            .spawn()
            .expect("cltraft starts");
        MainJob { child, address }
    }

    fn metric(&self, name: &str) -> Option<u64> {
        let mut stream = TcpStream::connect(&self.address).ok()?;
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").ok()?;
        let mut text = String::new();
        stream.read_to_string(&mut text).ok()?;
        let line = text.lines().find_map(|line| line.strip_prefix(name))?;
        line.trim().parse().ok()
    }

    /// Waits until it has verified a hundred values more than when it dropped its first line. Returns
    /// its standard error, if that is a pipe.
    fn goes_on_without(mut self, stream: &str) -> String {
        let dropped = format!("raftkv_client_lines_dropped_total{{stream=\"{stream}\"}}");
        await_condition("a line to be dropped", || self.metric(&dropped).is_some_and(|n| n > 0));
        let reads = self.metric("raftkv_client_reads_total").expect("it answers");
        await_condition("more values", || {
            self.metric("raftkv_client_reads_total").is_some_and(|now| now > reads + 100)
        });
        let pid = Pid::from_child(&self.child);
        kill_process(pid, Signal::TERM).expect("the process is ours");
        let mut said = String::new();
        if let Some(mut error) = self.child.stderr.take() {
            error.read_to_string(&mut said).expect("text");
        }
        assert_eq!(wait_for_exit(&mut self.child).code(), Some(0), "{said}");
        said
    }
}

/// Promise: The demo client survives blocked output; data is never dropped silently.
#[test]
fn the_main_job_keeps_verifying_when_its_lines_cannot_be_written() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let (_reader, never_read) = full_pipe();
    let no_space = "stdout took no more (No space left on device)";
    let slow = "stdout took no more (nobody reads it, or too slowly)";
    for (stdout, why) in [
        (full_disk(), no_space),
        (pipe_without_reader(), "stdout took no more (Broken pipe)"),
        (never_read.try_clone().expect("a second handle"), slow),
    ] {
        let job = MainJob::start(&cluster, stdout.into(), Stdio::piped());
        let said = job.goes_on_without("stdout");
        assert!(said.contains(&format!(" lines were dropped: {why}\nWrites: ")), "{said}");
    }
    for stderr in [full_disk(), pipe_without_reader(), never_read] {
        let job = MainJob::start(&cluster, Stdio::null(), stderr.into());
        assert_eq!(job.goes_on_without("stderr"), "");
    }
}

/// Promise: The demo client survives blocked output; data is never dropped silently.
#[test]
fn the_main_jobs_reader_learns_where_lines_are_missing() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let (mut reader, writer) = full_pipe();
    let job = MainJob::start(&cluster, writer.into(), Stdio::null());
    let dropped = "raftkv_client_lines_dropped_total{stream=\"stdout\"}";
    await_condition("lines to be dropped", || job.metric(dropped).is_some_and(|n| n > 10));
    let mut said = String::new();
    await_condition("more lines", || {
        said += &read_now(&mut reader);
        said.lines().count() > 10
    });
    let mut lines = said.lines();
    let note = lines.next().expect("more than ten");
    let slow = " lines were dropped: stdout took no more (nobody reads it, or too slowly)";
    assert!(note.ends_with(slow), "{note}");
    for line in lines {
        let known =
            ["Write operation: key = ", "Operation ", "Read operation: key = ", "Correct value "];
        assert!(known.iter().any(|start| line.starts_with(start)), "{line}");
    }
    job.goes_on_without("stdout");
}

fn cltraft(cluster: &Cluster, words: &[&str]) -> Command {
    cltraft_at(&cluster.address(0), words)
}

/// Promise: The demo client survives blocked output; data is never dropped silently.
#[test]
fn changes_wait_for_their_reader_and_none_is_missing() {
    const COUNT: usize = 3000;
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let writes: String = (0..COUNT).map(|n| format!("SET k{n} {}\n", "v".repeat(100))).collect();
    assert_eq!(cluster.nc(0, &writes).lines().count(), COUNT);
    let (reader, writer) = full_pipe();
    let mut child = cltraft(&cluster, &["changes", "--from", "1"]);
    let mut child = child.stdout(writer).stderr(Stdio::piped()).spawn().expect("cltraft starts");
    let mut said = BufReader::new(child.stderr.take().expect("it is piped"));
    said.read_line(&mut String::new()).expect("it begins");
    let mut lines = BufReader::new(reader).lines();
    for n in 0..COUNT {
        let line = lines.next().expect("it continues").expect("text");
        assert!(line.ends_with(&format!(" set k{n} {}", "v".repeat(100))), "{n}: {line}");
    }
    kill_process(Pid::from_child(&child), Signal::TERM).expect("the process is ours");
    assert_eq!(wait_for_exit(&mut child).code(), Some(0));
}

#[test]
fn a_signal_ends_changes_that_wait_for_their_reader() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    assert_eq!(cluster.nc(0, "SET a 1\n"), "+OK\r\n");
    let (_reader, writer) = full_pipe();
    let mut child = cltraft(&cluster, &["changes", "--from", "1"]);
    let mut child = child.stdout(writer).stderr(Stdio::piped()).spawn().expect("cltraft starts");
    let mut said = BufReader::new(child.stderr.take().expect("it is piped"));
    said.read_line(&mut String::new()).expect("it begins");
    kill_process(Pid::from_child(&child), Signal::TERM).expect("the process is ours");
    let mut rest = String::new();
    said.read_to_string(&mut rest).expect("text");
    // The signal may have come before there was anything to write.
    let status = wait_for_exit(&mut child).code();
    match status {
        Some(0) => assert_eq!(rest, ""),
        _ => {
            assert_eq!(status, Some(3));
            assert!(rest.contains("a signal came while it took no more"), "{rest}");
        }
    }
}

/// Promise: The demo client survives blocked output; data is never dropped silently.
#[test]
fn data_that_cannot_be_written_is_an_error() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    assert_eq!(cluster.nc(0, "SET a 1\n"), "+OK\r\n");
    for words in [&["get", "a"][..], &["scan"], &["backup", "-"], &["changes", "--from", "1"]] {
        let (status, said) = run_into(full_disk(), &mut cltraft(&cluster, words));
        assert_eq!(status, Some(3), "{words:?}: {said}");
        assert!(said.contains("No space left on device"), "{words:?}: {said}");
    }
    // Half a backup is an error, even if its reader has exited.
    let (status, said) = run_into(pipe_without_reader(), &mut cltraft(&cluster, &["backup", "-"]));
    assert_eq!(status, Some(3), "{said}");
    assert!(said.contains("no backup was made"), "{said}");
}

/// Promise: The demo client survives blocked output; data is never dropped silently.
#[test]
fn verify_ends_in_time_even_if_nobody_reads_its_progress() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let (_reader, never_read) = full_pipe();
    for stderr in [full_disk(), pipe_without_reader(), never_read] {
        let mut child = cltraft(&cluster, &["verify", "--duration", "2s"]);
        let mut child =
            child.stdout(Stdio::piped()).stderr(stderr).spawn().expect("cltraft starts");
        assert_eq!(wait_for_exit(&mut child).code(), Some(0));
        let mut said = String::new();
        child.stdout.take().expect("it is piped").read_to_string(&mut said).expect("text");
        assert!(said.starts_with("linearizable: operations "), "{said}");
    }
}
