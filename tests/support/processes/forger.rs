//! A connection that says hello like a node, and then whatever a test wants.

use super::{Cluster, Info};
use raftkv_kv::Limits;
use raftkv_node::{NodeMessage, Standing};
use raftkv_protocol::binary::credentials::{ExchangeMessage, NodeCredentials, ProcessKey};
use raftkv_protocol::binary::frame::{self, FrameStep};
use raftkv_protocol::binary::hello::{
    Hello, HelloReply, Refused, Speaker, VERSION_MAX, VERSION_MIN,
};
use raftkv_protocol::binary::peer;
use raftkv_protocol::binary::proof::Greetings;
use std::array::from_fn;
use std::io::{Read, Write};
use std::net::TcpStream;

/// Longer than any message that a node sends to one.
const PAYLOAD_BYTES_MAX: usize = 16 * 1024 * 1024;
/// `AskClock`, `Ping`, `KnownMembers`, `LongTurn` and the reports, which a node sends unasked.
const NOTICES: [u8; 9] = [0x62, 0x66, 0x70, 0x74, 0x77, 0x7a, 0x7b, 0x7d, 0x80];

pub struct Forger {
    stream: TcpStream,
    /// Parts of frames that have arrived.
    received: Vec<u8>,
    /// The payloads of the hello and of its reply. A proof of the cluster's secret covers both.
    pub greetings: [Vec<u8>; 2],
}

impl Forger {
    /// Says hello, and returns the reply too. Unless it claims to know the cluster's secret, it then
    /// shows credentials without a password. If those are refused, the refusal is the reply.
    pub fn connect(cluster: &Cluster, to: usize, speaker: Speaker) -> (Forger, HelloReply) {
        Forger::connect_with(cluster, to, speaker, VERSION_MAX)
    }

    pub fn connect_with(
        cluster: &Cluster,
        to: usize,
        mut speaker: Speaker,
        version_max: u16,
    ) -> (Forger, HelloReply) {
        let info = cluster.info(to).expect("it answers");
        let (cluster_id, mut shows_credentials) = (hex(&info["cluster_id"]), false);
        if let Speaker::Peer { limits, nonce, .. } = &mut speaker {
            let [key_bytes_max, value_bytes_max] =
                ["key_bytes_max", "value_bytes_max"].map(|it| info[it].parse().expect("a number"));
            *limits = Some(Limits { key_bytes_max, value_bytes_max });
            shows_credentials = nonce.is_none();
        }
        let hello = Hello { version_min: VERSION_MIN, version_max, cluster_id, speaker };
        let (key, mut said) = (ProcessKey::from_seed(&from_fn(|_| fastrand::u8(..))), Vec::new());
        hello.encode(&mut said);
        key.append(&mut said, &[0; 32]);
        let mut bytes = frame::MAGIC.to_vec();
        frame::put_frame(&mut bytes, |out| out.extend_from_slice(&said));
        let mut stream = cluster.connect(to);
        stream.write_all(&bytes).expect("it is sent");
        stream.read_exact(&mut [0; frame::MAGIC.len()]).expect("it answers in binary");
        let mut forger = Forger { stream, received: Vec::new(), greetings: [said, Vec::new()] };
        let answer = forger.next_payload().expect("it answers a hello");
        let reply = HelloReply::decode(&answer).expect("a reply");
        forger.greetings[1] = answer;
        let is_welcome = matches!(reply, HelloReply::Welcome(_));
        let refused =
            (shows_credentials && is_welcome).then(|| forger.show_credentials(&key).err());
        (forger, refused.flatten().map_or(reply, HelloReply::Refused))
    }

    fn show_credentials(&mut self, key: &ProcessKey) -> Result<(), Refused> {
        let [hello, welcome] = self.greetings.clone();
        let greetings = Greetings { hello, welcome, has_dialled: true };
        self.send_exchange(&ExchangeMessage::Credentials(NodeCredentials::new(
            &greetings,
            key,
            [],
        )));
        let answer = self.next_payload().expect("it answers credentials");
        match ExchangeMessage::decode(&answer).expect("a message of the handshake") {
            ExchangeMessage::Refused(refused) => return Err(refused),
            _ => self.send_exchange(&ExchangeMessage::Accepted),
        }
        Ok(())
    }

    fn send_exchange(&mut self, message: &ExchangeMessage) {
        let mut bytes = Vec::new();
        frame::put_frame(&mut bytes, |out| message.encode(out));
        self.send_bytes(&bytes);
    }

    /// The node may close the connection before it has read everything.
    pub fn send(&mut self, messages: &[NodeMessage]) {
        let mut bytes = Vec::new();
        for message in messages {
            frame::put_frame(&mut bytes, |out| peer::put_message(message, out));
        }
        self.send_bytes(&bytes);
    }

    pub fn send_bytes(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).ok();
    }

    /// Skips notices, which need no answer. `None`: the connection has ended.
    pub fn next_payload(&mut self) -> Option<Vec<u8>> {
        let is_notice = |payload: &[u8]| payload.first().is_some_and(|it| NOTICES.contains(it));
        std::iter::from_fn(|| self.next_frame()).find(|payload| !is_notice(payload))
    }

    pub fn next_frame(&mut self) -> Option<Vec<u8>> {
        loop {
            let step = frame::next_frame(&self.received, PAYLOAD_BYTES_MAX);
            if let FrameStep::Frame { payload, consumed } = step.expect("a node sends frames") {
                let payload = payload.to_vec();
                self.received.drain(..consumed);
                return Some(payload);
            }
            let mut buffer = vec![0; 64 * 1024];
            match self.stream.read(&mut buffer) {
                Ok(0) | Err(_) => return None,
                Ok(read) => self.received.extend_from_slice(&buffer[..read]),
            }
        }
    }

    /// Returns when the node has closed the connection.
    pub fn await_end(mut self) {
        while self.next_payload().is_some() {}
    }
}

/// A number as `INFO` shows it.
pub fn hex(text: &str) -> u64 {
    u64::from_str_radix(text, 16).expect("a hexadecimal number")
}

pub fn standing_of_a_member(info: &Info) -> Standing {
    Standing::Member { cluster_id: hex(&info["raft_cluster_id"]) }
}

/// A node that nobody knows.
pub fn stranger(number: u64, standing: Standing) -> Speaker {
    let (name, address) = (format!("raft-{number}"), format!("nowhere-{number}:1"));
    let (node, incarnation) = (number, number);
    Speaker::Peer { node, incarnation, name, standing, address, limits: None, nonce: None }
}

/// A member, by what its `INFO` publishes.
pub fn member(cluster: &Cluster, node: usize, info: &Info) -> Speaker {
    Speaker::Peer {
        node: node as u64,
        incarnation: hex(&info["incarnation"]),
        name: format!("raft-{node}"),
        standing: standing_of_a_member(info),
        address: cluster.address(node),
        limits: None,
        nonce: None,
    }
}
