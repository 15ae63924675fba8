//! The certificate of this node, and what it demands of others.
//!
//! The files are read again when they change. They replace the old ones only together, if they fit each
//! other and the node.
//!
//! A certificate without extended key usage may be a client's, so it brings no new node into a cluster.
//! Clusters that run with such certificates keep their members, also while they replace them one by one.

use super::Peers;
use log::{info, warn};
use raftkv_config::{Config, TlsConfig};
use raftkv_host::watched_files::WatchedFiles;
use raftkv_net::tls::{ChainEnd, PemFile, TlsCredentials, TlsMode};
use raftkv_net::{ConnId, Entrance, Net};
use raftkv_protocol::binary::hello::{Refused, RefusedCode};
use raftkv_raft::{NodeId, node_id, number};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// From here on, the node warns of the end of its certificate.
const WARNS_BEFORE_END: Duration = Duration::from_secs(14 * DAY_SECONDS);
const LACKS_KEY_USAGE: &str =
    "has no extended key usage, and a node's needs serverAuth and clientAuth";
const DAY_SECONDS: u64 = 24 * 60 * 60;

pub struct Certificates {
    config: TlsConfig,
    /// The node's name, which the certificate must have.
    name: String,
    files: WatchedFiles,
    end: ChainEnd,
    /// Whether the certificate in use has the extension.
    has_extended_key_usage: bool,
    /// Why other nodes would refuse the certificate in use when this node dials them.
    unfit_to_dial: Option<String>,
    /// The names of the nodes that have shown a certificate with extended key usage to this process.
    with_key_usage: BTreeSet<String>,
    /// Why the newest files are not in use.
    trouble: Option<String>,
}

impl Certificates {
    /// `None`: this node speaks no TLS. `is_member`: its disk says that it belongs to a cluster.
    ///
    /// # Errors
    ///
    /// Says which file is wrong, or that they do not fit each other.
    pub fn open(
        config: &Config,
        is_member: bool,
        net: &mut Net,
        now: Instant,
    ) -> Result<Option<Self>, String> {
        let Some(tls) = config.tls.clone() else { return Ok(None) };
        let paths = vec![tls.ca.clone(), tls.certificate.clone(), tls.key.clone()];
        // A node that need not dial with TLS may start with a certificate for servers only, and warns.
        // So may a member: others dial it, and it may have run with that certificate for a long time.
        let may_start_unfit =
            is_member || config.members.len() <= 1 || tls.peers != TlsMode::Required;
        let mut certificates = Certificates {
            files: WatchedFiles::open(paths, now),
            config: tls,
            name: config.name.clone(),
            end: ChainEnd { at: Duration::ZERO, ca: None },
            has_extended_key_usage: false,
            unfit_to_dial: may_start_unfit.then(String::new),
            with_key_usage: BTreeSet::new(),
            trouble: None,
        };
        certificates.use_them(net)?;
        Ok(Some(certificates))
    }

    /// Uses new files for new connections. Existing ones stay as they are.
    pub fn look(&mut self, net: &mut Net, now: Instant) {
        if !self.files.have_changed(now) {
            return;
        }
        self.trouble = self.use_them(net).err();
        match self.trouble {
            None => info!("new certificates are in use for new connections"),
            // A certificate that is not valid yet becomes so without a change of its file.
            Some(_) => self.files.forget(),
        }
    }

    /// Refuses files that are good for less than those in use.
    fn use_them(&mut self, net: &mut Net) -> Result<(), String> {
        let [ca, certificate, key] = self.files.contents()? else {
            unreachable!("there are three files");
        };
        let paths = &self.config;
        let certificate = PemFile::new(certificate, Some(&paths.certificate));
        let own = Some((certificate, PemFile::new(key, Some(&paths.key))));
        let credentials = TlsCredentials::of_files(&PemFile::new(ca, Some(&paths.ca)), own)?;
        credentials.judge_own(&self.name)?;
        let as_client = credentials.check_own_as_client().err();
        let unfit_to_dial = as_client.filter(|_| self.config.peers != TlsMode::Off).map(|why| {
            format!("{why}: a node needs clientAuth besides serverAuth to connect to other nodes")
        });
        if let (Some(why), None) = (&unfit_to_dial, &self.unfit_to_dial) {
            return Err(why.clone());
        }
        let has_extended_key_usage = credentials.has_extended_key_usage();
        if !has_extended_key_usage && self.config.peers != TlsMode::Off {
            if self.has_extended_key_usage {
                return Err(format!("the certificate {LACKS_KEY_USAGE}"));
            }
            warn!("this node's certificate {LACKS_KEY_USAGE}; without them no new node can join");
        }
        self.end = credentials.end_of_chain().ok_or("the certificate has no end")?;
        (self.has_extended_key_usage, self.unfit_to_dial) = (has_extended_key_usage, unfit_to_dial);
        net.use_tls(Arc::new(credentials), self.config.peers);
        Ok(())
    }

    /// When the certificate ends, or a CA that it depends on, since the Unix epoch.
    pub fn expires_at(&self) -> Duration {
        self.end.at
    }

    /// What an operator has to do something about. `unix_time`: now.
    pub fn trouble(&self, unix_time: Duration) -> Option<String> {
        let refused = self.trouble.as_ref().map(|what| {
            format!("its new certificates are not used, the old ones stay in use: {what}")
        });
        let all = [refused, self.expiry_warning(unix_time), self.unfit_to_dial.clone()];
        all.into_iter().flatten().reduce(|first, next| format!("{first}; {next}"))
    }

    fn expiry_warning(&self, unix_time: Duration) -> Option<String> {
        let left = self.end.at.saturating_sub(unix_time);
        if left >= WARNS_BEFORE_END {
            return None;
        }
        let what = match &self.end.ca {
            Some(name) => format!("the CA {name:?}, on which its certificate depends,"),
            None => "its certificate".to_owned(),
        };
        Some(match left.as_secs() / DAY_SECONDS {
            _ if left.is_zero() => format!("{what} has expired: others refuse new connections"),
            days => format!("{what} expires in {days} days: renew it"),
        })
    }
}

impl Peers {
    pub fn certificates(&self) -> Option<&Certificates> {
        self.certificates.as_ref()
    }

    /// Whether nodes have to prove their names with certificates.
    pub(super) fn demands_certificates(&self) -> bool {
        let modes = self.certificates.as_ref().map(|certificates| certificates.config.peers);
        modes == Some(TlsMode::Required)
    }

    /// Whether the other side has the certificate of the node that it claims to be, if it needs one.
    pub(super) fn judge_certificate(
        &mut self,
        net: &Net,
        conn: ConnId,
        (id, name): (NodeId, &str),
    ) -> Result<(), Refused> {
        if !self.demands_certificates() {
            return Ok(());
        }
        let judged = net.judge_node(conn, name).and_then(|()| {
            if net.has_extended_key_usage(conn) {
                // The certificate proves the name, also of a node that is only about to join.
                let certificates = self.certificates.as_mut().expect("it demands them");
                certificates.with_key_usage.insert(name.to_owned());
            } else if !self.may_lack_key_usage(id, name) {
                return Err(format!("its certificate {LACKS_KEY_USAGE}"));
            }
            Ok(())
        });
        judged.map_err(|what| Refused {
            code: RefusedCode::Tls,
            reason: format!("{} demands a certificate for {name}: {what}", self.identity.name),
        })
    }

    /// Whether a certificate without extended key usage is enough for this node.
    fn may_lack_key_usage(&self, id: NodeId, name: &str) -> bool {
        let Some(own) = &self.certificates else { return false };
        let is_known = self.names.get(&number(id)).is_some_and(|known| known == name);
        // A node that is still joining cannot know the members yet. A known name with an empty disk is
        // taken only where such certificates are the rule.
        let is_voter =
            self.membership.is_voter(node_id(self.identity.node, self.identity.incarnation));
        let belongs = self.membership.contains(id) || !is_voter || !own.has_extended_key_usage;
        is_known && belongs && !own.with_key_usage.contains(name)
    }

    /// Whether a client may talk on this connection, plain or encrypted as it is.
    pub fn judge_encryption(&self, net: &Net, conn: ConnId) -> Result<(), Refused> {
        let clients = self.certificates.as_ref().map(|certificates| certificates.config.clients);
        let reason = match (clients, net.is_encrypted(conn)) {
            // The Unix socket and `tls-port` have settings of their own.
            _ if net.entrance_of(conn) != Entrance::Tcp => return Ok(()),
            (Some(TlsMode::Required), false) => {
                "clients have to speak TLS here (cltraft --tls-ca, redis-cli --tls)"
            }
            (Some(TlsMode::Off), true) => "clients have to do without TLS here (--tls-clients off)",
            _ => return Ok(()),
        };
        Err(Refused { code: RefusedCode::Tls, reason: reason.to_owned() })
    }
}
