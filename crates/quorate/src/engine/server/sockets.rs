//! The connections with peers and clients.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, OnceLock};

use futures::channel::mpsc;
use quorate_consensus::Membership;
use quorate_core::NodeId;
use quorate_transport::tcp::{self, Tcp};

use crate::engine::config::NodeConfig;
use crate::engine::protocol::identity::Identity;
use crate::engine::protocol::relay::{Contact, PROBES_IN_TIMEOUT};
use crate::engine::server::gate::IdentityGate;
use crate::engine::server::service::{Backend, ClientPort};
use crate::{StartError, Status};

#[derive(Clone)]
pub(crate) struct Sockets {
    pub(crate) tcp: Tcp,
    pub(crate) clients: ClientPort,
    gate: Arc<IdentityGate>,
    config: Arc<NodeConfig>,
}

impl Sockets {
    /// Also returns the reports of the gate, and the future that runs the connections.
    pub(crate) fn open<B: Backend>(
        config: &NodeConfig,
        protocol: u64,
        backend: &Arc<OnceLock<Arc<B>>>,
    ) -> Result<(Self, mpsc::Receiver<Contact>, impl Future<Output = ()> + use<B>), StartError>
    {
        let failed = |source| StartError::Listen { address: "the host".to_owned(), source };
        let (gate, contacts) = IdentityGate::new(config);
        let gate = Arc::new(gate);
        let (tcp, running) = listen(config, protocol, Arc::clone(&gate)).map_err(failed)?;
        let clients = ClientPort::open(config, Arc::clone(backend)).map_err(failed)?;

        let sockets = Self { tcp, clients, gate, config: Arc::new(config.clone()) };
        for (node, address) in &config.peers {
            sockets.set_address(*node, address);
        }
        Ok((sockets, contacts, running))
    }

    pub(crate) fn set_address(&self, node: NodeId, address: &str) {
        self.config.part().set_peer(&self.tcp, node, address);
    }

    pub(crate) fn set_identity(&self, identity: Identity) {
        self.gate.set_identity(identity);
        self.tcp.reconnect();
    }

    /// `members` are those of a cluster that follows `leader`.
    pub(crate) fn set_leader(&self, leader: Option<NodeId>, members: &Membership) {
        self.tcp.set_leader(leader);
        // Readers accept any history, so their company proves nothing after a fork.
        self.tcp.set_voters(&members.voters | &members.outgoing);

        let working = if leader.is_some() { members.nodes().collect() } else { Vec::new() };
        self.gate.set_working_members(working);
    }

    pub(crate) fn measure(&self, status: &mut Status) {
        let part = self.config.part();
        status.warnings.extend(part.host_warnings());
        let network = self.tcp.stats();
        status.bad_frames += network.bad_frames;
        status.dropped_frames = network.dropped;
        status.refused_connections = network.refused;
        status.accept_errors = network.accept_errors;
        status.warnings.extend(part.security().warning());
        status.warnings.extend(self.config.hold_reason());
        status.certificate_expires_at = part.security().expires_at();
        status.client_address = part.client_address();
        status.http_address = part.http_address();
        self.clients.measure(status);
    }
}

fn listen(
    config: &NodeConfig,
    protocol: u64,
    gate: Arc<IdentityGate>,
) -> io::Result<(Tcp, impl Future<Output = ()> + Send + use<>)> {
    let runtime = config.part().peer_runtime();

    // The generation must rise with every start.
    let generation = runtime.wall_millis() << 16;
    let mut settings = tcp::Config::new(config.node, AT_HOST, BTreeMap::new(), generation);
    settings.cluster = protocol;
    // An initial member that has lost its data listens for an election timeout before it bootstraps
    // a cluster.
    let redial = config.election_timeout.start / PROBES_IN_TIMEOUT;
    settings.max_backoff = settings.max_backoff.min(redial);
    settings.min_backoff = settings.min_backoff.min(redial / 4);
    let settings = config.part().security().secure(settings);
    tcp::gated(runtime, settings, gate).map_err(|error| error.source)
}

/// The listeners of a part ignore their address.
pub(super) const AT_HOST: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
