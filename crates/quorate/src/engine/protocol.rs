//! The protocol of a node, and the formats of its entries, snapshots and calls.

pub(crate) mod batch;
pub(crate) mod calls;
pub(crate) mod cluster_id;
pub(crate) mod directory_numbers;
pub(crate) mod entry;
pub(crate) mod header;
pub(crate) mod identity;
pub(crate) mod keys;
pub(crate) mod relay;
pub(crate) mod requests;
pub(crate) mod wire;
