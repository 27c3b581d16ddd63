//! The state of a move that is not part of its records.

use quorate_core::{Instant, WriteId};

/// The volatile state of an active partition. A new mover learns it again from the reports of
/// hosts.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Progress {
    /// The write of the last record of the partition.
    pub(super) write: WriteId,
    /// Whether the last record changed the step, so that it must be delivered.
    pub(super) is_new_step: bool,
    /// How often orders were repeated since the last useful report.
    pub(super) repeats: u32,
    /// The target, or in `Starting` the owner, has confirmed its last order of this step.
    pub(super) is_done: bool,
    pub(super) is_cancelled: bool,
    /// The time at which the step began, or at which the lag of the copy last changed.
    pub(super) progressed_at: Instant,
    /// The last reported lag of the copy.
    pub(super) lag: Option<u64>,
    /// The time at which the source first confirmed the fence, or confirmed it again after
    /// `is_gone`.
    pub(super) fenced_at: Option<Instant>,
    /// The source has confirmed that it accepts no more writes.
    pub(super) is_fenced: bool,
    /// The position at which the writes of the source end.
    pub(super) position: Option<u64>,
    /// The lease of the source has expired, or the source was declared lost.
    pub(super) is_gone: bool,
}
