//! The links between the processes. Each connection passes through a relay that can delay or cut
//! it, so the processes need no code for faults, and the console needs no privileges.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_systems::{Failure, accept, bind};
use serde::Serialize;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpStream, UdpSocket};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::plan::{Name, Zone};

pub(super) struct Network {
    /// The relays have a thread of their own, so that the clients do not delay them. It is `None`
    /// only while the network is dropped.
    runtime: Option<Runtime>,
    faults: watch::Sender<Faults>,
}

/// Of two faults on one link, the greater one counts.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Link {
    #[default]
    Normal,
    Slow,
    /// Bytes wait, and no connection is closed, as if a cable were pulled.
    Cut,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Faults {
    /// Concerns all links of a process.
    pub(super) processes: BTreeMap<Name, Link>,
    /// Concerns the links that leave a zone.
    pub(super) zones: BTreeMap<Zone, Link>,
}

/// The addresses of a member of the gossip.
#[derive(Clone, Copy, Debug)]
pub(super) struct GossipPorts {
    pub(super) own: SocketAddr,
    pub(super) relay: SocketAddr,
}

/// The two ends of a relayed connection.
#[derive(Clone)]
struct Route {
    from: Name,
    to: Name,
    faults: watch::Receiver<Faults>,
}

struct Chunk {
    bytes: Bytes,
    due_at: Option<Instant>,
}

struct GossipRelay {
    name: Name,
    own: SocketAddr,
    socket: UdpSocket,
}

impl Network {
    pub(super) fn start() -> io::Result<Self> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        Ok(Self { runtime: Some(runtime), faults: watch::Sender::default() })
    }

    /// Returns the address at which `from` reaches the port `address` of `to`.
    pub(super) fn relay(
        &self,
        from: Name,
        to: Name,
        address: SocketAddr,
    ) -> Result<SocketAddr, Failure> {
        let _context = self.runtime.as_ref().map(Runtime::enter);
        let listener = bind(ANY_PORT)?;
        let relay = listener.local_addr()?;
        let route = Route { from, to, faults: self.faults.subscribe() };
        tokio::spawn(accept(listener, move |caller| route.clone().connect(caller, address)));
        Ok(relay)
    }

    /// Gives each member a port for itself, and a relay that stands for it, as behind NAT.
    pub(super) fn relay_gossip(
        &self,
        members: &BTreeSet<Name>,
    ) -> Result<BTreeMap<Name, GossipPorts>, Failure> {
        let _context = self.runtime.as_ref().map(Runtime::enter);
        let mut relays = Vec::new();
        let mut ports = BTreeMap::new();
        // These stay bound until all relays are, so that all ports differ.
        let mut reserved = Vec::new();
        for name in members.iter().copied() {
            let own_socket = std::net::UdpSocket::bind(ANY_PORT)?;
            let own = own_socket.local_addr()?;
            reserved.push(own_socket);
            let socket = std::net::UdpSocket::bind(ANY_PORT)?;
            socket.set_nonblocking(true)?;
            ports.insert(name, GossipPorts { own, relay: socket.local_addr()? });
            relays.push(Arc::new(GossipRelay { name, own, socket: UdpSocket::from_std(socket)? }));
        }
        for relay in &relays {
            tokio::spawn(Arc::clone(relay).run(relays.clone(), self.faults.subscribe()));
        }
        Ok(ports)
    }

    pub(super) fn change(&self, change: impl FnOnce(&mut Faults)) {
        self.faults.send_modify(change);
    }

    pub(super) fn faults(&self) -> Faults {
        self.faults.borrow().clone()
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl Faults {
    pub(super) fn of_process(&self, name: Name) -> Link {
        self.processes.get(&name).copied().unwrap_or_default()
    }

    pub(super) fn of_zone(&self, zone: Zone) -> Link {
        self.zones.get(&zone).copied().unwrap_or_default()
    }

    fn between(&self, from: Name, to: Name) -> Link {
        let mut link = self.of_process(from).max(self.of_process(to));
        if from.zone != to.zone {
            for zone in from.zone.into_iter().chain(to.zone) {
                link = link.max(self.of_zone(zone));
            }
        }
        link
    }
}

impl Route {
    async fn connect(mut self, mut caller: TcpStream, address: SocketAddr) {
        // Without this limit, a long cut would collect the connections of all retries.
        if timeout(CONNECT_WITHIN, self.wait_until_open()).await.is_err() {
            return;
        }
        let Ok(Ok(mut callee)) = timeout(CONNECT_WITHIN, TcpStream::connect(address)).await else {
            return;
        };
        _ = callee.set_nodelay(true);
        let (from_caller, to_caller) = caller.split();
        let (from_callee, to_callee) = callee.split();
        // No protocol of the shop closes only one direction.
        tokio::select! {
            () = self.clone().forward(from_caller, to_callee) => {}
            () = self.forward(from_callee, to_caller) => {}
        }
    }

    /// Ends when all bytes of a closed `source` are delivered, or when `sink` is closed.
    async fn forward(self, source: ReadHalf<'_>, sink: WriteHalf<'_>) {
        let (sender, chunks) = mpsc::channel(CHUNKS_MAX);
        let receive = async {
            self.receive(source, sender).await;
            std::future::pending::<()>().await;
        };
        tokio::select! {
            // In this order, a chunk is delivered in the poll in which it has arrived.
            biased;
            () = receive => {}
            () = self.clone().deliver(chunks, sink) => {}
        }
    }

    async fn receive(&self, mut source: ReadHalf<'_>, chunks: mpsc::Sender<Chunk>) {
        let mut buffer = BytesMut::new();
        loop {
            buffer.reserve(CHUNK_BYTES);
            if !matches!(source.read_buf(&mut buffer).await, Ok(1..)) {
                return;
            }
            let is_slow = self.faults.borrow().between(self.from, self.to) == Link::Slow;
            let due_at = is_slow.then(|| Instant::now() + DELAY);
            if chunks.send(Chunk { bytes: buffer.split().freeze(), due_at }).await.is_err() {
                return;
            }
        }
    }

    async fn deliver(mut self, mut chunks: mpsc::Receiver<Chunk>, mut sink: WriteHalf<'_>) {
        while let Some(chunk) = chunks.recv().await {
            if let Some(due_at) = chunk.due_at {
                sleep_until(due_at).await;
            }
            self.wait_until_open().await;
            if sink.write_all(&chunk.bytes).await.is_err() {
                return;
            }
        }
        // The close is a packet too.
        self.wait_until_open().await;
    }

    async fn wait_until_open(&mut self) {
        let Self { from, to, faults } = self;
        _ = faults.wait_for(|faults| faults.between(*from, *to) != Link::Cut).await;
    }
}

impl GossipRelay {
    /// Passes datagrams to this member, from their sender's relay, so that answers are relayed.
    async fn run(self: Arc<Self>, all: Vec<Arc<Self>>, faults: watch::Receiver<Faults>) {
        let mut buffer = [0; DATAGRAM_BYTES_MAX];
        loop {
            let Ok((length, source)) = self.socket.recv_from(&mut buffer).await else { continue };
            let Some(sender) = all.iter().find(|relay| relay.own == source).cloned() else {
                continue;
            };
            let link = faults.borrow().between(sender.name, self.name);
            let datagram = buffer[..length].to_vec();
            let receiver = self.own;
            match link {
                Link::Normal => _ = sender.socket.send_to(&datagram, receiver).await,
                Link::Slow => {
                    tokio::spawn(async move {
                        sleep(DELAY).await;
                        sender.socket.send_to(&datagram, receiver).await
                    });
                }
                Link::Cut => {}
            }
        }
    }
}

const ANY_PORT: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
/// In each direction.
const DELAY: Duration = Duration::from_millis(100);
const CONNECT_WITHIN: Duration = Duration::from_secs(3);
const CHUNK_BYTES: usize = 4 << 10;
/// The chunks in transit in one direction. A full link stops reading, as TCP does.
const CHUNKS_MAX: usize = 1024;
const DATAGRAM_BYTES_MAX: usize = 2048;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Tier;

    #[test]
    fn a_fault_of_a_zone_concerns_only_the_links_that_leave_it() {
        let [app_a, app_b, app_c] = Tier::App.processes()[..] else { unreachable!() };
        let cache_a = Tier::Cache.processes()[0];
        let faults = Faults {
            processes: [(app_b, Link::Slow)].into(),
            zones: [(Zone::A, Link::Cut)].into(),
        };
        let cases = [
            (app_a, cache_a, Link::Normal),
            (app_c, cache_a, Link::Cut),
            (Name::BALANCER, app_a, Link::Cut),
            (app_b, cache_a, Link::Cut),
            (app_b, app_c, Link::Slow),
            (Name::BALANCER, app_c, Link::Normal),
        ];
        for (from, to, link) in cases {
            assert_eq!([faults.between(from, to), faults.between(to, from)], [link; 2]);
        }
    }

    #[tokio::test]
    async fn a_cut_holds_all_bytes_and_the_close_until_it_heals() {
        let network = Network::start().unwrap();
        let app = Tier::App.processes()[0];
        let listener = bind(ANY_PORT).unwrap();
        let relay = network.relay(Name::BALANCER, app, listener.local_addr().unwrap()).unwrap();
        let mut caller = TcpStream::connect(relay).await.unwrap();
        let (mut callee, _) = listener.accept().await.unwrap();

        network.change(|faults| _ = faults.processes.insert(app, Link::Cut));
        let sent: Vec<u8> = (0..=255).cycle().take(50_000).collect();
        caller.write_all(&sent).await.unwrap();
        drop(caller);
        assert!(timeout(DELAY, callee.read_u8()).await.is_err());

        network.change(|faults| _ = faults.processes.insert(app, Link::Slow));
        let mut received = Vec::new();
        callee.read_to_end(&mut received).await.unwrap();
        assert_eq!(received, sent);
    }
}
