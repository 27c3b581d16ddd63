//! Repeats a transaction, and takes locks if it keeps losing.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::{Instant, Timer as _, exponential_backoff};

use super::claim::Claim;
use super::key_set::Footprint;
use super::{Transaction, Transactions};

/// The attempts of one transaction, for a retry loop that [`transact`](Transactions::transact)
/// cannot express. The [module](super#locks) describes the locks that it takes.
///
/// # Examples
///
/// ```
/// use quorate_shards::transactions::{Error, Isolation, Transactions};
///
/// async fn copy(db: &Transactions) -> Result<(), Error> {
///     let mut attempts = db.attempts();
///     loop {
///         let mut transaction = db.begin(Isolation::Snapshot).await?;
///         let value = transaction.get("original").await?;
///         transaction.put("copy", value.unwrap_or_default())?;
///
///         attempts.enlist(&mut transaction);
///         match transaction.commit().await {
///             Err(Error::Conflict(_)) => attempts.wait().await,
///             result => {
///                 attempts.end().await;
///                 return result.map(drop);
///             }
///         }
///     }
/// }
/// ```
#[derive(Debug)]
pub struct Attempts {
    transactions: Transactions,
    began_at: Instant,
    losses: u32,
    /// The keys of all commits so far.
    footprint: Arc<Mutex<Footprint>>,
    claim: Option<Claim>,
    has_locks: bool,
}

/// The link from a transaction to its [`Attempts`].
pub(super) struct Enlistment {
    pub(super) footprint: Arc<Mutex<Footprint>>,
    pub(super) claim: Option<u64>,
    pub(super) has_locks: bool,
}

impl Attempts {
    pub(super) fn new(transactions: Transactions) -> Self {
        let began_at = transactions.driver().runtime().now();
        Self {
            transactions,
            began_at,
            losses: 0,
            footprint: Arc::default(),
            claim: None,
            has_locks: false,
        }
    }

    /// Waits after a conflict until the next attempt should begin: for a short random time, or
    /// until this transaction has the locks for all keys of its earlier commits. The wait lasts as
    /// long as the transactions before it; drop the future to limit it.
    pub async fn wait(&mut self) {
        let runtime = self.transactions.driver().runtime();
        self.losses = self.losses.saturating_add(1);

        let keeps_losing =
            self.losses >= LOSSES_MAX || runtime.now() >= self.began_at + LOST_TIME_MAX;
        if keeps_losing {
            let is_first = self.claim.is_none();
            let new = || Claim::spawn(&self.transactions, Arc::clone(&self.footprint));
            self.has_locks = self.claim.get_or_insert_with(new).acquire().await;
            // A holder can still lose, and must not spin.
            if self.has_locks && is_first {
                return;
            }
        }

        // The pause is random, so that two transactions do not collide again.
        let max = exponential_backoff(FIRST_PAUSE, PAUSE_MAX, self.losses - 1);
        runtime.sleep(max * u32::from(runtime.random().to_le_bytes()[0]) / 255).await;
    }

    /// Makes `transaction` the present attempt. Call it at any time before the commit.
    pub fn enlist(&self, transaction: &mut Transaction) {
        let claim = self.claim.as_ref().map(Claim::id);
        transaction.enlistment = Some(Enlistment {
            footprint: Arc::clone(&self.footprint),
            claim,
            has_locks: self.has_locks,
        });
    }

    /// Releases the locks. A drop releases them in the background, so the next transaction of the
    /// caller could still meet them.
    pub async fn end(self) {
        if let Some(claim) = self.claim {
            claim.release().await;
        }
    }
}

/// A transaction takes locks after this many conflicts, or at the first one after this time.
const LOSSES_MAX: u32 = 4;
const LOST_TIME_MAX: Duration = Duration::from_millis(100);

const FIRST_PAUSE: Duration = Duration::from_millis(4);
const PAUSE_MAX: Duration = Duration::from_millis(128);
