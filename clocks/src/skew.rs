//! Finding wrong clocks: [`SkewMonitor`] compares the wall clocks of several nodes, and
//! [`JumpMonitor`] notices when the local wall clock is set.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use quorate_core::{Instant, NodeId, Wall};

use crate::source::nanos;

/// Compares the local wall clock with those of peers, using messages that nodes exchange anyway.
///
/// The monitor only reports. Its caller may alert the operator, and ignore peers with the verdict
/// [`Suspect`](Verdict::Suspect). A node with the verdict [`SelfSuspect`](Verdict::SelfSuspect)
/// should stop issuing timestamps.
///
/// ```text
/// local wall clock    sent ------------------------ received
/// peer's wall clock              remote
///             remote - received <= offset <= remote - sent
/// ```
///
/// Each measurement gives an interval for the offset of a peer's clock; the local clock has the
/// offset 0. The offset at which most intervals overlap is taken as correct. A clock is suspect if
/// it is more than `max_skew` away from this offset.
///
/// Source: Marzullo and Owicki, "Maintaining the Time in a Distributed System" (1985). Unlike in
/// the paper, intervals are widened by the allowed difference between correct clocks. Otherwise,
/// two precise measurements of correct clocks would contradict each other.
///
/// Use the wall clocks of peers, never their hybrid stamps. A single fast clock pushes the hybrid
/// clocks of all nodes ahead, so all of them would look fast.
///
/// # Examples
///
/// ```
/// use std::time::Duration;
/// use quorate_clocks::{Sample, SkewMonitor, Verdict};
/// use quorate_core::{Instant, NodeId, Wall};
///
/// let ms = |millis: u64| Wall(millis * 1_000_000);
/// let mut monitor = SkewMonitor::new(Duration::from_millis(250));
/// let now = Instant::default();
/// for (peer, ahead) in [(2, 0), (3, 3), (4, 400), (5, 1)] {
///     let sample = Sample { sent: ms(1000), remote: ms(1001 + ahead), received: ms(1002) };
///     monitor.record(now, NodeId(peer), sample);
/// }
/// assert_eq!(monitor.verdict(now), Verdict::Suspect { peers: vec![NodeId(4)] });
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct SkewMonitor {
    max_skew_nanos: i128,
    peers: BTreeMap<NodeId, Vec<Measured>>,
    /// Jumps of the local wall clock. Measurements from before a jump are invalid.
    jumps: JumpMonitor,
}

/// A reading of a peer's wall clock during one round trip.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Sample {
    /// The local wall time when the request was sent. Use `Wall(0)` for a message that answers no
    /// request: it then limits the peer's clock on one side only.
    pub sent: Wall,
    /// The wall time of the peer when it replied.
    pub remote: Wall,
    /// The local wall time when the reply arrived.
    pub received: Wall,
}

/// Which clocks are wrong, according to the majority.
#[derive(Clone, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[expect(clippy::exhaustive_enums, reason = "callers must handle every verdict")]
pub enum Verdict {
    /// Fewer than three clocks are known, or no majority agrees.
    Unknown,
    /// All clocks are as close to each other as correct clocks are.
    Agree,
    /// The clocks of these peers are wrong.
    Suspect {
        /// The peers, in ascending order.
        peers: Vec<NodeId>,
    },
    /// The local clock is wrong.
    SelfSuspect {
        /// How far the local clock is ahead of the majority. Negative if it is behind.
        offset_nanos: i64,
    },
}

/// The offset of a peer's clock at some time.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct Measured {
    at: Instant,
    offset: Interval,
}

/// How many nanoseconds a clock may be ahead of the local one. Both ends are included.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct Interval {
    low: i128,
    high: i128,
}

impl SkewMonitor {
    /// Makes a monitor. Clocks that are at most `max_skew` apart count as correct.
    #[must_use]
    pub fn new(max_skew: Duration) -> Self {
        Self {
            max_skew_nanos: nanos(max_skew).into(),
            peers: BTreeMap::new(),
            jumps: JumpMonitor::new(max_skew),
        }
    }

    /// Adds a measurement of the clock of `peer`. Call it when the message arrives.
    ///
    /// For each peer, the eight most precise samples are kept, for up to a minute. If a sample
    /// contradicts earlier ones, the peer's clock was set, and its earlier samples are dropped. If
    /// the local clock was set, all samples are dropped. At most 1,024 peers are tracked.
    pub fn record(&mut self, now: Instant, peer: NodeId, sample: Sample) {
        let Sample { sent, remote, received } = sample;
        let offset = |own: Wall| i128::from(remote.0) - i128::from(own.0);
        let new = Interval { low: offset(received), high: offset(sent) };
        if self.jumps.observe(now, received) != Jump::None {
            self.peers.clear();
            return; // The round trip may have begun before the jump.
        }
        if new.high < new.low {
            return;
        }
        self.peers.retain(|_, samples| {
            samples.retain(|it| now.saturating_duration_since(it.at) < LIFETIME);
            !samples.is_empty()
        });
        if PEERS_MAX <= self.peers.len() && !self.peers.contains_key(&peer) {
            return;
        }
        let samples = self.peers.entry(peer).or_default();
        if samples.iter().any(|it| it.widened(now).and(new).is_none()) {
            samples.clear();
        }
        samples.push(Measured { at: now, offset: new });
        if SAMPLES_MAX < samples.len() {
            samples.sort_by_key(|it| (it.widened(now).width(), std::cmp::Reverse(it.at)));
            samples.truncate(SAMPLES_MAX);
        }
    }

    /// Returns the verdict of a strict majority of the clocks, including the local one. Takes
    /// O(n log n) time for n peers.
    ///
    /// A peer whose round trips take longer than twice `max_skew` does not count towards the
    /// majority, because its clock is not known precisely enough.
    #[must_use]
    pub fn verdict(&self, now: Instant) -> Verdict {
        let offsets = self.offsets(now);
        let own = Interval { low: 0, high: 0 };
        let widest = 2 * self.max_skew_nanos;
        let known = offsets.iter().map(|(_, offset)| *offset).chain([own]);
        let precise: Vec<Interval> = known.filter(|it| it.width() <= widest).collect();
        let Some(agreed) = self.agreed(&precise, offsets.len() + 1) else {
            return Verdict::Unknown;
        };
        if self.max_skew_nanos < agreed.abs() {
            let furthest = if agreed < 0 { i64::MAX } else { i64::MIN };
            let offset_nanos = i64::try_from(-agreed).unwrap_or(furthest);
            return Verdict::SelfSuspect { offset_nanos };
        }
        let is_far = |it: &&(NodeId, Interval)| self.max_skew_nanos < it.1.distance_to(agreed);
        let peers: Vec<NodeId> = offsets.iter().filter(is_far).map(|(peer, _)| *peer).collect();
        if peers.is_empty() { Verdict::Agree } else { Verdict::Suspect { peers } }
    }

    /// Returns the offset of each peer's clock at `now`, as precisely as its samples allow.
    fn offsets(&self, now: Instant) -> Vec<(NodeId, Interval)> {
        let fresh = |samples: &Vec<Measured>| {
            let fresh = samples.iter().filter(|it| now.saturating_duration_since(it.at) < LIFETIME);
            fresh.map(|it| it.widened(now)).reduce(|all, it| all.and(it).unwrap_or(it))
        };
        self.peers.iter().filter_map(|(peer, samples)| Some((*peer, fresh(samples)?))).collect()
    }

    /// Returns the offset that lies in the largest number of intervals, or `None` if these are not
    /// more than half of `count`. Of several equally good offsets, it is the one in the middle.
    fn agreed(&self, clocks: &[Interval], count: usize) -> Option<i128> {
        let half = self.max_skew_nanos / 2;
        // `false < true`: at the same offset, beginnings of intervals sort before ends.
        let mut ends: Vec<(i128, bool)> =
            clocks.iter().flat_map(|it| [(it.low - half, false), (it.high + half, true)]).collect();
        ends.sort_unstable();
        let mut open = 0;
        let mut most = 0;
        let mut best = (0, 0);
        for (at, next) in ends.iter().zip(ends.iter().skip(1)) {
            open = if at.1 { open - 1 } else { open + 1 };
            if most < open {
                (most, best) = (open, (at.0, next.0));
            } else if most == open {
                best.1 = next.0;
            }
        }
        let is_majority = CLOCKS_MIN <= count && count < 2 * most;
        is_majority.then(|| best.0.midpoint(best.1))
    }
}

impl Measured {
    /// Returns the offset at `now`, which is less certain than before, because clocks drift.
    fn widened(&self, now: Instant) -> Interval {
        let age = i128::from(nanos(now.saturating_duration_since(self.at)));
        let drift = age * DRIFT_PPM / 1_000_000;
        Interval { low: self.offset.low - drift, high: self.offset.high + drift }
    }
}

impl Interval {
    const fn width(self) -> i128 {
        self.high - self.low
    }

    fn and(self, other: Self) -> Option<Self> {
        let both = Self { low: self.low.max(other.low), high: self.high.min(other.high) };
        (both.low <= both.high).then_some(both)
    }

    fn distance_to(self, point: i128) -> i128 {
        (self.low - point).max(point - self.high).max(0)
    }
}

/// Detects that the wall clock was set between two readings, by comparing it with monotonic time.
///
/// The time between the readings does not matter.
///
/// # Examples
///
/// ```
/// use std::time::Duration;
/// use quorate_clocks::{Jump, JumpMonitor};
/// use quorate_core::{Instant, Wall};
///
/// let at = |seconds: u64| Instant::from_nanos(seconds * 1_000_000_000);
/// let mut monitor = JumpMonitor::new(Duration::from_millis(250));
/// assert_eq!(monitor.observe(at(0), Wall(0)), Jump::None);
/// let after_an_hour = monitor.observe(at(3600), Wall(3_601_000_000_000));
/// assert_eq!(after_an_hour, Jump::Forward(Duration::from_secs(1)));
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct JumpMonitor {
    limit: Duration,
    last: Option<(Instant, Wall)>,
}

/// The difference between the change of the wall clock and the time that really passed.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "there are two directions")]
pub enum Jump {
    /// The difference is less than the limit, or this is the first reading.
    None,
    /// The wall clock was set forwards by this much.
    Forward(Duration),
    /// The wall clock was set back by this much.
    Backward(Duration),
}

impl JumpMonitor {
    /// Makes a monitor that reports jumps of at least `limit`.
    #[must_use]
    pub const fn new(limit: Duration) -> Self {
        Self { limit, last: None }
    }

    /// Compares monotonic time and wall time with those of the previous call.
    pub fn observe(&mut self, now: Instant, wall: Wall) -> Jump {
        let Some((then, before)) = self.last.replace((now, wall)) else { return Jump::None };
        let passed = i128::from(now.as_nanos()) - i128::from(then.as_nanos());
        let jumped = i128::from(wall.0) - i128::from(before.0) - passed;
        let size = Duration::from_nanos(u64::try_from(jumped.abs()).unwrap_or(u64::MAX));
        match jumped {
            _ if size < self.limit || jumped == 0 => Jump::None,
            0.. => Jump::Forward(size),
            _ => Jump::Backward(size),
        }
    }
}

impl fmt::Display for SkewMonitor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} peers heard", self.peers.len())
    }
}

impl fmt::Display for Sample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} between {} and {}", self.remote.0, self.sent.0, self.received.0)
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown => f.write_str("unknown"),
            Self::Agree => f.write_str("agree"),
            Self::Suspect { peers } => {
                f.write_str("suspect")?;
                peers.iter().try_for_each(|peer| write!(f, " {peer}"))
            }
            Self::SelfSuspect { offset_nanos } => {
                write!(f, "self suspect, {} ms ahead", offset_nanos / 1_000_000)
            }
        }
    }
}

impl fmt::Display for Jump {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::None => f.write_str("none"),
            Self::Forward(by) => write!(f, "forward {by:?}"),
            Self::Backward(by) => write!(f, "backward {by:?}"),
        }
    }
}

/// With two clocks, it is not known which of them is wrong.
const CLOCKS_MIN: usize = 3;

const SAMPLES_MAX: usize = 8;

/// Limits memory. Samples of further peers are ignored.
const PEERS_MAX: usize = 1_024;

/// How long a sample is used.
const LIFETIME: Duration = Duration::from_secs(60);

/// How fast two clocks with poor oscillators drift apart.
const DRIFT_PPM: i128 = 200;
