//! What a single node in the place of a Redis says first.

use super::redis_settings::{client, path, redis_server, start};
use crate::support::processes::{Cluster, await_condition, run};
use std::fs::{self, File};
use std::process::{Child, Command};

struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn standard_output_has_the_line_of_redis_at_every_log_level() {
    let cluster = Cluster::stopped(1, &[]);
    let output = path(&cluster, "output");
    let mut command = redis_server(&cluster, 0, &["--loglevel", "warning"]);
    let _node = Process(command.stdout(File::create(&output).unwrap()).spawn().unwrap());
    let has_line = |text: String| text.ends_with(" * Ready to accept connections tcp\n");
    await_condition("the line", || fs::read_to_string(&output).is_ok_and(has_line));
    client(&cluster).expect(&[("SET a 1", "+OK")]);
}

#[test]
fn a_directory_counts_as_an_empty_file_of_settings_but_not_of_users() {
    let mut cluster = Cluster::stopped(1, &[]);
    let mount = path(&cluster, "redis.conf").display().to_string();
    fs::create_dir(&mount).unwrap();
    let (status, _, error) = run(&mut redis_server(&cluster, 0, &["--aclfile", &mount]));
    assert!(status == Some(2) && error.contains("cannot read"), "{error}");
    let mut other = Command::new(env!("CARGO_BIN_EXE_srvraft"));
    let (status, _, error) = run(other.arg(cluster.data_dir(0).join(".")).arg("--version"));
    assert!(status == Some(2) && error.contains("cannot read"), "{error}");

    start(&mut cluster, &[&mount, "--include", &mount]);
    client(&cluster).expect(&[("SET a 1", "+OK")]);
    assert_eq!(cluster.log(0).matches("redis.conf is a directory").count(), 2);
}

#[test]
fn the_log_names_only_changed_settings_and_no_steps_of_an_election() {
    let mut cluster = Cluster::stopped(1, &[]);
    let text =
        "tcp-backlog 511\nhz 10\nlazyfree-lazy-expire no\ntcp-keepalive 60\nlocale-collate ''";
    fs::write(path(&cluster, "a.conf"), text).unwrap();
    start(&mut cluster, &["a.conf"]);
    let mut client = client(&cluster);
    client.expect(&[("SET a 1", "+OK"), ("CONFIG GET tcp-backlog", "[tcp-backlog 511]")]);
    cluster.await_log(0, "leads term");
    let log = cluster.log(0);
    assert!(log.contains("no effect here: tcp-keepalive\n"), "{log}");
    for noise in ["no cluster", "no leader", "election", "members:"] {
        assert!(!log.contains(noise), "{log}");
    }
    let why = client.ask("WHY");
    assert!(why.contains("would not survive the loss of this machine"), "{why}");
}
