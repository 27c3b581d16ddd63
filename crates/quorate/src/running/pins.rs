//! Remembers which data directory each node uses, much as SSH pins host keys.
//!
//! A node that returns with a different directory has forgotten its promises, so `gate.rs` rejects
//! it. A *pin* identifies a directory by a random number and by the time at which it was accepted.
//!
//! The file `PEERS` has a line for each node, including this one, with decimal numbers:
//!
//! ```text
//! id | number of its directory | time at which it was accepted in ms since 1970, or 0
//!    | incarnation of the node, unless it is 0
//! ```

use std::collections::BTreeMap;
use std::io;

use quorate_core::NodeId;
use quorate_wal::data_dir::{DataDir, Place};

/// The pins of this node and of every peer that has connected.
///
/// # Invariants
///
/// - The pin of a peer is replaced only by one that was accepted later, or when the peer returns
///   after a removal.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Pins {
    node: NodeId,
    /// Always contains `node`.
    all: BTreeMap<NodeId, Pin>,
    /// The incarnation in which each peer was last seen with its pin. Missing means 0.
    incarnations: BTreeMap<NodeId, u64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Pin {
    /// Drawn at random for each new log.
    pub(crate) number: u64,
    /// A directory replaces another one only if it was accepted later: see [`Succession`].
    pub(crate) accepted_at_millis: u64,
}

/// When a new directory of a node replaces its former one.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) enum Succession {
    /// Once an operator has accepted the loss of the former one.
    #[default]
    ByConsent,
    /// Automatically: a directory counts as accepted when it is created.
    ByAge,
}

impl Pins {
    /// Reads the file. If it has no pin for `node`, that becomes `new`. Otherwise the pin keeps its
    /// number, and takes the later of the two times.
    pub(crate) fn read(directory: &Place, node: NodeId, new: Pin) -> io::Result<Self> {
        let bytes = open(directory)?.read(FILE)?.unwrap_or_default();
        let mut all = BTreeMap::new();
        let mut incarnations = BTreeMap::new();
        for line in String::from_utf8_lossy(&bytes).lines() {
            let Line { node, pin, incarnation } =
                Line::parse(line).ok_or_else(|| io::Error::other(CORRUPT))?;
            all.insert(node, pin);
            incarnations.insert(node, incarnation);
        }

        let own = all.entry(node).or_insert(new);
        own.accepted_at_millis = own.accepted_at_millis.max(new.accepted_at_millis);
        Ok(Self { node, all, incarnations })
    }

    /// Returns whether `peer` may use the directory `pin`. Stores the pin if it is a later one, or
    /// the first in this `incarnation` of the peer.
    pub(crate) fn admit(&mut self, peer: NodeId, pin: Pin, incarnation: u64) -> bool {
        if self.note_incarnation(peer, incarnation) {
            self.all.remove(&peer);
        }
        let known = self.all.entry(peer).or_insert(pin);
        if pin.accepted_at_millis > known.accepted_at_millis {
            *known = pin;
        }
        known.number == pin.number
    }

    /// Notes that `peer` has its pinned directory in `incarnation`. Returns whether that is news.
    pub(crate) fn note_incarnation(&mut self, peer: NodeId, incarnation: u64) -> bool {
        let known = self.incarnations.entry(peer).or_default();
        let is_later = incarnation > *known;
        *known = incarnation.max(*known);
        is_later
    }

    /// Moves the time of this node's pin past `millis`.
    pub(crate) fn supersede(&mut self, millis: u64) {
        let own = self.all.get_mut(&self.node).expect("`all` has this node");
        own.accepted_at_millis = own.accepted_at_millis.max(millis.saturating_add(1));
    }

    /// Returns the time of the directory that was accepted last.
    pub(crate) fn latest_millis(&self) -> u64 {
        self.all.values().map(|pin| pin.accepted_at_millis).max().unwrap_or(0)
    }

    pub(crate) fn own(&self) -> Pin {
        self.all[&self.node]
    }

    /// Writes the file only if it has changed, so that a node can restart on a full disk.
    pub(crate) fn save(&self, directory: &Place) -> io::Result<()> {
        let line = |(node, pin): (&NodeId, &Pin)| {
            let numbers = format!("{} {} {}", node.0, pin.number, pin.accepted_at_millis);
            match self.incarnations.get(node) {
                None | Some(0) => format!("{numbers}\n"),
                Some(incarnation) => format!("{numbers} {incarnation}\n"),
            }
        };
        let text: String = self.all.iter().map(line).collect();

        let files = open(directory)?;
        if files.read(FILE).is_ok_and(|stored| stored.as_deref() == Some(text.as_bytes())) {
            return Ok(());
        }
        files.replace(FILE, text.as_bytes())
    }
}

fn open(directory: &Place) -> io::Result<DataDir> {
    DataDir::find(directory)?.ok_or_else(|| io::ErrorKind::NotFound.into())
}

struct Line {
    node: NodeId,
    pin: Pin,
    incarnation: u64,
}

impl Line {
    fn parse(line: &str) -> Option<Self> {
        let numbers: Option<Vec<u64>> =
            line.split_whitespace().map(|word| word.parse().ok()).collect();
        let mut numbers = numbers?;
        if numbers.len() == 3 {
            numbers.push(0);
        }
        // Reject extra columns from a newer version, because the next `save` would drop them.
        let [node, number, accepted_at_millis, incarnation] = numbers.try_into().ok()?;
        Some(Self { node: NodeId(node), pin: Pin { number, accepted_at_millis }, incarnation })
    }
}

pub(crate) const FILE: &str = quorate_transport::directory::PEERS_FILE;

const CORRUPT: &str = "the file PEERS is corrupt, or from a newer version: run that version, or \
                       delete the file, and run `quorate recover --part`";

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn the_file_keeps_its_format_and_a_further_column_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("PEERS");
        let read = || Pins::read(&directory.path().into(), NodeId(1), Pin::default());
        fs::write(&path, "1 7 0\n2 9 5\n").unwrap();
        let mut pins = read().unwrap();
        assert_eq!(pins.all[&NodeId(2)], Pin { number: 9, accepted_at_millis: 5 });
        assert!(pins.admit(NodeId(3), Pin { number: 8, accepted_at_millis: 4 }, 1));
        pins.save(&directory.path().into()).unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "1 7 0\n2 9 5\n3 8 4 1\n");

        // Only the first directory after a return replaces a pin.
        let other = Pin { number: 6, accepted_at_millis: 0 };
        assert!(!read().unwrap().admit(NodeId(3), other, 1));
        assert!(read().unwrap().admit(NodeId(3), other, 2));

        fs::write(&path, "1 7 0 6 1\n").unwrap();
        assert_eq!(read().unwrap_err().to_string(), CORRUPT);
    }
}
