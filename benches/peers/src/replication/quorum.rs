//! Compares quorum writes and reads of three `Store` processes with those of three `Node`s.

use std::io;
use std::time::Instant;

use crate::members::Processes;
use crate::report::{Results, Row, median};

/// Runs the rows for both placements of the clients.
pub fn run(is_quick: bool) -> io::Result<Results> {
    let rounds = if is_quick { 1 } else { 5 };
    let mut rows = Vec::new();
    for placement in [Placement::Spread, Placement::Leader] {
        eprintln!("replication: {CLIENTS} clients {}", placement.name());
        let mut ours = Vec::new();
        let mut theirs = Vec::new();
        for _ in 0..rounds {
            ours.push(measure("store", placement)?);
            theirs.push(measure("node", placement)?);
        }
        for (index, operation) in OPERATIONS.iter().enumerate() {
            let name = format!("`{operation}` with `Quorum`, {CLIENTS} clients");
            let mut row = Row {
                family: "replication",
                row: format!("**{name} {}**", placement.name()),
                peer: "our `Node`",
                version: "0.1.1",
                unit: "us",
                ours: median(ours.iter().map(|times| times[index]).collect()),
                peer_value: median(theirs.iter().map(|times| times[index]).collect()),
                spread: None,
                target: Some(AIM),
                note: "three processes".to_owned(),
            };
            row.note_floor(FLOOR);
            rows.push(row);
        }
    }
    Ok(Results { rows, ..Results::default() })
}

#[derive(Clone, Copy)]
enum Placement {
    Spread,
    /// All clients are at the leader, or at the first replica of a store.
    Leader,
}

impl Placement {
    const fn name(self) -> &'static str {
        match self {
            Self::Spread => "at all nodes",
            Self::Leader => "at one node",
        }
    }

    const fn member_of(self, client: usize, leader: usize) -> usize {
        match self {
            Self::Spread => client % 3,
            Self::Leader => leader,
        }
    }
}

/// Returns the microseconds for each of `OPERATIONS` in a new cluster.
fn measure(kind: &str, placement: Placement) -> io::Result<Vec<f64>> {
    let mut members = Processes::start(&["replication", kind])?;
    members.command(|index| format!("put 1 {index}"))?;
    let mut times = Vec::new();
    for operation in OPERATIONS {
        let leader = members.leader();
        let start = Instant::now();
        for _ in 0..PASSES {
            members.command(|index| {
                let clients = (0..CLIENTS).filter(|it| placement.member_of(*it, leader) == index);
                let clients: Vec<_> = clients.map(|client| client.to_string()).collect();
                format!("{operation} {KEYS_PER_CLIENT} {}", clients.join(" "))
            })?;
        }
        let count = PASSES * CLIENTS * KEYS_PER_CLIENT;
        times.push(start.elapsed().as_secs_f64() * 1e6 / count as f64);
    }
    Ok(times)
}

const OPERATIONS: [&str; 2] = ["put", "get"];
const CLIENTS: usize = 64;
const KEYS_PER_CLIENT: usize = 500;

/// Later passes overwrite the keys, so that both sides must also shorten their logs.
const PASSES: usize = 4;

const FLOOR: f64 = 0.5;
const AIM: f64 = 1.0;
