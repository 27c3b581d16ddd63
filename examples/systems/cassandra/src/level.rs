//! Consistency levels.

use quorate_replication::Copies;
use serde::{Deserialize, Serialize};

use crate::error::{Error, Result, invalid, unsupported};

/// A consistency level, by its number in the protocol. There is one data center.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct Level(pub u16);

/// The copies that a replica must gather. While a range moves, they apply to its old and to its new
/// replicas, whose numbers may differ.
#[derive(Clone, Copy, Deserialize, Serialize)]
pub(crate) enum Needed {
    Number(usize),
    Quorum,
    All,
}

impl Level {
    /// One replica.
    pub const ONE: Self = Self(1);
    /// More than half of the replicas.
    pub const QUORUM: Self = Self(4);
    /// Every replica.
    pub const ALL: Self = Self(5);
    /// A read that is linearizable with conditional writes.
    pub const SERIAL: Self = Self(8);
    /// The same as [`SERIAL`](Self::SERIAL).
    pub const LOCAL_SERIAL: Self = Self(9);

    const ANY: Self = Self(0);
    const TWO: Self = Self(2);
    const THREE: Self = Self(3);
    const LOCAL_QUORUM: Self = Self(6);
    const EACH_QUORUM: Self = Self(7);
    const LOCAL_ONE: Self = Self(10);

    pub(crate) const fn is_serial(self) -> bool {
        matches!(self, Self::SERIAL | Self::LOCAL_SERIAL)
    }

    pub(crate) const fn is_one(self) -> bool {
        matches!(self, Self::ONE | Self::LOCAL_ONE)
    }

    pub(crate) fn check_for_writes(self) -> Result<()> {
        if self.is_serial() {
            return Err(invalid("the consistency level SERIAL is for reads; write with QUORUM"));
        }
        Ok(())
    }

    /// `factor` exceeds the number of `replicas` if the cluster has too few nodes.
    pub(crate) fn needed(self, factor: usize, replicas: usize) -> Result<Needed> {
        let copies = self.copies(factor)?;
        Ok(match self {
            Self::ALL => Needed::All,
            _ if self.is_quorum() && copies == replicas / 2 + 1 => Needed::Quorum,
            _ => Needed::Number(copies),
        })
    }

    /// Returns the number of replicas that must answer, with the replication factor `factor`.
    pub(crate) fn copies(self, factor: usize) -> Result<usize> {
        match self {
            Self::ONE | Self::LOCAL_ONE => Ok(1),
            Self::TWO => Ok(2),
            Self::THREE => Ok(3),
            _ if self.is_quorum() => Ok(factor / 2 + 1),
            Self::ALL => Ok(factor),
            Self::ANY => Err(unsupported("the consistency level ANY")),
            Self(number) => Err(Error::Protocol(format!("unknown consistency level {number}"))),
        }
    }

    const fn is_quorum(self) -> bool {
        self.is_serial() || matches!(self, Self::QUORUM | Self::LOCAL_QUORUM | Self::EACH_QUORUM)
    }
}

impl From<Needed> for Copies {
    fn from(needed: Needed) -> Self {
        match needed {
            Needed::Number(1) => Self::One,
            Needed::Number(number) => Self::Number(number),
            Needed::Quorum => Self::Quorum,
            Needed::All => Self::All,
        }
    }
}
