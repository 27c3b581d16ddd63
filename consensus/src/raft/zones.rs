//! Commits in several zones, such as data centers.

use std::collections::BTreeMap;

use quorate_core::{Instant, NodeId};

use super::{Body, Config, ConfigError, Raft};
use crate::quorum::check_spread;
use crate::{Index, Membership, QuorumError};

impl Raft {
    /// Replaces [`Config::zones`] and [`Config::min_zones`]. Use it to lower the number while a
    /// zone is lost, and to name the zone of a new node before it becomes a voter. Entries that
    /// waited only for a zone are committed at once.
    ///
    /// Call it at every node, because the next leader uses its own values. They are not stored: a
    /// restart uses its `Config`. After the number was raised, earlier entries are in that many
    /// zones once a later entry is committed.
    ///
    /// ```text
    /// zone 1   n1  has 9     a majority has 7, but only zone 1 has entries after 3:
    ///          n2  has 7     with `min_zones` = 2, the commit index is 3
    /// zone 2   n3  has 3
    /// ```
    ///
    /// Zones only delay commits. Elections, rounds and leases use the quorums of the membership, so
    /// a cluster keeps its leader and its reads while a zone is gone. With `min_zones` = 2, a
    /// leader that is cut off from the other zones hands over to a follower that hears one.
    ///
    /// # Errors
    ///
    /// [`ConfigError::Zero`] if `min_zones` is 0, and [`ConfigError::Zones`] if `zones` has fewer
    /// zones. A leader counts only the zones of its voters; other nodes may not know the present
    /// voters. Nothing is then changed.
    pub fn set_zones(
        &mut self,
        now: Instant,
        zones: BTreeMap<NodeId, u32>,
        min_zones: usize,
    ) -> Result<(), ConfigError> {
        self.observe(now);
        let config = Config { zones, min_zones, ..self.config.clone() };
        config.check()?;
        if self.lead().is_some() {
            config.check_zones(self.memberships.current()).map_err(ConfigError::Zones)?;
        }
        self.config = config;
        self.commit();
        Ok(())
    }

    /// Handles a candidate that does not hear the present leader. If the leader is cut off from the
    /// whole zone of the candidate, it keeps its quorum, but commits nothing. So a follower offers
    /// to take over.
    pub(super) fn note_cut_off_candidate(&mut self, candidate: NodeId) {
        let Some(leader) = self.leader else { return };
        let Config { zones, min_zones, .. } = &self.config;
        let is_of_other_zone =
            zones.get(&candidate).is_some_and(|it| zones.get(&leader) != Some(it));
        // If more zones are needed, one candidate does not show that a follower reaches them all.
        if *min_zones != 2 || !is_of_other_zone || !self.memberships.current().may_lead(candidate) {
            return;
        }

        let now = self.now;
        if let Some(lead) = self.lead_mut() {
            lead.other_zone_campaigned_at = Some(now);
        } else if self.may_lead() && self.has_working_disk() {
            self.send(leader, Body::TimeoutNow);
        }
    }

    /// Hands over to `follower` if this leader hears too few zones.
    pub(super) fn handle_offer_to_lead(&mut self, follower: NodeId) {
        let Some(lead) = self.lead() else { return };

        // Within this time, each voter without a leader campaigns.
        let patience = 2 * self.config.election_timeout.end;
        let is_recent = |at: Instant| self.now < at + patience;

        // The zones suffice if an entry that all answering nodes have would be committed.
        let reached = |node| match lead.peers.get(&node) {
            Some(peer) if !is_recent(peer.heard_at) => Index::ZERO,
            Some(_) | None => Index(1),
        };
        let has_enough_zones = self.limit_to_zones(Index(1), &reached) == Index(1);

        // If this leader hears the candidates too, their zone probably receives nothing. A
        // successor could not commit either, and would therefore answer no reads.
        let hears_candidates = lead.other_zone_campaigned_at.is_some_and(is_recent);

        if has_enough_zones || hears_candidates || self.check_transfer(Some(follower)).is_err() {
            self.stats.ignored_stale += 1;
            return;
        }
        self.begin_transfer(follower, None);
    }

    /// Returns the greatest index up to `index` that voters in enough zones have reached. In a
    /// joint state, the old voters count too.
    pub(super) fn limit_to_zones(&self, index: Index, reached: &dyn Fn(NodeId) -> Index) -> Index {
        let Config { zones, min_zones, .. } = &self.config;
        if *min_zones <= 1 {
            return index;
        }
        let current = self.memberships.current();
        let voters = current.voters.iter().chain(&current.outgoing).copied();
        let mut by_zone = BTreeMap::new();
        for node in voters.filter(|node| !current.witnesses.contains(node)) {
            let Some(zone) = zones.get(&node) else { continue };
            let best = by_zone.entry(zone).or_insert(Index::ZERO);
            *best = reached(node).max(*best);
        }
        let mut indexes: Vec<Index> = by_zone.into_values().collect();
        indexes.sort_unstable_by(|a, b| b.cmp(a));
        indexes.get(min_zones - 1).map_or(Index::ZERO, |spread| index.min(*spread))
    }
}

impl Config {
    /// Checks that `membership` can commit entries, also after a joint state.
    pub(super) fn check_zones(&self, membership: &Membership) -> Result<(), QuorumError> {
        let with_payloads = membership.voters.difference(&membership.witnesses).copied();
        check_spread(with_payloads, &self.zones, self.min_zones)
    }
}
