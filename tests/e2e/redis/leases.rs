//! Leases, locks and elections on real clusters, with Redis's protocol, the client library and
//! `cltraft`.

use crate::support::processes::{Cluster, PATIENCE, QUICK, STEADY, cltraft, run};
use crate::support::resp::Resp;
use raftkv::client::{ClientConfig, Lock, LockError, LockRequest};
use std::io::{BufRead, BufReader, Read};
use std::ops::ControlFlow;
use std::process::Stdio;
use std::sync::Mutex;
use std::time::{Duration, Instant};

fn config(cluster: &Cluster) -> ClientConfig {
    let servers = (0..cluster.size()).map(|node| cluster.address(node));
    ClientConfig { total_timeout: Some(PATIENCE), ..ClientConfig::new(servers) }
}

/// While the leader is killed again and again, no two clients have the lock at the same time, and the
/// tokens rise.
#[test]
fn a_lock_has_one_holder_at_a_time_whatever_happens_to_the_leader() {
    const WORKERS: usize = 4;
    const TURNS: usize = 5;
    let mut cluster = Cluster::start(3, &QUICK);
    cluster.await_leader();
    let config = config(&cluster);
    let holders = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        let work = || {
            for _ in 0..TURNS {
                let request = LockRequest {
                    name: b"job",
                    value: b"",
                    ttl: Duration::from_secs(5),
                    wait: None,
                };
                let pause = |duration| {
                    std::thread::sleep(duration);
                    ControlFlow::Continue(())
                };
                let lock = Lock::acquire(&config, &request, pause).expect("it comes in the end");
                let began = Instant::now();
                std::thread::sleep(Duration::from_millis(50));
                assert!(Instant::now() < lock.safe_until());
                holders.lock().unwrap().push((lock.token(), began, Instant::now()));
                lock.release().expect("there is a leader");
            }
        };
        let workers: Vec<_> = (0..WORKERS).map(|_| scope.spawn(work)).collect();
        while !workers.iter().all(|worker| worker.is_finished()) {
            let leader = cluster.await_leader();
            std::thread::sleep(Duration::from_millis(300));
            cluster.kill(leader);
            cluster.start_node(leader);
        }
    });
    let mut holders = holders.into_inner().unwrap();
    assert_eq!(holders.len(), WORKERS * TURNS);
    holders.sort();
    for pair in holders.windows(2) {
        let ((one, _, ended), (next, began, _)) = (pair[0], pair[1]);
        assert!(one < next && ended <= began, "{one} and {next}");
    }
}

#[test]
fn a_lock_that_others_have_is_waited_for_as_long_as_the_caller_wants() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let config = config(&cluster);
    let acquire = |wait| {
        let request = LockRequest { name: b"job", value: b"me", ttl: Duration::from_secs(5), wait };
        Lock::acquire(&config, &request, |duration| {
            std::thread::sleep(duration);
            ControlFlow::Continue(())
        })
    };
    let first = acquire(None).expect("nobody else wants it");
    let waits = Some(Duration::from_millis(100));
    assert!(matches!(acquire(waits), Err(LockError::NotInTime)));
    let mut client = Resp::connect(&cluster, 0);
    assert_eq!(client.ask("DBSIZE"), ":1", "who gives up leaves nothing behind");
    first.release().expect("there is a leader");
    assert_eq!((client.ask("DBSIZE"), client.ask("LEASE LIST")), (":0".into(), "[]".into()));
    acquire(waits).expect("it is free").release().expect("there is a leader");
}

#[test]
fn cltraft_runs_a_command_while_it_has_the_lock() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let lock = |words: &[&str]| run(&mut cltraft(&cluster, &[&["lock", "job"], words].concat()));
    let (status, token, _) = lock(&["--", "sh", "-c", "echo $RAFTKV_LOCK_TOKEN; exit 7"]);
    assert_eq!(status, Some(7), "that of the command");
    let (_, next, _) = lock(&["--", "sh", "-c", "echo $RAFTKV_LOCK_TOKEN"]);
    let number = |text: &str| text.trim().parse::<u64>().expect("a token");
    assert!(number(&token) < number(&next));
    assert_eq!(lock(&["--", "/no/such/program"]).0, Some(127));
    let mut holder = cltraft(&cluster, &["lock", "job", "--", "sh", "-c", "echo held; read x"]);
    let mut holder =
        holder.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it starts");
    let mut line = String::new();
    let mut said = BufReader::new(holder.stdout.take().expect("a pipe"));
    said.read_line(&mut line).expect("a line");
    let (status, _, error) = lock(&["--wait", "100ms", "--", "true"]);
    assert_eq!((status, error.as_str()), (Some(1), "job: others have the lock\n"));
    drop(holder.stdin.take());
    assert_eq!(lock(&["--", "true"]).0, Some(0));
    assert!(holder.wait().expect("it ends").code().is_some());
}

/// Nobody else can have the lock before the command has ended.
#[test]
fn cltraft_ends_the_command_before_the_lock_can_be_lost() {
    let mut cluster = Cluster::start(3, &STEADY);
    cluster.await_leader();
    let deaf = "trap 'echo told' TERM; echo held; while :; do sleep 0.05; done";
    let words = ["lock", "job", "--ttl", "3s", "--", "sh", "-c", deaf];
    let mut holder = cltraft(&cluster, &words);
    holder.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut holder = holder.spawn().expect("it starts");
    let lines = |pipe: Box<dyn Read>| BufReader::new(pipe).lines().map(|line| line.expect("text"));
    let mut said = lines(Box::new(holder.stdout.take().expect("a pipe")));
    let mut errors = lines(Box::new(holder.stderr.take().expect("a pipe")));
    assert_eq!(said.next().as_deref(), Some("held"));
    let began = Instant::now();
    (0..3).for_each(|node| cluster.kill(node));
    assert!(errors.any(|line| line.starts_with("the command is killed")));
    assert!(began.elapsed() < Duration::from_secs(3), "{:?}", began.elapsed());
    assert_eq!(said.next().as_deref(), Some("told"));
    assert_eq!(holder.wait().expect("it ends").code(), Some(128 + 9));
}

#[test]
fn cltraft_shows_who_leads_an_election() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let start = |words: &[&str]| {
        let mut child = cltraft(&cluster, words).stdout(Stdio::piped()).spawn().expect("it starts");
        let said = BufReader::new(child.stdout.take().expect("a pipe"));
        (child, said.lines().map(|line| line.expect("text")))
    };
    let stop = |child: &mut std::process::Child| {
        let id = rustix::process::Pid::from_child(child);
        rustix::process::kill_process(id, rustix::process::Signal::TERM).expect("it runs");
        assert_eq!(child.wait().expect("it ends").code(), Some(0));
    };
    let (mut observer, mut seen) = start(&["observe", "boss"]);
    let (mut one, mut tokens) = start(&["elect", "boss", "one"]);
    let token = tokens.next().expect("a token");
    assert_eq!(seen.next(), Some(format!("{token} one")));
    let (mut two, mut tokens) = start(&["elect", "boss", "two"]);
    stop(&mut one);
    let token = tokens.next().expect("a token");
    assert_eq!(seen.next(), Some(format!("{token} two")));
    stop(&mut two);
    stop(&mut observer);
}
