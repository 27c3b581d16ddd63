//! Takes a task to a replica of its key, which then gathers the quorum.
//!
//! ```text
//! too few replicas are available ---------------------------------> unavailable: nothing written
//! else: the own replica, or another --- refuses, or is slow ---> the next one
//!                                   +-- has another layout ------> pause, and route again
//!                                   +-- any outcome is unknown ---> timeout: may be written
//! ```

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use quorate_core::NodeId;
use quorate_replication::leaderless::{Layout, Placement};
use tokio::time::{Instant, sleep};

use super::{MAKE_ROOM, Node};
use crate::call::{Call, Miss};
use crate::error::{Error, Result, Shortfall, WriteKind};
use crate::key::bucket;
use crate::level::{Level, Needed};
use crate::operation::{Answer, Operation, Task};

/// Enough available replicas for a consistency level.
#[derive(Clone)]
pub(crate) struct Route {
    pub(crate) copies: usize,
    pub(super) key: Bytes,
    factor: Option<usize>,
    level: Level,
    needed: Needed,
    /// In the order of [`leaders`].
    replicas: Vec<NodeId>,
    layout: u64,
}

impl Node {
    /// With a replication `factor`, the level also counts replicas for which the ring has no nodes.
    pub(crate) fn route(&self, key: Bytes, factor: Option<usize>, level: Level) -> Result<Route> {
        let layout = self.layout();
        let mut replicas = leaders(&layout, &key);
        if replicas.is_empty() {
            // Drivers send the statement again, and it is planned anew.
            return Err(Error::Overloaded("the table has just been truncated or dropped".into()));
        }

        let factor_in = |placement: &Placement| match placement.replicas(&key).len() {
            count if count == placement.nodes().len() => count.max(factor.unwrap_or(0)),
            count => count,
        };
        let require = |placement, found| {
            let needed = level.copies(factor_in(placement))?;
            if found < needed {
                return Err(Error::Unavailable(Shortfall { level, needed, found }));
            }
            Ok(needed)
        };

        let needed = level.needed(factor_in(layout.current()), replicas.len())?;
        replicas.retain(|id| self.is_available(*id));
        let copies = require(layout.current(), replicas.len())?;
        if let Some(target) = layout.target() {
            // A node that has just begun to join is worth waiting for.
            require(target, target.replicas(&key).iter().filter(|id| self.is_up(**id)).count())?;
        }
        Ok(Route { key, factor, level, copies, needed, replicas, layout: layout.version() })
    }

    /// Returns the answer of one replica, within one and a half request timeouts.
    pub(crate) async fn send(&self, route: &Route, task: Task) -> Result<Answer> {
        let deadline = Instant::now() + self.options.request_timeout * 3 / 2;
        let mut gravest = Miss::Absent;
        let mut rerouted = None;
        loop {
            let route = rerouted.as_ref().unwrap_or(route);
            let misses = match self.try_replicas(route, &task, deadline).await {
                Ok(answer) => return Ok(answer),
                Err(misses) => misses,
            };

            // A replica that loses a key in the middle of a request reports no copies.
            let has_moved = self.layout().version() != route.layout
                || misses
                    .iter()
                    .any(|it| matches!(it, Miss::Moved | Miss::TimedOut { answered: 0 }));
            gravest = misses.into_iter().fold(gravest, Miss::or_graver);
            let is_unknown = matches!(gravest, Miss::TimedOut { .. });
            let error = gravest.clone().into_error(route.shortfall(0), task.write_kind());
            if !has_moved || !gravest.allows_retry(&task) || Instant::now() + PAUSE >= deadline {
                return Err(error);
            }

            sleep(PAUSE).await;
            let again = self.route(route.key.clone(), route.factor, route.level);
            rerouted = Some(again.map_err(|refusal| if is_unknown { error } else { refusal })?);
        }
    }

    /// Requests are hedged, because a replica may hang for seconds before it counts as down.
    async fn try_replicas(
        &self,
        route: &Route,
        task: &Task,
        deadline: Instant,
    ) -> Result<Answer, Vec<Miss>> {
        let attempt = |replica| {
            let operation = Operation { task: task.clone(), needed: route.needed };
            self.call(replica, Call::Store(operation), deadline - Instant::now())
        };
        let mut untried = self.order(route, task).into_iter();
        let mut attempts = FuturesUnordered::new();
        attempts.extend(untried.next().map(attempt));

        // A second proposer would disturb the transactions of the first.
        let is_hedged = task.is_idempotent() && !task.uses_paxos();
        let hedge_delay = self.options.request_timeout / 2;
        let mut hedge = pin!(sleep(hedge_delay));
        let mut misses = Vec::new();
        loop {
            let outcome = tokio::select! {
                biased;
                outcome = attempts.next() => outcome,
                () = &mut hedge, if is_hedged => {
                    hedge.set(sleep(hedge_delay));
                    attempts.extend(untried.next().map(attempt));
                    continue;
                }
            };
            match outcome {
                Some(Ok(answer)) => return Ok(answer),
                Some(Err(miss)) => {
                    if miss.allows_retry(task) && Instant::now() < deadline {
                        attempts.extend(untried.next().map(attempt));
                    }
                    misses.push(miss);
                }
                None => return Err(misses),
            }
        }
    }

    fn order(&self, route: &Route, task: &Task) -> Vec<NodeId> {
        let mut replicas = route.replicas.clone();
        if !task.uses_paxos() {
            // A node always begins with the same replica, so a client at ONE sees its own writes.
            replicas.sort_by_key(|id| id.0.wrapping_sub(self.id.0));
        }
        // `false < true`, so full disks come last.
        replicas.sort_by_cached_key(|id| self.has_full_disk(*id));
        replicas
    }
}

impl Route {
    pub(crate) const fn shortfall(&self, found: usize) -> Shortfall {
        Shortfall { level: self.level, needed: self.copies, found }
    }
}

impl Miss {
    /// One unknown outcome outweighs all refusals, which promise that nothing was written.
    pub(super) fn or_graver(self, other: Self) -> Self {
        let gravity = |miss: &Self| match miss {
            Self::Absent | Self::Moved => 0,
            Self::Busy => 1,
            Self::DiskFull => 2,
            Self::Refused(_) => 3,
            Self::TimedOut { answered } => answered.saturating_add(4),
        };
        if gravity(&other) > gravity(&self) { other } else { self }
    }

    const fn allows_retry(&self, task: &Task) -> bool {
        match self {
            Self::Absent | Self::Moved | Self::DiskFull => true,
            Self::Busy => !task.uses_paxos(),
            Self::TimedOut { answered: 0 } => task.is_idempotent(),
            // Another replica would fare no better.
            Self::Refused(_) | Self::TimedOut { .. } => false,
        }
    }

    fn into_error(self, mut shortfall: Shortfall, kind: Option<WriteKind>) -> Error {
        match self {
            Self::Absent | Self::Moved => Error::Unavailable(shortfall),
            Self::Busy => Error::Overloaded("the replicas have too much unfinished work".into()),
            Self::DiskFull => {
                Error::Overloaded(format!("the disks of the replicas are full: {MAKE_ROOM}"))
            }
            Self::Refused(error) => error,
            Self::TimedOut { answered } => {
                shortfall.found = answered;
                match kind {
                    Some(kind) => Error::WriteTimeout { shortfall, kind },
                    None => Error::ReadTimeout(shortfall),
                }
            }
        }
    }
}

/// Returns the replicas of `key` in an order that all nodes share, and that varies by bucket.
pub(super) fn leaders(layout: &Layout, key: &[u8]) -> Vec<NodeId> {
    let mut replicas: Vec<_> = layout.current().replicas(key).iter().copied().collect();
    let first = usize::try_from(bucket(key)).unwrap_or(0) % replicas.len().max(1);
    replicas.rotate_left(first);
    replicas
}

/// The time for a new layout to arrive.
const PAUSE: Duration = Duration::from_millis(20);
