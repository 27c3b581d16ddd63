//! Lease: a state machine of our own lists the workers that send heartbeats. One worker falls
//! silent and a node stops; only that worker leaves the list.
//!
//! ```text
//! cargo example coordination_heartbeats
//! ```
//!
//! To use this example outside the repository, add the dependency `quorate-harness`.

use std::error::Error;
use std::time::Duration;

use quorate::coordination::{Due, Expiry, Leases};
use quorate::{Config, Node, NodeId, StateMachine};
use quorate_harness::Ports;
use serde::{Deserialize, Serialize};

#[derive(Clone, Default, Deserialize, Serialize)]
struct Registry {
    workers: Leases<String>,
}

#[derive(Deserialize, Serialize)]
enum Command {
    Heartbeat(String),
    Expire(Vec<Due<String>>),
}

impl StateMachine for Registry {
    type Command = Command;
    type Answer = ();

    // book: leases
    // `self.workers` is a `Leases<String>`.
    fn apply(&mut self, command: Command) {
        match command {
            Command::Heartbeat(worker) => {
                if !self.workers.renew(&worker) {
                    self.workers.grant(worker, TTL, ());
                }
            }
            Command::Expire(leases) => {
                for due in &leases {
                    self.workers.expire(due);
                }
            }
        }
    }
    // book: end
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let directory = tempfile::tempdir()?;
    let ports = Ports::reserve(3)?;
    let peers: Vec<_> = (1..).map(NodeId).zip(ports.addresses()).collect();
    let mut nodes = Vec::new();
    for (id, _) in &peers {
        let config = Config::new(*id, directory.path().join(id.to_string()), peers.clone());
        let node = Node::<Registry>::start(config).await?;
        // book: leases
        // At every node:
        let expiry = Expiry::new(|state: &Registry| &state.workers, Command::Expire);
        tokio::spawn(expiry.restart_at_elections().run(node.clone()));
        // book: end
        nodes.push(node);
    }

    let node = &nodes[0];
    let names = |state: &Registry| -> Vec<String> {
        state.workers.iter().map(|(name, ())| name.clone()).collect()
    };
    for worker in ["busy", "silent"] {
        node.write(Command::Heartbeat(worker.to_owned())).await?;
    }
    println!("workers: {:?}", node.read(names).await?);

    nodes[2].stop().await;
    while node.read(|state| state.workers.get(&"silent".to_owned()).is_some()).await? {
        node.write(Command::Heartbeat("busy".to_owned())).await?;
        tokio::time::sleep(TTL / 6).await;
    }
    let remaining = node.read(names).await?;
    println!("workers: {remaining:?}");
    assert_eq!(remaining, ["busy"]);

    for node in &nodes {
        node.stop().await;
    }
    Ok(())
}

const TTL: Duration = Duration::from_secs(2);
