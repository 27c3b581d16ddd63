//! The conditions of a case: the number of nodes, the quality of the links, and the seed.

use std::time::Duration;

use quorate_core::{NodeId, SplitMix64};

use crate::decision::{Delay, Ratio};
use crate::plan::Plan;

/// The conditions under which a cluster runs.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Conditions {
    /// The number of nodes.
    pub nodes: usize,
    /// The quality of their links.
    pub network: Network,
    /// The seed of all random decisions.
    pub seed: u64,
}

impl Conditions {
    /// Makes conditions, for example to repeat a case with one seed.
    #[must_use]
    pub const fn new(nodes: usize, network: Network, seed: u64) -> Self {
        Self { nodes, network, seed }
    }

    /// Returns the ids of the nodes.
    pub fn ids(&self) -> impl Iterator<Item = NodeId> + use<> {
        (1..=self.nodes as u64).map(NodeId)
    }

    /// Returns a plan for a [`World`](crate::World) with these conditions.
    ///
    /// A world does not know which messages are replies. With [`Network::LongReordering`], a third
    /// of all messages is therefore late, instead of two thirds of the replies.
    #[must_use]
    pub fn plan(&self) -> Plan {
        let mut plan = Plan::calm(self.nodes).with_seed(self.seed);
        plan.max_down = self.nodes;
        let knobs = &mut plan.knobs;
        if self.network != Network::Reliable {
            // Messages that may be overtaken take two delays, so each one has half of the time.
            knobs.delay = Delay::Uniform { min_nanos: 0, end_nanos: nanos(DELAY_END) / 2 };
            (knobs.loss, knobs.reorder) = (LOSS, Ratio::ALWAYS);
        }
        if self.network == Network::LongReordering {
            knobs.delay = Delay::Late {
                end_nanos: nanos(DELAY_END) / 2,
                late: LATE_OF_TWO,
                late_min_nanos: nanos(LATE_MIN),
                late_end_nanos: nanos(LATE_END),
            };
        }
        plan
    }
}

/// The quality of the links.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Network {
    /// All messages arrive, after about a millisecond.
    Reliable,
    /// 10% of the messages are lost. All others take a random time of up to 26 ms.
    Unreliable,
    /// Like `Unreliable`, but two thirds of the replies take 200 ms to 2.2 s longer.
    LongReordering,
}

impl Network {
    /// Returns the delay of a message, or `None` if it is lost.
    pub fn fate(self, random: &mut SplitMix64, is_answer: bool) -> Option<Duration> {
        if self == Self::Reliable {
            return Some(Duration::from_micros(500 + random.below(1_000)));
        }
        if LOSS.is_hit(random.next_u64()) {
            return None;
        }
        let delay = draw(random, DELAY_END);
        if self == Self::Unreliable || !is_answer || 0 == random.below(3) {
            return Some(delay);
        }
        let most = draw(random, LATE_END);
        Some(delay + LATE_MIN + draw(random, most))
    }
}

/// Returns a random time before `end`. All times are equally likely.
fn draw(random: &mut SplitMix64, end: Duration) -> Duration {
    Duration::from_nanos(random.below(nanos(end).max(1)))
}

const fn nanos(time: Duration) -> u64 {
    time.as_secs() * 1_000_000_000 + time.subsec_nanos() as u64
}

/// The loss in each direction, so that 81% of the requests get a reply.
const LOSS: Ratio = Ratio::percent(10);

const DELAY_END: Duration = Duration::from_millis(27);

const LATE_MIN: Duration = Duration::from_millis(200);

/// The end of a uniform time, below which another uniform time is drawn.
const LATE_END: Duration = Duration::from_secs(2);

/// `1 - (1 - 0.1835)^2` is a third.
const LATE_OF_TWO: Ratio = Ratio::per_million(183_500);

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many of 10,000 messages are lost, how many late, and the longest times of both
    /// kinds.
    fn fates(network: Network, is_answer: bool) -> (usize, usize, Duration, Duration) {
        let mut random = SplitMix64::new(7);
        let fates = (0..10_000).map(|_| network.fate(&mut random, is_answer));
        let mut lost = 0;
        let mut late = 0;
        let mut usual_max = Duration::ZERO;
        let mut late_max = LATE_MIN;
        for fate in fates {
            match fate {
                None => lost += 1,
                Some(time) if time < LATE_MIN => usual_max = usual_max.max(time),
                Some(time) => (late, late_max) = (late + 1, late_max.max(time)),
            }
        }
        (lost, late, usual_max, late_max)
    }

    #[test]
    fn networks_lose_and_delay_messages_as_documented() {
        let millis = Duration::from_millis;
        for is_answer in [false, true] {
            let (lost, late, usual, _) = fates(Network::Reliable, is_answer);
            assert_eq!((lost, late), (0, 0));
            assert!(usual < millis(2), "{usual:?}");
            let (lost, late, usual, _) = fates(Network::Unreliable, is_answer);
            assert!((900..1_100).contains(&lost) && late == 0, "{lost} {late}");
            assert!((millis(26)..DELAY_END).contains(&usual), "{usual:?}");
        }
        let (_, late, _, _) = fates(Network::LongReordering, false);
        assert_eq!(late, 0, "no answers");
        let (lost, late, _, longest) = fates(Network::LongReordering, true);
        assert!((900..1_100).contains(&lost) && (5_800..6_200).contains(&late), "{lost} {late}");
        assert!((millis(1_900)..millis(2_230)).contains(&longest), "{longest:?}");
    }
}
