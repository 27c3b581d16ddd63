//! The durable state of a replica, apart from its items.

use std::collections::BTreeMap;

use bytes::{Buf as _, BufMut as _};
use quorate_core::{Bytes, BytesMut, DecodeError, NodeId, Wire, varint};

use super::Condition;
use super::item::take_flag;
use super::message::{put_list, take_list};

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Identity {
    pub(super) id: NodeId,
    pub(super) condition: Condition,
    /// The name of this replica in versions, drawn at each start and at the end of each refill.
    pub(super) writer: u64,
    /// The greatest counter of `writer` that was dropped from a key.
    pub(super) floor: u64,
    /// The greatest known epoch of each replica, including this one.
    pub(super) epochs: BTreeMap<NodeId, u64>,
    pub(super) evidence: Evidence,
}

/// The state with which a replica notices and repairs an old copy of its disk.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Evidence {
    /// The peers that have not checked this disk since the last start.
    pub(super) unmet: BTreeMap<NodeId, Unmet>,
    /// The peer that has known a later state of this disk, for as long as the disk may have values
    /// that were deleted since.
    pub(super) witness: Option<NodeId>,
    /// The writers that this replica has used since the restore. Empty once the refill has ended.
    pub(super) new_writers: Vec<u64>,
}

/// The own history since the last run in which one peer has checked this disk.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Unmet {
    /// The greatest own epoch that the peer can know, or [`ANY_EPOCH`].
    pub(super) epoch: u64,
    /// The own names that have written since, oldest first.
    pub(super) writers: Vec<u64>,
}

impl Identity {
    /// Notes that no peer has checked the disk in this run.
    pub(super) fn begin_run(&mut self) {
        let epoch = self.epochs[&self.id];
        for peer in self.epochs.keys().filter(|peer| **peer != self.id) {
            self.evidence.unmet.entry(*peer).or_insert(Unmet { epoch, writers: Vec::new() });
        }
    }

    /// Begins a refill, in which the disk continues the epochs that its peers know.
    pub(super) fn begin_refill(&mut self) {
        self.condition = Condition::Refilling;
        for unmet in self.evidence.unmet.values_mut() {
            unmet.epoch = ANY_EPOCH;
        }
    }

    /// Notes that the disk is an old copy. `witness` is the peer that has shown it.
    pub(super) fn go_back(&mut self, witness: NodeId) {
        // The restore came after the last run that the witness has accepted.
        if let Some(unmet) = self.evidence.unmet.get(&witness) {
            for writer in &unmet.writers {
                add_writer(&mut self.evidence.new_writers, *writer);
            }
        }

        self.evidence.witness = Some(witness);
        self.begin_run();
        self.begin_refill();
    }

    /// Records for each unmet peer that the present writer was used. Returns whether that is new.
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

    /// Returns an estimate of the encoded length.
    pub(super) fn size(&self) -> usize {
        let writers: usize = self.evidence.unmet.values().map(|unmet| unmet.writers.len()).sum();
        USUAL_BYTES + size_of::<u64>() * (writers + self.evidence.new_writers.len())
    }
}

/// Leaves out the evidence, which only one kind of record has.
impl Wire for Identity {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.id.0, out);
        out.put_u8(match self.condition {
            Condition::Refilling => 0,
            Condition::Complete => 1,
            Condition::Outdated => 2,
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
        Ok(Self { id, condition, writer, floor, epochs, evidence: Evidence::default() })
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

/// The peer may know epochs of a lost disk, so none of them shows an old copy.
const ANY_EPOCH: u64 = u64::MAX;

/// The most writers in a list. The values of dropped ones count as written before the restore.
const WRITERS_MAX: usize = 256;

/// The size with a few replicas.
const USUAL_BYTES: usize = 32;
