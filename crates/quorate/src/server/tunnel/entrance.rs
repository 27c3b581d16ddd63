//! The server side that both tunnels share: passes each incoming stream to the host's router.

use std::net::{Ipv6Addr, SocketAddr};

use quorate_transport::any_runtime::AnyStream;
use quorate_transport::directory::StartError;

use crate::server::Host;
use crate::server::router::Callers;
use crate::server::start::check_protected;

#[derive(Clone, Debug)]
pub(super) struct Entrance {
    pub(super) host: Host,
}

impl Entrance {
    /// Fails unless the host requires TLS or trusts the network. Loopback is no exception here,
    /// because a proxy may expose the application's port.
    pub(super) fn new(host: &Host) -> Result<Self, StartError> {
        let context = &host.shared.context;
        check_protected(&context.config, &context.security, "the port of the service")?;
        Ok(Self { host: host.clone() })
    }

    pub(super) fn admit(&self, stream: impl Future<Output = Option<AnyStream>> + Send + 'static) {
        // A tower service does not know its caller's address. Invent a unique one, so that all
        // tunneled callers do not share one per-client limit.
        let context = &self.host.shared.context;
        let ip = Ipv6Addr::from_bits(DISCARD_PREFIX | u128::from(context.runtime.random()));
        context.router.admit(stream, SocketAddr::from((ip, 0)), Callers::All);
    }
}

/// `100::/64` belongs to no machine (RFC 6666).
const DISCARD_PREFIX: u128 = 0x0100 << 112;
