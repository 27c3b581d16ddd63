//! `Part`, through which a handle gets its settings, directory and network from its host.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::{fmt, io};

use parking_lot::Mutex;
use quorate_core::NodeId;
use quorate_core::witness::{Claim, Witness};
use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::tcp::Tcp;
use quorate_wal::data_dir::Place;
use tokio::sync::Notify;

use super::bootstrap::{Candidate, Cause, Hold};
use super::context::Context;
use super::dial::ChannelNetwork;
use super::part_file::PartFile;
use super::preamble::{Channel, Route};
use super::record::Wish;
use super::tunnel::check_address;
use super::{Config, Kind, PartConfig, Recovery, Shared};
use crate::server::security::Security;
use crate::server::settings::Reader;

/// A handle's access to its host, from one start to the next stop. Cheap to clone, and equal only
/// to its clones. It keeps neither the part nor the host running.
#[doc(hidden)]
#[derive(Clone)]
pub struct Part(pub(super) Arc<PartState>);

/// A reference to a part from something that the part owns, such as the gate of its transport.
#[derive(Debug)]
pub(crate) struct WeakPart(Weak<PartState>);

pub(super) struct PartState {
    pub(super) host: Arc<Context>,
    pub(super) name: String,
    pub(super) kind: Kind,
    pub(super) config: PartConfig,
    pub(super) runtime: AnyRuntime,
    pub(super) place: Place,
    pub(super) members: BTreeSet<NodeId>,
    pub(super) peers: BTreeMap<NodeId, String>,
    /// Whether the directory had data when the part was opened.
    pub(super) has_data: bool,
    /// Whether the data is from a standalone handle of release 0.1, and no host has released it.
    pub(super) is_standalone: bool,
    /// Whether the cluster was known to have the part when it was opened.
    pub(super) has_existed: bool,
    /// Blocks connections and requests until the host lets the part start.
    pub(super) hold: Arc<Hold>,
    pub(super) recovery: Option<Recovery>,
    /// Whether to warn if a peer turns out to have restored a different backup.
    pub(super) must_match_backup: bool,
    /// Whether the part was restored as a single node, and the peers have yet to confirm that.
    pub(super) is_restore_unconfirmed: AtomicBool,
    /// Wakes the task that changes the members of the part.
    pub(super) wake: Notify,
    /// Why the last change of its members has failed at this host.
    pub(super) obstacle: Mutex<Option<String>>,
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

    #[cfg(feature = "crdt")]
    pub(crate) fn is_established(&self) -> bool {
        self.0.host.identity().is_some()
    }

    /// Returns whether this copy must take no work that no other host would have.
    pub(crate) fn is_draining(&self) -> bool {
        self.0.host.is_draining() || self.is_dropping(self.node())
    }

    /// Returns whether `node` is being removed from the cluster or from this part, or has been.
    pub(crate) fn is_dropping(&self, node: NodeId) -> bool {
        let catalog = self.0.host.catalog.lock();
        let wish = catalog.record().wish_of(self.name(), node);
        catalog.record().is_draining(node) || matches!(wish, Some(Wish::Leaving(_) | Wish::Gone))
    }

    #[cfg(any(feature = "crdt", feature = "replication"))]
    pub(crate) fn staying_hosts(&self) -> BTreeSet<NodeId> {
        self.0.host.hosts().into_iter().filter(|node| !self.is_dropping(*node)).collect()
    }

    /// Returns the incarnation of the host `node`, unless its last removal has given up data of
    /// this part. With an incarnation, the host may replace the directories of earlier ones.
    pub(crate) fn fresh_incarnation_of(&self, node: NodeId) -> Option<u64> {
        let catalog = self.0.host.catalog.lock();
        let entry = catalog.record().hosts.get(&node)?;
        let is_fresh = catalog.record().lists(node) && !entry.losses.contains_key(self.name());
        is_fresh.then_some(entry.incarnation)
    }

    /// Returns whether this directory was made after the last removal of this host from the part.
    pub(crate) fn is_renewed(&self) -> bool {
        let incarnation = self.0.host.catalog.lock().incarnations.get(self.name()).copied();
        incarnation.is_some_and(|number| number > 0) && !self.is_outdated()
    }

    /// Returns whether this host has left the part since it got this directory.
    pub(super) fn is_outdated(&self) -> bool {
        self.0.host.catalog.lock().is_outdated(self.name(), self.node())
    }

    /// Returns why the part cannot work until its host is restarted.
    pub(super) fn why_restart(&self) -> Option<String> {
        if self.0.hold.cause() == Some(Cause::Restart) {
            return self.0.hold.reason();
        }
        self.was_added_again().then(|| RETURNS_EMPTY.to_owned())
    }

    /// Returns whether this host has left the part, and is to return, but still has its old files.
    pub(super) fn was_added_again(&self) -> bool {
        self.is_outdated() && self.wish_for(self.node()) != Some(Wish::Gone)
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
    /// does not know, because it may date from before a restore.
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

    /// Returns why the part must serve nothing: it is held, or its peers refuse the host.
    #[must_use]
    pub fn hold_reason(&self) -> Option<String> {
        self.0.hold.reason().or_else(|| self.refusal().map(str::to_owned))
    }

    /// Waits up to 10 s while the part is held, and then fails with the reason.
    pub async fn wait_for_release(&self) -> Result<(), String> {
        self.0.hold.wait(&self.0.runtime).await?;
        self.refusal().map_or(Ok(()), |reason| Err(reason.to_owned()))
    }

    /// Returns whether the part serves local requests although it is held.
    pub(crate) fn serves_while_held(&self) -> bool {
        self.0.kind.is_local_first && self.0.hold.cause() == Some(Cause::New)
    }

    /// Returns an explanation if most hosts belong to another cluster than this one.
    pub(crate) fn refusal(&self) -> Option<&'static str> {
        self.0.host.is_refused.load(Ordering::Relaxed).then_some(REFUSED)
    }

    /// Returns whether the cluster has had this part before, although this directory is empty.
    pub(crate) fn has_lost_data(&self) -> bool {
        let PartState { has_existed, has_data, recovery, .. } = *self.0;
        has_existed && !has_data && recovery != Some(Recovery::BeginsAnew)
    }

    /// Returns whether the directory had data when the part was opened.
    #[must_use]
    pub fn has_data(&self) -> bool {
        self.0.has_data
    }

    /// Returns the settings of the host.
    pub(crate) fn host_config(&self) -> &Config {
        &self.0.host.config
    }

    /// Returns the address at which clients reach the host, if it has a port.
    pub(crate) fn client_address(&self) -> Option<SocketAddr> {
        self.0.host.client_address.or(self.0.host.address)
    }

    pub(crate) fn http_address(&self) -> Option<SocketAddr> {
        self.0.host.http_address
    }

    /// Returns the problems of the host itself, which every handle reports too.
    pub(crate) fn host_warnings(&self) -> Vec<String> {
        self.0.host.warnings.lock().values().cloned().collect()
    }

    /// Returns whether the part stays held, because this node is not among its fixed members.
    #[must_use]
    pub fn is_outsider(&self) -> bool {
        self.0.hold.is_outsider()
    }

    /// Returns the peers that the part has set, with the addresses that it has for them.
    pub(crate) fn dialed_addresses(&self) -> BTreeMap<NodeId, String> {
        self.0.dialed.lock().addresses.clone()
    }

    /// Returns why the host `node` has not answered this host, if it has not.
    pub(crate) fn why_unreachable(&self, node: NodeId) -> Option<String> {
        self.shared()?.surveyor.unreachable().remove(&node)
    }

    /// Returns the identity of the host `node`, if it belongs to another cluster.
    pub(crate) fn foreign_identity(&self, node: NodeId) -> Option<u64> {
        self.shared()?.surveyor.foreign_identity(node)
    }

    pub(crate) fn downgrade(&self) -> WeakPart {
        WeakPart(Arc::downgrade(&self.0))
    }

    pub(super) fn shared(&self) -> Option<Arc<Shared>> {
        self.0.host.host.get()?.upgrade()
    }

    pub(super) fn release(&self) {
        self.0.hold.release();
        self.0.wake.notify_one();
        self.reconnect();
    }

    /// Skips the backoff that has accumulated while no attempt to connect could succeed.
    pub(super) fn reconnect(&self) {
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
            kind: kind.name.to_string(),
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
        let PartState { name, kind, members, peers, has_data, recovery, .. } = &*self.0;
        Candidate {
            name,
            kind,
            members,
            is_guessed: self.0.config.members.is_none(),
            peers: peers.keys().copied().collect(),
            is_restored: self.is_restore_unconfirmed(),
            has_data: *has_data,
            may_begin_anew: *recovery == Some(Recovery::BeginsAnew),
        }
    }

    /// Returns all known addresses of `node`, as the comma-separated list that `Tcp` takes.
    fn addresses_to_dial(&self, node: NodeId, own: &str) -> String {
        let addresses = self.0.host.addresses_of(node);
        if addresses.is_empty() { own.to_owned() } else { addresses.join(",") }
    }

    fn network(&self, channel: Channel) -> ChannelNetwork {
        ChannelNetwork::of_host(&self.0.host, Route { channel, part: self.0.name.clone() })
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

impl WeakPart {
    pub(crate) fn upgrade(&self) -> Option<Part> {
        self.0.upgrade().map(Part)
    }
}

impl fmt::Debug for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Part").field(&self.0.name).finish()
    }
}

const RETURNS_EMPTY: &str = "this host was removed and added again: restart it, so that it can set \
                             its old files aside";

pub(crate) const REFUSED: &str = "most hosts belong to another cluster than this data directory: \
                                  correct the addresses, or start on the right directory or an \
                                  empty one";
