//! The pages of this node: the cluster for people, `/livez` and `/readyz` for probes, `/metrics`
//! for Prometheus.

use super::{Audience, View, metrics, page};
use crate::handlers::etcd::{ETCD_CLUSTER_VERSION, ETCD_VERSION};
use raftkv_kv::User;
use raftkv_logging::{clean, clean_quoted};
use raftkv_protocol::http1::exposition;
use raftkv_protocol::http1::{HttpRequest, PLAIN_TEXT, Response, Status};
use raftkv_util::json::Object;
use std::borrow::Cow;

const NOT_FOUND: &str = "404 Not Found. There is:\n\n\
    /              a page that shows the cluster\n\
    /status.json   what it shows, and /history.json the last minutes\n\
    /keys.json     keys by prefix; also /value.json, /queues.json, /leases.json and /locks.json\n\
    /livez         the process is alive: its loop turns\n\
    /readyz        it can serve clients, or pass them on to the leader; else 503, and why not\n\
    /leader        it is the leader; else 503. The body names the leader\n\
    /metrics       for Prometheus\n";

/// What etcd says of its versions. Clients decide by that what they ask.
fn versions() -> Vec<u8> {
    let versions = Object::default().with("etcdserver", ETCD_VERSION);
    versions.with("etcdcluster", ETCD_CLUSTER_VERSION).finish().into_bytes()
}

fn health(status: Status) -> (Status, &'static str, Cow<'static, [u8]>) {
    let body =
        if status == Status::Ok { "{\"health\":\"true\"}" } else { "{\"health\":\"false\"}" };
    (status, page::JSON, Cow::from(body.as_bytes()))
}

impl View<'_> {
    pub(super) fn respond(&self, request: &HttpRequest, user: Option<&User>, out: &mut Vec<u8>) {
        let refusal = request.host.as_ref().and_then(|host| self.refuse_host(host));
        // Prometheus scrapes by whatever name its discovery finds. Another site's script may do the
        // same, so only a password brings names there.
        let is_for_any_host = request.is_probe() || request.path == "/metrics";
        let user = user.filter(|user| refusal.is_none() || !user.needs_no_password());
        let (status, content_type, body) = match refusal.filter(|_| !is_for_any_host) {
            Some(refusal) => (Status::Misdirected, PLAIN_TEXT, refusal.into_bytes().into()),
            None => View { audience: Audience::Http(user), ..*self }.answer_to(request),
        };
        let policy = (content_type == page::HTML).then_some(page::POLICY);
        let response = Response { status, content_type, policy, body: &body };
        response.encode(request.is_head, request.connection, out);
    }

    /// Status, type and body.
    fn answer_to(&self, request: &HttpRequest) -> (Status, &'static str, Cow<'static, [u8]>) {
        let plain = |status, text: &str| (status, PLAIN_TEXT, Cow::from(text.as_bytes().to_vec()));
        match request.path.as_str() {
            "/" => (Status::Ok, page::HTML, Cow::from(page::PAGE.as_bytes())),
            "/status.json" => (Status::Ok, page::JSON, page::status(self).into_bytes().into()),
            "/history.json" => (Status::Ok, page::JSON, page::history(self).into_bytes().into()),
            // As etcd has them, for its clients. With this query, a node need not have a leader.
            "/health" if request.query.split('&').any(|it| it == "serializable=true") => {
                health(if self.node.has_state() { Status::Ok } else { Status::Unavailable })
            }
            "/health" => health(if self.is_healthy() { Status::Ok } else { Status::Unavailable }),
            "/version" => (Status::Ok, page::JSON, versions().into()),
            // Any answer means yes: a loop that hangs, or waits for its disk, sends none.
            "/livez" => plain(Status::Ok, "alive\n"),
            "/readyz" => {
                let (status, text) = self.readiness();
                plain(status, &text)
            }
            "/leader" => {
                let (status, text) = self.leadership();
                plain(status, &text)
            }
            "/metrics" => {
                let text = clean_quoted(&String::from_utf8_lossy(&metrics::exposed(self)));
                (Status::Ok, exposition::CONTENT_TYPE, text.into_bytes().into())
            }
            _ => plain(Status::NotFound, NOT_FOUND),
        }
    }

    /// The status is for load balancers, and the name for `cltraft label-leader`.
    fn leadership(&self) -> (Status, String) {
        let raft = self.node.raft();
        let leader = raft.leader().and_then(|id| raft.membership().members.get(&id));
        let status = if raft.is_leader() { Status::Ok } else { Status::Unavailable };
        (status, leader.map_or(String::new(), |leader| clean(&leader.name) + "\n"))
    }

    fn readiness(&self) -> (Status, String) {
        let problems = self.problems();
        let problems = problems.iter().map(|problem| clean(&problem.line())).collect::<Vec<_>>();
        let problems = problems.join("\n");
        match self.unready().is_empty() {
            true if problems.is_empty() => (Status::Ok, "ready\n".to_string()),
            true => (Status::Ok, format!("ready, but\n{problems}\n")),
            false => {
                let text = format!("{} is not ready:\n{problems}\n", self.config.name);
                (Status::Unavailable, text)
            }
        }
    }
}
