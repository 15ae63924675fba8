//! Resolves names to addresses, as a state machine without sockets.
//!
//! `getaddrinfo` blocks its caller and does not work in a static binary, so this crate has its own
//! look-up. A [`Lookup`] says which packet to send where ([`LookupStep::Send`]). The caller passes it
//! each packet that arrives ([`Lookup::on_packet`]), and the time with every call. The poll loop and the
//! blocking client drive the same machine, each with its own sockets.
//!
//! A name stands for several full names (search domains). The look-up asks for them in turn, and for
//! each sends A and AAAA side by side. "No such name" and "no address" lead to the next full name. An
//! error or silence of a server leads to the next server, round after round. When all servers are silent
//! the look-up fails. Then the servers are the problem, and further names would only take longer.
//!
//! Missing on purpose: TCP for truncated answers, EDNS, DNSSEC, and a cache. Every dial looks the name
//! up anew, because a restarted pod has another address.

mod config;
mod packet;

pub use config::{HOST_NAME_MAX, Hosts, NAMESERVERS_MAX, ResolvConf, SEARCH_DOMAINS_MAX};
pub use config::{is_host_name, literal};

use packet::{AddressKind, DnsAnswer};
use raftkv_util::sorting;
use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

/// The most addresses kept for one name.
pub const ADDRESSES_MAX: usize = 16;
/// The longest packet that is read, in bytes. Without EDNS servers may send 512, but some send more.
pub const PACKET_MAX: usize = 4096;
/// How long to wait for the second answer once the first one has brought addresses (RFC 8305, section
/// 3).
const SECOND_ANSWER_WAIT: Duration = Duration::from_millis(50);

/// A failure tells of so many names.
const PROBLEMS_TOLD: usize = 2;

/// What a look-up wants next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LookupStep {
    /// Send this, then ask again.
    Send { server: SocketAddr, packet: Vec<u8> },
    /// There is nothing to do until a packet arrives, or until this time.
    WaitUntil(Instant),
    /// The addresses, never none, IPv4 first.
    Done(Vec<IpAddr>),
    /// A message: the questions and their results.
    Failed(String),
}

/// The look-up of one name.
#[derive(Debug)]
pub struct Lookup {
    host: String,
    servers: Vec<SocketAddr>,
    timeout: Duration,
    tries_max: u32,
    random: fastrand::Rng,
    /// Full names still to ask for.
    names: VecDeque<String>,
    /// The full name that is being asked for.
    name: String,
    questions: [DnsQuestion; 2],
    /// The server that is asked first: the one that answered last.
    first_server: usize,
    /// When addresses of one kind are enough.
    enough_at: Option<Instant>,
    /// The names that gave no address so far, and why.
    problems: Vec<(String, NoAddress)>,
    finished: Option<Result<Vec<IpAddr>, String>>,
}

/// One of the two questions about a name.
#[derive(Debug)]
struct DnsQuestion {
    kind: AddressKind,
    /// Packets sent; also chooses the server.
    tries: u32,
    /// The servers asked, with the ids of the packets. A slow server's answer still counts after its
    /// time-out.
    sent: Vec<(SocketAddr, u16)>,
    state: Asking,
    /// What the last server did instead of answering.
    problem: String,
    /// Whether any server has said anything at all.
    heard: bool,
}

#[derive(Debug)]
enum Asking {
    ToSend,
    Sent {
        server: SocketAddr,
        until: Instant,
    },
    Answered(DnsAnswer),
    /// Every server was asked as often as allowed.
    Exhausted,
}

impl DnsQuestion {
    fn new(kind: AddressKind) -> DnsQuestion {
        let (sent, state, problem) = (Vec::new(), Asking::ToSend, String::new());
        DnsQuestion { kind, tries: 0, sent, state, problem, heard: false }
    }

    fn addresses(&self) -> &[IpAddr] {
        match &self.state {
            Asking::Answered(DnsAnswer::Addresses(addresses)) => addresses,
            _ => &[],
        }
    }

    fn settled(&self) -> bool {
        matches!(self.state, Asking::Answered(_) | Asking::Exhausted)
    }

    /// The last server did not help. Goes on to the next one, unless all were asked often enough.
    fn next_server(&mut self, problem: String, tries_max: u32) {
        self.problem = problem;
        self.state = if self.tries < tries_max { Asking::ToSend } else { Asking::Exhausted };
    }
}

impl Lookup {
    /// Begins to look up `host`: an address, a name in `hosts`, or a name to ask the servers for. `seed`
    /// determines the query ids. It must differ for every look-up, and be hard to guess.
    pub fn new(host: &str, conf: &ResolvConf, hosts: &Hosts, seed: u64) -> Lookup {
        let mut lookup = Lookup {
            host: host.to_string(),
            servers: conf.nameservers.clone(),
            timeout: conf.timeout,
            tries_max: conf.attempts * conf.nameservers.len() as u32,
            random: fastrand::Rng::with_seed(seed),
            names: VecDeque::new(),
            name: String::new(),
            questions: [DnsQuestion::new(AddressKind::A), DnsQuestion::new(AddressKind::Aaaa)],
            first_server: 0,
            enough_at: None,
            problems: Vec::new(),
            finished: None,
        };
        if let Some(address) = literal(host) {
            lookup.finished = Some(Ok(vec![address]));
        } else if !is_host_name(host) {
            lookup.finished = Some(Err(format!("{host:?} is not a host name")));
        } else {
            let known = hosts.get(host);
            if known.is_empty() {
                lookup.names = conf.candidates(host).into();
                lookup.next_name();
            } else {
                lookup.finished = Some(Ok(in_order(known)));
            }
        }
        lookup
    }

    /// The caller waits no longer than `time`, so every server is asked at least once within it. A late
    /// answer still counts.
    pub fn hurry(&mut self, time: Duration) {
        if let servers @ 2.. = self.servers.len() as u32 {
            self.timeout = self.timeout.min(time / (servers + 1));
        }
    }

    /// What to do now. Call it again after every `Send`, and after every packet.
    pub fn poll(&mut self, now: Instant) -> LookupStep {
        self.expire(now);
        loop {
            match &self.finished {
                Some(Ok(addresses)) => return LookupStep::Done(addresses.clone()),
                Some(Err(reason)) => return LookupStep::Failed(reason.clone()),
                None => {}
            }
            if let Some(step) = self.send(now) {
                return step;
            }
            if !self.conclude(now) {
                return LookupStep::WaitUntil(self.deadline(now));
            }
        }
    }

    /// Handles a packet from `from`. Ignores it if it answers no question of ours.
    pub fn on_packet(&mut self, from: SocketAddr, bytes: &[u8], now: Instant) {
        let Some(id) = packet::id(bytes).filter(|_| self.finished.is_none()) else { return };
        let tries_max = self.tries_max;
        for question in &mut self.questions {
            if question.settled() || !question.sent.contains(&(from, id)) {
                continue;
            }
            let Some(answer) = packet::read_answer(bytes, &self.name, question.kind) else {
                continue;
            };
            question.heard = true;
            if !matches!(answer, DnsAnswer::ServerFailed(_)) {
                let position = self.servers.iter().position(|server| *server == from);
                self.first_server = position.unwrap_or(self.first_server);
            }
            match answer {
                DnsAnswer::ServerFailed(word) => {
                    // If the look-up had already given up on this server, this changes nothing.
                    if matches!(question.state, Asking::Sent { server, .. } if server == from) {
                        question.next_server(format!("{from} answered {word}"), tries_max);
                    }
                }
                answer => {
                    if matches!(answer, DnsAnswer::Addresses(_)) && self.enough_at.is_none() {
                        self.enough_at = Some(now + SECOND_ANSWER_WAIT);
                    }
                    question.state = Asking::Answered(answer);
                }
            }
        }
    }

    /// A packet could not be sent to this server, or was refused there.
    pub fn on_unreachable(&mut self, server: SocketAddr, reason: &str) {
        let tries_max = self.tries_max;
        for question in &mut self.questions {
            if matches!(question.state, Asking::Sent { server: asked, .. } if asked == server) {
                question.next_server(format!("{server} cannot be asked: {reason}"), tries_max);
            }
        }
    }

    /// A message that says why the look-up takes so long: the last problem with a server.
    pub fn trouble(&self) -> Option<&str> {
        let unsettled = self.questions.iter().filter(|question| !question.settled());
        unsettled.map(|question| question.problem.as_str()).find(|problem| !problem.is_empty())
    }

    /// The server whose answer is awaited.
    pub fn asked(&self) -> Option<SocketAddr> {
        self.questions.iter().find_map(|question| match question.state {
            Asking::Sent { server, .. } => Some(server),
            _ => None,
        })
    }

    fn expire(&mut self, now: Instant) {
        let tries_max = self.tries_max;
        for question in &mut self.questions {
            if let Asking::Sent { server, until } = question.state
                && until <= now
            {
                question.next_server(format!("no answer from {server}"), tries_max);
            }
        }
    }

    fn send(&mut self, now: Instant) -> Option<LookupStep> {
        let due = |question: &&mut DnsQuestion| matches!(question.state, Asking::ToSend);
        let question = self.questions.iter_mut().find(due)?;
        let turn = self.first_server + question.tries as usize;
        let server = self.servers[turn % self.servers.len()];
        let id = self.random.u16(..);
        question.tries += 1;
        match packet::query(id, &self.name, question.kind) {
            Some(packet) => {
                question.sent.push((server, id));
                question.state = Asking::Sent { server, until: now + self.timeout };
                Some(LookupStep::Send { server, packet })
            }
            None => {
                question.state = Asking::Answered(DnsAnswer::NoSuchName);
                None
            }
        }
    }

    /// Draws the conclusion from the answers. False if there is none yet.
    fn conclude(&mut self, now: Instant) -> bool {
        let [a, aaaa] = &self.questions;
        let found: Vec<IpAddr> = a.addresses().iter().chain(aaaa.addresses()).copied().collect();
        let both = a.settled() && aaaa.settled();
        if !found.is_empty() {
            let enough = both || self.enough_at.is_some_and(|moment| moment <= now);
            if enough {
                self.finished = Some(Ok(in_order(found)));
            }
            return enough;
        }
        // NXDOMAIN applies to both kinds. Some servers wrongly return it for AAAA, but none for A.
        if !both && !matches!(a.state, Asking::Answered(DnsAnswer::NoSuchName)) {
            return false;
        }
        let silent = |q: &DnsQuestion| matches!(q.state, Asking::Exhausted) && !q.heard;
        if silent(a) && silent(aaaa) {
            self.finished = Some(Err(format!("{}: {}", self.host, a.problem)));
            return true;
        }
        let why = outcome(a, aaaa);
        self.problems.push((std::mem::take(&mut self.name), why));
        self.next_name();
        true
    }

    fn next_name(&mut self) {
        self.questions = [DnsQuestion::new(AddressKind::A), DnsQuestion::new(AddressKind::Aaaa)];
        self.enough_at = None;
        match self.names.pop_front() {
            Some(name) => self.name = name,
            None => self.finished = Some(Err(self.in_words())),
        }
    }

    /// A name has many search domains in Kubernetes. What came of most of them is no news, so it is left
    /// out.
    fn in_words(&mut self) -> String {
        sorting::sort_by(&mut self.problems, |(_, a), (_, b)| a.cmp(b));
        self.problems.dedup_by(|(_, b), (_, a)| a == b);
        if let [(_, (_, why))] = &self.problems[..] {
            return format!("{}: {why}", self.host.trim_end_matches('.'));
        }
        let told = self.problems.iter().take(PROBLEMS_TOLD);
        let told = told.map(|(name, (_, why))| format!("{name}: {why}"));
        told.collect::<Vec<_>>().join("; ")
    }

    fn deadline(&self, now: Instant) -> Instant {
        let sent = self.questions.iter().filter_map(|question| match question.state {
            Asking::Sent { until, .. } => Some(until),
            _ => None,
        });
        // If nothing was sent and nothing can be concluded, the caller asks again at once.
        sent.chain(self.enough_at).min().unwrap_or(now)
    }
}

/// Why a name has no address, in words. The number says how much that tells; less is more.
type NoAddress = (u8, String);

fn outcome(a: &DnsQuestion, aaaa: &DnsQuestion) -> NoAddress {
    let outcomes = [a, aaaa].map(|question| match &question.state {
        Asking::Exhausted => (0, question.problem.clone()),
        Asking::Answered(DnsAnswer::Truncated) => (1, TRUNCATED.to_string()),
        Asking::Answered(DnsAnswer::Alias(target)) => {
            (2, format!("it stands for {target}, and the name server gives no address of that"))
        }
        Asking::Answered(DnsAnswer::NoSuchName) => (3, "no such name".to_string()),
        _ => (4, "no address".to_string()),
    });
    let [a, aaaa] = outcomes;
    a.min(aaaa)
}

/// Only TCP could bring the whole answer.
const TRUNCATED: &str = "the answer is too long for one packet, and more is not asked for: write \
    an address, or a name that has fewer of them";

fn in_order(mut addresses: Vec<IpAddr>) -> Vec<IpAddr> {
    let mut seen = Vec::new();
    addresses.retain(|address| !seen.contains(address) && (seen.push(*address), true).1);
    let (v6, mut addresses): (Vec<_>, Vec<_>) = addresses.into_iter().partition(IpAddr::is_ipv6);
    addresses.extend(v6);
    addresses.truncate(ADDRESSES_MAX);
    addresses
}
