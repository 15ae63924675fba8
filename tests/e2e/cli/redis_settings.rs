//! A node that is started like a Redis: with its flags, its configuration file, and under its name.

use crate::support::certificates::Certificates;
use crate::support::processes::{Cluster, PATIENCE, await_condition, free_ports, run};
use crate::support::resp::Resp;
use raftkv_net::tls::TlsStream;
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

pub(super) fn path(cluster: &Cluster, name: &str) -> PathBuf {
    fs::create_dir_all(cluster.data_dir(0)).unwrap();
    cluster.data_dir(0).join(name)
}

pub(super) fn redis_server(cluster: &Cluster, node: usize, args: &[&str]) -> Command {
    fs::create_dir_all(cluster.data_dir(node)).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_srvraft"));
    command.arg0("/bin/redis-server").env_clear().current_dir(cluster.data_dir(node));
    command.args(["--bind", "127.0.0.1", "--port", &cluster.port(node)]).args(args);
    command
}

pub(super) fn start(cluster: &mut Cluster, args: &[&str]) {
    cluster.start_command(0, redis_server(cluster, 0, args));
}

fn connect_to(address: &str) -> TcpStream {
    await_condition("the port to be open", || TcpStream::connect(address).is_ok());
    let stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream
}

pub(super) fn client(cluster: &Cluster) -> Resp {
    client_of(cluster, 0)
}

pub(super) fn client_of(cluster: &Cluster, node: usize) -> Resp {
    Resp::over(connect_to(&cluster.address(node)))
}

fn logged_in(cluster: &Cluster, credentials: &str) -> Resp {
    let mut client = client(cluster);
    await_condition("the login", || client.ask(&format!("AUTH {credentials}")) == "+OK");
    client
}

#[test]
fn a_file_with_includes_and_quotes_is_obeyed_and_the_log_names_the_rest_once() {
    let mut cluster = Cluster::stopped(1, &[]);
    let text = "\u{feff}# It's a comment.\r\nMaxMemory 1mb\r\nrequirepass \"a\\x41#\\\"\"\r\nsave 9 1\r\n\
        save 60 5\r\nhz 20\r\ninclude *.part\r\ntimeout 7\r\nconnections-max 77\r\nloglevel warning\r\n";
    fs::write(path(&cluster, "redis.conf"), text).unwrap();
    fs::write(path(&cluster, "1.part"), "maxmemory 2m\nslowlog-max-len '9'").unwrap();
    fs::write(path(&cluster, "2.part"), "maxmemory 30m").unwrap();
    start(&mut cluster, &["redis.conf", "--timeout 70", "--bind", "127.0.0.1", "127.0.0.7"]);
    let mut other = Resp::over(connect_to(&format!("127.0.0.7:{}", cluster.port(0))));
    assert!(other.ask("GET a").starts_with("-NOAUTH"));
    assert!(TcpStream::connect(format!("127.0.0.8:{}", cluster.port(0))).is_err());
    let mut client = logged_in(&cluster, "aA#\"");
    client.expect(&[
        ("CONFIG GET maxmemory maxclients", "[maxclients 77 maxmemory 30000000]"),
        ("CONFIG GET timeout slowlog-max-len hz", "[hz 20 slowlog-max-len 9 timeout 70]"),
        ("CONFIG GET protected-mode loglevel", "[loglevel warning protected-mode yes]"),
        ("CONFIG SET hz 30 appendonly no", "+OK"),
        ("CONFIG GET hz appendonly", "[appendonly no hz 30]"),
    ]);
    assert!(client.ask("CONFIG SET min-replicas-to-write 1").contains("needs a majority"));
    assert!(client.ask("CONFIG SET dir /").contains("immutable"));
    let log = cluster.log(0);
    let named = log.lines().filter_map(|line| Some(line.split_once("no effect here: ")?.1));
    assert_eq!(named.collect::<Vec<_>>(), ["hz"]);
    assert!(!log.contains("INFO"), "{log}");
    assert!(path(&cluster, "raftkv").is_dir());
}

#[test]
fn a_setting_of_a_later_redis_gets_a_warning_without_its_value() {
    let mut cluster = Cluster::stopped(1, &[]);
    let text = "backupdirname \"backupdir\"\nbackup-sealed-ttl 0\nlater-feature s3cret\n";
    fs::write(path(&cluster, "redis.conf"), text).unwrap();
    start(&mut cluster, &["redis.conf"]);
    client(&cluster).expect(&[("SET a 1", "+OK")]);
    let log = cluster.log(0);
    assert!(log.contains("later-feature is unknown") && !log.contains("s3cret"), "{log}");
    assert!(!log.contains("backup"), "{log}");
}

#[test]
fn a_maxmemory_beyond_the_memory_limit_gets_a_warning_and_info_has_the_limit_in_force() {
    let mut cluster = Cluster::stopped(1, &[]);
    start(&mut cluster, &["--maxmemory", "1gb", "--memory-limit", "256MiB"]);
    let mut client = client(&cluster);
    cluster.await_log(0, "maxmemory is 1024 MiB, but the memory limit leaves only 192 MiB");
    client.expect(&[("CONFIG SET maxmemory 2gb", "+OK")]);
    cluster.await_log(0, "maxmemory is 2048 MiB, but");
    assert!(client.ask("INFO memory").contains("\r\nmaxmemory_human:192.00M\r\n"));
}

#[test]
fn a_redis_syncs_every_write_unless_told_otherwise_and_a_kill_loses_nothing() {
    let mut cluster = Cluster::stopped(1, &[]);
    let settings = [
        ("--appendonly yes", "always"),
        ("--appendonly yes --appendfsync everysec", "everysec"),
        ("--appendfsync always --appendonly no", "always"),
        ("--appendfsync no", "everysec"),
        ("--appendonly no", "always"),
    ];
    for (round, (flags, in_force)) in settings.into_iter().enumerate() {
        start(&mut cluster, &Vec::from_iter(flags.split(' ')));
        let mut client = client(&cluster);
        for count in 1..=50 {
            assert_eq!(client.ask("INCR n"), format!(":{}", 50 * round + count));
        }
        assert_eq!(cluster.info(0).unwrap()["appendfsync_in_force"], in_force);
        let mut status = Command::new(env!("CARGO_BIN_EXE_cltraft"));
        let (code, out, errors) = run(status.args(["--servers", &cluster.address(0), "status"]));
        let is_noted = (out + &errors).contains("synced once a second");
        assert_eq!((code, is_noted), (Some(0), in_force == "everysec"));
        cluster.kill(0);
    }
}

#[test]
fn what_cannot_be_obeyed_ends_the_start_with_its_place_and_without_secrets() {
    let cluster = Cluster::stopped(1, &[]);
    for (text, part) in [
        ("hz 1\nrename-command CONFIG s3cret", "a.conf, line 2: rename-command: commands keep"),
        ("replicaof 127.0.0.1 1", "--peers"),
        ("requirepas s3cret", "did you mean requirepass?"),
        ("requirepass s3cret word", "it takes one value, not 2"),
        ("requirepass \"s3cret", "unbalanced quotes"),
        ("user app on s3cret", "rule 2 of app: Syntax error"),
        ("user app on\nuser app off", "declared twice"),
        ("user default on nopass\nrequirepass s3cret", "lack the password of requirepass"),
        ("aclfile missing", "cannot read missing"),
        ("include missing", "cannot read missing"),
        ("include a.conf", "include each other"),
        ("dir missing", "dir 'missing'"),
        ("appendonly yse", "'yes' or 'no'"),
        ("tls-port 1\ntls-cert-file a\ntls-key-file b", "or tls-auth-clients no"),
        ("tls-replication yes\nadvertise 127.0.0.1:1", "--tls-cert"),
    ] {
        fs::write(path(&cluster, "a.conf"), text).unwrap();
        let (status, _, error) = run(&mut redis_server(&cluster, 0, &["a.conf"]));
        assert!(error.contains(part) && !error.contains("s3cret"), "{text}: {error}");
        assert_eq!(status, Some(2), "{text}");
    }
}

#[test]
fn declared_users_hold_from_the_first_request_and_follow_their_file_at_each_start() {
    let mut cluster = Cluster::stopped(1, &[]);
    let both = "user default off\nuser admin on >a ~* &* +@all\n";
    let file = path(&cluster, "users.acl");
    fs::write(&file, format!("{both}user app on >b ~app:* +set (~x +get)\nuser old on >c"))
        .unwrap();
    start(&mut cluster, &["--aclfile", "users.acl"]);
    assert!(client(&cluster).ask("SET a 1").starts_with("-NOAUTH"));
    let mut app = logged_in(&cluster, "app b");
    app.expect(&[("SET app:1 1", "+OK"), ("GET x", "(nil2)")]);
    assert!(app.ask("SET a 1").starts_with("-NOPERM"));
    logged_in(&cluster, "admin a").expect(&[("ACL SETUSER made on", "+OK")]);

    cluster.kill(0);
    fs::write(&file, format!("{both}user app on >new ~* +get")).unwrap();
    start(&mut cluster, &["--aclfile", "users.acl"]);
    assert_ne!(client(&cluster).ask("AUTH app b"), "+OK");
    logged_in(&cluster, "app new").expect(&[("GET app:1", "1")]);
    logged_in(&cluster, "admin a").expect(&[("ACL USERS", "[admin app default made]")]);
    assert_eq!(cluster.log(0).matches("the user admin gets").count(), 1);
}

#[test]
fn a_single_node_grows_to_three_that_are_each_a_master_at_their_only_port() {
    let mut cluster = Cluster::stopped(3, &[]);
    let access = ["--requirepass", "p", "--user", "app", "on", ">word-1", "~*", "+@all", "-keys"];
    start(&mut cluster, &access);
    cluster.await_log(0, "Ready to accept connections");
    logged_in(&cluster, "app word-1").expect(&[("SET a 1", "+OK")]);
    for node in 1..3 {
        let mut command = redis_server(&cluster, node, &access);
        command.env("RAFTKV_NAME", format!("raft-{node}"));
        command.env("RAFTKV_PEERS", format!("raft-0={}", cluster.address(0)));
        cluster.start_command(node, command);
        let connect = || Resp::over(connect_to(&cluster.address(node)));
        await_condition("the node to join", || connect().pipeline(&["AUTH p", "GET a"])[1] == "1");
        assert!(connect().pipeline(&["AUTH app word-1", "ROLE"])[1].starts_with("[master"));
    }
}

#[test]
fn with_declared_users_a_node_needs_masterauth_to_join_even_before_the_log_has_them() {
    let users = ["--user default off", "--user admin on >a ~* &* +@all"];
    let mut cluster = Cluster::with_joiners(4, 3, &users);
    cluster.start_node(0);
    cluster.start_node(3);
    cluster.await_log(3, "it refuses this node");
    cluster.kill(3);
    cluster.start_node(1);
    cluster.start_node(2);
    logged_in(&cluster, "admin a").expect(&[("SET a 1", "+OK")]);
    let mut command = cluster.command(3);
    command.args(["--masterauth", "a"]);
    cluster.start_command(3, command);
    let connect = || Resp::over(connect_to(&cluster.address(3)));
    await_condition("the node to join", || {
        connect().pipeline(&["AUTH admin a", "GET a"])[1] == "1"
    });
}

#[test]
fn a_unix_socket_has_its_mode_outlasts_a_crash_and_may_be_the_only_listener() {
    let mut cluster = Cluster::stopped(2, &[]);
    let socket = std::env::temp_dir().join(format!("raftkv-{}.sock", std::process::id()));
    let connect = || {
        await_condition("the socket", || UnixStream::connect(&socket).is_ok());
        let stream = UnixStream::connect(&socket).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        Resp::over(OwnedFd::from(stream).into())
    };
    let args = ["--port", "0", "--unixsocket", socket.to_str().unwrap(), "--unixsocketperm", "660"];
    start(&mut cluster, &args);
    let long = "x".repeat(1 << 20);
    connect().expect(&[(&format!("SET a {long}"), "+OK"), ("CONFIG GET port", "[port 0]")]);
    assert_eq!(fs::metadata(&socket).unwrap().permissions().mode() & 0o777, 0o660);
    assert!(connect().ask("CLIENT INFO").contains("flags=U"));
    let tcp = fs::read_to_string("/proc/net/tcp").unwrap();
    for file in fs::read_dir(format!("/proc/{}/fd", cluster.process_id(0))).unwrap().flatten() {
        let target = fs::read_link(file.path()).unwrap_or_default();
        let is_it = |inode| target.ends_with(format!("socket:[{inode}]"));
        assert!(!tcp.lines().filter_map(|line| line.split_whitespace().nth(9)).any(is_it));
    }
    let (status, _, error) = run(&mut redis_server(&cluster, 1, &args));
    assert!(status == Some(1) && error.contains("in use"), "{error}");

    cluster.kill(0);
    start(&mut cluster, &args[2..]);
    let mut waiting = connect();
    waiting.send_at_once(&["GET a", "BLPOP jobs 0"]);
    assert!(waiting.hear() == long);
    client(&cluster).expect(&[("RPUSH jobs one", ":1")]);
    assert_eq!(waiting.hear(), "[jobs one]");
    assert!(cluster.terminate(0).success() && !socket.exists());
}

#[test]
fn the_tls_port_demands_tls_and_by_default_a_certificate_that_is_no_login() {
    let (mut cluster, certificates) = (Cluster::stopped(1, &[]), Certificates::new());
    let port = free_ports(1)[0];
    let address = format!("127.0.0.1:{port}");
    let file = |name| certificates.file(name).display().to_string();
    let text = format!(
        "tls-port {port}\ntls-cert-file {}\ntls-key-file {}\ntls-ca-cert-file {}\nuser raft-2 on +@all",
        file("raft-1.pem"),
        file("raft-1-key.pem"),
        file("ca.pem")
    );
    fs::write(path(&cluster, "a.conf"), text).unwrap();
    let ask = |name: Option<&str>, command: &str| {
        let mut stream =
            TlsStream::connect(connect_to(&address), &certificates.of(name), "raft-1").unwrap();
        stream.shake_hands().and_then(|()| writeln!(stream, "{command}")).ok()?;
        BufReader::new(stream).lines().nth(1)?.ok()
    };
    for (args, anonymous, certified) in [
        (&[][..], None, Some("default")),
        (&["--port 0", "--tls-auth-clients no"], Some("default"), Some("default")),
        (
            &["--tls-auth-clients optional", "--tls-auth-clients-user CN"],
            Some("default"),
            Some("raft-2"),
        ),
        (&["--tls-protocols", "TLSv1.2"], None, None),
    ] {
        start(&mut cluster, &[&["a.conf"], args].concat());
        assert_eq!(ask(None, "ACL WHOAMI").as_deref(), anonymous, "{args:?}");
        assert_eq!(ask(Some("raft-2"), "ACL WHOAMI").as_deref(), certified, "{args:?}");
        let mut plain = Resp::over(connect_to(&address));
        plain.send(&["PING"]);
        assert!(!plain.hear_all_text().contains("PONG"));
        assert_eq!(TcpStream::connect(cluster.address(0)).is_err(), args.contains(&"--port 0"));
        cluster.kill(0);
    }
}

/// The file with the process id of a daemon, which is killed if its test fails.
struct PidFile(PathBuf);

impl PidFile {
    fn pid(&self) -> Option<Pid> {
        Pid::from_raw(fs::read_to_string(&self.0).ok()?.trim().parse().ok()?)
    }
}

impl Drop for PidFile {
    fn drop(&mut self) {
        if let Some(pid) = self.pid() {
            let _ = kill_process(pid, Signal::KILL);
        }
    }
}

#[test]
fn a_daemon_takes_its_settings_from_standard_input_and_has_a_log_file_and_a_pid_file() {
    let cluster = Cluster::stopped(1, &[]);
    let (input, pid_file) = (path(&cluster, "input"), PidFile(path(&cluster, "pid")));
    fs::write(&input, "daemonize yes\npidfile pid\nlogfile log\nrequirepass p").unwrap();
    let parent = redis_server(&cluster, 0, &["-"]).stdin(File::open(input).unwrap()).output();
    assert!(parent.unwrap().status.success());
    logged_in(&cluster, "p").expect(&[("SET a 1", "+OK")]);
    kill_process(pid_file.pid().unwrap(), Signal::TERM).unwrap();
    await_condition("the daemon to exit", || !pid_file.0.exists());
    assert!(fs::read_to_string(path(&cluster, "log")).unwrap().contains("raft-0 ends"));
}

#[test]
fn a_replaced_password_is_refused_from_the_first_request() {
    let mut cluster = Cluster::stopped(1, &[]);
    for (old, new, count) in [("c", "a", ":1"), ("a", "b", ":2"), ("b", "a", ":3")] {
        start(&mut cluster, &["--requirepass", new]);
        let (mut outdated, mut current) = (client(&cluster), client(&cluster));
        outdated.send_at_once(&[&format!("AUTH {old}"), "INCR n"]);
        assert_eq!(current.pipeline(&[&format!("AUTH {new}"), "INCR n"]), ["+OK", count]);
        assert!(outdated.hear().starts_with("-WRONGPASS"));
        assert!(outdated.hear().starts_with("-NOAUTH"));
        cluster.kill(0);
    }
}

#[test]
fn requirepass_replaces_the_declared_rules_of_default_at_a_single_node() {
    for rules in ["--user default on >old >a ~* +@all", "--user default off"] {
        let mut cluster = Cluster::stopped(1, &[]);
        start(&mut cluster, &[rules, "--user admin on >p ~* +@all"]);
        let mut admin = logged_in(&cluster, "admin p");
        admin.expect(&[("SET a 1", "+OK")]);
        for command in ["ACL SAVE", "ACL LOAD"] {
            assert!(admin.ask(command).contains("edit the file and restart"));
        }
        cluster.kill(0);
        start(&mut cluster, &["--requirepass", "a"]);
        assert!(client(&cluster).ask("AUTH old").starts_with("-WRONGPASS"));
        client(&cluster).expect(&[("AUTH a", "+OK"), ("GET a", "1"), ("ACL USERS", "[default]")]);
    }
}

#[test]
fn at_a_single_node_the_settings_win_at_a_start() {
    let mut cluster = Cluster::stopped(1, &[]);
    start(&mut cluster, &["--requirepass", "a"]);
    logged_in(&cluster, "a").expect(&[("ACL SETUSER made on >m +ping", "+OK")]);
    // A backup makes the node take a snapshot, which then has the tried values.
    for is_in_snapshot in [false, true] {
        logged_in(&cluster, "a").expect(&[
            ("CONFIG SET maxmemory-policy allkeys-lru maxmemory 1", "+OK"),
            ("CONFIG SET requirepass tried", "+OK"),
        ]);
        if is_in_snapshot {
            let mut backup = Command::new(env!("CARGO_BIN_EXE_cltraft"));
            backup.args(["--servers", &format!("redis://:tried@{}", cluster.address(0)), "backup"]);
            assert_eq!(run(backup.arg(path(&cluster, "a.backup"))).0, Some(0));
        }
        cluster.kill(0);
        start(&mut cluster, &["--requirepass", "a"]);
        let mut first = client(&cluster);
        assert!(first.ask("AUTH tried").starts_with("-WRONGPASS"));
        first.expect(&[
            ("AUTH a", "+OK"),
            ("CONFIG GET maxmemory-policy", "[maxmemory-policy noeviction]"),
            ("SET a 1", "+OK"),
            ("AUTH made m", "+OK"),
        ]);
    }
}

#[test]
fn a_restart_ends_a_tried_password_and_keeps_one_of_acl_setuser() {
    let mut cluster = Cluster::stopped(1, &[]);
    start(&mut cluster, &[]);
    for (commands, kept) in [
        (&["CONFIG SET requirepass a", "CONFIG SET requirepass b"][..], None),
        (&["CONFIG SET requirepass a", "ACL SETUSER default resetpass >c"], Some("c")),
        (&["AUTH c", "CONFIG SET requirepass a"], Some("c")),
    ] {
        let mut operator = client(&cluster);
        commands.iter().for_each(|command| operator.expect(&[(command, "+OK")]));
        cluster.kill(0);
        start(&mut cluster, &[]);
        let reply = client(&cluster).ask("SET a 1");
        assert!(reply.starts_with(if kept.is_some() { "-NOAUTH" } else { "+OK" }), "{reply}");
        if let Some(password) = kept {
            logged_in(&cluster, password).expect(&[("SET a 1", "+OK")]);
            assert!(client(&cluster).ask("AUTH a").starts_with("-WRONGPASS"));
        }
    }
}

/// Promise: No start opens a node that `ACL SETUSER` has closed.
#[test]
fn a_password_of_the_settings_ends_with_them_and_what_acl_setuser_has_set_stays() {
    let (flag, declared) = ("--requirepass a", "--user default on >a ~* +@all");
    for (setting, command, login) in [
        (flag, "PING", None),
        (declared, "PING", None),
        ("--requirepass a --user default on >a >c ~* +@all", "PING", None),
        (flag, "CONFIG SET requirepass tried", None),
        (flag, "ACL SETUSER default >b", Some("b")),
        (declared, "ACL SETUSER default resetpass >b", Some("b")),
        (flag, "ACL SETUSER default resetpass", Some("admin p")),
        (flag, "ACL SETUSER default off", Some("admin p")),
    ] {
        let mut cluster = Cluster::stopped(1, &[]);
        start(&mut cluster, &setting.split(' ').collect::<Vec<_>>());
        let mut operator = logged_in(&cluster, "a");
        operator.expect(&[("SET a 1", "+OK"), ("ACL SETUSER admin on >p ~* +@all", "+OK")]);
        assert!(operator.ask(command).starts_with('+'));
        cluster.kill(0);
        start(&mut cluster, &[]);
        let reply = client(&cluster).ask("GET a");
        assert!(reply.starts_with(if login.is_some() { "-NOAUTH" } else { "1" }), "{command}");
        assert_ne!(client(&cluster).ask("AUTH a"), "+OK", "{command}");

        // The same password is now data.
        let mut operator = login.map_or_else(|| client(&cluster), |it| logged_in(&cluster, it));
        operator.expect(&[("GET a", "1"), ("ACL SETUSER default on resetpass >a", "+OK")]);
        cluster.kill(0);
        start(&mut cluster, &[]);
        assert!(client(&cluster).ask("GET a").starts_with("-NOAUTH"), "{command}");
        logged_in(&cluster, "a").expect(&[("GET a", "1")]);
    }
}

/// Release 0.9.0 kept a removed password like the second start here, and left the same file.
#[test]
fn a_password_that_has_outlasted_its_setting_is_data() {
    let mut cluster = Cluster::stopped(1, &[]);
    start(&mut cluster, &["--requirepass a"]);
    logged_in(&cluster, "a").expect(&[("SET a 1", "+OK")]);
    cluster.kill(0);
    let mut plain = Command::new(env!("CARGO_BIN_EXE_srvraft"));
    plain.env_clear().args(["--listen", &cluster.address(0), "--http", "127.0.0.1:0"]);
    plain.arg("--data-dir").arg(path(&cluster, "raftkv"));
    cluster.start_command(0, plain);
    logged_in(&cluster, "a").expect(&[("ACL SETUSER default resetpass >a", "+OK")]);
    assert!(fs::read_to_string(path(&cluster, "raftkv/passwords")).unwrap().ends_with("\nseen\n"));
    for _ in 0..2 {
        cluster.kill(0);
        start(&mut cluster, &[]);
        logged_in(&cluster, "a").expect(&[("GET a", "1")]);
        assert!(client(&cluster).ask("GET a").starts_with("-NOAUTH"));
    }
}

#[test]
fn a_removed_password_stays_in_a_cluster_and_at_a_node_without_the_defaults_of_redis() {
    let mut cluster = Cluster::stopped(2, &[]);
    start(&mut cluster, &["--requirepass a"]);
    logged_in(&cluster, "a").expect(&[("SET a 1", "+OK")]);
    let mut joiner = redis_server(&cluster, 1, &["--requirepass a", "--learner on"]);
    joiner.env("RAFTKV_NAME", "raft-1");
    joiner.env("RAFTKV_PEERS", format!("raft-0={}", cluster.address(0)));
    cluster.start_command(1, joiner);
    await_condition("the join", || client_of(&cluster, 1).pipeline(&["AUTH a", "GET a"])[1] == "1");
    cluster.kill(0);
    start(&mut cluster, &[]);
    logged_in(&cluster, "a").expect(&[("SET a 2", "+OK")]);
    assert!(client(&cluster).ask("GET a").starts_with("-NOAUTH"));

    let mut cluster = Cluster::stopped(1, &[]);
    for flags in [&["--requirepass", "a"][..], &[]] {
        let mut command = cluster.command(0);
        command.args(flags);
        cluster.start_command(0, command);
        logged_in(&cluster, "a").expect(&[("SET a 1", "+OK")]);
        assert!(client(&cluster).ask("GET a").starts_with("-NOAUTH"));
        cluster.kill(0);
    }
}

#[test]
fn ordinary_lines_start_a_node_that_shows_the_defaults_of_redis() {
    let mut cluster = Cluster::stopped(1, &[]);
    let (status, version, _) = run(&mut redis_server(&cluster, 0, &["--hz", "10", "-v"]));
    assert!(status == Some(0) && version.contains(env!("CARGO_PKG_VERSION")));
    let users = ["--user all on >p +@all", "--user few on >p resetchannels &a +@all"];
    start(&mut cluster, &[users, ["--databases 32", "--acl-pubsub-default allchannels"]].concat());
    logged_in(&cluster, "all p").expect(&[("PUBLISH b 1", ":0")]);
    assert!(logged_in(&cluster, "few p").ask("PUBLISH b 1").starts_with("-NOPERM"));
    client(&cluster).expect(&[
        ("CONFIG GET databases dbfilename hz", "[databases 32 dbfilename dump.rdb hz 10]"),
        ("CONFIG GET tcp-keepalive unixsocket", "[tcp-keepalive 300 unixsocket ]"),
    ]);
}

#[test]
fn a_stopping_node_refuses_connections_at_every_listener_but_that_for_http() {
    let (mut cluster, certificates) = (Cluster::stopped(1, &[]), Certificates::new());
    let socket = std::env::temp_dir().join(format!("raftkv-stop-{}.sock", std::process::id()));
    let ports = free_ports(4);
    let file = |name| certificates.file(name).display().to_string();
    let flags = [
        format!("--http 127.0.0.1:{}", ports[0]),
        format!("--standalone-port {}", ports[1]),
        format!("--sentinel-port {}", ports[2]),
        format!("--tls-port {} --tls-auth-clients no", ports[3]),
        format!("--tls-cert-file {}", file("raft-1.pem")),
        format!("--tls-key-file {}", file("raft-1-key.pem")),
        format!("--unixsocket {}", socket.display()),
    ];
    start(&mut cluster, &Vec::from_iter(flags.iter().flat_map(|it| it.split(' '))));
    // The beginning of a command keeps the node from ending.
    let mut slow = connect_to(&cluster.address(0));
    slow.write_all(b"SET a 1\r\nPI").unwrap();
    assert_eq!(BufReader::new(&slow).lines().next().unwrap().unwrap(), "+OK");
    let listeners = || {
        let mut addresses = Vec::from_iter(ports.iter().map(|it| format!("127.0.0.1:{it}")));
        addresses.push(cluster.address(0));
        let accepts = addresses.iter().map(|it| TcpStream::connect(it).is_ok());
        Vec::from_iter(accepts.chain([UnixStream::connect(&socket).is_ok()]))
    };
    assert_eq!(listeners(), [true; 6]);
    cluster.ask_to_stop(0);
    await_condition("the refusals", || listeners() == [true, false, false, false, false, false]);
    slow.write_all(b"NG\r\n").unwrap();
    assert_eq!(Resp::over(slow).hear_all_text(), "+PONG\r\n");
    assert!(cluster.await_exit(0).success());
}

#[test]
fn under_the_name_of_redis_the_version_is_that_of_info() {
    let cluster = Cluster::stopped(1, &[]);
    let mut command = Command::new(cluster.command(0).get_program());
    let output = command.arg0("/bin/redis-server").arg("--version").output().expect("it runs");
    let said = String::from_utf8_lossy(&output.stdout);
    let start = format!("Redis server v={} sha=", raftkv_protocol::redis::REDIS_VERSION);
    let end = concat!(" build=raftkv-", env!("CARGO_PKG_VERSION"), "\n");
    assert!(said.starts_with(&start) && said.ends_with(end) && said.lines().count() == 1, "{said}");
}
