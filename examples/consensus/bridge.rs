//! Multi-Paxos: the same broken network for Raft with and without `paxos_elections`.
//!
//! ```text
//!   n3 --- n1 --- n4       n1 was cut off while n2 led, so its log is behind. Then n2 fails, and
//!          |               the others can only reach n1. No other node reaches a majority of five.
//!          n5
//! ```
//!
//! Run with `cargo example consensus_bridge`. It prints a table, and draws the
//! messages of both runs.

use std::convert::Infallible;
use std::error::Error;
use std::fs;
use std::path::Path;
use std::time::Duration;

use quorate_consensus::raft::{Answer, Config, Delivery, Raft, Role};
use quorate_consensus::{Index, Membership, NodeId};
use quorate_sim::{Badge, Boot, Done, Invoked, Node, OpId, Plan, Records, Refused, System, World};

fn main() -> Result<(), Box<dyn Error>> {
    if std::env::args_os().len() > 1 {
        return Err("this example takes no arguments".into());
    }
    let folder = tempfile::Builder::new().prefix("consensus_bridge").tempdir()?.keep();
    let raft_picture = folder.join("raft.svg");
    let paxos_picture = folder.join("paxos_elections.svg");
    let raft = run(Cluster { paxos_elections: false }, &raft_picture)?;
    let paxos = run(Cluster { paxos_elections: true }, &paxos_picture)?;

    println!("{:<22}{:<32}picture", "elections", "after the network broke");
    print_row("Raft", raft, &raft_picture);
    print_row("paxos_elections", paxos, &paxos_picture);
    assert_eq!(raft, None);
    assert!(paxos.is_some());
    Ok(())
}

/// Breaks the network, and draws the first seconds. Returns the time until the first commit after
/// that, or `None` if no node leads within [`LIMIT`].
fn run(cluster: Cluster, picture: &Path) -> Result<Option<Duration>, Box<dyn Error>> {
    let mut world = World::new(cluster, Plan::calm(5).with_seed(1));
    let written = break_network(&mut world)?;
    let broken_at = world.now();
    let mut elapsed = Duration::ZERO;
    let mut has_led = false;
    let mut has_committed = false;
    let mut recording = None;
    while !has_committed && elapsed < LIMIT {
        world.run_for(Duration::from_millis(1))?;
        elapsed = world.now().saturating_duration_since(broken_at);
        for status in world.nodes().iter().map(|node| node.core.status()) {
            has_led |= status.role == Role::Leader;
            has_committed |= status.commit_index > written;
        }
        if recording.is_none() && (has_committed || elapsed >= DRAWN) {
            recording = Some(world.trace().record("a bridge", world.plan(), None));
        }
    }
    assert_eq!(has_led, has_committed, "a leader commits the first entry of its term");
    fs::write(picture, recording.ok_or("the run is too short")?.to_svg())?;
    Ok(has_committed.then_some(elapsed))
}

/// Commits a write without n1, and then leaves only the links of n1. Returns its index.
fn break_network(world: &mut World<Cluster>) -> Result<Index, Box<dyn Error>> {
    let leader = NodeId(2);
    world.isolate(NodeId(1));
    world.with(leader, |node| node.core.campaign(node.now()))?;
    world.run_for(Duration::from_millis(50))?;
    let written = world.with(leader, |node| node.core.propose(node.now(), "x=1".into()))??;
    world.run_for(Duration::from_millis(50))?;

    world.crash(leader)?;
    world.heal();
    for (one, other) in [(3, 4), (3, 5), (4, 5)] {
        world.cut(NodeId(one), NodeId(other));
        world.cut(NodeId(other), NodeId(one));
    }
    Ok(written.index)
}

fn print_row(elections: &str, first_commit: Option<Duration>, picture: &Path) {
    let outcome = match first_commit {
        Some(time) => format!("first commit after {:.1} s", time.as_secs_f64()),
        None => format!("no leader in {} s", LIMIT.as_secs()),
    };
    println!("{elections:<22}{outcome:<32}{}", picture.display());
}

/// Raft nodes without clients, which never restart.
#[derive(Clone, Copy, Debug)]
struct Cluster {
    paxos_elections: bool,
}

impl System for Cluster {
    type Core = Raft;
    type Storage = Records<Raft>;
    type Application = ();
    type Operation = Infallible;
    type Return = Infallible;

    fn boot(&self, boot: &Boot<'_, Raft>) -> Result<(Raft, Records<Raft>), Refused> {
        let mut config = Config::new(boot.id());
        config.paxos_elections = self.paxos_elections;
        let founders = Membership::of(boot.ids().iter().copied());
        let raft = Raft::new(config, founders, boot.seed(), boot.now()).map_err(Refused::new)?;
        // All entries fit into memory, so none is read back.
        Ok((raft, boot.records(|_, _| Answer::Unavailable)))
    }

    fn invoke(
        &self,
        _node: &mut Node<Self>,
        _id: OpId,
        operation: &Infallible,
        _done: &mut Done<Infallible>,
    ) -> Invoked {
        match *operation {}
    }

    fn deliver(&self, _node: &mut Node<Self>, _delivery: Delivery, _done: &mut Done<Infallible>) {}

    fn badge(&self, core: &Raft) -> Badge {
        let status = core.status();
        let role = match status.role {
            Role::Leader => "leader",
            Role::Candidate => "candidate",
            _ => "follower",
        };
        Badge { role, number: status.term.0 }
    }
}

/// The virtual time that a cluster gets to elect a leader.
const LIMIT: Duration = Duration::from_secs(60);

/// The virtual time that a picture shows at most. Later campaigns repeat the earlier ones.
const DRAWN: Duration = Duration::from_secs(5);
