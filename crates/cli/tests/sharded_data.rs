//! Backups, restores and recoveries of a sharded cluster.

use std::fs;

use quorate::{Config, Node, Query, StartError};
use quorate_redb::Redb;
use quorate_shards::{Layout, Shards};
use serde::{Deserialize, Serialize};

use crate::site::{Site, Words};

#[tokio::test(flavor = "multi_thread")]
async fn a_sharded_backup_is_restored_only_whole_and_only_for_shards() {
    let site = Site::new();
    let nodes = filled(&site).await;
    let saved = site.run("backup saved --json").await.json();
    assert_eq!(site.run("verify saved --json").await.json(), saved);
    let piped = site.run("backup -").await.output;
    for node in nodes {
        node.stop().await;
    }

    site.write_settings(4, [4]);
    // The second one lacks exactly the last block.
    for missing in [1, 8, 100] {
        fs::write(site.path("cut"), &piped[..piped.len() - missing]).unwrap();
        site.fail("restore cut --config n4.toml", "truncated").await;
    }
    site.fail("restore saved --config n1.toml", "has data of `main`").await;
    assert_eq!(site.pipe("restore - --config n4.toml", piped).await.code, Some(0));
    let error = Node::<Words>::start(site.config(4)).await.unwrap_err();
    assert!(error.to_string().contains("has the data of a `shards`"), "{error}");

    let restored = start(site.config(4)).await.unwrap();
    check_keys(&restored).await;
    assert_ne!(saved["cluster"], restored.status().await.unwrap().identity.unwrap().to_string());
    restored.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn shards_refuse_the_backup_of_a_node() {
    let site = Site::new();
    let node = site.start_alone().await;
    site.succeed("backup saved").await;
    node.stop().await;

    site.write_settings(2, [2]);
    site.succeed("restore saved --config n2.toml").await;
    let error = start(site.config(2)).await.unwrap_err();
    assert!(error.to_string().contains("has the data of a `node`"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_stopped_survivor_of_three_recovers_after_a_confirmation() {
    let site = Site::new();
    lose_two(&site).await.stop().await;

    let asked = site.run("recover --config n3.toml").await;
    assert!(asked.code == Some(1) && asked.text().contains("All keys may lose"), "{asked:?}");
    assert!(!site.path("data3/main/RECOVERING").exists());
    site.succeed("recover --config n3.toml --confirm n3").await;

    let _survivor = start(site.config(3)).await.unwrap();
    check_keys(&start(site.config(1)).await.unwrap()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_running_survivor_of_three_recovers_after_a_confirmation() {
    let site = Site::new();
    let _survivor = lose_two(&site).await;
    let emptied = start(site.config(1)).await.unwrap();

    let recover = "recover --online --config client.toml";
    let lists_all = "may lose acknowledged writes:\n  hashes 0000000000000000 to ffffffffffffffff";
    site.until(&format!("{recover} --confirm yes"), |ran| ran.text().contains(lists_all)).await;
    let asked = site.run(&format!("{recover} --json")).await;
    assert_eq!(asked.code, Some(1));

    site.succeed(&format!("{recover} --confirm {}", asked.json()["code"].as_str().unwrap())).await;
    check_keys(&emptied).await;
    site.until(recover, |ran| ran.text().contains("nothing to recover")).await;
}

#[derive(Deserialize, Serialize)]
pub(crate) struct All;

impl Query<Words> for All {
    const NAME: &str = "all";
    type Answer = Vec<String>;

    fn run(self, words: &Words) -> Vec<String> {
        words.0.clone()
    }
}

/// Returns nodes 2 and 3 of a cluster of three. Each has all keys, because node 1 is down.
async fn filled(site: &Site) -> [Shards<Words>; 2] {
    let mut nodes = Vec::new();
    for node in 1..=3 {
        site.write_settings(node, 1..=3);
        nodes.push(start(site.config(node)).await.unwrap());
    }
    site.init(1).await;
    for node in &nodes {
        node.settle().await.unwrap();
    }
    nodes.remove(0).stop().await;

    let results = nodes[0].write_many((0..KEYS).map(|key| ([key], key.to_string()))).await;
    assert!(results.unwrap().iter().all(Result::is_ok));
    nodes.try_into().unwrap()
}

async fn lose_two(site: &Site) -> Shards<Words> {
    let [second, third] = filled(site).await;
    second.stop().await;
    for directory in ["data1", "data2"] {
        fs::remove_dir_all(site.path(directory)).unwrap();
    }
    third
}

async fn check_keys(node: &Shards<Words>) {
    for key in 0..KEYS {
        assert_eq!(node.read([key], All).await.unwrap(), [key.to_string()]);
    }
}

async fn start(config: Config) -> Result<Shards<Words>, StartError> {
    let node = Shards::start(config, Layout::hashed(4), Redb::new()).await?;
    node.serve::<All>();
    Ok(node)
}

const KEYS: u8 = 120;
