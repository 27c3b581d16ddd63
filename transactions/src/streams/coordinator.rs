//! The state machine that fences producers, and decides their transactions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::confirmed::Confirmed;
use super::{Call, CallError, Producer, Serial, Ticket};
use crate::Decision;

/// The producers and their transactions. The [module](super) describes the protocol.
///
/// The result depends only on the order of the calls. Times are wall times in milliseconds, and
/// logs are named by numbers of your choice. There is room for 4,096 open transactions, for 65,536
/// unconfirmed ones in each log, and for 32,768 names; a further name replaces the longest idle.
///
/// # Invariants
///
/// - A name has at most one open transaction, and only its newest epoch can commit.
/// - A commit is remembered for each of its logs until that log has confirmed it. Afterwards it
///   stays known for a week, or until 65,536 later transactions have aborted.
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use quorate_transactions::Decision;
/// use quorate_transactions::streams::{Call, CallError, Coordinator};
///
/// const LOG: u64 = 1;
/// let now_ms = 1_800_000_000_000;
/// let timeout = Duration::from_secs(60);
///
/// let mut coordinator = Coordinator::default();
/// let producer = coordinator.init("worker", None, timeout, 100)?;
/// let call = |number| Call { name: "worker".into(), producer, number };
/// let serial = coordinator.enlist(now_ms, &call(0), &[LOG])?;
/// assert_eq!(coordinator.admit("worker", producer, LOG)?.serial, serial);
///
/// // The worker seems dead, and another process takes its name.
/// coordinator.init("worker", None, timeout, 101)?;
/// assert_eq!(coordinator.end(&call(1), Decision::Commit), Err(CallError::Fenced));
/// assert_eq!(coordinator.decision(LOG, serial), Some(Decision::Abort));
/// # Ok::<(), CallError>(())
/// ```
#[doc(alias("transaction coordinator", "exactly once"))]
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Coordinator {
    runs: BTreeMap<String, Run>,
    open: BTreeMap<Serial, Transaction>,
    /// For each log, the committed transactions whose markers it may still lack.
    unconfirmed: BTreeMap<u64, BTreeSet<Serial>>,
    #[cfg_attr(feature = "serde", serde(default, skip_serializing_if = "Confirmed::is_empty"))]
    confirmed: Confirmed,
    last_serial: Serial,
    /// Counts inits and transactions, to find the longest idle name.
    uses: u64,
}

/// The newest epoch of a name.
#[derive(Clone, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
struct Run {
    producer: Producer,
    /// The previous epoch. An `init` that passes it gets `producer` instead of `Fenced`.
    former: Option<Producer>,
    timeout: Duration,
    next_call: u64,
    next_attachment: u64,
    open: Option<Serial>,
    last_decision: Decision,
    last_abort: Option<Serial>,
    last_use: u64,
}

#[derive(Clone, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
struct Transaction {
    name: String,
    logs: BTreeSet<u64>,
    began_ms: u64,
    timeout: Duration,
}

impl Coordinator {
    /// Begins a new epoch of `name`, which fences all earlier ones and aborts their transaction.
    ///
    /// A new process passes no `former` epoch. A running one passes its own, for example after a
    /// timeout, and may repeat that call. Transactions are aborted after `timeout`. `unused_id`
    /// becomes the id of the producer if the name is new, or has used up its epochs.
    ///
    /// # Errors
    ///
    /// [`CallError::Fenced`] if another process has replaced `former`, and `TooLarge`. A name that
    /// was forgotten goes to the first caller.
    pub fn init(
        &mut self,
        name: &str,
        former: Option<Producer>,
        timeout: Duration,
        unused_id: u64,
    ) -> Result<Producer, CallError> {
        if name.len() > NAME_BYTES_MAX {
            return Err(CallError::TooLarge { bytes: name.len(), max: NAME_BYTES_MAX });
        }

        let mut producer = Producer { id: unused_id, epoch: 0 };
        if let Some(run) = self.runs.get(name) {
            let is_repeat = former.is_some() && former == run.former;
            if is_repeat && run.producer.epoch <= EPOCH_MAX {
                return Ok(run.producer);
            }
            if !is_repeat && former.is_some_and(|former| former != run.producer) {
                return Err(CallError::Fenced);
            }

            if run.producer.epoch < EPOCH_MAX {
                producer = Producer { epoch: run.producer.epoch + 1, ..run.producer };
            }
        } else if self.runs.len() >= NAMES_MAX {
            self.forget_longest_idle();
        }

        self.begin_run(name, producer, former, timeout);
        Ok(producer)
    }

    /// Adds `logs` to the producer's open transaction, or opens one. Returns its serial.
    ///
    /// # Errors
    ///
    /// [`CallError::Unknown`], `Fenced`, `OutOfOrder` and `Full`.
    pub fn enlist(&mut self, now_ms: u64, call: &Call, logs: &[u64]) -> Result<Serial, CallError> {
        let run = self.runs.get_mut(&call.name).ok_or(CallError::Unknown)?;
        run.check(call, run.next_call)?;

        let mut backlogs = logs.iter().filter_map(|log| self.unconfirmed.get(log));
        let has_long_backlog = backlogs.any(|serials| serials.len() >= UNCONFIRMED_MAX);
        if has_long_backlog || (run.open.is_none() && self.open.len() >= OPEN_MAX) {
            return Err(CallError::Full);
        }

        let serial = run.open.unwrap_or(Serial(self.last_serial.0 + 1));
        self.last_serial = self.last_serial.max(serial);
        self.uses += 1;
        run.last_use = self.uses;
        run.open = Some(serial);
        run.next_call += 1;

        let transaction = self.open.entry(serial).or_insert_with(|| Transaction {
            name: call.name.clone(),
            logs: BTreeSet::new(),
            began_ms: now_ms,
            timeout: run.timeout,
        });
        transaction.logs.extend(logs);
        Ok(serial)
    }

    /// Returns the open transaction, for a change that lives in the same state machine, such as
    /// the input offsets of a stream processor. Keep the change while the transaction
    /// [is open](Self::is_open), and apply it when [`end`](Self::end) commits.
    ///
    /// # Errors
    ///
    /// [`CallError::Unknown`], `Fenced`, `OutOfOrder` and `NotEnlisted`.
    pub fn attach(&mut self, call: &Call) -> Result<Serial, CallError> {
        let run = self.runs.get_mut(&call.name).ok_or(CallError::Unknown)?;
        run.check(call, run.next_attachment)?;
        let serial = run.open.ok_or(CallError::NotEnlisted)?;
        run.next_attachment += 1;
        Ok(serial)
    }

    /// Decides the open transaction, and returns its serial. A retry returns `None`. The producer
    /// can begin its next transaction at once, without waiting for the markers.
    ///
    /// # Errors
    ///
    /// [`CallError::Unknown`], `Fenced`, `OutOfOrder` and `Ended`. After a lost reply, the first
    /// two do not tell whether the earlier attempt has committed.
    pub fn end(&mut self, call: &Call, decision: Decision) -> Result<Option<Serial>, CallError> {
        let run = self.runs.get_mut(&call.name).ok_or(CallError::Unknown)?;
        run.check(call, run.next_call)?;
        if run.open.is_none() && run.last_decision != decision {
            return Err(CallError::Ended);
        }

        run.next_call += 1;
        run.last_decision = decision;
        let Some(serial) = run.open.take() else { return Ok(None) };
        let logs = self.open.remove(&serial).map(|it| it.logs).unwrap_or_default();

        if decision == Decision::Commit {
            for log in logs {
                self.unconfirmed.entry(log).or_default().insert(serial);
            }
        } else {
            // Keep attachments and writes that are still in flight out of the next transaction.
            run.next_attachment += 1;
            run.last_abort = Some(serial);
        }
        Ok(Some(serial))
    }

    /// Aborts the transactions that are [overdue](Self::has_overdue), and ends their epochs.
    /// Otherwise a slow producer would commit the rest of its writes as a new transaction.
    pub fn expire(&mut self, now_ms: u64) {
        let overdue = self.open.values().filter(|transaction| transaction.is_overdue(now_ms));
        let names: Vec<String> = overdue.map(|transaction| transaction.name.clone()).collect();

        for name in names {
            if let Some(&Run { producer, timeout, .. }) = self.runs.get(&name) {
                let next = Producer { epoch: producer.epoch.saturating_add(1), ..producer };
                self.begin_run(&name, next, Some(producer), timeout);
            }
        }
    }

    /// Notes that `log` has the markers of these commits, or none of their writes.
    ///
    /// With a `now_ms` of 0, the commits are forgotten at once. Pass that for a stored command that
    /// has no time, so that each replica replays it alike.
    pub fn confirm(&mut self, now_ms: u64, log: u64, serials: &[Serial]) {
        let Some(unconfirmed) = self.unconfirmed.get_mut(&log) else { return };
        for serial in serials {
            let was_committed = unconfirmed.remove(serial);
            if was_committed && now_ms > 0 {
                self.confirmed.insert(now_ms, *serial);
            }
        }
        if unconfirmed.is_empty() {
            self.unconfirmed.remove(&log);
        }
    }

    /// Forgets the logs that were deleted, and so will never confirm a commit.
    pub fn retain_logs(&mut self, exists: impl Fn(u64) -> bool) {
        self.unconfirmed.retain(|log, _| exists(*log));
        for transaction in self.open.values_mut() {
            transaction.logs.retain(|log| exists(*log));
        }
    }

    /// Continues from a state that may be old, such as a backup. Forgets all producers, aborts the
    /// open transactions, and skips the serials that the lost history may have issued. If one
    /// backup is restored for the n-th time, call this n times.
    ///
    /// **A transaction whose commit was lost is aborted in the logs that lack its marker.**
    pub fn recover(&mut self) {
        self.runs.clear();
        self.open.clear();
        self.last_serial.0 += LOST_SERIALS_MAX;
    }

    /// Returns the transaction to which a write to `log` belongs. Needs a linearizable read that
    /// began after the write arrived: an older state could name the previous transaction.
    ///
    /// # Errors
    ///
    /// [`CallError::Unknown`], `Fenced` and `NotEnlisted`.
    pub fn admit(&self, name: &str, producer: Producer, log: u64) -> Result<Ticket, CallError> {
        let run = self.runs.get(name).ok_or(CallError::Unknown)?;
        if producer != run.producer {
            return Err(CallError::Fenced);
        }

        let serial = run.open.ok_or(CallError::NotEnlisted)?;
        if !self.open.get(&serial).is_some_and(|transaction| transaction.logs.contains(&log)) {
            return Err(CallError::NotEnlisted);
        }
        Ok(Ticket { serial, last_abort: run.last_abort })
    }

    /// Returns the marker for a transaction that is open in `log`, or `None` if it is undecided.
    /// A stale read is enough.
    #[must_use]
    pub fn decision(&self, log: u64, serial: Serial) -> Option<Decision> {
        // A stale state may not know the transaction yet.
        if serial > self.last_serial || self.is_open(serial) {
            return None;
        }

        let is_unconfirmed = self.unconfirmed.get(&log).is_some_and(|it| it.contains(&serial));
        let is_committed = is_unconfirmed || self.confirmed.contains(serial);
        Some(if is_committed { Decision::Commit } else { Decision::Abort })
    }

    /// Returns each log that has commits to confirm, with their serials.
    pub fn unconfirmed(&self) -> impl Iterator<Item = (u64, &BTreeSet<Serial>)> {
        self.unconfirmed.iter().map(|(log, serials)| (*log, serials))
    }

    /// Returns whether the transaction has begun, and is undecided.
    #[must_use]
    pub fn is_open(&self, serial: Serial) -> bool {
        self.open.contains_key(&serial)
    }

    /// Returns whether a transaction has been open for its whole timeout. Ask about once a second,
    /// and then call [`expire`](Self::expire).
    #[must_use]
    pub fn has_overdue(&self, now_ms: u64) -> bool {
        self.open.values().any(|transaction| transaction.is_overdue(now_ms))
    }

    /// Replaces the run of `name`, and aborts its open transaction.
    fn begin_run(
        &mut self,
        name: &str,
        producer: Producer,
        former: Option<Producer>,
        timeout: Duration,
    ) {
        self.uses += 1;
        let run = Run {
            producer,
            former,
            timeout,
            next_call: 0,
            next_attachment: 0,
            open: None,
            last_decision: Decision::Abort,
            last_abort: None,
            last_use: self.uses,
        };

        let replaced = self.runs.insert(name.to_owned(), run);
        if let Some(serial) = replaced.and_then(|run| run.open) {
            self.open.remove(&serial);
        }
    }

    fn forget_longest_idle(&mut self) {
        let idle = self.runs.iter().filter(|(_, run)| run.open.is_none());
        if let Some(name) = idle.min_by_key(|(_, run)| run.last_use).map(|(name, _)| name.clone()) {
            self.runs.remove(&name);
        }
    }
}

impl Run {
    fn check(&self, call: &Call, expected: u64) -> Result<(), CallError> {
        if call.producer != self.producer {
            return Err(CallError::Fenced);
        }
        if call.number != expected {
            return Err(CallError::OutOfOrder { expected });
        }
        Ok(())
    }
}

impl Transaction {
    fn is_overdue(&self, now_ms: u64) -> bool {
        // `abs_diff` also expires a start far in the future, which would otherwise block readers.
        Duration::from_millis(now_ms.abs_diff(self.began_ms)) >= self.timeout
    }
}

/// Kafka's epochs are signed 16-bit numbers, and a timeout may add one more.
const EPOCH_MAX: u16 = 32_000;

const NAME_BYTES_MAX: usize = 512;
const NAMES_MAX: usize = 32_768;
const OPEN_MAX: usize = 4096;
const UNCONFIRMED_MAX: usize = 65_536;

/// Three years of 10,000 transactions in a second.
const LOST_SERIALS_MAX: u64 = 1 << 40;
