//! `--requirepass`: after its start, and when the file of `--requirepass-file` changes, a node gives the
//! user `default` these passwords, through the log. An unchanged setting replaces no password
//! ([`super::password_history`]), except at the start of a single node. That start also ends a
//! `CONFIG SET requirepass` ([`super::tried_password`]), and in the place of a Redis the passwords that
//! have left the settings. Those of `ACL SETUSER` stay, and so does `off`.
//!
//! Until that entry is applied, `default` may still be open to everybody, or have the replaced password.
//! So a starting node presumes these passwords meanwhile, and does not serve (`node/service.rs`).

use super::Login;
use super::password_history::PasswordHistory;
use super::tried_password::{TriedPassword, passwords_of};
use crate::handlers::context::Context;
use crate::handlers::requests::Requests;
use crate::handlers::requests::{Recipient, ReplyTo};
use crate::handlers::users::Access;
use log::{info, warn};
use raftkv_config::{Config, Password};
use raftkv_host::watched_files::WatchedFiles;
use raftkv_kv::{Answer, DEFAULT_USER, PasswordHash, User};
use raftkv_net::ConnId;
use raftkv_node::{Node, Routing, Service, Standing};
use raftkv_protocol::acl::{require_passwords, short_password_warning};
use raftkv_raft::Index;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// If the cluster refuses a changed password this often, the node serves with the cluster's password.
const START_ATTEMPTS_MAX: u8 = 3;

pub struct RequiredPassword {
    /// Empty without the flags.
    passwords: Vec<Password>,
    file: Option<WatchedFiles>,
    history: PasswordHistory,
    tried: TriedPassword,
    /// The passwords that the start of a single node gives back to `default`. Empty: it shall need none.
    restored: Option<Vec<PasswordHash>>,
    /// The version of the users that the history has seen.
    users_version: Index,
    stage: Stage,
    /// The passwords of `default` if the settings have all its rules. They include those of the flags.
    declared: Option<Vec<PasswordHash>>,
    /// The node has started as a single one in the place of a Redis.
    follows_settings: bool,
    /// How many more attempts to write a changed setting the start waits for.
    awaited_attempts: u8,
}

#[derive(Debug, PartialEq, Eq)]
enum Stage {
    NotBefore(Instant),
    InFlight,
    Written(Index),
    Settled,
}

fn hashes(passwords: &[Password]) -> Vec<PasswordHash> {
    passwords.iter().map(|password| password.hash).collect()
}

impl RequiredPassword {
    fn begin(&mut self, passwords: Vec<Password>, now: Instant) {
        if passwords != self.passwords {
            if passwords.iter().any(Password::is_short) {
                warn!("--requirepass: {}", short_password_warning(DEFAULT_USER));
            }
            self.passwords = passwords;
            self.stage = Stage::NotBefore(now);
        }
    }

    fn look_at_file(&mut self, now: Instant) {
        let Some(file) = &mut self.file else { return };
        if !matches!(self.stage, Stage::Settled | Stage::NotBefore(_)) || !file.have_changed(now) {
            return;
        }
        match file.contents().and_then(|contents| Password::all_in(&contents[0])) {
            Ok(passwords) => self.begin(passwords, now),
            Err(what) => warn!("--requirepass-file: {what}; the passwords stay as they are"),
        }
    }

    fn note_setting(&mut self) {
        let setting = hashes(&self.passwords);
        let declared = self.declared.as_ref().filter(|_| self.follows_settings);
        self.history.note_setting(declared.unwrap_or(&setting), self.follows_settings);
    }

    /// Like [`RequiredPassword::change`], for the start of a single node.
    fn change_at_start(&self, default: &User) -> Option<Vec<PasswordHash>> {
        if self.declared.is_some() {
            return None;
        }
        let mut wanted = hashes(&self.passwords);
        if wanted.is_empty() {
            wanted = self.tried.before(default).or(passwords_of(default))?.to_vec();
            wanted.retain(|hash| !self.history.ends_with_setting(hash));
        }
        (passwords_of(default) != Some(&wanted[..])).then_some(wanted)
    }

    /// The passwords that `default` shall get. `None`: it keeps those that it has.
    fn change(&self, node: &Node) -> Option<Vec<PasswordHash>> {
        if self.declared.is_some() {
            return None;
        }
        if self.restored.is_some() {
            return self.restored.clone();
        }
        let (default, setting) =
            (node.machine().users().get(DEFAULT_USER)?, hashes(&self.passwords));
        if default.needs_no_password() {
            return Some(setting);
        }
        let wanted = self.history.wanted(&setting, default.password_hashes());
        if setting.iter().any(|hash| !wanted.contains(hash)) {
            warn!(
                "a password of --requirepass is ignored, because the cluster has another one by now: \
                 correct the setting, or change the cluster's with CONFIG SET requirepass"
            );
        }
        (wanted != default.password_hashes()).then_some(wanted)
    }
}

impl Access {
    /// `history` and `tried`: the files of [`PasswordHistory`] and [`TriedPassword`].
    /// `logged`: all passwords that the cluster has had, if the log still tells.
    pub fn require_password(
        &mut self,
        config: &Config,
        [history, tried]: [PathBuf; 2],
        logged: Option<BTreeSet<PasswordHash>>,
        node: &Node,
        now: Instant,
    ) {
        let has_data = !matches!(node.standing(), Standing::Empty | Standing::Contacted);
        // A pipe can be read only once.
        let path = config.logins.password_file.clone().filter(|path| path.is_file());
        let mut file = path.map(|path| WatchedFiles::open(vec![path], now));
        if let Some(file) = &mut file {
            // The file may have changed while the node read its log.
            file.forget();
        }
        let declared = config.logins.users.iter().find(|user| user.name == DEFAULT_USER);
        // The log of a new node has no members yet, and that of a joining one may have only the first.
        let follows_settings = config.redis.has_its_defaults
            && config.members.keys().eq([&config.number])
            && node.raft().membership().members.keys().all(|id| *id == node.raft().id());
        let required = self.required.insert(RequiredPassword {
            passwords: Vec::new(),
            file,
            history: PasswordHistory::open(
                history,
                has_data,
                &hashes(&config.logins.passwords),
                logged,
            ),
            tried: TriedPassword::open(tried),
            restored: None,
            users_version: 0,
            stage: Stage::Settled,
            declared: declared.map(|it| it.user.password_hashes().to_vec()),
            follows_settings,
            awaited_attempts: 0,
        });
        if !follows_settings {
            required.history.stop_following();
        }
        required.begin(config.logins.passwords.clone(), now);
        let setting = hashes(&config.logins.passwords);
        if !setting.is_empty() && required.history.has_changed(&setting) {
            required.awaited_attempts = START_ATTEMPTS_MAX;
        }
    }

    /// Call this after [`Access::require_password`]. `default` is that user at the end of a single
    /// node's log. `None`: the node is no single one, so its settings may be outdated.
    pub fn restore_password(&mut self, default: Option<&User>, now: Instant) {
        let Some(required) = &mut self.required else { return };
        required.restored = default.and_then(|it| required.change_at_start(it));
        if required.restored.is_some() {
            required.stage = Stage::NotBefore(now);
            required.awaited_attempts = START_ATTEMPTS_MAX;
            return;
        }
        required.tried.forget();
        if required.follows_settings {
            // A password that has left the settings is data from now on.
            required.note_setting();
        }
    }

    /// A client has sent `CONFIG SET requirepass`.
    pub fn note_tried_password(&mut self, node: &Node, tried: &[PasswordHash]) {
        if let (Some(required), Some(default)) =
            (&mut self.required, node.users().get(DEFAULT_USER))
            && node.raft().membership().members.len() == 1
        {
            required.tried.note(default, tried);
        }
    }

    /// Whether the start is about to let everybody in again.
    fn ends_login(&self) -> bool {
        self.required.as_ref().is_some_and(|it| it.restored.as_ref().is_some_and(Vec::is_empty))
    }

    /// Whether the node has started with a changed setting, which the cluster may still lack.
    pub(crate) fn awaits_changed_password(&self) -> bool {
        self.required.as_ref().is_some_and(|it| it.awaited_attempts > 0)
    }

    /// The passwords that a starting node expects `default` to get. `None`: no change is expected.
    pub(crate) fn expected_passwords(&self, default: &User) -> Option<Vec<PasswordHash>> {
        let required = self.required.as_ref()?;
        if required.restored.is_some() || required.passwords.is_empty() {
            return required.restored.clone();
        }
        let setting = hashes(&required.passwords);
        if default.needs_no_password() {
            return Some(setting);
        }
        self.awaits_changed_password()
            .then(|| required.history.wanted(&setting, default.password_hashes()))
    }

    pub(crate) fn required_passwords(&self) -> &[Password] {
        self.required.as_ref().map_or(&[], |required| &required.passwords)
    }

    /// Once per tick. Returns the connections that were held, and may go on.
    pub fn set_required_password(
        &mut self,
        requests: &mut Requests,
        node: &mut Node,
        now: Instant,
    ) -> Vec<ConnId> {
        let Some(required) = &mut self.required else { return Vec::new() };
        let users = node.machine().users();
        if std::mem::replace(&mut required.users_version, users.version()) != users.version()
            && users.get(DEFAULT_USER).is_some_and(|it| !it.needs_no_password())
        {
            required.history.create_file();
        }
        required.look_at_file(now);
        match required.stage {
            Stage::Written(index) if index <= node.machine().applied() => {
                if required.restored.as_ref().is_some_and(Vec::is_empty) {
                    warn!(
                        "the user {DEFAULT_USER} now has no password, because the settings have none"
                    );
                } else if required.passwords.is_empty() {
                    info!("the restart has ended the password of an earlier requirepass");
                } else {
                    info!("the user {DEFAULT_USER} now has the password of --requirepass");
                }
            }
            Stage::NotBefore(time)
                if time <= now && node.has_caught_up_once() && node.has_state() =>
            {
                if let Some(wanted) = required.change(node) {
                    required.stage = Stage::InFlight;
                    let request = require_passwords(&wanted);
                    let recipient = Recipient::new(ConnId::NONE, ReplyTo::RequiredPassword, now);
                    let routing = Routing::Forward { client: 0, after: 0 };
                    requests.submit(node, &mut Login::of_operator(), recipient, request, routing);
                    return Vec::new();
                }
            }
            _ => return Vec::new(),
        }
        required.note_setting();
        if required.restored.take().is_some() {
            required.tried.forget();
        }
        required.stage = Stage::Settled;
        required.awaited_attempts = 0;
        self.penalties.release().into_iter().collect()
    }

    pub(in crate::handlers) fn required_password_answered(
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
        if !matches!(required.stage, Stage::Written(_)) {
            required.awaited_attempts = required.awaited_attempts.saturating_sub(1);
        }
    }

    /// Whether a password that this node refuses is wrong, unless it has just been set.
    pub fn knows_passwords(&self, node: &Node) -> bool {
        node.service() != Service::Starting
            && self.required.as_ref().is_none_or(|it| it.stage == Stage::Settled)
    }

    /// Whether a client would get in without the password of `--requirepass`.
    pub fn lacks_required_password(&self, node: &Node) -> bool {
        let default = || node.machine().users().get(DEFAULT_USER);
        self.required.as_ref().is_some_and(|it| it.stage != Stage::Settled)
            && !self.ends_login()
            && default().is_some_and(|it| it.needs_no_password())
    }
}

impl Context<'_> {
    /// Holds a new client of etcd's API while this node catches up with passwords, which would fail its
    /// calls.
    pub fn hold_until_password_is_set(&mut self) {
        let node = &*self.node;
        let may_lack_users = node.is_loading() && !node.has_state();
        if may_lack_users
            || (self.shared.access.lacks_required_password(node) && !node.is_cut_off())
        {
            let deadline = self.now + self.config.request_timeout;
            self.shared.access.penalties.hold_until(self.conn, deadline);
        }
    }
}
