//! Tokens in place of passwords, as clients of etcd send them with each call.
//!
//! A token is the user's password, encrypted with a key that follows from the password's hash. A node
//! decrypts it and compares hashes, so it is valid at every node until that password is removed. The
//! cluster stores only the hash, so nothing that it shows or backs up is enough to make a token. A
//! token alone only lets its holder test guesses, and each costs more than with the hash.

use super::hash_password;
use raftkv_kv::{User, Users, hex};
use raftkv_util::base64;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;

/// The longest password for which there is a token, in bytes. The token must fit into an HTTP header.
pub const TOKEN_PASSWORD_BYTES_MAX: usize = 4 * 1024;

/// What is authenticated besides the name: no other HMAC of this program begins so.
const KEY_MEANING: &str = "raftkv: the key for tokens of ";
/// Passwords are padded to a multiple of this many bytes, so that tokens do not show their length.
const PADDED_BYTES: usize = 32;
/// The first byte of the padding. Zeros follow it.
const PADDING: u8 = 0x80;

/// The token for a password that the caller has verified. `None`: the password is too long.
pub fn seal_token(name: &str, user: &User, password: &[u8]) -> Option<String> {
    let password = if user.needs_no_password() { b"" } else { password };
    if password.len() > TOKEN_PASSWORD_BYTES_MAX {
        return None;
    }
    let mut sealed = [password, &[PADDING]].concat();
    sealed.resize(sealed.len().next_multiple_of(PADDED_BYTES), 0);
    let key = sealing_key(name, user, &hex(&hash_password(password)));
    key.seal_in_place_append_tag(nonce(), Aad::empty(), &mut sealed).ok()?;
    Some(format!("{}.{name}", base64::encode(&sealed)))
}

/// The user whose token that is. The inverse of [`seal_token`].
pub fn open_token<'a>(users: &'a Users, token: &'a str) -> Option<(&'a str, &'a User)> {
    let (sealed, name) = token.split_once('.')?;
    let user = users.get(name).filter(|user| user.is_on())?;
    let sealed = base64::decode(sealed.as_bytes())?;
    let holds_password = |hash: String| {
        let (key, mut bytes) = (sealing_key(name, user, &hash), sealed.clone());
        let Ok(padded) = key.open_in_place(nonce(), Aad::empty(), &mut bytes) else { return false };
        let end = padded.iter().rposition(|byte| *byte == PADDING).unwrap_or(0);
        hex(&hash_password(&padded[..end])) == hash
    };
    let of_nopass = user.needs_no_password().then(|| hex(&hash_password(b"")));
    user.passwords().chain(of_nopass).any(holds_password).then_some((name, user))
}

fn sealing_key(name: &str, user: &User, hash: &str) -> LessSafeKey {
    // A user that was deleted and made again is another one.
    let message = format!("{KEY_MEANING}{name} {}", user.created_at());
    let bytes = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, hash.as_bytes()), message.as_bytes());
    LessSafeKey::new(UnboundKey::new(&AES_256_GCM, bytes.as_ref()).expect("SHA-256 has 256 bits"))
}

/// A key follows from one password and encrypts nothing else, so the nonce may be fixed.
fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftkv_kv::{Command, Machine, UsersChange};
    use raftkv_raft::{Entry, Payload};

    fn users(changes: &[(&str, &str)]) -> Users {
        let mut machine = Machine::default();
        for (index, (name, rules)) in (1..).zip(changes) {
            let change = Command::Users(UsersChange::Set { name, rules: rules.as_bytes() });
            let payload = Payload::Command(change.to_bytes().into());
            machine.apply(&Entry { term: 1, index, payload }).expect("a command");
        }
        machine.users().clone()
    }

    fn rule(password: &[u8]) -> String {
        format!("on #{}", hex(&hash_password(password)))
    }

    fn token(users: &Users, password: &[u8]) -> Option<String> {
        seal_token("me", users.get("me").unwrap(), password)
    }

    #[test]
    fn a_token_is_valid_as_long_as_its_user_has_its_password() {
        let (one, two) = (rule(b"one"), rule(b"two"));
        let token = token(&users(&[("me", &two), ("me", &one)]), b"one").unwrap();
        for (changes, is_valid) in [
            (&[("me", &*two), ("me", &one)][..], true),
            (&[("me", &one)], true),
            (&[("me", &two)], false),
            (&[("me", &one), ("me", "off")], false),
            (&[("me", "on nopass")], false),
            // It was deleted, and somebody made it again.
            (&[("other", &one), ("me", &one)], false),
        ] {
            assert_eq!(open_token(&users(changes), &token).is_some(), is_valid, "{changes:?}");
        }
        let renamed = token.replace(".me", ".other");
        assert_eq!(open_token(&users(&[("other", &one)]), &renamed), None);
    }

    #[test]
    fn the_hash_is_not_enough_to_make_a_token() {
        let users = users(&[("me", &rule(b"one"))]);
        let (user, hash) = (users.get("me").unwrap(), hash_password(b"one"));
        for guess in [&b""[..], &hash, hex(&hash).as_bytes()] {
            let mut sealed = [guess, &[PADDING]].concat();
            let key = sealing_key("me", user, &hex(&hash));
            key.seal_in_place_append_tag(nonce(), Aad::empty(), &mut sealed).unwrap();
            assert_eq!(open_token(&users, &format!("{}.me", base64::encode(&sealed))), None);
        }
        for wrong in [".me", "me", "", "AAAA.me", "é.me"] {
            assert_eq!(open_token(&users, wrong), None, "{wrong}");
        }
    }

    #[test]
    fn any_password_up_to_the_limit_has_a_token() {
        for length in [0, 1, 31, 32, 33, TOKEN_PASSWORD_BYTES_MAX] {
            for byte in [0, PADDING, b'.'] {
                let password = vec![byte; length];
                let users = users(&[("me", &rule(&password))]);
                assert!(open_token(&users, &token(&users, &password).unwrap()).is_some());
            }
        }
        assert_eq!(token(&users(&[("me", "on")]), &[0; TOKEN_PASSWORD_BYTES_MAX + 1]), None);
    }

    #[test]
    fn the_token_of_a_user_without_a_password_ends_when_it_gets_one() {
        let open = users(&[("me", "on nopass")]);
        let token = token(&open, b"anything").unwrap();
        assert!(open_token(&open, &token).is_some());
        assert_eq!(open_token(&users(&[("me", "on nopass"), ("me", &rule(b"one"))]), &token), None);
        assert_eq!(open_token(&users(&[("me", "on")]), &token), None);
    }
}
