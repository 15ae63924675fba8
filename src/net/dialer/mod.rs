//! Keeps peers connected: looks up names, connects, and tries again.
//!
//! The dialer holds one small state machine per peer and decides. The loop opens the sockets. Time
//! passes only in [`Dialer::poll`]: an event on a socket is noted at once, and the next poll acts on it.
//!
//! An *attempt* is one look-up, and one try at each address found. It ends with a connection or with
//! [`DialStep::Failed`]. Attempts go on for ever, with growing pauses. Only a message from the peer
//! resets the pause: a forwarder that accepts every connection and closes it again is no peer.
//!
//! Name servers may be silent just when a peer comes back. So the dialer also tries the peer's last
//! address: from time to time while a look-up is unanswered, and when it has failed.

mod peer;
#[cfg(test)]
mod tests;

use super::resolver::Query;
use super::tls::TlsMode;
use super::{ConnId, NetConfig, PeerAddress, ResolverConfig};
use mio::Registry;
use raftkv_util::vec_map::VecMap;
use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

/// Attempts without a pause before them: the first one, and one more at once.
const PROMPT_ATTEMPTS: u32 = 2;
/// The first pause. Jitter makes every pause shorter, by up to three fifths.
const FIRST_PAUSE: Duration = Duration::from_millis(50);

/// If an address has not answered for this long, another socket asks it too. In a storm of connections,
/// the other machine has a full queue. It accepts few connections, and drops the others silently. The
/// new socket asks at once, while the kernel would repeat the first request only after a second.
const ASKED_AGAIN_AFTER: Duration = Duration::from_millis(25);

/// After this time, an unanswered look-up is interrupted to try the last address. Then the look-up goes
/// on, and so forth.
const LAST_ADDRESS_AFTER: Duration = Duration::from_millis(200);

/// Attempts of one probe. A process that ends closes its sockets in turn, the listening one maybe last.
/// So the first attempt may still find that one open.
const PROBE_ATTEMPTS: u32 = 8;
/// Between two attempts of a probe.
const PROBE_PAUSE: Duration = Duration::from_millis(5);

/// What the loop must do for the dialer.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum DialStep {
    /// Open a socket to this address; answer with `connecting` or `connect_failed`.
    Connect { peer: u64, to: SocketAddr },
    /// Close this socket: it took too long to connect.
    Abandon { conn: ConnId },
    /// An attempt ended without a connection.
    Failed { peer: u64, refused: bool, reason: String },
}

#[derive(Debug)]
pub(super) struct Dialer {
    peers: VecMap<u64, DialedPeer>,
    resolver: ResolverConfig,
    connect_timeout: Duration,
    redial_max: Duration,
    random: fastrand::Rng,
}

#[derive(Debug)]
struct DialedPeer {
    address: PeerAddress,
    /// The dialer keeps this peer connected.
    wanted: bool,
    /// Attempts left in a probe. The first refusal ends the probe, unless a process there was just
    /// ending.
    probes_left: u32,
    /// The peer's address when it last sent a message.
    last_address: Option<IpAddr>,
    /// A connection that the peer made to us.
    attached: Option<ConnId>,
    state: DialState,
    /// Sockets of a finished dial. The next poll closes them.
    superfluous: Vec<ConnId>,
    /// Attempts in a row without a message from the peer.
    failures: u32,
    failing_since: Option<Instant>,
    /// If TLS is optional: the next connection does without.
    tries_plain: bool,
    attempt: Attempt,
    /// Why the last attempt failed; empty if it did not.
    last_problem: String,
}

/// What the attempt under way has met so far.
#[derive(Debug, Default)]
struct Attempt {
    /// An interrupted look-up. It goes on if the last address does not answer.
    interrupted: Option<Box<Query>>,
    problems: Vec<String>,
    /// Some problem was not a refusal.
    unclear: bool,
    /// A process accepted the connection while it was ending. The next attempt will show more.
    reset: bool,
}

#[derive(Debug)]
enum DialState {
    /// No attempt under way, none planned.
    Idle,
    /// The last attempt or connection has ended; the pause begins with the next poll.
    Ended,
    Pausing {
        until: Instant,
    },
    Resolving {
        query: Box<Query>,
        until: Instant,
        /// When the look-up is interrupted to try the last address.
        fallback_at: Instant,
    },
    /// Addresses to try, in order.
    Trying {
        rest: VecDeque<SocketAddr>,
    },
    Connecting(Connecting),
    Connected {
        conn: ConnId,
    },
}

#[derive(Debug)]
struct Connecting {
    /// All to the same address; the first one that connects is kept.
    conns: Vec<ConnId>,
    to: SocketAddr,
    rest: VecDeque<SocketAddr>,
    /// When to open one more.
    next: Instant,
    until: Instant,
}

impl Dialer {
    pub(super) fn new(config: &NetConfig) -> Dialer {
        let peers =
            config.peers.iter().map(|address| (address.id, DialedPeer::new(address.clone())));
        Dialer {
            peers: peers.collect(),
            resolver: config.resolver.clone(),
            connect_timeout: config.connect_timeout,
            redial_max: config.redial_max,
            random: fastrand::Rng::with_seed(config.seed),
        }
    }

    /// Keeps this peer connected from now on.
    pub(super) fn dial(&mut self, peer: u64, now: Instant) {
        let peer = self.peer(peer);
        peer.wanted = true;
        if matches!(peer.state, DialState::Idle) {
            peer.state = DialState::Pausing { until: now };
        }
    }

    /// Dials at once. A connection that the peer has made is in doubt, and so is the address that it
    /// came from.
    pub(super) fn call_back(&mut self, peer: u64, now: Instant) {
        let peer = self.peer(peer);
        peer.wanted = true;
        if peer.attached.take().is_some() {
            peer.last_address = None;
        }
        if matches!(peer.state, DialState::Idle | DialState::Ended | DialState::Pausing { .. }) {
            peer.state = DialState::Pausing { until: now };
        }
    }

    /// Skips the prompt attempts, and the shortest pause.
    pub(super) fn await_call_back(&mut self, peer: u64) {
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.failures = peer.failures.max(PROMPT_ATTEMPTS + 1);
        }
    }

    /// Adds a peer, or changes its address.
    pub(super) fn know(&mut self, address: PeerAddress) {
        match self.peers.get_mut(&address.id) {
            Some(peer) => peer.address = address,
            None => drop(self.peers.insert(address.id, DialedPeer::new(address))),
        }
    }

    /// Forgets a peer that had connected to us, has left, and that nobody will dial.
    pub(super) fn forget(&mut self, peer: u64) {
        let is_idle = |peer: &DialedPeer| {
            let is_over = matches!(peer.state, DialState::Idle) && peer.superfluous.is_empty();
            is_over && peer.attached.is_none() && !peer.wanted && peer.probes_left == 0
        };
        if self.peers.get(&peer).is_some_and(is_idle) {
            self.peers.remove(&peer);
        }
    }

    /// Whether the address of this peer is known.
    pub(super) fn has_address(&self, peer: u64) -> bool {
        self.peers.get(&peer).is_some_and(|peer| !peer.address.host.is_empty())
    }

    /// Stops keeping this peer connected. An existing connection stays.
    pub(super) fn leave(&mut self, peer: u64) {
        self.peer(peer).wanted = false;
    }

    /// Begins a few attempts, until one is refused. An attempt that is under way counts. Does nothing if
    /// the peer is connected.
    pub(super) fn probe(&mut self, peer: u64, now: Instant) {
        let peer = self.peer(peer);
        if matches!(peer.state, DialState::Connected { .. }) {
            return;
        }
        peer.probes_left = PROBE_ATTEMPTS;
        if matches!(peer.state, DialState::Idle | DialState::Ended | DialState::Pausing { .. }) {
            peer.state = DialState::Pausing { until: now };
        }
    }

    /// The peer is at this address. The dialer tries it when the peer's name leads nowhere.
    pub(super) fn remember_address(&mut self, peer: u64, address: IpAddr) {
        self.peer(peer).last_address = Some(address);
    }

    /// The peer has connected to us with this connection.
    pub(super) fn attached(&mut self, peer: u64, conn: ConnId) {
        let peer = self.peer(peer);
        peer.attached = Some(conn);
        peer.probes_left = 0;
    }

    /// The loop's answer to [`DialStep::Connect`].
    pub(super) fn connecting(&mut self, peer: u64, socket: ConnId) {
        if let DialState::Connecting(Connecting { conns, .. }) = &mut self.peer(peer).state {
            conns.push(socket);
        }
    }

    /// The other answer to [`DialStep::Connect`], at once or later.
    pub(super) fn connect_failed(&mut self, peer: u64, error: &io::Error) {
        let peer = self.peer(peer);
        if let Some(Connecting { to, rest, .. }) = peer.take_connecting(None) {
            if error.kind() == ErrorKind::ConnectionRefused {
                peer.attempt.note(format!("refused by {to}"));
            } else {
                peer.attempt.unclear(format!("{to}: {}", super::in_words(error)));
                peer.attempt.reset |= error.kind() == ErrorKind::ConnectionReset;
            }
            peer.state = DialState::Trying { rest };
        }
    }

    /// The socket is connected. Returns whether the caller should keep it: not if it was for a probe, or
    /// if another one was faster.
    pub(super) fn connected(&mut self, peer: u64, conn: ConnId) -> bool {
        let peer = self.peer(peer);
        if peer.take_connecting(Some(conn)).is_none() {
            return false;
        }
        peer.attempt.interrupted = None;
        peer.probes_left = peer.probes_left.saturating_sub(1);
        // Reset when the peer sends a message.
        peer.failures = peer.failures.saturating_add(1);
        peer.state = if peer.wanted { DialState::Connected { conn } } else { DialState::Ended };
        if !peer.wanted {
            peer.all_is_well();
        }
        peer.wanted
    }

    /// Whether to begin the next connection with TLS.
    pub(super) fn speaks_tls(&self, peer: u64, mode: TlsMode) -> bool {
        match mode {
            TlsMode::Off => false,
            TlsMode::Optional => self.peers.get(&peer).is_some_and(|peer| !peer.tries_plain),
            TlsMode::Required => true,
        }
    }

    /// The name of a peer, which its certificate must have.
    pub(super) fn name(&self, peer: u64) -> &str {
        self.peers.get(&peer).map_or("", |peer| &peer.address.name)
    }

    /// The peer has identified itself on this connection.
    pub(super) fn spoken(&mut self, peer: u64) {
        self.peer(peer).all_is_well();
    }

    /// A connection to or from this peer is gone.
    pub(super) fn closed(&mut self, peer: u64, gone: ConnId) {
        let Some(peer) = self.peers.get_mut(&peer) else { return };
        if peer.attached == Some(gone) {
            peer.attached = None;
        }
        if matches!(peer.state, DialState::Connected { conn } if conn == gone) {
            peer.last_problem = "connection lost".to_string();
            // It may not speak TLS, or may demand it.
            peer.tries_plain ^= peer.failures > 0;
            peer.state = DialState::Ended;
        }
    }

    /// Lets time pass, and appends what the loop must do.
    pub(super) fn poll(&mut self, registry: &Registry, now: Instant, steps: &mut Vec<DialStep>) {
        let (resolver, random) = (&self.resolver, &mut self.random);
        let (connect_timeout, redial_max) = (self.connect_timeout, self.redial_max);
        let mut turn = Turn { registry, now, resolver, connect_timeout, redial_max, random, steps };
        for peer in self.peers.values_mut() {
            while peer.advance(&mut turn) {}
            let superfluous = peer.superfluous.drain(..);
            turn.steps.extend(superfluous.map(|conn| DialStep::Abandon { conn }));
        }
    }

    /// When the next poll is due; `now` if there is something to handle.
    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        let due = self.peers.values().filter_map(|peer| match &peer.state {
            _ if !peer.superfluous.is_empty() => Some(now),
            DialState::Idle | DialState::Connected { .. } => None,
            DialState::Ended | DialState::Trying { .. } => Some(now),
            DialState::Pausing { .. } if peer.attached.is_some() => None,
            DialState::Pausing { until } | DialState::Resolving { until, .. } => Some(*until),
            DialState::Connecting(connecting) => Some(connecting.next.min(connecting.until)),
        });
        due.min()
    }

    /// The state of the connection to a peer, in words.
    pub(super) fn describe(&self, peer: u64, now: Instant) -> String {
        match self.peers.get(&peer) {
            Some(peer) => peer.describe(now),
            None => "not in the configuration".to_string(),
        }
    }

    /// # Panics
    /// If the peer is not known. Callers have their ids from the configuration.
    fn peer(&mut self, peer: u64) -> &mut DialedPeer {
        let known = self.peers.get_mut(&peer);
        known.unwrap_or_else(|| panic!("peer {peer} is not in the configuration"))
    }
}

/// What a peer's state machine needs for its next step.
struct Turn<'a> {
    registry: &'a Registry,
    now: Instant,
    resolver: &'a ResolverConfig,
    connect_timeout: Duration,
    redial_max: Duration,
    random: &'a mut fastrand::Rng,
    steps: &'a mut Vec<DialStep>,
}

/// A duration for a person: `0.3 s`, `12 s`.
pub fn seconds(duration: Duration) -> String {
    let ms = duration.as_millis();
    let tenths = (ms + 50) / 100;
    if tenths < 100 {
        format!("{}.{} s", tenths / 10, tenths % 10)
    } else {
        format!("{} s", (ms + 500) / 1000)
    }
}
