//! Bounds of ranges may be longer than the longest key.

use super::*;
use raftkv_kv::KEY_BYTES_MAX;
use raftkv_util::base64::encode;

#[test]
fn the_page_after_the_longest_key_can_be_read_compared_and_deleted() {
    let cluster = Cluster::start(3, &QUICK);
    let follower = (cluster.await_leader() + 1) % 3;
    let longest = format!("p/{}", "k".repeat(KEY_BYTES_MAX - 2));
    let mut redis = Resp::connect(&cluster, follower);
    redis.expect(&[(&format!("MSET {longest} 1 p/z 2"), "+OK")]);

    let range = format!("RANGE {longest}0 q");
    let page = redis.ask(&range);
    assert!(page.contains("p/z") && !page.contains("kkk"), "{page}");
    redis.expect(&[("MULTI", "+OK"), (&range, "+QUEUED"), ("SET other 1", "+QUEUED")]);
    assert!(redis.ask("EXEC").contains("p/z"));
    let mut scan = Command::new(env!("CARGO_BIN_EXE_cltraft"));
    scan.args(["--servers", &cluster.address(follower), "scan", "p/", "--start"]);
    assert_eq!(run(scan.arg(format!("{longest}0"))).1, "p/z\t2\n");

    let (key, next) = (encode(longest.as_bytes()), encode(format!("{longest}\0").as_bytes()));
    let call = |path, body: &str| call(&cluster, follower, path, body);
    let rest = format!(r#""key":"{next}","range_end":"cQ==""#);
    assert_eq!(number(&call("/v3/kv/range", &format!("{{{rest}}}")), "count"), 1);
    assert!(!call("/v3/kv/range", &format!(r#"{{"key":"{next}"}}"#)).contains("kvs"));
    let txn = format!(
        r#"{{"compare":[{{{rest},"target":"VERSION","version":"1"}}],"success":[
        {{"request_range":{{{rest}}}}},
        {{"request_delete_range":{{"key":"{key}","range_end":"{next}"}}}}]}}"#
    );
    assert_eq!(number(&call("/v3/kv/txn", &txn), "deleted"), 1);
    assert_eq!(number(&call("/v3/kv/deleterange", &format!("{{{rest}}}")), "deleted"), 1);
    let put = format!(r#"{{"key":"{next}"}}"#);
    assert_eq!(post(&cluster, follower, "/v3/kv/put", JSON, &put).0, 400);
}
