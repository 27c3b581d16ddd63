#![doc = include_str!("../README.md")]

mod admin;
mod catalog;
mod client;
mod command;
mod descriptor;
mod form;
mod identity;
mod layout;
mod message;
mod node;
mod page;
mod relay;
mod request;
mod shards;
#[doc(hidden)]
pub mod simulated;
mod state;
#[cfg(feature = "transactions")]
pub mod transactions;

pub use client::Client;
pub use descriptor::RangeInfo;
pub use layout::Layout;
pub use page::Page;
pub use quorate::{
    self, Bytes, Certainty, ClientConfig, ClientError, Config, Host, HostConfig, NodeId, StartError,
};
pub use quorate_partitioning::{KeyRange, RangeId};
pub use shards::Shards;
