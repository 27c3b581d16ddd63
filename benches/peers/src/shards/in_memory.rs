//! The cost of sharding: `Shards` and `Node`, both with their state in memory.

use std::collections::HashMap;
use std::io;
use std::path::Path;

use bytes::Bytes;
use futures::future::{join_all, try_join_all};
use quorate::{Config, Node, NodeId, StateMachine};
use serde::{Deserialize, Serialize};

use super::load::{CLIENTS, VALUE, keys, runtime, time_clients, written_keys};
use super::memory::Memory;
use super::value::{self, Get};
use super::{Outcome, alternate, directory, ensure, medians, row};
use crate::node::cluster::free_addresses;
use crate::report::{Results, peer};

/// Runs the row for `Node`.
pub fn run(is_quick: bool) -> io::Result<Results> {
    let name = "write to 64 ranges, in memory";
    eprintln!("shards: {name}");
    let rounds = if is_quick { 1 } else { 5 };
    let writes = if is_quick { 12_800 } else { 76_800 };
    let samples = alternate(rounds, &[Side::Shards, Side::Node], |side| {
        let directory = directory()?;
        let configs = configs(directory.path())?;
        match side {
            Side::Shards => runtime()?.block_on(measure_shards(configs, writes)),
            Side::Node => runtime()?.block_on(measure_node(configs, writes)),
        }
    })?;
    let times = medians(&samples, |time| *time);
    let row = row(name, peer("our Node", "(one group)", 0.5), "us", times[0], times[1]);
    Ok(Results { rows: vec![row], ..Results::default() })
}

enum Side {
    Shards,
    Node,
}

fn configs(directory: &Path) -> io::Result<[Config; 3]> {
    let peers: Vec<_> = (1..).map(NodeId).zip(free_addresses(3)).collect();
    let config = |id: u64| Config::new(NodeId(id), directory.join(id.to_string()), peers.clone());
    Ok([1, 2, 3].map(config))
}

async fn measure_shards(configs: [Config; 3], writes: u64) -> Outcome<f64> {
    let nodes = try_join_all(configs.map(|config| value::start(config, Memory::default()))).await?;
    let write = async |writes| {
        let client = |client| {
            let node = nodes[client as usize % nodes.len()].clone();
            async move {
                for key in keys(client, writes / CLIENTS) {
                    node.write(key, VALUE).await?;
                }
                Ok(())
            }
        };
        time_clients(writes, client).await
    };
    write(WARM_UP_WRITES).await?;
    let time = write(writes).await?;
    value::read_back(writes, async |key| nodes[0].read(key, Get).await).await?;
    join_all(nodes.iter().map(|node| node.stop())).await;
    Ok(time)
}

async fn measure_node(configs: [Config; 3], writes: u64) -> Outcome<f64> {
    let nodes = try_join_all(configs.map(Node::<Pairs>::start)).await?;
    // A read waits for the election.
    nodes[0].read(|_| ()).await?;
    let leader = nodes[0].status().await?.raft.leader.ok_or("there is no leader")?;
    let leader = &nodes[leader.0 as usize - 1];
    let write = async |writes| {
        let client = |client| {
            let leader = leader.clone();
            async move {
                for key in keys(client, writes / CLIENTS) {
                    leader.write((key, VALUE)).await?;
                }
                Ok(())
            }
        };
        time_clients(writes, client).await
    };
    write(WARM_UP_WRITES).await?;
    let time = write(writes).await?;
    let expected: HashMap<_, _> =
        written_keys(writes).into_iter().map(|key| (key, VALUE)).collect();
    let has_all = nodes[0].read(move |pairs| pairs.0 == expected).await?;
    ensure(has_all, "a key lacks its value")?;
    join_all(nodes.iter().map(|node| node.stop())).await;
    Ok(time)
}

#[derive(Clone, Default, Deserialize, Serialize)]
struct Pairs(HashMap<Bytes, Bytes>);

impl StateMachine for Pairs {
    type Command = (Bytes, Bytes);
    type Answer = ();

    fn apply(&mut self, (key, value): (Bytes, Bytes)) {
        self.0.insert(key, value);
    }
}

/// Enough to wait for the leaders of all ranges.
const WARM_UP_WRITES: u64 = 1_280;
