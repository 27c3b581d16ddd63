//! Runs the scripts in `tests/scripts` on three new nodes, in virtual time. The state is a list of
//! words.
//!
//! `UPDATE_GOLDENFILES=1 cargo test -p quorate scripts::` replaces the expected answers. Review the
//! changes before you commit them.

use std::collections::BTreeMap;
use std::error::Error;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use goldenscript::{Context, Runner};
use quorate::quorate_core::Timer as _;
use quorate::simulated::NodeConfig;
use quorate::{
    Node, NodeId, ReadError, RequestKey, StateMachine, Status, StopError, WriteError, simulated,
};
use quorate_raft_store::RaftStore;
use quorate_sim::{Disk, Knobs, Network, VirtualTime, check_stories};
use serde::{Deserialize, Serialize};

use crate::corruption::flip_last_bit;
use crate::slow::Slow;

#[test]
fn every_script_has_the_expected_answers() {
    check_stories(|place, text| match place.strip_prefix("coordination/") {
        #[cfg(feature = "coordination")]
        Some(place) => crate::coordination::scripts::tell(place, text),
        #[cfg(not(feature = "coordination"))]
        Some(_) => Ok::<_, Box<dyn Error>>(text.to_owned()),
        None => Ok(goldenscript::generate(&mut Cluster::new(), text)?),
    });
}

#[test]
fn another_node_leads_when_a_leader_has_stopped() {
    let mut cluster = Cluster::new();
    cluster.write("n1", "tea".to_owned(), None).expect("the nodes run");
    let leader = cluster.node("leader").expect("there is a leader");
    cluster.run(async move { leader.stop().await });
    let stopped_at = cluster.time.now();
    let written = cluster.write("follower", "milk".to_owned(), None).expect("the nodes run");
    assert_eq!(written, "2");
    // An election would take at least one second.
    assert!(cluster.time.now() < stopped_at + Duration::from_millis(500));
}

#[test]
fn another_node_leads_while_the_disk_of_a_leader_is_full() {
    let mut cluster = Cluster::new();
    let full = cluster.find("leader").expect("there is a leader");
    cluster.set_disk(full, "full").expect("the state is valid");
    // The log has reserved space for the first writes.
    for _ in 0..4 {
        cluster.write("n1", "x".repeat(900_000), None).expect("the nodes run");
    }
    cluster.wait(Duration::from_millis(200));
    assert_ne!(cluster.find("leader").expect("there is a leader"), full);
}

#[test]
fn a_write_at_a_follower_with_a_full_disk_is_refused_for_certain() {
    let mut cluster = Cluster::new();
    let full = cluster.find("follower").expect("there is a follower");
    cluster.set_disk(full, "full").expect("the state is valid");
    for _ in 0..4 {
        cluster.write("leader", "x".repeat(900_000), None).expect("the nodes run");
    }
    cluster.wait(Duration::from_millis(200));
    let node = cluster.nodes[&full].clone();
    assert_eq!(cluster.run(node.write("tea".to_owned())), Err(WriteError::DiskFull));

    cluster.set_disk(full, "good").expect("the state is valid");
    assert_eq!(cluster.run(node.write("milk".to_owned())), Ok(5));
}

/// The words that were written, in order.
#[derive(Clone, Default, Deserialize, Serialize)]
pub(crate) struct List(pub(crate) Vec<String>);

impl StateMachine for List {
    type Command = String;
    type Answer = usize;

    fn apply(&mut self, word: String) -> usize {
        self.0.push(word);
        self.0.len()
    }
}

/// The commands. A node is `n1`, `leader`, or `follower`, the first one that does not lead.
#[derive(goldenscript::Command)]
pub(crate) enum Command {
    /// `write n1 tea client=7 number=1`: the new length.
    Write {
        node: String,
        word: String,
        #[arg(key)]
        client: Option<u128>,
        #[arg(key)]
        number: Option<u64>,
    },
    /// `read n1 max_age=1s`: the words, or `nothing`.
    Read {
        node: String,
        #[arg(key)]
        max_age: Option<String>,
    },
    Kill(String),
    Start(String),
    /// Deletes the directory of a killed node.
    Wipe(String),
    Stop(String),
    /// Cuts the node off from all others, until `heal`.
    Cut(String),
    Heal,
    /// `disk n1 full`, `hangs` or `good`.
    Disk {
        node: String,
        state: String,
    },
    /// Adds a node and starts it.
    Add(String),
    Remove(String),
    /// `wait 5s`
    Wait(String),
}

pub(crate) struct Cluster {
    pub(crate) time: VirtualTime,
    network: Network,
    disks: BTreeMap<NodeId, (Disk, Arc<AtomicBool>)>,
    nodes: BTreeMap<NodeId, Node<List>>,
    running: BTreeMap<NodeId, Running>,
    starts: u64,
}

type Running = Pin<Box<dyn Future<Output = Result<(), StopError>>>>;
type Printed = Result<String, Box<dyn Error>>;

impl Cluster {
    pub(crate) fn new() -> Self {
        let time = VirtualTime::new();
        let mut cluster = Self {
            network: Network::new(&time, NODES, 1, &Knobs::calm()),
            time,
            disks: BTreeMap::new(),
            nodes: BTreeMap::new(),
            running: BTreeMap::new(),
            starts: 0,
        };
        for id in 1..=3 {
            cluster.start(NodeId(id)).expect("the disk is good");
        }
        cluster
    }

    pub(crate) fn start(&mut self, id: NodeId) -> Result<(), Box<dyn Error>> {
        let peers = (1..=NODES as u64).map(|id| (NodeId(id), NodeId(id)));
        let mut config = NodeConfig::new(id, "", peers);
        config.founders = (1..=3).map(NodeId).collect();
        config.cluster = Some(7);
        self.starts += 1;
        let (disk, hangs) = self.disks.entry(id).or_default();
        let mut log = quorate_wal::Config::default();
        log.seed = Some(self.starts);
        let (store, _) = RaftStore::inline_marked(disk.clone(), log)?;
        let timer = self.time.timer();
        let storage = Slow::new(store, Arc::clone(hangs), timer.clone());
        let endpoint = self.network.join(id);
        let (node, running) = simulated::drive(config, self.starts, storage, endpoint, timer)?;
        self.nodes.insert(id, node);
        self.running.insert(id, Box::pin(running));
        Ok(())
    }

    /// Runs all nodes until `act` is done.
    pub(crate) fn run<T>(&mut self, act: impl Future<Output = T>) -> T {
        let mut act = pin!(act);
        let running = &mut self.running;
        self.time.run(poll_fn(|cx| {
            running.retain(|_, node| node.as_mut().poll(cx).is_pending());
            act.as_mut().poll(cx)
        }))
    }

    pub(crate) fn wait(&mut self, duration: Duration) {
        let timer = self.time.timer();
        let until = timer.now() + duration;
        self.run(async move { timer.sleep_until(until).await });
    }

    pub(crate) fn kill(&mut self, id: NodeId) {
        // The disk fails first, so that no destructor reaches it.
        if let Some((disk, _)) = self.disks.get(&id) {
            disk.crash_losing_unsynced();
        }
        self.running.remove(&id);
        self.nodes.remove(&id);
    }

    /// Flips a bit in the last record of a killed node.
    pub(crate) fn flip_last_bit(&self, id: NodeId) {
        flip_last_bit(&self.disks[&id].0);
    }

    pub(crate) fn status(&mut self, id: NodeId) -> Status {
        let node = self.nodes[&id].clone();
        self.run(async move { node.status().await }).expect("the node runs")
    }

    /// Returns the words at a node, by a linearizable read.
    pub(crate) fn words(&mut self, id: NodeId) -> String {
        self.read(&id.to_string(), None).expect("the node runs")
    }

    /// Cuts the node off from all others, until [`heal`](Self::heal).
    pub(crate) fn cut(&self, id: NodeId) {
        for other in (1..=NODES as u64).map(NodeId).filter(|other| *other != id) {
            self.network.cut(id, other);
            self.network.cut(other, id);
        }
    }

    pub(crate) fn heal(&self) {
        self.network.heal();
    }

    /// Returns the id in a name such as `n1`, `leader` or `follower`.
    pub(crate) fn find(&mut self, name: &str) -> Result<NodeId, Box<dyn Error>> {
        if let Some(id) = name.strip_prefix('n').and_then(|id| id.parse().ok()) {
            return Ok(NodeId(id));
        }
        for _ in 0..TRIES {
            let nodes: Vec<Node<List>> = self.nodes.values().cloned().collect();
            let mut leader = None;
            for node in nodes {
                if let Ok(status) = self.run(async move { node.status().await })
                    && status.raft.leader == Some(status.raft.id)
                {
                    leader = Some(status.raft.id);
                }
            }
            let found = match (name, leader) {
                ("leader", leader) => leader,
                ("follower", Some(leader)) => self.nodes.keys().copied().find(|id| *id != leader),
                ("follower", None) => None,
                _ => return Err(format!("{name} is not a node").into()),
            };
            if let Some(found) = found {
                return Ok(found);
            }
            self.wait(Duration::from_millis(100));
        }
        Err("there is no leader".into())
    }

    pub(crate) fn node(&mut self, name: &str) -> Result<Node<List>, Box<dyn Error>> {
        let id = self.find(name)?;
        self.nodes.get(&id).cloned().ok_or_else(|| format!("{id} is not running").into())
    }

    pub(crate) fn write(&mut self, node: &str, word: String, key: Option<RequestKey>) -> Printed {
        let node = self.node(node)?;
        let written = self.run(async move {
            match key {
                Some(key) => node.write_once(key, word).await,
                None => node.write(word).await,
            }
        });
        Ok(written.map_or_else(|error| refusal(&error), |length| length.to_string()))
    }

    fn read(&mut self, node: &str, max_age: Option<Duration>) -> Printed {
        let node = self.node(node)?;
        let words = |list: &List| list.0.join(" ");
        let read = self.run(async move {
            match max_age {
                Some(max_age) => node.read_stale(max_age, words).await,
                None => node.read(words).await,
            }
        });
        Ok(match read {
            Ok(words) if words.is_empty() => "nothing".to_owned(),
            Ok(words) => words,
            Err(ReadError::TooOld { .. }) => "too-old".to_owned(),
            Err(ReadError::Full { .. }) => "full".to_owned(),
            Err(ReadError::NoLeader) => "no-leader".to_owned(),
            Err(_) => "stopped".to_owned(),
        })
    }

    fn set_disk(&self, id: NodeId, state: &str) -> Result<(), Box<dyn Error>> {
        let (disk, hangs) = self.disks.get(&id).ok_or("the node was never started")?;
        hangs.store(state == "hangs", Ordering::Relaxed);
        match state {
            "full" => disk.set_capacity(disk.used_bytes()),
            "hangs" => {}
            "good" => disk.clear_capacity(),
            _ => return Err(format!("a disk is full, hangs or good, not {state}").into()),
        }
        Ok(())
    }

    fn change(&mut self, node: NodeId, is_added: bool) -> Printed {
        let other = self.nodes.iter().find(|(id, _)| **id != node).map(|(_, node)| node.clone());
        let other = other.ok_or("no other node is running")?;
        let changed = self.run(async move {
            if is_added { other.add(node, node).await } else { other.remove(node).await }
        });
        Ok(changed.map_or_else(|error| refusal(&error), |()| String::new()))
    }
}

impl Runner for Cluster {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Printed {
        match command {
            Command::Write { node, word, client, number } => {
                let key =
                    client.map(|client| RequestKey { client, number: number.unwrap_or_default() });
                return self.write(node, word.clone(), key);
            }
            Command::Read { node, max_age } => {
                let max_age = max_age.as_deref().map(duration).transpose()?;
                return self.read(node, max_age);
            }
            Command::Kill(node) => {
                let id = self.find(node)?;
                self.kill(id);
            }
            Command::Start(node) => {
                let id = self.find(node)?;
                self.start(id)?;
            }
            Command::Wipe(node) => {
                let id = self.find(node)?;
                if self.running.contains_key(&id) {
                    return Err("kill the node first".into());
                }
                self.disks.entry(id).or_default().0.wipe();
            }
            Command::Stop(node) => {
                let id = self.find(node)?;
                let node = self.node(&id.to_string())?;
                self.run(async move { node.stop().await });
                self.running.remove(&id);
                self.nodes.remove(&id);
            }
            Command::Cut(node) => {
                let id = self.find(node)?;
                self.cut(id);
            }
            Command::Heal => self.heal(),
            Command::Disk { node, state } => {
                let id = self.find(node)?;
                self.set_disk(id, state)?;
            }
            Command::Add(node) => {
                let id = self.find(node)?;
                self.start(id)?;
                return self.change(id, true);
            }
            Command::Remove(node) => {
                let id = self.find(node)?;
                return self.change(id, false);
            }
            Command::Wait(time) => self.wait(duration(time)?),
        }
        Ok(String::new())
    }
}

fn refusal(error: &WriteError) -> String {
    match error {
        WriteError::Unknown => "unknown",
        WriteError::NoLeader => "no-leader",
        WriteError::Full { .. } => "full",
        WriteError::DiskFull => "disk-full",
        WriteError::TooLarge { .. } => "too-large",
        WriteError::Stopped => "stopped",
        other => return other.to_string(),
    }
    .to_owned()
}

/// Reads a time such as `5s` or `100ms`.
fn duration(text: &str) -> Result<Duration, Box<dyn Error>> {
    let (number, unit): (&str, fn(u64) -> Duration) = match text.strip_suffix("ms") {
        Some(number) => (number, Duration::from_millis),
        None => (text.strip_suffix('s').ok_or("a time ends with s or ms")?, Duration::from_secs),
    };
    Ok(unit(number.parse()?))
}

/// The number of nodes that a script can use.
const NODES: usize = 5;

/// The number of times to look for a leader.
const TRIES: u32 = 100;
