//! Orders the layouts of a store, by Paxos on one of its own keys. That key moves like any other,
//! so the voters are always the members.
//!
//! # Invariants
//!
//! - The core adopts only chosen layouts, and each proposal is derived from the core's layout.
//!   Only a recovery makes exceptions.
//! - A proposer that finds a later layout in the key proposes that one instead of its own.

use std::time::Duration;

use quorate_core::{Bytes, DecodeError, Instant, RequestError, Timer as _, Wire as _};
use quorate_replication::Copies;
use quorate_replication::leaderless::{self, Ballot, Failed, Found, Layout, Refused};

use super::Store;
use super::callers::{Callers, Operation};
use super::plan::after_copy;

/// Why a step of a change has not succeeded.
pub(super) enum Setback {
    /// Another member is proposing.
    Contended,
    /// The cause may pass. The text has the remedy.
    Obstacle(String),
    Fatal(RequestError),
}

impl Store {
    /// Completes the changes whose callers have given up or died.
    pub(super) async fn keep_advancing(self) {
        let runtime = self.running.runtime();
        loop {
            self.pause(ADVANCE_INTERVAL).await;

            // A store that never changes sends no messages about its layout.
            let has_changed = self.running.with(|core, _, _| {
                core.layout().version() > 0 || core.peek_accepted(LAYOUT_KEY).is_some()
            });
            if !has_changed.await.unwrap_or(false) {
                continue;
            }

            let _turn = self.changing.lock().await;
            let began_at = runtime.now();
            if let Err(Setback::Contended) = self.advance().await {
                self.give_way(runtime.now() - began_at).await;
            }
        }
    }

    /// Learns the newest layout, completes an interrupted choice, or continues a copied move.
    pub(super) async fn advance(&self) -> Result<(), Setback> {
        self.running.with(finish_recovery).await??;

        // The read also reaches a member with an empty directory, which sends nothing by itself.
        self.submit_on_layout_key(Operation::Get).await?;

        let state = self.running.with(|core, _, _| {
            (core.layout().version(), core.peek_accepted(LAYOUT_KEY), after_copy(core))
        });
        let (version, accepted, next) = state.await?;
        if let Some(next) = next? {
            let ballot = self.prepare(version).await?;
            self.choose(ballot, next).await?;
        } else if later_layout(accepted, version)?.is_some() {
            self.prepare(version).await?;
        }
        Ok(())
    }

    /// Returns a ballot for the successor of the layout with `version`. If the key has a successor
    /// already, completes its choice and fails.
    pub(super) async fn prepare(&self, version: u64) -> Result<Ballot, Setback> {
        let found = self.submit_on_layout_key(Operation::Prepare).await?;
        let ballot = found.ballot.expect("the reply to a prepare has a ballot");
        if let Some(later) = later_layout(found.value().cloned(), version)? {
            self.choose(ballot, later).await?;
            return Err(Setback::Contended);
        }
        Ok(ballot)
    }

    /// Proposes `layout`, and adopts it once it is chosen.
    pub(super) async fn choose(&self, ballot: Ballot, layout: Layout) -> Result<(), Setback> {
        self.submit_on_layout_key(Operation::Accept { ballot, value: layout.to_bytes() }).await?;
        let adopted = self.running.with(|core, callers, now| {
            core.set_layout(now, layout);
            callers.peers.follow(core);
        });
        Ok(adopted.await?)
    }

    /// Leaves each other member about the time of one `attempt`, so that one of them succeeds.
    pub(super) async fn give_way(&self, attempt: Duration) {
        let members = u32::try_from(self.view.borrow().members.len()).unwrap_or(u32::MAX);
        self.pause(attempt.saturating_mul(members).min(self.settings.request_timeout)).await;
    }

    /// Sleeps for a random time around `mean`.
    async fn pause(&self, mean: Duration) {
        let runtime = self.running.runtime();
        let fraction = u32::from(runtime.random().to_le_bytes()[0]);
        runtime.sleep(mean / 2 + mean * fraction / 256).await;
    }

    async fn submit_on_layout_key(&self, operation: Operation) -> Result<Found, Failed> {
        self.submit(Bytes::from_static(LAYOUT_KEY), operation, Copies::Quorum).await
    }
}

/// Ends a move that has no quorum, because a recovery has expelled too many replicas. That
/// needs no agreement: each node that is left derives the same layout.
fn finish_recovery(
    core: &mut leaderless::Store,
    callers: &mut Callers,
    now: Instant,
) -> Result<(), Setback> {
    let replicas = core.layout().current().replicas(&[]);
    let remaining = core.layout().members().filter(|node| replicas.contains(node)).count();
    if 2 * remaining <= replicas.len()
        && let Some(next) = after_copy(core)?
    {
        core.set_layout(now, next);
        callers.peers.follow(core);
    }
    Ok(())
}

impl From<Failed> for Setback {
    fn from(failed: Failed) -> Self {
        match failed {
            Failed::Contended | Failed::Refused(Refused::Preempted) => Self::Contended,
            Failed::TooFew { .. } => Self::Obstacle(NO_QUORUM.to_owned()),
            Failed::Refused(refused) => Self::Obstacle(refused.to_string()),
            Failed::Stopped => Self::Fatal(RequestError::Stopped),
            other => Self::Obstacle(other.to_string()),
        }
    }
}

impl From<RequestError> for Setback {
    fn from(error: RequestError) -> Self {
        Self::Fatal(error)
    }
}

impl From<DecodeError> for Setback {
    fn from(error: DecodeError) -> Self {
        Self::Fatal(RequestError::Unreadable { reason: format!("{error}: upgrade this node") })
    }
}

fn later_layout(accepted: Option<Bytes>, version: u64) -> Result<Option<Layout>, DecodeError> {
    let layout = accepted.map(|mut value| Layout::decode(&mut value)).transpose()?;
    Ok(layout.filter(|layout| layout.version() > version))
}

/// A stored log may have any key of the user, so 16 random bytes keep this one apart.
pub(super) const LAYOUT_KEY: &[u8] =
    b"\xfflayout\x9d\x41\xe7\x0b\xc2\x58\xa6\x1f\x83\xf4\x2e\xb9\x67\xd0\x15\x8c";

pub(super) const NO_QUORUM: &str = "too few nodes answer: start the dead members, on empty \
                                    directories if their own are lost";

/// Each member of a changed store reads the key this often.
const ADVANCE_INTERVAL: Duration = Duration::from_secs(1);
