//! Runs the protocol of a node, with its state, under all faults of the simulator.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use futures::channel::oneshot::Receiver;
use quorate::quorate_consensus::Index;
use quorate::quorate_consensus::raft::{self, ReadPolicy};
use quorate::quorate_core::{Certainty as _, SplitMix64, Storage as _};
use quorate::simulated::{self, Application, Delivery, Event, Limits, Message, Relay};
use quorate::{Config, NodeId, ReadError, StateMachine, StopError, WriteError};
use quorate_sim::check::{Linearizable, Model};
use quorate_sim::{
    Badge, Boot, Delay, Done, Draw, Family, Fault, FaultKind, Faults, Invoked, Law, Node, Nodes,
    OpId, Plan, Ratio, Records, Refused, Suite, System, World,
};
use serde::{Deserialize, Serialize};

#[path = "../../examples/held.rs"]
mod held;

use held::Held;

/// The number of seeds in a normal test run. `cargo xtask sim` runs more.
const SEEDS: u64 = 6;

#[test]
fn nodes_keep_their_laws() {
    suite("nodes_keep_their_laws", false)
        .must_see(["crash", "loss", "repeat", "partition", "snapshot", "read"])
        .seeds(0..SEEDS)
        .run();
}

/// Two of five founders miss the moment of the founding. They cannot tell this from a lost folder,
/// so the cluster needs the other three until a leader has filled them.
#[test]
fn founders_that_were_late_are_filled_before_they_vote() {
    let suite = suite("founders_that_were_late_are_filled_before_they_vote", false);
    let world = suite.play(suite.plan(1_798_228_209_702)).expect("the laws hold");
    assert!(world.seen().contains(&"log lost"));
}

/// One folder after the other is deleted, and filled again by the other nodes.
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
            // The previous folder must be filled before the next one is deleted.
            hurry(plan);
            plan.max_down = 1;
            plan.faults = (1..5).map(wipe).collect();
        })
        .must_see(["crash", "log lost"])
        .seeds(0..SEEDS / 3)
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
        .seeds(0..SEEDS)
        .run();
}

/// Three to five nodes under all faults.
fn suite(name: &'static str, are_members_changing: bool) -> Suite<Cluster> {
    Suite::new(name, Cluster { are_members_changing })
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

/// Limits the faults of messages, which stay when all others end. A vote must arrive before the
/// next election, and an answer before its request ends.
fn hurry(plan: &mut Plan) {
    plan.knobs.loss = plan.knobs.loss.min(Ratio::percent(3));
    let limit = |nanos: &mut u64, max_ms: u64| *nanos = (*nanos).min(max_ms * 1_000_000);
    match &mut plan.knobs.delay {
        Delay::Bimodal { slow_nanos, .. } => limit(slow_nanos, 100),
        Delay::Exponential { min_nanos, mean_nanos } => {
            limit(min_nanos, 5);
            limit(mean_nanos, 20);
        }
        Delay::Pareto { min_nanos } => limit(min_nanos, 5),
        _ => {}
    }
}

/// More than half of the nodes have applied everything. The others may be cut off.
fn agree(world: &World<Cluster>) -> Result<(), String> {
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

/// The state: the number of words that were written, and a digest of them.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Serialize)]
struct List {
    count: u64,
    digest: u64,
}

impl StateMachine for List {
    type Command = String;
    type Answer = u64;

    fn apply(&mut self, word: String) -> u64 {
        self.count += 1;
        let mix = |digest: u64, byte: u8| quorate_sim::mix(digest, 0, byte.into());
        self.digest = word.bytes().fold(self.digest, mix);
        self.count
    }
}

struct Cluster {
    /// The first three nodes found the cluster. The others are added and removed.
    are_members_changing: bool,
}

#[derive(Clone, Debug, PartialEq)]
enum Operation {
    Write(String),
    Read,
    Change { node: NodeId, is_added: bool },
}

impl Operation {
    fn draw(draw: &mut Draw) -> Self {
        if draw.kind(4) == 0 { Self::Read } else { Self::Write(draw.id().to_string()) }
    }
}

/// The model: the number of words. A word that is written twice makes it too great.
#[derive(Clone, Copy, Debug)]
struct Words;

impl Model for Words {
    type State = u64;
    type Operation = Operation;
    type Return = u64;

    fn initial(&self) -> u64 {
        0
    }

    fn step(&self, count: &u64, operation: &Operation, returned: Option<&u64>) -> Option<u64> {
        if let Operation::Change { .. } = operation {
            return Some(*count);
        }
        let after = count + u64::from(matches!(operation, Operation::Write(_)));
        returned.is_none_or(|it| *it == after).then_some(after)
    }

    fn is_read(&self, operation: &Operation, _: Option<&u64>) -> bool {
        !matches!(operation, Operation::Write(_))
    }
}

/// Nodes that have applied the same entries have the same state.
#[derive(Clone, Debug, Default)]
struct SameStates {
    states: BTreeMap<Index, List>,
    seen: BTreeSet<&'static str>,
    /// The nodes that have found their cluster, and need no leader to fill them.
    voters: BTreeSet<NodeId>,
}

impl Law<Cluster> for SameStates {
    fn name(&self) -> &'static str {
        "equal states"
    }

    fn delivered(&mut self, node: &Node<Cluster>, delivery: &Delivery) -> Result<(), String> {
        match delivery {
            Delivery::Snapshot { is_last: true, .. } => _ = self.seen.insert("snapshot"),
            Delivery::Read { read: 1.., outcome: Ok(()) } => _ = self.seen.insert("read"),
            Delivery::Changed { .. } => _ = self.seen.insert("members changed"),
            _ => {}
        }
        if node.core.raft().is_some_and(|raft| raft.status().is_log_lost) {
            self.seen.insert("log lost");
        }
        Ok(())
    }

    fn check(&mut self, _: &Nodes<Cluster>, changed: &Node<Cluster>) -> Result<(), String> {
        if changed.core.raft().is_some_and(|raft| !raft.status().is_log_lost) {
            self.voters.insert(changed.id);
        } else {
            self.voters.remove(&changed.id);
        }
        let (applied, state) = changed.application.node.state();
        let known = self.states.entry(applied).or_insert(*state);
        if *known == *state {
            return Ok(());
        }
        Err(format!("after {applied}, {} has {state:?}, and others have {known:?}", changed.id))
    }

    fn seen(&self) -> Vec<&'static str> {
        self.seen.iter().copied().collect()
    }
}

#[derive(Default)]
struct Clients {
    node: Application<List>,
    writes: Vec<(OpId, Receiver<Result<u64, WriteError>>)>,
    reads: Vec<(OpId, Receiver<Result<List, ReadError>>)>,
    changes: Vec<(OpId, Receiver<Result<(), WriteError>>)>,
}

impl Clients {
    /// Answers the clients whose requests have ended.
    fn answer(&mut self, done: &mut Done<u64>) {
        let mut tell = |id: OpId, result: Result<u64, WriteError>| match result {
            Ok(length) => done.ok(id, length),
            Err(error) if error.is_definite() => done.fail(id),
            Err(_) => done.info(id),
        };
        self.writes.retain_mut(|(id, result)| {
            let result = result.try_recv().unwrap_or(Some(Err(WriteError::Unknown)));
            result.map(|result| tell(*id, result)).is_none()
        });
        self.changes.retain_mut(|(id, result)| {
            let result = result.try_recv().unwrap_or(Some(Err(WriteError::Unknown)));
            result.map(|result| tell(*id, result.map(|()| 0))).is_none()
        });
        self.reads.retain_mut(|(id, result)| {
            match result.try_recv().unwrap_or(Some(Err(ReadError::Stopped))) {
                None => return true,
                Some(Ok(list)) => done.ok(*id, list.count),
                Some(Err(_)) => done.fail(*id),
            }
            false
        });
        match self.node.ended() {
            // It would be stopped. Here it takes part again if it is added again.
            None | Some(Err(StopError::Removed)) => {}
            Some(result) => panic!("the node has ended: {result:?}"),
        }
    }
}

impl System for Cluster {
    type Core = Relay;
    type Storage = Records<Relay>;
    type Application = Clients;
    type Operation = Operation;
    type Return = u64;

    fn boot(&self, boot: &Boot<'_, Relay>) -> Result<(Relay, Records<Relay>), Refused> {
        let storage = boot.records(|records, query| Held::near(records, &query).answer(query));
        let peers = boot.ids().iter().map(|node| (*node, node.to_string()));
        let mut config = Config::new(boot.id(), "", peers);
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
        let records = storage.replay().collect::<Vec<_>>().into_iter();
        let relay = simulated::start(&config, limits, boot.seed(), records, boot.now());
        Ok((relay.map_err(Refused::new)?, storage))
    }

    fn invoke(
        &self,
        node: &mut Node<Self>,
        id: OpId,
        operation: &Operation,
        done: &mut Done<u64>,
    ) -> Invoked {
        let now = node.now();
        let Clients { node: application, writes, reads, changes } = &mut node.application;
        match operation {
            Operation::Write(word) => {
                writes.push((id, application.write(&mut node.core, now, word)));
            }
            Operation::Read => {
                reads.push((id, application.read(&mut node.core, now, ReadPolicy::Lease)));
            }
            Operation::Change { node: member, is_added } => {
                changes.push((id, application.change(&mut node.core, now, *member, *is_added)));
            }
        }
        node.application.answer(done);
        Invoked::Started
    }

    fn deliver(&self, node: &mut Node<Self>, delivery: Delivery, done: &mut Done<u64>) {
        let now = node.now();
        node.application.node.deliver(&mut node.core, now, delivery);
        node.application.answer(done);
    }

    fn event(&self, node: &mut Node<Self>, event: Event, done: &mut Done<u64>) {
        node.application.node.event(event);
        node.application.answer(done);
    }

    fn badge(&self, core: &Relay) -> Badge {
        let Some(status) = core.raft().map(raft::Raft::status) else {
            return Badge { role: "meeting", number: 0 };
        };
        let role = match status.role {
            raft::Role::Leader => "leader",
            raft::Role::Follower => "follower",
            _ => "candidate",
        };
        Badge { role, number: status.term.0 }
    }

    fn damage(&self, message: &Message, random: &mut SplitMix64) -> Option<Message> {
        quorate_sim::damage(message, crc32fast::hash, random)
    }
}

/// Draws limits: some are reached all the time, others never.
fn draw_limits(mut random: SplitMix64) -> Limits {
    let mut pick = |choices: [usize; 3]| choices[usize::try_from(random.below(3)).unwrap_or(0)];
    Limits {
        min_log_bytes: pick([500, 5_000, 4 << 20]),
        kept_bytes: pick([0, 500, 4 << 20]),
        piece_bytes: pick([10, 100, 256 << 10]),
        message_bytes: pick([1, 200, 1 << 20]),
        sent_bytes: pick([1, 200, 4 << 20]),
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Write(word) => write!(f, "write {word}"),
            Self::Read => f.write_str("read"),
            Self::Change { node, is_added: true } => write!(f, "add {node}"),
            Self::Change { node, is_added: false } => write!(f, "remove {node}"),
        }
    }
}
