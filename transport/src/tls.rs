//! Mutual TLS, by rustls.
//!
//! `load.rs` and `pem.rs` read the certificates of this process. `trust.rs` decides how long the
//! certificate of a peer counts.

mod certificate;
#[cfg(feature = "tls")]
mod load;
#[cfg(feature = "tls")]
mod pem;
mod stream;
mod trust;

use std::error::Error;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use std::{fmt, io};

use futures_rustls::pki_types::{CertificateDer, ServerName};
use futures_rustls::rustls::client::verify_server_name;
use futures_rustls::rustls::server::ParsedCertificate;
use futures_rustls::rustls::{self, ClientConfig, ServerConfig};
use futures_rustls::{TlsAcceptor, TlsConnector, TlsStream};
use parking_lot::Mutex;
use quorate_core::Runtime;

use crate::address::{self, AddressText};
use crate::alarm::within;
use crate::socket::{End, Stream};
use stream::{Encrypted, Watched};

#[cfg(feature = "tls")]
pub use load::TlsError;
pub(crate) use stream::Activity;
pub(crate) use trust::Trust;

/// The certificates of one process, for the field `tls` of [`rpc::Config`](crate::rpc::Config) and
/// [`tcp::Config`](crate::tcp::Config).
///
/// The side that dials checks that the certificate is valid for the host in the address. The side
/// that accepts checks that the authority has signed the certificate. A `Tcp` also checks it
/// against the host that its own table has for the node in the hello.
///
/// A connection ends when the certificate of its peer expires. In the minute before, a client moves
/// its calls to a new connection, which gets the renewed certificate of the peer.
///
/// ```text
/// handshake ---- trusted ----+---- retiring: no new requests ----+ the connection ends
///                            a minute before                     the certificate expires
/// ```
///
/// A connection that begins within the last minute does not retire, because the next one would get
/// the same certificate.
///
/// Clones share the certificates, and only clones are equal. `Tls::from_pem` has an example.
#[derive(Clone)]
pub struct Tls {
    shared: Arc<Shared>,
}

struct Shared {
    sides: Mutex<Arc<Sides>>,
    /// The number of calls of [`Tls::renew`]. Connections read it in each turn, without the lock.
    renewals: AtomicU64,
}

struct Sides {
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
    /// `None` for configurations of the user: rustls does not show their verifiers.
    verify: Option<Verify>,
}

/// Checks the chain of a peer as a handshake does. A peer that was dialed has a name.
type Verify = Box<
    dyn Fn(&[CertificateDer<'_>], Option<&ServerName<'_>>) -> Result<(), rustls::Error>
        + Send
        + Sync,
>;

/// A connection after the handshake of TLS.
pub(crate) struct Secured {
    pub(crate) stream: Stream,
    pub(crate) trust: Trust,
    pub(crate) activity: Activity,
}

impl Tls {
    /// Uses configurations of rustls 0.23, for example with another crypto provider or with lists
    /// of revoked certificates. A `Tcp` refuses peers without a certificate, whatever `server`
    /// allows.
    ///
    /// The feature `rustls-0_23-no-provider` adds this function without turning on a provider.
    #[cfg(feature = "rustls-0_23-no-provider")]
    #[must_use]
    pub fn from_rustls_0_23(client: Arc<ClientConfig>, server: Arc<ServerConfig>) -> Self {
        Self::new(Sides { client, server, verify: None })
    }

    fn new(sides: Sides) -> Self {
        let shared = Shared { sides: Mutex::new(Arc::new(sides)), renewals: AtomicU64::new(0) };
        Self { shared: Arc::new(shared) }
    }

    /// Replaces the certificates of this value and its clones. New connections use those of `with`.
    ///
    /// An open connection continues if `with` accepts the certificate of its peer. Otherwise it
    /// serves nothing further, and ends within `ping_interval`.
    ///
    /// Configurations of rustls check certificates only in a handshake. If `with` has such
    /// configurations, all connections are therefore made again. Running calls have a minute to
    /// finish.
    pub fn renew(&self, with: Self) {
        let sides = with.sides();
        *self.shared.sides.lock() = sides;
        self.shared.renewals.fetch_add(1, Ordering::SeqCst);
    }

    /// Runs the handshake, with the time `limit` for each of its two round trips. `dialed` is the
    /// address of the peer, if this side has dialed it.
    pub(crate) async fn handshake(
        &self,
        runtime: &impl Runtime,
        plain: Stream,
        dialed: Option<&str>,
        limit: Duration,
    ) -> Result<Secured, End> {
        let name = dialed.map(host).transpose()?;
        let mut trust = Trust::new(self, name.clone());
        let Sides { client, server, .. } = trust.sides();
        let activity = Activity::default();
        let plain = Watched::new(plain, activity.clone());
        let connector = TlsConnector::from(Arc::clone(client));
        let acceptor = TlsAcceptor::from(Arc::clone(server));
        let mut handshake = pin!(async {
            match name {
                Some(name) => connector.connect(name, plain).await.map(TlsStream::from),
                None => acceptor.accept(plain).await.map(TlsStream::from),
            }
        });
        let mut result = within(runtime, limit, &mut handshake).await;
        if result.is_none() && activity.take() {
            result = within(runtime, limit, &mut handshake).await;
        }
        let stream = result.ok_or(End::NoHello)??;
        trust.set_chain(runtime.now(), stream.get_ref().1.peer_certificates().unwrap_or_default());
        Ok(Secured { stream: Box::new(Encrypted(stream)), trust, activity })
    }

    fn sides(&self) -> Arc<Sides> {
        Arc::clone(&self.shared.sides.lock())
    }

    fn renewals(&self) -> u64 {
        self.shared.renewals.load(Ordering::SeqCst)
    }
}

/// Checks that `certificate` is valid for the host of one of `addresses`.
pub(crate) fn check_host(certificate: Option<&[u8]>, addresses: &AddressText) -> io::Result<()> {
    let der = certificate.ok_or(rustls::Error::NoCertificatesPresented).map_err(invalid)?.into();
    let found = ParsedCertificate::try_from(&der).map_err(invalid)?;
    let mut hosts = addresses.items().filter_map(|address| host(address).ok());
    if hosts.any(|host| verify_server_name(&found, &host).is_ok()) {
        return Ok(());
    }
    Err(invalid(format!("the certificate is not valid for {addresses}")))
}

/// Returns the name that the certificate of the peer at `address` must have. Certificates have no
/// zones, and have IPv4 addresses in their plain form.
fn host(address: &str) -> io::Result<ServerName<'static>> {
    let (host, _) = address::split(address.trim());
    match address::ip(host) {
        Some(ip) => Ok(ip.into()),
        None => ServerName::try_from(host.to_owned()).map_err(|_| {
            let address = address::redact(address);
            invalid(format!("no certificate can be valid for the host of `{address}`"))
        }),
    }
}

fn invalid(error: impl Into<Box<dyn Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

impl PartialEq for Tls {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.shared, &other.shared)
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
