//! Whom a node serves without a password.
//!
//! - **Protected mode:** while `default` needs no password, only this machine and the hosts of
//!   `--trusted-hosts` are served. That holds for every protocol, because all reach the same data.
//! - **A port that stands in for Redis** answers HTTP and gRPC only after a login. Redis answers no
//!   HTTP, so applications beside it may fetch any URL that their users give them.
//!
//! Health checks are always answered.

use super::Handlers;
use super::context::Context;
use super::users::Login;
use raftkv_config::Config;
use raftkv_kv::{DEFAULT_USER, User, Users};
use raftkv_net::{ConnId, Port};
use raftkv_protocol::acl;
use raftkv_protocol::http1::HttpRequest;
use std::collections::BTreeSet;
use std::net::IpAddr;

pub(crate) const DENIED: &str = "DENIED This server is in protected mode and has no password, so it \
    only serves its own machine. Nothing was done. Start it with --requirepass PASSWORD, or with \
    --protected-mode no if everybody who reaches it may have its data";
const STANDS_IN_FOR_REDIS: &str = "This port stands in for Redis, so without a password it answers only \
    health checks over HTTP. Nothing was done. The dashboard and the metrics are at the port of --http, \
    and etcd's API is at a separate port of --listen";

/// The hosts of `--trusted-hosts`. `server/protected_mode.rs` looks them up.
#[derive(Default)]
pub(crate) struct Trusted {
    pub addresses: Vec<IpAddr>,
    /// New connections that are not read until the present look-up ends.
    pub waiting: BTreeSet<ConnId>,
}

impl Handlers {
    /// Whether protected mode is on, and no password replaces it.
    pub(crate) fn is_protected(&self, users: &Users) -> bool {
        self.redis.node_settings.is_protected
            && users.get(DEFAULT_USER).is_some_and(|it| it.is_on() && it.needs_no_password())
    }

    pub(crate) fn denies(&self, remote: IpAddr, config: &Config, users: &Users) -> bool {
        !config.is_local(remote)
            && self.is_protected(users)
            && !self.trusted.addresses.contains(&remote.to_canonical())
    }
}

impl Context<'_> {
    pub(super) fn is_denied(&self) -> bool {
        self.shared.denies(self.remote.ip(), self.config, self.node.users())
    }

    fn stands_in_for_redis(&self) -> bool {
        let is_main = self.port == Port::Main && !self.is_http_only;
        self.port.is_standalone() || (is_main && self.shared.is_main_port_of_redis)
    }

    /// Why a call of etcd's API is refused. `login`: who makes it, or `None` if it only logs in.
    #[inline]
    pub(super) fn refusal_of_call(&self, login: Option<&Login>) -> Option<&'static str> {
        if self.is_denied() {
            return Some(DENIED);
        }
        // A user without a password accepts any, and a URL can carry one.
        let is_anonymous = |login: &Login| {
            !login.is_certified()
                && login.user(self.node.users()).is_some_and(User::needs_no_password)
        };
        (self.stands_in_for_redis() && login.is_some_and(is_anonymous))
            .then_some(STANDS_IN_FOR_REDIS)
    }

    /// Whether the client has come to the port of `--http` from a machine that protected mode denies.
    /// Nothing is looked up for that port, so it trusts no host.
    pub(super) fn is_foreign_scraper(&self) -> bool {
        self.is_http_only
            && !self.config.is_local(self.remote.ip())
            && self.shared.is_protected(self.node.users())
    }

    /// Why a request for a page is refused. The port of `--http` is there for scrapers, so it withholds
    /// only data and names.
    pub(super) fn refusal_of_page(
        &self,
        request: &HttpRequest,
        shows_data: bool,
    ) -> Option<&'static str> {
        let users = self.node.users();
        if self.is_http_only {
            return (shows_data && self.is_foreign_scraper()).then_some(DENIED);
        }
        if request.is_probe() {
            return None;
        }
        let named = request.credentials.as_ref().and_then(|it| acl::user_of(users, it));
        match named {
            Some((_, user)) if !user.needs_no_password() => self.refusal_of_call(None),
            Some(_) if self.stands_in_for_redis() => Some(STANDS_IN_FOR_REDIS),
            _ => self.refusal_of_call(Some(&self.login)),
        }
    }
}
