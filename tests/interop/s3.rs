//! An archive in a real S3 server, which verifies every signature.

use crate::support::processes::archiver::Archive;
use crate::support::processes::{Cluster, STEADY, await_condition, free_ports, run};
use crate::support::resp::Resp;
use std::fs;
use std::process::{Child, Command, Stdio};

const IDENTITIES: &str = r#"{"identities": [{"name": "archiver", "actions": ["Admin"],
    "credentials": [{"accessKey": "archiver", "secretKey": "s3cret/+key"}]}]}"#;

struct SeaweedFs(Child);

impl Drop for SeaweedFs {
    fn drop(&mut self) {
        self.0.kill().expect("it is this test's child");
        self.0.wait().expect("it ends");
    }
}

/// Returns the server and the URL of its S3 port.
fn start_seaweedfs(cluster: &Cluster) -> (SeaweedFs, String) {
    let dir = cluster.data_dir(0).with_extension("s3");
    fs::create_dir(&dir).unwrap();
    fs::write(dir.join("identities.json"), IDENTITIES).unwrap();
    let mut command = Command::new(std::env::var_os("SEAWEEDFS").expect("SEAWEEDFS names weed"));
    command.current_dir(&dir).args([
        "server",
        "-dir=.",
        "-ip=127.0.0.1",
        "-ip.bind=127.0.0.1",
        "-s3",
    ]);
    command.args(["-s3.config=identities.json", "-s3.port.iceberg=0", "-master.telemetry=false"]);
    command.args(["-master.volumeSizeLimitMB=64", "-volume.max=50", "-volume.minFreeSpace=0"]);
    let ports = free_ports(8);
    for (part, ports) in ["s3", "master", "volume", "filer"].iter().zip(ports.chunks(2)) {
        command
            .arg(format!("-{part}.port={}", ports[0]))
            .arg(format!("-{part}.port.grpc={}", ports[1]));
    }
    let server = SeaweedFs(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
    let url = format!("http://127.0.0.1:{}", ports[0]);
    await_condition("SeaweedFS has the bucket", || {
        let mut curl = Command::new("curl");
        curl.args(["--noproxy", "*", "--fail", "--max-time", "20", "-X", "PUT"]);
        curl.args(["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", "archiver:s3cret/+key"]);
        run(curl.arg(format!("{url}/backups"))).0 == Some(0)
    });
    (server, url)
}

#[test]
#[ignore = "needs SeaweedFS and curl"]
fn an_archive_in_s3_is_written_checked_restored_and_pruned() {
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    let (_server, url) = start_seaweedfs(&cluster);
    let with_secret = |secret: &str| Archive {
        place: "s3://backups/a prefix/raftkv".to_owned(),
        variables: vec![
            ("AWS_ENDPOINT_URL", url.clone()),
            ("AWS_ACCESS_KEY_ID", "archiver".to_owned()),
            ("AWS_SECRET_ACCESS_KEY", secret.to_owned()),
        ],
    };
    let (status, said) = with_secret("wrong").run(&cluster, "archive", &[]);
    assert!(status == Some(3) && said.contains("SignatureDoesNotMatch"), "{said}");

    let (archive, mut client) = (with_secret("s3cret/+key"), Resp::connect(&cluster, 0));
    // The snapshot then has two parts.
    let value = "x".repeat(500_000);
    (0..20).for_each(|key| client.expect(&[(&format!("SET {key} {value}"), "+OK")]));
    let archiver = archive.follow(&cluster, &[]);
    archive.await_complete(&cluster);
    client.expect(&[("RPUSH l x y", ":2")]);
    let wanted = cluster.client().digest().unwrap();
    client.expect(&[("FLUSHALL", "+OK")]);
    archive.await_complete(&cluster);
    archiver.terminate();
    let before = (wanted.index + 1).to_string();
    archive.succeeds(&cluster, "restore", &["--before", &before]);
    assert_eq!(cluster.client().digest().unwrap().digest, wanted.digest);

    let _archiver = archive.follow(&cluster, &["--keep-for", "1s"]);
    await_condition("the flush is pruned", || {
        let (status, said) = archive.run(&cluster, "rewind", &[]);
        status == Some(0) && !said.contains("FLUSHALL")
    });
}
