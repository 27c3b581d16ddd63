//! Rebuilds a resource from a log that lacks some records.

use std::ops::RangeInclusive;
use std::panic::{AssertUnwindSafe, catch_unwind};

use quorate_core::NodeId;

use super::Resource;
use super::snapshots::{Replayed, Snapshot};
use crate::two_phase::{self, salvage::Remains};
use crate::xa::BoxError;

#[derive(Default)]
pub(super) struct Salvaged {
    /// The records that must follow the new snapshot in the log.
    pub(super) checkpoint: Vec<two_phase::Record>,
    /// The numbers of the commits that the resource lacks.
    pub(super) lost: Vec<RangeInclusive<u64>>,
}

/// Applies all readable commits to the snapshot of `replayed`.
pub(super) fn salvage<R: Resource>(
    node: NodeId,
    replayed: &mut Replayed,
) -> Result<Salvaged, BoxError> {
    let mut commits = replayed.snapshot.as_ref().map_or(0, |snapshot| snapshot.commits);
    let mut resource: R = match &replayed.snapshot {
        // A new log chooses its own ranges.
        _ if replayed.records.is_empty() && commits == 0 => return Ok(Salvaged::default()),
        // The commits of another version would have another effect.
        Some(snapshot) if snapshot.version != R::VERSION => return Ok(Salvaged::default()),
        Some(snapshot) => quorate_codec::decode(&snapshot.data)
            .map_err(|error| format!("the stored resource cannot be read: {error}"))?,
        None => R::default(),
    };

    let remains = Remains::of(&replayed.records);
    let mut lost = Vec::new();
    for (number, redo) in remains.redos.range(commits.saturating_add(1)..) {
        let work = quorate_codec::decode(redo)
            .map_err(|error| format!("stored work cannot be read: {error}"))?;
        // Work may rely on a lost commit. If it panics, it counts as lost too.
        if catch_unwind(AssertUnwindSafe(|| resource.commit(work))).is_ok() {
            lost.push(commits + 1..=number - 1);
            commits = *number;
        }
    }
    lost.push(commits.saturating_add(1)..=remains.last_commit);
    lost.retain(|numbers| !numbers.is_empty());

    let commits = commits.max(remains.last_commit);
    let data = quorate_codec::encode(&resource)
        .map_err(|error| format!("the resource cannot be stored: {error}"))?;
    replayed.snapshot = Some(Snapshot { version: R::VERSION, commits, data: data.into() });
    Ok(Salvaged { checkpoint: remains.into_checkpoint(node, commits), lost })
}
