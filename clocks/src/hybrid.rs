//! The hybrid logical clock, whose time never decreases and stays close to the wall clock.
//!
//! A *stamp* is a wall time in milliseconds plus a counter. To keep stamps unique across restarts,
//! a clock can have a *ceiling*: a limit stored on disk, above which it issues and accepts nothing.
//! A restarted clock begins above it. Each new ceiling is one *window* ahead of the wall clock.

// `Rule` has the algorithm. `HybridState` applies it to plain fields, and `HybridClock` to
// atomics.

mod builder;
mod clock;

use std::fmt;
use std::time::Duration;

use quorate_core::{NodeId, Wall};
use thiserror::Error;

use crate::timestamp::NANOS_PER_MILLI;
use crate::{Stamp, Timestamp};

pub use self::builder::{BuildError, HybridClockBuilder, Restart};
pub use self::clock::{HybridClock, Reservation};

/// A hybrid clock with a single owner, who passes the wall time to each call. Use it in
/// deterministic code such as a protocol core.
///
/// [`HybridClock`] follows the same rules, but reads a time source and can be shared by threads.
///
/// # Invariants
///
/// - Each stamp is later than all stamps that the clock has issued or accepted. With a ceiling,
///   this also holds across restarts.
/// - A call that fails leaves the last stamp unchanged.
///
/// # Examples
///
/// ```
/// use quorate_clocks::{HybridState, Timestamp};
/// use quorate_core::Wall;
///
/// let wall = Wall(5_000_000); // 5 ms
/// let mut clock = HybridState::default();
/// assert_eq!(clock.tick(wall)?.to_string(), "5.0");
/// assert_eq!(clock.tick(wall)?.to_string(), "5.1");
/// clock.observe(wall, "7.3".parse::<Timestamp>()?)?; // from a node that is ahead
/// assert_eq!(clock.tick(wall)?.to_string(), "7.4");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct HybridState {
    last: Timestamp,
    ceiling: Timestamp,
    /// The highest ceiling that a failed call has asked for.
    requested_ceiling: Timestamp,
    rule: Rule,
}

/// A timestamp from another node. A [`Timestamp`] or a [`Stamp`] converts into it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Remote {
    /// The time.
    pub time: Timestamp,
    /// The node that issued it, if known. Errors name it.
    pub by: Option<NodeId>,
}

/// Why a clock issued no stamp. The last stamp is unchanged; a new ceiling may have become due.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum TickError {
    /// Make `needed` durable, report it with `ceiling_persisted`, and try again. The durable
    /// ceiling must never decrease: if several threads write ceilings, let only one write at a
    /// time.
    #[error("the next stamp is above the durable ceiling: persist {needed} first")]
    CeilingReached {
        /// The new ceiling.
        needed: Timestamp,
    },
    /// The clock was restarted. It waits until the wall clock has passed all stamps that may have
    /// been issued before the restart.
    #[error("after the restart, no stamps are issued before {} ms", until.0 / NANOS_PER_MILLI)]
    Waiting {
        /// The wall time at which the wait ends.
        until: Wall,
    },
    /// The clock is further ahead of the wall clock than `max_lead`. Either the wall clock was set
    /// back, or it was wrong before. Peers would reject the stamps. Correct the wall clock. If it
    /// is right, make a new clock, and deal with the stored stamps that are ahead.
    #[error(
        "the clock is {lead:?} ahead of the wall clock, at most {limit:?} is allowed: correct the \
         wall clock, wait for it, or raise `max_lead`"
    )]
    TooFarAhead {
        /// How far the clock is ahead.
        lead: Duration,
        /// The limit.
        limit: Duration,
    },
    /// All timestamps are used up, which happens in the year 10889.
    #[error("there are no later timestamps")]
    Exhausted,
}

/// Why a remote stamp was rejected. The clock is unchanged.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum ObserveError {
    /// The stamp is too far ahead of the wall clock, so either the sender's clock or the local
    /// clock is wrong. Drop the message. A [`SkewMonitor`](crate::SkewMonitor) finds out which one
    /// is wrong.
    #[error(
        "{}{remote} is {ahead:?} ahead of the wall clock, at most {limit:?} is allowed",
        NodePrefix(*by)
    )]
    RemoteAhead {
        /// The node that issued the stamp, if known.
        by: Option<NodeId>,
        /// The stamp.
        remote: Timestamp,
        /// How far the stamp is ahead of the wall clock.
        ahead: Duration,
        /// The limit.
        limit: Duration,
    },
    /// The clock cannot accept the stamp, or cannot issue a later one.
    #[error(transparent)]
    Tick(#[from] TickError),
}

impl HybridState {
    /// Returns a builder. Finish it with [`state`](HybridClockBuilder::state).
    pub fn builder() -> HybridClockBuilder<()> {
        HybridClockBuilder::new(())
    }

    const fn new(last: Timestamp, ceiling: Timestamp, rule: Rule) -> Self {
        Self { last, ceiling, requested_ceiling: Timestamp::MIN, rule }
    }

    /// Returns a stamp that is later than all stamps that this clock issued or accepted.
    ///
    /// # Errors
    ///
    /// [`TickError`] if no stamp can be issued now.
    pub fn tick(&mut self, wall: Wall) -> Result<Timestamp, TickError> {
        match self.rule.tick(self.last, self.ceiling, wall, 1) {
            Ok(next) => {
                debug_assert!(next > self.last, "a hybrid clock only rises");
                self.last = next;
                Ok(next)
            }
            Err(error) => {
                self.request_ceiling(error.needed_ceiling());
                Err(error)
            }
        }
    }

    /// Accepts the stamp of a received message. All later stamps of this clock are greater.
    ///
    /// A stamp that is not later than the last one of this clock has no effect, and is not checked.
    ///
    /// # Errors
    ///
    /// [`ObserveError`] if the stamp is rejected.
    pub fn observe(&mut self, wall: Wall, remote: impl Into<Remote>) -> Result<(), ObserveError> {
        let remote = remote.into();
        if remote.time <= self.last {
            return Ok(());
        }

        if let Err(error) = self.rule.observe(self.ceiling, wall, remote) {
            self.request_ceiling(error.needed_ceiling());
            return Err(error);
        }
        self.last = remote.time;
        Ok(())
    }

    /// Accepts a stamp, as [`observe`](Self::observe) does, and returns a later one.
    ///
    /// # Errors
    ///
    /// [`ObserveError`] if the stamp is rejected, or no later stamp can be issued now.
    pub fn update(
        &mut self,
        wall: Wall,
        remote: impl Into<Remote>,
    ) -> Result<Timestamp, ObserveError> {
        match self.rule.update(self.last, self.ceiling, wall, remote.into()) {
            Ok(next) => {
                self.last = next;
                Ok(next)
            }
            Err(error) => {
                self.request_ceiling(error.needed_ceiling());
                Err(error)
            }
        }
    }

    /// Returns the last stamp that was issued or accepted.
    #[must_use]
    pub const fn last(&self) -> Timestamp {
        self.last
    }

    /// Returns a higher ceiling to make durable in advance, so that later stamps need not wait for
    /// the disk. One is due after half of the window (the time by which a ceiling is ahead of the
    /// wall clock) is used up, or after a stamp was rejected.
    ///
    /// Returns `None` if the clock is idle, or has no ceiling.
    #[must_use]
    pub fn ceiling_due(&self, wall: Wall) -> Option<Timestamp> {
        self.rule.ceiling_due(self.last, self.ceiling, self.requested_ceiling, wall)
    }

    /// Reports that `ceiling` is durable. A lower ceiling than the last one has no effect.
    pub fn ceiling_persisted(&mut self, ceiling: Timestamp) {
        self.ceiling = self.ceiling.max(ceiling);
    }

    /// Makes `ceiling_due` ask for at least `ceiling`.
    fn request_ceiling(&mut self, ceiling: Timestamp) {
        self.requested_ceiling = self.requested_ceiling.max(ceiling);
    }
}

impl Default for HybridState {
    /// Makes a clock with the default settings of the builder.
    fn default() -> Self {
        Self::new(Timestamp::MIN, Timestamp::MAX, Rule::DEFAULT)
    }
}

/// The algorithm and the settings that both clocks share. Callers pass in the clock's state.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct Rule {
    /// How far a remote stamp may be ahead of the wall clock.
    max_ahead_millis: u64,
    /// How far an issued stamp may be ahead of the wall clock, or `u64::MAX` for no limit.
    max_lead_millis: u64,
    /// How far a new ceiling is ahead of the wall clock, or 0 if the clock has no ceiling.
    window_millis: u64,
    /// The stamp that the wall clock must pass after a restart, or [`Timestamp::MIN`] if the clock
    /// does not wait.
    waits_for: Timestamp,
}

impl Rule {
    const DEFAULT: Self = Self {
        max_ahead_millis: 500,
        max_lead_millis: 60_000,
        window_millis: 0,
        waits_for: Timestamp::MIN,
    };

    /// Returns the first of `count` stamps after `last`.
    #[inline]
    fn tick(
        &self,
        last: Timestamp,
        ceiling: Timestamp,
        wall: Wall,
        count: u64,
    ) -> Result<Timestamp, TickError> {
        let wall_stamp = Timestamp::floor(wall);
        if self.is_waiting(last, wall_stamp) {
            let until = Wall((last.millis() + 1).saturating_mul(NANOS_PER_MILLI));
            return Err(TickError::Waiting { until });
        }

        // Follow the wall clock if it has advanced, and otherwise count up from the last stamp.
        let next = last.next().ok_or(TickError::Exhausted)?;
        let first = next.max(self.earliest_stamp(ceiling, wall_stamp));
        let end = first.later(count - 1).ok_or(TickError::Exhausted)?;

        let lead_millis = first.millis().saturating_sub(wall_stamp.millis());
        if lead_millis > self.max_lead_millis {
            let limit = Duration::from_millis(self.max_lead_millis);
            return Err(TickError::TooFarAhead { lead: Duration::from_millis(lead_millis), limit });
        }
        if end > ceiling {
            return Err(TickError::CeilingReached { needed: self.next_ceiling(end, wall) });
        }
        Ok(first)
    }

    /// Checks a remote stamp that is later than the last one of this clock.
    #[inline]
    fn observe(&self, ceiling: Timestamp, wall: Wall, remote: Remote) -> Result<(), ObserveError> {
        let Remote { time, by } = remote;
        let ahead_millis = time.millis().saturating_sub(Timestamp::floor(wall).millis());
        if ahead_millis > self.max_ahead_millis {
            return Err(ObserveError::RemoteAhead {
                by,
                remote: time,
                ahead: Duration::from_millis(ahead_millis),
                limit: Duration::from_millis(self.max_ahead_millis),
            });
        }
        if time > ceiling {
            return Err(TickError::CeilingReached { needed: self.next_ceiling(time, wall) }.into());
        }
        Ok(())
    }

    /// Checks a remote stamp, and returns a stamp after both it and `last`.
    fn update(
        &self,
        last: Timestamp,
        ceiling: Timestamp,
        wall: Wall,
        remote: Remote,
    ) -> Result<Timestamp, ObserveError> {
        if last < remote.time {
            self.observe(ceiling, wall, remote)?;
        }
        Ok(self.tick(last.max(remote.time), ceiling, wall, 1)?)
    }

    /// Returns the ceiling to persist next, if a call has failed for lack of one or if a busy clock
    /// has used up half of its window.
    fn ceiling_due(
        &self,
        last: Timestamp,
        ceiling: Timestamp,
        requested_ceiling: Timestamp,
        wall: Wall,
    ) -> Option<Timestamp> {
        if self.window_millis == 0 || self.is_waiting(last, Timestamp::floor(wall)) {
            return None;
        }

        let due = self.next_ceiling(last, wall);
        // A clock that has issued no stamp near its ceiling is idle, and needs no new one.
        let is_busy = ceiling.millis() <= last.millis().saturating_add(self.window_millis);
        let is_half_gone = ceiling.millis() + self.window_millis / 2 <= due.millis();
        if requested_ceiling > ceiling || (is_busy && is_half_gone) {
            Some(due.max(requested_ceiling))
        } else {
            None
        }
    }

    /// Returns whether the clock was restarted, and the wall clock has not yet passed the stamps
    /// that may have been issued before.
    fn is_waiting(&self, last: Timestamp, wall_stamp: Timestamp) -> bool {
        last == self.waits_for && wall_stamp <= last && last != Timestamp::MIN
    }

    /// Returns the earliest stamp to issue when the wall clock shows `wall_stamp`.
    ///
    /// That is normally `wall_stamp` itself. If the wall clock has passed the ceiling by at most a
    /// window, the result stays below the ceiling, so that stamps lag a little instead of failing
    /// while a slow disk writes the next ceiling.
    fn earliest_stamp(&self, ceiling: Timestamp, wall_stamp: Timestamp) -> Timestamp {
        if wall_stamp <= ceiling || wall_stamp.millis() > ceiling.millis() + self.window_millis {
            return wall_stamp;
        }
        Timestamp::from_parts(ceiling.millis(), 0).unwrap_or(wall_stamp)
    }

    /// Returns a new ceiling that allows the stamp `needed`. The window is added to the wall clock,
    /// not to the stamp: otherwise the clock would get further ahead with each restart.
    fn next_ceiling(&self, needed: Timestamp, wall: Wall) -> Timestamp {
        let from_wall = Timestamp::floor(wall).millis() + self.window_millis;
        let millis = from_wall.max(needed.millis() + 1);
        Timestamp::from_parts(millis, u16::MAX).unwrap_or(Timestamp::MAX)
    }
}

impl TickError {
    /// Returns the ceiling that would avoid this error, or `Timestamp::MIN` if none would.
    const fn needed_ceiling(&self) -> Timestamp {
        match self {
            Self::CeilingReached { needed } => *needed,
            _ => Timestamp::MIN,
        }
    }
}

impl ObserveError {
    const fn needed_ceiling(&self) -> Timestamp {
        match self {
            Self::Tick(error) => error.needed_ceiling(),
            Self::RemoteAhead { .. } => Timestamp::MIN,
        }
    }
}

impl From<Timestamp> for Remote {
    fn from(time: Timestamp) -> Self {
        Self { time, by: None }
    }
}

impl From<Stamp> for Remote {
    fn from(stamp: Stamp) -> Self {
        Self { time: stamp.time, by: Some(stamp.by) }
    }
}

impl fmt::Display for HybridState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.last.fmt(f)
    }
}

/// The first part of an error message: the node whose clock it is about, if known.
struct NodePrefix(Option<NodeId>);

impl fmt::Display for NodePrefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(node) => write!(f, "the clock of {node}: "),
            None => Ok(()),
        }
    }
}
