//! Nodes whose operator mixes up storages, clusters and settings.

use futures::future::join_all;
use quorate_consensus::raft::{ChangeError, OpenError, Raft};
use quorate_core::{SplitMix64, WriteId};
use tokio::time::timeout;

use super::*;

const LONG: Duration = Duration::from_secs(10);

impl Cluster {
    fn try_start(&self, config: NodeConfig, store: MemoryStore) -> Result<(), OpenError> {
        let link = Link(config.raft.id, self.channels.clone());
        RaftNode::over(config, add, store, link, Tokio).map(drop)
    }

    fn is_running(&self, id: NodeId) -> bool {
        self.nodes[id.0 as usize].is_some()
    }
}

/// Returns a cluster whose sum is 5 on all nodes, its stores, and its nodes with the leader first.
async fn settled() -> (Cluster, [MemoryStore; 3], [NodeId; 3]) {
    let stores = IDS.map(|_| MemoryStore::new());
    let mut cluster = Cluster::new();
    for id in IDS {
        cluster.start(id, stores[id.0 as usize].clone());
    }
    let leader = cluster.leader().await;
    cluster.node(leader).write(5).await.unwrap();
    sleep(LONG).await;

    let mut ids = IDS;
    ids.rotate_left(leader.0 as usize);
    (cluster, stores, ids)
}

fn copy_of(store: &MemoryStore) -> MemoryStore {
    let copy = MemoryStore::new();
    for (write, record) in (1..).zip(store.replay()) {
        copy.append(WriteId(write), record.unwrap()).unwrap();
    }
    copy
}

#[tokio::test(start_paused = true)]
async fn an_emptied_node_does_not_elect_one_that_lacks_a_write() {
    for seed in 0..6 {
        empty_a_node_of_the_quorum(seed, true).await;
        empty_a_node_of_the_quorum(seed, false).await;
    }
}

/// The `seed` decides which node campaigns first.
async fn empty_a_node_of_the_quorum(seed: u64, has_pre_vote: bool) {
    let (mut cluster, stores, [leader, emptied, lagging]) = settled().await;
    cluster.kill(lagging).await;
    assert_eq!(cluster.node(leader).write(1).await, Ok(6));
    cluster.kill(leader).await;
    cluster.kill(emptied).await;

    cluster.seed = seed;
    cluster.has_pre_vote = has_pre_vote;
    cluster.start(emptied, MemoryStore::new());
    cluster.start(lagging, stores[lagging.0 as usize].clone());
    assert!(timeout(LONG, cluster.node(lagging).leader()).await.is_err());

    cluster.start(leader, stores[leader.0 as usize].clone());
    cluster.leader().await;
    sleep(LONG).await;
    for id in IDS {
        assert_eq!(cluster.sum(id).await, 6);
    }
}

#[tokio::test(start_paused = true)]
async fn the_leader_rebuilds_an_emptied_or_rolled_back_node_which_then_votes() {
    for is_emptied in [true, false] {
        let (mut cluster, stores, [leader, follower, _]) = settled().await;
        let old =
            if is_emptied { MemoryStore::new() } else { copy_of(&stores[follower.0 as usize]) };
        cluster.node(leader).write(1).await.unwrap();
        sleep(LONG).await;

        cluster.kill(follower).await;
        cluster.start(follower, old);
        sleep(LONG).await;
        assert_eq!(cluster.sum(follower).await, 6);

        cluster.kill(leader).await;
        assert_eq!(cluster.node(cluster.leader().await).write(1).await, Ok(7));
    }
}

#[tokio::test(start_paused = true)]
async fn an_old_copy_does_not_apply_its_uncommitted_entries() {
    for uncommitted in [1, 5] {
        restore_a_deposed_leader(uncommitted, false).await;
        restore_a_deposed_leader(uncommitted, true).await;
    }
}

/// With `has_new_term`, the copy is taken after the node has heard of its successor, but before
/// that one has replaced its `uncommitted` entries.
async fn restore_a_deposed_leader(uncommitted: usize, has_new_term: bool) {
    let (mut cluster, stores, [deposed, second, third]) = settled().await;
    cluster.kill(second).await;
    cluster.kill(third).await;
    let writes = join_all((0..uncommitted).map(|_| cluster.node(deposed).write(1000))).await;
    assert_eq!(writes, vec![Err(WriteError::Unknown); uncommitted]);
    cluster.kill(deposed).await;
    let store = &stores[deposed.0 as usize];
    let old = copy_of(store);

    for id in [second, third] {
        cluster.start(id, stores[id.0 as usize].clone());
    }
    assert_eq!(cluster.node(cluster.leader().await).write(1).await, Ok(6));
    cluster.start(deposed, store.clone());
    sleep(LONG).await;
    cluster.kill(deposed).await;

    if has_new_term {
        let records = store.replay().map(Result::unwrap);
        let newest = records.filter(|record| matches!(record, Record::HardState(_))).last();
        old.append(WriteId(1), newest.unwrap()).unwrap();
    }
    cluster.start(deposed, old);
    sleep(LONG).await;
    assert_eq!(cluster.sum(deposed).await, 6);
}

/// Begins the cluster again on the emptied storages of `ids`, and writes other commands.
async fn begin_again(cluster: &mut Cluster, ids: [NodeId; 2]) {
    for id in ids {
        cluster.start(id, MemoryStore::new());
    }
    assert_eq!(cluster.node(cluster.leader().await).write(7).await, Ok(7));
}

#[tokio::test(start_paused = true)]
async fn an_intact_node_never_serves_another_history_than_an_emptied_majority() {
    for has_snapshot in [false, true] {
        let (mut cluster, stores, [leader, second, intact]) = settled().await;
        for _ in 0..if has_snapshot { 50 } else { 0 } {
            cluster.node(leader).write(1).await.unwrap();
        }
        sleep(LONG).await;
        for id in IDS {
            cluster.kill(id).await;
        }

        begin_again(&mut cluster, [leader, second]).await;
        cluster.start(intact, stores[intact.0 as usize].clone());
        sleep(LONG).await;

        // After a restart, only a snapshot shows that entries were committed.
        if has_snapshot {
            let task = cluster.nodes[intact.0 as usize].take().unwrap().task;
            let stopped = timeout(LONG, task).await.unwrap().unwrap();
            assert!(matches!(stopped, Err(StopError::Forked { .. })), "{stopped:?}");
        } else {
            assert_eq!(cluster.sum(intact).await, 7);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn no_change_makes_a_founder_necessary_that_has_never_started() {
    let mut cluster = Cluster::new();
    for id in [NodeId(0), NodeId(1)] {
        cluster.start(id, MemoryStore::new());
    }
    let leader = cluster.leader().await;
    cluster.node(leader).write(5).await.unwrap();

    let remove = |id| {
        cluster.node(leader).with(move |raft, now| raft.change_membership(now, Change::Remove(id)))
    };
    let follower = NodeId(1 - leader.0);
    assert!(matches!(remove(follower).await, Ok(Err(ChangeError::NotCaughtUp { .. }))));
    assert!(matches!(remove(NodeId(2)).await, Ok(Ok(_))));
}

#[tokio::test(start_paused = true)]
async fn an_added_node_can_vote_as_soon_as_it_is_needed() {
    let store = MemoryStore::new();
    let mut cluster = Cluster { members: Membership::of([NodeId(0)]), ..Cluster::new() };
    cluster.start(NodeId(0), store.clone());
    cluster.start(NodeId(1), MemoryStore::new());
    let founder = cluster.node(cluster.leader().await);
    founder.write(5).await.unwrap();

    let add = |raft: &mut Raft, now| raft.change_membership(now, Change::Add(NodeId(1)));
    founder.with(add).await.unwrap().unwrap();
    while !founder.with(|raft, _| raft.membership().is_voter(NodeId(1))).await.unwrap() {
        sleep(Duration::from_millis(1)).await;
    }
    cluster.kill(NodeId(0)).await;
    cluster.start(NodeId(0), store);
    assert_eq!(cluster.node(cluster.leader().await).write(1).await, Ok(6));
}

#[tokio::test(start_paused = true)]
async fn a_storage_of_another_node_or_cluster_is_refused() {
    let (mut cluster, stores, _) = settled().await;
    for id in IDS {
        cluster.kill(id).await;
    }

    let id = NodeId(0);
    let wrong = [
        NodeConfig::new("sums", NodeId(1), IDS),
        NodeConfig::new("staging", id, IDS),
        NodeConfig::new("sums", id, [id]),
    ];
    for config in wrong {
        let refused = cluster.try_start(config, stores[0].clone());
        assert!(matches!(refused, Err(OpenError::OtherOwner)), "{refused:?}");
    }
    cluster.try_start(NodeConfig::new("sums", id, IDS), stores[0].clone()).unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_node_of_another_cluster_is_ignored_and_counted() {
    let (mut cluster, _, [leader, replaced, _]) = settled().await;
    cluster.kill(replaced).await;
    cluster.name = "staging";
    cluster.start(replaced, MemoryStore::new());
    sleep(LONG).await;

    assert_eq!(cluster.status(replaced).await.last_index, Index::ZERO);
    for id in [leader, replaced] {
        assert!(cluster.node(id).foreign_frames().await.unwrap() > 0);
    }
    assert_eq!(cluster.sum(leader).await, 5);
}

/// The founders are stored in a hash, so their encoding must never change.
#[tokio::test(start_paused = true)]
async fn the_identity_keeps_its_bytes() {
    let mut cluster = Cluster::new();
    let store = MemoryStore::new();
    cluster.start(NodeId(0), store.clone());
    let (_, frame) = cluster.channels[1].1.recv().await.unwrap();
    let generation = store.replay().filter_map(|record| match record.unwrap() {
        Record::HardState(state) => Some(state.generation),
        _ => None,
    });
    assert!(frame.ends_with(&[0x75, 0xd4, 0x9e, 0x7f]), "{frame:?}");
    assert_eq!(generation.last(), Some(0x4461_0ff6_0000_0001));
}

#[tokio::test(start_paused = true)]
async fn a_cluster_grows_from_one_founder() {
    let mut cluster = in_memory(Membership::of([NodeId(0)]));
    let founder = cluster.node(cluster.leader().await);
    founder.write(5).await.unwrap();
    for id in [NodeId(1), NodeId(2)] {
        let add = move |raft: &mut Raft, now| raft.change_membership(now, Change::Add(id));
        founder.with(add).await.unwrap().unwrap();
        sleep(LONG).await;
    }

    cluster.kill(NodeId(0)).await;
    assert_eq!(cluster.node(cluster.leader().await).write(1).await, Ok(6));
}

#[test]
fn settings_that_cannot_work_are_refused() {
    let mistakes: [fn(&mut NodeConfig); 4] = [
        |config| config.name.clear(),
        |config| config.founders = Membership::default(),
        |config| config.max_writes = 0,
        |config| config.raft.election_timeout.end = Duration::MAX,
    ];
    let cluster = Cluster::new();
    for mistake in mistakes {
        let mut config = cluster.config(NodeId(0));
        mistake(&mut config);
        let refused = cluster.try_start(config, MemoryStore::new());
        assert!(matches!(refused, Err(OpenError::Restore(_))), "{refused:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_query_that_panics_leaves_the_node_running() {
    let (cluster, _, [leader, ..]) = settled().await;
    let node = cluster.node(leader).clone();
    let reading = tokio::spawn(async move { node.read(|sum| assert_eq!(*sum, 0)).await });
    assert!(reading.await.unwrap_err().is_panic());
    assert_eq!(cluster.sum(leader).await, 5);
}

#[cfg(unix)]
#[tokio::test]
async fn a_node_stops_once_its_directory_is_deleted() {
    let data = tempfile::tempdir().unwrap();
    let (store, _) = RaftStore::open(data.path(), quorate_wal::Config::default()).unwrap();
    let mut cluster = Cluster { members: Membership::of([NodeId(0)]), ..Cluster::new() };
    cluster.start(NodeId(0), store);
    let node = cluster.node(cluster.leader().await).clone();
    node.write(5).await.unwrap();

    data.close().unwrap();
    assert_eq!(timeout(LONG, node.write(1)).await, Ok(Err(WriteError::Unknown)));
    let stopped = cluster.nodes[0].take().unwrap().task.await.unwrap().unwrap_err();
    assert!(format!("{stopped:?}").contains("was deleted"), "{stopped:?}");
}

/// Nodes start late, and crash from the first moment on. One of them loses its storage.
#[tokio::test(start_paused = true)]
async fn no_write_is_lost_among_crashes_and_an_emptied_storage() {
    for seed in 0..25 {
        let mut random = SplitMix64::new(seed);
        let mut stores = IDS.map(|_| MemoryStore::new());
        let mut cluster = Cluster::new();
        let mut acknowledged = 0;
        let mut has_emptied = false;

        for _ in 0..60 {
            let id = NodeId(random.below(3));
            let slot = id.0 as usize;
            // Empty logs can elect each other, which the manual lists as a limit.
            let have_entries = stores.iter().all(has_entries);
            cluster.seed = random.next_u64() >> 1;

            match random.below(5) {
                _ if !cluster.is_running(id) => cluster.start(id, stores[slot].clone()),
                0 => cluster.kill(id).await,
                1 if have_entries && !has_emptied => {
                    cluster.kill(id).await;
                    stores[slot] = MemoryStore::new();
                    has_emptied = true;
                }
                _ => {
                    if let Ok(sum) = cluster.node(id).write(1).await {
                        assert!(acknowledged < sum, "seed {seed}");
                        acknowledged = sum;
                    }
                }
            }
            sleep(Duration::from_millis(random.below(700))).await;
        }

        for id in IDS {
            if !cluster.is_running(id) {
                cluster.start(id, stores[id.0 as usize].clone());
            }
        }
        sleep(LONG).await;
        let sum = cluster.sum(NodeId(0)).await;
        assert!(acknowledged <= sum, "seed {seed}");
        for id in IDS {
            assert_eq!(cluster.sum(id).await, sum, "seed {seed}");
            assert!(!cluster.status(id).await.is_log_lost, "seed {seed}");
        }
        for id in IDS {
            cluster.kill(id).await;
        }
    }
}

fn has_entries(store: &MemoryStore) -> bool {
    store.replay().any(|record| matches!(record, Ok(Record::Entries(_))))
}
