//! Changes the metadata: a linearizable read, a local change, and a compare-and-swap in Raft.

use std::fmt::Display;
use std::sync::Arc;

use futures::future::join_all;
use quorate::WriteError;
use quorate_core::NodeId;
use tokio::time::{Instant, sleep};

use super::{Node, TICK, list};
use crate::call::Call;
use crate::consensus::Register;
use crate::error::{Error, Result, Shortfall};
use crate::level::Level;
use crate::metadata::{Metadata, Phase, Version};
use crate::schema::{Change, Target};
use crate::uuid::random;

impl Node {
    /// Returns whether the change had an effect.
    pub(crate) async fn change_schema(&self, change: &Change) -> Result<bool> {
        let amending = self.amend(|metadata| {
            let had_effect = metadata.change_schema(change)?;
            let needs_all = match change.target {
                // Nodes that are cut off would keep serving the old rows, even at QUORUM.
                Target::Truncate(_) => true,
                // The move could not finish, and meanwhile quorums would need the absent node.
                Target::AlterKeyspace(_) => metadata.is_moving(),
                _ => false,
            };
            if had_effect && needs_all {
                self.require_all(metadata)?;
            }
            Ok((had_effect, metadata.lineage.head))
        });
        let (had_effect, former) = amending.await?;

        if had_effect && matches!(change.target, Target::Truncate(_)) {
            self.check_truncation(former)?;
        }
        Ok(had_effect)
    }

    /// Returns once all live nodes have the result. `change` runs again if another one comes first.
    pub(super) async fn amend<T>(&self, change: impl Fn(&mut Metadata) -> Result<T>) -> Result<T> {
        // Outside the turn, so that requests without a leader fail together.
        self.confirm().await?;
        let turn = self.amending_turn.lock().await;
        let deadline = Instant::now() + self.consensus.config.request_timeout;
        let outcome = loop {
            let base = self.confirm().await?;
            let mut next = Metadata::clone(&base);
            let outcome = change(&mut next);
            if outcome.is_err() || next == *base {
                break outcome;
            }

            next.lineage.advance(random());
            if self.propose(Arc::new(next)).await? {
                break outcome;
            }
            if Instant::now() > deadline {
                return Err(Error::Overloaded("too many concurrent changes of the schema".into()));
            }
        };
        drop(turn);

        // A client also relies on a table after "already exists".
        let metadata = self.metadata()?;
        join_all(self.live_peers().into_iter().map(|id| self.hand_over(id, &metadata))).await;
        outcome
    }

    /// Returns a version with all changes that were committed before this call.
    pub(super) async fn confirm(&self) -> Result<Arc<Metadata>> {
        self.require_majority(&*self.metadata()?)?;
        let stored_layout = self.replica.status().layout;
        let committed = self.consensus.raft().read(Register::metadata).await.map_err(no_leader)?;
        if let Some(metadata) = committed {
            self.adopt(metadata).await?;
        }

        // After a recovery, a peer may have changes that Raft has lost.
        self.fetch_newer().await;
        let metadata = self.metadata()?;
        if stored_layout > metadata.layout.version() {
            return Err(Error::Overloaded(NEWER_ROWS.to_owned()));
        }
        Ok(metadata)
    }

    /// Returns whether Raft has taken `next`.
    pub(super) async fn propose(&self, next: Arc<Metadata>) -> Result<bool> {
        match self.consensus.raft().write(Arc::clone(&next)).await {
            Ok(true) => self.adopt(next).await.map(|()| true),
            Ok(false) => Ok(false),
            Err(WriteError::Unknown) => {
                Err(Error::Server("the leader was lost, so the change may still happen".into()))
            }
            Err(error @ WriteError::NoLeader) => Err(no_leader(error)),
            Err(error) => Err(Error::Overloaded(format!("the schema cannot change: {error}"))),
        }
    }

    /// Fails at once where Raft would only time out.
    pub(super) fn require_majority(&self, metadata: &Metadata) -> Result<()> {
        // Raft has fewer voters after a recovery, and while a new member catches up.
        let mut voters = self.consensus.voters();
        if voters.is_empty() {
            voters = metadata.members_that(Phase::votes).into_iter().collect();
        }

        // The store has no link to a node that has left the ring, but that node may still vote.
        let has_left = |id| metadata.departing.contains(&id) || metadata.is_gone(self.id);
        let answers = |id: &&NodeId| self.is_up(**id) || (has_left(**id) && self.is_heard(**id));
        let found = voters.iter().filter(answers).count();
        let needed = voters.len() / 2 + 1;
        if found < needed {
            return Err(Error::Unavailable(Shortfall { level: Level::QUORUM, needed, found }));
        }
        Ok(())
    }

    fn require_all(&self, metadata: &Metadata) -> Result<()> {
        let needed = metadata.members_that(Phase::is_alive).len();
        let found = needed - self.down_members(metadata).len();
        if found < needed {
            return Err(Error::Unavailable(Shortfall { level: Level::ALL, needed, found }));
        }
        Ok(())
    }

    /// Fails unless all members have a newer version than `former`. A link may just have broken.
    fn check_truncation(&self, former: Version) -> Result<()> {
        let mut silent = self.metadata()?.members_that(Phase::is_alive);
        silent.retain(|id| {
            let version = self.read_card(*id, |card| card.version).flatten();
            *id != self.id && version.is_none_or(|it| it.number <= former.number)
        });
        if silent.is_empty() {
            return Ok(());
        }
        Err(Error::Server(format!(
            "the table is truncated, but {} may still serve its old rows: repeat the statement \
             once all nodes are up",
            list(silent)
        )))
    }

    /// A peer that fails here fetches the version itself.
    async fn hand_over(&self, id: NodeId, metadata: &Arc<Metadata>) {
        let call = Call::Adopt(Arc::clone(metadata));
        let number = metadata.lineage.head.number;
        let lacks_it = || {
            self.read_card(id, |card| card.version).flatten().is_some_and(|it| it.number < number)
        };
        let needless = async {
            while self.is_up(id) && lacks_it() {
                sleep(TICK).await;
            }
        };

        tokio::select! {
            biased;
            () = needless => {}
            answer = self.call_peer(id, call, self.consensus.config.request_timeout) => {
                // The card has the schema version, on which drivers wait.
                _ = answer.and_then(|card| self.note_card(id, card));
            }
        }
    }
}

fn no_leader(error: impl Display) -> Error {
    Error::Overloaded(format!(
        "the change needs a majority of the nodes, and {error}: see `status`"
    ))
}

pub(super) const NEWER_ROWS: &str = "the rows are newer than any schema that is left, and a change \
    would destroy them: restore `catalog` or `rows/METADATA`, or move `rows` away";
