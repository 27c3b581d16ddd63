//! An operator who makes mistakes, between crashes, partitions and power failures.
//!
//! Nodes 1 to 3 are the cluster, with real logs on simulated disks, and often with slow links.
//! Nodes 4 and 5 run only as members of a second cluster.

mod obsolete;

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::sync::Mutex;
use std::time::Duration;

use futures::FutureExt as _;
use quorate::quorate_core::{Disk as _, SplitMix64, Storage as _};
use quorate::simulated::{self, NodeConfig, Notes, Options, Relay};
use quorate::{NodeId, Reason, Status, WriteError};
use quorate_harness::campaign;
use quorate_raft_store::RaftStore;
use quorate_sim::check::Linearizable;
use quorate_sim::{Bandwidth, Boot, Disk, Family, Faults, Judge as _, Refused, Suite, World};

use super::cluster::{Cluster, Machines, Program, SameStates, draw_limits};
use super::directory::{open_log, read_numbers};
use super::list::{Operation, Words};
use super::{SEEDS, hurry};
use crate::corruption::flip_last_bit;

#[test]
fn nodes_keep_their_laws_when_the_operator_makes_mistakes() {
    let name = "nodes_keep_their_laws_when_the_operator_makes_mistakes";
    quorate_sim::check_seeds(env!("CARGO_PKG_NAME"), name, campaign::seeds(2 * SEEDS), |seed| {
        let mut random = SplitMix64::new(seed);
        // Consecutive seeds try each mistake with each way of founding.
        let first = Mistake::ALL[index(seed, Mistake::ALL.len())];
        let has_sole_founder = (seed / Mistake::ALL.len() as u64).is_multiple_of(2);
        let second = Mistake::ALL[index(random.next_u64(), Mistake::ALL.len())];
        let story = format!("sole founder: {has_sole_founder}, {first:?}, {second:?}");
        let run = || -> Outcome<u64> {
            let mut operator = Operator::found(seed, has_sole_founder, OURS)?;
            for mistake in [first, second] {
                operator.cause_fault()?;
                operator.make(mistake)?;
            }
            operator.finish()
        };
        run()
            .map(|events| format!("{story}: {events} events"))
            .map_err(|it| format!("{story}: {it}"))
    });
}

#[derive(Clone, Copy, Debug)]
enum Mistake {
    EmptiesTheFirstFounder,
    StartsAnOldDirectory,
    StartsASecondCluster,
    RemovesTheWrongMember,
    UpgradesWithANewCommand,
    FlipsABitInTheLastRecord,
}

impl Mistake {
    const ALL: [Self; 6] = [
        Self::EmptiesTheFirstFounder,
        Self::StartsAnOldDirectory,
        Self::StartsASecondCluster,
        Self::RemovesTheWrongMember,
        Self::UpgradesWithANewCommand,
        Self::FlipsABitInTheLastRecord,
    ];
}

type Outcome<T = ()> = Result<T, Box<dyn Error>>;
type Files = BTreeMap<String, Vec<u8>>;

const OURS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
/// The second cluster lists the address of our third node.
const THEIRS: [NodeId; 3] = [NodeId(3), NodeId(4), NodeId(5)];

/// The machines of one run.
struct Site {
    members: [NodeId; 3],
    /// Whether the first member founds the cluster alone, and knows no other address.
    has_sole_founder: bool,
    upgraded: Mutex<BTreeSet<NodeId>>,
}

impl Machines for Site {
    type Storage = RaftStore<Disk>;

    fn boot(&self, boot: &Boot<'_, Relay>) -> Result<(Relay, RaftStore<Disk>), Refused> {
        let id = boot.id();
        let peers: &[NodeId] = match self.members {
            [first, ..] if first == id && self.has_sole_founder => &[id],
            _ if self.members.contains(&id) => &self.members,
            _ => &THEIRS,
        };
        let mut config = NodeConfig::new(id, "", peers.iter().map(|node| (*node, node)));
        if self.has_sole_founder && id != self.members[0] {
            config.founders.clear();
        }
        config.election_timeout = Duration::from_millis(600)..Duration::from_millis(1200);
        config.heartbeat_interval = Duration::from_millis(100);
        config.request_timeout = Duration::from_secs(2);
        config.program = Some(self.program(id) as u64);
        let storage = open_log(boot.disk(), boot.seed()).map_err(Refused::new)?;
        let options = Options {
            limits: boot.tuning().map(draw_limits).unwrap_or_default(),
            notes: Notes {
                is_in_doubt: storage.is_in_doubt(),
                directories: read_numbers(&boot.disk()),
                start_millis: boot.incarnation(),
                ..Notes::default()
            },
        };
        let relay = simulated::start(&config, options, boot.seed(), storage.replay(), boot.now());
        Ok((relay.map_err(Refused::new)?, storage))
    }

    fn program(&self, node: NodeId) -> Program {
        if !self.members.contains(&node) {
            Program::OfAnotherCluster
        } else if self.upgraded.lock().expect("no holder panics").contains(&node) {
            Program::New
        } else {
            Program::Old
        }
    }
}

struct Operator {
    world: World<Cluster<Site>>,
    members: [NodeId; 3],
    random: SplitMix64,
}

impl Operator {
    /// Founds a cluster of `members`, whose clients then work until the end of the run.
    fn found(seed: u64, has_sole_founder: bool, members: [NodeId; 3]) -> Outcome<Self> {
        let site = Site { members, has_sole_founder, upgraded: Mutex::default() };
        let faults = Faults::none().with(Family::Loss).with(Family::Repeat).with(Family::Reorder);
        let suite = Suite::new("operator", Cluster(site))
            .nodes(5..=5)
            .clients(3)
            .faults(faults)
            .adjust(hurry)
            .workload(Operation::draw)
            .law(SameStates::default());
        let world = suite.world(suite.plan(seed));
        let mut operator = Self { world, members, random: SplitMix64::new(!seed) };
        for node in (1..=5).map(NodeId).filter(|node| !members.contains(node)) {
            operator.empty(node)?;
        }
        if operator.random.below(2) == 0 {
            operator.slow_down_links();
        }
        if has_sole_founder {
            for node in &members[1..] {
                while operator.change(members[0], *node, true)?.is_err() {}
            }
        }
        operator.wait_until_healthy()?;
        Ok(operator)
    }

    fn make(&mut self, mistake: Mistake) -> Outcome {
        let [victim, second, third] = self.shuffled_members();
        match mistake {
            Mistake::EmptiesTheFirstFounder => {
                self.empty(OURS[0])?;
                self.world.restart(OURS[0])?;
            }
            Mistake::StartsAnOldDirectory => self.start_old_directory(victim)?,
            Mistake::StartsASecondCluster => self.start_second_cluster()?,
            Mistake::RemovesTheWrongMember => {
                self.world.crash(victim)?;
                let removed = self.change(third, second, false)?;
                if matches!(removed, Ok(()) | Err(WriteError::Unknown)) {
                    return Err(format!("{second} may be removed while {victim} is down").into());
                }
                self.wait_for_progress()?;
                self.world.restart(victim)?;
            }
            Mistake::UpgradesWithANewCommand => {
                for node in [victim, second, third] {
                    self.world.crash(node)?;
                    self.world.system().0.upgraded.lock().expect("no holder panics").insert(node);
                    self.world.restart(node)?;
                    self.wait_until_healthy()?;
                    self.world.run_for(Duration::from_millis(500))?;
                }
            }
            Mistake::FlipsABitInTheLastRecord => self.flip_last_record(victim, second, third)?,
        }
        self.wait_until_healthy()
    }

    /// Starts `node` with its directory from an earlier cluster on the same addresses.
    fn start_old_directory(&mut self, node: NodeId) -> Outcome {
        let mut earlier = Self::found(self.random.next_u64(), false, OURS)?;
        self.install(node, &earlier.files(node)?)?;
        let says_why = |status: &Status| {
            status.peer_problems.iter().any(|it| matches!(it.reason, Reason::OtherCluster { .. }))
        };
        self.wait_until("the node names the other cluster", |it| {
            it.status(node).as_ref().is_some_and(says_why)
        })?;
        self.wait_for_progress()?;
        self.empty(node)?;
        Ok(self.world.restart(node)?)
    }

    /// Starts two members of a cluster whose third member had the address of our third node.
    fn start_second_cluster(&mut self) -> Outcome {
        let mut other = Self::found(self.random.next_u64(), false, THEIRS)?;
        for node in &THEIRS[1..] {
            self.install(*node, &other.files(*node)?)?;
        }
        if self.random.below(2) == 0 {
            self.empty(OURS[2])?;
            self.world.restart(OURS[2])?;
        }
        self.world.run_for(Duration::from_secs(3))?;
        self.wait_until_healthy()?;
        THEIRS[1..].iter().try_for_each(|node| self.empty(*node))
    }

    /// Corrupts the last record of `victim`, which only `witness` shares, while `behind` is down.
    /// The witness returns last.
    fn flip_last_record(&mut self, victim: NodeId, witness: NodeId, behind: NodeId) -> Outcome {
        self.world.crash(behind)?;
        self.wait_for_progress()?;
        if self.random.below(2) == 0 {
            self.world.with(victim, |node| _ = node.storage.save_mark().now_or_never())?;
        }
        self.world.crash(victim)?;
        self.world.crash(witness)?;
        let disk = self.world.disk(victim);
        flip_last_bit(&disk);
        if open_log(disk, 0).is_err() {
            // The error tells the operator to do this.
            self.empty(victim)?;
        }
        self.world.restart(victim)?;
        self.world.restart(behind)?;
        self.world.run_for(Duration::from_secs(4))?;
        Ok(self.world.restart(witness)?)
    }

    /// Crashes, pauses or isolates a node, or cuts the power of all.
    fn cause_fault(&mut self) -> Outcome {
        let [node, ..] = self.shuffled_members();
        let lasts = Duration::from_millis(self.random.below(1500));
        match self.random.below(4) {
            0 => self.world.crash(node)?,
            1 => self.world.isolate(node),
            2 => OURS.iter().try_for_each(|node| self.world.crash(*node))?,
            _ => {
                self.world.pause(node)?;
                self.world.run_for(lasts)?;
                self.world.resume(node)?;
            }
        }
        self.world.run_for(lasts)?;
        self.world.heal();
        OURS.iter().try_for_each(|node| self.world.restart(*node))?;
        self.wait_until_healthy()
    }

    /// Checks the history. Returns the number of events.
    fn finish(mut self) -> Outcome<u64> {
        self.world.stop_clients();
        self.wait_until("all operations end", |it| it.world.open_operations() == 0)?;
        Linearizable::whole(Words).judge(self.world.history())?;
        Ok(self.world.stats().events)
    }

    fn slow_down_links(&mut self) {
        for from in self.members {
            for to in self.members.into_iter().filter(|to| *to != from) {
                self.world.throttle(from, to, Bandwidth::new(20_000 + self.random.below(80_000)));
            }
        }
    }

    /// Adds or removes `member` by a call at `node`.
    fn change(
        &mut self,
        node: NodeId,
        member: NodeId,
        is_added: bool,
    ) -> Outcome<Result<(), WriteError>> {
        let mut changed = self.world.with(node, |node| {
            let now = node.now();
            node.application.node.change(&mut node.core, now, member, is_added)
        })?;
        let mut result = None;
        self.wait_until("the change ends", |_| {
            result = changed.try_recv().unwrap_or(Some(Err(WriteError::Unknown)));
            result.is_some()
        })?;
        Ok(result.ok_or("the change has no result")?)
    }

    /// Waits until all members vote in one cluster, and clients succeed.
    fn wait_until_healthy(&mut self) -> Outcome {
        self.wait_until("all members vote in one cluster", |it| {
            let identity = it.status(it.members[0]).and_then(|status| status.identity);
            it.members.iter().all(|node| {
                it.status(*node).is_some_and(
                    |Status { raft, identity: own, membership, .. }| {
                        let has_all_voters = membership.voters.iter().eq(&it.members);
                        let can_vote = !raft.is_log_lost && !raft.is_in_doubt;
                        let is_settled = raft.leader.is_some() && !membership.is_joint();
                        own == identity && has_all_voters && can_vote && is_settled
                    },
                )
            })
        })?;
        self.wait_for_progress()
    }

    fn wait_for_progress(&mut self) -> Outcome {
        let before = self.world.stats().completed;
        self.wait_until("clients succeed", |it| it.world.stats().completed > before + 10)
    }

    fn wait_until(&mut self, goal: &str, mut holds: impl FnMut(&Self) -> bool) -> Outcome {
        for _ in 0..1200 {
            if holds(self) {
                return Ok(());
            }
            self.world.run_for(Duration::from_millis(50))?;
        }
        let statuses = self.members.map(|node| self.status(node));
        Err(format!("after a minute, it is not true that {goal}: {statuses:#?}").into())
    }

    fn status(&self, node: NodeId) -> Option<Status> {
        self.world.node(node).map(|node| node.core.status())
    }

    /// Stops `node`, and deletes its directory.
    fn empty(&mut self, node: NodeId) -> Outcome {
        self.world.crash(node)?;
        self.world.disk(node).wipe();
        Ok(())
    }

    /// Stops `node`, and copies its directory.
    fn files(&mut self, node: NodeId) -> Outcome<Files> {
        self.world.crash(node)?;
        let disk = self.world.disk(node);
        let names = disk.list()?.into_iter();
        Ok(names.filter_map(|name| Some((name.clone(), disk.content(&name)?))).collect())
    }

    /// Starts `node` with `files` as its directory.
    fn install(&mut self, node: NodeId, files: &Files) -> Outcome {
        self.empty(node)?;
        for (name, bytes) in files {
            self.world.disk(node).install(name, bytes);
        }
        Ok(self.world.restart(node)?)
    }

    fn shuffled_members(&mut self) -> [NodeId; 3] {
        let mut members = self.members;
        members.rotate_left(index(self.random.next_u64(), 3));
        members.swap(1, 1 + index(self.random.next_u64(), 2));
        members
    }
}

fn index(number: u64, count: usize) -> usize {
    usize::try_from(number % count as u64).expect("it is below `count`")
}
