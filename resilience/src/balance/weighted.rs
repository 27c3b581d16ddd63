//! Balancers that choose the endpoints in turn, in proportion to their weights.

use quorate_core::{Instant, NodeId, SplitMix64};

use super::endpoints::{STRIDE_MAX, Tier};
use super::priority::Turns;
use super::{Balancer, Endpoints, Pick};
use crate::sync::Mutex;

/// Chooses each endpoint in exact proportion to its weight, in every round: as many calls as the
/// sum of the weights. Endpoints with large weights are spread evenly over the round.
///
/// Each call takes O(n) for n endpoints, with a mutex locked.
///
/// ```text
/// weights 5 1 1    a a b a c a a
/// ```
///
/// Source: `nginx`, `ngx_http_upstream_round_robin.c` (2012).
#[derive(Debug)]
pub struct Smooth {
    turns: Turns,
    rounds: Mutex<Rounds>,
}

#[derive(Debug, Default)]
struct Rounds {
    /// The state of the round in each tier.
    rounds: Vec<Vec<Current>>,
    random: Option<SplitMix64>,
}

/// The credit of an endpoint. The endpoint with the highest `current` is chosen next.
#[derive(Debug)]
struct Current {
    node: NodeId,
    weight: i128,
    current: i128,
}

/// Chooses each endpoint in proportion to its weight, over 65,535 rounds. This is the usual
/// balancer for weights.
///
/// Each call takes O(1) for similar weights, and O(greatest weight / mean weight) otherwise,
/// without a lock.
///
/// ```text
/// weights 5 1 1    a c a a b a a
/// ```
///
/// Source: gRPC, proposal A58 (2023), "Static Stride Scheduler".
#[derive(Debug, Default)]
pub struct StaticStride(Turns);

impl Default for Smooth {
    fn default() -> Self {
        Self { turns: Turns::default(), rounds: Mutex::new(Rounds::default()) }
    }
}

impl Smooth {
    /// Makes a balancer that begins at a random place of the round, also when the endpoints change.
    /// Give each client a different `seed`, so that they do not all begin with the same endpoint.
    /// The [`default`](Self::default) begins with the greatest weight.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        let random = Some(SplitMix64::new(seed));
        let rounds = Mutex::new(Rounds { rounds: Vec::new(), random });
        Self { turns: Turns::new(seed), rounds }
    }
}

impl Balancer for Smooth {
    fn pick(&self, endpoints: &Endpoints, now: Instant, _: Option<u64>) -> Option<Pick> {
        let (tier, turn) = self.turns.tier(endpoints)?;
        let chosen = self.rounds.lock().of(turn.at, tier)?;
        Some(tier.choices[chosen].take(now))
    }
}

impl Rounds {
    /// Chooses an endpoint of `tier`, which has the position `at`.
    fn of(&mut self, at: usize, tier: &Tier) -> Option<usize> {
        if self.rounds.len() <= at {
            self.rounds.resize_with(at + 1, Vec::new);
        }
        let round = &mut self.rounds[at];
        if !is_of(round, tier) {
            round.clear();
            round.extend(tier.choices.iter().map(|choice| {
                let weight = scaled(choice.weight);
                let start = self.random.as_mut().map_or(0, |random| random.next_u64() >> 32);
                // Any credit from 0 up to the weight.
                let current = (weight * i128::from(start)) >> 32;
                Current { node: choice.node, weight, current }
            }));
        }
        next(round)
    }
}

/// Returns whether the round was made for these endpoints and weights.
fn is_of(round: &[Current], tier: &Tier) -> bool {
    let is_same = |(current, choice): (&Current, &super::endpoints::Choice)| {
        current.node == choice.node && current.weight == scaled(choice.weight)
    };
    round.len() == tier.choices.len() && round.iter().zip(&tier.choices).all(is_same)
}

/// Adds its weight to the credit of each endpoint. The endpoint with the highest credit is chosen,
/// and pays the sum of all weights.
fn next(round: &mut [Current]) -> Option<usize> {
    let mut total = 0;
    let mut chosen = 0;
    for at in 0..round.len() {
        round[at].current += round[at].weight;
        total += round[at].weight;
        if round[chosen].current < round[at].current {
            chosen = at;
        }
    }
    round.get_mut(chosen)?.current -= total;
    Some(chosen)
}

/// Scales a weight, so that random credits can be fractions of the least weight.
const fn scaled(weight: u64) -> i128 {
    (weight as i128) << 16
}

impl StaticStride {
    /// Makes a balancer that begins at a random place. Give each client a different `seed`, so that
    /// they do not all begin with the same endpoint. The [`default`](Self::default) begins with the
    /// first endpoint.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self(Turns::new(seed))
    }
}

impl Balancer for StaticStride {
    fn pick(&self, endpoints: &Endpoints, now: Instant, _: Option<u64>) -> Option<Pick> {
        let (tier, turn) = self.0.tier(endpoints)?;
        let count = tier.choices.len() as u64;
        loop {
            let sequence = turn.next();
            let at = sequence % count;
            let round = sequence / count % STRIDE_MAX;
            let choice = &tier.choices[usize::try_from(at).ok()?];
            // The loop ends, because the endpoint with the greatest weight is never skipped.
            let offset = at * (STRIDE_MAX / 2);
            if STRIDE_MAX - choice.stride <= (choice.stride * round + offset) % STRIDE_MAX {
                return Some(choice.take(now));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn smooth_credits_match_the_published_vectors() {
        let text = include_str!("../../tests/vectors/resilience.json");
        let vectors: serde_json::Value = serde_json::from_str(text).expect("it is JSON");
        let mut round: Vec<_> = [5, 1, 1]
            .map(|weight| Current { node: NodeId(0), weight, current: 0 })
            .into_iter()
            .collect();
        for expected in
            vectors["smooth_weighted_5_1_1_current"].as_array().expect("the value is a list")
        {
            next(&mut round);
            let found: Vec<_> = round.iter().map(|it| it.current).collect();
            assert_eq!(serde_json::json!(found), *expected);
        }
    }
}
