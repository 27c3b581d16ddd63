//! Tracks the writes of a node to its log, and stores the identity of its cluster there.
//!
//! The log of a new node begins with a *label* that contains the identity, and every snapshot
//! repeats it. A recovery gives the identity a higher revision. Older entries and snapshots may
//! still have the previous one, so the highest revision wins.

use quorate_consensus::raft::Record;
use quorate_consensus::{Index, Payload};
use quorate_core::{NodeId, Output, Protocol as _, Wire as _, WriteId};

use super::members::Members;
use super::{Event, Relay};
use crate::engine::protocol::entry::Entry;
use crate::engine::protocol::header::{Header, Label};
use crate::engine::protocol::identity::Identity;

/// The facts in the records of this node, and the progress of its writes.
#[derive(Clone, Debug, Default)]
pub(super) struct Stored {
    pub(super) identity: Option<Identity>,
    /// The node that has written the label.
    pub(super) owner: Option<NodeId>,
    /// Without a hard state, a node has sent no message of a cluster, and counts as empty.
    pub(super) has_hard_state: bool,
    /// The write of the first hard state; 0 if an earlier generation has written it.
    first_hard_state: WriteId,
    /// The write of the first term above 0, after which the node never counts as empty again.
    first_term: Option<WriteId>,
    /// Whether the peers may learn the identity.
    is_announced: bool,
    /// The id of the cluster in the snapshot that is being written, or 0.
    unfinished_snapshot: u64,
    snapshot: NewestSnapshot,
    /// The number of writes of this generation before the first one of Raft. The numbers of the
    /// writes of Raft are lower by so much.
    label_writes: u64,
    pub(super) last_write: WriteId,
    pub(super) durable: WriteId,
    pub(super) first_needed: WriteId,
}

/// The newest complete snapshot.
#[derive(Clone, Copy, Debug, Default)]
struct NewestSnapshot {
    /// The id of the cluster in its header, or 0.
    cluster: u64,
    last_write: WriteId,
}

impl Stored {
    /// Learns the identity in the latest record, and passes its addresses to `members`.
    pub(super) fn learn(&mut self, record: &Record, members: &mut Members) {
        if matches!(record, Record::HardState(state) if state.term.0 > 0) {
            self.first_term.get_or_insert(self.last_write);
        }
        match record {
            Record::HardState(_) if !self.has_hard_state => {
                self.has_hard_state = true;
                self.first_hard_state = self.last_write;
            }
            Record::Entries(entries) => {
                for entry in entries {
                    let Payload::Data(data) = &entry.payload else { continue };
                    let Ok(decoded) = Entry::decode(&mut data.clone()) else { continue };
                    match decoded {
                        Entry::Member(_, member) => members.learn_entry(entry.index, member),
                        Entry::Cluster(id) => self.learn_identity(Identity::computed(id)),
                        Entry::Restored { identity, .. } => self.learn_identity(identity),
                        _ => {}
                    }
                }
            }
            Record::SnapshotChunk { meta, offset, data, last } => {
                // The first chunk has the header.
                if *offset == 0 {
                    self.unfinished_snapshot = 0;
                    if let Ok(Some(header)) = Header::decode(&mut data.clone()) {
                        members.learn_snapshot(meta.last.index, &header);
                        self.learn_header(header.label.identity, meta.last.index, meta.writer);
                    }
                }
                // The label is a snapshot of index 0, and does not count.
                if *last && meta.last.index > Index::ZERO {
                    self.snapshot = NewestSnapshot {
                        cluster: self.unfinished_snapshot,
                        last_write: self.last_write,
                    };
                }
            }
            Record::HardState(_) | Record::Compact { .. } => {}
        }
    }

    pub(super) fn has_durable_term(&self) -> bool {
        self.first_term.is_some_and(|write| write <= self.durable)
    }

    fn learn_header(&mut self, identity: Identity, last: Index, writer: NodeId) {
        if last == Index::ZERO {
            // This is a label. The last one counts: a crash before the first hard state leaves the
            // node empty, and it may then join another cluster.
            self.identity = Some(identity);
            self.owner = Some(writer);
        } else {
            self.unfinished_snapshot = identity.id;
            self.learn_identity(identity);
        }
    }

    fn learn_identity(&mut self, found: Identity) {
        let is_newer = self.identity.as_ref().is_none_or(|it| found.revision > it.revision);
        if is_newer && found.id != 0 {
            self.identity = Some(found);
        }
    }
}

impl Relay {
    /// Makes `identity` that of this empty node. Call it before Raft has written anything.
    pub(super) fn adopt(&mut self, identity: Identity) {
        debug_assert!(self.identity.is_none(), "the identity of a node never changes");
        self.probes.keep_cluster(identity.id);
        let label = Label { identity: identity.clone(), addresses: self.members.addresses.clone() };
        self.identity = Some(identity);
        self.persist(label.into_record(self.config.node));
        self.stored.label_writes = self.stored.last_write.0;
    }

    pub(super) fn persist(&mut self, record: Record) {
        self.stored.last_write.0 += 1;
        self.stored.learn(&record, &mut self.members);
        self.outputs.push_back(Output::Persist { write: self.stored.last_write, record });
    }

    pub(super) fn note_durable(&mut self, write: WriteId) {
        self.stored.durable = self.stored.durable.max(write);
        let Stored { label_writes, durable, .. } = self.stored;
        if write.0 > label_writes {
            self.raft.handle_persisted(self.now, WriteId(write.0 - label_writes));
        }
        if self.stored.has_hard_state && durable >= self.stored.first_hard_state {
            self.announce_identity();
        }
        // The label, or the entry of a recovery, is needed until a snapshot has the identity.
        let NewestSnapshot { cluster, last_write } = self.stored.snapshot;
        let first_needed = self.raft.first_needed();
        if cluster == self.cluster() && last_write <= durable && first_needed.0 > 0 {
            self.stored.first_needed = WriteId(first_needed.0 + label_writes);
        }
    }

    /// Lets the transport and the peers know the identity, once.
    pub(super) fn announce_identity(&mut self) {
        if self.stored.is_announced {
            return;
        }
        let Some(identity) = &self.identity else { return };
        self.notify(Event::Identified(identity.clone()));
        self.stored.is_announced = true;
        self.probes.is_due = true;
        self.check_first_election();
    }

    /// Returns whether this node has an identity that a crash cannot take back.
    pub(super) const fn is_identified(&self) -> bool {
        self.stored.is_announced
    }
}
