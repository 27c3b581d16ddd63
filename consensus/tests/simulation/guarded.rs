//! The storage of a hosted core in a world: a real log, whose node exchanges claims.

#[path = "../../../crates/quorate/tests/simulation/claims.rs"]
mod claims;

use quorate_core::{Protocol, Wire};
use quorate_sim::{Boot, Disk, Refused, Remedy};
use quorate_wal::{Config, RecordStore};

pub(crate) fn open<P: Protocol<Record: Wire>>(
    boot: &Boot<'_, P>,
    remedy: Remedy,
) -> Result<RecordStore<P::Record, Disk>, Refused> {
    let mut config = Config::default();
    config.seed = Some(boot.seed());
    config.segment_bytes = 8 << 10;

    // A new log needs room, which the operator frees.
    let opened = RecordStore::open_inline(boot.disk(), config.clone()).or_else(|_| {
        boot.disk().clear_capacity();
        RecordStore::open_inline(boot.disk(), config)
    });
    let (storage, _) = opened.map_err(Refused::new)?;

    let run = claims::guard(boot, boot.disk(), vec![storage.wal().clone()], remedy)?;
    if remedy == Remedy::Rebuild {
        run.stand_back_after_forks("choose a history");
    }
    Ok(storage)
}
