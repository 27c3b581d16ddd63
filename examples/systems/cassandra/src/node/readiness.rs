//! Decides when a node begins to serve clients, and whether a rolling restart may continue.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use quorate_systems::Failure;
use tokio::time::{Instant, sleep, timeout};

use super::following::CONFLICT;
use super::{MAKE_ROOM, Node, TICK};
use crate::consensus::RECOVERY;
use crate::directory::ROWS;
use crate::error::{Error, Result};
use crate::metadata::{Metadata, Phase};
use crate::ring::place;
use crate::schema::TableId;

impl Node {
    pub(crate) fn is_serving(&self) -> bool {
        *self.is_serving.borrow()
    }

    /// Lets an early client wait, but for less than the 5 s after which drivers give up.
    pub(crate) async fn wait_until_serving(&self) -> Result<()> {
        let mut is_serving = self.is_serving.subscribe();
        if timeout(CLIENT_WAIT_MAX, is_serving.wait_for(|it| *it)).await.is_ok() {
            return Ok(());
        }
        Err(self.starting_error())
    }

    /// Succeeds if this node counts for every quorum, also in the view of its peers.
    pub(crate) async fn check_readiness(&self) -> Result<(), String> {
        if let Some(problem) = self.problem() {
            return Err(problem);
        }
        if self.is_serving() && self.greet_peers().await { Ok(()) } else { Err(MEETING.to_owned()) }
    }

    /// Returns the problems with which the node still serves reads and writes.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let of_log = self.replica.log.checks.warnings().into_iter();
        let mut warnings: Vec<_> = of_log.map(|warning| format!("{ROWS}: {warning}")).collect();
        warnings.extend(self.lost_writes.warning());
        // Other replicas and moves can fill a store beyond its limit.
        if self.replica.status().bytes > u64::from(self.options.max_store_mib) << 20 {
            let remedy = "raise it, delete rows, or add a node";
            warnings.push(format!("the rows exceed --max-store-mib, so writes fail: {remedy}"));
        }
        warnings.extend(self.conflicting_peers().iter().map(|id| format!("{id} {CONFLICT}")));
        warnings.extend(self.consensus.warnings());
        if self.is_serving() && !self.is_confirmed() {
            let effect = "so it cannot change, and may be outdated";
            warnings.push(format!("no majority confirms the schema, {effect}"));
            if self.confirmed_until.lock().elapsed() > LASTING_OUTAGE {
                warnings.push(RECOVERY.to_owned());
            }
        }
        warnings
    }

    pub(super) async fn begin_serving(&self) -> Result<(), Failure> {
        self.found().await?;
        self.migrate().await?;
        self.join().await?;
        *self.obstacle.lock() = None;

        // A refill may take long. Meanwhile other replicas serve the requests of this node.
        _ = timeout(SETTLING_MAX, self.settle()).await;
        self.fetch_newer().await;

        // Confirm the schema if a majority is up. `lost_writes` covers a node that cannot.
        let confirming = async {
            let has_majority = || self.metadata().and_then(|it| self.require_majority(&it)).is_ok();
            while !self.is_confirmed() && has_majority() {
                sleep(TICK).await;
            }
        };
        _ = timeout(self.consensus.config.election_timeout.end * 2, confirming).await;

        while !self.is_gone() {
            let is_outvoted = self.is_outvoted();
            if is_outvoted && self.metadata()?.members.len() == 1 {
                return Err(format!("this node {CONFLICT}").into());
            }
            self.is_serving.send_replace(!is_outvoted);
            sleep(TICK).await;
        }
        Ok(())
    }

    pub(super) async fn report_problems(&self) {
        let mut reported = Vec::new();
        loop {
            sleep(SETTLING_MAX).await;
            let mut problems = Vec::from_iter(self.problem());
            problems.extend(self.warnings());
            if self.is_serving() {
                problems.extend(self.metadata().ok().and_then(|it| self.describe_move(&it)));
            }

            for problem in problems.iter().filter(|it| !reported.contains(*it)) {
                self.report(problem);
            }
            if problems.is_empty() && !reported.is_empty() {
                self.inform("all stores are ready");
            }
            reported = problems;
        }
    }

    pub(super) fn set_obstacle(&self, obstacle: String) {
        *self.obstacle.lock() = Some(obstacle);
    }

    pub(super) fn starting_error(&self) -> Error {
        Error::Starting(self.problem().unwrap_or_else(|| MEETING.to_owned()))
    }

    /// Returns why this node counts for no quorum.
    pub(super) fn problem(&self) -> Option<String> {
        if let Some(impairment) = self.replica.log.checks.impairment() {
            return Some(format!("{ROWS}: {impairment}"));
        }
        if self.has_full_disk(self.id) {
            return Some(format!("the disk is full: {MAKE_ROOM}"));
        }
        if let Some(obstacle) = self.obstacle.lock().clone() {
            return Some(obstacle);
        }
        if self.is_outvoted() {
            return Some(format!("this node or a peer {CONFLICT}"));
        }
        if self.replica.is_complete() {
            return None;
        }

        let awaited = self.replica.status().awaited;
        Some(match awaited.iter().find(|id| !self.is_up(**id)) {
            Some(id) => format!(
                "a new or restored directory must copy from all nodes, and {id} is not connected: \
                 start it, or run `removenode` if it is dead"
            ),
            None => "copying data from the other nodes".to_owned(),
        })
    }

    /// Exchanges cards with all live peers. Returns whether they all take this node for up.
    pub(super) async fn greet_peers(&self) -> bool {
        let cards = join_all(self.live_peers().into_iter().map(|id| self.exchange_cards(id))).await;
        cards.into_iter().all(|card| card.is_ok_and(|card| card.live_peers.contains(&self.id)))
    }

    /// Returns whether this directory may be the foreign one in a conflict.
    fn is_outvoted(&self) -> bool {
        let conflicts = self.conflicting_peers().len();
        // An emptied sole founder may have founded a second cluster, which its own vote confirms.
        conflicts > self.live_peers().len()
            && (!self.is_confirmed()
                || self.metadata().is_ok_and(|it| conflicts >= it.members.len()))
    }

    /// Without this wait, the first clients would get "unavailable", or the rows of an old copy.
    async fn settle(&self) {
        let started_at = Instant::now();
        let is_settled = |id| {
            self.is_available(id) || (!self.is_heard(id) && started_at.elapsed() > DIALING_MAX)
        };
        while let Ok(metadata) = self.metadata() {
            let has_met_peers = metadata.members_that(Phase::votes).into_iter().all(is_settled);
            if has_met_peers && self.greet_peers().await && self.probe_store(&metadata).await {
                return;
            }
            sleep(TICK).await;
        }
    }

    /// A store notices that it is an old copy at its first contact with the peers.
    async fn probe_store(&self, metadata: &Metadata) -> bool {
        let own = metadata.members.get(&self.id);
        let Some(token) = own.and_then(|it| metadata.ring.tokens(it.slot).next()) else {
            return false;
        };
        let key =
            Bytes::from([&TableId::BATCHES.prefix()[..], &place(token).to_be_bytes()].concat());
        let replicas = metadata.layout.current().replicas(&key);
        self.replica.probe(key, replicas.iter().filter(|id| self.is_available(**id)).count()).await
    }
}

const MEETING: &str = "meeting the other nodes";

/// A peer that runs has answered by then.
const DIALING_MAX: Duration = Duration::from_secs(1);
const SETTLING_MAX: Duration = Duration::from_secs(3);
const CLIENT_WAIT_MAX: Duration = Duration::from_secs(4);

/// An election on a busy machine takes less, and must not suggest a recovery.
const LASTING_OUTAGE: Duration = Duration::from_secs(30);
