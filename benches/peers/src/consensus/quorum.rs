//! The decisions of a quorum: which entries are committed, and who wins an election.

use std::hint::black_box;
use std::time::Instant;

use quorate_consensus::{Index, Majority, NodeId, Quorum as _, Tally};

use crate::adapters::raft::make;
use crate::report::{Row, in_turns};

/// Returns one row for each size and decision. `raft` decides with its table of the progress of all
/// nodes.
pub fn rows(rounds: usize) -> Vec<Row> {
    eprintln!("consensus: quorums");
    [3, 5, 7]
        .into_iter()
        .flat_map(|count| [committed(count, rounds), tally(count, rounds)])
        .collect()
}

/// Returns the last index of the log of `node`.
const fn last_index(node: u64) -> u64 {
    100 + node * 7_919 % 11
}

fn committed(count: u64, rounds: usize) -> Row {
    let voters = Majority::new((1..=count).map(NodeId)).expect("there are voters");
    let table: Vec<u64> = (0..=count).map(last_index).collect();
    let index_of =
        |node: NodeId| Index(black_box(&table)[usize::try_from(node.0).expect("the id is small")]);
    let expected = voters.committed(&index_of);
    let mut node = make(1, count);
    for id in 1..=count {
        node.raft.mut_prs().get_mut(id).expect("the node is a voter").matched = last_index(id);
    }
    let ours = || time(|| assert_eq!(voters.committed(&index_of), expected));
    let theirs = || {
        let table = node.raft.mut_prs();
        time(|| assert_eq!(black_box(&mut *table).maximal_committed_index().0, expected.0))
    };
    row(format!("committed, {count} voters"), in_turns(rounds, ours, theirs))
}

fn tally(count: u64, rounds: usize) -> Row {
    let voters = Majority::new((1..=count).map(NodeId)).expect("there are voters");
    let table: Vec<Option<bool>> = (0..=count).map(|id| Some(id % 2 == 1)).collect();
    let vote = |node: NodeId| black_box(&table)[usize::try_from(node.0).expect("the id is small")];
    let mut node = make(1, count);
    for id in 1..=count {
        node.raft.mut_prs().record_vote(id, id % 2 == 1);
    }
    let ours = || time(|| assert_eq!(voters.tally(&vote), Tally::Won));
    let theirs = || {
        let table = node.raft.prs();
        time(|| assert_eq!(black_box(table).tally_votes().0 as u64, count / 2 + 1))
    };
    row(format!("tally, {count} voters"), in_turns(rounds, ours, theirs))
}

/// Returns the nanoseconds for each decision.
fn time(mut decide: impl FnMut()) -> f64 {
    let start = Instant::now();
    (0..DECISIONS).for_each(|_| decide());
    start.elapsed().as_secs_f64() * 1e9 / f64::from(DECISIONS)
}

fn row(row: String, (ours, peer_value): (f64, f64)) -> Row {
    Row {
        family: "consensus",
        row,
        peer: "raft",
        version: "0.7.0",
        unit: "ns",
        ours,
        peer_value,
        spread: None,
        target: Some(2.0),
        note: String::new(),
    }
}

const DECISIONS: u32 = 1_000_000;
