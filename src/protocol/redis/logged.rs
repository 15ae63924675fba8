//! The rows of the commands that the state machine executes from their words. `kv/redis/commands/`
//! declares them, and the table has each of them without a line in `commands/`.

use super::action::{Parsed, ask, read};
use super::args::Args;
use super::reply::Shape;
use super::resp::Version;
use super::table::{Call, Flag, Row};
use raftkv_kv::redis::{self, FAMILIES, Invocation};
use raftkv_kv::{Failure, Limits, ReadOp, Request};

const COUNT: usize = {
    let (mut families, mut count) = (FAMILIES, 0);
    while let [(_, rows), others @ ..] = families {
        (families, count) = (others, count + rows.len());
    }
    count
};

/// Each row with its group, in the order of their families. Subcommands are among them.
pub(super) static LOGGED: [(&str, Row); COUNT] = {
    let mut all = [("", row_of(&FAMILIES[0].1[0])); COUNT];
    let (mut families, mut at) = (FAMILIES, 0);
    while let [(group, rows), other_families @ ..] = families {
        let mut rows = *rows;
        while let [row, other_rows @ ..] = rows {
            all[at] = (*group, row_of(row));
            (rows, at) = (other_rows, at + 1);
        }
        families = other_families;
    }
    all
};

const fn row_of(row: &'static redis::Row) -> Row {
    Row { logged: Some(row), is_only_logged: true, ..Row::new(row.signature, invoke) }
}

/// For a list of subcommands, or to give the command its place among the rows of a family.
pub(super) const fn logged(name: &str) -> Row {
    row_of(redis::row_named(name))
}

impl Row {
    /// For a command whose handler calls [`invoke`] with some arguments.
    pub const fn also_logged(self) -> Row {
        Row { logged: Some(redis::row_named(self.signature.name)), ..self }
    }

    /// Its row in the state machine, if [`redis::PlainReads`] can do all that the command does.
    #[inline]
    pub fn plain_read(&self) -> Option<&'static redis::Row> {
        self.logged.filter(|row| self.is_only_logged && row.is_plain_read())
    }
}

impl Call<'_> {
    /// Whether [`Call::invocation`] is all of its action. A script then needs no request for it.
    pub fn is_only_logged(&self) -> bool {
        self.row.is_only_logged
            && self.row.subcommands.is_empty()
            && self.row.arity.allows(self.args.len())
    }

    /// The logged command, and whether it needs an entry. `words` are those of
    /// [`Invocation::encode_words`].
    #[inline]
    pub fn invocation<'w>(
        &self,
        words: &'w [u8],
        version: Version,
        limits: &Limits,
    ) -> Result<(Invocation<'w>, bool), String> {
        let row = self.row.logged.expect("it is a logged command");
        let longest = self.args.iter().map(|arg| arg.len()).max().unwrap_or(0);
        // Any argument may be as long as a key, so short ones need neither check.
        if longest > limits.key_bytes_max as usize {
            limits.check_key(self.keys().map(<[u8]>::len).max().unwrap_or(0)).map_err(too_large)?;
            limits.check_value(longest).map_err(too_large)?;
        }
        let writes = row.writes_with(self.args);
        let invocation = Invocation {
            level: row.level_with(self.args),
            version,
            grows: writes && self.row.has(Flag::DenyOom),
            ..Invocation::new(row, words, limits.value_bytes_max)
        };
        Ok((invocation, writes || row.searches_with(self.args)))
    }
}

/// The request that has the words of the command.
pub(super) fn invoke(args: &mut Args<'_>) -> Parsed {
    let Args { call, limits, scope, .. } = *args;
    let (invocation, needs_entry) = call.invocation(&[], scope.version, limits)?;
    if needs_entry {
        let command = invocation.to_entry(scope.db, call.row.name, call.args).into();
        return ask(Request::Write { command }, Shape::Plain);
    }
    let words = &Invocation::encode_words(call.row.name, call.args);
    read(ReadOp::of_command(scope.db, &Invocation { words, ..invocation }), Shape::Plain)
}

fn too_large(failure: Failure) -> String {
    format!("ERR {}", failure.message)
}
