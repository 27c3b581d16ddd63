//! Consistency models, and which of them are stronger than others.

use std::fmt;
use std::str::FromStr;

/// The guarantees of a store for transactions: what they see of each other, and in which order.
///
/// ```text
/// read uncommitted --> read committed --> consistent view --> snapshot --------+--> serializable
///                                                |                             |
///                                                +---------> repeatable read --+
/// ```
///
/// Each model also exists in a form that keeps the order of each session, and in one that keeps the
/// order of real time. The models concern reads of single items, not reads by predicate. Repeatable
/// read therefore excludes all anomalies that consistent view excludes.
///
/// Source: Adya, "Weak consistency" (1999), figure 4-4; Daudjee and Salem, "Lazy database
/// replication with snapshot isolation" (2006), for strong sessions.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
#[expect(clippy::exhaustive_structs, reason = "a model is a level and an order of time")]
pub struct ConsistencyModel {
    /// Which effects of each other transactions see.
    pub level: Level,
    /// Which transactions must keep their order in time.
    pub time: Time,
}

/// Which effects of each other transactions see.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
#[expect(clippy::exhaustive_enums, reason = "anomalies distinguish exactly these levels")]
pub enum Level {
    /// Writes of transactions do not interleave.
    ReadUncommitted,
    /// In addition, transactions read only committed values.
    ReadCommitted,
    /// In addition, no transaction sees only a part of another one.
    ConsistentView,
    /// In addition, all reads of a transaction are from the same moment.
    Snapshot,
    /// Like [`ConsistentView`](Self::ConsistentView), and values that a transaction has read do not
    /// change until it ends.
    RepeatableRead,
    /// The result is the same as if transactions ran one after the other.
    Serializable,
}

/// Which transactions must keep their order in time.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
#[expect(clippy::exhaustive_enums, reason = "anomalies distinguish exactly these orders")]
pub enum Time {
    /// None.
    #[default]
    Any,
    /// Transactions of the same process.
    Session,
    /// All transactions that do not overlap.
    RealTime,
}

impl Level {
    /// All levels, weaker ones before stronger ones.
    pub const ALL: [Self; 6] = [
        Self::ReadUncommitted,
        Self::ReadCommitted,
        Self::ConsistentView,
        Self::Snapshot,
        Self::RepeatableRead,
        Self::Serializable,
    ];

    const fn name(self) -> &'static str {
        match self {
            Self::ReadUncommitted => "read-uncommitted",
            Self::ReadCommitted => "read-committed",
            Self::ConsistentView => "consistent-view",
            Self::Snapshot => "snapshot",
            Self::RepeatableRead => "repeatable-read",
            Self::Serializable => "serializable",
        }
    }

    fn is_at_least(self, other: Self) -> bool {
        other <= self && !(self == Self::RepeatableRead && other == Self::Snapshot)
    }
}

impl ConsistencyModel {
    /// Transactions run one after the other, in the order of real time.
    #[doc(alias = "linearizable")]
    pub const STRICT_SERIALIZABLE: Self = Self::new(Level::Serializable, Time::RealTime);
    /// Transactions run one after the other, in any order.
    pub const SERIALIZABLE: Self = Self::new(Level::Serializable, Time::Any);
    /// All reads of a transaction are from the same moment.
    pub const SNAPSHOT: Self = Self::new(Level::Snapshot, Time::Any);

    /// Makes a model.
    #[must_use]
    pub const fn new(level: Level, time: Time) -> Self {
        Self { level, time }
    }

    /// Returns all models, weaker ones before stronger ones.
    pub fn all() -> impl Iterator<Item = Self> {
        let times = [Time::Any, Time::Session, Time::RealTime];
        times.into_iter().flat_map(|time| Level::ALL.map(|level| Self::new(level, time)))
    }

    /// Returns whether this model has all guarantees of `other`.
    #[must_use]
    pub fn is_at_least(self, other: Self) -> bool {
        self.level.is_at_least(other.level) && other.time <= self.time
    }
}

impl fmt::Display for ConsistencyModel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = match self.time {
            Time::Any => "",
            Time::Session => "strong-session-",
            Time::RealTime if self.level == Level::Serializable => "strict-",
            Time::RealTime => "strong-",
        };
        write!(f, "{time}{}", self.level.name())
    }
}

/// There is no model with this name. The message lists all names.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[error("expected one of {}, found {found}", names())]
#[non_exhaustive]
pub struct UnknownModel {
    /// The unknown name.
    pub found: String,
}

impl FromStr for ConsistencyModel {
    type Err = UnknownModel;

    /// Parses the output of `Display`, with or without `-isolation` at its end.
    fn from_str(name: &str) -> Result<Self, UnknownModel> {
        let short = name.strip_suffix("-isolation").unwrap_or(name);
        let named = Self::all().find(|model| model.to_string() == short);
        named.ok_or_else(|| UnknownModel { found: name.to_owned() })
    }
}

fn names() -> String {
    ConsistencyModel::all().map(|it| it.to_string()).collect::<Vec<_>>().join(", ")
}
