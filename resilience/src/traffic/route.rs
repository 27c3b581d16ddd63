//! One rule of a router.

#[cfg(feature = "serde")]
mod settings;

use std::time::Duration;

use super::Headers;
use crate::ConfigError;
use crate::config::within;

/// A rule of a [`Router`](super::Router): the calls that it applies to, their targets, and the
/// faults to inject.
///
/// # Invariants
///
/// - A route has at most 64 targets, and at least one of them has a positive weight.
/// - Names of headers are in lower case.
#[doc(alias = "canary")]
#[doc(alias = "traffic splitting")]
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Route<T> {
    conditions: Vec<Condition>,
    pub(super) targets: Vec<Weighted<T>>,
    pub(super) sticky_header: Option<String>,
    pub(super) delay: Duration,
    pub(super) delay_percent: u8,
    pub(super) abort_percent: u8,
}

#[derive(Clone, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(deny_unknown_fields))]
struct Condition {
    name: String,
    value: String,
}

#[derive(Clone, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(deny_unknown_fields))]
pub(super) struct Weighted<T> {
    pub(super) target: T,
    pub(super) weight: u32,
}

impl<T> Route<T> {
    /// Makes a route that sends all calls to `target`.
    #[must_use]
    pub fn to(target: T) -> Self {
        Self::of(vec![Weighted { target, weight: 1 }])
    }

    /// Makes a route that shares calls among targets, in proportion to their weights. A target with
    /// weight 0 is never chosen.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if there are no targets or more than 64, or if all weights are 0.
    pub fn split(targets: impl IntoIterator<Item = (T, u32)>) -> Result<Self, ConfigError> {
        let targets: Vec<_> =
            targets.into_iter().map(|(target, weight)| Weighted { target, weight }).collect();
        within("the number of targets", targets.len() as u64, 1_u64, TARGETS_MAX)?;
        let greatest = targets.iter().map(|target| target.weight).max().unwrap_or(0);
        within("the greatest weight", greatest, 1_u32, u32::MAX)?;
        Ok(Self::of(targets))
    }

    /// Restricts the route to calls whose header `name` has exactly this value. The case of the
    /// name is ignored. A call must meet all conditions of a route.
    #[must_use]
    pub fn when_header(mut self, name: &str, value: &str) -> Self {
        self.conditions.push(Condition { name: name.to_ascii_lowercase(), value: value.into() });
        self
    }

    /// Sends calls with equal values of `header` to the same target, in all processes and in all
    /// versions of this crate. Calls without the header are shared by weight.
    ///
    /// The weights then apply to values, and not to calls. If the weight of one target rises
    /// relative to all others, values move only to that target.
    ///
    /// A target is identified by its position in [`split`](Self::split). Add new targets at the
    /// end, and give a retired target the weight 0. Routes with equal weights choose equal
    /// positions, so the same clients see the canaries of all of them.
    ///
    /// The hash is not secret: a client that chooses its value can choose its target.
    #[doc(alias = "session affinity")]
    #[must_use]
    pub fn sticky_by(self, header: &str) -> Self {
        Self { sticky_header: Some(header.to_ascii_lowercase()), ..self }
    }

    /// Delays each call with a probability of `percent`.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if `percent` is above 100.
    #[doc(alias = "fault injection")]
    pub fn with_delay(self, delay: Duration, percent: u8) -> Result<Self, ConfigError> {
        within("the percentage of delays", percent, 0_u8, 100_u8)?;
        Ok(Self { delay, delay_percent: percent, ..self })
    }

    /// Aborts each call with a probability of `percent`, whether it is delayed or not.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if `percent` is above 100.
    pub fn with_abort(self, percent: u8) -> Result<Self, ConfigError> {
        within("the percentage of aborts", percent, 0_u8, 100_u8)?;
        Ok(Self { abort_percent: percent, ..self })
    }

    pub(super) fn matches(&self, headers: &(impl Headers + ?Sized)) -> bool {
        let is_met = |it: &Condition| headers.header(&it.name) == Some(it.value.as_bytes());
        self.conditions.iter().all(is_met)
    }

    /// Returns the targets that a call may go to. Asks once about each target, because the answer
    /// may change at any time.
    pub(super) fn candidates(&self, is_available: impl Fn(&T) -> bool) -> Candidates<'_, T> {
        let mut weighted = 0_u64;
        let mut available = 0_u64;
        for (position, entry) in self.targets.iter().enumerate() {
            if entry.weight == 0 {
                continue;
            }
            weighted |= 1 << position;
            if is_available(&entry.target) {
                available |= 1 << position;
            }
        }
        Candidates {
            targets: &self.targets,
            // The health checks may be wrong, and a call that is not made fails for certain.
            positions: if available == 0 { weighted } else { available },
            unavailable: (weighted & !available).count_ones() as usize,
        }
    }

    const fn of(targets: Vec<Weighted<T>>) -> Self {
        Self {
            conditions: Vec::new(),
            targets,
            sticky_header: None,
            delay: Duration::ZERO,
            delay_percent: 0,
            abort_percent: 0,
        }
    }
}

/// The targets that one call may go to: at least one, and all with positive weights.
pub(super) struct Candidates<'a, T> {
    targets: &'a [Weighted<T>],
    /// One bit for each target.
    positions: u64,
    /// The number of targets with a positive weight that are not available.
    pub(super) unavailable: usize,
}

pub(super) struct Candidate {
    pub(super) position: usize,
    pub(super) weight: u64,
}

impl<T> Candidates<'_, T> {
    pub(super) fn iter(&self) -> impl Iterator<Item = Candidate> {
        (0..self.targets.len())
            .filter(|position| self.positions & (1 << position) != 0)
            .map(|position| Candidate { position, weight: self.targets[position].weight.into() })
    }
}

/// The most targets of a route. A set of them fits in a `u64`, so a decision allocates nothing.
const TARGETS_MAX: u32 = u64::BITS;
