//! The laws of replicas during a run, and the state in which a run must end.

use std::collections::{BTreeMap, BTreeSet};

use quorate::StopError;
use quorate_consensus::groups::ReplicaId;
use quorate_shards::simulated::Delivery;
use quorate_sim::{Bytes, Law, Node, NodeId, Nodes, World};

use super::cluster::Cluster;
use super::counter::{KEYS, TAG};
use super::memory::Memory;

#[derive(Clone, Debug, Default)]
pub(super) struct Replicas {
    /// The directory of each core that has run, or `None` once it was deleted. Ids are those of
    /// one cluster: a founder that loses its directory before any other has heard it founds anew.
    folders: BTreeMap<Option<u64>, BTreeMap<ReplicaId, Option<u64>>>,
    /// The greatest commit index of each range.
    commits: BTreeMap<u32, u64>,
    /// The child and the index of the last split of each range.
    splits: BTreeMap<u32, (u32, u64)>,
    /// The directory of each node at its last start.
    booted: BTreeMap<NodeId, Bytes>,
    /// The directories that were restored from a snapshot.
    old_copies: BTreeSet<Bytes>,
    seen: BTreeSet<&'static str>,
}

impl Law<Cluster> for Replicas {
    fn name(&self) -> &'static str {
        "replicas"
    }

    fn booted(&mut self, node: &Node<Cluster>) {
        self.booted.insert(node.id, node.storage.store.wal().state());
    }

    fn restored(&mut self, node: NodeId) {
        self.old_copies.extend(self.booted.get(&node).cloned());
    }

    fn delivered(&mut self, node: &Node<Cluster>, _: &Delivery) -> Result<(), String> {
        if self.old_copies.contains(&node.storage.store.wal().state()) {
            // It has no session, and starts the replicas that it had at the time of the copy.
            return Ok(());
        }
        let groups = node.core.groups();
        let folders = self.folders.entry(node.core.cluster()).or_default();
        for (id, _) in groups.iter() {
            if *folders.entry(id).or_insert_with(|| node.core.directory_id())
                != node.core.directory_id()
            {
                return Err(format!("{id} has started twice"));
            }
        }
        for (id, folder) in folders.iter_mut().filter(|(id, _)| id.home() == node.id) {
            if groups.get(*id).is_none() {
                let cause = |former| {
                    if Some(former) == node.core.directory_id() {
                        "deletion"
                    } else {
                        "lost folder"
                    }
                };
                self.seen.extend(folder.take().map(cause));
            }
        }
        for replica in node.core.replicas() {
            let id = ReplicaId { node: node.id.0.try_into().unwrap(), number: replica.number };
            let Some(status) = groups.get(id).map(|raft| raft.status()) else { continue };
            let marker = status.snapshot_index.0;
            let commit = self.commits.entry(replica.range).or_default();
            *commit = status.commit_index.0.max(*commit);
            self.splits.extend(replica.split.map(|split| (replica.range, split)));
            if marker > replica.applied {
                return Err(format!("{id} has a marker without its data"));
            }
            if let Some((child, index)) = self.splits.get(&replica.range)
                && marker >= *index
                && self.commits.get(child) <= Some(index)
            {
                return Err(format!("{id} has a marker before its child has committed"));
            }
            if replica.has_diverged {
                return Err(format!("{id} differs from the other replicas"));
            }

            self.seen.extend(replica.is_frozen.then_some("merge"));
            self.seen.extend(replica.has_halted.then_some("halt"));
            self.seen.extend((replica.skips > 0).then_some("skip"));
            self.seen.extend(replica.split.map(|_| "split"));
            let is_skipped = replica.range == 0 && self.commits.contains_key(&replica.number);
            self.seen.extend(is_skipped.then_some("skipped split"));
        }
        self.seen.extend((groups.stats().sleeping > 1).then_some("sleep"));
        Ok(())
    }

    fn check(&mut self, nodes: &Nodes<Cluster>, node: &Node<Cluster>) -> Result<(), String> {
        let clusters = BTreeSet::from_iter(nodes.iter().filter_map(|it| it.core.cluster()));
        if clusters.len() > 1 {
            return Err("two clusters run".to_owned());
        }
        match &node.core.failure {
            None | Some(StopError::Removed | StopError::Store(_)) => Ok(()),
            Some(error) => Err(format!("{} has ended: {error}", node.id)),
        }
    }

    fn seen(&self) -> Vec<&'static str> {
        self.seen.iter().copied().collect()
    }
}

/// Checks that each node has exactly its listed replicas and no garbage, that they agree, and that
/// all of them sleep under a leader.
pub(super) fn is_at_rest(world: &World<Cluster>) -> Result<(), String> {
    let mut applied = BTreeMap::new();
    for node in world
        .nodes()
        .iter()
        .filter(|it| it.core.failure.is_none() && it.core.directory_id().is_some())
    {
        let core = &node.core;
        let fail = |what| Err(format!("{} {what}", node.id));
        let listed = BTreeMap::from_iter(
            core.ranges()
                .filter(|it| it.nodes.contains(&node.id))
                .map(|it| (u32::try_from(it.id.0).unwrap(), it.keys)),
        );
        let held = BTreeMap::from_iter(
            core.replicas().filter(|it| it.range != 1).map(|it| (it.range, it.keys)),
        );
        let stats = core.groups().stats();
        let keys = KEYS.iter().filter(|key| held.values().any(|keys| keys.contains(key))).count();
        let can_count =
            !world.system().has_redb && world.system().layout == quorate_shards::Layout::ordered();
        if !core.is_settled() {
            return fail("is not settled");
        } else if listed != held {
            return fail("has other replicas than the catalog lists");
        } else if core
            .replicas()
            .any(|it| *applied.entry(it.range).or_insert(it.applied) != it.applied)
        {
            return fail("has applied other entries");
        } else if core.status().warnings.iter().any(|warning| warning.contains("differed")) {
            return fail("has found a difference");
        } else if stats.sleeping < stats.replicas {
            return fail("is awake");
        } else if can_count && Memory::count(node.id, TAG) > keys {
            return fail("has garbage");
        }
    }
    Ok(())
}
