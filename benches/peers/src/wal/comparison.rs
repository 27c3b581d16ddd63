//! Measures several logs in alternating rounds, and returns a row for each peer.

use std::io;

use super::log::Peer;
use crate::report::{Row, median, short};
use crate::rounds::Spread;

/// A measurement of several logs.
pub struct Comparison {
    pub row: String,
    pub unit: &'static str,
    pub rounds: usize,
    /// The first one is our log.
    pub peers: Vec<&'static Peer>,
}

/// Remarks about a peer in a row.
#[derive(Default)]
pub struct Remarks {
    /// The smallest ratio that is good enough, if one is set.
    pub target: Option<f64>,
    pub note: String,
    /// Why the peer is excluded, if it does less work than the others. It then has no ratio.
    pub excluded: Option<String>,
}

impl Comparison {
    /// Measures all logs in alternating rounds. Less is better.
    ///
    /// If a peer fails, it has no value, and its note contains the error.
    ///
    /// # Errors
    ///
    /// If our log fails.
    pub fn run(
        &self,
        mut measure: impl FnMut(&'static Peer) -> io::Result<f64>,
        explain: impl Fn(&'static Peer) -> Remarks,
    ) -> io::Result<Vec<Row>> {
        eprintln!("wal: {}", self.row);
        let mut values: Vec<Vec<f64>> = vec![Vec::new(); self.peers.len()];
        let mut failures: Vec<Option<String>> = vec![None; self.peers.len()];
        for round in 0..self.rounds {
            for turn in 0..self.peers.len() {
                let index = (round + turn) % self.peers.len();
                if failures[index].is_some() {
                    continue;
                }
                match measure(self.peers[index]) {
                    Ok(value) => values[index].push(value),
                    Err(error) if index == 0 => return Err(error),
                    Err(error) => failures[index] = Some(format!("it failed: {error}")),
                }
            }
        }
        let rows = self.peers.iter().zip(&values).zip(failures).skip(1);
        Ok(rows
            .map(|((peer, theirs), failure)| {
                let mut remarks = explain(peer);
                remarks.excluded = failure.or(remarks.excluded);
                self.row(peer, &values[0], theirs, remarks)
            })
            .collect())
    }

    fn row(&self, peer: &Peer, ours: &[f64], theirs: &[f64], remarks: Remarks) -> Row {
        let value = median(theirs.to_vec());
        let note = match &remarks.excluded {
            Some(why) if value.is_nan() => format!("excluded: {why}"),
            Some(why) => format!("excluded: {why}; measured {}", short(value)),
            None => remarks.note,
        };
        Row {
            family: "wal",
            row: self.row.clone(),
            peer: peer.name,
            version: peer.version,
            unit: self.unit,
            ours: median(ours.to_vec()),
            peer_value: if remarks.excluded.is_none() { value } else { f64::NAN },
            spread: if remarks.excluded.is_none() { Spread::of(ours, theirs) } else { None },
            target: remarks.target,
            note,
        }
    }
}
