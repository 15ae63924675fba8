//! `cltraft user`. Passwords are hashed here, so a new one never crosses the network.

use super::command_line::users::{NewPassword, UserCommand};
use super::commands::{CliError, To, no};
use super::table::{aligned, cell, line};
use super::{Exit, complain, password};
use raftkv_client::{Client, ErrorCause};
use raftkv_kv::{AuthAction, AuthChange, DEFAULT_USER, Refusal, UserError, hex, rule_words};
use raftkv_logging::clean;
use raftkv_protocol::acl::hash_password;
use raftkv_protocol::redis::user_error;
use raftkv_util::json::Object;

pub fn run(client: &mut Client, command: &UserCommand, to: &mut To<'_>) -> Result<Exit, CliError> {
    let change = match command {
        UserCommand::List => return list(client, to),
        UserCommand::Get { name } => return get(client, name, to),
        UserCommand::Add { name, rules, password } => {
            let change = Change::new(AuthAction::AddUser, name, "is added");
            let is_decided = *password == NewPassword::Ask && rules.decide_password();
            let password = if is_decided { &NewPassword::None } else { password };
            change.with_rule(b"on").with_password(password)?.with_rules(&rules.0)
        }
        UserCommand::Set { name, rules } => {
            Change::new(AuthAction::ChangeUser, name, "is changed").with_rules(&rules.0)
        }
        UserCommand::Passwd { name, password, keep_old } => {
            let change = Change::new(AuthAction::ChangeUser, name, "is changed");
            let change = if *keep_old { change } else { change.with_rule(b"resetpass") };
            change.with_password(password)?
        }
        UserCommand::Delete { name } => {
            // Deleting a user needs no permission to list them.
            if name != DEFAULT_USER && users(client).is_ok_and(|all| is_last_admin(&all, name)) {
                return Err(CliError::Input(format!(
                    "not done: only {name} may run all commands, so you would be locked out. First \
                     add another such user, or run: cltraft user auth disable"
                )));
            }
            Change::new(AuthAction::DeleteUser, name, "is deleted")
        }
        UserCommand::Auth { enable: true } => {
            if !users(client)?.iter().any(|user| user.name != DEFAULT_USER && user.is_admin()) {
                return Err(CliError::Input(
                    "not done: no other user may run all commands, so you would be locked out. First \
                     run: cltraft user add admin '~* &* +@all'"
                        .to_owned(),
                ));
            }
            let result = "is off: clients have to log in";
            Change::new(AuthAction::ChangeUser, DEFAULT_USER, result).with_rule(b"off")
        }
        UserCommand::Auth { enable: false } => {
            Change::new(AuthAction::ChangeUser, DEFAULT_USER, "is on: clients need not log in")
                .with_rule(b"reset on nopass ~* &* +@all")
        }
    };
    let exit = change.apply(client, to)?;
    let is_added = exit == Exit::Done && change.action == AuthAction::AddUser;
    // The user is added, whether or not the list can be read.
    if is_added && users(client).is_ok_and(|users| users.iter().any(ListedUser::is_anonymous)) {
        complain("note: clients need not log in yet; 'cltraft user auth enable' changes that");
    }
    Ok(exit)
}

/// One entry of the log, and what to print when it is applied.
struct Change<'a> {
    action: AuthAction,
    name: &'a str,
    rules: Vec<Vec<u8>>,
    result: &'static str,
    /// A password that the operator does not know yet.
    generated: Option<String>,
}

impl<'a> Change<'a> {
    fn new(action: AuthAction, name: &'a str, result: &'static str) -> Self {
        Change { action, name, rules: Vec::new(), result, generated: None }
    }

    fn with_rule(self, rule: &[u8]) -> Self {
        self.with_rules(&[rule.to_vec()])
    }

    fn with_rules(mut self, rules: &[Vec<u8>]) -> Self {
        self.rules.extend_from_slice(rules);
        self
    }

    fn with_password(mut self, source: &NewPassword) -> Result<Self, CliError> {
        let password = password::new(source, self.name);
        let password = password.map_err(|why| CliError::Input(format!("not done: {why}")))?;
        let Some(password) = password else { return Ok(self) };
        password::warn_if_short(password.as_bytes());
        let rule = format!("#{}", hex(&hash_password(password.as_bytes())));
        self.generated = (*source == NewPassword::Generate).then_some(password);
        Ok(self.with_rule(rule.as_bytes()))
    }

    fn apply(&self, client: &mut Client, to: &mut To<'_>) -> Result<Exit, CliError> {
        let Change { action, name, result, .. } = *self;
        let index =
            match client.change_user(AuthChange { action, name, value: &self.rules.join(&b' ') }) {
                Ok(index) => index,
                Err(error) => match *error.why() {
                    ErrorCause::Refused(Refusal::User(error)) => return refused(name, error),
                    _ => return Err(error.into()),
                },
            };
        to.say(
            || match &self.generated {
                Some(password) => format!("{password}\n"),
                None => format!("user {name} {result}\n"),
            },
            || {
                let object = Object::default().with("user", name).with("index", index);
                self.generated.iter().fold(object, |object, it| object.with("password", it))
            },
        )?;
        Ok(Exit::Done)
    }
}

fn refused(name: &str, error: UserError) -> Result<Exit, CliError> {
    let why = match error {
        UserError::UnknownUser => return Ok(no(&format!("{name}: no such user"))),
        UserError::UserExists => return Ok(no(&format!("{name}: the user exists"))),
        UserError::Needed if name == DEFAULT_USER => "the user default cannot be deleted",
        UserError::Needed => "root must keep its rights while clients have to log in",
        error => user_error(error).trim_start_matches("ERR "),
    };
    Err(CliError::Input(format!("not done: {why}")))
}

/// A line of `ACL LIST`, without the hashes of its passwords.
struct ListedUser {
    name: String,
    is_on: bool,
    /// Any password is accepted.
    nopass: bool,
    passwords: usize,
    /// About keys, channels and commands.
    rules: Vec<String>,
}

impl ListedUser {
    fn parse(line: &str) -> Self {
        let mut parts = line.splitn(3, ' ').skip(1);
        let name = parts.next().unwrap_or_default().to_owned();
        let words =
            rule_words(parts.next().unwrap_or_default().as_bytes()).map(String::from_utf8_lossy);
        let mut user =
            ListedUser { name, is_on: false, nopass: false, passwords: 0, rules: vec![] };
        for word in words {
            match &*word {
                "on" | "off" => user.is_on = word == "on",
                "nopass" => user.nopass = true,
                "resetchannels" => {}
                _ if word.starts_with('#') => user.passwords += 1,
                _ => user.rules.push(word.into_owned()),
            }
        }
        user
    }

    fn has_rule(&self, rule: &str) -> bool {
        self.rules.iter().any(|known| known == rule)
    }

    fn is_admin(&self) -> bool {
        let has_exceptions = self.rules.iter().any(|rule| rule.starts_with('-'));
        self.is_on && (self.has_rule("+role:root") || self.has_rule("+@all") && !has_exceptions)
    }

    /// Whether it is the user of clients that do not log in.
    fn is_anonymous(&self) -> bool {
        self.name == DEFAULT_USER && self.is_on && self.nopass
    }

    fn row(&self) -> Vec<String> {
        let passwords = if self.nopass { "nopass".to_owned() } else { self.passwords.to_string() };
        let state = if self.is_on { "on" } else { "off" };
        vec![cell(&self.name), state.to_owned(), passwords, line(&self.rules.join(" "))]
    }

    fn json(&self) -> Object {
        let object = Object::default().with("user", &self.name).with("enabled", self.is_on);
        let object = object.with("nopass", self.nopass).with("passwords", self.passwords as u64);
        object.with_all("rules", &self.rules)
    }
}

fn is_last_admin(users: &[ListedUser], name: &str) -> bool {
    users.iter().filter(|user| user.is_admin()).map(|user| user.name.as_str()).eq([name])
}

fn users(client: &mut Client) -> Result<Vec<ListedUser>, CliError> {
    Ok(client.list_users()?.iter().map(|line| ListedUser::parse(line)).collect())
}

fn list(client: &mut Client, to: &mut To<'_>) -> Result<Exit, CliError> {
    let users = users(client)?;
    let mut rows = vec![["USER", "STATE", "PASSWORDS", "RULES"].map(str::to_owned).to_vec()];
    rows.extend(users.iter().map(ListedUser::row));
    let json = || Object::default().with_all("users", users.iter().map(ListedUser::json));
    to.say(|| aligned(&rows), json)?;
    Ok(Exit::Done)
}

fn get(client: &mut Client, name: &str, to: &mut To<'_>) -> Result<Exit, CliError> {
    let Some(user) = users(client)?.into_iter().find(|user| user.name == name) else {
        return refused(name, UserError::UnknownUser);
    };
    let (row, rules) = (user.row(), user.rules.join(" "));
    let text = || {
        let (name, state, passwords, rules) = (&row[0], &row[1], &row[2], clean(&rules));
        format!("user: {name}\nstate: {state}\npasswords: {passwords}\nrules: {rules}\n")
    };
    to.say(text, || user.json())?;
    Ok(Exit::Done)
}
