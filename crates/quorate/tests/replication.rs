//! Replicas. The stories about directories and members run in real time.

#[cfg(feature = "serde")]
mod authority;
mod key_compaction;
mod members;
#[path = "../../replication/tests/pairs.rs"]
mod pairs;
mod store;
mod store_members;

use std::fs;
use std::time::Duration;

use futures::future::join_all;
use quorate::host::{Config, RequestError, StartError};
use quorate::replication::{ReadError, Replica, ReplicaConfig, Store};
use quorate_harness::wait_async::{ends, until};
use quorate_harness::{Mount, Site};
use quorate_replication::primary::{Index, Role, Roles};
use quorate_replication::{Bytes, Certainty as _, Copies, NodeId};

#[tokio::test]
async fn a_log_survives_a_failover_a_lost_directory_and_a_restart() {
    let site = Site::new();
    let mut replicas = start_three(&site).await;
    let long: Bytes = (0..251).cycle().take(100_000).collect();
    let first = append(&replicas, long.clone()).await;
    replicas.remove(0).stop().await;
    let second = append(&replicas, Bytes::new()).await;

    site.empty(1);
    replicas.push(start(&site, 1).await);
    assert_eq!(read(&replicas[2], first).await, long);
    drop(replicas);
    for replica in &start_three(&site).await {
        assert_eq!(read(replica, first).await, long);
        assert_eq!(read(replica, second).await, "");
    }
}

#[tokio::test]
async fn appends_wait_for_the_primary_and_for_room_in_their_order() {
    let site = Site::new();
    let mut config = node_config(&site, 1, &[1]);
    config.max_requests = 20;
    let replica = Replica::start_with(config, |it| it.replica.max_appends = 3).await.unwrap();
    let appends = (0..200).map(|_| replica.append("a".into(), Copies::One));
    for (index, outcome) in (1..).zip(ends(join_all(appends)).await) {
        assert_eq!(outcome.unwrap().index, Index(index));
    }
    let error = replica.append("b".into(), Copies::All).await.unwrap_err();
    assert!(error.is_permanent(), "{error}");

    assert_eq!(replica.compact(Index(150)).await, Ok(Index(150)));
    let compacted = replica.read(Index(1)).await;
    assert!(matches!(compacted, Err(ReadError::Compacted { first: Index(150) })));
    let (waiting, ()) = tokio::join!(replica.read(Index(201)), replica.stop());
    assert!(matches!(waiting, Err(ReadError::Stopped)));
    assert!(replica.append("c".into(), Copies::One).await.unwrap_err().is_definite());

    // The handle of a stopped replica holds no lock.
    let again = Replica::start(node_config(&site, 1, &[1])).await.unwrap();
    assert_eq!(ends(again.read(Index(150))).await.unwrap().len(), 51);
}

#[tokio::test]
async fn an_operator_moves_the_primary_and_makes_a_witness() {
    let site = Site::new();
    let start = async |id| Replica::start(node_config(&site, id, &[1, 2, 3])).await.unwrap();
    let mut replicas = join_all([1, 2, 3].map(start)).await;
    append(&replicas, "a".into()).await;
    let is_refused = |outcome| matches!(outcome, Err(RequestError::Refused { .. }));
    replicas[2].stop().await;
    replicas[2] = start(3).await;
    assert!(is_refused(replicas[2].take_over().await));
    assert!(is_refused(replicas[1].set_replicas([2, 3].map(NodeId)).await));
    assert!(is_refused(replicas[1].set_replicas([1, 9].map(NodeId)).await));

    replicas[0].transfer(NodeId(2)).await.unwrap();
    let error = replicas[0].append("b".into(), Copies::One).await.unwrap_err();
    assert_eq!(error.primary(), Some(NodeId(2)));
    replicas[1].set_replicas([2, 3].map(NodeId)).await.unwrap();
    assert_eq!(replicas[1].append("b".into(), Copies::All).await.unwrap().copies, 2);
    assert!(matches!(ends(replicas[0].read(Index(2))).await, Err(ReadError::NotAReplica)));

    assert!(is_refused(replicas[1].set_replicas([1, 2].map(NodeId)).await), "n1 lacks the log");
    replicas[1].transfer(NodeId(3)).await.unwrap();
    until(async || replicas[0].primary().await == Ok(NodeId(3))).await;
}

#[tokio::test]
async fn the_directory_of_another_log_with_newer_roles_changes_nothing() {
    let other = Site::new();
    let replicas = start_three(&other).await;
    read(&replicas[2], append(&replicas, "other".into()).await).await;
    for _ in 0..10 {
        replicas[2].set_replicas([1, 2, 3].map(NodeId)).await.unwrap();
    }
    join_all(replicas.iter().map(Replica::stop)).await;

    // Without the hold, the last replica asks the register to let it continue alone.
    let site = Site::new();
    let start = |id| {
        Replica::start_with(node_config(&site, id, &[1, 2, 3]), |options| {
            quick(options);
            options.replica.holds_commits = false;
        })
    };
    let mut replicas = futures::future::try_join_all([1, 2, 3].map(start)).await.unwrap();
    let index = append(&replicas, "own".into()).await;
    read(&replicas[1], index).await;
    replicas.pop();
    let mut config = node_config(&site, 3, &[1, 2, 3]);
    config.data = node_config(&other, 3, &[]).data;
    // Without these files, the peers take the directory for a new one, and admit it.
    fs::remove_file(config.data.join("main/PEERS")).unwrap();
    fs::remove_file(config.data.join("main/HISTORY")).unwrap();
    let wrong = Replica::start_with(config, quick).await.unwrap();
    until(async || replicas[0].status().to_string().contains("another cluster")).await;
    append(&replicas, "later".into()).await;
    assert_eq!(read(&replicas[1], index).await, "own");
    assert_eq!(wrong.status().log.role, Role::Unassigned);

    // The wrong directory gives the register no majority.
    replicas.pop();
    until(async || replicas[0].status().to_string().contains("waits for the authority")).await;
}

#[tokio::test]
async fn a_former_directory_does_not_replace_the_entries_of_a_later_one() {
    let site = Site::new();
    let mut replicas = start_three(&site).await;
    let first = append(&replicas, "first".into()).await;
    read(&replicas[1], first).await;

    // n2 runs on a mistyped path for a while, and commits an entry without n3.
    replicas[1].stop().await;
    let mut mistyped = node_config(&site, 2, &[1, 2, 3]);
    mistyped.data.set_extension("mistyped");
    replicas[1] = Replica::start_with(mistyped, quick).await.unwrap();
    read(&replicas[1], first).await;
    until(async || replicas[2].status().host.connected.contains(&NodeId(2))).await;
    replicas.pop().unwrap().stop().await;
    let payment = append(&replicas, "payment".into()).await;
    drop(replicas);

    let [former, third] = [start(&site, 2).await, start(&site, 3).await];
    until(async || third.status().to_string().contains("n2: it has a former directory")).await;
    until(async || former.status().to_string().contains("rejects this directory")).await;
    former.stop().await;
    site.empty(2);
    let _others = [start(&site, 1).await, start(&site, 2).await];
    assert_eq!(read(&third, payment).await, "payment");
}

#[tokio::test]
async fn the_last_directory_restores_the_log_as_the_manual_says() {
    let site = Site::new();
    let replicas = start_three(&site).await;
    let index = append(&replicas, "a".into()).await;
    read(&replicas[2], index).await;
    join_all(replicas.iter().map(Replica::stop)).await;
    site.empty(1);
    site.empty(2);
    fs::remove_dir_all(node_config(&site, 3, &[]).data.join("main/roles")).unwrap();

    let replicas = start_three(&site).await;
    until(async || replicas[2].status().to_string().contains("call `take_over`")).await;
    assert_eq!(replicas[2].status().log.role, Role::Foreign);
    replicas[2].take_over().await.unwrap();
    assert_eq!(read(&replicas[0], index).await, "a");
}

#[tokio::test]
async fn a_recovery_continues_from_the_last_directory_and_replaces_no_working_log() {
    let site = Site::new();
    let recover = async || Replica::recover(node_config(&site, 3, &[1, 2, 3]), quick).await;
    assert!(matches!(recover().await, Err(StartError::NoData { .. })));

    let mut replicas = start_three(&site).await;
    read(&replicas[2], append(&replicas, "a".into()).await).await;
    replicas.pop().unwrap().stop().await;
    let missed = replicas[0].append("missed".into(), Copies::Quorum).await.unwrap().index;
    replicas.push(recover().await.unwrap());
    assert_eq!(read(&replicas[2], missed).await, "missed");

    join_all(replicas.iter().map(Replica::stop)).await;
    site.empty(1);
    site.empty(2);
    let replicas = [start(&site, 1).await, start(&site, 2).await, recover().await.unwrap()];
    assert_eq!(read(&replicas[0], missed).await, "missed");
}

#[tokio::test]
#[ignore = "campaign"]
async fn a_log_that_is_compacted_runs_on_disks_of_32_mib() {
    let site = Site::new();
    let mut disks = Vec::new();
    for id in 1..=3 {
        fs::create_dir_all(site.directory(id)).unwrap();
        let Some(disk) = Mount::new(&site.directory(id), 32) else { return };
        disks.push(disk);
    }

    // The log keeps 20 MB, which do not fit beside a dead segment of 16 MiB.
    let data = Bytes::from(vec![7; 200_000]);
    for _ in 0..2 {
        let replicas = start_three(&site).await;
        for _ in 0..300 {
            let last = append(&replicas, data.clone()).await;
            for replica in &replicas {
                assert_eq!(read(replica, last).await, data);
                replica.compact(Index(last.0.saturating_sub(100))).await.unwrap();
            }
        }
    }
}

#[tokio::test]
async fn wrong_settings_and_directories_are_refused() {
    let site = Site::new();
    let invalid =
        Replica::start_with(node_config(&site, 1, &[1]), |it| it.replica.min_in_sync = 0).await;
    assert!(matches!(invalid, Err(StartError::Invalid { .. })));
    assert!(!site.directory(1).join("main/NODE").exists());
    site.empty(1);
    let replicas = start_three(&site).await;
    append(&replicas, "a".into()).await;
    drop(replicas);
    let other_founders = |options: &mut ReplicaConfig| options.founders = [NodeId(1)].into();
    let alone = Replica::start_with(node_config(&site, 1, &[1]), other_founders).await;
    assert!(matches!(alone, Err(StartError::OtherOwner { .. })));
}

/// Another name would lock users out of their directories.
#[tokio::test]
async fn directories_keep_the_names_of_their_protocols() {
    let site = Site::new();
    let config = |id| node_config(&site, id, &[1, 2, 3]);
    start(&site, 1).await.stop().await;
    Store::start(config(2)).await.unwrap().stop().await;
    let authority = |_| std::future::pending::<Result<Roles, String>>();
    Replica::start_with_authority(config(3), quick, authority).await.unwrap().stop().await;
    for (id, name) in [(1, "replica-1-2-3"), (2, "store-1-2-3"), (3, "replica-with-authority")] {
        let owner = fs::read_to_string(config(id).data.join("main/NODE")).unwrap();
        assert_eq!(owner, format!("n{id} {name} default\n"));
    }
}

fn quick(options: &mut ReplicaConfig) {
    options.replica.heartbeat_interval = Duration::from_millis(100);
    options.replica.primary_timeout = Duration::from_secs(2);
    options.replica.max_lag = Duration::from_secs(4);
}

async fn start(site: &Site, id: u64) -> Replica {
    Replica::start_with(node_config(site, id, &[1, 2, 3]), quick).await.unwrap()
}

async fn start_three(site: &Site) -> Vec<Replica> {
    join_all([1, 2, 3].map(|id| start(site, id))).await
}

/// Tries the replicas in turn, as a client does.
async fn append(replicas: &[Replica], data: Bytes) -> Index {
    let mut turns = replicas.iter().cycle();
    let mut appended = None;
    until(async || {
        appended = turns.next().unwrap().append(data.clone(), Copies::All).await.ok();
        appended.is_some()
    })
    .await;
    appended.unwrap().index
}

async fn read(replica: &Replica, index: Index) -> Bytes {
    ends(replica.read(index)).await.unwrap()[0].data.clone()
}

/// Returns the settings of the node `id`, whose peers are `among`.
pub(crate) fn node_config(site: &Site, id: u64, among: &[u64]) -> Config {
    let peers = among.iter().map(|peer| (NodeId(*peer), site.address(*peer)));
    Config::new(NodeId(id), site.directory(id), peers)
}
