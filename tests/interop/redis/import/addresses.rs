//! The URLs that applications have for their Redis.

use super::*;

#[test]
#[ignore = "needs redis-server"]
fn a_certificate_is_verified_as_the_url_and_the_system_say() {
    let (cluster, port) = (started(&[]), free_ports(1)[0]);
    let [ours, other] = [Certificates::new(), Certificates::new()];
    for certificates in [&ours, &other] {
        certificates.make(&["--nodes", "redis", "--hosts", "127.0.0.1", "--clients", "app"]);
    }
    let directory = ours.folder.to_str().expect("text");
    let flags = format!(
        "--dir {directory} --tls-port {port} --tls-ca-cert-file ca.pem --tls-auth-clients no \
         --tls-cert-file redis.pem --tls-key-file redis-key.pem --bind 127.0.0.1 127.0.0.2"
    );
    let source = Valkey::start_program("redis-server", &flags.split(' ').collect::<Vec<_>>());
    let mut redis = Resp::over(source.connect());
    succeed(&mut redis, "SET a 1");
    let importing = |host: u8, query: &str| {
        let url = format!("rediss://127.0.0.{host}:{port}/0?socket_timeout=5&{query}");
        let mut command = import(&cluster, &url, &["--replace"]);
        command.current_dir(directory).env("SSL_CERT_FILE", other.folder.join("ca.pem"));
        command
    };
    expect(importing(1, "").env("SSL_CERT_FILE", "ca.pem"), 0, &["1 keys"]);
    expect(importing(1, "").env("SSL_CERT_DIR", directory), 0, &["1 keys"]);
    expect(importing(1, "").env("SSL_CERT_FILE", "missing"), 3, &["no CAs"]);
    for (host, query, status, said) in [
        (1, "", 3, "another CA"),
        (1, "ssl_check_hostname=false", 3, "comes from another CA"),
        (1, "ssl_cert_req=none", 3, "ssl_cert_req has no effect"),
        (1, "ssl_ca_certs=ca.pem&ssl_cert_reqs=CERT_REQUIRED", 0, "1 keys"),
        (1, "ssl_ca_path=.", 0, "1 keys"),
        (2, "ssl_ca_certs=ca.pem", 3, "not for 127.0.0.2"),
        (2, "ssl_ca_certs=ca.pem&ssl_check_hostname=False", 0, "1 keys"),
        (2, "ssl_cert_reqs=none", 0, "not verified"),
    ] {
        expect(&mut importing(host, query), status, &[said]);
    }
    succeed(&mut redis, "CONFIG SET tls-auth-clients yes");
    expect(&mut importing(1, "ssl_ca_certs=ca.pem"), 3, &["nothing was done"]);
    let query = "ssl_ca_certs=ca.pem&ssl_certfile=app.pem&ssl_keyfile=app-key.pem";
    expect(&mut importing(1, query), 0, &["1 keys"]);
}

#[test]
#[ignore = "needs redis-server"]
fn a_unix_socket_is_a_source() {
    let cluster = started(&[]);
    let source = start_in(&cluster, "redis", "redis-server", "--unixsocket s --requirepass p@ss");
    succeed_all(&mut Resp::over(source.connect()), "AUTH p@ss, SET a 1");
    // The directory's own path may be too long for a socket.
    expect(
        &mut import(&cluster, "unix:///proc/self/cwd/redis/s?db=0&password=p%40ss", &[]),
        0,
        &[],
    );
    Resp::connect(&cluster, 0).expect(&[("GET a", "1")]);
}
