//! The program and the settings of a `Node`, used for a sharded cluster.

use std::fs;

use quorate::{ClientConfig, ClientError, Config, StopError};
use quorate_redb::Redb;
use quorate_shards::{Client, Layout, Shards};

use crate::certs::tls;
use crate::site::{Ran, Site, Words};

#[tokio::test(flavor = "multi_thread")]
async fn a_sharded_cluster_with_tls_is_changed_shown_and_measured() {
    let site = Site::new();
    site.succeed("certs --domain poll.example --nodes 1,2 --out c").await;
    for right in ["reader", "admin"] {
        let addresses = format!("addresses = {:?}\n", [site.client(1), site.client(2)]);
        fs::write(site.path(&format!("{right}.toml")), addresses + &tls(right)).unwrap();
    }
    let first = start(&site, 1, "zone = \"east\"\nreplace_after = \"1h\"").await;
    let second = start(&site, 2, "max_range_bytes = \"1 MiB\"").await;
    site.init(1).await;

    let client = |file| Client::<Words>::new(ClientConfig::from_file(site.path(file)).unwrap());
    client("admin.toml").unwrap().write("key", "tea".to_owned()).await.unwrap();
    let refused = client("reader.toml").unwrap().write("key", "tea".to_owned()).await;
    assert!(matches!(refused, Err(ClientError::Forbidden { .. })), "{refused:?}");
    site.fail("status --timeout 2s", "TLS").await;

    site.fail(&format!("add 2 {} --config reader.toml", site.peer(2)), "`admin`").await;
    let added = site.succeed(&format!("add 2 {} --config admin.toml", site.peer(2))).await;
    assert!(added.contains("n2 is a member"), "{added}");
    let is_spread = |ran: &Ran| {
        let has_row = |node| ran.text().lines().any(|line| counts(line) == [node, "4", "0", "2"]);
        ran.code == Some(0) && has_row("n1") && has_row("n2")
    };
    site.until("status --config reader.toml", is_spread).await;
    site.until("health --config reader.toml", |ran| ran.code == Some(0)).await;
    let metrics = first.metrics().await.unwrap();
    for sample in ["quorate_ranges 4", "quorate_replicas 2", "quorate_degraded_ranges 0"] {
        assert!(metrics.lines().any(|line| line == sample), "{metrics}");
    }
    assert!(metrics.contains(r#"quorate_requests_total{kind="write",outcome="ok"} 1"#));
    assert!(!metrics.contains("quorate_apply_duration_seconds_count 0"), "{metrics}");
    let (_, rules) = include_str!("../../../examples/deploy/alerts.yml")
        .split_once("name: quorate-shards")
        .unwrap();
    for name in rules.split_whitespace().filter(|word| word.starts_with("quorate_")) {
        assert!(metrics.contains(&format!("\n{name} ")), "{name}");
    }

    site.fail("skip 5 --range 2 --config reader.toml", "`admin`").await;
    site.fail("transfer 2 --config admin.toml", "a sharded cluster has no").await;
    site.succeed("remove 2 --config admin.toml").await;
    assert!(matches!(second.stopped().await, Err(StopError::Removed)));
    assert_eq!(first.status().await.unwrap().shards.unwrap().replicas, 4);
    first.stop().await;
}

async fn start(site: &Site, node: usize, settings: &str) -> Shards<Words> {
    let path = site.path(&format!("n{node}.toml"));
    let text = format!("{settings}\n{}", fs::read_to_string(&path).unwrap());
    fs::write(&path, text + &tls(&format!("n{node}"))).unwrap();
    let layout = Layout::hashed(4).with_replicas(1);
    Shards::start(Config::from_file(path).unwrap(), layout, Redb::new()).await.unwrap()
}

/// Returns the node of a row, and its numbers of ranges, changing ranges and replicas.
fn counts(row: &str) -> Vec<&str> {
    row.split_whitespace().take(4).collect()
}
