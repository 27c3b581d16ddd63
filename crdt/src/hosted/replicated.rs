//! The handle of a node with named values.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::channel::{mpsc, oneshot};
use quorate_host::Running;
use quorate_host::quorate_transport::tcp::AddressError;

use super::members::{self, Listing, Members};
use super::service::{self, Node, Service};
use super::{Config, NodeId, RequestError, StartError, Status, StopError, Storable, Value, value};
use crate::ReplicaId;
use crate::crdt::Value as _;

/// A node that keeps any number of named CRDTs equal with its peers. Cheap to clone. The
/// [front page](crate#replicated-values) has an example.
///
/// # Members
///
/// The members are the [peers](Config::peers) in the configuration of any member, and the nodes
/// that were [added](Self::add_member). The list is stored and replicated like the values. Only
/// [`remove_member`](Self::remove_member) shortens it: a member that is down may have writes that
/// no other node has, so the marks of removals wait for it. A node that has never had a peer keeps
/// its marks too, for the group that it may join.
#[derive(Clone, Debug)]
pub struct Replicated {
    pub(super) running: Node,
}

impl Replicated {
    /// Starts a node, and restores its values. Does not wait for its peers.
    ///
    /// The peers refill an empty directory, or one from a backup: see [`ready`](Self::ready). If
    /// several directories were restored, call [`renew`](Self::renew).
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn start(config: Config) -> Result<Self, StartError> {
        Self::start_with(config, |_| {}).await
    }

    /// Like [`start`](Self::start), and lets `tune` change the intervals and the limits. The node,
    /// the members and the peers always come from `config`.
    ///
    /// # Errors
    ///
    /// See [`StartError`]. Messages may have at most 3 MiB, and entries their default size.
    pub async fn start_with(
        config: Config,
        tune: impl FnOnce(&mut crate::Config),
    ) -> Result<Self, StartError> {
        let tuned = Self::settings(&config, tune);
        Self::launch(config, tuned).await
    }

    pub(super) fn settings(
        config: &Config,
        tune: impl FnOnce(&mut crate::Config),
    ) -> crate::Config {
        let mut tuned = crate::Config::new(config.node, config.peers.keys().copied());
        // Each write has a record and a delivery, and messages need room too.
        tuned.max_outputs = tuned.max_outputs.max(config.max_requests.saturating_mul(4));
        tune(&mut tuned);
        tuned
    }

    pub(super) async fn launch(
        mut config: Config,
        tuned: crate::Config,
    ) -> Result<Self, StartError> {
        let defaults = crate::Config::new(config.node, config.peers.keys().copied());
        check_limit("max_message_bytes", tuned.max_message_bytes, MESSAGE_BYTES_MAX)?;
        check_limit("max_entry_bytes", tuned.max_entry_bytes, defaults.max_entry_bytes)?;
        let crate::Config { node, members, peers, .. } = defaults;
        let settings = crate::Config { node, members, peers, ..tuned };

        config.on_rollback = quorate_host::OnRollback::Merge;
        config.has_trials = true;
        let (questions, queue) = mpsc::unbounded();
        let running = Running::start_anywhere(config, "crdt", |boot| {
            Ok(Service::start(settings, boot, questions)?)
        });
        let running = running.await?;

        running.answer_trials(service::Core::answer_trial);
        running.spawn(|running| service::keep_asking(running, queue));
        running.each_second(|core, service, _| {
            // A clock may be set without any write.
            service.check_times(core);
            service.check_refill(core);
        });
        Ok(Self { running })
    }

    /// Waits until this node has had all changes of each other member, however long that takes.
    ///
    /// Until then, a node on an empty directory or an old copy shows values without these changes.
    /// A [`BoundedCounter`](crate::BoundedCounter) could even spend its rights twice. Call this
    /// after a start unless the node must serve while a member is down.
    ///
    /// # Errors
    ///
    /// [`RequestError`] if the node has stopped.
    pub async fn ready(&self) -> Result<(), RequestError> {
        // Under constant writes, there may be no moment at which all peers are level.
        let mut caught_up = BTreeSet::new();
        loop {
            let (members, ahead) = self
                .running
                .with(|core, service, _| (service.members.clone(), core.peers_ahead()))
                .await?;
            caught_up.extend(members.into_keys().filter(|member| !ahead.contains(member)));
            if ahead.iter().all(|peer| caught_up.contains(peer)) {
                return Ok(());
            }
            self.pause(FLUSH_INTERVAL).await;
        }
    }

    /// Returns the value with this name, of 1 to 1,024 bytes. A value that was never written is
    /// empty. All nodes must use a name with the same type.
    pub fn value<T: Storable>(&self, name: impl AsRef<str>) -> Value<T> {
        Value::new(self.running.clone(), name.as_ref())
    }

    /// Returns the names that begin with `prefix`, in ascending order. A value is listed while it
    /// has content, or marks of removals.
    ///
    /// # Errors
    ///
    /// [`RequestError`] if the node has stopped.
    pub async fn names(&self, prefix: &str) -> Result<Vec<String>, RequestError> {
        let prefix = prefix.to_owned();
        let mut names =
            service::read(&self.running, move |core, _| core.value().names(&prefix)).await?;
        names.retain(|name| name != members::NAME);
        Ok(names)
    }

    /// Deletes a value of any type, even an unreadable one, and frees its name. Returns whether it
    /// existed.
    ///
    /// Concurrent writes stay, and one to a counter brings back the whole total of its writer. To
    /// empty a value that is still in use, take its own method, such as `reset`.
    ///
    /// # Errors
    ///
    /// As for [`Value::write`].
    pub async fn remove(&self, name: impl AsRef<str>) -> Result<bool, RequestError> {
        let name = value::checked(name.as_ref())?;
        service::write(&self.running, move |core, now, _| core.remove_named(now, &name)).await
    }

    /// Waits until another member has durably stored all changes that this node has now. They then
    /// survive the loss of this disk. Without a peer, this waits until the future is dropped.
    ///
    /// # Errors
    ///
    /// [`RequestError`] if the node has stopped.
    pub async fn flush(&self) -> Result<(), RequestError> {
        let seen = self.running.with(|core, _, _| core.value().store().seen().clone()).await?;
        let seen = Arc::new(seen);
        loop {
            let seen = Arc::clone(&seen);
            if self.running.with(move |core, _, _| core.has_peer_with(&seen)).await? {
                return Ok(());
            }
            self.pause(FLUSH_INTERVAL).await;
        }
    }

    /// Returns all members with their addresses, including this node and those that are down.
    ///
    /// # Errors
    ///
    /// [`RequestError`] if the node has stopped.
    pub async fn members(&self) -> Result<BTreeMap<NodeId, String>, RequestError> {
        service::read(&self.running, |_, service| service.members.clone()).await
    }

    /// Adds a member, or changes its address. The other members learn of it from this one. The new
    /// node needs itself and one member among its peers.
    ///
    /// A write that the new node makes before it has the values can bring back a removed element.
    ///
    /// # Errors
    ///
    /// [`RequestError::Refused`] if the address is malformed, and as for [`Value::write`].
    pub async fn add_member(
        &self,
        node: NodeId,
        address: impl ToString,
    ) -> Result<(), RequestError> {
        let address = address.to_string();
        self.check_address(&address)?;
        self.list(node, Listing::Added(address)).await
    }

    /// Removes a member that is gone for good, at all nodes and in spite of their configurations.
    ///
    /// First [`flush`](Self::flush) that node, stop it, and delete its directory. The others refuse
    /// it from now on. If it runs nevertheless, it refuses writes once it has reached one. No
    /// member gets its other writes, unless it is added again.
    ///
    /// # Errors
    ///
    /// [`RequestError::Refused`] for this node or an unknown one, and as for [`Value::write`].
    pub async fn remove_member(&self, node: NodeId) -> Result<(), RequestError> {
        if node == self.status().node {
            return Err(RequestError::refused("a node cannot remove itself: ask another member"));
        }
        self.list(node, Listing::Removed).await
    }

    /// Returns the id under which `node` writes, once it is known. A
    /// [`BoundedCounter`](crate::BoundedCounter) needs it for a transfer.
    ///
    /// # Errors
    ///
    /// [`RequestError`] if the node has stopped.
    pub async fn replica_of(&self, node: NodeId) -> Result<Option<ReplicaId>, RequestError> {
        self.running.with(move |core, _, _| core.replica_of(node)).await
    }

    /// Writes under a new id: see [`Replicator::renew`](crate::Replicator::renew).
    ///
    /// # Errors
    ///
    /// [`RequestError`] if the node has stopped.
    pub async fn renew(&self) -> Result<(), RequestError> {
        self.running.with(|core, _, now| core.renew(now)).await
    }

    /// Returns the state of the network and the disk. Its warnings also name a last-writer-wins
    /// value with a time that is more than 5 s ahead of the clock of this node.
    #[must_use]
    pub fn status(&self) -> Status {
        self.running.status()
    }

    /// Stops the node for all clones, and waits until its port and its directory are free. Dropping
    /// the last handle does the same, but blocks.
    pub async fn stop(&self) {
        self.running.stop().await;
    }

    /// Waits until the node has ended.
    ///
    /// # Errors
    ///
    /// [`StopError`] if it has failed.
    pub async fn stopped(&self) -> Result<(), StopError> {
        self.running.stopped().await
    }

    /// Waits on the runtime of the node, because the caller may have none. A stop ends the wait.
    pub(super) async fn pause(&self, time: Duration) {
        let (sleeping, ended) = oneshot::channel::<()>();
        self.running.spawn(|running| async move {
            running.runtime().sleep(time).await;
            drop(sleeping);
        });
        _ = ended.await;
    }

    pub(super) fn check_address(&self, address: &str) -> Result<(), RequestError> {
        match self.running.environment().part() {
            Some(part) => part.check_address(address).map_err(RequestError::refused),
            None => AddressError::check(address).map_err(RequestError::refused),
        }
    }

    async fn list(&self, node: NodeId, listing: Listing) -> Result<(), RequestError> {
        let change = move |members: &mut Members| match members.get(&node.0) {
            None if listing == Listing::Removed => {
                Err(RequestError::refused(format!("{node} is no member")))
            }
            Some(present) if *present == listing => Ok(()),
            _ => {
                members.set(node.0, listing);
                Ok(())
            }
        };
        let written = service::write(&self.running, |core, now, time| {
            core.write_named(now, time, members::NAME, change)?
        });
        written.await
    }
}

fn check_limit(key: &'static str, bytes: usize, max_bytes: usize) -> Result<(), StartError> {
    if bytes > max_bytes {
        return Err(StartError::Invalid { key, reason: format!("use at most {max_bytes} bytes") });
    }
    Ok(())
}

/// A frame has 8 MiB, and may carry a report beside a part of a difference.
const MESSAGE_BYTES_MAX: usize = 3 << 20;

/// Changes leave in batches, by default every 50 ms.
const FLUSH_INTERVAL: Duration = Duration::from_millis(20);
