//! The data of the shop, and the rules for changing them.

use std::collections::BTreeMap;

use quorate::StateMachine;
use quorate::transactions::Resource;
use serde::{Deserialize, Serialize};

/// How many votes each name has. All nodes have the same poll.
#[derive(Clone, Default, Deserialize, Serialize)]
pub(crate) struct Poll(BTreeMap<String, u64>);

impl Poll {
    pub(crate) fn votes(&self, name: &str) -> u64 {
        self.0.get(name).copied().unwrap_or_default()
    }
}

impl StateMachine for Poll {
    type Command = String;
    type Answer = u64;

    fn apply(&mut self, name: String) -> u64 {
        let votes = self.0.entry(name).or_default();
        *votes += 1;
        *votes
    }
}

/// The money of one node.
#[derive(Deserialize, Serialize)]
pub(crate) struct Account(i64);

impl Account {
    pub(crate) const fn balance(&self) -> i64 {
        self.0
    }
}

impl Default for Account {
    fn default() -> Self {
        Self(1_000_000)
    }
}

impl Resource for Account {
    type Work = i64;

    fn prepare(&self, change: &i64, promised: &[i64]) -> bool {
        // A promised deposit may still abort, so only withdrawals count.
        let withdrawals: i64 = promised.iter().filter(|change| change.is_negative()).sum();
        self.0 + withdrawals + change >= 0
    }

    fn commit(&mut self, change: i64) {
        self.0 += change;
    }
}
