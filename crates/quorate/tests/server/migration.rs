//! The directories of standalone handles of release 0.1. `cargo xtask compat stored` opens real
//! ones.

use std::fs;
use std::path::Path;

use futures::future::join_all;
use quorate::crdt::{OrSet, Replicated};
use quorate::{Host, Node};
use quorate_harness::{copy_directory, wait_async};

use crate::site::{Site, Words, stop_all, until, words, write};

/// Leaves only the files of the part `main`, in the directory itself.
fn make_standalone(directory: &Path) {
    let part = directory.with_extension("part");
    fs::rename(directory.join("main"), &part).unwrap();
    fs::remove_dir_all(directory).unwrap();
    fs::rename(&part, directory).unwrap();
    fs::remove_file(directory.join("PART")).unwrap();
}

fn is_migrated(directory: &Path) -> bool {
    directory.join("_host/host.catalog").exists() || directory.join("PART").exists()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_majority_of_old_nodes_continues_without_init_and_admits_the_others() {
    let site = Site::new();
    let nodes = site.start_three::<Words>().await;
    write(&nodes[0], "old").await;
    let identity = nodes[0].summary().identity.unwrap();
    assert_eq!([words(&nodes[1]).await, words(&nodes[2]).await], ["old"; 2]);
    stop_all(&nodes).await;
    for id in 1..=3 {
        make_standalone(&site.path(id));
    }

    // An empty host is no part of a majority.
    fs::rename(site.path(1), site.path("unmounted")).unwrap();
    let empty = site.start::<Words>(1).await;
    let third = site.start::<Words>(3).await;
    until(&third, |status| status.to_string().contains("stop all hosts")).await;
    assert!(!is_migrated(&site.path(3)));
    empty.stop().await;
    site.empty(1);
    fs::rename(site.path("unmounted"), site.path(1)).unwrap();

    let second = site.start::<Words>(2).await;
    write(&second, "new").await;
    assert!(is_migrated(&site.path(3)));

    let late = Host::start(site.config(1)).await.unwrap();
    let first = Node::<Words>::on(&late, "main").await.unwrap();
    assert_eq!(words(&first).await, "old new");
    assert_eq!(late.status().await.identity, Some(identity.0));
}

#[tokio::test(flavor = "multi_thread")]
async fn old_crdts_agree_on_one_identity_and_keep_their_values() {
    let site = Site::new();
    let start = async |id| Replicated::start(site.config(id)).await.unwrap();
    let count = async |node: &Replicated| node.value::<OrSet<u64>>("set").read(OrSet::len).await;

    let nodes = join_all([1, 2, 3].map(start)).await;
    nodes[0].value::<OrSet<u64>>("set").write(|set| set.add(1)).await.unwrap();
    for (id, node) in (1..).zip(&nodes) {
        wait_async::until(async || count(node).await == Ok(1)).await;
        if id > 1 {
            node.stop().await;
        }
    }
    nodes[0].stop().await;
    for id in 1..=3 {
        make_standalone(&site.path(id));
    }
    copy_directory(&site.path(3), &site.path("other")).unwrap();

    let nodes = join_all([3, 2, 1].map(start)).await;
    nodes[0].value::<OrSet<u64>>("set").write(|set| set.add(2)).await.unwrap();
    for node in &nodes {
        wait_async::until(async || count(node).await == Ok(2)).await;
    }

    // Nothing shows that a second old directory of n3 is from this cluster.
    nodes[0].stop().await;
    site.empty(3);
    fs::rename(site.path("other"), site.path(3)).unwrap();
    let second = start(3).await;
    wait_async::until(async || second.status().to_string().contains("has admitted another")).await;
    assert!(!is_migrated(&site.path(3)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_majority_of_superseded_directories_founds_no_second_cluster() {
    let site = Site::new();
    let start = async |id| Replicated::start(site.config(id)).await.unwrap();
    let copy = |id| site.path(format!("copy of {id}"));
    let run_once = async || {
        let nodes = join_all([1, 2, 3].map(start)).await;
        for node in &nodes {
            node.ready().await.unwrap();
        }
        join_all(nodes.iter().map(Replicated::stop)).await;
    };

    run_once().await;
    for id in 1..=3 {
        make_standalone(&site.path(id));
        copy_directory(&site.path(id), &copy(id)).unwrap();
    }
    run_once().await;

    let _third = start(3).await;
    for id in [1, 2] {
        site.empty(id);
        fs::rename(copy(id), site.path(id)).unwrap();
    }
    for node in [start(2).await, start(1).await] {
        wait_async::until(async || node.status().to_string().contains("has admitted another"))
            .await;
    }
    assert!(!is_migrated(&site.path(1)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_with_data_copies_a_deleted_catalog_from_its_peers() {
    let site = Site::new();
    let nodes = site.start_three::<Words>().await;
    write(&nodes[2], "tea").await;
    nodes[2].stop().await;

    fs::remove_file(site.path(3).join("host.catalog")).unwrap();
    assert_eq!(words(&site.start::<Words>(3).await).await, "tea");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_survivor_of_an_old_cluster_can_be_recovered() {
    let site = Site::new();
    let nodes = site.start_three::<Words>().await;
    write(&nodes[1], "old").await;
    stop_all(&nodes).await;
    make_standalone(&site.path(2));

    let config = site.config(2);
    Host::builder(config.clone()).recover(Some(config.node), &[]).unwrap();
    assert_eq!(words(&site.start(2).await).await, "old");
}

#[tokio::test]
async fn the_old_directory_of_another_node_is_refused_and_stays_as_it_is() {
    let site = Site::new();
    let alone = site.config_among(1, &[1]);
    Node::<Words>::start(alone.clone()).await.unwrap().stop().await;
    make_standalone(&alone.data);

    let mut other = site.config_among(2, &[2]);
    other.data.clone_from(&alone.data);
    let refusal = Node::<Words>::start(other).await.unwrap_err().to_string();
    assert!(refusal.contains("has the data of n1"), "{refusal}");
    assert!(!alone.data.join("_host").exists());
}
