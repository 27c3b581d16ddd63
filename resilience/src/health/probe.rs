//! Active health checks: each node is probed at regular intervals.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::convert::Infallible;
use std::fmt;
use std::num::NonZeroU32;
use std::time::Duration;

use quorate_core::{
    Deadlines, FetchId, Instant, NodeId, OutputOf, Outputs, Protocol, SplitMix64, WriteId,
};

use crate::ConfigError;
use crate::config::{lasts, lasts_within, nanos};

/// Decides when to probe each node, and which nodes are up. The driver carries out the probes, for
/// example as a request or a TCP connection.
///
/// ```text
///            3 consecutive probes fail
///      Up ------------------------------> Down <--- a new node; its first probe decides alone
///       ^                                  |
///       +----------------------------------+
///            2 consecutive probes succeed
/// ```
///
/// Source: Envoy, "Health checking"; `HAProxy`, `rise` and `fall`.
///
/// # Invariants
///
/// Each node has exactly one entry in `due`: the time of its next probe, or the timeout of the
/// probe in progress.
///
/// # Examples
///
/// ```
/// use quorate_resilience::health::{ProbeConfig, Prober};
/// use quorate_resilience::quorate_core::{NodeId, Output, Protocol as _};
/// use quorate_resilience::Instant;
///
/// let now = Instant::default(); // of your clock
/// let mut prober = Prober::new(ProbeConfig::default(), 7)?;
/// prober.insert(now, NodeId(1));
/// while let Some(output) = prober.poll_output() {
///     if let Output::Deliver(probe) = output {
///         // .. send a request to `probe.node` ..
///         prober.answered(now, probe, true);
///     }
/// }
/// assert!(prober.is_up(NodeId(1)));
/// # Ok::<(), quorate_resilience::ConfigError>(())
/// ```
#[doc(alias = "health check")]
#[derive(Clone, Debug, PartialEq)]
pub struct Prober {
    config: ProbeConfig,
    random: SplitMix64,
    nodes: BTreeMap<NodeId, Probed>,
    deadlines: Deadlines<NodeId>,
    outputs: Outputs<OutputOf<Self>>,
    /// The latest time so far. It is used instead of an earlier `now`.
    latest: Instant,
    /// The number of the last probe.
    last: u64,
}

/// The settings of a [`Prober`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct ProbeConfig {
    /// The time from the end of a probe to the next one. It varies randomly by up to a tenth, so
    /// that not all nodes are probed at the same time. Default: 10 s.
    pub interval: Duration,
    /// The time after which a probe without an answer has failed. It must not exceed the interval.
    /// Default: 1 s.
    pub timeout: Duration,
    /// The number of consecutive failed probes after which a node is down. Default: 3.
    #[doc(alias = "fall")]
    pub down_after: NonZeroU32,
    /// The number of consecutive successful probes after which a node is up again. Default: 2.
    #[doc(alias = "rise")]
    pub up_after: NonZeroU32,
}

/// An instruction to probe a node. Report the result with [`Prober::answered`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Probe {
    /// The node to probe.
    pub node: NodeId,
    /// The number of the probe, by which late results are recognized.
    pub number: u64,
}

/// A change of the state of a node.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum Event {
    /// The node is up and can be called.
    Up(NodeId),
    /// The node is down and should not be called.
    Down(NodeId),
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Probed {
    /// `None` until the first probe has ended.
    is_up: Option<bool>,
    /// How many of the last consecutive probes contradict `is_up`.
    contradicting: u32,
    /// The number of the probe in progress.
    in_progress: Option<u64>,
}

impl Default for ProbeConfig {
    fn default() -> Self {
        Self {
            interval: Duration::from_secs(10),
            timeout: Duration::from_secs(1),
            down_after: const { NonZeroU32::new(3).expect("the number is not 0") },
            up_after: const { NonZeroU32::new(2).expect("the number is not 0") },
        }
    }
}

impl Prober {
    /// Makes a prober without nodes. The `seed` decides how the intervals vary.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if a duration is 0, or the timeout is longer than the interval.
    pub fn new(config: ProbeConfig, seed: u64) -> Result<Self, ConfigError> {
        lasts("interval", config.interval)?;
        lasts_within("timeout", config.timeout, Duration::from_nanos(1), config.interval)?;
        Ok(Self {
            config,
            random: SplitMix64::new(seed),
            nodes: BTreeMap::new(),
            deadlines: Deadlines::new(),
            outputs: Outputs::default(),
            latest: Instant::default(),
            last: 0,
        })
    }

    /// Adds `node`, and probes it at once. It is down until it has answered. Nothing changes if the
    /// node is already known.
    pub fn insert(&mut self, now: Instant, node: NodeId) {
        let now = self.clamp(now);
        if let Entry::Vacant(entry) = self.nodes.entry(node) {
            entry.insert(Probed { is_up: None, contradicting: 0, in_progress: None });
            self.deadlines.set(node, now);
            self.handle_timeout(now);
        }
    }

    /// Removes `node`. The result of a probe in progress is ignored.
    pub fn remove(&mut self, node: NodeId) {
        self.nodes.remove(&node);
        self.deadlines.remove(&node);
    }

    /// Records the result of a probe that ended at `now`. Results after the timeout are ignored.
    pub fn answered(&mut self, now: Instant, probe: Probe, is_well: bool) {
        let now = self.clamp(now);
        let Some(probed) = self.nodes.get(&probe.node) else { return };
        if probed.in_progress == Some(probe.number) {
            self.finish_probe(now, probe.node, is_well);
        }
    }

    /// Returns whether `node` is up. Unknown nodes are not.
    #[must_use]
    pub fn is_up(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|probed| probed.is_up == Some(true))
    }

    /// Ends the probe in progress, and schedules the next one.
    fn finish_probe(&mut self, now: Instant, node: NodeId, is_well: bool) {
        let interval = nanos(self.config.interval);
        let spread = interval / 10;
        let drawn = self.random.below(2 * spread + 1);
        let wait = Duration::from_nanos((interval - spread).saturating_add(drawn));
        let Some(probed) = self.nodes.get_mut(&node) else { return };
        probed.in_progress = None;
        probed.contradicting =
            if probed.is_up == Some(is_well) { 0 } else { probed.contradicting + 1 };
        let needed = match probed.is_up {
            None => 1,
            Some(true) => self.config.down_after.get(),
            Some(false) => self.config.up_after.get(),
        };
        if needed <= probed.contradicting {
            probed.is_up = Some(is_well);
            probed.contradicting = 0;
            self.outputs.event(if is_well { Event::Up(node) } else { Event::Down(node) });
        }
        self.deadlines.set(node, now + wait);
    }

    fn clamp(&mut self, now: Instant) -> Instant {
        self.latest = self.latest.max(now);
        self.latest
    }
}

impl Protocol for Prober {
    type Message = Infallible;
    type Record = Infallible;
    type Query = Infallible;
    type Answer = Infallible;
    type Delivery = Probe;
    type Event = Event;

    fn handle_message(&mut self, _: Instant, _: NodeId, message: Infallible) {
        match message {}
    }

    fn handle_persisted(&mut self, _: Instant, write: WriteId) {
        self.outputs.handle_persisted(write);
    }

    fn handle_fetched(&mut self, _: Instant, _: FetchId, answer: Infallible) {
        match answer {}
    }

    fn handle_timeout(&mut self, now: Instant) {
        let now = self.clamp(now);
        // At the greatest `Instant`, each node is due again as soon as it was handled. The limit of
        // one turn for each node prevents an endless loop.
        for _ in 0..self.nodes.len() {
            let Some(node) = self.deadlines.pop_due(now) else {
                return;
            };
            let Some(probed) = self.nodes.get_mut(&node) else { return };
            if probed.in_progress.is_some() {
                self.finish_probe(now, node, false);
                continue;
            }
            self.last += 1;
            probed.in_progress = Some(self.last);
            self.outputs.deliver(Probe { node, number: self.last });
            self.deadlines.set(node, now + self.config.timeout);
        }
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        self.outputs.poll()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.deadlines.earliest()
    }
}

impl fmt::Display for Probe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "probe {}", self.node)
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Up(node) => write!(f, "{node} is up"),
            Self::Down(node) => write!(f, "{node} is down"),
        }
    }
}
