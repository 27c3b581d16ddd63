//! Partitions that move between nodes, while clients write to them and faults occur.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fmt;
use std::time::Duration;

use host_node::HostNode;
use mover_node::MoverNode;
use quorate_core::{FetchId, Instant, NodeId, OutputOf, Protocol, Storage as _, WriteId};
use quorate_partitioning::host::{self, Refusal};
use quorate_partitioning::mover::{self, Ended, Message, Step};
use quorate_partitioning::{MoveLimit, PartitionHost, PartitionId};
use quorate_sim::{
    Boot, Done, Faults, Invoked, Law, Node, Nodes, OpId, Records, Refused, Reply, Suite, System,
    World,
};

#[path = "host_node.rs"]
mod host_node;
#[path = "mover_node.rs"]
mod mover_node;

/// One node with the mover, and three or four with hosts. Clients write, start and cancel moves,
/// and replace the mover.
pub(crate) fn suite(name: &'static str) -> Suite<Cluster> {
    cluster(name, Cluster { serve_lease: None }).law(OneHost)
}

/// The same cluster with leases, so that partitions can leave unreachable nodes.
pub(crate) fn leased(name: &'static str) -> Suite<Cluster> {
    let serve_lease = Some(Duration::from_millis(700));
    cluster(name, Cluster { serve_lease }).must_see(["unconfirmed"]).adjust(|plan| {
        plan.max_down = plan.nodes;
        plan.knobs.max_drift_ppm = 45_000;
    })
}

fn cluster(name: &'static str, cluster: Cluster) -> Suite<Cluster> {
    Suite::new(name, cluster)
        .nodes(4..=5)
        .spare(|_| 0)
        .adjust(|plan| plan.max_down = plan.nodes)
        .clients(4)
        .operations(150)
        .time(Duration::from_secs(10))
        .faults(Faults::all())
        .workload(|draw| {
            let partition = PartitionId(
                u32::try_from(draw.below(PARTITIONS.into())).expect("the number is small"),
            );
            match draw.below(16) {
                0 | 1 => Request::Move { partition, to: NodeId(2 + draw.below(4)) },
                2 => Request::Cancel { partition },
                3 if draw.below(4) == 0 => Request::Depose,
                4 => Request::FailWrites { node: NodeId(2 + draw.below(4)) },
                _ => Request::Write { partition },
            }
        })
        .law(Ledger::default())
        .converges(Duration::from_secs(60), agree)
        .must_see(["crash", "power cut", "done", "not done", "deposed"])
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Cluster {
    serve_lease: Option<Duration>,
}

/// A request of a client.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Request {
    Write {
        partition: PartitionId,
    },
    Move {
        partition: PartitionId,
        to: NodeId,
    },
    Cancel {
        partition: PartitionId,
    },
    /// Starts a new mover. The present one continues until it learns of that.
    Depose,
    /// Makes all pending writes of a host fail.
    FailWrites {
        node: NodeId,
    },
}

#[derive(Clone, Debug)]
pub(crate) enum Member {
    MoverNode(Box<MoverNode>),
    HostNode(Box<HostNode>),
}

#[derive(Clone, Debug)]
pub(crate) enum Packet {
    Move(Message),
    /// Requests values for a copy, which has all values before `from`.
    Fetch {
        partition: PartitionId,
        epoch: u64,
        from: u64,
    },
    Chunk {
        partition: PartitionId,
        epoch: u64,
        from: u64,
        values: Vec<u64>,
        /// The number of values at the source.
        end: u64,
        /// Whether the source acknowledges writes only after this copy has confirmed them.
        is_awaited: bool,
    },
}

#[derive(Clone, Debug)]
pub(crate) enum Stored {
    Mover(mover::Record),
    Host(host::Record),
    Value { partition: PartitionId, value: u64 },
    Cleared { partition: PartitionId, epoch: u64 },
    Follower { partition: PartitionId, node: NodeId, epoch: u64 },
}

/// The result of a write of a client.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WriteResult {
    id: OpId,
    partition: PartitionId,
    is_done: bool,
}

#[derive(Clone, Debug)]
pub(crate) enum Notice {
    Accepted { partition: PartitionId, epoch: u64 },
    Placed(mover::Delivery),
    Deposed(mover::Event),
}

macro_rules! each {
    ($member:expr, $it:ident => $what:expr) => {
        match $member {
            Member::MoverNode($it) => $what,
            Member::HostNode($it) => $what,
        }
    };
}

impl Protocol for Member {
    type Message = Packet;
    type Record = Stored;
    type Query = Infallible;
    type Answer = Infallible;
    type Delivery = WriteResult;
    type Event = Notice;

    fn handle_message(&mut self, now: Instant, from: NodeId, message: Packet) {
        each!(self, it => it.handle_message(now, from, message));
    }

    fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        each!(self, it => it.handle_persisted(now, write));
    }

    fn handle_fetched(&mut self, _: Instant, _: FetchId, answer: Infallible) {
        match answer {}
    }

    fn handle_timeout(&mut self, now: Instant) {
        each!(self, it => it.handle_timeout(now));
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        each!(self, it => it.poll_output())
    }

    fn poll_timeout(&self) -> Option<Instant> {
        each!(self, it => it.poll_timeout())
    }
}

impl System for Cluster {
    type Core = Member;
    type Storage = Records<Member>;
    type Application = ();
    type Operation = Request;
    type Return = PartitionId;

    fn boot(&self, boot: &Boot<'_, Member>) -> Result<(Member, Records<Member>), Refused> {
        let storage = boot.records_without_fetch();
        let stored: Result<Vec<Stored>, _> = storage.replay().collect();
        let stored = stored.map_err(Refused::new)?;
        let core = if boot.id() == MOVER_NODE {
            let log = stored.into_iter().filter_map(|it| match it {
                Stored::Mover(record) => Some(record),
                _ => None,
            });
            let config = mover::Config {
                limit: MoveLimit { per_node: 2, total: 3 },
                max_lag: if self.serve_lease.is_some() { 0 } else { boot.tuning_number() % 4 },
                fence_timeout: Duration::from_millis(200 + boot.tuning_number() % 600),
                copy_timeout: Duration::from_secs(1),
                retry_after: Duration::from_millis(20),
                serve_lease: self.serve_lease,
                ..mover::Config::new(PARTITIONS)
            };
            let hosts = boot.ids()[1..].to_vec();
            Member::MoverNode(Box::new(MoverNode::new(config, hosts, log.collect(), boot.now())))
        } else {
            let records = stored.iter().filter_map(|it| match it {
                Stored::Host(record) => Some(*record),
                _ => None,
            });
            let config =
                host::Config { serve_lease: self.serve_lease, ..host::Config::new(PARTITIONS) };
            let host = PartitionHost::new(config, records, boot.seed(), boot.now());
            let is_synchronous = self.serve_lease.is_some();
            Member::HostNode(Box::new(HostNode::new(host, stored, is_synchronous, boot.now())))
        };
        Ok((core, storage))
    }

    fn invoke(
        &self,
        node: &mut Node<Self>,
        id: OpId,
        request: &Request,
        done: &mut Done<PartitionId>,
    ) -> Invoked {
        let now = node.now();
        let here = node.id;
        let (mover_node, partition) = match (&mut node.core, *request) {
            (Member::HostNode(host_node), Request::Write { partition }) => {
                if host_node.append(now, partition, id) {
                    return Invoked::Started;
                }
                return Invoked::redirect(match host_node.host.epoch(now, partition) {
                    Err(Refusal::Elsewhere { owner }) => owner,
                    Err(Refusal::Moving { to }) => Some(to),
                    _ => None,
                });
            }
            (Member::HostNode(host_node), Request::FailWrites { node }) if node == here => {
                host_node.fail_writes(now);
                done.ok(id, PartitionId(0));
                return Invoked::Started;
            }
            (_, Request::FailWrites { node }) => return Invoked::redirect(Some(node)),
            (Member::HostNode(_), _) => return Invoked::redirect(Some(MOVER_NODE)),
            (Member::MoverNode(mover_node), Request::Write { partition }) => {
                let owner = mover_node.mover.place_of(partition).map(|place| place.owner);
                return Invoked::redirect(owner);
            }
            (
                Member::MoverNode(mover_node),
                Request::Move { partition, .. } | Request::Cancel { partition },
            ) => (mover_node, partition),
            (Member::MoverNode(mover_node), Request::Depose) => (mover_node, PartitionId(0)),
        };
        let is_done = match *request {
            Request::Move { to, .. } => mover_node.start(now, partition, to).is_ok(),
            Request::Cancel { .. } => mover_node.cancel(now, partition),
            _ => {
                mover_node.depose(now);
                true
            }
        };
        if is_done {
            done.ok(id, partition);
        } else {
            done.fail(id);
        }
        Invoked::Started
    }

    fn deliver(&self, _: &mut Node<Self>, result: WriteResult, done: &mut Done<PartitionId>) {
        if result.is_done { done.ok(result.id, result.partition) } else { done.info(result.id) }
    }
}

/// At most one host accepts writes of a partition.
#[derive(Clone, Copy, Debug)]
struct OneHost;

impl Law<Cluster> for OneHost {
    fn name(&self) -> &'static str {
        "one host"
    }

    fn check(&mut self, nodes: &Nodes<Cluster>, _: &Node<Cluster>) -> Result<(), String> {
        for partition in (0..PARTITIONS).map(PartitionId) {
            let serves = |node: &&Node<Cluster>| match &node.core {
                Member::HostNode(host_node) => host_node.host.epoch(node.now(), partition).is_ok(),
                Member::MoverNode(_) => false,
            };
            let hosts: Vec<NodeId> = nodes.iter().filter(serves).map(|node| node.id).collect();
            if 1 < hosts.len() {
                return Err(format!("{partition} is served by {hosts:?}"));
            }
        }
        Ok(())
    }
}

/// The writes that were accepted and acknowledged, and the moves that began and ended.
#[derive(Clone, Debug, Default)]
struct Ledger {
    /// For each partition, the last epoch in which a write was accepted, and the node.
    writers: BTreeMap<PartitionId, (u64, NodeId)>,
    acknowledged: BTreeMap<PartitionId, BTreeSet<u64>>,
    begun: BTreeSet<(PartitionId, u64)>,
    ended: BTreeMap<(PartitionId, u64), Ended>,
    deposed: bool,
    /// Whether a partition moved away from a node that had not confirmed the fence.
    unconfirmed: bool,
}

impl Law<Cluster> for Ledger {
    fn name(&self) -> &'static str {
        "ledger"
    }

    fn completed(
        &mut self,
        id: OpId,
        request: &Request,
        reply: &Reply<PartitionId>,
    ) -> Result<(), String> {
        if let (Request::Write { partition }, Reply::Ok(_)) = (request, reply) {
            self.acknowledged.entry(*partition).or_default().insert(id.unique());
        }
        Ok(())
    }

    fn told(&mut self, node: &Node<Cluster>, notice: &Notice) -> Result<(), String> {
        match notice {
            Notice::Accepted { partition, epoch } => {
                let partition = *partition;
                let writer = (*epoch, node.id);
                let last = *self.writers.entry(partition).or_insert(writer);
                if *epoch < last.0 || *epoch == last.0 && node.id != last.1 {
                    let ((before, then), id) = (last, node.id);
                    return Err(format!("{id} writes {partition}@{epoch} after {then} @{before}"));
                }
                self.writers.insert(partition, writer);
            }
            Notice::Placed(mover::Delivery { partition, place }) => match (place.step, place.ended)
            {
                (Step::Copying { .. }, _) => drop(self.begun.insert((*partition, place.newest))),
                (Step::Settled, Some(ended)) => {
                    let known = *self.ended.entry((*partition, ended.epoch)).or_insert(ended);
                    if known != ended {
                        return Err(format!("{partition} ends as {known}, and as {ended}"));
                    }
                }
                _ => {}
            },
            Notice::Deposed(_) => self.deposed = true,
        }
        Ok(())
    }

    fn check(&mut self, _: &Nodes<Cluster>, changed: &Node<Cluster>) -> Result<(), String> {
        if let Member::MoverNode(mover_node) = &changed.core {
            let mut places = mover_node.mover.places();
            self.unconfirmed |= places.any(|(_, it)| it.leftovers.iter().any(|it| !it.is_fenced));
        }
        Ok(())
    }

    fn seen(&self) -> Vec<&'static str> {
        let is_done = |ended: &Ended| ended.outcome == mover::Outcome::Done;
        let mut seen = Vec::new();
        if self.ended.values().any(is_done) {
            seen.push("done");
        }
        if !self.ended.values().all(is_done) {
            seen.push("not done");
        }
        if self.deposed {
            seen.push("deposed");
        }
        if self.unconfirmed {
            seen.push("unconfirmed");
        }
        seen
    }
}

/// Checks that all moves have ended, and that each owner has all acknowledged writes.
fn agree(world: &World<Cluster>) -> Result<(), String> {
    let ledger: &Ledger = world.law().expect("the suite has the law `Ledger`");
    let Some(Member::MoverNode(mover_node)) = world.node(MOVER_NODE).map(|node| &node.core) else {
        return Err("the node of the mover is down".into());
    };
    if let Some((partition, epoch)) = ledger.begun.iter().find(|it| !ledger.ended.contains_key(it))
    {
        return Err(format!("the move {partition}@{epoch} never ended"));
    }
    for (partition, place) in mover_node.mover.places() {
        if place.step != Step::Settled {
            return Err(format!("{partition} is {place}"));
        }
        let Some(Member::HostNode(host_node)) = world.node(place.owner).map(|node| &node.core)
        else {
            return Err(format!("{} is down", place.owner));
        };
        let now = world.node(place.owner).expect("the node runs").now();
        host_node
            .host
            .check(now, partition, place.epoch)
            .map_err(|why| format!("{partition}: {why}"))?;
        let values: BTreeSet<u64> = host_node.values(partition).iter().copied().collect();
        let acknowledged = ledger.acknowledged.get(&partition);
        if let Some(lost) = acknowledged.into_iter().flatten().find(|it| !values.contains(it)) {
            return Err(format!("{partition} at {} has lost {lost}", place.owner));
        }
    }
    Ok(())
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Write { partition } => write!(f, "write to {partition}"),
            Self::Move { partition, to } => write!(f, "move {partition} to {to}"),
            Self::Cancel { partition } => write!(f, "cancel the move of {partition}"),
            Self::Depose => f.write_str("depose the mover"),
            Self::FailWrites { node } => write!(f, "fail the writes of {node}"),
        }
    }
}

impl fmt::Display for Packet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Move(message) => message.fmt(f),
            Self::Fetch { partition, epoch, from } => {
                write!(f, "{partition}@{epoch} fetch from {from}")
            }
            Self::Chunk { partition, epoch, from, values, end, .. } => {
                write!(f, "{partition}@{epoch} {} values from {from} of {end}", values.len())
            }
        }
    }
}

impl fmt::Display for Stored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Mover(record) => record.fmt(f),
            Self::Host(record) => record.fmt(f),
            Self::Value { partition, value } => write!(f, "{partition} value {value}"),
            Self::Cleared { partition, epoch } => write!(f, "{partition}@{epoch} cleared"),
            Self::Follower { partition, node, epoch } => {
                write!(f, "{partition}@{epoch} is copied by {node}")
            }
        }
    }
}

impl fmt::Display for WriteResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = if self.is_done { "acknowledged" } else { "given up" };
        write!(f, "{} to {} {what}", self.id, self.partition)
    }
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Accepted { partition, epoch } => {
                write!(f, "accepts a write of {partition}@{epoch}")
            }
            Self::Placed(delivery) => delivery.fmt(f),
            Self::Deposed(event) => event.fmt(f),
        }
    }
}

const MOVER_NODE: NodeId = NodeId(1);
const PARTITIONS: u32 = 3;
