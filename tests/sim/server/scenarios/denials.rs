//! In the binary protocol, etcd's API and HTTP, a follower that lags denies nothing that an acknowledged
//! change of users allows. `users.rs` shows that for Redis clients.

use crate::server::client::Client;
use crate::server::cluster::Cluster;
use crate::server::grpc::{Grpc, message, number, parts};
use crate::world::{MS, Micros, SECOND};
use raftkv_protocol::binary::client::{ReplyFrame, RequestBody, RequestFrame};
use raftkv_protocol::binary::frame::{FrameStep, MAGIC, next_frame, put_frame};
use raftkv_protocol::binary::hello::{Hello, Speaker};

/// The user `app` with the password `two`.
const AUTHORIZATION: &str = "Authorization: Basic YXBwOnR3bw==";

struct Scene<'a> {
    cluster: &'a Cluster,
    admin: Client<'a>,
    follower: usize,
}

fn with_scene(test: impl AsyncFnOnce(Scene<'_>)) {
    let cluster = &Cluster::start(3, &["--election", "1s", "--requirepass", "secret"]);
    cluster.run(async {
        let leader = cluster.await_leader().await;
        let mut admin = cluster.connect(leader);
        assert_eq!(admin.ask("AUTH secret").await, "+OK");
        test(Scene { cluster, admin, follower: (leader + 1) % 3 }).await;
    });
}

impl<'a> Scene<'a> {
    fn connect(&self) -> Client<'a> {
        self.cluster.connect(self.follower)
    }

    /// The follower reads the next request before it has applied the acknowledged change.
    async fn change_user(&mut self, rules: &str) {
        self.cluster.sleep(2 * SECOND).await;
        let paused_until = &self.cluster.nodes[self.follower].paused_until;
        paused_until.set(Micros::MAX);
        assert_eq!(self.admin.ask(&format!("ACL SETUSER app {rules}")).await, "+OK");
        paused_until.set(self.cluster.now() + 50 * MS);
    }

    async fn token_from_leader(&self) -> Option<String> {
        let mut grpc = Grpc::over(self.cluster.connect(self.admin.node));
        let login = message(&[(1, b"app"), (2, b"two")], &[]);
        let answer = grpc.call("Auth/Authenticate", &login).await.unwrap().unwrap();
        Some(String::from_utf8_lossy(parts(&answer, 2)[0]).into_owned())
    }

    async fn http_status_after(&mut self, rules: &str, request: &str) -> String {
        let mut client = self.connect();
        self.change_user(rules).await;
        client.send_bytes(request.as_bytes());
        let status = client.take(|bytes| bytes.get(9..12).map(<[u8]>::to_vec)).await;
        String::from_utf8(status.unwrap()).unwrap()
    }
}

fn send_frame(client: &mut Client<'_>, write: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = Vec::new();
    put_frame(&mut bytes, write);
    client.send_bytes(&bytes);
}

fn parse_frame(bytes: &mut &[u8]) -> Option<Vec<u8>> {
    let Ok(FrameStep::Frame { payload, consumed }) = next_frame(bytes, 1 << 20) else {
        return None;
    };
    let payload = payload.to_vec();
    bytes.split_off(..consumed).map(|_| payload)
}

async fn expect_reply(client: &mut Client<'_>, body: RequestBody, part: &str) {
    send_frame(client, |out| RequestFrame { id: 1, body }.encode(out));
    let reply = format!("{:?}", ReplyFrame::decode(&client.take(parse_frame).await.unwrap()));
    assert!(reply.contains(part), "{reply}");
}

#[test]
fn a_binary_client_may_use_a_new_user_and_a_new_permission_at_once() {
    with_scene(async |mut scene| {
        let client = &mut scene.connect();
        let speaker = Speaker::Client { name: "test".into() };
        let hello = Hello { version_min: 9, version_max: 9, cluster_id: 0, speaker };
        client.send_bytes(&MAGIC);
        send_frame(client, |out| hello.encode(out));
        client.take(|bytes| bytes.split_off(..MAGIC.len()).map(drop)).await.unwrap();
        client.take(parse_frame).await.unwrap();
        let login = |word: &str| RequestBody::LogIn { user: "app".into(), password: word.into() };
        scene.change_user("on >two").await;
        expect_reply(client, login("two"), "LoggedIn").await;
        scene.change_user("+info").await;
        expect_reply(client, RequestBody::Status, "Status").await;
        expect_reply(client, RequestBody::Changes { prefix: vec![], from: None }, "NOPERM").await;
        expect_reply(client, login("three"), "WRONGPASS").await;
        (0..3).filter(|it| *it != scene.follower).for_each(|it| scene.cluster.kill(it));
        expect_reply(client, login("three"), "LOADING").await;
        expect_reply(client, login("two"), "LoggedIn").await;
    });
}

fn check_http(request: &str) {
    with_scene(async |mut scene| {
        for (rules, status) in [
            ("on >two ~* +@all", "200"),
            ("reset on >two", ""),
            ("allchannels", "403"),
            ("~* +@all", "200"),
            ("<two", ""),
            (">three", "40"),
        ] {
            let said = scene.http_status_after(rules, request).await;
            assert!(said.starts_with(status), "{rules}: {said}");
        }
    });
}

#[test]
fn a_page_is_shown_to_a_new_user_at_once() {
    check_http(&format!("GET /metrics HTTP/1.0\r\n{AUTHORIZATION}\r\n\r\n"));
}

#[test]
fn the_json_gateway_serves_a_new_user_at_once() {
    let head = format!("POST /v3/kv/put HTTP/1.0\r\n{AUTHORIZATION}\r\nContent-Length: 14");
    check_http(&(head + "\r\n\r\n{\"key\":\"YQ==\"}"));
}

#[test]
fn a_token_of_the_leader_is_valid_at_a_follower_at_once() {
    with_scene(async |mut scene| {
        let mut grpc = Grpc::over(scene.connect());
        let put = message(&[(1, b"a")], &[]);
        scene.change_user("on >two ~* +@all").await;
        grpc.token = scene.token_from_leader().await;
        assert!(grpc.call("KV/Put", &put).await.unwrap().is_some());
        grpc.token = Some("wrong".into());
        assert_eq!(grpc.call("KV/Put", &put).await, Ok(None));
    });
}

#[test]
fn calls_and_watches_may_use_a_new_permission_at_once() {
    const CANCELED: u64 = 4;
    with_scene(async |mut scene| {
        let mut grpc = Grpc::over(scene.connect());
        scene.change_user("on >two +@all").await;
        grpc.token = scene.token_from_leader().await;
        for method in ["KV/Put", "KV/Range", "KV/DeleteRange"] {
            let request = message(&[(1, method.as_bytes())], &[]);
            assert_eq!(grpc.call(method, &request).await, Ok(None));
            scene.change_user(&format!("~{method}")).await;
            assert!(grpc.call(method, &request).await.unwrap().is_some(), "{method}");
        }
        let watch = message(&[(1, &message(&[(1, b"watched")], &[]))], &[]);
        for (rules, canceled) in [("~other", 1), ("~watched*", 0)] {
            scene.change_user(rules).await;
            let answer = grpc.call("Watch/Watch", &watch).await.unwrap().unwrap();
            assert_eq!(number(&answer, CANCELED), canceled);
        }
    });
}

#[test]
fn an_etcd_client_logs_in_at_a_node_that_is_catching_up() {
    with_scene(async |mut scene| {
        scene.cluster.kill(scene.follower);
        let write = format!("SET key {}", "v".repeat(50_000));
        for _ in 0..200 {
            assert_eq!(scene.admin.ask(&write).await, "+OK");
        }
        scene.cluster.start_node(scene.follower);
        let login = message(&[(1, b"default"), (2, b"secret")], &[]);
        let answer = Grpc::over(scene.connect()).call("Auth/Authenticate", &login).await;
        assert!(answer.unwrap().is_some());
    });
}
