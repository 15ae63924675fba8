//! What a row of the command table says, and how a command is found. The rows are in `commands/`.
//!
//! Everything that a node knows about a command before it executes it comes from its row: the arity
//! check, ACL rules, client tracking, what `MULTI` and scripts accept, `COMMAND`, `HELP` and the table
//! in `COMMANDS.md`. Rows are built at compile time, so an unknown flag or a duplicate name does not
//! compile.

use super::action::{Action, Local, Parsed};
use super::args::{Args, unknown_command, wrong_number};
use super::commands::FAMILIES;
use super::keys::KeySpec;
use super::resp::ARGUMENTS_MAX;
use super::scope::Scope;
use crate::kv::{FIRST_LEVEL, FeatureLevel, KeyAccess, Limits, Opcode, Request, User};
use crate::protocol::acl::Denial;

/// The commands of one file.
#[derive(Debug)]
pub(crate) struct Family {
    /// Redis's name for the group in `COMMAND DOCS`. Several families may share one.
    pub group: &'static str,
    /// Flags that `COMMAND INFO` reports for all of its commands. They have no effect here.
    pub reported_flags: &'static [&'static str],
    pub rows: &'static [Row],
}

/// One command or subcommand. [`command`] builds it.
#[derive(Debug)]
pub(crate) struct Row {
    /// In lower case. A subcommand is named as in Redis: `client|list`.
    pub name: &'static str,
    pub arity: Arity,
    nesting: Nesting,
    flags: u32,
    pub categories: Categories,
    pub keys: &'static [KeySpec],
    handler: Handler,
    /// The feature level that the cluster needs for the command. An option may need a higher one.
    pub level: FeatureLevel,
    /// The ACL check of what the command uses besides its keys, such as channels.
    pub guard: Option<Guard>,
    pub subcommands: &'static [Row],
    pub usage: &'static str,
    pub summary: &'static str,
    /// What differs from Redis, in Markdown.
    pub differences: &'static str,
}

/// Turns the arguments into what the node does. The arity is already checked. A command with
/// subcommands runs its own handler only if none of them matches.
pub(crate) type Handler = fn(&mut Args<'_>) -> Parsed;

/// Gets the arguments after the name.
pub(crate) type Guard = fn(&User, &[&[u8]]) -> Result<(), Denial>;

/// How many arguments follow the name, or the name of the subcommand.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Arity {
    pub min: usize,
    pub max: usize,
}

pub(crate) const fn exactly(count: usize) -> Arity {
    between(count, count)
}

pub(crate) const fn at_least(min: usize) -> Arity {
    between(min, usize::MAX)
}

pub(crate) const fn between(min: usize, max: usize) -> Arity {
    Arity { min, max }
}

impl Arity {
    pub fn allows(self, count: usize) -> bool {
        (self.min..=self.max).contains(&count)
    }
}

/// Whether `MULTI` may queue the command, and whether a script may call it.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Nesting {
    Anywhere,
    NoScript,
    NoMulti,
    /// Neither.
    TopLevel,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Flag {
    Write,
    ReadOnly,
    DenyOom,
    /// If there is nothing to return, its client may wait.
    Blocking,
    Fast,
    /// A client may send it before it has authenticated.
    NoAuth,
    /// A RESP2 client may send it while it has subscriptions.
    Subscribed,
    /// A client may send it while it receives `CHANGES`.
    Streaming,
    /// It is not in `@write`, but the audit log treats it as a write.
    MayWrite,
    /// Another command follows its second argument. ACL rules and the audit log apply to that one too.
    Wraps,
    /// It deletes the keys of a lease, which it does not name.
    EndsLease,
}

/// The flags that `COMMAND INFO` reports, under Redis's names.
const REPORTED_FLAGS: [(&str, Flag); 5] = [
    ("write", Flag::Write),
    ("readonly", Flag::ReadOnly),
    ("denyoom", Flag::DenyOom),
    ("blocking", Flag::Blocking),
    ("fast", Flag::Fast),
];

const INTERNAL_FLAGS: [(&str, Flag); 6] = [
    ("no_auth", Flag::NoAuth),
    ("subscribed", Flag::Subscribed),
    ("streaming", Flag::Streaming),
    ("may_write", Flag::MayWrite),
    ("wraps", Flag::Wraps),
    ("ends_lease", Flag::EndsLease),
];

/// All ACL categories of Redis 7, in its order. Some have no command here.
pub(crate) const CATEGORIES: [&str; 21] = [
    "keyspace",
    "read",
    "write",
    "set",
    "sortedset",
    "list",
    "hash",
    "string",
    "bitmap",
    "hyperloglog",
    "geo",
    "stream",
    "pubsub",
    "admin",
    "fast",
    "slow",
    "blocking",
    "dangerous",
    "connection",
    "transaction",
    "scripting",
];

/// A set of [`CATEGORIES`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct Categories(u32);

impl Categories {
    /// The words of `text` that begin with `@`.
    pub const fn of(text: &str) -> Self {
        parse_flags(text).1
    }

    pub fn contains(self, category: &str) -> bool {
        let mut bits = self.0;
        while bits != 0 && CATEGORIES[bits.trailing_zeros() as usize] != category {
            bits &= bits - 1;
        }
        bits != 0
    }
}

/// Parses flags and categories with a space between two, such as `write denyoom @write @string @slow`.
const fn parse_flags(text: &str) -> (u32, Categories) {
    let (mut flags, mut categories) = (0, 0);
    let mut rest = text.as_bytes();
    while !rest.is_empty() {
        let mut end = 0;
        while end < rest.len() && rest[end] != b' ' {
            end += 1;
        }
        let (word, after) = rest.split_at(end);
        match word {
            [b'@', name @ ..] => categories |= category_bit(name),
            name => {
                let bit = flag_bit(name, &REPORTED_FLAGS) | flag_bit(name, &INTERNAL_FLAGS);
                assert!(bit != 0, "a row of the command table has an unknown flag");
                flags |= bit;
            }
        }
        rest = after.trim_ascii_start();
    }
    assert!(categories != 0, "a row of the command table has no ACL category");
    (flags, Categories(categories))
}

const fn category_bit(name: &[u8]) -> u32 {
    let mut at = 0;
    while at < CATEGORIES.len() {
        if name.eq_ignore_ascii_case(CATEGORIES[at].as_bytes()) {
            return 1 << at;
        }
        at += 1;
    }
    panic!("a row of the command table has an unknown ACL category")
}

const fn flag_bit(name: &[u8], mut flags: &[(&str, Flag)]) -> u32 {
    while let [(known, flag), rest @ ..] = flags {
        if name.eq_ignore_ascii_case(known.as_bytes()) {
            return 1 << *flag as u32;
        }
        flags = rest;
    }
    0
}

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
    let (flags, categories) = parse_flags(flags);
    Undocumented(Row {
        name,
        arity,
        nesting,
        flags,
        categories,
        keys,
        handler,
        level: FIRST_LEVEL,
        guard: None,
        subcommands: &[],
        usage: "",
        summary: "",
        differences: "",
    })
}

impl Undocumented {
    pub const fn doc(self, usage: &'static str, summary: &'static str) -> Row {
        Row { usage, summary, ..self.0 }
    }
}

impl Row {
    pub const fn differs(self, differences: &'static str) -> Row {
        Row { differences, ..self }
    }

    pub const fn needs_level(self, level: FeatureLevel) -> Row {
        Row { level, ..self }
    }

    pub const fn guarded_by(self, guard: Guard) -> Row {
        Row { guard: Some(guard), ..self }
    }

    pub const fn with_subcommands(self, subcommands: &'static [Row]) -> Row {
        Row { subcommands, ..self }
    }

    pub fn has(&self, flag: Flag) -> bool {
        self.flags & (1 << flag as u32) != 0
    }

    pub fn reported_flags(&self) -> impl Iterator<Item = &'static str> {
        REPORTED_FLAGS.into_iter().filter(|(_, flag)| self.has(*flag)).map(|(name, _)| name)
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
pub(crate) struct Call<'a> {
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
        // Only commands on keys meter their work by the number of their arguments.
        if words.len() > ARGUMENTS_MAX && row.keys.is_empty() && !row.has(Flag::Wraps) {
            return Err(format!("ERR {} arguments, the limit is {ARGUMENTS_MAX}", words.len()));
        }
        Ok(row.call(words))
    }

    /// Runs the handler. [`Limits::check`] checks the keys and values of the result later.
    #[inline]
    pub fn action(&self, limits: &Limits) -> Action {
        self.action_in(Scope::default(), limits)
    }

    /// The same for a connection and a cluster.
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
        // The scope decides that, whatever the row says.
        if request.needs_collections() {
            return true;
        }
        let level = Opcode::of(command).map(Opcode::level);
        self.row.has(Flag::Wraps) || level.is_some_and(|level| level <= self.row.level)
    }

    /// Its keys, each with what ACL rules must allow for it. `None`: the rules do not apply to it.
    pub fn keys_with_access(
        &self,
    ) -> impl Iterator<Item = (&'a [u8], Option<KeyAccess>)> + use<'a> {
        let args = self.args;
        self.row.keys.iter().flat_map(move |spec| {
            let access = spec.access(args);
            spec.keys(args).map(move |key| (key, access))
        })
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

    pub fn is_allowed_in_multi(&self) -> bool {
        match self.row.nesting {
            Nesting::Anywhere | Nesting::NoScript => true,
            Nesting::NoMulti | Nesting::TopLevel => false,
        }
    }

    pub fn is_allowed_in_scripts(&self) -> bool {
        match self.row.nesting {
            Nesting::Anywhere | Nesting::NoMulti => true,
            Nesting::NoScript | Nesting::TopLevel => false,
        }
    }
}

/// All commands without their subcommands, family by family.
pub(crate) fn rows() -> impl Iterator<Item = &'static Row> {
    FAMILIES.iter().flat_map(|family| family.rows)
}

/// The names of all commands, in lower case.
pub(crate) fn names() -> impl Iterator<Item = &'static str> {
    rows().map(|row| row.name)
}

/// A power of two, and at least twice the number of commands.
const SLOTS: usize = 1024;

/// A hash table with linear probing, so that a lookup costs the same however many commands there are.
static INDEX: [Option<&Row>; SLOTS] = {
    let mut index: [Option<&Row>; SLOTS] = [None; SLOTS];
    let (mut families, mut count) = (FAMILIES, 0);
    while let [family, other_families @ ..] = families {
        let mut rows = family.rows;
        while let [row, other_rows @ ..] = rows {
            let slot = slot_of(&index, row.name.as_bytes());
            assert!(index[slot].is_none(), "two rows of the command table have the same name");
            index[slot] = Some(row);
            count += 1;
            assert!(2 * count <= SLOTS, "the command table needs more SLOTS");
            rows = other_rows;
        }
        families = other_families;
    }
    index
};

/// The slot of the command with this name in any case, or else a free slot.
#[inline]
const fn slot_of(index: &[Option<&Row>; SLOTS], name: &[u8]) -> usize {
    // Only the length and three bytes count, so a long name costs nothing. 0x20 makes a letter small.
    let [first, .., before_last, last] = *name else { return free_or_equal(index, name, 0) };
    let letters = [first | 0x20, before_last | 0x20, last | 0x20, name.len() as u8];
    let hash = u32::from_le_bytes(letters).wrapping_mul(0x9E37_79B1);
    free_or_equal(index, name, (hash >> (u32::BITS - SLOTS.ilog2())) as usize)
}

#[inline]
const fn free_or_equal(index: &[Option<&Row>; SLOTS], name: &[u8], mut slot: usize) -> usize {
    while let Some(row) = index[slot % SLOTS] {
        if name.eq_ignore_ascii_case(row.name.as_bytes()) {
            break;
        }
        slot += 1;
    }
    slot % SLOTS
}

/// The command with this name, in any case.
#[inline]
pub(crate) const fn find(name: &[u8]) -> Option<&'static Row> {
    INDEX[slot_of(&INDEX, name)]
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

    pub(crate) fn check_row(&self, row: &Row) -> Result<(), String> {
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
        assert!(find(b"").is_none() && find(b"g").is_none() && find(b"s\x05t").is_none());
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
                let has_keys = call.keys().count() > 0;
                match call.action(&Limits::default()) {
                    Action::Local(Local::Error(error)) if error.contains("wrong number") => {
                        continue;
                    }
                    Action::Store { request, .. } if request.needs_collections() => {
                        assert!(crate::kv::redis::is_known(row.name), "{}", row.name);
                    }
                    Action::Edit(_) if call.is_allowed_in_scripts() => {
                        assert!(has_keys, "{} would run on a script's empty store", row.name);
                    }
                    _ => {}
                }
                is_understood = true;
            }
            assert!(is_understood, "{}", row.name);
        }
    }
}
