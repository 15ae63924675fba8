//! What other users of the machine see of a node and of `cltraft`.

use super::redis_settings::{client, path, start};
use crate::support::processes::{Cluster, QUICK, await_condition, cltraft_at};
use crate::support::resp::Resp;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

fn mode_of(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o777
}

fn files_in(dir: &Path) -> Vec<PathBuf> {
    fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect()
}

fn without_umask(command: &Command) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", r#"umask 0; exec "$@""#, "sh"]);
    shell.arg(command.get_program()).args(command.get_args());
    shell
}

fn command_line(process: u32) -> String {
    fs::read_to_string(format!("/proc/{process}/cmdline")).unwrap().replace('\0', " ")
}

#[test]
fn data_backups_and_archives_are_for_their_owner_whatever_the_umask() {
    let mut cluster = Cluster::stopped(1, &QUICK);
    let data = cluster.data_dir(0);
    let [audit, backup, archive] = ["audit", "backup", "archive"].map(|it| data.with_extension(it));
    cluster.start_command(0, without_umask(cluster.command(0).arg("--audit").arg(&audit)));
    Resp::connect(&cluster, cluster.await_leader()).expect(&[("SET a 1", "+OK")]);
    let cltraft = |verb, place: &Path| {
        let mut command = without_umask(cltraft_at(&cluster.address(0), &[verb]).arg(place));
        command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap()
    };
    assert!(cltraft("backup", &backup).wait().unwrap().success());
    let mut archiver = cltraft("archive", &archive);
    await_condition("the archive", || archive.exists() && !files_in(&archive).is_empty());
    archiver.kill().and_then(|()| archiver.wait()).unwrap();
    cluster.kill(0);
    assert_eq!([&data, &archive].map(|it| mode_of(it)), [0o700; 2]);
    for file in [files_in(&data), files_in(&archive), vec![audit, backup]].concat() {
        assert_eq!(mode_of(&file), 0o600, "{}", file.display());
    }

    let has_values = |file: &PathBuf| {
        let name = file.file_name().unwrap().to_str().unwrap();
        name.starts_with("wal-") || name.starts_with("snapshot-")
    };
    let of_older_release: Vec<_> = files_in(&data).into_iter().filter(has_values).collect();
    for file in &of_older_release {
        fs::set_permissions(file, Permissions::from_mode(0o644)).unwrap();
    }
    cluster.start_node(0);
    cluster.await_leader();
    assert!(of_older_release.len() > 1 && of_older_release.iter().all(|it| mode_of(it) == 0o600));
}

#[test]
fn ps_shows_no_password() {
    let mut cluster = Cluster::stopped(1, &[]);
    start(&mut cluster, &["--requirepass", "s3cret", "--user app on >s3cret"]);
    client(&cluster).expect(&[("AUTH s3cret", "+OK")]);
    let shown = command_line(cluster.process_id(0));
    assert_eq!(shown.trim_end(), format!("/bin/redis-server raft-0 {}", cluster.address(0)));

    let (url, output) = (format!("redis://:s3cret@{}", cluster.address(0)), path(&cluster, "out"));
    let mut command = Command::new(env!("CARGO_BIN_EXE_cltraft"));
    command.args(["changes", "--servers", &url]).stdout(fs::File::create(&output).unwrap());
    let mut follower = command.spawn().unwrap();
    await_condition("a change", || {
        client(&cluster).expect(&[("AUTH s3cret", "+OK"), ("SET a 1", "+OK")]);
        fs::metadata(&output).unwrap().len() > 0
    });
    let shown = command_line(follower.id());
    follower.kill().and_then(|()| follower.wait()).unwrap();
    assert!(shown.trim_end().ends_with("cltraft changes"), "{shown}");
}
