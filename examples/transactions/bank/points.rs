//! The crash points of two-phase commit: C0 to C9 kill the coordinator n1, and P0 to P6 the
//! participant n2. `trap.rs` explains the steps.

use std::ops::RangeInclusive;

pub(super) struct Point {
    pub(super) name: &'static str,
    /// The step at which the node is killed, and how often that step has occurred by then.
    pub(super) stop_at: (&'static str, usize),
    /// A node, and a step that it must have reached before the kill.
    pub(super) witness: Option<(usize, &'static str)>,
    /// The kinds of all records that the kill must leave in the log.
    pub(super) log: &'static str,
    /// The step of the recovery at which the node is killed again.
    pub(super) stop_again_at: Option<&'static str>,
    /// The changes of the accounts n1, n2 and n3 in one transfer.
    pub(super) changes: [Option<i64>; 3],
    /// Whether one transfer ends before the one that is interrupted.
    pub(super) is_second: bool,
    /// The right numbers of committed transfers after the restart.
    pub(super) commits: RangeInclusive<i64>,
}

pub(super) fn of_coordinator() -> [Point; 10] {
    let decided = "Started Committed";
    [
        Point { commits: 0..=0, ..point("C0 nothing sent", "send Prepare to n2", "Started") },
        Point {
            witness: Some((2, "durable Prepared")),
            commits: 0..=0,
            ..point("C1 one Prepare sent", "send Prepare to n3", "Started")
        },
        Point { commits: 0..=0, ..point("C2 all votes are yes", "append Committed", "Started") },
        Point { commits: 0..=1, ..point("C3 decision not durable", "written Committed", decided) },
        point("C4 no participant told", "durable Committed", decided),
        Point {
            witness: Some((2, "deliver Commit")),
            ..point("C5 one participant told", "send Commit to n3", decided)
        },
        // The end of a transaction is written with the next record, so these need a second
        // transfer.
        Point {
            stop_at: ("begin", 2),
            is_second: true,
            ..point("C6 end not written", "", decided)
        },
        Point { is_second: true, ..point("C7 end lost", "buffered Ended", decided) },
        point("C8 caller not told", "deliver Decided", decided),
        Point {
            stop_again_at: Some("send Commit to n3"),
            ..point("C9 crash in recovery", "durable Committed", "Started Committed Started")
        },
    ]
}

pub(super) fn of_participant() -> [Point; 7] {
    let prepared = "Started Prepared";
    [
        point("P0 vote not written", "append Prepared", "Started"),
        point("P1 vote not sent", "send Yes to n1", prepared),
        Point {
            witness: Some((1, "receive Yes from n2")),
            ..point("P2 vote sent", "sent Yes to n1", prepared)
        },
        point("P3 decision not written", "append Decided", prepared),
        point("P4 acknowledgement lost", "send Acknowledge to n1", "Started Prepared Decided"),
        Point {
            witness: Some((1, "receive ReadOnly from n2")),
            changes: [Some(-10), Some(0), Some(10)],
            ..point("P5 read-only vote sent", "sent ReadOnly to n1", "Started")
        },
        // A checkpoint writes two records of the kind `Started`.
        Point {
            stop_at: ("durable Started", 3),
            ..point("P6 after a checkpoint", "", "Started Prepared Decided Started Started")
        },
    ]
}

/// Returns a point at which a transfer from n2 to n3 is interrupted, and must commit.
const fn point(name: &'static str, step: &'static str, log: &'static str) -> Point {
    Point {
        name,
        stop_at: (step, 1),
        witness: None,
        log,
        stop_again_at: None,
        changes: [None, Some(-10), Some(10)],
        is_second: false,
        commits: 1..=1,
    }
}
