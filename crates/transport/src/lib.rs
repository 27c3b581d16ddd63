#![doc = include_str!("../README.md")]
//!
//! [`Client`]: crate::rpc::Client
//! [`NotSent`]: crate::rpc::RequestError::NotSent
//! [`Rejected`]: crate::rpc::RequestError::Rejected
//! [`Request::certificate`]: crate::rpc::Request::certificate
//! [`Request::names`]: crate::rpc::Request::names
//! [`Server`]: crate::rpc::Server
//! [`Server::close`]: crate::rpc::Server::close
//! [`Tcp`]: crate::tcp::Tcp
//! [`Unknown`]: crate::rpc::RequestError::Unknown

// `rpc` and `tcp` are both built on `socket`, which dials, shakes hands, pings, and chooses between
// plain text and `tls`. `rpc/calls.rs` and `rpc/window.rs` decide the outcome of a call. `driver`
// runs a core, and `handle` queues the commands for it. `streams` builds reliable byte streams on
// any `Transport`.
mod address;
mod alarm;
#[doc(hidden)]
pub mod any_runtime;
mod backoff;
mod batch;
mod callers;
mod clock;
#[cfg(feature = "wal")]
pub mod directory;
mod driver;
mod frame;
mod handle;
mod home;
mod memory;
mod multiplexer;
mod pipeline;
mod queue;
pub mod rpc;
#[cfg(any(feature = "smol", feature = "tokio"))]
mod runtime;
mod socket;
mod streams;
pub mod tcp;
mod thread_timer;
#[cfg(any(feature = "tls", feature = "rustls-0_23-no-provider"))]
mod tls;
mod trace;
mod waiting_list;

pub use batch::{BatchConfig, Batcher};
pub use bytes::Bytes;
pub use callers::{CallError, Callers};
pub use driver::{Application, DriveError, drive};
pub use frame::{Decoder, Frame, FrameError, Hello, HelloError};
pub use handle::{Call, CommandError, Driver, Handle};
pub use memory::{Memory, Network};
pub use multiplexer::{Channel, ChannelId, Multiplexer, MultiplexerConfig, MultiplexerStats};
pub use pipeline::{Order, Pipeline};
pub use quorate_core::{
    self, Certainty, Closed, Instant, NodeId, ParseIdError, Protocol, Runtime, Timer, Transport,
};
#[cfg(feature = "smol")]
pub use runtime::smol::{Smol, SmolTimer};
#[cfg(feature = "tokio")]
pub use runtime::tokio::{Tokio, TokioTimer};
#[doc(hidden)]
pub use streams::Streams;
pub use thread_timer::ThreadTimer;
#[cfg(feature = "tls")]
pub use tls::files::{Certificates, CertificatesError, TlsConfig};
#[cfg(feature = "tls")]
#[doc(hidden)]
pub use tls::pem;
#[cfg(all(fuzzing, feature = "tls"))]
#[doc(hidden)]
pub use tls::revocations::fuzz_revocations;
#[cfg(any(feature = "tls", feature = "rustls-0_23-no-provider"))]
pub use tls::{Tls, TlsError, TlsStage};
pub use trace::TraceContext;
pub use waiting_list::WaitingList;
