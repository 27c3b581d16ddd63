//! Families of faults, and sets of them.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A family of faults. Each family that a suite allows is active in half of its runs.
///
/// The [`DESTRUCTIVE`](Self::DESTRUCTIVE) families are off unless a suite asks for them. Two
/// further faults have no family: [`Plan::add_restores`](crate::Plan::add_restores) rolls disks
/// back, and [`Suite::mistake`](crate::Suite::mistake) makes the driver break its contract.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Family {
    /// Messages are slow, and some are very slow.
    Delay,
    /// Messages are lost.
    Loss,
    /// Messages arrive more than once.
    Repeat,
    /// Messages arrive out of order.
    Reorder,
    /// Some nodes are cut off from the others.
    Split,
    /// One node is cut off.
    Isolate,
    /// Messages are lost in one direction: from a node, to a node, or on a single link.
    OneWay,
    /// Nodes crash at any time, also between two outputs, and restart.
    Crash,
    /// All nodes crash at the same time.
    CrashStorm,
    /// Nodes stop for a while. Afterwards, they handle the messages that arrived meanwhile.
    Pause,
    /// Syncs and reads are slow.
    DiskSlow,
    /// Monotonic clocks have random offsets, and wall clocks random errors.
    Skew,
    /// Monotonic clocks run at different speeds.
    Drift,
    /// Nodes are woken before their deadline, or long after it.
    Wake,
    /// Events with equal times occur in random order.
    Tie,
    /// Messages are damaged in transit.
    Corrupt,
    /// Links are connections: losing a message breaks the connection.
    Stream,
    /// Links have a low rate, and drop messages when their queue is full.
    SlowLink,
    /// Links hold back all messages for a while.
    Clog,
    /// Connections break.
    Reset,
    /// Two halves of the nodes are connected only through one node.
    Bridge,
    /// Each node is connected to a different majority.
    Ring,
    /// Requests of clients arrive between two outputs of a node.
    Interleave,
    /// Cores run with unusual limits.
    Tuning,
    /// Nodes lose all data on their disks.
    Wipe,
    /// Disks do not answer for a while.
    DiskStall,
    /// Reads fail.
    ReadError,
    /// Reads return damaged data once.
    Misread,
    /// Writes and syncs fail.
    SyncError,
    /// Disks are full.
    Full,
    /// Durable data is damaged on the disk.
    Rot,
    /// Writes reach the wrong sector.
    Misdirect,
    /// Writes are reported as successful, but never happen.
    LostWrite,
    /// Wall clocks jump.
    Step,
    /// Wall clocks have a greater error than they report.
    BrokenBound,
    /// The members of the system change.
    Reconfigure,
    /// The error of wall clocks changes: steadily, periodically, or irregularly.
    Wander,
}

impl Family {
    /// Every family.
    pub const ALL: [Self; 37] = [
        Self::Delay,
        Self::Loss,
        Self::Repeat,
        Self::Reorder,
        Self::Split,
        Self::Isolate,
        Self::OneWay,
        Self::Crash,
        Self::CrashStorm,
        Self::Pause,
        Self::DiskSlow,
        Self::Skew,
        Self::Drift,
        Self::Wake,
        Self::Tie,
        Self::Corrupt,
        Self::Stream,
        Self::SlowLink,
        Self::Clog,
        Self::Reset,
        Self::Bridge,
        Self::Ring,
        Self::Interleave,
        Self::Tuning,
        Self::Wipe,
        Self::DiskStall,
        Self::ReadError,
        Self::Misread,
        Self::SyncError,
        Self::Full,
        Self::Rot,
        Self::Misdirect,
        Self::LostWrite,
        Self::Step,
        Self::BrokenBound,
        Self::Reconfigure,
        Self::Wander,
    ];

    /// The families that few systems can tolerate: acknowledged data is lost or damaged, or a clock
    /// reports a wrong error bound. [`Faults::all`] has none of them.
    pub const DESTRUCTIVE: [Self; 6] =
        [Self::Wipe, Self::Misread, Self::Rot, Self::Misdirect, Self::LostWrite, Self::BrokenBound];

    /// Returns the name that plans contain.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Delay => "delay",
            Self::Loss => "loss",
            Self::Repeat => "repeat",
            Self::Reorder => "reorder",
            Self::Split => "split",
            Self::Isolate => "isolate",
            Self::OneWay => "one_way",
            Self::Crash => "crash",
            Self::CrashStorm => "crash_storm",
            Self::Pause => "pause",
            Self::DiskSlow => "disk_slow",
            Self::Skew => "skew",
            Self::Drift => "drift",
            Self::Wake => "wake",
            Self::Tie => "tie",
            Self::Corrupt => "corrupt",
            Self::Stream => "stream",
            Self::SlowLink => "slow_link",
            Self::Clog => "clog",
            Self::Reset => "reset",
            Self::Bridge => "bridge",
            Self::Ring => "ring",
            Self::Interleave => "interleave",
            Self::Tuning => "tuning",
            Self::Wipe => "wipe",
            Self::DiskStall => "disk_stall",
            Self::ReadError => "read_error",
            Self::Misread => "misread",
            Self::SyncError => "sync_error",
            Self::Full => "full",
            Self::Rot => "rot",
            Self::Misdirect => "misdirect",
            Self::LostWrite => "lost_write",
            Self::Step => "step",
            Self::BrokenBound => "broken_bound",
            Self::Reconfigure => "reconfigure",
            Self::Wander => "wander",
        }
    }
}

impl fmt::Display for Family {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The families of faults that a system must tolerate. [`Plan::draw`](crate::Plan::draw) chooses
/// from them.
///
/// # Examples
///
/// ```
/// use quorate_sim::{Family, Faults};
///
/// let faults = Faults::all().without(Family::CrashStorm).with(Family::Rot);
/// assert!(faults.contains(Family::Crash) && !faults.contains(Family::CrashStorm));
/// ```
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(from = "Vec<Family>", into = "Vec<Family>")]
pub struct Faults {
    bits: u64,
}

impl Faults {
    /// Returns the empty set.
    #[must_use]
    pub const fn none() -> Self {
        Self { bits: 0 }
    }

    /// Returns all families except those in [`Family::DESTRUCTIVE`].
    #[must_use]
    pub fn all() -> Self {
        let all = Family::ALL.into_iter().fold(Self::none(), Self::with);
        Family::DESTRUCTIVE.into_iter().fold(all, Self::without)
    }

    /// Returns the set with `family` added.
    #[must_use]
    pub const fn with(self, family: Family) -> Self {
        Self { bits: self.bits | (1 << family as u32) }
    }

    /// Returns the set without `family`.
    #[must_use]
    pub const fn without(self, family: Family) -> Self {
        Self { bits: self.bits & !(1 << family as u32) }
    }

    /// Returns whether the set has `family`.
    #[must_use]
    pub const fn contains(self, family: Family) -> bool {
        self.bits & (1 << family as u32) != 0
    }
}

impl From<Vec<Family>> for Faults {
    fn from(families: Vec<Family>) -> Self {
        families.into_iter().fold(Self::none(), Self::with)
    }
}

impl From<Faults> for Vec<Family> {
    fn from(faults: Faults) -> Self {
        Family::ALL.into_iter().filter(|family| faults.contains(*family)).collect()
    }
}

impl fmt::Display for Faults {
    /// Writes the names, separated by spaces, or `none`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.bits == 0 {
            return f.write_str("none");
        }
        let mut gap = "";
        for family in Family::ALL.into_iter().filter(|family| self.contains(*family)) {
            write!(f, "{gap}{family}")?;
            gap = " ";
        }
        Ok(())
    }
}
