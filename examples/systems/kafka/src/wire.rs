//! The port for clients: frames, their order, and the memory that they hold.

mod connection;
mod request;
mod response;

pub(crate) use connection::{Close, serve};
pub(crate) use request::{APIS, Request};
pub(crate) use response::Response;
