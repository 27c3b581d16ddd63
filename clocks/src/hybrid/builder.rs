//! The settings of a hybrid clock, and its state after a restart.

use std::time::Duration;

use quorate_core::TimeSource;
use thiserror::Error;

use super::{HybridClock, HybridState, Rule};
use crate::{SystemSource, Timestamp};

/// Builds a [`HybridClock`] or a [`HybridState`].
///
/// With the feature `serde`, a builder can be a part of a settings file. Its keys are `max_ahead`,
/// `max_skew`, `max_lead`, `window`, and `restart` for [`ceiling`](Self::ceiling).
///
/// # Example: stamps stay unique when the wall clock is set back before a restart
///
/// ```
/// use quorate_clocks::{HybridClock, ManualSource, Restart, TickError, Timestamp};
/// use quorate_core::Wall;
///
/// let at = |millis: u64| ManualSource::new(Wall(millis * 1_000_000));
/// let clock = HybridClock::builder(at(1_000)).ceiling(Restart::Jump).build()?;
/// let Err(TickError::CeilingReached { needed }) = clock.now() else { panic!("none is durable") };
/// // .. write `needed` to a file, and sync it ..
/// clock.ceiling_persisted(needed);
/// let before = clock.now()?;
///
/// // The machine restarts, and its wall clock is set back to 400 ms.
/// let builder = HybridClock::builder(at(400)).ceiling(Restart::Jump);
/// let clock = builder.recover(needed, Timestamp::MIN).build()?;
/// # let Err(TickError::CeilingReached { needed }) = clock.now() else { panic!("it is used up") };
/// clock.ceiling_persisted(needed);
/// assert!(before < clock.now()?);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
#[must_use = "call `build` or `state` to get a clock"]
pub struct HybridClockBuilder<S = SystemSource> {
    source: S,
    max_ahead: Duration,
    max_skew: Duration,
    max_lead: Option<Duration>,
    restart: Option<Restart>,
    window: Option<Duration>,
    ceiling: Timestamp,
    greatest_logged: Timestamp,
}

/// How a restarted clock avoids stamps that it issued before the restart.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
#[expect(clippy::exhaustive_enums, reason = "a restart costs either waiting time or a lead")]
pub enum Restart {
    /// The clock continues above the ceiling at once. It is then ahead of the wall clock by up to
    /// one window (default: 200 ms), or by slightly more than before the restart, whichever is
    /// more.
    Jump,
    /// The clock issues no stamps until the wall clock has passed the ceiling. That takes up to one
    /// window (default: 5 s), or as long as the wall clock was set back.
    Wait,
}

/// Why a clock cannot be built with these settings.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum BuildError {
    /// The clock would reject every stamp of a peer whose clock is slightly ahead.
    #[error(
        "max_ahead is {max_ahead:?}: it must be at least 1 ms, and above max_skew, {max_skew:?}"
    )]
    RefusesAll {
        /// How far remote stamps may be ahead.
        max_ahead: Duration,
        /// How far correct wall clocks may be apart.
        max_skew: Duration,
    },
    /// After a restart with [`Restart::Jump`], peers would reject the stamps of this node.
    #[error("window {window:?} and max_skew {max_skew:?} are more than max_ahead, {max_ahead:?}")]
    JumpsTooFar {
        /// How far the clock may jump.
        window: Duration,
        /// How far correct wall clocks may be apart.
        max_skew: Duration,
        /// How far ahead the peers accept stamps.
        max_ahead: Duration,
    },
    /// An accepted remote stamp could put the clock beyond `max_lead`, and so stop it.
    #[error("max_lead is {max_lead:?}, at least max_ahead is needed, {max_ahead:?}")]
    LeadTooShort {
        /// How far the clock may be ahead of the wall clock.
        max_lead: Duration,
        /// How far remote stamps may be ahead.
        max_ahead: Duration,
    },
    /// The window is so short that every stamp would need a new ceiling.
    #[error("window is {window:?}, at least 2 ms are needed")]
    NoWindow {
        /// The window that was set.
        window: Duration,
    },
}

impl<S> HybridClockBuilder<S> {
    pub(super) const fn new(source: S) -> Self {
        Self {
            source,
            max_ahead: Duration::from_millis(Rule::DEFAULT.max_ahead_millis),
            max_skew: Duration::from_millis(250),
            max_lead: None,
            restart: None,
            window: None,
            ceiling: Timestamp::MIN,
            greatest_logged: Timestamp::MIN,
        }
    }

    /// Sets how far a remote stamp may be ahead of the local wall clock. Default: 500 ms.
    ///
    /// This limits how far one wrong clock can push all others ahead. If it is too small, the clock
    /// also rejects stamps of correct nodes that have accepted a stamp from a fast one.
    pub const fn max_ahead(mut self, max_ahead: Duration) -> Self {
        self.max_ahead = max_ahead;
        self
    }

    /// Sets how far the wall clocks of correct nodes may be apart. This is only used to check the
    /// other settings. Default: 250 ms, which NTP achieves even under bad conditions.
    pub const fn max_skew(mut self, max_skew: Duration) -> Self {
        self.max_skew = max_skew;
        self
    }

    /// Sets how far issued stamps may be ahead of the local wall clock, for example after the wall
    /// clock was set back. Must be at least `max_ahead`. Default: a minute, or `max_ahead` if that
    /// is longer. `Duration::MAX` means no limit, for a clock whose stamps no peer checks.
    pub const fn max_lead(mut self, max_lead: Duration) -> Self {
        self.max_lead = Some(max_lead);
        self
    }

    /// Makes the clock keep a durable ceiling, above which it issues and accepts no stamp. With it,
    /// no stamp is issued again after a restart. Default: no ceiling.
    pub const fn ceiling(mut self, restart: Restart) -> Self {
        self.restart = Some(restart);
        self
    }

    /// Sets how far a new ceiling is above the wall clock. A busy clock needs a new ceiling each
    /// time half of the window has passed. Default: see [`Restart`].
    ///
    /// The window must be longer than a sync of the disk takes. Otherwise some stamps wait for the
    /// disk; if a sync takes twice the window, all of them do.
    ///
    /// With [`Restart::Jump`], `window + max_skew` must not exceed `max_ahead`, or peers would
    /// reject the stamps of a restarted node.
    pub const fn window(mut self, window: Duration) -> Self {
        self.window = Some(window);
        self
    }

    /// Continues after a restart. `ceiling` is the last durable ceiling, and `greatest_logged` the
    /// greatest stamp in the replayed data. Either is [`Timestamp::MIN`] if there is none.
    pub const fn recover(mut self, ceiling: Timestamp, greatest_logged: Timestamp) -> Self {
        self.ceiling = ceiling;
        self.greatest_logged = greatest_logged;
        self
    }

    /// Builds a clock with one owner, which passes the wall time to each call.
    ///
    /// # Errors
    ///
    /// [`BuildError`] if the settings contradict each other.
    pub fn state(self) -> Result<HybridState, BuildError> {
        let rule = self.rule()?;
        Ok(HybridState::new(self.start(), self.limit(), rule))
    }

    fn rule(&self) -> Result<Rule, BuildError> {
        let Self { max_ahead, max_skew, .. } = *self;
        if max_ahead < Duration::from_millis(1) || max_ahead <= max_skew {
            return Err(BuildError::RefusesAll { max_ahead, max_skew });
        }
        if let Some(max_lead) = self.max_lead.filter(|max_lead| *max_lead < max_ahead) {
            return Err(BuildError::LeadTooShort { max_lead, max_ahead });
        }

        let window = match self.restart {
            None => Duration::ZERO,
            Some(Restart::Jump) => self.window.unwrap_or(JUMP_WINDOW),
            Some(Restart::Wait) => self.window.unwrap_or(WAIT_WINDOW),
        };
        if self.restart.is_some() && window < Duration::from_millis(2) {
            return Err(BuildError::NoWindow { window });
        }
        if self.restart == Some(Restart::Jump) && max_ahead < window.saturating_add(max_skew) {
            return Err(BuildError::JumpsTooFar { window, max_skew, max_ahead });
        }

        let default_lead = max_ahead.max(Duration::from_millis(Rule::DEFAULT.max_lead_millis));
        let waits = self.restart == Some(Restart::Wait);
        Ok(Rule {
            max_ahead_millis: millis(max_ahead),
            max_lead_millis: millis(self.max_lead.unwrap_or(default_lead)),
            window_millis: millis(window),
            waits_for: if waits { self.start() } else { Timestamp::MIN },
        })
    }

    /// Returns the last stamp that may have been issued or accepted before the restart.
    fn start(&self) -> Timestamp {
        self.ceiling.max(self.greatest_logged)
    }

    /// Returns the initial ceiling.
    fn limit(&self) -> Timestamp {
        if self.restart.is_some() { self.ceiling } else { Timestamp::MAX }
    }
}

impl<S: TimeSource> HybridClockBuilder<S> {
    /// Builds a clock that threads can share.
    ///
    /// # Errors
    ///
    /// [`BuildError`] if the settings contradict each other.
    pub fn build(self) -> Result<HybridClock<S>, BuildError> {
        let rule = self.rule()?;
        Ok(HybridClock::new(self.start(), self.limit(), rule, self.source))
    }
}

impl Default for HybridClockBuilder {
    fn default() -> Self {
        Self::new(SystemSource::default())
    }
}

#[cfg(feature = "serde")]
quorate_core::serde_settings! {
    HybridClockBuilder,
    defaults: Self::default(),
    check: Self::rule,
    readable {
        max_ahead: Duration,
        max_skew: Duration,
        max_lead: Option<Duration>,
        window: Option<Duration>,
    }
    plain { restart: Option<Restart> }
    skipped { source, ceiling, greatest_logged }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Together with the default of `max_skew` it is less than the default of `max_ahead`.
const JUMP_WINDOW: Duration = Duration::from_millis(200);

/// A busy clock then writes one ceiling every 2.5 s.
const WAIT_WINDOW: Duration = Duration::from_secs(5);
