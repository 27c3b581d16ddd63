//! The port of a node, with its gate and its certificates.

use std::io;
use std::net::ToSocketAddrs as _;
use std::sync::Arc;

use futures::future::{BoxFuture, FutureExt as _};
#[cfg(feature = "tls")]
use quorate_transport::{Certificates, CertificatesError};
use quorate_transport::{Tokio, tcp};

use crate::environment::wall_millis;
use crate::gate::PeerGate;
use crate::{Config, Environment, StartError};

/// Opens the port. Returns the future that runs all sockets.
pub(crate) fn listen(
    config: &Config,
    protocol: &str,
) -> Result<(Environment, BoxFuture<'static, ()>), StartError> {
    let address = config.check(protocol)?;
    let failed = |source| StartError::Listen { address: address.to_owned(), source };
    let found = address.to_socket_addrs().map_err(failed)?.next();
    let found = found.ok_or_else(|| failed(io::Error::other("the name has no address")))?;

    let generation = wall_millis() << 16;
    let mut settings = tcp::Config::new(config.node, found, [].into(), generation);
    settings.cluster = HELLO_NUMBER;
    #[cfg(feature = "tls")]
    let certificates = load_certificates(config)?;
    #[cfg(feature = "tls")]
    if let Some(certificates) = &certificates {
        settings.tls = Some(certificates.tls.clone());
    }

    let gate = Arc::new(PeerGate::new(config.node, protocol, &config.cluster));
    let (tcp, sockets) =
        tcp::gated(Tokio, settings, gate.clone()).map_err(|error| failed(error.source))?;
    let environment = Environment::new(config.node, tcp, gate);
    environment.set_peers(&config.peers);

    if config.listen.is_none() {
        environment.set_warning("listen", tcp::loopback_warning(config.node, &config.peers, found));
    }
    #[cfg(feature = "tls")]
    if let Some(certificates) = certificates {
        environment.set_warning("certificates", certificates.warning());
        tokio::spawn(keep_reloading(Arc::new(certificates), environment.clone()));
    }
    Ok((environment, sockets.boxed()))
}

#[cfg(feature = "tls")]
fn load_certificates(config: &Config) -> Result<Option<Certificates>, StartError> {
    let Some(tls) = &config.tls else { return Ok(None) };
    match Certificates::load(tls.clone(), vec![tls.name_of(config.node)]) {
        Ok(certificates) => Ok(Some(certificates)),
        Err(CertificatesError::Invalid { key, reason }) => Err(StartError::Invalid { key, reason }),
        Err(CertificatesError::File { path, source }) => {
            Err(StartError::Open { path, source: source.into() })
        }
    }
}

#[cfg(feature = "tls")]
async fn keep_reloading(certificates: Arc<Certificates>, environment: Environment) {
    loop {
        tokio::time::sleep(certificates.interval()).await;
        let files = Arc::clone(&certificates);
        _ = tokio::task::spawn_blocking(move || files.reload()).await;
        environment.set_warning("certificates", certificates.warning());
    }
}

/// Every hello has this number, so that other users of the transport are refused. Its digit is
/// the version of the credentials.
const HELLO_NUMBER: u64 = u64::from_le_bytes(*b"quorhst1");
