//! Starts the core of a hosted replica in a world, and plays its clients and its operator.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt;
use std::time::Duration;

use quorate::replication::simulated::{Combined, Packet, Stores, Write};
use quorate_consensus::{Majority, paxos};
use quorate_core::{BytesMut, NodeId, SplitMix64, Storage as _, Wire as _};
use quorate_replication::Copies;
use quorate_replication::primary::{
    AppendError, Config, Delivery, Entry, Index, LogStore, Position, Problem, Replica, Role, Roles,
    Step,
};
use quorate_sim::{Badge, Boot, Done, Invoked, Node, OpId, Refused, Remedy, System};
use quorate_wal::{Preallocate, RecordStore, Recovery};

use super::old_copies::copy_or_restore_log;
use super::subdirectory::Subdirectory;
use crate::simulation::claims;

pub(super) struct Replicas {
    pub(super) scenario: Scenario,
}

#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum Scenario {
    Failovers,
    LostDisks,
    TakeOvers,
    /// Nodes exchange claims about their directories, as hosted replicas do.
    Claims,
    /// The same, and disks are restored from snapshots.
    OldCopies,
    /// Without claims, as in a broker, the log of one node goes back. An operator resolves forks.
    OldLogs,
    /// Default settings, and no retention.
    Defaults,
}

#[derive(Clone)]
pub(super) enum Operation {
    Append { tag: u64, copies: Copies, bytes: usize },
    Status,
}

#[derive(Default)]
pub(super) struct Clients {
    pub(super) open: BTreeMap<Index, OpenAppend>,
    pub(super) delivered: Index,
    /// The last entry that was delivered before an inspection, which syncs the commit.
    pub(super) inspected: Position,
    pub(super) has_taken_over: bool,
}

pub(super) struct OpenAppend {
    id: OpId,
    pub(super) entry: Entry,
    pub(super) copies: Copies,
}

type Started = (Combined, Stores<Subdirectory>);

impl Replicas {
    /// Most runs have the default. Take-overs need the other value to lose commits.
    pub(super) const fn holds_commits(&self, tuning_number: u64) -> bool {
        match self.scenario {
            Scenario::Defaults => true,
            Scenario::TakeOvers => tuning_number.is_multiple_of(3),
            _ => !tuning_number.is_multiple_of(3),
        }
    }

    fn config(&self, boot: &Boot<'_, Combined>) -> Config {
        let mut config = Config::new(boot.id());
        if self.scenario == Scenario::Defaults {
            return config;
        }
        // Most faults last for less than the default times.
        let beat = Duration::from_millis(40 + boot.tuning_number() % 160);
        config.heartbeat_interval = beat;
        config.primary_timeout = beat * 4;
        config.max_lag = beat * 8;
        config.append_timeout = beat * 20;
        config.holds_commits = self.holds_commits(boot.tuning_number());
        if let Some(mut random) = boot.tuning() {
            let mut either = |small, large| if random.below(2) == 0 { small } else { large };
            config.max_push_bytes = either(1 << 10, 4 << 10);
            config.max_cache_bytes = either(0, 500);
            config.max_unsynced_bytes = either(1, 4 << 10);
            config.max_appends = either(2, 100);
            config.max_lag = beat * u32::try_from(either(3, 30)).unwrap();
        }
        config
    }

    fn start(&self, boot: &Boot<'_, Combined>, is_victim: bool) -> Result<Started, Box<dyn Error>> {
        let mut files = LogStore::config();
        files.segment_bytes = 8 << 10;
        files.preallocate = Preallocate::ZeroAhead { step: 4 << 10 };
        files.seed = Some(boot.seed());
        files.verify_sealed = is_victim;
        let directory = |prefix| Subdirectory { disk: boot.disk(), prefix };
        let log = LogStore::open_inline(directory("log-"), files.clone())?;
        if is_victim {
            files.recovery = Recovery::Strict;
        }
        let stores = Stores::new(log, RecordStore::open_inline(directory("roles-"), files)?.0);

        let (of_replica, of_register) =
            Write::split(stores.replay().collect::<Result<Vec<_>, _>>()?);
        let mut replica =
            Replica::new(self.config(boot), of_replica, Index(0), boot.seed(), boot.now())?;
        stores.log.protect(&mut replica);

        let nodes = boot.ids().iter().copied();
        let voters = Majority::new(nodes.clone())?;
        let config = paxos::Config::new(boot.id());
        let register = paxos::Register::new(config, voters, of_register, boot.seed(), boot.now())?;
        // With five nodes, two are witnesses, so that two of three replicas can fail together.
        let count = if nodes.len() == 5 { 3 } else { nodes.len() };
        let roles = Roles::new(NodeId(1), nodes.take(count));
        Ok((Combined::new(replica, Some(register), roles, boot.now()), stores))
    }
}

impl System for Replicas {
    type Core = Combined;
    type Storage = Stores<Subdirectory>;
    type Application = Clients;
    type Operation = Operation;
    type Return = Index;

    fn boot(&self, boot: &Boot<'_, Combined>) -> Result<Started, Refused> {
        if self.scenario == Scenario::OldLogs && boot.id() == VICTIM {
            copy_or_restore_log(&boot.disk(), boot.seed());
        }

        let is_victim = self.scenario == Scenario::LostDisks && boot.id() == VICTIM;
        let mut started = self.start(boot, is_victim);
        if started.as_ref().is_err_and(|error| error.to_string().contains("in doubt")) {
            // The operator frees room for the note of a doubt.
            boot.disk().clear_capacity();
            started = self.start(boot, is_victim);
        }
        if started.is_err() && is_victim {
            // The operator empties a corrupt directory.
            boot.disk().wipe();
            boot.disk().fail_no_more();
            started = self.start(boot, is_victim);
        }
        if started.is_err() && self.scenario == Scenario::OldCopies {
            // The operator frees room for a rebuild.
            boot.disk().clear_capacity();
            started = self.start(boot, is_victim);
        }
        let (core, stores) = started.map_err(Refused::new)?;

        if matches!(self.scenario, Scenario::Claims | Scenario::OldCopies) {
            let directory = Subdirectory { disk: boot.disk(), prefix: "node-" };
            claims::guard(boot, directory, stores.logs(), Remedy::Rebuild)?;
        }
        Ok((core, stores))
    }

    fn invoke(
        &self,
        node: &mut Node<Self>,
        id: OpId,
        operation: &Operation,
        done: &mut Done<Index>,
    ) -> Invoked {
        let now = node.now();
        let status = node.core.replica.status();
        let is_alone = node.core.replica.roles().is_some_and(|it| it.in_sync == [node.id].into());
        if self.scenario == Scenario::TakeOvers && is_alone && !status.is_complete {
            // The operator repeats a take-over that was interrupted.
            node.core.replica.take_over(now);
        }
        if self.scenario == Scenario::OldLogs && status.fork.is_some() {
            node.core.replica.take_over(now);
            node.application.has_taken_over = true;
        }

        let Operation::Append { tag, copies, bytes } = *operation else {
            done.ok(id, status.commit_index);
            return Invoked::Started;
        };
        let mut random = SplitMix64::new(tag);
        let data = (0..bytes / 8).flat_map(|_| random.next_u64().to_le_bytes()).collect();
        let entry = Entry { index: status.last.index.next(), generation: status.generation, data };
        match node.core.replica.append(now, entry.data.clone(), copies) {
            Ok(index) => {
                let former = node.application.open.insert(index, OpenAppend { id, entry, copies });
                assert!(former.is_none(), "the former append at {index} has no outcome");
                Invoked::Started
            }
            Err(AppendError::NotPrimary { primary }) => Invoked::redirect(primary),
            Err(_) => Invoked::BUSY,
        }
    }

    fn deliver(&self, node: &mut Node<Self>, delivery: Delivery, done: &mut Done<Index>) {
        let now = node.now();
        node.storage.log.protect(&mut node.core.replica);
        let clients = &mut node.application;
        match delivery {
            // The tests of slow links append without clients.
            Delivery::Appended { .. } if self.scenario == Scenario::Defaults => {}
            Delivery::Appended { index, outcome } => {
                let append = clients.open.remove(&index).expect("an append has one outcome");
                if outcome.is_ok() { done.ok(append.id, index) } else { done.info(append.id) }
            }
            Delivery::Committed(entries) => {
                let last = entries.last().unwrap().index;
                clients.delivered = last;
                if last.0.is_multiple_of(8) {
                    let mut problems = node.storage.log.inspect();
                    // A misread looks like a replaced file until the next inspection. A real node
                    // makes that by its clock, but this one only after further deliveries.
                    while self.scenario != Scenario::OldCopies
                        && matches!(problems[..], [Problem::Deleted { .. }])
                    {
                        problems = node.storage.log.inspect();
                    }

                    let is_intact = matches!(self.scenario, Scenario::Failovers | Scenario::Claims);
                    let is_harmless = |it: &Problem| matches!(it, Problem::Unsaved { .. });
                    assert!(!is_intact || problems.iter().all(is_harmless), "{problems:?}");
                    clients.inspected = entries.last().unwrap().position();
                }
                if last.0.is_multiple_of(50 + node.id.0) && self.scenario != Scenario::Defaults {
                    node.core.replica.compact(now, Index(last.0 + 2 - last.0 % 7));
                }
            }
            Delivery::Reset { first } | Delivery::Rewound { first } => {
                clients.delivered = Index(first.0 - 1);
            }
            Delivery::Propose(_) => {}
        }
    }

    /// A corrupt entry stops the deliveries, so they cannot drive its mending. An idle primary has
    /// none either, and may find the entry only when a new replica copies the log.
    fn after_timeout(&self, node: &mut Node<Self>) {
        let status = node.core.replica.status();
        let is_behind = node.application.delivered < status.commit_index;
        let has_lagging = node.core.replica.roles().is_some_and(|it| it.in_sync != it.replicas);
        let is_copied = status.role == Role::Primary && has_lagging;
        if self.scenario == Scenario::LostDisks && node.id == VICTIM && (is_behind || is_copied) {
            node.storage.log.protect(&mut node.core.replica);
            // A misread looks like a replaced file until the next inspection.
            let mut problems = node.storage.log.inspect();
            while matches!(problems[..], [Problem::Deleted { .. }]) {
                problems = node.storage.log.inspect();
            }

            // The others have compacted the entry. The operator follows the advice of the problem.
            let now = node.now();
            for problem in problems {
                if let Problem::NoCopy { index } = problem {
                    node.core.replica.compact(now, index.next());
                }
            }
        }
    }

    fn reconfigure(&self, node: &mut Node<Self>, random: &mut SplitMix64) -> Option<String> {
        let now = node.now();
        let other = NodeId(1 + random.below(3));
        let replica = &mut node.core.replica;
        if self.scenario == Scenario::TakeOvers {
            replica.take_over(now);
            return Some("takes over".to_owned());
        }
        if replica.status().role == Role::Primary && random.below(2) == 0 {
            let target: Vec<_> = (1..=3).map(NodeId).filter(|id| *id != other).collect();
            match replica.roles()?.step_toward(&target)? {
                Step::Propose(roles) => node.core.propose(roles),
                Step::Transfer(to) => replica.transfer(now, to).ok()?,
            }
            return Some(format!("moves away from {other}"));
        }
        if replica.transfer(now, other).is_ok() {
            return Some(format!("transfers to {other}"));
        }
        let roles = replica.roles()?;
        let replicas = &roles.replicas ^ &[node.id].into();
        if replicas.len() < 2 || !replicas.contains(&roles.primary) {
            return None;
        }
        let proposed = roles.with_replicas(replicas);
        let text = format!("proposes {proposed}");
        node.core.propose(proposed);
        Some(text)
    }

    fn badge(&self, core: &Combined) -> Badge {
        let status = core.replica.status();
        let is_primary = status.role == Role::Primary;
        Badge { role: if is_primary { "primary" } else { "" }, number: status.generation.0 }
    }

    /// Also checks that every message of a run reads back.
    fn bytes(&self, packet: &Packet) -> u64 {
        let mut out = BytesMut::new();
        packet.encode(&mut out);
        let bytes = out.len() as u64;
        assert_eq!(Packet::decode(&mut out.freeze()).as_ref(), Ok(packet));
        bytes
    }

    fn damage(&self, packet: &Packet, random: &mut SplitMix64) -> Option<Packet> {
        quorate_sim::damage(packet, crc32fast::hash, random)
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Append { copies, bytes, .. } => write!(f, "append {bytes} bytes copies={copies}"),
            Self::Status => f.write_str("status"),
        }
    }
}

/// The node whose disk may be lost. It is the first primary.
pub(super) const VICTIM: NodeId = NodeId(1);
