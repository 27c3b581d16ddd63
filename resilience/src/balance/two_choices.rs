//! Balancers that draw: a random endpoint, or the better of two random endpoints.

use quorate_core::{Instant, SplitMix64};

use super::endpoints::Choice;
use super::priority::Chance;
use super::{Balancer, Endpoints, Pick};

/// Draws an endpoint, with a probability in proportion to its weight. Each call takes O(log n) for
/// n endpoints, without a lock.
#[derive(Debug)]
pub struct Random(Chance);

/// Draws two endpoints, and chooses the one with fewer calls in progress, relative to its weight.
/// If they are equal, it draws again, with a probability in proportion to the weight. Each call
/// takes O(1), without a lock.
///
/// The better of two is nearly as good as the best of all. In addition, clients with the same
/// information do not all choose the same endpoint.
///
/// Source: Mitzenmacher, "The Power of Two Choices in Randomized Load Balancing" (2001).
#[doc(alias = "p2c")]
#[derive(Debug)]
pub struct PowerOfTwo(Chance);

impl Random {
    /// Gives each client another `seed`.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self(Chance::new(seed))
    }
}

impl PowerOfTwo {
    /// Gives each client another `seed`.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self(Chance::new(seed))
    }
}

impl Balancer for Random {
    fn pick(&self, endpoints: &Endpoints, now: Instant, _: Option<u64>) -> Option<Pick> {
        let mut random = self.0.next();
        let (_, tier) = endpoints.tier(|| random.next_u64())?;
        let drawn = random.below(tier.choices.last()?.weight_end);
        let at = tier.choices.partition_point(|choice| choice.weight_end <= drawn);
        Some(tier.choices[at].take(now))
    }
}

impl Balancer for PowerOfTwo {
    fn pick(&self, endpoints: &Endpoints, now: Instant, _: Option<u64>) -> Option<Pick> {
        let mut random = self.0.next();
        let (_, tier) = endpoints.tier(|| random.next_u64())?;
        let (first, second) = any_two(&tier.choices, &mut random)?;
        Some(idler(first, second, &mut random).take(now))
    }
}

/// Returns the endpoint with fewer calls in progress, relative to its weight.
fn idler<'a>(first: &'a Choice, second: &'a Choice, random: &mut SplitMix64) -> &'a Choice {
    // With little traffic, no call is in progress when the next one begins. The weights then
    // decide.
    let is_open = first.weight != second.weight && !first.is_idler(second);
    let is_second = second.is_idler(first)
        || is_open && random.below(first.weight + second.weight) < second.weight;
    if is_second { second } else { first }
}

/// Returns two different endpoints, or the same one twice if there is only one.
pub(super) fn any_two<'a>(
    choices: &'a [Choice],
    random: &mut SplitMix64,
) -> Option<(&'a Choice, &'a Choice)> {
    let others = choices.len().checked_sub(1)? as u64;
    let mut draw = |end| usize::try_from(random.below(end)).ok();
    let first = draw(others + 1)?;
    let second = if others == 0 { 0 } else { draw(others)? };
    let second = if first <= second && others != 0 { second + 1 } else { second };
    Some((&choices[first], &choices[second]))
}
