//! Reads and changes the rows of one range. All keys are placed ones.

use bytes::Bytes;
use quorate::internal::Buffered;
use quorate::{ClientError, Data};
use quorate_clocks::Timestamp;
use quorate_core::DecodeError;
use quorate_transactions::percolator::{Cells, Change, Effect, Read, Response, Write};

use crate::Layout;
use crate::state::{ReplicaMeta, keys};
use crate::transactions::protocol::Fence;
use crate::transactions::rows::store_changes;

pub(in crate::state) struct StoredRows<'a> {
    pub(in crate::state) store: &'a mut Buffered,
    pub(in crate::state) meta: &'a ReplicaMeta,
    pub(in crate::state) layout: Layout,
}

pub(super) struct StoredRow<'a> {
    data: &'a Data,
    scope: Vec<u8>,
    horizon: Timestamp,
    /// The cell with the empty name, if a scan has already read it.
    pub(super) head: Option<Bytes>,
}

impl StoredRows<'_> {
    pub(super) fn change(&mut self, key: &[u8], changes: Vec<Change>) {
        self.store.scoped(keys::scope(self.meta.space, key), |data| {
            store_changes(data, changes);
        });
    }

    pub(super) fn write(&mut self, key: &[u8], write: Write) -> Result<(), ClientError> {
        let effect = self.row(key).effect_of(write)?;
        self.change(key, effect.changes);
        Ok(())
    }

    pub(super) fn row(&self, key: &[u8]) -> StoredRow<'_> {
        StoredRow {
            data: &self.store.data,
            scope: keys::scope(self.meta.space, key),
            horizon: Timestamp::from_u64(self.meta.horizon),
            head: None,
        }
    }

    /// Each term begins with an empty entry, so a write has the term of the entry before it.
    pub(super) const fn fence(&self) -> Fence {
        let descriptor = &self.meta.descriptor;
        Fence { range: descriptor.id, epoch: descriptor.epoch, term: self.meta.applied.term }
    }

    /// Returns the placed key, if this range serves it.
    pub(super) fn place(&self, user_key: &[u8]) -> Option<Bytes> {
        self.layout.place(user_key).ok().filter(|key| self.serves(key))
    }

    pub(super) fn serves(&self, key: &[u8]) -> bool {
        self.meta.serves(key)
    }
}

impl StoredRow<'_> {
    pub(super) fn read(&self, read: Read) -> Result<Response, ClientError> {
        read.run(self).map_err(|error| self.unreadable(&error))
    }

    pub(super) fn effect_of(&self, write: Write) -> Result<Effect, ClientError> {
        write.run(self).map_err(|error| self.unreadable(&error))
    }

    pub(super) fn unreadable(&self, error: &DecodeError) -> ClientError {
        let key = keys::owner(&self.scope);
        let reason = format!("the row {key:?} is corrupt, or needs a newer version: {error}");
        ClientError::Refused { reason }
    }

    fn stored_key(&self, name: &[u8]) -> Vec<u8> {
        [&self.scope, name].concat()
    }
}

impl Cells for StoredRow<'_> {
    fn get(&self, name: &[u8]) -> Option<Bytes> {
        match &self.head {
            Some(head) if name.is_empty() => Some(head.clone()),
            _ => self.data.get(self.stored_key(name)),
        }
    }

    fn range(&self, first: &[u8], end: &[u8]) -> impl DoubleEndedIterator<Item = (Bytes, Bytes)> {
        let pairs = self.data.range(self.stored_key(first), self.stored_key(end));
        pairs.map(|(key, value)| (key.slice(self.scope.len()..), value))
    }

    fn horizon(&self) -> Timestamp {
        self.horizon
    }
}
