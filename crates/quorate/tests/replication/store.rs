//! Stores. The stories about directories run in real time.

use std::time::Duration;

use futures::future::join_all;
use quorate::host::Config;
use quorate::replication::Store;
use quorate::{Host, NodeId};
use quorate_harness::wait_async::{ends, until};
use quorate_harness::{Site, copy_directory};
use quorate_replication::Copies::{All, One, Quorum};
use quorate_replication::leaderless::{Failed, Refused};

use crate::hosts::simulate;
use crate::replication::node_config;
use crate::replication::store_members::bare::Bare;

#[tokio::test]
async fn a_store_survives_a_stopped_node_a_lost_directory_and_a_restart() {
    let site = Site::new();
    let mut stores = start_three(&site).await;
    let long = vec![7; 1 << 20];
    stores[0].put("gone", "red", All).await.unwrap();
    stores.remove(2).stop().await;
    stores[0].put("long", &long, Quorum).await.unwrap();
    stores[1].delete("gone", Quorum).await.unwrap();
    join_all(stores.iter().map(Store::stop)).await;

    site.empty(1);
    let stores = start_three(&site).await;
    stores[1].stop().await;
    assert_eq!(stores[1].get("long", One).await, Err(Failed::Stopped));
    assert_eq!(stores[1].ready().await, Err(Failed::Stopped));
    assert_eq!(stores[2].get("gone", Quorum).await.unwrap().value(), None);
    let found = stores[2].get("long", Quorum).await.unwrap();
    assert!(found.values == [long]);
    stores[0].replace("long", Some("short".into()), found.seen, Quorum).await.unwrap();
    assert_eq!(stores[2].scan(None, 9).await.unwrap(), [("long".into(), vec!["short".into()])]);
    assert_eq!(stores[2].scan(Some(b"long"), 9).await.unwrap(), []);
}

#[test]
fn requests_above_the_limit_wait_in_their_order() {
    simulate(async |_, [host]| {
        let store = Store::on_with(&host, "store", |it| it.max_requests = 3).await.unwrap();
        let outcomes = join_all((0..100).map(|it| store.put("k", [it], One))).await;
        assert!(outcomes.iter().all(Result::is_ok));
        assert_eq!(store.get("k", One).await.unwrap().values, [&[99][..]]);
    });
}

#[tokio::test]
async fn a_new_replica_names_the_peers_for_which_it_waits() {
    let site = Site::new();
    let _of_another_store = Bare::start(node_config(&site, 2, &[1, 2]), &[2]).await;
    let store = Store::start_with(node_config(&site, 1, &[1, 2]), |settings| {
        settings.request_timeout = Duration::from_millis(200);
        settings.max_requests = 1;
    });
    let store = store.await.unwrap();
    // This also waits for the founding, which would wake the puts in any order.
    assert_eq!(store.scan(None, 1).await, Err(Refused::Refilling.into()));
    // One timeout after the other would take 200 s.
    let outcomes = ends(join_all((0..1000).map(|_| store.put("k", "v", One)))).await;
    assert_eq!(outcomes[0], Err(Refused::Refilling.into()));
    assert!(store.status().await.unwrap().to_string().starts_with("refilling, waits for n2"));
    drop(store);
    let with_other_peers = Store::start(node_config(&site, 1, &[1])).await.unwrap();
    assert_eq!(with_other_peers.members(), [NodeId(1), NodeId(2)].into());
}

#[tokio::test]
async fn a_restored_directory_is_refilled_and_sets_deleted_values_aside() {
    let site = Site::new();
    let mut config = node_config(&site, 3, &[1, 2, 3]);
    let backup = node_config(&site, 4, &[]).data;
    for key in ["k", "deleted"] {
        start_three(&site).await[0].put(key, "old", All).await.unwrap();
    }
    copy_directory(&config.data, &backup).unwrap();
    let mut stores = start_three(&site).await;
    stores[2].put("k", "new", All).await.unwrap();
    stores[2].delete("deleted", All).await.unwrap();
    for store in &stores {
        until(async || store.status().await.unwrap().store.tombstones == 0).await;
    }
    stores.truncate(2);

    // On a busy machine, the peers may allow the refill only at a later start.
    config.data = backup;
    until(async || start(config.clone()).await.status().await.unwrap().stats.rollbacks > 0).await;
    let restored = start(config).await;
    assert_eq!(restored.get("k", One).await.unwrap().values, ["new"]);
    assert_eq!(restored.get("deleted", All).await.unwrap().value(), None);

    assert_eq!(restored.set_aside().await.unwrap(), [("deleted".into(), vec!["old".into()])]);
    let warns = async || restored.status().await.unwrap().to_string().contains("discard_set_aside");
    until(warns).await;
    restored.discard_set_aside().await.unwrap();
    assert!(!warns().await);
}

#[tokio::test]
async fn two_restored_directories_keep_their_writes_as_siblings() {
    let site = Site::new();
    let mut configs = [1, 2].map(|id| node_config(&site, id, &[1, 2, 3]));
    start_three(&site).await[0].put("k", "old", All).await.unwrap();
    for config in &mut configs {
        let backup = config.data.with_extension("backup");
        copy_directory(&config.data, &backup).unwrap();
        config.data = backup;
    }
    start_three(&site).await[0].put("k", "lost", All).await.unwrap();

    let restored = join_all(configs.clone().map(start)).await;
    for key in ["k", "added"] {
        restored[0].put(key, "new", Quorum).await.unwrap();
    }
    let witness = start(node_config(&site, 3, &[1, 2, 3])).await;
    for store in &restored {
        until(async || store.ready().await == Err(Refused::Outdated.into())).await;
    }
    join_all(restored.iter().map(Store::stop)).await;

    for config in &configs {
        Host::builder(config.clone()).recover(None, &[]).unwrap();
    }
    let _restored = join_all(configs.map(start)).await;
    assert_eq!(text(&witness.get("k", All).await.unwrap()), "lost new");
    assert_eq!(text(&witness.get("added", All).await.unwrap()), "new");
}

#[tokio::test]
async fn a_record_of_a_newer_format_fails_the_start() {
    let site = Site::new();
    let config = node_config(&site, 1, &[1]);
    let store = start(config.clone()).await;
    store.put("k", "v", One).await.unwrap();
    store.stop().await;
    let directory = quorate_wal::Directory::new(config.data.join("main")).unwrap();
    let (wal, _) = quorate_wal::Wal::open_on(directory, quorate_wal::Config::default()).unwrap();
    drop(wal.append("\x02").unwrap());
    wal.close().unwrap();
    let error = Store::start(config).await.unwrap_err();
    assert!(format!("{error:?}").contains(r#"field: "format", found: 2"#), "{error:?}");
}

async fn start_three(site: &Site) -> Vec<Store> {
    let stores = join_all([1, 2, 3].map(|id| start(node_config(site, id, &[1, 2, 3])))).await;
    for store in &stores {
        ends(store.ready()).await.unwrap();
    }
    stores
}

async fn start(config: Config) -> Store {
    let store = Store::start_with(config, |settings| {
        settings.request_timeout = Duration::from_secs(30);
        settings.max_requests = 3;
        settings.exchange_interval = Duration::from_millis(200);
        settings.tombstone_age = Duration::ZERO;
    });
    store.await.unwrap()
}

fn text(found: &quorate::replication::leaderless::Found) -> String {
    let mut values: Vec<_> = found.values.iter().map(|it| String::from_utf8_lossy(it)).collect();
    values.sort();
    values.join(" ")
}
