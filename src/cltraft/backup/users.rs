//! The users and roles of a backup.
//!
//! A cluster with logins of its own gets none of them without `--with-users`. Its logins are newer than
//! the backup's, and a user that only the backup has may have been deleted on purpose.

use super::super::commands::{CliError, nothing_done};
use super::super::complain;
use super::super::table::cell;
use raftkv_client::{Client, ClientConfig, ClientError, ErrorCause, is_denial};
use raftkv_kv::{AuthAction, AuthChange, DEFAULT_USER, Users};

/// What the cluster's users are like.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Logins {
    /// There is only `default`, and it needs no password.
    None,
    /// There are other users besides such a `default`.
    Optional,
    Required,
}

impl Logins {
    fn of(client: &mut Client) -> Result<Self, ClientError> {
        let lines = match client.list_users() {
            // In doubt, the cluster counts as closed.
            Err(error) if is_denial(&error.why().to_string()) => return Ok(Logins::Required),
            lines => lines?,
        };
        if !lines.iter().any(|line| line.starts_with("user default on nopass ")) {
            return Ok(Logins::Required);
        }
        Ok(if lines.len() > 1 { Logins::Optional } else { Logins::None })
    }
}

pub(super) struct BackupUsers<'a> {
    pub users: &'a Users,
    /// `--with-users`
    pub replace_logins: bool,
}

impl BackupUsers<'_> {
    /// Checks before the first change that the users can be restored, if they are going to be. Changing
    /// a user who does not exist needs the same permission, and has no effect.
    pub fn check(&self, client: &mut Client) -> Result<(), CliError> {
        let refusal =
            |it: ClientError| nothing_done(format!("the backup has users, and {}", it.why()));
        if self.users.are_initial() || !self.are_wanted(Logins::of(client).map_err(refusal)?) {
            return Ok(());
        }
        let name = &format!("nobody-{:x}", fastrand::u128(..));
        match client.change_user(AuthChange { action: AuthAction::ChangeUser, name, value: b"off" })
        {
            Ok(_) | Err(ClientError::NotDone { why: ErrorCause::Refused(_), .. }) => Ok(()),
            // A denial would have come at once.
            Err(error) if *error.why() == ErrorCause::NotRepeated => Ok(()),
            Err(error) => Err(refusal(error)),
        }
    }

    fn are_wanted(&self, logins: Logins) -> bool {
        self.replace_logins || logins == Logins::None
    }

    pub fn restore(&self, client: &mut Client, config: &ClientConfig) -> Result<(), ClientError> {
        if self.users.are_initial() {
            return Ok(());
        }
        // The cluster may have got its first login while the keys were restored.
        let logins = Logins::of(client)?;
        if !self.are_wanted(logins) {
            complain(
                "the cluster keeps its own users, roles and passwords; --with-users restores those of \
                 the backup",
            );
            return Ok(());
        }
        self.write(client, config, logins).inspect_err(|_| {
            complain("not all users are restored: run it again with --with-users");
        })
    }

    /// Users and roles of the same name are replaced. This client's own user comes last, because it may
    /// lose its permission.
    fn write(
        &self,
        client: &mut Client,
        config: &ClientConfig,
        logins: Logins,
    ) -> Result<(), ClientError> {
        for (name, role) in self.users.roles() {
            client.set_role(name, role)?;
        }
        let own = config.user.as_ref().map_or(DEFAULT_USER, |(name, _)| name);
        let (last, others): (Vec<_>, Vec<_>) =
            self.users.iter().partition(|(name, _)| *name == own);
        for (name, user) in others.into_iter().chain(last) {
            let is_open = name == DEFAULT_USER && user.needs_no_password() && user.is_on();
            if is_open && logins == Logins::Required {
                complain(
                    "the user default stays as it is, because the backup's would open the cluster",
                );
            } else {
                client.set_user(name, &user.rules())?;
                complain(&format!(
                    "the user {} has the backup's rules and passwords now",
                    cell(name)
                ));
            }
        }
        Ok(())
    }
}
