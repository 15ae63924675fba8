//! What a node says of itself and the members, with and without a majority.

use super::*;

const CHECK: &str = "/grpc.health.v1.Health/Check";
const WATCH: &str = "/grpc.health.v1.Health/Watch";
const SERVING: u64 = 1;
const NOT_SERVING: u64 = 2;
const SERVICE_UNKNOWN: u64 = 3;

fn check(cluster: &Cluster, node: usize) -> u64 {
    number_in(&Grpc::connect(cluster, node).call(CHECK, &[]).0, 1)
}

impl Grpc {
    /// The stream and the status of the next message.
    fn next_health(&mut self) -> (u32, u64) {
        let mut body = Vec::new();
        loop {
            let (kind, flags, stream, payload) = self.next();
            assert!(kind != HEADERS || flags & END_STREAM == 0, "a watch has ended");
            body.extend(payload.iter().filter(|_| kind == DATA));
            if let Some((message, _)) = next_message(&body, 100).expect("a message") {
                return (stream, number_in(message, 1));
            }
        }
    }
}

#[test]
fn the_health_check_needs_no_login_and_knows_only_the_whole_server() {
    let (cluster, _redis, _) = with_alice("*");
    await_condition("the node to serve", || check(&cluster, 0) == SERVING);
    let (mut grpc, mut named) = (Grpc::connect(&cluster, 0), Vec::new());
    let stale = grpc.begin(CHECK, Some(("token", "expired")), &[]);
    assert_eq!(grpc.answer(stale).0, [0, 0, 0, 0, 2, 8, SERVING as u8]);
    put_bytes(&mut named, 1, b"etcdserverpb.KV");
    let (answer, trailers) = grpc.call(CHECK, &named);
    assert!(answer.is_empty() && String::from_utf8_lossy(&trailers).contains("unknown service"));
    let watch = grpc.begin(WATCH, None, &named);
    assert_eq!(grpc.next_health(), (watch, SERVICE_UNKNOWN));
}

#[test]
fn a_node_without_a_majority_does_not_serve_and_lists_members_only_on_its_own_word() {
    const LIST: &str = "/v3/cluster/member/list";
    const LINEARIZABLE: &str = r#"{"linearizable":true}"#;
    let mut cluster = Cluster::start(2, &QUICK);
    let leader = cluster.await_voters(&[0, 1]);
    let follower = 1 - leader;
    for node in [leader, follower] {
        await_condition("the node to serve", || check(&cluster, node) == SERVING);
        assert_eq!(call(&cluster, node, LIST, LINEARIZABLE).matches("clientURLs").count(), 2);
    }
    let mut grpc = Grpc::connect(&cluster, leader);
    let watch = grpc.begin(WATCH, None, &[]);
    assert_eq!(grpc.next_health(), (watch, SERVING));

    cluster.kill(follower);
    assert_eq!(post(&cluster, leader, LIST, JSON, LINEARIZABLE).0, 503);
    assert_eq!(call(&cluster, leader, LIST, "{}").matches("clientURLs").count(), 2);
    assert_eq!(grpc.next_health(), (watch, NOT_SERVING));
    assert_eq!(check(&cluster, leader), NOT_SERVING);

    cluster.start_node(follower);
    assert_eq!(grpc.next_health(), (watch, SERVING));
}
