//! What handlers need besides [`Args`]: copies of arguments, and the errors for unknown names.

use super::table;
pub(crate) use crate::kv::redis::args::*;
use std::rc::Rc;

pub(crate) fn owned(args: &[&[u8]]) -> Vec<Vec<u8>> {
    args.iter().map(|arg| arg.to_vec()).collect()
}

pub(crate) fn shared(args: &[&[u8]]) -> Vec<Rc<[u8]>> {
    args.iter().map(|arg| (*arg).into()).collect()
}

/// The handler of a command that is only a container of subcommands.
pub(crate) fn unknown_subcommand<T>(args: &mut Args<'_>) -> Result<T, String> {
    let [word] = args.take()?;
    let row = table::find(args.name.as_bytes()).expect("only a command has subcommands");
    let advice = match row.subcommand(b"help") {
        Some(_) => format!("Try {} HELP", row.name.to_ascii_uppercase()),
        None => format!("There is only: {}", row.usage),
    };
    Err(format!("ERR unknown subcommand '{}'. {advice}.", start_of(word, SHOWN_BYTES_MAX)))
}

pub(super) fn unknown_command(name: &[u8], args: &[&[u8]]) -> String {
    let mut shown = String::new();
    for argument in args {
        let Some(left) = SHOWN_BYTES_MAX.checked_sub(shown.len()).filter(|left| *left > 0) else {
            break;
        };
        shown.push_str(&format!("'{}' ", start_of(argument, left)));
    }
    let name = start_of(name, SHOWN_BYTES_MAX);
    format!("ERR unknown command '{name}', with args beginning with: {shown}")
}
