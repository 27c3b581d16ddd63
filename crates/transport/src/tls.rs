//! Mutual TLS, by rustls.
//!
//! `load.rs` and `pem.rs` read the certificates of this process. `trust.rs` decides how long the
//! certificate of a peer counts. `domain.rs` has the names of nodes, and `renewals.rs` the times at
//! which connections are made again.

mod certificate;
mod domain;
mod error;
#[cfg(feature = "tls")]
pub(crate) mod files;
#[cfg(feature = "tls")]
mod identities;
#[cfg(feature = "tls")]
mod load;
#[cfg(feature = "tls")]
mod member_name;
#[cfg(feature = "tls")]
pub mod pem;
mod renewals;
#[cfg(feature = "tls")]
pub(crate) mod revocations;
mod stage;
mod stream;
mod trust;

use std::error::Error;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::SystemTime;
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
use crate::socket::{End, Settings, Stream};
use certificate::{exact_names, not_after};
use renewals::Schedule;
use stream::{Encrypted, Watched};

pub(crate) use domain::{Domain, check_name};
pub use error::TlsError;
pub(crate) use error::explain;
pub use stage::TlsStage;
pub(crate) use stream::{Activity, peek};
pub(crate) use trust::Trust;

/// The certificates of one process, for the field `tls` of [`rpc::Config`](crate::rpc::Config) and
/// [`tcp::Config`](crate::tcp::Config).
///
/// The side that dials checks that the certificate is valid for the host in the address. The side
/// that accepts checks that the authority has signed the certificate. A `Tcp` also checks it
/// against the host that its own table has for the node in the hello. With
/// [`in_domain`](Self::in_domain), identities are names that do not depend on addresses.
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
/// Clones share the certificates, but each has its own domain and stage. Only clones with the same
/// domain and stage are equal. `Tls::from_pem` has an example.
///
/// The side that refuses a connection counts it and logs the reason. The dialer gets an error with
/// the likely cause, and its calls end as `NotSent`. Connections close with `close_notify`, unless
/// their socket is full.
///
/// # Invariants
///
/// - No error and no `Debug` output contains a private key.
#[derive(Clone)]
pub struct Tls {
    shared: Arc<Shared>,
    domain: Option<Domain>,
    stage: TlsStage,
}

struct Shared {
    sides: Mutex<Arc<Sides>>,
    /// The number of calls of [`Tls::renew`]. Connections read it in each turn, without the lock.
    renewals: AtomicU64,
    schedule: Schedule,
    /// Apart from `sides`, so that each changes even if the files of the other are invalid.
    #[cfg(feature = "tls")]
    revocations: Mutex<Arc<revocations::Revocations>>,
}

struct Sides {
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
    /// `None` for configurations of the user: rustls does not show their verifiers.
    verify: Option<Verify>,
    #[cfg(feature = "tls")]
    identities: Option<identities::Identities>,
}

impl Sides {
    /// Returns the names that count for the first certificate of `chain`.
    fn names(&self, chain: &[CertificateDer<'_>]) -> Vec<String> {
        let Some(der) = chain.first() else { return Vec::new() };
        #[cfg(feature = "tls")]
        if let Some(identities) = &self.identities {
            return identities.names(der);
        }
        exact_names(der)
    }

    /// Applies the label `member` of the identities to a peer. Returns whether the peer has called,
    /// so that its host is still unchecked.
    #[cfg(feature = "tls")]
    fn check_member(&self, chain: &[CertificateDer<'_>], dialed: Option<&str>) -> io::Result<bool> {
        let members = self.identities.as_ref().map_or_default(|it| it.members());
        if members.is_empty() {
            return Ok(false);
        }
        let Some(der) = chain.first().filter(|der| members.iter().any(|it| it.matches(der))) else {
            return Err(invalid(
                "the certificate has none of the names that are allowed for peers",
            ));
        };
        match dialed {
            Some(address) => {
                check_host(Some(der), &AddressText(address.to_owned())).map(|()| false)
            }
            None => Ok(true),
        }
    }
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
    /// The exact DNS names in the certificate of the peer.
    pub(crate) names: Arc<[String]>,
    /// Whether the certificate has yet to be checked against the address of the caller.
    pub(crate) awaits_address: bool,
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
        Self::new(Sides {
            client,
            server,
            verify: None,
            #[cfg(feature = "tls")]
            identities: None,
        })
    }

    fn new(sides: Sides) -> Self {
        let shared = Shared {
            sides: Mutex::new(Arc::new(sides)),
            renewals: AtomicU64::new(0),
            schedule: Schedule::default(),
            #[cfg(feature = "tls")]
            revocations: Mutex::default(),
        };
        Self { shared: Arc::new(shared), domain: None, stage: TlsStage::default() }
    }

    /// Returns these settings with exact DNS names below `domain` as identities, in place of hosts.
    /// Nodes on one host then cannot impersonate each other, and addresses may change.
    ///
    /// | side | requires of the certificate of its peer |
    /// |---|---|
    /// | [`Tcp`](crate::tcp::Tcp) | `n3.DOMAIN` for node 3, before a gate learns of the peer |
    /// | [`Client`](crate::rpc::Client) | `node.DOMAIN` |
    /// | [`Server`](crate::rpc::Server) | no name; **its service must check the [`names`]** |
    ///
    /// The names are subject alternative names, and are never resolved. Case does not matter.
    /// Wildcards never match, and the common name does not count. Nodes can share one certificate
    /// that has both `any-node.DOMAIN` and `*.DOMAIN`. The wildcard only satisfies rustls.
    ///
    /// # Errors
    ///
    /// [`TlsError::Domain`] if `domain` is no DNS name such as `orders.internal`.
    ///
    /// [`names`]: crate::rpc::Request::names
    pub fn in_domain(self, domain: &str) -> Result<Self, TlsError> {
        Ok(Self { domain: Some(Domain::parse(domain)?), ..self })
    }

    /// Returns these settings with another stage, to turn TLS on in a running cluster. Default:
    /// [`TlsStage::Require`].
    #[must_use]
    pub fn at_stage(self, stage: TlsStage) -> Self {
        Self { stage, ..self }
    }

    /// Replaces the certificates of this value and its clones. New connections use those of `with`.
    /// The domain and the stage do not change.
    ///
    /// An open connection continues if `with` accepts the certificate of its peer. Otherwise it
    /// serves nothing further, and ends within `ping_interval`.
    ///
    /// Configurations of rustls check certificates only in a handshake. If `with` has such
    /// configurations, all connections are therefore made again. Running calls have a minute to
    /// finish.
    ///
    /// # With a domain
    ///
    /// The open connections are made again one at a time, so a wrong certificate shows at once.
    /// Renew only after a change.
    ///
    /// - A `Tcp` renews one link every 200 ms. It uses the old connection until the new one is
    ///   established, and keeps trying if that one is refused. Frames that are in transit at the
    ///   switch may be lost. With configurations of rustls, the old one ends after a minute.
    /// - Clients and servers renew one connection every 20 ms. Running calls finish on the old
    ///   connection, and further ones wait for the new one.
    ///
    /// To replace the authority without a failed call, renew each process three times: with both
    /// authorities, with its new certificate, and with only the new authority. Begin a step when
    /// all processes have made their connections again, and the calls on the old ones have ended.
    pub fn renew(&self, with: Self) {
        let sides = with.sides();
        *self.shared.sides.lock() = sides;
        self.recheck_peers();
    }

    fn recheck_peers(&self) {
        self.shared.renewals.fetch_add(1, Ordering::SeqCst);
        self.shared.schedule.wake_all();
    }

    /// Returns the exact DNS names in the certificate of this process, in lower case and without
    /// wildcards. With configurations of rustls, the certificate is that of the client side.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        self.sides().names(&self.own_chain())
    }

    /// Returns the earliest end among the certificate of this process and its intermediate ones.
    /// Returns `None` if the client side of a configuration of rustls has no certificate.
    #[must_use]
    pub fn expires_at(&self) -> Option<SystemTime> {
        let chain = self.own_chain();
        let ends = chain.iter().filter_map(|der| not_after(der));
        SystemTime::UNIX_EPOCH.checked_add(ends.min()?.unix_duration())
    }

    /// Checks the certificate of this process as a peer with the same authorities would now: for a
    /// client, and with `is_server` also for a server. Call it before [`renew`](Self::renew), to
    /// find certificates that would lock this process out. Configurations of rustls always pass.
    #[cfg(feature = "tls")]
    fn check_own(&self, is_server: bool) -> Result<(), rustls::Error> {
        let sides = self.sides();
        let Some(verify) = &sides.verify else { return Ok(()) };
        let chain = self.own_chain();
        let name = self.names().into_iter().find_map(|name| ServerName::try_from(name).ok());
        let mut result = verify(&chain, None);
        if is_server && let Some(name) = name {
            result = result.and_then(|()| verify(&chain, Some(&name)));
        }
        result
    }

    #[cfg(feature = "tls")]
    fn set_revocations(&self, new: revocations::Revocations) {
        *self.shared.revocations.lock() = Arc::new(new);
        self.recheck_peers();
    }

    #[cfg(feature = "tls")]
    fn revocations(&self) -> Arc<revocations::Revocations> {
        Arc::clone(&self.shared.revocations.lock())
    }

    #[cfg(feature = "tls")]
    fn check_revocations(&self, chain: &[CertificateDer<'_>]) -> Result<(), rustls::Error> {
        if self.revocations().has_any(chain) {
            return Err(rustls::CertificateError::Revoked.into());
        }
        Ok(())
    }

    pub(crate) const fn stage(&self) -> TlsStage {
        self.stage
    }

    /// Runs the handshake, with a time limit for each of its two round trips. `dialed` is the
    /// address of the peer, if this side has dialed it.
    pub(crate) async fn handshake(
        &self,
        runtime: &impl Runtime,
        plain: Stream,
        dialed: Option<&str>,
        settings: &Settings,
    ) -> Result<Secured, End> {
        let limit = settings.handshake_timeout;
        let required = dialed.and_then(|_| self.name_of_acceptor(settings));
        let name = match &required {
            Some(name) => Some(ServerName::try_from(name.clone()).map_err(invalid)?),
            None => dialed.map(host).transpose()?,
        };
        let mut trust = Trust::new(self, name.clone(), settings.is_node);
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
        let stream = match result.ok_or(End::NoHello)? {
            Ok(stream) => Encrypted(stream),
            Err(error) if dialed.is_some() => {
                return Err(End::from(error).with_hint("the peer may not use TLS"));
            }
            Err(error) => return Err(error.into()),
        };
        let chain = stream.0.get_ref().1.peer_certificates().unwrap_or_default();
        // This also covers a resumed session, for which rustls calls no verifier.
        #[cfg(feature = "tls")]
        self.check_revocations(chain).map_err(invalid)?;
        #[cfg(feature = "tls")]
        let awaits_address = trust.sides().check_member(chain, dialed).map_err(refusal)?;
        #[cfg(not(feature = "tls"))]
        let awaits_address = false;
        let names = trust.sides().names(chain);
        trust.set_chain(runtime.now(), chain);
        // Rustls accepts wildcards, and checks no name if identities are mapped.
        if let Some(required) = &required {
            check_name(&names, required).map_err(End::Identity)?;
        }
        Ok(Secured {
            stream: Box::new(stream),
            trust,
            activity,
            names: names.into(),
            awaits_address,
        })
    }

    /// Returns the name that a dialer with `settings` requires, if there is a domain.
    fn name_of_acceptor(&self, settings: &Settings) -> Option<String> {
        let domain = self.domain.as_ref()?;
        match settings.peer {
            Some(node) if settings.is_node => Some(domain.node_name(node)),
            _ => Some(domain.server_name()),
        }
    }

    /// Returns the certificates that this process shows when it dials.
    fn own_chain(&self) -> Vec<CertificateDer<'static>> {
        let client = &self.sides().client;
        let algorithms = client.crypto_provider().signature_verification_algorithms;
        let own = client.client_auth_cert_resolver.resolve(&[], &algorithms.supported_schemes());
        own.map(|own| own.cert.clone()).unwrap_or_default()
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

/// Returns the end of a connection whose peer has a valid certificate with the wrong names.
pub(crate) fn refusal(reason: impl fmt::Display) -> End {
    End::Identity(reason.to_string())
}

fn invalid(error: impl Into<Box<dyn Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

impl PartialEq for Tls {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.shared, &other.shared)
            && self.domain == other.domain
            && self.stage == other.stage
    }
}

impl Eq for Tls {}

// `tcp::Config` has these traits without this feature. A panic cannot interrupt a renewal.
impl std::panic::UnwindSafe for Tls {}
impl std::panic::RefUnwindSafe for Tls {}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls")
            .field("domain", &self.domain)
            .field("stage", &self.stage)
            .finish_non_exhaustive()
    }
}

/// Refuses to serialize a configuration with TLS. With its private key, the output would be a
/// secret. Without it, the configuration that is read back would use plain text.
#[cfg(feature = "serde")]
pub(crate) const fn check_absent(tls: Option<&Tls>) -> Result<(), &'static str> {
    match tls {
        Some(_) => Err("`tls` has a private key: serialize a copy of the settings without it"),
        None => Ok(()),
    }
}
