//! The policy and the limits of a lock table.

/// The policy and the limits of a [`Table`](super::Table).
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// The way in which deadlocks are avoided. Default: wound-wait.
    pub policy: Policy,
    /// The limit of transactions that have asked for a lock and are not released. It bounds the
    /// memory that callers who forget `release` can hold. Default: 65,536.
    pub max_transactions: usize,
    /// The limit of locks that are held or waited for. Each reader of a key counts. A small value
    /// refuses large transactions, and each lock costs some hundred bytes. Default: 1,048,576.
    pub max_locks: usize,
    /// The limit of waiting transactions. A small value refuses bursts, and a request that must
    /// wait takes time in proportion to its queue. Default: 4,096.
    pub max_waiters: usize,
}

/// The way in which a table avoids deadlocks. No policy aborts the oldest transaction.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum Policy {
    /// An older transaction aborts the younger ones in its way, unless they are prepared. A younger
    /// transaction waits.
    #[default]
    WoundWait,
    /// An older transaction waits, and a younger one aborts itself.
    WaitDie,
    /// Every transaction waits. If a wait closes a cycle, the youngest transaction on the cycle is
    /// aborted. Cycles through several tables are not found.
    Detect,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            policy: Policy::default(),
            max_transactions: 65_536,
            max_locks: 1 << 20,
            max_waiters: 4096,
        }
    }
}

#[cfg(feature = "serde")]
quorate_core::serde_settings! {
    Config,
    defaults: Self::default(),
    check: quorate_core::settings::always_valid,
    plain {
        policy: Policy,
        max_transactions: usize,
        max_locks: usize,
        max_waiters: usize,
    }
}
