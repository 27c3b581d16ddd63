//! Makes the shared port of a host look like a private network to each part.
//!
//! A part runs the same transport code as a standalone node, on a runtime with this network.
//! `connect` sends the preamble that names the part, and `listen` registers with the host's router
//! instead of opening a port.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use futures::AsyncWriteExt as _;
use futures::future::{BoxFuture, FutureExt as _, select};
use quorate_core::{NodeId, Runtime as _};
use quorate_transport::any_runtime::{AnyListener, AnyNetwork, AnyRuntime, AnyStream};

use super::bootstrap::Hold;
use super::context::Context;
use super::preamble::{Channel, NAME_RULE, Preamble, is_part_name};
use super::router::{NO_ADDRESS, PREAMBLE_WITHIN, RouteListener};
use super::tunnel;

/// The network of one channel: a part's peers, a part's clients, or the admin service.
pub(super) struct ChannelNetwork {
    runtime: AnyRuntime,
    preamble: Preamble,
    /// `None` in a client, which only dials.
    host: Option<Arc<Context>>,
    /// No connection is made until this is released.
    pub(super) hold: Option<Arc<Hold>>,
    /// The addresses that the peers used when they ran standalone. These expect no preamble.
    pub(super) former_peers: BTreeMap<NodeId, String>,
    /// Whether this is the network of a main part's peers, which never get a preamble.
    pub(super) is_main: bool,
    /// The port that this part used when it ran standalone, and still listens on while it migrates.
    pub(super) former_port: Option<SocketAddr>,
}

/// Accepts connections both from the host's router and on the part's standalone port.
struct BothPorts {
    routed: RouteListener,
    former: Box<dyn AnyListener>,
    hold: Option<Arc<Hold>>,
}

impl ChannelNetwork {
    pub(super) fn of_client(runtime: &AnyRuntime, preamble: Preamble) -> Self {
        Self {
            runtime: runtime.clone(),
            preamble,
            host: None,
            hold: None,
            former_peers: BTreeMap::new(),
            is_main: false,
            former_port: None,
        }
    }

    pub(super) fn of_host(host: &Arc<Context>, preamble: Preamble) -> Self {
        Self { host: Some(Arc::clone(host)), ..Self::of_client(&host.peer_runtime, preamble) }
    }

    async fn dial(&self, address: &str) -> io::Result<AnyStream> {
        if let Some(reason) = self.hold.as_ref().and_then(|hold| hold.reason()) {
            return Err(io::Error::other(format!("this part is held: {reason}")));
        }
        let mut stream = tunnel::connect(&self.runtime, address).await?;
        if self.is_main || self.is_former_address(address) {
            return Ok(stream);
        }

        let exchange = async {
            stream.write_all(&self.preamble.encode()).await?;
            stream.flush().await?;
            self.preamble.check_answer(&mut stream).await
        };
        let timed_out = || io::Error::new(io::ErrorKind::TimedOut, "the port does not answer");
        self.runtime.within(PREAMBLE_WITHIN, exchange).await.ok_or_else(timed_out)??;

        // The part's handshake covers this hash, so a connection that was redirected to another
        // part fails.
        stream.route_hash = self.preamble.hash();
        Ok(stream)
    }

    fn is_former_address(&self, address: &str) -> bool {
        let mut addresses = self.former_peers.values().flat_map(|list| list.split(','));
        addresses.any(|former| former.trim() == address)
    }
}

impl AnyNetwork for ChannelNetwork {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<AnyStream>> {
        self.dial(address).boxed()
    }

    /// Registers with the router. Ignores the requested address, and returns that of the former
    /// port, or else the host's.
    fn listen(&self, _: SocketAddr) -> io::Result<(Box<dyn AnyListener>, SocketAddr)> {
        let host = self.host.as_ref().ok_or(io::ErrorKind::Unsupported)?;
        let routed = host.router.listen(self.preamble.clone(), self.hold.clone());
        let address = host.address.unwrap_or(NO_ADDRESS);
        let Some(port) = self.former_port else { return Ok((Box::new(routed), address)) };

        let (former, address) = host.runtime.listen(port).map_err(|error| {
            io::Error::new(error.kind(), format!("the former port {port} of the part: {error}"))
        })?;
        Ok((Box::new(BothPorts { routed, former, hold: self.hold.clone() }), address))
    }
}

impl AnyListener for BothPorts {
    fn accept(&self) -> BoxFuture<'_, io::Result<(AnyStream, SocketAddr)>> {
        Box::pin(async {
            loop {
                let next = select(self.routed.accept(), self.former.accept());
                let accepted = next.await.factor_first().0?;

                // The standalone port bypasses the router, so drop connections here while the part
                // is held.
                if !self.hold.as_ref().is_some_and(|hold| hold.is_held()) {
                    return Ok(accepted);
                }
            }
        })
    }
}

/// Returns a runtime through which a remote client reaches `part` at the address of any host. Fails
/// if `part` is not a valid name.
#[doc(hidden)]
pub fn client_runtime(runtime: &AnyRuntime, part: &str) -> Result<AnyRuntime, &'static str> {
    if !is_part_name(part) {
        return Err(NAME_RULE);
    }
    let preamble = Preamble { channel: Channel::Clients, part: part.to_owned() };
    Ok(runtime.with_network(ChannelNetwork::of_client(runtime, preamble)))
}
