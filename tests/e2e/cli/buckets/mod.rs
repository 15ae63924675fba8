//! Archives in buckets that behave as real ones do.

mod mock;
mod week;

use super::archive::single_node;
use crate::support::certificates::Certificates;
use crate::support::processes::archiver::Archive;
use crate::support::processes::free_ports;
use md5::{Digest, Md5};
use mock::{Answer, Bucket, Request};
use raftkv_host::stamp::utc;
use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::{Duration, SystemTime};

const KEYS: [(&str, &str); 2] =
    [("AWS_ACCESS_KEY_ID", "made-up"), ("AWS_SECRET_ACCESS_KEY", "made-up")];

/// Archives a write before `meanwhile` and one after it, and restores both.
fn assert_works(archive: &Archive, meanwhile: impl FnOnce()) {
    let (cluster, mut client) = single_node(&[]);
    client.expect(&[("SET a 1", "+OK")]);
    let archiver = archive.follow(&cluster, &[]);
    archive.await_complete(&cluster);
    meanwhile();
    client.expect(&[("SET b 2", "+OK")]);
    archive.await_complete(&cluster);
    archiver.terminate();
    client.expect(&[("FLUSHALL", "+OK")]);
    archive.succeeds(&cluster, "restore", &[]);
    client.expect(&[("MGET a b", "[1 2]")]);
}

#[test]
fn a_bucket_that_lists_out_of_order_restores_nothing() {
    let bucket = Bucket::start(None, |_| None);
    assert_works(&bucket.archive(&KEYS), || ());
    let objects = bucket.objects.lock().unwrap().clone();
    let entry = |(key, object): (&String, &Vec<u8>)| {
        format!("<Contents><Key>{key}</Key><Size>{}</Size></Contents>", object.len())
    };
    let listing: String = objects.iter().rev().map(entry).collect();
    let unordered = Bucket::start(None, move |request| {
        let page = format!("<ListBucketResult>{listing}</ListBucketResult>");
        request.key.is_empty().then(|| Answer::of(page))
    });
    *unordered.objects.lock().unwrap() = objects;
    let (cluster, mut client) = single_node(&[]);
    let (status, errors) = unordered.archive(&KEYS).run(&cluster, "restore", &[]);
    assert!(status != Some(0) && errors.contains("in the order of their names"), "{errors}");
    client.expect(&[("DBSIZE", ":0")]);
}

fn is_signed_by(request: &Request, key: &str) -> bool {
    request.field("X-Amz-Credential").starts_with(&format!("{key}/"))
}

#[test]
fn a_bucket_with_object_lock_in_another_region_that_redirects_and_throttles_takes_an_archive() {
    let requests = AtomicUsize::new(0);
    let bucket = Bucket::start(None, move |request| {
        let checksum = raftkv_util::base64::encode(&Md5::digest(&request.body));
        if !request.field("X-Amz-Credential").contains("/eu-west-1/") {
            Some(Answer::error(301, "PermanentRedirect").with("x-amz-bucket-region", "eu-west-1"))
        } else if let Some(path) = request.target.strip_prefix("/backups") {
            Some(
                Answer::error(307, "TemporaryRedirect")
                    .with("Location", &format!("/moved/backups{path}")),
            )
        } else if request.method == "PUT" && request.field("content-md5") != checksum {
            Some(Answer::error(400, "InvalidRequest"))
        } else {
            match requests.fetch_add(1, SeqCst) % 8 {
                0 => Some(Answer::error(429, "TooManyRequests").with("Retry-After", "0")),
                4 => Some(Answer::error(503, "SlowDown")),
                _ => None,
            }
        }
    });
    assert_works(&bucket.archive(&KEYS), || ());
}

#[test]
fn a_proxy_tunnels_tls_and_is_left_out_where_the_environment_says_so() {
    let certificates = Certificates::new();
    let proxy = Bucket::start(Some(certificates.of(Some("raft-0"))), |_| None);
    let closed = format!("127.0.0.1:{}", free_ports(1)[0]);
    let (endpoint, ca) = (format!("https://{closed}"), certificates.file("ca.pem"));
    let through = [KEYS[0], KEYS[1], ("AWS_ENDPOINT_URL", &endpoint), ("HTTPS_PROXY", &proxy.url)];
    assert_works(
        &proxy.archive(&[&through[..], &[("AWS_CA_BUNDLE", ca.to_str().unwrap())]].concat()),
        || (),
    );
    let (cluster, _) = single_node(&[]);
    let (status, said) = proxy.archive(&through).run(&cluster, "check", &[]);
    assert!(status == Some(3) && said.contains("certificate"), "{said}");

    let bucket = Bucket::start(None, |_| None);
    bucket.objects.lock().unwrap().clone_from(&proxy.objects.lock().unwrap());
    let plain = format!("http://{closed}");
    for variables in [
        [("AWS_ENDPOINT_URL", &plain[..]), ("http_proxy", &bucket.url)],
        [("HTTP_PROXY", &plain), ("NO_PROXY", "localhost,127.0.0.1")],
        [("HTTPS_PROXY", &plain), ("AWS_PROFILE", "unused")],
        [("ALL_PROXY", &format!("socks5://{closed}")), ("NO_PROXY", "127.0.0.1")],
    ] {
        bucket.archive(&[KEYS, variables].concat()).succeeds(&cluster, "check", &[]);
    }
}

#[test]
fn a_bucket_with_its_own_host_that_demands_encryption_takes_an_archive() {
    let bucket = Bucket::start(None, |request| {
        let header = "x-amz-server-side-encryption";
        let asked = [header, &format!("{header}-aws-kms-key-id")].map(|it| request.field(it));
        let is_signed = request.field("X-Amz-SignedHeaders").contains(header);
        let is_right = match &request.method[..] {
            "PUT" => asked == ["aws:kms", "ours"] && is_signed,
            _ => asked == ["", ""],
        };
        (!is_right || request.field("host") != "backups.store.test")
            .then(|| Answer::error(403, "AccessDenied"))
    });
    let directory = Certificates::new();
    let config = directory.file("config");
    fs::write(&config, "[default]\ns3 =\n  addressing_style = virtual\n").unwrap();
    // As a proxy, the bucket gets the requests for that name, which is never resolved.
    let variables = [
        ("AWS_ENDPOINT_URL", "http://store.test"),
        ("HTTP_PROXY", &bucket.url),
        ("AWS_CONFIG_FILE", config.to_str().unwrap()),
        ("RAFTKV_S3_SSE_KMS_KEY_ID", "ours"),
    ];
    assert_works(&bucket.archive(&[&KEYS[..], &variables].concat()), || ());
}

#[test]
fn the_archiver_says_why_a_store_has_broken_off_an_upload() {
    let (cluster, _) = single_node(&[]);
    let (mut client, mut rng) = (cluster.client(), fastrand::Rng::with_seed(1));
    for key in 0..7 {
        let mut value = vec![0; 1 << 20];
        rng.fill(&mut value);
        client.put(&[key], &value).unwrap();
    }
    let certificates = Certificates::new();
    let ca = certificates.file("ca.pem");
    let endpoint = format!("https://127.0.0.1:{}", free_ports(1)[0]);
    for tls in [None, Some(certificates.of(Some("raft-0")))] {
        let has_tls = tls.is_some();
        let bucket = Bucket::start(tls, |_| None);
        bucket.body_bytes_max.store(1 << 20, SeqCst);
        let mut variables = KEYS.to_vec();
        if has_tls {
            variables.extend([("AWS_ENDPOINT_URL", &endpoint[..]), ("HTTPS_PROXY", &bucket.url)]);
            variables.push(("AWS_CA_BUNDLE", ca.to_str().unwrap()));
        }
        let said = bucket.archive(&variables).first_complaint(&cluster);
        assert!(said.contains("status 400 EntityTooLarge"), "{said}");
    }
}

/// Its number is that of the one key and the one token that are valid.
#[derive(Clone, Default)]
struct Generation(Arc<AtomicUsize>);

impl Generation {
    fn name(&self, what: &str) -> String {
        format!("{what}{}", self.0.load(SeqCst))
    }

    fn refusal(&self, request: &Request) -> Option<Answer> {
        let has_token = request.field("X-Amz-Security-Token") == "session";
        (!is_signed_by(request, &self.name("key")) || !has_token)
            .then(|| Answer::error(400, "ExpiredToken"))
    }
}

#[test]
fn keys_in_a_profile_are_read_again_when_they_are_rotated() {
    let (directory, generation) = (Certificates::new(), Generation::default());
    let valid = generation.clone();
    let bucket = Bucket::start(None, move |request| valid.refusal(request));
    let file = directory.file(".aws/credentials");
    let rotate = || {
        generation.0.fetch_add(1, SeqCst);
        let key = format!("aws_access_key_id = {}", generation.name("key"));
        let text =
            format!("[backup]\n{key}\naws_secret_access_key = s\naws_session_token = session\n");
        fs::write(&file, text).unwrap();
    };
    fs::create_dir(directory.file(".aws")).unwrap();
    rotate();
    let home = ("HOME", directory.folder.to_str().unwrap());
    assert_works(&bucket.archive(&[home, ("AWS_PROFILE", "backup")]), rotate);

    let (cluster, _) = single_node(&[]);
    let json = r#"{"AccessKeyId": "key2", "SecretAccessKey": "s", "SessionToken": "session"}"#;
    let config =
        format!("[profile helper]\nsso_account_id = 1\ncredential_process = echo '{json}'\n");
    fs::write(directory.file(".aws/config"), config).unwrap();
    bucket.archive(&[home, ("AWS_PROFILE", "helper")]).succeeds(&cluster, "check", &[]);
    for (profile, why) in [("default", "S3 needs AWS_ACCESS_KEY_ID"), ("other", "no profile other")]
    {
        let (status, said) =
            bucket.archive(&[home, ("AWS_PROFILE", profile)]).run(&cluster, "check", &[]);
        assert!(status == Some(3) && said.contains(why), "{said}");
    }
}

#[test]
fn the_role_of_a_service_account_is_assumed_again_with_its_newest_token() {
    let (directory, generation) = (Certificates::new(), Generation::default());
    let (valid, posts) = (generation.clone(), AtomicUsize::new(0));
    let bucket = Bucket::start(None, move |request| {
        if request.method == "POST" {
            match posts.fetch_add(1, SeqCst) {
                0 => return Some(Answer::error(400, "IDPCommunicationError")),
                1..5 => return Some(Answer::error(502, "BadGateway")),
                _ => {}
            }
        }
        let (key, token) = (valid.name("key"), valid.name("token"));
        let end = utc(SystemTime::now() + Duration::from_secs(3600));
        let form = String::from_utf8_lossy(&request.body);
        if request.method == "POST" && form.contains(&token) && form.contains("RoleArn=arn%3Arole")
        {
            return Some(Answer::of(format!(
                "<AssumeRoleWithWebIdentityResponse xmlns='sts'><Credentials><AccessKeyId>{key}\
                 </AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>session</SessionToken>\
                 <Expiration>{end}</Expiration></Credentials></AssumeRoleWithWebIdentityResponse>"
            )));
        }
        if request.target == "/agent" && request.field("authorization") == token {
            let json = format!(
                r#"{{"AccessKeyId": "{key}", "SecretAccessKey": "s", "Token": "session"}}"#
            );
            return Some(Answer::of(json));
        }
        valid.refusal(request)
    });
    let file = directory.file("token");
    let rotate = || {
        generation.0.fetch_add(1, SeqCst);
        fs::write(&file, generation.name("token") + "\n").unwrap();
    };
    rotate();
    let file = file.to_str().unwrap();
    assert_works(
        &bucket.archive(&[("AWS_ROLE_ARN", "arn:role"), ("AWS_WEB_IDENTITY_TOKEN_FILE", file)]),
        rotate,
    );

    let agent = format!("{}/agent", bucket.url);
    let variables = [
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &agent[..]),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", file),
    ];
    bucket.archive(&variables).succeeds(&single_node(&[]).0, "check", &[]);
}
