//! The protocols under all faults of the simulator.

mod gossip;
mod swim;
