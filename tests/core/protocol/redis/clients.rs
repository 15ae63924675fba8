//! `CLIENT`: what connections know and want.

use super::*;
use raftkv_protocol::redis::{Caching, ClientKind, Clients, TrackingOptions};

#[test]
fn each_subcommand_of_client_is_understood() {
    use ClientCommand::*;
    for (line, expected) in [
        ("ID", Id),
        ("info", Info),
        ("HELP", Help),
        ("GETNAME", GetName),
        ("GETREDIR", GetRedirection),
        ("TRACKINGINFO", TrackingInfo),
        ("SETNAME me", SetName("me".to_owned())),
        ("SETNAME ", SetName(String::new())),
        ("SETINFO lib-name redis-py", SetLibraryName("redis-py".to_owned())),
        ("SETINFO LIB-VER 8.0", SetLibraryVersion("8.0".to_owned())),
        ("KILL 10.0.0.1:5000", KillAt("10.0.0.1:5000".to_owned())),
        ("NO-EVICT ON", NoEvict(true)),
        ("NO-EVICT off", NoEvict(false)),
        ("NO-TOUCH on", NoTouch(true)),
        ("NO-TOUCH OFF", NoTouch(false)),
        ("REPLY ON", Replies(redis::Replies::On)),
        ("REPLY OFF", Replies(redis::Replies::Off)),
        ("REPLY skip", Replies(redis::Replies::SkipNext)),
        ("CACHING YES", Cache(true)),
        ("CACHING no", Cache(false)),
        ("TRACKING ON", Tracking(Some(Caching::All))),
        ("TRACKING ON OPTIN", Tracking(Some(Caching::OptIn))),
        ("TRACKING ON optout", Tracking(Some(Caching::OptOut))),
        ("TRACKING ON OPTIN OPTIN", Tracking(Some(Caching::OptIn))),
        ("TRACKING OFF", Tracking(None)),
        ("TRACKING OFF OPTIN", Tracking(None)),
    ] {
        assert_eq!(
            parse(&format!("CLIENT {line}")),
            Action::Local(Local::Client(expected)),
            "{line}"
        );
    }
    let unblock = |is_error| Local::Unblock { client: 7, is_error };
    let without_loop =
        |caching: Caching| Local::Tracking(TrackingOptions { skips_own: true, ..caching.into() });
    for (line, expected) in [
        ("UNBLOCK 7", unblock(false)),
        ("UNBLOCK 7 TIMEOUT", unblock(false)),
        ("UNBLOCK 7 error", unblock(true)),
        ("TRACKING ON NOLOOP", without_loop(Caching::All)),
        ("TRACKING ON optout NOLOOP", without_loop(Caching::OptOut)),
    ] {
        assert_eq!(parse(&format!("CLIENT {line}")), Action::Local(expected), "{line}");
    }
}

#[test]
fn connections_are_chosen_by_what_they_are() {
    let any = Clients::default;
    let of_kind = |kind| Clients { kind: Some(kind), ..any() };
    for (options, expected) in [
        ("", any()),
        (" TYPE normal", of_kind(ClientKind::Normal)),
        (" type PubSub", of_kind(ClientKind::PubSub)),
        (" TYPE master", of_kind(ClientKind::Node)),
        (" TYPE replica", of_kind(ClientKind::Node)),
        (" TYPE slave", of_kind(ClientKind::Node)),
        (" ID 1 2", Clients { ids: vec![1, 2], ..any() }),
    ] {
        let list = ClientCommand::List(Box::new(expected));
        assert_eq!(
            parse(&format!("CLIENT LIST{options}")),
            Action::Local(Local::Client(list)),
            "{options}"
        );
    }
    let others = || Clients { not_me: true, ..any() };
    let text = |text: &str| Some(text.to_owned());
    for (options, expected) in [
        ("ID 7", Clients { ids: vec![7], ..others() }),
        ("ID 7 SKIPME yes", Clients { ids: vec![7], ..others() }),
        ("ID 7 SKIPME no", Clients { ids: vec![7], ..any() }),
        ("TYPE pubsub", Clients { kind: Some(ClientKind::PubSub), ..others() }),
        ("ADDR 10.0.0.1:5000", Clients { address: text("10.0.0.1:5000"), ..others() }),
        ("LADDR 10.0.0.1:6000", Clients { local_address: text("10.0.0.1:6000"), ..others() }),
        ("USER app MAXAGE 1", Clients { user: text("app"), age_min: Some(1), ..others() }),
    ] {
        let kill = ClientCommand::Kill(Box::new(expected));
        assert_eq!(
            parse(&format!("CLIENT KILL {options}")),
            Action::Local(Local::Client(kill)),
            "{options}"
        );
    }
}

#[test]
fn wrong_options_of_client_are_errors() {
    for (line, expected) in [
        ("LIST NAME 1", "ERR syntax error"),
        ("LIST TYPE normal 1", "ERR syntax error"),
        ("KILL NAME me", "ERR syntax error"),
        ("KILL MAXAGE soon", "ERR maxage is not an integer or out of range"),
        ("KILL MAXAGE -1", "ERR maxage should be greater than 0"),
        ("CACHING MAYBE", "ERR syntax error"),
        ("TRACKING ON PREFIX a", "ERR PREFIX option requires BCAST mode to be enabled"),
        ("TRACKING ON BCAST OPTIN", "ERR OPTIN and OPTOUT are not compatible with BCAST"),
        ("TRACKING ON REDIRECT", "ERR syntax error"),
        ("TRACKING ON TWICE", "ERR syntax error"),
        ("TRACKING", "ERR wrong number of arguments for 'client|tracking' command"),
        ("ID 1", "ERR wrong number of arguments for 'client|id' command"),
        ("SETNAME \u{7f}", {
            "ERR Client names cannot contain spaces, newlines or special characters."
        }),
        ("SETINFO LIB-VER \n", {
            "ERR lib-ver cannot contain spaces, newlines or special characters."
        }),
    ] {
        assert_eq!(error(&format!("CLIENT {line}")), expected, "{line}");
    }
}

#[test]
fn a_name_has_up_to_255_bytes() {
    let (longest, too_long) = ("x".repeat(255), "x".repeat(256));
    for command in ["CLIENT SETNAME", "CLIENT SETINFO LIB-NAME", "HELLO 3 SETNAME"] {
        let is_error =
            |name| matches!(parse(&format!("{command} {name}")), Action::Local(Local::Error(_)));
        assert!(!is_error(&longest), "{command}");
        assert!(error(&format!("{command} {too_long}")).ends_with("256 bytes, the limit is 255"));
    }
}
