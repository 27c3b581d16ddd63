//! Implementations of the traits of other libraries, which several families share.

pub mod openraft;
pub mod raft;
