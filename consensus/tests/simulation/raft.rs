//! A simulated cluster of Raft nodes, with clients that propose and read.

mod application;
pub(crate) mod bridges;
mod clients;
pub(crate) mod hunts;
mod laws;
pub(crate) mod zones;

use std::collections::BTreeSet;
use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_consensus::raft::{
    Answer, Change, Config, Delivery, Event, Members, Message, Query, Raft, ReadPolicy, Record,
    Recovered, Role, StoredLog,
};
use quorate_consensus::{Index, Membership, NodeId};
use quorate_core::{SplitMix64, Storage, Wire as _};
use quorate_sim::check::Linearizable;
use quorate_sim::{
    Badge, Boot, Delay, Done, Draw, Family, Faults, Invoked, Node, OpId, Ratio, Records, Refused,
    Suite, System, World, damage,
};

use self::application::Application;
use self::clients::OneLog;
pub(crate) use self::laws::RaftLaws;

/// Three to five nodes under all faults, with limits that depend on the seed.
pub(crate) fn suite<S: RaftStorage>(name: &'static str) -> Suite<Cluster<S>> {
    Suite::new(name, Cluster::new(Power::Good))
        .nodes(3..=5)
        .clients(8)
        .time(FAULTY)
        .faults(Faults::all().without(Family::Reconfigure))
        // The node with the damaged disk does not vote until it has its log again, so it counts as
        // down.
        .spare(|nodes| (nodes - 1) / 2 - 1)
        .workload(Operation::draw)
        .law(RaftLaws::default())
        .judge(Linearizable::whole(OneLog))
        .converges(WITHIN, agree)
        .must_see(SEEN)
        .must_see(["refused read", "log lost", "log refilled", "zones"])
}

/// Like [`suite`], but members are added and removed. After the faults, all necessary nodes run.
pub(crate) fn churn<S: RaftStorage>(name: &'static str) -> Suite<Cluster<S>> {
    churn_of(name, Cluster::new(Power::Churning))
}

/// Like [`churn`], with nodes from `Raft::open`. A node that misses the first election cannot tell
/// that from a lost storage, and is rebuilt.
pub(crate) fn opened<S: RaftStorage>(name: &'static str) -> Suite<Cluster<S>> {
    let cluster = Cluster { is_opened: true, ..Cluster::new(Power::Churning) };
    churn_of(name, cluster).must_see(["log lost", "log refilled"])
}

fn churn_of<S: RaftStorage>(name: &'static str, cluster: Cluster<S>) -> Suite<Cluster<S>> {
    Suite::new(name, cluster)
        .nodes(3..=5)
        .clients(8)
        .time(FAULTY)
        .spare(|_| 0)
        .adjust(|plan| plan.max_down = (plan.nodes - 1) / 2)
        .workload(|draw| match draw.kind(40) {
            0 => Operation::Change(draw.below(u64::MAX)),
            _ => Operation::draw(draw),
        })
        .law(RaftLaws::default())
        .judge(Linearizable::whole(OneLog))
        .converges(WITHIN, agree)
        .must_see(SEEN)
        .must_see(["joint", "learner", "transfer"])
}

/// Like [`suite`], but one voter is a witness. After the faults, all nodes run, because only one
/// other node may have the payloads of the entries that the witness acknowledged.
pub(crate) fn witnessed<S: RaftStorage>(name: &'static str) -> Suite<Cluster<S>> {
    Suite::new(name, Cluster::new(Power::Witnessed))
        .nodes(3..=5)
        .clients(8)
        .time(FAULTY)
        .faults(Faults::all().without(Family::Reconfigure))
        .spare(|_| 0)
        .workload(Operation::draw)
        .law(RaftLaws::default())
        .judge(Linearizable::whole(OneLog))
        .converges(WITHIN, agree)
        .must_see(SEEN)
        .must_see(["witness"])
}

/// Like [`suite`], but with frequent power cuts during elections. Nodes restart soon after each
/// one.
pub(crate) fn shaky<S: RaftStorage>(name: &'static str) -> Suite<Cluster<S>> {
    Suite::new(name, Cluster::new(Power::Shaky))
        .nodes(3..=5)
        .clients(8)
        .time(FAULTY)
        .workload(|draw| Operation::propose(draw.id()))
        .law(RaftLaws::default())
        .judge(Linearizable::whole(OneLog))
        .converges(WITHIN, agree)
        .adjust(|plan| {
            let mean =
                |millis: u64| Delay::Exponential { min_nanos: 0, mean_nanos: millis * 1_000_000 };
            // There are no other faults. Every running node may lose power, and restarts soon.
            plan.faults.clear();
            plan.max_down = plan.nodes;
            let knobs = &mut plan.knobs;
            knobs.is_tuned = true;
            knobs.think = Duration::from_millis(3);
            knobs.power_cut = Ratio::percent(1);
            knobs.sync_cut = Ratio::percent(40);
            // Slow messages delay votes, and slow disks delay the writes of leaders.
            let (sync, delay) = if plan.seed.is_multiple_of(2) { (8, 8) } else { (12, 3) };
            (knobs.sync_latency, knobs.down_for, knobs.delay) = (mean(sync), mean(8), mean(delay));
        })
}

/// After the last proposal, a quorum of the leader's voters must deliver all entries that any
/// client knows of.
fn agree<S: RaftStorage>(world: &World<Cluster<S>>) -> Result<(), String> {
    let laws = world.law::<RaftLaws>().ok_or("the laws are off")?;
    let needed = laws.acknowledged();
    let leads = |node: &&Node<Cluster<S>>| node.core.status().role == Role::Leader;
    let leader = world.nodes().iter().filter(leads).max_by_key(|node| node.core.status().term);
    let voters = &leader.ok_or("there is no leader")?.core.membership().voters;
    let quorum = voters.len() / 2 + 1;
    let is_there = |node: &&Node<Cluster<S>>| needed <= node.core.status().last_delivered;
    let there = world.nodes().iter().filter(|node| voters.contains(&node.id));
    let there = there.filter(is_there).count();
    if there < quorum {
        return Err(format!("{there} nodes have delivered {needed}, which was acknowledged"));
    }
    Ok(())
}

/// A simulated system of Raft nodes with the storage `S`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cluster<S> {
    power: Power,
    /// `None` if it depends on the seed.
    has_paxos_elections: Option<bool>,
    /// Whether nodes start with `Raft::open`, and so look for signs of a lost storage.
    is_opened: bool,
    storage: PhantomData<fn() -> S>,
}

/// The limits and faults of the nodes.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Power {
    Good,
    /// Members are added and removed.
    Churning,
    /// The last voter is a witness.
    Witnessed,
    Shaky,
    Hunted,
    /// Like [`Power::Hunted`], with a low limit for writes that are not durable.
    Cramped,
    /// No entry that a candidate may lack is compacted.
    Bridged,
    /// Commits need both zones. The last node waits to be added, and no `Config` names its zone.
    Zoned,
}

/// Opens the storage of a simulated node.
pub(crate) trait RaftStorage:
    Storage<Record, Query = Query, Answer = Answer> + Sized + 'static
{
    /// Opens the storage with the data that survived.
    fn open(boot: &Boot<'_, Raft>) -> Result<Self, String>;
}

impl RaftStorage for Records<Raft> {
    fn open(boot: &Boot<'_, Raft>) -> Result<Self, String> {
        Ok(boot.records(|records, query| StoredLog::answer_from(records, &query)))
    }
}

/// An operation of a client.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Operation {
    Propose(Bytes),
    /// Reads the latest state, by a lease if `by_lease` is set and the leader has one.
    Read {
        by_lease: bool,
    },
    /// Changes the members, or transfers leadership. The change is drawn from this seed.
    Change(u64),
}

/// The result of an operation: the index of the proposed entry, or the index up to which a read
/// sees the log.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct At(Index);

impl Operation {
    fn draw(draw: &mut Draw) -> Self {
        match draw.kind(8) {
            0 => Self::Read { by_lease: false },
            1 => Self::Read { by_lease: true },
            _ => Self::propose(draw.id()),
        }
    }

    fn propose(id: OpId) -> Self {
        Self::Propose(Bytes::from(format!("v{id}")))
    }
}

impl<S: RaftStorage> Cluster<S> {
    const fn new(power: Power) -> Self {
        Self { power, has_paxos_elections: None, is_opened: false, storage: PhantomData }
    }

    const fn with_paxos_elections(mut self, is_on: bool) -> Self {
        self.has_paxos_elections = Some(is_on);
        self
    }

    /// Returns the initial members. In clusters whose members change, the last of five nodes waits
    /// to be added. So does the last node of a [`Power::Zoned`] cluster.
    fn founders(&self, boot: &Boot<'_, Raft>) -> Membership {
        let is_churning = boot.ids().len() == 5 && self.power == Power::Churning;
        let waits = is_churning || self.power == Power::Zoned;
        let count = boot.ids().len() - usize::from(waits);
        let mut founders = Membership::of(boot.ids()[..count].iter().copied());
        if self.power == Power::Witnessed {
            founders.witnesses.extend(boot.ids().last());
        }
        founders
    }

    /// Returns the first damaged entry in the log of a restarting node, if there is damage. Only
    /// the first node has a damaged disk. Clusters whose members change have no damage, because the
    /// other nodes may be removed.
    fn damage_of(&self, boot: &Boot<'_, Raft>, records: &[Record]) -> Option<Index> {
        let mut random = SplitMix64::new(boot.seed());
        if self.power != Power::Good || boot.id() != boot.ids()[0] || random.below(3) != 0 {
            return None;
        }
        let log = StoredLog::from_iter(records);
        let mut entries = log.entries();
        let at = usize::try_from(random.below(entries.len().max(1) as u64))
            .expect("the number is small");
        entries.nth(at).map(|entry| entry.index)
    }

    /// Returns whether commits need both zones. They never do where writes must continue although
    /// any minority has failed.
    fn has_zones(&self, boot: &Boot<'_, Raft>) -> bool {
        !matches!(self.power, Power::Shaky | Power::Cramped)
            && boot.tuning_number() & ZONES_BIT != 0
    }

    fn config(&self, boot: &Boot<'_, Raft>) -> Config {
        let mut config = Config::new(boot.id());
        config.lease_reads = boot.tuning_number().is_multiple_of(3) || self.power == Power::Hunted;
        let is_drawn = boot.tuning_number() & PAXOS_ELECTIONS_BIT != 0;
        config.paxos_elections = self.has_paxos_elections.unwrap_or(is_drawn);
        if self.has_zones(boot) {
            config.zones = boot.ids().iter().map(|id| (*id, zone_of(*id))).collect();
            config.min_zones = 2;
        }
        if let Some(random) = boot.tuning() {
            tighten(&mut config, random);
        }
        match self.power {
            Power::Good | Power::Churning | Power::Witnessed => {}
            Power::Bridged => config.trailing_entries = u64::MAX,
            Power::Zoned => {
                config.zones = self.founders(boot).nodes().map(|id| (id, zone_of(id))).collect();
                config.min_zones = 2;
            }
            Power::Shaky => {
                config.max_append_bytes = 1;
                let start = Duration::from_millis(20 << (boot.tuning_number() % 4));
                config.election_timeout = start..start * 2;
                config.heartbeat_interval = start / 4;
            }
            Power::Hunted | Power::Cramped => {
                config.max_append_bytes = 1;
                config.election_timeout = Duration::from_millis(20)..Duration::from_millis(40);
                config.heartbeat_interval = Duration::from_millis(5);
                if self.power == Power::Cramped {
                    config.max_unpersisted_bytes = 2_000;
                }
            }
        }
        if config.max_append_bytes == 1 {
            // Reading each entry from a slow disk would take longer than the timeout of clients.
            config.cached_bytes = config.cached_bytes.max(2_000);
        }
        config
    }
}

/// Asks a leader to change the members or to transfer leadership. Returns whether it accepts.
fn change<S: RaftStorage>(node: &mut Node<Cluster<S>>, mut random: SplitMix64) -> bool {
    let now = node.now();
    if random.below(4) == 0 {
        let transfer = node.core.transfer_leadership(now, None);
        node.application.transfers.extend(transfer.iter());
        return transfer.is_ok();
    }
    let change = draw_change(node.core.membership(), &mut random);
    node.core.change_membership(now, change).is_ok()
}

/// Draws a change of members that is valid in most cases.
fn draw_change(membership: &Membership, random: &mut SplitMix64) -> Change {
    let node = NodeId(1 + random.below(5));
    let voters = &membership.voters;
    let learners = &membership.learners;
    match random.below(8) {
        5 if learners.contains(&node) => Change::Promote(node),
        6 => Change::AddLearner(node),
        0 if voters.contains(&node) => Change::Demote(node),
        1 | 2 if voters.contains(&node) && 3 < voters.len() => Change::Remove(node),
        3 | 4 if !learners.is_empty() => {
            // Replaces one voter by all learners.
            let voters = voters.iter().filter(|it| **it != node).chain(learners).copied();
            let voters = voters.collect();
            let learners = BTreeSet::from([node]);
            Change::Set(Members { voters, learners, witnesses: BTreeSet::new() })
        }
        _ => Change::Add(node),
    }
}

/// Draws limits: some are reached all the time, others never.
fn tighten(config: &mut Config, mut random: SplitMix64) {
    let mut pick = |choices: [usize; 4]| choices[offset(Index(1 + random.below(4)))];
    config.max_append_bytes = pick([1, 100, 1000, 1 << 20]);
    config.max_inflight_appends = pick([1, 2, 8, 256]);
    config.max_inflight_bytes = pick([1, 200, 2000, 4 << 20]);
    config.cached_bytes = pick([0, 200, 2000, 64 << 20]);
    config.snapshot_after_bytes = pick([1000, 3000, 10_000, 64 << 20]);
    config.trailing_entries = pick([0, 2, 10, 10_000]) as u64;
    config.snapshot_chunk_bytes = pick([5, 10, 20, 1000]);
    config.max_unpersisted_bytes = pick([200, 2000, 64 << 20, 64 << 20]);
    config.max_uncommitted_bytes = pick([200, 2000, 64 << 20, 64 << 20]);
    let start = Duration::from_millis(pick([40, 80, 150, 200]) as u64);
    config.election_timeout = start..start * 2;
    config.heartbeat_interval = start / 4;
}

impl<S: RaftStorage> System for Cluster<S> {
    type Core = Raft;
    type Storage = S;
    type Application = Application;
    type Operation = Operation;
    type Return = At;

    fn boot(&self, boot: &Boot<'_, Raft>) -> Result<(Raft, S), Refused> {
        let storage = S::open(boot).map_err(Refused)?;
        let records: Result<Vec<Record>, _> = storage.replay().collect();
        let records = records.map_err(Refused::new)?;
        let config = self.config(boot);
        let now = boot.now();
        let founders = self.founders(boot);
        let is_founder = founders.contains(boot.id());
        let raft = if self.is_opened {
            let members = if is_founder { founders } else { Membership::default() };
            Raft::open(config, members, &storage, boot.seed(), now).map_err(Refused::new)?
        } else if records.is_empty() && is_founder {
            Raft::new(config, founders, boot.seed(), now).map_err(Refused::new)?
        } else {
            let recovered =
                Recovered { applied: Index::ZERO, damaged: self.damage_of(boot, &records) };
            Raft::restore(config, records, recovered, boot.seed(), now).map_err(Refused::new)?
        };
        Ok((raft, storage))
    }

    fn invoke(
        &self,
        node: &mut Node<Self>,
        id: OpId,
        operation: &Operation,
        done: &mut Done<At>,
    ) -> Invoked {
        let now = node.now();
        let delivered = node.core.status().last_delivered;
        assert_eq!(
            delivered, node.application.last_applied,
            "a command was called before the last delivery was applied"
        );
        if id.number().is_multiple_of(8) {
            // A timer of the application may fire between any two outputs of the core.
            application::begin_snapshot(node);
        }
        let started = match operation {
            Operation::Propose(value) => node.core.propose(now, value.clone()).ok().map(|at| {
                node.application.wait_for(at, id);
            }),
            Operation::Read { by_lease } => {
                let policy = if *by_lease { ReadPolicy::Lease } else { ReadPolicy::Index };
                node.core.read(now, policy).ok().map(|read| {
                    node.application.reads.insert(read, id);
                })
            }
            Operation::Change(number) => {
                if node.core.status().role != Role::Leader {
                    return Invoked::redirect(node.core.status().leader);
                }
                if change(node, SplitMix64::new(*number)) {
                    done.ok(id, At(Index::ZERO));
                } else {
                    done.fail(id);
                }
                Some(())
            }
        };
        match started {
            Some(()) => Invoked::Started,
            None => Invoked::redirect(node.core.status().leader),
        }
    }

    fn deliver(&self, node: &mut Node<Self>, delivery: Delivery, done: &mut Done<At>) {
        node.application.deliver(delivery, done);
        application::write_snapshot(node);
    }

    fn event(&self, node: &mut Node<Self>, event: Event, _done: &mut Done<At>) {
        if let Event::SnapshotDue { .. } = event {
            application::begin_snapshot(node);
        }
    }

    fn bytes(&self, message: &Message) -> u64 {
        let mut bytes = BytesMut::new();
        message.encode(&mut bytes);
        bytes.len() as u64
    }

    fn damage(&self, message: &Message, random: &mut SplitMix64) -> Option<Message> {
        damage(message, crc32fast::hash, random)
    }

    fn badge(&self, core: &Raft) -> Badge {
        let status = core.status();
        let role = match status.role {
            Role::Leader => "leader",
            Role::Follower => "follower",
            _ => "candidate",
        };
        Badge { role, number: status.term.0 }
    }
}

/// Returns the zone of a node. Nodes with odd ids are a majority of three, five or seven.
const fn zone_of(id: NodeId) -> u32 {
    (id.0 % 2) as u32
}

fn offset(index: Index) -> usize {
    usize::try_from(index.0 - 1).expect("a log fits memory")
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Propose(value) => write!(f, "propose {}", String::from_utf8_lossy(value)),
            Self::Read { by_lease } => f.write_str(if *by_lease { "lease read" } else { "read" }),
            Self::Change(number) => write!(f, "change {number}"),
        }
    }
}

impl fmt::Display for At {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "at {}", self.0)
    }
}

/// The situations that must occur in the runs of every suite.
const SEEN: [&str; 8] =
    ["done", "lost", "read", "leader", "truncation", "crash", "loss", "snapshot"];

/// The bit of the tuning number that turns `paxos_elections` on. Lower bits decide other settings.
const PAXOS_ELECTIONS_BIT: u64 = 1 << 16;

/// The bit of the tuning number that turns zones on.
const ZONES_BIT: u64 = 1 << 17;

/// The duration of the faults.
const FAULTY: Duration = Duration::from_secs(20);
/// The time limit for convergence after the faults. The leader's disk may still be slow, and the
/// leader accepts proposals only after its application has caught up. With the lowest limits, that
/// takes one read from the disk for each of some thousand entries.
const WITHIN: Duration = Duration::from_secs(1_000);
