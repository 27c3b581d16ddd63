//! Sets up the connections of a core, and the gate that admits its peers.

use std::sync::Arc;

use futures::future::{BoxFuture, FutureExt as _};
use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::directory::StartError;
use quorate_transport::tcp;

use super::gate::PeerGate;
use super::trials::own_program;
use super::{CoreConfig, Environment};
use crate::server::NO_ADDRESS;

/// Returns the node's environment, and the future that runs its connections.
#[doc(hidden)]
pub fn listen(
    config: &CoreConfig,
    protocol: &str,
    runtime: AnyRuntime,
) -> Result<(Environment, BoxFuture<'static, ()>), StartError> {
    // The generation must grow with each start, so that peers prefer the newer connection.
    let generation = runtime.wall_millis() << 16;
    let mut settings = tcp::Config::new(config.node, NO_ADDRESS, [].into(), generation);
    settings.cluster = HELLO_NUMBER;
    let settings = config.part.security().secure(settings);

    let part = Some(config.part.downgrade());
    let gate = Arc::new(PeerGate::new(config.node, protocol, &config.cluster, part));
    if config.has_trials {
        let binary = config.program.unwrap_or_else(|| own_program(&runtime));
        gate.peers.lock().own_binary = Some(binary);
    }

    let (tcp, sockets) = tcp::gated(runtime.clone(), settings, gate.clone()).map_err(|error| {
        StartError::Listen { address: "the host".to_owned(), source: error.source }
    })?;
    let environment = Environment::new(config, protocol, runtime, tcp, gate);
    environment.set_peers(&config.peers);
    Ok((environment, sockets.boxed()))
}

/// Identifies this kind of part in the handshake, so that other users of the transport are refused.
/// The final digit is the version of the format in `gate.rs`.
const HELLO_NUMBER: u64 = u64::from_le_bytes(*b"quorhst1");
