//! Who may use a lease. A lease has no owner: as in etcd, it belongs to whoever may use all its keys.
//!
//! | operation | needs, for every key of the lease |
//! |---|---|
//! | renew it, revoke it, attach another key to it | write access |
//! | list its keys | read access |
//! | list all leases | read access, for every lease |
//! | grant one, ask for its time to live | nothing |
//!
//! These rules look at a [`Request`], which every protocol produces, so they cannot differ between
//! protocols.

use super::databases::check_first_database;
use super::permissions::Denial;
use super::requests::{check_subcommand, name_of};
use raftkv_kv::entry::op::{Op, Step};
use raftkv_kv::etcd::leased_puts;
use raftkv_kv::{
    Command, Key, KeyAccess, LeaseChange, LeaseId, LeaseRequest, Request, Store, User,
};
use std::collections::BTreeSet;

/// What a request does with leases that may have keys.
#[derive(Debug)]
pub struct LeaseUse {
    /// The command and subcommand under which the user needs access to the keys.
    command: (&'static str, &'static str),
    access: KeyAccess,
    /// `None`: all leases.
    ids: Option<BTreeSet<LeaseId>>,
}

impl LeaseUse {
    /// `None`: the keys of leases do not matter to this request.
    pub fn of(request: &Request, store: &Store) -> Option<Self> {
        let (subcommand, access, ids) = match request {
            Request::Lease(LeaseRequest::KeepAlive { ids }) => {
                ("keepalive", KeyAccess::WRITE, Some(ids.iter().copied().collect()))
            }
            Request::Lease(LeaseRequest::Find { id, with_keys: true }) => {
                ("ttl", KeyAccess::READ, Some([*id].into()))
            }
            Request::Lease(LeaseRequest::List) => ("list", KeyAccess::READ, None),
            Request::Write { command } => match Command::decode(command).ok()? {
                Command::Lease(LeaseChange::End(ended)) => {
                    ("revoke", KeyAccess::WRITE, Some(ended.iter().map(|(id, _)| id).collect()))
                }
                command => return Self::of_attaching(command, store),
            },
            _ => return None,
        };
        Some(LeaseUse { command: ("lease", subcommand), access, ids })
    }

    fn of_attaching(command: Command<'_>, store: &Store) -> Option<Self> {
        let (mut name, mut ids) = ("set", BTreeSet::new());
        // The source of a copy may have a lease that this node has not applied yet.
        let mut has_source = false;
        let mut attach = |command, key: &[u8], lease| {
            let id = match lease {
                LeaseFrom::Id(id) => Some(id),
                LeaseFrom::Key(source) => {
                    has_source = true;
                    store.lease_of(&source)
                }
            };
            // A script writes a key back with the lease that it has, which attaches nothing.
            if let Some(id) = id.filter(|id| store.lease_of(key) != Some(*id)) {
                name = command;
                ids.insert(id);
            }
        };
        match command {
            Command::Txn(txn) => {
                leased_puts(txn.request, &mut |key, id| attach("set", key, LeaseFrom::Id(id)))
            }
            Command::Write { op, .. } => op.ops().for_each_step(|it| attached_by(it, &mut attach)),
            Command::OpenSession
            | Command::Users(_)
            | Command::Lease(_)
            | Command::Compact { .. } => {}
        }
        let (command, access) = ((name, ""), KeyAccess::WRITE);
        (has_source || !ids.is_empty()).then_some(LeaseUse { command, access, ids: Some(ids) })
    }

    /// Adds the number of keys and ranges that it has compared with rules to `steps`.
    pub fn check(&self, user: &User, store: &Store, steps: &mut u64) -> Result<(), Denial> {
        // A key counts as allowed under the rules that also allow the command. `COPY` and scripts attach
        // keys under other names than `SET`, and were checked under those.
        let (name, subcommand) = self.command;
        let may_run = |rules: &&User| check_subcommand(rules, name, subcommand).is_ok();
        let in_first_database = || user.rule_sets().filter(|it| check_first_database(it).is_ok());
        let mut sets: Vec<&User> = in_first_database().filter(may_run).collect();
        if sets.is_empty() {
            sets.extend(in_first_database());
        }
        if sets.iter().any(|rules| rules.may_use_range(b"", None, self.access)) {
            return Ok(());
        }
        let check = |id| self.check_keys(&sets, store, id, steps);
        match &self.ids {
            Some(ids) => ids.iter().copied().try_for_each(check),
            None => store.leases().iter().map(|(id, _)| id).try_for_each(check),
        }
    }

    fn check_keys(
        &self,
        sets: &[&User],
        store: &Store,
        id: LeaseId,
        steps: &mut u64,
    ) -> Result<(), Denial> {
        let Some(keys) = store.leased(id) else { return Ok(()) };
        *steps += 1;
        // Usually one prefix covers all keys, however many there are.
        if let (Some(first), Some(last)) = (keys.first(), keys.last()) {
            let end = [&**last, &[0]].concat();
            if sets.iter().any(|rules| rules.may_use_range(first, Some(&end), self.access)) {
                return Ok(());
            }
        }
        let denied = keys.iter().find(|key| {
            *steps += 1;
            !sets.iter().any(|rules| rules.may_use_key(key, self.access))
        });
        denied.map_or(Ok(()), |key| Err(Denial::Key(key.to_vec())))
    }
}

/// The lease that a key gets.
enum LeaseFrom {
    Id(LeaseId),
    /// That of this key, if it has one.
    Key(Key),
}

/// Visits each key that gets a lease, after the name of the command that does the same.
fn attached_by(step: &Step<'_>, visit: &mut impl FnMut(&'static str, &[u8], LeaseFrom)) {
    match step.op {
        // The other databases have no leases.
        _ if step.db != 0 => {}
        Op::Command(invocation) => {
            if let Some((source, key)) = invocation.passes_lease() {
                visit(invocation.row.signature.name, key, LeaseFrom::Key(source.into()));
            }
        }
        op => op.for_each_key(|used| {
            if let Some(id) = used.lease {
                visit(name_of(&op), used.key, LeaseFrom::Id(id));
            }
        }),
    }
}
