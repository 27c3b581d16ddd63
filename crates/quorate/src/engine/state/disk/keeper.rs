//! Decides when a state on disk is committed, and sends and receives its copies.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use quorate_consensus::{Index, LogId};
use quorate_core::Wire as _;

use super::incoming::Incoming;
use super::layout::{Space, StateMeta, marker, page_changes};
use super::open::{Erase, Tuning};
use super::owned::{Base, Failure};
use super::stream::{Digest, Stream};
use super::writer::{Commit, Running};
use super::{Data, Outgoing};
use crate::codec::Spool;
use crate::engine::admin::backup::Content;
use crate::engine::error::StopError;
use crate::engine::protocol::header::Label;
use crate::engine::protocol::keys::Pages;
use crate::engine::protocol::relay::{Piece, StoreOrder, StoreReport};
use crate::engine::state::keeper::{Current, EncodeJob, Job, Keeper};
use crate::engine::state::machine::erased::AnyState;
use crate::engine::state::replicated::{Encoding, Unreadable};
use crate::engine::state::work::{Report, Work};
use crate::store::Change;

/// The store of one node.
///
/// # Invariants
///
/// - Each commit leaves the state after one entry, together with the metadata of that entry.
/// - At most one commit runs, so at most two buffers are in memory.
/// - A marker is reported only after the store has committed its entry.
pub(super) struct DiskKeeper {
    tuning: Tuning,
    erase: Erase,
    /// The store after the last finished commit.
    base: Base,
    running: Option<Running>,
    /// The last entry of the newest commit, which may still run.
    committing: Index,
    /// The last entry that is durable in the store.
    stored: Index,
    /// The pages of the idempotency keys in the newest commit.
    pages: Pages,
    /// The identity of the cluster, which the core names before it delivers an entry.
    label: Option<Label>,
    marker: Option<PendingMarker>,
    /// The greatest space that may have a key.
    last_space: Space,
    has_garbage: bool,
    incoming: Option<Incoming>,
}

/// A snapshot marker that waits until the store has committed the entry `at`.
struct PendingMarker {
    at: Index,
    encoded: Bytes,
}

impl DiskKeeper {
    pub(super) fn new(
        base: Base,
        current: &Current,
        last_space: Space,
        tuning: Tuning,
        erase: Erase,
    ) -> Self {
        Self {
            tuning,
            erase,
            base,
            running: None,
            committing: current.applied.index,
            stored: current.applied.index,
            pages: current.replicated.keys().pages.clone(),
            label: None,
            marker: None,
            last_space,
            // A crash may have interrupted a copy.
            has_garbage: true,
            incoming: None,
        }
    }

    /// Begins to commit the buffer together with `changes`, after the running commit.
    fn begin_commit(
        &mut self,
        current: &mut Current,
        mut changes: Vec<Change>,
    ) -> Result<(), Failure> {
        self.finish_commit(data_mut(current))?;

        let space = data(current).space;
        if current.applied.index > self.committing {
            self.committing = current.applied.index;
            self.push_meta(space, current, &mut changes);

            let data = data_mut(current);
            data.committing = Arc::new(std::mem::take(&mut data.buffer));
            data.buffer_cost = 0;
            for (key, value) in &*data.committing {
                changes.push(Change { key: key.clone(), value: value.clone() });
            }
        }

        let mut garbage = Vec::new();
        if std::mem::take(&mut self.has_garbage) {
            // All spaces are garbage, except those of the state and of an arriving copy.
            let end = self.incoming.as_ref().map_or(Space::END, |incoming| incoming.space);
            garbage = vec![Space(0).until(space), space.next().until(end)];
        }

        let garbage_bytes = self.tuning.buffer_bytes;
        let commit = Commit { base: self.base.clone(), changes, garbage, garbage_bytes };
        self.running = Some(commit.begin(self.tuning.commits)?);
        Ok(())
    }

    /// Waits for the running commit, if there is one.
    fn finish_commit(&mut self, data: &mut Data) -> Result<(), Failure> {
        let Some(running) = self.running.take() else { return Ok(()) };
        let committed = running.wait()?;

        self.has_garbage |= committed.has_garbage;
        debug_assert!(self.committing >= self.stored, "the stored index never decreases");
        self.stored = self.committing;
        self.base = committed.base;
        data.base = Some(self.base.clone());
        data.committing = Arc::default();
        Ok(())
    }

    /// Collects a finished commit, and begins one that is due. Does not wait for the disk.
    fn maintain(&mut self, current: &mut Current, is_commit_due: bool) -> Result<(), Failure> {
        if self.running.as_ref().is_some_and(|running| !running.is_finished()) {
            return Ok(());
        }
        self.finish_commit(data_mut(current))?;

        let is_awaited = self.marker.as_ref().is_some_and(|marker| marker.at > self.stored);
        let is_dirty = current.applied.index > self.stored;
        let is_wanted = self.has_garbage || (is_dirty && is_commit_due);
        // While a view is kept, each commit takes new room, also for the whole deduplication table.
        if is_awaited || (is_wanted && !data(current).has_snapshots()) {
            self.begin_commit(current, Vec::new())?;
        }
        Ok(())
    }

    fn stream_of(&self, current: &Current) -> Stream {
        let mut head = BytesMut::new();
        StateMeta::encode(&current.replicated, current.applied, self.label()).encode(&mut head);
        Stream::new(data(current).snapshot(), head)
    }

    /// Returns whether the chunk was valid.
    fn write_piece(&mut self, current: &mut Current, piece: &Piece) -> Result<bool, Failure> {
        if piece.offset == 0 {
            self.discard_copy();
            self.last_space = self.last_space.next();
            self.incoming = Some(Incoming::new(self.last_space));
        }

        let Some(incoming) = &mut self.incoming else { return Ok(false) };
        if incoming.push(&piece.data).is_err() {
            return Ok(false);
        }

        if piece.is_last {
            return self.switch(current);
        }
        if incoming.bytes >= self.tuning.buffer_bytes {
            let changes = incoming.take_changes();
            self.begin_commit(current, changes)?;
        }
        Ok(true)
    }

    /// Makes the copy the state, in one durable commit. Returns whether the copy was whole.
    fn switch(&mut self, current: &mut Current) -> Result<bool, Failure> {
        // Either the former state or the copy becomes garbage.
        self.has_garbage = true;
        let Some((meta, mut changes)) = self.incoming.take().and_then(Incoming::finish) else {
            return Ok(false);
        };
        // Entries from another leader may have overtaken the copy.
        if meta.last.index <= current.applied.index {
            return Ok(true);
        }
        self.finish_commit(data_mut(current))?;

        let mut copy = Current {
            applied: meta.last,
            replicated: meta.into_replicated((self.erase)(Data::default())),
        };
        self.push_meta(self.last_space, &copy, &mut changes);
        self.base = self.base.store.commit(&changes)?;

        *data_mut(&mut copy) = Data::on(self.base.clone(), self.last_space);
        self.committing = copy.applied.index;
        self.stored = copy.applied.index;
        *current = copy;
        Ok(true)
    }

    fn discard_copy(&mut self) {
        if self.incoming.is_some() {
            self.incoming = None;
            self.has_garbage = true;
        }
    }

    /// Adds the changes that make `space`, with the metadata of `current`, the state.
    fn push_meta(&mut self, space: Space, current: &Current, changes: &mut Vec<Change>) {
        let Current { replicated, applied } = current;
        let meta = StateMeta::encode_without_pages(replicated, *applied, self.label());
        changes.push(space.switch(&meta));
        changes.extend(page_changes(&self.pages, &replicated.keys().pages));
        self.pages.clone_from(&replicated.keys().pages);
    }

    fn label(&self) -> Label {
        self.label.clone().expect("`Begin` comes before any entry or piece")
    }
}

impl Keeper for DiskKeeper {
    fn note_applied(&mut self, current: &mut Current) -> Result<(), StopError> {
        // Backpressure: this waits if the buffer fills faster than the last one is committed.
        let cost = data(current).buffer_cost;
        if cost >= self.tuning.buffer_bytes {
            self.begin_commit(current, Vec::new())?;
        } else if let Some(running) = &self.running {
            running.pace(cost, self.tuning.buffer_bytes);
        }
        Ok(())
    }

    fn snapshot(&mut self, current: &Current, at: Index, encoding: Encoding) -> Option<Work> {
        let encoded = marker(&current.replicated.header(encoding.label));
        self.marker = Some(PendingMarker { at, encoded });
        None
    }

    fn restore(&self, current: &mut Current, last: LogId, _: Spool) -> Result<(), Unreadable> {
        // The core accepts a marker only if the store has its entry.
        if last.index > current.applied.index { Err(Unreadable::InMemory) } else { Ok(()) }
    }

    fn fingerprint(&self, state: &dyn AnyState) -> Job<Option<u64>> {
        let data = state.get::<Data>().snapshot();
        Box::new(move || Digest::of(data).ok().map(|digest| digest.hash))
    }

    fn try_saving(&self, _: &dyn AnyState) -> Option<Job<Result<usize, String>>> {
        None
    }

    fn backup(&self, current: &Current, encoding: Encoding) -> EncodeJob<Content> {
        let Current { replicated, applied } = current;
        let mut head = BytesMut::from(marker(&replicated.header(encoding.label.clone())));
        StateMeta::encode(replicated, *applied, encoding.label).encode(&mut head);
        let data = data(current).snapshot();

        Box::new(move |_| {
            // The head of a backup has its size, so the state is read twice.
            let pairs = Digest::of(data.snapshot()).map_err(|failure| failure.to_string())?;
            let bytes = head.len() as u64 + pairs.bytes;
            Ok(Content::streamed(Stream::new(data, head), bytes))
        })
    }

    fn obey(
        &mut self,
        current: &mut Current,
        order: StoreOrder,
        outgoing: &Outgoing,
    ) -> Result<Vec<Report>, StopError> {
        let mut answer = None;
        match order {
            StoreOrder::Begin(identity) => self.label = Some(Label::of(identity)),
            StoreOrder::Maintain { is_commit_due } => self.maintain(current, is_commit_due)?,
            StoreOrder::Read { peer, request } => {
                if request.offset == 0 {
                    outgoing.begin(peer, request.copy, current.applied.index, || {
                        self.stream_of(current)
                    });
                }
                answer = Some(outgoing.read(peer, request));
            }
            StoreOrder::Release { peer } => outgoing.release(peer),
            StoreOrder::Write(piece) => {
                let is_valid = self.write_piece(current, &piece)?;
                answer = Some(StoreReport::Written { copy: piece.copy, is_valid });
            }
            StoreOrder::Discard => self.discard_copy(),
            StoreOrder::Refuse { index } => {
                return Err(StopError::Unreadable {
                    index,
                    reason: Unreadable::InMemory.to_string(),
                });
            }
        }

        let mut reports = vec![Report::Store(StoreReport::Stored(self.stored))];
        reports.extend(answer.map(Report::Store));
        if let Some(marker) = self.marker.take_if(|marker| marker.at <= self.stored) {
            reports.push(Report::Snapshot { at: marker.at, encoded: Ok(marker.encoded.into()) });
        }
        Ok(reports)
    }
}

fn data(current: &Current) -> &Data {
    current.replicated.state.get()
}

fn data_mut(current: &mut Current) -> &mut Data {
    current.replicated.state.get_mut()
}
