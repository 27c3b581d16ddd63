//! The status of a [`Node`](crate::Node), its backups, and repairs of a stopped one.

pub use crate::engine::admin::backup::{Backup, BackupError, BackupInfo, restore, verify_backup};
pub use crate::engine::admin::health::Health;
pub use crate::engine::admin::offline::{recover_alone, skip_entry};
pub use crate::engine::admin::status::{PeerProblem, Reason, ShardCounts, Status, Summary};
pub use crate::engine::protocol::cluster_id::ClusterId;
