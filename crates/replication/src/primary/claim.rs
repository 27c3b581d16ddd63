//! Packs and unpacks the *claim*, the number that a replica puts into the roles when it proposes
//! itself as the primary. The claim identifies the proposal, and records the last take-over (a
//! failover that an operator forced, accepting the loss of entries).
//!
//! [`Roles`] documents the bit layout.

use quorate_clocks::Generation;

use super::Roles;

impl Roles {
    /// Sets the claim of this generation.
    pub(super) fn set_claim(&mut self, random: u64, last_take_over: Generation) {
        let age = self.generation.0.saturating_sub(last_take_over.0).min(AGE_MAX);
        self.claim = TAG << TAG_SHIFT | age << AGE_SHIFT | random >> (u64::BITS - AGE_SHIFT);
    }

    /// Returns the last generation that may have begun with a take-over, or 0. Positions that
    /// are stored outside the log, such as those of readers, may lie past its end after one.
    ///
    /// In roles that release 0.1.1 has stored, the present generation counts as a take-over. A
    /// take-over that is 4,095 or more generations old is forgotten.
    #[must_use]
    pub const fn last_take_over(&self) -> Generation {
        // A claim stored by 0.1.1 has no tag and does not record take-overs, so assume one.
        if self.claim >> TAG_SHIFT != TAG {
            return self.generation;
        }
        match self.claim >> AGE_SHIFT & AGE_MAX {
            // The age has saturated. Reporting no take-over is safe: a replica that missed this
            // many generations stops instead of discarding entries.
            AGE_MAX => Generation(0),
            age => Generation(self.generation.0.saturating_sub(age)),
        }
    }
}

/// Marks a claim that contains an age. One in 65,536 random claims of 0.1.1 matches by chance, in
/// which case a replica may stop although it could have saved and truncated its entries.
const TAG: u64 = 0xc1a1;
const TAG_SHIFT: u32 = 48;

/// The age is the number of generations since the last take-over.
const AGE_MAX: u64 = 0xfff;
const AGE_SHIFT: u32 = 36;

#[cfg(test)]
mod tests {
    use quorate_core::NodeId;

    use super::*;

    #[test]
    fn claims_keep_their_bits() {
        let mut roles = Roles { generation: Generation(5000), ..Roles::new(NodeId(1), []) };
        for (take_over, claim, found) in [
            (5000, 0xc1a1_0001_2345_6789, 5000),
            (4998, 0xc1a1_0021_2345_6789, 4998),
            (7, 0xc1a1_fff1_2345_6789, 0),
        ] {
            roles.set_claim(0x1234_5678_9abc_def0, Generation(take_over));
            assert_eq!(roles.claim, claim);
            assert_eq!(roles.last_take_over(), Generation(found));
        }
    }
}
