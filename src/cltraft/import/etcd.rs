//! Reads the keys and leases of an etcd cluster, at whichever of its members answers.

use super::grpc::{CallError, GrpcConnection};
use crate::command_line::import::{Endpoint, EtcdSource};
use crate::login;
use raftkv_kv::{LEASE_TTL_MS_MAX, LeaseId, LoadedKey, LoadedLease, Stay};
use raftkv_net::tls::StoreTls;
use raftkv_protocol::etcd::queue::{has_more, parts};
use raftkv_protocol::etcd::{number_in, revision_in};
use raftkv_raft::Index;
use raftkv_util::protobuf::{put_bytes, put_number};
use std::thread;
use std::time::Duration;

const RANGE: &str = "/etcdserverpb.KV/Range";
const LEASES: &str = "/etcdserverpb.Lease/LeaseLeases";
const TIME_TO_LIVE: &str = "/etcdserverpb.Lease/LeaseTimeToLive";
const AUTHENTICATE: &str = "/etcdserverpb.Auth/Authenticate";

/// Codes of gRPC.
const PERMISSION_DENIED: u32 = 7;
const UNAVAILABLE: u32 = 14;
const UNAUTHENTICATED: u32 = 16;

/// How often each endpoint is tried for one call, and the pause before the next round.
const ROUNDS: usize = 5;
const ROUND_PAUSE: Duration = Duration::from_millis(500);

/// etcd limits a page by keys, not by bytes. So the number of keys follows the size of the last page.
const PAGE_BYTES: usize = 8 * 1024 * 1024;
const FIRST_PAGE_KEYS: u64 = 16;
const PAGE_KEYS_MAX: u64 = 2048;

const MS_PER_SECOND: u64 = 1000;

pub(super) struct Etcd<'a> {
    source: &'a EtcdSource,
    tls: Option<StoreTls>,
    /// A name and its password.
    user: Option<(String, String)>,
    /// The endpoint to use, and the connection to it with its token.
    current: usize,
    connection: Option<(GrpcConnection, Option<String>)>,
    /// 0 until a member has answered.
    pub cluster_id: u64,
}

impl<'a> Etcd<'a> {
    pub fn new(source: &'a EtcdSource) -> Result<Self, String> {
        let tls = source.tls.as_ref().map(|tls| tls.load(&[b"h2"]));
        let (tls, user) = (tls.transpose(), source.user.as_ref().map(login).transpose());
        let of_etcd = |why| format!("for etcd, {why}");
        let (tls, user) = (tls.map_err(of_etcd)?, user.map_err(of_etcd)?);
        Ok(Etcd { source, tls, user, current: 0, connection: None, cluster_id: 0 })
    }

    /// The present revision, and the number of keys.
    pub fn status(&mut self) -> Result<(Index, u64), String> {
        const COUNT_ONLY: u64 = 9;
        let mut request = range_from(b"\0");
        put_number(&mut request, COUNT_ONLY, 1);
        let response = self.call(RANGE, &request).map_err(|error| self.in_words(error))?;
        Ok((revision_in(&response), number_in(&response, 4)))
    }

    /// Shows all keys of a revision, in order. `visit` may make other calls.
    pub fn visit_keys(
        &mut self,
        revision: Index,
        with_values: bool,
        mut visit: impl FnMut(&mut Self, LoadedKey<'_>) -> Result<(), String>,
    ) -> Result<(), String> {
        const LIMIT: u64 = 3;
        const REVISION: u64 = 4;
        const KEYS_ONLY: u64 = 8;
        let (mut start, mut limit) = (vec![0], FIRST_PAGE_KEYS);
        loop {
            let mut request = range_from(&start);
            put_number(&mut request, LIMIT, limit);
            put_number(&mut request, REVISION, revision);
            put_number(&mut request, KEYS_ONLY, u64::from(!with_values));
            let page = match self.call(RANGE, &request) {
                Err(CallError::TooLong) if limit > 1 => {
                    limit = (limit / 16).max(1);
                    continue;
                }
                page => page.map_err(|error| self.in_words(error))?,
            };
            let mut keys = 0;
            for pair in parts(&page, 2).map(key_of) {
                start = [pair.key, b"\0"].concat();
                keys += 1;
                visit(self, pair)?;
            }
            if keys == 0 || !has_more(&page) {
                return Ok(());
            }
            let fitting = keys * PAGE_BYTES as u64 / page.len() as u64;
            limit = fitting.clamp(1, (2 * limit).min(PAGE_KEYS_MAX));
        }
    }

    pub fn lease_ids(&mut self) -> Result<Vec<LeaseId>, String> {
        let response = self.call(LEASES, b"").map_err(|error| self.in_words(error))?;
        Ok(parts(&response, 2).map(|lease| number_in(lease, 1)).collect())
    }

    /// A lease that has just ended has no time left.
    pub fn lease(&mut self, id: LeaseId) -> Result<LoadedLease, String> {
        let mut request = Vec::new();
        put_number(&mut request, 1, id);
        let response = self.call(TIME_TO_LIVE, &request).map_err(|error| self.in_words(error))?;
        let ms = |seconds: i64| (seconds.max(0) as u64).saturating_mul(MS_PER_SECOND);
        let (left, granted) = (number_in(&response, 3) as i64, number_in(&response, 4) as i64);
        let ttl_ms = ms(granted).clamp(MS_PER_SECOND, LEASE_TTL_MS_MAX);
        // etcd rounds down, and a lease must not end early.
        Ok(LoadedLease { id, ttl_ms, left_ms: ms(left.saturating_add(1)).min(ttl_ms) })
    }

    /// All calls only read, so they can be repeated at any member.
    fn call(&mut self, path: &str, request: &[u8]) -> Result<Vec<u8>, CallError> {
        let endpoints = &self.source.endpoints;
        let mut reasons = vec![String::new(); endpoints.len()];
        for attempt in 1..=ROUNDS * endpoints.len() {
            let reason = match self.attempt(path, request) {
                Err(CallError::Lost(why) | CallError::Status(UNAVAILABLE, why)) => why,
                // Tokens expire, and a new connection gets a new one.
                Err(CallError::Status(UNAUTHENTICATED, why)) => why,
                Ok(response) => return self.check_cluster(response),
                error => return error,
            };
            reasons[self.current] = format!("{}: {reason}", endpoints[self.current]);
            self.current = (self.current + 1) % endpoints.len();
            if attempt % endpoints.len() == 0 {
                thread::sleep(ROUND_PAUSE);
            }
        }
        Err(CallError::Lost(reasons.join("; ")))
    }

    /// Keeps the connection only if the call succeeds.
    fn attempt(&mut self, path: &str, request: &[u8]) -> Result<Vec<u8>, CallError> {
        let (mut connection, token) = match self.connection.take() {
            Some(kept) => kept,
            None => self.connect(&self.source.endpoints[self.current])?,
        };
        let response = connection.call(path, token.as_deref(), request)?;
        self.connection = Some((connection, token));
        Ok(response)
    }

    fn connect(&self, endpoint: &Endpoint) -> Result<(GrpcConnection, Option<String>), CallError> {
        let mut connection = GrpcConnection::open(endpoint, self.tls.as_ref())?;
        let Some((name, password)) = &self.user else { return Ok((connection, None)) };
        let mut request = Vec::new();
        put_bytes(&mut request, 1, name.as_bytes());
        put_bytes(&mut request, 2, password.as_bytes());
        let token = match connection.call(AUTHENTICATE, None, &request) {
            Err(CallError::Status(_, why)) if why.contains("authentication is not enabled") => None,
            response => parts(&response?, 2).next().map(|it| String::from_utf8_lossy(it).into()),
        };
        Ok((connection, token))
    }

    fn check_cluster(&mut self, response: Vec<u8>) -> Result<Vec<u8>, CallError> {
        let cluster_id = parts(&response, 1).next().map_or(0, |header| number_in(header, 1));
        if self.cluster_id == 0 {
            self.cluster_id = cluster_id;
        }
        // Not all answers have a whole header.
        match [0, self.cluster_id].contains(&cluster_id) {
            true => Ok(response),
            false => Err(CallError::Status(0, "the endpoints belong to different clusters".into())),
        }
    }

    fn in_words(&self, error: CallError) -> String {
        let has_tls = self.source.endpoints.iter().any(|endpoint| endpoint.has_tls);
        match error {
            CallError::Lost(reasons) if self.cluster_id != 0 => format!("etcd is lost: {reasons}"),
            CallError::Lost(reasons) if reasons.contains("HandshakeFailure") => format!(
                "cannot agree with etcd on TLS: {reasons}. Its key is probably on the curve P-521, as \
                 with --auto-tls, which is not supported. Restart one member with --cert-file and \
                 --key-file for an RSA or P-256 key, or add http://127.0.0.1:PORT to its \
                 --listen-client-urls and import on its machine"
            ),
            CallError::Lost(reasons) => {
                let hint = match (has_tls, self.source.tls.as_ref().and_then(|tls| tls.own.as_ref())) {
                    (false, _) => " (if it speaks TLS, give https:// and --etcd-cacert)",
                    (true, None) => " (if it requires a client certificate, give --etcd-cert)",
                    (true, Some(_)) => "",
                };
                format!("cannot reach etcd{hint}: {reasons}")
            }
            CallError::TooLong => "etcd has sent a key that is too long".to_owned(),
            CallError::Status(_, why) if why.contains("has been compacted") => {
                "etcd has compacted the revision that was being copied: stop its clients, and whatever \
                 compacts it (a Kubernetes API server, or --auto-compaction-retention)"
                    .to_owned()
            }
            CallError::Status(code, why)
                if code == PERMISSION_DENIED || why.contains("user name is empty") =>
            {
                format!("etcd says \"{why}\": give --etcd-user, with a user who may read all keys")
            }
            CallError::Status(_, why) => format!("etcd says \"{why}\""),
        }
    }
}

/// A `RangeRequest` for this key and all after it.
fn range_from(start: &[u8]) -> Vec<u8> {
    let mut request = Vec::new();
    put_bytes(&mut request, 1, start);
    put_bytes(&mut request, 2, b"\0");
    request
}

/// From a `KeyValue`.
fn key_of(pair: &[u8]) -> LoadedKey<'_> {
    let bytes = |field| parts(pair, field).next().unwrap_or_default();
    LoadedKey {
        key: bytes(1),
        created: number_in(pair, 2),
        modified: number_in(pair, 3),
        version: number_in(pair, 4),
        value: bytes(5),
        stay: match number_in(pair, 6) {
            0 => Stay::FOREVER,
            lease => Stay::with_lease(lease),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_handshake_names_the_curve_and_no_client_certificate() {
        let endpoint = Endpoint { host: "a".to_owned(), port: 1, has_tls: true };
        let source = EtcdSource { endpoints: vec![endpoint], tls: None, user: None };
        let alert = rustls::Error::AlertReceived(rustls::AlertDescription::HandshakeFailure);
        let said = Etcd::new(&source).unwrap().in_words(CallError::Lost(alert.to_string()));
        assert!(said.contains("P-521") && !said.contains("--etcd-cert"), "{said}");
    }
}
