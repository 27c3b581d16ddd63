#![doc = include_str!("../README.md")]

mod backend;
mod head;
mod store;
mod view;

pub use store::Redb;
