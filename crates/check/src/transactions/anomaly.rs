//! Anomalies between transactions, and the consistency models that exclude them.

use std::fmt;

use super::model::{ConsistencyModel, Level, Time};

/// A kind of anomaly.
///
/// Some kinds are cycles of dependencies: `ww` is a write that overwrites another one, `wr` a read
/// of a write, and `rw` a read that did not see a write. With [`Time::Session`] or
/// [`Time::RealTime`], the cycle also needs the order of a process or of real time.
///
/// Source: Adya, "Weak consistency" (1999), 4.2 to 4.4; Kingsbury and Alvaro, "Elle" (2020), 4.3.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
#[non_exhaustive]
pub enum AnomalyKind {
    /// A transaction read a value that was never written.
    GarbageRead,
    /// A list has an element twice that was appended once.
    DuplicateElements,
    /// Writes of several transactions interleave: a cycle of `ww`.
    #[doc(alias = "dirty write")]
    G0(Time),
    /// Two reads of a list do not fit one order of its elements.
    IncompatibleOrder,
    /// A transaction read a value that a failed transaction wrote.
    #[doc(alias = "aborted read")]
    G1a,
    /// A transaction updated a value that a failed transaction wrote.
    DirtyUpdate,
    /// A transaction read a value that the writing transaction itself overwrote later.
    #[doc(alias = "intermediate read")]
    G1b,
    /// Transactions see each other's writes: a cycle of `ww` and `wr`.
    #[doc(alias = "circular information flow")]
    G1c(Time),
    /// A transaction read a value before it wrote it itself.
    FutureRead,
    /// A transaction did not see its own earlier reads or writes.
    Internal,
    /// Two transactions read the same version, and both overwrote it.
    LostUpdate,
    /// A cycle with exactly one `rw`.
    #[doc(alias = "read skew")]
    GSingle(Time),
    /// A cycle with several `rw`, none directly after another.
    #[doc(alias = "long fork")]
    GNonadjacent(Time),
    /// A cycle with two `rw` in a row.
    #[doc(alias = "write skew")]
    G2Item(Time),
}

impl AnomalyKind {
    /// Returns the kind with the order of real time if it is a cycle, and any other kind unchanged.
    pub(super) const fn in_real_time(self) -> Self {
        match self {
            Self::G0(_) => Self::G0(Time::RealTime),
            Self::G1c(_) => Self::G1c(Time::RealTime),
            Self::GSingle(_) => Self::GSingle(Time::RealTime),
            Self::GNonadjacent(_) => Self::GNonadjacent(Time::RealTime),
            Self::G2Item(_) => Self::G2Item(Time::RealTime),
            other => other,
        }
    }

    /// Returns the weakest models that exclude this anomaly. There are two if neither is stronger
    /// than the other.
    #[must_use]
    pub fn weakest_models(self) -> Vec<ConsistencyModel> {
        let (levels, time): (&[Level], Time) = match self {
            Self::GarbageRead | Self::DuplicateElements => (&[Level::ReadUncommitted], Time::Any),
            Self::G0(time) => (&[Level::ReadUncommitted], time),
            Self::IncompatibleOrder | Self::G1a | Self::DirtyUpdate | Self::G1b => {
                (&[Level::ReadCommitted], Time::Any)
            }
            Self::FutureRead => (&[Level::ReadCommitted], Time::Any),
            Self::G1c(time) => (&[Level::ReadCommitted], time),
            Self::Internal | Self::LostUpdate => (&[Level::ConsistentView], Time::Any),
            Self::GSingle(time) => (&[Level::ConsistentView], time),
            Self::GNonadjacent(time) => (&[Level::Snapshot, Level::RepeatableRead], time),
            Self::G2Item(time) => (&[Level::RepeatableRead], time),
        };
        levels.iter().map(|level| ConsistencyModel::new(*level, time)).collect()
    }

    /// Returns whether a store with the guarantees of `model` never shows this anomaly.
    #[must_use]
    pub fn is_excluded_by(self, model: ConsistencyModel) -> bool {
        self.weakest_models().into_iter().any(|weakest| model.is_at_least(weakest))
    }

    const fn parts(self) -> (&'static str, Time) {
        match self {
            Self::GarbageRead => ("garbage-read", Time::Any),
            Self::DuplicateElements => ("duplicate-elements", Time::Any),
            Self::G0(time) => ("G0", time),
            Self::IncompatibleOrder => ("incompatible-order", Time::Any),
            Self::G1a => ("G1a", Time::Any),
            Self::DirtyUpdate => ("dirty-update", Time::Any),
            Self::G1b => ("G1b", Time::Any),
            Self::G1c(time) => ("G1c", time),
            Self::FutureRead => ("future-read", Time::Any),
            Self::Internal => ("internal", Time::Any),
            Self::LostUpdate => ("lost-update", Time::Any),
            Self::GSingle(time) => ("G-single", time),
            Self::GNonadjacent(time) => ("G-nonadjacent", time),
            Self::G2Item(time) => ("G2-item", time),
        }
    }
}

impl fmt::Display for AnomalyKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, time) = self.parts();
        f.write_str(name)?;
        match time {
            Time::Any => Ok(()),
            Time::Session => f.write_str("-process"),
            Time::RealTime => f.write_str("-realtime"),
        }
    }
}

/// An anomaly that was found in a history.
///
/// Many anomalies are cycles of dependencies between transactions:
///
/// ```text
/// T1 --ww--> T2 --rw--> T3          G-single: a cycle of three transactions, in which one
///  ^                     |          edge is a read that did not see a write
///  +---------wr----------+
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Anomaly {
    /// The kind of the anomaly.
    pub kind: AnomalyKind,
    /// The transactions of the first case, as positions in the history.
    pub transactions: Vec<usize>,
    /// An explanation of the first case.
    pub text: String,
    /// The dependencies of the cycle, each of which leads to the start of the next. Empty if the
    /// anomaly is not a cycle.
    pub cycle: Vec<Step>,
    /// The number of cases. Cycles are not counted, so it is 1 for them.
    pub count: u64,
}

/// A dependency between two transactions of a cycle.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Step {
    /// The transaction that comes first, as a position in the history.
    pub from: usize,
    /// The transaction that comes after it.
    pub to: usize,
    /// The kind of the dependency.
    pub dependency: Dependency,
}

/// A kind of dependency between an earlier and a later transaction.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "anomalies are defined by these dependencies")]
pub enum Dependency {
    /// `ww`: the later transaction overwrote a value of the earlier one.
    Write,
    /// `wr`: the later transaction read a value of the earlier one.
    Read,
    /// `rw`: the earlier transaction read a key, and did not see the write of the later one.
    #[doc(alias = "anti-dependency")]
    Miss,
    /// Both transactions are of the same process.
    Process,
    /// The earlier transaction ended before the later one began.
    RealTime,
}

impl fmt::Display for Dependency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Write => "ww",
            Self::Read => "wr",
            Self::Miss => "rw",
            Self::Process => "process",
            Self::RealTime => "realtime",
        })
    }
}

impl fmt::Display for Anomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.kind, self.text)?;
        if 1 < self.count {
            write!(f, " (and {} more)", self.count - 1)?;
        }
        Ok(())
    }
}
