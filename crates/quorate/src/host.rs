//! One process with several handles.
//!
// The program of the manual needs the module `crdt`.
#![cfg_attr(any(feature = "crdt", not(doctest)), doc = include_str!("host.md"))]

pub use quorate_core::RequestError;
pub use quorate_transport::Application;
pub use quorate_transport::directory::{BoxError, ConfigError, StartError, StopError};
#[cfg(feature = "tls")]
pub use quorate_transport::{TlsConfig, TlsStage};

pub use crate::running::{Boot, Caller, CoreConfig, Environment, Running, Status};
#[cfg(feature = "grpc")]
pub use crate::server::GrpcService;
#[cfg(feature = "websocket")]
pub use crate::server::HttpService;
#[cfg(feature = "http")]
pub use crate::server::MonitoringService;
pub use crate::server::{
    AdminError, BackupInfo, BackupSchedule, Config, CustomPart, Founding, Host, HostBuilder,
    HostStatus, Init, MemberChange, Operable, PartConfig, PartStatus, Tuning, verify_backup,
};

/// Another name of [`Config`].
pub type HostConfig = Config;

/// The type parameter with which [`Host`] implements the traits of the families, such as the one
/// that `Cluster::on` takes. The compiler infers it.
#[derive(Debug)]
#[non_exhaustive]
pub struct Marker;
