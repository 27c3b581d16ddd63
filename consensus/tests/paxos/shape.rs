//! Quorum systems for registers, also wrong ones.

use quorate_consensus::{Majority, NodeId, Quorum, Zoned};

/// A quorum system that checks nothing.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Shape {
    pub(crate) voters: Vec<NodeId>,
    rule: Rule,
}

#[derive(Clone, Debug, PartialEq)]
enum Rule {
    Sizes {
        read: usize,
        write: usize,
    },
    /// Two rows of three voters. A row writes, and a column reads.
    Grid,
    Zoned(Zoned<Majority>),
}

impl Shape {
    pub(crate) fn sizes(voters: usize, read: usize, write: usize) -> Self {
        Self {
            voters: (1..=voters as u64).map(NodeId).collect(),
            rule: Rule::Sizes { read, write },
        }
    }

    pub(crate) fn majority(voters: usize) -> Self {
        Self::sizes(voters, voters / 2 + 1, voters / 2 + 1)
    }

    /// Returns the sizes that `TigerBeetle` uses for 1 to 6 voters.
    pub(crate) fn small_writes(voters: usize) -> Self {
        Self::sizes(voters, [1, 2, 2, 3, 3, 4][voters - 1], [1, 2, 2, 2, 3, 3][voters - 1])
    }

    pub(crate) fn grid() -> Self {
        Self { voters: (1..=6).map(NodeId).collect(), rule: Rule::Grid }
    }

    /// Returns a majority of n1 and n2 in one zone and n3 in another, whose writes need both zones.
    pub(crate) fn zoned() -> Self {
        let voters: Vec<NodeId> = (1..=3).map(NodeId).collect();
        let majority = Majority::new(voters.clone()).expect("there are voters");
        let zones = voters.iter().copied().zip([1, 1, 2]);
        let zoned = Zoned::new(majority, zones, 2).expect("there are two zones");
        Self { voters, rule: Rule::Zoned(zoned) }
    }

    fn count(&self, has: &dyn Fn(NodeId) -> bool) -> usize {
        self.voters.iter().filter(|voter| has(**voter)).count()
    }
}

impl Quorum for Shape {
    fn voters(&self) -> &[NodeId] {
        &self.voters
    }

    fn is_write_quorum(&self, has: &dyn Fn(NodeId) -> bool) -> bool {
        match self.rule {
            Rule::Sizes { write, .. } => write <= self.count(has),
            Rule::Grid => self.voters.chunks(3).any(|row| row.iter().all(|voter| has(*voter))),
            Rule::Zoned(ref zoned) => zoned.is_write_quorum(has),
        }
    }

    fn is_read_quorum(&self, has: &dyn Fn(NodeId) -> bool) -> bool {
        match self.rule {
            Rule::Sizes { read, .. } => read <= self.count(has),
            Rule::Grid => (1..=3).any(|top| has(NodeId(top)) && has(NodeId(top + 3))),
            Rule::Zoned(ref zoned) => zoned.is_read_quorum(has),
        }
    }

    fn reads_meet(&self) -> bool {
        match self.rule {
            Rule::Sizes { read, .. } => self.voters.len() < 2 * read,
            Rule::Grid => false,
            Rule::Zoned(ref zoned) => zoned.reads_meet(),
        }
    }
}
