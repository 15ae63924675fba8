//! One request, until it is answered or given up: attempts, rounds and pauses.

use super::connection::{Dial, Lost, ServerConnection};
use super::patience::{Patience, Recipient};
use super::{
    CONNECTIONS_MAX, Client, ClientError, ErrorCause, LeaderChange, ToldLeader, parse_address,
};
use raftkv_kv::{Answer, BackupPart, Failure, FailureCode, Outcome, Refusal, Request};
use raftkv_protocol::binary::client::{ReplyBody, RequestBody};
use raftkv_raft::NodeId;
use raftkv_util::characters::is_harmful;
use std::time::{Duration, Instant};

/// Shortest and longest pause between rounds.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(250);
/// A pause is the time since a leader last answered, divided by this. So pauses grow, but add at most an
/// eighth to the length of an election.
const PAUSE_FRACTION: u32 = 8;
/// The most by which the timeouts of an attempt are multiplied while every server is too slow for them.
pub(super) const BACKOFF_MAX: u32 = 8;
/// The longest address accepted from a server, in bytes. A DNS name has up to 255.
const ADDRESS_BYTES_MAX: usize = 300;
/// How many characters of a server's message are shown.
const MESSAGE_CHARS_MAX: usize = 300;

/// A request under way.
pub(super) struct Attempts {
    deadline: Option<Instant>,
    timeout: Option<Duration>,
    /// The factor for the timeouts of an attempt.
    backoff: u32,
    /// An attempt of this round has timed out.
    has_timed_out: bool,
    /// A server has answered in time, so the timeouts suit the link.
    has_answer: bool,
    /// Whether the caller must know if an attempt may have been carried out.
    matters: bool,
    /// There is no further attempt after one that may have been carried out.
    is_once: bool,
    /// The founding id of the cluster that the request's session belongs to.
    pub founded: Option<u64>,
    /// An attempt ended without an answer after its bytes had left: the write may be carried out.
    pub may_be_done: bool,
    /// A server has refused the client's TLS settings, or the client the server's.
    has_tls_mismatch: bool,
    /// A server has got further than that, or was too slow to tell. So a later round may succeed.
    has_usable_server: bool,
}

impl Attempts {
    pub fn read(timeout: Option<Duration>) -> Self {
        Attempts {
            deadline: timeout.and_then(|timeout| Instant::now().checked_add(timeout)),
            timeout,
            backoff: 1,
            has_timed_out: false,
            has_answer: false,
            matters: false,
            is_once: false,
            founded: None,
            may_be_done: false,
            has_tls_mismatch: false,
            has_usable_server: false,
        }
    }

    pub fn write(timeout: Option<Duration>) -> Self {
        Attempts { matters: true, ..Attempts::read(timeout) }
    }

    pub fn once(timeout: Option<Duration>) -> Self {
        Attempts { is_once: true, ..Attempts::write(timeout) }
    }

    /// A call that opens the session for `write`. It has the same deadline. A session may be opened
    /// twice or never used, which does no harm.
    pub fn for_session(write: &Attempts) -> Self {
        Attempts { matters: false, founded: None, ..*write }
    }

    pub fn note(&mut self, lost: &Lost) {
        self.has_usable_server |= lost.sent || lost.timed_out;
        self.has_tls_mismatch |= lost.is_tls_mismatch;
        self.has_timed_out |= lost.timed_out;
    }

    /// After a round. If nobody has answered, the link may be too slow for the timeouts.
    fn back_off(&mut self) {
        if self.has_answer {
            self.backoff = 1;
        } else if std::mem::take(&mut self.has_timed_out) {
            self.backoff = (2 * self.backoff).min(BACKOFF_MAX);
        }
    }

    fn is_over(&self, now: Instant) -> bool {
        self.deadline.is_some_and(|deadline| deadline <= now)
    }
}

impl Client {
    /// Asks until a leader answers. Never returns [`Answer::Failed`].
    pub(super) fn ask(
        &mut self,
        request: Request,
        call: &mut Attempts,
    ) -> Result<Answer, ClientError> {
        let body = RequestBody::Ask(request);
        self.route.begin_round();
        let (began, mut has_asked_all) = (Instant::now(), false);
        loop {
            let now = Instant::now();
            if (self.pause)(Duration::ZERO).is_break() {
                return Err(self.give_up(ErrorCause::Interrupted, call.may_be_done));
            }
            self.check_time(call)?;
            if call.is_once && call.may_be_done {
                return Err(self.give_up(ErrorCause::NotRepeated, true));
            }
            let Some(server) = self.route.next(now) else {
                self.end_of_round(now - began, call);
                self.check_tls(call)?;
                call.back_off();
                has_asked_all = true;
                continue;
            };
            match self.attempt(&server, &body, call) {
                Ok(Answer::Failed(failure)) => self.failure(&server, failure, call)?,
                Ok(answer) => {
                    self.leader_answered(&server, &answer);
                    return Ok(answer);
                }
                Err(lost) if lost.is_other_cluster => {
                    let outcome = Outcome::Refused(Refusal::UnknownSession);
                    return Ok(Answer::Written { outcome, index: 0, leader: 0 });
                }
                Err(lost) => {
                    call.may_be_done |= call.matters && lost.sent;
                    call.note(&lost);
                    if (self.pause)(Duration::ZERO).is_break() {
                        return Err(self.give_up(ErrorCause::Interrupted, call.may_be_done));
                    }
                    // An attempt that the deadline cuts short says less than the round before it.
                    if has_asked_all && !call.may_be_done {
                        self.check_time(call)?;
                    }
                    self.lost(&server, lost);
                }
            }
        }
    }

    /// Asks only this server, until it answers or the time is over. The request is about something that
    /// only this server has.
    pub(super) fn ask_at(&mut self, server: &str, request: Request) -> Result<Answer, ClientError> {
        let mut call = Attempts::read(self.config.total_timeout);
        let body = RequestBody::Ask(request);
        loop {
            if (self.pause)(Duration::ZERO).is_break() {
                return Err(self.give_up(ErrorCause::Interrupted, false));
            }
            self.check_time(&call)?;
            match self.attempt(server, &body, &mut call) {
                Ok(Answer::Failed(failure)) => self.failure(server, failure, &mut call)?,
                Ok(answer) => return Ok(answer),
                Err(lost) => {
                    call.note(&lost);
                    self.lost(server, lost);
                }
            }
            call.back_off();
            let _ = (self.pause)(PAUSE_MAX);
        }
    }

    /// The total timeout of a call.
    pub(super) fn check_time(&self, call: &Attempts) -> Result<(), ClientError> {
        if call.is_over(Instant::now()) {
            let timeout = call.timeout.unwrap_or_default();
            return Err(self.give_up(ErrorCause::TimedOut(timeout), call.may_be_done));
        }
        Ok(())
    }

    /// Gives up after a round in which every server that is up has other TLS settings. A call without a
    /// timeout goes on, because the settings of a cluster change one node at a time.
    pub(super) fn check_tls(&self, call: &Attempts) -> Result<(), ClientError> {
        if call.has_tls_mismatch && !call.has_usable_server && call.timeout.is_some() {
            let why = "the TLS settings of the client do not fit those of the servers";
            return Err(self.give_up(ErrorCause::Rejected(why.to_owned()), call.may_be_done));
        }
        Ok(())
    }

    /// One request to one server.
    fn attempt(
        &mut self,
        server: &str,
        body: &RequestBody,
        call: &mut Attempts,
    ) -> Result<Answer, Lost> {
        let mut connection = match self.connection(server, call) {
            Err(Lost { is_refused: true, reason: message, .. }) => {
                let code = FailureCode::NotPossible;
                return Ok(Answer::Failed(Failure { code, message, leader: None }));
            }
            connection => connection?,
        };
        let founded = connection.founded();
        if call.founded.is_some() && founded != call.founded {
            let lost = Lost::new("belongs to another cluster, or to none yet");
            return Err(Lost { is_other_cluster: founded.is_some(), ..lost });
        }
        if let RequestBody::Ask(request) = body
            && let Err(failure) = connection.limits().check(request)
        {
            // The request is not sent, because the server's hello shows that it would refuse.
            self.keep(server, connection);
            return Ok(Answer::Failed(failure));
        }
        let Client { config, pause, .. } = self;
        let mut stop = || pause(Duration::ZERO).is_break();
        let dial = Dial { cluster_id: self.cluster_id, ..config.dial() };
        let node = connection.welcome.node;
        let recipient = Recipient { address: server, node, servers: &config.servers, dial: &dial };
        let mut patience = Patience::new(call.deadline, &mut stop).towards(recipient);
        let timeout = config.request_timeout.saturating_mul(call.backoff);
        let reply = connection.ask(body, timeout, &mut patience);
        call.deadline = patience.total;
        let reply = reply?;
        self.keep(server, connection);
        self.founded = founded;
        match reply {
            ReplyBody::Answer(answer) => Ok(answer),
            ReplyBody::Status(_) => Err(unasked("its status")),
            ReplyBody::Changes(_) => Err(unasked("changes")),
            ReplyBody::LoggedIn => Err(unasked("a greeting")),
        }
    }

    /// Takes a kept connection, or opens a new one.
    pub(super) fn connection(
        &mut self,
        server: &str,
        call: &Attempts,
    ) -> Result<ServerConnection, Lost> {
        if let Some(kept) = self.connections.remove(server)
            && kept.is_usable()
            // A server that belonged to no cluster may have joined any since.
            && kept.founded().is_some()
        {
            return Ok(kept);
        }
        let Client { config, pause, .. } = self;
        let mut stop = || pause(Duration::ZERO).is_break();
        let mut patience = Patience::new(call.deadline, &mut stop);
        let connect_timeout = config.connect_timeout.saturating_mul(call.backoff);
        let dial = Dial { cluster_id: self.cluster_id, connect_timeout, ..config.dial() };
        let connection = ServerConnection::open(server, &dial, &mut patience)?;
        // Sessions and log indices mean nothing in another cluster. Servers refuse a wrong id too,
        // except those that have none yet.
        let theirs = connection.welcome.cluster_id;
        if self.cluster_id == 0 {
            self.cluster_id = theirs;
        } else if theirs != self.cluster_id {
            let ours = self.cluster_id;
            let reason = format!("is of cluster {theirs:016x}, this client began with {ours:016x}");
            return Err(Lost::new(reason));
        }
        Ok(connection)
    }

    fn keep(&mut self, server: &str, connection: ServerConnection) {
        if self.connections.len() >= CONNECTIONS_MAX {
            self.connections.pop_first();
        }
        self.connections.insert(server.to_owned(), connection);
    }

    /// A server has refused. Asks another one, or gives the request up.
    pub(super) fn failure(
        &mut self,
        server: &str,
        failure: Failure,
        call: &mut Attempts,
    ) -> Result<(), ClientError> {
        let reason = in_words(&failure);
        (call.has_usable_server, call.has_answer) = (true, true);
        match failure.code {
            FailureCode::NotLeader | FailureCode::NoLeader => self.counts.redirects += 1,
            _ => self.counts.refusals += 1,
        }
        match failure.code {
            FailureCode::TooLarge
            | FailureCode::Malformed
            | FailureCode::NotPossible
            | FailureCode::Compacted => {
                let message = format!("{server} refused the request: {reason}");
                return Err(self.give_up(ErrorCause::Rejected(message), call.may_be_done));
            }
            FailureCode::OutcomeUnknown | FailureCode::TimedOut => call.may_be_done |= call.matters,
            FailureCode::NotLeader
            | FailureCode::NoLeader
            | FailureCode::Overloaded
            | FailureCode::ShuttingDown => {}
        }
        let hint = failure.leader.map(|leader| leader.address).filter(|address| {
            address.len() <= ADDRESS_BYTES_MAX && parse_address(address, None).is_ok()
        });
        self.route.redirected(server, hint, reason);
        Ok(())
    }

    pub(super) fn lost(&mut self, server: &str, lost: Lost) {
        let reason = printable(&lost.reason);
        if lost.timed_out {
            self.counts.timeouts += 1;
            self.route.timed_out(server, reason, Instant::now());
        } else {
            self.counts.connections_lost += 1;
            self.route.failed(server, reason);
        }
    }

    fn leader_answered(&mut self, server: &str, answer: &Answer) {
        self.route.succeeded(server);
        let Some(leader) = leader_of(answer) else { return };
        if self.told != ToldLeader::Leader(leader) {
            self.told = ToldLeader::Leader(leader);
            (self.observer)(&LeaderChange::Leader { leader, server: server.to_owned() });
        }
    }

    /// No server has answered. Pauses, and tells the observer once if this lasts. `waited` is the time
    /// since the first attempt.
    pub(super) fn end_of_round(&mut self, waited: Duration, call: &Attempts) {
        if self.told != ToldLeader::NoLeader {
            self.told = ToldLeader::Interrupted;
            if waited >= self.config.tell_after {
                self.told = ToldLeader::NoLeader;
                (self.observer)(&LeaderChange::NoLeader { servers: self.route.reasons() });
            }
        }
        let pause = (waited / PAUSE_FRACTION).clamp(PAUSE_MIN, PAUSE_MAX);
        // Uses half to all of the pause, so that clients that lost the leader at the same time spread
        // out.
        let pause = pause.mul_f64(0.5 + self.rng.f64() / 2.0);
        let left = call.deadline.map(|end| end.saturating_duration_since(Instant::now()));
        // The loop asks again whether to stop, so the result does not matter here.
        let _ = (self.pause)(left.map_or(pause, |left| pause.min(left)));
    }
}

fn unasked(what: &str) -> Lost {
    Lost { sent: true, ..Lost::new(format!("answered with {what} instead")) }
}

pub(super) fn leader_of(answer: &Answer) -> Option<NodeId> {
    match answer {
        Answer::Value { leader, .. }
        | Answer::Written { leader, .. }
        | Answer::Found { leader, .. }
        | Answer::Backup { part: BackupPart::Begun, leader, .. }
        | Answer::Digest { leader, .. } => Some(*leader),
        // After a transfer, the new leader is not the server that answered.
        Answer::Backup { .. } | Answer::Member { .. } | Answer::Failed(_) => None,
    }
}

/// A failure as one line of text. The text comes from outside, so it is made safe to print.
pub(super) fn in_words(failure: &Failure) -> String {
    let code = failure.code.in_words();
    let message = &failure.message;
    match (&failure.leader, message.is_empty()) {
        (Some(leader), _) => {
            printable(&format!("{code}, names {} ({})", leader.id, leader.address))
        }
        (None, true) => code.to_owned(),
        (None, false) => printable(&format!("{code}: {message}")),
    }
}

/// Text that may come from outside: one line, no harmful characters, bounded.
pub(super) fn printable(text: &str) -> String {
    let clean = text.chars().map(|c| if is_harmful(c) { ' ' } else { c });
    clean.take(MESSAGE_CHARS_MAX).collect()
}
