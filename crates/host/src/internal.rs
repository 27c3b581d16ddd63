//! The items with which other Quorate crates run their handles. They are not part of the public
//! API.
//!
//! A handle becomes a part of a host in three steps:
//!
//! ```text
//! let opening = host.open_part(name, KIND).await?;    checks the name and the directory
//! let handle = start(opening.part()).await?;          the usual start, on the part's runtime
//! let host = opening.attach(operations).await?;       the user's handle must keep this `Host`
//! ```

pub use quorate_transport::any_runtime::AnyRuntime;
pub use quorate_transport::tcp::AddressError;
pub use quorate_wal::data_dir::Place;

#[cfg(fuzzing)]
pub use crate::host::fuzzing::decode_all;
pub use crate::host::{
    AdminClient, Capture, Kind, MemberChange, Members, Opening, Operations, Part, Recovery, Roster,
    Selection, check_address, client_runtime, counter, gauge, is_backup, verify_backup,
};
#[cfg(feature = "http")]
pub use crate::http::{HttpPort, Page, Pages};
pub use crate::listen::listen;
pub use crate::running::{Family, SendProtocol};
pub use crate::security::{Access, Right, Security};
pub use crate::settings::{Reader, Value};
pub use crate::trials::{TrialFrame, Trials, Verdict, own_program};
