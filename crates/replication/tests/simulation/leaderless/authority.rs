//! Orders the layouts of a run, as a `Node` would. Each change reaches only the store that makes
//! it, and the stores must spread it.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::{Bytes, Instant, NodeId, SplitMix64};
use quorate_replication::leaderless::{Layout, Placement, Store};

#[derive(Clone, Default)]
pub(super) struct Authority {
    /// `None` until the first change.
    pub(super) layout: Option<Layout>,
    pub(super) seen: BTreeSet<&'static str>,
}

impl Authority {
    /// Sometimes begins, redirects or cancels a move.
    pub(super) fn disturb(&mut self, store: &mut Store, now: Instant, random: &mut SplitMix64) {
        let layout = self.layout.get_or_insert_with(|| Layout::new(FOUNDERS));
        let (target, event) = match (layout.target(), random.below(300)) {
            (None, 0..4) => (any_placement(random), "move begun"),
            (Some(_), 0) => (any_placement(random), "move redirected"),
            (Some(_), 1) => (layout.current().clone(), "move canceled"),
            _ => return,
        };
        if store.layout().version() + 1 < layout.version() {
            self.seen.insert("layouts skipped");
        }

        layout.move_to(target).unwrap();
        store.set_layout(now, layout.clone());
        self.seen.insert(event);
    }

    /// Finishes a move if `store` reports it as copied.
    pub(super) fn finish(&mut self, store: &mut Store, now: Instant) {
        let Some(layout) = &mut self.layout else { return };
        let is_finished = store.copied_version().is_some_and(|version| layout.finish_move(version));
        if is_finished {
            self.seen.insert("move finished");
        }

        // The only store with the newest layout may have crashed before it was durable, or be no
        // member. Idle stores seldom get here, so after the faults nothing is left to chance.
        let is_reminder_due =
            now.as_nanos() > QUIET_NANOS || SplitMix64::new(now.as_nanos()).below(30) == 0;
        if is_finished || is_reminder_due {
            store.set_layout(now, layout.clone());
        }
    }
}

/// Every range has at least two replicas, so that its quorums survive the loss of one disk.
fn any_placement(random: &mut SplitMix64) -> Placement {
    let all = (1..=NODES).map(NodeId).collect();
    let nodes = subset(&all, 3 + random.below(3), random);

    let mut ranges = BTreeMap::new();
    for first in ["", "k1", "k11", "k2", "k4"] {
        if first.is_empty() || random.below(2) == 0 {
            ranges.insert(Bytes::from(first), subset(&nodes, 2 + random.below(3), random));
        }
    }

    let mut placement = Placement::new(nodes);
    placement.insert(Bytes::new(), ranges).unwrap();
    placement
}

fn subset(nodes: &BTreeSet<NodeId>, count: u64, random: &mut SplitMix64) -> BTreeSet<NodeId> {
    let mut shuffled = Vec::from_iter(nodes.clone());
    shuffled.sort_by_cached_key(|_| random.next_u64());
    shuffled.into_iter().take(usize::try_from(count).unwrap()).collect()
}

pub(super) const FOUNDERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const NODES: u64 = 5;

/// A store that has run for this long has outlived the faults.
const QUIET_NANOS: u64 = 40_000_000_000;
