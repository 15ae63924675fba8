//! Commands about the connection itself. `CLIENT` has a file of its own.

use super::prelude::*;
use crate::acl::Credentials;
use crate::redis::resp::Version;
use raftkv_kv::parse_integer;

pub(super) const FAMILY: Family =
    Family { group: "connection", reported_flags: &["fast"], rows: ROWS };

#[rustfmt::skip]
const ROWS: &[Row] = &[
    command("ping", between(0, 1), Anywhere, "subscribed streaming @fast @connection", &[],
        |args| local(Local::Ping(args.optional().map(<[u8]>::to_vec))))
        .doc("PING [message]", "PONG, or the message"),
    command("echo", exactly(1), Anywhere, "@fast @connection", &[],
        |args| local(Local::Echo(args.value()?.to_vec())))
        .doc("ECHO message", "the message"),
    command("hello", at_least(0), Apart, "no_auth @fast @connection", &[], hello)
        .doc("HELLO [2|3 [AUTH user password] [SETNAME name]]", "RESP2 or RESP3 from here on")
        .differs("`server` is `redis`, and `version` is `redis_version` of `INFO`; `role` says \
            `master` of the leader."),
    command("auth", at_least(1), Apart, "no_auth @fast @connection", &[], auth)
        .doc("AUTH [user] password", "become another user")
        .differs("After a wrong password, the connection is not read for 1 s. \
            The user `sentinel` gets the answers [of a sentinel](#sentinel)."),
    command("select", exactly(1), Anywhere, "@fast @connection", &[], select)
        .doc("SELECT db", "use another of the `databases`, by default 0 to 15")
        .differs("Leases, revisions, `CHANGES` and the other protocols know only database 0."),
    command("readonly", exactly(0), Anywhere, "@fast @connection", &[], |_| local(Local::ReadOnly(true)))
        .doc("READONLY", "reads of this connection may be stale")
        .differs("Until `READWRITE`, this node answers reads from its own state, which may be \
            behind. Reads of over 8,000 elements ignore `READONLY`."),
    command("readwrite", exactly(0), Anywhere, "@fast @connection", &[],
        |_| local(Local::ReadOnly(false)))
        .doc("READWRITE", "reads of this connection are linearizable"),
    command("reset", exactly(0), TopLevel, "no_auth subscribed streaming @fast @connection", &[],
        |_| local(Local::Reset))
        .doc("RESET", "the connection begins anew"),
    command("quit", at_least(0), TopLevel, "no_auth subscribed streaming @fast @connection", &[],
        |_| local(Local::Quit))
        .doc("QUIT", "close the connection"),
];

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

fn hello(args: &mut Args<'_>) -> Parsed {
    let mut greeting = Greeting::default();
    let Some((version, mut options)) = args.rest().split_first() else {
        return local(Local::Hello(greeting));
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
    local(Local::Hello(greeting))
}

fn auth(args: &mut Args<'_>) -> Parsed {
    match args.rest() {
        [password] => local(Local::Auth(Credentials::new(None, password))),
        [name, password] => local(Local::Auth(Credentials::new(Some(name), password))),
        _ => Err(syntax_error()),
    }
}

fn select(args: &mut Args<'_>) -> Parsed {
    let [index] = args.take()?;
    local(Local::Select(raftkv_kv::redis::database(index)?))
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
