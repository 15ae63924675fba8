//! `--requirepass`: once after its start, a node gives the user `default` this password, through the
//! log.
//!
//! Until that entry is applied, `default` may still be open to everybody. So the node holds its clients
//! meanwhile, and answers only probes.

use super::Login;
use crate::kv::{Answer, DEFAULT_USER, PasswordHash};
use crate::net::ConnId;
use crate::node::{Node, Routing};
use crate::protocol::acl::require_password;
use crate::raft::Index;
use crate::server::handlers::context::Context;
use crate::server::handlers::requests::Requests;
use crate::server::handlers::requests::{Recipient, ReplyTo};
use crate::server::handlers::users::Access;
use log::{info, warn};
use std::time::{Duration, Instant};

const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// A password that the cluster may not have yet.
#[derive(Debug)]
pub struct RequiredPassword {
    hash: PasswordHash,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    NotBefore(Instant),
    InFlight,
    Written(Index),
}

impl Access {
    pub fn require_password(&mut self, hash: PasswordHash, now: Instant) {
        self.required = Some(RequiredPassword { hash, stage: Stage::NotBefore(now) });
    }

    /// Once per tick. Returns the connections that were held, and may go on.
    pub fn set_required_password(
        &mut self,
        requests: &mut Requests,
        node: &mut Node,
        now: Instant,
    ) -> Vec<ConnId> {
        let Some(RequiredPassword { hash, stage }) = &mut self.required else {
            return Vec::new();
        };
        let default = node.machine().users().get(DEFAULT_USER);
        match *stage {
            Stage::Written(index) if index <= node.machine().applied() => {
                info!("the user {DEFAULT_USER} now has the password of --requirepass");
            }
            Stage::NotBefore(time) if time <= now && node.has_caught_up_once() => {
                // The user's other passwords stay then, because they may be part of a rotation.
                if !default.is_some_and(|user| user.has_password(hash)) {
                    *stage = Stage::InFlight;
                    let request = require_password(Some(hash));
                    let recipient = Recipient::new(ConnId::NONE, ReplyTo::RequiredPassword, now);
                    let routing = Routing::Forward { client: 0, after: 0 };
                    requests.submit(node, &mut Login::of_operator(), recipient, request, routing);
                    return Vec::new();
                }
            }
            Stage::NotBefore(_) | Stage::InFlight | Stage::Written(_) => return Vec::new(),
        }
        self.required = None;
        self.penalties.release().into_iter().collect()
    }

    pub(in crate::server::handlers) fn required_password_answered(
        &mut self,
        answer: &Answer,
        asked_at: Instant,
    ) {
        let Some(required) = &mut self.required else { return };
        required.stage = Stage::NotBefore(asked_at + RETRY_PAUSE);
        match answer {
            Answer::Written { index, .. } => required.stage = Stage::Written(*index),
            Answer::Failed(failure) => warn!("--requirepass is tried again: {}", failure.message),
            _ => {}
        }
    }

    /// Whether a client would get in without the password of `--requirepass`.
    pub fn lacks_required_password(&self, node: &Node) -> bool {
        let default = || node.machine().users().get(DEFAULT_USER);
        self.required.is_some() && default().is_some_and(|it| it.needs_no_password())
    }
}

impl Context<'_> {
    /// Called when a connection has shown its protocol, before its first request.
    pub fn hold_until_password_is_set(&mut self) {
        if self.shared.access.lacks_required_password(self.node) {
            self.shared.access.penalties.hold(self.conn);
        }
    }
}
