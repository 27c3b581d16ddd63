//! Stores the steps of a recovery, and begins the groups of a new generation.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use quorate::{Machine, StopError};
use quorate_consensus::groups::ReplicaId;
use quorate_core::Wire;

use super::replicas::{FIRST, meta_with_data};
use super::{ReplicaMeta, Report, State, corrupt, keys};
use crate::catalog::{Catalog, Listing, Member, Row};
use crate::descriptor::Descriptor;
use crate::identity::Identity;
use crate::recovery::{Assignment, NewRange, Progress};

impl<S: Machine> State<S> {
    pub(super) fn load_recovery(&mut self) -> Result<(), StopError> {
        let stored = self.store.data.get(keys::RECOVERY);
        self.recovery = stored.map(Progress::from_bytes).transpose().map_err(corrupt)?;
        self.continue_install()
    }

    pub(super) fn advance_recovery(&mut self, progress: Progress) -> Result<(), StopError> {
        self.commit_progress(progress);
        self.continue_install()
    }

    pub(super) const fn is_frozen_for_recovery(&self) -> bool {
        matches!(self.recovery, Some(Progress::Frozen { .. }))
    }

    /// Stores `identity`, and creates a catalog without ranges. All joined `members` vote.
    pub(super) fn begin_catalog(&mut self, identity: Identity, members: &[(u32, Member)]) {
        let number = identity.number;
        self.save_identity(identity);

        let joined = members.iter().filter(|(_, member)| member.number == number);
        let voters = joined.map(|&(node, _)| ReplicaId { node, number }).collect();
        let group = Descriptor { id: number, epoch: 1, voters, ..Descriptor::default() };
        let space = self.new_space();
        self.create(meta_with_data(group, FIRST, space));

        self.catalog = Catalog::default();
        for (node, member) in members.iter().cloned() {
            self.put_row(Row::Member { node, member });
        }
    }

    /// Lists the next `range`. With a `source`, this node gets a replica that has its data.
    pub(super) fn begin_range(&mut self, range: Descriptor, source: Option<&ReplicaMeta>) {
        if let Some(&ReplicaMeta { space, time, horizon, bytes, .. }) = source {
            let meta = meta_with_data(range.clone(), FIRST, space);
            self.create(ReplicaMeta { time, horizon, bytes, ..meta });
        }

        self.put_row(Row::Counter { next_number: range.id + 1 });
        self.put_row(Row::Range { listing: Listing { descriptor: range, operation: None } });
    }

    /// Copies a replica into a space of its own. In a frozen node, the target of a merge cannot
    /// wait for a lagging source in its space. The install discards the former copy.
    pub(super) fn relocate(&mut self, number: u32) {
        let mut meta = self.metas[&number].clone();
        let mut rest = keys::span(meta.space, &meta.descriptor.keys);
        meta.space = self.new_space();

        while let Some((key, value)) = self.store.data.range(&rest.start, &rest.end).next() {
            self.store.data.put(keys::in_space(meta.space, &key[keys::SPACE_BYTES..]), value);
            rest.start = keys::successor(&key);
            self.make_room();
        }
        self.create(meta);
    }

    /// Returns once all changes are durable.
    pub(super) fn commit_now(&mut self) {
        self.end_commit();
        self.begin_commit();
        self.end_commit();
    }

    fn commit_progress(&mut self, progress: Progress) {
        self.store.data.put(keys::RECOVERY, progress.to_bytes());
        self.recovery = Some(progress.clone());
        self.uncommitted.push(Report::Recovery(progress));
        self.commit_now();
    }

    fn continue_install(&mut self) -> Result<(), StopError> {
        let Some(Progress::Installing { assignment }) = &self.recovery else { return Ok(()) };
        let assignment = Arc::clone(assignment);

        let time = UNIX_EPOCH + Duration::from_millis(assignment.millis);
        for range in assignment.ranges.iter().filter(|range| range.may_lose_writes) {
            if let Some(source) = self.own_source(range).and_then(|it| self.metas.get(&it)) {
                self.note_restore(source.space, &range.keys, time);
            }
        }

        // No commit may begin between these steps.
        self.replace_replicas(&assignment)?;
        self.discard_unused_keys();
        self.uncommitted.push(Report::Catalog(self.catalog.clone()));
        self.commit_progress(Progress::Installed { assignment });
        Ok(())
    }

    fn replace_replicas(&mut self, assignment: &Assignment) -> Result<(), StopError> {
        let Assignment { generation, epoch, .. } = *assignment;
        let former_identity = self.identity.clone().expect("only a member is frozen");
        let former_metas = std::mem::take(&mut self.metas);
        self.starts.clear();
        self.backlogs.clear();
        self.may_retry.clear();
        self.checks.clear();
        self.sizes = Default::default();
        self.imports.clear();
        self.exports.clear();
        // Terms begin again, so an old window of timestamps would seem valid.
        #[cfg(feature = "transactions")]
        {
            self.leader_memory = Default::default();
        }

        let identity = Identity { number: generation, bootstrap: None, ..former_identity };
        self.begin_catalog(identity, &assignment.members);

        let no_data = ReplicaMeta { space: self.new_space(), ..ReplicaMeta::default() };
        for (id, range) in (generation + 1..).zip(&assignment.ranges) {
            let source = self.own_source(range);
            if let Some(source) = source {
                // Clients repeat their open writes in the new generation.
                let table = self.load_table(source)?.clone();
                self.tables.insert(id, table);
            }

            let voters = range.sources.iter().map(|it| ReplicaId { number: id, ..*it }).collect();
            let range =
                Descriptor { id, keys: range.keys.clone(), epoch, voters, others: Vec::new() };
            self.begin_range(range, source.map(|it| former_metas.get(&it).unwrap_or(&no_data)));
        }

        self.tables.retain(|number, _| *number > generation);
        for number in former_metas.into_keys() {
            self.store.data.delete(keys::meta(number));
            self.store.data.delete(keys::table(number));
            self.store.data.delete(keys::extension(number));
            self.uncommitted.push(Report::Deleted { number });
        }
        Ok(())
    }

    /// Replaces the list of garbage by all keys that belong to no replica. That includes the data
    /// of unfinished copies and merges.
    fn discard_unused_keys(&mut self) {
        for (note, _) in Vec::from_iter(self.store.data.with_prefix(keys::GARBAGE)) {
            self.store.data.delete(note);
        }

        let spans = self.metas.values().map(|meta| keys::span(meta.space, &meta.descriptor.keys));
        let mut used = BTreeMap::from_iter(spans.map(|span| (span.start, span.end)));
        // Later copies use the spaces from here on.
        used.insert(keys::in_space(self.last_space + 1, &[]).into(), Bytes::new());

        let mut unused_from = Bytes::from(keys::in_space(0, &[]));
        for (start, end) in used {
            if unused_from < start {
                self.store.data.put(keys::garbage(&unused_from), start);
            }
            unused_from = end;
        }
        self.may_have_garbage = true;
    }

    fn own_source(&self, range: &NewRange) -> Option<u32> {
        range.sources.iter().find(|it| it.node == self.setup.node).map(|source| source.number)
    }
}
