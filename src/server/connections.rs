//! Reading from one connection, and its end.
//!
//! A handler gets the parts of the server that it needs, and no more.

use super::Server;
use super::admission::fair_queue::Cost;
use super::admission::{Load, Pause, Step};
use super::handlers::Handler;
use super::handlers::binary::BinaryClient;
use super::handlers::context::{About, Context, Moment, Question};
use super::handlers::protected_mode::DENIED;
use super::handlers::redis::blocking::Waking;
use super::handlers::redis::subscriptions::is_urgent_subscription;
use super::handlers::users::Login;
use super::observe::{Records, Surroundings};
use super::peers::handshake::{Met, take_magic};
use super::peers::{Evidence, Peers};
use super::silence::Links;
use log::debug;
use raftkv_config::Config;
use raftkv_net::tls::HANDSHAKE_FAILED;
use raftkv_net::{ConnId, Net, SocketUsage};
use raftkv_node::{self as node, Node};
use raftkv_protocol::binary::hello::{Refused, RefusedCode};
use raftkv_protocol::redis::resp;
use raftkv_raft::NodeId;
use raftkv_wal::Disk;
use std::time::Instant;

/// What a client with a grant (`net/grants.rs`) is read and served in a turn. It has waited for that
/// instead of a share.
const GRANTED_BYTES_PER_TURN: usize = 256 * 1024;

/// The [`Surroundings`] of a handler. They borrow the connections only for a question, because the
/// handler's pulse sends on them.
struct Lent<'a> {
    config: &'a Config,
    links: Links<'a>,
    records: &'a Records,
    is_stopping: bool,
    is_encrypted: bool,
}

impl About for Lent<'_> {
    fn socket_of(&self, conn: ConnId) -> SocketUsage {
        self.links.net().usage_of(conn)
    }

    fn answer(
        &self,
        question: &Question<'_>,
        moment: &Moment<'_>,
        version: resp::Version,
        out: &mut Vec<u8>,
    ) {
        let Lent { config, ref links, records, is_stopping, is_encrypted } = *self;
        let (net, peers) = (&*links.net(), &*links.peers());
        let about = Surroundings { config, net, peers, records, is_stopping, is_encrypted };
        about.answer(question, moment, version, out);
    }
}

impl<D: Disk> Server<D> {
    /// Bytes have come, or the end of them.
    pub(super) fn read(&mut self, conn: ConnId, now: Instant) {
        if self.replica.node().is_memory_promised() {
            self.admission.in_flight.await_entry(true);
        }
        let mut read_bytes = 0;
        loop {
            self.read_inbox(conn, now);
            if !self.net.has_grant(conn) || read_bytes >= GRANTED_BYTES_PER_TURN {
                return;
            }
            // Only its handler knows where the request ends, so a long one comes in small steps.
            match self.net.read_granted(conn) {
                0 => return,
                bytes => read_bytes += bytes,
            }
        }
    }

    #[inline]
    fn read_inbox(&mut self, conn: ConnId, now: Instant) {
        if self.net.inbox(conn).is_none()
            || !(self.admission.admits(conn) || self.admission.resume_on_input(conn))
        {
            return;
        }
        // It is not among the others while it is read, so that it can look at them.
        let handler = self.handlers.all.remove(&conn);
        // Nobody can tell any more whether it was encrypted, and who it was.
        if handler.is_none() && self.peers.certificates().is_some() && self.net.is_closed(conn) {
            return;
        }
        let mut handler = handler.unwrap_or_else(|| {
            self.hold_for_declared_user(conn, now);
            self.hold_for_uncertain_user(conn, now);
            self.hold_for_trusted_hosts(conn, now);
            Handler::Undecided
        });
        self.admission.serve(conn, now);
        let arrived = self.unread(conn);
        self.expect_input(arrived, handler.pending_bytes(), now);
        let pause = loop {
            if self.unread(conn) == 0 && !matches!(&handler, Handler::Etcd(it) if it.has_parked()) {
                break Pause::NeedMore;
            }
            let step = match handler {
                Handler::Peer { .. }
                | Handler::AwaitingHello
                | Handler::AwaitingWelcome { .. }
                | Handler::AwaitingProof { .. } => self.hear_node(conn, &mut handler, now),
                _ if self.has_left_unread(conn, &handler) => Err(Pause::CloseAfterFlush),
                _ => {
                    if let Handler::Redis(client) = &mut handler {
                        self.handlers.redis.held_pops.look_at(client, &self.net);
                    }
                    let now = self.handlers.script_runner.time_in_turn(now);
                    self.hear_client(conn, &mut handler, arrived, now)
                }
            };
            if let Err(pause) = step {
                break pause;
            }
        };
        match &mut handler {
            Handler::Etcd(client) => self.net.set_provided_for(conn, client.has_grants()),
            Handler::Redis(client) if client.consumer.has_held_pops() => {
                client.consumer.is_between_pipelines = self.unread(conn) == 0;
            }
            _ => {}
        }
        if matches!(pause, Pause::NeedMore | Pause::TurnIsOver) {
            let incomplete = if matches!(pause, Pause::NeedMore) { self.unread(conn) } else { 0 };
            self.expect_large_message(&handler, incomplete, now);
        }
        self.handlers.all.insert(conn, handler);
        self.pause(conn, pause, now);
        self.do_what_clients_want(now);
    }

    #[inline]
    fn pause(&mut self, conn: ConnId, pause: Pause, now: Instant) {
        match pause {
            Pause::NeedMore => self.close_if_done(conn),
            Pause::TurnIsOver => {
                let unread = self.unread(conn);
                self.admission.queue(conn, unread, &mut self.net, now);
            }
            Pause::Stalled if self.net.has_grant(conn) => {
                let load = self.handlers.load(conn, self.net.outbox_len(conn), self.unread(conn));
                self.admission.stall_with_grant(conn, &load, &mut self.net);
            }
            Pause::Stalled => self.admission.stall(conn, &mut self.net),
            Pause::StalledUntilInput => self.admission.stall_until_input(conn, &self.net),
            Pause::Refused(refused) => {
                self.handlers.counts.rejected += 1;
                if refused.code == RefusedCode::Busy {
                    self.handlers.redis.held_pops.note_failed_client();
                }
                self.peers.note_refused(&self.net, conn, None, &refused, now);
                if let Some(outbox) = self.net.outbox(conn) {
                    resp::put_error(outbox, &format!("ERR {}", refused.reason));
                }
                self.let_go(conn);
            }
            Pause::Close(reason) => {
                debug!("{conn}: {reason}");
                self.close(conn, &reason, now);
            }
            Pause::CloseAfterFlush => self.let_go(conn),
        }
    }

    #[inline]
    pub(super) fn unread(&self, conn: ConnId) -> usize {
        self.net.inbox(conn).map_or(0, <[u8]>::len)
    }

    fn may_exceed_share(&self, conn: ConnId, handler: &Handler, arrived: usize) -> bool {
        let unread = self.net.inbox(conn).unwrap_or_default();
        let may_subscribe = matches!(handler, Handler::Undecided | Handler::Redis(_));
        unread.is_empty()
            || (self.net.has_grant(conn) && arrived < unread.len() + GRANTED_BYTES_PER_TURN)
            || (may_subscribe && is_urgent_subscription(unread, &self.config))
    }

    /// The next messages of a client, if it has a share of the turn left. `arrived`: what its inbox had
    /// before the first.
    fn hear_client(
        &mut self,
        conn: ConnId,
        handler: &mut Handler,
        arrived: usize,
        now: Instant,
    ) -> Step {
        if !self.admission.has_share() && !self.may_exceed_share(conn, handler, arrived) {
            return Err(Pause::TurnIsOver);
        }
        let Server { config, replica, net, peers, handlers, admission, records, .. } = self;
        let (is_stopping, has_backlog) = (self.stopping.is_some(), self.waiting.has_backlog());
        let is_newcomer = matches!(handler, Handler::Undecided | Handler::Http);
        let (encryption, login) = greeting(handler, conn, replica.node(), peers, net);
        let is_encrypted = net.is_encrypted(conn);
        let (inbox, leads) = (net.lend_inbox(conn), replica.node().raft().is_leader());
        let about =
            Lent { config, links: Links::new(peers, net), records, is_stopping, is_encrypted };
        let (pulse, lent_net) = (|duration| about.links.pulse(duration, leads), about.links.net());
        let mut out = std::mem::take(&mut handlers.scratch);
        let mut context = Context {
            conn,
            remote: lent_net.remote_addr(conn).expect("the connection is open"),
            unread: inbox.bytes(),
            consumed: 0,
            out: &mut out,
            unsent: lent_net.outbox_len(conn),
            is_http_only: lent_net.is_http_only(conn),
            port: lent_net.port_of(conn),
            is_crowded: admission.is_crowded(lent_net.established() + usize::from(is_newcomer)),
            is_encrypted,
            encryption,
            login,
            has_spoken: false,
            has_more: false,
            is_silent: false,
            config,
            node: replica.inputs(),
            shared: handlers,
            admission,
            about: &about,
            pulse: &pulse,
            now,
        };
        let takes_one = has_backlog || lent_net.has_grant(conn);
        drop(lent_net);
        let step = receive_all(handler, &mut context, takes_one);
        let Context { consumed, has_spoken, has_more, .. } = context;
        net.return_inbox(conn, inbox);
        if !out.is_empty()
            && let Some(outbox) = net.outbox(conn)
        {
            outbox.append(&mut out);
        }
        out.clear();
        handlers.scratch = out;
        net.consume(conn, consumed);
        if consumed > 0 {
            admission.give_up_place(conn);
        }
        if has_spoken {
            net.mark_spoken(conn);
        } else if consumed > 0 && matches!(handler, Handler::Http) {
            net.await_request(conn);
        }
        if has_more {
            net.tell_when_drained(conn);
        }
        step
    }

    /// The next message on a connection to another node. The cluster depends on it, so it has no share.
    fn hear_node(&mut self, conn: ConnId, handler: &mut Handler, now: Instant) -> Step {
        let met = match handler {
            Handler::AwaitingHello => {
                let is_crowded = self.admission.is_crowded(self.net.established() + 1);
                let crowd = self.denial(conn).or(is_crowded.then(|| self.crowd()));
                self.peers.tell_clients(self.replica.node().standing_to_tell());
                let met = self.peers.take_hello(&mut self.net, conn, crowd, now);
                if is_crowded && matches!(met, Err(Pause::CloseAfterFlush)) {
                    self.handlers.counts.rejected += 1;
                }
                met?
            }
            Handler::AwaitingWelcome { magic_seen, .. } if !*magic_seen => {
                take_magic(&mut self.net, conn)?;
                *magic_seen = true;
                return Ok(());
            }
            Handler::AwaitingWelcome { peer, hello, .. } => {
                self.peers.take_welcome(&mut self.net, conn, *peer, hello, now)?
            }
            Handler::AwaitingProof { peer, exchange } => {
                let met = self.peers.take_proof(&mut self.net, conn, peer, exchange, now)?;
                let Some(met) = met else { return Ok(()) };
                met
            }
            Handler::Peer { peer } => return self.receive_from_peer(conn, *peer, now),
            _ => unreachable!("clients are heard elsewhere"),
        };
        match met {
            Met::Client { version } => {
                let login = first_login(self.replica.node(), &self.net, conn);
                let client = BinaryClient::new(&self.admission.memory.kept, login, version);
                *handler = Handler::Binary(Box::new(client));
            }
            Met::Peer(peer, evidence) => {
                *handler = Handler::Peer { peer: peer.id };
                self.meet_peer(conn, peer, evidence, now);
            }
            Met::Unproved(peer, exchange) => {
                *handler = Handler::AwaitingProof { peer, exchange };
            }
        }
        Ok(())
    }

    fn meet_peer(&mut self, conn: ConnId, peer: node::Peer, evidence: Evidence, now: Instant) {
        if let Some((replaced, before)) =
            self.peers.attach(&mut self.net, conn, &peer, evidence, now)
        {
            self.close(replaced, "replaced by a newer connection", now);
            self.lose_peer(before);
        }
        self.ask_for_clock(peer.id, now);
        // The first message of Raft may be enough for a restarted node to serve.
        self.tell_of_pause(peer.id, now);
        self.replica.inputs().peer_connected(peer);
    }

    /// What protected mode says to a client of the binary protocol. A node needs a proof instead.
    #[cold]
    fn denial(&self, conn: ConnId) -> Option<Refused> {
        let users = self.replica.node().users();
        let is_denied = self.handlers.denies(self.net.remote_addr(conn)?.ip(), &self.config, users);
        is_denied.then(|| Refused { code: RefusedCode::Busy, reason: DENIED.to_owned() })
    }

    /// Why clients are refused at the moment.
    fn crowd(&self) -> Refused {
        let name = &self.config.name;
        let reason = match self.admission.memory.is_full() {
            true => {
                format!("{name} has no memory for more connections: ask another node, or later")
            }
            false => {
                let clients = self.config.connections_max;
                format!("{name} has {clients} connections already: ask another node, or later")
            }
        };
        Refused { code: RefusedCode::Busy, reason }
    }

    /// Clients that waited for their turn, or for room.
    pub(super) fn serve_waiting(&mut self, now: Instant) {
        self.admission.begin_turn();
        self.resume_stalled(now);
        let mut unreached = self.admission.queued();
        while unreached > 0
            && let Some(conn) = self.admission.next_queued(&mut self.net)
        {
            self.read(conn, now);
            unreached -= 1;
        }
        self.admission.end_turn(unreached, now);
        for _ in 0..self.admission.queued_for_long_answers() {
            let Some(conn) = self.admission.next_queued_for_long_answers(&mut self.net) else {
                break;
            };
            self.read(conn, now);
        }
    }

    fn resume_stalled(&mut self, now: Instant) {
        for conn in self.net.take_drained() {
            self.admission.note(conn);
            self.handlers.streams.note(conn);
            let outbox_max = self.admission.unread_bytes_max();
            self.handlers.etcd_calls().send_more(conn, &mut self.net, outbox_max);
            // That may have been the end of its last answer.
            if matches!(self.handlers.all.get(&conn), Some(Handler::Etcd(_))) {
                self.close_if_done(conn);
            }
        }
        self.admission.in_flight.await_entry(self.replica.node().is_memory_promised());
        let (net, handlers) = (&self.net, &self.handlers);
        let load_of = |conn| -> Load {
            let unread = net.inbox(conn).map_or(0, <[u8]>::len);
            handlers.load(conn, net.outbox_len(conn), unread)
        };
        for conn in self.admission.resumable(load_of) {
            if self.admission.resume(conn, &mut self.net) {
                self.read(conn, now);
            }
        }
    }

    /// Clients that wait in a blocking command.
    pub(super) fn serve_blocked(&mut self, now: Instant) {
        self.handlers.redirect_waiters();
        let parts = (self.replica.inputs(), &mut self.net, &self.admission);
        let is_closing = self.stopping.as_ref().is_some_and(|it| it.is_closing());
        let ended = Waking::of(&mut self.handlers).serve(parts, is_closing, now);
        ended.abandoned.into_iter().for_each(|conn| self.let_go(conn));
        for conn in ended.answered {
            self.admission.note(conn);
            self.close_if_done(conn);
        }
    }

    /// Closes a connection whose client sends no more, once it has all its answers.
    pub(super) fn close_if_done(&mut self, conn: ConnId) {
        let Some(handler) = self.handlers.all.get(&conn) else { return };
        let half_closed = self.net.half_closed(conn);
        if handler.has_stream() && half_closed {
            return self.handlers.streams.note_half_closed(&mut self.handlers.all, conn);
        }
        let may_end = half_closed || handler.is_leaving();
        if half_closed {
            self.handlers.redis.blocking.note_half_closed(conn, self.replica.inputs());
        }
        if may_end && let Some(Handler::Redis(client)) = self.handlers.all.get_mut(&conn) {
            self.handlers.redis.held_pops.look_at(client, &self.net);
        }
        let Some(handler) = self.handlers.all.get(&conn) else { return };
        if handler.owes_answers() || !self.admission.admits(conn) {
            return;
        }
        if may_end {
            self.let_go(conn);
        }
    }

    /// Passes on what clients have published, and closes the connections that they or their
    /// behaviour end.
    pub(super) fn do_what_clients_want(&mut self, now: Instant) {
        if self.handlers.want_nothing() {
            return;
        }
        self.send_published();
        let unwanted = self.handlers.all.take_unwanted();
        if !unwanted.is_empty() {
            // A client that has deleted its own user still gets the reply.
            self.net.push();
        }
        for (conn, reason) in unwanted {
            self.close(conn, reason, now);
        }
    }

    /// Closes a connection once its outbox is sent.
    pub(super) fn let_go(&mut self, conn: ConnId) {
        self.forget(conn);
        self.net.close_after_flush(conn);
    }

    /// A connection has ended, on this or the other side.
    pub(super) fn closed(&mut self, conn: ConnId, by_other_side: bool, reason: &str, now: Instant) {
        if let Some(what) = reason.strip_prefix(HANDSHAKE_FAILED) {
            self.note_failed_handshake(conn, what, now);
        }
        self.forget(conn);
        if let Some(peer) = self.peers.detach(&mut self.net, conn, by_other_side, reason, now) {
            self.lose_peer(peer);
        }
    }

    /// One side does not accept the certificate of the other.
    fn note_failed_handshake(&mut self, conn: ConnId, what: &str, now: Instant) {
        if let Some(Handler::AwaitingWelcome { peer, .. }) = self.handlers.all.get(&conn) {
            return self.peers.note_refusal(*peer, &format!("TLS fails: {what}"));
        }
        let refused = Refused { code: RefusedCode::Tls, reason: what.to_owned() };
        self.peers.note_refused(&self.net, conn, None, &refused, now);
    }

    fn forget(&mut self, conn: ConnId) {
        let handler = self.handlers.all.get(&conn);
        self.expect_pending_work(handler.map_or(0, Handler::pending_bytes));
        self.handlers.redis.blocking.forget(conn, self.replica.inputs());
        self.handlers.forget(conn, &self.net);
        self.admission.forget(conn);
    }

    /// The node repeats the requests that never left, once it knows why they did not.
    fn lose_peer(&mut self, peer: NodeId) {
        self.expect_pending_work(self.handlers.redis.pubsub().member_bytes());
        self.handlers.redis.pubsub_mut().forget_member(peer);
        self.lose_surveyable(peer);
        self.peers.held.forget(peer);
        self.replica.inputs().peer_unreachable(peer);
        self.drop_not_sent();
    }

    /// Requests that could not be forwarded are not done. Their clients are told so.
    pub(super) fn drop_not_sent(&mut self) {
        for id in self.peers.take_not_sent() {
            self.replica.inputs().forward_not_sent(id);
        }
    }
}

/// [`Context::encryption`] and [`Context::login`]. Only a client that has not spoken yet needs them.
#[inline]
fn greeting(
    handler: &Handler,
    conn: ConnId,
    node: &Node,
    peers: &Peers,
    net: &Net,
) -> (Result<(), Refused>, Login) {
    match handler {
        Handler::Undecided => (peers.judge_encryption(net, conn), first_login(node, net, conn)),
        Handler::Http => (Ok(()), first_login(node, net, conn)),
        _ => (Ok(()), Login::default()),
    }
}

/// Takes in one message, or a Redis client's commands up to the first that has its reply at once and is
/// not queued. With `takes_one`, the caller checks before each command whether the client has left, or
/// has its grant.
#[inline]
fn receive_all(handler: &mut Handler, context: &mut Context<'_>, takes_one: bool) -> Step {
    let is_pipeline = matches!(handler, Handler::Redis(_)) && !takes_one;
    let work = |context: &Context<'_>| context.node.search_steps() + context.shared.work();
    loop {
        let (consumed, replied, worked) = (context.consumed, context.out.len(), work(context));
        let awaited = context.shared.requests.awaited_bytes;
        handler.receive(context)?;
        let taken = context.consumed - consumed;
        let cost = Cost {
            bytes: taken + context.out.len().saturating_sub(replied),
            awaited: context.shared.requests.awaited_bytes.saturating_sub(awaited),
            search_steps: (work(context) - worked) as usize,
        };
        context.admission.served(taken, cost);
        let has_more = is_pipeline && !context.unread.is_empty() && context.admission.has_share();
        let is_queueing = matches!(handler, Handler::Redis(it) if it.collected.is_queueing());
        if !has_more || !(context.out.is_empty() || is_queueing) {
            return Ok(());
        }
        context.is_silent = false;
    }
}

/// Who a client is before it says anything. Its certificate may name a user.
fn first_login(node: &Node, net: &Net, conn: ConnId) -> Login {
    let users = node.users();
    net.user_of(conn).map_or_else(Login::default, |name| Login::of_certificate(&name, users))
}
