//! Emergent Leader: a cleanup that every member runs is done three times, and a cleanup that one
//! fixed member runs stops when that member crashes. Here the oldest member runs it. Each member
//! finds the oldest one in its own list, without an election.
//!
//! This is no lock: each side of a network partition has an oldest member. For a job that must
//! never run twice, see `coordination_scheduler`.
//!
//! ```text
//! cargo example membership_emergent_leader
//! ```

#![expect(clippy::disallowed_methods, reason = "the members run in real time")]

use std::collections::BTreeMap;
use std::error::Error;
use std::net::{SocketAddr, UdpSocket};
use std::thread;
use std::time::{Duration, Instant};

use quorate_membership::{Cluster, Config, NodeId};

type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;

/// The members that run.
type Members = BTreeMap<NodeId, Cluster>;

fn main() -> Result {
    let mut members = Members::new();
    println!("n1, n2 and n3 start in this order");
    for id in 1..=3 {
        start(&mut members, NodeId(id), id)?;
    }
    assert_eq!(run_cleanup(&members)?, [NodeId(1)]);

    // A member that is dropped tells nobody, so the others must detect its failure.
    println!("n1 crashes");
    members.remove(&NodeId(1));
    assert_eq!(run_cleanup(&members)?, [NodeId(2)]);

    println!("n1 starts again, and is now the youngest member");
    start(&mut members, NodeId(1), 4)?;
    assert_eq!(run_cleanup(&members)?, [NodeId(2)]);
    Ok(())
}

/// Starts a member. The member with the least generation is the oldest.
fn start(members: &mut Members, id: NodeId, generation: u64) -> Result {
    let socket = UdpSocket::bind("127.0.0.1:0")?;
    let mut config = Config::new(id, socket.local_addr()?);
    // The default is the time of the start, but these members may start in the same millisecond.
    config.generation = generation;
    config.probe_interval = Duration::from_millis(100);
    let seeds: Vec<SocketAddr> = members.values().map(Cluster::address).collect();
    members.insert(id, Cluster::join("demo", config, socket, &seeds, |_| {})?);
    Ok(())
}

/// Waits until each member lists exactly the running members. Returns those that run the cleanup.
fn run_cleanup(members: &Members) -> Result<Vec<NodeId>> {
    let running: Vec<NodeId> = members.keys().copied().collect();
    let deadline = Instant::now() + Duration::from_secs(30);
    while members.values().any(|cluster| listed(cluster) != running) {
        if Instant::now() > deadline {
            return Err("the members have different lists".into());
        }
        thread::sleep(Duration::from_millis(10));
    }

    let mut leaders = Vec::new();
    for (id, cluster) in members {
        if cluster.oldest().node == *id {
            println!("  {id} is the oldest of {} members, and runs the cleanup", members.len());
            leaders.push(*id);
        }
    }
    Ok(leaders)
}

fn listed(cluster: &Cluster) -> Vec<NodeId> {
    cluster.members().iter().map(|member| member.node).collect()
}
