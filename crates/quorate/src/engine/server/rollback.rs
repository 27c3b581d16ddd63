//! Opens the log of a node, and rebuilds a directory that the peers know to be an old copy.
//!
//! ```text
//! open the log --> ask the peers --> not an old copy, or no answer: continue with this log
//!                                --> an old copy, and the others work: set aside, open a new log
//!                                --> an old copy otherwise: continue, and take no part
//! ```

use std::sync::Arc;

use quorate_transport::tcp::Tcp;
use quorate_wal::Wal;
use quorate_wal::data_dir::{DataDir, Upkeep};

use super::blocking;
use crate::engine::config::NodeConfig;
use crate::engine::error::StartError;
use crate::engine::node::dispatcher::Progress;
use crate::engine::server::directory::{self, Consent};

/// Opens a storage of the type `L`, which locks the directory. Also returns its log.
pub(crate) type OpenLog<L> = fn(&NodeConfig) -> Result<(L, Wal), StartError>;

/// The upkeep of an open directory, and what this start has done to the directory.
pub(crate) struct Checked {
    pub(crate) upkeep: Upkeep,
    /// Whether this start has created the log.
    is_new: bool,
}

/// Opens the storage, and polls `sockets` while it asks the peers.
pub(crate) async fn open_checked<L: Send + 'static>(
    config: &NodeConfig,
    tcp: &Tcp,
    sockets: impl Future<Output = ()> + Unpin,
    open_log: OpenLog<L>,
) -> Result<(L, Checked), StartError> {
    let runtime = config.runtime();
    let own_config = config.clone();
    let (storage, checked) = blocking(runtime, move || open(&own_config, open_log)).await?;
    tcp.set_witness(checked.upkeep.run().clone());
    let can_rebuild = true;
    let must_rebuild = !checked.is_new && tcp.ask_peers(runtime, sockets, can_rebuild).await;
    if !must_rebuild {
        return Ok((storage, checked));
    }

    let config = config.clone();
    let rebuild = move || {
        drop(checked);
        drop(storage);
        let place = directory::set_aside(&config)?;
        let (storage, checked) = open(&config, open_log)?;
        checked.upkeep.run().note_rebuild(place);
        Ok((storage, checked))
    };
    let (storage, checked) = blocking(runtime, rebuild).await?;
    tcp.set_witness(checked.upkeep.run().clone());
    Ok((storage, checked))
}

impl Checked {
    /// Lets the status and the health of the node show the problems of the directory.
    pub(crate) fn publish(&self, config: &NodeConfig, progress: &Progress) {
        progress.start_warnings.get_or_init(|| Vec::from_iter(DataDir::path_warning(&config.data)));
        progress.run.get_or_init(|| Arc::clone(self.upkeep.run()));

        #[cfg(feature = "tracing")]
        if self.is_new {
            crate::engine::admin::events::report_empty_start(config);
        }
    }
}

fn open<L>(config: &NodeConfig, open_log: OpenLog<L>) -> Result<(L, Checked), StartError> {
    directory::check_writable(config)?;
    let is_new = !directory::has_log(config)?;
    let (storage, log) = open_log(config)?;
    let upkeep = directory::open_upkeep(config, log, Consent::None)?;
    Ok((storage, Checked { upkeep, is_new }))
}
