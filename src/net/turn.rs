//! What happens inside [`Net::wait`]: timers, socket events, reading, and the ends of connections.

use super::buffer::Flushed;
use super::connection::{BULK_BYTES_MIN, BufferLimits, Connection, Phase, ReadEnd};
use super::dialer::{DialStep, seconds};
use super::listener::Acceptor;
use super::{
    CLIENT_LISTENERS_TOKEN, CLOSED_BY_OTHER_SIDE, ConnId, DNS_TOKEN, EVENTS_PER_POLL, Entrance,
    HTTP_CONNECTIONS_MAX, HTTP_LISTENER_TOKEN, LISTENER_TOKEN, Net, NetEvent, SIGNAL_TOKEN,
    WAKE_TOKEN, in_words,
};
use mio::event::Event;
use raftkv_host::sockets::TcpStream;
use raftkv_host::{self as host, return_if_simulated};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// Bytes read from one connection per turn, so that a busy one does not delay the others.
const READ_PER_TURN: usize = 256 * 1024;
/// Bytes read from all clients together per turn. A turn cannot process more, and in an inbox it would
/// only cost memory. Bytes that stay in the sockets slow down their senders. Peers are always read.
const CLIENTS_READ_PER_TURN: usize = 4 * 1024 * 1024;
/// Connections to the listener for HTTP accepted in one turn. All of them are read before the next ones
/// can replace them.
const HTTP_ACCEPTS_PER_TURN: usize = HTTP_CONNECTIONS_MAX / 4;
/// TLS handshakes continued in one turn. Each takes about a third of a millisecond with a client's
/// certificate, so a storm of them delays no heartbeat.
const HANDSHAKES_PER_TURN: usize = 20;
/// Connections are checked for time-outs at most this often per silent timeout.
const SWEEPS_PER_TIMEOUT: u32 = 16;

/// What the poll says about a connection.
#[derive(Clone, Copy)]
struct Readiness {
    is_readable: bool,
    is_writable: bool,
    is_read_closed: bool,
    is_error: bool,
}

impl Readiness {
    #[inline]
    fn of(event: &Event) -> Self {
        Readiness {
            is_readable: event.is_readable(),
            is_writable: event.is_writable(),
            is_read_closed: event.is_read_closed(),
            is_error: event.is_error(),
        }
    }
}

/// A busy node waits and reads in less time, and so saves a second poll.
const PAUSE_MIN: Duration = Duration::from_millis(1);

impl Net {
    /// Waits for events, at most until `deadline`, and replaces the content of `events` with them. May
    /// return early without events. `now` is the time of the call.
    ///
    /// The kernel counts in milliseconds. It wakes up less than one after the deadline and never before
    /// it, so a caller that waits for a tick need not spin.
    pub fn wait(
        &mut self,
        deadline: Instant,
        now: Instant,
        events: &mut Vec<NetEvent>,
    ) -> io::Result<()> {
        let timeout = self.prepare_wait(deadline, now);
        self.wait_for(timeout, events)
    }

    /// Whether a wait would end at once. It takes no event.
    #[cfg(feature = "server")]
    pub fn has_input(&self) -> bool {
        use rustix::event::{PollFd, PollFlags, Timespec, poll};
        return_if_simulated!(|_| true);
        let mut watched = [PollFd::new(self.poll.registry(), PollFlags::IN)];
        self.has_work() || poll(&mut watched, Some(&Timespec::default())) != Ok(0)
    }

    /// The first half of [`Net::wait`]. Returns how long the poll may block.
    #[inline]
    pub fn prepare_wait(&mut self, deadline: Instant, now: Instant) -> Duration {
        self.now = now;
        self.free_slots();
        self.run_timers();
        self.admit();
        self.next_deadline(deadline).saturating_duration_since(now)
    }

    /// The second half. A simulator has let the time pass before it calls this.
    pub fn wait_for(&mut self, timeout: Duration, events: &mut Vec<NetEvent>) -> io::Result<()> {
        events.clear();
        let now = self.now;
        let busy = now.saturating_duration_since(self.woke);
        let is_full = self.poll(timeout)?;
        self.woke = host::now();
        let idle = self.woke.saturating_duration_since(now);
        self.acceptors().for_each(|acceptor| acceptor.earn(busy, idle));
        self.accept_clients();
        self.accept_http();
        let has_read_peer = self.read();
        if has_read_peer && (is_full || host::now().saturating_duration_since(now) >= PAUSE_MIN) {
            self.read_late_clients()?;
        }
        events.append(&mut self.queued);
        Ok(())
    }

    fn accept_clients(&mut self) {
        self.accept(None);
        for at in 0..self.client_acceptors.len() {
            self.accept(Some(at));
        }
    }

    /// If the process has paused after its poll, a peer's bytes may be newer than those of clients that
    /// the poll has not reported. A message must not overtake the subscription to it in this way.
    fn read_late_clients(&mut self) -> io::Result<()> {
        let mut next_turn = std::mem::take(&mut self.readable);
        for _ in 0..=self.connections.len() / EVENTS_PER_POLL {
            if !self.poll(Duration::ZERO)? {
                break;
            }
        }
        self.accept_clients();
        let connections = &self.connections;
        let is_peer = |conn: &mut ConnId| {
            connections.get(conn.slot as usize).is_some_and(|it| it.peer.is_some())
        };
        next_turn.extend(self.readable.extract_if(.., is_peer));
        self.read();
        next_turn.append(&mut self.readable);
        self.readable = next_turn;
        Ok(())
    }

    /// Frees the slots of connections that were closed before this turn.
    fn free_slots(&mut self) {
        for slot in self.closed.drain(..) {
            self.connections.remove(slot);
        }
    }

    #[inline]
    fn has_work(&self) -> bool {
        let mut others = self.http_acceptor.iter().chain(&self.client_acceptors);
        let may_accept = self.acceptor.has_work() || others.any(Acceptor::has_work);
        !self.queued.is_empty() || !self.readable.is_empty() || may_accept
    }

    fn next_deadline(&self, deadline: Instant) -> Instant {
        if self.has_work() {
            return self.now;
        }
        let others = || self.http_acceptor.iter().chain(&self.client_acceptors);
        let accepting = self.acceptor.deadline(self.now);
        let accepting_others = others().filter_map(|acceptor| acceptor.deadline(self.now)).min();
        let dialing = self.dialer.deadline(self.now);
        let timers = [self.sweep_at, accepting, accepting_others, dialing];
        timers.into_iter().flatten().fold(deadline, Instant::min)
    }

    fn run_timers(&mut self) {
        let now = self.now;
        self.acceptors().for_each(|acceptor| acceptor.on_time(now));
        self.sweep();
        let mut steps = Vec::new();
        loop {
            self.dialer.poll(self.poll.registry(), self.now, &mut steps);
            if steps.is_empty() {
                break;
            }
            steps.drain(..).for_each(|step| self.on_dial_step(step));
        }
    }

    fn acceptors(&mut self) -> impl Iterator<Item = &mut Acceptor> {
        let for_clients = &mut self.client_acceptors;
        std::iter::once(&mut self.acceptor).chain(&mut self.http_acceptor).chain(for_clients)
    }

    /// Returns whether the kernel may have had more events than one poll takes.
    fn poll(&mut self, timeout: Duration) -> io::Result<bool> {
        return_if_simulated!(|host| {
            host.take_events().into_iter().for_each(|event| self.on_simulated_event(event));
            Ok(false)
        });
        match self.poll.poll(&mut self.ready, Some(timeout)) {
            Ok(()) => self.on_events(),
            // A signal interrupted the wait. Its byte is in the pipe for the next time.
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
        Ok(self.ready.iter().count() == EVENTS_PER_POLL)
    }

    #[cfg(feature = "simulation")]
    fn on_simulated_event(&mut self, event: host::simulation::Event) {
        use host::simulation::Event;
        match event {
            Event::Dialled => self.acceptor.ready = true,
            Event::Signal(number) => self.queued.push(NetEvent::Signal(number)),
            Event::Socket { token, has_hung_up, has_failed } => {
                let event = Readiness {
                    is_readable: true,
                    is_writable: true,
                    is_read_closed: has_hung_up,
                    is_error: has_failed,
                };
                self.on_connection_event(ConnId::from_token(mio::Token(token)), event);
            }
        }
    }

    fn on_events(&mut self) {
        let ready = std::mem::replace(&mut self.ready, mio::Events::with_capacity(0));
        ready.iter().for_each(|event| self.on_event(event));
        self.ready = ready;
    }

    fn on_event(&mut self, event: &Event) {
        match event.token() {
            LISTENER_TOKEN => self.acceptor.ready = true,
            HTTP_LISTENER_TOKEN => {
                self.http_acceptor.iter_mut().for_each(|acceptor| acceptor.ready = true);
            }
            CLIENT_LISTENERS_TOKEN => {
                self.client_acceptors.iter_mut().for_each(|acceptor| acceptor.ready = true);
            }
            SIGNAL_TOKEN => self.queued.extend(self.signals.pending().map(NetEvent::Signal)),
            // The dialer checks its sockets in every turn.
            DNS_TOKEN => {}
            WAKE_TOKEN => host::aio::note_wake_up(),
            token => self.on_connection_event(ConnId::from_token(token), Readiness::of(event)),
        }
    }

    fn on_connection_event(&mut self, conn: ConnId, event: Readiness) {
        // The event may have waited since the poll before this one, however long the turn was.
        let earliest = self.woke;
        let Some(connection) = self.get(conn) else { return };
        if connection.phase == Phase::Connecting {
            return self.finish_connecting(conn);
        }
        if event.is_readable || event.is_read_closed || event.is_error {
            connection.may_read = true;
            connection.may_end |= event.is_read_closed || event.is_error;
            if connection.may_end {
                connection.hung_up_at.get_or_insert(earliest);
            }
            if event.is_error && !connection.wants_reading() {
                // This connection is not being read, so reading cannot find the error.
                if let Some(error) = connection.pending_error() {
                    return self.fail(conn, &error);
                }
            }
            self.list_readable(conn);
        }
        if event.is_writable {
            self.flush(conn);
        }
    }

    // Accepting and dialing.

    /// Accepts connections, and reads at once what they have sent, before the kernel watches the socket.
    /// So a connection that was reset in the queue is closed at once.
    /// `at` is a place among the optional listeners, or `None` for the main one.
    fn accept(&mut self, at: Option<usize>) {
        loop {
            let is_full = self.inbound >= self.config.connections_max;
            let replaced = self.newcomers.first().copied().filter(|_| is_full);
            // Those of this turn are read before the next ones can replace them.
            if replaced.is_some_and(|(since, _)| since == self.now) {
                return;
            }
            let staying = self.inbound - usize::from(replaced.is_some());
            let acceptor = at.map_or(&mut self.acceptor, |at| &mut self.client_acceptors[at]);
            let Some((stream, remote)) = acceptor.accept(staying, self.now) else { return };
            let (port, entrance) = (acceptor.port, acceptor.entrance);
            if let Some((_, conn)) = replaced {
                self.lose(conn, false, "it asks nothing, and a new connection needs its place");
            }
            self.inbound += 1;
            self.accepted_ever += 1;
            let conn = self.begin_accepted(stream, remote, false);
            let connection = &mut self.connections[conn.slot as usize];
            connection.port = port;
            connection.entrance = entrance;
            if entrance == Entrance::Tls {
                connection.demand_tls(self.tls_port.as_ref().expect("the port has credentials"));
            }
        }
    }

    fn accept_http(&mut self) {
        for _ in 0..HTTP_ACCEPTS_PER_TURN {
            let Some(acceptor) = &mut self.http_acceptor else { return };
            let Some((stream, remote)) = acceptor.accept(self.http_inbound, self.now) else {
                return;
            };
            if self.http_inbound >= HTTP_CONNECTIONS_MAX {
                self.close_most_silent_http();
            }
            self.http_inbound += 1;
            self.begin_accepted(stream, remote, true);
        }
    }

    /// Closes the HTTP connection that has been silent longest.
    fn close_most_silent_http(&mut self) {
        let open = self.connections.iter().map(|(_, connection)| connection);
        let http = open.filter(|connection| connection.is_http_only && !connection.is_closed());
        let most_silent = http.min_by_key(|connection| connection.active_at);
        if let Some(conn) = most_silent.map(|connection| connection.id) {
            self.lose(conn, false, "too many connections for HTTP");
        }
    }

    fn begin_accepted(
        &mut self,
        stream: TcpStream,
        remote: SocketAddr,
        is_http_only: bool,
    ) -> ConnId {
        let conn = self.insert(stream, remote, Phase::Open);
        let connection = &mut self.connections[conn.slot as usize];
        connection.is_http_only = is_http_only;
        connection.may_speak_tls = self.tls.is_some() && !is_http_only;
        connection.may_read = true;
        self.await_request(conn);
        self.list_readable(conn);
        conn
    }

    fn on_dial_step(&mut self, step: DialStep) {
        match step {
            DialStep::Connect { peer, to } => match self.connect(peer, to) {
                Ok(conn) => self.dialer.connecting(peer, conn),
                Err(error) => self.dialer.connect_failed(peer, &error),
            },
            DialStep::Abandon { conn } => self.discard(conn),
            DialStep::Failed { peer, refused, reason } => {
                self.queued.push(NetEvent::DialFailed { peer, refused, reason });
            }
        }
    }

    fn connect(&mut self, peer: u64, to: SocketAddr) -> io::Result<ConnId> {
        let stream = TcpStream::connect(to)?;
        let conn = self.insert(stream, to, Phase::Connecting);
        let connection = &mut self.connections[conn.slot as usize];
        connection.be_peer(peer, self.config.peer_limits());
        let registered = connection.update_interest(self.poll.registry());
        registered.inspect_err(|_| self.discard(conn))?;
        Ok(conn)
    }

    fn finish_connecting(&mut self, conn: ConnId) {
        let user_timeout = self.config.user_timeout;
        let deadline = self.now + self.config.silent_timeout;
        let Some(connection) = self.get(conn) else { return };
        let Some(peer) = connection.peer else { return };
        let connected = match connection.connected() {
            None => return,
            Some(result) => result.and_then(|()| connection.set_peer_options(user_timeout)),
        };
        if let Err(error) = connected.and_then(|()| self.begin_tls(conn, peer)) {
            self.discard(conn);
            return self.dialer.connect_failed(peer, &error);
        }
        let Some(connection) = self.get(conn) else { return };
        connection.phase = Phase::Open;
        connection.deadline = Some(deadline);
        // The event may also have reported bytes.
        connection.may_read = true;
        if !self.dialer.connected(peer, conn) {
            return self.discard(conn);
        }
        self.sweep_no_later_than(deadline);
        // A handshake begins with this side.
        self.mark_dirty(conn);
        self.queued.push(NetEvent::Dialed { conn, peer });
        self.list_readable(conn);
        self.update_interest(conn);
    }

    // Reading and writing.

    /// Returns whether a peer has sent anything.
    fn read(&mut self) -> bool {
        let spare = std::mem::take(&mut self.reading);
        let mut reading = std::mem::replace(&mut self.readable, spare);
        let (mut left, mut left_out_from) = (CLIENTS_READ_PER_TURN, None);
        let (mut handshakes_left, mut has_read_peer) = (HANDSHAKES_PER_TURN, false);
        for conn in reading.drain(..) {
            let Some(connection) = self.connections.get_mut(conn.slot as usize) else { continue };
            if connection.id != conn || connection.is_closed() {
                continue;
            }
            if let Some((credentials, _)) = &self.tls {
                connection.decide_transport(credentials);
            }
            let (is_client, is_handshaking) =
                (connection.peer.is_none(), connection.is_handshaking());
            if (is_client && left == 0) || (is_handshaking && handshakes_left == 0) {
                left_out_from.get_or_insert(self.readable.len());
                self.readable.push(conn);
                continue;
            }
            connection.listed = false;
            handshakes_left -= usize::from(is_handshaking);
            let budget = if is_client { READ_PER_TURN.min(left) } else { READ_PER_TURN };
            let bytes = self.read_one(conn, budget, is_handshaking, true);
            has_read_peer |= !is_client && bytes > 0;
            left -= if is_client { bytes } else { 0 };
        }
        // Connections that were not read in this turn come first in the next.
        self.readable.rotate_left(left_out_from.unwrap_or(0));
        self.reading = reading;
        has_read_peer
    }

    /// Reads the next few bytes from a client with a grant, without an event. Returns how many.
    pub fn read_granted(&mut self, conn: ConnId) -> usize {
        let has_more = self.open(conn).is_some_and(|it| it.has_turn && it.wants_reading());
        if has_more { self.read_one(conn, READ_PER_TURN, false, false) } else { 0 }
    }

    #[inline]
    fn read_one(
        &mut self,
        conn: ConnId,
        budget: usize,
        is_handshaking: bool,
        tells: bool,
    ) -> usize {
        let budget = self.intake(conn, budget);
        let Some(connection) = self.connections.get_mut(conn.slot as usize) else { return 0 };
        let result = connection.read(&mut self.scratch, budget);
        if result.bytes > 0 {
            self.received_bytes += result.bytes as u64;
            connection.received += result.bytes as u64;
            connection.active_at = self.now;
            connection.read_at = self.woke;
        }
        if result.bytes >= BULK_BYTES_MIN {
            connection.bulk_read_at = Some(self.now);
        }
        let news = tells && (result.bytes > 0 || std::mem::take(&mut connection.announce));
        let releases_replies = connection.delays_replies && result.bytes > 0;
        let half_closed = connection.half_closed;
        let is_open = connection.phase == Phase::Open;
        let worth_telling = news && (half_closed || !connection.inbox.bytes().is_empty());
        if is_open && (worth_telling || matches!(result.end, Some(ReadEnd::HalfClosed))) {
            self.queued.push(NetEvent::Readable(conn));
        }
        connection.count_unserved(&mut self.intake.bytes);
        if is_handshaking {
            connection.acknowledge_handshake();
            // Its next part, or what had to wait for its end.
            self.mark_dirty(conn);
        }
        if releases_replies {
            self.flush(conn);
        }
        self.time_newcomer(conn, is_handshaking);
        self.count_held(conn);
        match result.end {
            None => self.list_readable(conn),
            Some(ReadEnd::Failed(error)) => {
                self.fail(conn, &error);
                return result.bytes;
            }
            Some(ReadEnd::HalfClosed) => self.on_half_closed(conn),
        }
        self.update_interest(conn);
        result.bytes
    }

    fn on_half_closed(&mut self, conn: ConnId) {
        let Some(connection) = self.get(conn) else { return };
        if connection.phase == Phase::Lingering || connection.peer.is_some() {
            // A peer that sends no more is useless, and a lingering connection has nothing left to wait
            // for.
            self.lose(conn, true, CLOSED_BY_OTHER_SIDE);
        }
    }

    pub(super) fn flush(&mut self, conn: ConnId) {
        let now = self.now;
        let Some(connection) = self.get(conn) else { return };
        let waiting = connection.outbox.len();
        let is_delayed = connection.delays_replies
            && connection.is_open()
            && connection.inbox.bytes().is_empty();
        let flushed = if is_delayed { Ok(Flushed::Part) } else { connection.flush() };
        if connection.peer.is_none() {
            connection.outbox.seal_if_long();
        }
        let (len, max) = (connection.outbox.len(), connection.outbox_max);
        let is_flushing = connection.phase == Phase::Flushing;
        let (counted, unsent) = (connection.counted_unsent, connection.client_unsent());
        connection.counted_unsent = unsent;
        connection.taken += (waiting - len) as u64;
        if len < waiting {
            connection.active_at = now;
        }
        let has_drained = (connection.paused || connection.is_awaited) && len < waiting;
        if has_drained && !std::mem::replace(&mut connection.drained, true) {
            self.drained.push(conn);
        }
        self.clients_unsent = self.clients_unsent - counted + unsent;
        self.sent_bytes += (waiting - len) as u64;
        self.count_held(conn);
        match flushed {
            Err(error) => self.fail(conn, &error),
            Ok(_) if len > max.saturating_mul(2) => {
                let reason = format!("{len} bytes wait to be sent, the limit is {max}");
                self.lose(conn, false, &reason);
            }
            Ok(Flushed::Everything) if is_flushing => self.shut(conn),
            Ok(_) => self.update_interest(conn),
        }
    }

    /// Everything is sent on a connection that the caller wants closed.
    fn shut(&mut self, conn: ConnId) {
        let Some(connection) = self.get(conn) else { return };
        connection.phase = Phase::Lingering;
        if connection.half_closed || connection.shut_our_side().is_err() {
            self.discard(conn);
        } else {
            self.update_interest(conn);
        }
    }

    fn update_interest(&mut self, conn: ConnId) {
        let Some(connection) = self.connections.get_mut(conn.slot as usize) else { return };
        if let Err(error) = connection.update_interest(self.poll.registry()) {
            self.lose(conn, false, &format!("cannot be watched: {error}"));
        }
    }

    pub(super) fn list_readable(&mut self, conn: ConnId) {
        let Some(connection) = self.get(conn) else { return };
        if !connection.listed && (connection.wants_reading() || connection.announce) {
            connection.listed = true;
            self.readable.push(conn);
        }
    }

    pub(super) fn mark_dirty(&mut self, conn: ConnId) {
        let Some(connection) = self.get(conn) else { return };
        if !std::mem::replace(&mut connection.dirty, true) {
            self.dirty.push(conn);
        }
    }

    // Connections and their ends.

    /// A connection that is not closed.
    pub(super) fn get(&mut self, conn: ConnId) -> Option<&mut Connection> {
        let connection = self.connections.get_mut(conn.slot as usize)?;
        (connection.id == conn && !connection.is_closed()).then_some(connection)
    }

    /// A connection that the caller may use.
    pub(super) fn open(&mut self, conn: ConnId) -> Option<&mut Connection> {
        self.get(conn).filter(|connection| connection.is_open())
    }

    fn insert(&mut self, stream: TcpStream, remote: SocketAddr, phase: Phase) -> ConnId {
        let entry = self.connections.vacant_entry();
        let slot = u32::try_from(entry.key()).expect("connections are limited to far fewer");
        let id = ConnId { slot, generation: self.next_generation };
        self.next_generation = self.next_generation.wrapping_add(1);
        let (inbox_max, outbox_max) = (self.config.inbox_bytes_max, self.config.outbox_bytes_max);
        let limits = BufferLimits { inbox_max, outbox_max };
        entry.insert(Connection::new(id, stream, remote, phase, limits, self.now));
        id
    }

    /// Ends a connection whose socket reports an error.
    fn fail(&mut self, conn: ConnId, error: &io::Error) {
        // A time-out or a lost route does not come from the other side.
        let by_other_side = matches!(
            error.kind(),
            ErrorKind::ConnectionReset
                | ErrorKind::ConnectionAborted
                | ErrorKind::BrokenPipe
                | ErrorKind::UnexpectedEof
        );
        self.lose(conn, by_other_side, &in_words(error));
    }

    /// Ends a connection that the caller still uses, and reports it.
    pub(super) fn lose(&mut self, conn: ConnId, by_other_side: bool, reason: &str) {
        let Some(connection) = self.get(conn) else { return };
        let peer = connection.peer;
        let was_open = connection.is_open();
        self.close_socket(conn);
        if was_open {
            let reason = reason.to_string();
            self.queued.push(NetEvent::Closed { conn, peer, by_other_side, reason });
        }
    }

    /// Ends a connection that nobody uses any more.
    pub(super) fn discard(&mut self, conn: ConnId) {
        self.close_socket(conn);
        if let Some(connection) = self.connections.get_mut(conn.slot as usize)
            && connection.id == conn
        {
            // This hides the inbox from the caller, too.
            connection.phase = Phase::Lingering;
        }
    }

    fn close_socket(&mut self, conn: ConnId) {
        self.forget_newcomer(conn);
        let Some(connection) = self.get(conn) else { return };
        connection.close();
        let counted = std::mem::take(&mut connection.counted_unsent);
        let unserved = std::mem::take(&mut connection.counted_unserved);
        let held = std::mem::take(&mut connection.counted_held);
        let kept = std::mem::take(&mut connection.counted_kept);
        let (peer, is_http_only) = (connection.peer, connection.is_http_only);
        let inbound = connection.inbound && !is_http_only;
        self.inbound -= usize::from(inbound);
        self.http_inbound -= usize::from(is_http_only);
        self.closed.push(conn.slot as usize);
        self.clients_unsent -= counted;
        self.intake.bytes -= unserved;
        self.kept_bytes -= kept;
        *(if peer.is_some() { &mut self.peers_held } else { &mut self.clients_held }) -= held;
        if let Some(peer) = peer {
            self.dialer.closed(peer, conn);
        }
    }

    // Patience.

    pub(super) fn sweep_no_later_than(&mut self, deadline: Instant) {
        self.sweep_at = Some(self.sweep_at.map_or(deadline, |at| at.min(deadline)));
    }

    /// Ends the connections whose deadlines have passed.
    fn sweep(&mut self) {
        if self.sweep_at.is_none_or(|at| at > self.now) {
            return;
        }
        let (mut overdue, mut next) = (Vec::new(), None::<Instant>);
        for (_, connection) in &self.connections {
            match connection.deadline.filter(|_| !connection.is_closed()) {
                Some(deadline) if deadline <= self.now => overdue.push(connection.id),
                Some(deadline) => next = Some(next.map_or(deadline, |next| next.min(deadline))),
                None => {}
            }
        }
        // Deadlines that are close together are handled together.
        let silent_timeout = self.config.silent_timeout;
        let soonest = self.now + silent_timeout / SWEEPS_PER_TIMEOUT;
        self.sweep_at = next.map(|next| next.max(soonest));
        for conn in overdue {
            let Some(connection) = self.get(conn) else { continue };
            // The first request of this client waits for the node, and not the other way round.
            if (connection.paused || connection.withheld) && connection.phase == Phase::Open {
                self.start_silent_timeout(conn);
                continue;
            }
            let timeout = connection.silent_timeout(silent_timeout);
            self.lose(conn, false, &format!("said nothing for {}", seconds(timeout)));
        }
    }
}
