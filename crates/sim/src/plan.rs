//! The plan of a run: which faults occur, when, how often and for how long.

mod family;
mod fault;
mod json;
mod knobs;
mod place;
mod swarm;

use std::fmt;
use std::time::Duration;

use quorate_core::NodeId;
use serde::{Deserialize, Serialize};

pub use self::family::{Family, Faults};
pub use self::fault::{Fault, FaultKind};
pub use self::json::PlanError;
pub use self::knobs::Knobs;
pub use self::swarm::Setting;
use crate::client::OpId;

/// The input of a run besides the code: the nodes, the clients, and all faults.
///
/// Make one with [`calm`](Self::calm) or [`draw`](Self::draw), and change the fields that a test
/// needs. With the same code, equal plans give equal runs.
///
/// ```text
/// seed, Setting --swarm--> Plan { knobs: decided anew for each message, sync and output
///                                 faults: begin and end at fixed times }
///                           |  ^
///                   to_json |  | from_json: the file can be replayed after the code has changed
///                           v  |
///                        plan.json
/// ```
///
/// Source: Groce et al., "Swarm Testing" (ISSTA 2012). Runs in which each kind of fault is randomly
/// on or off find more mistakes than runs with all of them on. The ranges follow the design notes
/// of `FoundationDB` and `TigerBeetle`, scaled to runs of seconds.
///
/// # Invariants
///
/// [`from_json`](Self::from_json) checks the ranges of all fields. A world panics if its plan is
/// out of range.
///
/// # Examples
///
/// ```
/// use quorate_sim::Plan;
///
/// let plan = Plan::calm(3).with_seed(7).with_clients(2);
/// assert_eq!(plan.count_faults(), 0);
///
/// // A file with this text repeats the run.
/// let replayed = Plan::from_json(&plan.to_json())?;
/// assert_eq!(replayed.seed, 7);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Plan {
    /// The seed of all random decisions.
    pub seed: u64,
    /// The number of nodes, from 1 to 512. Their ids count from 1.
    pub nodes: usize,
    /// The number of clients, at most 2^20. Each runs one operation at a time.
    pub clients: usize,
    /// The maximum number of operations that each client starts while faults occur.
    pub operations: u64,
    /// Operations that clients skip. Shrinking adds them.
    #[serde(default)]
    pub skipped: Vec<OpId>,
    /// For how long faults occur. In files, the unit is nanoseconds.
    #[serde(with = "json::nanos")]
    pub time: Duration,
    /// How many nodes may be down, paused, cut off or without their data at the same time. Faults
    /// that would exceed this budget are skipped.
    pub max_down: usize,
    /// The probabilities and durations of random decisions.
    pub knobs: Knobs,
    /// The faults that begin at fixed times, in the order in which they begin.
    pub faults: Vec<Fault>,
    /// The families that were on when the plan was drawn.
    #[serde(default)]
    pub families: Faults,
}

impl Plan {
    /// Returns a plan without faults and clients for `nodes` nodes. Messages take 0.5 to 1.5 ms,
    /// and syncs 0.1 to 0.3 ms.
    ///
    /// The budget for faults that a test adds is the largest minority, and at least 1.
    #[must_use]
    pub const fn calm(nodes: usize) -> Self {
        let minority = nodes.saturating_sub(1) / 2;
        Self {
            seed: 0,
            nodes,
            clients: 0,
            operations: u64::MAX,
            skipped: Vec::new(),
            time: Duration::from_secs(20),
            max_down: if minority == 0 { 1 } else { minority },
            knobs: Knobs::calm(),
            faults: Vec::new(),
            families: Faults::none(),
        }
    }

    /// Returns the plan with the given seed.
    #[must_use]
    pub fn with_seed(self, seed: u64) -> Self {
        Self { seed, ..self }
    }

    /// Returns the plan with the given number of clients.
    #[must_use]
    pub fn with_clients(self, clients: usize) -> Self {
        Self { clients, ..self }
    }

    /// Returns the ids of all nodes.
    pub fn ids(&self) -> impl Iterator<Item = NodeId> + use<> {
        (1..=self.nodes as u64).map(NodeId)
    }

    /// Returns the number of faults: those that begin at fixed times, and the families that change
    /// the [`knobs`](Self::knobs).
    #[must_use]
    pub fn count_faults(&self) -> usize {
        self.faults.len() + self.knobs.families().count()
    }
}

impl fmt::Display for Plan {
    /// Writes one line: the nodes and clients, each knob that differs from a calm run, and the
    /// number of faults of each family.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} nodes", self.nodes)?;
        if 0 < self.clients {
            write!(f, ", {} clients", self.clients)?;
        }
        write!(f, ", {:?} of [{}]:{}", self.time, self.families, self.knobs)?;
        for family in Family::ALL {
            match self.faults.iter().filter(|fault| fault.kind.family() == family).count() {
                0 => {}
                count => write!(f, " {count} {family}")?,
            }
        }
        Ok(())
    }
}
