//! TLS for the ports for clients. No error quotes the content of a file.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_systems::Failure;
use quorate_transport::pem::{self, PemError};
use tokio::net::TcpStream;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{RootCertStore, ServerConfig};
use tokio_rustls::server::TlsStream;
use tracing::{info, warn};

use crate::Arguments;

/// The certificates in use. New connections get changed files within a second.
pub(crate) struct Tls {
    acceptor: Mutex<TlsAcceptor>,
    refusal_reported_at: Mutex<Option<Instant>>,
}

#[derive(Clone, PartialEq)]
struct Files {
    certificate: PemFile,
    key: PemFile,
    authorities: Option<PemFile>,
}

#[derive(Clone, PartialEq)]
struct PemFile {
    path: PathBuf,
    /// The content, or the reason why the file is unreadable.
    bytes: Result<Vec<u8>, String>,
}

impl Tls {
    /// Loads the files, and keeps reloading them. Returns `None` if the arguments name none.
    pub(crate) fn start(arguments: &Arguments) -> Result<Option<Arc<Self>>, Failure> {
        let (Some(certificate), Some(key)) = (&arguments.cert_file, &arguments.key_file) else {
            return Ok(None);
        };
        let files = Files::read(certificate, key, arguments.trusted_ca_file.as_deref());

        let acceptor = Mutex::new(files.acceptor()?);
        let tls = Arc::new(Self { acceptor, refusal_reported_at: Mutex::default() });
        tokio::spawn(keep_reloading(Arc::downgrade(&tls), files));
        Ok(Some(tls))
    }

    /// Runs the handshake. Returns `None` if it fails, and reports why a client was refused.
    pub(super) async fn accept(&self, stream: TcpStream) -> Option<TlsStream<TcpStream>> {
        let client = stream.peer_addr().ok()?;
        let acceptor = self.acceptor.lock().clone();
        let error = match timeout(HANDSHAKE_TIMEOUT, acceptor.accept(stream)).await.ok()? {
            Ok(stream) => return Some(stream),
            Err(error) => error,
        };

        // Other errors mean that the caller has left, as a probe of the TCP port does.
        if error.kind() == ErrorKind::InvalidData && self.may_report_refusal() {
            let reason = error.to_string();
            let remedy = if reason.contains("UnsupportedCertVersion") { VERSION_1 } else { "" };
            warn!("the TLS handshake with {client} has failed: {reason}{remedy}");
        }
        None
    }

    /// Keeps a client that retries without a pause from flooding the log.
    fn may_report_refusal(&self) -> bool {
        let mut reported_at = self.refusal_reported_at.lock();
        if reported_at.is_some_and(|at| at.elapsed() < REPORT_INTERVAL) {
            return false;
        }
        *reported_at = Some(Instant::now());
        true
    }
}

async fn keep_reloading(tls: Weak<Tls>, mut known: Files) {
    loop {
        sleep(RELOAD_INTERVAL).await;
        let former = known.clone();
        let Ok(files) = spawn_blocking(move || former.read_again()).await else { return };
        let Some(tls) = tls.upgrade() else { return };
        if files == known {
            continue;
        }

        // A certificate may be replaced before its key. The next change then completes the pair.
        match files.acceptor() {
            Ok(acceptor) => {
                *tls.acceptor.lock() = acceptor;
                info!("the certificates for clients were reloaded");
            }
            Err(error) => warn!("the former certificates stay in use: {error}"),
        }
        known = files;
    }
}

impl Files {
    fn read(certificate: &Path, key: &Path, authorities: Option<&Path>) -> Self {
        Self {
            certificate: PemFile::read(certificate),
            key: PemFile::read(key),
            authorities: authorities.map(PemFile::read),
        }
    }

    fn read_again(&self) -> Self {
        let authorities = self.authorities.as_ref().map(|file| file.path.as_path());
        Self::read(&self.certificate.path, &self.key.path, authorities)
    }

    fn acceptor(&self) -> Result<TlsAcceptor, Failure> {
        #[expect(deprecated, reason = "the crates use `ring` too, which builds without cmake")]
        let provider = Arc::new(ring::default_provider());
        let mut verifier = WebPkiClientVerifier::no_client_auth();
        if let Some(file) = &self.authorities {
            let roots = file.roots()?.into();
            let provider = Arc::clone(&provider);
            verifier = WebPkiClientVerifier::builder_with_provider(roots, provider).build()?;
        }

        let chain = self.certificate.parse(pem::certificates)?;
        let key = self.key.parse(pem::private_key)?;
        let config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(verifier);
        let mut config = config.with_single_cert(chain, key).map_err(|error| {
            let certificate = self.certificate.path.display();
            format!("cannot use {certificate} with {}: {error}", self.key.path.display())
        })?;
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(TlsAcceptor::from(Arc::new(config)))
    }
}

impl PemFile {
    fn read(path: &Path) -> Self {
        let bytes = std::fs::read(path).map_err(|error| error.to_string());
        Self { path: path.to_owned(), bytes }
    }

    fn roots(&self) -> Result<RootCertStore, Failure> {
        let name = self.path.display();
        let mut roots = RootCertStore::empty();
        for certificate in self.parse(pem::certificates)? {
            roots.add(certificate).map_err(|error| format!("{name}: {error}"))?;
        }

        let mut keys = roots.roots.iter().map(|root| &root.subject_public_key_info);
        if keys.any(|key| key.windows(P_521.len()).any(|bytes| bytes == P_521)) {
            warn!(
                "{name} has an authority with a P-521 key, whose clients cannot connect: use a key \
                 of RSA, P-256 or P-384"
            );
        }
        Ok(roots)
    }

    fn parse<T>(&self, read: fn(&[u8]) -> Result<T, PemError>) -> Result<T, Failure> {
        if self.bytes.is_err() && pem::may_be_content(&self.path) {
            return Err("cannot read a file for TLS: give its path, and not its content".into());
        }
        let name = self.path.display();
        let bytes = self.bytes.as_ref().map_err(|error| format!("cannot read {name}: {error}"))?;
        Ok(read(bytes).map_err(|error| format!("cannot use {name}: {error}"))?)
    }
}

const VERSION_1: &str = "; the certificate has X.509 version 1: issue it again with an extension, \
                         such as extendedKeyUsage=clientAuth";

/// The object identifier 1.3.132.0.35 in DER. `ring` lacks this curve.
const P_521: &[u8] = &[0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x23];

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
