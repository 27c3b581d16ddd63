//! The handle of a node with named values.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::channel::mpsc;
use quorate_core::{NodeId, RequestError};
use quorate_crdt::ReplicaId;
use quorate_crdt::named::{Storable, Token};
use quorate_transport::directory::{StartError, StopError};

use super::members::{self, Listing, Members};
use super::service::{self, Core, Node, Service};
use super::waiters::{self, Wait};
use super::{Value, value};
use crate::running::{CoreConfig, Running, Status, Verdict};
use crate::server::{Config, Host, PartChange, Removal, Role};

/// A node that replicates any number of named CRDTs among its peers. Cheap to clone.
///
/// Each write changes one value. A peer that sees a write also sees everything that its author had
/// seen, in all values (causal consistency). Every node holds all values in memory, plus a decoded
/// copy of each value that it has used.
///
/// | call | waits for a second member |
/// |---|---|
/// | [`Value::write`], [`remove`](Self::remove) | up to 250 ms, and only while one is connected |
/// | [`Value::write_with_receipt`] | likewise; returns whether one has the write, and a token |
/// | [`Value::write_local`] | never |
/// | [`flush`](Self::flush) | without a limit |
///
/// Reads are local. Behind a load balancer, give the token to the client, and
/// [`wait_for`](Self::wait_for) it in the client's next request.
///
/// # Members
///
/// The members are the [peers](Config::peers) that have founded the cluster, and the nodes that
/// were [added](Self::add_member). Only [`remove_member`](Self::remove_member) shortens the list.
/// Unlike a write, a change of the members needs a majority of them. A member that is down may have
/// writes that no other node has, so tombstones are kept until it returns. A node that has never
/// had a peer also keeps its tombstones, in case it joins a group later.
///
/// # Examples
///
/// ```rust,no_run
/// use quorate::NodeId;
/// use quorate::crdt::{OrSet, Replicated};
/// use quorate::host::Config;
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Clone, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
/// struct Item {
///     name: String,
/// }
///
/// #[tokio::main]
/// async fn main() -> Result<(), Box<dyn std::error::Error>> {
///     // Start this version three times, with arguments such as `1 tea`, `2 milk eggs` and `3`.
///     let me: u64 = std::env::args().nth(1).ok_or("which node?")?.parse()?;
///     let peers = [1, 2, 3].map(|n| (NodeId(n), format!("127.0.0.1:710{n}")));
///     let shared = Replicated::start(Config::new(NodeId(me), format!("data/{me}"), peers)).await?;
///     let cart = shared.value::<OrSet<Item>>("cart:7");
///     for name in std::env::args().skip(2) {
///         cart.write(|cart| cart.add(Item { name })).await?; // also without a peer
///     }
///     let mut changes = cart.changes(); // the current items, then the changes of all nodes
///     loop {
///         let (item, is_present) = changes.next().await?;
///         let count = cart.read(|cart| cart.len()).await?;
///         println!("{item:?}: {is_present}, {count} items");
///     }
/// }
/// ```
///
/// `cargo example crdt_cart` runs three such processes through a partition, a crash
/// and a lost disk.
#[derive(Clone, Debug)]
pub struct Replicated {
    pub(super) running: Node,
}

impl Replicated {
    /// Starts a node, and restores its values. Does not wait for its peers.
    ///
    /// A new node takes local writes at once, and exchanges them when its [host](Host) has joined
    /// the cluster.
    ///
    /// An empty or restored directory is rebuilt from the peers: see [`ready`](Self::ready). If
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
        tune: impl FnOnce(&mut quorate_crdt::Config),
    ) -> Result<Self, StartError> {
        Host::start_private(config, None, |host, name| async move {
            Self::on_with(&host, name, tune).await
        })
        .await
    }

    pub(super) fn settings(
        config: &CoreConfig,
        tune: impl FnOnce(&mut quorate_crdt::Config),
    ) -> quorate_crdt::Config {
        let mut tuned = quorate_crdt::Config::new(config.node, config.peers.keys().copied());
        // Each write has a record and a delivery, and messages need room too.
        tuned.max_outputs = tuned.max_outputs.max(config.max_requests.saturating_mul(4));
        tune(&mut tuned);
        tuned
    }

    pub(super) async fn launch(
        mut config: CoreConfig,
        mut tuned: quorate_crdt::Config,
    ) -> Result<Self, StartError> {
        let defaults = quorate_crdt::Config::new(config.node, config.peers.keys().copied());
        check_limit("max_message_bytes", tuned.max_message_bytes, MESSAGE_BYTES_MAX)?;
        check_limit("max_entry_bytes", tuned.max_entry_bytes, defaults.max_entry_bytes)?;
        tuned.node = defaults.node;
        tuned.members = defaults.members;
        tuned.peers = defaults.peers;

        config.on_rollback = quorate_wal::data_dir::OnRollback::Merge;
        config.has_trials = true;
        let (questions, queue) = mpsc::unbounded();
        let running =
            Running::start_anywhere(config, "crdt", |boot| Service::start(tuned, boot, questions));
        let running = running.await?;

        running.answer_trials(|core, question| Verdict::of(core.answer_trial(question)));
        running.spawn(|running| service::keep_asking(running, queue));
        running.each_second(|core, service, now| {
            service.check_listing(core, now);
            // A clock may be set without any write.
            service.check_times(core);
            service.check_rebuild(core);
        });
        Ok(Self { running })
    }

    /// Waits, without a timeout, until this node has caught up with every other member.
    ///
    /// Until then, a node on an empty or restored directory shows stale values. Call this after
    /// each start, unless the node must serve while a member is down.
    ///
    /// A restored [`BoundedCounter`](quorate_crdt::BoundedCounter) would spend its rights twice.
    /// After each start, spending therefore fails at once until this node has caught up with one
    /// peer, or with all of them if its directory turns out to be an old copy.
    ///
    /// # Errors
    ///
    /// [`RequestError`] if the node has stopped.
    pub async fn ready(&self) -> Result<(), RequestError> {
        // Under constant writes, some peer may always be ahead. Catching up once with each is
        // enough.
        let mut caught_up = BTreeSet::new();
        let has_caught_up = move |core: &Core, service: &Service| {
            let ahead = core.peers_ahead();
            caught_up.extend(service.members.keys().copied().filter(|it| !ahead.contains(it)));
            // The last changes may name further members, which are no peers yet.
            !core.value().has_new_members() && ahead.iter().all(|peer| caught_up.contains(peer))
        };
        waiters::wait(&self.running, |_, _, _| Wait::until(has_caught_up)).await.map(drop)
    }

    /// Waits up to 5 s until this node has the write of `token`, and all changes that its author
    /// had. Later reads and writes at this node then see them, in all values.
    ///
    /// # Errors
    ///
    /// [`RequestError::NotReady`] after that time. The write may have been lost with its only disk,
    /// so a client that keeps getting this error must drop its token.
    pub async fn wait_for(&self, token: Token) -> Result<(), RequestError> {
        let wait = Wait::until(move |core, _| core.has_reached(token)).at_most(TOKEN_TIMEOUT);
        if waiters::wait(&self.running, |_, _, _| wait).await? {
            return Ok(());
        }
        Err(RequestError::not_ready(format!(
            "the write {token} has not arrived within {TOKEN_TIMEOUT:?}: this node may be cut off, \
             or the write was lost, or was made in another part"
        )))
    }

    /// Returns the value with this name, of 1 to 1,024 bytes. A value that was never written is
    /// empty. All nodes must use a name with the same type.
    pub fn value<T: Storable>(&self, name: impl AsRef<str>) -> Value<T> {
        Value::new(self.running.clone(), name.as_ref())
    }

    /// Returns the names that begin with `prefix`, in ascending order. A value is listed while it
    /// has content or tombstones.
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
    /// Concurrent writes survive, and a concurrent addition to a counter restores its writer's
    /// whole total. To empty a value that is still in use, call one of its methods, such as
    /// `reset`.
    ///
    /// # Errors
    ///
    /// As for [`Value::write`].
    pub async fn remove(&self, name: impl AsRef<str>) -> Result<bool, RequestError> {
        let name = value::checked(name.as_ref())?;
        let remove = move |core: &mut Core, now, _| core.remove_named(now, &name);
        Ok(waiters::write_and_copy(&self.running, remove).await?.result)
    }

    /// Waits until another member has durably stored all changes that this node has now. They then
    /// survive the loss of this disk. This takes one round trip and one sync. Without a peer, it
    /// waits until the future is dropped.
    ///
    /// # Errors
    ///
    /// [`RequestError`] if the node has stopped.
    pub async fn flush(&self) -> Result<(), RequestError> {
        let flushed = waiters::wait(&self.running, |core, _, now| {
            core.flush(now);
            let seen = core.seen();
            Wait::until(move |core, _| core.has_peer_with(&seen))
        });
        flushed.await.map(drop)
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
    /// [`RequestError::Refused`] if the address is malformed, and as for [`Value::write`]. It
    /// fails with `NotReady` after 10 s without a majority of the hosts. If most of them are gone
    /// for good, run `quorate recover --hosts` at one that is left.
    pub async fn add_member(
        &self,
        node: NodeId,
        address: impl ToString,
    ) -> Result<(), RequestError> {
        let address = address.to_string();
        self.check_address(&address)?;
        let change = PartChange::Add { node, address: address.clone(), role: Role::Voter };
        self.record_change(change, self.list(node, Listing::Added(address))).await
    }

    /// Removes a member permanently, at all nodes, even if their configurations still list it.
    ///
    /// First [`flush`](Self::flush) that node, stop it, and delete its directory. If it keeps
    /// running, it accepts writes until it reaches a member and learns of its removal. Those writes
    /// are not replicated unless the node is added again. It remembers the removal after a restart.
    ///
    /// # Errors
    ///
    /// [`RequestError::Refused`] for this node or an unknown one, and as for
    /// [`add_member`](Self::add_member).
    pub async fn remove_member(&self, node: NodeId) -> Result<(), RequestError> {
        if node == self.status().node {
            return Err(RequestError::refused("a node cannot remove itself: ask another member"));
        }
        let change = PartChange::Remove { node, removal: Removal::Forced };
        self.record_change(change, self.list(node, Listing::Removed)).await
    }

    /// Returns the id under which `node` writes, once it is known. A
    /// [`BoundedCounter`](quorate_crdt::BoundedCounter) needs it for a transfer.
    ///
    /// # Errors
    ///
    /// [`RequestError`] if the node has stopped.
    pub async fn replica_of(&self, node: NodeId) -> Result<Option<ReplicaId>, RequestError> {
        self.running.with(move |core, _, _| core.replica_of(node)).await
    }

    /// Writes under a new id: see [`Replicator::renew`](quorate_crdt::Replicator::renew).
    ///
    /// # Errors
    ///
    /// [`RequestError`] if the node has stopped.
    pub async fn renew(&self) -> Result<(), RequestError> {
        self.running.with(|core, _, now| core.renew(now)).await
    }

    /// Returns the state of the network and the disk.
    ///
    /// The status warns about a last-writer-wins value whose timestamp is more than 5 s in the
    /// future. Until that time, the earlier of two concurrent writes may win. Correct the faulty
    /// clock, and then either wait, or [`remove`](Self::remove) the value and write it again.
    #[must_use]
    pub fn status(&self) -> Status {
        self.running.status()
    }

    /// Stops the node for all clones, and waits until its port and its directory are free.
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
    #[cfg(feature = "membership")]
    pub(super) async fn pause(&self, time: Duration) {
        let (sleeping, ended) = futures::channel::oneshot::channel::<()>();
        self.running.spawn(|running| async move {
            running.runtime().sleep(time).await;
            drop(sleeping);
        });
        _ = ended.await;
    }

    pub(super) fn check_address(&self, address: &str) -> Result<(), RequestError> {
        self.running.environment().part().check_address(address).map_err(RequestError::refused)
    }

    pub(super) async fn record_change(
        &self,
        change: PartChange,
        changing: impl Future<Output = Result<(), RequestError>>,
    ) -> Result<(), RequestError> {
        let part = self.running.environment().part();
        part.record_change(change, changing, std::convert::identity).await
    }

    pub(super) async fn list(&self, node: NodeId, listing: Listing) -> Result<(), RequestError> {
        let change = move |members: &mut Members| match members.get(&node.0) {
            None if listing == Listing::Removed => {
                Err(RequestError::refused(format!("{node} is not a member")))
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

/// A frame of 8 MiB must fit both a report and a chunk of changes.
const MESSAGE_BYTES_MAX: usize = 3 << 20;

/// By default, the changes of a failed author are relayed within about 2 s.
const TOKEN_TIMEOUT: Duration = Duration::from_secs(5);
