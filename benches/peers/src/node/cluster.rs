//! Three processes that replicate keys and values, and clients in one more process.

use std::env;
use std::fs;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use quorate_harness::{Process, Signal, free_port};
use tempfile::TempDir;

use super::etcd;
use super::proxy::Proxy;
use super::secured::Secured;
use crate::zookeeper::jvm::{Jvm, Ports};

/// The program of the members and their clients.
pub enum Program {
    Kv(PathBuf),
    Etcd(PathBuf),
    /// Its clients are those of etcd.
    MiniEtcd(PathBuf),
    /// Its clients only write.
    Secured(Secured),
    /// Its clients run in this process.
    ZooKeeper(Jvm),
    /// Its clients run in this process.
    MiniZooKeeper(PathBuf),
    /// This program, with `Shards` on redb. Its clients only write.
    #[cfg(feature = "shards")]
    Shards,
}

/// Operations on 100,000 keys, with values of 256 bytes.
pub struct Load {
    pub clients: u64,
    pub operations: u64,
    pub is_read: bool,
}

/// The cost of one operation, in microseconds.
pub struct Cost {
    pub time: f64,
    /// The time of all processors for the members and the clients.
    pub cpu: f64,
}

/// Running members. They are killed when this value is dropped.
pub struct Cluster<'a> {
    pub program: &'a Program,
    members: Vec<Process>,
    /// The addresses for clients.
    clients: Vec<String>,
    /// The addresses for other members.
    peers: Vec<String>,
    /// The addresses for votes. Only ZooKeeper has a separate port for them.
    elections: Vec<String>,
    /// One in front of each address in `peers`, or none.
    proxies: Vec<Proxy>,
    folder: TempDir,
}

impl Load {
    pub const WRITES: Self = Self { clients: 64, operations: 100_000, is_read: false };
}

impl<'a> Cluster<'a> {
    /// Starts three members, and waits until they accept writes.
    pub fn start(program: &'a Program) -> io::Result<Self> {
        let mut cluster = Self::new(program)?;
        cluster.spawn(&[])?;
        cluster.wait_until_writable()?;
        Ok(cluster)
    }

    /// Chooses the addresses and the directory of three members, and starts none.
    pub fn new(program: &'a Program) -> io::Result<Self> {
        fs::create_dir_all(FOLDER)?;
        let folder = tempfile::tempdir_in(FOLDER)?;
        let mut peers = free_addresses(9);
        let elections = peers.split_off(6);
        let clients = peers.split_off(3);
        Ok(Self {
            program,
            members: Vec::new(),
            clients,
            peers,
            elections,
            proxies: Vec::new(),
            folder,
        })
    }

    /// Delays all traffic between members of `kv` or etcd that start after this call.
    pub fn delay_peers(&mut self, one_way: Duration) -> io::Result<()> {
        for address in &self.peers {
            self.proxies.push(Proxy::start(address.clone(), one_way)?);
        }
        Ok(())
    }

    /// Starts the members with additional `flags`, and does not wait for them.
    pub fn spawn(&mut self, flags: &[&str]) -> io::Result<()> {
        for index in 0..self.clients.len() {
            let data = self.directory(index);
            fs::create_dir_all(&data)?;
            let mut command = self.member(index, &self.peers, &data)?;
            command.args(flags).stdout(Stdio::null()).stderr(Stdio::null());
            self.members.push(Process::spawn(&mut command)?);
        }
        Ok(())
    }

    /// Repeats a write until it succeeds.
    pub fn wait_until_writable(&mut self) -> io::Result<()> {
        self.load(&Load { clients: 1, operations: 1, is_read: false }).map(drop)
    }

    /// Kills all members with `SIGKILL`, and keeps their files.
    pub fn kill(&mut self) {
        // All get the signal before the first wait, so that none notices the end of another.
        for member in &self.members {
            _ = member.signal(Signal::Kill);
        }
        self.members.clear();
    }

    /// Runs clients until they have made all operations.
    pub fn load(&mut self, load: &Load) -> io::Result<Cost> {
        let mut command = self.clients(load)?;
        let before = self.members_cpu()?;
        let start = Instant::now();
        let mut clients = command.stdout(Stdio::piped()).spawn()?;
        let mut answer = String::new();
        if let Some(output) = &mut clients.stdout {
            output.read_to_string(&mut answer)?;
        }
        let time = start.elapsed();
        // A process that has ended keeps its times until its parent waits for it.
        while state(clients.id())? != 'Z' {
            sleep(Duration::from_millis(1));
        }
        let cpu = self.members_cpu()? - before + cpu(clients.id())?;
        let is_success = clients.wait()?.success();
        if !is_success || !answer.contains(&format!("\"ok\":{}", load.operations)) {
            return Err(io::Error::other(format!("{command:?} failed: {answer}")));
        }
        let each = |time: Duration| time.as_secs_f64() * 1e6 / load.operations as f64;
        Ok(Cost { time: each(time), cpu: each(cpu) })
    }

    /// Returns how long no write succeeds after the leader was killed.
    pub fn kill_leader(&mut self) -> io::Result<Duration> {
        let leader = match self.program {
            Program::Etcd(_) | Program::MiniEtcd(_) => etcd::leader(&self.clients)?,
            Program::Secured(_) => None,
            Program::ZooKeeper(_) | Program::MiniZooKeeper(_) => None,
            #[cfg(feature = "shards")]
            Program::Shards => None,
            Program::Kv(path) => self.kv_statuses(path)?.iter().position(|it| it.role == "leader"),
        };
        let leader = leader.ok_or_else(|| io::Error::other("there is no leader"))?;
        self.members.remove(leader).kill()?;
        self.clients.remove(leader);
        let start = Instant::now();
        self.wait_until_writable()?;
        Ok(start.elapsed())
    }

    /// Returns the addresses for clients.
    pub fn addresses(&self) -> &[String] {
        &self.clients
    }

    /// Returns the index of the newest snapshot of each member of `kv` or etcd, or 0.
    pub fn snapshot_indexes(&self) -> io::Result<Vec<u64>> {
        if let Program::Kv(path) = self.program {
            return Ok(self.kv_statuses(path)?.iter().map(|it| it.snapshot_index).collect());
        }
        (0..self.members.len()).map(|index| etcd::snapshot_index(&self.directory(index))).collect()
    }

    /// Returns the number of bytes that the members have exchanged with a delay.
    pub fn delayed_bytes(&self) -> u64 {
        self.proxies.iter().map(Proxy::carried_bytes).sum()
    }

    /// Returns the process ids of the members.
    pub fn process_ids(&self) -> impl Iterator<Item = u32> {
        self.members.iter().map(Process::id)
    }

    /// Returns the time of all processors that the members have used.
    pub fn members_cpu(&self) -> io::Result<Duration> {
        self.process_ids().map(cpu).sum()
    }

    /// Fails if the process of a member has ended.
    pub fn check_running(&self) -> io::Result<()> {
        for (node, member) in (1..).zip(self.members.iter()) {
            if state(member.id())? == 'Z' {
                return Err(io::Error::other(format!("member {node} has exited")));
            }
        }
        Ok(())
    }

    /// Waits until the members use almost no processor time, as after a snapshot in the background.
    pub fn wait_until_idle(&self) -> io::Result<()> {
        let start = Instant::now();
        while start.elapsed() < IDLE_TIMEOUT {
            let before = self.members_cpu()?;
            sleep(IDLE_INTERVAL);
            if self.members_cpu()? - before <= IDLE_INTERVAL / 10 {
                return Ok(());
            }
        }
        Err(io::Error::other(format!("members without a load are busy for {IDLE_TIMEOUT:?}")))
    }

    fn directory(&self, index: usize) -> PathBuf {
        self.folder.path().join(index.to_string())
    }

    fn kv_statuses(&self, program: &Path) -> io::Result<Vec<KvStatus>> {
        let endpoints = self.clients.join(",");
        let output = Command::new(program).args(["status", "--endpoints", &endpoints]).output()?;
        if !output.status.success() {
            return Err(io::Error::other(String::from_utf8_lossy(&output.stderr)));
        }
        let text = String::from_utf8_lossy(&output.stdout);
        text.lines().map(|line| Ok(serde_json::from_str(line)?)).collect()
    }

    /// Returns the addresses at which the members reach each other.
    fn dialed(&self) -> Vec<String> {
        if self.proxies.is_empty() {
            return self.peers.clone();
        }
        self.proxies.iter().map(|proxy| proxy.address().to_string()).collect()
    }

    fn member(&self, index: usize, peers: &[String], data: &Path) -> io::Result<Command> {
        let node = (index + 1).to_string();
        let client = &self.clients[index];
        let mut command;
        match self.program {
            Program::Etcd(path) => {
                command = etcd::member(path, index, &self.dialed(), &peers[index], client);
                command.arg(data);
            }
            Program::ZooKeeper(jvm) => {
                let ports = Ports { client, peers, elections: &self.elections };
                command = jvm.server(index + 1, &ports, data)?;
            }
            Program::MiniEtcd(path) | Program::MiniZooKeeper(path) => {
                command = Command::new(path);
                command.args(["--id", &node, "--peers", &numbered(peers), "--listen", client]);
                command.arg("--data").arg(data);
            }
            Program::Kv(path) => {
                // A node listens at its own entry.
                let mut dialed = self.dialed();
                dialed[index].clone_from(&peers[index]);
                let peers = numbered(&dialed);
                command = Command::new(path);
                command.args(["node", "--id", &node, "--client", client, "--peers", &peers]);
                command.arg("--data").arg(data);
            }
            Program::Secured(program) => {
                command = Command::new(&program.path);
                command.arg("node").arg(program.node_settings(index, peers, client, data)?);
            }
            #[cfg(feature = "shards")]
            Program::Shards => {
                command = Command::new(env::current_exe()?);
                command.args(["child", "shards", "node", &node, &peers.join(","), client]);
                command.arg(data);
            }
        }
        Ok(command)
    }

    fn clients(&self, load: &Load) -> io::Result<Command> {
        let (clients, operations) = (load.clients.to_string(), load.operations.to_string());
        let endpoints = self.clients.join(",");
        Ok(match self.program {
            Program::Etcd(_) | Program::MiniEtcd(_) => {
                let kind = if load.is_read { "get" } else { "put" };
                // Writes go to the leader, as those of `kv` do. A single write may find none.
                let is_for_leader = !load.is_read && 1 < load.operations;
                let leader = if is_for_leader { etcd::leader(&self.clients)? } else { None };
                let endpoints = leader.map_or(endpoints, |it| self.clients[it].clone());
                let mut command = Command::new(env::current_exe()?);
                command.args(["child", "etcd", kind, &clients, &operations, &endpoints]);
                command
            }
            Program::Kv(path) => {
                let mut command = Command::new(path);
                command.args(["load", "--clients", &clients, "--writes", &operations]);
                command.args(["--endpoints", &endpoints]);
                command.args(["--value-bytes", "256", "--keys", "100000"]);
                command.args(["--only", if load.is_read { "get" } else { "put" }]);
                command
            }
            Program::Secured(program) => {
                let mut command = Command::new(&program.path);
                command.args(["load", &clients, &operations]);
                command.arg(program.client_settings(&self.clients, self.folder.path())?);
                command
            }
            Program::ZooKeeper(_) | Program::MiniZooKeeper(_) => {
                return Err(io::Error::other("the clients of ZooKeeper are not a process"));
            }
            #[cfg(feature = "shards")]
            Program::Shards => {
                let mut command = Command::new(env::current_exe()?);
                command.args(["child", "shards", "load", &clients, &operations, &endpoints]);
                command
            }
        })
    }
}

/// A line of `kv status`.
#[derive(serde::Deserialize)]
struct KvStatus {
    role: String,
    snapshot_index: u64,
}

/// Returns the value of `--peers`, with ids from 1.
pub fn numbered(peers: &[String]) -> String {
    let all = (1..).zip(peers).map(|(node, peer)| format!("{node}={peer}"));
    all.collect::<Vec<_>>().join(",")
}

/// Returns free addresses on loopback, which no connection takes while their server is down.
pub fn free_addresses(count: usize) -> Vec<String> {
    (0..count).map(|_| format!("127.0.0.1:{}", free_port())).collect()
}

/// Repeats `attempt` while servers start.
pub fn patiently<T>(mut attempt: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    let start = Instant::now();
    loop {
        match attempt() {
            Err(_) if start.elapsed() < START_TIMEOUT => sleep(Duration::from_millis(20)),
            result => return result,
        }
    }
}

/// Returns the state of a process, such as `Z` if it has ended.
fn state(process: u32) -> io::Result<char> {
    Ok(stat(process)?.chars().next().unwrap_or('Z'))
}

/// Returns the time of all processors that a process has used.
pub fn cpu(process: u32) -> io::Result<Duration> {
    let stat = stat(process)?;
    let ticks = stat.split(' ').skip(11).take(2).map(|it| it.parse::<u32>().unwrap_or(0));
    // Linux counts hundredths of a second here.
    Ok(ticks.sum::<u32>() * Duration::from_millis(10))
}

/// Returns what follows the name of the program in the statistics of Linux.
fn stat(process: u32) -> io::Result<String> {
    let text = fs::read_to_string(format!("/proc/{process}/stat"))?;
    text.rsplit_once(") ")
        .map(|it| it.1.to_owned())
        .ok_or_else(|| io::ErrorKind::InvalidData.into())
}

/// Contains the folders of the members. Temporary files of the system may be in memory.
pub const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/target");

const START_TIMEOUT: Duration = Duration::from_secs(30);
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
const IDLE_INTERVAL: Duration = Duration::from_millis(200);
