//! The Lamport clock: every event has a greater number than the events that could have caused it.

use std::fmt;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire};
use thiserror::Error;

/// A counter of events, in which an effect always has a greater number than its causes.
///
/// Source: Lamport, "Time, Clocks, and the Ordering of Events in a Distributed System" (1978),
/// rules IR1 and IR2. [`Stamp`](crate::Stamp) is the total order by node from the same paper.
/// Unlike in the paper, a message can advance the clock only up to a limit: otherwise, a single
/// message with a number near 2^64 would use up the clock.
///
/// # Examples
///
/// ```
/// use quorate_clocks::LamportClock;
///
/// let mut a = LamportClock::default();
/// let mut b = LamportClock::default();
/// let sent = a.tick()?;
/// b.observe(sent)?;
/// assert!(sent < b.tick()?);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct LamportClock {
    last: LamportTime,
    max_step: u64,
}

/// The number of an event. Events are numbered from 1.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct LamportTime(pub u64);

/// The error of a counter that has reached its maximum. The counter is unchanged.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[error("the counter is at its end")]
pub struct Exhausted;

/// The error for a time that no correct peer can have reached. The clock is unchanged: drop the
/// message.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[error("time {remote} is {step} after the local one, {max_step} are allowed")]
pub struct StepTooLarge {
    /// The time in the message.
    pub remote: LamportTime,
    /// How far it is ahead of the local time.
    pub step: u64,
    /// The limit.
    pub max_step: u64,
}

impl LamportClock {
    /// Makes a clock that rejects remote times more than `max_step` after its own. The default is
    /// 2^48: at a million events per second, that is nine years.
    #[must_use]
    pub const fn new(max_step: u64) -> Self {
        Self { last: LamportTime(0), max_step }
    }

    /// Returns the number of the next event.
    ///
    /// # Errors
    ///
    /// [`Exhausted`] after 2^64 - 1.
    pub fn tick(&mut self) -> Result<LamportTime, Exhausted> {
        self.last = LamportTime(self.last.0.checked_add(1).ok_or(Exhausted)?);
        Ok(self.last)
    }

    /// Accepts the time of a received message. All later events of this clock have greater numbers.
    ///
    /// # Errors
    ///
    /// [`StepTooLarge`] if the time is too far ahead.
    pub fn observe(&mut self, remote: LamportTime) -> Result<(), StepTooLarge> {
        let step = remote.0.saturating_sub(self.last.0);
        let max_step = self.max_step;
        if max_step < step {
            return Err(StepTooLarge { remote, step, max_step });
        }
        self.last = self.last.max(remote);
        Ok(())
    }

    /// Returns the time of the last known event.
    #[must_use]
    pub const fn last(&self) -> LamportTime {
        self.last
    }
}

impl Default for LamportClock {
    fn default() -> Self {
        Self::new(1 << 48)
    }
}

/// Eight bytes, big-endian. The bytes sort as the times do.
impl Wire for LamportTime {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64(self.0);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self(input.try_get_u64()?))
    }
}

quorate_core::id_from_str!(LamportTime, "");

impl fmt::Display for LamportTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for LamportClock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.last.fmt(f)
    }
}
