//! The state on which the nodes agree: the schema, the members, the ring, and the store's layout.
//!
//! A node changes its own clone, and Raft accepts the result if no other change came first. After
//! an error, the clone is discarded.

pub(crate) mod as_wire;
mod lineage;
mod members;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_core::NodeId;
use quorate_replication::leaderless::{Layout, Placement};
use serde::{Deserialize, Serialize};

use crate::error::{Result, check_limit, invalid};
use crate::packed::pack;
use crate::ring::{Ranges, Ring, Slot};
use crate::schema::{Change, Schema, TableId, Target};

pub(crate) use lineage::{Lineage, Version};
pub(crate) use members::{Addresses, Applicant, Member, Phase, Removal};

/// # Invariants
///
/// - The layout has one space for each table, and one for batches.
/// - Its current placement has the members that are not joining.
/// - Its target has the members that stay. Without a move, all members are normal.
#[derive(Clone, Deserialize, PartialEq, Serialize)]
pub(crate) struct Metadata {
    pub(crate) lineage: Lineage,
    /// The first members, which identify the store.
    pub(crate) founders: BTreeSet<NodeId>,
    pub(crate) members: BTreeMap<NodeId, Member>,
    /// The former members. Their ids are never used again, so their disks cannot return.
    pub(crate) removed: BTreeSet<NodeId>,
    /// The removed nodes that may still vote in Raft.
    pub(crate) departing: BTreeSet<NodeId>,
    /// A joining node that gets no ranges until it has met all members. Quorums would need it, and
    /// one node that is down would keep it from counting.
    pub(crate) newcomer: Option<NodeId>,
    pub(crate) ring: Ring,
    pub(crate) schema: Schema,
    #[serde(with = "as_wire")]
    pub(crate) layout: Layout,
    /// Set until the rows of 0.1.1 are imported.
    pub(crate) migration: Option<Migration>,
}

/// The table for each key prefix of 0.1.1.
pub(crate) type Migration = BTreeMap<Bytes, TableId>;

/// The replication factor of each space.
type Factors = BTreeMap<TableId, usize>;

impl Metadata {
    pub(crate) fn new(
        cluster: u64,
        addresses: BTreeMap<NodeId, Addresses>,
        schema: Schema,
    ) -> Result<Self> {
        let founders: BTreeSet<NodeId> = addresses.keys().copied().collect();
        let mut members = BTreeMap::new();
        for (id, addresses) in addresses {
            members.insert(id, Member { addresses, slot: Slot(id), phase: Phase::Normal });
        }

        let mut metadata = Self {
            lineage: Lineage::new(cluster),
            ring: Ring::new(&founders)?,
            layout: Layout::new(founders.clone()),
            founders,
            members,
            removed: BTreeSet::new(),
            departing: BTreeSet::new(),
            newcomer: None,
            schema,
            migration: None,
        };
        metadata.layout.drop_space(b"");
        metadata.update_spaces(&Factors::new())?;
        Ok(metadata)
    }

    /// Returns whether the change had an effect.
    pub(crate) fn change_schema(&mut self, change: &Change) -> Result<bool> {
        let former = self.factors();
        if !self.schema.apply(change)? {
            return Ok(false);
        }

        let nodes = self.holders(Phase::stays).len();
        match change.target {
            Target::AlterKeyspace(replication) if replication.factor() > nodes => {
                let factor = replication.factor();
                return Err(invalid(format!(
                    "the replication factor {factor} exceeds the {nodes} nodes: add nodes first"
                )));
            }
            Target::Keyspace(Some(_)) | Target::Table(_, Some(_)) | Target::AddColumns { .. } => {
                check_limit("bytes in the schema", pack(&self.schema).len(), SCHEMA_BYTES_MAX)?;
            }
            // A schema above its limit must still be able to shrink.
            _ => {}
        }

        self.update_spaces(&former)?;
        self.plan_move()?;
        Ok(true)
    }

    /// Has no effect if the layout has changed since all members copied `version`.
    pub(crate) fn finish_move(&mut self, version: u64) -> Result<()> {
        if self.newcomer.is_none() {
            self.layout.finish_move(version);
        }
        self.settle()
    }

    /// Gives ranges to `id`, whose store counts for quorums by now.
    pub(crate) fn assign_ranges(&mut self, id: NodeId) -> Result<()> {
        self.newcomer.take_if(|newcomer| *newcomer == id);
        self.plan_move()
    }

    /// Returns the ranges that drivers compute for `factor`.
    pub(crate) fn ranges(&self, factor: usize) -> Result<Ranges> {
        self.ring.ranges(&self.holders(Phase::is_in_ring), factor)
    }

    pub(crate) fn is_moving(&self) -> bool {
        self.layout.target().is_some()
    }

    fn update_spaces(&mut self, former: &Factors) -> Result<()> {
        let factors = self.factors();
        for id in former.keys().filter(|id| !factors.contains_key(id)) {
            self.layout.drop_space(&id.prefix());
        }
        for (id, factor) in factors.iter().filter(|(id, _)| !former.contains_key(id)) {
            self.layout.create_space(id.prefix(), self.ranges(*factor)?).map_err(invalid)?;
        }
        Ok(())
    }

    /// Begins, redirects or cancels a move, so that the layout follows the members and the schema.
    fn plan_move(&mut self) -> Result<()> {
        let mut holders = self.holders(Phase::stays);
        let mut target = Placement::new(holders.values().copied());
        holders.retain(|_, id| Some(*id) != self.newcomer);

        let mut by_factor = BTreeMap::new();
        for (id, factor) in self.factors() {
            let ranges = match by_factor.entry(factor) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(place) => place.insert(self.ring.ranges(&holders, factor)?),
            };
            target.insert(id.prefix(), ranges.clone()).map_err(invalid)?;
        }

        self.layout.move_to(target).map_err(invalid)?;
        self.settle()
    }

    fn factors(&self) -> Factors {
        let tables = self.schema.tables().map(|table| (table.id, table.factor));
        tables.chain([(TableId::BATCHES, BATCH_FACTOR)]).collect()
    }

    fn holders(&self, counts: fn(Phase) -> bool) -> BTreeMap<Slot, NodeId> {
        let members = self.members.iter().filter(|(_, member)| counts(member.phase));
        members.map(|(id, member)| (member.slot, *id)).collect()
    }
}

const BATCH_FACTOR: usize = 3;

/// With field names, the metadata still fits one command of Raft.
const SCHEMA_BYTES_MAX: usize = 448 << 10;
