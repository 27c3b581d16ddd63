//! The server below all handles, and `Running`.

mod backups;
mod bootstrap;
#[cfg(feature = "tls")]
mod custom;
mod directories;
mod families;
mod founding;
mod full_disk;
mod migration;
pub(crate) mod notes;
mod parts;
mod peers;
mod port;
mod requests;
mod runtimes;
mod salvage;
#[cfg(feature = "toml")]
mod settings;
pub(crate) mod site;
#[cfg(feature = "tls")]
mod tls;
#[cfg(all(feature = "grpc", feature = "tls", feature = "websocket"))]
mod tunnels;
pub(crate) mod world;
