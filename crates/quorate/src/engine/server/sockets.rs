//! The connections with peers, and the ports for clients and for HTTP.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, OnceLock};

use futures::channel::mpsc;
use quorate_consensus::Membership;
use quorate_core::NodeId;
use quorate_transport::tcp::{self, Tcp};

use super::ports::Ports;
use crate::engine::config::addresses;
use crate::engine::protocol::identity::Identity;
use crate::engine::protocol::relay::{Contact, PROBES_IN_TIMEOUT};
use crate::engine::server::closing;
use crate::engine::server::gate::IdentityGate;
use crate::engine::server::service::Backend;
use crate::server::Security;
use crate::{Config, StartError, Status};

#[derive(Clone)]
pub(crate) struct Sockets {
    pub(crate) tcp: Tcp,
    pub(crate) ports: Ports,
    pub(crate) security: Security,
    gate: Arc<IdentityGate>,
    config: Arc<Config>,
    warnings: Vec<String>,
}

impl Sockets {
    /// Also returns the reports of the gate, and the future that runs the connections.
    pub(crate) async fn open<B: Backend>(
        config: &Config,
        protocol: u64,
        backend: &Arc<OnceLock<Arc<B>>>,
    ) -> Result<(Self, mpsc::Receiver<Contact>, impl Future<Output = ()> + use<B>), StartError>
    {
        let node = config.node;
        let address = config.listen.as_ref().or_else(|| config.peers.get(&node));
        let address = address.ok_or(StartError::NotAPeer { node })?.clone();
        let security = config.load_security()?;
        closing::wait_for_dropped_nodes(config.runtime()).await;
        let (gate, contacts) = IdentityGate::new(config);
        let gate = Arc::new(gate);
        let (tcp, running) = listen(config, &address, protocol, Arc::clone(&gate), &security)
            .await
            .map_err(|source| StartError::Listen { address, source })?;
        let ports = Ports::open(config, &security, backend).await?;
        let warnings = addresses::warnings(config, tcp.local_address());

        let config = Arc::new(config.clone());
        let sockets = Self { tcp, ports, security, gate, config, warnings };
        for (node, address) in &sockets.config.peers {
            sockets.set_address(*node, address);
        }
        Ok((sockets, contacts, running))
    }

    pub(crate) fn set_address(&self, node: NodeId, address: &str) {
        if let Some(part) = &self.config.part {
            part.set_peer(&self.tcp, node, address);
            return;
        }
        match self.config.peers.get(&node) {
            // The cluster may have moved while this node was down.
            Some(other) if other != address && !address.is_empty() => {
                self.tcp.set_peer(node, format!("{address},{other}"));
            }
            _ => self.tcp.set_peer(node, address),
        }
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
        status.warnings.extend_from_slice(&self.warnings);
        let network = self.tcp.stats();
        status.bad_frames += network.bad_frames;
        status.dropped_frames = network.dropped;
        status.refused_connections = network.refused;
        status.accept_errors = network.accept_errors;
        status.warnings.extend(self.security.warning());
        status.warnings.extend(self.config.hold_reason());
        status.certificate_expires_at = self.security.expires_at();
        self.ports.measure(status);
    }
}

async fn listen(
    config: &Config,
    address: &str,
    protocol: u64,
    gate: Arc<IdentityGate>,
    security: &Security,
) -> io::Result<(Tcp, impl Future<Output = ()> + Send + use<>)> {
    let (runtime, listen) = match &config.part {
        Some(part) => (part.peer_runtime(), AT_HOST),
        None => (config.runtime().clone(), config.runtime().resolve(address).await?),
    };

    // The generation must rise with every start.
    let generation = runtime.wall_millis() << 16;
    let mut settings = tcp::Config::new(config.node, listen, BTreeMap::new(), generation);
    settings.cluster = protocol;
    // An initial member that has lost its data listens for an election timeout before it bootstraps
    // a cluster.
    let redial = config.election_timeout.start / PROBES_IN_TIMEOUT;
    settings.max_backoff = settings.max_backoff.min(redial);
    settings.min_backoff = settings.min_backoff.min(redial / 4);
    let settings = security.secure(settings);
    tcp::gated(runtime, settings, gate).map_err(|error| error.source)
}

/// The listeners of a part ignore their address.
pub(super) const AT_HOST: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
