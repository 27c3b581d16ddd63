//! Runs the protocol of a node, with its state, under all faults of the simulator.

mod claims;
mod cluster;
#[cfg(feature = "coordination")]
mod coordination;
mod directory;
#[cfg(all(feature = "consensus", feature = "replication", feature = "service"))]
mod hosts;
mod hurry;
mod list;
mod old_copies;
mod operator;
mod remote;
mod slow_links;

use std::time::Duration;

use cluster::{Cluster, Machines, SameStates, draw_limits};
use hurry::hurry;
use list::{Operation, Words};
use quorate::quorate_core::Storage as _;
use quorate::simulated::{self, NodeConfig, Notes, Options, Relay};
use quorate::{Index, NodeId};
use quorate_consensus::raft::StoredLog;
use quorate_harness::campaign;
use quorate_sim::check::Linearizable;
use quorate_sim::{Boot, Family, Fault, FaultKind, Faults, Records, Refused, Suite, World};

/// The number of seeds in a normal test run. `cargo xtask sim` runs more.
const SEEDS: u64 = 6;

#[test]
fn nodes_keep_their_laws() {
    suite("nodes_keep_their_laws", false)
        .must_see(["crash", "loss", "repeat", "partition", "snapshot", "read", "check", "stamp"])
        .seeds(campaign::seeds(SEEDS))
        .run();
}

/// Two of five founders miss the moment of the founding. They cannot tell this from a lost folder,
/// so the cluster needs the other three until a leader has filled them.
#[test]
fn founders_that_were_late_are_filled_before_they_vote() {
    // The lowest founder draws the identity after 200 ms.
    let cut_off = |node| Fault {
        at: Duration::from_millis(150),
        lasts: Duration::from_secs(3),
        kind: FaultKind::Pause { node: NodeId(node) },
    };
    suite("founders_that_were_late_are_filled_before_they_vote", false)
        .nodes(5..=5)
        .time(Duration::from_secs(5))
        .faults(Faults::none().with(Family::Loss))
        .adjust(move |plan| {
            hurry(plan);
            plan.max_down = 2;
            plan.faults = vec![cut_off(4), cut_off(5)];
        })
        .must_see(["log lost"])
        .seeds(campaign::seeds(SEEDS / 3))
        .run();
}

/// One directory after the other is deleted, and filled again by the other nodes.
#[test]
fn deleted_folders_are_filled_before_their_nodes_vote() {
    let wipe = |nth: u64| Fault {
        at: Duration::from_secs(4 * nth),
        lasts: Duration::from_millis(100),
        kind: FaultKind::Wipe { node: NodeId(1 + nth % 3) },
    };
    suite("deleted_folders_are_filled_before_their_nodes_vote", false)
        .nodes(3..=3)
        .faults(Faults::none().with(Family::Loss).with(Family::Repeat))
        .spare(|_| 0)
        .adjust(move |plan| {
            // The previous directory must be filled before the next one is deleted.
            hurry(plan);
            plan.max_down = 1;
            plan.faults = (1..5).map(wipe).collect();
        })
        .must_see(["crash", "log lost"])
        .seeds(campaign::seeds(SEEDS / 3))
        .run();
}

/// Nodes 4 and 5 are added and removed again and again.
#[test]
fn nodes_keep_their_laws_while_members_change() {
    suite("nodes_keep_their_laws_while_members_change", true)
        .nodes(5..=5)
        .spare(|_| 0)
        .adjust(|plan| {
            hurry(plan);
            plan.max_down = 1;
        })
        .workload(|draw| match draw.below(20) {
            0 => {
                Operation::Change { node: NodeId(4 + draw.below(2)), is_added: draw.below(2) == 0 }
            }
            _ => Operation::draw(draw),
        })
        .must_see(["members changed"])
        .seeds(campaign::seeds(SEEDS))
        .run();
}

/// Three to five nodes under all faults.
fn suite(name: &'static str, are_members_changing: bool) -> Suite<Cluster<InMemory>> {
    Suite::new(name, Cluster(InMemory { are_members_changing }))
        .nodes(3..=5)
        .clients(8)
        .time(Duration::from_secs(20))
        .faults(Faults::all().without(Family::Reconfigure))
        .adjust(hurry)
        .workload(Operation::draw)
        .law(SameStates::default())
        .impaired(|world, id| world.law().is_some_and(|it: &SameStates| !it.voters.contains(&id)))
        .judge(Linearizable::whole(Words))
        .converges(Duration::from_secs(60), agree)
}

/// More than half of the nodes have applied everything. The others may be cut off.
fn agree<M: Machines>(world: &World<Cluster<M>>) -> Result<(), String> {
    let nodes = world.nodes();
    let applied = nodes.iter().map(|node| node.application.node.state());
    let applied: Vec<Index> = applied.map(|(index, _)| index).collect();
    let last = applied.iter().max().copied().unwrap_or_default();
    let count = applied.iter().filter(|index| **index == last).count();
    if nodes.ids().len() < 2 * count {
        Ok(())
    } else {
        Err(format!("the nodes have applied {applied:?}"))
    }
}

/// Nodes whose records are a list in memory.
struct InMemory {
    /// The first three nodes found the cluster. The others are added and removed.
    are_members_changing: bool,
}

impl Machines for InMemory {
    type Storage = Records<Relay>;

    fn repeats_keys(&self) -> bool {
        true
    }

    fn boot(&self, boot: &Boot<'_, Relay>) -> Result<(Relay, Records<Relay>), Refused> {
        let storage = boot.records(|records, query| StoredLog::answer_from(records, &query));
        let peers = boot.ids().iter().map(|node| (*node, node.to_string()));
        let mut config = NodeConfig::new(boot.id(), "", peers);
        if self.are_members_changing {
            config.founders = (1..=3).map(NodeId).collect();
            config.cluster = Some(7);
        }
        config.election_timeout = Duration::from_millis(200)..Duration::from_millis(400);
        config.heartbeat_interval = Duration::from_millis(50);
        // Often shorter than a partition, so that requests end while they are in a log.
        config.request_timeout = Duration::from_millis(100 << (boot.tuning_number() % 5));
        config.lease_reads = boot.tuning_number().is_multiple_of(2);
        let limits = boot.tuning().map(draw_limits).unwrap_or_default();
        let notes = Notes {
            directories: directory::read_numbers(&boot.disk()),
            start_millis: boot.incarnation(),
            ..Notes::default()
        };
        let records = storage.replay().collect::<Vec<_>>().into_iter();
        let relay =
            simulated::start(&config, Options { limits, notes }, boot.seed(), records, boot.now());
        Ok((relay.map_err(Refused::new)?, storage))
    }
}
