//! Makes the settings from PEM texts. Mistakes that every peer would refuse are named here, and not
//! at the first connection.

use std::sync::Arc;
use std::time::Duration;

use futures_rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use futures_rustls::rustls::client::WebPkiServerVerifier;
use futures_rustls::rustls::client::danger::ServerCertVerifier;
use futures_rustls::rustls::crypto::{CryptoProvider, ring};
use futures_rustls::rustls::server::danger::ClientCertVerifier;
use futures_rustls::rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use futures_rustls::rustls::{self, ClientConfig, NamedGroup, RootCertStore, ServerConfig};
use thiserror::Error;
use x509_parser::certificate::X509Certificate;
use x509_parser::x509::X509Version;

use super::certificate::{self, Date};
use super::identities::{ChainVerifier, Identities};
use super::{Sides, Tls, TlsError, Verify, pem};

/// A mistake in one certificate of a text.
#[derive(Debug, Error)]
#[error("certificate {} of {count} {flaw}", index + 1)]
struct ChainError {
    index: usize,
    count: usize,
    flaw: Flaw,
}

#[derive(Clone, Copy, Debug, Error)]
enum Flaw {
    #[error("is not a valid X.509 certificate")]
    Malformed,
    #[error("belongs to the key, so the chain is in the wrong order; put it first")]
    NotFirst,
    #[error("expired at {0}; renew it")]
    Expired(Date),
    #[error("is not valid before {0}; check the clock of this machine")]
    NotYetValid(Date),
    #[error("has X.509 version {0}; issue one of version 3, with a subject alternative name")]
    Version(u32),
    #[error("is that of an authority (CA:TRUE); let the authority issue one for this process")]
    Authority,
}

#[derive(Debug, Error)]
enum KeyError {
    #[error("{}", pem::PemError::Key)]
    Unsupported,
    #[error("the key belongs to another certificate")]
    Foreign,
}

impl Tls {
    /// Makes the settings for TLS 1.3, in which both sides show a certificate.
    ///
    /// `authority` has the certificates that this process trusts. Their dates are not checked.
    /// `certificate` is its own, followed by any intermediate ones. It must name the host by which
    /// peers reach this process, or have the names that [`in_domain`](Self::in_domain) lists. It
    /// must be valid for clients and for servers if the process is both, as each `Tcp` is.
    ///
    /// Each argument is DER, or PEM in UTF-8 or in UTF-16 with a byte-order mark. PEM may have any
    /// line ends or none, and comments between its blocks. A damaged block is an error.
    ///
    /// A signature that ring cannot check, or a broken name constraint, is no error: peers with
    /// other settings may accept it. With the feature `tracing`, an event warns of it.
    ///
    /// **The feature `tls` turns on the provider `ring` of rustls for the whole program.** If the
    /// program also has the default provider, its own `ClientConfig::builder()` panics. Call
    /// `CryptoProvider::install_default` first, or use the feature `rustls-0_23-no-provider`.
    ///
    /// Source: Josefsson and Leonard, "Textual Encodings of PKIX, PKCS, and CMS Structures"
    /// (RFC 7468, 2015), section 2.
    ///
    /// # Errors
    ///
    /// [`TlsError`] names the argument that cannot be used.
    ///
    /// # Examples
    ///
    /// A real program reads its three texts from files. This one makes them with the crate `rcgen`.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// use quorate_transport::rpc::{Client, Config, Request, Server};
    /// use quorate_transport::{Tls, Tokio};
    /// use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
    ///
    /// #[tokio::main]
    /// async fn main() -> Result<(), Box<dyn std::error::Error>> {
    ///     let mut params = CertificateParams::default();
    ///     params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    ///     params.distinguished_name.push(DnType::CommonName, "root");
    ///     let authority = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;
    ///     let key = KeyPair::generate()?;
    ///     let params = CertificateParams::new(["127.0.0.1".to_owned()])?;
    ///     let certificate = params.signed_by(&key, &authority)?;
    ///
    ///     let mut config = Config::default();
    ///     config.tls = Some(Tls::from_pem(
    ///         authority.pem().as_bytes(),
    ///         certificate.pem().as_bytes(),
    ///         key.serialize_pem().as_bytes(),
    ///     )?);
    ///
    ///     let service = |request: Request| async move {
    ///         if request.certificate.is_some() { "verified" } else { "anonymous" }
    ///     };
    ///     let address = "127.0.0.1:0".parse()?;
    ///     let server = Server::with_config(Tokio, address, service, config.clone())?;
    ///     let client = Client::with_config(Tokio, server.address(), config);
    ///     assert_eq!(client.call("hello", Duration::from_secs(5)).await?.body, "verified");
    ///     Ok(())
    /// }
    /// ```
    pub fn from_pem(authority: &[u8], certificate: &[u8], key: &[u8]) -> Result<Self, TlsError> {
        let tls = Self::parse_pem(authority, certificate, key, None)?;

        // The role of this process is unknown here, so only the flaws for all roles are reported.
        #[cfg(feature = "tracing")]
        if let Err(error) = tls.check_own(false)
            && let Some(reason) = super::error::flaw_of_issuer(&error)
        {
            tracing::warn!(reason, "peers refuse the certificate of this process");
        }
        Ok(tls)
    }

    /// Like [`from_pem`](Self::from_pem), for a caller that has warnings of its own.
    pub(super) fn parse_pem(
        authority: &[u8],
        certificate: &[u8],
        key: &[u8],
        identities: Option<Identities>,
    ) -> Result<Self, TlsError> {
        let provider = Arc::new(provider());
        let authorities =
            pem::certificates(authority).map_err(|it| TlsError::Authority(it.into()))?;
        let roots = Arc::new(roots_of(&authorities).map_err(|it| TlsError::Authority(it.into()))?);
        let chain =
            pem::certificates(certificate).map_err(|it| TlsError::Certificate(it.into()))?;
        let key = pem::private_key(key).map_err(|error| TlsError::Key(error.into()))?;
        check_identity(&chain, &key, &authorities, &provider)?;

        let servers = WebPkiServerVerifier::builder_with_provider(roots.clone(), provider.clone());
        let servers = servers.build().map_err(|error| TlsError::Authority(error.into()))?;
        let algorithms = provider.signature_verification_algorithms;
        let servers: Arc<dyn ServerCertVerifier> = match identities {
            Some(_) => Arc::new(ChainVerifier { roots: roots.clone(), algorithms }),
            None => servers,
        };
        let clients = WebPkiClientVerifier::builder_with_provider(roots, provider.clone());
        let clients = clients.build().map_err(|error| TlsError::Authority(error.into()))?;
        let verify = Some(verifier(servers.clone(), clients.clone()));
        let versions = &[&rustls::version::TLS13];
        let configure = || {
            let client = ClientConfig::builder_with_provider(provider.clone())
                .with_protocol_versions(versions)?
                .dangerous()
                .with_custom_certificate_verifier(servers)
                .with_client_auth_cert(chain.clone(), key.clone_key())?;
            let mut server = ServerConfig::builder_with_provider(provider)
                .with_protocol_versions(versions)?
                .with_client_cert_verifier(clients)
                .with_single_cert(chain, key)?;
            // A resumed session would outlive its certificates.
            server.send_tls13_tickets = 0;
            Ok::<_, rustls::Error>(Sides {
                client: client.into(),
                server: server.into(),
                verify,
                identities,
            })
        };
        configure().map(Self::new).map_err(|error| TlsError::Key(error.into()))
    }
}

/// Prefers X25519. The first choice of rustls is P-384, with which a burst of handshakes overloads
/// a machine. The other groups stay, for peers that need them.
#[expect(deprecated, reason = "ring lacks post-quantum keys, but builds without cmake")]
pub(super) fn provider() -> CryptoProvider {
    let mut provider = ring::default_provider();
    provider.kx_groups.sort_by_key(|group| group.name() != NamedGroup::X25519);
    provider
}

fn roots_of(authorities: &[CertificateDer<'_>]) -> Result<RootCertStore, ChainError> {
    let count = authorities.len();
    let mut roots = RootCertStore::empty();
    for (index, root) in authorities.iter().enumerate() {
        roots.add(root.clone()).map_err(|_| ChainError { index, count, flaw: Flaw::Malformed })?;
    }
    Ok(roots)
}

/// Checks that `key` belongs to the first certificate, and that peers can accept `chain`.
fn check_identity(
    chain: &[CertificateDer<'_>],
    key: &PrivateKeyDer<'_>,
    authorities: &[CertificateDer<'_>],
    provider: &CryptoProvider,
) -> Result<(), TlsError> {
    let count = chain.len();
    let refuse = |index, flaw| TlsError::Certificate(ChainError { index, count, flaw }.into());
    let mut parsed = Vec::new();
    for (index, der) in chain.iter().enumerate() {
        parsed.push(certificate::parse(der).ok_or_else(|| refuse(index, Flaw::Malformed))?);
    }
    match find_owner(&parsed, key, provider).map_err(|error| TlsError::Key(error.into()))? {
        0 => {}
        index => return Err(refuse(index, Flaw::NotFirst)),
    }
    let now = Duration::from_secs(UnixTime::now().as_secs());
    if let Some((index, flaw)) = find_flaw_on_path(&parsed, authorities, now) {
        return Err(refuse(index, flaw));
    }
    if parsed[0].is_ca() {
        return Err(refuse(0, Flaw::Authority));
    }
    ParsedCertificate::try_from(&chain[0]).map_err(|error| TlsError::Certificate(error.into()))?;
    Ok(())
}

/// Returns the position of the certificate that `key` belongs to.
fn find_owner(
    chain: &[X509Certificate<'_>],
    key: &PrivateKeyDer<'_>,
    provider: &CryptoProvider,
) -> Result<usize, KeyError> {
    let key = provider.key_provider.load_private_key(key.clone_key());
    let key = key.map_err(|_| KeyError::Unsupported)?;
    let public_key = key.public_key().ok_or(KeyError::Unsupported)?;
    chain.iter().position(|it| *it.public_key().raw == *public_key).ok_or(KeyError::Foreign)
}

/// Follows the issuers from the first certificate, and returns a flaw with its position. Peers
/// ignore the certificates that they do not need, such as the root or an expired cross-signature.
fn find_flaw_on_path(
    chain: &[X509Certificate<'_>],
    authorities: &[CertificateDer<'_>],
    now: Duration,
) -> Option<(usize, Flaw)> {
    let roots: Vec<_> = authorities.iter().filter_map(|der| certificate::parse(der)).collect();
    let mut index = 0;
    // The bound ends a circle of issuers.
    for _ in chain {
        if let Some(flaw) = find_flaw(&chain[index], now) {
            return Some((index, flaw));
        }
        let issuer = chain[index].issuer.as_raw();
        if roots.iter().any(|root| root.subject.as_raw() == issuer) {
            return None;
        }
        let is_intermediate = |it: &X509Certificate<'_>| {
            it.subject.as_raw() == issuer && it.issuer.as_raw() != issuer
        };
        let issuers = (1..chain.len()).filter(|other| is_intermediate(&chain[*other]));
        // `false < true`: an issuer without a flaw is preferred.
        index = issuers.min_by_key(|other| find_flaw(&chain[*other], now).is_some())?;
    }
    None
}

fn find_flaw(certificate: &X509Certificate<'_>, now: Duration) -> Option<Flaw> {
    let not_before = Date(certificate.validity.not_before);
    let not_after = Date(certificate.validity.not_after);
    if certificate.version != X509Version::V3 {
        // The field counts from 0.
        Some(Flaw::Version(certificate.version.0.saturating_add(1)))
    } else if now > not_after.unix_duration() {
        Some(Flaw::Expired(not_after))
    } else if now + CLOCK_SKEW_MAX < not_before.unix_duration() {
        Some(Flaw::NotYetValid(not_before))
    } else {
        None
    }
}

/// Returns the checks of a handshake, for the peers of open connections.
fn verifier(servers: Arc<dyn ServerCertVerifier>, clients: Arc<dyn ClientCertVerifier>) -> Verify {
    Box::new(move |chain, name| {
        let (own, issuers) = chain.split_first().ok_or(rustls::Error::NoCertificatesPresented)?;
        let now = UnixTime::now();
        match name {
            Some(name) => servers.verify_server_cert(own, issuers, name, &[], now).map(drop),
            None => clients.verify_client_cert(own, issuers, now).map(drop),
        }
    })
}

/// A new certificate may begin after the present time of this machine. It then works a little
/// later, so it must not stop the process from starting.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(3600);
