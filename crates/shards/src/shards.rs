//! The handle of a node.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use quorate::internal::{Running, decode_answer, encode_command, open_part, start_private};
use quorate::store::Store;
use quorate::{
    Backup, BackupError, ClientError, Health, Host, Index, Machine, NodeId, Query, ReadError,
    StartError, Status, StopError, Tuning,
};

use crate::catalog::Listing;
use crate::node::{self, Node, Remote};
use crate::page::read_page;
use crate::recovery::{RecoveryPlan, wait_for_end};
use crate::request::{Extent, Read};
use crate::state::Queries;
use crate::{KeyRange, Layout, Page, RangeId, RangeInfo, RangeStatus};

/// One node of a cluster in which each key has its own state `S`. Every node accepts every key.
///
/// Clones share the node, which stops when the last one is dropped. The [crate] has an example.
///
/// ```text
/// write(key) --> any node --> the leader of the key's range --> a majority of its replicas
///                   ^
///                   +-- the catalog: one more Raft group, which lists the nodes and the ranges
/// ```
///
/// # Placement
///
/// A separate Raft group, the *catalog*, lists the nodes and the ranges. If it loses its quorum,
/// reads and writes continue, but splits, merges, moves and membership changes wait.
///
/// The catalog moves replicas until all nodes store about the same number of bytes, whatever the
/// size of their disks. It moves leaders until the load is about equal. During an upgrade, or while
/// a node is down, replicas move only for repairs and removals.
///
/// # Failures
///
/// If `apply` panics or a command cannot be decoded, its changes are discarded and the replica
/// *halts*. If another replica has applied the command, the halted one is rebuilt from it.
/// Otherwise the range is unavailable until you deploy a fix or [`skip`](Self::skip) the command. A
/// command that never returns blocks all replicas on its nodes.
///
/// Replicas compare their data after each start of a member, and every `check_interval`. A replica
/// that differs from the majority is rebuilt. A node whose store hangs gives up its leaderships. If
/// the link between two nodes fails, a third node forwards their requests.
///
/// # Limits
///
/// | limit | value |
/// |---|---|
/// | a key | 4,096 bytes |
/// | a command or a query | `max_command_bytes` |
/// | the `StateMachine` of one key | 4 MiB |
/// | an answer | 4 MiB; a write with a longer answer ends as `Unknown` |
/// | a page of a scan | 10,000 keys |
/// | nodes | 240, with ids below 2^32 |
///
/// # Errors
///
/// Requests end with a [`ClientError`], because another node may serve them. After
/// [`Unknown`](ClientError::Unknown), a write may or may not have been applied. A node that has
/// stopped answers [`Full`](ClientError::Full).
pub struct Shards<S: Machine> {
    running: Running<Remote>,
    queries: Arc<Queries<S>>,
}

#[expect(clippy::missing_errors_doc, reason = "one contract for all requests, above")]
impl<S: Machine> Shards<S> {
    /// Starts a node under any executor, as [`quorate::Node::start`] does, and returns without
    /// waiting for other nodes.
    ///
    /// A node that is not among the first hosts waits until it is [added](Self::add). A member that
    /// has lost its directory is rebuilt automatically.
    ///
    /// # Errors
    ///
    /// [`StartError`], for example if the directory has another layout or belongs to another node.
    pub async fn start(
        config: quorate::Config,
        layout: Layout,
        store: impl Store,
    ) -> Result<Self, StartError> {
        start_private(
            config,
            |host, name| async move { Self::on(&host, name, layout, store).await },
        )
        .await
    }

    /// Like [`start`](Self::start), as the part `name` of `host`: see [`quorate::Node::on`].
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn on(
        host: &Host,
        name: &str,
        layout: Layout,
        store: impl Store,
    ) -> Result<Self, StartError> {
        Self::on_with(host, name, layout, store, |_| {}).await
    }

    /// Like [`on`](Self::on), and `tune` changes the default timeouts and limits.
    ///
    /// # Errors
    ///
    /// As for [`quorate::Node::on_with`].
    pub async fn on_with(
        host: &Host,
        name: &str,
        layout: Layout,
        store: impl Store,
        tune: impl FnOnce(&mut Tuning) + Send,
    ) -> Result<Self, StartError> {
        let (opening, config) = open_part(host, name, "shards", tune).await?;
        #[cfg(feature = "transactions")]
        let layout = layout.for_state::<S>();
        let (running, queries) = node::start(config, layout, store).await?;
        Ok(Self { running: running.attach(opening).await?, queries })
    }

    /// Lets this node answer the query `Q`. Call it on every node, right after the start. Any node
    /// may lead a range, so use a new query only once a rolling upgrade has reached all of them.
    ///
    /// # Panics
    ///
    /// If another query has the same name.
    pub fn serve<Q: Query<S>>(&self) {
        self.queries.serve::<Q>();
    }

    /// Applies `command` once to the state of `key`, and returns its answer.
    pub async fn write(
        &self,
        key: impl AsRef<[u8]>,
        command: S::Command,
    ) -> Result<S::Answer, ClientError> {
        let answer = async move {
            let write = self.node().check(key.as_ref(), encode_command(&command)?)?;
            self.node().write(vec![write])?.remove(0).await
        };
        decode_answer(&self.running.backend.observe_write(answer).await?)
    }

    /// Begins up to [`max_requests`](quorate::Tuning::max_requests) writes together, so that those
    /// of one range share their entries. Returns the result of each. The writes are not atomic, and
    /// may be applied in any order. After the outer error, none was applied.
    pub async fn write_many(
        &self,
        writes: impl IntoIterator<Item = (impl AsRef<[u8]>, S::Command)>,
    ) -> Result<Vec<Result<S::Answer, ClientError>>, ClientError> {
        let max = self.node().setup.config.max_requests;
        let mut checked = Vec::new();
        for (key, command) in writes {
            if checked.len() == max {
                return Err(ClientError::Refused { reason: format!("pass at most {max} writes") });
            }
            checked.push(self.node().check(key.as_ref(), encode_command(&command)?)?);
        }
        let mut answers = Vec::new();
        for answer in self.node().write(checked)? {
            answers.push(self.running.backend.observe_write(answer));
        }
        Ok(join_all(answers).await.into_iter().map(|answer| decode_answer(&answer?)).collect())
    }

    /// Runs `query` on a state of `key` that has all writes which ended before the call.
    pub async fn read<Q: Query<S>>(
        &self,
        key: impl AsRef<[u8]>,
        query: Q,
    ) -> Result<Q::Answer, ClientError> {
        let read = Read::of(&query, Extent::Key)?;
        decode_answer(&self.ask(key.as_ref(), read).await?)
    }

    /// Like [`read`](Self::read), but may miss the writes of the last `max_age`. It needs no
    /// message if this node has a replica that is recent enough.
    pub async fn read_stale<Q: Query<S>>(
        &self,
        key: impl AsRef<[u8]>,
        max_age: Duration,
        query: Q,
    ) -> Result<Q::Answer, ClientError> {
        let read = Read::of(&query, Extent::stale(max_age))?;
        decode_answer(&self.ask(key.as_ref(), read).await?)
    }

    /// Runs `query` for the first keys in `keys` that have a state. Needs [`Layout::ordered`].
    ///
    /// The page ends after `max_keys`, which is 1 to 10,000, after about 1 MiB, or with its range.
    /// Continue at [`Page::next`]. Each page is linearizable, but two pages are no snapshot.
    pub async fn scan<Q: Query<S>>(
        &self,
        keys: KeyRange,
        max_keys: usize,
        query: Q,
    ) -> Result<Page<Q::Answer>, ClientError> {
        let read = Read::of(&query, Extent::Scan { end: keys.end, max_keys: max_keys as u64 })?;
        let (page, _) = read_page::<S, Q>(self.ask(&keys.start, read).await?)?;
        Ok(page)
    }

    /// Adds `node`, or changes its address. Waits without a time limit until the node has joined.
    /// Replicas then move to it while writes continue: see [`settle`](Self::settle).
    ///
    /// After an address change, the old address in `peers` is tried too. The status shows only the
    /// last address that was dialed, which may be the old one.
    pub async fn add(&self, node: NodeId, address: impl ToString) -> Result<(), ClientError> {
        self.running.backend.change(node, Some(address.to_string())).await
    }

    /// Moves all replicas away from `node`, which may be down, and waits without a time limit. The
    /// node then stops, and can be added again after a restart. Enough nodes for the replicas of a
    /// range must remain, and its ranges need their quorums.
    pub async fn remove(&self, node: NodeId) -> Result<(), ClientError> {
        match self.running.backend.change(node, None).await {
            Err(ClientError::Unknown) if node == self.node().setup.config.node => {
                match self.stopped().await {
                    Err(StopError::Removed) => Ok(()),
                    _ => Err(ClientError::Unknown),
                }
            }
            result => result,
        }
    }

    /// Waits without a time limit until no range changes or should change, and no replica on a
    /// running node lags or has halted.
    pub async fn settle(&self) -> Result<(), ClientError> {
        self.node().current_catalog().await?;
        while !self.node().inspect(|relay| relay.is_settled()).await? {
            self.node().runtime().sleep(self.node().setup.config.heartbeat_interval).await;
        }
        Ok(())
    }

    /// Returns all ranges that this node knows, in the order of their keys.
    pub async fn ranges(&self) -> Result<Vec<RangeInfo>, ClientError> {
        let catalog = self.node().inspect(|relay| relay.catalog.clone()).await?;
        Ok(catalog.ranges.values().map(Listing::info).collect())
    }

    /// Like [`ranges`](Self::ranges), with the size, the leader and the health of each.
    pub async fn range_statuses(&self) -> Result<Vec<RangeStatus>, ClientError> {
        self.node().inspect(|relay| relay.range_statuses(&Bytes::new(), usize::MAX)).await
    }

    /// Leaves out the command at which the replicas of `range` have halted. The status and
    /// [`RangeStatus::halted`] name the range and the `index`.
    ///
    /// The command has no effect, and its request ends as [`Unknown`](ClientError::Unknown). The
    /// other writes in its entry are applied. The call is refused if a replica may have
    /// acknowledged the command: one that is down, has not halted, or failed only in a replay.
    ///
    /// Returns the nodes on which `apply` has not returned. Kill and start them. After `Unknown`,
    /// the order stays in force, and the range continues once a majority of its nodes runs.
    pub async fn skip(&self, range: RangeId, index: Index) -> Result<Vec<NodeId>, ClientError> {
        self.node().skip(range.0, index, false).await
    }

    /// Like [`skip`](Self::skip), but may lose an acknowledged write. If a running replica has
    /// applied the command, nothing is skipped, and the halted ones are rebuilt from it.
    pub async fn force_skip(
        &self,
        range: RangeId,
        index: Index,
    ) -> Result<Vec<NodeId>, ClientError> {
        self.node().skip(range.0, index, true).await
    }

    /// Returns the state of this node, unless it has stopped. [`Status::shards`] counts the ranges.
    pub async fn status(&self) -> Result<Status, ReadError> {
        self.running.backend.status().await
    }

    /// Returns whether this node runs, and whether it is ready. A ready node has joined and
    /// caught up, has a working store, and knows the leaders of at least half of its ranges.
    pub async fn health(&self) -> Health {
        self.running.backend.health().await
    }

    /// Returns the metrics of this node, in the text format that Prometheus reads.
    #[cfg(feature = "metrics")]
    pub async fn metrics(&self) -> Result<String, ReadError> {
        self.running.backend.metrics().await
    }

    /// Makes a backup of all keys, with every write that was acknowledged before this call.
    ///
    /// The keys are read while the chunks are taken, and writes continue. Each key has a state that
    /// it had during that time. With transactions, all keys are from one snapshot, and this node
    /// needs a `Transactions` handle. [`quorate::restore`] makes a new cluster of the backup.
    ///
    /// # Errors
    ///
    /// [`BackupError`] if a range has no leader, at once or at a later chunk.
    pub async fn backup(&self) -> Result<Backup, BackupError> {
        self.running.backend.backup().await
    }

    /// Asks all running nodes for their replicas, and returns what a recovery would lose. Needs no
    /// quorum, and changes nothing. First start every node that still has its data.
    pub async fn plan_recovery(&self) -> Result<RecoveryPlan, ClientError> {
        self.node().plan_recovery().await
    }

    /// Accepts the losses in `plan`, and continues each key from its most advanced replica. It is
    /// refused if the survivors have changed since, or if no recovery is needed.
    ///
    /// All ranges pause for a few seconds. Those with a quorum lose nothing. The other states
    /// get `after_restore`. A lost node that returns with its data ends with
    /// [`StopError::Replaced`]. After an interruption, the pause lasts until it is repeated.
    pub async fn recover(&self, plan: &RecoveryPlan) -> Result<(), ClientError> {
        self.node().begin_recovery(plan.code).await?;
        wait_for_end(plan, self.node().runtime(), || self.plan_recovery()).await
    }

    /// Hands the leadership of its ranges over, stops the node, and waits until its ports and files
    /// are closed. Ranges stay available if [`critical`](quorate::ShardCounts::critical) is 0.
    pub async fn stop(&self) {
        self.node().stop();
        _ = self.stopped().await;
    }

    /// Waits until the node has stopped. An error tells why it has stopped by itself.
    pub async fn stopped(&self) -> Result<(), StopError> {
        self.running.stopped().await
    }

    pub(crate) async fn ask(&self, key: &[u8], read: Read) -> Result<Bytes, ClientError> {
        self.running.backend.count_read(self.node().read(key, read, Duration::MAX).await)
    }

    #[cfg(feature = "transactions")]
    pub(crate) async fn write_encoded(
        &self,
        key: &[u8],
        command: Bytes,
    ) -> Result<Bytes, ClientError> {
        let write = self.node().check(key, command)?;
        self.running.backend.observe_write(self.node().write(vec![write])?.remove(0)).await
    }

    pub(crate) fn node(&self) -> &Node {
        &self.running.backend.ranges.0
    }
}

impl<S: Machine> Clone for Shards<S> {
    fn clone(&self) -> Self {
        Self { running: self.running.clone(), queries: Arc::clone(&self.queries) }
    }
}

impl<S: Machine> fmt::Debug for Shards<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shards").field("node", &self.node().setup.node).finish_non_exhaustive()
    }
}
