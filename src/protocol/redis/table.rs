//! What a row of the command table says, and how a command is found. The table has the rows in
//! `commands/`, and those of the commands that the state machine executes (`logged.rs`).
//!
//! Everything that a node knows about a command before it executes it comes from its row: the arity
//! check, ACL rules, client tracking, what `MULTI` and scripts accept, `COMMAND`, `HELP` and the table
//! in `COMMANDS.md`. Rows are built at compile time, so an unknown flag or a duplicate name does not
//! compile.

use super::action::{Action, Local, Parsed};
use super::args::{Args, no_such_subcommand, unknown_command, wrong_number};
use super::commands::FAMILIES;
use super::logged::LOGGED;
use super::resp::ARGUMENTS_MAX;
use super::scope::Scope;
use crate::acl::{Denial, guards};
use raftkv_kv::redis::key_specs::KeySpec;
pub use raftkv_kv::redis::signature::Flag;
use raftkv_kv::redis::signature::{Arity, Nesting, Signature};
pub(crate) use raftkv_kv::redis::signature::{CATEGORIES, Categories};
use raftkv_kv::redis::{self, NameIndex};
use raftkv_kv::{FeatureLevel, KeyAccess, Limits, Opcode, Request, User};
use std::ops::Deref;
use std::sync::LazyLock;

/// The commands of one file.
#[derive(Debug)]
pub(crate) struct Family {
    /// Redis's name for the group in `COMMAND DOCS`. Several families may share one.
    pub group: &'static str,
    /// Flags that `COMMAND INFO` reports for all of its commands. They have no effect here.
    pub reported_flags: &'static [&'static str],
    pub rows: &'static [Row],
}

/// One command or subcommand. `command` builds it.
#[derive(Debug, Clone, Copy)]
pub struct Row {
    pub signature: Signature,
    pub(super) handler: Handler,
    /// Its row in the state machine, if that executes it.
    pub(super) logged: Option<&'static redis::Row>,
    /// Its handler does nothing but [`Call::invocation`].
    pub(super) is_only_logged: bool,
    /// The ACL check of what the command uses besides its keys, such as channels.
    pub(super) guard: Option<Guard>,
    pub subcommands: &'static [Row],
}

impl Deref for Row {
    type Target = Signature;

    #[inline]
    fn deref(&self) -> &Signature {
        &self.signature
    }
}

/// Turns the arguments into what the node does. The arity is already checked. A command with
/// subcommands runs its own handler only if none of them matches.
pub(crate) type Handler = fn(&mut Args<'_>) -> Parsed;

/// Gets the arguments after the name.
pub type Guard = fn(&User, &[&[u8]]) -> Result<(), Denial>;

/// A row that still lacks its usage and summary.
pub(crate) struct Undocumented(Row);

/// Begins a row. `flags` has the names of [`Flag`]s, and ACL categories with `@`.
pub(crate) const fn command(
    name: &'static str,
    arity: Arity,
    nesting: Nesting,
    flags: &str,
    keys: &'static [KeySpec],
    handler: Handler,
) -> Undocumented {
    Undocumented(Row::new(Signature::new(name, arity, nesting, flags, keys), handler))
}

impl Undocumented {
    pub const fn doc(mut self, usage: &'static str, summary: &'static str) -> Row {
        (self.0.signature.usage, self.0.signature.summary) = (usage, summary);
        self.0
    }
}

impl Row {
    pub(super) const fn new(signature: Signature, handler: Handler) -> Row {
        Row {
            signature,
            handler,
            logged: None,
            is_only_logged: false,
            guard: None,
            subcommands: &[],
        }
    }

    pub const fn differs(mut self, differences: &'static str) -> Row {
        self.signature.differences = differences;
        self
    }

    pub const fn needs_level(mut self, level: FeatureLevel) -> Row {
        self.signature.level = level;
        self
    }

    pub const fn guarded_by(self, guard: Guard) -> Row {
        Row { guard: Some(guard), ..self }
    }

    pub const fn with_subcommands(self, subcommands: &'static [Row]) -> Row {
        Row { subcommands, ..self }
    }

    pub fn subcommand(&self, word: &[u8]) -> Option<&'static Row> {
        let own_part = |row: &Row| &row.name.as_bytes()[self.name.len() + "|".len()..];
        self.subcommands.iter().find(|row| word.eq_ignore_ascii_case(own_part(row)))
    }

    /// `words` begins with the name of the command.
    #[inline]
    pub fn call<'a>(&'static self, words: &'a [&'a [u8]]) -> Call<'a> {
        let args = &words[1..];
        match args.first().and_then(|word| self.subcommand(word)) {
            Some(row) => Call { command: self, row, words, args: &args[1..] },
            None => Call { command: self, row: self, words, args },
        }
    }
}

/// A command with the words that a client or a script has sent.
#[derive(Debug, Clone, Copy)]
pub struct Call<'a> {
    /// The row of the first word.
    pub command: &'static Row,
    /// The row of the subcommand if there is one, otherwise the same.
    pub row: &'static Row,
    pub words: &'a [&'a [u8]],
    /// The words after the name and the subcommand.
    pub args: &'a [&'a [u8]],
}

impl<'a> Call<'a> {
    /// Fails for an unknown command or a wrong number of arguments. Such an error aborts a transaction
    /// at once. As in Redis, other errors appear only when the command is executed.
    #[inline]
    pub fn new(words: &'a [&'a [u8]]) -> Result<Self, String> {
        let Some((name, args)) = words.split_first() else {
            return Err("ERR empty command".to_owned());
        };
        let Some(row) = find(name) else { return Err(unknown_command(name, args)) };
        if !row.arity.allows(args.len()) {
            return Err(wrong_number(row.name));
        }
        let call = row.call(words);
        // Only commands on keys meter their work by the number of their arguments, and those of search
        // have limits of their own.
        // A client that reconnects subscribes to all its channels with one command.
        let takes_many = || {
            let looks_up_names = ["script|exists", "pubsub|numsub", "pubsub|shardnumsub"];
            !row.keys.is_empty()
                || row.has(Flag::Wraps)
                || row.has(Flag::Subscribed)
                || row.categories.contains("search")
                || looks_up_names.contains(&call.row.name)
        };
        if words.len() > ARGUMENTS_MAX && !takes_many() {
            return Err(format!("ERR {} arguments, the limit is {ARGUMENTS_MAX}", words.len()));
        }
        Ok(call)
    }

    /// Runs the handler. [`Limits::check`] checks the keys and values of the result later.
    #[inline]
    pub fn action(&self, limits: &Limits) -> Action {
        self.action_in(Scope::default(), limits)
    }

    /// Like `action`, but for a connection.
    #[inline]
    pub fn action_in(&self, scope: Scope, limits: &Limits) -> Action {
        let parsed = match self.row.arity.allows(self.args.len()) {
            true => (self.row.handler)(&mut Args::new(*self, limits, scope))
                .and_then(|it| scope.place(it)),
            false => Err(wrong_number(self.row.name)),
        };
        let action = parsed.unwrap_or_else(|error| Action::Local(Local::Error(error)));
        debug_assert!(self.has_level_for(&action), "'{}' lacks its feature level", self.row.name);
        action
    }

    fn has_level_for(&self, action: &Action) -> bool {
        let Action::Store { request: request @ Request::Write { command }, .. } = action else {
            return true;
        };
        // The scope decides that, or the row in the state machine.
        if request.needs_collections() {
            return true;
        }
        let level = Opcode::of(command).map(Opcode::level);
        self.row.has(Flag::Wraps) || level.is_some_and(|level| level <= self.row.level)
    }

    /// The ACL check of what it uses besides the keys that it names.
    pub fn check_guard(&self, user: &User) -> Result<(), Denial> {
        if self.row.logged.is_some_and(|row| row.searches_with(self.args)) {
            guards::all_keys(user)?;
        }
        self.row.guard.map_or(Ok(()), |guard| guard(user, self.args))
    }

    /// The option of `SORT` whose pattern names other keys.
    pub fn searching_option(&self) -> Option<&'static str> {
        self.row.logged.filter(|row| row.searches_with(self.args))?;
        let mut patterns = self.args[1..].windows(2).filter(|pair| pair[1].contains(&b'*'));
        let named = |word: &[u8]| {
            ["BY", "GET"].into_iter().find(|it| word.eq_ignore_ascii_case(it.as_bytes()))
        };
        patterns.find_map(|pair| named(pair[0]))
    }

    /// Its keys, each with what ACL rules must allow for it. `None`: see
    /// [`Call::declared_access`].
    pub fn keys_with_access(
        &self,
    ) -> impl Iterator<Item = (&'a [u8], Option<KeyAccess>)> + use<'a> {
        let args = self.args;
        self.row.keys.iter().flat_map(move |spec| {
            let access = spec.access(args);
            spec.keys(args).map(move |key| (key, access))
        })
    }

    /// What ACL rules must allow for a key that a script declares.
    pub fn declared_access(&self) -> KeyAccess {
        KeyAccess { reads: true, writes: !self.row.has(Flag::ReadOnly) }
    }

    pub fn keys(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let args = self.args;
        self.row.keys.iter().flat_map(move |spec| spec.keys(args))
    }

    /// The command that it wraps ([`Flag::Wraps`]), if that is valid.
    pub fn wrapped(&self) -> Option<Call<'a>> {
        Call::new(self.args.get(2..).filter(|_| self.row.has(Flag::Wraps))?).ok()
    }

    /// The error of an unknown subcommand, or of one with a wrong number of arguments. As in Redis, it
    /// aborts a transaction.
    pub fn subcommand_error<'b>(&self, action: &'b Action) -> Option<&'b str> {
        let Action::Local(Local::Error(error)) = action else { return None };
        let is_unknown =
            !self.row.subcommands.is_empty() && error.starts_with("ERR unknown subcommand");
        (is_unknown || !self.row.arity.allows(self.args.len())).then_some(error)
    }

    /// The error, if the command has subcommands and its first argument is none of them.
    pub fn unknown_subcommand(&self) -> Option<String> {
        let word = self.args.first().filter(|_| !self.row.subcommands.is_empty())?;
        Some(no_such_subcommand(self.row, word))
    }

    /// See [`Flag::WholeStore`].
    pub fn uses_whole_store(&self) -> bool {
        self.row.has(Flag::WholeStore) && self.keys().next().is_none()
    }

    pub fn is_allowed_in_multi(&self) -> bool {
        match self.row.nesting {
            Nesting::Anywhere | Nesting::NoScript => true,
            Nesting::NoMulti | Nesting::Apart | Nesting::TopLevel => false,
        }
    }

    /// See [`Nesting::Apart`].
    pub fn runs_apart(&self) -> bool {
        matches!(self.row.nesting, Nesting::Apart)
    }

    /// The words of a script that does the same, if a transaction can have the command only in that
    /// form. No entry can carry its work, but a script runs at the leader alone, and under a clock.
    pub fn as_queued_script(&self, version: super::resp::Version) -> Option<Vec<&[u8]>> {
        // A map keeps its order only as an array, and clients of RESP2 rely on that order.
        let script: &[u8] = match version {
            super::resp::Version::Resp2 => b"return redis.pcall(unpack(ARGV))",
            super::resp::Version::Resp3 => b"redis.setresp(3) return redis.pcall(unpack(ARGV))",
        };
        let start: [&[u8]; 3] = [b"eval_ro", script, b"0"];
        matches!(self.row.nesting, Nesting::NoMulti).then(|| [&start[..], self.words].concat())
    }

    pub fn is_allowed_in_scripts(&self) -> bool {
        match self.row.nesting {
            Nesting::Anywhere | Nesting::NoMulti => !self.uses_whole_store(),
            Nesting::NoScript | Nesting::Apart | Nesting::TopLevel => false,
        }
    }
}

/// The groups of `COMMAND DOCS`. Those that have only logged commands follow the strings.
pub(super) fn groups() -> Vec<&'static str> {
    let mut groups: Vec<_> = FAMILIES.iter().map(|family| family.group).collect();
    let logged = redis::FAMILIES.iter().map(|(group, _)| *group);
    let only_logged: Vec<_> = logged.filter(|group| !groups.contains(group)).collect();
    groups.splice(1..1, only_logged);
    groups.dedup();
    groups
}

/// The commands of a group without their subcommands.
pub(super) fn rows_of_group(group: &str) -> impl Iterator<Item = &'static Row> {
    let own = FAMILIES.iter().filter(move |it| it.group == group).flat_map(|family| family.rows);
    let logged = LOGGED.iter().filter(move |(it, _)| *it == group).map(|(_, row)| row);
    let is_indexed =
        |row: &&Row| find(row.name.as_bytes()).is_some_and(|it| std::ptr::eq(it, *row));
    own.chain(logged.filter(is_indexed))
}

/// All commands without their subcommands, group by group.
pub fn rows() -> impl Iterator<Item = &'static Row> {
    ROWS.iter().copied()
}

/// ACL rules and `COMMAND` go through all rows, so they are put in order only once.
static ROWS: LazyLock<Vec<&Row>> =
    LazyLock::new(|| groups().into_iter().flat_map(rows_of_group).collect());

/// The names of all commands, in lower case.
pub fn names() -> impl Iterator<Item = &'static str> {
    rows().map(|row| row.name)
}

static INDEX: NameIndex<Row> = {
    let mut index = NameIndex::<Row>::EMPTY;
    let mut families = FAMILIES;
    while let [family, other_families @ ..] = families {
        let mut rows = family.rows;
        while let [row, other_rows @ ..] = rows {
            index.insert(row.signature.name, row);
            rows = other_rows;
        }
        families = other_families;
    }
    let mut logged = LOGGED.as_slice();
    while let [(_, row), others @ ..] = logged {
        let name = row.signature.name;
        // A family may have its own row for the command.
        let has_own = matches!(index.find(name.as_bytes()), Some(Row { logged: Some(_), .. }));
        if !has_own && !is_subcommand(name.as_bytes()) {
            index.insert(name, row);
        }
        logged = others;
    }
    index
};

const fn is_subcommand(name: &[u8]) -> bool {
    matches!(name, [first, rest @ ..] if *first == b'|' || is_subcommand(rest))
}

/// The command with this name, in any case.
#[inline]
pub const fn find(name: &[u8]) -> Option<&'static Row> {
    INDEX.find(name)
}

/// The few commands that a connection may send while it receives messages.
#[derive(Debug)]
pub struct AllowedCommands {
    flag: Flag,
    in_words: &'static str,
}

impl AllowedCommands {
    /// In RESP2. Libraries know this text from Redis.
    pub const SUBSCRIBED: AllowedCommands = AllowedCommands {
        flag: Flag::Subscribed,
        in_words: "(P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET",
    };
    /// While changes are streamed.
    pub const STREAMING: AllowedCommands =
        AllowedCommands { flag: Flag::Streaming, in_words: "PING / QUIT / RESET" };

    pub fn check_row(&self, row: &Row) -> Result<(), String> {
        if row.has(self.flag) {
            return Ok(());
        }
        let (name, allowed) = (row.name, self.in_words);
        Err(format!("ERR Can't execute '{name}': only {allowed} are allowed in this context"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_and_subcommand_is_found_in_any_case() {
        for row in rows() {
            assert_eq!(row.name, row.name.to_ascii_lowercase());
            let found = find(row.name.to_ascii_uppercase().as_bytes()).expect(row.name);
            assert_eq!(found.name, row.name);
            assert!(find(format!("{}?", row.name).as_bytes()).is_none());
            for subcommand in row.subcommands {
                let word = subcommand.name.strip_prefix(&format!("{}|", row.name)).expect(row.name);
                let found = row.subcommand(word.to_ascii_uppercase().as_bytes()).expect(word);
                assert_eq!(found.usage, subcommand.usage);
            }
        }
        assert!(find(b"xread|ids").is_none() && find(b"xinfo|groups").is_none());
        assert!(find(b"").is_none() && find(b"g").is_none() && find(b"s\x05t").is_none());
    }

    #[test]
    fn every_logged_command_is_listed_once_unless_only_nodes_send_it() {
        let listed: Vec<_> = rows().flat_map(|row| row.subcommands.iter().chain([row])).collect();
        for (_, logged) in &LOGGED {
            let count = listed.iter().filter(|row| row.logged == logged.logged).count();
            let is_internal = logged.name == redis::waiting::XREAD_OR_IDS;
            assert_eq!(count, usize::from(!is_internal), "{}", logged.name);
        }
    }

    /// Handlers and key specs get any number of arguments that the arity allows.
    #[test]
    fn every_handler_accepts_its_arity_and_scripts_learn_of_every_key() {
        for row in rows().flat_map(|row| row.subcommands.iter().chain([row])) {
            let mut is_understood = false;
            for count in 0..=row.arity.max.min(row.arity.min + 3) {
                let mut words: Vec<&[u8]> = row.name.split('|').map(str::as_bytes).collect();
                words.extend(std::iter::repeat_n(&b"1"[..], count));
                let Ok(call) = Call::new(&words) else { continue };
                match call.action(&Limits::default()) {
                    Action::Local(Local::Error(error)) if error.contains("wrong number") => {
                        continue;
                    }
                    Action::Store { request, .. } if request.invocation().is_some() => {
                        assert!(row.logged.is_some(), "{}", row.name);
                    }
                    _ => {}
                }
                is_understood = true;
            }
            assert!(is_understood, "{}", row.name);
        }
    }
}
