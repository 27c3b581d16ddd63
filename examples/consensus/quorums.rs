//! Quorum systems of one's own: a grid and weighted votes, and the failures that each one survives.
//!
//! For each set of failed nodes, the example starts a register, writes a value, and stops these
//! nodes. The register survives if another node can then replace the value.
//!
//! Run with `cargo example consensus_quorums`.

use std::error::Error;

use quorate_consensus::paxos::{Config, ConfigError, Register, State, Version};
use quorate_consensus::{Instant, Majority, NodeId, Protocol as _, Quorum};
use quorate_core::Output;

/// Voters in rows. A full row writes, and a full column reads: they always cross.
#[derive(Clone)]
struct Grid {
    voters: Vec<NodeId>,
    columns: usize,
}

impl Quorum for Grid {
    fn voters(&self) -> &[NodeId] {
        &self.voters
    }

    fn is_write_quorum(&self, has: &dyn Fn(NodeId) -> bool) -> bool {
        self.voters.chunks(self.columns).any(|row| row.iter().all(|voter| has(*voter)))
    }

    fn is_read_quorum(&self, has: &dyn Fn(NodeId) -> bool) -> bool {
        let column = |first| self.voters[first..].iter().step_by(self.columns);
        (0..self.columns).any(|first| column(first).all(|voter| has(*voter)))
    }

    fn reads_meet(&self) -> bool {
        self.columns == 1
    }
}

/// Each voter has a number of votes. Any voters with `needed` votes read and write.
#[derive(Clone)]
struct Weighted {
    voters: Vec<NodeId>,
    votes: Vec<u32>,
    needed: u32,
}

impl Quorum for Weighted {
    fn voters(&self) -> &[NodeId] {
        &self.voters
    }

    fn is_write_quorum(&self, has: &dyn Fn(NodeId) -> bool) -> bool {
        let present = self.voters.iter().zip(&self.votes).filter(|(voter, _)| has(**voter));
        self.needed <= present.map(|(_, votes)| votes).sum()
    }

    fn is_read_quorum(&self, has: &dyn Fn(NodeId) -> bool) -> bool {
        self.is_write_quorum(has)
    }

    fn reads_meet(&self) -> bool {
        self.votes.iter().sum::<u32>() < 2 * self.needed
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    if std::env::args_os().len() > 1 {
        return Err("this example takes no arguments".into());
    }
    let voters: Vec<NodeId> = (1..=6).map(NodeId).collect();
    let weighted =
        |needed| Weighted { voters: voters.clone(), votes: vec![3, 2, 1, 1, 1, 1], needed };
    println!("sets of failed nodes that a register of six survives");
    println!("{:<28}{:>10}{:>10}{:>10}{:>10}", "failed nodes", 1, 2, 3, 4);
    print_row("majority", &Majority::new(voters.clone())?)?;
    print_row("grid of 2 rows, 3 columns", &Grid { voters: voters.clone(), columns: 3 })?;
    print_row("5 of the votes 3 2 1 1 1 1", &weighted(5))?;

    // `Register::new` tries all sets of voters, so a wrong system never runs.
    let error = print_row("", &weighted(4)).err().ok_or("4 of 9 votes must be refused")?;
    println!("\n4 of these votes are refused: {error}");
    Ok(())
}

fn print_row(name: &str, quorum: &(impl Quorum + Clone)) -> Result<(), ConfigError> {
    let mut row = format!("{name:<28}");
    for count in 1..=4 {
        // A set of nodes is a number with one bit for each node.
        let sets: Vec<u32> = (0..1_u32 << 6).filter(|set| set.count_ones() == count).collect();
        let mut survived = 0;
        for set in &sets {
            let fails = |node: NodeId| (set >> (node.0 - 1)) & 1 == 1;
            if survives(quorum, fails)? {
                survived += 1;
            }
        }
        row += &format!("{:>10}", format!("{survived} of {}", sets.len()));
    }
    println!("{row}");
    Ok(())
}

fn survives<Q: Quorum + Clone>(
    quorum: &Q,
    fails: impl Fn(NodeId) -> bool,
) -> Result<bool, ConfigError> {
    let start =
        |id: &NodeId| Ok((*id, Register::new(Config::new(*id), quorum.clone(), [], id.0, NOW)?));
    let mut nodes = quorum.voters().iter().map(start).collect::<Result<Vec<_>, _>>()?;
    settle(&mut nodes);
    // The last writer has promises for its next round, so it could go on without a read quorum.
    nodes[5].1.write(NOW, "old".into()).expect("no request waits");
    settle(&mut nodes);
    nodes.retain(|(id, _)| !fails(*id));
    nodes[0].1.compare_and_set(NOW, Version(1), "new".into()).expect("no request waits");
    let has_survived = settle(&mut nodes).is_some();
    let runs = |node| !fails(node);
    assert_eq!(has_survived, quorum.is_read_quorum(&runs) && quorum.is_write_quorum(&runs));
    Ok(has_survived)
}

/// Delivers messages among `nodes` until there are none. Returns the last successful reply.
fn settle<Q: Quorum>(nodes: &mut [(NodeId, Register<Q>)]) -> Option<State> {
    let mut state = None;
    while let Some((at, output)) =
        nodes.iter_mut().enumerate().find_map(|(at, (_, node))| Some((at, node.poll_output()?)))
    {
        let from = nodes[at].0;
        match output {
            Output::Send { to, message } => {
                if let Some((_, node)) = nodes.iter_mut().find(|(id, _)| *id == to) {
                    node.handle_message(NOW, from, message);
                }
            }
            Output::Persist { write, .. } => nodes[at].1.handle_persisted(NOW, write),
            Output::Deliver(reply) => state = reply.outcome.ok(),
        }
    }
    state
}

/// No time passes, because no message among the running nodes is lost.
const NOW: Instant = Instant::from_nanos(0);
