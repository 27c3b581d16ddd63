#![doc = include_str!("../README.md")]
#![expect(clippy::disallowed_methods, reason = "real processes run in real time")]

pub mod campaign;
mod daemon;
mod directories;
pub mod guide;
mod mount;
mod nodes;
pub mod open_files;
mod parent;
mod ports;
pub mod postgres;
mod process;
mod program;
pub mod s3;
mod signal;
mod site;
pub mod valkey;
pub mod wait;
pub mod wait_async;

pub use directories::copy_directory;
pub use mount::Mount;
pub use nodes::Nodes;
pub use parent::{end_with_parent, follow_parent};
pub use ports::{Ports, free_port};
pub use process::Process;
pub use program::{example, find_program};
pub use signal::Signal;
pub use site::Site;
