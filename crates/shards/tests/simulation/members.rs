//! Hosts with every kind of part, whose members change under faults from a seed.
//!
//! ```text
//! found -> faults, while two operators add and remove hosts, or the number of replicas changes
//!       -> faults end -> each change ends, or names its obstacle -> no acknowledged write is lost
//! ```
//!
//! A host is switched off as soon as a member reports it as removed. It may return later, with or
//! without its disks. No removal is forced, so no write may be lost.

mod deployment;
mod service;

use std::time::Duration;

use quorate::NodeId;
use quorate_harness::campaign;

use self::deployment::{Deployment, MACHINES};

#[test]
fn changes_of_members_end_and_lose_no_write() {
    let name = "changes_of_members_end_and_lose_no_write";
    quorate_sim::check_seeds(env!("CARGO_PKG_NAME"), name, campaign::seeds(4), |seed| {
        let mut deployment = Deployment::new(seed);
        let outcome = run(&mut deployment);
        let trace = deployment.trace.lock().join("\n");
        outcome.map_err(|why| format!("{why}\n{trace}")).map(|()| trace)
    });
}

fn run(deployment: &mut Deployment) -> Result<(), String> {
    deployment.found()?;
    for _ in 0..deployment.pick(&STEPS) {
        take_step(deployment);
        // Short pauses end within a ballot, and long ones after an election or a whole change.
        let max_millis = deployment.pick(&[20, 300, 3000, 12_000]);
        let pause = Duration::from_millis(deployment.random.below(max_millis));
        deployment.pass(pause);
    }
    deployment.heal_and_check()
}

fn take_step(deployment: &mut Deployment) {
    let id = deployment.pick(&MACHINES);
    let other = deployment.pick(&MACHINES);
    match deployment.random.below(19) {
        0..=5 if deployment.is_declared => {
            let replicas = deployment.pick(&[3, 3, 4, 5, 5]);
            // The file of one host may stay as it was.
            deployment.declare(replicas, Some(id));
        }
        0..=2 => deployment.request(other, id, true),
        3..=5 => deployment.request(other, id, false),
        6 => deployment.crash(id),
        7 | 8 => {
            deployment.crash(id);
            deployment.start(id);
        }
        9 => {
            deployment.note(format!("the link from n{id} to n{other} is cut"));
            deployment.world.network.cut(NodeId(id), NodeId(other));
        }
        10 => {
            deployment.note(format!("n{id} is isolated"));
            for peer in MACHINES.map(NodeId) {
                deployment.world.network.cut(NodeId(id), peer);
                deployment.world.network.cut(peer, NodeId(id));
            }
        }
        11 => {
            deployment.note(format!("the disks of n{id} are full"));
            for disk in deployment.world.disks_of(id) {
                disk.set_capacity(disk.used_bytes());
            }
        }
        12 => {
            let delay = Duration::from_millis(deployment.random.below(15_000));
            deployment.note(format!("the messages of n{id} are late by {delay:?}"));
            for peer in MACHINES.map(NodeId) {
                deployment.world.network.clog(NodeId(id), peer, delay);
                deployment.world.network.clog(peer, NodeId(id), delay);
            }
        }
        13 => {
            deployment.note(format!("the connections between n{id} and n{other} break"));
            deployment.world.network.reset(NodeId(id), NodeId(other));
        }
        _ => deployment.heal(),
    }
}

const STEPS: [usize; 3] = [8, 16, 24];
