//! Nodes prove to each other that they know the cluster's secret
//! ([`proof`](raftkv_protocol::binary::proof)). It is in a file, which is read again when it changes. So
//! a new secret needs no restart.

use super::Peers;
use super::handshake::{put_hello, take_frame};
use crate::admission::Pause;
use log::{info, warn};
use raftkv_config::Config;
use raftkv_host as host;
use raftkv_host::text_file::{plain_string, secret_lines};
use raftkv_host::watched_files::WatchedFiles;
use raftkv_net::{ConnId, Net};
use raftkv_node as node;
use raftkv_protocol::binary::hello::{HELLO_BYTES_MAX, HelloReply, Refused, RefusedCode};
use raftkv_protocol::binary::proof::{Greetings, NONCE_BYTES, Nonce, Proof, Secrets};
use raftkv_raft::number;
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
    secrets_in(&file.contents()?[0]).map_err(|what| format!("{}: {what}", path.display()))
}

fn secrets_in(bytes: &[u8]) -> Result<Secrets, String> {
    let text = plain_string(bytes);
    let lines = secret_lines(&text);
    if lines.is_empty() {
        return Err("it has no secret, and comments do not count: make one with \
                    'openssl rand -hex 32'"
            .to_owned());
    }
    Secrets::parse(&lines.join("\n"))
}

pub(super) fn new_nonce() -> Nonce {
    let mut nonce = [0; NONCE_BYTES];
    host::fill_secret(&mut nonce);
    nonce
}

impl Peers {
    pub(super) fn demands_secret(&self) -> bool {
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

    /// The node that has dialled proves first that it knows the secret.
    pub(super) fn send_proof_of_secret(&self, net: &mut Net, conn: ConnId, greetings: &Greetings) {
        let proof = self.secret.as_ref().expect("it has sent a nonce").secrets.prove(greetings);
        put_hello(net, conn, |out| proof.encode(out));
    }

    /// Takes the other side's proof. The node that was dialled answers with its own.
    pub(super) fn take_proof_of_secret(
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

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: &str = "0123456789abcdef0123456789abcdef";
    const OTHER: &str = "fedcba9876543210fedcba9876543210";
    const COMMENT: &str = "# The secret of the cluster. Do not share it.";

    fn agree(ours: &Secrets, theirs: &Secrets) -> bool {
        let greetings = |has_dialled| Greetings { hello: vec![1], welcome: vec![2], has_dialled };
        theirs.accept(&greetings(false), &ours.prove(&greetings(true)))
    }

    #[test]
    fn no_comment_is_a_secret_however_the_file_was_saved() {
        let saved: [fn(String) -> Vec<u8>; 4] = [
            |text| text.into_bytes(),
            |text| format!("\u{feff}{}\r\n", text.replace('\n', "\r\n")).into_bytes(),
            |text| format!("  {}", text.replace('\n', "\n\t")).into_bytes(),
            |text| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
        ];
        let others = [
            "#".repeat(40),
            "-".repeat(40),
            "=".repeat(40),
            "-----BEGIN RAFTKV CLUSTER SECRET-----".to_owned(),
            "-----END RAFTKV CLUSTER SECRET-----".to_owned(),
            format!("#{}", "5".repeat(40)),
            COMMENT.replace('#', ";"),
            COMMENT.replace('#', "//"),
            format!("# short\n\n{COMMENT}"),
        ];
        for comment in others.iter().map(String::as_str).chain([COMMENT]) {
            for save in saved {
                let read = |text| secrets_in(&save(text)).unwrap();
                let before = |secret| read(format!("{comment}\n{secret}"));
                let after = |secret| read(format!("{secret}\n{comment}"));
                assert!(!agree(&before(ONE), &before(OTHER)), "{comment}");
                assert!(!agree(&after(ONE), &after(OTHER)), "{comment}");
                assert!(agree(&before(ONE), &after(ONE)), "{comment}");
            }
        }
        assert!(secrets_in(COMMENT.as_bytes()).unwrap_err().contains("comments do not count"));
    }

    #[test]
    fn the_only_secret_may_begin_like_a_comment() {
        for secret in [format!("#{ONE}"), format!("//{ONE}"), format!("{ONE} # since May")] {
            let ours = secrets_in(format!("{COMMENT}\n{secret}\n").as_bytes());
            assert!(agree(&ours.unwrap(), &Secrets::parse(&secret).unwrap()), "{secret}");
        }
    }
}
