//! Handlers without a socket: bytes in, a node of one member, bytes out.

use super::context::{About, Context, Moment, Question};
use super::redis::pending::AnswerContext;
use super::requests::ReplyTo;
use super::users::Login;
use super::*;
use crate::admission::memory::CONNECTION_BYTES;
use raftkv_config::Invocation;
use raftkv_kv::Machine;
use raftkv_node::{self as node, Node};
use raftkv_protocol::redis::resp::Version;
use raftkv_raft::{self as raft, Restored, Waits};
use std::collections::{BTreeMap, BTreeSet};

/// Answers with the name of the question.
struct Stub;

impl About for Stub {
    fn socket_of(&self, _: ConnId) -> raftkv_net::SocketUsage {
        Default::default()
    }

    fn answer(&self, question: &Question<'_>, _: &Moment<'_>, _: Version, out: &mut Vec<u8>) {
        let name = format!("{question:?}");
        let name = name.split([' ', '{', '(']).next().unwrap_or_default();
        out.extend_from_slice(format!("+{name}\r\n").as_bytes());
    }
}

struct Scene {
    config: Config,
    node: Node,
    admission: Admission,
    handlers: Handlers,
    handler: Handler,
    now: Instant,
}

impl Scene {
    fn new() -> Scene {
        let args = ["raft-0", "--peers", "raft-0=127.0.0.1:6000"].map(Into::into);
        let config = match Config::from_args(args, |_| None) {
            Ok(Invocation::Run(config)) => *config,
            other => panic!("{other:?}"),
        };
        let raft = raft::RaftConfig { voters: BTreeSet::from([1]), ..config.raft(1, 1) };
        let node = node::NodeConfig {
            name: config.name.clone(),
            initial: BTreeMap::from([(1, config.name.clone())]),
            limits: config.limits,
            ..node::testing::config(raft)
        };
        let admission = Admission::new(&config);
        let local = SocketAddr::from(([127, 0, 0, 1], 6000));
        let mut stage = Scene {
            handlers: Handlers::new(&config, &admission, local),
            admission,
            node: Node::new(node, Restored::default(), Machine::default()),
            handler: Handler::Undecided,
            now: Instant::now(),
            config,
        };
        for _ in 0..1000 {
            stage.node.tick();
            stage.turn();
        }
        assert!(stage.node.raft().is_leader());
        stage
    }

    /// The node does its work. Returns its answers.
    fn turn(&mut self) -> Vec<(node::Ticket, raftkv_kv::Answer)> {
        let mut answers = Vec::new();
        while self.node.has_work(Waits::default()) {
            self.node.release_queue_untried();
            let (ready, _) = self.node.begin_flush(Waits::default());
            self.node.note_persisted(ready);
            answers.extend(self.node.end_flush().expect("entries can be applied").answers);
        }
        answers
    }

    /// Brings the node's answers to the Redis client. Returns its replies.
    fn answer_all(&mut self) -> String {
        let mut outbox = Vec::new();
        for (ticket, answer) in self.turn() {
            let Handlers { requests, redis, access, counts, .. } = &mut self.handlers;
            let (asked, node, outbox) = (&requests.take(ticket), &mut self.node, &mut outbox);
            let ReplyTo::Slot(slot) = asked.recipient.reply else { panic!("a Redis command") };
            let Handler::Redis(client) = &mut self.handler else { panic!("a text client") };
            let mut context =
                AnswerContext { asked, slot, outbox, node, requests, redis, access, counts };
            client.answer(&mut context, answer);
        }
        String::from_utf8(outbox).expect("text")
    }

    /// Takes in as much as the handler takes. Returns how many bytes that is, and what it says
    /// at once.
    fn hear(&mut self, bytes: &[u8]) -> (usize, String) {
        let (mut out, mut heard) = (Vec::new(), 0);
        self.admission.begin_turn();
        loop {
            let mut context = Context {
                conn: ConnId::for_test(1),
                remote: SocketAddr::from(([127, 0, 0, 1], 1)),
                unread: &bytes[heard..],
                consumed: 0,
                out: &mut out,
                unsent: 0,
                is_http_only: false,
                port: raftkv_net::Port::Main,
                is_crowded: false,
                is_encrypted: false,
                encryption: Ok(()),
                login: Login::default(),
                has_spoken: false,
                has_more: false,
                is_silent: false,
                config: &self.config,
                node: &mut self.node,
                shared: &mut self.handlers,
                admission: &mut self.admission,
                about: &Stub,
                pulse: &|_| {},
                now: self.now,
            };
            let step = self.handler.receive(&mut context);
            heard += context.consumed;
            if step.is_err() {
                return (heard, String::from_utf8(out).expect("text"));
            }
        }
    }
}

#[test]
fn a_handler_needs_no_socket() {
    let mut stage = Scene::new();
    let text = b"PING\r\nECHO hi\r\nINFO\r\nPI";
    assert_eq!(stage.hear(text), (text.len() - 2, "+PONG\r\n$2\r\nhi\r\n+Info\r\n".to_string()));
    assert!(matches!(stage.handler, Handler::Redis(_)));
}

#[test]
fn a_reply_waits_for_the_answers_to_earlier_commands() {
    let mut stage = Scene::new();
    let text = b"SET a 1\r\nPING\r\n";
    assert_eq!(stage.hear(text), (text.len(), String::new()));
    assert_eq!(stage.handler.owed().answers, 2);
    assert_eq!(stage.answer_all(), "+OK\r\n+PONG\r\n");
}

#[test]
fn a_watch_that_is_answered_after_unwatch_watches_nothing() {
    let mut stage = Scene::new();
    let text = b"WATCH a b\r\nUNWATCH\r\nWATCH c\r\n";
    assert_eq!(stage.hear(text), (text.len(), String::new()));
    assert_eq!(stage.answer_all(), "+OK\r\n".repeat(3));
    let Handler::Redis(client) = &stage.handler else { panic!("a text client") };
    assert_eq!(client.collected.watches(), 1);
}

#[test]
fn a_connection_takes_no_more_than_is_counted() {
    let here = size_of::<Option<(ConnId, Handler)>>() + size_of::<RedisHandler>();
    let collected = size_of::<redis::transactions::queue::Collected>();
    let sum = here + collected + raftkv_net::CONNECTION_BYTES;
    // Its place in half a dozen sets and maps, and in the lists of the loop.
    assert!(sum + 6 * 64 <= CONNECTION_BYTES, "{sum}");
}

/// Or one connection could fill the memory with commands that seem to be small.
#[test]
fn a_command_after_multi_counts_with_all_its_words() {
    let (long, many) = ("x".repeat(10_000), " x".repeat(400));
    for command in [
        "ECHO",
        "PUBLISH news",
        "SENTINEL MASTER",
        "PUBSUB NUMSUB",
        "CONFIG GET",
        "INFO",
        "ACL DRYRUN default GET",
        "CLIENT SETNAME",
    ] {
        let takes = |words: &str| {
            let mut stage = Scene::new();
            let text = format!("MULTI\r\n{command} {words}\r\n");
            assert_eq!(stage.hear(text.as_bytes()).1, "+OK\r\n+QUEUED\r\n", "{command}");
            let Handler::Redis(client) = &stage.handler else { panic!("a text client") };
            client.collected.kept_bytes()
        };
        assert!(takes(&long) >= long.len(), "{command}");
        if ["PUBSUB NUMSUB", "CONFIG GET", "INFO"].contains(&command) {
            assert!(takes(&many) >= 400 * size_of::<Vec<u8>>(), "{command} with many words");
        }
    }
}
