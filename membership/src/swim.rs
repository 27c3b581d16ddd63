//! The protocol.

pub(crate) type Packet = std::convert::Infallible;
