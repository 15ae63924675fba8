//! `cltraft import` from a real Valkey or Redis.

use crate::support::certificates::Certificates;
use crate::support::processes::{Cluster, STEADY, await_condition, free_ports, run};
use crate::support::redis_data::{KEYS, contents, succeed, write_all_types};
use crate::support::resp::Resp;
use crate::support::valkey::Valkey;
use std::process::Command;

fn started(flags: &[&str]) -> Cluster {
    let cluster = Cluster::start(1, &[&STEADY, flags].concat());
    cluster.await_leader();
    cluster
}

fn import(cluster: &Cluster, address: &str, options: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cltraft"));
    command.env_clear().args(["--servers", &cluster.address(0), "import", "--from-redis", address]);
    command.args(options);
    command
}

fn expect(command: &mut Command, status: i32, parts: &[&str]) {
    let (code, output, errors) = run(command);
    let said = output + &errors;
    assert!(code == Some(status) && parts.iter().all(|it| said.contains(it)), "{code:?}: {said}");
}

fn all_is_copied(source: &Valkey) {
    let (cluster, mut redis) = (started(&[]), Resp::over(source.connect()));
    let has_field_expiry = !redis.ask("HPEXPIRETIME").contains("unknown command");
    write_all_types(&mut redis, "", 1100, has_field_expiry);
    for n in 0..300 {
        succeed(&mut redis, &format!("HSET many{n} n {n}"));
    }
    succeed(&mut redis, "XCLAIM stream workers bob 0 4-1 IDLE 7200000");
    let copied = format!("{} keys imported", KEYS + 300);
    expect(&mut import(&cluster, &source.address(), &[]), 0, &[&copied, "should be idle"]);
    let mut client = Resp::connect(&cluster, 0);
    assert_eq!(contents(&mut client, has_field_expiry), contents(&mut redis, has_field_expiry));
    let old = client.ask("XPENDING stream workers IDLE 7000000 - + 10");
    assert!(old.starts_with("[[4-1 bob :7") && old.matches("bob").count() == 1, "{old}");
    expect(&mut import(&cluster, &source.address(), &[]), 3, &["--replace"]);
    expect(&mut import(&cluster, &source.address(), &["--replace"]), 0, &[&copied]);
}

#[test]
#[ignore = "needs valkey-server"]
fn all_types_and_databases_of_valkey_are_imported() {
    all_is_copied(&Valkey::start());
}

#[test]
#[ignore = "needs redis-server"]
fn all_types_and_databases_of_redis_are_imported() {
    all_is_copied(&Valkey::start_program("redis-server", &[]));
}

#[test]
#[ignore = "needs redis-server"]
fn what_cannot_be_imported_is_named() {
    let source = Valkey::start_program("redis-server", &["--databases", "20"]);
    let (cluster, mut redis) =
        (started(&["--value-bytes-max", "8KiB"]), Resp::over(source.connect()));
    let long = "x".repeat(9000);
    for line in ["SET fits 1", "SET @ 1", "SET value @", "RPUSH list a @", "SELECT 17", "SET far 1"]
    {
        succeed(&mut redis, &line.replace('@', &long));
    }
    let named = [
        "its name has 9000 bytes",
        "\"value\" in database 0: its value has 9000 bytes",
        "\"list\" in database 0: an element has 9000 bytes",
        "1 keys of database 17",
        "1 keys imported from Redis; 4 refused",
    ];
    expect(&mut import(&cluster, &source.address(), &[]), 1, &named);

    let nodes = cluster.data_dir(0).with_extension("nodes");
    let (nodes, bus) = (nodes.to_str().expect("text"), free_ports(1)[0].to_string());
    let flags =
        ["--cluster-enabled", "yes", "--cluster-config-file", nodes, "--cluster-port", &bus];
    let sharded = Valkey::start_program("redis-server", &flags);
    expect(&mut import(&cluster, &sharded.address(), &["--replace"]), 3, &["cluster mode"]);
    expect(&mut import(&cluster, &cluster.address(0), &["--replace"]), 3, &["a node of raftkv"]);
    Resp::connect(&cluster, 0).expect(&[("KEYS *", "[fits]")]);
}

#[test]
#[ignore = "needs redis-server"]
fn an_import_with_tls_and_a_user_that_fails_half_way_is_marked_and_run_again() {
    let (cluster, certificates, port) = (started(&[]), Certificates::new(), free_ports(1)[0]);
    certificates.make(&["--nodes", "redis", "--hosts", "127.0.0.1", "--clients", "importer"]);
    let folder = certificates.folder.to_str().expect("text");
    let flags = format!(
        "--dir {folder} --tls-port {port} --tls-protocols TLSv1.2 --tls-ca-cert-file ca.pem \
         --tls-cert-file redis.pem --tls-key-file redis-key.pem"
    );
    let source = Valkey::start_program("redis-server", &flags.split(' ').collect::<Vec<_>>());
    let mut redis = Resp::over(source.connect());
    write_all_types(&mut redis, "", 10, false);
    // Database 0 is sent before the first key of database 1 turns out to be forbidden.
    let push = format!("RPUSH long{}", " x".repeat(10_000));
    for line in
        [&push, "SELECT 1", "SET ~ 1", "ACL SETUSER reader on >secret ~[a-z]* +@read +info +select"]
    {
        succeed(&mut redis, line);
    }
    let importing = |password| {
        let options =
            "--redis-cacert ca.pem --redis-cert importer.pem --redis-key importer-key.pem";
        let mut command = import(&cluster, &format!("rediss://127.0.0.1:{port}"), &[]);
        command.args(options.split(' ')).args(["--redis-user", "reader"]);
        command.current_dir(folder).env("REDISCLI_AUTH", password);
        command
    };
    expect(&mut importing("wrong"), 3, &["WRONGPASS", "nothing was done"]);
    expect(&mut importing("secret"), 4, &["NOPERM", "marked as incomplete"]);
    let is_marked = || cluster.nc(0, "INFO\n").contains("load_incomplete");
    await_condition("the mark", is_marked);
    succeed(&mut redis, "ACL SETUSER reader resetkeys ~*");
    expect(&mut importing("secret"), 0, &[]);
    await_condition("the end of the mark", || !is_marked());
    assert_eq!(contents(&mut Resp::connect(&cluster, 0), false), contents(&mut redis, false));
}
