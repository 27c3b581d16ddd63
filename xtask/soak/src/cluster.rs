//! The processes of a cluster, and the steps of its operator.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::process::ExitStatus;
use std::time::Duration;

use quorate::{Client, NodeId, Right, Status};
use quorate_harness::{Nodes, Ports, Process, Signal};
use tokio::time::{sleep, timeout};

use crate::member::SHARDS_PART;
use crate::site::{Addresses, Site};
use crate::{Error, Outcome, Target};

pub(crate) struct Cluster {
    pub(crate) site: Site,
    members: BTreeMap<NodeId, Addresses>,
    /// An end of one of these processes fails the run.
    pub(crate) processes: Nodes,
    ports: Ports,
    last_id: u64,
}

impl Cluster {
    /// Starts the first members, and founds their cluster.
    pub(crate) async fn found(site: Site) -> Outcome<Self> {
        let mut cluster = Self {
            processes: Nodes::new(&site.root),
            site,
            members: BTreeMap::new(),
            ports: Ports::reserve(2 * PORT_PAIRS)?,
            last_id: 0,
        };
        let founders = Vec::from_iter((0..MEMBERS).map(|_| cluster.enroll()));
        for &node in &founders {
            cluster.start(node)?;
        }

        let addresses = cluster.client_addresses(&founders);
        cluster.retry("`init`", async |it| it.site.operate(&addresses, &["init"]).await).await?;
        Ok(cluster)
    }

    /// Gives a new member its id and its addresses.
    pub(crate) fn enroll(&mut self) -> NodeId {
        self.last_id += 1;
        let node = NodeId(self.last_id);
        self.members.insert(node, self.free_addresses());
        node
    }

    pub(crate) fn start(&mut self, node: NodeId) -> Outcome<()> {
        let settings = self.site.configure(node, &self.members)?;
        Ok(self.processes.start(node.0, &mut self.site.command(&settings)?)?)
    }

    /// Kills all of `nodes` before it waits for one of them.
    pub(crate) fn kill(&mut self, nodes: &[NodeId]) -> Outcome<()> {
        Ok(self.processes.kill(&Vec::from_iter(nodes.iter().map(|node| node.0)))?)
    }

    /// Returns the process of `node`, whose end is then no failure.
    pub(crate) fn release(&mut self, node: NodeId) -> Process {
        self.processes.release(node.0).expect("a fault takes only nodes that run")
    }

    /// Watches a process that [`spawn`](Self::spawn) has returned.
    pub(crate) fn adopt(&mut self, node: NodeId, process: Process) {
        self.processes.adopt(node.0, process);
    }

    /// Deletes a member that was removed, and whose process has ended.
    pub(crate) fn forget(&mut self, node: NodeId) -> Outcome<()> {
        self.members.remove(&node);
        Ok(fs::remove_dir_all(self.site.data(node))?)
    }

    /// Repeats `attempt` until it succeeds. Fails if a process ends, or after [`PATIENCE`].
    pub(crate) async fn retry<T>(
        &mut self,
        goal: &str,
        mut attempt: impl AsyncFnMut(&Self) -> Outcome<T>,
    ) -> Outcome<T> {
        let mut last_error = Error::from("the first attempt has not ended");
        let attempts = async {
            loop {
                self.check_processes()?;
                match attempt(self).await {
                    Ok(value) => return Ok(value),
                    Err(error) => last_error = error,
                }
                sleep(RETRY_PAUSE).await;
            }
        };
        let result = timeout(PATIENCE, attempts).await;
        self.check_processes()?;
        result.map_err(|_| format!("waited {PATIENCE:?} for {goal}: {last_error}"))?
    }

    /// Waits until all members are ready, hear each other, and change no range.
    pub(crate) async fn await_health(&mut self) -> Outcome<()> {
        let check_all = async |cluster: &Self| {
            for node in cluster.members() {
                cluster.check_health(node).await.map_err(|error| format!("{node}: {error}"))?;
            }
            if cluster.site.target == Target::Host {
                let addresses = cluster.client_addresses(&cluster.members());
                cluster.site.operate(&addresses, &["status"]).await?;
            }
            Ok(())
        };
        self.retry("a healthy cluster", check_all).await
    }

    pub(crate) fn check_processes(&mut self) -> Outcome<()> {
        Ok(self.processes.ensure_running()?)
    }

    /// Starts a process of `node`, whose end is no failure.
    pub(crate) fn spawn(&self, node: NodeId) -> Outcome<Process> {
        let settings = self.site.configure(node, &self.members)?;
        Ok(self.processes.spawn(node.0, &mut self.site.command(&settings)?)?)
    }

    pub(crate) fn signal(&self, node: NodeId, signal: Signal) -> Outcome<()> {
        Ok(self.processes.signal(node.0, signal)?)
    }

    pub(crate) fn process_id(&self, node: NodeId) -> u32 {
        self.processes.process(node.0).expect("a measured node runs").id()
    }

    pub(crate) fn members(&self) -> Vec<NodeId> {
        self.members.keys().copied().collect()
    }

    pub(crate) fn peer_address(&self, node: NodeId) -> SocketAddr {
        self.members[&node].peers
    }

    pub(crate) fn client_addresses(&self, nodes: &[NodeId]) -> Vec<SocketAddr> {
        let all = nodes.iter().map(|node| self.members[node]);
        let is_host = self.site.target == Target::Host;
        all.map(|addresses| if is_host { addresses.peers } else { addresses.clients }).collect()
    }

    /// Returns the addresses at which the members serve the tally. Only hosts have one.
    pub(crate) fn tally_addresses(&self) -> Vec<SocketAddr> {
        if self.site.target != Target::Host {
            return Vec::new();
        }
        self.members.values().map(|addresses| addresses.clients).collect()
    }

    /// Returns the client of an operator that calls only `nodes`.
    pub(crate) fn admin(&self, nodes: &[NodeId]) -> Outcome<Client<()>> {
        Ok(Client::new(self.site.client_config(Right::Admin, &self.client_addresses(nodes)))?)
    }

    pub(crate) async fn status(&self, node: NodeId) -> Outcome<Status> {
        Ok(self.admin(&[node])?.status().await?)
    }

    /// Returns addresses that no member has. New members take them in turn.
    pub(crate) fn free_addresses(&self) -> Addresses {
        let pairs = self.ports.addresses().chunks(2);
        let all = pairs.map(|pair| Addresses { peers: pair[0], clients: pair[1] });
        let first = (self.last_id % PORT_PAIRS as u64) as usize;
        let is_free = |addresses: &Addresses| !self.members.values().any(|it| it == addresses);
        all.cycle().skip(first).find(is_free).expect("there are more ports than members")
    }

    pub(crate) fn ended(&self, node: NodeId, status: ExitStatus) -> Error {
        self.processes.report_end(node.0, status).into()
    }

    pub(crate) async fn check_health(&self, node: NodeId) -> Outcome<()> {
        let mut config = self.site.client_config(Right::Admin, &self.client_addresses(&[node]));
        self.check_handle(&Client::new(config.clone())?).await?;
        if self.site.target == Target::Host {
            config.part = Some(SHARDS_PART.to_owned());
            self.check_handle(&Client::new(config)?).await?;
        }
        Ok(())
    }

    async fn check_handle(&self, admin: &Client<()>) -> Outcome<()> {
        let health = admin.health().await?;
        if !health.is_ready {
            return Err(format!("not ready: {}", health.reason.unwrap_or_default()).into());
        }
        let status = admin.status().await?;
        if let Some(problem) = status.peer_problems.first() {
            return Err(problem.to_string().into());
        }
        if let Some(awaited) = status.waits_for.first() {
            return Err(format!("waits for {awaited}").into());
        }
        if let Some(error) = status.snapshot_error {
            return Err(format!("a snapshot has failed: {error}").into());
        }
        let voters = Vec::from_iter(status.membership.voters.iter().copied());
        match status.shards {
            Some(counts) if counts.degraded + counts.changing > 0 => {
                Err(format!("{} ranges are degraded, {} change", counts.degraded, counts.changing)
                    .into())
            }
            None if voters != self.members() => Err(format!("the voters are {voters:?}").into()),
            _ => Ok(()),
        }
    }
}

/// This member is suspended at times, but not killed while resources are measured. A restart would
/// hide its leaks of memory, files and threads.
pub(crate) const SURVIVOR: NodeId = NodeId(1);

/// This member is killed, but keeps its directory, in which the remains of crashes would add up.
pub(crate) const VETERAN: NodeId = NodeId(2);

/// One more than the replicas of a range, so that those of a failed node can move.
const MEMBERS: usize = 4;

/// The ports stay reserved for the whole run, because nodes and clients dial former members.
const PORT_PAIRS: usize = 16;

/// The longest wait for progress. It is long enough for a busy machine.
const PATIENCE: Duration = Duration::from_secs(120);

const RETRY_PAUSE: Duration = Duration::from_millis(200);
