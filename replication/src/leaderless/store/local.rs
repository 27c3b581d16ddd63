//! The own copy: keeps the table, the identity and the log in step.

use quorate_core::{BytesMut, Instant, OutputOf, Outputs, WriteId};

use super::Store;
use crate::leaderless::item::{Item, ItemId};
use crate::leaderless::log::{Live, Log};
use crate::leaderless::record::{Change, Identity};
use crate::leaderless::table::{Slot, Table};
use crate::leaderless::{Condition, Config, ConfigError, Record, Stats};

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Local {
    pub(super) config: Config,
    pub(super) now: Instant,
    pub(super) outputs: Outputs<OutputOf<Store>>,
    pub(super) stats: Stats,
    pub(super) table: Table,
    pub(super) log: Log,
    pub(super) identity: Identity,
    pub(super) is_disk_full: bool,
    identity_offset: Option<u64>,
    /// The last write and the end of the log after the last step of compaction.
    compacted_write: WriteId,
    compacted_end: u64,
}

impl Local {
    pub(super) fn restore(
        config: Config,
        records: impl IntoIterator<Item = Record>,
        now: Instant,
    ) -> Result<Self, ConfigError> {
        let mut local = Self {
            identity: Identity {
                id: config.id,
                condition: Condition::Refilling,
                writer: 0,
                floor: 0,
                epochs: config.replicas.iter().map(|id| (*id, 0)).collect(),
            },
            config,
            now,
            outputs: Outputs::default(),
            stats: Stats::default(),
            table: Table::new(),
            log: Log::default(),
            is_disk_full: false,
            identity_offset: None,
            compacted_write: FORMER_RUN,
            compacted_end: 0,
        };

        let mut parts = BytesMut::new();
        for record in records {
            local.replay(record, &mut parts)?;
        }
        local.log.checkpoint(FORMER_RUN);
        local.log.handle_persisted(FORMER_RUN);
        local.compacted_end = local.log.end;

        if local.identity_offset.is_none() || local.config.has_lost_records {
            local.identity.condition = Condition::Refilling;
            local.write_identity();
        }
        Ok(local)
    }

    pub(super) fn write_identity(&mut self) -> WriteId {
        let write = self.outputs.persist(Record(Change::Identity(self.identity.clone())));
        self.place_identity(write);
        self.log.checkpoint(write);
        write
    }

    pub(super) fn write_item(&mut self, item: Item) -> Slot {
        let first = self.next_write();
        let write = persist(&mut self.outputs, &item);
        let slot = self.place_item(item, first, write);
        self.log.checkpoint(write);
        slot
    }

    pub(super) fn forget(&mut self, id: ItemId) {
        self.remove(id);
        let write = self.outputs.persist(Record(Change::Forgotten(id)));
        self.log.checkpoint(write);
        self.stats.tombstones_removed += 1;
    }

    /// Writes some of the oldest live records again: for each sync, twice the bytes that it has
    /// added, but at most half of `max_pending_bytes`.
    pub(super) fn compact(&mut self) {
        if !self.outputs.is_durable(self.compacted_write) {
            return;
        }

        let quota = STEP_BYTES + 2 * (self.log.end - self.compacted_end);
        let end = self.log.end + quota.min(self.config.max_pending_bytes as u64 / 2);
        while self.log.end < end
            && let Some((offset, live)) = self.log.due_for_rewrite(self.config.log_slack_bytes)
        {
            self.compacted_write = if self.identity_offset == Some(offset) {
                self.write_identity()
            } else {
                self.rewrite_item(live.position, offset)
            };
        }
        self.compacted_end = self.log.end;
    }

    pub(super) fn is_complete(&self) -> bool {
        self.identity.condition == Condition::Complete
    }

    fn replay(&mut self, record: Record, parts: &mut BytesMut) -> Result<(), ConfigError> {
        match record.0 {
            Change::Identity(identity) => {
                let replicas = identity.epochs.keys().copied().collect();
                if identity.id != self.config.id || replicas != self.config.replicas {
                    return Err(ConfigError::OtherOwner { id: identity.id, replicas });
                }
                self.identity = identity;
                self.place_identity(FORMER_RUN);
            }
            Change::Item(item) => {
                self.place_item(item, FORMER_RUN, FORMER_RUN);
            }
            Change::Part { offset, is_last, bytes } => {
                if offset == 0 {
                    parts.clear();
                }
                // A compaction may have dropped the first parts of an obsolete item.
                if offset != parts.len() as u64 {
                    return Ok(());
                }
                parts.extend_from_slice(&bytes);
                if is_last {
                    let item = Item::parse(&parts.split().freeze());
                    let item = item.map_err(|_| ConfigError::Corrupt)?;
                    self.place_item(item, FORMER_RUN, FORMER_RUN);
                }
            }
            Change::Forgotten(id) => self.remove(id),
        }
        Ok(())
    }

    fn place_identity(&mut self, write: WriteId) {
        if let Some(offset) = self.identity_offset {
            self.log.retire(offset, IDENTITY_BYTES);
        }
        self.identity_offset = Some(self.log.add(Live { position: 0, write }, IDENTITY_BYTES));
    }

    fn place_item(&mut self, item: Item, first: WriteId, last: WriteId) -> Slot {
        let live = Live { position: item.position, write: first };
        let slot = Slot { offset: self.log.add(live, item.bytes().len()), item, write: last };
        if let Some(former) = self.table.insert(self.now, slot.clone()) {
            self.log.retire(former.offset, former.item.bytes().len());
        }
        slot
    }

    fn remove(&mut self, id: ItemId) {
        if let Some(slot) = self.table.remove(id) {
            self.log.retire(slot.offset, slot.item.bytes().len());
        }
        self.log.skip(size_of::<ItemId>());
    }

    /// The slot keeps its `write`, so that readers do not wait for the copy.
    fn rewrite_item(&mut self, position: u64, offset: u64) -> WriteId {
        let live = Live { position, write: self.next_write() };
        let slot = self.table.logged_at(position, offset).expect("a live record has its slot");
        let length = slot.item.bytes().len();
        self.log.retire(offset, length);
        slot.offset = self.log.add(live, length);
        let write = persist(&mut self.outputs, &slot.item);
        self.log.checkpoint(write);
        write
    }

    fn next_write(&self) -> WriteId {
        WriteId(self.log.last_write().0 + 1)
    }
}

/// Returns the last write of the item.
fn persist(outputs: &mut Outputs<OutputOf<Store>>, item: &Item) -> WriteId {
    if item.bytes().len() <= RECORD_BYTES {
        return outputs.persist(Record(Change::Item(item.clone())));
    }

    let mut rest = item.bytes().clone();
    loop {
        let offset = (item.bytes().len() - rest.len()) as u64;
        let bytes = rest.split_to(rest.len().min(RECORD_BYTES));
        let is_last = rest.is_empty();
        let write = outputs.persist(Record(Change::Part { offset, is_last, bytes }));
        if is_last {
            return write;
        }
    }
}

/// Stands for the writes of replayed records, which are durable.
const FORMER_RUN: WriteId = WriteId(0);

/// Far below the limits of storages, and above an item with one value.
const RECORD_BYTES: usize = 2 << 20;

/// The usual size with a few replicas.
const IDENTITY_BYTES: usize = 32;

/// The compaction for each sync of an idle store. Requests wait behind these bytes.
const STEP_BYTES: u64 = 64 << 10;
