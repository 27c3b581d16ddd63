//! Outlier detection: nodes whose calls fail more often than those of others are not called for a
//! while.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_core::{Instant, NodeId};

use crate::ConfigError;
use crate::balance::Outcome;
use crate::config::{lasts, lasts_within, within};
use crate::sync::Mutex;

/// Ejects nodes whose calls fail too often. All callers report their results to one `Outliers`.
///
/// Each method locks a mutex.
///
/// ```text
/// success rates, %                                    ejected below
/// 100 100 100 100  50     mean 90, sigma 20           90 - 1.9 * 20 = 52
/// 100 100 100   0   0     mean 60, sigma 49           60 - 1.9 * 49 < 0, so no node is ejected
/// 100 100 100   0   0     median 100, deviation 0     100 - 3 * 2 = 94
/// ```
///
/// Two failing nodes of five increase sigma so much that neither is detected. They do not change
/// the median.
///
/// Sources: Envoy, "Outlier detection"; Leys et al., "Detecting outliers: Do not use standard
/// deviation around the mean, use absolute deviation around the median" (2013).
///
/// # Examples
///
/// ```
/// use quorate_resilience::health::{OutlierConfig, Outliers};
/// use quorate_resilience::quorate_core::NodeId;
/// use quorate_resilience::{Instant, Outcome};
///
/// let now = Instant::default(); // of your clock
/// let outliers = Outliers::new(OutlierConfig::default())?;
/// outliers.set_nodes((1..=5).map(NodeId));
/// for _ in 0..5 {
///     outliers.record(now, NodeId(3), Outcome::Failure);
/// }
/// assert!(outliers.is_ejected(now, NodeId(3)));
/// # Ok::<(), quorate_resilience::ConfigError>(())
/// ```
#[doc(alias = "passive health check")]
#[derive(Debug)]
pub struct Outliers {
    config: OutlierConfig,
    book: Mutex<Book>,
}

/// When a node is ejected, and for how long.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct OutlierConfig {
    /// The number of consecutive failures that ejects a node: 1 or more. Default: 5.
    pub consecutive: u32,
    /// How the success rates of nodes are compared. Default: [`Detector::Median`].
    pub detector: Detector,
    /// The number of calls since the last sweep below which a node is not compared. Default: 100.
    pub minimum_calls: u64,
    /// The number of nodes with enough calls below which none are compared. Default: 5.
    pub minimum_nodes: usize,
    /// How long a node is ejected the first time. The second time is twice as long, the third time
    /// three times as long, and so on. Default: 30 s.
    pub ejected_for: Duration,
    /// The longest time that a node is ejected. Default: 300 s.
    pub ejected_for_max: Duration,
    /// The greatest percentage of nodes that are ejected at the same time: 0 to 100. One node can
    /// always be ejected, unless it is the only one. Default: 30.
    pub ejected_percent_max: u8,
}

/// The success rate below which a node is an outlier.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum Detector {
    /// The median, minus three times the median absolute deviation. The deviation is scaled to one
    /// sigma of a normal distribution, and is at least two percent.
    #[default]
    Median,
    /// The mean, minus 1.9 standard deviations.
    Mean,
}

/// A node that is ejected: it should not be called for a while.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Ejection {
    /// The ejected node.
    pub node: NodeId,
    /// When the ejection ends.
    pub until: Instant,
}

#[derive(Clone, Copy, Debug, Default)]
struct Watched {
    /// The calls since the last sweep.
    calls: u64,
    /// How many of them succeeded.
    succeeded: u64,
    consecutive_failures: u32,
    /// How often the node was ejected, minus the sweeps in which it was no outlier.
    ejections: u32,
    until: Option<Instant>,
}

/// The watched nodes, and the latest time that any caller reported.
#[derive(Debug, Default)]
struct Book {
    latest: Instant,
    nodes: BTreeMap<NodeId, Watched>,
}

impl Default for OutlierConfig {
    fn default() -> Self {
        Self {
            consecutive: 5,
            detector: Detector::Median,
            minimum_calls: 100,
            minimum_nodes: 5,
            ejected_for: Duration::from_secs(30),
            ejected_for_max: Duration::from_secs(300),
            ejected_percent_max: 30,
        }
    }
}

impl Outliers {
    /// Makes an `Outliers` that watches no nodes yet. Add them with [`set_nodes`](Self::set_nodes).
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if a setting is out of range.
    pub fn new(config: OutlierConfig) -> Result<Self, ConfigError> {
        within("consecutive", config.consecutive, 1_u32, u32::MAX)?;
        lasts("ejected_for", config.ejected_for)?;
        let least = config.ejected_for;
        let most = Duration::MAX;
        lasts_within("ejected_for_max", config.ejected_for_max, least, most)?;
        within("ejected_percent_max", config.ejected_percent_max, 0_u8, 100_u8)?;
        Ok(Self { config, book: Mutex::new(Book::default()) })
    }

    /// Watches these nodes and no others. Nodes that were watched before keep their results and
    /// ejections.
    pub fn set_nodes(&self, nodes: impl IntoIterator<Item = NodeId>) {
        // The iterator runs code of the caller, so use it before the lock is taken.
        let nodes: Vec<_> = nodes.into_iter().collect();
        let mut book = self.book.lock();
        let known = |node: &NodeId| book.nodes.get(node).copied().unwrap_or_default();
        book.nodes = nodes.iter().map(|node| (*node, known(node))).collect();
    }

    /// Records the result of a call that ended at `now`. Returns an ejection if the node had too
    /// many consecutive failures. Results of nodes that are not watched, or are ejected, are
    /// ignored.
    pub fn record(&self, now: Instant, node: NodeId, outcome: Outcome) -> Option<Ejection> {
        let mut book = self.book.lock();
        let now = book.at(now);
        // Calls that end during an ejection began before it. They do not show whether the node has
        // recovered.
        let watched = book.nodes.get_mut(&node).filter(|watched| !watched.is_ejected(now))?;
        watched.calls += 1;
        if outcome == Outcome::Success {
            watched.succeeded += 1;
            watched.consecutive_failures = 0;
            return None;
        }
        watched.consecutive_failures = watched.consecutive_failures.saturating_add(1);
        if watched.consecutive_failures < self.config.consecutive {
            return None;
        }
        self.eject(&mut book.nodes, now, node)
    }

    /// Compares the success rates since the last sweep, and returns the nodes that are ejected now,
    /// the one with the lowest rate first. Call this about every ten seconds.
    pub fn sweep(&self, now: Instant) -> Vec<Ejection> {
        let mut book = self.book.lock();
        let now = book.at(now);
        let nodes = &mut book.nodes;
        let is_judged =
            |it: &Watched| self.config.minimum_calls.max(1) <= it.calls && !it.is_ejected(now);
        let rates: Vec<_> = nodes.values().filter(|it| is_judged(it)).map(rate).collect();
        let threshold = if rates.len() < self.config.minimum_nodes {
            i64::MIN
        } else {
            self.config.detector.threshold(&rates)
        };
        let mut bad = Vec::new();
        for (node, watched) in nodes.iter_mut() {
            if is_judged(watched) && i64::from(rate(watched)) < threshold {
                bad.push((rate(watched), *node));
            } else if 0 < watched.succeeded {
                // This includes nodes with too few calls to compare. Otherwise their next ejection
                // would never become shorter again.
                watched.ejections = watched.ejections.saturating_sub(1);
            }
            (watched.calls, watched.succeeded) = (0, 0);
        }
        bad.sort_unstable();
        bad.iter().filter_map(|(_, node)| self.eject(nodes, now, *node)).collect()
    }

    /// Returns whether `node` is ejected at `now`.
    pub fn is_ejected(&self, now: Instant, node: NodeId) -> bool {
        let mut book = self.book.lock();
        let now = book.at(now);
        book.nodes.get(&node).is_some_and(|watched| watched.is_ejected(now))
    }

    /// Ejects `node`, unless too many nodes are ejected already.
    fn eject(
        &self,
        nodes: &mut BTreeMap<NodeId, Watched>,
        now: Instant,
        node: NodeId,
    ) -> Option<Ejection> {
        let ejected = nodes.values().filter(|watched| watched.is_ejected(now)).count();
        let most = nodes.len() * usize::from(self.config.ejected_percent_max) / 100;
        let most = most.max(1).min(nodes.len() - 1);
        let watched = nodes.get_mut(&node).filter(|it| ejected < most && !it.is_ejected(now))?;
        watched.ejections = watched.ejections.saturating_add(1);
        watched.consecutive_failures = 0;
        let length = self.config.ejected_for.saturating_mul(watched.ejections);
        let until = now + length.min(self.config.ejected_for_max);
        watched.until = Some(until);
        Some(Ejection { node, until })
    }
}

impl Detector {
    /// Returns the rate below which a node is an outlier among nodes with these `rates`. A rate is
    /// the number of successes in 10,000 calls.
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate_resilience::health::Detector;
    ///
    /// assert_eq!(Detector::Median.threshold(&[10_000, 10_000, 10_000, 0, 0]), 9_400);
    /// ```
    #[must_use]
    pub fn threshold(self, rates: &[u32]) -> i64 {
        let count = i64::try_from(rates.len()).unwrap_or(i64::MAX).max(1);
        match self {
            Self::Median => {
                let middle = median(rates.iter().map(|rate| i64::from(*rate)).collect());
                let distances = rates.iter().map(|rate| (i64::from(*rate) - middle).abs());
                // The median absolute deviation of a normal distribution, times 1.4826, is sigma.
                let deviation = median(distances.collect()) * 14_826 / 10_000;
                middle - 3 * deviation.max(DEVIATION_MIN)
            }
            Self::Mean => {
                let mean = rates.iter().map(|rate| i64::from(*rate)).sum::<i64>() / count;
                let squares = rates.iter().map(|rate| (i64::from(*rate) - mean).pow(2));
                mean - (squares.sum::<i64>() / count).isqrt() * 19 / 10
            }
        }
    }
}

impl Book {
    /// Returns the latest time so far. If the time ran backwards, nodes whose ejection has ended
    /// would be ejected again.
    fn at(&mut self, now: Instant) -> Instant {
        self.latest = self.latest.max(now);
        self.latest
    }
}

impl Watched {
    fn is_ejected(&self, now: Instant) -> bool {
        self.until.is_some_and(|until| now < until)
    }
}

/// Returns the number of successes in 10,000 calls.
fn rate(watched: &Watched) -> u32 {
    let rate = u128::from(watched.succeeded) * 10_000 / u128::from(watched.calls.max(1));
    u32::try_from(rate).unwrap_or(u32::MAX)
}

/// Returns the median of `values`, or 0 if there are none.
fn median(mut values: Vec<i64>) -> i64 {
    values.sort_unstable();
    let half = values.len() / 2;
    let last = values.len().saturating_sub(1) / 2;
    values.get(half).map_or(0, |upper| i64::midpoint(*upper, values[last]))
}

/// The least deviation, two percent. Without it, nodes with nearly equal rates would be outliers.
const DEVIATION_MIN: i64 = 200;
