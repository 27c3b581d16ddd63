//! Opening a directory without segments: it gets a new log, unless it has lost one.

use std::io;

use quorate_core::Disk;

use super::{Opened, Recovered, check_end, doing};
use crate::config::Config;
use crate::data_dir::has_owner;
use crate::error::OpenError;
use crate::format::header::Header;
use crate::format::name::Name;
use crate::index::Index;
use crate::log::create;
use crate::log::segment::{Active, Segments};
use crate::newest;
use crate::sync_mark::{self, Marking};

/// Creates a log in the directory with the files `names`, none of which is a segment.
pub(super) fn create_log<D: Disk>(
    disk: &D,
    config: &Config,
    marking: Marking,
    lock: Option<D::Lock>,
    names: &[String],
) -> Result<Opened<D>, OpenError> {
    // A node decides before it opens its log whether peers replace a lost one.
    let accepts_loss = match marking {
        Marking::Off => false,
        Marking::Enforced => has_owner(names),
        Marking::Ignored => true,
    };
    if let Some(sequence) = newest::find_missing(names, 0)
        && !accepts_loss
    {
        return Err(OpenError::MissingSegment { sequence });
    }
    // Releases before 0.2 have left only this sign of their log.
    if marking == Marking::Enforced
        && !accepts_loss
        && let Some(mark) = sync_mark::any_marked_end(disk).filter(|mark| Index(1) < *mark)
    {
        return Err(OpenError::SyncedRecordsLost { mark, found: Index(1) });
    }
    if lock.is_none() {
        // Without the lock, this could race with another process that creates the log.
        return Err(doing("create the log")(io::ErrorKind::PermissionDenied.into()));
    }
    check_end(config, Index(1))?;

    // Remove what a former log has left.
    newest::remove(disk, names).map_err(doing("remove an obsolete file"))?;
    let mark = sync_mark::begin(disk, names, marking).map_err(doing("remove the mark"))?;
    for name in names.iter().filter(|name| Name::is_temporary(name)) {
        disk.remove(name).map_err(doing("remove an obsolete file"))?;
    }

    let header = Header {
        log_id: config.seed.unwrap_or_else(random_id),
        sequence: 1,
        merged: None,
        next_index: 1,
        first_index: 1,
        previous_crc: 0,
        state: config.initial_state.clone(),
    };

    let created = create::new_segment(disk, &header).and_then(|segment| {
        segment.publish(disk).inspect_err(|_| {
            segment.discard(disk);
            // The file may have its final name already. Remove it, so that the next opening does
            // not find a log.
            _ = disk.remove(&header.name().to_string());
        })?;
        Ok(segment.file)
    });
    let file = created.map_err(|error| doing("create the log")(error.into()))?;
    newest::reset(disk, &[], header.sequence).map_err(doing("note the newest segment"))?;

    let active = Active::new(header, file);
    let segments = Segments::new(active, config.footer_cache_bytes);
    let recovered = Recovered {
        range: Index(1)..Index(1),
        cut: None,
        segments: 1,
        damaged: Vec::new(),
        lost: Vec::new(),
        doubtful: Vec::new(),
        read_only: None,
    };
    Ok(Opened { lock, segments, recovered, mark })
}

/// Returns a random number. The standard library offers no other source of random bits.
fn random_id() -> u64 {
    use std::hash::{BuildHasher as _, Hasher as _, RandomState};
    RandomState::new().build_hasher().finish()
}
