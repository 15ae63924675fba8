//! How two nodes prove to each other that they know the cluster's secret, without sending it.
//!
//! Each hello carries a random number that is never used again (the nonce). A proof is an HMAC of both
//! hellos with the secret as its key. So it is worth nothing on another connection, and nobody can
//! change a hello on its way. The node that has dialled proves first. So who only tries a port gets no
//! proof against which he could test guesses.
//!
//! Bytes that follow are not protected. Somebody who can change them on their way can take the
//! connection over.

use super::MessageKind;
use raftkv_util::codec::{Malformed, Reader, put_blob, put_u8};
use ring::hmac;

pub const NONCE_BYTES: usize = 32;
pub type Nonce = [u8; NONCE_BYTES];

/// A shorter secret might be guessed, by trying words against a proof.
pub const SECRET_BYTES_MIN: usize = 32;
/// The present secret, and the one before or after it.
pub const SECRETS_MAX: usize = 2;

/// HMAC-SHA-256.
const PROOF_BYTES: usize = 32;
type Tag = [u8; PROOF_BYTES];

/// The first bytes of what is authenticated, so that no proof of one side is one of the other.
const BY_DIALLER: &[u8] = b"raftkv: the node that has dialled";
const BY_DIALLED: &[u8] = b"raftkv: the node that was dialled";

/// What is said before the proofs: the payloads of `Hello` and `Welcome`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Greetings {
    pub hello: Vec<u8>,
    pub welcome: Vec<u8>,
    /// This node has dialled, and said `hello`.
    pub has_dialled: bool,
}

/// One for each secret that the sender knows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proof(Vec<Tag>);

impl Proof {
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_u8(out, MessageKind::Proof as u8);
        self.0.iter().for_each(|tag| out.extend_from_slice(tag));
    }

    pub fn decode(payload: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(payload);
        if MessageKind::read(&mut reader)? != MessageKind::Proof {
            return Err(Malformed("proof of the secret: another message came first"));
        }
        let (tags, rest) = reader.rest().as_chunks::<PROOF_BYTES>();
        if !rest.is_empty() || !(1..=SECRETS_MAX).contains(&tags.len()) {
            return Err(Malformed("length of a proof"));
        }
        Ok(Proof(tags.to_vec()))
    }
}

/// The secrets of the cluster that this node knows. One, or two while one replaces the other.
#[derive(Clone)]
pub struct Secrets {
    keys: Vec<hmac::Key>,
}

impl std::fmt::Debug for Secrets {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Secrets").finish_non_exhaustive()
    }
}

impl Secrets {
    /// One secret in each line. An error never shows the text.
    pub fn parse(text: &str) -> Result<Self, String> {
        let secrets: Vec<&str> =
            text.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
        if !(1..=SECRETS_MAX).contains(&secrets.len()) {
            return Err(format!("it has {} secrets, and needs one, or two lines", secrets.len()));
        }
        if let Some(short) = secrets.iter().find(|secret| secret.len() < SECRET_BYTES_MIN) {
            return Err(format!(
                "a secret has {} characters, and needs {SECRET_BYTES_MIN}: make one with \
                 'openssl rand -hex 32'",
                short.len()
            ));
        }
        let key = |secret: &&str| hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
        Ok(Secrets { keys: secrets.iter().map(key).collect() })
    }

    pub fn count(&self) -> usize {
        self.keys.len()
    }

    /// This node's proof.
    pub fn prove(&self, greetings: &Greetings) -> Proof {
        let said = greetings.authenticated(greetings.has_dialled);
        let tag = |key: &hmac::Key| {
            hmac::sign(key, &said).as_ref().try_into().expect("SHA-256 has 32 bytes")
        };
        Proof(self.keys.iter().map(tag).collect())
    }

    /// Whether the other side knows one of these secrets. Takes the same time for every wrong proof.
    pub fn accept(&self, greetings: &Greetings, proof: &Proof) -> bool {
        let said = greetings.authenticated(!greetings.has_dialled);
        let is_right =
            |tag: &Tag| self.keys.iter().any(|key| hmac::verify(key, &said, tag).is_ok());
        proof.0.iter().any(is_right)
    }
}

impl Greetings {
    pub(super) fn authenticated(&self, by_dialler: bool) -> Vec<u8> {
        let mut said = Vec::with_capacity(64 + self.hello.len() + self.welcome.len());
        for part in [if by_dialler { BY_DIALLER } else { BY_DIALLED }, &self.hello, &self.welcome] {
            put_blob(&mut said, part);
        }
        said
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: &str = "0123456789abcdef0123456789abcdef";
    const NEW: &str = "fedcba9876543210fedcba9876543210";

    fn secrets(lines: &[&str]) -> Secrets {
        Secrets::parse(&lines.join("\n")).unwrap()
    }

    fn greetings(has_dialled: bool) -> Greetings {
        Greetings { hello: b"hello".to_vec(), welcome: b"welcome".to_vec(), has_dialled }
    }

    #[test]
    fn both_sides_accept_each_other_with_one_common_secret() {
        for (ours, theirs, is_common) in [
            (vec![OLD], vec![OLD], true),
            (vec![NEW, OLD], vec![OLD], true),
            (vec![OLD, NEW], vec![NEW], true),
            (vec![OLD], vec![NEW], false),
        ] {
            let (ours, theirs) = (secrets(&ours), secrets(&theirs));
            let (dialler, dialled) = (greetings(true), greetings(false));
            assert_eq!(theirs.accept(&dialled, &ours.prove(&dialler)), is_common);
            assert_eq!(ours.accept(&dialler, &theirs.prove(&dialled)), is_common);
        }
    }

    #[test]
    fn a_proof_is_the_hmac_that_the_document_describes() {
        // printf '\0\0\0\041%s\0\0\0\005hello\0\0\0\007welcome' 'raftkv: the node that has dialled' |
        //     openssl dgst -sha256 -hmac 0123456789abcdef0123456789abcdef
        let mut out = Vec::new();
        secrets(&[OLD]).prove(&greetings(true)).encode(&mut out);
        let hex: String = out.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, "5b88a07e4212fcd6df7853a1768fc3b86008baed4a2e23233ddd1c0db7a2933d33");
        assert_eq!(Proof::decode(&out), Ok(secrets(&[OLD]).prove(&greetings(true))));
        assert!(Proof::decode(&out[..32]).is_err());
        assert!(Proof::decode(&out[..1]).is_err());
    }

    #[test]
    fn weak_missing_and_surplus_secrets_are_refused_without_showing_them() {
        for text in ["", "\n\n", "letmein", &[OLD, "letmein"].join("\n"), &[OLD; 3].join("\n")] {
            let error = Secrets::parse(text).unwrap_err();
            assert!(!error.contains("letmein") && !error.contains(OLD), "{error}");
        }
        assert!(Secrets::parse(&format!("  {OLD}\r\n\n{NEW}")).is_ok());
    }
}
