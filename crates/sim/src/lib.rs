#![doc = include_str!("../README.md")]
//!
//! [`Storage`]: quorate_core::Storage
//! [`Transport`]: quorate_core::Transport

// `suite` draws a `plan` from each seed and runs it in a `world`. If the run fails, `shrink`
// shortens it and `recording` draws it. `system` and `law` are the traits that a test implements.
// `links`, `disk` and `clock` model the hardware, and `decision` is the source of all randomness.
//
// `time` and `network` run async code without a world. `kit` has the conformance tests, and
// `stories` runs script tests.

mod bandwidth;
mod byte_limit;
mod client;
mod clock;
mod damage;
mod decision;
mod disk;
pub mod kit;
mod law;
mod links;
#[cfg(feature = "maelstrom")]
pub mod maelstrom;
mod mistake;
mod network;
mod plan;
pub mod recording;
mod records;
mod seeds;
mod shrink;
mod stories;
mod stream;
mod suite;
mod system;
mod time;
mod trace;
mod violation;
mod world;

pub use bandwidth::Bandwidth;
pub use byte_limit::ByteLimit;
pub use bytes::Bytes;
pub use client::{Done, Draw, Invoked, OpId, Reply};
pub use clock::{Clock, Wander};
pub use damage::damage;
pub use decision::{Delay, Ratio, mix};
pub use disk::{Disk, DiskFile, DiskLock, Op, Operation};
pub use law::{Law, ViolationKind};
pub use mistake::Mistake;
pub use network::{ByteStream, Endpoint, Network, NetworkStats, VirtualRuntime};
pub use plan::{Family, Fault, FaultKind, Faults, Knobs, Plan, PlanError, Setting};
pub use quorate_check::{self as check, History, history};
pub use quorate_core::{self, Instant, NodeId, Protocol};
pub use recording::Recording;
pub use records::Records;
pub use seeds::{Caught, check_seeds, count_caught};
pub use shrink::Size;
pub use stories::check_stories;
pub use suite::{Failure, Judge, Suite};
pub use system::{
    AnswerOf, Badge, Boot, DeliveryOf, EventOf, MessageOf, Node, Nodes, QueryOf, RecordOf, Refused,
    System,
};
pub use time::{VirtualTime, VirtualTimer};
pub use trace::Trace;
pub use violation::{Fingerprint, Phase, Violation};
#[doc(hidden)]
pub use world::{Guard, Remedy};
pub use world::{Stats, World, ready};
