//! Decides in which rounds the store is committed. The relay begins a round about once a second.
//!
//! Writes to random keys touch most pages of a B-tree, so a commit of four rounds costs little more
//! than one of a single round. No caller waits for it, because the log has the writes.

/// The rounds since the last commit began.
#[derive(Default)]
pub(super) struct Cadence {
    rounds: u32,
    /// The size of the buffered changes at the last round.
    last_bytes: usize,
}

impl Cadence {
    /// Counts a round, and returns whether the buffered changes should be committed now.
    pub(super) const fn end_round(&mut self, buffered_bytes: usize) -> bool {
        let is_busy = buffered_bytes.saturating_sub(self.last_bytes) >= BUSY_BYTES;
        self.last_bytes = buffered_bytes;
        self.rounds = self.rounds.saturating_add(1);
        !is_busy || self.rounds >= MAX_ROUNDS
    }
}

/// A round that adds less is committed at once, which keeps the replay after a crash short.
const BUSY_BYTES: usize = 1 << 20;

const MAX_ROUNDS: u32 = 4;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_growing_buffer_waits_and_for_a_few_rounds_only() {
        let rounds_until_commit = |mebibytes: &[usize]| {
            let mut cadence = Cadence::default();
            mebibytes.iter().position(|size| cadence.end_round(size << 20))
        };
        assert_eq!(rounds_until_commit(&[0]), Some(0));
        assert_eq!(rounds_until_commit(&[5, 5]), Some(1));
        assert_eq!(rounds_until_commit(&[5, 10, 15, 20, 25]), Some(3));
    }
}
