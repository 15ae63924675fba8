//! The settings and files of a real Redis and Valkey, and their command-line client.
//!
//! Those settings have a fixed port, so each test is a script in namespaces of its own, which have only
//! a loopback device. Its processes end with the script.

use crate::support::processes::{Cluster, run};
use std::process::Command;

/// `start` runs a server, and waits until it serves.
const PRELUDE: &str = r#"
    ip link set lo up
    ln -s "$SRVRAFT" redis-server
    : "${REDIS_SERVER:=$(command -v redis-server)}" "${VALKEY_SERVER:=valkey-server}"
    PATH=$(dirname "$REDIS_SERVER"):$PATH
    start() {
        "$@" >&2 &
        until [ "$(redis-cli SET up 1 2>&1)" = OK ]; do kill -0 $!; sleep 0.05; done
    }
    stop() { kill $!; wait $!; }
"#;

fn output_of(script: &str) -> String {
    let cluster = Cluster::stopped(1, &[]);
    let mut command = Command::new("timeout");
    command.args(
        "--signal=KILL 120 unshare --map-root-user --net --pid --fork --kill-child".split(' '),
    );
    command.args(["bash", "-ec", &format!("{PRELUDE}{script}")]);
    command
        .env("SRVRAFT", env!("CARGO_BIN_EXE_srvraft"))
        .env("CLTRAFT", env!("CARGO_BIN_EXE_cltraft"));
    let (status, output, errors) = run(command.current_dir(cluster.data_dir(0).with_file_name("")));
    assert_eq!(status, Some(0), "{output}{errors}");
    output
}

#[test]
#[ignore = "needs Redis with its etc/redis.conf, Valkey, unshare with user namespaces, and ip"]
fn the_default_file_a_rewritten_one_and_every_setting_at_its_default_start_a_node() {
    let output = output_of(
        r#"
        start "$SRVRAFT" "$(dirname "$REDIS_SERVER")/../etc/redis.conf" --dir "$PWD" --pidfile pid
        stop
        for server in "$REDIS_SERVER" "$VALKEY_SERVER"; do
            printf 'save ""\nmaxclients 99\nuser app on >p ~a* +@read\n' > rewritten.conf
            start "$server" rewritten.conf
            redis-cli CONFIG GET '*' | sed 'N; s/\n\(.*\)/ "\1"/' > all.conf
            redis-cli CONFIG REWRITE >&2
            stop
            for file in all.conf rewritten.conf; do
                start "$SRVRAFT" $file
                echo $(redis-cli CONFIG GET maxclients) $(redis-cli ACL USERS)
                stop
            done
        done"#,
    );
    assert_eq!(output, "maxclients 99 default\nmaxclients 99 app default\n".repeat(2));
}

#[test]
#[ignore = "needs Redis, unshare with user namespaces, and ip"]
fn protected_mode_denies_other_addresses_in_every_protocol_until_there_is_a_password() {
    let output = output_of(
        r#"
        ip address add 192.0.2.1/32 dev lo
        ping() { redis-cli -h 192.0.2.1 "$@" PING | grep -oE '^[A-Z]+'; }
        for server in "$REDIS_SERVER" ./redis-server; do
            start "$server" --save
            ping
            redis-cli CONFIG SET requirepass p >&2
            ping -a p
            redis-cli -a p CONFIG SET requirepass '' >&2
            redis-cli CONFIG SET protected-mode no >&2
            ping
            stop
        done
        start env RAFTKV_PROTECTED_MODE=no ./redis-server
        ping
        stop
        echo protected-mode yes > file
        start env RAFTKV_PROTECTED_MODE=no ./redis-server file
        "$CLTRAFT" --servers 192.0.2.1:6379 --timeout 2s get up 2>&1 | grep -om1 DENIED
        exec 3<>/dev/tcp/192.0.2.1/6379
        printf 'POST /v3/kv/range HTTP/1.0\r\n\r\n' >&3
        head -c 12 <&3"#,
    );
    assert_eq!(output, "DENIED\nPONG\nPONG\n".repeat(2) + "PONG\nDENIED\nHTTP/1.1 403");
}

#[test]
#[ignore = "needs Redis, unshare with user namespaces, and ip"]
fn redis_cli_finds_the_same_hot_keys_as_in_redis() {
    let output = output_of(
        r#"
        for server in "$REDIS_SERVER" ./redis-server; do
            start "$server" --save --maxmemory-policy allkeys-lfu --lfu-log-factor 0 --lfu-decay-time 0
            redis-cli -r 30 GET up >&2
            redis-cli -r 10 RPUSH list x >&2
            redis-cli SET cold 1 >&2
            echo $(redis-cli --hotkeys | sed -n 's/^hot key found with counter://p')
            stop
        done"#,
    );
    assert_eq!(output, "35 keyname: \"up\" 14 keyname: \"list\" 5 keyname: \"cold\"\n".repeat(2));
}

#[test]
#[ignore = "needs Redis, unshare with user namespaces, and ip"]
fn bind_takes_a_host_name_and_config_get_has_its_default() {
    let output = output_of(
        r#"
        printf '127.0.0.9 cache\n127.0.0.1 same\n' > hosts
        start unshare --mount sh -ec 'mount --bind hosts /etc/hosts
            exec ./redis-server --bind cache same 127.0.0.1'
        redis-cli -h 127.0.0.9 PING
        redis-cli -h 127.0.0.8 PING >&2 || echo closed
        stop
        start ./redis-server
        redis-cli CONFIG GET bind"#,
    );
    assert_eq!(output, "PONG\nclosed\nbind\n* -::*\n");
}
