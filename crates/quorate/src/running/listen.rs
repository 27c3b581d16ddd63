//! Sets up the network of a node: its port, its certificates, and the gate that admits its peers.

use std::io;
use std::net::ToSocketAddrs as _;
use std::sync::Arc;

use futures::future::{BoxFuture, FutureExt as _};
use quorate_core::Runtime as _;
use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::directory::StartError;
use quorate_transport::tcp;

use crate::running::environment::Network;
use crate::running::gate::PeerGate;
use crate::running::trials::own_program;
use crate::running::{Config, Environment};
use crate::server::security::Security;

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

    let (tcp, sockets) = tcp::gated(runtime.clone(), settings, gate.clone())
        .map_err(|error| failed(error.source))?;
    let environment = Environment::new(
        config,
        protocol,
        runtime.clone(),
        Network { security: security.clone(), tcp, gate },
    );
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

/// Identifies this crate in the handshake, so that other users of the transport are refused. The
/// final digit is the version of the format in `gate.rs`.
const HELLO_NUMBER: u64 = u64::from_le_bytes(*b"quorhst1");
