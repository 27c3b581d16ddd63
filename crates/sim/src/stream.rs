//! Sequences of random decisions, one for each subject.

use crate::decision::{GAMMA, Ratio, finalize, mix};

/// A sequence of random decisions about one subject. Drawing a number takes one call of `finalize`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stream {
    key: u64,
    counter: u64,
}

impl Stream {
    /// Makes the stream for `purpose` with the subjects `a` and `b`, which must be below 2^28.
    pub(crate) const fn new(seed: u64, purpose: Purpose, a: u64, b: u64) -> Self {
        Self { key: mix(seed, ((purpose as u64) << 56) ^ (a << 28) ^ b, 0), counter: 0 }
    }

    /// Moves to the next position.
    pub(crate) const fn advance(&mut self) {
        self.counter += 1;
    }

    /// Returns the number for `purpose` at the current position. Repeated calls return the same
    /// number.
    pub(crate) fn number(self, purpose: Purpose) -> u64 {
        // `mix` would call `finalize` three times. Once is enough, because the key is already
        // random.
        let offset = (purpose as u64) << 56;
        finalize((self.key ^ offset).wrapping_add(self.counter.wrapping_mul(GAMMA)))
    }

    /// Moves to the next position, and returns its number.
    pub(crate) fn next(&mut self) -> u64 {
        self.advance();
        self.number(Purpose::Next)
    }

    /// Returns whether the next number hits `ratio`. The position changes even if `ratio` is 0.
    pub(crate) fn is_hit(&mut self, ratio: Ratio) -> bool {
        let number = self.next();
        ratio.is_hit(number)
    }
}

/// The purpose of a decision. Equal seeds must give equal runs, so never change a number: only
/// append.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Purpose {
    Next = 0,
    Link,
    Loss,
    Repeat,
    Again,
    Delay,
    Reorder,
    Overtaken,
    Sync,
    Fetch,
    Offset,
    Drift,
    Boot,
    PowerCut,
    Disk,
    Knob,
    Family,
    Wake,
    Mistake,
    Down,
    Records,
    SyncCut,
    Nodes,
    Client,
    Workload,
    Request,
    Reply,
    Target,
    Corrupt,
    Damage,
    Reset,
    Late,
    Interleave,
    Fault,
    Extra,
    Tuning,
    Kinds,
    Wander,
    Piece,
    Compact,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_draw_of_one_stream_moves_no_other() {
        let mut first = Stream::new(1, Purpose::Loss, 1, 2);
        let mut other = Stream::new(1, Purpose::Loss, 2, 1);
        let alone = other.next();
        let mut other = Stream::new(1, Purpose::Loss, 2, 1);
        _ = first.next();
        assert_eq!(other.next(), alone);
        assert_ne!(first.next(), other.next());
    }
}
