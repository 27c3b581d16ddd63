//! Gives a simulated node the history and the upkeep of a real directory. Several crates use this.
//!
//! A suite calls [`guard`] in each start, and adjusts its plans with `Plan::add_accidents`. It then
//! sees "old copy refused", "old copy repaired", "deleted log" and "fork".

use std::sync::Arc;

use quorate_sim::quorate_core::Disk;
use quorate_sim::{Boot, Guard, Protocol, Refused, Remedy};
use quorate_wal::Wal;
use quorate_wal::data_dir::{DataDir, OnRollback, Run, RunConfig};

/// Begins a run on `logs`, which have just been opened. Its history is in `directory`.
pub(crate) fn guard<P: Protocol, D: Disk + 'static>(
    boot: &Boot<'_, P>,
    directory: D,
    logs: Vec<Wal<D>>,
    remedy: Remedy,
) -> Result<Arc<Run<D>>, Refused> {
    let config = RunConfig {
        on_rollback: match remedy {
            Remedy::Rebuild => OnRollback::Rebuild,
            Remedy::AcceptLoss => OnRollback::Refuse,
        },
        last_resort: "accept the loss",
        accepts_loss: boot.accepts_loss(),
        run_id: boot.seed(),
        wall_millis: boot.incarnation(),
    };
    let run = Arc::new(Run::open(DataDir::new(directory), logs, config).map_err(Refused::new)?);
    // On a full disk, the node runs without claims until an upkeep succeeds.
    _ = run.save();

    let kept = Arc::clone(&run);
    let upkeep = move || {
        kept.inspect();
        kept.save().is_ok()
    };
    boot.set_guard(Guard { witness: run.clone(), upkeep: Box::new(upkeep), remedy });
    Ok(run)
}
