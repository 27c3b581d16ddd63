//! Many groups on one log with short segments. Some groups get no request.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use quorate_consensus::groups::{self, Groups, Message, OfReplica, ReplicaId};
use quorate_consensus::raft::{Config, Delivery, Event, Raft, ReadId, ReadPolicy, Role};
use quorate_consensus::{Index, Membership, NodeId, Outcome, Payload, Proposals};
use quorate_core::{SplitMix64, Storage as _, Wire as _};
use quorate_harness::campaign;
use quorate_raft_store::GroupStore;
use quorate_sim::check::{Linearizable, Model};
use quorate_sim::{
    Boot, Disk, Done, Draw, Family, Faults, Invoked, Law, Node, Nodes, OpId, Refused, Suite,
    System, World, damage, mix,
};
use quorate_wal::Preallocate;

#[test]
fn groups_are_linearizable_and_fall_asleep() {
    Suite::new("groups_are_linearizable_and_fall_asleep", Cluster)
        .nodes(3..=5)
        .clients(4)
        .time(Duration::from_secs(20))
        .faults(Faults::all().without(Family::Reconfigure))
        // All nodes run after the faults, so that all replicas must sleep.
        .spare(|_| 0)
        .adjust(|plan| plan.max_down = (plan.nodes - 1) / 2)
        .workload(Operation::draw)
        .law(Agreement::default())
        .judge(Linearizable::whole(Counters))
        .converges(Duration::from_secs(300), is_settled)
        .must_see(["crash", "loss", "snapshot", "front freed"])
        .seeds(campaign::seeds(8))
        .run();
}

fn is_settled(world: &World<Cluster>) -> Result<(), String> {
    for group in 0..GROUPS {
        let cores = world.nodes().iter().filter_map(|it| it.core.get(replica(it.id, group)));
        let all = Vec::from_iter(cores.map(Raft::status));
        let leader = all.iter().find(|it| it.role == Role::Leader);
        let leader = leader.ok_or_else(|| format!("group {group} has no leader"))?;
        if all.iter().any(|it| it.leader != leader.leader || it.last_delivered < leader.last_index)
        {
            return Err(format!("a replica of group {group} lags: {all:?}"));
        }
    }
    for node in world.nodes().iter() {
        let stats = node.core.stats();
        let bytes = world.disk(node.id).used_bytes();
        if stats.sleeping < stats.replicas || bytes > LOG_BYTES_MAX {
            return Err(format!("{} has {stats:?} and a log of {bytes} bytes", node.id));
        }
    }
    Ok(())
}

/// The numbers differ between the nodes, so that a confusion of sender and receiver shows.
fn replica(node: NodeId, group: u32) -> ReplicaId {
    let node = u32::try_from(node.0).expect("there are few nodes");
    ReplicaId { node, number: node * GROUPS + group }
}

/// Increments the counter of a group, or reads it. Both return its value.
#[derive(Clone, Debug, PartialEq)]
struct Operation {
    group: u32,
    read: Option<ReadPolicy>,
}

impl Operation {
    fn draw(draw: &mut Draw) -> Self {
        // Groups 2 and 3 sleep between their requests, and the later ones get none.
        let group = draw.below(2) + if draw.below(16) == 0 { 2 } else { 0 };
        let read = match draw.below(6) {
            0 => Some(ReadPolicy::Index),
            1 | 2 => Some(ReadPolicy::Lease),
            _ => None,
        };
        Self { group: u32::try_from(group).expect("it is small"), read }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", if self.read.is_some() { "read" } else { "increment" }, self.group)
    }
}

/// The greatest value that clients know of each counter. Unanswered increments leave gaps.
#[derive(Clone, Copy, Debug)]
struct Counters;

impl Model for Counters {
    type State = [u64; GROUPS as usize];
    type Operation = Operation;
    type Return = u64;

    fn initial(&self) -> Self::State {
        Self::State::default()
    }

    fn step(
        &self,
        known: &Self::State,
        it: &Operation,
        value: Option<&u64>,
    ) -> Option<Self::State> {
        let mut next = *known;
        let Some(&value) = value else { return Some(next) };
        let before = std::mem::replace(&mut next[it.group as usize], value);
        (before + u64::from(it.read.is_none()) <= value).then_some(next)
    }

    fn is_read(&self, _: &Operation, value: Option<&u64>) -> bool {
        value.is_none()
    }
}

struct Counter {
    applied: Index,
    value: u64,
    digest: u64,
    proposals: Proposals<OpId>,
    reads: BTreeMap<ReadId, OpId>,
    incoming: BytesMut,
    /// The second piece of a snapshot. It follows the next delivery, so a copy may come first.
    outgoing: Option<Bytes>,
}

impl Default for Counter {
    fn default() -> Self {
        Self {
            applied: Index::ZERO,
            value: 0,
            digest: 0,
            proposals: Proposals::new(100_000),
            reads: BTreeMap::new(),
            incoming: BytesMut::new(),
            outgoing: None,
        }
    }
}

impl Counter {
    fn deliver(&mut self, delivery: Delivery, done: &mut Done<u64>) {
        match delivery {
            Delivery::Committed(entries) => {
                for entry in &entries {
                    self.applied = entry.index;
                    if let Payload::Data(data) = &entry.payload {
                        self.value += 1;
                        self.digest = mix(self.digest, entry.index.0, data.clone().get_u64());
                    }
                    for (id, outcome) in self.proposals.settle(entry) {
                        match outcome {
                            Outcome::Committed => done.ok(id, self.value),
                            Outcome::Superseded => done.fail(id),
                            Outcome::Unknown => done.info(id),
                        }
                    }
                }
            }
            Delivery::Snapshot { meta, offset, data, last } => {
                if offset == 0 {
                    self.incoming.clear();
                }
                self.incoming.extend_from_slice(&data);
                if last {
                    self.applied = meta.last.index;
                    self.value = self.incoming.get_u64();
                    self.digest = self.incoming.get_u64();
                    for (id, _) in self.proposals.settle_snapshot(meta.last) {
                        done.info(id);
                    }
                }
            }
            Delivery::Read { read, outcome } => {
                let id = self.reads.remove(&read).expect("each read ends once");
                match outcome {
                    Ok(_) => done.ok(id, self.value),
                    Err(_) => done.fail(id),
                }
            }
            Delivery::Transferred { .. } => {}
        }
    }
}

fn bytes_of(number: u64) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

struct Cluster;

impl System for Cluster {
    type Core = Groups;
    type Storage = GroupStore<Disk>;
    type Application = BTreeMap<ReplicaId, Counter>;
    type Operation = Operation;
    type Return = u64;

    fn boot(&self, boot: &Boot<'_, Groups>) -> Result<(Groups, Self::Storage), Refused> {
        let mut log = quorate_wal::Config::default();
        log.seed = Some(boot.seed());
        log.segment_bytes = 1 << 10;
        log.preallocate = Preallocate::ZeroAhead { step: 4096 };
        let (store, _) = GroupStore::open_inline(boot.disk(), log).map_err(Refused::new)?;

        let mut shared = groups::Config::new(replica(boot.id(), 0).node);
        let mut config = Config::new(boot.id());
        config.lease_reads = true;
        config.snapshot_after_bytes = 500;
        if let Some(mut random) = boot.tuning() {
            shared.silent_after = Duration::from_millis(100 << random.below(3));
            shared.beat_interval = shared.silent_after / 4;
            shared.sleep_after = Duration::from_millis(1 << random.below(8));
            shared.cached_bytes = 1 << random.below(16);
            shared.max_unpersisted_bytes = 500 << random.below(8);
            config.election_timeout = shared.silent_after..shared.silent_after * 2;
            config.heartbeat_interval = shared.beat_interval;
            config.trailing_entries = random.below(10);
            config.snapshot_chunk_bytes = 4 << random.below(3);
        }
        let now = boot.now();
        let mut groups = Groups::new(shared, boot.seed(), now);
        for group in 0..GROUPS {
            config.id = replica(boot.id(), group).member();
            let seed = mix(boot.seed(), 1, group.into());
            let members = Membership::of(boot.ids().iter().map(|id| replica(*id, group).member()));
            let restored = store.restore(config.clone(), Index::ZERO, seed, now);
            let raft = match restored.map_err(Refused::new)? {
                Some(raft) => raft,
                None => Raft::new(config.clone(), members, seed, now).map_err(Refused::new)?,
            };
            groups.insert(now, raft);
        }
        Ok((groups, store))
    }

    fn invoke(
        &self,
        node: &mut Node<Self>,
        id: OpId,
        it: &Operation,
        _: &mut Done<u64>,
    ) -> Invoked {
        let now = node.now();
        if node.core.stats().in_doubt == 0 {
            node.storage.end_doubt();
        }
        let replica = replica(node.id, it.group);
        let raft = node.core.get_mut(now, replica).expect("each node has each group");
        let counter = node.application.entry(replica).or_default();
        let refusal = Invoked::redirect(raft.status().leader.map(|it| ReplicaId::of(it).home()));
        if let Some(policy) = it.read {
            let Ok(read) = raft.read(now, policy) else { return refusal };
            counter.reads.insert(read, id);
        } else {
            let Ok(at) = raft.propose(now, bytes_of(id.unique())) else { return refusal };
            counter.proposals.insert(at, id).expect("the table is large");
        }
        Invoked::Started
    }

    fn deliver(
        &self,
        node: &mut Node<Self>,
        OfReplica { replica: id, output: delivery }: OfReplica<Delivery>,
        done: &mut Done<u64>,
    ) {
        let now = node.now();
        let counter = node.application.entry(id).or_default();
        counter.deliver(delivery, done);
        if let Some(piece) = counter.outgoing.take() {
            // A snapshot of the leader may have replaced this one.
            _ = node.core.get_mut(now, id).expect("it runs").write_snapshot(now, piece, true);
        }
    }

    fn event(
        &self,
        node: &mut Node<Self>,
        OfReplica { replica: id, output: event }: OfReplica<Event>,
        _: &mut Done<u64>,
    ) {
        let Event::SnapshotDue { .. } = event else { return };
        let now = node.now();
        let counter = node.application.entry(id).or_default();
        let raft = node.core.get_mut(now, id).expect("it runs");
        if raft.begin_snapshot(counter.applied).is_ok() {
            raft.write_snapshot(now, bytes_of(counter.value), false).expect("it was begun");
            counter.outgoing = Some(bytes_of(counter.digest));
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
}

/// Each group has one state at each index, and one leader in each term.
#[derive(Clone, Default)]
struct Agreement {
    states: BTreeMap<(u32, Index), (u64, u64)>,
    leaders: BTreeMap<(u32, u64), NodeId>,
    seen: BTreeSet<&'static str>,
}

impl Law<Cluster> for Agreement {
    fn name(&self) -> &'static str {
        "agreement"
    }

    fn delivered(
        &mut self,
        _: &Node<Cluster>,
        delivery: &OfReplica<Delivery>,
    ) -> Result<(), String> {
        self.seen
            .extend(matches!(delivery.output, Delivery::Snapshot { .. }).then_some("snapshot"));
        Ok(())
    }

    fn told(
        &mut self,
        node: &Node<Cluster>,
        OfReplica { replica: id, output: event }: &OfReplica<Event>,
    ) -> Result<(), String> {
        let Event::RoleChanged { role: Role::Leader, term } = event else { return Ok(()) };
        let other = self.leaders.insert((id.number % GROUPS, term.0), node.id);
        other.map_or(Ok(()), |other| Err(format!("{id} and {other} lead term {term}")))
    }

    fn check(&mut self, _: &Nodes<Cluster>, node: &Node<Cluster>) -> Result<(), String> {
        self.seen.extend((node.storage.wal().first_index().0 > 1).then_some("front freed"));
        for (id, counter) in &node.application {
            let state = (counter.value, counter.digest);
            if *self.states.entry((id.number % GROUPS, counter.applied)).or_insert(state) != state {
                return Err(format!("{id} has another state at {}", counter.applied));
            }
        }
        Ok(())
    }

    fn seen(&self) -> Vec<&'static str> {
        self.seen.iter().copied().collect()
    }
}

const GROUPS: u32 = 6;
/// Four segments, three copies of all live records, and the overhead of the files.
const LOG_BYTES_MAX: u64 = 40 << 10;
