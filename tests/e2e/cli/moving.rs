//! RDB files and URLs in `cltraft`, without a Redis. `tests/interop/redis/moving.rs` has the real ones.

use crate::support::processes::{Cluster, STEADY, run};
use crate::support::redis_data::{KEYS, contents, succeed, write_all_types};
use crate::support::resp::Resp;
use std::fs;
use std::process::Command;

pub fn started(flags: &[&str]) -> Cluster {
    let cluster = Cluster::start(1, &[&STEADY, flags].concat());
    cluster.await_leader();
    cluster
}

/// Runs cltraft beside the data directory, and expects its status and parts of what it says.
pub fn expect(cluster: &Cluster, line: &str, status: i32, parts: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cltraft"));
    command.env_clear().env("RAFTKV_SERVERS", format!("redis://{}/0", cluster.address(0)));
    let (code, output, errors) =
        run(command.current_dir(cluster.data_dir(0).join("..")).args(line.split(' ')));
    let said = output + &errors;
    assert!(
        code == Some(status) && parts.iter().all(|it| said.contains(it)),
        "{line}: {code:?}: {said}"
    );
    said
}

#[test]
fn an_export_is_imported_as_it_was_unless_it_is_damaged() {
    let cluster = started(&[]);
    let (mut client, file) =
        (Resp::connect(&cluster, 0), cluster.data_dir(0).with_file_name("a.rdb"));
    write_all_types(&mut client, "", 200, true);
    let before = contents(&mut client, true);
    expect(
        &cluster,
        "export --rdb a.rdb",
        3,
        &["\"hash\"", "--for redis-7.4", "nothing was exported"],
    );
    assert!(!file.exists());
    for format in ["valkey-9", "redis-7.4"] {
        expect(
            &cluster,
            &format!("export --rdb a.rdb --force --for {format}"),
            0,
            &[&format!("{KEYS} keys")],
        );
        succeed(&mut client, "FLUSHALL");
        expect(&cluster, "import --from-rdb a.rdb --dry-run", 0, &["the data fit"]);
        client.expect(&[("DBSIZE", ":0")]);
        expect(&cluster, "import --from-rdb a.rdb", 0, &[&format!("{KEYS} keys imported")]);
        assert_eq!(contents(&mut client, true), before);
    }
    expect(&cluster, "restore a.rdb", 3, &["import --from-rdb"]);

    let whole = fs::read(&file).expect("the export");
    let mut flipped = whole.clone();
    flipped[whole.windows(5).position(|it| it == b"value").expect("a string")] ^= 1;
    succeed(&mut client, "SET precious kept");
    for damaged in
        [&flipped, &whole[..whole.len() - 1], &whole[..999], &[&whole[..], b"*1"].concat()]
    {
        fs::write(&file, damaged).expect("a file");
        expect(
            &cluster,
            "import --from-rdb a.rdb --replace",
            3,
            &["is damaged", "nothing was done"],
        );
    }
    client.expect(&[("GET precious", "kept")]);

    let small = started(&["--store-bytes-max", "16KiB"]);
    fs::write(small.data_dir(0).with_file_name("a.rdb"), whole).expect("a file");
    expect(&small, "import --from-rdb a.rdb --dry-run", 1, &["the data do not fit"]);
}

#[test]
fn a_url_has_the_login_and_no_key_is_left_out_silently() {
    let cluster = started(&[]);
    let mut client = Resp::connect(&cluster, 0);
    succeed(&mut client, "SET a 1");
    assert_eq!(expect(&cluster, "scan", 0, &[]), "a\t1\n");
    succeed(&mut client, "RPUSH jobs a");
    expect(&cluster, "scan", 0, &["a\t1\n", "also has 1 collections"]);

    succeed(&mut client, "ACL SETUSER default resetpass >0123456789abcdef@0123456789%x%");
    for command in ["status", "why"] {
        assert!(!expect(&cluster, command, 3, &["needs a login"]).contains("unreachable"));
    }
    let url = format!(
        "--servers redis://default:0123456789abcdef%400123456789%x%@{}",
        cluster.address(0)
    );
    assert_eq!(expect(&cluster, &format!("{url} get a"), 0, &[]), "1\n");
    expect(&cluster, &format!("{url}/3 digest"), 0, &["keys=2"]);
    expect(&cluster, &format!("{url}/3 get a"), 2, &["only database 0"]);
}

#[test]
fn a_merge_is_repeated_although_the_times_of_consumers_differ() {
    let cluster = started(&[]);
    let mut client = Resp::connect(&cluster, 0);
    for line in ["XADD s 1-1 f v", "XGROUP CREATE s g 0", "XREADGROUP GROUP g ann STREAMS s >"] {
        succeed(&mut client, line);
    }
    expect(&cluster, "export --rdb a.rdb", 0, &[]);
    succeed(&mut client, "XCLAIM s g ann 0 1-1 TIME 5 JUSTID");
    expect(&cluster, "import --from-rdb a.rdb --merge", 0, &[]);
    succeed(&mut client, "XCLAIM s g ann 0 1-1 RETRYCOUNT 7");
    expect(&cluster, "import --from-rdb a.rdb --merge", 3, &["conflict"]);
}
