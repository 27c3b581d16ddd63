//! Answers the reads of a backup, at the leader of a range.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use quorate::internal::Export;
use quorate::{ClientError, Machine};
use quorate_core::Wire;
use quorate_partitioning::range_map::KeyRange;

use super::{State, keys};
use crate::backup::{PageRequest, PageResponse, Record};
use crate::page::read_answer;

/// The large key that each backup is reading.
#[derive(Default)]
pub(super) struct Views(BTreeMap<u64, View>);

struct View {
    key: Bytes,
    /// The range and its applied index. Views with equal ids are equal, on any node.
    id: u128,
    export: Export,
    idle_rounds: u32,
}

impl Views {
    /// Drops the views of dead backups, because a store reuses no page while it has a view.
    pub(super) fn note_round(&mut self) {
        for view in self.0.values_mut() {
            view.idle_rounds += 1;
        }
        self.0.retain(|_, view| view.idle_rounds < IDLE_ROUNDS_MAX);
    }

    fn read(&mut self, backup: u64, key: &Bytes, id: u128, offset: u64) -> PageResponse {
        let Some(view) = self.0.get_mut(&backup) else { return PageResponse::Gone };
        if view.id != id || view.key != key {
            // A late request has opened this view.
            return PageResponse::Gone;
        }
        let Some(fields) = view.export.read_at(offset, PAGE_BYTES) else {
            return PageResponse::Gone;
        };

        view.idle_rounds = 0;
        let is_last = fields.len() < PAGE_BYTES;
        if is_last {
            self.0.remove(&backup);
        }
        PageResponse::Piece { fields, is_last }
    }
}

impl<S: Machine> State<S> {
    /// The replica `number` must serve `key`.
    pub(super) fn read_for_backup(
        &mut self,
        number: u32,
        key: Bytes,
        request: Bytes,
    ) -> Result<Bytes, ClientError> {
        let response = match read_answer(request)? {
            PageRequest::Keys { backup } => self.read_whole_keys(number, key, backup)?,
            PageRequest::Piece { backup, view, offset } => {
                self.backup_views.read(backup, &key, view, offset)
            }
        };
        Ok(response.to_bytes())
    }

    fn read_whole_keys(
        &mut self,
        number: u32,
        start: Bytes,
        backup: u64,
    ) -> Result<PageResponse, ClientError> {
        let meta = &self.metas[&number];
        let end = meta.descriptor.keys.end.clone();
        let span = keys::span(meta.space, &KeyRange { start, end: end.clone() });

        let mut records = BytesMut::new();
        let mut last_key = None;
        // The length of the records before those of `last_key`.
        let mut complete_bytes = 0;
        for (stored, value) in self.store.data.range(&span.start, &span.end) {
            let key = keys::owner(&stored);
            if last_key.as_ref() != Some(&key) {
                last_key = Some(key.clone());
                complete_bytes = records.len();
            }

            if records.len() + stored.len() + value.len() > PAGE_BYTES {
                if complete_bytes == 0 {
                    return self.open_view(number, key, backup);
                }
                records.truncate(complete_bytes);
                return Ok(PageResponse::Keys { records: records.freeze(), next: Some(key) });
            }

            let name = stored.slice(keys::scope(meta.space, &key).len()..);
            Record::Cell { key, name, value }.append_to(&mut records);
        }
        Ok(PageResponse::Keys { records: records.freeze(), next: end })
    }

    fn open_view(
        &mut self,
        number: u32,
        key: Bytes,
        backup: u64,
    ) -> Result<PageResponse, ClientError> {
        let views = &mut self.backup_views.0;
        if views.len() >= VIEWS_MAX && !views.contains_key(&backup) {
            return Err(ClientError::Full);
        }

        let meta = &self.metas[&number];
        let id = u128::from(meta.descriptor.id) << 64 | u128::from(meta.applied.index.0);
        let span = Bytes::from(keys::scope(meta.space, &key))..keys::after(meta.space, &key);
        let export = self.store.export(&span, span.start.len(), BytesMut::new());

        views.insert(backup, View { key: key.clone(), id, export, idle_rounds: 0 });
        Ok(PageResponse::Large { key, view: id })
    }
}

/// A page delays the other work of its node for about a millisecond.
const PAGE_BYTES: usize = 256 << 10;
const VIEWS_MAX: usize = 8;
/// About half a minute by default.
const IDLE_ROUNDS_MAX: u32 = 30;
