//! Creates and deletes replicas. The reason for each change is in the same commit, and the relay
//! hears of it only afterwards.

use bytes::Bytes;
use quorate::{Machine, StopError};
use quorate_consensus::groups::ReplicaId;
use quorate_consensus::{Index, LogId, Term};
use quorate_partitioning::KeyRange;

use super::{ReplicaMeta, Report, State, VERSION, corrupt, keys};
use crate::catalog::{Catalog, Edit, Listing, Row};
use crate::descriptor::Descriptor;
use crate::form::Form as _;
use crate::identity::Identity;

impl<S: Machine> State<S> {
    pub(super) fn adopt(&mut self, identity: Identity) {
        let number = identity.number;
        self.store.data.put(keys::IDENTITY, (VERSION, identity.clone()).to_bytes());
        self.identity = Some(identity.clone());
        self.uncommitted.push(Report::Adopted(identity.clone()));
        let Some(bootstrap) = identity.bootstrap else {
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
        parent.split = Some((child, parent.applied.index));
        let meta = ReplicaMeta {
            time: parent.time,
            horizon: parent.horizon,
            bytes: parent.bytes,
            ..meta_with_data(descriptor, parent.applied, parent.space)
        };
        // A later member of the parent may apply the split too, after a copy of an older state.
        let is_origin = parent.descriptor.voters.contains(&own);
        let is_wanted = !self.catalog.is_retired(key, self.id_of(child));
        if is_origin && is_wanted && !self.starts.contains_key(key) {
            let table = self.load_table(number)?.clone();
            self.tables.insert(child, table);
            self.create(meta);
        } else {
            self.discard(meta.space, &keys);
        }
        self.reconcile(&keys);
        Ok(())
    }

    /// Makes the replicas of the ranges that begin in `keys` agree with the catalog.
    pub(super) fn reconcile(&mut self, keys: &KeyRange) {
        let catalog = self.catalog.clone();
        let mut origins = None;
        for listing in catalog
            .ranges_from(&keys.start)
            .take_while(|it| keys.contains(&it.descriptor.keys.start))
        {
            let range = &listing.descriptor;
            let start = &range.keys.start;
            if let Some(&number) = self.starts.get(start)
                && catalog.is_retired(start, self.id_of(number))
            {
                self.delete(number);
            }
            let Some(ReplicaId { number, .. }) = self.own_replica(listing) else { continue };
            if self.starts.contains_key(start) {
                continue;
            }
            // A replica that still has the first key of a child may create it by its split.
            let origins = origins.get_or_insert_with(|| self.holders_of(keys));
            let has_origin = origins
                .iter()
                .filter_map(|origin| self.metas.get(origin))
                .any(|meta| meta.descriptor.contains(start));
            if number == range.id && has_origin {
                continue;
            }
            let descriptor = Descriptor { keys: range.keys.clone(), ..Descriptor::default() };
            self.create(ReplicaMeta { number, descriptor, ..ReplicaMeta::default() });
        }
    }

    pub(super) fn register(&mut self, meta: ReplicaMeta) {
        let number = meta.number;
        if number != self.catalog_number() {
            self.starts.insert(meta.descriptor.keys.start.clone(), number);
        }
        self.metas.insert(number, meta);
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
        self.store.data.put(keys::LAST_SPACE, self.last_space.to_bytes());
        self.last_space
    }

    fn delete(&mut self, number: u32) {
        let Some(meta) = self.metas.remove(&number) else { return };
        self.starts.remove(&meta.descriptor.keys.start);
        self.tables.remove(&number);
        self.end_import(number);
        self.store.data.delete(keys::meta(number));
        self.store.data.delete(keys::table(number));
        self.discard(meta.space, &meta.descriptor.keys);
        self.uncommitted.push(Report::Deleted { number });
        self.is_commit_due = true;
        // The replica may have been the origin of children.
        self.reconcile(&meta.descriptor.keys);
    }

    fn put_row(&mut self, row: Row) {
        let space = self.metas[&self.catalog_number()].space;
        self.store.data.put(keys::in_space(space, &row.key()), row.to_bytes());
        self.catalog.put(row);
    }

    /// Returns the replica of a range that belongs to this directory.
    fn own_replica(&self, listing: &Listing) -> Option<ReplicaId> {
        let member = self
            .catalog
            .members
            .get(&self.setup.node)
            .filter(|it| it.number == self.catalog_number())?;
        listing.replicas().find(|it| it.node == self.setup.node && it.number > member.number)
    }

    /// Returns the replicas that have data of `keys`.
    fn holders_of(&self, keys: &KeyRange) -> Vec<u32> {
        let holders = self
            .metas
            .values()
            .filter(|it| !it.descriptor.is_empty() && it.descriptor.keys.overlaps(keys));
        holders.map(|meta| meta.number).filter(|number| *number != self.catalog_number()).collect()
    }
}

/// Returns the metadata of a replica that begins with the state after `last`.
fn meta_with_data(descriptor: Descriptor, last: LogId, space: u32) -> ReplicaMeta {
    let birth = Some((last, descriptor.voters.clone()));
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
const FIRST: LogId = LogId { index: Index(1), term: Term(1) };
