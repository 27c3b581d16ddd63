//! Both kinds of replication in simulated worlds.

#[path = "../../quorate/tests/simulation/claims.rs"]
mod claims;
mod leaderless;
mod primary;
