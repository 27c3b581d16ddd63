//! The local state of a replica, and its persistence.
//!
//! Every change to the items or to the replica's metadata (its *identity*) goes through this file,
//! which updates memory, emits the record, and tracks which older record it supersedes. Replay and
//! log compaction are here too.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_core::{BytesMut, Instant, NodeId, OutputOf, Outputs, WriteId};

use super::Store;
use crate::leaderless::identity::{Evidence, Identity};
use crate::leaderless::item::{Item, ItemId};
use crate::leaderless::layout::LayoutId;
use crate::leaderless::log::{Live, Log};
use crate::leaderless::peer_set::PeerSet;
use crate::leaderless::record::{Area, Change};
use crate::leaderless::table::{Slot, Table};
use crate::leaderless::{Condition, Config, ConfigError, Layout, Record, Scan, Stats};

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Local {
    pub(super) config: Config,
    pub(super) now: Instant,
    pub(super) outputs: Outputs<OutputOf<Store>>,
    pub(super) stats: Stats,
    pub(super) table: Table,
    /// Values from a rolled-back disk that no peer has. Requests and peers never see them.
    pub(super) set_aside: Table,
    /// The items of `table` that have too many writers.
    pub(super) prunable: BTreeSet<ItemId>,
    pub(super) log: Log,
    pub(super) identity: Identity,
    pub(super) is_disk_full: bool,
    /// Whether the log had items, but no record that says under which layout.
    has_lost_identity: bool,
    pub(super) replicas_hash: u64,
    pub(super) layout: Arc<Layout>,
    pub(super) layout_id: LayoutId,
    /// The other members, sorted. Empty during the replay, and if this node is no member.
    pub(super) peer_ids: Vec<NodeId>,
    /// The current records of the identity and the layout, or `None` if the log has none.
    identity_record: Option<Extent>,
    layout_record: Option<Extent>,
    /// The last write of the previous compaction step. The next step waits until it is durable.
    compacted_write: WriteId,
    /// The end of the log after that step.
    compacted_end: u64,
}

/// The place of a record in the log.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct Extent {
    offset: u64,
    bytes: usize,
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
                condition: if config.is_joining {
                    Condition::NoMember
                } else {
                    Condition::Refilling
                },
                writer: 0,
                floor: 0,
                epochs: config.replicas.iter().chain([&config.id]).map(|id| (*id, 0)).collect(),
                evidence: Evidence::default(),
                layout_version: 0,
                copied_version: 0,
            },
            replicas_hash: config.replicas_hash(),
            layout: Arc::new(Layout::new(config.replicas.iter().copied())),
            layout_id: LayoutId::default(),
            peer_ids: Vec::new(),
            config,
            now,
            outputs: Outputs::default(),
            stats: Stats::default(),
            table: Table::default(),
            set_aside: Table::default(),
            prunable: BTreeSet::new(),
            log: Log::default(),
            is_disk_full: false,
            has_lost_identity: false,
            identity_record: None,
            layout_record: None,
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

        local.has_lost_identity = local.identity_record.is_none() && local.table.items > 0;
        local.layout_id = local.layout.id();
        local.share_items();

        local.identity.begin_run();
        if local.identity_record.is_none() || local.config.has_lost_records || local.lacks_layout()
        {
            local.identity.begin_rebuild();
            local.write_identity();
        }
        if local.is_waiting_founder() && !local.config.is_joining {
            local.rejoin_founders();
        }
        Ok(local)
    }

    /// Returns whether this founder has started with `is_joining`, and has no later layout yet.
    pub(super) fn is_waiting_founder(&self) -> bool {
        self.identity.condition == Condition::NoMember
            && self.identity.layout_version == 0
            && self.layout.is_member(self.config.id)
    }

    /// Begins a rebuild under layout 0.
    pub(super) fn rejoin_founders(&mut self) {
        self.identity.condition = Condition::Refilling;
        self.identity.begin_rebuild();
        self.share_items();
        self.write_identity();
    }

    pub(super) fn write_identity(&mut self) -> WriteId {
        let write = self.outputs.persist(Record(Change::Identity(self.identity.clone())));
        self.place_identity(write);
        self.log.checkpoint(write);
        write
    }

    /// Changes to a newer layout, and returns the version from which the items stem.
    pub(super) fn write_layout(&mut self, layout: Arc<Layout>) -> u64 {
        let mut former = self.identity.layout_version;
        let mut must_share = self.may_relocate_keys(&layout, former);
        // The age of the keys is unknown. Keep them, because they may be the last copy.
        if former == 0 && self.has_lost_identity {
            former = layout.version();
            must_share = true;
        }

        self.layout_id = layout.id();
        self.apply_layout(layout, former);
        if must_share {
            self.share_items();
        }
        self.persist_layout(former);
        former
    }

    pub(super) fn write_item(&mut self, area: Area, item: Item) -> Slot {
        let first = self.next_write();
        let write = persist(&mut self.outputs, area, &item);
        let slot = self.place_item(area, item, first, write);
        self.log.checkpoint(write);
        slot
    }

    pub(super) fn forget(&mut self, area: Area, id: ItemId) {
        self.remove(area, id);
        self.log.skip(size_of::<ItemId>());
        let write = self.outputs.persist(Record(Change::Forgotten(area, id)));
        self.log.checkpoint(write);
    }

    /// Runs one compaction step if the log is too long, by rewriting the oldest live records. To
    /// outpace new writes, a step rewrites twice the bytes added since the previous one, but at
    /// most half of `max_pending_bytes`.
    pub(super) fn compact(&mut self) {
        if !self.outputs.is_durable(self.compacted_write) {
            return;
        }

        let quota = STEP_BYTES + 2 * (self.log.end - self.compacted_end);
        let end = self.log.end + quota.min(self.config.max_pending_bytes as u64 / 2);
        while self.log.end < end
            && let Some((offset, live)) = self.log.due_for_rewrite(self.config.log_slack_bytes)
        {
            let is_due = |record: Option<Extent>| record.is_some_and(|it| it.offset == offset);
            self.compacted_write = if is_due(self.identity_record) {
                self.write_identity()
            } else if is_due(self.layout_record) {
                self.persist_layout(self.layout.version())
            } else {
                self.rewrite_item(live.position, offset)
            };
        }
        self.compacted_end = self.log.end;
    }

    pub(super) fn is_complete(&self) -> bool {
        self.identity.condition == Condition::Complete
    }

    /// Returns `false` while a rebuild may still find set-aside values at a peer.
    pub(super) const fn is_set_aside_final(&self) -> bool {
        matches!(self.identity.condition, Condition::Complete | Condition::NoMember)
    }

    pub(super) const fn is_quarantined(&self) -> bool {
        self.identity.evidence.witness.is_some()
    }

    /// Returns whether a move is in progress, for which this node has copied all its keys.
    pub(super) fn has_copied(&self) -> bool {
        self.layout.target().is_some()
            && self.is_complete()
            && self.identity.copied_version == self.layout.version()
    }

    /// Returns whether a rebuild must wait for a newer layout, because it would find no peers. A
    /// witness shows that a rolled-back node is no longer alone.
    pub(super) fn awaits_layout(&self) -> bool {
        let has_witness = self.identity.evidence.witness.is_some_and(|id| id != self.config.id);
        let is_outgrown = has_witness && self.peer_ids.is_empty() && !self.config.has_lost_records;
        is_outgrown || self.lacks_layout()
    }

    /// Returns whether the log has lost the record of its layout. The node then has no peers until
    /// it gets that layout again, or a later one.
    fn lacks_layout(&self) -> bool {
        self.layout.version() < self.identity.layout_version
    }

    fn may_relocate_keys(&self, next: &Layout, former: u64) -> bool {
        !self.takes_part()
            || self.layout.version() != former
            || next.may_relocate_keys(&self.layout)
    }

    fn takes_part(&self) -> bool {
        self.identity.condition != Condition::NoMember && !self.lacks_layout()
    }

    const fn table_of(&mut self, area: Area) -> &mut Table {
        match area {
            Area::Served => &mut self.table,
            Area::SetAside => &mut self.set_aside,
        }
    }

    /// Applies a stored record. `parts` collects the chunks of a large item.
    fn replay(&mut self, record: Record, parts: &mut BytesMut) -> Result<(), ConfigError> {
        match record.0 {
            Change::Identity(identity) => {
                // Under layout 0, the epochs name the founders. Later, the layout's record does.
                let mut replicas: BTreeSet<_> = identity.epochs.keys().copied().collect();
                let is_founder = self.config.replicas.contains(&identity.id);
                if identity.condition == Condition::NoMember && !is_founder {
                    replicas.remove(&identity.id);
                }
                let has_other_founders =
                    identity.layout_version == 0 && replicas != self.config.replicas;
                if identity.id != self.config.id || has_other_founders {
                    return Err(ConfigError::OtherOwner { id: identity.id, replicas });
                }
                self.identity = identity;
                self.place_identity(FORMER_RUN);
            }
            Change::Item(item) => {
                self.place_item(Area::Served, item, FORMER_RUN, FORMER_RUN);
            }
            Change::Part { area, offset, is_last, bytes } => {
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
                    self.place_item(area, item, FORMER_RUN, FORMER_RUN);
                }
            }
            Change::Forgotten(area, id) => {
                self.remove(area, id);
                self.log.skip(size_of::<ItemId>());
            }
            Change::RolledBack { witness } => self.identity.handle_rollback(witness),
            Change::Layout { founders, former, layout } => {
                let replicas = founders.into_iter().map(NodeId).collect();
                if replicas != self.config.replicas {
                    return Err(ConfigError::OtherOwner { id: self.config.id, replicas });
                }
                self.apply_layout(layout, former);
                self.place_layout(FORMER_RUN);
            }
        }
        Ok(())
    }

    /// Updates the identity, and drops the items that are invalid under `layout`. A replay repeats
    /// this, so one record makes the whole change atomic.
    fn apply_layout(&mut self, layout: Arc<Layout>, former: u64) {
        let may_relocate = self.may_relocate_keys(&layout, former);
        if self.identity.layout_version < layout.version() {
            self.identity.adopt(&layout, former);
        }
        self.layout = layout;

        // A node that was expelled by mistake may have the last copy of some keys.
        if !self.layout.is_member(self.config.id) {
            return;
        }

        let mut rest = Some(Scan::new(..));
        while let Some(scan) = rest {
            let Some(first) = self.table.scan(&scan).next() else { break };
            let mut range = self.layout.first_range(&Scan::new(first.item.shared_key()..));
            // If nothing has moved, all keys of a space share their fate.
            if !may_relocate && let Some((prefix, _)) = self.layout.current().space_of(&range.start)
            {
                range.end = Scan::prefix(prefix).end;
            }

            if !self.layout.is_copy_valid(self.config.id, &range.start, former) {
                let ids: Vec<_> = self.table.scan(&range).map(|slot| slot.item.id()).collect();
                for id in ids {
                    self.remove(Area::Served, id);
                }
            }
            rest = scan.after(&range);
        }
    }

    /// Derives the peers from the layout, and the items that each of them holds too.
    fn share_items(&mut self) {
        let id = self.config.id;
        self.peer_ids.clear();
        if self.takes_part() {
            self.peer_ids.extend(self.layout.members().filter(|member| *member != id));
        }

        let mut table = std::mem::take(&mut self.table);
        table.share(self.peer_ids.len(), |key| self.peers_of(key));
        self.table = table;
    }

    fn persist_layout(&mut self, former: u64) -> WriteId {
        let founders = self.config.replicas.iter().map(|founder| founder.0).collect();
        let layout = Arc::clone(&self.layout);
        let write = self.outputs.persist(Record(Change::Layout { founders, former, layout }));
        self.place_layout(write);
        self.log.checkpoint(write);
        write
    }

    fn place_layout(&mut self, write: WriteId) {
        let bytes = self.layout.to_bytes().len();
        self.layout_record = Some(self.supersede(self.layout_record, write, bytes));
    }

    fn place_identity(&mut self, write: WriteId) {
        let bytes = self.identity.size();
        self.identity_record = Some(self.supersede(self.identity_record, write, bytes));
    }

    /// Registers a record of metadata, and retires the `former` one.
    fn supersede(&mut self, former: Option<Extent>, write: WriteId, bytes: usize) -> Extent {
        if let Some(former) = former {
            self.log.retire(former.offset, former.bytes);
        }
        Extent { offset: self.log.add(Live { position: 0, write }, bytes), bytes }
    }

    /// Puts an item into its table, and retires the previous record of its key. A large item spans
    /// the writes from `first` through `last`.
    fn place_item(&mut self, area: Area, item: Item, first: WriteId, last: WriteId) -> Slot {
        let live = Live { position: item.position, write: first };
        let peers =
            if area == Area::Served { self.peers_of(item.key()) } else { PeerSet::default() };
        let slot =
            Slot { offset: self.log.add(live, item.bytes().len()), item, write: last, peers };
        let now = self.now;
        if let Some(former) = self.table_of(area).insert(now, slot.clone()) {
            self.retire(area, &former);
        }

        if area == Area::Served && slot.item.needs_pruning(self.config.max_replaced_writers) {
            self.prunable.insert(slot.item.id());
        }
        slot
    }

    fn retire(&mut self, area: Area, slot: &Slot) {
        self.log.retire(slot.offset, slot.item.bytes().len());
        if area == Area::Served {
            self.prunable.remove(&slot.item.id());
        }
    }

    fn remove(&mut self, area: Area, id: ItemId) {
        if let Some(slot) = self.table_of(area).remove(id) {
            self.retire(area, &slot);
        }
    }

    /// Appends a live item again. Its slot keeps the old `write`, because the item has not changed
    /// and readers need not wait for the new record.
    fn rewrite_item(&mut self, position: u64, offset: u64) -> WriteId {
        let live = Live { position, write: self.next_write() };
        let (area, slot) = match self.table.logged_at(position, offset) {
            None => (Area::SetAside, self.set_aside.logged_at(position, offset)),
            served => (Area::Served, served),
        };
        let slot = slot.expect("a live record has its slot");

        let length = slot.item.bytes().len();
        self.log.retire(offset, length);
        slot.offset = self.log.add(live, length);
        let write = persist(&mut self.outputs, area, &slot.item);
        self.log.checkpoint(write);
        write
    }

    fn next_write(&self) -> WriteId {
        WriteId(self.log.last_write().0 + 1)
    }
}

/// Emits the records for an item, and returns the last write. Set-aside items always use chunks,
/// because only those records name the area.
fn persist(outputs: &mut Outputs<OutputOf<Store>>, area: Area, item: &Item) -> WriteId {
    if area == Area::Served && item.bytes().len() <= RECORD_BYTES {
        return outputs.persist(Record(Change::Item(item.clone())));
    }

    let mut rest = item.bytes().clone();
    loop {
        let offset = (item.bytes().len() - rest.len()) as u64;
        let bytes = rest.split_to(rest.len().min(RECORD_BYTES));
        let is_last = rest.is_empty();
        let write = outputs.persist(Record(Change::Part { area, offset, is_last, bytes }));
        if is_last {
            return write;
        }
    }
}

/// The write id of replayed records, which are already durable.
const FORMER_RUN: WriteId = WriteId(0);

/// The chunk size: far below the record limits of storages, but above a typical item.
const RECORD_BYTES: usize = 2 << 20;

/// The base size of a compaction step. It is small, because requests queue behind these bytes.
const STEP_BYTES: u64 = 64 << 10;
