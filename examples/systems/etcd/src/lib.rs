//! A server for the clients of etcd. The README describes it; this library exists for its tests.

mod arguments;
pub mod client;
mod demo;
mod errors;
mod member;
mod methods;
pub mod proto;
mod services;
mod start;
mod wire;

use arguments::Arguments;
pub use start::run;
