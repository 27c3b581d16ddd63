//! Checks that all copies agree after the last fault. A system that stops working does not pass.
//!
//! [`read`] reads JSON lines: one line with the end of the faults and the nodes that must agree,
//! and one line for each observation of a copy. Whole times are nanoseconds, and
//! [times with a fraction](crate::history#times-in-files) are seconds. A copy may be observed any
//! number of times. Nodes that are not in `nodes` count only if they were observed after the heal.
//!
//! ```text
//! {"heal":1000,"nodes":[1,2,3]}
//! {"node":1,"time":1200,"value":"ab"}
//! {"node":2,"time":1200,"value":"ab"}
//! {"node":3,"time":1900,"value":"ab"}
//! ```

use std::collections::BTreeMap;
use std::fmt;
use std::io::BufRead;
use std::time::Duration;

use quorate_core::{Instant, NodeId};

use crate::history::defaults::Defaults;
use crate::history::time::{Time, Unit};
use crate::history::{ReadError, Value, objects};

/// Observations of copies, and the end of the faults.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[expect(clippy::exhaustive_structs, reason = "tests construct these values")]
pub struct Copies {
    /// The time at which the last fault ended: the heal.
    pub healed: Instant,
    /// The nodes that must agree. A node that was not observed after the heal does not agree.
    pub nodes: Vec<NodeId>,
    /// The observations, in any order: the time, the node, and its state or a digest of the state.
    pub seen: Vec<(Instant, NodeId, Value)>,
}

/// Whether the copies agree.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a test must handle each result")]
pub enum Convergence {
    /// The last observed states of all nodes are equal, and the nodes agreed in time.
    Converged {
        /// The time from the heal until every observation showed the final state.
        after: Duration,
    },
    /// The last observed states of all nodes are equal, but the nodes agreed too late.
    Late {
        /// The time from the heal until every observation showed the final state.
        after: Duration,
    },
    /// The last observed states differ, or a node was not observed after the heal.
    Diverged {
        /// The nodes that had each state, sorted by state. `None` has the nodes that were not
        /// observed.
        groups: BTreeMap<Option<Value>, Vec<NodeId>>,
    },
}

impl Copies {
    /// Returns whether all nodes agreed within this time after the heal. Takes O(n log n) time.
    ///
    /// Only the last observation of each node after the heal decides whether the nodes agree. They
    /// agree from the first moment after which no observation showed another state. Without nodes,
    /// the result is `Converged` after 0.
    ///
    /// # Examples
    ///
    /// ```
    /// use std::time::Duration;
    /// use quorate_check::converge;
    ///
    /// let text = r#"
    /// {"heal":1000,"nodes":[1,2]}
    /// {"node":1,"time":1200,"value":"ab"}
    /// {"node":2,"time":1300,"value":"a"}"#;
    /// let copies = converge::read(text.as_bytes())?;
    /// let verdict = copies.check(Duration::from_secs(1));
    /// assert_eq!(verdict.to_string(), "diverged: \"a\" on 2; \"ab\" on 1");
    /// # Ok::<(), quorate_check::history::ReadError>(())
    /// ```
    #[must_use]
    pub fn check(&self, within: Duration) -> Convergence {
        let mut last: BTreeMap<NodeId, Option<(Instant, &Value)>> =
            self.nodes.iter().map(|node| (*node, None)).collect();
        let after_heal = || self.seen.iter().filter(|(at, ..)| self.healed <= *at);
        for (at, node, value) in after_heal() {
            let of_node = last.entry(*node).or_insert(None);
            if of_node.is_none_or(|(before, _)| before <= *at) {
                *of_node = Some((*at, value));
            }
        }
        let mut groups: BTreeMap<Option<Value>, Vec<NodeId>> = BTreeMap::new();
        for (node, held) in &last {
            groups.entry(held.map(|(_, value)| value.clone())).or_default().push(*node);
        }
        if 1 < groups.len() || groups.contains_key(&None) {
            return Convergence::Diverged { groups };
        }
        let final_value = groups.into_keys().next().flatten();
        // Each node agrees from its first observation after the last one with another state.
        let mut since: BTreeMap<NodeId, Option<Instant>> = BTreeMap::new();
        let mut sorted: Vec<_> = after_heal().collect();
        sorted.sort_by_key(|(at, ..)| *at);
        for (at, node, value) in sorted {
            let since = since.entry(*node).or_insert(None);
            if Some(value) == final_value.as_ref() {
                since.get_or_insert(*at);
            } else {
                *since = None;
            }
        }
        let agreed_at = since.into_values().flatten().max().unwrap_or(self.healed);
        let after = agreed_at.saturating_duration_since(self.healed);
        if after <= within { Convergence::Converged { after } } else { Convergence::Late { after } }
    }
}

/// Reads observations of copies. At most one line may have a `heal`. Without it, the faults ended
/// at 0, and no node is required.
///
/// # Errors
///
/// The error of the first invalid line.
pub fn read(input: impl BufRead) -> Result<Copies, ReadError> {
    let mut healed = None;
    let mut nodes = Vec::new();
    let mut observations = Vec::new();
    let mut unit = Unit::default();
    let mut lists = Defaults::of("nodes");
    objects::each(input, &["node", "time", "value"], |object| {
        if let Some(time) = object.optional_time("heal")? {
            if healed.replace(time).is_some() {
                return Err(object.malformed("one line with `heal`"));
            }
            unit.add(time);
            let object = object.of_kind(&["heal", "nodes"]);
            nodes = object.optional::<Vec<u64>>("nodes")?.unwrap_or_default();
            return lists.add(&object, "heal", |value| match value {
                Value::Null | Value::List(_) => Some(value),
                _ => None,
            });
        }
        if object.optional::<u64>("node")?.is_none() {
            object.refuse_other_name("heal")?;
        }
        let node = NodeId(object.required("node")?);
        let time = object.required_time("time")?;
        unit.add(time);
        observations.push(Observation { time, node, value: object.required("value")? });
        Ok(())
    })?;
    lists.finish()?;
    let seen = observations.into_iter().map(|it| (unit.instant(it.time), it.node, it.value));
    Ok(Copies {
        healed: unit.instant(healed.unwrap_or_default()),
        nodes: nodes.into_iter().map(NodeId).collect(),
        seen: seen.collect(),
    })
}

/// A line with the state of a copy.
struct Observation {
    time: Time,
    node: NodeId,
    value: Value,
}

impl Convergence {
    /// Returns whether all nodes agreed in time.
    #[must_use]
    pub const fn is_converged(&self) -> bool {
        matches!(self, Self::Converged { .. })
    }
}

impl fmt::Display for Convergence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Converged { after } => write!(f, "converged after {after:?}"),
            Self::Late { after } => write!(f, "late: converged after {after:?}"),
            Self::Diverged { groups } => {
                f.write_str("diverged: ")?;
                for (place, (value, nodes)) in groups.iter().enumerate() {
                    let separator = if place == 0 { "" } else { "; " };
                    let nodes: Vec<String> = nodes.iter().map(|it| it.0.to_string()).collect();
                    let nodes = nodes.join(", ");
                    match value {
                        Some(value) => write!(f, "{separator}{value} on {nodes}")?,
                        None => write!(f, "{separator}nothing on {nodes}")?,
                    }
                }
                Ok(())
            }
        }
    }
}
