//! Both kinds of replication in simulated worlds.

mod leaderless;
mod primary;
