//! `CLIENT`: information about connections, and settings for them.

use super::connection::{client_name, plain_text};
use super::{
    NOT_AN_INTEGER, SHOWN_BYTES_MAX, SYNTAX_ERROR, start_of, unknown_subcommand, wrong_number,
};
use crate::kv::parse_integer;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClientCommand {
    Id,
    Info,
    List(Box<Clients>),
    Kill(Box<Clients>),
    /// The old form: closes the client at this address, even if it is the asking one.
    KillAt(String),
    /// Ends a client's wait.
    Unblock,
    GetName,
    SetName(String),
    SetLibraryName(String),
    SetLibraryVersion(String),
    NoEvict(bool),
    NoTouch(bool),
    Replies(Replies),
    /// `None`: ends the tracking.
    Tracking(Option<Caching>),
    TrackingInfo,
    /// Whether to track the keys of the next command, if not all count.
    Cache(bool),
    GetRedirection,
    Help,
}

/// The clients that match all of this.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Clients {
    /// Empty: any id.
    pub ids: Vec<u64>,
    pub address: Option<String>,
    pub local_address: Option<String>,
    pub kind: Option<ClientKind>,
    pub user: Option<String>,
    /// In seconds.
    pub age_min: Option<u64>,
    pub not_me: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientKind {
    Normal,
    PubSub,
    /// Nodes. They do not count as clients.
    Node,
}

/// Which commands get replies.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Replies {
    #[default]
    On,
    Off,
    /// All except the next one.
    SkipNext,
}

/// Which keys are tracked for a client that caches values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Caching {
    All,
    /// Only commands after `CLIENT CACHING YES` count.
    OptIn,
    /// All commands count, but not those after `CLIENT CACHING NO`.
    OptOut,
}

const SUBCOMMANDS: [&str; 16] = [
    "caching",
    "getname",
    "getredir",
    "help",
    "id",
    "info",
    "kill",
    "list",
    "no-evict",
    "no-touch",
    "reply",
    "setinfo",
    "setname",
    "tracking",
    "trackinginfo",
    "unblock",
];

pub(super) fn client(args: &[&[u8]]) -> Result<ClientCommand, String> {
    let (name, args) = args.split_first().expect("its row asks for an argument");
    let lower = name.to_ascii_lowercase();
    let known = SUBCOMMANDS.iter().find(|known| known.as_bytes() == lower);
    let Some(known) = known else { return Err(unknown_subcommand("CLIENT", name)) };
    Ok(match (*known, args) {
        ("id", []) => ClientCommand::Id,
        ("info", []) => ClientCommand::Info,
        ("help", []) => ClientCommand::Help,
        ("getname", []) => ClientCommand::GetName,
        ("getredir", []) => ClientCommand::GetRedirection,
        ("trackinginfo", []) => ClientCommand::TrackingInfo,
        ("setname", [name]) => ClientCommand::SetName(client_name(name)?),
        ("setinfo", [option, value]) => set_info(option, value)?,
        ("list", args) => ClientCommand::List(Box::new(listed(args)?)),
        ("kill", [address]) => ClientCommand::KillAt(text(address)),
        ("kill", [_, _, ..]) => ClientCommand::Kill(Box::new(killed(args)?)),
        ("unblock", [id]) => unblock(id, None)?,
        ("unblock", [id, how]) => unblock(id, Some(how))?,
        ("no-evict", [is_on]) => ClientCommand::NoEvict(on_or_off(is_on)?),
        ("no-touch", [is_on]) => ClientCommand::NoTouch(on_or_off(is_on)?),
        ("reply", [which]) => ClientCommand::Replies(replies(which)?),
        ("caching", [word]) => ClientCommand::Cache(match word.to_ascii_lowercase().as_slice() {
            b"yes" => true,
            b"no" => false,
            _ => return Err(SYNTAX_ERROR.to_owned()),
        }),
        ("tracking", [is_on, options @ ..]) => ClientCommand::Tracking(tracking(is_on, options)?),
        (known, _) => return Err(wrong_number(&format!("client|{known}"))),
    })
}

fn text(bytes: &[u8]) -> String {
    start_of(bytes, SHOWN_BYTES_MAX).into_owned()
}

fn on_or_off(word: &[u8]) -> Result<bool, String> {
    match word.to_ascii_lowercase().as_slice() {
        b"on" => Ok(true),
        b"off" => Ok(false),
        _ => Err(SYNTAX_ERROR.to_owned()),
    }
}

fn replies(word: &[u8]) -> Result<Replies, String> {
    match word.to_ascii_lowercase().as_slice() {
        b"on" => Ok(Replies::On),
        b"off" => Ok(Replies::Off),
        b"skip" => Ok(Replies::SkipNext),
        _ => Err(SYNTAX_ERROR.to_owned()),
    }
}

fn unblock(id: &[u8], how: Option<&[u8]>) -> Result<ClientCommand, String> {
    let is_known =
        |how: &[u8]| how.eq_ignore_ascii_case(b"timeout") || how.eq_ignore_ascii_case(b"error");
    if !how.is_none_or(is_known) {
        return Err("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR".to_owned());
    }
    parse_integer(id).map(|_| ClientCommand::Unblock).ok_or_else(|| NOT_AN_INTEGER.to_owned())
}

fn listed(args: &[&[u8]]) -> Result<Clients, String> {
    let mut clients = Clients::default();
    match args {
        [] => {}
        [option, kind] if option.eq_ignore_ascii_case(b"type") => {
            clients.kind = Some(client_kind(kind)?);
        }
        [option, ids @ ..] if option.eq_ignore_ascii_case(b"id") && !ids.is_empty() => {
            let ids = ids.iter().map(|id| client_id(id).ok_or("ERR Invalid client ID"));
            clients.ids = ids.collect::<Result<_, _>>()?;
        }
        _ => return Err(SYNTAX_ERROR.to_owned()),
    }
    Ok(clients)
}

fn killed(args: &[&[u8]]) -> Result<Clients, String> {
    let mut clients = Clients { not_me: true, ..Clients::default() };
    let mut options = args;
    while let Some((option, rest)) = options.split_first() {
        let [value, rest @ ..] = rest else { return Err(SYNTAX_ERROR.to_owned()) };
        match option.to_ascii_lowercase().as_slice() {
            b"id" => {
                let id = client_id(value).ok_or("ERR client-id should be greater than 0")?;
                clients.ids = vec![id];
            }
            b"type" => clients.kind = Some(client_kind(value)?),
            b"addr" => clients.address = Some(text(value)),
            b"laddr" => clients.local_address = Some(text(value)),
            b"maxage" => {
                let age = parse_integer(value);
                let age = age.ok_or("ERR maxage is not an integer or out of range")?;
                let age = u64::try_from(age).ok().filter(|age| *age > 0);
                clients.age_min = Some(age.ok_or("ERR maxage should be greater than 0")?);
            }
            b"user" => clients.user = Some(text(value)),
            b"skipme" => {
                clients.not_me = match value.to_ascii_lowercase().as_slice() {
                    b"yes" => true,
                    b"no" => false,
                    _ => return Err(SYNTAX_ERROR.to_owned()),
                }
            }
            _ => return Err(SYNTAX_ERROR.to_owned()),
        }
        options = rest;
    }
    Ok(clients)
}

fn client_id(id: &[u8]) -> Option<u64> {
    parse_integer(id).and_then(|id| u64::try_from(id).ok()).filter(|id| *id > 0)
}

fn client_kind(kind: &[u8]) -> Result<ClientKind, String> {
    match kind.to_ascii_lowercase().as_slice() {
        b"normal" => Ok(ClientKind::Normal),
        b"pubsub" => Ok(ClientKind::PubSub),
        b"master" | b"replica" | b"slave" => Ok(ClientKind::Node),
        _ => Err(format!("ERR Unknown client type '{}'", text(kind))),
    }
}

fn tracking(is_on: &[u8], mut options: &[&[u8]]) -> Result<Option<Caching>, String> {
    let is_on = on_or_off(is_on)?;
    let mut caching = Caching::All;
    while let Some((option, rest)) = options.split_first() {
        options = rest;
        let chosen = match option.to_ascii_lowercase().as_slice() {
            b"optin" => Caching::OptIn,
            b"optout" => Caching::OptOut,
            // The client then also hears of its own changes, which does no harm.
            b"noloop" => continue,
            b"bcast" | b"prefix" => {
                return Err("ERR there is no BCAST here: CHANGES tells of all keys, or of those \
                            with a prefix"
                    .to_owned());
            }
            b"redirect" => {
                return Err("ERR there is no REDIRECT here: HELLO 3 lets a connection be told \
                            itself"
                    .to_owned());
            }
            _ => return Err(SYNTAX_ERROR.to_owned()),
        };
        if caching != Caching::All && caching != chosen {
            return Err("ERR You can't specify both OPTIN mode and OPTOUT mode".to_owned());
        }
        caching = chosen;
    }
    Ok(is_on.then_some(caching))
}

fn set_info(option: &[u8], value: &[u8]) -> Result<ClientCommand, String> {
    let text = |what: &str| {
        plain_text(what, value)?.ok_or_else(|| {
            format!("ERR {what} cannot contain spaces, newlines or special characters.")
        })
    };
    match option.to_ascii_lowercase().as_slice() {
        b"lib-name" => Ok(ClientCommand::SetLibraryName(text("lib-name")?)),
        b"lib-ver" => Ok(ClientCommand::SetLibraryVersion(text("lib-ver")?)),
        _ => Err(format!("ERR Unrecognized option '{}'", start_of(option, SHOWN_BYTES_MAX))),
    }
}

/// The reply to `CLIENT HELP`.
pub const CLIENT_HELP: &[&str] = &[
    "CLIENT <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "CACHING YES|NO",
    "    Whether the keys of the next command are tracked.",
    "GETNAME, SETNAME <name>, SETINFO LIB-NAME|LIB-VER <value>",
    "    What the connection is called, and which library uses it.",
    "GETREDIR, TRACKINGINFO",
    "    What is tracked for the connection.",
    "ID, INFO",
    "    Its number, and all that is known of it.",
    "KILL <ip:port>, KILL [ID <id>] [TYPE <type>] [ADDR <ip:port>] [LADDR <ip:port>]",
    "     [USER <name>] [SKIPME YES|NO] [MAXAGE <seconds>]",
    "    Close the connections for which all of this holds.",
    "LIST [TYPE NORMAL|PUBSUB] [ID <id> ...]",
    "    The connections of text clients to this node.",
    "NO-EVICT ON|OFF, NO-TOUCH ON|OFF",
    "    Taken, and without effect: no key is ever evicted.",
    "REPLY ON|OFF|SKIP",
    "    Which commands are answered.",
    "TRACKING ON|OFF [OPTIN|OPTOUT] [NOLOOP]",
    "    Be told when keys change that were read (RESP3).",
    "UNBLOCK <id> [TIMEOUT|ERROR]",
    "    No command waits for other clients, so there is nothing to end.",
];
