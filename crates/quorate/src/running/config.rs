//! The settings of one core, which follow from those of its host.

use std::collections::BTreeMap;
use std::path::PathBuf;

use quorate_core::NodeId;
use quorate_transport::directory::StartError;
use quorate_wal::data_dir::{OnRollback, Place};

use crate::server::config::{REQUESTS_MAX, check_name};
use crate::server::{Part, Reader, Value};

/// The settings with which a host starts one core.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct CoreConfig {
    /// The id of this node.
    pub node: NodeId,
    /// The directory of the part.
    pub data: PathBuf,
    /// The address of each member, including this one.
    pub peers: BTreeMap<NodeId, String>,
    /// The name of the cluster.
    pub cluster: String,
    /// The maximum number of requests in progress. Further callers wait, at most for the
    /// `request_timeout` of the host.
    pub max_requests: usize,
    /// Whether this start follows a [recovery](crate::host::HostBuilder::recover). The directory
    /// may then be an old copy, or its log may have corrupt or missing records, so the node may
    /// have forgotten writes that it acknowledged.
    pub accept_lost_records: bool,
    /// Identifies the version of the binary. While a peer runs another version, typed handles check
    /// that the peer can read each write.
    pub(crate) program: Option<u64>,
    /// Whether the handle takes part in compatibility checks ("trials"). See `trials.rs`.
    pub(crate) has_trials: bool,
    /// How to react if the directory was rolled back to an old copy. Set by each typed handle.
    pub(crate) on_rollback: OnRollback,
    /// The advice to show if this node withdraws because of a fork, that is, because a peer has
    /// taken part with an old copy. `None` if the core resolves forks itself.
    pub(crate) fork_remedy: Option<&'static str>,
    /// Set for a core that repairs a rollback itself. A rebuild then keeps the log and appends one
    /// of these records: the one under the id of the peer that detected the rollback, or else the
    /// one under its own id.
    pub(crate) rollback_records: BTreeMap<NodeId, Vec<u8>>,
    pub(crate) part: Part,
}

impl CoreConfig {
    /// Returns the configuration of a core that runs as `part`. The caller then takes its own keys
    /// from `settings`, and calls `check_rest`.
    #[doc(hidden)]
    pub fn of_part(part: &Part, settings: &mut Reader) -> Result<Self, StartError> {
        let host = part.host_config();
        let mut config = Self {
            node: part.node(),
            data: part.place().path().to_owned(),
            peers: part.peers().clone(),
            cluster: host.cluster.clone(),
            max_requests: host.max_requests,
            accept_lost_records: part.recovery().is_some(),
            program: host.program,
            has_trials: false,
            on_rollback: OnRollback::Ignore,
            fork_remedy: None,
            rollback_records: BTreeMap::new(),
            part: part.clone(),
        };

        // The directory of a standalone handle may have another cluster name than its host.
        settings.set("cluster", &mut config.cluster, Value::text)?;
        settings.set("max_requests", &mut config.max_requests, Value::count)?;
        settings.set("program", &mut config.program, Value::number)?;

        check_name("cluster", &config.cluster)?;
        if !(1..=REQUESTS_MAX).contains(&config.max_requests) {
            let reason = format!("use 1 to {REQUESTS_MAX}");
            return Err(StartError::Invalid { key: "max_requests", reason });
        }
        Ok(config)
    }

    /// Returns the location of the directory, which may be on a user-supplied disk.
    pub(crate) fn place(&self) -> Place {
        self.part.place()
    }
}
