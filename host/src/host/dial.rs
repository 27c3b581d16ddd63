//! The connections of one channel of a part, as the network of a runtime.
//!
//! Each part keeps its own connections, hellos and gate. It only gets its streams from here.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use futures::AsyncWriteExt as _;
use futures::future::{BoxFuture, FutureExt as _, select};
use quorate_core::Runtime as _;
use quorate_transport::any_runtime::{AnyListener, AnyNetwork, AnyRuntime, AnyStream};

use super::bootstrap::Hold;
use super::context::Context;
use super::preamble::{Channel, NAME_RULE, Preamble, is_part_name};
use super::router::{NO_ADDRESS, PREAMBLE_WITHIN, RouteListener};
use super::tunnel;

pub(super) struct ChannelNetwork {
    runtime: AnyRuntime,
    preamble: Preamble,
    /// `None` in a client, which only dials.
    host: Option<Arc<Context>>,
    /// No connection is made until this is released.
    pub(super) hold: Option<Arc<Hold>>,
    /// The ports that the peers had without hosts. Their connections have no preamble.
    pub(super) former_addresses: BTreeSet<String>,
    pub(super) former_port: Option<SocketAddr>,
}

/// Accepts at the host, and at the former port of the part.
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
            former_addresses: BTreeSet::new(),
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
        if self.former_addresses.contains(address) {
            return Ok(stream);
        }

        let exchange = async {
            stream.write_all(&self.preamble.encode()).await?;
            stream.flush().await?;
            self.preamble.check_answer(&mut stream).await
        };
        let silent = || io::Error::new(io::ErrorKind::TimedOut, "the port accepts, but is silent");
        self.runtime.within(PREAMBLE_WITHIN, exchange).await.ok_or_else(silent)??;

        stream.route_hash = self.preamble.hash();
        Ok(stream)
    }
}

impl AnyNetwork for ChannelNetwork {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<AnyStream>> {
        self.dial(address).boxed()
    }

    /// Ignores the address, and returns that of the host.
    fn listen(&self, _: SocketAddr) -> io::Result<(Box<dyn AnyListener>, SocketAddr)> {
        let host = self.host.as_ref().ok_or(io::ErrorKind::Unsupported)?;
        let routed = host.router.listen(self.preamble.clone(), self.hold.clone());
        let address = host.address.unwrap_or(NO_ADDRESS);
        let Some(port) = self.former_port else { return Ok((Box::new(routed), address)) };

        let (former, _) = host.runtime.listen(port).map_err(|error| {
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
                if !self.hold.as_ref().is_some_and(|hold| hold.is_held()) {
                    return Ok(accepted);
                }
            }
        })
    }
}

/// Returns a runtime whose connections reach the service for clients of `part`, at the addresses of
/// hosts. Fails with the rule for names.
#[doc(hidden)]
pub fn client_runtime(runtime: &AnyRuntime, part: &str) -> Result<AnyRuntime, &'static str> {
    if !is_part_name(part) {
        return Err(NAME_RULE);
    }
    let preamble = Preamble { channel: Channel::Clients, part: part.to_owned() };
    Ok(runtime.with_network(ChannelNetwork::of_client(runtime, preamble)))
}
