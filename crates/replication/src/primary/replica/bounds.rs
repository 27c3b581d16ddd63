//! Decides how far the log of a replica may be compacted by key. The store does the work (see
//! `log_store/key_compaction.rs`).

use quorate_clocks::Generation;

use super::{Replica, State};
use crate::primary::{Index, Position};

#[derive(Clone, Copy, Debug)]
pub(in crate::primary) struct Bounds {
    /// The last entry that may replace earlier ones.
    pub(in crate::primary) last: Position,
    /// Tombstones after this index stay.
    pub(in crate::primary) max_horizon: Index,
    pub(in crate::primary) generation: Generation,
}

impl Replica {
    /// Returns the bounds for compacting the entries before `end`, and from then on treats the log
    /// as compacted. Returns `None` if the log must stay as it is.
    pub(in crate::primary) fn begin_key_compaction(&mut self, end: Index) -> Option<Bounds> {
        let local = &mut self.local;
        let received_by_backups = match &self.state {
            State::Leading(leading) => leading.replicated(local),
            State::Following(_) => local.last().index,
            // A forked or foreign replica may have the only copy of its entries.
            _ => return None,
        };

        // A take-over may have replaced committed entries, so wait until the primary confirms them.
        let generation = local.roles.generation;
        if local.confirmed_generation != generation
            || local.predates_take_over()
            || !local.outputs.is_durable(local.log.stamp_write)
        {
            return None;
        }

        // An uncommitted entry may be truncated, which would not bring back what it has replaced.
        let last = end.previous().min(local.commit_index).min(local.delivered);
        if last < local.log.outline.first() {
            return None;
        }

        // A backup behind the horizon discards its log. It must not hold one of the last copies,
        // and a running backup must be able to finish its copy.
        let needed_copies = local.config.min_in_sync.min(local.roles.replicas.len());
        let has_copies = local.roles.in_sync.len() >= needed_copies;
        let max_horizon = if has_copies { last.min(received_by_backups) } else { Index(0) };

        local.log.outline.horizon.generation = generation;
        Some(Bounds { last: local.log.outline.position(last)?, max_horizon, generation })
    }
}
