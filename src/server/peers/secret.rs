//! Nodes prove to each other that they know the cluster's secret
//! ([`proof`](crate::protocol::binary::proof)). It is in a file, which is read again when it changes. So
//! a new secret needs no restart.

use super::Peers;
use super::handshake::{Met, put_hello, take_frame};
use crate::config::Config;
use crate::net::{ConnId, Net};
use crate::node;
use crate::protocol::binary::hello::{HELLO_BYTES_MAX, HelloReply, Refused, RefusedCode};
use crate::protocol::binary::proof::{Greetings, NONCE_BYTES, Nonce, Proof, Secrets};
use crate::raft::number;
use crate::server::admission::Pause;
use crate::util::text_file::plain_string;
use crate::util::watched_files::WatchedFiles;
use log::{info, warn};
use ring::rand::{SecureRandom, SystemRandom};
use std::path::{Path, PathBuf};
use std::time::Instant;

pub struct SecretFile {
    path: PathBuf,
    file: WatchedFiles,
    /// Nodes without a secret are accepted, too: the cluster is just getting one.
    is_optional: bool,
    secrets: Secrets,
}

impl SecretFile {
    /// `None`: the cluster has no secret.
    pub fn open(config: &Config, now: Instant) -> Result<Option<Self>, String> {
        let Some(path) = config.cluster_secret_file.clone() else { return Ok(None) };
        let file = WatchedFiles::open(vec![path.clone()], now);
        let secrets =
            parse(&file, &path).map_err(|what| format!("--cluster-secret-file {what}"))?;
        let is_optional = config.cluster_secret_optional;
        Ok(Some(SecretFile { path, file, is_optional, secrets }))
    }

    /// Takes new secrets over. Wrong ones change nothing. Connections stay as they are.
    pub fn look(&mut self, now: Instant) {
        if !self.file.have_changed(now) {
            return;
        }
        match parse(&self.file, &self.path) {
            Ok(secrets) => {
                let (lines, path) = (secrets.count(), self.path.display());
                info!(
                    "read the cluster's secret again: {lines} line{} in {path}",
                    if lines == 1 { "" } else { "s" }
                );
                self.secrets = secrets;
            }
            Err(what) => warn!("{what}; the secret that was read before stays in use"),
        }
    }
}

fn parse(file: &WatchedFiles, path: &Path) -> Result<Secrets, String> {
    let bytes = &file.contents()?[0];
    let secrets = Secrets::parse(&plain_string(bytes));
    let secrets = secrets.map_err(|what| format!("{}: {what}", path.display()))?;
    // Nodes of earlier releases take a byte order mark for a part of the secret.
    Ok(secrets.with_alias(&String::from_utf8_lossy(bytes)))
}

fn new_nonce() -> Nonce {
    let mut nonce = [0; NONCE_BYTES];
    SystemRandom::new().fill(&mut nonce).expect("the kernel has random numbers");
    nonce
}

impl Peers {
    /// Whether nodes have to prove who they are.
    pub fn demands_proof(&self) -> bool {
        self.demands_secret() || self.demands_certificates()
    }

    fn demands_secret(&self) -> bool {
        self.secret.as_ref().is_some_and(|secret| !secret.is_optional)
    }

    /// For a hello: a new nonce, if this node knows a secret.
    pub(super) fn nonce(&self) -> Option<Nonce> {
        self.secret.as_ref().map(|_| new_nonce())
    }

    /// A node without a secret is refused, unless it is optional.
    pub(super) fn judge_secret(&self, nonce: Option<&Nonce>) -> Result<(), Refused> {
        if nonce.is_some() || !self.demands_secret() {
            return Ok(());
        }
        let reason = format!(
            "{} demands the cluster's secret: give every node the same --cluster-secret-file",
            self.identity.name
        );
        Err(Refused { code: RefusedCode::Secret, reason })
    }

    /// Both have said hello. With a secret, the node that has dialled now proves that it knows it.
    pub(super) fn greeted(
        &self,
        net: &mut Net,
        conn: ConnId,
        peer: node::Peer,
        greetings: Option<Greetings>,
    ) -> Met {
        let Some((greetings, secret)) = greetings.zip(self.secret.as_ref()) else {
            net.mark_spoken(conn);
            return Met::Peer(peer);
        };
        if greetings.has_dialled {
            let proof = secret.secrets.prove(&greetings);
            put_hello(net, conn, |out| proof.encode(out));
        }
        Met::Unproved(Box::new(peer), Box::new(greetings))
    }

    /// Takes the other side's proof. The node that was dialled answers with its own.
    pub fn take_proof(
        &mut self,
        net: &mut Net,
        conn: ConnId,
        peer: &node::Peer,
        greetings: &Greetings,
        now: Instant,
    ) -> Result<(), Pause> {
        let proof =
            take_frame(net, conn, HELLO_BYTES_MAX, |payload| match HelloReply::decode(payload) {
                Ok(HelloReply::Refused(refused)) => Ok(Err(refused)),
                _ => Proof::decode(payload).map(Ok),
            })?;
        let number = number(peer.id);
        let secrets = &self.secret.as_ref().expect("it has asked for the proof").secrets;
        let judged = match proof {
            Err(refused) => Err(refused),
            Ok(proof) if !secrets.accept(greetings, &proof) => {
                let name = &self.identity.name;
                let reason = format!("{} and {name} know different secrets", peer.name);
                Err(Refused { code: RefusedCode::Secret, reason })
            }
            // Another node may have taken its place meanwhile.
            Ok(_) => self.judge_place(number, peer.id, peer.standing, now),
        };
        match judged {
            Ok(()) if greetings.has_dialled => {}
            Ok(()) => {
                let proof = secrets.prove(greetings);
                put_hello(net, conn, |out| proof.encode(out));
            }
            Err(refused) if greetings.has_dialled => {
                self.note_refusal(number, &refused.to_string());
                return Err(Pause::Close(refused.to_string()));
            }
            Err(refused) => {
                self.note_refused(net, conn, Some(number), &refused, now);
                put_hello(net, conn, |out| HelloReply::Refused(refused).encode(out));
                return Err(Pause::CloseAfterFlush);
            }
        }
        net.mark_spoken(conn);
        Ok(())
    }
}
