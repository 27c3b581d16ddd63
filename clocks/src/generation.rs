//! The generation clock: a number that increases with each new leader. Messages of former leaders
//! are recognized by their smaller number.

use std::cmp::Ordering;
use std::fmt;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire};

use crate::lamport::Exhausted;

/// The current generation of a node, which recognizes messages of former leaders.
///
/// ```text
/// advance      -> 5, not in use before it is durable
/// persisted(5) -> current is 5
/// observe(4) -> Stale       observe(5) -> Current       observe(6) -> Newer: persist 6 first
/// ```
///
/// Source: Joshi, "Patterns of Distributed Systems" (2023), Generation Clock. `Term` of
/// `quorate-consensus` is one, built into its protocol.
///
/// # Examples
///
/// ```
/// use quorate_clocks::{Generation, GenerationClock, Seen};
///
/// let mut clock = GenerationClock::new(Generation(4)); // read from disk
/// let next = clock.advance()?;
/// // .. write `next` to disk, and sync ..
/// clock.persisted(next);
/// assert_eq!(clock.current(), Generation(5));
/// assert_eq!(clock.observe(Generation(4)), Seen::Stale);
/// # Ok::<(), quorate_clocks::Exhausted>(())
/// ```
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(try_from = "UncheckedClock"))]
pub struct GenerationClock {
    current: Generation,
    /// The greatest generation that was issued or observed.
    newest: Generation,
}

/// A period with one leader. The first generation is 1; 0 stands for the time before it.
#[doc(alias = "epoch")]
#[doc(alias = "term")]
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Generation(pub u64);

/// How the generation of a message compares with the current one.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "callers handle each case in another way")]
pub enum Seen {
    /// The message is from a former leader. Reject it, and reply with the current generation.
    Stale,
    /// The message is from the current leader.
    Current,
    /// The message has a newer generation. Make that generation durable, report it with
    /// [`persisted`](GenerationClock::persisted), and handle the message after that.
    Newer,
    /// The generation is more than 2^53 after the current one, which no correct node can have
    /// reached. Drop the message: accepting it could use up the counter.
    Absurd,
}

impl GenerationClock {
    /// Makes a clock that continues after the last durable generation. `default()` makes a clock
    /// for the first start.
    #[must_use]
    pub const fn new(durable: Generation) -> Self {
        Self { current: durable, newest: durable }
    }

    /// Returns a generation greater than all that this clock has seen.
    ///
    /// Make it durable and report it with [`persisted`](Self::persisted) before you use it.
    /// Otherwise, the same generation could be issued again after a crash.
    ///
    /// # Errors
    ///
    /// [`Exhausted`] after 2^64 - 1.
    pub fn advance(&mut self) -> Result<Generation, Exhausted> {
        self.newest = Generation(self.newest.0.checked_add(1).ok_or(Exhausted)?);
        Ok(self.newest)
    }

    /// Compares the generation of a message with the current one.
    pub fn observe(&mut self, remote: Generation) -> Seen {
        match remote.cmp(&self.current) {
            Ordering::Less => Seen::Stale,
            Ordering::Equal => Seen::Current,
            Ordering::Greater if MAX_STEP < remote.0 - self.current.0 => Seen::Absurd,
            Ordering::Greater => {
                self.newest = self.newest.max(remote);
                Seen::Newer
            }
        }
    }

    /// Reports that `generation` is durable. A generation lower than the current one has no effect.
    pub fn persisted(&mut self, generation: Generation) {
        self.current = self.current.max(generation);
        self.newest = self.newest.max(generation);
    }

    /// Returns the greatest durable generation.
    #[must_use]
    pub const fn current(&self) -> Generation {
        self.current
    }
}

/// Eight bytes, big-endian.
impl Wire for Generation {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64(self.0);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self(input.try_get_u64()?))
    }
}

quorate_core::id_from_str!(Generation, "");

impl fmt::Display for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for Seen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Stale => "stale",
            Self::Current => "current",
            Self::Newer => "newer",
            Self::Absurd => "absurd",
        })
    }
}

impl fmt::Display for GenerationClock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.current.fmt(f)
    }
}

/// The fields of a [`GenerationClock`] as serde has read them.
#[cfg(feature = "serde")]
#[derive(serde::Deserialize)]
#[serde(rename = "GenerationClock")]
struct UncheckedClock {
    current: Generation,
    newest: Generation,
}

#[cfg(feature = "serde")]
impl TryFrom<UncheckedClock> for GenerationClock {
    type Error = &'static str;

    fn try_from(unchecked: UncheckedClock) -> Result<Self, Self::Error> {
        let UncheckedClock { current, newest } = unchecked;
        // Such a clock would hand out a used generation.
        if newest < current {
            return Err("the generation clock is corrupt: `newest` is below `current`");
        }
        Ok(Self { current, newest })
    }
}

/// No correct node advances this far at once. Fencing tokens may begin at the microseconds since
/// 1970, which stay below this limit until the year 2255.
const MAX_STEP: u64 = 1 << 53;
