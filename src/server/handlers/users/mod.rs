//! Who a connection is, and what it may do. This node checks each request against the users as of the
//! newest entry that it has applied. So a change concerns open connections too.

pub mod audit_trail;
mod barriers;
pub mod denials;
pub mod leases;
mod password_history;
pub mod penalties;
mod queries;
mod required;
mod revoke;
mod tried_password;

use super::context::Context;
use super::redis::RedisHandler;
use super::redis::clients::CommandName;
use crate::admission::Step;
use raftkv_kv::{DEFAULT_USER, Grant, User, Users};
use raftkv_node::{Node, Service};
use raftkv_protocol::acl::{self, Credentials, Denial};
use raftkv_protocol::binary::scripts::Caller;
use raftkv_protocol::redis::{CLUSTER_MODE_IS_OFF, Call, Flag, unknown_command};
use raftkv_raft::Index;

/// What this node remembers of its users' doings.
#[derive(Default)]
pub struct Access {
    pub denials: denials::Denials,
    /// `None`: nobody wants one.
    audit: Option<audit_trail::AuditTrail>,
    /// The version of the users that open connections were checked against.
    users_version: raftkv_raft::Index,
    /// The node had caught up with the cluster at that check.
    has_caught_up: bool,
    pub(crate) barriers: barriers::UserBarriers,
    pub penalties: penalties::Penalties,
    required: Option<required::RequiredPassword>,
}

impl Access {
    pub fn set_audit(&mut self, audit: Option<audit_trail::AuditTrail>) {
        self.audit = audit;
    }
}

/// With this name, a client takes the node for a Redis Sentinel, and gets a sentinel's answers.
const SENTINEL_USER: &str = "sentinel";

pub const NOT_LOGGED_IN: &str = "NOAUTH Authentication required.";
pub const WRONG_PASSWORD: &str = "WRONGPASS invalid username-password pair or user is disabled.";
/// In place of a refused login, while the node may not have applied the user or its password yet.
const USERS_NOT_LOADED: &str =
    "LOADING this node has just started, and may not know the user yet: not done, try again";
pub(crate) const USERS_IN_DOUBT: &str = "LOADING this node is behind or cut off, and may not know \
    the password yet: not done, try again";
pub const NO_PASSWORD: &str = "ERR AUTH <password> called without any password configured for the \
    default user. Are you sure your configuration is correct?";

/// The user of a connection.
#[derive(Debug, Default, Clone)]
pub struct Login {
    /// `None`: nobody has said who it is. Then it is `default`, as long as that needs no password.
    named: Option<NamedUser>,
    /// Whom its certificate names. It need not say who it is.
    certified: Option<NamedUser>,
    /// It comes from this machine, where the operator has lost a password (`--local-admin`).
    is_operator: bool,
    /// It calls etcd's API. There, nobody is checked as long as nobody needs a password, whatever token
    /// or certificate a client has.
    is_of_etcd: bool,
    /// The version of the users at which it was allowed to do everything.
    unrestricted_at: Option<Index>,
    /// A version of the users, and the grant that it gives.
    grant: Option<(Index, Grant)>,
    /// The start of the hash of the password with which it has logged in.
    password: Option<[u8; 8]>,
    /// The password was given while `default` needed none. It is checked once that user has one.
    is_password_unchecked: bool,
}

#[derive(Debug, Clone)]
struct NamedUser {
    name: Box<str>,
    /// A user that was deleted and made again is another one.
    created_at: Index,
}

impl NamedUser {
    fn new(name: &str, user: &User) -> Self {
        NamedUser { name: name.into(), created_at: user.created_at() }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LoginError {
    WrongPassword,
    /// The client has sent a password for `default`, which has none.
    NoPasswordSet,
}

impl LoginError {
    pub fn text(self) -> &'static str {
        match self {
            LoginError::WrongPassword => WRONG_PASSWORD,
            LoginError::NoPasswordSet => NO_PASSWORD,
        }
    }
}

impl Login {
    pub fn of_operator() -> Self {
        Login { is_operator: true, ..Login::default() }
    }

    /// The user that a client certificate names. It needs no password. If there is no such user, the
    /// certificate only says that the client may connect.
    pub fn of_certificate(name: &str, users: &Users) -> Self {
        let named = users.get(name).map(|user| NamedUser::new(name, user));
        Login { certified: named.clone(), named, ..Login::default() }
    }

    /// `None`: the token is not valid, or no longer.
    pub fn of_token(token: &str, node: &Node) -> Option<Self> {
        let (name, user) = acl::open_token(node.users(), token)?;
        let named = Some(NamedUser::new(name, user));
        Some(Login { named, is_of_etcd: true, ..Login::default() })
    }

    /// For one call.
    pub fn of_password(users: &Users, wanted: &Credentials) -> Result<Self, LoginError> {
        let mut login = Login::default();
        login.log_in(users, wanted).map(|()| login)
    }

    /// This login, for calls of etcd's API.
    pub fn for_etcd(self) -> Self {
        Login { is_of_etcd: true, grant: None, ..self }
    }

    /// Who it is, for the node that runs its script.
    pub fn caller(&self) -> Caller {
        match &self.named {
            _ if self.is_operator => Caller::Operator,
            Some(NamedUser { name, created_at }) => {
                Caller::User { name: name.to_string(), created_at: *created_at }
            }
            None => Caller::Anonymous,
        }
    }

    pub fn of_caller(caller: &Caller) -> Self {
        match caller {
            Caller::Anonymous => Login::default(),
            Caller::User { name, created_at } => {
                let named = NamedUser { name: name.as_str().into(), created_at: *created_at };
                Login { named: Some(named), ..Login::default() }
            }
            Caller::Operator => Login::of_operator(),
        }
    }

    /// It stays the user that it is now, even if that gets a password.
    pub fn keep(&mut self, users: &Users) {
        if let Some(user) = self.user(users) {
            self.named = Some(NamedUser::new(self.name(), user));
            self.grant = None;
            self.is_password_unchecked = false;
        }
    }

    /// `RESET`: as at the start of the connection.
    pub fn reset(&mut self) {
        let certified = self.certified.take();
        *self = Login { named: certified.clone(), certified, ..Login::default() };
    }

    pub fn name(&self) -> &str {
        self.named.as_ref().map_or(DEFAULT_USER, |named| &named.name)
    }

    pub fn bytes(&self) -> usize {
        self.named.as_ref().map_or(0, |named| named.name.len())
    }

    /// `None`: it has to log in first.
    pub fn user<'a>(&self, users: &'a Users) -> Option<&'a User> {
        if self.is_of_etcd && users.are_open() {
            return users.get(DEFAULT_USER);
        }
        let user = users.get(self.name()).filter(|user| user.is_on())?;
        let is_same = match &self.named {
            Some(_) if self.is_password_unchecked && self.has_lost_password(user) => false,
            Some(named) => user.created_at() == named.created_at,
            None => user.needs_no_password(),
        };
        is_same.then_some(user)
    }

    /// What this client's requests carry, so that the leader can tell whether they are still allowed: an
    /// encoded grant, or the version of the users.
    #[inline]
    pub fn authority(&mut self, node: &Node) -> Index {
        let version = node.users().version();
        if let Some((_, grant)) = self.grant.filter(|(granted_at, _)| *granted_at == version) {
            return grant.encode();
        }
        let Some(grant) = self.new_grant(node) else { return node.machine().users().version() };
        self.grant = (node.service() != Service::Starting).then_some((version, grant));
        grant.encode()
    }

    fn new_grant(&self, node: &Node) -> Option<Grant> {
        if self.is_operator {
            return Some(Grant::UNCONDITIONAL);
        }
        let user = self.user(node.users())?;
        let is_named = self.named.as_ref().is_some_and(|it| it.created_at == user.created_at());
        if is_named && !self.is_password_unchecked {
            let is_starting = node.service() == Service::Starting;
            return Some(if is_starting { Grant::at_start(user) } else { Grant::of_user(user) });
        }
        Some(Grant::anonymous(user, self.password.as_ref().map_or(&[], |hash| &hash[..])))
    }

    /// Whether it has shown a password or a certificate, or needs none because of `--local-admin`.
    pub fn is_authenticated(&self) -> bool {
        self.is_operator || (self.named.is_some() && !self.is_password_unchecked)
    }

    pub(crate) fn is_certified(&self) -> bool {
        self.certified.is_some()
    }

    /// Whether it may send anything but its password.
    pub fn is_known(&self, users: &Users) -> bool {
        self.is_operator || self.user(users).is_some()
    }

    /// Whether it may do everything. That is the usual case, and costs one comparison.
    pub fn is_unrestricted(&mut self, users: &Users) -> bool {
        let version = users.version();
        if self.is_operator || self.unrestricted_at == Some(version) {
            return true;
        }
        let may = self.user(users).is_some_and(User::may_do_everything);
        self.unrestricted_at = may.then_some(version);
        may
    }

    /// `check` looks at what it wants to do, with each of the user's sets of rules.
    pub fn check(
        &mut self,
        users: &Users,
        check: impl Fn(&User) -> Result<(), Denial>,
    ) -> Result<(), NotAllowed> {
        if self.is_unrestricted(users) {
            return Ok(());
        }
        let user = self.user(users).ok_or(NotAllowed::NotLoggedIn)?;
        acl::check_sets(user, check).map_err(NotAllowed::Denied)
    }

    /// Becomes another user, if the password is right. Otherwise it stays the same.
    pub fn log_in(&mut self, users: &Users, wanted: &Credentials) -> Result<(), LoginError> {
        let name = wanted.name.as_deref().unwrap_or(DEFAULT_USER);
        let user = match users.get(name) {
            // Libraries for sentinels need a name, and nothing is gained by it.
            None if name == SENTINEL_USER => {
                users.get(DEFAULT_USER).filter(|user| user.needs_no_password())
            }
            user => user,
        };
        let user = user.filter(|user| user.is_on()).ok_or(LoginError::WrongPassword)?;
        if wanted.name.is_none() && user.needs_no_password() {
            // Some libraries only warn of this error, and go on.
            if self.named.is_none() {
                self.set_user(name, user, wanted);
            }
            return Err(LoginError::NoPasswordSet);
        }
        if !user.needs_no_password() && !user.has_password(&wanted.password) {
            return Err(LoginError::WrongPassword);
        }
        *self = Login { certified: self.certified.take(), ..Login::default() };
        self.set_user(if users.get(name).is_some() { name } else { DEFAULT_USER }, user, wanted);
        Ok(())
    }

    fn set_user(&mut self, name: &str, user: &User, given: &Credentials) {
        self.named = Some(NamedUser::new(name, user));
        self.password = given.password.first_chunk().copied();
        self.is_password_unchecked = name == DEFAULT_USER && user.needs_no_password();
    }

    /// A login whose password has turned out right outlasts that password, like any other login.
    fn confirm_password(&mut self, users: &Users) {
        if self.is_password_unchecked && self.user(users).is_some_and(|it| !it.needs_no_password())
        {
            self.is_password_unchecked = false;
        }
    }

    /// Whether the password of its login would be refused now.
    fn has_lost_password(&self, user: &User) -> bool {
        let is_gone =
            |start: [u8; 8]| !user.password_hashes().iter().any(|it| it.starts_with(&start));
        !user.needs_no_password() && self.password.is_some_and(is_gone)
    }
}

/// Why a request is refused.
#[derive(Debug, PartialEq, Eq)]
pub enum NotAllowed {
    NotLoggedIn,
    Denied(Denial),
}

impl NotAllowed {
    pub fn error(&self, user: &str) -> String {
        match self {
            NotAllowed::NotLoggedIn => NOT_LOGGED_IN.to_owned(),
            NotAllowed::Denied(denial) => denial.error(user),
        }
    }
}

impl Context<'_> {
    /// Clients take a refused password for final, so a node that has just restarted must not say that.
    pub fn refusal_of_login(&self, error: &'static str) -> &'static str {
        if self.node.service() == Service::Starting { USERS_NOT_LOADED } else { error }
    }
}

impl RedisHandler {
    #[inline]
    pub fn check_user(&mut self, context: &Context<'_>, call: &Call<'_>) -> Result<(), NotAllowed> {
        if call.command.has(Flag::NoAuth) {
            return Ok(());
        }
        let (collected, db) = (&self.collected, self.info.db);
        self.info.login.check(context.node.users(), |user| {
            acl::admit_call(user, call, collected.queued_db().unwrap_or(db))
        })
    }

    /// Whether a Redis client may send this command now. `allowed`: see [`RedisHandler::check_user`].
    pub fn check_command(
        &mut self,
        context: &mut Context<'_>,
        call: &Call<'_>,
        allowed: Result<(), NotAllowed>,
    ) -> Result<(), String> {
        // StackExchange.Redis takes a server that answers this command for a sentinel.
        if self.info.port.is_standalone() && call.command.name == "sentinel" {
            return Err(unknown_command(call.words[0], &call.words[1..]));
        }
        if let Err(refused) = allowed {
            let mut error = refused.error(self.info.login.name());
            if let NotAllowed::Denied(denial) = refused {
                if let acl::Denial::Key(key) = &denial
                    && let Some(option) = call.searching_option()
                    && call.keys().all(|named| named != &key[..])
                {
                    error = format!(
                        "ERR {option} option of SORT denied due to insufficient ACL permissions."
                    );
                }
                // Some libraries ask this first, and give up at any other error.
                if call.command.name == "cluster"
                    && !context.shared.redis.is_cluster_at(context.port)
                {
                    return Err(CLUSTER_MODE_IS_OFF.to_owned());
                }
                // Libraries try newer subcommands on each connection, which would fill `ACL LOG`.
                if let Some(error) = call.unknown_subcommand() {
                    return Err(error);
                }
                let place = if self.collected.is_queueing() { "multi" } else { "toplevel" };
                self.info.command = CommandName::new(Some(call.command), call.words);
                let line =
                    self.line(context.conn, &context.shared.redis, context.socket(), context.now);
                context.note_denial(self.info.login.name(), Some(&line), &denial, place);
            }
            return Err(error);
        }
        self.context().map_or(Ok(()), |context| context.check_row(call.command))
    }

    /// `AUTH`.
    pub fn authenticate(&mut self, context: &mut Context<'_>, wanted: &Credentials) -> Step {
        match self.log_in(context, wanted) {
            Ok(()) => context.say_ok(self),
            Err(error) => context.say_error(self, error),
        }
    }

    pub fn log_in(
        &mut self,
        context: &mut Context<'_>,
        wanted: &Credentials,
    ) -> Result<(), &'static str> {
        let info = &mut self.info;
        let result = info.login.log_in(context.node.users(), wanted);
        match result {
            Ok(()) => info.asks_sentinel |= wanted.name.as_deref() == Some(SENTINEL_USER),
            Err(LoginError::WrongPassword) => {
                let name = wanted.name.as_deref().unwrap_or(DEFAULT_USER);
                let line =
                    self.line(context.conn, &context.shared.redis, context.socket(), context.now);
                context.note_wrong_password(name, Some(&line));
            }
            Err(_) => {}
        }
        result.map_err(|error| {
            let is_in_doubt = error == LoginError::WrongPassword && self.may_lack_users;
            context.refusal_of_login(if is_in_doubt { USERS_IN_DOUBT } else { error.text() })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftkv_kv::{Command, Machine, UsersChange};
    use raftkv_raft::{Entry, Payload};

    /// So nobody locks himself out who makes his own user first.
    #[test]
    fn certificates_mean_nothing_to_etcds_api_while_everybody_may_do_everything() {
        let mut machine = Machine::default();
        let mut change = |index, name, rules| {
            let change = UsersChange::Set { name, rules };
            let payload = Payload::Command(Command::Users(change).to_bytes().into());
            machine.apply(&Entry { term: 1, index, payload }).expect("a command");
            let users = machine.users();
            let user = |login: Login| login.user(users).is_some_and(User::may_do_everything);
            let login = || Login::of_certificate("root", users);
            (user(login()), user(login().for_etcd()))
        };
        assert_eq!(change(1, "root", b"on +get"), (false, true));
        assert_eq!(change(2, "default", b"off"), (false, false));
    }

    #[test]
    fn a_user_without_a_password_is_taken_by_certificate_only() {
        let mut machine = Machine::default();
        let change = UsersChange::Set { name: "shop", rules: b"on +get" };
        let payload = Payload::Command(Command::Users(change).to_bytes().into());
        machine.apply(&Entry { term: 1, index: 1, payload }).expect("a command");
        let users = machine.users();
        let login = Login::of_certificate("shop", users);
        assert!(login.user(users).is_some_and(|user| !user.may_do_everything()));
        assert_eq!(Login::of_certificate("nobody", users).name(), DEFAULT_USER);
        let guess = Credentials::new(Some(b"shop"), b"");
        assert_eq!(Login::default().log_in(users, &guess), Err(LoginError::WrongPassword));
    }
}
