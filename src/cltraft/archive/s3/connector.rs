//! Gives `ureq` our resolver, because a static program cannot call `getaddrinfo`, and our TLS.

use super::early_answers::EarlyAnswers;
use raftkv_net::tls::{PemFile, StoreTls, StoreTrust, TlsStream, Verification};
use raftkv_net::{ResolverConfig, resolve_blocking};
use std::fmt;
use std::io::{self, Read, Write};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use ureq::config::Config;
use ureq::http::Uri;
use ureq::unversioned::resolver::{ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::{
    Buffers, ConnectProxyConnector, ConnectionDetails, Connector, Either, LazyBuffers, NextTimeout,
    TcpConnector, Transport, TransportAdapter,
};
use ureq::{Agent, Error};

const RESOLVE_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) fn agent(config: Config, tls: TlsConnector) -> Agent {
    let socket = ConnectProxyConnector::default().chain(TcpConnector::default());
    let connector = socket.chain(EarlyAnswers).chain(tls);
    Agent::with_parts(config, connector, OwnResolver)
}

fn host_of(uri: &Uri) -> &str {
    uri.host().unwrap_or_default().trim_matches(['[', ']'])
}

#[derive(Debug)]
struct OwnResolver;

impl Resolver for OwnResolver {
    fn resolve(&self, uri: &Uri, _: &Config, _: NextTimeout) -> Result<ResolvedSocketAddrs, Error> {
        let port =
            uri.port_u16().unwrap_or(if uri.scheme_str() == Some("https") { 443 } else { 80 });
        let until = Instant::now() + RESOLVE_TIMEOUT;
        let found = resolve_blocking(host_of(uri), port, &ResolverConfig::default(), until);
        let mut addresses = self.empty();
        for address in found.map_err(io::Error::other)? {
            // It takes sixteen.
            let _ = addresses.try_push(address);
        }
        Ok(addresses)
    }
}

/// Clones share their settings, which are made for the first connection that needs them.
#[derive(Clone)]
pub(super) struct TlsConnector {
    ca_file: Option<String>,
    settings: Arc<OnceLock<Result<StoreTls, String>>>,
}

impl TlsConnector {
    /// It trusts the CAs in `ca_file`, or else those of the system and the public ones.
    pub fn new(ca_file: Option<String>) -> Self {
        TlsConnector { ca_file, settings: Arc::default() }
    }

    fn read_settings(&self) -> Result<StoreTls, String> {
        let mut trust = StoreTrust { cas: Vec::new(), verification: Verification::ChainAndName };
        if let Some(file) = &self.ca_file {
            trust.add_pem(&PemFile::read(file.as_ref())?)?;
        } else {
            trust.cas.extend(rustls_native_certs::load_native_certs().certs);
            trust.cas.extend_from_slice(webpki_root_certs::TLS_SERVER_ROOT_CERTS);
        }
        StoreTls::new(trust, None, &[])
    }
}

impl<In: Transport> Connector<In> for TlsConnector {
    type Out = Either<In, TlsTransport>;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        chained: Option<In>,
    ) -> Result<Option<Self::Out>, Error> {
        let Some(transport) = chained else { return Ok(None) };
        if !details.needs_tls() || transport.is_tls() {
            return Ok(Some(Either::A(transport)));
        }
        let settings = self.settings.get_or_init(|| self.read_settings());
        let settings = settings.as_ref().map_err(|why| io::Error::other(why.clone()))?;
        let socket: Box<dyn Transport> = Box::new(transport);
        let mut socket = TransportAdapter::new(socket, details.current_time.clone());
        socket.set_timeout(details.timeout);
        let mut stream =
            settings.connect(socket, host_of(details.uri)).map_err(io::Error::other)?;
        stream.shake_hands()?;
        let config = details.config;
        let buffers = LazyBuffers::new(config.input_buffer_size(), config.output_buffer_size());
        Ok(Some(Either::B(TlsTransport { buffers, stream })))
    }
}

pub(super) struct TlsTransport {
    buffers: LazyBuffers,
    stream: TlsStream<TransportAdapter>,
}

impl Transport for TlsTransport {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), Error> {
        self.stream.socket_mut().set_timeout(timeout);
        self.stream.write_all(&self.buffers.output()[..amount])?;
        Ok(self.stream.flush()?)
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, Error> {
        self.stream.socket_mut().set_timeout(timeout);
        let amount = self.stream.read(self.buffers.input_append_buf())?;
        self.buffers.input_appended(amount);
        Ok(amount > 0)
    }

    fn is_open(&mut self) -> bool {
        self.stream.socket_mut().get_mut().is_open()
    }

    fn is_tls(&self) -> bool {
        true
    }
}

impl fmt::Debug for TlsConnector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TlsConnector")
    }
}

impl fmt::Debug for TlsTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TlsTransport")
    }
}
