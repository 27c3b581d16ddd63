//! One process with several handles.
//!
// The program of the manual needs the module `crdt`.
#![cfg_attr(any(feature = "crdt", not(doctest)), doc = include_str!("host.md"))]

#[cfg(feature = "grpc")]
pub use quorate_host::GrpcService;
#[cfg(feature = "websocket")]
pub use quorate_host::HttpService;
#[cfg(feature = "http")]
pub use quorate_host::MonitoringService;
pub use quorate_host::{
    AdminError, Application, BackupInfo, Boot, BoxError, Caller, Config, ConfigError, CustomPart,
    Environment, Host, HostBuilder, HostConfig, HostStatus, MemberChange, Operable, PartConfig,
    PartStatus, RequestError, Running, StartError, Status, StopError, verify_backup,
};
#[cfg(feature = "tls")]
pub use quorate_host::{TlsConfig, TlsStage};

/// The type parameter with which [`Host`] implements the traits of the families, such as the one
/// that `Cluster::on` takes. The compiler infers it.
#[derive(Debug)]
#[non_exhaustive]
pub struct Marker;
