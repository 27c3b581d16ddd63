//! The durable metadata of a replica, including what it needs to detect that its disk was rolled
//! back to an earlier state.
//!
//! A disk has an *epoch*, a counter that rises as the disk changes and that peers remember. When a
//! session opens, the peer reports the highest epoch it has seen. An unexpectedly high one proves a
//! rollback, and makes that peer the *witness*. A peer is *unmet* until it has made this check in
//! the current run (since the last start).

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use bytes::{Buf as _, BufMut as _};
use quorate_core::{Bytes, BytesMut, DecodeError, NodeId, Wire, varint};

use super::item::take_flag;
use super::message::{put_list, take_list};
use super::{Condition, Layout};

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Identity {
    pub(super) id: NodeId,
    pub(super) condition: Condition,
    /// The random id under which this replica creates versions. It changes at each start and after
    /// each rebuild.
    pub(super) writer: u64,
    /// The highest counter of `writer` that was dropped from any key. New keys start above it.
    pub(super) floor: u64,
    /// The greatest known epoch of each replica, including this one.
    pub(super) epochs: BTreeMap<NodeId, u64>,
    pub(super) evidence: Evidence,
    /// The version of the layout that this replica has adopted.
    pub(super) layout_version: u64,
    /// The version of the last move whose keys are all on this disk.
    pub(super) copied_version: u64,
}

/// The state needed to detect a rollback and to recover from it.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Evidence {
    /// The peers that have not checked this disk since the last start.
    pub(super) unmet: BTreeMap<NodeId, Unmet>,
    /// The peer that revealed a rollback. It is set during the quarantine, while the disk may still
    /// hold values that have since been deleted. The own id means that a layout revealed it.
    pub(super) witness: Option<NodeId>,
    /// The writers that this replica has used since the restore. Empty once the rebuild has ended.
    pub(super) new_writers: Vec<u64>,
}

/// The activity of this replica since one peer last checked its disk.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Unmet {
    /// The highest epoch of this disk that the peer can have seen, or [`ANY_EPOCH`].
    pub(super) epoch: u64,
    /// The writer ids that this replica has written under since then, oldest first.
    pub(super) writers: Vec<u64>,
}

impl Identity {
    /// Marks all peers as unmet. Peers that were already unmet keep their older entry.
    pub(super) fn begin_run(&mut self) {
        let epoch = self.own_epoch();
        for peer in self.epochs.keys().filter(|peer| **peer != self.id) {
            self.evidence.unmet.entry(*peer).or_insert(Unmet { epoch, writers: Vec::new() });
        }
    }

    /// Begins a rebuild. Peers may remember higher epochs of the previous disk, so accept any.
    pub(super) fn begin_rebuild(&mut self) {
        if self.condition == Condition::NoMember {
            return;
        }

        self.condition = Condition::Refilling;
        self.copied_version = 0;
        for unmet in self.evidence.unmet.values_mut() {
            unmet.epoch = ANY_EPOCH;
        }
    }

    /// Records a rollback that `witness` has revealed, and begins the quarantine and the rebuild.
    pub(super) fn handle_rollback(&mut self, witness: NodeId) {
        // A node that is no member drops all its keys before it takes part again.
        if self.condition == Condition::NoMember {
            return;
        }

        // The restore happened after the witness last checked this disk. Writers used since that
        // check count as new, and their values are kept.
        if let Some(unmet) = self.evidence.unmet.get(&witness) {
            for writer in &unmet.writers {
                add_writer(&mut self.evidence.new_writers, *writer);
            }
        }

        self.evidence.witness = Some(witness);
        self.begin_run();
        self.begin_rebuild();
    }

    /// Changes the peers to those of `layout`, coming from the version `former`.
    pub(super) fn adopt(&mut self, layout: &Layout, former: u64) {
        self.layout_version = layout.version();
        let id = self.id;
        let has_stayed =
            layout.is_member_since(id, former) && self.condition != Condition::NoMember;
        let writers = self.unchecked_writers();

        // Two nodes forget each other's epochs when either of them leaves.
        let is_known = |node: &NodeId| has_stayed && layout.is_member_since(*node, former);
        self.epochs.retain(|node, _| *node == id || is_known(node));
        self.evidence.unmet.retain(|node, _| is_known(node));
        if !has_stayed {
            self.evidence = Evidence::default();
            self.condition = Condition::Refilling;
        }
        if !layout.is_member(id) {
            self.condition = Condition::NoMember;
            return;
        }

        // A witness that has left cannot be waited for.
        if self.evidence.witness.is_some_and(|witness| !layout.is_member(witness)) {
            self.evidence.witness = Some(id);
        }

        // A new peer that knows any epoch of a complete disk has seen a later state of it.
        let epoch = if self.condition == Condition::Complete { 0 } else { ANY_EPOCH };
        for node in layout.members() {
            if let Entry::Vacant(entry) = self.epochs.entry(node) {
                entry.insert(0);
                self.evidence.unmet.insert(node, Unmet { epoch, writers: writers.clone() });
            }
        }

        if self.has_missed_move(layout) {
            self.evidence.new_writers = writers;
            self.handle_rollback(id);
        }
    }

    /// Records for each unmet peer that the current writer id has been used. Returns whether the
    /// identity changed, and so must be persisted.
    pub(super) fn note_write(&mut self) -> bool {
        let mut has_changed = false;
        for unmet in self.evidence.unmet.values_mut() {
            if unmet.writers.last() != Some(&self.writer) {
                add_writer(&mut unmet.writers, self.writer);
                has_changed = true;
            }
        }
        has_changed
    }

    pub(super) fn own_epoch(&self) -> u64 {
        self.epochs.get(&self.id).copied().unwrap_or(0)
    }

    /// Returns whether `layout` reveals a rollback. No move finishes without the report of each
    /// member, so this disk has lost what it had copied.
    pub(super) fn has_missed_move(&self, layout: &Layout) -> bool {
        self.condition == Condition::Complete && self.copied_version < layout.last_finished_move
    }

    /// Returns an estimate of the encoded length.
    pub(super) fn size(&self) -> usize {
        let writers: usize = self.evidence.unmet.values().map(|unmet| unmet.writers.len()).sum();
        let further_members = self.epochs.len().saturating_sub(USUAL_MEMBERS);
        USUAL_BYTES
            + size_of::<u64>() * (further_members + writers + self.evidence.new_writers.len())
    }

    /// Returns the current writer id, and those used since any peer last checked this disk.
    pub(super) fn unchecked_writers(&self) -> Vec<u64> {
        let peers = self.epochs.keys().filter(|peer| **peer != self.id);
        let lists = peers.map(|peer| match self.evidence.unmet.get(peer) {
            Some(unmet) => unmet.writers.as_slice(),
            None => &[],
        });
        let mut writers = lists.min_by_key(|list| list.len()).unwrap_or_default().to_vec();
        add_writer(&mut writers, self.writer);
        writers
    }
}

/// Omits `evidence` and the versions, which `Record` appends only if they are in use.
impl Wire for Identity {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.id.0, out);
        out.put_u8(match self.condition {
            Condition::Refilling => 0,
            Condition::Complete => 1,
            Condition::Outdated => 2,
            Condition::NoMember => 3,
        });
        self.writer.encode(out);
        varint::put(self.floor, out);

        varint::put(self.epochs.len() as u64, out);
        for (id, epoch) in &self.epochs {
            varint::put(id.0, out);
            varint::put(*epoch, out);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let id = NodeId(varint::take("id", input)?);
        let condition = match input.try_get_u8()? {
            0 => Condition::Refilling,
            1 => Condition::Complete,
            2 => Condition::Outdated,
            3 => Condition::NoMember,
            found => return Err(DecodeError::UnknownKind { field: "condition", found }),
        };
        let writer = u64::decode(input)?;
        let floor = varint::take("floor", input)?;

        let mut epochs = BTreeMap::new();
        for _ in 0..varint::take_count("replicas", 2, input)? {
            let replica = NodeId(varint::take("replica", input)?);
            if epochs.last_key_value().is_some_and(|(last, _)| *last >= replica) {
                return Err(DecodeError::OutOfRange { field: "replica", found: replica.0 });
            }
            epochs.insert(replica, varint::take("epoch", input)?);
        }
        Ok(Self {
            id,
            condition,
            writer,
            floor,
            epochs,
            evidence: Evidence::default(),
            layout_version: 0,
            copied_version: 0,
        })
    }
}

impl Wire for Evidence {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(u8::from(self.witness.is_some()));
        if let Some(witness) = self.witness {
            varint::put(witness.0, out);
        }
        put_list(&self.new_writers, out);

        varint::put(self.unmet.len() as u64, out);
        for (peer, unmet) in &self.unmet {
            varint::put(peer.0, out);
            varint::put(unmet.epoch, out);
            put_list(&unmet.writers, out);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let witness =
            if take_flag(input)? { Some(NodeId(varint::take("witness", input)?)) } else { None };
        let new_writers = take_list(WRITERS_MAX, input)?;

        let mut unmet = BTreeMap::new();
        for _ in 0..varint::take_count("peers", 3, input)? {
            let peer = NodeId(varint::take("peer", input)?);
            if unmet.last_key_value().is_some_and(|(last, _)| *last >= peer) {
                return Err(DecodeError::OutOfRange { field: "peer", found: peer.0 });
            }
            let epoch = varint::take("epoch", input)?;
            unmet.insert(peer, Unmet { epoch, writers: take_list(WRITERS_MAX, input)? });
        }
        Ok(Self { unmet, witness, new_writers })
    }
}

fn add_writer(writers: &mut Vec<u64>, writer: u64) {
    if writers.contains(&writer) {
        return;
    }
    if writers.len() == WRITERS_MAX {
        writers.remove(0);
    }
    writers.push(writer);
}

/// Disables the rollback check for a peer, because no epoch is higher.
const ANY_EPOCH: u64 = u64::MAX;

/// The maximum length of a writer list. The values of evicted writers are treated as written before
/// the restore.
const WRITERS_MAX: usize = 256;

/// The approximate encoded size of an identity with a few replicas and no evidence.
const USUAL_BYTES: usize = 32;
const USUAL_MEMBERS: usize = 5;
