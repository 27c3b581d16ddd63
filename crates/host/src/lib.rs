#![doc = include_str!("../README.md")]

// The crate has two layers. `running` is the handle of one core: `launch` starts it, `directory`
// opens its log, `listen`, `gate` and `pins` admit its peers, and `trials` checks writes during a
// rolling upgrade. `host` runs several handles on one port, and has its own map of modules.
// `settings`, `security` and `http` also serve other crates, through `internal`.
mod barrier;
mod caller;
mod config;
mod directory;
mod environment;
#[cfg(feature = "tracing")]
mod events;
mod gate;
mod host;
#[cfg(feature = "http")]
mod http;
#[doc(hidden)]
pub mod internal;
mod launch;
mod listen;
mod pins;
mod running;
mod security;
mod settings;
mod status;
mod storage;
mod trials;

pub use caller::Caller;
pub use config::Config;
pub use environment::{Boot, Environment};
#[cfg(feature = "grpc")]
pub use host::GrpcService;
#[cfg(feature = "websocket")]
pub use host::HttpService;
#[cfg(feature = "http")]
pub use host::MonitoringService;
pub use host::{
    AdminError, BackupInfo, CustomPart, Host, HostBuilder, HostConfig, HostStatus, MemberChange,
    Operable, PartConfig, PartStatus, verify_backup,
};
pub use quorate_core::{self, Bytes, Certainty, NodeId, ParseIdError, RequestError};
pub use quorate_transport::directory::{BoxError, ConfigError, StartError, StopError};
pub use quorate_transport::{self, Application};
#[cfg(feature = "tls")]
pub use quorate_transport::{TlsConfig, TlsStage};
#[doc(hidden)]
pub use quorate_wal::data_dir::OnRollback;
pub use running::Running;
pub use status::Status;
