//! Counts votes on three simulated machines, while the network loses messages and nodes crash.
//!
//! `cargo example node_simulated -- 7` repeats the run with the seed 7.

use std::collections::BTreeMap;
use std::error::Error;
use std::future::poll_fn;
use std::pin::{Pin, pin};

use quorate::quorate_core::SplitMix64;
use quorate::{Config, Node, NodeId, StateMachine, StopError};
use quorate_raft_store::RaftStore;
use quorate_sim::{Disk, Knobs, Network, Ratio, VirtualTime};
use quorate_wal::RecordStore;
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

/// A machine: its disk, and the node that runs on it.
struct Machine {
    id: NodeId,
    disk: Disk,
    node: Node<Poll>,
    running: Pin<Box<dyn Future<Output = Result<(), StopError>>>>,
}

/// Starts a node with what its disk has.
fn start(
    id: NodeId,
    disk: Disk,
    seed: u64,
    time: &VirtualTime,
    network: &Network,
) -> Result<Machine, Box<dyn Error>> {
    let config = Config::new(id, "", (1..=3).map(|id| (NodeId(id), id)));
    let mut log = quorate_wal::Config::default();
    log.seed = Some(seed);
    let (records, _) = RecordStore::open_inline(disk.clone(), log)?;
    let storage = RaftStore::inline(records);
    let (node, running) = Node::over(config, seed, storage, network.join(id), time.timer())?;
    Ok(Machine { id, disk, node, running: Box::pin(running) })
}

fn main() -> Result<(), Box<dyn Error>> {
    let seed = std::env::args().nth(1).map_or(Ok(1), |seed| seed.parse())?;
    let mut random = SplitMix64::new(seed);
    let time = VirtualTime::new();
    let mut knobs = Knobs::calm();
    (knobs.loss, knobs.repeat) = (Ratio::percent(5), Ratio::percent(5));
    let network = Network::new(&time, 3, seed, &knobs);
    let begin = |id| start(NodeId(id), Disk::new(), random.next_u64(), &time, &network);
    let mut machines = (1..=3).map(begin).collect::<Result<Vec<_>, _>>()?;

    let (mut acknowledged, mut unknown) = (0, 0);
    for vote in 0..200 {
        if vote % 10 == 9 {
            // The power of one machine fails. What was not synced is lost.
            machines[0].disk.crash(random.next_u64());
            let Machine { id, disk, .. } = machines.remove(0);
            machines.push(start(id, disk, random.next_u64(), &time, &network)?);
        }
        let node = machines[vote % 3].node.clone();
        match run(&time, &mut machines, node.write("tea".to_owned())) {
            Ok(_) => acknowledged += 1,
            Err(_) => unknown += 1,
        }
    }
    let node = machines[0].node.clone();
    let votes = run(&time, &mut machines, node.read(|poll| poll.0["tea"]))?;
    println!("{acknowledged} votes were acknowledged, {unknown} were not; {votes} are counted");
    assert!((acknowledged..=acknowledged + unknown).contains(&votes));
    Ok(())
}

/// Runs all machines until `act` is done.
fn run<T>(time: &VirtualTime, machines: &mut [Machine], act: impl Future<Output = T>) -> T {
    let mut act = pin!(act);
    time.run(poll_fn(|cx| {
        for machine in machines.iter_mut() {
            assert!(machine.running.as_mut().poll(cx).is_pending(), "{} has failed", machine.id);
        }
        act.as_mut().poll(cx)
    }))
}
