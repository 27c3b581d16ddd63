//! Checks the directory of the shop, so that its faults get a plain message.

use std::fs;
use std::path::Path;

use quorate_systems::Failure;

use crate::plan::{Name, Tier};

/// Accepts a new directory, and one in which each tier can start.
pub(super) fn check(data: &Path) -> Result<(), Failure> {
    if !Name::all().into_iter().any(|name| has_data(data, name)) {
        return Ok(());
    }
    Tier::ALL.into_iter().try_for_each(|tier| check_tier(data, tier))
}

/// Refuses a replicated tier that has lost its majority. With one replica left, it would wait
/// forever. With none, it would begin anew, while the other tiers remember its former numbers.
pub(super) fn check_tier(data: &Path, tier: Tier) -> Result<(), Failure> {
    let lost = tier.processes().into_iter().filter(|name| !has_data(data, *name));
    let lost: Vec<String> = lost.map(|name| name.to_string()).collect();
    if matches!(tier, Tier::Config | Tier::Database | Tier::Queue) && lost.len() > 1 {
        let advice = "a tier can rebuild only one replica, so start with an empty directory";
        return Err(format!("{} lacks {}: {advice}", data.display(), lost.join(", ")).into());
    }
    Ok(())
}

pub(super) fn is_disk_full(data: &Path) -> bool {
    let free = rustix::fs::statvfs(data).map(|disk| disk.f_bavail.saturating_mul(disk.f_frsize));
    free.is_ok_and(|bytes| bytes < FREE_BYTES_MIN)
}

fn has_data(data: &Path, name: Name) -> bool {
    fs::read_dir(data.join(name.to_string())).is_ok_and(|mut files| files.next().is_some())
}

const FREE_BYTES_MIN: u64 = 1 << 20;
