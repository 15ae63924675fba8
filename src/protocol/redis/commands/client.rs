//! `CLIENT`: information about connections, and settings for them.

use super::admin::{Admin, admin, pause};
use super::connection::{client_name, plain_text};
use super::prelude::*;
use crate::acl::guards;
use raftkv_kv::parse_integer;

pub(super) const FAMILY: Family =
    Family { group: "connection", reported_flags: &["fast"], rows: ROWS };

#[rustfmt::skip]
const ROWS: &[Row] = &[
    command("client", at_least(1), NoScript, "@slow", &[], unknown_subcommand)
        .doc("CLIENT subcommand [argument ...]", "the connections of clients to this node")
        .differs("`LIST`, `KILL` and `UNBLOCK` know the Redis clients of this node. `PAUSE` \
            [needs all nodes](#pauses). `REDIRECT` needs a client of the same node, and `BCAST` the \
            permission to read its prefixes. A name has up to 255 bytes. At the standalone port, \
            `LIST`, `KILL`, `UNBLOCK` and `REDIRECT` cover [all nodes](#all-nodes-as-one-server).")
        .with_subcommands(CLIENT),
];

#[rustfmt::skip]
const CLIENT: &[Row] = &[
    command("client|caching", exactly(1), NoScript, "@slow @connection", &[], caching)
        .doc("CLIENT CACHING YES|NO", "whether the keys of the next command are tracked"),
    command("client|capa", at_least(1), NoScript, "@slow @connection", &[], |_| local(Local::Ok))
        .doc("CLIENT CAPA capability [capability ...]", "accepted: every node takes every command"),
    command("client|getname", exactly(0), NoScript, "@slow @connection", &[],
        |_| client(ClientCommand::GetName))
        .doc("CLIENT GETNAME", "the name of this connection"),
    command("client|getredir", exactly(0), NoScript, "@slow @connection", &[],
        |_| client(ClientCommand::GetRedirection))
        .doc("CLIENT GETREDIR", "the client that is told of changes; 0: this one, -1: none"),
    command("client|help", exactly(0), Anywhere, "@slow @connection", &[],
        |_| client(ClientCommand::Help))
        .doc("CLIENT HELP", "the subcommands"),
    command("client|id", exactly(0), NoScript, "@slow @connection", &[], |_| client(ClientCommand::Id))
        .doc("CLIENT ID", "the id of this connection"),
    command("client|info", exactly(0), NoScript, "@slow @connection", &[],
        |_| client(ClientCommand::Info))
        .doc("CLIENT INFO", "this connection's line of CLIENT LIST"),
    command("client|kill", at_least(1), NoScript, "@admin @slow @dangerous @connection", &[], kill)
        .doc("CLIENT KILL ip:port|filter value [filter value ...]", "close the connections that match"),
    command("client|list", at_least(0), NoScript, "@admin @slow @dangerous @connection", &[],
        |args| client(ClientCommand::List(Box::new(listed(args.rest())?))))
        .doc("CLIENT LIST [TYPE type|ID id [id ...]]", "the Redis connections"),
    command("client|no-evict", exactly(1), NoScript, "@admin @slow @dangerous @connection", &[],
        |args| client(ClientCommand::NoEvict(on_or_off(args)?)))
        .doc("CLIENT NO-EVICT ON|OFF", "accepted, without effect"),
    command("client|no-touch", exactly(1), NoScript, "@slow @connection", &[],
        |args| client(ClientCommand::NoTouch(on_or_off(args)?)))
        .doc("CLIENT NO-TOUCH ON|OFF", "its reads do not keep keys from being evicted"),
    command("client|pause", between(1, 2), NoScript, "@admin @slow @dangerous @connection", &[], pause)
        .doc("CLIENT PAUSE milliseconds [WRITE|ALL]", "let the commands of all nodes' clients wait"),
    command("client|reply", exactly(1), NoScript, "@slow @connection", &[], reply)
        .doc("CLIENT REPLY ON|OFF|SKIP", "which commands get a reply"),
    command("client|setinfo", exactly(2), NoScript, "@slow @connection", &[], set_info)
        .doc("CLIENT SETINFO LIB-NAME|LIB-VER value", "say which library uses this connection"),
    command("client|setname", exactly(1), NoScript, "@slow @connection", &[],
        |args| client(ClientCommand::SetName(client_name(args.value()?)?)))
        .doc("CLIENT SETNAME name", "name this connection"),
    command("client|tracking", at_least(1), NoScript, "@slow @connection", &[], tracking)
        .doc("CLIENT TRACKING ON|OFF [REDIRECT id] [BCAST [PREFIX prefix ...]|OPTIN|OPTOUT] [NOLOOP]",
            "get a message when a key changes that was read, or that has a prefix")
        .guarded_by(guards::broadcast),
    command("client|trackinginfo", exactly(0), NoScript, "@slow @connection", &[],
        |_| client(ClientCommand::TrackingInfo))
        .doc("CLIENT TRACKINGINFO", "what is tracked for this connection"),
    command("client|unblock", between(1, 2), NoScript, "@admin @slow @dangerous @connection", &[],
        unblock)
        .doc("CLIENT UNBLOCK id [TIMEOUT|ERROR]", "end the blocking command of a client"),
    command("client|unpause", exactly(0), NoScript, "@admin @slow @dangerous @connection", &[],
        |_| admin(Admin::Unpause))
        .doc("CLIENT UNPAUSE", "end a pause"),
];

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClientCommand {
    Id,
    Info,
    List(Box<Clients>),
    Kill(Box<Clients>),
    /// The old form: closes the client at this address, even if it is the asking one.
    KillAt(String),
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

/// The arguments of `CLIENT TRACKING ON`.
#[derive(Debug, PartialEq)]
pub struct TrackingOptions {
    pub caching: Caching,
    /// With `BCAST` there is at least one, which may be empty.
    pub prefixes: Vec<Vec<u8>>,
    /// The id of the client that gets the messages.
    pub redirect: Option<u64>,
    /// `NOLOOP`: the client is not told of its own writes.
    pub skips_own: bool,
}

impl From<Caching> for TrackingOptions {
    fn from(caching: Caching) -> Self {
        TrackingOptions { caching, prefixes: Vec::new(), redirect: None, skips_own: false }
    }
}

const TRACKED_PREFIX_BYTES_MAX: usize = 256;

fn client(command: ClientCommand) -> Parsed {
    local(Local::Client(command))
}

fn text(bytes: &[u8]) -> String {
    start_of(bytes, SHOWN_BYTES_MAX).into_owned()
}

fn on_or_off(args: &mut Args<'_>) -> Result<bool, String> {
    match args.option().as_deref() {
        Some(b"on") => Ok(true),
        Some(b"off") => Ok(false),
        _ => Err(syntax_error()),
    }
}

fn yes_or_no(word: &[u8]) -> Result<bool, String> {
    match &*Keyword::new(word) {
        b"yes" => Ok(true),
        b"no" => Ok(false),
        _ => Err(syntax_error()),
    }
}

fn caching(args: &mut Args<'_>) -> Parsed {
    client(ClientCommand::Cache(yes_or_no(args.value()?)?))
}

fn reply(args: &mut Args<'_>) -> Parsed {
    client(ClientCommand::Replies(match args.option().as_deref() {
        Some(b"on") => Replies::On,
        Some(b"off") => Replies::Off,
        Some(b"skip") => Replies::SkipNext,
        _ => return Err(syntax_error()),
    }))
}

fn unblock(args: &mut Args<'_>) -> Parsed {
    let [id] = args.take()?;
    let is_error = args.accept("error");
    if !(args.is_empty() || args.accept("timeout")) {
        return Err("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR".to_owned());
    }
    local(Local::Unblock { client: integer(id)?, is_error })
}

fn kill(args: &mut Args<'_>) -> Parsed {
    match args.rest() {
        [address] => client(ClientCommand::KillAt(text(address))),
        filters => client(ClientCommand::Kill(Box::new(killed(filters)?))),
    }
}

fn listed(args: &[&[u8]]) -> Result<Clients, String> {
    let mut clients = Clients::default();
    match args {
        [] => {}
        [option, kind] if option.eq_ignore_ascii_case(b"type") => {
            clients.kind = Some(client_kind(kind)?);
        }
        [option, ids @ ..] if option.eq_ignore_ascii_case(b"id") && !ids.is_empty() => {
            // No client has the id 0.
            let known = |id: i64| u64::try_from(id).unwrap_or(0);
            let ids =
                ids.iter().map(|id| parse_integer(id).map(known).ok_or("ERR Invalid client ID"));
            clients.ids = ids.collect::<Result<_, _>>()?;
        }
        _ => return Err(syntax_error()),
    }
    Ok(clients)
}

fn killed(args: &[&[u8]]) -> Result<Clients, String> {
    let mut clients = Clients { not_me: true, ..Clients::default() };
    let mut options = args;
    while let Some((option, rest)) = options.split_first() {
        let [value, rest @ ..] = rest else { return Err(syntax_error()) };
        match &*Keyword::new(option) {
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
            b"skipme" => clients.not_me = yes_or_no(value)?,
            _ => return Err(syntax_error()),
        }
        options = rest;
    }
    Ok(clients)
}

fn client_id(id: &[u8]) -> Option<u64> {
    parse_integer(id).and_then(|id| u64::try_from(id).ok()).filter(|id| *id > 0)
}

fn client_kind(kind: &[u8]) -> Result<ClientKind, String> {
    match &*Keyword::new(kind) {
        b"normal" => Ok(ClientKind::Normal),
        b"pubsub" => Ok(ClientKind::PubSub),
        b"master" | b"replica" | b"slave" => Ok(ClientKind::Node),
        _ => Err(format!("ERR Unknown client type '{}'", text(kind))),
    }
}

fn tracking(args: &mut Args<'_>) -> Parsed {
    let is_on = on_or_off(args)?;
    let (mut options, mut is_broadcast) = (TrackingOptions::from(Caching::All), false);
    while let Some(option) = args.option() {
        match (&*option, options.caching) {
            (b"optin", Caching::OptOut) | (b"optout", Caching::OptIn) => {
                return Err("ERR You can't specify both OPTIN mode and OPTOUT mode".to_owned());
            }
            (b"optin", _) => options.caching = Caching::OptIn,
            (b"optout", _) => options.caching = Caching::OptOut,
            (b"noloop", _) => options.skips_own = true,
            (b"bcast", _) => is_broadcast = true,
            (b"prefix", _) => options.prefixes.push(prefix(args.value()?)?),
            (b"redirect", _) if options.redirect.is_some() => {
                return Err("ERR A client can only redirect to a single other client".to_owned());
            }
            // No client has the id 0.
            (b"redirect", _) => options.redirect = Some(args.integer()?.try_into().unwrap_or(0)),
            _ => return Err(syntax_error()),
        }
    }
    match (is_broadcast, options.prefixes.is_empty()) {
        _ if !is_on => return client(ClientCommand::Tracking(None)),
        (true, _) if options.caching != Caching::All => {
            return Err("ERR OPTIN and OPTOUT are not compatible with BCAST".to_owned());
        }
        (false, false) => {
            return Err("ERR PREFIX option requires BCAST mode to be enabled".to_owned());
        }
        (false, true) if options.redirect.is_none() && !options.skips_own => {
            return client(ClientCommand::Tracking(Some(options.caching)));
        }
        (true, true) => options.prefixes.push(Vec::new()),
        (true, false) | (false, true) => {}
    }
    local(Local::Tracking(options))
}

fn prefix(prefix: &[u8]) -> Result<Vec<u8>, String> {
    match prefix.len() {
        0..=TRACKED_PREFIX_BYTES_MAX => Ok(prefix.to_vec()),
        bytes => {
            Err(format!("ERR prefix of {bytes} bytes, the limit is {TRACKED_PREFIX_BYTES_MAX}"))
        }
    }
}

fn set_info(args: &mut Args<'_>) -> Parsed {
    let [option, value] = args.take()?;
    let text = |what: &str| {
        plain_text(what, value)?.ok_or_else(|| {
            format!("ERR {what} cannot contain spaces, newlines or special characters.")
        })
    };
    match &*Keyword::new(option) {
        b"lib-name" => client(ClientCommand::SetLibraryName(text("lib-name")?)),
        b"lib-ver" => client(ClientCommand::SetLibraryVersion(text("lib-ver")?)),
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
    "    The connections of Redis clients to this node, or to all at the standalone port.",
    "CAPA <capability> [<capability> ...]",
    "    Accepted, without effect.",
    "NO-EVICT ON|OFF, NO-TOUCH ON|OFF",
    "    Accepted, without effect: no client is evicted, and reads do not count for eviction.",
    "PAUSE <milliseconds> [WRITE|ALL], UNPAUSE",
    "    Let the commands of this node's clients wait, or go on.",
    "REPLY ON|OFF|SKIP",
    "    Which commands are answered.",
    "TRACKING ON|OFF [REDIRECT <id>] [BCAST [PREFIX <prefix> ...]] [OPTIN|OPTOUT] [NOLOOP]",
    "    Be told when keys change that were read, or that have a prefix.",
    "UNBLOCK <id> [TIMEOUT|ERROR]",
    "    End the blocking command of a client.",
];
