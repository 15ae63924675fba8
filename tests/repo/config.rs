//! The server's command line. Errors say what is wrong and what to do. The tables in
//! docs/guides/operations.md and docs/reference/cltraft.md agree with `--help`.

use raftkv_cltraft::command_line::spec;
use raftkv_config::{Config, Invocation, UsageError, unknown_variables};
use raftkv_raft::MEMBERS_MAX;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

const DOCUMENT: &str = concat!(
    include_str!("../../docs/guides/operations.md"),
    include_str!("../../docs/reference/cltraft.md")
);

fn read(line: &str, env: &[(&str, &str)]) -> Result<Invocation, UsageError> {
    let args = line.split_whitespace().map(OsString::from);
    let env: BTreeMap<String, String> =
        env.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
    Config::from_args(args, |name| env.get(name).cloned())
}

fn config(line: &str, env: &[(&str, &str)]) -> Config {
    match read(line, env) {
        Ok(Invocation::Run(config)) => *config,
        other => panic!("{line}: {other:?}"),
    }
}

/// Promise: Impossible cluster settings are refused at startup.
#[test]
fn errors_say_what_is_wrong_and_what_to_do() {
    for (line, hint) in [
        ("--peers raft-0=h:1", "NAME is missing"),
        ("raft", "does not end in a hyphen and a number"),
        ("raft-0", "give --peers raft-0=HOST:PORT"),
        ("raft-0 raft-1", "a node has one NAME"),
        ("raft-0 --listen example.org:6000", "no name"),
        ("raft-0 --listen ::1:6000", "[::1]:6000"),
        ("raft-0 --peers ,", "no members"),
        ("raft-0 --peers 127.0.0.1:6000", "is not NAME=HOST:PORT"),
        ("raft-0 --peers raft-0=h:70000", "the port is a number from 1 to 65535"),
        ("raft-0 --peers raft-0=h:0", "the port is a number from 1 to 65535"),
        ("raft-0 --peers raft-0=::1", "an IPv6 address goes in brackets"),
        ("raft-0 --peers raft-0=http://[::1]:1", "it is a URL; write only host:port"),
        ("raft-0 --peers raft-0=h:1 --advertise h:0", "the port is a number from 1 to 65535"),
        ("raft-0 --peers raft-0=h:1 --advertise a/b", "letters, digits"),
        ("raft-0 --peers raft-0=h:1 --listen 0", "port 0 is any free one"),
        ("raft-0 --peers raft-0=h:1 --listen [::]:0", "port 0 is any free one"),
        ("raft-0 --peers raft-1=h:1,raft-2=h:2", "raft-0 is not among --peers"),
        ("raft-0 --peers raft-0=h:1,other-0=h:2", "names number 0 twice, raft-0 and other-0"),
        ("raft-0 --peers other-0=h:2", "raft-0 and other-0 have the same number"),
        ("raft-0 --peers raft-0=h:1 --heartbeat 50", "write 50s or 50ms"),
        ("raft-0 --peers raft-0=h:1 --heartbeat 200ms", "less than twice"),
        ("raft-0 --peers raft-0=h:1 --value-bytes-max 1GiB", "lower the limit of values"),
        ("raft-0 --peers raft-0=h:1 --log-level verbose", "error, warn, info"),
        ("raft-0 --peer raft-0=h:1", "did you mean --peers?"),
        ("raft-0 --data_dir x", "did you mean --data-dir?"),
        ("raft-0 --lisen x", "did you mean --listen?"),
        ("raft-0 --connections-max", "--connections-max"),
        ("missing.conf --port 6379", "cannot read missing.conf"),
        ("--config x", "the format of redis.conf"),
        ("--loadmodule x", "there are no modules"),
        ("--loadmodule /a/redisearch.so DEFAULT_DIALECT 2", "set search-default-dialect"),
        ("--search-default-dialect 4", "not one of: 1 2 3"),
        ("--initial-cluster a=http://h:1", "--peers NAME=HOST:PORT"),
        ("--name raft-0", "srvraft raft-0"),
        ("--port 0", "needs unixsocket or tls-port"),
        ("--port 1.2.3.4:5", "not a number"),
        ("--bind 127.0.0.1:6379", "not IP addresses"),
        ("--learner perhaps", "neither on nor off"),
        ("raft-0 --http-hosts a.b:80", "has a port; write the name alone"),
        ("raft-0 --http-hosts a/b", "letters, digits"),
    ] {
        let UsageError(what) = read(line, &[]).expect_err(line);
        assert!(what.contains(hint), "{line}: {what}");
    }
    let UsageError(what) = read("-v", &[]).expect_err("there is no -v");
    assert!(!what.contains("did you mean"), "one letter says too little: {what}");
    let UsageError(what) = read("raft-0", &[("RAFTKV_HEARTBEAT", "x")]).expect_err("no time");
    assert!(what.contains("RAFTKV_HEARTBEAT 'x'"), "{what}");
}

#[test]
fn flags_of_redis_mean_what_their_counterparts_mean() {
    for (theirs, ours) in [
        ("--port 6379", "--listen 127.0.0.1:6379"),
        ("--bind 0.0.0.0", "--listen 0.0.0.0:6000"),
        ("--port 6379 --bind ::1", "--listen [::1]:6379"),
        ("--bind * --port 6379", "--listen 0.0.0.0:6379"),
        ("raft-0 --peers raft-0=h:7 --port 7", "raft-0 --peers raft-0=h:7 --listen 0.0.0.0:7"),
        ("--dir d --maxmemory 1gb", "--data-dir d --store-bytes-max 1GiB"),
        ("--maxmemory 0", ""),
        ("--maxmemory 1g --port 1 --listen 2", "--store-bytes-max 1GiB --listen 2"),
        ("--save 60 1 --loglevel warning --appendonly yes --save", "--log-level warn"),
        ("--maxclients 5 --timeout=9", "--connections-max 5 --client-idle-timeout 9s"),
        ("--bind -::1 * raft-0 --peers raft-0=h:7", "raft-0 --peers raft-0=h:7"),
        ("--lease-reads true --auto-members No", "--lease-reads on --auto-members off"),
    ] {
        let (mut theirs_config, ours) = (config(theirs, &[]), config(ours, &[]));
        // These parts also record which names were used.
        theirs_config.given = ours.given.clone();
        theirs_config.redis = ours.redis.clone();
        theirs_config.logins = ours.logins.clone();
        assert_eq!(theirs_config, ours, "{theirs}");
    }
    assert_eq!(config("", &[("RAFTKV_PORT", "tcp://10.0.0.1:6000")]), config("", &[]));
}

/// None of these can become a cluster whose log a restart can read.
/// Promise: Impossible cluster settings are refused at startup.
#[test]
fn impossible_clusters_are_refused_at_the_start() {
    let peers = |count: usize| {
        let peers: Vec<String> = (0..count).map(|at| format!("raft-{at}=h:{}", at + 1)).collect();
        format!("raft-0 --peers {}", peers.join(","))
    };
    let in_kubernetes = [("MISUBDOMINIODNS", "raft-service")];
    let refused = |line: &str| {
        let UsageError(what) = read(line, &in_kubernetes).expect_err(line);
        what
    };
    assert_eq!(config(&peers(MEMBERS_MAX), &[]).members.len(), MEMBERS_MAX);
    let what = refused(&peers(MEMBERS_MAX + 1));
    assert_eq!(what, "--peers: a cluster begins with at most 32 members, not with 33");
    assert_eq!(config("raft-0 --replicas 32", &in_kubernetes).members.len(), MEMBERS_MAX);
    for replicas in ["33", "9999999999999999"] {
        let what = refused(&format!("raft-0 --replicas {replicas}"));
        assert!(what.contains(&format!("at most 32 members, not with {replicas}")), "{what}");
    }
    let name = |bytes: usize| format!("{}-0", "r".repeat(bytes - 2));
    let line = format!("{} --advertise h:1", name(255));
    assert_eq!(config(&line, &in_kubernetes).name.len(), 255);
    assert!(refused(&name(256)).contains("has 256 bytes, the limit is 255"));
    assert!(
        refused(&format!("raft-0 --peers raft-0=h:1,{}=h:2", "r".repeat(300) + "-1"))
            .contains("302 bytes")
    );
    let address = "h".repeat(262);
    assert!(refused(&format!("raft-0 --advertise {address}:1")).contains("has 262 bytes"));
    for name in ["raft\n-0", "raft\u{202e}-0"] {
        let args = [name, "--replicas", "1"].map(OsString::from);
        let none = |name: &str| (name == "MISUBDOMINIODNS").then(|| "raft-service".to_string());
        let UsageError(what) = Config::from_args(args, none).expect_err("a harmful character");
        assert!(what.contains("control character"), "{what}");
        assert!(!what.contains(['\n', '\u{202e}']), "{what}");
    }
}

#[test]
fn a_flag_wins_over_the_environment_and_that_over_the_default() {
    let peers = ("RAFTKV_PEERS", "raft-0=[::1]:6000,raft-1=b");
    let given = config("raft-1", &[peers, ("RAFTKV_CONNECTIONS_MAX", "7")]);
    assert_eq!((given.number, given.connections_max, given.client_pipeline_max), (1, 7, 16384));
    assert_eq!(given.members[&0].address(), "[::1]:6000");
    assert_eq!(given.members[&1].address(), "b:6000");
    let given = config("raft-1 --connections-max 8", &[peers, ("RAFTKV_CONNECTIONS_MAX", "7")]);
    assert_eq!(given.connections_max, 8);
}

#[test]
fn in_kubernetes_a_name_is_enough() {
    let env = [
        ("MINOMBREPOD", "raft-4"),
        ("MISUBDOMINIODNS", "raft-service.default.svc.cluster.local"),
        ("RAFTKV_REPLICAS", "5"),
        // A Kubernetes service named `raft` puts this variable into every pod.
        ("RAFT_PORT", "tcp://10.0.0.1:6000"),
    ];
    let config = config("", &env);
    assert_eq!((config.name.as_str(), config.number, config.members.len()), ("raft-4", 4, 5));
    assert_eq!(config.members[&0].address(), "raft-0.raft-service.default.svc.cluster.local:6000");
    assert_eq!(config.listen.port(), 6000);
}

#[test]
fn without_a_name_and_peers_it_is_a_single_node_on_loopback_but_not_in_a_pod() {
    let places = |line: &str, env: &[(&str, &str)]| {
        let Config { listen, http, advertise, members, .. } = config(line, env);
        assert_eq!(members.values().map(|it| it.address()).collect::<Vec<_>>(), [&*advertise]);
        format!("{listen} {advertise} {}", http.expect("a page"))
    };
    assert_eq!(places("", &[]), "127.0.0.1:6000 127.0.0.1:6000 127.0.0.1:6100");
    assert_eq!(
        places("--listen localhost:7000", &[]),
        "127.0.0.1:7000 127.0.0.1:7000 127.0.0.1:7100"
    );
    let everywhere = [("RAFTKV_LISTEN", "0.0.0.0:6000")];
    assert_eq!(places("--advertise kv", &everywhere), "0.0.0.0:6000 kv:6000 127.0.0.1:6100");
    assert_eq!(config("", &[]).data_dir.to_str(), Some("data/raft-0"));
    for variable in [("MINOMBREPOD", "raft-0"), ("MISUBDOMINIODNS", "s"), ("RAFTKV_PEERS", "a-0=h")]
    {
        assert!(read("", &[variable]).is_err(), "{variable:?}");
    }
    let named = config("raft-0 --peers raft-0=127.0.0.1:6000", &[]);
    assert_eq!((named.listen.to_string(), named.http), ("0.0.0.0:6000".to_owned(), None));
    assert_eq!(read("help", &[]), Ok(Invocation::Help));
}

#[test]
fn a_node_warns_if_its_own_entry_in_peers_does_not_reach_it() {
    for (own, listen, advice) in [
        ("127.0.0.1:25001", "0.0.0.0:6000", Some("--listen 127.0.0.1:25001")),
        ("kv.example:7000", "0.0.0.0:6000", Some("--listen 0.0.0.0:7000")),
        ("10.0.0.1:6000", "127.0.0.1:6000", Some("--listen 10.0.0.1:6000")),
        ("localhost:6000", "10.0.0.1:6000", Some("--listen 127.0.0.1:6000")),
        ("[::1]:6000", "0.0.0.0:6000", Some("--listen [::1]:6000")),
        ("10.0.0.1:6000", "0.0.0.0:6000", None),
        ("10.0.0.1:6000", "[::]:6000", None),
        ("localhost:6000", "[::1]:6000", None),
        ("kv.example:6000", "10.0.0.1:6000", None),
    ] {
        let line = format!("raft-0 --peers raft-0={own} --listen {listen}");
        let warning = config(&line, &[]).unreachable_warning();
        assert_eq!(warning.is_some(), advice.is_some(), "{line}: {warning:?}");
        assert!(warning.unwrap_or_default().contains(advice.unwrap_or_default()), "{line}");
    }
}

/// Replacement characters would turn two folders into one.
#[test]
fn names_that_are_not_utf8_are_refused() {
    let bytes = || OsString::from_vec(b"/data/\xff".to_vec());
    let words =
        |words: &[&str]| words.iter().map(OsString::from).chain([bytes()]).collect::<Vec<_>>();
    for args in [
        words(&["raft-0", "--peers", "raft-0=h:1", "--data-dir"]),
        words(&["recover", "raft-0", "--accept-loss-of", "raft-1", "--data-dir"]),
        words(&[]),
    ] {
        let UsageError(what) = Config::from_args(args, |_| None).expect_err("no text");
        assert!(what.ends_with("the value is not UTF-8 text"), "{what}");
    }
    let UsageError(what) = {
        let args = ["raft-0", "--peers", "raft-0=a b:1"].map(OsString::from);
        Config::from_args(args, |_| None).expect_err("a blank")
    };
    assert!(what.contains("separate addresses by commas"), "{what}");
}

/// The cells of the document's table rows that begin with an option.
fn documented_rows() -> Vec<Vec<String>> {
    let cells = |row: &str| {
        let inner = row.trim_matches('|').replace("\\|", "/");
        inner.split('|').map(|cell| cell.trim().replace('`', "")).collect()
    };
    DOCUMENT.lines().filter(|line| line.starts_with("| `--")).map(cells).collect()
}

#[test]
fn the_document_has_the_usual_flags_of_the_server_with_their_defaults() {
    let rows: BTreeMap<String, String> =
        documented_rows().into_iter().map(|row| (row[0].clone(), row[1].clone())).collect();
    let help = Config::help();
    let flags: Vec<&str> = help.lines().filter(|line| line.starts_with("  --")).collect();
    assert!(flags.len() > 15, "{help}");
    let mut compared = 0;
    for line in flags {
        let usage: Vec<&str> = line.split_whitespace().take(2).collect();
        let usage = usage.join(" ");
        let Some(told) = rows.get(&usage) else { continue };
        compared += 1;
        let default = line.strip_suffix(']').and_then(|line| line.rsplit_once(" ["));
        match default {
            Some((_, default)) => assert_eq!(told, default, "default of {usage}"),
            None => assert!(!told.is_empty(), "{usage}: what happens without it?"),
        }
    }
    assert!(compared >= 10, "docs/guides/operations.md has only {compared} flags");
}

#[test]
fn the_document_has_no_option_that_does_not_exist() {
    let names = |text: &str| -> BTreeSet<String> {
        let options = text.lines().filter_map(|line| line.strip_prefix("  --"));
        let end = |c: char| !c.is_ascii_alphanumeric() && c != '-';
        options.filter_map(|text| text.split(end).next().map(str::to_string)).collect()
    };
    let server = names(&Config::help());
    assert!(server.contains("listen"));
    let told: Vec<String> = documented_rows().iter().map(|row| row[0].clone()).collect();
    for row in told {
        let name = row.trim_start_matches('-').split_whitespace().next().unwrap_or_default();
        assert!(
            server.contains(name)
                || spec::options(&spec::cltraft()).iter().any(|it| it.get_long() == Some(name)),
            "nobody knows {row}"
        );
    }
}

#[test]
fn a_variable_that_is_misspelt_is_named_with_the_one_that_was_meant() {
    let told = |name: &str| unknown_variables([name.to_string()]).join("\n");
    assert!(told("RAFTKV_DATADIR").contains("did you mean RAFTKV_DATA_DIR?"));
    assert!(told("RAFTKV_LISTN").contains("did you mean RAFTKV_LISTEN?"));
    assert!(told("RAFTKV_COLOUR").ends_with("is no variable of srvraft, and is ignored"));
    for name in ["RAFTKV_DATA_DIR", "RAFTKV_HTTP", "RAFTKV_SERVERS", "PATH", "KUBERNETES_PORT"] {
        assert_eq!(told(name), "", "{name}");
    }
}
