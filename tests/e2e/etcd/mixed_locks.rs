//! Clients of all protocols compete for one lock while nodes are killed, paused and restarted.
//!
//! All leases outlast the test. So no holder has an excuse for losing the lock, and a key that is left
//! behind stops everybody.

use super::{DATA, END_HEADERS, END_STREAM, HEADERS, JSON, SETTINGS, field, number};
use crate::support::processes::{Cluster, PATIENCE, QUICK, await_condition, wait_for_exit};
use raftkv::client::{Client, ClientConfig, Lock, LockError, LockRequest};
use raftkv_util::base64;
use raftkv_util::protobuf::{put_bytes, put_number};
use rustix::process::{Pid, Signal, kill_process};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::ops::ControlFlow;
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

const TTL: Duration = Duration::from_secs(600);
const FAULTS: usize = 9;

/// Takes the lock, calls [`Contest::hold`], and releases it.
type Contender = fn(&Contest);

const CONTENDERS: [Contender; 6] =
    [library, cltraft_lock, cltraft_elect, grpc_lock, json_campaign, etcd_recipe];

struct Contest {
    servers: Vec<String>,
    holders: AtomicUsize,
    tokens: Mutex<Vec<u64>>,
}

impl Contest {
    fn config(&self) -> ClientConfig {
        ClientConfig { total_timeout: Some(PATIENCE), ..ClientConfig::new(self.servers.clone()) }
    }

    fn hold(&self, token: u64, meanwhile: impl FnOnce()) {
        assert_eq!(self.holders.fetch_add(1, SeqCst), 0, "{token} is a second holder");
        self.tokens.lock().unwrap().push(token);
        meanwhile();
        let mut client = Client::new(self.config());
        client.increment(b"turns", 1).expect("there is a leader");
        let (queue, _) = client.candidates(b"l").expect("there is a leader");
        assert_eq!(queue.first().map(|first| first.token), Some(token), "{queue:?}");
        self.holders.fetch_sub(1, SeqCst);
    }

    /// A connection to any node, on which the client often gives up before the answer comes.
    fn connect(&self) -> Option<TcpStream> {
        let stream = TcpStream::connect(fastrand::choice(&self.servers)?).ok()?;
        stream.set_read_timeout(Some(timeout())).ok()?;
        Some(stream)
    }

    fn post(&self, path: &str, body: &str) -> Option<String> {
        let (mut stream, length, mut answer) = (self.connect()?, body.len(), String::new());
        let head = format!("POST /v3/{path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n");
        let request = format!("{head}{JSON}Content-Length: {length}\r\n\r\n{body}");
        stream.write_all(request.as_bytes()).ok()?;
        stream.read_to_string(&mut answer).ok()?;
        answer.starts_with("HTTP/1.1 200").then_some(answer)
    }

    fn grpc(&self, path: &str, message: &[u8]) -> Option<Vec<u8>> {
        let frame = |kind, flags, stream: u8, payload: &[u8]| {
            [&[0, 0, payload.len() as u8, kind, flags, 0, 0, 0, stream], payload].concat()
        };
        let mut head = vec![0x83, 0x86]; // :method POST, :scheme http
        for (name, value) in [(":path", path), ("content-type", "application/grpc")] {
            head.extend([&[0, name.len() as u8], name.as_bytes()].concat());
            head.extend([&[value.len() as u8], value.as_bytes()].concat());
        }
        let request = [
            b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(),
            frame(SETTINGS, 0, 0, &[]),
            frame(HEADERS, END_HEADERS, 1, &head),
            frame(DATA, END_STREAM, 1, &[&[0, 0, 0, 0, message.len() as u8], message].concat()),
        ];
        let mut stream = self.connect()?;
        stream.write_all(&request.concat()).ok()?;
        loop {
            let mut head = [0; 9];
            stream.read_exact(&mut head).ok()?;
            let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
            stream.read_exact(&mut payload).ok()?;
            match head[3] {
                DATA => return Some(payload.split_off(5)),
                HEADERS if head[4] & END_STREAM != 0 => return None,
                _ => {}
            }
        }
    }

    /// Runs `turn` with a new lease, and revokes that afterwards.
    fn with_lease(&self, turn: impl FnOnce(u64)) {
        let mut client = Client::new(self.config());
        let lease = client.grant_lease(TTL).expect("there is a leader");
        turn(lease);
        client.end_lease(lease).expect("there is a leader");
    }

    /// Runs `cltraft`, which prints its token when it has the lock.
    fn cltraft(&self, words: &[&str]) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_cltraft"));
        command.env("RAFTKV_SERVERS", self.servers.join(","));
        command.args(["--timeout", "30s", "--ttl", "600s"]).args(words);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let mut token = String::new();
        BufReader::new(child.stdout.as_mut().unwrap()).read_line(&mut token).expect("a line");
        self.hold(token.trim().parse().expect("a token"), || ());
        kill_process(Pid::from_child(&child), Signal::TERM).expect("it runs");
        wait_for_exit(&mut child);
    }
}

/// Who gives up loses its place. So some attempts wait for as long as a busy machine may need.
fn timeout() -> Duration {
    let short = Duration::from_millis(1 << fastrand::u32(0..8));
    if fastrand::u32(0..3) == 0 { PATIENCE } else { short }
}

/// Clients of etcd repeat a call that has failed, with the same lease.
fn insist<T>(mut attempt: impl FnMut() -> Option<T>) -> T {
    let mut answer = None;
    await_condition("a call to succeed", || {
        answer = attempt();
        answer.is_some()
    });
    answer.expect("the condition held")
}

fn library(contest: &Contest) {
    let lock = insist(|| {
        let wait = Some(timeout() - Duration::from_millis(1));
        let request = LockRequest { name: b"l", value: b"", ttl: TTL, wait };
        let sleep = |duration| {
            std::thread::sleep(duration);
            ControlFlow::Continue(())
        };
        match Lock::acquire(&contest.config(), &request, sleep) {
            Err(LockError::NotInTime) => None,
            lock => Some(lock.expect("there is a leader")),
        }
    });
    contest.hold(lock.token(), || ());
    lock.release().expect("there is a leader");
}

fn cltraft_lock(contest: &Contest) {
    contest.cltraft(&["lock", "l", "--", "sh", "-c", "echo $RAFTKV_LOCK_TOKEN; read line"]);
}

fn cltraft_elect(contest: &Contest) {
    contest.cltraft(&["elect", "l", "value"]);
}

fn grpc_lock(contest: &Contest) {
    contest.with_lease(|lease| {
        let (mut lock, mut unlock) = (Vec::new(), Vec::new());
        put_bytes(&mut lock, 1, b"l");
        put_number(&mut lock, 2, lease);
        let key = field(&insist(|| contest.grpc("/v3lockpb.Lock/Lock", &lock)), 2);
        let range = format!(r#"{{"key":"{}"}}"#, base64::encode(&key));
        contest
            .hold(number(&insist(|| contest.post("kv/range", &range)), "create_revision"), || ());
        put_bytes(&mut unlock, 1, &key);
        insist(|| contest.grpc("/v3lockpb.Lock/Unlock", &unlock));
    });
}

fn json_campaign(contest: &Contest) {
    contest.with_lease(|lease| {
        let campaign = format!(r#"{{"name":"bA==","lease":"{lease}"}}"#);
        let token = number(&insist(|| contest.post("election/campaign", &campaign)), "rev");
        let key = base64::encode(format!("l/{lease:x}").as_bytes());
        let leader = format!(r#""leader":{{"key":"{key}","rev":{token},"lease":"{lease}"}}"#);
        let proclaim = format!(r#"{{{leader},"value":"dg=="}}"#);
        contest.hold(token, || drop(insist(|| contest.post("election/proclaim", &proclaim))));
        insist(|| contest.post("election/resign", &format!("{{{leader}}}")));
    });
}

/// Queues by itself, as etcd's `concurrency` package does, and rewrites its key while it waits.
fn etcd_recipe(contest: &Contest) {
    contest.with_lease(|lease| {
        let key = base64::encode(format!("l/{lease:x}").as_bytes());
        let put = format!(r#"{{"key":"{key}","lease":"{lease}"}}"#);
        let first = r#"{"key":"bC8=","range_end":"bDA=","limit":1,"sort_order":1,"sort_target":2}"#;
        let first = insist(|| {
            contest.post("kv/put", &put)?;
            contest.post("kv/range", first).filter(|first| first.contains(&key))
        });
        contest.hold(number(&first, "create_revision"), || ());
    });
}

/// Each kind of fault hits the leader twice and a follower once.
fn fault(cluster: &mut Cluster, number: usize) {
    let node = (cluster.await_leader() + usize::from(number >= 6)) % 3;
    match number % 3 {
        0 => cluster.kill(node),
        1 => cluster.pause(node),
        _ => drop(cluster.terminate(node)),
    }
    cluster.await_leader_among(&[(node + 1) % 3, (node + 2) % 3]);
    match number % 3 {
        1 => cluster.resume(node),
        _ => cluster.start_node(node),
    }
}

/// Ends the contest also when an assertion fails.
struct Ends<'a>(&'a AtomicBool);

impl Drop for Ends<'_> {
    fn drop(&mut self) {
        self.0.store(true, SeqCst);
    }
}

/// Promise: A lock has one holder across all protocols, and its tokens rise.
#[test]
fn clients_of_all_protocols_hold_a_lock_one_at_a_time_under_faults() {
    let cluster = Cluster::start(3, &QUICK);
    cluster.await_leader();
    let servers = (0..3).map(|node| cluster.address(node)).collect();
    let contest = Contest { servers, holders: AtomicUsize::new(0), tokens: Mutex::default() };
    let (is_over, turns) = (AtomicBool::new(false), CONTENDERS.map(|_| AtomicUsize::new(0)));
    let cluster = std::thread::scope(|scope| {
        let _ends = Ends(&is_over);
        // After a failure the cluster is dropped here, which ends the waits of all contenders.
        let mut cluster = cluster;
        let contenders = CONTENDERS.iter().zip(&turns).map(|(contender, turns)| {
            scope.spawn(|| {
                while !is_over.load(SeqCst) {
                    contender(&contest);
                    turns.fetch_add(1, SeqCst);
                }
            })
        });
        let contenders: Vec<_> = contenders.collect();
        for number in 0..FAULTS {
            fault(&mut cluster, number);
            let before = turns.each_ref().map(|turns| turns.load(SeqCst));
            await_condition("every contender to have its turn", || {
                assert!(contenders.iter().all(|one| !one.is_finished()), "a contender has failed");
                turns.iter().zip(before).all(|(turns, before)| turns.load(SeqCst) > before)
            });
        }
        is_over.store(true, SeqCst);
        await_condition("the last turns", || contenders.iter().all(|one| one.is_finished()));
        cluster
    });
    let tokens = contest.tokens.into_inner().unwrap();
    assert!(tokens.is_sorted_by(|one, next| one < next), "{tokens:?}");
    assert_eq!(cluster.client().candidates(b"l").expect("there is a leader").0, []);
}
