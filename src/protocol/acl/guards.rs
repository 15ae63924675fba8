//! ACL checks for what a command uses besides its keys. A row of the command table names its guard.

use super::Denial;
use super::requests::check_prefix;
use raftkv_kv::{KeyAccess, User};

/// All arguments are channels.
pub(crate) fn channels(user: &User, args: &[&[u8]]) -> Result<(), Denial> {
    let denied = args.iter().find(|name| !user.may_use_channel(name));
    denied.map_or(Ok(()), |name| Err(Denial::Channel(name.to_vec())))
}

/// All arguments are patterns of channels.
pub(crate) fn channel_patterns(user: &User, args: &[&[u8]]) -> Result<(), Denial> {
    let denied = args.iter().find(|pattern| !user.may_use_channel_pattern(pattern));
    denied.map_or(Ok(()), |pattern| Err(Denial::Channel(pattern.to_vec())))
}

pub(crate) fn first_channel(user: &User, args: &[&[u8]]) -> Result<(), Denial> {
    channels(user, args.get(..1).unwrap_or_default())
}

pub(crate) fn all_keys(user: &User) -> Result<(), Denial> {
    check_prefix(user, b"")
}

/// `RANGE` reads all keys between its first two arguments.
pub(crate) fn range(user: &User, args: &[&[u8]]) -> Result<(), Denial> {
    let [start, end, ..] = args else { return Ok(()) };
    let end = Some(*end).filter(|end| !end.is_empty());
    let may_read = user.may_use_range(start, end, KeyAccess::READ);
    if may_read { Ok(()) } else { Err(Denial::Key(start.to_vec())) }
}

/// `CHANGES` shows all keys with the last `PREFIX` among its options.
pub fn changes(user: &User, args: &[&[u8]]) -> Result<(), Denial> {
    let is_prefix = |option: &&[&[u8]]| option[0].eq_ignore_ascii_case(b"prefix");
    let prefix = args.chunks(2).rfind(is_prefix).and_then(|option| option.get(1));
    check_prefix(user, prefix.copied().unwrap_or_default())
}

/// `CLIENT TRACKING` with `BCAST` shows when any key with its prefixes changes, or any key at all.
pub(crate) fn broadcast(user: &User, args: &[&[u8]]) -> Result<(), Denial> {
    let (mut words, mut is_broadcast, mut has_prefix) = (args.iter(), false, false);
    while let Some(word) = words.next() {
        is_broadcast |= word.eq_ignore_ascii_case(b"bcast");
        if word.eq_ignore_ascii_case(b"prefix") {
            has_prefix = true;
            check_prefix(user, words.next().copied().unwrap_or_default())?;
        }
    }
    if is_broadcast && !has_prefix { all_keys(user) } else { Ok(()) }
}
