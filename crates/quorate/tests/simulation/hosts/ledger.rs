//! The acknowledged writes, and the laws about them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// A unique value. In the bank, it moves `number` coins from `host` to the next host.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub(super) struct Write {
    pub(super) number: u32,
    pub(super) host: u64,
}

#[derive(Clone, Default)]
pub(super) struct Ledger {
    pub(super) last_number: u32,
    pub(super) acknowledged: Vec<Acknowledged>,
    /// The host that has lost the only copy of its account.
    pub(super) lost_account: Option<u64>,
    pub(super) identity: Option<u64>,
}

#[derive(Clone, Copy)]
pub(super) struct Acknowledged {
    pub(super) part: &'static str,
    pub(super) write: Write,
    /// Its index, if the part orders its writes.
    pub(super) position: Option<usize>,
}

impl Write {
    pub(super) const fn accounts(self) -> [u64; 2] {
        [self.host, self.host % 3 + 1]
    }
}

impl Ledger {
    pub(super) const fn next_write(&mut self, host: u64) -> Write {
        self.last_number += 1;
        Write { number: self.last_number, host }
    }

    /// A part that has bootstrapped twice gives two writes the same position.
    pub(super) fn check_positions(&self) -> Result<(), String> {
        let mut taken = BTreeSet::new();
        for Acknowledged { part, position, .. } in &self.acknowledged {
            let Some(position) = position else { continue };
            if !taken.insert((part, position)) {
                return Err(format!("`{part}` has acknowledged two writes at {position}"));
            }
        }
        Ok(())
    }

    /// Checks the writes that `host` has `found` in `part`.
    pub(super) fn check_copy(&self, host: u64, part: &str, found: &[Write]) -> Result<(), String> {
        let distinct = BTreeSet::from_iter(found);
        if distinct.len() < found.len() {
            return Err(format!("`{part}` at n{host} has applied a write twice"));
        }

        let has_account = self.lost_account != Some(host);
        for acknowledged in self.acknowledged.iter().filter(|it| it.part == part) {
            let write = acknowledged.write;
            let is_expected = part != "bank" || (has_account && write.accounts().contains(&host));
            let is_found = match acknowledged.position {
                Some(position) => found.get(position) == Some(&write),
                None => distinct.contains(&write),
            };
            if is_expected && !is_found {
                return Err(format!("`{part}` at n{host} lacks {write:?}"));
            }
        }
        Ok(())
    }

    /// Checks that the transfers between the intact accounts add up to zero.
    pub(super) fn check_money(&self, accounts: &BTreeMap<u64, Vec<Write>>) -> Result<(), String> {
        let is_intact = |write: &&Write| !write.accounts().map(Some).contains(&self.lost_account);
        let mut total = 0;
        for (host, transfers) in accounts {
            for transfer in transfers.iter().filter(is_intact) {
                let coins = i64::from(transfer.number);
                total += if transfer.host == *host { -coins } else { coins };
            }
        }
        if total == 0 { Ok(()) } else { Err(format!("the money has changed by {total}")) }
    }
}
