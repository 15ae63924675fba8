//! What calls without a login can make a node hold.

use super::*;

const PUT: &str = "/etcdserverpb.KV/Put";

#[test]
fn a_long_call_is_refused_at_its_beginning_unless_it_has_a_token() {
    let (cluster, _, alice) = with_alice("*");
    let body = format!(r#"{{"key":"YQ==","value":"{}"}}"#, "AAAA".repeat(200_000));
    let mut stream = cluster.connect(0);
    let head = format!("POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\n{JSON}");
    write!(stream, "{head}Content-Length: {}\r\n\r\n{}", body.len(), &body[..50_000]).unwrap();
    assert_eq!(read_head(&mut BufReader::new(stream)), 400);
    assert_eq!(post(&cluster, 0, "/v3/kv/put", &alice, &body).0, 200);

    let mut grpc = Grpc::connect(&cluster, 0);
    let call = grpc.open(PUT, None);
    grpc.send(DATA, 0, call, &[0, 0, 10, 0, 0]);
    let (body, headers) = grpc.answer(call);
    let said = String::from_utf8_lossy(&[body, headers].concat()).into_owned();
    assert!(said.contains("user name is empty"), "{said}");
}

#[test]
fn only_a_client_with_a_token_may_have_many_incomplete_calls() {
    let (cluster, _, alice) = with_alice("*");
    let token = alice.rsplit(' ').next().expect("a token").trim_end();
    let with_incomplete_calls = |header| {
        let mut grpc = Grpc::connect(&cluster, 0);
        for _ in 0..40 {
            let call = grpc.open(PUT, header);
            grpc.send(DATA, 0, call, &[&[0, 0, 0, 0x70, 0][..], &[0; 16_000]].concat());
        }
        grpc
    };
    let mut anonymous = with_incomplete_calls(None);
    anonymous.stream.read_to_end(&mut Vec::new()).expect("the node closes the connection");
    let mut known = with_incomplete_calls(Some(("token", token)));
    let call = known.begin(PUT, Some(("token", token)), b"\x0a\x01a");
    assert!(!known.answer(call).0.is_empty());
}

#[test]
fn the_port_of_redis_server_takes_no_call_over_grpc_without_a_login() {
    let mut cluster = Cluster::stopped(1, &[]);
    let settings = cluster.data_dir(0).with_extension("conf");
    let dir = settings.parent().expect("the test's directory").display();
    let text = format!("bind 127.0.0.1\nport {}\ndir {dir}\n", cluster.port(0));
    std::fs::write(&settings, text).expect("the file is the test's own");
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_srvraft"));
    command.env_clear().arg(settings);
    cluster.start_command(0, command);
    cluster.await_leader();
    let (message, trailers) =
        Grpc::connect(&cluster, 0).call("/etcdserverpb.KV/Range", b"\x0a\x01a");
    let trailers = String::from_utf8_lossy(&trailers);
    assert!(message.is_empty() && trailers.contains("stands in for Redis"), "{trailers}");
}
