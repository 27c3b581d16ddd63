//! Items for `quorate-postgres`, the program `quorate` and the simulations. They may change.

pub use crate::backups::{Backups, StoredBackup, TransferError};
pub use crate::client::{Client, Link, Rule, STORE};
pub use crate::driver::{Activity, Store};
pub use crate::election::candidate::{Campaign, Candidate, Progress};
pub use crate::election::lease::Lease;
pub use crate::election::observation::{Observation, Observations};
pub use crate::format::Format;
pub use crate::log::collector::Collector;
pub use crate::log::cursor::{AtEnd, Cursor};
pub use crate::log::keys::Keys;
pub use crate::log::objects::{Fence, Head, Manifest, Segment};
pub use crate::log::records::Records;
pub use crate::log::takeover::Takeover;
pub use crate::log::writer::{Change, Writer};
pub use crate::request::{Condition, Listed, Message, Request, Response, Version};
