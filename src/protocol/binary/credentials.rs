//! What two nodes without a common secret show each other after their hellos.
//!
//! Every process draws a key pair, and appends the public key to its `Hello` and `Welcome`. The node
//! that has dialled signs both payloads. So a node that has once found a key at a member's address
//! recognises that process when it dials.
//!
//! A password travels encrypted, under a key that follows from its hash and from both payloads. The
//! receiver has the hash, so it can decrypt the password and check it. The hash alone, as `ACL LIST` and
//! backups have it, is no proof.

use super::hello::{HelloReply, Refused};
use super::message::NewerKind;
use super::proof::{Greetings, NONCE_BYTES};
use crate::acl::hash_password;
use raftkv_kv::PasswordHash;
use raftkv_util::codec::{Malformed, Reader, put_blob, put_list, put_u8, read_list};
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use ring::digest::{Digest, SHA256, digest};
use ring::hmac;
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};

/// The longest payload between the hellos and the end of the handshake.
pub const CREDENTIALS_BYTES_MAX: usize = 8 * 1024;
/// The longest password that a node can prove.
const PROVED_PASSWORD_BYTES_MAX: usize = 1024;
/// Two of each file with passwords. This also bounds the guesses of one connection.
const SEALED_PASSWORDS_MAX: usize = 4;
/// Passwords are padded to a multiple of this, which hides their length.
const PADDED_BYTES: usize = 128;

const CREDENTIALS: u8 = NewerKind::Credentials as u8;
const ACCEPTED: u8 = NewerKind::Accepted as u8;

pub type PublicKey = [u8; 32];

/// The key pair of this process.
pub struct ProcessKey(Ed25519KeyPair);

impl ProcessKey {
    pub fn from_seed(seed: &[u8; 32]) -> Self {
        ProcessKey(Ed25519KeyPair::from_seed_unchecked(seed).expect("any 32 bytes are a seed"))
    }

    /// Appends the public key and a nonce to the payload of a `Hello` or a `Welcome`.
    pub fn append(&self, out: &mut Vec<u8>, nonce: &[u8; NONCE_BYTES]) {
        out.extend_from_slice(self.0.public_key().as_ref());
        out.extend_from_slice(nonce);
    }
}

/// The key at the end of a `Hello` or a `Welcome`. `encode` writes the fields before it.
pub fn appended_key(payload: &[u8], encode: impl FnOnce(&mut Vec<u8>)) -> Option<PublicKey> {
    let mut before = Vec::new();
    encode(&mut before);
    let (key, rest) = payload.get(before.len()..)?.split_first_chunk()?;
    (rest.len() >= NONCE_BYTES).then_some(*key)
}

/// A handshake between its hellos and its end.
#[derive(Debug)]
pub struct Exchange {
    pub greetings: Greetings,
    pub awaits: AwaitedProof,
}

/// The next message of the other side.
#[derive(Debug, Clone, Copy)]
pub enum AwaitedProof {
    /// That of the cluster's secret.
    Secret,
    Credentials {
        key: PublicKey,
    },
    /// Whether the node that has dialled accepts this one.
    Acceptance {
        key: PublicKey,
        is_proved: bool,
    },
}

#[derive(Debug, PartialEq, Eq)]
pub enum ExchangeMessage {
    Credentials(NodeCredentials),
    Accepted,
    Refused(Refused),
}

#[derive(Debug, PartialEq, Eq)]
pub struct NodeCredentials {
    signature: Vec<u8>,
    sealed_passwords: Vec<Vec<u8>>,
}

impl ExchangeMessage {
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            ExchangeMessage::Credentials(credentials) => {
                put_u8(out, CREDENTIALS);
                put_blob(out, &credentials.signature);
                put_list(out, &credentials.sealed_passwords, |out, sealed| put_blob(out, sealed));
            }
            ExchangeMessage::Accepted => put_u8(out, ACCEPTED),
            ExchangeMessage::Refused(refused) => HelloReply::Refused(refused.clone()).encode(out),
        }
    }

    pub fn decode(payload: &[u8]) -> Result<Self, Malformed> {
        match payload {
            [CREDENTIALS, rest @ ..] => NodeCredentials::decode(rest).map(Self::Credentials),
            [ACCEPTED] => Ok(Self::Accepted),
            _ => match HelloReply::decode(payload)? {
                HelloReply::Refused(refused) => Ok(Self::Refused(refused)),
                HelloReply::Welcome(_) => Err(Malformed("credentials: another message came first")),
            },
        }
    }
}

impl NodeCredentials {
    pub fn new<'a>(
        greetings: &Greetings,
        key: &ProcessKey,
        passwords: impl IntoIterator<Item = &'a [u8]>,
    ) -> Self {
        let transcript = transcript(greetings, greetings.has_dialled);
        let seal = |password: &[u8]| {
            let mut sealed = Vec::new();
            put_blob(&mut sealed, &password[..password.len().min(PROVED_PASSWORD_BYTES_MAX)]);
            sealed.resize(sealed.len().next_multiple_of(PADDED_BYTES), 0);
            let (key, nonce) = cipher(&hash_password(password), &transcript);
            key.seal_in_place_append_tag(nonce, Aad::empty(), &mut sealed).expect("it is short");
            sealed
        };
        NodeCredentials {
            signature: key.0.sign(transcript.as_ref()).as_ref().to_vec(),
            sealed_passwords: passwords.into_iter().map(seal).collect(),
        }
    }

    fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(bytes);
        let signature = reader.blob("signature")?.to_vec();
        let sealed_passwords = read_list(&mut reader, |it| Ok(it.blob("password")?.to_vec()))?;
        if sealed_passwords.len() > SEALED_PASSWORDS_MAX {
            return Err(Malformed("number of passwords"));
        }
        reader.finish("credentials: bytes after their end")?;
        Ok(NodeCredentials { signature, sealed_passwords })
    }

    /// Whether the other side of this connection has the private half of the key.
    pub fn is_signed_by(&self, greetings: &Greetings, key: &PublicKey) -> bool {
        let transcript = transcript(greetings, !greetings.has_dialled);
        UnparsedPublicKey::new(&ED25519, key).verify(transcript.as_ref(), &self.signature).is_ok()
    }

    /// Whether the other side knows the password behind one of the hashes.
    pub fn has_password(&self, greetings: &Greetings, hashes: &[PasswordHash]) -> bool {
        self.opens(greetings, hashes, |password, hash| hash_password(password) == *hash)
    }

    /// Whether the other side knows one of the hashes. This also holds for a password that was cut.
    pub fn has_hash(&self, greetings: &Greetings, hashes: &[PasswordHash]) -> bool {
        self.opens(greetings, hashes, |_, _| true)
    }

    fn opens(
        &self,
        greetings: &Greetings,
        hashes: &[PasswordHash],
        is_right: impl Fn(&[u8], &PasswordHash) -> bool,
    ) -> bool {
        let transcript = transcript(greetings, !greetings.has_dialled);
        let opens = |mut sealed: Vec<u8>, hash| {
            let (key, nonce) = cipher(hash, &transcript);
            let Ok(plain) = key.open_in_place(nonce, Aad::empty(), &mut sealed) else {
                return false;
            };
            Reader::new(plain).blob("password").is_ok_and(|password| is_right(password, hash))
        };
        self.sealed_passwords.iter().any(|it| hashes.iter().any(|hash| opens(it.clone(), hash)))
    }
}

fn transcript(greetings: &Greetings, by_dialler: bool) -> Digest {
    digest(&SHA256, &greetings.authenticated(by_dialler))
}

/// The transcript has the sender's nonce and role, so a key encrypts only one text.
fn cipher(hash: &PasswordHash, transcript: &Digest) -> (LessSafeKey, Nonce) {
    let key = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, hash), transcript.as_ref());
    let key = UnboundKey::new(&CHACHA20_POLY1305, key.as_ref()).expect("both have 32 bytes");
    (LessSafeKey::new(key), Nonce::assume_unique_for_key([0; 12]))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn greetings(welcome: u8, has_dialled: bool) -> Greetings {
        Greetings { hello: vec![1], welcome: vec![welcome], has_dialled }
    }

    fn public(key: &ProcessKey) -> PublicKey {
        let mut payload = vec![7];
        key.append(&mut payload, &[0; NONCE_BYTES]);
        appended_key(&payload, |out| out.push(7)).unwrap()
    }

    #[test]
    fn credentials_hold_for_one_key_one_connection_and_one_direction() {
        let (key, hashes) = (ProcessKey::from_seed(&[1; 32]), [hash_password(b"new")]);
        let sent = NodeCredentials::new(&greetings(2, true), &key, [&b"old"[..], b"new"]);
        let here = greetings(2, false);
        assert!(sent.is_signed_by(&here, &public(&key)) && sent.has_password(&here, &hashes));
        assert!(!sent.is_signed_by(&here, &public(&ProcessKey::from_seed(&[2; 32]))));
        assert!(!sent.has_hash(&here, &[hash_password(b"other")]));
        for elsewhere in [greetings(3, false), greetings(2, true)] {
            assert!(!sent.is_signed_by(&elsewhere, &public(&key)));
            assert!(!sent.has_hash(&elsewhere, &hashes));
        }
    }

    #[test]
    fn the_hash_without_the_whole_password_is_no_password() {
        let (key, long) = (ProcessKey::from_seed(&[1; 32]), [b'a'; CREDENTIALS_BYTES_MAX]);
        let sent =
            NodeCredentials::new(&greetings(2, true), &key, [&long[..]; SEALED_PASSWORDS_MAX]);
        let (here, hashes) = (greetings(2, false), [hash_password(&long)]);
        assert!(sent.has_hash(&here, &hashes) && !sent.has_password(&here, &hashes));
        let (message, mut bytes) = (ExchangeMessage::Credentials(sent), Vec::new());
        message.encode(&mut bytes);
        assert!(bytes.len() <= CREDENTIALS_BYTES_MAX);
        assert_eq!(ExchangeMessage::decode(&bytes), Ok(message));
        (0..bytes.len()).for_each(|end| assert!(ExchangeMessage::decode(&bytes[..end]).is_err()));
    }
}
