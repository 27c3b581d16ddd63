//! Compares a primary with our own Raft, and the leaderless store with `Node` and a Merkle tree.

mod group;
pub mod growth;
mod member;
mod primary;
pub mod quorum;
mod raft;
mod stores;
pub mod tree;

use std::io;

use crate::report::{Family, Peer, Results, Row};

/// Runs all rows.
pub fn run(is_quick: bool) -> io::Result<Results> {
    let mut results = Results::default();
    for part in [appends, quorum::run, tree::run, growth::run] {
        results.add(part(is_quick)?);
    }
    Ok(results)
}

/// Runs a child process of this family.
pub fn child(arguments: &[String]) -> io::Result<()> {
    match arguments {
        [role] if role == "memory" => growth::print_memory(),
        _ => member::run(arguments).map_err(io::Error::other),
    }
}

/// Compares appends to a primary and two backups with commits of Raft, in memory.
pub fn appends(is_quick: bool) -> io::Result<Results> {
    let rounds = if is_quick { 3 } else { 9 };
    let rows = LOADS.iter().map(|load| row(*load, rounds)).collect();
    Ok(Results { rows, ..Results::default() })
}

/// Entries of `bytes`, of which `depth` are appended before any message is delivered.
#[derive(Clone, Copy)]
struct Load {
    bytes: usize,
    depth: usize,
    has_target: bool,
}

fn row(load: Load, rounds: usize) -> Row {
    let name = format!("append {} B with `All`, depth {}", load.bytes, load.depth);
    eprintln!("replication: {name}");
    let peer = Peer { name: "our Raft", version: "0.1.1", target: load.has_target.then_some(AIM) };
    let mut our_messages = 0;
    let mut their_messages = 0;
    let ours = || {
        let cost = primary::start().measure(load);
        our_messages = cost.messages_per_round;
        cost.nanoseconds_per_entry
    };
    let theirs = || {
        let cost = raft::start(load).measure(load);
        their_messages = cost.messages_per_round;
        cost.nanoseconds_per_entry
    };
    let mut row = Family("replication").row(name, peer, rounds, ours, theirs);
    row.unit = "ns/entry";
    row.note = format!("{our_messages} messages a round, and {their_messages} in Raft");
    if load.has_target {
        row.row = format!("**{}**", row.row);
        row.note_floor(FLOOR);
    }
    row
}

const LOADS: [Load; 5] = [
    Load { bytes: 128, depth: 64, has_target: true },
    Load { bytes: 128, depth: 1, has_target: true },
    Load { bytes: 128, depth: 8, has_target: false },
    Load { bytes: 128, depth: 1024, has_target: false },
    Load { bytes: 4096, depth: 64, has_target: false },
];

const FLOOR: f64 = 1.0;
const AIM: f64 = 2.0;
