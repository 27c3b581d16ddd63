//! Logs whose members change. Every node acts as an operator, so changes race and are interrupted.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use quorate::replication::simulated::{Change, Combined, Packet, Roster, Setup, Stores, Write};
use quorate_core::{
    Bytes, BytesMut, NodeId, Output, Protocol as _, SplitMix64, Storage as _, Wire as _,
};
use quorate_harness::campaign;
use quorate_replication::Copies;
use quorate_replication::primary::{
    AppendError, Config, Delivery, Index, LogStore, Replica, Role, Roles,
};
use quorate_sim::{
    Boot, Done, Family, FaultKind, Faults, Invoked, Law, Node, Nodes, OpId, Plan, Refused, Suite,
    System, World,
};
use quorate_wal::data_dir::DataDir;
use quorate_wal::{Preallocate, RecordStore};

use super::WITHIN;
use super::subdirectory::Subdirectory;

#[test]
fn all_founders_are_replaced_without_a_loss() {
    suite("all_founders_are_replaced_without_a_loss", Operators::Hasty).run();
}

#[test]
fn members_change_while_a_disk_is_lost() {
    suite("members_change_while_a_disk_is_lost", Operators::Patient)
        .faults(Faults::all().with(Family::Wipe))
        .adjust(|plan| {
            for fault in &mut plan.faults {
                if let FaultKind::Wipe { node } = &mut fault.kind {
                    *node = NodeId(1 + plan.seed % 6);
                }
            }
        })
        .run();
}

#[test]
fn a_member_votes_at_once_only_on_its_named_disk() {
    let mut world = calm_world();
    world.crash(NodeId(3)).unwrap();
    attempt(&mut world, &add(4));
    assert!(core(&world, 4).is_voter());

    world.crash(NodeId(4)).unwrap();
    world.disk(NodeId(4)).wipe();
    world.restart(NodeId(4)).unwrap();
    world.run_for(SETTLE).unwrap();
    assert_eq!(core(&world, 4).roster().number, 1);
    assert!(!core(&world, 4).is_voter(), "n3 may have counted a lost vote");
    assert_eq!(core(&world, 4).replica.roles(), None);

    world.restart(NodeId(3)).unwrap();
    world.run_for(SETTLE).unwrap();
    assert!(core(&world, 3).is_voter() && core(&world, 4).is_voter());
}

#[test]
fn an_old_copy_does_not_regain_its_vote_by_a_change() {
    let mut world = calm_world();
    attempt(&mut world, &add(4));
    world.isolate(NodeId(3));
    attempt(&mut world, &add(5));
    world.with(NodeId(3), |node| node.core.distrust_records()).unwrap();
    world.run_for(SETTLE).unwrap();
    world.crash(NodeId(3)).unwrap();
    world.restart(NodeId(3)).unwrap();

    world.crash(NodeId(2)).unwrap();
    world.heal();
    world.run_for(SETTLE).unwrap();
    world.crash(NodeId(3)).unwrap();
    world.restart(NodeId(3)).unwrap();
    world.run_for(SETTLE).unwrap();
    assert_eq!(core(&world, 3).roster().number, 2);
    assert!(!core(&world, 3).is_voter());
}

#[test]
fn a_register_ignores_the_messages_of_its_predecessor() {
    let mut world = calm_world();
    let mut stale = core(&world, 3).clone();
    attempt(&mut world, &add(4));
    let now = world.node(NodeId(1)).unwrap().now();
    let mut present = core(&world, 1).clone();

    stale.propose(Roles::new(NodeId(1), []));
    while let Some(output) = stale.poll_output() {
        if let Output::Send { to: NodeId(1), message } = output {
            present.handle_message(now, NodeId(3), message);
        }
    }
    let mut answers = Vec::new();
    while let Some(output) = present.poll_output() {
        if let Output::Send { message, .. } = output {
            answers.push(message.to_string());
        }
    }
    assert_eq!(answers, ["Announce roster 1 of n1,n2,n3,n4"]);
}

#[test]
fn a_node_in_a_sealed_register_learns_no_later_roles() {
    let mut world = calm_world();
    world.isolate(NodeId(3));
    attempt(&mut world, &add(4));
    world.heal();
    // Without a question from n3, the roles arrive before the next announcement.
    world.cut(NodeId(3), NodeId(1));
    world.cut(NodeId(3), NodeId(2));
    world.run_for(SETTLE).unwrap();
    assert_eq!(core(&world, 3).roster().number, 1);
}

#[test]
fn a_change_that_would_stop_the_register_is_not_proposed() {
    let mut world = calm_world();
    world.crash(NodeId(3)).unwrap();
    world.run_for(SETTLE).unwrap();
    let roles = core(&world, 1).replica.roles().unwrap().with_replicas([NodeId(1)]);
    world.with(NodeId(1), |node| node.core.propose(roles)).unwrap();
    attempt(&mut world, &Change::Remove(NodeId(2)));
    assert_eq!(core(&world, 1).roster().number, 0);
    attempt(&mut world, &Change::Remove(NodeId(3)));
    assert_eq!(core(&world, 1).roster().number, 1);
}

fn suite(name: &'static str, operators: Operators) -> Suite<Operators> {
    Suite::new(name, operators)
        .nodes(6..=6)
        .clients(2)
        .seeds(campaign::seeds(8))
        .workload(|draw| draw.id().unique())
        .law(Agreement::default())
        // A majority of all nodes need not be one of the members.
        .impaired(|_, _| true)
        .converges(WITHIN, converged)
}

fn calm_world() -> World<Operators> {
    let mut world = World::new(Operators::Absent, Plan::calm(5)).with_law(Agreement::default());
    world.run_for(SETTLE).unwrap();
    world
}

fn attempt(world: &mut World<Operators>, change: &Change) {
    // A node that learns the roster from the first probe answers only the second.
    for _ in 0..2 {
        world.with(NodeId(1), |node| node.core.probe(change)).unwrap();
        world.run_for(SETTLE / 2).unwrap();
    }
    world.with(NodeId(1), |node| node.core.propose_change(change)).unwrap();
    world.run_for(SETTLE).unwrap();
}

fn core(world: &World<Operators>, id: u64) -> &Combined {
    &world.node(NodeId(id)).unwrap().core
}

fn add(id: u64) -> Change {
    Change::Add { node: NodeId(id), address: format!("n{id}") }
}

#[derive(Clone, Copy, PartialEq)]
enum Operators {
    Absent,
    /// They change the members as soon as a majority answers.
    Hasty,
    /// They wait for all members, because one that misses a change may count as a lost disk.
    Patient,
}

#[derive(Default)]
struct Clients {
    open: BTreeMap<Index, (OpId, Bytes)>,
    delivered: Index,
}

type Started = (Combined, Stores<Subdirectory>);

fn start(boot: &Boot<'_, Combined>) -> Result<Started, Box<dyn Error + Send + Sync>> {
    let directory = |prefix| Subdirectory { disk: boot.disk(), prefix };
    let own = DataDir::new(directory("node-"));
    if own.read("ID")?.is_none() {
        own.replace("ID", &boot.seed().to_le_bytes())?;
    }
    let disk = u64::decode(&mut own.read("ID")?.unwrap().into())?;

    let mut files = LogStore::config();
    files.segment_bytes = 8 << 10;
    files.preallocate = Preallocate::ZeroAhead { step: 4 << 10 };
    files.seed = Some(boot.seed());
    let log = LogStore::open_inline(directory("log-"), files.clone())?;
    let stores = Stores::new(log, RecordStore::open_inline(directory("roles-"), files)?.0);
    let writes: Vec<_> = stores.replay().collect::<Result<_, _>>()?;
    let roster = Write::last_roster(&writes);
    let (of_replica, of_register) = Write::split(writes);

    let mut config = Config::new(boot.id());
    config.heartbeat_interval = Duration::from_millis(100);
    config.primary_timeout = config.heartbeat_interval * 4;
    config.max_lag = config.heartbeat_interval * 8;
    config.append_timeout = config.heartbeat_interval * 20;
    let replica = Replica::new(config, of_replica, Index(0), boot.seed(), boot.now())?;

    let setup = Setup {
        node: boot.id(),
        founders: FOUNDERS.into(),
        peers: FOUNDERS.map(|node| (node, node.to_string())).into(),
        disk,
        has_external_authority: false,
        seed: boot.seed(),
    };
    Ok((Combined::restore(replica, setup, roster, of_register, boot.now())?, stores))
}

impl System for Operators {
    type Core = Combined;
    type Storage = Stores<Subdirectory>;
    type Application = Clients;
    type Operation = u64;
    type Return = Index;

    fn boot(&self, boot: &Boot<'_, Combined>) -> Result<Started, Refused> {
        let started = start(boot).or_else(|_| {
            // The operator frees room for the note of a doubt, or for a new directory.
            boot.disk().clear_capacity();
            start(boot)
        });
        started.map_err(Refused::new)
    }

    fn invoke(
        &self,
        node: &mut Node<Self>,
        id: OpId,
        tag: &u64,
        done: &mut Done<Index>,
    ) -> Invoked {
        if *self == Self::Patient && SplitMix64::new(*tag).below(20) == 0 {
            // Without the only disk in sync, a log rightly takes no appends.
            done.ok(id, Index(0));
            return Invoked::Started;
        }

        let data = Bytes::from(tag.to_string());
        let now = node.now();
        match node.core.replica.append(now, data.clone(), Copies::All) {
            Ok(index) => {
                node.application.open.insert(index, (id, data));
                Invoked::Started
            }
            Err(AppendError::NotPrimary { primary }) => Invoked::redirect(primary),
            Err(_) => Invoked::BUSY,
        }
    }

    fn deliver(&self, node: &mut Node<Self>, delivery: Delivery, done: &mut Done<Index>) {
        if let Delivery::Appended { index, outcome } = delivery {
            let (id, _) = node.application.open.remove(&index).unwrap();
            if outcome.is_ok() { done.ok(id, index) } else { done.info(id) }
        } else if let Delivery::Committed(entries) = delivery {
            node.application.delivered = entries.last().unwrap().index;
        }
    }

    /// Takes a random step toward a log of the nodes 4 to 6.
    fn after_timeout(&self, node: &mut Node<Self>) {
        let now = node.now();
        let core = &mut node.core;
        let Some(roles) = core.replica.roles().cloned() else { return };
        let id = 1 + SplitMix64::new(now.as_nanos() ^ node.id.0).below(24);
        if *self == Self::Absent || id > 6 || roles.generation.0 == 0 || !core.is_voter() {
            return;
        }

        let subject = NodeId(id);
        let leaves = FOUNDERS.contains(&subject);
        let change = if leaves { Change::Remove(subject) } else { add(id) };
        let is_replica = roles.replicas.contains(&subject);
        let toggled = roles.with_replicas(&roles.replicas ^ &[subject].into());
        if leaves && subject == roles.primary {
            _ = core.replica.transfer(now, *roles.in_sync.last().unwrap());
        } else if leaves && is_replica {
            if toggled.replicas.len() >= 3 && toggled.in_sync.len() >= 2 {
                core.propose(toggled);
            }
        } else if !core.has_applied(&change) {
            let silent = core.probe(&change);
            if silent.is_empty() || *self == Self::Hasty {
                core.propose_change(&change);
            }
        } else if !leaves && !is_replica {
            core.propose(toggled);
        }
    }

    /// Also checks that every message round-trips.
    fn bytes(&self, packet: &Packet) -> u64 {
        let mut out = BytesMut::new();
        packet.encode(&mut out);
        let bytes = out.len() as u64;
        assert_eq!(Packet::decode(&mut out.freeze()).as_ref(), Ok(packet));
        bytes
    }
}

#[derive(Clone, Default)]
struct Agreement {
    rosters: BTreeMap<u64, Arc<Roster>>,
    roles: BTreeMap<u64, Roles>,
    /// The entries that were acknowledged or delivered.
    entries: BTreeMap<Index, Bytes>,
    /// The newest version of the roles at the last start of each node.
    versions_at_start: BTreeMap<NodeId, u64>,
}

impl Law<Operators> for Agreement {
    fn name(&self) -> &'static str {
        "all nodes agree on rosters, roles and entries"
    }

    fn booted(&mut self, node: &Node<Operators>) {
        self.versions_at_start.insert(node.id, self.roles.keys().next_back().copied().unwrap_or(0));
    }

    fn delivered(&mut self, node: &Node<Operators>, delivery: &Delivery) -> Result<(), String> {
        match delivery {
            Delivery::Committed(entries) => {
                entries.iter().try_for_each(|it| agree(&mut self.entries, it.index, &it.data))
            }
            Delivery::Appended { index, outcome: Ok(_) } => {
                agree(&mut self.entries, *index, &node.application.open[index].1)
            }
            _ => Ok(()),
        }
    }

    fn check(&mut self, _: &Nodes<Operators>, node: &Node<Operators>) -> Result<(), String> {
        let roster = node.core.roster();
        agree(&mut self.rosters, roster.number, roster)?;
        let Some(roles) = node.core.replica.roles() else { return Ok(()) };
        agree(&mut self.roles, roles.version, roles)?;

        let next = self.rosters.get(&(roster.number + 1));
        if next.is_some_and(|next| roles.version >= next.roles.version) {
            return Err(format!("with {roles}, the seal of {roster} can be overwritten"));
        }
        if !roles.replicas.iter().all(|replica| roster.members.contains_key(replica)) {
            return Err(format!("{roles} has a replica outside of {roster}"));
        }
        let is_stale = self.versions_at_start.get(&node.id).is_some_and(|at| roles.version < *at);
        if is_stale && !roster.removed.contains(&node.id) {
            return Err(format!("{} has started with the outdated {roles}", node.id));
        }
        Ok(())
    }
}

fn agree<K: Ord, V: Clone + std::fmt::Debug + PartialEq>(
    known: &mut BTreeMap<K, V>,
    key: K,
    value: &V,
) -> Result<(), String> {
    let first = known.entry(key).or_insert_with(|| value.clone());
    if first == value { Ok(()) } else { Err(format!("{value:?} replaces {first:?}")) }
}

/// No founder is left, and each member votes, is in sync, and has delivered all entries.
fn converged(world: &World<Operators>) -> Result<(), String> {
    let law: &Agreement = world.law().unwrap();
    let roles = law.roles.values().next_back().ok_or("no roles")?;
    let last = law.entries.keys().next_back().copied().unwrap_or_default();
    let node = |id: &NodeId| world.node(*id).ok_or_else(|| format!("{id} is down"));
    let primary = node(&roles.primary)?.core.replica.status();
    let is_incomplete = |id| node(id).is_ok_and(|it| !it.core.replica.status().is_complete);
    if *world.system() == Operators::Patient
        && roles.version > 0
        && roles.in_sync.iter().all(is_incomplete)
    {
        // The only disk in sync is lost, so the log waits for a take-over.
        return Ok(());
    }

    let wanted: BTreeSet<_> = [4, 5, 6].map(NodeId).into();
    if roles.in_sync != wanted || primary.role != Role::Primary {
        return Err(format!("the roles are {roles}"));
    }
    for id in &wanted {
        let Node { core, application, .. } = node(id)?;
        let is_member = core.is_voter() && core.roster().members.keys().eq(&wanted);
        if !is_member || application.delivered < last {
            return Err(format!("{id} has {}: {}", core.roster(), core.replica.status()));
        }
    }
    Ok(())
}

const FOUNDERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// Ends between two announcements.
const SETTLE: Duration = Duration::from_millis(3_500);
