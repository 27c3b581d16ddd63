//! Counts the syncs of commits, and the work of scans.

use quorate_shards::transactions::{Isolation, Rows, Transactions};
use quorate_shards::{Client, KeyRange, Layout, Shards};

use super::virtual_cluster::VirtualCluster;
use super::{ACCOUNTS, HOUR, bound, cluster, fill, key, options, value};
use crate::cluster::run;

#[test]
fn a_commit_within_any_range_takes_one_sync() {
    let cluster = VirtualCluster::new(1, 1, Layout::ordered(), |it| it.max_range_bytes = 20_000);
    cluster.fill(0..ACCOUNTS);
    cluster.world.pass(10);
    let node = &cluster.nodes[&1];

    let syncs_of = |accounts: [u64; 2]| {
        cluster.world.run(async {
            // Another commit pays for the window of timestamps.
            fill(&node.db, 50..51).await;
            let before = syncs(&node.shards).await;
            let commit = node.db.transact(async |t| {
                t.get(key(100)).await?;
                accounts.iter().try_for_each(|account| t.put(key(*account), value(1)))
            });
            commit.await.unwrap();
            node.sleep(1).await;
            syncs(&node.shards).await - before
        })
    };
    assert_eq!(syncs_of([0, 1]), 1, "the range of the oracle");
    assert_eq!(syncs_of([198, 199]), 1, "another range");
    assert_eq!(syncs_of([0, 199]), 3, "two ranges");
}

#[test]
fn a_remote_client_commits_in_one_phase() {
    run(async {
        let cluster = cluster(1, Layout::hashed(1)).await;
        let mut options = options(HOUR);
        options.clock = bound();
        let db = Transactions::remote(Client::new(cluster.client_config()).unwrap(), options);

        // Two phases take at least two syncs. The first commits raise the version of the cluster.
        for _ in 0..2000 {
            let before = syncs(&cluster.nodes[&1]).await;
            fill(&db, 0..3).await;
            if syncs(&cluster.nodes[&1]).await == before + 1 {
                return;
            }
        }
        panic!("no commit has taken one sync");
    });
}

#[test]
fn a_commit_above_the_limit_of_a_command_takes_two_phases() {
    let cluster = VirtualCluster::new(1, 1, Layout::ordered(), |it| it.max_command_bytes = 4096);
    cluster.fill(0..1);
    cluster.fill(0..50);
    let total = cluster.nodes[&1].db.transact(async |t| super::total(t).await);
    assert_eq!(cluster.world.run(total), Ok(5000));
}

#[test]
fn a_scan_passes_deleted_keys_without_searches_and_only_once() {
    scan_after_deleting(2000);
}

#[test]
#[ignore = "campaign"]
fn a_scan_passes_50_000_deleted_keys_without_searches_and_only_once() {
    scan_after_deleting(50_000);
}

fn scan_after_deleting(count: u64) {
    let cluster = VirtualCluster::new(1, 1, Layout::ordered(), |_| {});
    let db = &cluster.nodes[&1].db;
    cluster.fill(0..count);
    let deletion = db.transact(async |t| {
        t.put("live", "")?;
        (0..count).try_for_each(|account| t.delete(key(account)))
    });
    cluster.world.run(deletion).unwrap();
    cluster.world.pass(3);

    let work_to_find = |expected: &str| {
        cluster.world.run(async {
            let mut transaction = db.begin(Isolation::Serializable).await.unwrap();
            cluster.stores[&1].take_work();
            let page =
                transaction.scan(KeyRange { start: "a".into(), end: None }, 1).await.unwrap();
            assert_eq!(page.items[0].0, expected);
            cluster.stores[&1].take_work()
        })
    };
    let first = work_to_find("live");
    assert!(first.searches <= 4 && (count..3 * count).contains(&first.pairs), "{first:?}");
    let second = work_to_find("live");
    assert!(second.searches <= 2 && second.pairs == 1, "{second:?}");

    cluster.fill(1000..1001);
    let after_write = work_to_find(&key(1000));
    assert!(after_write.pairs <= 4, "{after_write:?}");
}

async fn syncs(shards: &Shards<Rows>) -> u64 {
    shards.status().await.unwrap().syncs
}
