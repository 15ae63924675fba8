//! What a connection can make a node hold before it has logged in.

use super::*;
use raftkv_kv::{Answer, Request};
use raftkv_protocol::binary::client::{ReplyBody, ReplyFrame, RequestBody, RequestFrame};
use raftkv_protocol::binary::frame::put_frame;
use raftkv_protocol::binary::hello::Speaker;

const NO_AUTH: &str = "NOAUTH Authentication required.";
const LONG_BYTES: usize = 2 << 20;
/// So much of a long request is sent before its reply is expected.
const BEGINNING_BYTES: usize = 100_000;

fn closed_node() -> Cluster {
    let cluster = Cluster::start(1, &STEADY);
    let mut admin = Resp::connect(&cluster, cluster.await_leader());
    admin.expect(&[(&format!("CONFIG SET requirepass {PASSWORD}"), "+OK")]);
    cluster
}

#[test]
fn a_long_command_is_refused_at_its_beginning_but_may_follow_auth_in_a_pipeline() {
    let cluster = closed_node();
    let value =
        format!("*3\r\n$3\r\nSET\r\n$1\r\na\r\n${LONG_BYTES}\r\n{}\r\n", "v".repeat(LONG_BYTES));
    let words = format!("*30001\r\n$4\r\nMSET\r\n{}", "$1\r\nb\r\n".repeat(30_000));
    let send = |text: &str| {
        let mut stream = cluster.connect(0);
        stream.write_all(text.as_bytes()).unwrap();
        Resp::over(stream)
    };
    for (command, what) in [(value, "bulk"), (words, "multibulk")] {
        // The reply must not depend on how much of the command has arrived.
        for bytes in [100, BEGINNING_BYTES] {
            let mut client = send(&command[..bytes]);
            assert_eq!(
                client.hear(),
                format!("-{NO_AUTH} Protocol error: unauthenticated {what} length")
            );
            assert!(client.is_over());
        }
        let mut client = send(&format!("AUTH {PASSWORD}\r\n{command}"));
        assert_eq!([client.hear(), client.hear()], ["+OK", "+OK"]);
    }
}

#[test]
fn a_long_frame_is_refused_at_its_beginning_but_may_follow_a_login_in_a_pipeline() {
    let cluster = Cluster::start(1, &STEADY);
    let mut admin = Resp::connect(&cluster, cluster.await_leader());
    let (mut client, _) = Forger::connect(&cluster, 0, Speaker::Client { name: "test".into() });
    admin.expect(&[(&format!("CONFIG SET requirepass {PASSWORD}"), "+OK")]);
    let frame = |body| {
        let mut bytes = Vec::new();
        put_frame(&mut bytes, |out| RequestFrame { id: 1, body }.encode(out));
        bytes
    };
    let op = raftkv_kv::WriteOp::Put { key: b"a", value: &vec![0; LONG_BYTES] };
    let command = raftkv_kv::Command::Write { request: None, op }.to_bytes().into();
    let put = frame(RequestBody::Ask(Request::Write { command }));
    let login = frame(RequestBody::LogIn { user: "default".into(), password: PASSWORD.into() });
    let reply =
        |client: &mut Forger| ReplyFrame::decode(&client.next_payload().unwrap()).unwrap().body;

    client.send_bytes(&put[..BEGINNING_BYTES]);
    let refusal = format!("{:?}", reply(&mut client));
    assert!(refusal.contains(NO_AUTH), "{refusal}");
    client.send_bytes(&[&put[BEGINNING_BYTES..], &login, &put].concat());
    assert_eq!(reply(&mut client), ReplyBody::LoggedIn);
    assert!(matches!(reply(&mut client), ReplyBody::Answer(Answer::Written { .. })));
}

#[test]
fn a_client_that_reads_none_of_its_errors_is_closed() {
    let cluster = closed_node();
    let mut admin = log_in(&cluster, 0, "default");
    let mut stream = cluster.connect(0);
    Resp::over(stream.try_clone().unwrap()).expect(&[("PING", &format!("-{NO_AUTH}"))]);
    // Each reply is long. The node may close the connection before all requests are sent.
    let _ = stream.write_all("HELLO 3\r\n".repeat(200_000).as_bytes());
    await_condition("only the administrator to be left", || {
        admin.ask("CLIENT LIST").matches(" laddr=").count() == 1
    });
}
