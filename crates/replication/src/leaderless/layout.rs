//! The versioned placement of a store, and the changes that lead from one version to the next.

mod wire;

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::{Bytes, BytesMut, NodeId, Wire as _};
use twox_hash::XxHash3_64;

use super::peer_set::MEMBERS_MAX;
use super::{LayoutError, Placement, Scan};

/// The members of a store, the [`Placement`] of its keys, and the move that is in progress. The
/// [module](super#moves) describes the protocol.
///
/// Each change raises the version. **One authority must order all changes**, such as a `Node` whose
/// state is the layout. Pass each committed layout to [`set_layout`](super::Store::set_layout).
///
/// ```text
/// layout     format (1), version, version of the last finished move, members, placement,
///            the version that created each space, 0 | 1 and the move, length, attachment
/// members    count, then each id and the version at which it joined
/// move       the version at which it began, placement
/// placement  nodes, count, then each prefix and the index of its ranges;
///            an index that was not seen before is followed by its ranges
/// ranges     count, then each first key and its nodes
/// nodes      count, ids
/// ```
///
/// Numbers are varints, keys begin with their length, and all lists ascend.
///
/// # Examples
///
/// Node 4 takes the place of node 1:
///
/// ```
/// use quorate_replication::NodeId;
/// use quorate_replication::leaderless::{Layout, Placement};
///
/// let mut layout = Layout::new([1, 2, 3].map(NodeId));
/// layout.move_to(Placement::replicated([2, 3, 4].map(NodeId)))?;
/// assert_eq!(layout.members().count(), 4);
///
/// // The stores adopt the layout and copy the keys. `Store::copied_version` then returns 1.
/// assert!(layout.finish_move(1));
/// assert!(layout.members().eq([2, 3, 4].map(NodeId)));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[doc(alias("ring", "topology", "pending ranges", "bootstrap", "decommission"))]
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Layout {
    version: u64,
    current: Placement,
    moving: Option<Move>,
    /// The version at which each member joined. Expelled nodes are missing here, but remain in
    /// placements, where they count toward the size of quorums.
    members: BTreeMap<NodeId, u64>,
    /// The version that created each space, by prefix.
    created: BTreeMap<Bytes, u64>,
    /// The version under which all members copied the last finished move, or 0.
    pub(super) last_finished_move: u64,
    /// Opaque bytes that travel with the layout, such as the addresses of the members.
    pub attachment: Bytes,
}

#[derive(Clone, Debug, Eq, PartialEq)]
struct Move {
    target: Placement,
    /// All versions from this one on have a move, so no tombstone was removed under them.
    began: u64,
}

/// Identifies a layout in a handshake. The default is version 0.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) struct LayoutId {
    pub(super) version: u64,
    pub(super) digest: u64,
}

impl Layout {
    /// Returns version 0, with which every store begins: each of the `founders` holds every key.
    /// They are the [`replicas`](super::Config::replicas) of the configuration.
    pub fn new(founders: impl IntoIterator<Item = NodeId>) -> Self {
        let current = Placement::replicated(founders);
        Self {
            version: 0,
            members: current.nodes.iter().map(|node| (*node, 0)).collect(),
            current,
            moving: None,
            created: BTreeMap::from([(Bytes::new(), 0)]),
            last_finished_move: 0,
            attachment: Bytes::new(),
        }
    }

    /// Begins a move to `target`, or redirects the move in progress. New nodes become members at
    /// once. A move to the [current](Self::current) placement cancels the move.
    ///
    /// # Errors
    ///
    /// If `target` has other spaces, is too large, or has an expelled node. A move that replaces
    /// an expelled majority cannot be canceled, because its target may have the last copies.
    pub fn move_to(&mut self, target: Placement) -> Result<(), LayoutError> {
        if !target.spaces.keys().eq(self.current.spaces.keys()) {
            return Err(LayoutError::OtherSpaces);
        }
        if target == *self.target().unwrap_or(&self.current) {
            return Ok(());
        }
        self.check_target(&target)?;

        let mut next = self.clone();
        next.raise_version();
        next.members
            .retain(|node, _| self.current.nodes.contains(node) || target.nodes.contains(node));
        for node in target.nodes.difference(&self.current.nodes) {
            next.members.entry(*node).or_insert(next.version);
        }

        let began = self.moving.as_ref().map_or(next.version, |moving| moving.began);
        next.moving = if target == self.current { None } else { Some(Move { target, began }) };
        next.check_size()?;
        *self = next;
        Ok(())
    }

    /// Makes the target the current placement. Nodes outside of it cease to be members.
    ///
    /// `copied_version` **must come from** [`Store::copied_version`](super::Store::copied_version),
    /// or keys are lost. Returns `false` and changes nothing if that is not the present version.
    pub fn finish_move(&mut self, copied_version: u64) -> bool {
        if copied_version != self.version {
            return false;
        }
        let Some(Move { target, .. }) = self.moving.take() else { return false };

        self.members.retain(|node, _| target.nodes.contains(node));
        self.current = target;
        self.last_finished_move = copied_version;
        self.raise_version();
        true
    }

    /// Declares `node` dead for good, so that moves, rebuilds and the removal of tombstones no
    /// longer wait for it. **Writes that only this node has are lost.** Its ranges lack a replica
    /// until a move leaves it out.
    ///
    /// A move in progress continues without the node. The ranges that were moving to it also stay
    /// at their current replicas, until [`move_to`](Self::move_to) is called again.
    pub fn expel(&mut self, node: NodeId) {
        if self.members.remove(&node).is_none() {
            return;
        }

        if let Some(Move { target, began }) = &self.moving
            && target.nodes.contains(&node)
        {
            let target = self.without_expelled(target);
            self.moving =
                if target == self.current { None } else { Some(Move { target, began: *began }) };
        }
        self.raise_version();
    }

    /// Adds an empty space, as [`Placement::insert`] does. Nothing is copied, so the space is
    /// usable at once, even while members are down.
    ///
    /// The space is placed on current nodes. A move in progress keeps it there, until
    /// [`move_to`](Self::move_to) is called again.
    ///
    /// # Errors
    ///
    /// See [`LayoutError`].
    pub fn create_space(
        &mut self,
        prefix: Bytes,
        ranges: BTreeMap<Bytes, BTreeSet<NodeId>>,
    ) -> Result<(), LayoutError> {
        let mut next = self.clone();
        next.raise_version();
        next.current.insert(prefix.clone(), ranges.clone())?;
        if let Some(Move { target, .. }) = &mut next.moving {
            target.nodes.extend(ranges.values().flatten());
            target.insert(prefix.clone(), ranges)?;
        }
        next.created.insert(prefix, next.version);

        next.check_size()?;
        *self = next;
        Ok(())
    }

    /// Removes the space with exactly this prefix. **The replicas delete its keys.**
    pub fn drop_space(&mut self, prefix: &[u8]) {
        if self.created.remove(prefix).is_none() {
            return;
        }

        self.current.spaces.remove(prefix);
        if let Some(moving) = &mut self.moving {
            moving.target.spaces.remove(prefix);
        }
        self.raise_version();
    }

    /// Returns the number of changes so far.
    #[must_use]
    pub const fn version(&self) -> u64 {
        self.version
    }

    /// Returns the version under which the last finished move was copied, or 0. While it stays the
    /// same, each key keeps its [current](Self::current) replicas.
    #[must_use]
    pub const fn last_finished_move(&self) -> u64 {
        self.last_finished_move
    }

    /// Returns the placement from before any move in progress.
    #[must_use]
    pub const fn current(&self) -> &Placement {
        &self.current
    }

    /// Returns the placement to which the keys are moving.
    #[must_use]
    pub fn target(&self) -> Option<&Placement> {
        self.moving.as_ref().map(|moving| &moving.target)
    }

    /// Returns the nodes of both placements in ascending order, except for expelled ones.
    pub fn members(&self) -> impl Iterator<Item = NodeId> {
        self.members.keys().copied()
    }

    /// Returns whether a majority of some range is expelled, so that even quorum writes may be
    /// lost. Check this before committing the result of [`expel`](Self::expel).
    #[must_use]
    pub fn may_lose_writes(&self) -> bool {
        let mut ranges = self.current.spaces.values().flat_map(|ranges| ranges.values());
        ranges.any(|replicas| 2 * self.count_members(replicas) < replicas.len())
    }

    pub(crate) const fn raise_version(&mut self) {
        self.version = self.version.saturating_add(1);
    }

    pub(super) fn is_member(&self, node: NodeId) -> bool {
        self.members.contains_key(&node)
    }

    /// Returns whether `node` has been a member under all versions from `version` on.
    pub(super) fn is_member_since(&self, node: NodeId, version: u64) -> bool {
        self.members.get(&node).is_some_and(|joined| *joined <= version)
    }

    /// Returns whether the copy of `key` that `node` had under the version `former` is still valid.
    /// Otherwise the node may have missed a deletion whose tombstone is gone.
    pub(super) fn is_copy_valid(&self, node: NodeId, key: &[u8], former: u64) -> bool {
        let Some((prefix, _)) = self.current.space_of(key) else { return false };
        if !self.is_member_since(node, former) || self.created[prefix] > former {
            return false;
        }

        // A move needs every member's report, so a current replica cannot have lost and regained
        // the key unnoticed.
        if self.current.replicas(key).contains(&node) {
            return true;
        }
        let Some(Move { target, began }) = &self.moving else { return false };
        target.replicas(key).contains(&node) && *began <= former
    }

    /// Returns the first part of `scan` in which all keys have the same replicas.
    pub(super) fn first_range(&self, scan: &Scan) -> Scan {
        let mut part = scan.clone();
        self.current.truncate_to_first_range(&mut part);
        if let Some(target) = self.target() {
            target.truncate_to_first_range(&mut part);
        }
        part
    }

    /// Returns whether a key whose space is also in `former` may have other replicas now.
    pub(super) fn may_relocate_keys(&self, former: &Self) -> bool {
        self.moving.is_some()
            || former.moving.is_some()
            || self.last_finished_move != former.last_finished_move
            || self.members != former.members
    }

    pub(super) fn id(&self) -> LayoutId {
        if self.version == 0 {
            return LayoutId::default();
        }
        LayoutId { version: self.version, digest: XxHash3_64::oneshot(&self.to_bytes()) }
    }

    /// Returns the binary form, which `Wire::decode` reads.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        let mut out = BytesMut::new();
        self.encode(&mut out);
        out.freeze()
    }

    fn check_target(&self, target: &Placement) -> Result<(), LayoutError> {
        if target.nodes.is_empty() {
            return Err(LayoutError::NoReplicas);
        }
        if *target == self.current && !self.may_lose_writes() {
            return Ok(());
        }

        let mut staying = target.nodes.intersection(&self.current.nodes);
        match staying.find(|node| !self.is_member(**node)) {
            Some(node) => Err(LayoutError::Expelled { node: *node }),
            None => Ok(()),
        }
    }

    /// Returns `target` without expelled nodes. Each range that loses a replica keeps its current
    /// ones instead, so that the finish drops no live copy in favor of a dead one.
    fn without_expelled(&self, target: &Placement) -> Placement {
        let live = |nodes: &BTreeSet<NodeId>| -> BTreeSet<_> {
            nodes.iter().copied().filter(|node| self.is_member(*node)).collect()
        };

        let mut repaired = Placement::new(live(&target.nodes));
        for (prefix, target_ranges) in &target.spaces {
            let mut ranges = BTreeMap::new();
            for first in target_ranges.keys().chain(self.current.spaces[prefix].keys()) {
                let key = [&prefix[..], first].concat();
                let planned = target.replicas(&key);
                let survivors = live(&(planned | self.current.replicas(&key)));

                // Without survivors, the caller has to choose new replicas.
                let is_kept = live(planned) == *planned || survivors.is_empty();
                ranges.insert(first.clone(), if is_kept { planned.clone() } else { survivors });
            }
            repaired.nodes.extend(ranges.values().flatten());
            repaired.insert(prefix.clone(), ranges).expect("the spaces and ranges were valid");
        }
        repaired
    }

    fn count_members(&self, nodes: &BTreeSet<NodeId>) -> usize {
        nodes.iter().filter(|node| self.is_member(**node)).count()
    }

    fn check_size(&self) -> Result<(), LayoutError> {
        if self.members.len() > MEMBERS_MAX {
            return Err(LayoutError::TooManyMembers {
                members: self.members.len(),
                max: MEMBERS_MAX,
            });
        }
        for placement in [&self.current].into_iter().chain(self.target()) {
            let mut encoded = BytesMut::new();
            wire::put_placement(placement, &mut encoded);
            if encoded.len() > PLACEMENT_BYTES_MAX {
                return Err(LayoutError::TooLarge {
                    bytes: encoded.len(),
                    max: PLACEMENT_BYTES_MAX,
                });
            }
        }
        Ok(())
    }
}

/// A layout is sent as one message. This fits about 15,000 ranges.
const PLACEMENT_BYTES_MAX: usize = 256 << 10;
