//! The means with which an operator watches, saves and repairs a node.

pub(crate) mod backup;
#[cfg(feature = "tracing")]
pub(crate) mod events;
pub(crate) mod health;
pub(crate) mod meter;
pub(crate) mod offline;
pub(crate) mod status;
