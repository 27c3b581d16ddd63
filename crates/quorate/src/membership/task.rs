//! The task that runs the cores of a member on a host.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::channel::mpsc;
use futures::future::{BoxFuture, Either, FutureExt as _, select};
use parking_lot::Mutex;
use quorate_core::{Instant, NodeId, Timer as _, Transport as _};
use quorate_membership::host::{Agent, BURST, Datagram, LEAVE_WITHIN, address_of};

use crate::running::Environment;
use crate::server::Part;

/// The state that the task, the host and the handle share.
pub(super) struct HostedMember {
    pub(super) agent: Agent,
    pub(super) part: Part,
    pub(super) environment: Environment,
    pub(super) started_at: Instant,
    pub(super) wakes: Mutex<mpsc::Sender<()>>,
}

impl HostedMember {
    /// Runs until the transport is closed.
    pub(super) async fn run(
        self: Arc<Self>,
        sockets: BoxFuture<'static, ()>,
        woken: mpsc::Receiver<()>,
    ) {
        // A member without seeds would count as joined.
        self.follow_hosts();
        select(pin!(self.serve(woken)), sockets).await;
        self.agent.close();
    }

    pub(super) fn follow_hosts(&self) {
        let hosts = self.part.hosts();
        self.environment.set_peers(&hosts);

        let others = hosts.into_keys().filter(|node| *node != self.part.node());
        // These addresses are valid, and none needs a route.
        _ = self.agent.set_seeds(self.now(), others.map(|node| member_address(&self.part, node)));
        self.wake();
    }

    pub(super) async fn leave(&self) {
        let announced = self.agent.leave(self.now());
        self.wake();
        self.part.runtime().within(LEAVE_WITHIN, announced).await;
    }

    pub(super) fn now(&self) -> Instant {
        Instant::default() + self.part.runtime().now().saturating_duration_since(self.started_at)
    }

    pub(super) fn wake(&self) {
        // A full queue wakes the task too.
        _ = self.wakes.lock().try_send(());
    }

    async fn serve(&self, mut woken: mpsc::Receiver<()>) {
        let tcp = self.environment.tcp();
        let mut log_at = self.now();
        loop {
            let (datagrams, pause) = self.agent.handle_timeout(self.now());
            for datagram in datagrams {
                // A probe that waits for a connection would arrive as stale news.
                if let Some(node) = self.receiver_of(&datagram)
                    && tcp.is_connected(node)
                {
                    tcp.send(node, datagram.bytes.into()).await;
                }
            }
            self.agent.notify();
            if self.now() >= log_at {
                log_at = self.now() + Duration::from_secs(1);
                self.environment.log_peer_changes();
            }

            let idle = self.part.runtime().within(pause, woken.next());
            let first = match select(pin!(tcp.recv()), pin!(idle)).await {
                Either::Left((Ok(frame), _)) => frame,
                Either::Left((Err(_closed), _)) => return,
                Either::Right(_) => continue,
            };
            let waiting = std::iter::from_fn(|| tcp.recv().now_or_never()?.ok());
            for (from, frame) in [first].into_iter().chain(waiting).take(BURST) {
                let source = member_address(&self.part, from);
                self.agent.handle_datagram(self.now(), &mut Vec::from(frame), source);
            }
        }
    }

    fn receiver_of(&self, datagram: &Datagram) -> Option<NodeId> {
        let has_address = |node: &NodeId| datagram.is_for(member_address(&self.part, *node));
        datagram.node.or_else(|| self.part.hosts().into_keys().find(has_address))
    }
}

pub(super) fn member_address(part: &Part, node: NodeId) -> SocketAddr {
    address_of(node, part.address_of(node).as_deref())
}
