//! Code for the longer examples: Raft nodes in one process, and addresses.

/// The README of the workspace. Its example is compiled and run as a test.
#[cfg(doctest)]
#[doc = include_str!("../../README.md")]
pub struct FrontPage;

pub mod address;
pub mod cluster;
