//! Leaderless Replication: a read sees an acknowledged write if R + W > N, and may miss it
//! otherwise. Concurrent writes are kept as siblings.
//!
//! Each round is the worst case: only the first W replicas run during the write, and only the last
//! R replicas during the read.
//!
//! Run with `cargo example replication_quorums`.
//!
//! To use this example outside the repository, add the dependency `quorate-harness`.

use futures::future::{join_all, try_join_all};
use quorate::NodeId;
use quorate::host::Config;
use quorate::replication::Store;
use quorate_harness::Ports;
use quorate_replication::Copies;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

#[tokio::main]
async fn main() -> Result {
    let root = tempfile::tempdir()?;
    let ports = Ports::reserve(N)?;
    let peers: Vec<_> = (1..).map(NodeId).zip(ports.addresses().iter().copied()).collect();
    let config = |id: NodeId| Config::new(id, root.path().join(id.to_string()), peers.clone());
    let configs: Vec<_> = peers.iter().map(|(id, _)| config(*id)).collect();

    println!("N = {N} replicas hold `old`, and a write of `new` is acknowledged");
    for writes in 1..=N {
        write(&configs, "old").await?;
        write(&configs[..writes], "new").await?;
        for reads in 1..=N {
            let value = read(&configs[N - reads..]).await?;
            let overlaps = reads + writes > N;
            let relation = if overlaps { "> " } else { "<=" };
            println!("  W = {writes}, R = {reads}: R + W {relation} N, the read sees `{value}`");
            assert_eq!(value == "new", overlaps);
        }
    }

    let stores = start(&configs).await?;
    merge_siblings(&stores[0], &stores[1]).await?;
    stop(&stores).await;
    Ok(())
}

/// Runs only these replicas, and writes to all of them.
async fn write(replicas: &[Config], value: &str) -> Result {
    let stores = start(replicas).await?;
    stores[0].put("key", value, Copies::Number(replicas.len())).await?;
    stop(&stores).await;
    Ok(())
}

/// Runs only these replicas, and reads from all of them.
async fn read(replicas: &[Config]) -> Result<String> {
    let stores = start(replicas).await?;
    let found = stores[stores.len() - 1].get("key", Copies::Number(replicas.len())).await?;
    stop(&stores).await;
    Ok(String::from_utf8(found.values.concat())?)
}

async fn merge_siblings(n1: &Store, n2: &Store) -> Result {
    // book: leaderless-replication
    n1.put("cart:7", "", Copies::Quorum).await?;
    let empty = n2.get("cart:7", Copies::Quorum).await?;

    // Neither write has seen the other, so both values stay.
    n1.replace("cart:7", Some("tea".into()), empty.seen.clone(), Copies::Quorum).await?;
    n2.replace("cart:7", Some("milk".into()), empty.seen, Copies::Quorum).await?;

    // The next writer merges the siblings, and replaces exactly what it has read.
    let mut cart = n1.get("cart:7", Copies::Quorum).await?;
    cart.values.sort();
    let merged = cart.values.join(&b',');
    n1.replace("cart:7", Some(merged.into()), cart.seen, Copies::Quorum).await?;
    assert_eq!(n2.get("cart:7", Copies::Quorum).await?.values, ["milk,tea"]);
    // book: end
    println!("concurrent writes left the siblings {:?}, and a third merged them", cart.values);
    Ok(())
}

async fn start(replicas: &[Config]) -> Result<Vec<Store>> {
    let stores = try_join_all(replicas.iter().cloned().map(Store::start)).await?;
    try_join_all(stores.iter().map(Store::ready)).await?;
    Ok(stores)
}

async fn stop(stores: &[Store]) {
    join_all(stores.iter().map(Store::stop)).await;
}

const N: usize = 3;
