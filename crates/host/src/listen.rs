//! Sets up the network of a node: its port, its certificates, and the gate that admits its peers.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::Arc;

use futures::future::{BoxFuture, FutureExt as _, pending, ready};
use quorate_core::Runtime as _;
use quorate_transport::any_runtime::{AnyListener, AnyNetwork, AnyRuntime, AnyStream};
use quorate_transport::tcp;

use crate::gate::PeerGate;
use crate::security::Security;
use crate::trials::own_program;
use crate::{Config, Environment, StartError};

/// Opens the port. Returns the node's environment, and the future that runs its connections.
#[doc(hidden)]
pub fn listen(
    config: &Config,
    protocol: &str,
    runtime: AnyRuntime,
) -> Result<(Environment, BoxFuture<'static, ()>), StartError> {
    let address = config.check(protocol)?;
    let failed = |source| StartError::Listen { address: address.to_owned(), source };
    let resolved = address.to_socket_addrs().map_err(failed)?.next();
    let resolved = resolved.ok_or_else(|| failed(io::Error::other("the name has no address")))?;

    // The generation must grow with each start, so that peers prefer the newer connection.
    let generation = runtime.wall_millis() << 16;
    let mut settings = tcp::Config::new(config.node, resolved, [].into(), generation);
    settings.cluster = HELLO_NUMBER;
    let security = load_security(config)?;
    let settings = security.secure(settings);

    let gate = Arc::new(PeerGate::new(config.node, protocol, &config.cluster));
    if config.has_trials {
        let binary = config.program.unwrap_or_else(|| own_program(&runtime));
        gate.peers.lock().own_binary = Some(binary);
    }

    let network = if config.is_local { runtime.with_network(NoNetwork) } else { runtime.clone() };
    let (tcp, sockets) =
        tcp::gated(network, settings, gate.clone()).map_err(|error| failed(error.source))?;
    let environment = Environment::new(config, runtime.clone(), security.clone(), tcp, gate);
    environment.set_peers(&config.peers);

    // A host does the following once for all its parts.
    if config.part.is_none() {
        // A standalone node owns its runtime, so this task ends with the node.
        runtime.spawn(security.keep_reloading(runtime.clone()));
        if config.listen.is_none() {
            let warning = tcp::loopback_warning(config.node, &config.peers, resolved);
            environment.set_warning("listen", warning);
        }
    }
    Ok((environment, sockets.boxed()))
}

fn load_security(config: &Config) -> Result<Security, StartError> {
    #[cfg(feature = "tls")]
    if let Some(tls) = &config.tls {
        return Ok(Security::load(tls, &[&config.node.to_string()])?);
    }
    Ok(config.part.as_ref().map(|part| part.security().clone()).unwrap_or_default())
}

/// The network of [`Config::local`], which makes and accepts no connection.
struct NoNetwork;

impl AnyNetwork for NoNetwork {
    fn connect<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<AnyStream>> {
        ready(Err(io::ErrorKind::Unsupported.into())).boxed()
    }

    fn listen(&self, address: SocketAddr) -> io::Result<(Box<dyn AnyListener>, SocketAddr)> {
        Ok((Box::new(Self), address))
    }
}

impl AnyListener for NoNetwork {
    fn accept(&self) -> BoxFuture<'_, io::Result<(AnyStream, SocketAddr)>> {
        pending().boxed()
    }
}

/// Identifies this crate in the handshake, so that other users of the transport are refused. The
/// final digit is the version of the format in `gate.rs`.
const HELLO_NUMBER: u64 = u64::from_le_bytes(*b"quorhst1");
