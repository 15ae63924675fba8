//! The databases that a command names in its words, for the setting `databases`.

use super::Call;
use raftkv_kv::parse_integer;
use raftkv_kv::redis::database;

impl Call<'_> {
    #[inline]
    pub fn may_name_database(&self) -> bool {
        matches!(self.row.name, "select" | "move" | "copy" | "swapdb")
    }

    /// Whether it names the database `count` or a higher one, and Redis finds no other error before.
    #[inline]
    pub fn names_database_from(&self, count: impl FnOnce() -> usize) -> bool {
        self.may_name_database() && highest(self.row.name, self.args) >= Some(count())
    }
}

#[cold]
fn highest(name: &str, args: &[&[u8]]) -> Option<usize> {
    let number = |word: &[u8]| database(word).ok().map(usize::from);
    let is_integer = |word| parse_integer(word).is_some_and(|it| i32::try_from(it).is_ok());
    match (name, args) {
        ("select", [db]) | ("move", [_, db]) => number(db),
        ("swapdb", [a, b]) if is_integer(a) && is_integer(b) => number(a).max(number(b)),
        ("copy", [_, _, options @ ..]) => {
            let (mut options, mut highest) = (options.iter(), None);
            while let Some(option) = options.find(|it| !it.eq_ignore_ascii_case(b"replace")) {
                let db = options.next().filter(|_| option.eq_ignore_ascii_case(b"db"));
                let Some(db) = db.and_then(|it| number(it)) else { break };
                highest = highest.max(Some(db));
            }
            highest
        }
        _ => None,
    }
}
