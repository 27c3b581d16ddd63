//! Samples of two sides: ours, and then the peer.

use std::io;

use crate::report::median;

/// Returns the order in which `sides` are measured. Each round begins with another one.
pub fn turns(rounds: usize, sides: usize) -> impl Iterator<Item = usize> {
    (0..rounds).flat_map(move |round| (0..sides).map(move |turn| (round + turn) % sides))
}

/// Measures each side once in each round. Every other round begins with the peer. A side that is
/// `None` gets no samples.
pub fn in_turns<S, T>(
    sides: &mut [Option<S>; 2],
    rounds: usize,
    mut measure: impl FnMut(&mut S) -> io::Result<T>,
) -> io::Result<[Vec<T>; 2]> {
    let mut samples = [Vec::new(), Vec::new()];
    for index in turns(rounds, 2) {
        if let Some(side) = &mut sides[index] {
            samples[index].push(measure(side)?);
        }
    }
    Ok(samples)
}

/// Returns the median of one figure for each side.
pub fn medians<T>(samples: &[Vec<T>; 2], figure: impl Fn(&T) -> f64) -> [f64; 2] {
    samples.each_ref().map(|side| median(side.iter().map(&figure).collect()))
}
