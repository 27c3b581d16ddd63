//! Samples of two sides: ours, and then the peer.

use std::{fmt, io};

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

/// Returns the spread of one figure.
pub fn spread<T>(samples: &[Vec<T>; 2], figure: impl Fn(&T) -> f64) -> Option<Spread> {
    let [ours, theirs] = samples.each_ref().map(|side| Vec::from_iter(side.iter().map(&figure)));
    Spread::of(&ours, &theirs)
}

/// The lowest and the highest ratio of two values from the same round.
#[derive(Clone, Copy, Debug)]
pub struct Spread {
    lowest: f64,
    highest: f64,
}

impl Spread {
    /// Returns `None` unless at least two rounds have a ratio.
    pub fn of(ours: &[f64], theirs: &[f64]) -> Option<Self> {
        let ratios = ours.iter().zip(theirs).map(|(ours, theirs)| theirs / ours);
        let mut ratios: Vec<f64> = ratios.filter(|ratio| ratio.is_finite()).collect();
        ratios.sort_by(f64::total_cmp);
        let [lowest, .., highest] = ratios[..] else { return None };
        Some(Self { lowest, highest })
    }
}

impl fmt::Display for Spread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "rounds: {:.2} to {:.2}", self.lowest, self.highest)
    }
}
