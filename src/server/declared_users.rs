//! Writes the users of `user` and `aclfile` to the log after each start, where they differ from the
//! cluster's. The node does not serve until then.
//!
//! A file in the data directory has the names that the last start declared. So a user that has left the
//! settings is deleted, and one that `ACL SETUSER` has made stays.

use super::Server;
use super::service::presume_passwords;
use log::{info, warn};
use raftkv_config::{Config, DeclaredUser};
use raftkv_host::private_files;
use raftkv_kv::{Command, DEFAULT_USER, User, Users, UsersChange};
use raftkv_net::ConnId;
use raftkv_protocol::acl::is_administrator;
use raftkv_raft::INDEX_MAX;
use raftkv_wal::{DECLARED_USERS_FILE, Disk};
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const RETRY_PAUSE: Duration = Duration::from_secs(1);

pub(super) struct DeclaredUsers {
    /// The last one is next.
    pending: Vec<WantedUser>,
    record: PathBuf,
    /// What the record has in the end, one name in each line.
    names: String,
    /// Once these users are written, nobody is an administrator without a password.
    restricts_default: bool,
}

struct WantedUser {
    name: String,
    /// `None`: the user shall not exist.
    rules: Option<Vec<u8>>,
    proposed_at: Option<Instant>,
}

fn rules_from_scratch(user: &User) -> Vec<u8> {
    [b"reset ", &user.rules()[..]].concat()
}

/// The rules that `default` would have in a new cluster.
fn rules_of_requirepass(config: &Config) -> Vec<u8> {
    let mut users = Users::default();
    presume_passwords(
        &mut users,
        &config.logins.passwords.iter().map(|it| it.hash).collect::<Vec<_>>(),
    );
    rules_from_scratch(users.get(DEFAULT_USER).expect("that user always exists"))
}

impl WantedUser {
    fn change(&self) -> UsersChange<'_> {
        match &self.rules {
            Some(rules) => UsersChange::Set { name: &self.name, rules },
            None => UsersChange::Delete { names: &self.name },
        }
    }

    fn is_in(&self, users: &Users) -> bool {
        users.get(&self.name).map(rules_from_scratch) == self.rules
    }
}

impl DeclaredUsers {
    /// `None`: neither this start nor the last has declared any. `is_alone`: the node is the only
    /// member, so no other settings can be newer than its own.
    #[cold]
    pub(super) fn open(config: &Config, data_dir: &Path, is_alone: bool) -> Option<Self> {
        let users = &config.logins.users;
        let record = data_dir.join(DECLARED_USERS_FILE);
        let (mut pending, mut names) = (Vec::new(), String::new());
        for DeclaredUser { name, user } in users {
            let rules = Some(rules_from_scratch(user));
            pending.push(WantedUser { name: name.clone(), rules, proposed_at: None });
            names += &format!("{name}\n");
        }
        let mut all_names = names.clone();
        for name in fs::read_to_string(&record).unwrap_or_default().lines() {
            let is_default = name == DEFAULT_USER;
            if users.iter().any(|user| user.name == name) || (is_default && !is_alone) {
                continue;
            }
            let line = format!("{name}\n");
            all_names += &line;
            if is_default && config.logins.passwords.is_empty() {
                // The rules stay until there is a password, because `ACL SETUSER` may have changed them.
                // The declared passwords end like those of `--requirepass` (`users/required.rs`).
                names += &line;
            } else {
                let rules = is_default.then(|| rules_of_requirepass(config));
                pending.push(WantedUser { name: name.to_owned(), rules, proposed_at: None });
            }
        }
        if pending.is_empty() {
            return None;
        }
        // If this start is interrupted, the next one must know of the old and the new users.
        save(&record, &all_names);
        let restricts_default = users.iter().any(|DeclaredUser { name, user }| {
            name == DEFAULT_USER && !(user.needs_no_password() && is_administrator(user))
        });
        Some(DeclaredUsers { pending, record, names, restricts_default })
    }

    /// Changes the users by which the node judges clients meanwhile. New users are left out: a login
    /// names the entry that has made its user, and would not outlast the real one.
    pub(super) fn presume(&self, users: &mut Users) {
        for wanted in &self.pending {
            if users.get(&wanted.name).is_some() && !wanted.is_in(users) {
                users.carry_out(wanted.change(), INDEX_MAX);
            }
        }
    }
}

fn save(record: &Path, names: &str) {
    let draft = record.with_extension("tmp");
    let write = || -> io::Result<()> {
        let mut file = private_files::create(&draft)?;
        file.write_all(names.as_bytes())?;
        file.sync_all()?;
        fs::rename(&draft, record)
    };
    // A node that keeps nothing on disk has no directory.
    if let Err(error) = write()
        && error.kind() != io::ErrorKind::NotFound
    {
        warn!(
            "{}: {error}; a user that leaves the settings will need ACL DELUSER",
            record.display()
        );
    }
}

impl<D: Disk> Server<D> {
    /// Whether the settings close a cluster whose log may still leave it open. Other nodes then have to
    /// authenticate from the start, or anybody could join and copy the data.
    pub(super) fn awaits_logins(&self) -> bool {
        self.handlers.access.lacks_required_password(self.replica.node())
            || self.declared_users.as_ref().is_some_and(|it| it.restricts_default)
    }

    /// The certificate of a new client is judged only once, so its user has to exist by then.
    #[cold]
    pub(super) fn hold_for_declared_user(&mut self, conn: ConnId, now: Instant) {
        if self.declared_users.is_some() && self.net.is_named_at_tls_port(conn) {
            self.handlers.access.penalties.hold_until(conn, now + self.config.request_timeout);
        }
    }

    /// Once a tick.
    pub(super) fn write_declared_users(&mut self, now: Instant) {
        let (Some(declared), node) = (&mut self.declared_users, self.replica.node()) else {
            return;
        };
        if self.has_own_write || !node.has_caught_up_once() || !node.has_state() {
            return;
        }
        while declared.pending.pop_if(|wanted| wanted.is_in(node.machine().users())).is_some() {}
        let Some(next) = declared.pending.last_mut() else {
            save(&declared.record, &declared.names);
            self.declared_users = None;
            return;
        };
        match next.proposed_at {
            Some(at) if now < at + RETRY_PAUSE => return,
            Some(_) => warn!("the cluster has not taken the user {}; trying again", next.name),
            None if next.rules.is_some() => info!("the user {} gets its declared rules", next.name),
            None => info!("the user {} is no longer declared, and is deleted", next.name),
        }
        next.proposed_at = Some(now);
        let command = Command::Users(next.change()).to_bytes();
        self.submit_own_write(command);
    }
}
