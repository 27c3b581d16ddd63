//! A tour of a Raft cluster on TCP and files: writes, three kinds of reads, a failover, and the
//! replacement of the failed node.
//!
//! Run with `cargo example node_tour`.
//!
//! To use this example outside the repository, add the dependency `quorate-harness`.

use std::error::Error;
use std::time::Duration;

use quorate::{Config, Node, NodeId, ReadError, StateMachine};
use quorate_harness::Ports;
use serde::{Deserialize, Serialize};

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

// book: replicated-log
#[derive(Clone, Default, Deserialize, Serialize)]
struct Total(u64);

impl StateMachine for Total {
    type Command = u64;
    type Answer = u64;

    // Every node calls this with the same commands, in the same order.
    fn apply(&mut self, amount: u64) -> u64 {
        self.0 += amount;
        self.0
    }
}
// book: end

#[tokio::main]
async fn main() -> Outcome {
    let directory = tempfile::tempdir()?;
    let data = |id: u64| directory.path().join(id.to_string());
    let ports = Ports::reserve(4)?;
    let all: Vec<_> = (1..).map(NodeId).zip(ports.addresses()).collect();
    let peers = &all[..3];
    let start = async |id| {
        // book: leader-lease
        let mut config = Config::new(NodeId(id), data(id), peers.to_vec());
        // Set this at all nodes: the followers keep the promise on which the leader relies.
        config.lease_reads = true;
        Node::<Total>::start(config).await
        // book: end
    };
    let [first, second, third] = [start(1).await?, start(2).await?, start(3).await?];

    // book: replicated-log
    // Any node takes writes, and forwards them to the leader.
    tokio::try_join!(first.write(1), second.write(2))?;
    assert_eq!(third.read(|total| total.0).await?, 3);
    // book: end

    // book: high-water-mark
    let before = first.status().await?.raft.commit_index;
    // `write` returns only after the mark has passed its entry.
    first.write(4).await?;
    let status = first.status().await?.raft;
    assert!(status.commit_index > before);
    println!("the log ends at {}, and the mark is {}", status.last_index, status.commit_index);
    // book: end

    read_at(&third).await?;

    // book: leader-and-followers
    // Before maintenance, hand the leadership over instead of waiting for a timeout.
    second.transfer(Some(NodeId(1))).await?;
    // If the leader ends, requests wait for the next one, and are applied once.
    first.stop().await;
    assert_eq!(second.write(8).await?, 15);
    let status = second.status().await?.raft;
    println!("the leader of term {} is {:?}", status.term, status.leader);
    // book: end

    // book: membership-change
    // Remove the failed node first, so that it no longer counts for majorities.
    second.remove(NodeId(1)).await?;

    // An empty node among the members of a cluster waits until it is added.
    let config = Config::new(NodeId(4), data(4), all[1..].to_vec());
    let address = config.peers[&NodeId(4)].clone();
    let fourth = Node::<Total>::start(config).await?;

    // The node catches up as a learner. The call returns once it votes.
    second.add(NodeId(4), address).await?;
    // book: end
    println!("the members are {}", second.status().await?.membership);

    // book: majority-quorum
    // Two of three voters are a majority, so the cluster needs no answer from this one.
    second.stop().await;
    assert_eq!(third.write(16).await?, 31);
    assert_eq!(fourth.read(|total| total.0).await?, 31);
    // book: end
    tokio::join!(third.stop(), fourth.stop());
    Ok(())
}

async fn read_at(follower: &Node<Total>) -> Outcome {
    // book: follower-reads
    // Linearizable: has every write that was acknowledged before the call.
    let current = follower.read(|total| total.0).await?;

    // Bounded staleness: sends no message, and lacks at most the writes of the last 5 s.
    let recent = match follower.read_stale(Duration::from_secs(5), |total| total.0).await {
        Err(ReadError::TooOld { .. }) => follower.read(|total| total.0).await?,
        result => result?,
    };
    // book: end
    println!("a linearizable read finds {current}, and a stale read {recent}");
    assert_eq!([current, recent], [7, 7]);
    Ok(())
}
