//! Commands about the connection, and about the server.

use super::{
    NOT_AN_INTEGER, SHOWN_BYTES_MAX, TextCommand, integer, owned, start_of, unknown_subcommand,
    wrong_number,
};
use crate::kv::parse_integer;
use crate::protocol::acl::Credentials;
use crate::protocol::redis::resp::Version;

/// The longest name of a connection or of a client library, in bytes.
pub const CLIENT_NAME_BYTES_MAX: usize = 255;

/// The arguments of `HELLO`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Greeting {
    /// `None`: the version stays.
    pub version: Option<Version>,
    pub name: Option<String>,
    /// Who the client says it is, if it does.
    pub credentials: Option<Credentials>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConfigQuery {
    /// Patterns for names.
    Get(Vec<Vec<u8>>),
}

pub(super) fn hello(args: &[&[u8]]) -> Result<TextCommand, String> {
    let mut greeting = Greeting::default();
    let Some((version, mut options)) = args.split_first() else {
        return Ok(TextCommand::Hello(greeting));
    };
    greeting.version = Some(match parse_integer(version) {
        Some(2) => Version::Resp2,
        Some(3) => Version::Resp3,
        Some(_) => return Err("NOPROTO unsupported protocol version".to_owned()),
        None => return Err("ERR Protocol version is not an integer or out of range".to_owned()),
    });
    while let Some((option, rest)) = options.split_first() {
        options = match rest {
            [user, password, rest @ ..] if option.eq_ignore_ascii_case(b"auth") => {
                greeting.credentials = Some(Credentials::new(Some(user), password));
                rest
            }
            [name, rest @ ..] if option.eq_ignore_ascii_case(b"setname") => {
                greeting.name = Some(client_name(name)?);
                rest
            }
            _ => {
                let option = start_of(option, SHOWN_BYTES_MAX);
                return Err(format!("ERR Syntax error in HELLO option '{option}'"));
            }
        };
    }
    Ok(TextCommand::Hello(greeting))
}

pub(super) fn select(index: &[u8]) -> Result<TextCommand, String> {
    match parse_integer(index).map(i32::try_from) {
        Some(Ok(0)) => Ok(TextCommand::Ok),
        Some(Ok(_)) => Err("ERR DB index is out of range".to_owned()),
        _ => Err(NOT_AN_INTEGER.to_owned()),
    }
}

/// `WAIT`: the numbers are checked, and change nothing.
pub(super) fn wait(args: &[&[u8]]) -> Result<TextCommand, String> {
    integer(args[0])?;
    match parse_integer(args[1]) {
        Some(0..) => Ok(TextCommand::Wait),
        Some(_) => Err("ERR timeout is negative".to_owned()),
        None => Err("ERR timeout is not an integer or out of range".to_owned()),
    }
}

pub(super) fn client_name(name: &[u8]) -> Result<String, String> {
    plain_text("client name", name)?.ok_or_else(|| {
        "ERR Client names cannot contain spaces, newlines or special characters.".to_owned()
    })
}

/// The text appears in lines where spaces separate the fields.
pub(super) fn plain_text(what: &str, bytes: &[u8]) -> Result<Option<String>, String> {
    if bytes.len() > CLIENT_NAME_BYTES_MAX {
        let length = bytes.len();
        return Err(format!("ERR {what} of {length} bytes, the limit is {CLIENT_NAME_BYTES_MAX}"));
    }
    let is_plain = bytes.iter().all(u8::is_ascii_graphic);
    Ok(is_plain.then(|| String::from_utf8_lossy(bytes).into_owned()))
}

pub(super) fn config(args: &[&[u8]]) -> Result<ConfigQuery, String> {
    let (name, patterns) = args.split_first().expect("its row asks for an argument");
    if !name.eq_ignore_ascii_case(b"get") {
        return Err(unknown_subcommand("CONFIG", name));
    }
    if patterns.is_empty() {
        return Err(wrong_number("config|get"));
    }
    Ok(ConfigQuery::Get(owned(patterns)))
}
