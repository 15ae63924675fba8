//! What people type who know etcd or other servers. They get an error that names the counterpart.

use super::UsageError;

const FILE_FORMAT: &str = "a file of settings has the format of redis.conf, and is the first argument, \
    as in srvraft ./raftkv.conf";

/// What to do instead of such a flag.
pub fn counterpart(flag: &str) -> Option<&'static str> {
    Some(match flag {
        "config" | "config-file" => FILE_FORMAT,
        "initial-cluster" => "name all nodes in --peers NAME=HOST:PORT,...",
        "cert-file" => "use --tls-cert",
        "key-file" => "use --tls-key",
        "trusted-ca-file" => "use --tls-ca",
        "name" => "the name comes first and has no flag, as in srvraft raft-0",
        "listen-client-urls" | "listen-peer-urls" => {
            "use --listen ADDR:PORT, for clients and peers"
        }
        "advertise-client-urls" | "initial-advertise-peer-urls" => "use --advertise HOST:PORT",
        "initial-cluster-token" => "use --cluster",
        "quota-backend-bytes" => "use --store-bytes-max",
        _ => return None,
    })
}

/// Refuses a word that stands for the node's name, but looks like a file in another format.
pub fn refuse_file(words: &[String]) -> Result<(), UsageError> {
    let is_file = |word: &&String| {
        [".yaml", ".yml", ".toml"].iter().any(|extension| word.ends_with(extension))
    };
    words
        .iter()
        .find(is_file)
        .map_or(Ok(()), |file| Err(UsageError(format!("'{file}': {FILE_FORMAT}"))))
}
