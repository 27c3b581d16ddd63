//! Read Replicas and Distributed Cache: two ways to take reads off a primary. A client reads its
//! own write at a replica. A sharded cache follows the log, and refuses a price that has changed.
//!
//! Run with `cargo example replication_readers`.
//!
//! To use this example outside the repository, add the dependency `quorate-harness`.

use std::collections::BTreeMap;
use std::error::Error;

use quorate::NodeId;
use quorate::host::Config;
use quorate::replication::Replica;
use quorate_harness::Ports;
use quorate_partitioning::{Node, Placement as _, Ring};
use quorate_replication::Copies;
use quorate_replication::primary::Index;
use serde::{Deserialize, Serialize};

type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;

#[tokio::main]
async fn main() -> Result {
    let root = tempfile::tempdir()?;
    let ports = Ports::reserve(3)?;
    let peers: Vec<_> = (1..).map(NodeId).zip(ports.addresses().iter().copied()).collect();
    let mut backups = Vec::new();
    for (id, _) in &peers {
        let config = Config::new(*id, root.path().join(id.to_string()), peers.clone());
        backups.push(Replica::start(config).await?);
    }
    let NodeId(id) = backups[0].primary().await?;
    let primary = backups.remove(usize::try_from(id)? - 1);

    let mut replica = Prices { log: backups[0].clone(), applied: Index(0), all: BTreeMap::new() };
    let written = set_price(&primary, "tea", 10).await?;
    let old = replica.read("tea", written).await?;
    println!("the replica has the price {} at index {}", old.price, old.index);
    assert_eq!(old.price, 10);

    // Every caller computes the same owner for a product.
    let ring = Ring::hashed(160).nodes((1..=3_u64).map(Node::new)).build()?;
    let mut shards: BTreeMap<_, _> = (1..=3).map(|id| (NodeId(id), Shard::default())).collect();
    let owner = ring.preference_list(b"tea", 1)[0];

    // The price changes while the old one is on its way to the cache.
    let written = set_price(&primary, "tea", 12).await?;
    for entry in &backups[1].read(written).await? {
        let change: Change = serde_json::from_slice(&entry.data)?;
        for shard in shards.values_mut() {
            shard.invalidate(&change.product, entry.index);
        }
    }
    let shard = shards.get_mut(&owner).ok_or("the owner has no shard")?;
    shard.fill("tea", old);
    assert!(!shard.prices.contains_key("tea"));
    shard.fill("tea", replica.read("tea", written).await?);
    println!("the cache {owner} refuses {}, and keeps {}", old.price, shard.prices["tea"]);
    assert_eq!(shard.prices["tea"], 12);

    primary.stop().await;
    for backup in backups {
        backup.stop().await;
    }
    Ok(())
}

/// An entry of the log.
#[derive(Deserialize, Serialize)]
struct Change {
    product: String,
    price: u32,
}

/// A price, and the index of the log up to which it is current.
#[derive(Clone, Copy)]
struct Reading {
    price: u32,
    index: Index,
}

/// Returns the index of the write, which the client passes with its later reads.
async fn set_price(primary: &Replica, product: &str, price: u32) -> Result<Index> {
    let change = serde_json::to_vec(&Change { product: product.to_owned(), price })?;
    Ok(primary.append(change.into(), Copies::All).await?.index)
}

/// The state of a read replica.
struct Prices {
    log: Replica,
    applied: Index,
    all: BTreeMap<String, u32>,
}

impl Prices {
    // book: read-replicas
    /// `written` is the index that the append of the client's last write has returned.
    async fn read(&mut self, product: &str, written: Index) -> Result<Reading> {
        while self.applied < written {
            // Waits until this replica knows that the next entry is committed.
            for entry in &self.log.read(self.applied.next()).await? {
                let change: Change = serde_json::from_slice(&entry.data)?;
                self.all.insert(change.product, change.price);
                self.applied = entry.index;
            }
        }
        let price = *self.all.get(product).ok_or("no such product")?;
        Ok(Reading { price, index: self.applied })
    }
    // book: end
}

/// One node of the cache. A real one also limits its size.
#[derive(Default)]
struct Shard {
    prices: BTreeMap<String, u32>,
    changed_at: BTreeMap<String, Index>,
}

impl Shard {
    // book: distributed-cache
    /// Called for each entry of the log, in order.
    fn invalidate(&mut self, product: &str, index: Index) {
        self.prices.remove(product);
        self.changed_at.insert(product.to_owned(), index);
    }

    /// Called with the answer of the database after a miss.
    fn fill(&mut self, product: &str, reading: Reading) {
        // The invalidation of this reading has already passed, and will not come again.
        let is_stale = self.changed_at.get(product).is_some_and(|index| reading.index < *index);
        if !is_stale {
            self.prices.insert(product.to_owned(), reading.price);
        }
    }
    // book: end
}
