//! Decides in which rounds the store is committed.
//!
//! Writes to random keys touch most pages of a B-tree, so a commit of four rounds costs little more
//! than one of a single round. No caller waits for it, because the log has the writes.

/// The rounds since the last commit began.
#[derive(Default)]
pub(super) struct Cadence {
    rounds: u32,
    /// The cost of the buffered changes at the last round.
    last_cost: usize,
}

impl Cadence {
    /// Counts a round, and returns whether changes of this `cost` should be committed now.
    pub(super) const fn end_round(&mut self, cost: usize) -> bool {
        let is_busy = cost.saturating_sub(self.last_cost) >= BUSY_BYTES;
        self.last_cost = cost;
        self.rounds = self.rounds.saturating_add(1);
        !is_busy || self.rounds >= MAX_ROUNDS
    }
}

/// A round with fewer changes is committed at once, which keeps the replay after a crash short.
const BUSY_BYTES: usize = 1 << 20;

const MAX_ROUNDS: u32 = 4;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_growing_buffer_waits_and_for_a_few_rounds_only() {
        let rounds_until_commit = |mebibytes: &[usize]| {
            let mut cadence = Cadence::default();
            mebibytes.iter().position(|cost| cadence.end_round(cost << 20))
        };
        assert_eq!(rounds_until_commit(&[0]), Some(0));
        assert_eq!(rounds_until_commit(&[5, 5]), Some(1));
        assert_eq!(rounds_until_commit(&[5, 10, 15, 20, 25]), Some(3));
    }
}
