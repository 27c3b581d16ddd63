//! A node of a cluster, as users see it.

mod any;
mod backup;
pub(crate) mod dispatcher;
mod health;
mod members;
#[cfg(feature = "metrics")]
pub(crate) mod metrics;
pub(crate) mod part;
mod read;
pub(crate) mod remote;
mod request_key;
pub(crate) mod start;
mod write;

use std::fmt;
use std::marker::PhantomData;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_consensus::Term;
use quorate_transport::any_runtime::AnyRuntime;

use crate::ClusterId;
use crate::engine::admin::status::{Status, Summary};
use crate::engine::error::{ReadError, StopError};
use crate::engine::gauge::Gauge;
use crate::engine::state::machine::Machine;

pub(crate) use any::{AnyNode, Ending, Owner, Parts};
pub use request_key::RequestKey;

/// A node that replicates the state `S`. Cheap to clone.
///
/// Every node accepts writes and reads. A write goes to the leader of Raft, which appends it to the
/// replicated log. Once a majority has synced the entry, each node applies it to its own state.
///
/// ```text
///  caller        this node               leader                  other nodes
///    | write        |                       |                         |
///    |------------->| command               |                         |
///    |              |---------------------->| entry                   |
///    |              |<----------------------|------------------------>|
///    |              | synced                |                  synced |
///    |              |---------------------->|<------------------------|
///    |              |             committed | committed               |
///    |              |<----------------------|------------------------>|
///    |       answer | apply                 | apply                   | apply
///    |<-------------|                       |                         |
/// ```
///
/// The node retries a command if it is lost or the leader changes. A command can therefore appear
/// in the log more than once, but a replicated deduplication table ensures that it is applied only
/// once.
///
/// | task | methods |
/// |---|---|
/// | start | [`start`](Self::start) |
/// | start with a state on disk | [`start_on`](Node::start_on) |
/// | start on a [`Host`](crate::Host) | [`on`](Self::on), [`on_disk`](Node::on_disk) |
/// | write | [`write`](Self::write), [`write_once`](Self::write_once) |
/// | read | [`read`](Self::read), [`read_stale`](Self::read_stale), [`wait_for`](Self::wait_for) |
/// | feed other systems | [`follow`](Self::follow) |
/// | answer a [`Client`](crate::Client) | [`serve`](Self::serve) |
/// | members | [`add`](Self::add), [`add_reader`](Self::add_reader), [`remove`](Self::remove) |
/// | operate | [`status`](Self::status), [`health`](Self::health), [`backup`](Self::backup) |
/// | end | [`transfer`](Self::transfer), [`stop`](Self::stop), [`stopped`](Self::stopped) |
///
/// After [`start`](Self::start), dropping the last clone stops the node. A following `start` in
/// this process waits until the port and the log are closed.
///
/// Source: Ongaro, "Consensus: Bridging Theory and Practice" (2014), chapter 6.
///
/// # Threads
///
/// The code of `S` runs on these threads, so it delays no heartbeat:
///
/// | thread | task |
/// |---|---|
/// | `quorate-state` | applies entries, and runs reads |
/// | `quorate-trials` | runs compatibility checks, and reads chunks of snapshots |
/// | `quorate-snapshot` | encodes one snapshot, or computes one fingerprint |
/// | `quorate-store` | runs one commit of a state on disk |
///
/// Each thread that runs your code reserves 256 MiB of address space for its stack.
///
/// # Latency
///
/// Writes that commit together are answered together, so a slow command also delays the earlier
/// writes of its batch. Small commands can overtake those above 4 KiB.
///
/// While callers at the leader write in a loop, followers learn of each commit with the next write,
/// or after 2 ms. If the leader crashes in between, they learn of it after the election. This
/// delays only watches and stale reads at followers.
///
/// A slow link without losses carries each request and snapshot about once, provided that the
/// largest command crosses it within half of the shortest election timeout. With the defaults, that
/// takes 2 MB/s.
///
/// # Overload
///
/// A read waits until all committed writes are applied. A node therefore measures the time of
/// `apply`, and lets only as many writes into the log as the state applies in a fraction of an
/// election timeout. Further writes wait at their node, and end as
/// [`Full`](crate::WriteError::Full) after a quarter of [`request_timeout`]. A write also ends as
/// `Full` at once if the open ones have 256 MiB, or if [`max_requests`] are open.
///
/// [`request_timeout`]: crate::Tuning::request_timeout
/// [`max_requests`]: crate::Tuning::max_requests
///
/// # Invariants
///
/// - Nodes that have applied the same entries have the same state and deduplication table.
/// - A request that may be in a log never fails with a definite error.
/// - A node writes no command until it has applied the entries from before its start.
/// - A node stops at an entry that it cannot read. A newer version continues at that entry.
///
/// # Examples
///
/// A cluster of one node. The examples of the methods use the same `Counter`, and the
/// [front page](crate) starts three nodes.
///
/// ```
/// use quorate::{Config, Node, NodeId, StateMachine};
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Clone, Default, Deserialize, Serialize)]
/// struct Counter {
///     total: u64,
/// }
///
/// impl StateMachine for Counter {
///     type Command = u64;
///     type Answer = u64;
///
///     fn apply(&mut self, amount: u64) -> u64 {
///         self.total += amount;
///         self.total
///     }
/// }
///
/// #[tokio::main]
/// async fn main() -> Result<(), Box<dyn std::error::Error>> {
///     let directory = tempfile::tempdir()?;
///     let config = Config::new(NodeId(1), directory.path(), [(NodeId(1), "127.0.0.1:0")]);
///     let node = Node::<Counter>::start(config).await?;
///
///     assert_eq!(node.write(2).await?, 2);
///     assert_eq!(node.write(3).await?, 5);
///     assert_eq!(node.read(|counter| counter.total).await?, 5);
///
///     node.stop().await;
///     Ok(())
/// }
/// ```
pub struct Node<S: Machine> {
    owner: Owner,
    /// Invariant in `S`, because the state has exactly this type.
    types: PhantomData<fn(S) -> S>,
}

impl<S: Machine> Node<S> {
    /// Returns the status of this node, for monitoring.
    ///
    /// # Errors
    ///
    /// [`ReadError::Stopped`] if the node has stopped.
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate::{Node, ReadError, StateMachine};
    ///
    /// async fn is_healthy<S: StateMachine>(node: &Node<S>) -> Result<bool, ReadError> {
    ///     let status = node.status().await?;
    ///     for problem in &status.peer_problems {
    ///         // For example: n2 does not answer: check that it runs, and its address
    ///         eprintln!("{problem}");
    ///     }
    ///     Ok(status.raft.leader.is_some() && status.peer_problems.is_empty())
    /// }
    /// ```
    pub async fn status(&self) -> Result<Status, ReadError> {
        self.any().status().await
    }

    /// Returns the parts of the status that a server needs for each request. Does not wait.
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate::{Node, StateMachine};
    ///
    /// fn accepts_calls<S: StateMachine>(node: &Node<S>) -> bool {
    ///     let summary = node.summary();
    ///     summary.leader.is_some() && summary.open_requests < 1000
    /// }
    /// ```
    #[must_use]
    pub fn summary(&self) -> Summary {
        let progress = self.any().progress();
        Summary {
            identity: progress.identity.get().map(|identity| ClusterId(identity.id)),
            leader: progress.leader(),
            term: Term(progress.term.load(Ordering::Relaxed)),
            open_requests: self.any().open_requests(),
        }
    }

    /// Returns for how long the cluster could commit since this node has started, or `None` if the
    /// node has stopped.
    #[cfg_attr(not(feature = "coordination"), expect(dead_code, reason = "it has no other user"))]
    pub(crate) async fn working_time(&self) -> Option<Duration> {
        self.any().inspect(|relay, _| relay.working_time()).await
    }

    /// Returns the runtime for the tasks that accompany this node.
    #[doc(hidden)]
    #[must_use]
    pub fn runtime(&self) -> &AnyRuntime {
        self.any().config.runtime()
    }

    /// Replaces the metrics of the state. A scrape never waits for the state, which may hang.
    #[cfg_attr(not(feature = "coordination"), expect(dead_code, reason = "it has no other user"))]
    pub(crate) fn set_gauges(&self, gauges: Vec<Gauge>) {
        *self.any().gauges() = gauges;
    }

    /// Stops the node: hands leadership over, waits for open requests for at most an election
    /// timeout, and closes the log. The directory can then be used again.
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate::{Node, ReadError, StateMachine};
    ///
    /// async fn shut_down<S: StateMachine>(node: &Node<S>) {
    ///     node.stop().await;
    ///     assert_eq!(node.status().await, Err(ReadError::Stopped));
    /// }
    /// ```
    pub async fn stop(&self) {
        self.any().begin_stop();
        _ = self.stopped().await;
    }

    /// Waits until the node has ended.
    ///
    /// # Errors
    ///
    /// Why it has ended, unless [`stop`](Self::stop) was called.
    ///
    /// # Examples
    ///
    /// ```
    /// use std::process::ExitCode;
    ///
    /// use quorate::{Node, StateMachine, StopError};
    ///
    /// async fn serve<S: StateMachine>(node: &Node<S>) -> ExitCode {
    ///     match node.stopped().await {
    ///         Ok(()) | Err(StopError::Removed) => ExitCode::SUCCESS,
    ///         Err(error) => {
    ///             eprintln!("{error}");
    ///             ExitCode::FAILURE
    ///         }
    ///     }
    /// }
    /// ```
    pub async fn stopped(&self) -> Result<(), StopError> {
        let outcome = self.any().ending().await;
        if let Some(host) = &self.owner.host {
            host.stopped_if_private().await;
        }
        outcome
    }

    /// Gives a node its types. It must run on the machine `S`.
    pub(crate) const fn around(owner: Owner) -> Self {
        Self { owner, types: PhantomData }
    }

    pub(crate) fn any(&self) -> &AnyNode {
        &self.owner.node
    }
}

impl<S: Machine> Clone for Node<S> {
    fn clone(&self) -> Self {
        Self::around(self.owner.clone())
    }
}

impl<S: Machine> fmt::Debug for Node<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let open = self.any().open_requests();
        f.debug_struct("Node").field("open_requests", &open).finish_non_exhaustive()
    }
}
