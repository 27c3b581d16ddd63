//! Reads and writes the copies of replicas.
//!
//! ```text
//! stream   field with the head | field with a key, field with its value, ..
//! head     2 | replica | u8 0: no child, u8 1: it has committed, or u8 2 and its replica
//! replica  metadata | deduplication table | extension of the metadata
//! ```

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate::internal::{CopyMessage, Piece, PieceRequest, Table, take_field};
use quorate::{Machine, StopError};
use quorate_consensus::groups::ReplicaId;
use quorate_core::{DecodeError, Wire, varint};
use quorate_partitioning::range_map::KeyRange;

use super::{ReplicaMeta, Report, State, VERSION, keys};
use crate::halt::Consent;

/// A copy that is being written into a new space. That space is listed as garbage until the
/// switch, so a restart discards it.
#[derive(Default)]
pub(super) struct Import {
    pub(super) space: u32,
    unread: BytesMut,
    head: Option<Head>,
    /// A key whose value has not arrived.
    key: Option<Bytes>,
}

struct Head {
    replica: CopiedReplica,
    child: Child,
}

struct CopiedReplica {
    meta: ReplicaMeta,
    table: Table,
}

/// The child of an unfinished split, as the source of a copy has it.
///
/// A halted replica may have helped to commit the split. If a majority of such replicas gave up
/// their old data for a copy of the parent alone, one disk would hold the keys of the child.
enum Child {
    Unknown,
    /// A majority has its data.
    Committed,
    /// The copy has its data too, as they were at the split.
    Included(Box<CopiedReplica>),
}

enum ImportError {
    Invalid,
    OtherVersion(u32),
}

impl<S: Machine> State<S> {
    pub(super) fn export(
        &mut self,
        number: u32,
        to: ReplicaId,
        request: PieceRequest,
    ) -> Result<(), StopError> {
        let PieceRequest { copy, offset, max_bytes } = request;
        if offset == 0
            && !self.exports.contains_key(&copy)
            && let Some(meta) = self.metas.get(&number).cloned()
            && !meta.has_diverged()
        {
            let child = self.child_of(&meta)?;
            let mut copied_keys = meta.stored_keys();
            if let Child::Included(child) = &child {
                copied_keys.end.clone_from(&child.meta.descriptor.keys.end);
            }

            let span = keys::span(meta.space, &copied_keys);
            let head = self.head_of(&meta, child)?;
            let export = self.store.export(&span, keys::SPACE_BYTES, head);
            self.exports.insert(copy, (meta.applied.index, export));
        }

        let max_bytes = max_bytes.min(self.setup.limits.piece_bytes);
        let piece = self.exports.get_mut(&copy).and_then(|(last, export)| {
            let data = export.read_at(offset, max_bytes)?;
            Some(Piece { copy, offset, last: *last, is_last: data.len() < max_bytes, data })
        });
        let message = piece.map_or(CopyMessage::Gone { copy, offset }, CopyMessage::Piece);
        self.reports.push(Report::Exported { number, to, message });
        Ok(())
    }

    /// An invalid copy is dropped. The relay then notices that it has stalled. A copy of another
    /// version stops the node, as an unknown entry does, because each repeat would fail too.
    pub(super) fn import(&mut self, number: u32, piece: &Piece) -> Result<(), StopError> {
        self.reports.push(Report::Imported { number, copy: piece.copy });
        if piece.offset == 0 {
            let space = self.new_space();
            self.discard(space, &KeyRange::default());
            self.imports.insert(number, Import { space, ..Import::default() });
        }

        let Some(mut import) = self.imports.remove(&number) else { return Ok(()) };
        self.may_have_garbage = true;
        import.unread.extend_from_slice(&piece.data);
        match self.write_fields(&mut import) {
            Ok(()) if piece.is_last => self.switch(number, import)?,
            Ok(()) => {
                self.imports.insert(number, import);
            }
            // Its space is still listed as garbage.
            Err(ImportError::Invalid) => {}
            Err(ImportError::OtherVersion(found)) => {
                self.range = self.metas.get(&number).map_or(0, |meta| meta.descriptor.id);
                let reason = format!("a snapshot has version {found}; upgrade this binary");
                return Err(StopError::Unreadable { index: piece.last, reason });
            }
        }
        Ok(())
    }

    pub(super) fn end_import(&mut self, number: u32) {
        self.may_have_garbage |= self.imports.remove(&number).is_some();
    }

    pub(crate) fn export_count(&self) -> usize {
        self.exports.len()
    }

    fn child_of(&mut self, parent: &ReplicaMeta) -> Result<Child, StopError> {
        let Some(split) = parent.split else { return Ok(Child::Unknown) };
        let Some(meta) = self.metas.get(&split.child).cloned() else { return Ok(Child::Unknown) };
        if meta.applied.index > split.index {
            return Ok(Child::Committed);
        }
        if meta.space != parent.space {
            return Ok(Child::Unknown);
        }
        let table = self.load_table(split.child)?.clone();
        Ok(Child::Included(Box::new(CopiedReplica { meta, table })))
    }

    /// Returns the first field of a copy.
    fn head_of(&mut self, meta: &ReplicaMeta, child: Child) -> Result<BytesMut, StopError> {
        let mut head = BytesMut::new();
        varint::put(VERSION.into(), &mut head);
        meta.encode(&mut head);
        self.load_table(meta.number)?.encode(&mut head);
        meta.write_extension(&mut head);
        match child {
            Child::Unknown => head.put_u8(0),
            Child::Committed => head.put_u8(1),
            Child::Included(child) => {
                head.put_u8(2);
                child.meta.encode(&mut head);
                child.table.encode(&mut head);
                child.meta.write_extension(&mut head);
            }
        }

        let mut field = BytesMut::new();
        head.freeze().encode(&mut field);
        Ok(field)
    }

    fn write_fields(&mut self, import: &mut Import) -> Result<(), ImportError> {
        while let Some(field) = take_field(&mut import.unread)? {
            if import.head.is_none() {
                import.head = Some(read_head(field)?);
            } else if let Some(key) = import.key.take() {
                self.store.data.put(keys::in_space(import.space, &key), field);
            } else {
                import.key = Some(field);
            }
        }
        Ok(())
    }

    /// Replaces the data of a replica by a complete copy.
    fn switch(&mut self, number: u32, import: Import) -> Result<(), StopError> {
        let Import { space, unread, head: Some(head), key: None } = import else {
            return Ok(());
        };
        let Head { replica: CopiedReplica { meta: mut copied, table }, child } = head;
        let Some(old) = self.metas.get(&number).cloned() else { return Ok(()) };
        if !unread.is_empty() || copied.descriptor.keys.start != old.descriptor.keys.start {
            return Ok(());
        }

        // The core does not deliver an entry again, so a replica must never go back.
        let copied_until = copied.next_write();
        let is_repair = old.has_diverged() && copied_until == old.next_write();
        if copied_until <= old.next_write() && !is_repair {
            return Ok(());
        }

        let skips_split = copied.split.is_some_and(|split| split.index > old.applied.index);
        let owes_child = skips_split
            && old.halt.is_some()
            && copied.descriptor.voters.contains(&self.id_of(number));
        if owes_child && matches!(child, Child::Unknown) {
            // A later copy succeeds, at the latest after the end of the split.
            return Ok(());
        }

        // The source knows only that it has not answered the write itself. This replica may have.
        if let Some(halt) = &mut copied.halt {
            halt.is_unanswered = false;
            halt.consent.take_if(|consent| *consent == Consent::Automatic);
        }

        self.store.data.delete(keys::garbage(&keys::in_space(space, &[])));
        self.tables.insert(number, table);
        self.create(ReplicaMeta {
            number,
            space,
            birth: old.birth.clone(),
            copied_until,
            ..copied
        });
        #[cfg(feature = "transactions")]
        self.leader_memory.forget_tombstones(number);
        self.save_extension(number);
        self.discard(old.space, &old.stored_keys());
        if let Child::Included(child) = child {
            if owes_child {
                self.create_child(ReplicaMeta { space, ..child.meta }, child.table);
            } else {
                self.discard(space, &child.meta.descriptor.keys);
            }
        }

        if number == self.catalog_number() {
            self.load_catalog()?;
        } else {
            self.sizes.schedule(number);
        }
        self.report_change(number);

        // The copy may have skipped splits. The right neighbor may be the child of the last one,
        // with keys that only a merge has added.
        self.reconcile(&old.descriptor.keys);
        let neighbor = self.catalog.ranges_from(&old.descriptor.keys.start).nth(1).cloned();
        if let Some(neighbor) = neighbor {
            self.reconcile(&neighbor.descriptor.keys);
        }
        self.resume(number)
    }
}

impl From<DecodeError> for ImportError {
    fn from(_: DecodeError) -> Self {
        Self::Invalid
    }
}

fn read_head(mut field: Bytes) -> Result<Head, ImportError> {
    let version: u32 = varint::take_as("version", &mut field)?;
    if version != VERSION {
        return Err(ImportError::OtherVersion(version));
    }

    let replica = read_replica(&mut field)?;
    let child = match field.try_get_u8() {
        Ok(0) => Child::Unknown,
        Ok(1) => Child::Committed,
        Ok(2) => Child::Included(Box::new(read_replica(&mut field)?)),
        _ => return Err(ImportError::Invalid),
    };
    Ok(Head { replica, child })
}

fn read_replica(input: &mut Bytes) -> Result<CopiedReplica, DecodeError> {
    let mut meta = ReplicaMeta::decode(input)?;
    let table = Table::decode(input)?;
    meta.read_extension(input)?;
    Ok(CopiedReplica { meta, table })
}
