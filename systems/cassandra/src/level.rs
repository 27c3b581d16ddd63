//! Consistency levels.

use serde::{Deserialize, Serialize};

use crate::error::{Error, Result, unsupported};

/// A consistency level, by its number in the protocol. There is one data center.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct Level(pub u16);

impl Level {
    /// One replica.
    pub const ONE: Self = Self(1);
    /// More than half of the replicas.
    pub const QUORUM: Self = Self(4);
    /// Every replica.
    pub const ALL: Self = Self(5);

    const ANY: Self = Self(0);
    const TWO: Self = Self(2);
    const THREE: Self = Self(3);
    const LOCAL_QUORUM: Self = Self(6);
    const EACH_QUORUM: Self = Self(7);
    const SERIAL: Self = Self(8);
    const LOCAL_SERIAL: Self = Self(9);
    const LOCAL_ONE: Self = Self(10);

    /// Returns the number of replicas that must answer, with the replication factor `factor`.
    pub(crate) fn copies(self, factor: usize) -> Result<usize> {
        match self {
            Self::ONE | Self::LOCAL_ONE => Ok(1),
            Self::TWO => Ok(2),
            Self::THREE => Ok(3),
            Self::QUORUM | Self::LOCAL_QUORUM | Self::EACH_QUORUM => Ok(factor / 2 + 1),
            Self::ALL => Ok(factor),
            Self::ANY => Err(unsupported("the consistency level ANY")),
            Self::SERIAL | Self::LOCAL_SERIAL => Err(unsupported("the consistency level SERIAL")),
            Self(number) => Err(Error::Protocol(format!("unknown consistency level {number}"))),
        }
    }
}
