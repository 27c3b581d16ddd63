//! Runs the processes of `mini-kafka` on the loopback interface.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use quorate_harness::{Nodes, free_port, wait};
use serde_json::{Value, json};

use super::client::Client;
use super::programs::Programs;
use crate::http::elements;
use crate::process::{self, COMMAND_SECONDS, Process};
use crate::report::{ensure, ensure_equal};

/// The brokers of one group of cases. Dropping kills all of them.
pub(super) struct Cluster<'a> {
    pub(super) programs: &'a Programs<'a>,
    pub(super) directory: &'a Path,
    brokers: BTreeMap<u64, Broker>,
    pub(super) processes: Nodes,
}

struct Broker {
    peer_port: u16,
    client_port: u16,
    /// Further words of the command line.
    flags: String,
}

impl Broker {
    fn new(flags: String) -> Self {
        Self { peer_port: free_port(), client_port: free_port(), flags }
    }
}

impl<'a> Cluster<'a> {
    pub(super) fn found(programs: &'a Programs<'a>, directory: &'a Path) -> Result<Self, String> {
        let brokers = BTreeMap::from(BROKERS.map(|id| (id, Broker::new(String::new()))));
        let mut cluster = Self { programs, directory, brokers, processes: Nodes::new(directory) };
        cluster.start(&BROKERS)?;
        Ok(cluster)
    }

    /// Starts brokers, and waits until each of them lists all that run.
    pub(super) fn start(&mut self, ids: &[u64]) -> Result<(), String> {
        for &id in ids {
            let mut command = process::isolated(&self.programs.mini_kafka, self.directory);
            command.args(["--id", &id.to_string(), "--peers", &self.peers(id)]);
            command.args(["--listen", &self.address(id)]).arg("--data").arg(self.data(id));
            command.args(self.brokers[&id].flags.split_whitespace());
            self.processes.start(id, &mut command)?;
        }
        for &id in ids {
            wait::until(COMMAND_SECONDS, || {
                self.processes.ensure_running()?;
                let listed = elements(&self.metadata(id)?["brokers"]).len();
                ensure_equal(listed, self.processes.running().len())
            })?;
        }
        Ok(())
    }

    /// Starts a new broker, which joins through the running broker `contact`.
    pub(super) fn join(&mut self, id: u64, contact: u64) -> Result<(), String> {
        let flags = format!("--join --bootstrap {}", self.address(contact));
        self.brokers.insert(id, Broker::new(flags));
        self.start(&[id])
    }

    /// Sets further flags for the later starts of each broker.
    pub(super) fn set_flags(&mut self, flags_of: impl Fn(u64) -> String) {
        for (&id, broker) in &mut self.brokers {
            broker.flags = flags_of(id);
        }
    }

    /// Kills all brokers, starts them again, and waits until `topic` has recovered.
    pub(super) fn restart_all(&mut self, topic: &str) -> Result<(), String> {
        let running = self.processes.running();
        self.processes.kill(&running)?;
        self.start(&running)?;
        self.wait_in_sync(topic)?;
        wait::until(RECOVERY_SECONDS, || Client::Kcat.offset_at(self, topic, LATEST)).map(drop)
    }

    /// Creates a topic with three replicas, and waits until it is ready.
    pub(super) fn create(
        &self,
        topic: &str,
        partitions: u64,
        settings: &str,
    ) -> Result<(), String> {
        let line = format!("create {topic} {partitions} 3 {settings}");
        ensure_equal(Client::Confluent.ask(self, &line)?, json!(0))?;
        self.wait_in_sync(topic).map(drop)
    }

    /// Changes some settings of a topic, and keeps the others.
    pub(super) fn alter(&self, topic: &str, settings: &str) -> Result<(), String> {
        ensure_equal(Client::Confluent.ask(self, &format!("alter {topic} {settings}"))?, json!(0))
    }

    /// Waits until every running broker reports exactly the running ones as in sync, for all
    /// partitions of `topic`. Returns the leader of each partition.
    pub(super) fn wait_in_sync(&self, topic: &str) -> Result<Vec<u64>, String> {
        wait::until(RECOVERY_SECONDS, || {
            let views =
                self.processes.running().into_iter().map(|id| self.leaders_if_in_sync(id, topic));
            let mut views = views.collect::<Result<Vec<_>, _>>()?;
            views.dedup();
            ensure(views.len() == 1, &format!("the brokers name different leaders: {views:?}"))?;
            Ok(views.remove(0))
        })
    }

    /// Starts `kcat` with the words of `line`.
    pub(super) fn kcat(&self, line: &str) -> Result<Process, String> {
        let mut command = process::isolated(&self.programs.kcat, self.directory);
        command.args(["-b", &self.bootstrap(), "-f", "%p %o %k:%s\n"]);
        Process::start("kcat", command.args(line.split_whitespace()))
    }

    /// Starts a file of `drivers/` with the words of `line`.
    pub(super) fn script(&self, name: &str, line: &str) -> Result<Process, String> {
        let mut command = self.programs.scripts.command(name, self.directory);
        Process::start(name, command.arg(self.bootstrap()).args(line.split_whitespace()))
    }

    /// Runs an operation of `workloads.py` to its end, and returns its output.
    pub(super) fn workload(&self, line: &str) -> Result<String, String> {
        self.script("workloads.py", line)?.finish(WORKLOAD_SECONDS)?.success()
    }

    /// Returns the addresses of the running brokers, separated by commas.
    pub(super) fn bootstrap(&self) -> String {
        self.processes
            .running()
            .into_iter()
            .map(|id| self.address(id))
            .collect::<Vec<_>>()
            .join(",")
    }

    pub(super) fn address(&self, id: u64) -> String {
        format!("127.0.0.1:{}", self.brokers[&id].client_port)
    }

    pub(super) fn data(&self, id: u64) -> PathBuf {
        self.directory.join(format!("n{id}"))
    }

    /// Returns the error output of all brokers so far.
    pub(super) fn logs(&self) -> String {
        self.brokers.keys().map(|id| self.processes.log(*id)).collect()
    }

    /// Returns the partitions of `topic` as the broker `asked` reports them, in the JSON of `kcat`.
    pub(super) fn partitions(&self, asked: u64, topic: &str) -> Result<Vec<Value>, String> {
        let metadata = self.metadata(asked)?;
        let found = elements(&metadata["topics"]).iter().find(|it| it["topic"] == topic);
        let found = found.ok_or_else(|| format!("broker {asked} does not list {topic}"))?;
        let partitions = elements(&found["partitions"]);
        ensure(!partitions.is_empty(), &format!("no partitions in {found}"))?;
        Ok(partitions.to_vec())
    }

    /// Returns the `--peers` of a broker: the first three, and the broker itself.
    fn peers(&self, own: u64) -> String {
        let known = self.brokers.iter().filter(|(id, _)| **id == own || BROKERS.contains(id));
        let peers = known.map(|(id, broker)| format!("{id}=127.0.0.1:{}", broker.peer_port));
        peers.collect::<Vec<_>>().join(",")
    }

    fn leaders_if_in_sync(&self, asked: u64, topic: &str) -> Result<Vec<u64>, String> {
        let running = self.processes.running();
        let mut leaders = Vec::new();
        for partition in self.partitions(asked, topic)? {
            let mut in_sync: Vec<_> =
                elements(&partition["isrs"]).iter().filter_map(|it| it["id"].as_u64()).collect();
            in_sync.sort_unstable();
            match partition["leader"].as_u64() {
                Some(leader) if in_sync == running && running.contains(&leader) => {
                    leaders.push(leader);
                }
                _ => return Err(format!("{running:?} run, but {asked} reports {partition}")),
            }
        }
        Ok(leaders)
    }

    /// Asks for all topics, because a request for an unknown one would create it.
    fn metadata(&self, id: u64) -> Result<Value, String> {
        let mut command = process::isolated(&self.programs.kcat, self.directory);
        command.args(["-b", &self.address(id), "-L", "-J", "-m", "1"]);
        serde_json::from_str(&process::run("metadata", &mut command)?).map_err(|it| it.to_string())
    }
}

pub(super) const BROKERS: [u64; 3] = [1, 2, 3];

/// The times that stand for the start of a log and for its high-water mark.
pub(super) const EARLIEST: i64 = -2;
pub(super) const LATEST: i64 = -1;

/// The time limit of a failover or a rebalance, including the backoff of clients.
pub(super) const RECOVERY_SECONDS: u64 = 60;

/// The time limit for writing a gigabyte to three replicas.
pub(super) const WORKLOAD_SECONDS: u64 = 300;
