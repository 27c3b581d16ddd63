//! Counts votes on three simulated machines, while connections break and nodes crash.
//!
//! `cargo example node_simulated -- 7` repeats the run with the seed 7.

use std::collections::BTreeMap;
use std::error::Error;

use quorate::quorate_core::SplitMix64;
use quorate::{Config, Host, Node, NodeId, StartError, StateMachine};
use quorate_sim::{Disk, Knobs, Network, Ratio, VirtualTime};
use serde::{Deserialize, Serialize};

/// The state that every node holds: how many votes each name has.
#[derive(Clone, Default, Deserialize, Serialize)]
struct Poll(BTreeMap<String, u64>);

impl StateMachine for Poll {
    type Command = String;
    type Answer = u64;

    fn apply(&mut self, name: String) -> u64 {
        let votes = self.0.entry(name).or_default();
        *votes += 1;
        *votes
    }
}

/// A machine, with one disk for the host and one for its part.
#[derive(Clone)]
struct Machine {
    id: NodeId,
    host_disk: Disk,
    poll_disk: Disk,
}

impl Machine {
    fn new(id: u64) -> Self {
        Self { id: NodeId(id), host_disk: Disk::new(), poll_disk: Disk::new() }
    }

    /// Starts a node with what the disks have.
    async fn start(&self, network: &Network) -> Result<(Host, Node<Poll>), StartError> {
        let peers = (1..=3).map(|id| (NodeId(id), format!("10.0.0.{id}:7100")));
        let Self { id, host_disk, poll_disk } = self.clone();
        let disks =
            move |part: &str| Ok(if part == "poll" { &poll_disk } else { &host_disk }.clone());

        let builder = Host::builder(Config::new(id, "data", peers));
        let host = builder.runtime(network.runtime(id)).disks(disks).start().await?;
        let node = Node::on(&host, "poll").await?;
        Ok((host, node))
    }

    /// Cuts the power. What was not synced may be lost.
    fn crash(&self, network: &Network, random: &mut SplitMix64) {
        self.host_disk.crash(random.next_u64());
        self.poll_disk.crash(random.next_u64());
        network.runtime(self.id).crash();
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let seed = std::env::args().nth(1).map_or(Ok(1), |seed| seed.parse())?;
    let mut random = SplitMix64::new(seed);
    let time = VirtualTime::new();
    let mut knobs = Knobs::calm();
    // Each loss resets a connection.
    knobs.loss = Ratio::per_million(1000);
    let network = Network::new(&time, 3, seed, &knobs);

    let machines = [1, 2, 3].map(Machine::new);
    let mut running = Vec::new();
    for machine in &machines {
        running.push(time.run(machine.start(&network))?);
    }
    time.run(running[0].0.init())?;

    let (mut acknowledged, mut unknown) = (0, 0);
    for vote in 0..200 {
        if vote % 10 == 9 {
            let victim = vote / 10 % 3;
            machines[victim].crash(&network, &mut random);
            running[victim] = time.run(machines[victim].start(&network))?;
        }
        let (_, node) = &running[vote % 3];
        match time.run(node.write("tea".to_owned())) {
            Ok(_) => acknowledged += 1,
            Err(_) => unknown += 1,
        }
    }

    let (_, node) = &running[0];
    let votes = time.run(node.read(|poll| poll.0["tea"]))?;
    println!("{acknowledged} votes were acknowledged, {unknown} were not; {votes} are counted");
    assert!((acknowledged..=acknowledged + unknown).contains(&votes));
    Ok(())
}
