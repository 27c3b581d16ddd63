//! Subsets of endpoints, for clients that cannot connect to all of them.

use quorate_core::SplitMix64;

use super::Endpoint;

/// Returns the `size` endpoints that a client should use, sorted by node. If there are fewer, all
/// of them are returned.
///
/// Number the clients from 0. The numbers of clients that use each endpoint then differ by at most
/// one. Choose the subset from all endpoints, healthy or not, and consider health afterwards:
/// otherwise each failure would change the subsets of all clients.
///
/// This takes O(n log n) for n endpoints.
///
/// ```text
/// 10 endpoints, 3 for each client
/// round 0   without endpoint 0     5 8 2 | 7 1 9 | 4 6 3     clients 0, 1, 2
/// round 1   without endpoint 1     3 0 7 | 9 4 2 | 8 5 6     clients 3, 4, 5
/// ```
///
/// Source: Beyer et al., "Site Reliability Engineering" (2016), chapter 20, "A Subset Selection
/// Algorithm: Deterministic Subsetting". Unlike in the book, the endpoints that are left over in
/// a round change from round to round, so that each is left out equally often.
///
/// # Examples
///
/// ```
/// use quorate_resilience::balance::subset;
/// use quorate_resilience::{Endpoint, Endpoints};
///
/// let all = (0..100).map(Endpoint::new);
/// let endpoints = Endpoints::new(subset(all, 20, 7));
/// assert_eq!(endpoints.nodes().count(), 20);
/// ```
#[must_use]
pub fn subset(
    endpoints: impl IntoIterator<Item = Endpoint>,
    size: usize,
    client: u64,
) -> Vec<Endpoint> {
    let mut endpoints: Vec<_> = endpoints.into_iter().collect();
    endpoints.sort_by_key(|endpoint| endpoint.node);
    if endpoints.len() <= size || size == 0 {
        endpoints.truncate(size);
        return endpoints;
    }
    let count = endpoints.len() as u64;
    let size_wide = size as u64;
    let in_round = count / size_wide;
    let round = client / in_round;
    let at = client % in_round;
    // In each round, the endpoints that are left over are the next ones in order.
    let left_over = count % size_wide;
    let first = u128::from(round) * u128::from(left_over) % u128::from(count);
    endpoints.rotate_left(usize::try_from(first).unwrap_or(0));
    endpoints.drain(..endpoints.len() % size);
    let mut random = SplitMix64::new(round);
    for last in (1..endpoints.len()).rev() {
        let other = random.below(last as u64 + 1);
        endpoints.swap(last, usize::try_from(other).unwrap_or(last));
    }
    let start = usize::try_from(at).unwrap_or(0) * size;
    let mut chosen = endpoints[start..start + size].to_vec();
    chosen.sort_by_key(|endpoint| endpoint.node);
    chosen
}
