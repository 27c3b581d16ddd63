//! The tasks that an operator performs alike for a `Node` and for `Shards`.

use quorate::{Config, Node};
use quorate_redb::Redb;
use quorate_shards::{Layout, Shards};

use crate::site::{Site, Words};

#[tokio::test(flavor = "multi_thread")]
async fn a_node_can_stop_only_while_the_others_are_a_healthy_majority() {
    let check = async |is_sharded| {
        let site = Site::of_three();
        let mut nodes: Vec<Box<dyn Send>> = Vec::new();
        for id in 1..=3 {
            let config = site.config(id);
            nodes.push(if is_sharded {
                Box::new(start(config).await)
            } else {
                Box::new(Node::<Words>::start(config).await.unwrap())
            });
        }
        site.init(1).await;
        site.until("health", |ran| ran.code == Some(0)).await;
        site.until("can-stop n2", |ran| ran.code == Some(0)).await;
        site.fail("can-stop 9", "n9 is not a member").await;
        if !is_sharded {
            site.fail("ranges", "no part is sharded").await;
        }

        nodes.pop();
        let ran = site.run("can-stop 2").await;
        assert!(ran.code == Some(1) && ran.text().starts_with("do not stop n2"), "{}", ran.text());
    };
    tokio::join!(check(false), check(true));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_tool_shows_the_key_of_a_halted_range_and_skips_its_command() {
    let site = Site::of_three();
    let mut nodes = Vec::new();
    for id in 1..=3 {
        nodes.push(start(site.config(id)).await);
    }
    site.init(1).await;
    nodes[0].write("room 7", "tea".to_owned()).await.unwrap();
    let has_size =
        |range: &serde_json::Value| range["bytes"].as_u64() > Some(0) && !range["leader"].is_null();
    site.until("ranges --json", |ran| ran.code == Some(0) && has_size(&ran.json()["ranges"][0]))
        .await;

    let operator = async {
        let listed =
            site.until("ranges", |ran| ran.text().matches("key \"room 7\"").count() == 3).await;
        assert_eq!(listed.code, Some(1));

        // The status names the command that ends the halt.
        let status = site.run("status").await.text();
        let command = status.split('`').find_map(|it| it.strip_prefix("quorate skip")).unwrap();
        site.run(&format!("skip{command}")).await;
    };
    let (poisoned, ()) = tokio::join!(nodes[0].write("room 7", "poison".to_owned()), operator);
    assert_eq!(poisoned, Err(quorate::ClientError::Unknown));
    nodes[1].write("room 7", "milk".to_owned()).await.unwrap();

    site.fail("skip 1 --range 2", "no replica of range 2 has halted").await;
    assert_eq!(site.run("skip 1").await.code, Some(2));
}

async fn start(config: Config) -> Shards<Words> {
    Shards::start(config, Layout::hashed(1), Redb::new()).await.unwrap()
}
