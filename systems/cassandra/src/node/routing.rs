//! Takes an operation to a replica of its store, which then gathers the quorum.
//!
//! ```text
//! too few replicas are available ---------------------------------> unavailable: nothing written
//! else: the own replica, or another --- refuses, or is slow ---> the next one
//!                                   +-- any outcome is unknown ---> timeout: may be written
//! ```

use std::pin::pin;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use quorate_core::NodeId;
use tokio::time::{Instant, sleep};

use super::Node;
use crate::call::{Answer, Call, Miss, Operation};
use crate::error::{Error, Result, Shortfall};
use crate::level::Level;
use crate::ring::StoreId;

/// Enough available replicas for a consistency level.
pub(crate) struct Route {
    pub(crate) copies: usize,
    store: StoreId,
    level: Level,
    /// In the order in which they are tried.
    replicas: Vec<NodeId>,
}

impl Node {
    pub(crate) fn route(&self, store: StoreId, factor: usize, level: Level) -> Result<Route> {
        let copies = level.copies(factor)?;
        let mut replicas = self.available_replicas(store);
        if replicas.len() < copies {
            let found = replicas.len();
            return Err(Error::Unavailable(Shortfall { level, needed: copies, found }));
        }
        // A node always begins with the same replica, so that a client at ONE sees its own writes.
        let first = replicas.partition_point(|id| *id < self.id);
        replicas.rotate_left(first);
        // `false < true`, so full disks come last.
        replicas.sort_by_cached_key(|id| self.has_full_disk(*id));
        Ok(Route { copies, store, level, replicas })
    }

    /// Returns the answers of `count` replicas.
    ///
    /// Requests are hedged, because a replica may hang for seconds before gossip reports it.
    pub(crate) async fn gather(
        &self,
        route: &Route,
        operation: Operation,
        count: usize,
    ) -> Result<Vec<Answer>> {
        let hedge_delay = self.options.request_timeout / 2;
        let deadline = Instant::now() + self.options.request_timeout + hedge_delay;
        let attempt = |replica: &NodeId| {
            let call = Call::Store(route.store, operation.clone());
            self.call(*replica, call, deadline - Instant::now())
        };
        let mut untried = route.replicas.iter();
        let mut attempts = FuturesUnordered::new();
        attempts.extend(untried.by_ref().take(count).map(attempt));
        let mut hedge = pin!(sleep(hedge_delay));
        let mut answers = Vec::new();
        let mut misses = Vec::new();
        while answers.len() < count {
            let outcome = tokio::select! {
                biased;
                outcome = attempts.next() => outcome,
                () = &mut hedge => {
                    hedge.set(sleep(hedge_delay));
                    attempts.extend(untried.next().map(attempt));
                    continue;
                }
            };
            match outcome {
                Some(Ok(answer)) => answers.push(answer),
                Some(Err(miss @ (Miss::Refused(_) | Miss::TimedOut { answered: 1.. }))) => {
                    misses.push(miss);
                }
                Some(Err(miss)) => {
                    misses.push(miss);
                    attempts.extend(untried.next().map(attempt));
                }
                None => return Err(route.explain(&operation, answers.len(), misses)),
            }
        }
        Ok(answers)
    }
}

impl Route {
    pub(crate) const fn shortfall(&self, found: usize) -> Shortfall {
        Shortfall { level: self.level, needed: self.copies, found }
    }

    fn explain(&self, operation: &Operation, answers: usize, misses: Vec<Miss>) -> Error {
        let gravest = misses.into_iter().reduce(Miss::or_graver).unwrap_or(Miss::Absent);
        gravest.into_error(self.shortfall(answers), matches!(operation, Operation::Write { .. }))
    }
}

impl Miss {
    /// One unknown outcome outweighs all refusals, which promise that nothing was written.
    pub(super) fn or_graver(self, other: Self) -> Self {
        let gravity = |miss: &Self| match miss {
            Self::Absent => 0,
            Self::Busy => 1,
            Self::DiskFull => 2,
            Self::Refused(_) => 3,
            Self::TimedOut { answered } => answered.saturating_add(4),
        };
        if gravity(&other) > gravity(&self) { other } else { self }
    }

    pub(super) fn into_error(self, mut shortfall: Shortfall, is_write: bool) -> Error {
        match self {
            Self::Absent => Error::Unavailable(shortfall),
            Self::Busy => Error::Overloaded("the replicas have too much unfinished work".into()),
            Self::DiskFull => Error::Overloaded("the disks of the replicas are full".into()),
            Self::Refused(error) => error,
            Self::TimedOut { answered } => {
                shortfall.found = shortfall.found.max(answered);
                if is_write {
                    Error::WriteTimeout { shortfall, is_batch: false }
                } else {
                    Error::ReadTimeout(shortfall)
                }
            }
        }
    }
}
