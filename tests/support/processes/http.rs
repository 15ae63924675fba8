//! Single requests over HTTP to real nodes.

use super::Cluster;
use std::collections::BTreeMap;
use std::io::{Read, Write};

fn body(answer: &str) -> String {
    assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
    answer.split_once("\r\n\r\n").expect("a head").1.to_owned()
}

pub fn metrics_text(cluster: &Cluster, node: usize) -> String {
    body(&cluster.nc(node, "GET /metrics HTTP/1.0\r\n\r\n"))
}

/// All samples by name and labels.
pub fn metrics(cluster: &Cluster, node: usize) -> BTreeMap<String, f64> {
    let sample = |line: &str| {
        let (name, value) = line.rsplit_once(' ').expect("a name and a value");
        (name.to_string(), value.parse().expect("a number"))
    };
    metrics_text(cluster, node).lines().filter(|line| !line.starts_with('#')).map(sample).collect()
}

/// A request to etcd's JSON gateway, for a path such as `kv/put`.
pub fn etcd_request(path: &str, json: &str) -> String {
    format!("POST /v3/{path} HTTP/1.0\r\nContent-Length: {}\r\n\r\n{json}", json.len())
}

/// The answer to such a request, which must succeed.
pub fn etcd_call(cluster: &Cluster, node: usize, path: &str, json: &str) -> String {
    // The client keeps its side open, because a lock is not given to one that has closed it.
    let (mut stream, mut answer) = (cluster.connect(node), String::new());
    stream.write_all(etcd_request(path, json).as_bytes()).expect("the node reads");
    stream.read_to_string(&mut answer).expect("the node answers");
    body(&answer)
}
