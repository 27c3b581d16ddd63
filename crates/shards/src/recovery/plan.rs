//! The effects of a recovery, for the operator who confirms it.

use std::fmt;
use std::time::Duration;

use quorate::{ClientError, NodeId};
use quorate_codec::node::hash_bytes;
use quorate_core::{SplitMix64, Wire};
use quorate_partitioning::range_map::KeyRange;
use quorate_transport::any_runtime::AnyRuntime;

use super::Choice;
use crate::catalog::Stage;
use crate::form::{List, Varint};

/// The losses that a recovery would accept, from
/// [`Shards::plan_recovery`](crate::Shards::plan_recovery).
///
/// Its `Display` explains them to an operator. In a hashed layout, bounds are hashes of 8 bytes.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct RecoveryPlan {
    /// The running nodes, whose data continue.
    pub survivors: Vec<NodeId>,
    /// The other members. After the recovery, they can return only with empty directories.
    pub lost_nodes: Vec<NodeId>,
    /// The keys that may lose acknowledged writes. They continue from a minority of their replicas,
    /// or from a halted one, which skips the commands that fail.
    pub keys_at_risk: Vec<KeyRange>,
    /// The keys without any replica, which become empty.
    pub lost_keys: Vec<KeyRange>,
    /// Identifies the directories of the survivors and the listed keys, for one recovery.
    pub code: u64,
    pub(crate) generation: u32,
    pub(crate) condition: Condition,
    pub(crate) layout: crate::Layout,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Condition {
    Working,
    /// A range or the catalog has no quorum.
    NoQuorum,
    Recovering,
    /// Some nodes are frozen, and no node continues their recovery.
    Interrupted,
}

impl RecoveryPlan {
    /// Returns whether a range or the catalog has no quorum, or a recovery is unfinished.
    #[must_use]
    pub fn is_needed(&self) -> bool {
        self.condition != Condition::Working
    }

    /// Returns whether this plan has announced all losses of `later`.
    pub(crate) fn covers(&self, later: &Self) -> bool {
        let listed = [&self.keys_at_risk[..], &self.lost_keys].concat();
        later.keys_at_risk.iter().all(|keys| is_within(keys, &listed))
            && later.lost_keys.iter().all(|keys| is_within(keys, &self.lost_keys))
    }

    pub(crate) fn describe(&self, keys: &KeyRange) -> String {
        if self.layout.is_ordered() {
            return keys.to_string();
        }
        let hash = |bound: &[u8]| bound.first_chunk().copied().map_or(0, u64::from_be_bytes);
        let last = keys.end.as_deref().map_or(u64::MAX, |end| hash(end).saturating_sub(1));
        format!("hashes {:016x} to {last:016x}", hash(&keys.start))
    }
}

impl Choice<'_> {
    pub(crate) fn plan(&self) -> RecoveryPlan {
        let mut keys_at_risk: Vec<KeyRange> = Vec::new();
        let mut lost_keys = Vec::new();
        for span in self.spans.iter().filter(|span| span.may_lose_writes) {
            let list = if span.source.is_some() { &mut keys_at_risk } else { &mut lost_keys };
            match list.last_mut() {
                Some(left) if left.end.as_ref() == Some(&span.keys.start) => {
                    left.end.clone_from(&span.keys.end);
                }
                _ => list.push(span.keys.clone()),
            }
        }

        let mut lost_nodes = Vec::new();
        for (node, member) in &self.best_informed().members {
            if member.stage != Stage::Removed && !self.survey.contains_key(node) {
                lost_nodes.push(NodeId((*node).into()));
            }
        }

        let generation = self.best_informed().catalog.descriptor.id;
        let losses = (List(keys_at_risk.clone()), List(lost_keys.clone()));
        let mut code = hash_bytes(&(Varint(generation), losses).to_bytes());
        for inventory in self.survey.values() {
            code = SplitMix64::new(code ^ inventory.own.directory_id).next_u64();
        }

        RecoveryPlan {
            survivors: self.survey.keys().map(|node| NodeId((*node).into())).collect(),
            lost_nodes,
            keys_at_risk,
            lost_keys,
            code,
            generation,
            condition: self.condition(generation),
            layout: self.layout,
        }
    }

    fn condition(&self, generation: u32) -> Condition {
        let nodes = || self.survey.values();
        // A node that is frozen for an installed generation fetches the assignment by itself.
        if nodes().any(|node| node.is_active || node.frozen_for == Some(generation)) {
            return Condition::Recovering;
        }
        if nodes().any(|node| node.frozen_for.is_some()) {
            return Condition::Interrupted;
        }

        let has_losses = self.spans.iter().any(|span| !span.is_intact);
        if has_losses || !self.has_quorum(&self.best_informed().catalog) {
            return Condition::NoQuorum;
        }
        Condition::Working
    }
}

impl fmt::Display for RecoveryPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.condition {
            Condition::Working => {
                return f
                    .write_str("The catalog and all ranges have a quorum: nothing to recover.");
            }
            Condition::Recovering => return f.write_str("A recovery is running."),
            Condition::Interrupted => {
                writeln!(f, "A recovery was interrupted, and must be repeated.")?;
            }
            Condition::NoQuorum => {}
        }

        let names =
            |nodes: &[NodeId]| Vec::from_iter(nodes.iter().map(NodeId::to_string)).join(", ");
        writeln!(f, "The cluster continues with the data of {}.", names(&self.survivors))?;
        if !self.lost_nodes.is_empty() {
            let lost = names(&self.lost_nodes);
            writeln!(f, "It gives up the data of {lost}. If a disk still exists, start its node.")?;
        }

        let lists = [
            ("These keys may lose acknowledged writes:", &self.keys_at_risk),
            ("These keys have no replica left, and become empty:", &self.lost_keys),
        ];
        for (heading, list) in lists.into_iter().filter(|(_, list)| !list.is_empty()) {
            writeln!(f, "{heading}")?;
            for keys in list {
                writeln!(f, "  {}", self.describe(keys))?;
            }
        }

        if self.keys_at_risk.is_empty() && self.lost_keys.is_empty() {
            return f.write_str("No key loses a write.");
        }
        if self.layout.has_transactions() {
            writeln!(f, "A transaction that wrote such a key may keep only some of its writes.")?;
        }
        f.write_str("Any other keys lose nothing.")
    }
}

fn is_within(keys: &KeyRange, ranges: &[KeyRange]) -> bool {
    let mut first = &keys.start;
    while let Some(range) = ranges.iter().find(|range| range.contains(first)) {
        match &range.end {
            Some(end) if keys.contains(end) => first = end,
            _ => return true,
        }
    }
    false
}

/// Surveys the cluster until the recovery of `confirmed` has ended.
pub(crate) async fn wait_for_end<F: Future<Output = Result<RecoveryPlan, ClientError>>>(
    confirmed: &RecoveryPlan,
    runtime: &AnyRuntime,
    survey: impl Fn() -> F,
) -> Result<(), ClientError> {
    // A survey is no snapshot, so one alone may miss the node that is active.
    let mut idle_surveys = 0;
    while idle_surveys < IDLE_SURVEYS_MAX {
        runtime.sleep(SURVEY_INTERVAL).await;
        match survey().await {
            Ok(plan) if plan.condition == Condition::Recovering => idle_surveys = 0,
            Ok(plan) if plan.generation > confirmed.generation && !plan.is_needed() => {
                return Ok(());
            }
            Ok(_) | Err(_) => idle_surveys += 1,
        }
    }

    let reason = "the recovery was interrupted, or has found further losses: start all nodes that \
                  have data, and retry";
    Err(ClientError::Refused { reason: reason.to_owned() })
}

const SURVEY_INTERVAL: Duration = Duration::from_millis(300);
const IDLE_SURVEYS_MAX: u32 = 10;
