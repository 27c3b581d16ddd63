//! The rules of the coordinator, without I/O. No part of the API.
//!
//! ```text
//! begin -> Open is durable -> prepare all -+-> Decided is durable -> commit all -+-> Ended
//!                                          +-> one has failed ----> abort all --+
//! restart without Decided -> scan, ask for the states -> decide, or wait for an operator
//! ```
//!
//! `log.rs` has the replay and the rewrite, `phases.rs` the steps of a transaction, `scans.rs` the
//! lists of prepared branches, and `operator.rs` the problems and their remedies.
//!
//! Source: Joshi, "Patterns of Distributed Systems" (2023), "Two-Phase Commit".

mod delivery;
mod log;
mod operator;
mod phases;
mod record;
mod scans;
mod transaction;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::convert::Infallible;
use std::time::Duration;

use quorate_core::{
    Deadlines, FetchId, Instant, NodeId, OutputOf, Outputs, Protocol, SplitMix64, WriteId,
};
use thiserror::Error;

use self::log::Remembered;
use self::record::Change;
use self::scans::Scans;
use self::transaction::Transaction;
use super::Xid;
use crate::journal::Journal;

pub use self::delivery::{Call, Delivery, Outcome, Verb};
pub use self::record::{Enlisted, Record};

/// A coordinator. Its driver answers each `Call` and each `Scan` once, if need be with a timeout.
///
/// # Invariants
///
/// - A branch is prepared only after its transaction is durable, and committed only after the
///   decision is.
/// - A branch that the log does not name is left alone.
/// - A transaction stays in the log until each branch has followed the decision.
#[derive(Clone, Debug, PartialEq)]
pub struct Core {
    config: Config,
    log: u64,
    start: u64,
    last_number: u64,
    open: BTreeMap<Xid, Transaction>,
    /// The decisions of ended transactions whose branches may still appear, oldest first.
    remembered: VecDeque<Remembered>,
    scans: BTreeMap<String, Scans>,
    is_disk_full: bool,
    timers: Deadlines<Timer>,
    /// Its actions are the transactions that can take their next step.
    journal: Journal<Xid>,
    outputs: Outputs<OutputOf<Self>>,
}

/// The settings of a core. The public `Config` describes most of them.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Config {
    pub resources: BTreeSet<String>,
    pub timeout: Duration,
    pub scan_interval: Duration,
    pub max_branches: usize,
    /// The number of obsolete records after which the state is written anew.
    pub rewrite_after: usize,
    pub accept_lost_records: bool,
    /// Must differ at each start, also between copies of a log.
    pub seed: u64,
}

/// Why a start or a command has changed nothing.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum Refusal {
    #[error("record {0} of the log is missing: start once with `accept_lost_records`")]
    MissingRecord(u64),
    #[error("too many branches are unfinished")]
    Full,
    #[error("the disk is full")]
    DiskFull,
    #[error("no resource is called `{0}`: add it to the `Config`")]
    NoResource(String),
    #[error("{0}")]
    Invalid(&'static str),
}

#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum Timer {
    /// The caller of this transaction stops waiting for the log.
    Write(Xid),
    Retry(Xid),
    Scan(String),
}

impl Config {
    pub fn new(resources: impl IntoIterator<Item = impl Into<String>>, seed: u64) -> Self {
        Self {
            resources: resources.into_iter().map(Into::into).collect(),
            timeout: Duration::from_secs(10),
            scan_interval: Duration::from_secs(5),
            max_branches: 1024,
            rewrite_after: 10_000,
            accept_lost_records: false,
            seed,
        }
    }
}

impl Core {
    /// Starts from the records of former runs. Without any, the log gets a new identity.
    pub fn new(
        config: Config,
        records: impl IntoIterator<Item = Record>,
        now: Instant,
    ) -> Result<Self, Refusal> {
        let mut random = SplitMix64::new(config.seed);
        let mut core = Self {
            log: random.next_u64(),
            start: random.next_u64(),
            last_number: 0,
            open: BTreeMap::new(),
            remembered: VecDeque::new(),
            scans: config.resources.iter().map(|name| (name.clone(), Scans::default())).collect(),
            is_disk_full: false,
            timers: Deadlines::new(),
            journal: Journal::new(),
            outputs: Outputs::default(),
            config,
        };
        core.replay(records)?;
        for resource in &core.config.resources {
            core.timers.set(Timer::Scan(resource.clone()), now);
        }
        Ok(core)
    }

    /// Begins to commit. The transaction gets exactly one `Delivery::Answer`.
    pub fn begin(&mut self, now: Instant, branches: Vec<Enlisted>) -> Result<Xid, Refusal> {
        let Ok(count @ 1..) = u8::try_from(branches.len()) else {
            return Err(Refusal::Invalid("a transaction must have 1 to 255 branches"));
        };
        for branch in &branches {
            self.check_branch(branch)?;
        }
        self.check_log()?;

        self.last_number += 1;
        let id =
            Xid { log: self.log, start: self.start, number: self.last_number, count, index: 0 };
        self.write(Change::Open { id, branches, decision: None, is_in_doubt: false });
        self.open.get_mut(&id).expect("the write has opened it").attach_caller();
        self.wait_for_log(now, id);
        Ok(id)
    }

    #[must_use]
    pub const fn log(&self) -> u64 {
        self.log
    }

    #[must_use]
    pub fn unfinished(&self) -> usize {
        self.open.len()
    }

    fn check_branch(&self, branch: &Enlisted) -> Result<(), Refusal> {
        if !self.scans.contains_key(&branch.resource) {
            return Err(Refusal::NoResource(branch.resource.clone()));
        }
        if branch.receipt.len() > RECEIPT_BYTES_MAX {
            return Err(Refusal::Invalid("a receipt must have at most 1,024 bytes"));
        }

        // Each resource has its own limit, so one that is down leaves room for the others.
        let max = self.config.max_branches;
        let waiting = self.open.values().filter(|open| open.waits_for(&branch.resource));
        if self.open.len() >= max && waiting.count() >= max {
            return Err(Refusal::Full);
        }
        Ok(())
    }

    const fn check_log(&self) -> Result<(), Refusal> {
        if self.is_disk_full {
            return Err(Refusal::DiskFull);
        }
        if self.journal.last_write.0 - self.journal.durable.0 >= PENDING_WRITES_MAX {
            return Err(Refusal::Full);
        }
        Ok(())
    }
}

impl Protocol for Core {
    type Message = Infallible;
    type Record = Record;
    type Query = Infallible;
    type Answer = Infallible;
    type Delivery = Delivery;
    type Event = Infallible;

    fn handle_message(&mut self, _: Instant, _: NodeId, _: Infallible) {}

    fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        self.outputs.handle_persisted(write);
        for id in self.journal.take_ready(write) {
            self.advance(now, id);
        }
        self.rewrite_if_due();
    }

    fn handle_fetched(&mut self, _: Instant, _: FetchId, _: Infallible) {}

    fn handle_storage_full(&mut self, _: Instant, is_full: bool) {
        self.is_disk_full = is_full;
    }

    fn first_needed(&self) -> WriteId {
        self.journal.first_needed
    }

    fn handle_timeout(&mut self, now: Instant) {
        while let Some(timer) = self.timers.pop_due(now) {
            match timer {
                Timer::Write(id) => self.stop_waiting_for_log(id),
                Timer::Retry(xid) => self.retry(now, xid),
                Timer::Scan(resource) => self.outputs.deliver(Delivery::Scan { resource }),
            }
        }
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        self.outputs.poll()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.timers.earliest()
    }
}

/// Keeps the record of a transaction with 255 branches far below the limit of the log.
const RECEIPT_BYTES_MAX: usize = 1024;

/// Bounds the records that wait for a disk that hangs.
const PENDING_WRITES_MAX: u64 = 1 << 16;
