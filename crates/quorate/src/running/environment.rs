//! What a core receives from its node: `Boot` at the start, and `Environment` while it runs.
//!
//! The environment gathers the node's status from three sources: the transport, the gate that
//! admits peers (`gate.rs`), and the `Run`, which tracks the health of the data directory since
//! this start. The hidden methods serve the typed handles of other crates.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_core::witness::Witness as _;
use quorate_core::{Instant, NodeId, RequestError};
use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::directory;
use quorate_transport::directory::StartError;
use quorate_transport::tcp::Tcp;
use quorate_wal::data_dir::{OnRollback, Place, Run};

use crate::running::gate::{NOT_ANSWERED, PeerGate, Peers};
use crate::running::pins::{self, Pin, Pins, Succession};
use crate::running::rejection::Rejection;
use crate::running::trials::Trials;
use crate::running::{CoreConfig, Status};
use crate::server::{Part, REFUSED};

/// The arguments for the constructor of a core, whose records have the type `R`.
#[derive(Debug)]
#[non_exhaustive]
pub struct Boot<R> {
    /// The settings of the node.
    pub config: CoreConfig,
    /// The records that were replayed from the log, oldest first.
    pub records: Vec<R>,
    /// Whether synced records may be missing at the end: see [`CoreConfig::accept_lost_records`].
    pub has_lost_records: bool,
    /// A new random number for each start.
    pub seed: u64,
    /// The time on the clock of the driver.
    pub now: Instant,
    /// Lets the application change the peers and report problems.
    pub environment: Environment,
}

/// A handle for changing the peers of a node and reading its status. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Environment {
    pub(crate) node: NodeId,
    runtime: AnyRuntime,
    pub(crate) part: Part,
    pub(crate) tcp: Tcp,
    gate: Arc<PeerGate>,
    /// The settings of the directory, with all warnings of the node.
    pub(crate) directory: Arc<directory::Config>,
    trials: Arc<Trials>,
    /// `None` unless the node remembers rejections. Locked during I/O.
    rejection: Arc<Mutex<Option<Rejection>>>,
    #[cfg(feature = "tracing")]
    events: Arc<Mutex<crate::running::events::PeerEvents>>,
}

impl<R> Boot<R> {
    /// Makes this node reject any peer that returns with a different data directory, until that
    /// peer is [recovered](crate::host::HostBuilder::recover).
    ///
    /// Call this on every node if the core cannot rebuild a node from an empty directory. The ids
    /// of the directories are stored in the file `PEERS`.
    ///
    /// # Errors
    ///
    /// [`StartError::Open`] if that file cannot be read or written.
    pub fn pin_directories(&self) -> Result<(), StartError> {
        self.pin(Succession::ByConsent)
    }

    /// Makes this node reject a peer that returns to an old data directory after using a newer one.
    ///
    /// Call this on every node if the core can rebuild a node from an empty directory. The old
    /// directory lacks everything that the peer has promised since. Directories are ordered by the
    /// peer's wall clock at their creation.
    ///
    /// # Errors
    ///
    /// As for [`pin_directories`](Self::pin_directories).
    pub fn reject_former_directories(&self) -> Result<(), StartError> {
        self.pin(Succession::ByAge)
    }

    /// Makes [`Environment::rejected_by`] outlast a restart, for a core that acknowledges writes
    /// without a peer.
    #[doc(hidden)]
    pub fn remember_rejections(&self) -> Result<(), StartError> {
        let rejection = Rejection::read(self.config.place());
        let mut rejection = rejection.map_err(self.environment.directory.failed())?;
        // With the consent of an operator, the peers accept the directory.
        if self.config.accept_lost_records {
            rejection.forget();
        }
        *self.environment.rejection.lock() = Some(rejection);
        Ok(())
    }

    fn pin(&self, succession: Succession) -> Result<(), StartError> {
        let config = &self.config;
        let failed = || self.environment.directory.failed();
        let is_new = !config.place().has(pins::FILE).map_err(failed())?;

        // Peers let a directory replace another only if its timestamp is later, so 0 replaces none.
        let mut new = Pin { number: self.seed, accepted_at_millis: 0 };
        if config.accept_lost_records {
            self.environment.directory.accept_loss()?;
        }
        if config.accept_lost_records || (is_new && succession == Succession::ByAge) {
            new.accepted_at_millis = self.environment.runtime.wall_millis();
        }
        let pins = Pins::read(&config.place(), config.node, new).map_err(failed())?;
        pins.save(&config.place()).map_err(failed())?;

        let mut peers = self.environment.gate.peers.lock();
        peers.may_supersede = is_new && config.on_rollback != OnRollback::Ignore;
        peers.pins = Some(pins);
        peers.succession = succession;
        Ok(())
    }
}

impl Environment {
    pub(crate) fn new(
        config: &CoreConfig,
        protocol: &str,
        runtime: AnyRuntime,
        tcp: Tcp,
        gate: Arc<PeerGate>,
    ) -> Self {
        Self {
            node: config.node,
            trials: Arc::new(Trials::new(runtime.clone(), tcp.clone(), Arc::clone(&gate))),
            rejection: Arc::default(),
            #[cfg(feature = "tracing")]
            events: Arc::default(),
            runtime,
            part: config.part.clone(),
            tcp,
            gate,
            directory: Arc::new(config.directory(protocol)),
        }
    }

    #[doc(hidden)]
    #[must_use]
    pub const fn runtime(&self) -> &AnyRuntime {
        &self.runtime
    }

    #[doc(hidden)]
    #[must_use]
    pub const fn part(&self) -> &Part {
        &self.part
    }

    #[doc(hidden)]
    #[must_use]
    pub const fn tcp(&self) -> &Tcp {
        &self.tcp
    }

    #[doc(hidden)]
    #[must_use]
    pub fn trials(&self) -> &Trials {
        &self.trials
    }

    /// Logs the peers that have become unreachable or reachable since the last call.
    #[doc(hidden)]
    pub fn log_peer_changes(&self) {
        #[cfg(feature = "tracing")]
        if self.hold_reason().is_none() {
            self.events.lock().log_changes(&self.status());
        }
    }

    /// Replaces the peers and their addresses until the next start, and refuses all other nodes.
    /// This node may be among them. The core is not told.
    pub fn set_peers(&self, peers: &BTreeMap<NodeId, String>) {
        let known = &mut self.gate.peers.lock().reasons;
        for former in known.keys().filter(|node| !peers.contains_key(node)) {
            // The empty address makes the host stop dialing the peer.
            self.part.set_peer(&self.tcp, *former, "");
            self.tcp.remove_peer(*former);
        }
        known.retain(|node, _| peers.contains_key(node));

        for (node, address) in peers.iter().filter(|(node, _)| **node != self.node) {
            known.entry(*node).or_insert_with(|| NOT_ANSWERED.to_owned());
            self.part.set_peer(&self.tcp, *node, address);
        }
    }

    /// Returns the peers and this node, with their addresses.
    pub(crate) fn addresses(&self) -> BTreeMap<NodeId, String> {
        let mut addresses = self.part.dialed_addresses();
        addresses.insert(self.node, self.part.address_of(self.node).unwrap_or_default());
        addresses
    }

    /// Sets the removed peers. If one of them connects, it is told that it is rejected.
    #[doc(hidden)]
    pub fn set_removed(&self, nodes: BTreeSet<NodeId>) {
        self.gate.peers.lock().removed = nodes;
    }

    /// Sets the nodes that may connect, but are neither dialed nor shown in the status. A core can
    /// then tell a former member about its removal.
    #[doc(hidden)]
    pub fn set_guests(&self, nodes: BTreeSet<NodeId>) {
        self.gate.peers.lock().guests = nodes;
    }

    /// Disconnects `node` and refuses its calls, so that it can answer only at the address that
    /// the next [`set_peers`](Self::set_peers) gives it.
    #[doc(hidden)]
    pub fn set_candidate(&self, node: Option<NodeId>) {
        let former = std::mem::replace(&mut self.gate.peers.lock().candidate, node);
        if node != former
            && let Some(node) = node
        {
            self.tcp.remove_peer(node);
        }
    }

    /// Sets whether this node has never been a member. Peers accept no other node as a candidate.
    #[doc(hidden)]
    pub fn set_newcomer(&self, is_newcomer: bool) {
        self.gate.peers.lock().is_newcomer = is_newcomer;
    }

    /// Returns a peer that rejected this node at their last contact, because this node was removed
    /// or has [another directory](Boot::pin_directories).
    ///
    /// A node learns this only from its peers. Until it reaches one, it keeps serving local
    /// requests.
    #[must_use]
    pub fn rejected_by(&self) -> Option<NodeId> {
        let received_messages = self.tcp.stats().received;
        let mut peers = self.gate.peers.lock();
        let Peers { rejecting, reasons, .. } = &mut *peers;
        // A rejection from a connected peer is stale: it came from a slow, earlier attempt.
        rejecting.retain(|peer| reasons.contains_key(peer) && !self.tcp.is_connected(*peer));
        let rejecting = rejecting.first().copied();
        // Handshakes must not wait for the disk behind this lock.
        drop(peers);

        match &mut *self.rejection.lock() {
            Some(rejection) => rejection.update(rejecting, received_messages),
            None => rejecting,
        }
    }

    /// Stores the last result of [`rejected_by`](Self::rejected_by), and blocks only if it has
    /// changed. Call this before a refusal, so that no restart can contradict it.
    pub(crate) fn save_rejection(&self) {
        let error = self.rejection.lock().as_mut().and_then(|rejection| rejection.save().err());
        let warning = error.map(|error| format!("the file REJECTED cannot be saved: {error}"));
        self.set_warning("rejection", warning);
    }

    /// Returns whether any peer is connected.
    #[doc(hidden)]
    #[must_use]
    pub fn has_connected_peer(&self) -> bool {
        self.gate.peers.lock().reasons.keys().any(|peer| self.tcp.is_connected(*peer))
    }

    /// Fails if the peers talk to another process with this directory, instead of this one.
    pub(crate) fn check_original(&self) -> Result<(), RequestError> {
        if self.tcp.may_be_clone() {
            return Err(RequestError::not_ready(MAY_BE_CLONE));
        }
        Ok(())
    }

    /// Fails with the [`impairment`](Self::impairment), if there is one.
    #[doc(hidden)]
    pub fn check_log(&self) -> Result<(), RequestError> {
        let Some(impairment) = self.impairment() else { return Ok(()) };
        if self.missing_resource().as_ref() == Some(&impairment) {
            // The log continues by itself once it gets a file.
            return Err(RequestError::not_ready(impairment));
        }
        Err(RequestError::refused(impairment))
    }

    /// Returns why the log cannot create its next file. The core takes that for a full disk.
    pub(crate) fn missing_resource(&self) -> Option<String> {
        self.run()?.missing_resource()
    }

    /// Returns whether the directory is new, or another node has compared it with its memory.
    #[doc(hidden)]
    #[must_use]
    pub fn is_directory_checked(&self) -> bool {
        self.run().is_some_and(|run| run.is_new() || run.is_checked_by_peer_of(self.node))
    }

    /// Returns a warning if a peer has detected that the directory was rolled back.
    #[doc(hidden)]
    #[must_use]
    pub fn rollback(&self) -> Option<String> {
        self.run().filter(|run| run.rollback().is_some())?.impairment()
    }

    /// Returns the peer that detected a rollback of the directory.
    #[doc(hidden)]
    #[must_use]
    pub fn rollback_witness(&self) -> Option<NodeId> {
        Some(self.run()?.rollback()?.peer)
    }

    /// Returns a random number that changes whenever a log of the directory is replaced.
    #[doc(hidden)]
    #[must_use]
    pub fn directory_id(&self) -> Option<u64> {
        self.run()?.known_directories().first().copied()
    }

    /// Returns whether this start continues with a directory that is known to be an old copy.
    #[doc(hidden)]
    #[must_use]
    pub fn is_accepted_copy(&self) -> bool {
        self.run().is_some_and(|run| run.is_accepted_copy())
    }

    /// Returns why this node cannot acknowledge writes. A full disk is reported separately.
    #[doc(hidden)]
    #[must_use]
    pub fn impairment(&self) -> Option<String> {
        self.foreign_directory().or_else(|| self.run()?.impairment())
    }

    /// Returns a warning if a majority of the members is from another cluster than the directory.
    #[doc(hidden)]
    #[must_use]
    pub fn foreign_directory(&self) -> Option<String> {
        let Peers { foreign, reasons, .. } = &mut *self.gate.peers.lock();
        foreign.retain(|peer| reasons.contains_key(peer) && !self.tcp.is_connected(*peer));

        let members = reasons.len() + 1;
        (2 * foreign.len() > members).then(|| REFUSED.to_owned())
    }

    #[doc(hidden)]
    #[must_use]
    pub fn is_disk_full(&self) -> bool {
        self.directory.health.is_disk_full()
    }

    /// Tells the transport who the leader is. A rolled-back peer is then rebuilt only while some
    /// other node is the leader.
    #[doc(hidden)]
    pub fn set_leader(&self, leader: Option<NodeId>) {
        self.tcp.set_leader(leader);
    }

    /// Sets or clears the entry for `topic` in [`Status::warnings`].
    pub fn set_warning(&self, topic: &'static str, warning: Option<String>) {
        self.directory.health.set_warning(topic, warning);
    }

    /// Returns the state of the network and the disk.
    #[must_use]
    pub fn status(&self) -> Status {
        let mut unreachable = self.gate.peers.lock().reasons.clone();
        let is_connected = |node: &NodeId| self.tcp.is_connected(*node);
        let connected: BTreeSet<_> = unreachable.keys().copied().filter(is_connected).collect();
        unreachable.retain(|node, _| !connected.contains(node));

        self.set_warning("certificates", self.part.security().warning());
        self.set_warning("clone", self.tcp.may_be_clone().then(|| MAY_BE_CLONE.to_owned()));
        let mut warnings = self.directory.health.warnings(self.run().as_deref());
        if let Some(reason) = self.hold_reason() {
            warnings.insert("hold", format!("the part is held: {reason}"));
        }

        let stats = self.tcp.stats();
        Status {
            node: self.node,
            address: self.tcp.local_address(),
            connected,
            unreachable,
            warnings: warnings.into_values().chain(self.part.host_warnings()).collect(),
            created_at: self.run().and_then(|run| run.created_at()),
            refused_connections: stats.refused,
            bad_frames: stats.bad_frames + self.directory.health.undecodable_frames(),
        }
    }

    /// Registers the opened directory, and lets the peers check it for a rollback.
    pub(crate) fn set_run(&self, config: &CoreConfig, run: &Arc<Run>) {
        self.gate.peers.lock().run = Some(Arc::clone(run));
        if config.on_rollback != OnRollback::Ignore {
            self.tcp.set_witness(run.clone());
            self.part.check_and_set_directory(run.clone());
        }
        if let Some(remedy) = config.fork_remedy {
            run.stand_back_after_forks(remedy);
        }
    }

    /// Refreshes the warnings about the certificates and the directory.
    pub(crate) fn update_warnings(&self) {
        self.set_warning("certificates", self.part.security().warning());
        if let Some(run) = self.run() {
            self.directory.health.inspect(&run);
        }
    }

    /// Saves what the gate has learned about directories: the pins, and a rejection of this one.
    pub(crate) fn save_pins(&self, directory: &Place) {
        // A rejection may have begun or ended without any request.
        _ = self.rejected_by();
        self.save_rejection();

        // A peer that has stayed connected during its removal and its return keeps its directory.
        for peer in self.part.hosts().into_keys().filter(|peer| self.tcp.is_connected(*peer)) {
            if let Some(incarnation) = self.part.fresh_incarnation_of(peer)
                && let Some(pins) = &mut self.gate.peers.lock().pins
            {
                pins.note_incarnation(peer, incarnation);
            }
        }

        // Save a clone, so that handshakes do not wait for the disk behind this lock.
        let Some(pins) = self.gate.peers.lock().pins.clone() else { return };
        let error = pins.save(directory).err();
        self.set_warning(
            "pins",
            error.map(|error| format!("the file PEERS cannot be saved: {error}")),
        );
    }

    /// Returns why the host does not let this part serve yet.
    pub(crate) fn hold_reason(&self) -> Option<String> {
        self.part.hold_reason()
    }

    /// Returns whether this start follows `HostBuilder::recover`, so lost records are accepted.
    #[doc(hidden)]
    #[must_use]
    pub fn is_recovering(&self) -> bool {
        self.part.recovery().is_some()
    }

    /// See `Part::finish_recovery`.
    #[doc(hidden)]
    pub async fn finish_recovery(&self) {
        // After a failure, the next start recovers again, which is the safe mistake.
        _ = self.part.finish_recovery().await;
    }

    fn run(&self) -> Option<Arc<Run>> {
        self.gate.peers.lock().run.clone()
    }
}

const MAY_BE_CLONE: &str = "a peer is connected to another process with the id and the data of \
                            this node: if that lasts, this one is a clone, so stop it";
