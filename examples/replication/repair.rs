//! Hinted Handoff, Read Repair and Merkle Trees: three ways in which a replica of a leaderless
//! store gets the writes that it lacks.
//!
//! Run with `cargo example replication_repair`.
//!
//! To use this example outside the repository, add the dependency `quorate-harness`.

use std::fs;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use quorate::NodeId;
use quorate::host::Config;
use quorate::replication::Store;
use quorate_harness::Ports;
use quorate_replication::Copies;
use tokio::time::sleep;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let root = tempfile::tempdir()?;
    let ports = Ports::reserve(3)?;
    let peers: Vec<_> = (1..).map(NodeId).zip(ports.addresses().iter().copied()).collect();
    let directory = |id: u64| root.path().join(id.to_string());
    let start = |id| Store::start(Config::new(NodeId(id), directory(id), peers.clone()));
    let n1 = start(1).await?;
    let n2 = start(2).await?;
    let n3 = start(3).await?;
    try_join_all([&n1, &n2, &n3].map(Store::ready)).await?;

    // book: hinted-handoff
    n3.stop().await;
    n1.put("color", "red", Copies::Quorum).await?;

    // A read with `Copies::One` asks no peer, so it repairs nothing.
    let n3 = start(3).await?;
    while n3.get("color", Copies::One).await?.values != ["red"] {
        sleep(Duration::from_millis(10)).await;
    }
    println!("hints sent by n1: {}", n1.status().await?.stats.hints_sent);
    // book: end

    // book: read-repair
    // n3 misses a write, and the hint is lost with the process of n1.
    n3.stop().await;
    n1.put("color", "blue", Copies::Quorum).await?;
    n1.stop().await;
    let n3 = start(3).await?;

    // The quorum read returns only after n3 has the value too.
    assert_eq!(n2.get("color", Copies::Quorum).await?.values, ["blue"]);
    assert_eq!(n3.get("color", Copies::One).await?.values, ["blue"]);
    // book: end
    println!("read repairs by n2: {}", n2.status().await?.stats.read_repairs);
    let n1 = start(1).await?;

    // book: merkle-trees
    // No hint names the keys of a lost disk.
    n3.stop().await;
    fs::remove_dir_all(directory(3))?;

    // An empty replica is ready once it has compared its tree with those of all others.
    let n3 = start(3).await?;
    n3.ready().await?;
    assert_eq!(n3.get("color", Copies::One).await?.values, ["blue"]);
    // book: end
    println!("keys copied to the emptied n3: {}", n3.status().await?.store.keys);

    join_all([&n1, &n2, &n3].map(Store::stop)).await;
    Ok(())
}
