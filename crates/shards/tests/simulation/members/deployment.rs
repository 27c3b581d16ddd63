//! Five machines with their supervisors, clients and operators, and the check after their faults.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate::host::{BoxError, HostBuilder, HostStatus};
use quorate::{Config, Host, NodeId};
use quorate_core::{Runtime as _, SplitMix64, Timer as _};
use quorate_sim::Disk;
use quorate_transport::any_runtime::AnyRuntime;

use super::service::{Finished, Handle, PARTS};
use crate::parts::world::{NO_PATH, World, address};

pub(super) struct Deployment {
    pub(super) world: World,
    pub(super) random: SplitMix64,
    pub(super) trace: Arc<Mutex<Vec<String>>>,
    pub(super) is_declared: bool,
    parts: Vec<&'static str>,
    /// The number in the file of each machine.
    replicas: BTreeMap<u64, u64>,
    processes: BTreeMap<u64, Arc<Mutex<Process>>>,
    /// The hosts that were switched off after their last removal.
    removed: BTreeSet<u64>,
    ledger: Arc<Mutex<Ledger>>,
}

#[derive(Clone, Default)]
struct Process {
    host: Option<Host>,
    handles: BTreeMap<&'static str, Handle>,
    /// Why the supervisor must restart it.
    failure: Option<String>,
    /// Whether it has run as a member, and now reports that it was removed.
    is_removed: bool,
}

#[derive(Default)]
struct Ledger {
    last_number: u32,
    acknowledged: BTreeMap<&'static str, BTreeSet<u32>>,
    finished: Finished,
    is_closed: bool,
}

/// The tasks of one process.
#[derive(Clone)]
struct Program {
    runtime: AnyRuntime,
    process: Arc<Mutex<Process>>,
    ledger: Arc<Mutex<Ledger>>,
}

impl Deployment {
    pub(super) fn new(seed: u64) -> Self {
        let mut random = SplitMix64::new(seed);
        let first = PARTS[usize::try_from(random.below(5)).unwrap()];
        let parts =
            PARTS.into_iter().filter(|part| *part == first || random.below(4) == 0).collect();
        Self {
            world: World::new(seed),
            random,
            trace: Arc::default(),
            is_declared: seed.is_multiple_of(3),
            parts,
            replicas: MACHINES.map(|id| (id, 3)).into(),
            processes: BTreeMap::new(),
            removed: BTreeSet::new(),
            ledger: Arc::default(),
        }
    }

    pub(super) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[usize::try_from(self.random.below(choices.len() as u64)).unwrap()]
    }

    pub(super) fn note(&self, event: impl Display) {
        self.trace.lock().push(format!("{}: {event}", self.world.time.now()));
    }

    pub(super) fn found(&mut self) -> Result<(), String> {
        self.note(format!("the parts are {:?}", self.parts));
        self.heal();
        self.pass(Duration::from_secs(2));
        let host = self.host(1).ok_or("n1 has not started")?;
        self.world.run(host.init()).map_err(|error| error.to_string())?;
        self.pass(Duration::from_secs(5));
        Ok(())
    }

    /// Begins the start of a machine that is down. Faults can interrupt it.
    pub(super) fn start(&mut self, id: u64) {
        if self.processes.contains_key(&id) {
            return;
        }
        if self.removed.remove(&id) && self.random.below(2) == 0 {
            self.note(format!("n{id} gets new disks"));
            self.world.lose_all_disks(id);
        }
        self.note(format!("n{id} starts"));

        let mut config = if self.is_declared {
            Config::declared(NodeId(id), NO_PATH, "10.0.0.{n}:7100", 1..1 + self.replicas[&id])
        } else {
            // After the founding, the settings name every machine that may be a member.
            let last = if self.ledger.lock().last_number == 0 { id.max(3) } else { 5 };
            Config::new(NodeId(id), NO_PATH, (1..=last).map(|id| (NodeId(id), address(id))))
        };
        // Heartbeats are most of the work of a run.
        config.heartbeat_interval = Duration::from_millis(450);
        let program = Program {
            runtime: AnyRuntime::new(self.world.network.runtime(NodeId(id))),
            process: Arc::clone(self.processes.entry(id).or_default()),
            ledger: Arc::clone(&self.ledger),
        };
        let running = program.clone().run(self.world.builder_of(config), self.parts.clone());
        program.runtime.clone().spawn(async move {
            let failure = running.await.err().map(|error| error.to_string());
            program.process.lock().failure = failure;
        });
    }

    pub(super) fn crash(&mut self, id: u64) {
        if let Some(process) = self.processes.remove(&id) {
            self.note(format!("n{id} crashes"));
            self.world.crash(id, process);
        }
    }

    /// Lets an operator ask the host `at` to add or remove `node`, and does not wait.
    pub(super) fn request(&self, at: u64, node: u64, is_added: bool) {
        let Some(host) = self.host(at) else { return };
        let request = format!("{} n{node} at n{at}", if is_added { "add" } else { "remove" });
        self.note(&request);

        let trace = Arc::clone(&self.trace);
        let runtime = self.world.network.runtime(NodeId(at));
        runtime.clone().spawn(async move {
            let outcome = if is_added {
                host.add(NodeId(node), address(node)).await
            } else {
                host.remove(NodeId(node)).await
            };
            let outcome = outcome.map(drop).map_err(|error| error.to_string());
            trace.lock().push(format!("{}: {request}: {outcome:?}", runtime.now()));
        });
    }

    pub(super) fn declare(&mut self, replicas: u64, stale: Option<u64>) {
        self.note(format!("`replicas` is {replicas}, except at {stale:?}"));
        for id in MACHINES.into_iter().filter(|id| Some(*id) != stale) {
            self.replicas.insert(id, replicas);
        }
    }

    pub(super) fn heal(&mut self) {
        self.note("all faults end");
        self.world.network.heal();
        for id in MACHINES {
            self.world.disks_of(id).iter().for_each(Disk::clear_capacity);
            self.start(id);
        }
    }

    /// Lets time pass, and does the work of the supervisors after each second.
    pub(super) fn pass(&mut self, mut time: Duration) {
        while !time.is_zero() {
            let step = time.min(Duration::from_secs(1));
            self.world.time.advance(step);
            time -= step;

            for id in MACHINES {
                let Some(process) = self.processes.get(&id).map(|it| it.lock().clone()) else {
                    continue;
                };
                if let Some(host) = process.host.filter(|_| self.is_declared) {
                    host.set_replicas(self.replicas[&id]).unwrap();
                }
                drop(process.handles);

                if process.is_removed {
                    self.note(format!("n{id} was removed"));
                    self.crash(id);
                    self.removed.insert(id);
                } else if let Some(failure) = process.failure {
                    self.note(format!("n{id} is not live: {failure}"));
                    self.crash(id);
                    self.start(id);
                }
            }
        }
    }

    pub(super) fn heal_and_check(&mut self) -> Result<(), String> {
        if self.is_declared {
            self.declare(self.replicas[&1].max(self.replicas[&2]), None);
        }
        self.heal();
        self.pass(Duration::from_secs(15));
        self.eventually(|this| {
            // A host that was switched off may have been added again meanwhile.
            for id in MACHINES {
                this.start(id);
            }
            this.check_changes()
        })?;

        self.ledger.lock().is_closed = true;
        let members = self.members()?;
        for id in MACHINES.into_iter().filter(|id| !members.contains_key(id)) {
            self.crash(id);
        }
        self.eventually(|this| this.check_contents())?;

        let writes: usize = self.ledger.lock().acknowledged.values().map(BTreeSet::len).sum();
        self.note(format!("{:?} have {writes} writes", Vec::from_iter(members.keys())));
        Ok(())
    }

    fn host(&self, id: u64) -> Option<Host> {
        self.processes.get(&id)?.lock().host.clone()
    }

    fn eventually(
        &mut self,
        check: impl Fn(&mut Self) -> Result<(), String>,
    ) -> Result<(), String> {
        let deadline = self.world.time.now() + HEAL_WITHIN;
        loop {
            self.pass(Duration::from_secs(3));
            let outcome = check(self);
            if outcome.is_ok() || deadline <= self.world.time.now() {
                return outcome;
            }
        }
    }

    /// Returns the status of each host, if they all agree on who the hosts are.
    fn members(&self) -> Result<BTreeMap<u64, HostStatus>, String> {
        let hosts = MACHINES.into_iter().filter_map(|id| Some((id, self.host(id)?)));
        let mut statuses =
            BTreeMap::from_iter(hosts.map(|(id, host)| (id, self.world.run(host.status()))));
        let all = Vec::from_iter(statuses.values().map(ToString::to_string)).join("\n");

        statuses.retain(|_, it| it.identity.is_some() && it.hosts.contains_key(&it.node));
        let agree =
            statuses.values().all(|it| it.hosts.keys().map(|node| &node.0).eq(statuses.keys()));
        if statuses.is_empty() || !agree {
            return Err(format!("the hosts disagree:\n{all}"));
        }
        Ok(statuses)
    }

    /// Only a loss that never passes, or too few hosts for a part, may keep a host draining.
    fn check_changes(&self) -> Result<(), String> {
        let statuses = self.members()?;
        let all = Vec::from_iter(statuses.values().map(ToString::to_string)).join("\n");
        let changes = Vec::from_iter(statuses.values().flat_map(|status| &status.changes));
        let is_explained = |change: &&String| {
            let (stage, _) = change.split_once(": ").unwrap_or((change, ""));
            let is_final = |it: &&String| FINAL_OBSTACLES.iter().any(|text| it.contains(text));
            stage.ends_with("draining")
                && changes.iter().any(|it| it.starts_with(stage) && is_final(it))
        };
        if !changes.iter().all(is_explained) {
            return Err(format!("a change has not ended:\n{all}"));
        }

        let is_settled = |status: &HostStatus| {
            let mut parts = status.parts.iter();
            let is_draining = status.reason.is_some();
            status.parts.len() == self.parts.len()
                && parts.all(|it| (it.is_ready || is_draining) && it.members == it.desired_members)
        };
        if !statuses.values().all(is_settled) {
            return Err(format!("a part has not settled:\n{all}"));
        }
        if self.is_declared && !statuses.keys().copied().eq(1..=self.replicas[&1]) {
            return Err(format!("the hosts are not the declared ones:\n{all}"));
        }
        Ok(())
    }

    fn check_contents(&self) -> Result<(), String> {
        for (id, process) in &self.processes {
            let handles = process.lock().handles.clone();
            if handles.len() < self.parts.len() {
                return Err(format!("n{id} has not started"));
            }

            for (part, handle) in handles {
                let found = self.world.run(handle.read(*id));
                let found = found.map_err(|error| format!("`{part}` at n{id}: {error}"))?;
                let acknowledged =
                    self.ledger.lock().acknowledged.get(part).cloned().unwrap_or_default();
                let lost = found.map(|found| &acknowledged - &BTreeSet::from_iter(found));
                if let Some(lost) = lost.filter(|lost| !lost.is_empty()) {
                    return Err(format!("`{part}` at n{id} lacks {lost:?}"));
                }
            }
        }
        Ok(())
    }
}

/// The tasks would keep the world in memory.
impl Drop for Deployment {
    fn drop(&mut self) {
        for id in MACHINES {
            self.crash(id);
        }
    }
}

impl Program {
    /// Opens the parts, and then probes them. Fails once one is not live.
    async fn run(self, builder: HostBuilder, parts: Vec<&'static str>) -> Result<(), BoxError> {
        let host = builder.start().await?;
        self.process.lock().host = Some(host.clone());
        let finished = Arc::clone(&self.ledger.lock().finished);
        for part in parts {
            let handle = Handle::open(&host, part, &self.runtime, &finished).await?;
            self.process.lock().handles.insert(part, handle.clone());
            self.runtime.spawn(self.clone().keep_writing(host.clone(), part, handle));
        }

        let mut has_been_member = false;
        loop {
            let status = host.status().await;
            if let Some(part) = status.parts.iter().find(|part| !part.is_live) {
                return Err(part.to_string().into());
            }
            let is_member = status.identity.is_some() && status.hosts.contains_key(&status.node);
            self.process.lock().is_removed = has_been_member && status.is_removed;
            has_been_member |= is_member;
            self.runtime.sleep(Duration::from_secs(2)).await;
        }
    }

    /// A load balancer sends requests to a host once it has been ready, and is slow to stop.
    async fn keep_writing(self, host: Host, part: &'static str, handle: Handle) {
        loop {
            let status = host.status().await;
            if status.identity.is_some() && status.reason.is_none() {
                break;
            }
            self.runtime.sleep(Duration::from_secs(2)).await;
        }

        while !self.ledger.lock().is_closed {
            self.ledger.lock().last_number += 1;
            let number = self.ledger.lock().last_number;
            if handle.write(number).await.is_ok() {
                self.ledger.lock().acknowledged.entry(part).or_default().insert(number);
            }
            self.runtime.sleep(Duration::from_millis(self.runtime.random() % 4000)).await;
        }
    }
}

pub(super) const MACHINES: [u64; 5] = [1, 2, 3, 4, 5];

const FINAL_OBSTACLES: [&str; 5] = [
    "its members are fixed",
    "the only copy of its resource",
    "`min_in_sync` needs",
    "a range needs 3 nodes",
    "the last host that votes",
];

/// Several times the longest timeout of a step of a change.
const HEAL_WITHIN: Duration = Duration::from_secs(240);
