//! `COMMAND`: what a client asks about the commands.

use super::catalogue::{SPECS, find, names};
use super::{SYNTAX_ERROR, unknown_subcommand, wrong_number};
use crate::kv::glob;
use crate::protocol::redis::resp::{Version, put_array, put_bulk, put_integer, put_map, put_null};

/// What `COMMAND` asks for. `None` stands for an unknown command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CommandQuery {
    Count,
    /// The names that match, if there is a pattern.
    List(Option<Vec<u8>>),
    /// The keys of a command.
    Keys(Vec<Vec<u8>>),
    Info(Vec<Option<&'static str>>),
    Docs(Vec<&'static str>),
}

pub fn query(args: &[&[u8]]) -> Result<CommandQuery, String> {
    let Some((what, wanted)) = args.split_first() else {
        return Ok(CommandQuery::Info(names().map(Some).collect()));
    };
    let known = |name: &&[u8]| find(name).map(|spec| spec.name);
    match what.to_ascii_lowercase().as_slice() {
        b"count" if wanted.is_empty() => Ok(CommandQuery::Count),
        b"count" => Err(wrong_number("command|count")),
        b"info" if wanted.is_empty() => Ok(CommandQuery::Info(names().map(Some).collect())),
        b"info" => Ok(CommandQuery::Info(wanted.iter().map(known).collect())),
        b"list" => match wanted {
            [] => Ok(CommandQuery::List(None)),
            [word, how, pattern]
                if word.eq_ignore_ascii_case(b"filterby")
                    && how.eq_ignore_ascii_case(b"pattern") =>
            {
                Ok(CommandQuery::List(Some(pattern.to_ascii_lowercase())))
            }
            _ => Err(SYNTAX_ERROR.to_owned()),
        },
        b"getkeys" => match wanted.split_first() {
            Some((name, args)) => keys_of(name, args),
            None => Err(wrong_number("command|getkeys")),
        },
        b"docs" if wanted.is_empty() => Ok(CommandQuery::Docs(names().collect())),
        b"docs" => Ok(CommandQuery::Docs(wanted.iter().filter_map(known).collect())),
        _ => Err(unknown_subcommand("COMMAND", what)),
    }
}

/// The arguments at the places that `COMMAND INFO` names.
fn keys_of(name: &[u8], args: &[&[u8]]) -> Result<CommandQuery, String> {
    let spec = find(name).ok_or("ERR Invalid command specified")?;
    let (fewest, most) = spec.arguments;
    if !(fewest..=most).contains(&args.len()) {
        return Err("ERR Invalid number of arguments specified for command".to_owned());
    }
    if spec.keys.0 == 0 {
        return Err("ERR The command has no key arguments".to_owned());
    }
    Ok(CommandQuery::Keys(spec.keys_in(args).map(<[u8]>::to_vec).collect()))
}

impl CommandQuery {
    pub fn put_reply(&self, out: &mut Vec<u8>, version: Version) {
        match self {
            CommandQuery::Count => put_integer(out, SPECS.len() as i64),
            CommandQuery::List(pattern) => {
                let fits = |name: &&str| {
                    pattern.as_ref().is_none_or(|pattern| glob::matches(pattern, name.as_bytes()))
                };
                let names: Vec<&str> = names().filter(fits).collect();
                put_array(out, names.len());
                names.iter().for_each(|name| put_bulk(out, name.as_bytes()));
            }
            CommandQuery::Keys(keys) => {
                put_array(out, keys.len());
                keys.iter().for_each(|key| put_bulk(out, key));
            }
            CommandQuery::Info(wanted) => {
                put_array(out, wanted.len());
                for name in wanted {
                    match name.and_then(|name| find(name.as_bytes())) {
                        Some(spec) => spec.put_info(out),
                        None if version == Version::Resp2 => out.extend_from_slice(b"*-1\r\n"),
                        None => put_null(out, version),
                    }
                }
            }
            CommandQuery::Docs(wanted) => {
                put_map(out, version, wanted.len());
                for spec in wanted.iter().filter_map(|name| find(name.as_bytes())) {
                    put_bulk(out, spec.name.as_bytes());
                    spec.put_docs(out, version);
                }
            }
        }
    }
}
