//! `Part`, through which a handle gets its settings, directory and network from its host.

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
use super::context::Context;
use super::dial::ChannelNetwork;
use super::part_file::PartFile;
use super::preamble::{Channel, Preamble};
use super::tunnel::check_address;
use super::{Kind, PartConfig, Recovery};
use crate::server::security::Security;
use crate::server::settings::Reader;

/// A handle's access to its host, from one start to the next stop. Cheap to clone, and equal only
/// to its clones. It keeps neither the part nor the host running.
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
    /// The port that the handle used when it ran standalone, while it migrates to a host.
    pub(super) former_port: Option<SocketAddr>,
    /// False for a main part that must wait until it is added or rebuilt.
    pub(super) may_bootstrap: bool,
    /// Blocks connections and requests until the host lets the part start.
    pub(super) hold: Arc<Hold>,
    pub(super) recovery: Option<Recovery>,
    /// Whether to warn if a peer turns out to have restored a different backup.
    pub(super) must_match_backup: bool,
    /// The members that a part restored as a single node has yet to add. Includes this node until
    /// the peers confirm the restore.
    pub(super) pending_members: Mutex<Vec<NodeId>>,
    pub(super) dialed: Mutex<Dialed>,
    /// For a local part, the claims that the hosts remembered when it was opened. See `claims.rs`.
    pub(super) recalled: BTreeMap<NodeId, Claim>,
    /// Checks the directory for a rollback. `None` until the handle has opened it.
    pub(super) directory: Mutex<Option<Arc<dyn Witness>>>,
}

/// The part's transport and peers, kept so that the host can pass on address changes.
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

    /// Returns the part's settings that the host has not consumed. Take the handle's keys, and then
    /// call `check_rest` to reject unknown ones.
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

    /// Returns the initial members. This node need not be one of them.
    #[must_use]
    pub fn members(&self) -> &BTreeSet<NodeId> {
        &self.0.members
    }

    /// Returns whether the initial members may form a new cluster, once the part is not held.
    #[must_use]
    pub fn may_bootstrap(&self) -> bool {
        self.0.may_bootstrap
    }

    /// Returns the peers with which to configure the handle, including this node. The address of a
    /// fixed member is empty if it is unknown.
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

    pub(crate) fn is_host_removed(&self) -> bool {
        self.0.host.is_removed()
    }

    /// Returns the address of a present or removed host.
    #[must_use]
    pub fn address_of(&self, node: NodeId) -> Option<String> {
        self.0.host.addresses_of(node).into_iter().next()
    }

    /// Returns the plain runtime of the host. Its connections are not routed to any part.
    #[must_use]
    pub fn runtime(&self) -> &AnyRuntime {
        &self.0.runtime
    }

    /// Returns the runtime for the part's `Tcp`. Its `listen` ignores the address, and uses the
    /// host's port.
    #[must_use]
    pub fn peer_runtime(&self) -> AnyRuntime {
        let mut network = self.network(Channel::Peers);
        network.hold = Some(Arc::clone(&self.0.hold));
        network.former_peers.clone_from(&self.0.config.former_peers);
        network.is_main = self.is_main();
        network.former_port = self.0.former_port;
        self.0.runtime.with_network(network)
    }

    /// Returns the runtime for the `rpc::Server` of the part. The host has checked that its callers
    /// are on loopback, are trusted, or need TLS.
    #[must_use]
    pub fn client_runtime(&self) -> AnyRuntime {
        self.0.runtime.with_network(self.network(Channel::Clients))
    }

    /// Sets the address of a peer. A part calls this instead of `Tcp::set_peer`.
    ///
    /// An empty address stops dialing. Any other address is only a fallback for nodes that the host
    /// does not know, because it may date from before a migration or a restore.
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
        if self.0.host.has_user_transport { Ok(()) } else { check_address(address) }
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

    /// Returns whether this is the main part, whose addresses the host does not check.
    #[must_use]
    pub fn is_main(&self) -> bool {
        self.0.host.config.is_main_part(self.name())
    }

    /// Returns whether `node` is among the peers that the part has set.
    pub(super) fn dials(&self, node: NodeId) -> bool {
        self.0.dialed.lock().addresses.contains_key(&node)
    }

    pub(super) fn release(&self) {
        self.0.hold.release();
        // Every attempt to connect has failed during the hold, so skip the accumulated backoff.
        if let Some(tcp) = &self.0.dialed.lock().tcp {
            tcp.reconnect();
        }
    }

    /// Passes the current addresses of the hosts on to the part's transport.
    pub(super) fn refresh_addresses(&self) {
        let Dialed { tcp: Some(tcp), addresses } = &*self.0.dialed.lock() else { return };
        for (node, address) in addresses {
            tcp.set_peer(*node, self.addresses_to_dial(*node, address));
        }
    }

    /// Returns the content that the `PART` file has once the part is released.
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

    /// Returns the input for the decision whether to release this part.
    pub(super) fn candidate(&self) -> Candidate<'_> {
        let PartState { name, kind, members, peers, .. } = &*self.0;
        let peers = peers.keys().copied().collect();
        Candidate { name, kind: *kind, members, peers, is_restored: self.is_restore_unconfirmed() }
    }

    /// Returns all known addresses of `node`, as the comma-separated list that `Tcp` takes.
    fn addresses_to_dial(&self, node: NodeId, own: &str) -> String {
        let mut addresses = self.0.host.addresses_of(node);
        addresses.extend(self.0.config.former_peers.get(&node).cloned());

        // A main part learns of a new address before its host does.
        if self.is_main() && !addresses.iter().any(|address| address == own) {
            addresses.insert(0, own.to_owned());
        }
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

// Without these, a configuration that contains a `Part` would not be unwind safe.
impl UnwindSafe for Part {}
impl RefUnwindSafe for Part {}

impl fmt::Debug for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Part").field(&self.0.name).finish()
    }
}
