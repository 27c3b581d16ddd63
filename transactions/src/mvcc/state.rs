//! Everything that the lock of a store protects, and the steps of a transaction on it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use super::Config;
use super::edges::{Edges, Step};
use super::footprint::Footprint;
use super::key::Key;
use super::promises::{Id, Promise, Promises};
use super::range::Range;
use super::read_marks::ReadMarks;
use super::rows::{Rows, Version, shrink};
use crate::{Conflict, Isolation, Timestamp};

/// The data and the transactions of a store.
///
/// # Invariants
///
/// - Snapshots do not fall as ids rise, so the first entry of `open` has the horizon.
/// - Versions and read marks after the horizon are kept.
/// - A prepared transaction is not in `open`: its edges are known, so it needs no old versions.
pub(super) struct State {
    pub(super) rows: Rows,
    pub(super) read_marks: ReadMarks,
    pub(super) promises: Promises,
    pub(super) last_commit: Timestamp,
    open: BTreeMap<Id, Ticket>,
    /// The number of open transactions that may write.
    open_writers: usize,
    /// `last_commit` after each commit that has left something for the open transactions.
    retained: VecDeque<Timestamp>,
    next_id: Id,
    isolation: Isolation,
    max_tracked: usize,
}

/// The facts about an open transaction that are fixed when it begins.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ticket {
    pub(super) id: Id,
    pub(super) snapshot: Timestamp,
    pub(super) access: Access,
    pub(super) tracks_reads: bool,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Access {
    ReadOnly,
    ReadWrite,
}

/// The present size of a [`Store`](super::Store).
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(default))]
pub struct Stats {
    /// The open transactions, without the prepared ones.
    pub open: usize,
    /// The prepared transactions.
    pub prepared: usize,
    /// The transactions that count against [`Config::max_tracked`].
    pub tracked: usize,
    /// The versions of all keys, including deletions that are not collected yet.
    pub versions: usize,
}

impl State {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            rows: Rows::new(),
            read_marks: ReadMarks::default(),
            promises: Promises::default(),
            last_commit: Timestamp::MIN,
            open: BTreeMap::new(),
            open_writers: 0,
            retained: VecDeque::new(),
            next_id: Id::default(),
            isolation: config.isolation,
            max_tracked: config.max_tracked,
        }
    }

    pub(super) fn begin(&mut self, access: Access) -> Ticket {
        if access == Access::ReadWrite {
            self.open_writers += 1;
        }
        // A read-only transaction can only be T1, and its T2 must have begun before it.
        let is_safe = self.open_writers == 0 && self.promises.is_empty();
        let tracks_reads = self.isolation == Isolation::Serializable && !is_safe;
        let ticket =
            Ticket { id: self.take_id(), snapshot: self.last_commit, access, tracks_reads };
        self.open.insert(ticket.id, ticket);
        self.enforce_limit();
        ticket
    }

    /// Ends an open transaction. Does nothing if it has ended already.
    pub(super) fn close(&mut self, id: Id) {
        if self.open.remove(&id).is_some_and(|ticket| ticket.access == Access::ReadWrite) {
            self.open_writers -= 1;
        }
        let horizon = self.horizon();
        while self.retained.front().is_some_and(|at| *at <= horizon) {
            self.retained.pop_front();
        }
        shrink(&mut self.retained);
    }

    pub(super) fn commit(
        &mut self,
        ticket: Ticket,
        footprint: &Footprint,
    ) -> Result<Timestamp, Conflict> {
        let edges = self.validate(ticket, footprint, Step::Commit)?;
        self.close(ticket.id);
        let position = if footprint.has_writes() { self.tick() } else { ticket.snapshot };
        self.promises.add_out_edges(&edges.prepared_in, position);
        self.mark_reads(footprint, ticket.snapshot, position);
        self.publish(footprint, position, edges.first_out);
        Ok(position)
    }

    pub(super) fn prepare(
        &mut self,
        ticket: Ticket,
        footprint: Arc<Footprint>,
    ) -> Result<(), Conflict> {
        let Edges { first_out, prepared_in, prepared_out, .. } =
            self.validate(ticket, &footprint, Step::Prepare)?;
        self.close(ticket.id);
        let snapshot = Some(ticket.snapshot);
        let promise = Promise { footprint, snapshot, first_out, prepared_in, prepared_out };
        self.promises.insert(ticket.id, promise);
        Ok(())
    }

    pub(super) fn recover(&mut self, footprint: Arc<Footprint>) -> Id {
        let Edges { prepared_in, prepared_out, .. } =
            Edges::find(self, self.last_commit, &footprint);
        // The restart has lost the edges, so assume one to the earliest possible commit.
        let first_out = Some(Timestamp::MIN);
        let promise = Promise { footprint, snapshot: None, first_out, prepared_in, prepared_out };
        let id = self.take_id();
        self.promises.insert(id, promise);
        self.enforce_limit();
        id
    }

    pub(super) fn commit_prepared(&mut self, id: Id) -> Timestamp {
        let promise = self.promises.remove(id);
        let position = promise.position(Timestamp::MAX);
        let position = if position == Timestamp::MAX { self.tick() } else { position };
        self.promises.add_out_edges(&promise.prepared_in, position);
        self.mark_reads(&promise.footprint, promise.snapshot.unwrap_or(position), position);
        self.publish(&promise.footprint, position, promise.first_out);
        position
    }

    /// Drops at most `budget` old versions, and as many read marks.
    pub(super) fn collect(&mut self, budget: usize) {
        let horizon = self.horizon();
        self.rows.collect(horizon, budget);
        self.read_marks.collect(horizon, budget);
    }

    pub(super) fn get(&self, ticket: Ticket, key: &Key) -> Result<Option<Bytes>, Conflict> {
        self.check_open(ticket)?;
        Ok(self.rows.get(key).and_then(|row| row.value_at(ticket.snapshot)).cloned())
    }

    /// Fails if the limit has ended the transaction. The limit always ends the oldest one.
    pub(super) fn check_open(&self, ticket: Ticket) -> Result<(), Conflict> {
        match self.open.first_key_value() {
            Some((oldest, _)) if *oldest <= ticket.id => Ok(()),
            _ => Err(Conflict::TooOld { limit: self.horizon() }),
        }
    }

    pub(super) fn check_write(&self, ticket: Ticket, key: &Key) -> Result<(), Conflict> {
        let is_changed =
            self.last_commit > ticket.snapshot && self.rows.is_changed_after(key, ticket.snapshot);
        if is_changed || self.promises.is_written(key) {
            return Err(Conflict::Write { key: key.to_bytes() });
        }
        Ok(())
    }

    /// Returns the oldest snapshot that a transaction can read.
    pub(super) fn horizon(&self) -> Timestamp {
        self.open.first_key_value().map_or(self.last_commit, |(_, oldest)| oldest.snapshot)
    }

    pub(super) fn has_garbage(&self, horizon: Timestamp) -> bool {
        self.rows.has_garbage(horizon) || self.read_marks.has_garbage(horizon)
    }

    pub(super) fn stats(&self) -> Stats {
        Stats {
            open: self.open.len(),
            prepared: self.promises.len(),
            tracked: self.open.len() + self.promises.len() + self.retained.len(),
            versions: self.rows.version_count(),
        }
    }

    fn validate(
        &self,
        ticket: Ticket,
        footprint: &Footprint,
        step: Step,
    ) -> Result<Edges, Conflict> {
        self.check_open(ticket)?;
        for key in footprint.writes.keys() {
            self.check_write(ticket, key)?;
        }
        if !ticket.tracks_reads {
            return Ok(Edges::default());
        }
        let edges = Edges::find(self, ticket.snapshot, footprint);
        let position = if footprint.has_writes() { Timestamp::MAX } else { ticket.snapshot };
        if edges.are_dangerous(&self.promises, position, step) {
            return Err(Conflict::Serialization);
        }
        Ok(edges)
    }

    /// Leaves the reads of a committing transaction for the open ones that may replace them.
    fn mark_reads(&mut self, footprint: &Footprint, snapshot: Timestamp, position: Timestamp) {
        // A mark matters only to a transaction whose snapshot is before it.
        if position <= self.horizon() {
            return;
        }
        for key in &footprint.reads {
            match self.rows.get_mut(key) {
                // The version is replaced already, and that edge was tested.
                Some(row) if row.newest.at > snapshot => {}
                Some(row) if row.newest.value.is_some() => {
                    row.read_mark = row.read_mark.max(position);
                }
                // A concurrent writer of this key gets a write conflict.
                _ if footprint.writes.contains_key(key) => {}
                // The row of a deleted key may be collected while its mark is needed.
                _ => self.read_marks.raise(&Range::point(key), position),
            }
        }
        for range in footprint.scans.iter() {
            self.read_marks.raise(range, position);
        }
    }

    /// Makes the writes visible, and collects more than the transaction has added.
    fn publish(&mut self, footprint: &Footprint, at: Timestamp, first_out: Option<Timestamp>) {
        for (key, value) in &footprint.writes {
            self.rows.install(key.clone(), Version { at, value: value.clone(), first_out });
        }
        if at > self.horizon() && footprint.entries() > 0 {
            self.retained.push_back(self.last_commit);
            self.enforce_limit();
        }
        // An entry adds at most one version, or two read marks.
        self.collect(2 * footprint.entries() + EXTRA_BUDGET);
    }

    fn enforce_limit(&mut self) {
        while self.stats().tracked > self.max_tracked
            && let Some((oldest, _)) = self.open.first_key_value()
        {
            self.close(*oldest);
        }
    }

    fn tick(&mut self) -> Timestamp {
        self.last_commit = self.last_commit.next().expect("2^64 commits take centuries");
        self.last_commit
    }

    const fn take_id(&mut self) -> Id {
        self.next_id.0 += 1;
        self.next_id
    }
}

/// The versions that each commit collects beyond its own share, so that a backlog shrinks.
const EXTRA_BUDGET: usize = 8;
