//! The hash that distinguishes the binary of a node from other builds.

use std::any::type_name;

use crate::engine::config::NodeConfig;
use crate::running::own_program;

/// Returns [`Tuning::program`], or a hash of the executable and of the name of the state. The first
/// call reads the executable.
#[doc(hidden)]
#[must_use]
pub fn program<S>(config: &NodeConfig) -> u64 {
    let of_state = u64::from(crc32fast::hash(type_name::<S>().as_bytes()));
    config.program.unwrap_or_else(|| own_program(config.runtime()) ^ of_state)
}
