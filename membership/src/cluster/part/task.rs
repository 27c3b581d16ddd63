//! The task that runs the cores of a member on a host.

use std::future::poll_fn;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::channel::mpsc;
use futures::future::{BoxFuture, Either, FutureExt as _, select};
use quorate_core::{Timer as _, Transport as _};
use quorate_host::internal::Part;

use super::HostedMember;
use crate::cluster::cores::Outgoing;
use crate::cluster::lookups::{SEEDS_MAX, Seed};
use crate::cluster::worker::{BURST, WAIT_MAX};
use crate::config::{NODE_MAX, check_address};
use crate::swim::{LEAVE_WITHIN, is_same};
use crate::{Instant, NodeId};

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
        self.shared.end_streams();
    }

    pub(super) fn follow_hosts(&self) {
        let hosts = self.part.hosts();
        self.environment.set_peers(&hosts);

        let others = hosts.into_keys().filter(|node| *node != self.part.node()).take(SEEDS_MAX);
        let seeds = others.map(|node| Seed::at(member_address(&self.part, node))).collect();
        // These addresses are valid, and none needs a route.
        _ = self.shared.cores.lock().set_seeds(self.now(), seeds);
        self.wake();
    }

    pub(super) async fn leave(&self) {
        let turns = self.shared.cores.lock().turn_feed.subscribe(None);
        self.shared.cores.lock().swim.leave(self.now());
        self.wake();

        let announced = async {
            while poll_fn(|cx| turns.poll(cx, Option::take)).await.is_some() {
                if self.shared.cores.lock().swim.has_left() {
                    return;
                }
            }
        };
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
            let (datagrams, pause) = self.run_deadlines();
            for datagram in datagrams {
                // A probe that waits for a connection would arrive as stale news.
                if let Some(node) = self.receiver_of(&datagram)
                    && tcp.is_connected(node)
                {
                    tcp.send(node, datagram.bytes.into()).await;
                }
            }
            self.shared.drained.notify_all();
            self.shared.wake_readers();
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
                self.shared.cores.lock().handle_datagram(self.now(), &mut Vec::from(frame), source);
            }
        }
    }

    /// Returns the datagrams to send, and the time until the next deadline.
    fn run_deadlines(&self) -> (Vec<Outgoing>, Duration) {
        let mut cores = self.shared.cores.lock();
        let now = self.now();
        let deadline = cores.handle_timeout(now);
        let pause = deadline.map_or(WAIT_MAX, |at| at.saturating_duration_since(now).min(WAIT_MAX));

        cores.commands = 0;
        // There is no `on_change`, and the streams have their own copies.
        cores.changes.clear();
        (std::mem::take(&mut cores.datagrams), pause)
    }

    fn receiver_of(&self, datagram: &Outgoing) -> Option<NodeId> {
        if let Some(node) = datagram.node
            && node.0 <= NODE_MAX
        {
            return Some(node);
        }
        let has_address = |node: &NodeId| is_same(member_address(&self.part, *node), datagram.to);
        self.part.hosts().into_keys().find(has_address)
    }
}

/// Returns the address of a host, or one from the discard prefix of RFC 6666.
pub(super) fn member_address(part: &Part, node: NodeId) -> SocketAddr {
    match part.address_of(node).and_then(|address| address.parse().ok()) {
        Some(address) if check_address(address).is_ok() => address,
        _ => (Ipv6Addr::from_bits((0x100 << 112) | u128::from(node.0)), 1).into(),
    }
}

/// Stands for a socket that reaches both versions of IP.
pub(super) const ANY_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V6(Ipv6Addr::UNSPECIFIED), 0);
