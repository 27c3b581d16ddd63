//! Writes and reads from a process outside the cluster.

pub use crate::engine::client::{Client, ClientConfig, ClientError, Right};
pub use crate::engine::state::query::Query;
