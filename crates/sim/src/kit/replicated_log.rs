//! Cases for a replicated log: all nodes apply the same sequence of values while a majority of them
//! works.
//!
//! ```text
//!            the kit                                    your cluster
//!   conditions: nodes, network, seed  ---- make --->  nodes, links and disks; all of them wait
//!   propose, cut, crash, restart, compact  ------->   take effect at once, at a chosen node
//!   run_for  ------------------------------------->   advances virtual time
//!   role, applied  <-------------------------------   the current state
//!        |
//!        +--> safety, every 20 ms of the cluster's time and after each step:
//!             one leader per term, one value per index, none lost, invented or reverted
//!        +--> progress, where a case requires it: a leader, agreement, all values on all nodes
//! ```
//!
//! # Time and network
//!
//! The cluster provides its own time and network. The kit can therefore check protocol cores as
//! well as implementations that run as tasks of a runtime. Seven methods of [`ReplicatedLog`]
//! describe the log and control the nodes. The eighth, [`run_for`], advances time. The
//! [`Conditions`] say how many nodes the cluster has, and how reliable its links are. A cluster
//! with its own links asks [`Network::fate`] about each message. For a [`System`](crate::System),
//! [`InWorld`] provides everything except for the core.
//!
//! The scenarios are common exercises for students of Raft. They are not specific to Raft: the
//! cluster only needs a leader, and a number that increases with each leader.
//!
//! Source: Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm" (2014),
//! sections 5 and 7, figure 8. The scenarios follow the tests of the course 6.5840 (MIT), but share
//! no code with them.
//!
//! The kit does not check membership changes, reads, and the number of messages.
//!
//! [`run_for`]: ReplicatedLog::run_for

mod agreement;
mod bench;
mod conditions;
mod elections;
mod in_world;
mod persistence;
mod snapshots;
mod turmoil;

use std::time::Duration;

use quorate_core::NodeId;

use self::bench::Bench;
use super::{Checked, Report, Stop};

pub use self::conditions::{Conditions, Network};
pub use self::in_world::{InWorld, LogSystem};

/// A cluster whose nodes replicate one log. The nodes have the ids 1, 2 and so on. They are up and
/// connected at first, and run only during [`run_for`](Self::run_for).
///
/// # Panics
///
/// An implementation may panic if it detects a mistake. The case then fails with the message of the
/// panic.
pub trait ReplicatedLog {
    /// Asks `node` to append `value` to the log. The node is up, and each value is proposed only
    /// once.
    ///
    /// Returns the index that the value will have if it is committed. Returns `None` if `node` does
    /// not believe to be the leader, or accepts no more values at the moment.
    fn propose(&mut self, node: NodeId, value: u64) -> Option<u64>;

    /// Returns the role that `node` believes to have. The node is up.
    fn role(&self, node: NodeId) -> Role;

    /// Returns all values that the application of `node` has received, from the first one on,
    /// either one by one or in a snapshot. The node is up.
    ///
    /// After a restart, there may be fewer values until the node has learned again which ones are
    /// committed. Indexes of entries without a value are left out.
    fn applied(&self, node: NodeId) -> Vec<Applied>;

    /// Cuts the power of `node`, which is up. Synced data survives, other data may be lost.
    fn crash(&mut self, node: NodeId);

    /// Restarts `node`, which is down, from its durable data. Its links stay as they are.
    fn restart(&mut self, node: NodeId);

    /// Disconnects `node` from all others in both directions, or connects it again. The node may be
    /// down. Two disconnected nodes cannot reach each other, either.
    fn cut(&mut self, node: NodeId, is_cut: bool);

    /// Makes `node` take a snapshot of everything up to `index`, and drop these entries of its log.
    /// The node is up, and has applied all of them.
    ///
    /// Returns `false` if the log does not support snapshots. The cases that need them are then
    /// skipped.
    fn compact(&mut self, node: NodeId, index: u64) -> bool;

    /// Runs the cluster for `time`.
    fn run_for(&mut self, time: Duration);
}

/// The role that a node believes to have.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[expect(clippy::exhaustive_structs, reason = "implementations make them")]
pub struct Role {
    /// The term, ballot or view. It increases with each leader.
    pub term: u64,
    /// Whether the node is the leader of this term.
    pub is_leader: bool,
}

/// An applied value.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_structs, reason = "implementations make them")]
pub struct Applied {
    /// The index of the value in the log.
    pub index: u64,
    /// The value.
    pub value: u64,
}

/// Checks a replicated log. For each case and seed, `make` returns a new cluster without values.
///
/// On a reliable network, a connected majority must elect a leader within 5 s, and apply a value
/// within 2 s after that. Election timeouts should therefore be a few hundred milliseconds. On
/// other networks, the limits are longer. Clusters have 3, 5 or 7 nodes.
///
/// # Examples
///
/// A cluster that never does anything is safe, but makes no progress:
///
/// ```
/// # use std::time::Duration;
/// # use quorate_sim::NodeId;
/// use quorate_sim::kit::replicated_log::{self, Applied, ReplicatedLog, Role};
///
/// struct Idle;
///
/// impl ReplicatedLog for Idle {
///     fn propose(&mut self, _node: NodeId, _value: u64) -> Option<u64> {
///         None
///     }
///     fn role(&self, _node: NodeId) -> Role {
///         Role { term: 0, is_leader: false }
///     }
///     fn applied(&self, _node: NodeId) -> Vec<Applied> {
///         Vec::new()
///     }
///     // ..
/// #   fn crash(&mut self, _node: NodeId) {}
/// #   fn restart(&mut self, _node: NodeId) {}
/// #   fn cut(&mut self, _node: NodeId, _is_cut: bool) {}
/// #   fn compact(&mut self, _node: NodeId, _index: u64) -> bool {
/// #       false
/// #   }
/// #   fn run_for(&mut self, _time: Duration) {}
/// }
///
/// let report = replicated_log::check(|_conditions| Idle);
/// assert!(report.failed().any(|name| name == "one_leader_is_elected"), "{report}");
/// ```
pub fn check<L: ReplicatedLog>(make: impl FnMut(&Conditions) -> L) -> Report {
    run(make, |_| true)
}

/// Checks a replicated log with the cases whose names contain `part`.
pub fn check_only<L: ReplicatedLog>(part: &str, make: impl FnMut(&Conditions) -> L) -> Report {
    run(make, |name| name.contains(part))
}

fn run<L: ReplicatedLog>(
    mut make: impl FnMut(&Conditions) -> L,
    is_asked: impl Fn(&str) -> bool,
) -> Report {
    let mut report = Report::new("replicated_log");
    for LogCase { name, nodes, network, run } in cases().filter(|case| is_asked(case.name)) {
        report.run(name, || {
            (0..SEEDS).try_for_each(|seed| {
                let conditions = Conditions::new(nodes, network, seed);
                let mut bench = Bench::new(make(&conditions), conditions);
                run(&mut bench).map_err(|stop| with_seed(stop, seed))
            })
        });
    }
    report
}

fn with_seed(stop: Stop, seed: u64) -> Stop {
    match stop {
        Stop::Broken(why) => Stop::Broken(format!("with seed {seed}, {why}")),
        nothing @ Stop::Nothing(_) => nothing,
    }
}

/// A scenario with its conditions.
struct LogCase<L> {
    name: &'static str,
    nodes: usize,
    network: Network,
    run: fn(&mut Bench<L>) -> Checked,
}

const fn case<L>(
    name: &'static str,
    nodes: usize,
    network: Network,
    run: fn(&mut Bench<L>) -> Checked,
) -> LogCase<L> {
    LogCase { name, nodes, network, run }
}

fn cases<L: ReplicatedLog>() -> impl Iterator<Item = LogCase<L>> {
    let all = [elections::cases(), agreement::cases(), persistence::cases(), turmoil::cases()];
    all.into_iter().flatten().chain(snapshots::cases())
}

/// The number of seeds for each case.
const SEEDS: u64 = 10;
