//! The view that a handle has of its host.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::{fmt, io};

use parking_lot::Mutex;
use quorate_core::NodeId;
use quorate_core::witness::{Claim, Witness};
use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::tcp::Tcp;
use quorate_wal::data_dir::Place;

use super::bootstrap::{Candidate, Hold};
use super::context::{Context, Network};
use super::dial::ChannelNetwork;
use super::part_file::PartFile;
use super::preamble::{Channel, Preamble};
use super::tunnel::check_address;
use super::{Kind, PartConfig, Recovery};
use crate::security::Security;
use crate::settings::Reader;

/// One run of a part. Cheap to clone, and only clones are equal. It keeps nothing running.
#[doc(hidden)]
#[derive(Clone)]
pub struct Part(pub(super) Arc<PartState>);

pub(super) struct PartState {
    pub(super) host: Arc<Context>,
    pub(super) name: String,
    pub(super) kind: Kind,
    pub(super) config: PartConfig,
    pub(super) runtime: AnyRuntime,
    pub(super) place: Place,
    pub(super) members: BTreeSet<NodeId>,
    pub(super) peers: BTreeMap<NodeId, String>,
    pub(super) former_port: Option<SocketAddr>,
    pub(super) hold: Arc<Hold>,
    pub(super) recovery: Option<Recovery>,
    /// Whether it is a problem if a peer has restored another backup.
    pub(super) must_match_backup: bool,
    /// The members that a restored cluster of one has yet to add.
    pub(super) regrowing: Mutex<Vec<NodeId>>,
    pub(super) dialed: Mutex<Dialed>,
    /// The claim that each host remembered of a local part when it was opened.
    pub(super) recalled: BTreeMap<NodeId, Claim>,
    /// Makes and checks the claims about the directory, once that is open.
    pub(super) directory: Mutex<Option<Arc<dyn Witness>>>,
}

/// The peers that a part dials, so that a new address of their host reaches it.
#[derive(Default)]
pub(super) struct Dialed {
    tcp: Option<Tcp>,
    /// The address that the part itself has for each peer.
    addresses: BTreeMap<NodeId, String>,
}

#[doc(hidden)]
impl Part {
    #[must_use]
    pub fn name(&self) -> &str {
        &self.0.name
    }

    #[must_use]
    pub fn node(&self) -> NodeId {
        self.0.host.config.node
    }

    #[must_use]
    pub fn cluster(&self) -> &str {
        &self.0.host.config.cluster
    }

    #[must_use]
    pub fn trusts_network(&self) -> bool {
        self.0.host.config.trusts_network
    }

    #[must_use]
    pub fn config(&self) -> &PartConfig {
        &self.0.config
    }

    /// Returns the keys of its table that the host does not know. End with `check_rest`.
    #[must_use]
    pub fn settings(&self) -> Reader {
        self.0.config.rest.clone()
    }

    /// Returns its directory, which exists unless the part is stateless.
    #[must_use]
    pub fn place(&self) -> Place {
        self.0.place.clone()
    }

    /// Returns the certificates of the host, which reloads them.
    #[must_use]
    pub fn security(&self) -> &Security {
        &self.0.host.security
    }

    /// Returns the members at the bootstrap. This node may not be among them.
    #[must_use]
    pub fn members(&self) -> &BTreeSet<NodeId> {
        &self.0.members
    }

    /// Returns the peers for the configuration of the handle, including this node. The address of
    /// a fixed member that no setting names is empty.
    #[must_use]
    pub fn peers(&self) -> &BTreeMap<NodeId, String> {
        &self.0.peers
    }

    /// Returns the present hosts with their addresses.
    #[must_use]
    pub fn hosts(&self) -> BTreeMap<NodeId, String> {
        let host = &self.0.host;
        let with_address = |node| Some((node, host.addresses_of(node).into_iter().next()?));
        host.hosts().into_iter().filter_map(with_address).collect()
    }

    /// Returns the address of a present or removed host.
    #[must_use]
    pub fn address_of(&self, node: NodeId) -> Option<String> {
        self.0.host.addresses_of(node).into_iter().next()
    }

    /// Returns the port of the host, unless it has none, or has the runtime of its user.
    #[must_use]
    pub fn system_port(&self) -> Option<SocketAddr> {
        self.0.host.address.filter(|_| self.0.host.network == Network::System)
    }

    /// Returns the runtime of the host, whose connections have no preamble.
    #[must_use]
    pub fn runtime(&self) -> &AnyRuntime {
        &self.0.runtime
    }

    /// Returns the runtime for the `Tcp` of the part. Its `listen` takes any address.
    #[must_use]
    pub fn peer_runtime(&self) -> AnyRuntime {
        let former = self.0.config.former_peers.values().flat_map(|list| list.split(','));
        let mut network = self.network(Channel::Peers);
        network.hold = Some(Arc::clone(&self.0.hold));
        network.former_addresses = former.map(|address| address.trim().to_owned()).collect();
        network.former_port = self.0.former_port;
        self.0.runtime.with_network(network)
    }

    /// Returns the runtime for the `rpc::Server` of the part. The host has checked that its callers
    /// are on loopback, are trusted, or need TLS.
    #[must_use]
    pub fn client_runtime(&self) -> AnyRuntime {
        self.0.runtime.with_network(self.network(Channel::Clients))
    }

    /// Replaces `Tcp::set_peer`. An empty address ends the dials. Another one counts only if the
    /// host has none for `node`: it may be from before the host, or from the cluster of a backup.
    pub fn set_peer(&self, tcp: &Tcp, node: NodeId, address: &str) {
        let mut dialed = self.0.dialed.lock();
        dialed.tcp = Some(tcp.clone());
        if address.is_empty() {
            dialed.addresses.remove(&node);
            tcp.set_peer(node, "");
        } else {
            dialed.addresses.insert(node, address.to_owned());
            tcp.set_peer(node, self.addresses_to_dial(node, address));
        }
    }

    /// Checks the address of a new member, in the forms that this host dials.
    pub fn check_address(&self, address: &str) -> Result<(), &'static str> {
        match self.0.host.network {
            Network::UserTransport => Ok(()),
            Network::System | Network::UserRuntime => check_address(address),
        }
    }

    /// Returns why the part is held. It then has no connections, and must acknowledge nothing.
    #[must_use]
    pub fn hold_reason(&self) -> Option<String> {
        self.0.hold.reason()
    }

    /// Returns whether the part stays held, because this node is not among its fixed members.
    #[must_use]
    pub fn is_outsider(&self) -> bool {
        self.0.hold.is_outsider()
    }

    /// Waits up to 10 s while the part is held, and then fails with the reason.
    pub async fn wait_for_release(&self) -> Result<(), String> {
        self.0.hold.wait(&self.0.runtime).await
    }

    pub(super) fn release(&self) {
        self.0.hold.release();
        // The dials have backed off meanwhile.
        if let Some(tcp) = &self.0.dialed.lock().tcp {
            tcp.reconnect();
        }
    }

    pub(super) fn refresh_addresses(&self) {
        let Dialed { tcp: Some(tcp), addresses } = &*self.0.dialed.lock() else { return };
        for (node, address) in addresses {
            tcp.set_peer(*node, self.addresses_to_dial(*node, address));
        }
    }

    pub(super) fn active_file(&self) -> PartFile {
        let PartState { name, kind, members, .. } = &*self.0;
        PartFile {
            name: name.clone(),
            kind: kind.name.to_owned(),
            members: members.clone(),
            is_held: false,
        }
    }

    pub(super) async fn save_as_active(&self) -> io::Result<()> {
        let part = self.clone();
        self.0.runtime.blocking(move || part.active_file().save(&part.0.place)).await?
    }

    pub(super) fn candidate(&self) -> Candidate<'_> {
        let PartState { name, kind, members, peers, .. } = &*self.0;
        let peers = peers.keys().copied().collect();
        Candidate { name, kind: *kind, members, peers, is_restored: self.is_restore_unconfirmed() }
    }

    fn addresses_to_dial(&self, node: NodeId, own: &str) -> String {
        let mut addresses = self.0.host.addresses_of(node);
        addresses.extend(self.0.config.former_peers.get(&node).cloned());
        if addresses.is_empty() { own.to_owned() } else { addresses.join(",") }
    }

    fn network(&self, channel: Channel) -> ChannelNetwork {
        ChannelNetwork::of_host(&self.0.host, Preamble { channel, part: self.0.name.clone() })
    }
}

impl PartialEq for Part {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Part {}

// Configurations that contain a part keep these traits, as for `Host`.
impl UnwindSafe for Part {}
impl RefUnwindSafe for Part {}

impl fmt::Debug for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Part").field(&self.0.name).finish()
    }
}
