//! Certificates and keys in PEM files, and what is wrong with those that cannot be used.
//!
//! Any of these files may hold a private key, if only by mistake. So no error quotes a file, and none
//! passes on the text of a parser's error, which would.

use super::credentials::in_words;
use super::der::SEQUENCE;
use raftkv_host::text_file::plain_string;
use raftkv_host::watched_files::read_file;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::borrow::Cow;
use std::path::Path;

const USABLE_KEYS: &str = "use ECDSA with P-256 or P-384, Ed25519, or RSA with 2048 to 4096 bits";
const ENCRYPTED: &str = "it is encrypted with a passphrase: decrypt it with 'openssl pkey'";

/// Text in a file that explains why it has no usable key.
const OTHER_KEY_FILES: [(&str, &str); 5] = [
    ("BEGIN ENCRYPTED PRIVATE KEY", ENCRYPTED),
    ("Proc-Type: 4,ENCRYPTED", ENCRYPTED),
    (
        "BEGIN OPENSSH PRIVATE KEY",
        "it is in OpenSSH's format: convert it with 'ssh-keygen -p -m PKCS8'",
    ),
    ("BEGIN DSA PRIVATE KEY", "DSA is not supported in TLS 1.3"),
    ("PUBLIC KEY-----", "it is a public key, and the private one is needed"),
];

/// Kinds of keys that cannot be used, by the object identifier in the key, with its tag and length.
const OTHER_KEY_KINDS: [(&[u8], &str); 9] = [
    (b"\x06\x05\x2b\x81\x04\x00\x23", "the curve P-521"),
    (b"\x06\x05\x2b\x81\x04\x00\x21", "the curve P-224"),
    (b"\x06\x05\x2b\x81\x04\x00\x0a", "the curve secp256k1"),
    (b"\x06\x09\x2b\x24\x03\x03\x02\x08\x01\x01", "a Brainpool curve"),
    (b"\x06\x07\x2a\x86\x48\xce\x3d\x01\x01", "a curve with explicit parameters"),
    (b"\x06\x03\x2b\x65\x71", "Ed448"),
    (b"\x06\x07\x2a\x86\x48\xce\x38\x04\x01", "DSA"),
    (b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0a", "an RSA-PSS key"),
    (b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01", ODD_RSA),
];
const ODD_RSA: &str = "an RSA key of this size or exponent";

/// The contents of a file, with the path that errors name. It has no `Debug`, which would show a key.
pub struct PemFile<'a> {
    bytes: Cow<'a, [u8]>,
    path: Option<&'a Path>,
}

impl<'a> PemFile<'a> {
    pub fn new(bytes: &'a [u8], path: Option<&'a Path>) -> Self {
        PemFile { bytes: bytes.into(), path }
    }

    pub fn read(path: &'a Path) -> Result<Self, String> {
        Ok(PemFile { bytes: read_file(path)?.into(), path: Some(path) })
    }

    /// `what` is the purpose of the file, such as "the key".
    pub(super) fn name(&self, what: &str) -> String {
        self.path.map_or(what.to_owned(), |path| format!("{what} {}", path.display()))
    }
}

/// A certificate chain and its key.
pub type OwnFiles<'a> = (PemFile<'a>, PemFile<'a>);

/// The error for a certificate and a key that are each usable, but not together.
pub(super) fn mismatch((certificate, key): &OwnFiles<'_>, error: rustls::Error) -> String {
    let (certificate, key) = (certificate.name("the certificate"), key.name("the key"));
    format!("{certificate} and {key} do not fit: {}", in_words(error))
}

/// At least one. `what` is the purpose of the file.
pub(super) fn certificates(
    what: &str,
    file: &PemFile<'_>,
) -> Result<Vec<CertificateDer<'static>>, String> {
    let (what, file) = (file.name(what), &*file.bytes);
    let text = tidy_pem(file);
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    let found =
        found.and_then(|it| if it.is_empty() { Err(pem::Error::NoItemsFound) } else { Ok(it) });
    found.map_err(|error| match error {
        pem::Error::NoItemsFound if text.contains("PRIVATE KEY-----") => {
            format!("{what}: it is a private key, and a certificate is needed")
        }
        error => format!("{what}: {}", pem_error(&error, file)),
    })
}

/// A key that the provider can sign with.
pub(super) fn key(
    file: &PemFile<'_>,
    provider: &CryptoProvider,
) -> Result<PrivateKeyDer<'static>, String> {
    let (what, file) = (file.name("the key"), &*file.bytes);
    let text = tidy_pem(file);
    let key =
        PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|error| {
            match OTHER_KEY_FILES.iter().find(|(sign, _)| text.contains(sign)) {
                Some((_, why)) => format!("{what}: {why}"),
                None => format!("{what}: {}", pem_error(&error, file)),
            }
        })?;
    if provider.key_provider.load_private_key(key.clone_key()).is_ok() {
        return Ok(key);
    }
    let has = |wanted: &[u8]| key.secret_der().windows(wanted.len()).any(|bytes| bytes == wanted);
    let kind = OTHER_KEY_KINDS.iter().find(|(identifier, _)| has(identifier));
    let kind =
        kind.map(|(_, name)| *name).or(matches!(key, PrivateKeyDer::Pkcs1(_)).then_some(ODD_RSA));
    Err(match kind {
        Some(kind) => format!("{what}: {kind} is not supported: {USABLE_KEYS}"),
        None => {
            format!("{what}: it is damaged, or of a kind that is not supported: {USABLE_KEYS}")
        }
    })
}

/// rustls would silently skip a part whose first line is indented, or follows the last line of another
/// part without a line end.
pub fn tidy_pem(file: &[u8]) -> String {
    let text = plain_string(file).replace("----------BEGIN", "-----\n-----BEGIN");
    text.lines().flat_map(|line| [line.trim(), "\n"]).collect()
}

fn pem_error(error: &pem::Error, file: &[u8]) -> &'static str {
    match error {
        pem::Error::NoItemsFound if file.first() == Some(&SEQUENCE) && !file.is_ascii() => {
            "it is binary (DER or PKCS #12): convert it to PEM with openssl"
        }
        pem::Error::NoItemsFound => "it has no such part in PEM (-----BEGIN ...)",
        pem::Error::MissingSectionEnd { .. } => "it ends before its -----END line",
        _ => "it is damaged: PEM has only base64 between its -----BEGIN and -----END lines",
    }
}
