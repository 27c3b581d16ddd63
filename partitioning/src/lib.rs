#![doc = include_str!("../README.md")]

// `placement` defines the interface from keys to nodes, and each algorithm has its own module.
// `hash_ring` and `named_range_map` add node names to `ring` and `range_map`. `plan` computes
// moves, and `mover` and `host` are the two sides of the protocol that carries them out. The script
// `tests/scripts/moves/a_move` shows one move step by step.

mod assignment;
pub mod bounded;
pub mod group;
pub mod hash;
mod hash_ring;
pub mod host;
pub mod hot_keys;
mod jump;
mod jump_nodes;
mod log2;
pub mod maglev;
pub mod memento;
pub mod mover;
mod named_range_map;
pub mod partitioner;
pub mod placement;
pub mod plan;
pub mod range_map;
mod rendezvous;
pub mod ring;
mod ring_key;
pub mod route_cache;
#[cfg(feature = "serde")]
mod serde_forms;
mod shares;
pub mod split;

pub use assignment::Assignment;
pub use bounded::{Bounded, LoadFactor};
pub use group::{Claim, Subscriber, Topic, TopicId, TopicPartition, assign};
#[cfg(feature = "ketama")]
pub use hash::Ketama;
pub use hash::Xxh3;
pub use hash_ring::HashRing;
pub use host::PartitionHost;
pub use hot_keys::HotKeys;
pub use jump::jump;
pub use jump_nodes::JumpNodes;
pub use maglev::{Maglev, TableSize};
pub use memento::{Memento, RemoveError};
pub use mover::Mover;
pub use named_range_map::NamedRangeMap;
pub use partitioner::{
    JumpPartitioner, KafkaMurmur2, PartitionId, Partitioner, RedisSlots, StickyPartition,
};
pub use placement::{BuildError, ChangeError, Node, Placement};
pub use plan::{Goal, MoveLimit, Plan, PlanError, ZoneRule, plan};
#[doc(inline)]
pub use range_map::RangeMap;
pub use range_map::{RangeId, SplitError};
pub use rendezvous::Rendezvous;
#[doc(inline)]
pub use ring::Ring;
pub use ring_key::RingKey;
pub use route_cache::{Advice, Lookup, RouteCache, RouteConfig, RouteRefusal};
pub use split::{Split, SplitConfig, SplitDecider};

#[doc(no_inline)]
pub use bytes::Bytes;
#[doc(no_inline)]
pub use quorate_core::{self, Certainty, DecodeError, NameCollision, NodeId, ParseIdError};
