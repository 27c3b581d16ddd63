//! The first program of the README, and its nodes under failures. Time is virtual.

#![expect(clippy::unwrap_used, reason = "a panic in a function of a test fails that test")]
#![expect(clippy::cast_possible_truncation, reason = "the program has three nodes")]

use std::time::Duration;

use quorate_consensus::node::{StopError, WriteError};
use quorate_consensus::raft::{Answer, Change, ProposeError, Query, ReadError, Record, Status};
use quorate_consensus::{Index, Membership};
use quorate_core::{BytesMut, DecodeError, Storage, Wire};
use quorate_raft_store::RaftStore;
use tokio::task::JoinHandle;
use tokio::time::sleep;

mod accidents;

include!("node/readme.rs.txt");

const IDS: [NodeId; 3] = [NodeId(0), NodeId(1), NodeId(2)];

/// The nodes of the README, with limits that make them take snapshots soon.
struct Cluster {
    channels: [Channel<(NodeId, Bytes)>; 3],
    name: &'static str,
    members: Membership,
    seed: u64,
    has_pre_vote: bool,
    nodes: [Option<Running>; 3],
}

struct Running {
    node: RaftNode<u64, u64, u64>,
    task: JoinHandle<Result<(), StopError>>,
}

trait RaftStorage: Storage<Record, Query = Query, Answer = Answer> + 'static {}

impl<S: Storage<Record, Query = Query, Answer = Answer> + 'static> RaftStorage for S {}

impl Cluster {
    fn new() -> Self {
        let channels = IDS.map(|_| async_channel::bounded(1024));
        Self {
            channels,
            name: "sums",
            members: Membership::of(IDS),
            seed: 0,
            has_pre_vote: true,
            nodes: [None, None, None],
        }
    }

    fn config(&self, id: NodeId) -> NodeConfig {
        let mut config = NodeConfig::new(self.name, id, IDS);
        config.founders = self.members.clone();
        config.seed = Some(self.seed + id.0);
        config.raft.pre_vote = self.has_pre_vote;
        config.raft.snapshot_after_bytes = 400;
        config.raft.snapshot_chunk_bytes = 3;
        config.raft.trailing_entries = 0;
        config
    }

    fn start(&mut self, id: NodeId, store: impl RaftStorage) {
        // A process that restarts has lost the frames that waited for it.
        while self.channels[id.0 as usize].1.try_recv().is_ok() {}
        let link = Link(id, self.channels.clone());
        let (node, running) = RaftNode::over(self.config(id), add, store, link, Tokio).unwrap();
        self.nodes[id.0 as usize] = Some(Running { node, task: tokio::spawn(running) });
    }

    async fn kill(&mut self, id: NodeId) {
        let task = self.nodes[id.0 as usize].take().unwrap().task;
        task.abort();
        assert!(task.await.unwrap_err().is_cancelled());
    }

    fn node(&self, id: NodeId) -> &RaftNode<u64, u64, u64> {
        &self.nodes[id.0 as usize].as_ref().unwrap().node
    }

    async fn status(&self, id: NodeId) -> Status {
        self.node(id).with(|raft, _| raft.status()).await.unwrap()
    }

    async fn leader(&self) -> NodeId {
        for _ in 0..600 {
            for id in IDS.into_iter().filter(|id| self.nodes[id.0 as usize].is_some()) {
                if self.status(id).await.leader == Some(id) {
                    return id;
                }
            }
            sleep(Duration::from_millis(50)).await;
        }
        panic!("no node leads after 30 s");
    }

    async fn sum(&self, id: NodeId) -> u64 {
        self.node(id).read(|sum| *sum).await.unwrap()
    }
}

fn in_memory(members: Membership) -> Cluster {
    let mut cluster = Cluster { members, ..Cluster::new() };
    for id in IDS {
        cluster.start(id, MemoryStore::new());
    }
    cluster
}

/// Kills the leader, restores it as a follower from a snapshot, and then restarts all nodes.
async fn survive_failures<S: RaftStorage>(open: impl Fn(NodeId) -> S) {
    let mut cluster = Cluster::new();
    for id in IDS {
        cluster.start(id, open(id));
    }
    let first = cluster.leader().await;
    assert_eq!(cluster.node(first).write(5).await, Ok(5));
    let known = cluster.status(first).await.last_index;
    cluster.kill(first).await;

    let second = cluster.leader().await;
    for expected in 6..=50 {
        assert_eq!(cluster.node(second).write(1).await, Ok(expected));
    }
    let dropped = cluster.status(second).await.start_index;
    assert!(dropped > known, "the entries that the first leader lacks are compacted");

    cluster.start(first, open(first));
    assert_eq!(cluster.sum(first).await, 50);
    assert!(cluster.status(first).await.snapshot_index >= dropped);

    for id in IDS {
        cluster.kill(id).await;
    }
    for id in IDS {
        cluster.start(id, open(id));
    }
    for id in IDS {
        assert_eq!(cluster.sum(id).await, 50);
    }
}

#[test]
fn the_readme_has_this_program_in_40_lines() {
    let program = include_str!("node/readme.rs.txt");
    assert!(include_str!("../README.md").contains(program));
    assert!(program.lines().count() <= 40);
    main().unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_sum_survives_a_dead_leader_a_snapshot_and_a_restart() {
    let stores = IDS.map(|_| MemoryStore::new());
    survive_failures(|id| stores[id.0 as usize].clone()).await;
}

#[tokio::test(start_paused = true)]
async fn a_store_in_memory_drops_obsolete_records() {
    let store = MemoryStore::new();
    let mut cluster = Cluster { members: Membership::of([NodeId(0)]), ..Cluster::new() };
    cluster.start(NodeId(0), store.clone());
    let leader = cluster.leader().await;
    for _ in 0..500 {
        cluster.node(leader).write(1).await.unwrap();
    }
    sleep(Duration::from_secs(600)).await;
    assert!(store.replay().count() < 100);

    cluster.kill(leader).await;
    cluster.start(leader, store);
    assert_eq!(cluster.sum(leader).await, 500);
}

/// The threads of the store need real time.
#[tokio::test]
async fn the_sum_survives_the_same_on_a_disk() {
    let data = tempfile::tempdir().unwrap();
    let path = |id: NodeId| data.path().join(id.to_string());
    survive_failures(|id| RaftStore::open(path(id), quorate_wal::Config::default()).unwrap().0)
        .await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_names_the_leader_and_a_leader_without_a_quorum_gives_up() {
    let mut cluster = in_memory(Membership::of(IDS));
    let leader = cluster.leader().await;
    for id in IDS.into_iter().filter(|id| *id != leader) {
        assert_eq!(cluster.node(id).leader().await, Ok(leader));
        let rejected = ProposeError::NotLeader { leader: Some(leader) };
        assert_eq!(cluster.node(id).write(1).await, Err(WriteError::Rejected(rejected)));
        cluster.kill(id).await;
    }

    assert_eq!(cluster.node(leader).write(1).await, Err(WriteError::Unknown));
    assert!(cluster.node(leader).read(|sum| *sum).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_witness_answers_no_read() {
    let mut members = Membership::of(IDS);
    members.witnesses.insert(NodeId(2));
    let cluster = in_memory(members);
    let leader = cluster.leader().await;
    cluster.node(leader).write(5).await.unwrap();

    let refused = cluster.node(NodeId(2)).read(|sum| *sum).await.unwrap_err();
    assert!(refused.to_string().contains(&ReadError::NotLeader { leader: None }.to_string()));
}

#[tokio::test(start_paused = true)]
async fn a_witness_can_join_after_a_snapshot_and_answers_no_read_after_its_removal() {
    let witness = NodeId(2);
    let mut cluster = in_memory(Membership::of([NodeId(0), NodeId(1)]));
    let leader = cluster.leader().await;
    for _ in 0..50 {
        cluster.node(leader).write(1).await.unwrap();
    }
    assert!(cluster.status(leader).await.start_index > Index(1));
    let change =
        |change| cluster.node(leader).with(move |raft, now| raft.change_membership(now, change));

    change(Change::AddWitness(witness)).await.unwrap().unwrap();
    sleep(Duration::from_secs(10)).await;
    let committed = cluster.status(leader).await.commit_index;
    assert_eq!(cluster.status(witness).await.commit_index, committed);

    // The leader serves a removed node for one more election timeout.
    change(Change::Remove(witness)).await.unwrap().unwrap();
    sleep(Duration::from_millis(10)).await;
    assert!(cluster.node(witness).read(|sum| *sum).await.is_err());
    cluster.kill(witness).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_cannot_decode_a_command_stops() {
    let mut cluster = Cluster::new();
    for id in [NodeId(0), NodeId(1)] {
        cluster.start(id, MemoryStore::new());
    }
    let leader = cluster.leader().await;
    cluster.node(leader).write(5).await.unwrap();

    let link = Link(NodeId(2), cluster.channels.clone());
    let set = |state: &mut bool, value: bool| *state = value;
    let opened = RaftNode::over(cluster.config(NodeId(2)), set, MemoryStore::new(), link, Tokio);
    let (node, running) = opened.unwrap();
    assert!(matches!(running.await, Err(StopError::Unreadable { index: Index(2), .. })));
    assert!(node.read(|state| *state).await.is_err());
}

/// Its encoding has a byte that its decoding does not read.
#[derive(Default)]
struct Lossy;

impl Wire for Lossy {
    fn encode(&self, out: &mut BytesMut) {
        true.encode(out);
    }

    fn decode(_: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self)
    }
}

#[tokio::test(start_paused = true)]
async fn values_that_do_not_round_trip_are_never_stored() {
    let cluster = Cluster { members: Membership::of([NodeId(0)]), ..Cluster::new() };
    let link = Link(NodeId(0), cluster.channels.clone());
    let ignore = |_: &mut Lossy, _: Option<Lossy>| ();
    let opened = RaftNode::over(cluster.config(NodeId(0)), ignore, MemoryStore::new(), link, Tokio);
    let (node, running) = opened.unwrap();
    let running = tokio::spawn(running);
    node.leader().await.unwrap();

    assert!(matches!(node.write(Some(Lossy)).await, Err(WriteError::Unreadable(_))));
    for _ in 0..50 {
        _ = node.write(None).await;
    }
    assert!(running.is_finished(), "a snapshot is due");
    assert!(matches!(running.await.unwrap(), Err(StopError::NoRoundTrip(_))));
}
