//! Starts and ends the cores of replicas, passes their entries on, and writes their markers.

use std::sync::Arc;

use bytes::Bytes;
use quorate_consensus::groups::ReplicaId;
use quorate_consensus::raft::{
    Config, Delivery, Event, PeerState, Raft, ReadPolicy, Recovered, RestoreError, Role,
    SnapshotMeta,
};
use quorate_consensus::{Index, LogId, Membership};
use quorate_core::Instant;
use quorate_partitioning::SplitDecider;

use super::Relay;
use super::checks::LastCheck;
use super::halts::Failures;
use super::merges::Transfer;
use super::orders::{ReceivedOrder, SplitRequest};
use crate::halt::{Consent, Position};
use crate::identity::FOUNDING_NUMBER;
use crate::replica_meta::Birth;
use crate::state::{ReplicaMeta, Work};
use crate::vitals::Condition;

#[derive(Debug, Default)]
pub(super) struct Replica {
    /// As of the last applied entry that was not a write.
    pub(super) meta: ReplicaMeta,
    /// The last entry that the store has committed.
    pub(super) stored: Index,
    /// The last such entry outside a split.
    markable: Index,
    /// The size of the entries since the last marker.
    unmarked_bytes: usize,
    /// The last change that this replica has proposed as a leader.
    pub(super) proposed: LogId,
    /// A new replica campaigns until then, without waiting for its election timeout.
    campaigns_until: Instant,

    pub(super) order: Option<Box<ReceivedOrder>>,
    pub(super) split_request: Option<SplitRequest>,
    pub(super) split_decider: Option<Box<SplitDecider>>,
    pub(super) transfer: Transfer,

    /// The last entry that was passed to the state.
    pub(super) delivered: Index,
    /// The commit index at the last round.
    pub(super) sampled_commit: Index,
    /// The rounds that have ended under its present leadership.
    pub(super) rounds_led: u32,
    /// The measured size. `None` after a change of its keys.
    pub(super) bytes: Option<u64>,
    /// The requests in this round.
    pub(super) requests: u64,
    /// The recent requests in a second.
    pub(super) load: u64,

    /// Set while the state takes no entries of this replica.
    pub(super) paused_at: Option<Instant>,
    /// The first write that the store has not committed, and the stored consent to skip it.
    pub(super) stored_next: Position,
    pub(super) stored_consent: Option<Consent>,
    pub(super) last_index_at_start: Index,
    pub(super) failures: Option<Box<Failures>>,
    pub(super) check: LastCheck,
}

impl Relay {
    pub(super) fn raft_config(&self, number: u32) -> Config {
        let mut config = self.setup.raft(number);
        // The leader of a range answers all of its writes, so no follower waits for their commit.
        config.announce_commits = number == self.catalog_number();
        config
    }

    /// Returns the core of a replica without a marker in the log.
    pub(super) fn first_raft(&mut self, meta: &ReplicaMeta) -> Result<Raft, RestoreError> {
        let config = self.raft_config(meta.number);
        let seed = self.random.next_u64();
        let applied = meta.applied.index;
        let Some(Birth { last, voters }) = &meta.birth else {
            return Raft::restore(config, [], Recovered { applied, damaged: None }, seed, self.now);
        };

        let membership = Arc::new(Membership::of(voters.iter().map(|voter| voter.member())));
        let meta = SnapshotMeta { last: *last, membership, writer: config.id };
        Raft::after_snapshot(config, (meta, Bytes::new()), applied, seed, self.now)
    }

    pub(super) fn run_replica(&mut self, meta: ReplicaMeta, raft: Raft) {
        let number = meta.number;
        if number != self.catalog_number() {
            self.starts.insert(meta.descriptor.keys.start.clone(), number);
        }

        let replica = Replica {
            meta: meta.clone(),
            bytes: Some(meta.bytes),
            last_index_at_start: raft.status().last_index,
            check: LastCheck { at: self.now, ..LastCheck::default() },
            ..Replica::default()
        };
        self.groups.insert(self.now, raft);
        self.replicas.insert(number, Box::new(replica));
        self.handle_changed(meta);
    }

    pub(super) fn handle_stored(&mut self, meta: ReplicaMeta) {
        let mut campaigns_until = None;
        if !self.replicas.contains_key(&meta.number) {
            campaigns_until =
                self.is_first_leader(&meta).then(|| self.now + self.election_timeout());
            let raft = self.first_raft(&meta).expect("the start has checked the configuration");
            self.run_replica(meta.clone(), raft);
        }

        let Some(replica) = self.replicas.get_mut(&meta.number) else { return };
        replica.campaigns_until = campaigns_until.unwrap_or(replica.campaigns_until);
        replica.stored = meta.applied.index;
        // Otherwise a majority could skip the split, and one disk would hold the child's data.
        if meta.split.is_none() {
            replica.markable = meta.applied.index;
        }

        replica.stored_next = meta.next_write();
        replica.stored_consent = meta.halt.as_ref().and_then(|halt| halt.consent);
        if replica.stored_consent.is_some() {
            self.begin_inquiry(meta.number);
        }
        self.attend(meta.number);
    }

    pub(super) fn handle_changed(&mut self, meta: ReplicaMeta) {
        let number = meta.number;
        if number != self.catalog_number() {
            self.learn_route(&meta.descriptor, None);
        }
        let Some(replica) = self.replicas.get_mut(&number) else { return };
        let former = std::mem::replace(&mut replica.meta, meta);
        let meta = &replica.meta;
        self.busy.insert(number);

        replica.delivered = replica.delivered.max(meta.applied.index);
        if meta.copied_until != former.copied_until
            || (former.has_diverged() && !meta.has_diverged())
        {
            replica.check.fingerprint = None;
        }
        if meta.descriptor.keys != former.descriptor.keys || former.descriptor.is_empty() {
            replica.bytes = None;
        }

        // The child of a split and the target of a merge wait for the followers to apply this.
        let is_urgent = meta.split.is_some() || meta.is_frozen();
        let has_absorbed = former.descriptor.keys.end.is_some_and(|end| meta.serves(&end));
        if self.leading.contains(&number) {
            if is_urgent {
                self.start_round(number);
            }
            if has_absorbed {
                self.announce_route(number);
            }
        }
        self.inquire_if_halted(number);
    }

    pub(super) fn pause(&mut self, number: u32) {
        let Some(replica) = self.replicas.get_mut(&number) else { return };
        replica.paused_at = Some(self.now);
        if let Some(raft) = self.raft_mut(number) {
            raft.hold_deliveries();
        }
    }

    pub(super) fn resume(&mut self, number: u32) {
        let Some(replica) = self.replicas.get_mut(&number) else { return };
        replica.paused_at = None;
        self.held.push_back(number);
        self.release_held();
    }

    /// Starts a round, which wakes the group and tells its followers the commit index.
    pub(super) fn start_round(&mut self, number: u32) {
        let now = self.now;
        if let Some(raft) = self.raft_mut(number) {
            _ = raft.read(now, ReadPolicy::Index);
        }
    }

    pub(super) fn handle_deleted(&mut self, number: u32) {
        let Some(replica) = self.replicas.remove(&number) else { return };
        self.starts.remove(&replica.meta.descriptor.keys.start);
        self.inquiries.remove(&number);
        self.checks.due.remove(&number);
        self.leading.remove(&number);
        self.serving.reads.retain(|(of, _), _| *of != number);
        self.groups.remove(self.id_of(number));
    }

    pub(super) fn handle_delivery(&mut self, number: u32, delivery: Delivery) {
        match delivery {
            Delivery::Committed(entries) => {
                let Some(replica) = self.replicas.get_mut(&number) else { return };
                if let Some(last) = entries.last() {
                    replica.delivered = replica.delivered.max(last.index);
                }
                let work =
                    Work::Apply { number, entries, is_leader: self.leading.contains(&number) };
                replica.unmarked_bytes += work.cost_bytes();
                self.queue_work(work);

                // Backpressure: further entries wait in the log.
                if self.work_bytes > self.setup.limits.work_bytes
                    && let Some(raft) = self.raft_mut(number)
                {
                    raft.hold_deliveries();
                    self.held.push_back(number);
                }
            }
            Delivery::Read { read, outcome } => self.end_read(number, read, outcome.is_ok()),
            // A core gets a marker only if the store has its entry.
            Delivery::Snapshot { .. } | Delivery::Transferred { .. } => {}
        }
    }

    pub(super) fn handle_progress(&mut self, bytes: usize) {
        self.work_bytes -= bytes;
        self.health.progress_at = self.now;
        self.release_held();
    }

    fn release_held(&mut self) {
        let now = self.now;
        while self.work_bytes <= self.setup.limits.work_bytes / 2
            && let Some(number) = self.held.pop_front()
        {
            let is_paused = self.replicas.get(&number).is_some_and(|it| it.paused_at.is_some());
            if !is_paused && let Some(raft) = self.raft_mut(number) {
                raft.resume_deliveries(now);
            }
        }
    }

    pub(super) fn handle_event(&mut self, number: u32, event: Event) {
        let Event::LeaderChanged { leader, .. } = event else { return };
        let leader = leader.map(|leader| ReplicaId::of(leader).node);
        let is_catalog = number == self.catalog_number();
        let Some(replica) = self.replicas.get_mut(&number) else { return };
        replica.rounds_led = 0;

        if is_catalog {
            if let Some(leader) = leader {
                self.leader_changes += 1;
                self.log(format!("n{leader} leads the catalog"));
            }
            return;
        }

        let descriptor = replica.meta.descriptor.clone();
        replica.load = self.health.usage.get(&descriptor.id).map_or(0, |usage| usage.report.load);
        self.learn_route(&descriptor, leader);
        if leader != Some(self.setup.node) {
            self.leading.remove(&number);
            return;
        }

        self.leading.insert(number);
        self.log(format!("this node leads range {}", descriptor.id));
        // Nodes without a replica would wait for the former leader until it is silent.
        if self.all_vitals().any(|(_, vitals)| vitals.condition != Condition::Working) {
            self.announce_route(number);
        }
    }

    /// Continues the work of a replica that no message drives.
    pub(super) fn attend(&mut self, number: u32) {
        if !self.replicas.contains_key(&number) || self.recovery.is_frozen() {
            return;
        }
        let unfinished = [
            self.campaign_early(number),
            self.mark(number),
            self.check_after_skip(number),
            self.follow_order(number),
            self.end_split(number),
            self.continue_merge(number),
            self.repeat_split_request(number),
        ];
        if unfinished.contains(&true) {
            self.busy.insert(number);
        }
    }

    /// Returns whether the replica leads, and has applied all changes in its log.
    pub(super) fn is_current_leader(&self, number: u32) -> bool {
        let Some((replica, raft)) = self.replicas.get(&number).zip(self.raft(number)) else {
            return false;
        };
        let status = raft.status();
        if status.role != Role::Leader || replica.meta.halt.is_some() {
            return false;
        }

        // An entry of its own term follows all changes of former leaders.
        let applied = replica.meta.applied;
        applied.term == status.term && applied >= replica.proposed
    }

    /// Proposes a change that the next one has to wait for.
    pub(super) fn propose_change<E>(
        &mut self,
        number: u32,
        propose: impl FnOnce(&mut Raft, Instant) -> Result<Index, E>,
    ) {
        let id = self.id_of(number);
        let Some((replica, raft)) =
            self.replicas.get_mut(&number).zip(self.groups.get_mut(self.now, id))
        else {
            return;
        };
        match propose(raft, self.now) {
            Ok(index) => replica.proposed = LogId { index, term: raft.status().term },
            // A sleeping leader has not heard its learners lately. The next attempt needs that.
            Err(_) => self.start_round(number),
        }
    }

    /// Returns whether a new replica should campaign at once: the bootstrap names the first
    /// leaders, and a child follows its parent.
    fn is_first_leader(&self, meta: &ReplicaMeta) -> bool {
        let Some(Birth { voters, .. }) = &meta.birth else { return false };
        if meta.number <= FOUNDING_NUMBER + self.setup.layout.first_ranges() {
            return voters.first() == Some(&self.id_of(meta.number));
        }
        let parent = self.starts.range::<Bytes, _>(..&meta.descriptor.keys.start).next_back();
        parent.is_some_and(|(_, parent)| self.leading.contains(parent))
    }

    /// The other replicas may not exist yet, so the campaign is repeated.
    fn campaign_early(&mut self, number: u32) -> bool {
        let now = self.now;
        if self.replicas[&number].campaigns_until <= now {
            return false;
        }

        let Some(raft) = self.raft_mut(number) else { return false };
        let status = raft.status();
        let is_undecided = status.leader.is_none() && status.vote.is_none();
        if is_undecided {
            raft.campaign(now);
        }
        is_undecided
    }

    /// Writes a marker, which lets the log drop earlier entries. Returns whether one is still due.
    fn mark(&mut self, number: u32) -> bool {
        if !self.needs_marker(number) {
            return false;
        }
        let id = self.id_of(number);
        let is_exported = self.copies.is_exported(number);
        let Some((replica, raft)) =
            self.replicas.get_mut(&number).zip(self.groups.get_mut(self.now, id))
        else {
            return false;
        };

        // A newer marker would make the copy of a follower too old, again and again. A chunk on a
        // slow link makes that follower seem silent.
        let is_copied = raft
            .peers()
            .any(|it| (it.is_heard || is_exported) && matches!(it.state, PeerState::Snapshot(_)));
        if is_copied && replica.unmarked_bytes < UNMARKED_BYTES_MAX {
            return true;
        }

        // A store may be ahead of the entries that its core knows to be committed.
        if raft.status().commit_index < replica.markable
            || raft.begin_snapshot(replica.markable).is_err()
        {
            return true;
        }
        replica.unmarked_bytes = 0;
        raft.write_snapshot(self.now, Bytes::new(), true).is_err()
    }

    /// A marker costs more than a small write, so a few of these wait for further ones.
    fn needs_marker(&self, number: u32) -> bool {
        self.replicas.get(&number).zip(self.raft(number)).is_some_and(|(replica, raft)| {
            let marker = raft.status().snapshot_index;
            let has_changed = marker < replica.meta.applied.index;
            let has_grown = replica.unmarked_bytes >= self.setup.limits.marker_bytes;
            marker < replica.markable && (has_changed || has_grown)
        })
    }
}

/// The log holds so many entries of one replica in memory when it copies them.
const UNMARKED_BYTES_MAX: usize = 256 << 20;
