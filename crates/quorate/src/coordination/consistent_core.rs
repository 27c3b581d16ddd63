//! The handle of the member in this process.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use quorate_clocks::Revision;
use quorate_core::{Runtime as _, Timer};

use crate::coordination::cut_off::CutOff;
use crate::coordination::expiry::SharedAges;
use crate::coordination::keys::copy;
use crate::coordination::link::{Link, Member};
use crate::coordination::process::{Process, TTL};
use crate::coordination::store::{TTL_MIN, restore_node_with_leases};
use crate::coordination::waiters::Waiters;
use crate::coordination::{
    Applied, Candidate, Command, Failed, KeyValue, Keys, Lease, LeaseId, Lock, Refused, Store, Txn,
    Watch, Watches, queries,
};
use crate::engine::admin::backup::restore_node;
use crate::engine::config::NodeConfig;
use crate::engine::node::part::attach;
use crate::engine::server::part::{BeforeStop, Restore, open_part_with, start_private};
use crate::{Host, Node, StartError, Tuning};

/// The member of a small consistent store in this process. It is cheap to clone.
///
/// Dropping the last clone is like a crash: the locks of the process stay until their ttl has
/// passed, and the node runs until its open requests have ended, such as that of a [`Watch`] whose
/// `next` was dropped. Call [`stop`](Self::stop) to end both at once.
///
/// Each request can fail with the errors of [`Node`], for example without a majority.
///
/// ```text
///  process 1                                          processes 2 and 3
///  put, txn, lock --> Node: replicated log <--------> Node
///                       | commands, in order            |
///  get, list, watch <-- Store                         Store
///  background task: renews the leases of this process, and ends those of failed processes
/// ```
///
/// # Costs and limits
///
/// Acquiring a free lock takes one commit, and so does releasing it. A release wakes only the next
/// waiter. A process renews all its leases in one commit, three times per shortest ttl. Watches and
/// locks at a member cost nothing until their keys change. Every member scans all leases once a
/// second, so millions of leases delay writes.
///
/// A transaction may read or delete at most 128 ranges, and must fit into
/// [`Tuning::max_command_bytes`]. [`Limits`](super::Limits) bounds the size of the store.
///
/// # After data loss
///
/// A restore or a recovery ends all leases, unless you use
/// [`restore_with_leases`](super::restore_with_leases). The revision jumps to the current time in
/// microseconds, so fencing tokens keep increasing as long as that clock is right. Resumed watches
/// fail as compacted. A running `Client` fails with `OtherCluster`, and must be recreated.
///
/// A new cluster also begins at the time in microseconds, by the clocks of a majority. So if you
/// empty all directories and bootstrap again, the new fencing tokens exceed the former ones. Lease
/// ids are random, so the new cluster refuses writes under old locks.
///
/// # Examples
///
/// ```
/// use quorate::coordination::ConsistentCore;
/// use quorate::{Config, NodeId};
///
/// #[tokio::main]
/// async fn main() -> Result<(), Box<dyn std::error::Error>> {
///     let directory = tempfile::tempdir()?;
///     let config = Config::new(NodeId(1), directory.path(), [(NodeId(1), "127.0.0.1:0")]);
///     let core = ConsistentCore::start(config).await?;
///
///     // This process becomes the leader. Every member can look up its address.
///     let leadership = core.campaign("scheduler", "10.0.0.1:8080").await?;
///     let leader = core.leader("scheduler").await?.expect("this process leads");
///     assert_eq!(leader.value, "10.0.0.1:8080");
///
///     leadership.unlock().await?;
///     assert_eq!(core.leader("scheduler").await?, None);
///     core.stop().await;
///     Ok(())
/// }
/// ```
#[doc(alias("etcd", "ZooKeeper", "Chubby"))]
#[derive(Clone)]
pub struct ConsistentCore {
    node: Node<Store>,
    process: Arc<Process>,
    ages: SharedAges,
    ttl: Duration,
}

impl ConsistentCore {
    /// Starts a node and the task for its leases under any executor, as [`Node::start`]
    /// does. Requests wait until a majority of the members runs. The member also answers each
    /// [`Client`].
    ///
    /// Lease renewals are ordinary requests to this node. Do not lower its `max_command_bytes`, and
    /// keep fewer than `max_requests` requests open. With the default ttl, a node that stays at
    /// that limit for 6 s loses its locks.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    ///
    /// [`Client`]: super::Client
    pub async fn start(config: crate::Config) -> Result<Self, StartError> {
        start_private(config, |host, name| async move { Self::on(&host, name).await }).await
    }

    /// Like [`start`](Self::start), as the part `name` of `host`: see [`crate::Node::on`].
    /// The host ends the locks and leases of this process before it stops.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn on(host: &Host, name: &str) -> Result<Self, StartError> {
        Self::on_with(host, name, |_| {}).await
    }

    /// Like [`on`](Self::on), and `tune` changes the default timeouts and limits.
    ///
    /// # Errors
    ///
    /// As for [`crate::Node::on_with`].
    pub async fn on_with(
        host: &Host,
        name: &str,
        tune: impl FnOnce(&mut Tuning) + Send,
    ) -> Result<Self, StartError> {
        Self::open(host, name, tune, |config, backup| restore_node(config, backup)).await
    }

    /// Like [`on_with`](Self::on_with), but a restore of the host keeps the leases and their keys,
    /// as [`restore_with_leases`](super::restore_with_leases) does.
    ///
    /// # Errors
    ///
    /// As for [`crate::Node::on_with`].
    pub async fn on_keeping_leases(
        host: &Host,
        name: &str,
        tune: impl FnOnce(&mut Tuning) + Send,
    ) -> Result<Self, StartError> {
        Self::open(host, name, tune, |config, backup| restore_node_with_leases(config, backup))
            .await
    }

    async fn open(
        host: &Host,
        name: &str,
        tune: impl FnOnce(&mut Tuning) + Send,
        restore: Restore,
    ) -> Result<Self, StartError> {
        let (opening, config) =
            open_part_with(host, name, "consistent-core", tune, restore).await?;
        let core = start_member(config).await?;

        // The host keeps the task alive, which also ends the leases of other processes.
        let process = Arc::clone(&core.process);
        let end_leases: BeforeStop = Box::new(move || {
            let process = Arc::clone(&process);
            Box::pin(async move { process.stop().await })
        });
        Ok(Self { node: attach(core.node, opening, Some(end_leases)).await?, ..core })
    }

    /// Makes the member of `node`. The future is its task, which renews
    /// the leases of this process, ends those of failed processes, and
    /// wakes watches.
    #[doc(hidden)]
    pub fn of_node(
        node: Node<Store>,
        timer: impl Timer,
    ) -> (Self, impl Future<Output = ()> + Send) {
        queries::serve(&node);
        let ages = SharedAges::default();
        let member = Member {
            node: node.clone(),
            waiters: Waiters::default(),
            cut_off: CutOff::default(),
            ages: ages.clone(),
        };
        let (process, task) = Process::new(Link::Member(member), timer);
        (Self { node, process, ages, ttl: TTL }, task)
    }

    /// Returns the node below this member: for its status, changes of the members, reads of any
    /// age, and [`Command`]s.
    #[must_use]
    pub const fn node(&self) -> &Node<Store> {
        &self.node
    }

    /// Returns a handle whose locks and leases last for `ttl` without a renewal. Default: 10 s.
    /// Less than 1 s counts as 1 s.
    ///
    /// The others wait that long for the locks of a process that has crashed. Below 5 s, a change
    /// of the leader can cost a healthy process its locks.
    #[must_use]
    pub fn with_ttl(&self, ttl: Duration) -> Self {
        Self { ttl: ttl.max(TTL_MIN), ..self.clone() }
    }

    /// Returns the entry of `key`. Like [`list`](Self::list), it includes all writes that were
    /// acknowledged before, at any member.
    ///
    /// # Errors
    ///
    /// [`Failed`] if the key is empty, or the node cannot read.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<KeyValue>, Failed> {
        Ok(self.list(key).await?.pop())
    }

    /// Returns the entries of `keys`, in the order of their keys.
    ///
    /// # Errors
    ///
    /// [`Failed`] if `keys` is the empty key, or the node cannot read.
    pub async fn list(&self, keys: impl Into<Keys>) -> Result<Vec<KeyValue>, Failed> {
        let keys = keys.into();
        Ok(self.node().read(move |store| store.list(&keys, store.revision())).await??)
    }

    /// Writes a key, and returns the revision of the write.
    ///
    /// # Errors
    ///
    /// [`Failed`] if the key is empty, the store is full, or the node cannot write.
    pub async fn put(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<Revision, Failed> {
        Ok(self.txn(Txn::new().put(key, value)).await?.revision)
    }

    /// Deletes `keys`, and returns how many of them existed.
    ///
    /// # Errors
    ///
    /// [`Failed`] if `keys` is the empty key, or the node cannot write.
    pub async fn delete(&self, keys: impl Into<Keys>) -> Result<usize, Failed> {
        self.process.delete(keys.into()).await
    }

    /// Runs a transaction once, even if the leader changes meanwhile. A false condition is no
    /// error: see [`Applied::succeeded`]. A [lost lock](Txn::under) is one.
    ///
    /// # Errors
    ///
    /// [`Failed`] if the store refuses the transaction, or the node cannot write.
    pub async fn txn(&self, txn: Txn) -> Result<Applied, Failed> {
        self.process.link.write(Command::Txn(txn)).await
    }

    /// Watches `keys`. The first answer has their entries in the copy of this member at the first
    /// `next`, even if there are none. Each further one has changes.
    pub fn watch(&self, keys: impl Into<Keys>) -> Watch {
        Watch::new(Arc::downgrade(&self.process), keys.into(), None)
    }

    /// Watches the changes of `keys` in the revision `first` and all later ones. It may be in the
    /// future.
    pub fn watch_from(&self, keys: impl Into<Keys>, first: Revision) -> Watch {
        Watch::new(Arc::downgrade(&self.process), keys.into(), Some(first))
    }

    /// Returns an empty set of watches, which can also report its progress.
    pub fn watches(&self) -> Watches {
        Watches::new(Arc::downgrade(&self.process))
    }

    /// Waits until this caller holds the lock `name`. Callers get it in the order in which they
    /// have asked, and a holder that asks again waits for itself. Dropping the future leaves the
    /// queue, and a caller whose lease ends while it waits goes to its end.
    ///
    /// Each caller has the key `name/<its lease>`. Lists and watches of that prefix show these
    /// keys, and deleting one takes the lock away.
    ///
    /// # Errors
    ///
    /// [`Failed`] if the name is empty, the store is full, or the node cannot write. The caller
    /// does not hold the lock after any error. An outage also ends the wait, so a standby calls
    /// this in a loop.
    #[doc(alias = "mutex")]
    pub async fn lock(&self, name: impl AsRef<[u8]>) -> Result<Lock, Failed> {
        self.campaign(name, "").await
    }

    /// Waits until this caller leads `election`. That is a [`lock`](Self::lock) whose key has a
    /// `value`, such as the address of this process.
    ///
    /// # Errors
    ///
    /// Those of [`lock`](Self::lock).
    #[doc(alias = "leader election")]
    pub async fn campaign(
        &self,
        election: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<Lock, Failed> {
        self.process.request(self.ttl, Some((copy(election), copy(value)))).await
    }

    /// Joins the queue of the lock or election `name` under a `lease` that the caller renews, such
    /// as one from [`Command::Grant`]. A lease that is in the queue keeps its place, and gets the
    /// new `value`. So the call may be repeated, at any member.
    ///
    /// # Errors
    ///
    /// [`Failed`] if the name is empty, the lease has ended, or the node cannot write.
    pub async fn enqueue(
        &self,
        name: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        lease: LeaseId,
    ) -> Result<Candidate, Failed> {
        Candidate::enqueue(self.clone(), copy(name), copy(value), lease).await
    }

    /// Returns the entry of the leader of `election`, or of the holder of that lock. Its value is
    /// that of [`campaign`](Self::campaign), and its create revision is the token.
    ///
    /// # Errors
    ///
    /// [`Failed`] if the name is empty, or the node cannot read.
    pub async fn leader(&self, election: impl AsRef<[u8]>) -> Result<Option<KeyValue>, Failed> {
        let name = copy(election);
        if name.is_empty() {
            return Err(Refused::EmptyKey.into());
        }
        Ok(self.node().read(move |store| store.holder(&name)).await?)
    }

    /// Returns a new lease, which this process renews until it is dropped or [lost](Lease::lost).
    ///
    /// # Errors
    ///
    /// [`Failed`] if the node cannot write, or the process has 65,536 leases and locks.
    pub async fn lease(&self) -> Result<Lease, Failed> {
        Ok(self.process.request(self.ttl, None).await?.lease)
    }

    /// Returns the time after which this member would end `lease`, or `None` if it has ended.
    ///
    /// The time is for display, and changes once a second. A holder must not rely on it: after a
    /// restart of this member, another one may end the lease up to a minute earlier.
    ///
    /// # Errors
    ///
    /// [`Failed`] if the node cannot read.
    #[doc(alias = "time_to_live")]
    pub async fn time_left(&self, lease: LeaseId) -> Result<Option<Duration>, Failed> {
        let ages = self.ages.clone();
        Ok(self.node.read(move |store| store.time_left(lease, &ages.lock())).await?)
    }

    /// Revokes the locks and leases of this process, and then stops the node. Their `lost` futures
    /// complete first. Each revocation is a separate command, and leases that remain after 2 s are
    /// left to expire, which can happen if there are tens of thousands.
    pub async fn stop(&self) {
        self.process.stop().await;
        self.node.stop().await;
    }

    pub(crate) fn link(&self) -> &Link {
        &self.process.link
    }
}

impl fmt::Debug for ConsistentCore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConsistentCore").field("ttl", &self.ttl).finish_non_exhaustive()
    }
}

/// The box keeps the code of the future, with the codec of the store, out of the user's build.
fn start_member(config: NodeConfig) -> BoxFuture<'static, Result<ConsistentCore, StartError>> {
    Box::pin(async {
        let runtime = config.runtime().clone();
        let (core, task) = ConsistentCore::of_node(Node::launch(config).await?, runtime.clone());
        runtime.spawn(task);
        Ok(core)
    })
}
