//! Creates and deletes replicas. The reason for each change is in the same commit, and the relay
//! hears of it only afterwards.

use bytes::Bytes;
use quorate::internal::Table;
use quorate::{Machine, StopError};
use quorate_consensus::groups::ReplicaId;
use quorate_consensus::{Index, LogId, Term};
use quorate_core::Wire;
use quorate_partitioning::range_map::KeyRange;

use super::{ReplicaMeta, Report, State, VERSION, corrupt, keys};
use crate::catalog::{Catalog, Edit, Listing, Operation, Row};
use crate::descriptor::Descriptor;
use crate::form::Varint;
use crate::identity::Identity;
use crate::replica_meta::{Birth, PendingSplit};

impl<S: Machine> State<S> {
    pub(super) fn save_identity(&mut self, identity: Identity) {
        self.store.data.put(keys::IDENTITY, (Varint(VERSION), identity.clone()).to_bytes());
        self.identity = Some(identity.clone());
        self.uncommitted.push(Report::Adopted(identity));
    }

    /// Makes this empty directory a member of a cluster.
    pub(super) fn adopt(&mut self, identity: Identity) {
        let number = identity.number;
        self.save_identity(identity.clone());
        let Some(bootstrap) = identity.bootstrap else {
            // A node that joins later gets a copy of the catalog.
            return self.create(ReplicaMeta { number, ..ReplicaMeta::default() });
        };

        let voters =
            bootstrap.founders.iter().map(|it| ReplicaId { node: it.node, number }).collect();
        let space = self.new_space();
        self.create(meta_with_data(
            Descriptor { id: number, epoch: 1, voters, ..Descriptor::default() },
            FIRST,
            space,
        ));

        let space = self.new_space();
        for row in Catalog::first_rows(&bootstrap, identity.layout) {
            if let Row::Range { listing } = &row
                && self.own_replica(listing).is_some()
            {
                self.create(meta_with_data(listing.descriptor.clone(), FIRST, space));
            }
            self.put_row(row);
        }
        self.reports.push(Report::Catalog(self.catalog.clone()));
    }

    pub(super) fn edit_catalog(&mut self, edits: &[Edit]) {
        for edit in edits {
            let mut touched = Vec::new();
            for row in self.catalog.rows_after(edit, self.setup.layout).unwrap_or_default() {
                if let Row::Range { listing } = &row {
                    touched.push(listing.descriptor.keys.clone());
                }
                self.put_row(row);
            }
            for keys in touched {
                self.reconcile(&keys);
            }
        }
        self.reports.push(Report::Catalog(self.catalog.clone()));
    }

    pub(super) fn load_catalog(&mut self) -> Result<(), StopError> {
        let Some(meta) = self.metas.get(&self.catalog_number()) else { return Ok(()) };
        self.catalog = Catalog::default();
        for (_, row) in self.store.data.with_prefix(keys::in_space(meta.space, &[])) {
            self.catalog.put(Row::from_bytes(row).map_err(corrupt)?);
        }

        self.reports.push(Report::Catalog(self.catalog.clone()));
        Ok(())
    }

    pub(super) fn split(&mut self, number: u32, key: &Bytes, child: u32) -> Result<(), StopError> {
        let own = self.id_of(number);
        let Some(parent) = self.metas.get_mut(&number) else { return Ok(()) };
        let descriptor = parent.descriptor.split_off(key, child);
        let keys = descriptor.keys.clone();
        parent.split = Some(PendingSplit { child, index: parent.applied.index });
        let meta = ReplicaMeta {
            time: parent.time,
            horizon: parent.horizon,
            bytes: parent.bytes,
            skip_count: parent.skip_count,
            checked_skip_count: parent.checked_skip_count,
            ..meta_with_data(descriptor, parent.applied, parent.space)
        };
        self.sizes.schedule(number);

        // A later member of the parent may apply the split too, after a copy of an older state.
        let was_voter_at_split = parent.descriptor.voters.contains(&own);
        if was_voter_at_split {
            let table = self.load_table(number)?.clone();
            self.create_child(meta, table);
        } else {
            self.discard(meta.space, &keys);
        }
        self.reconcile(&keys);
        Ok(())
    }

    /// Creates the child of a split on its data, or discards these if the node is past that point.
    pub(super) fn create_child(&mut self, meta: ReplicaMeta, table: Table) {
        let child = meta.number;
        let keys = &meta.descriptor.keys;
        let is_retired = self.catalog.is_retired(&keys.start, self.id_of(child));
        let occupant = self.starts.get(&keys.start).copied();
        if is_retired || occupant.is_some_and(|occupant| occupant >= child) {
            return self.discard(meta.space, keys);
        }

        self.tables.insert(child, table);
        self.create(meta);
        self.save_extension(child);
        // An older range may begin at this key, if the catalog of this node has not seen its merge.
        if let Some(absorbed) = occupant
            && let Some(freed) = self.remove(absorbed)
        {
            self.create_missing(&freed);
        }
    }

    /// Makes the replicas of the ranges that begin in `keys` agree with the catalog.
    pub(super) fn reconcile(&mut self, keys: &KeyRange) {
        if self.is_frozen_for_recovery() {
            // The recovery may have chosen a replica that the catalog has retired.
            return;
        }

        let catalog = self.catalog.clone();
        let mut retired = Vec::new();
        for (start, &number) in self.starts.range::<Bytes, _>(&keys.start..) {
            if !keys.contains(start) {
                break;
            }
            if catalog.is_retired(start, self.id_of(number)) {
                retired.push(number);
            }
        }
        let freed = Vec::from_iter(retired.into_iter().filter_map(|number| self.remove(number)));

        self.create_missing(keys);
        // Children may have waited for a split of the removed replicas.
        for keys in freed {
            self.create_missing(&keys);
        }
    }

    /// Creates an empty replica for each listed one in `keys` that no split on this node will make.
    fn create_missing(&mut self, keys: &KeyRange) {
        let catalog = self.catalog.clone();
        let mut holders = None;
        for listing in catalog.ranges_from(&keys.start) {
            let range = &listing.descriptor;
            let start = &range.keys.start;
            if !keys.contains(start) {
                break;
            }
            let Some(ReplicaId { number, .. }) = self.own_replica(listing) else { continue };
            if self.starts.contains_key(start) {
                continue;
            }

            // Only the first replicas of a range come from a split.
            if number == range.id {
                let holders = holders.get_or_insert_with(|| self.holders_of(keys));
                let has_local_parent = holders.iter().any(|held| held.contains(start));
                if has_local_parent || self.awaits_parent(listing) {
                    continue;
                }
            }
            let descriptor = Descriptor { keys: range.keys.clone(), ..Descriptor::default() };
            self.create(ReplicaMeta { number, descriptor, ..ReplicaMeta::default() });
        }
    }

    /// Returns whether the parent on this node has yet to apply the unfinished split of `child`. It
    /// may lack the keys so far, and get them by a merge that is earlier in its log.
    fn awaits_parent(&self, child: &Listing) -> bool {
        if child.operation != Some(Operation::AwaitParent) {
            return false;
        }
        let mut earlier = self.catalog.ranges.range(..child.descriptor.keys.start.clone());
        let Some((start, _)) = earlier.next_back() else { return false };
        let Some(number) = self.starts.get(start) else { return false };

        let parent = &self.metas[number].descriptor;
        !parent.is_empty() && parent.epoch < child.descriptor.epoch
    }

    pub(super) fn register(&mut self, meta: ReplicaMeta) {
        let number = meta.number;
        if number != self.catalog_number() {
            self.starts.insert(meta.descriptor.keys.start.clone(), number);
        }
        self.metas.insert(number, meta);
        self.reset_retry(number);
        self.check_size(number);
    }

    pub(super) fn create(&mut self, meta: ReplicaMeta) {
        self.changed.insert(meta.number);
        self.is_commit_due = true;
        self.register(meta);
    }

    /// Empty replicas have the space 0, which is never issued.
    pub(super) fn new_space(&mut self) -> u32 {
        self.last_space += 1;
        self.store.data.put(keys::LAST_SPACE, Varint(self.last_space).to_bytes());
        self.last_space
    }

    /// Deletes a replica, and returns the keys at which it could have split.
    fn remove(&mut self, number: u32) -> Option<KeyRange> {
        let meta = self.metas.remove(&number)?;
        if self.starts.get(&meta.descriptor.keys.start) == Some(&number) {
            self.starts.remove(&meta.descriptor.keys.start);
        }
        self.tables.remove(&number);
        self.backlogs.remove(&number);
        self.may_retry.remove(&number);
        self.sizes.forget(number);
        self.end_import(number);

        for key in [keys::meta(number), keys::table(number), keys::extension(number)] {
            self.store.data.delete(key);
        }
        self.discard(meta.space, &meta.stored_keys());
        self.uncommitted.push(Report::Deleted { number });
        self.is_commit_due = true;
        Some(meta.descriptor.keys)
    }

    pub(super) fn put_row(&mut self, row: Row) {
        let space = self.metas[&self.catalog_number()].space;
        if let Some(absorbed) = self.catalog.remove_absorbed(&row) {
            self.store.data.delete(keys::in_space(space, &absorbed.key()));
        }

        self.store.data.put(keys::in_space(space, &row.key()), row.to_bytes());
        self.catalog.put(row);
    }

    /// Returns the replica of a range that belongs to this directory.
    fn own_replica(&self, listing: &Listing) -> Option<ReplicaId> {
        let member = self.catalog.members.get(&self.setup.node)?;
        if member.number != self.catalog_number() {
            // The catalog lists another directory of this node.
            return None;
        }
        listing.replicas().find(|it| it.node == self.setup.node && it.number > member.number)
    }

    /// Returns the keys of the replicas that have data of `keys`.
    fn holders_of(&self, keys: &KeyRange) -> Vec<KeyRange> {
        let ranges = self.starts.values().map(|number| &self.metas[number].descriptor);
        let holders = ranges.filter(|range| !range.is_empty() && range.keys.overlaps(keys));
        holders.map(|range| range.keys.clone()).collect()
    }
}

/// Returns the metadata of a replica that begins with the state after `last`.
pub(super) fn meta_with_data(descriptor: Descriptor, last: LogId, space: u32) -> ReplicaMeta {
    let birth = Some(Birth { last, voters: descriptor.voters.clone() });
    ReplicaMeta {
        number: descriptor.id,
        descriptor,
        applied: last,
        space,
        birth,
        ..ReplicaMeta::default()
    }
}

/// The first logs begin after a marker too, so that every later member asks for a copy.
pub(super) const FIRST: LogId = LogId { index: Index(1), term: Term(1) };
