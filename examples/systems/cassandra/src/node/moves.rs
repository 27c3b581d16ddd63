//! Finishes moves, and keeps the voters of Raft equal to the members of the ring.

use quorate_core::NodeId;
use quorate_replication::leaderless::Store;
use quorate_systems::Failure;
use tokio::time::{sleep, timeout};

use super::{Node, RETRY_PAUSE, list};
use crate::consensus::Register;
use crate::metadata::{Member, Metadata, Phase};

impl Node {
    /// Each step can be repeated, so the next round or the next leader continues after a failure.
    pub(super) async fn keep_steering(&self) {
        loop {
            sleep(RETRY_PAUSE).await;
            let Ok(metadata) = self.metadata() else { continue };
            self.register_addresses(&metadata).await;
            if self.consensus.raft().summary().leader != Some(self.id) {
                continue;
            }

            _ = self.restore_register().await;
            if let Some(id) = metadata.newcomer.filter(|id| self.is_available(*id)) {
                _ = self.amend(|metadata| metadata.assign_ranges(id)).await;
            } else if metadata.is_moving()
                && let Ok(Some(version)) = self.replica.inspect(Store::copied_version).await
            {
                _ = self.amend(|metadata| metadata.finish_move(version)).await;
            }
            _ = timeout(self.consensus.config.request_timeout, self.align_voters()).await;
        }
    }

    /// Returns once the cluster needs neither the rows nor the vote of this node.
    pub(super) async fn wait_for_departure(&self) {
        let has_left = |it: &Metadata| it.is_gone(self.id) && !it.departing.contains(&self.id);
        while !self.metadata().is_ok_and(|metadata| has_left(&metadata)) {
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Returns what the present move waits for.
    pub(crate) fn describe_move(&self, metadata: &Metadata) -> Option<String> {
        if !metadata.is_moving() {
            return None;
        }

        let down = self.down_members(metadata);
        let mut full = metadata.members_that(Phase::is_alive);
        full.retain(|id| self.has_full_disk(*id));
        let uncopied = self.replica.status().uncopied;
        let awaited = if !down.is_empty() {
            let remedy =
                "run `removenode`, `cancel` a join or decommission, or ALTER a factor back";
            format!("{} to be up; otherwise {remedy}", list(down))
        } else if !full.is_empty() {
            format!("disk space at {}", list(full))
        } else if let Some(id) = metadata.newcomer {
            format!("{id} to meet all members")
        } else if !uncopied.is_empty() {
            format!("{} to copy", list(uncopied))
        } else {
            "the leader to finish it".to_owned()
        };
        Some(format!("the move waits for {awaited}"))
    }

    /// Addresses may change between starts.
    async fn register_addresses(&self, metadata: &Metadata) {
        if metadata.members.get(&self.id).is_none_or(|it| it.addresses == self.own.addresses) {
            return;
        }
        let registering = self.amend(|metadata| {
            if let Some(member) = metadata.members.get_mut(&self.id) {
                member.addresses = self.own.addresses.clone();
            }
            Ok(())
        });
        _ = registering.await;
    }

    /// Gives Raft the versions that it has lost with its disks.
    async fn restore_register(&self) -> Result<(), Failure> {
        let own = self.metadata()?;
        let max_age = self.consensus.config.election_timeout.end;
        let committed = self.consensus.raft().read_stale(max_age, Register::metadata).await?;
        if committed.is_none_or(|it| own.lineage.follows(it.lineage.head)) {
            self.propose(own).await?;
        }
        Ok(())
    }

    async fn align_voters(&self) -> Result<(), Failure> {
        let raft = self.consensus.raft();
        let metadata = self.metadata()?;
        let status = raft.status().await?;

        // A node that has just joined may not be linked with a leader that has just left.
        let answers = |id: NodeId| self.is_up(id) || (self.is_gone() && self.is_heard(id));
        for id in metadata.members_that(Phase::is_alive).into_iter().filter(|id| *id != self.id) {
            let Member { addresses, phase, .. } = &metadata.members[&id];
            let is_listed = status.membership.contains(id)
                && status.addresses.get(&id) == Some(&addresses.peers);
            let is_voter =
                status.membership.is_voter(id) || status.membership.promote.contains(&id);

            if phase.votes() && !(is_listed && is_voter) && answers(id) {
                raft.add(id, &addresses.peers).await?;
            } else if !phase.votes() && !is_listed && self.is_heard(id) {
                // The store of a joining node connects only once its host is listed. This fails
                // while a dead node has the same address, which the next step removes.
                _ = raft.add_reader(id, &addresses.peers).await;
            }
        }

        for id in status.membership.nodes().filter(|id| metadata.is_gone(*id)) {
            if id == self.id {
                return Ok(raft.transfer(None).await?);
            }
            raft.remove(id).await?;
        }

        if !metadata.departing.is_empty() {
            let releasing = self.amend(|next| {
                next.departing.retain(|id| !metadata.departing.contains(id));
                Ok(())
            });
            releasing.await?;
        }
        Ok(())
    }
}
