//! The roles of a log's replicas. They are kept by the *authority*, a linearizable store that the
//! application provides, and change only by compare-and-set.

use std::collections::BTreeSet;
use std::fmt;

use bytes::{Buf as _, BufMut as _};
use quorate_clocks::Generation;
use quorate_core::{Bytes, BytesMut, DecodeError, NodeId, Wire, varint};

use super::position::COUNTER_MAX;

/// The primary, the in-sync set and the replicas of a log. Store the whole value, by serde or by
/// [`Wire`]: it also has private fields.
///
/// Replicas propose all changes except those of `replicas`, for which there is
/// [`with_replicas`](Self::with_replicas). Never add a node to `in_sync` yourself.
///
/// ```text
/// u8 format, 1 | u64 log id | u64 claim | version | generation | primary | in_sync | replicas
/// ```
///
/// A u64 is little-endian, and all other numbers are varints. A set is its size and its ascending
/// ids. From its highest bit on, a claim has `0xc1a1`, 12 bits with the number of generations since
/// the last take-over, and 36 random bits. Claims that 0.1.1 has stored are wholly random.
///
/// # Examples
///
/// ```
/// use quorate_replication::NodeId;
/// use quorate_replication::primary::Roles;
///
/// let mut stored = Roles::new(NodeId(1), [1, 2].map(NodeId));
/// let proposed = stored.with_replicas([1, 2, 3].map(NodeId));
/// assert!(stored.compare_and_set(proposed.clone()));
/// assert!(!stored.compare_and_set(proposed), "the version has risen");
/// assert!(!stored.in_sync.contains(&NodeId(3)), "n3 must first copy the log");
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Roles {
    /// The number of changes so far.
    pub version: u64,
    /// Rises whenever a replica begins to lead. No replica leads in generation 0.
    #[doc(alias = "leader epoch")]
    pub generation: Generation,
    /// The only replica that may lead in this generation. It is in sync.
    pub primary: NodeId,
    /// The replicas that have confirmed every committed entry.
    #[doc(alias = "ISR")]
    pub in_sync: BTreeSet<NodeId>,
    /// All replicas.
    pub replicas: BTreeSet<NodeId>,
    /// The random id that the first primary gave the log, or 0 in generation 0. Replicas store it
    /// to detect a directory of another log.
    pub(super) log_id: u64,
    /// A nonce from the proposal of this generation. Without it, a restarted primary could mistake
    /// a proposal from before the restart for its current one. It also records the last take-over.
    pub(super) claim: u64,
}

/// The next step of a move, from [`Roles::step_toward`].
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a move needs every kind")]
pub enum Step {
    /// Pass these roles to [`Roles::compare_and_set`] at the authority.
    Propose(Roles),
    /// Call [`Replica::transfer`](super::Replica::transfer) with this backup.
    Transfer(NodeId),
}

impl Roles {
    /// Returns the roles of a new log, with all `replicas` and the `primary` in sync.
    ///
    /// The log begins once the whole in-sync set has answered. To begin without a node, remove it
    /// from `in_sync` before the roles are first stored. In generation 0, a proposal may also do
    /// that, and name another primary.
    pub fn new(primary: NodeId, replicas: impl IntoIterator<Item = NodeId>) -> Self {
        let replicas: BTreeSet<_> = replicas.into_iter().chain([primary]).collect();
        Self {
            version: 0,
            generation: Generation(0),
            primary,
            in_sync: replicas.clone(),
            replicas,
            log_id: 0,
            claim: 0,
        }
    }

    /// Replaces these roles if the `proposed` ones are valid and have the next version, and returns
    /// whether it did. The authority must do this atomically.
    pub fn compare_and_set(&mut self, proposed: Self) -> bool {
        let is_accepted = proposed.is_valid()
            && self.version.checked_add(1) == Some(proposed.version)
            && proposed.generation >= self.generation;
        if is_accepted {
            *self = proposed;
        }
        is_accepted
    }

    /// Returns a proposal with other `replicas`. New ones join the in-sync set once they have the
    /// log. A proposal without the primary is invalid: hand that role over first.
    #[must_use]
    pub fn with_replicas(&self, replicas: impl IntoIterator<Item = NodeId>) -> Self {
        let replicas: BTreeSet<_> = replicas.into_iter().collect();
        Self { in_sync: &self.in_sync & &replicas, replicas, ..self.next_version() }
    }

    /// Returns the next step that moves the log to the replicas in `target`: add the new ones, hand
    /// over to the first one if the primary leaves, and drop the old ones. Returns `None` until the
    /// whole target is in sync, after the last step, and for an empty target.
    ///
    /// Take steps only at the replica that [leads](super::Role::Primary) in these roles. The roles
    /// alone may name a primary that has lost its disk, and a step could then drop the last copy.
    /// The target may change between steps.
    #[doc(alias = "reassignment")]
    #[must_use]
    pub fn step_toward(&self, target: &[NodeId]) -> Option<Step> {
        let successor = *target.first()?;
        let target: BTreeSet<_> = target.iter().copied().collect();

        if !target.is_subset(&self.replicas) {
            Some(Step::Propose(self.with_replicas(&self.replicas | &target)))
        } else if target == self.replicas || !target.is_subset(&self.in_sync) {
            None
        } else if target.contains(&self.primary) {
            Some(Step::Propose(self.with_replicas(target)))
        } else {
            Some(Step::Transfer(successor))
        }
    }

    pub(super) fn next_version(&self) -> Self {
        Self { version: self.version.saturating_add(1), ..self.clone() }
    }

    /// Returns whether both roles name the same run of the same primary.
    pub(super) fn has_primary_of(&self, other: &Self) -> bool {
        self.generation == other.generation
            && self.primary == other.primary
            && self.claim == other.claim
    }

    pub(super) fn is_valid(&self) -> bool {
        self.in_sync.contains(&self.primary)
            && self.in_sync.is_subset(&self.replicas)
            && self.version.max(self.generation.0) <= COUNTER_MAX
    }
}

impl Wire for Roles {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(FORMAT);
        self.log_id.encode(out);
        self.claim.encode(out);
        varint::put(self.version, out);
        varint::put(self.generation.0, out);
        varint::put(self.primary.0, out);
        for set in [&self.in_sync, &self.replicas] {
            varint::put(set.len() as u64, out);
            for node in set {
                varint::put(node.0, out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let found = input.try_get_u8()?;
        if found != FORMAT {
            return Err(DecodeError::UnknownKind { field: "format of roles", found });
        }
        let roles = Self {
            log_id: u64::decode(input)?,
            claim: u64::decode(input)?,
            version: varint::take("version", input)?,
            generation: Generation(varint::take("generation", input)?),
            primary: NodeId(varint::take("primary", input)?),
            in_sync: take_set(input)?,
            replicas: take_set(input)?,
        };
        if roles.is_valid() { Ok(roles) } else { Err(DecodeError::Mismatch { field: "roles" }) }
    }
}

impl fmt::Display for Roles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { version, generation, primary, in_sync, replicas, .. } = self;
        write!(f, "v{version} generation={generation} primary={primary}")?;
        for (name, set) in [("in_sync", in_sync), ("lagging", &(replicas - in_sync))] {
            if !set.is_empty() {
                let nodes: Vec<_> = set.iter().map(NodeId::to_string).collect();
                write!(f, " {name}={}", nodes.join(","))?;
            }
        }
        Ok(())
    }
}

fn take_set(input: &mut Bytes) -> Result<BTreeSet<NodeId>, DecodeError> {
    let mut set = BTreeSet::new();
    for _ in 0..varint::take_count("replicas", 1, input)? {
        let node = NodeId(varint::take("replica", input)?);
        if set.last().is_some_and(|last| *last >= node) {
            return Err(DecodeError::OutOfRange { field: "replica", found: node.0 });
        }
        set.insert(node);
    }
    Ok(set)
}

const FORMAT: u8 = 1;
