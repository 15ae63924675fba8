//! The steps from a name to a connection, for one peer.

use super::{
    ASKED_AGAIN_AFTER, Attempt, Connecting, DialState, DialStep, DialedPeer, FIRST_PAUSE,
    LAST_ADDRESS_AFTER, PROBE_PAUSE, PROMPT_ATTEMPTS, Turn, seconds,
};
use crate::resolver::{Query, ResolveState};
use crate::{ConnId, DNS_TOKEN, PeerAddress};
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

impl Turn<'_> {
    /// The pause after this many failed attempts.
    fn pause(&mut self, failures: u32) -> Duration {
        let Some(doublings) = failures.checked_sub(PROMPT_ATTEMPTS) else { return Duration::ZERO };
        let longest = FIRST_PAUSE
            .saturating_mul(1 << doublings.min(20))
            .min(self.redial_max.max(FIRST_PAUSE));
        longest.mul_f64(1.0 - 0.6 * self.random.f64())
    }
}

impl Attempt {
    /// Notes a problem once, as the last address may be tried many times.
    pub fn note(&mut self, problem: String) {
        if self.problems.last() != Some(&problem) {
            self.problems.push(problem);
        }
    }

    pub fn unclear(&mut self, problem: String) {
        self.note(problem);
        self.unclear = true;
    }
}

impl DialedPeer {
    pub fn new(address: PeerAddress) -> DialedPeer {
        DialedPeer {
            address,
            wanted: false,
            probes_left: 0,
            last_address: None,
            attached: None,
            state: DialState::Idle,
            superfluous: Vec::new(),
            failures: 0,
            failing_since: None,
            tries_plain: false,
            attempt: Attempt::default(),
            last_problem: String::new(),
        }
    }

    /// Takes the next step if it is due. Returns `false` if there is nothing to do but wait.
    pub fn advance(&mut self, turn: &mut Turn) -> bool {
        match &mut self.state {
            DialState::Idle | DialState::Connected { .. } => false,
            DialState::Ended if self.wanted => {
                self.state = DialState::Pausing { until: turn.now + turn.pause(self.failures) };
                true
            }
            DialState::Ended if self.probes_left > 0 => {
                self.state = DialState::Pausing { until: turn.now + PROBE_PAUSE };
                true
            }
            DialState::Ended => {
                self.state = DialState::Idle;
                false
            }
            DialState::Pausing { .. } if !self.wanted && self.probes_left == 0 => {
                self.state = DialState::Idle;
                false
            }
            // The peer has connected to us.
            DialState::Pausing { .. } if self.attached.is_some() => false,
            DialState::Pausing { until } if *until <= turn.now => self.begin_attempt(turn),
            DialState::Pausing { .. } => false,
            DialState::Resolving { query, until, fallback_at } => {
                match query.drive(turn.registry, turn.now) {
                    ResolveState::Pending(_)
                        if *fallback_at <= turn.now && self.last_address.is_some() =>
                    {
                        self.interrupt_look_up()
                    }
                    ResolveState::Pending(next) => {
                        let fallback_at = self.last_address.map_or(next, |_| *fallback_at);
                        *until = next.min(fallback_at);
                        false
                    }
                    ResolveState::Done(found) => self.try_addresses(found),
                    ResolveState::Failed(reason) => {
                        self.attempt.unclear(reason);
                        self.try_addresses(Vec::new())
                    }
                }
            }
            DialState::Trying { rest } => match rest.pop_front() {
                Some(to) => {
                    let (rest, until) = (std::mem::take(rest), turn.now + turn.connect_timeout);
                    let (conns, next) = (Vec::new(), turn.now);
                    self.state = DialState::Connecting(Connecting { conns, to, rest, next, until });
                    true
                }
                None => match self.attempt.interrupted.take() {
                    Some(query) => self.resolve(query, turn.now),
                    None => self.end_attempt(turn),
                },
            },
            DialState::Connecting(connecting) if connecting.until <= turn.now => {
                self.give_up_connecting(turn)
            }
            DialState::Connecting(connecting) => {
                if connecting.next <= turn.now {
                    connecting.next = turn.now + ASKED_AGAIN_AFTER;
                    let to = connecting.to;
                    turn.steps.push(DialStep::Connect { peer: self.address.id, to });
                }
                false
            }
        }
    }

    fn begin_attempt(&mut self, turn: &mut Turn) -> bool {
        let seed = turn.random.u64(..);
        let query = Query::new(&self.address.host, turn.resolver, seed, DNS_TOKEN);
        self.attempt = Attempt::default();
        self.resolve(Box::new(query), turn.now)
    }

    fn resolve(&mut self, query: Box<Query>, now: Instant) -> bool {
        self.state =
            DialState::Resolving { query, until: now, fallback_at: now + LAST_ADDRESS_AFTER };
        true
    }

    /// Interrupts a look-up. Answers that arrive meanwhile wait in its sockets.
    fn interrupt_look_up(&mut self) -> bool {
        if let DialState::Resolving { query, .. } =
            std::mem::replace(&mut self.state, DialState::Idle)
        {
            self.attempt.interrupted = Some(query);
        }
        self.try_addresses(Vec::new())
    }

    /// Tries the addresses that the look-up found. If the dialer keeps this peer connected, these are
    /// enough: the peer may have moved. A probe also tries the last address, because the process that
    /// may have ended was there.
    fn try_addresses(&mut self, mut found: Vec<IpAddr>) -> bool {
        if found.is_empty() || !self.wanted {
            found.extend(self.last_address.filter(|last| !found.contains(last)));
        }
        let port = self.address.port;
        let rest = found.into_iter().map(|ip| SocketAddr::new(ip, port)).collect();
        self.state = DialState::Trying { rest };
        true
    }

    fn give_up_connecting(&mut self, turn: &mut Turn) -> bool {
        let Some(Connecting { to, rest, .. }) = self.take_connecting(None) else { return false };
        self.attempt.unclear(format!("no answer from {to} for {}", seconds(turn.connect_timeout)));
        self.state = DialState::Trying { rest };
        true
    }

    fn end_attempt(&mut self, turn: &mut Turn) -> bool {
        let Attempt { problems, unclear, reset, .. } = std::mem::take(&mut self.attempt);
        self.last_problem = problems.join("; ");
        self.failures = self.failures.saturating_add(1);
        self.failing_since.get_or_insert(turn.now);
        self.probes_left = if reset { self.probes_left.saturating_sub(1) } else { 0 };
        self.state = DialState::Ended;
        let (peer, reason) = (self.address.id, self.last_problem.clone());
        turn.steps.push(DialStep::Failed { peer, refused: !unclear, reason });
        true
    }

    /// Ends the dial. The next poll closes all its sockets but `kept`.
    pub fn take_connecting(&mut self, kept: Option<ConnId>) -> Option<Connecting> {
        match std::mem::replace(&mut self.state, DialState::Idle) {
            DialState::Connecting(connecting) => {
                let others = connecting.conns.iter().filter(|conn| Some(**conn) != kept);
                self.superfluous.extend(others);
                Some(connecting)
            }
            other => {
                self.state = other;
                None
            }
        }
    }

    pub fn all_is_well(&mut self) {
        self.failures = 0;
        self.failing_since = None;
        self.last_problem.clear();
    }

    pub fn describe(&self, now: Instant) -> String {
        let failing = match self.failing_since {
            Some(since) => format!(" for {}", seconds(now.saturating_duration_since(since))),
            None => String::new(),
        };
        let problem =
            if self.last_problem.is_empty() { "not connected" } else { &self.last_problem };
        match &self.state {
            // The kernel also accepts connections for a process that hangs.
            DialState::Connected { .. } => "its port is open, waiting for its answer".to_string(),
            _ if self.attached.is_some() => "connected".to_string(),
            DialState::Idle | DialState::Ended => format!("{problem}{failing}"),
            DialState::Pausing { until } => {
                let pause = seconds(until.saturating_duration_since(now));
                format!("{problem}{failing}, next try in {pause}")
            }
            DialState::Resolving { query, .. } => match query.trouble() {
                Some(trouble) => format!("resolving {}: {trouble}{failing}", self.address.host),
                None => format!("resolving {}{failing}", self.address.host),
            },
            DialState::Trying { .. } => format!("connecting to {}", self.address.host),
            DialState::Connecting(connecting) => {
                format!("connecting to {}{failing}", connecting.to)
            }
        }
    }
}
