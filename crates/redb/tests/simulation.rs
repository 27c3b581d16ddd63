//! Runs nodes with redb on simulated disks, under all faults.

mod cluster;
#[path = "../../quorate/tests/simulation/hurry.rs"]
mod hurry;
mod ring;

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate::quorate_consensus::raft::Raft;
use quorate::simulated::{Delivery, StoreOrder};
use quorate::store::{Order, Store as _};
use quorate::{NodeId, StopError};
use quorate_harness::campaign;
use quorate_redb::Redb;
use quorate_sim::check::Linearizable;
use quorate_sim::{Disk, Family, Fault, FaultKind, Faults, Law, Node, Nodes, Suite, World};

use cluster::Cluster;
use hurry::hurry;
use ring::{Operation, Ring};

#[test]
fn nodes_on_disk_keep_their_laws() {
    suite("nodes_on_disk_keep_their_laws")
        .nodes(3..=5)
        .faults(Faults::all().without(Family::Reconfigure))
        .adjust(hurry)
        .converges(Duration::from_secs(60), |world| agree(world, world.nodes().ids().len() / 2 + 1))
        .must_see(["crash", "loss", "partition", "copy", "store ahead"])
        .seeds(campaign::seeds(6))
        .run();
}

/// A node loses its directory. Another one is cut off until it needs a copy beside its old state.
#[test]
fn nodes_on_disk_are_refilled_and_keep_no_garbage() {
    static HAS_REPLACED_A_STATE: AtomicBool = AtomicBool::new(false);

    let fault = |at, millis, kind| Fault {
        at: Duration::from_secs(at),
        lasts: Duration::from_millis(millis),
        kind,
    };
    suite("nodes_on_disk_are_refilled_and_keep_no_garbage")
        .nodes(3..=3)
        .faults(Faults::none().with(Family::Loss).with(Family::Repeat).with(Family::Reorder))
        .spare(|_| 0)
        .adjust(move |plan| {
            hurry(plan);
            plan.max_down = 1;
            plan.faults = vec![
                fault(3, 100, FaultKind::Wipe { node: NodeId(1) }),
                fault(7, 3000, FaultKind::Isolate { node: NodeId(2) }),
            ];
        })
        .converges(Duration::from_secs(60), |world| {
            if world.law().is_some_and(|it: &NoEnd| it.copied_to.contains(&NodeId(2))) {
                HAS_REPLACED_A_STATE.store(true, Ordering::Relaxed);
            }
            agree(world, 3).and_then(|()| have_one_space(world))
        })
        .must_see(["copy"])
        .seeds(campaign::seeds(3))
        .run();

    // With some seeds, the leader keeps so many entries that n2 needs no copy.
    assert!(HAS_REPLACED_A_STATE.load(Ordering::Relaxed), "n2 has got no copy with these seeds");
}

fn suite(name: &'static str) -> Suite<Cluster> {
    Suite::new(name, Cluster)
        .clients(4)
        .time(Duration::from_secs(12))
        .workload(Operation::draw)
        .law(NoEnd::default())
        .impaired(|world, id| world.law().is_some_and(|it: &NoEnd| !it.voters.contains(&id)))
        .judge(Linearizable::whole(Ring))
}

/// A node ends only for a fault of its disk: never for a state that differs, lacks the entry of its
/// marker, or is corrupt.
#[derive(Clone, Debug, Default)]
struct NoEnd {
    /// The nodes that need no leader to fill them.
    voters: BTreeSet<NodeId>,
    /// The nodes that have received a piece of a copy.
    copied_to: BTreeSet<NodeId>,
    seen: BTreeSet<&'static str>,
}

impl Law<Cluster> for NoEnd {
    fn name(&self) -> &'static str {
        "no node ends"
    }

    fn delivered(&mut self, node: &Node<Cluster>, delivery: &Delivery) -> Result<(), String> {
        if let Delivery::Store(StoreOrder::Write(_)) = delivery {
            self.copied_to.insert(node.id);
            self.seen.insert("copy");
        }
        Ok(())
    }

    fn check(&mut self, _: &Nodes<Cluster>, node: &Node<Cluster>) -> Result<(), String> {
        let status = node.core.raft().map(Raft::status);
        if status.is_some_and(|status| !status.is_log_lost && !status.is_in_doubt) {
            self.voters.insert(node.id);
        } else {
            self.voters.remove(&node.id);
        }
        if status.is_some_and(|status| status.last_index < node.storage.state.lock().state().0) {
            self.seen.insert("store ahead");
        }
        match &node.storage.failure {
            Some(StopError::Store(error)) if error.kind() != std::io::ErrorKind::InvalidData => {
                self.seen.insert("store failed");
                Ok(())
            }
            Some(error) => Err(format!("{} has ended: {error:?}", node.id)),
            None => Ok(()),
        }
    }

    fn seen(&self) -> Vec<&'static str> {
        self.seen.iter().copied().collect()
    }
}

/// At least `count` nodes have applied everything.
fn agree(world: &World<Cluster>, count: usize) -> Result<(), String> {
    let applied =
        Vec::from_iter(world.nodes().iter().map(|node| node.storage.state.lock().state().0));
    if applied.iter().filter(|index| Some(*index) == applied.iter().max()).count() < count {
        return Err(format!("the nodes have applied {applied:?}"));
    }
    Ok(())
}

/// No store has the keys of a replaced state or of an unfinished copy.
fn have_one_space(world: &World<Cluster>) -> Result<(), String> {
    for node in world.nodes().ids() {
        let disk = Disk::new();
        disk.install("state.db", &world.disk(*node).content("state.db").unwrap());
        let mut store = Redb::on(disk);
        store.open(Path::new("")).unwrap();
        let mut spaces = BTreeSet::new();
        let scan =
            store.view().unwrap().scan(&[1][..]..&[2][..], Order::Ascending, &mut |key, _| {
                spaces.insert(key[1..9].to_vec());
                ControlFlow::Continue(())
            });
        scan.unwrap();
        if spaces.len() > 1 {
            return Err(format!("{node} has the spaces {spaces:?}"));
        }
    }
    Ok(())
}
