//! The handler of a connection to `--sentinel-port`, where a node answers as a Redis Sentinel does.
//!
//! Its clients need not know the password of the data. So they share nothing with Redis clients but the
//! parser: this handler submits no request, and has its own password, subscriptions and list of clients.
//! A new command or fast path of `handlers/redis/` cannot become reachable here by accident.
//!
//! Every command is answered at once, so replies need no slots. A node that stops keeps these
//! connections until it exits, because their clients wait for the news of its successor.
//!
//! A real sentinel always names a master. So Lettuce and Redisson ask only the first one that lets them
//! in, and take its answer for final. A node without a leader therefore delays that answer during an
//! election, and once it is cut off, it closes the connection, except for commands of monitoring.

mod clients;
mod commands;
mod password;
mod queries;
mod subscriptions;

pub use password::SentinelPassword;
pub use queries::master_names;
pub use subscriptions::publish_event;

use super::context::Context;
use super::redis::clients::ClientInfo;
use super::unauthenticated::{UNAUTHENTICATED_HELD_BYTES_MAX, UNAUTHENTICATED_REQUEST_BYTES_MAX};
use super::users::NOT_LOGGED_IN;
use super::{Handler, Handlers};
use crate::admission::memory::Charge;
use crate::admission::{Owed, Pause, Step};
use raftkv_net::ConnId;
use raftkv_protocol::redis::resp::{self, ARGUMENTS_MAX, TextLimits, TextStep};
use raftkv_protocol::sniff::{Sniffed, sniff};
use subscriptions::EventSubscriptions;

/// No command of a sentinel is long, so the limit stays the same after a login.
const REQUEST_LIMITS: TextLimits = TextLimits {
    arguments_max: ARGUMENTS_MAX,
    argument_bytes_max: UNAUTHENTICATED_REQUEST_BYTES_MAX,
    command_bytes_max: UNAUTHENTICATED_REQUEST_BYTES_MAX,
    inline_bytes_max: resp::INLINE_BYTES_MAX,
};

/// What all clients of the sentinel port share.
#[derive(Default)]
pub struct SentinelState {
    pub password: SentinelPassword,
    /// Connections and commands since the start.
    pub connections: u64,
    pub commands: u64,
}

#[derive(Debug)]
pub struct SentinelClient {
    /// Its login is never used, because the users of the data have no meaning here.
    info: ClientInfo,
    is_authenticated: bool,
    subscriptions: EventSubscriptions,
    /// The memory of its names and subscriptions.
    kept: Charge,
}

impl SentinelClient {
    /// Makes the handler of a new connection, unless that speaks another protocol or is refused.
    pub(super) fn admit(context: &mut Context<'_>) -> Result<SentinelClient, Pause> {
        match sniff(context.unread) {
            Sniffed::Text => {}
            Sniffed::NeedMore => return Err(Pause::NeedMore),
            Sniffed::Refused(reason) => return Err(Pause::Close(reason.to_owned())),
            Sniffed::Binary | Sniffed::Http | Sniffed::Http2 => return Err(other_protocol()),
        }
        if let Some(refused) = context.refusal() {
            return Err(Pause::Refused(refused));
        }
        context.has_spoken = true;
        let info = context.shared.new_client_info(context.remote, context.port, context.now);
        let state = &mut context.shared.sentinel;
        state.connections += 1;
        Ok(SentinelClient {
            info,
            is_authenticated: !state.password.is_required(),
            subscriptions: EventSubscriptions::default(),
            kept: Charge::new(&context.admission.memory.kept),
        })
    }

    /// Takes in the next command, and answers it.
    pub(super) fn receive(&mut self, context: &mut Context<'_>) -> Step {
        if !self.is_authenticated && context.unsent > UNAUTHENTICATED_HELD_BYTES_MAX {
            return close_with_error(context, NOT_LOGGED_IN);
        }
        if context.is_full(Owed::default()) {
            return Err(Pause::Stalled);
        }
        let mut words = Vec::new();
        match resp::next_command(context.unread, &mut words, &REQUEST_LIMITS) {
            TextStep::NeedMore { .. } => Err(Pause::NeedMore),
            TextStep::Empty { consumed } => {
                context.consume(consumed);
                Ok(())
            }
            TextStep::Oversized { error, .. } | TextStep::Error(resp::ProtocolError(error)) => {
                close_with_error(context, &error)
            }
            TextStep::CrossProtocol => Err(other_protocol()),
            TextStep::Command { args, consumed } => {
                // A person at `nc` wants to know what is wrong.
                if context.unread.first() == Some(&b'*') {
                    await_master(context, &args)?;
                }
                context.consume(consumed);
                self.dispatch(context, &args)
            }
        }
    }

    pub fn is_subscribed(&self) -> bool {
        self.subscriptions.count() > 0
    }

    pub fn kept_bytes(&self) -> usize {
        self.kept.bytes()
    }
}

/// Whether only tools that watch a node send the command. `PING` and `HELLO` admit a library.
fn is_monitoring(words: &[&[u8]]) -> bool {
    let is = |at: usize, name: &str| {
        words.get(at).is_some_and(|word| word.eq_ignore_ascii_case(name.as_bytes()))
    };
    is(0, "auth")
        || is(0, "info")
        || (is(0, "client") && (is(1, "id") || is(1, "list")))
        || (is(0, "sentinel") && is(1, "ckquorum"))
}

fn await_master(context: &mut Context<'_>, words: &[&[u8]]) -> Step {
    if context.node.is_cut_off() && !is_monitoring(words) {
        return Err(Pause::CloseAfterFlush);
    }
    if context.node.raft().leader().is_none() && queries::asks_for_master(words) {
        // The next tick looks again.
        context.shared.access.penalties.hold_until(context.conn, context.now);
        return Err(Pause::Stalled);
    }
    Ok(())
}

fn other_protocol() -> Pause {
    Pause::Close("another protocol: the sentinel port speaks only that of Redis".to_owned())
}

fn close_with_error(context: &mut Context<'_>, error: &str) -> Step {
    resp::put_error(context.out, error);
    Err(Pause::CloseAfterFlush)
}

impl Handlers {
    /// The client whose command is being executed is not among them.
    pub fn sentinel_clients(&self) -> impl Iterator<Item = (ConnId, &SentinelClient)> {
        self.all.iter().filter_map(|(conn, handler)| match handler {
            Handler::Sentinel(client) => Some((conn, &**client)),
            _ => None,
        })
    }
}
