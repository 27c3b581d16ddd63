//! Mutual TLS, by rustls.
//!
//! The side that dials checks that the certificate is valid for the host in the address. The side
//! that accepts checks that the authority has signed the certificate. A `Tcp` also checks it
//! against the host that its own table has for the node in the hello.

use std::error::Error;
use std::sync::Arc;
use std::{fmt, io};

use bytes::Bytes;
use futures_rustls::pki_types::pem::PemObject as _;
use futures_rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use futures_rustls::rustls::client::verify_server_name;
use futures_rustls::rustls::crypto::ring;
use futures_rustls::rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use futures_rustls::rustls::{self, ClientConfig, RootCertStore, ServerConfig};
use futures_rustls::{TlsAcceptor, TlsConnector, TlsStream};
use parking_lot::Mutex;
use thiserror::Error;

use crate::socket::Stream;

/// The certificates of one process, for the field `tls` of [`rpc::Config`](crate::rpc::Config) and
/// [`tcp::Config`](crate::tcp::Config).
///
/// Clones share the certificates, and only clones are equal.
#[derive(Clone)]
pub struct Tls {
    sides: Arc<Mutex<Sides>>,
}

type Sides = (TlsConnector, TlsAcceptor);

/// Why PEM texts cannot be used. Each variant names the argument to correct.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum TlsError {
    /// The authority has no certificate, or an invalid one.
    #[error("cannot use the certificate of the authority: {0}")]
    Authority(Box<dyn Error + Send + Sync>),
    /// There is no certificate of this process, or its PEM text is damaged.
    #[error("cannot use the certificate: {0}")]
    Certificate(Box<dyn Error + Send + Sync>),
    /// The private key is missing, encrypted or invalid, or it belongs to another certificate.
    #[error("cannot use the private key with this certificate: {0}")]
    Key(Box<dyn Error + Send + Sync>),
}

impl Tls {
    /// Makes the settings for TLS 1.3, in which both sides show a certificate.
    ///
    /// `authority` has the certificates that this process trusts. `certificate` is its own,
    /// followed by any intermediate ones. It must name the host by which peers reach this process,
    /// and be valid for clients and for servers if the process is both, as each `Tcp` is.
    ///
    /// # Errors
    ///
    /// [`TlsError`] names the argument that cannot be used.
    pub fn from_pem(authority: &[u8], certificate: &[u8], key: &[u8]) -> Result<Self, TlsError> {
        #[expect(deprecated, reason = "ring lacks post-quantum keys, but builds without cmake")]
        let provider = Arc::new(ring::default_provider());
        let mut roots = RootCertStore::empty();
        for root in certificates(authority).map_err(TlsError::Authority)? {
            roots.add(root).map_err(|error| TlsError::Authority(error.into()))?;
        }
        let roots = Arc::new(roots);
        let clients = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone());
        let clients = clients.build().map_err(|error| TlsError::Authority(error.into()))?;
        let chain = certificates(certificate).map_err(TlsError::Certificate)?;
        let parsed = ParsedCertificate::try_from(&chain[0]);
        parsed.map_err(|error| TlsError::Certificate(error.into()))?;
        let key = PrivateKeyDer::from_pem_slice(&clean(key));
        let key = key.map_err(|error| TlsError::Key(error.into()))?;
        let versions = &[&rustls::version::TLS13];
        let configure = || {
            let client = ClientConfig::builder_with_provider(provider.clone())
                .with_protocol_versions(versions)?
                .with_root_certificates(roots)
                .with_client_auth_cert(chain.clone(), key.clone_key())?;
            let mut server = ServerConfig::builder_with_provider(provider)
                .with_protocol_versions(versions)?
                .with_client_cert_verifier(clients)
                .with_single_cert(chain, key)?;
            // A resumed session would outlive its certificates.
            server.send_tls13_tickets = 0;
            Ok::<_, rustls::Error>(Self::new(client.into(), server.into()))
        };
        configure().map_err(|error| TlsError::Key(error.into()))
    }

    /// Uses configurations of rustls 0.23, for example with another crypto provider or with lists
    /// of revoked certificates. A `Tcp` refuses peers without a certificate, whatever `server`
    /// allows.
    #[cfg(feature = "rustls-0_23")]
    #[must_use]
    pub fn from_rustls_0_23(client: Arc<ClientConfig>, server: Arc<ServerConfig>) -> Self {
        Self::new(client, server)
    }

    fn new(client: Arc<ClientConfig>, server: Arc<ServerConfig>) -> Self {
        Self { sides: Arc::new(Mutex::new((client.into(), server.into()))) }
    }

    /// Replaces the certificates of this value and its clones. New connections use those of `with`,
    /// and open ones continue.
    pub fn renew(&self, with: Self) {
        let sides = with.sides.lock().clone();
        *self.sides.lock() = sides;
    }

    /// Returns the encrypted stream, and the certificate of the peer.
    pub(crate) async fn handshake(&self, plain: Stream, dialed: Option<&str>) -> Handshake {
        let (connector, acceptor) = self.sides.lock().clone();
        let stream: TlsStream<_> = match dialed {
            Some(address) => connector.connect(host(address)?, plain).await?.into(),
            None => acceptor.accept(plain).await?.into(),
        };
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let certificate = chain.first().map(|der| Bytes::copy_from_slice(der));
        Ok((Box::new(stream), certificate))
    }
}

type Handshake = io::Result<(Stream, Option<Bytes>)>;

/// Checks that `certificate` is valid for the host of one of `addresses`, which are separated by
/// commas.
pub(crate) fn check_host(certificate: Option<&[u8]>, addresses: &str) -> io::Result<()> {
    let der = certificate.ok_or(rustls::Error::NoCertificatesPresented).map_err(invalid)?.into();
    let found = ParsedCertificate::try_from(&der).map_err(invalid)?;
    let mut hosts = addresses.split(',').filter_map(|address| host(address).ok());
    if hosts.any(|host| verify_server_name(&found, &host).is_ok()) {
        return Ok(());
    }
    Err(invalid(format!("the certificate is not valid for {addresses}")))
}

/// Returns the host of `db.internal:7100`, `10.0.0.7:7100` or `[::1]:7100`.
fn host(address: &str) -> io::Result<ServerName<'static>> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).map_err(invalid)
}

fn invalid(error: impl Into<Box<dyn Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, Box<dyn Error + Send + Sync>> {
    let all = CertificateDer::pem_slice_iter(&clean(pem)).collect::<Result<Vec<_>, _>>()?;
    all.first().ok_or("there is no line `-----BEGIN CERTIFICATE-----`")?;
    Ok(all)
}

/// Removes byte-order marks, which joined files also have in the middle, and blanks around lines.
fn clean(pem: &[u8]) -> Vec<u8> {
    let text = String::from_utf8_lossy(pem).replace('\u{feff}', "");
    text.split(['\r', '\n']).map(str::trim).collect::<Vec<_>>().join("\n").into_bytes()
}

impl PartialEq for Tls {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.sides, &other.sides)
    }
}

impl Eq for Tls {}

// `tcp::Config` has these traits without this feature. A panic cannot interrupt a renewal.
impl std::panic::UnwindSafe for Tls {}
impl std::panic::RefUnwindSafe for Tls {}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").finish_non_exhaustive()
    }
}
