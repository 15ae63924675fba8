//! `cltraft certs`: a CA, and certificates for nodes and clients.

use super::command_line::tls::CertsPlan;
use super::commands::CliError;
use super::{Exit, complain};
use raftkv_net::tls::{IssuedCertificate, tidy_pem};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};
use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::{Duration, SystemTime};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// Clocks of other machines may be behind.
const VALID_BEFORE_NOW: Duration = DAY;
const NODE_DAYS: u32 = 365;
const CA_DAYS: u32 = 3650;
const CA_NAME: &str = "raftkv CA";

/// The hosts of certificates, by name. A client's certificate has none.
type HostsByName = BTreeMap<String, Vec<String>>;

pub fn make(plan: &CertsPlan, out: &mut dyn Write) -> Result<Exit, CliError> {
    let folder = &plan.folder;
    fs::create_dir_all(folder).map_err(|error| trouble(folder, &error))?;
    let ca = open_ca(folder, out)?;
    for (name, hosts) in wanted(plan, &issued(folder)?) {
        let params = params(&name, hosts).map_err(|error| refused(&name, &error))?;
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
            .map_err(|error| refused(&name, &error))?;
        let certificate = params.signed_by(&key, &ca).map_err(|error| refused(&name, &error))?;
        // A node that looks between the two writes finds that they do not fit, and looks again.
        write(folder, &format!("{name}-key.pem"), &key.serialize_pem(), 0o600, out)?;
        write(folder, &format!("{name}.pem"), &certificate.pem(), 0o644, out)?;
    }
    Ok(Exit::Done)
}

/// The certificates that earlier runs have written into the directory.
fn issued(folder: &Path) -> Result<HostsByName, CliError> {
    let read = |entry: io::Result<fs::DirEntry>| {
        let file = entry.ok()?.file_name();
        let name = file.to_str()?.strip_suffix(".pem")?;
        let found = IssuedCertificate::read(&fs::read(folder.join(&file)).ok()?)?;
        (found.issuer == CA_NAME && found.name == name).then_some((found.name, found.hosts))
    };
    Ok(fs::read_dir(folder).map_err(|error| trouble(folder, &error))?.filter_map(read).collect())
}

/// The name and the hosts of each certificate to write.
fn wanted(plan: &CertsPlan, issued: &HostsByName) -> Vec<(String, Vec<String>)> {
    let mut wanted = Vec::new();
    let (mut nodes, mut clients) = (plan.nodes.clone(), plan.clients.clone());
    if plan.has_default_names() {
        let is_named = |name: &String| plan.nodes.contains(name) || plan.clients.contains(name);
        for (name, hosts) in issued.iter().filter(|(name, _)| !is_named(name)) {
            let names = if hosts.is_empty() { &mut clients } else { &mut nodes };
            names.push(name.clone());
        }
    }
    for name in &nodes {
        let mut hosts = [name, "localhost", "127.0.0.1", "::1"].map(str::to_owned).to_vec();
        hosts.extend_from_slice(&plan.hosts);
        let mut earlier = issued.get(name).cloned().unwrap_or_default();
        earlier.retain(|host| !hosts.contains(host));
        if plan.hosts.is_empty() {
            hosts.extend(earlier);
        } else if !earlier.is_empty() {
            complain(&format!("note: {name}.pem is no longer for {}", earlier.join(", ")));
        }
        wanted.push((name.clone(), hosts));
    }
    wanted.extend(clients.into_iter().map(|name| (name, Vec::new())));
    wanted
}

/// The CA of the folder, or a new one.
fn open_ca(folder: &Path, out: &mut dyn Write) -> Result<Issuer<'static, KeyPair>, CliError> {
    let path = folder.join("ca-key.pem");
    let wrong = |error: &rcgen::Error| CliError::Input(format!("{}: {error}", path.display()));
    let params = ca_params();
    match fs::read(&path).map(|bytes| KeyPair::from_pem(&tidy_pem(&bytes))) {
        Ok(Ok(key)) => Ok(Issuer::new(params, key)),
        // The parser's error may quote the key.
        Ok(Err(_)) => Err(CliError::Input(format!(
            "{}: it is damaged, or no unencrypted key in PEM (-----BEGIN PRIVATE KEY-----)",
            path.display()
        ))),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            if folder.join("ca.pem").exists() {
                return Err(CliError::Input(format!(
                    "{} has ca.pem, but not its key: take another directory for a new CA",
                    folder.display()
                )));
            }
            let key =
                KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(|error| wrong(&error))?;
            let certificate = params.self_signed(&key).map_err(|error| wrong(&error))?;
            write(folder, "ca-key.pem", &key.serialize_pem(), 0o600, out)?;
            write(folder, "ca.pem", &certificate.pem(), 0o644, out)?;
            Ok(Issuer::new(params, key))
        }
        Err(error) => Err(trouble(&path, &error)),
    }
}

fn ca_params() -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, CA_NAME);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    be_valid_for(&mut params, CA_DAYS);
    params
}

fn params(name: &str, hosts: Vec<String>) -> Result<CertificateParams, rcgen::Error> {
    let is_node = !hosts.is_empty();
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    if is_node {
        params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
    }
    params.use_authority_key_identifier_extension = true;
    be_valid_for(&mut params, NODE_DAYS);
    Ok(params)
}

fn be_valid_for(params: &mut CertificateParams, days: u32) {
    let now = SystemTime::now();
    params.not_before = (now - VALID_BEFORE_NOW).into();
    params.not_after = (now + DAY * days).into();
}

/// The file gets its name when all of it is written.
fn write(
    folder: &Path,
    name: &str,
    text: &str,
    mode: u32,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    let (path, new) = (folder.join(name), folder.join(format!("{name}.new")));
    let written = || {
        let mut options = OpenOptions::new();
        let mut file = options.write(true).create(true).truncate(true).mode(mode).open(&new)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&new, &path)
    };
    written().map_err(|error| trouble(&path, &error))?;
    writeln!(out, "{}", path.display()).map_err(CliError::Output)
}

fn trouble(path: &Path, error: &io::Error) -> CliError {
    CliError::Input(format!("{}: {error}", path.display()))
}

fn refused(name: &str, error: &rcgen::Error) -> CliError {
    CliError::Input(format!("no certificate can be made for '{name}': {error}"))
}
