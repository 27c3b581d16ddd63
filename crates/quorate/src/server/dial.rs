//! Makes the shared port of a host look like a private network to each part.
//!
//! The transport of a part runs on a runtime with this network. `connect` sends the preamble that
//! names the part, and `listen` registers with the host's router instead of opening a port.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use futures::AsyncWriteExt as _;
use futures::future::{BoxFuture, FutureExt as _};
use quorate_transport::any_runtime::{AnyListener, AnyNetwork, AnyRuntime, AnyStream};

use super::bootstrap::Hold;
use super::context::Context;
use super::preamble::{Channel, NAME_RULE, Origin, Preamble, Route, is_part_name};
use super::router::{NO_ADDRESS, PREAMBLE_WITHIN};
use super::tunnel;

/// The network of one channel: a part's peers, a part's clients, or the admin service.
pub(super) struct ChannelNetwork {
    runtime: AnyRuntime,
    route: Route,
    /// `None` in a client, which only dials.
    host: Option<Arc<Context>>,
    /// No connection is made until this is released.
    pub(super) hold: Option<Arc<Hold>>,
}

impl ChannelNetwork {
    pub(super) fn of_client(runtime: &AnyRuntime, route: Route) -> Self {
        Self { runtime: runtime.clone(), route, host: None, hold: None }
    }

    pub(super) fn of_host(host: &Arc<Context>, route: Route) -> Self {
        Self { host: Some(Arc::clone(host)), ..Self::of_client(&host.peer_runtime, route) }
    }

    async fn dial(&self, address: &str) -> io::Result<AnyStream> {
        if let Some(reason) = self.hold.as_ref().and_then(|hold| hold.reason()) {
            return Err(io::Error::other(format!("this part is held: {reason}")));
        }
        let preamble = Preamble { route: self.route.clone(), origin: self.origin()? };
        let mut stream = tunnel::connect(&self.runtime, address).await?;

        let exchange = async {
            stream.write_all(&preamble.encode()).await?;
            stream.flush().await?;
            preamble.check_answer(&mut stream).await
        };
        let timed_out = || io::Error::new(io::ErrorKind::TimedOut, "the port does not answer");
        self.runtime.within(PREAMBLE_WITHIN, exchange).await.ok_or_else(timed_out)??;

        // The part's handshake covers this hash, so a connection that was redirected to another
        // part fails.
        stream.route_hash = preamble.hash();
        Ok(stream)
    }

    /// Only peers must show where they come from.
    fn origin(&self) -> io::Result<Origin> {
        let Some(host) = self.host.as_ref().filter(|_| self.route.channel == Channel::Peers) else {
            return Ok(Origin::default());
        };
        let catalog = host.catalog.lock();
        let unjoined = || io::Error::other("this host has not joined a cluster");
        Ok(Origin {
            identity: catalog.identity.ok_or_else(unjoined)?,
            node: host.config.node.0,
            incarnation: catalog.incarnations.get(&self.route.part).copied().unwrap_or(u64::MAX),
        })
    }
}

impl AnyNetwork for ChannelNetwork {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<AnyStream>> {
        self.dial(address).boxed()
    }

    /// Registers with the router. Ignores the requested address, and returns the host's.
    fn listen(&self, _: SocketAddr) -> io::Result<(Box<dyn AnyListener>, SocketAddr)> {
        let host = self.host.as_ref().ok_or(io::ErrorKind::Unsupported)?;
        let routed = host.router.listen(self.route.clone(), self.hold.clone());
        Ok((Box::new(routed), host.address.unwrap_or(NO_ADDRESS)))
    }
}

/// Returns a runtime through which a remote client reaches `part` at the address of any host. Fails
/// if `part` is not a valid name.
#[doc(hidden)]
pub fn client_runtime(runtime: &AnyRuntime, part: &str) -> Result<AnyRuntime, &'static str> {
    if !is_part_name(part) {
        return Err(NAME_RULE);
    }
    let route = Route { channel: Channel::Clients, part: part.to_owned() };
    Ok(runtime.with_network(ChannelNetwork::of_client(runtime, route)))
}
