//! States on disk, streams of applied commands, and a test for determinism.

pub use crate::engine::state::deterministic::assert_deterministic;
pub use crate::engine::state::disk::{Data, DiskMachine, OnDisk, Pairs};
pub use crate::engine::state::follow::{Applied, Commands, FollowError};
pub use crate::engine::state::machine::Machine;
