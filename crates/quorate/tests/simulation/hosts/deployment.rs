//! Three machines with their processes and clients, and the check after their faults.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::Cursor;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate::host::{AdminError, BoxError, HostBuilder};
use quorate::{Host, NodeId};
use quorate_core::{Disk as _, Instant, Runtime as _, SplitMix64};
use quorate_sim::{Disk, Knobs, Ratio};
use quorate_transport::any_runtime::AnyRuntime;

use super::ledger::{Acknowledged, Ledger};
use super::service::Handle;
use super::{HOSTS, PARTS};
use crate::server::world::{Operator, World, config};

pub(super) struct Deployment {
    pub(super) world: World,
    pub(super) random: SplitMix64,
    pub(super) ledger: Arc<Mutex<Ledger>>,
    pub(super) backups: Arc<Mutex<Vec<Backup>>>,
    pub(super) trace: Vec<String>,
    /// The parts that the program of each machine opens.
    pub(super) programs: BTreeMap<u64, Vec<&'static str>>,
    pub(super) processes: BTreeMap<u64, Arc<Mutex<Process>>>,
    has_transport: bool,
    is_writing: Arc<AtomicBool>,
}

#[derive(Clone, Default)]
pub(super) struct Process {
    host: Option<Host>,
    handles: BTreeMap<&'static str, Handle>,
    start_error: Option<String>,
}

pub(super) struct Backup {
    pub(super) began_at: Instant,
    /// The writes that were acknowledged by then.
    pub(super) ledger: Ledger,
    pub(super) file: Vec<u8>,
}

#[derive(Clone)]
struct Client {
    host: u64,
    runtime: AnyRuntime,
    ledger: Arc<Mutex<Ledger>>,
    is_writing: Arc<AtomicBool>,
}

impl Deployment {
    /// A third of the seeds run over a transport that loses, repeats and reorders frames.
    pub(super) fn new(seed: u64, ledger: Ledger) -> Self {
        let has_transport = seed % 3 == 1;
        let mut knobs = Knobs::calm();
        if has_transport {
            knobs.loss = Ratio::percent(3);
            knobs.repeat = Ratio::percent(2);
            knobs.reorder = Ratio::percent(5);
        }

        Self {
            world: World::with_knobs(seed, &knobs),
            random: SplitMix64::new(seed),
            ledger: Arc::new(Mutex::new(ledger)),
            backups: Arc::default(),
            trace: Vec::new(),
            programs: BTreeMap::new(),
            processes: BTreeMap::new(),
            has_transport,
            is_writing: Arc::new(AtomicBool::new(true)),
        }
    }

    pub(super) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[usize::try_from(self.random.below(choices.len() as u64)).unwrap()]
    }

    pub(super) fn note(&mut self, event: impl Display) {
        self.trace.push(format!("{}: {event}", self.world.time.now()));
    }

    /// Begins the start of a machine that is down and has a program. Faults can interrupt it.
    pub(super) fn start(&mut self, id: u64) {
        let is_down = !self.processes.contains_key(&id);
        let Some(parts) = self.programs.get(&id).filter(|_| is_down).cloned() else { return };
        self.note(format!("n{id} starts with {parts:?}"));

        let mut builder = self.builder(id);
        if self.has_transport {
            builder = builder.transport(self.world.network.join(NodeId(id)));
        }
        let process = Arc::clone(self.processes.entry(id).or_default());
        let client = self.client(id);
        let operator = self.world.operator();
        self.world.network.runtime(NodeId(id)).spawn(async move {
            let started = run_program(builder, &parts, &process, client, operator).await;
            process.lock().start_error = started.err().map(|error| format!("{error:?}"));
        });
    }

    /// Cuts the power of a machine, which tears its unsynced writes.
    pub(super) fn crash(&mut self, id: u64) {
        self.note(format!("n{id} crashes"));
        // No destructor may reach a disk.
        for disk in self.disks(id) {
            disk.cut_power_after(0);
        }
        self.processes.remove(&id);
        self.world.network.runtime(NodeId(id)).crash();

        for disk in self.disks(id) {
            disk.crash(self.random.next_u64());
            disk.fail_no_more();
        }
    }

    pub(super) fn begin_backup(&mut self, id: u64) {
        let Some(host) = self.processes.get(&id).and_then(|it| it.lock().host.clone()) else {
            return;
        };
        self.note(format!("n{id} begins a backup"));

        let began_at = self.world.time.now();
        let acknowledged = self.ledger.lock().acknowledged.clone();
        let ledger = Arc::clone(&self.ledger);
        let backups = Arc::clone(&self.backups);
        self.world.network.runtime(NodeId(id)).spawn(async move {
            let mut file = Vec::new();
            if host.backup(&mut file).await.is_ok() {
                let ledger = Ledger { acknowledged, identity: None, ..ledger.lock().clone() };
                backups.lock().push(Backup { began_at, ledger, file });
            }
        });
    }

    pub(super) fn restore(&mut self, file: &[u8]) -> Result<(), AdminError> {
        for id in HOSTS {
            self.builder(id).restore(Cursor::new(file), &[])?;
            self.programs.insert(id, PARTS.to_vec());
        }
        Ok(())
    }

    /// Ends all faults but those of the transport. Restarts no program that runs.
    pub(super) fn heal(&mut self) {
        self.note("all faults end");
        self.world.network.heal();
        for id in HOSTS {
            self.disks(id).iter().for_each(Disk::clear_capacity);
            if self.processes.get(&id).is_some_and(|it| it.lock().start_error.is_some()) {
                self.crash(id);
                self.accept_garbled_tails(id);
            }
            self.start(id);
        }
    }

    /// A power failure may leave garbage in a sector, which looks like a corrupt record. Without
    /// Raft, the part then needs the consent of an operator. That excuses no lost write here.
    fn accept_garbled_tails(&mut self, id: u64) {
        for part in ["set", "register", "bank"] {
            if self.world.disk(id, part).open("DOUBT").is_ok() {
                self.note(format!("n{id} accepts the garbled tail of `{part}`"));
                self.builder(id).recover(None, &[part]).unwrap();
            }
        }
    }

    /// Checks that each part at each host becomes ready, takes a write, and has all earlier ones.
    pub(super) fn heal_and_check(&mut self) -> Result<(), String> {
        self.ledger.lock().check_positions()?;
        self.heal();
        // Only a start finds a garbled tail, and ends at the first one.
        for _ in PARTS {
            self.world.pass(2);
            self.heal();
        }

        let lost_account = self.ledger.lock().lost_account;
        if let Some(id) = lost_account {
            self.crash(id);
            self.builder(id).recover(None, &["bank"]).map_err(|error| error.to_string())?;
            self.start(id);
        }

        let earlier = self.ledger.lock().acknowledged.len();
        self.eventually(|| self.check_ready().and_then(|()| self.check_progress(earlier)))?;
        self.is_writing.store(false, Ordering::Relaxed);
        self.eventually(|| self.check_contents())?;
        self.is_writing.store(true, Ordering::Relaxed);

        let writes = self.ledger.lock().acknowledged.len();
        self.note(format!("all hosts are ready, and have {writes} writes"));
        Ok(())
    }

    pub(super) fn disks(&self, id: u64) -> [Disk; 5] {
        DISKS.map(|name| self.world.disk(id, name))
    }

    fn builder(&self, id: u64) -> HostBuilder {
        self.world.builder(config(id))
    }

    fn client(&self, host: u64) -> Client {
        Client {
            host,
            runtime: AnyRuntime::new(self.world.network.runtime(NodeId(host))),
            ledger: Arc::clone(&self.ledger),
            is_writing: Arc::clone(&self.is_writing),
        }
    }

    fn eventually(&self, check: impl Fn() -> Result<(), String>) -> Result<(), String> {
        let deadline = self.world.time.now() + HEAL_WITHIN;
        loop {
            self.world.pass(1);
            let outcome = check();
            if outcome.is_ok() || deadline <= self.world.time.now() {
                return outcome;
            }
        }
    }

    fn check_ready(&self) -> Result<(), String> {
        let mut statuses = Vec::new();
        for (id, process) in &self.processes {
            let Process { host, handles, start_error } = process.lock().clone();
            let host = host.filter(|_| handles.len() == PARTS.len());
            let host = host.ok_or_else(|| format!("n{id} has not started: {start_error:?}"))?;
            statuses.push(self.world.time.run(host.status()));
        }
        if !statuses.iter().flat_map(|it| &it.parts).all(|part| part.is_ready) {
            let texts = Vec::from_iter(statuses.iter().map(ToString::to_string));
            return Err(format!("a part is not ready:\n{}", texts.join("\n")));
        }

        for status in statuses {
            let identity = status.identity.ok_or_else(|| status.to_string())?;
            if *self.ledger.lock().identity.get_or_insert(identity) != identity {
                return Err(format!("the hosts have bootstrapped twice: {status}"));
            }
        }
        Ok(())
    }

    fn check_progress(&self, earlier: usize) -> Result<(), String> {
        let later = self.ledger.lock().acknowledged[earlier..].to_vec();
        for id in HOSTS {
            for part in PARTS {
                if !later.iter().any(|it| it.part == part && it.write.host == id) {
                    return Err(format!("`{part}` at n{id} is ready, but takes no write"));
                }
            }
        }
        Ok(())
    }

    fn check_contents(&self) -> Result<(), String> {
        let ledger = self.ledger.lock().clone();
        let mut accounts = BTreeMap::new();
        for (id, process) in &self.processes {
            let handles = process.lock().handles.clone();
            for (part, handle) in handles {
                let found = self.world.time.run(handle.read());
                let found = found.map_err(|error| format!("`{part}` at n{id}: {error}"))?;
                ledger.check_copy(*id, part, &found)?;
                if part == "bank" {
                    accounts.insert(*id, found);
                }
            }
        }
        ledger.check_money(&accounts)
    }
}

/// The tasks would keep the world in memory.
impl Drop for Deployment {
    fn drop(&mut self) {
        for id in HOSTS {
            self.crash(id);
        }
    }
}

async fn run_program(
    builder: HostBuilder,
    parts: &[&'static str],
    process: &Mutex<Process>,
    client: Client,
    operator: Operator,
) -> Result<(), BoxError> {
    let host = builder.start().await?;
    client.runtime.spawn(operator.found(host.clone()));
    process.lock().host = Some(host.clone());
    for part in parts {
        let handle = Handle::open(&host, part).await?;
        process.lock().handles.insert(part, handle.clone());
        client.runtime.spawn(client.clone().keep_writing(part, handle));
    }
    Ok(())
}

impl Client {
    async fn keep_writing(self, part: &'static str, handle: Handle) {
        loop {
            if self.is_writing.load(Ordering::Relaxed) {
                let write = self.ledger.lock().next_write(self.host);
                if let Ok(position) = handle.write(write).await {
                    self.ledger.lock().acknowledged.push(Acknowledged { part, write, position });
                }
            }
            self.runtime.sleep(Duration::from_millis(self.runtime.random() % 4000)).await;
        }
    }
}

pub(super) const DISKS: [&str; 5] = ["_host", "list", "set", "register", "bank"];

/// Several times the longest timeout of a request or a connection.
const HEAL_WITHIN: Duration = Duration::from_secs(90);
