//! One task checks the files of all replicas: whether they exist, and are intact.

use std::sync::Arc;

use quorate::NodeId;
use quorate_replication::primary::{Index, Problem};

use super::Partition;
use super::entry::LOST;
use crate::broker::Broker;
use crate::catalog::LogId;

/// The result of the last inspection of a replica.
#[derive(Clone, Default)]
pub(super) struct Findings {
    pub(super) problems: Vec<String>,
    /// The replica takes a log with a deleted file for a full disk.
    pub(super) has_deleted_file: bool,
    /// The numbers of corrupt entries since the opening, by their fate.
    pub(super) mended: u64,
    pub(super) given_up: u64,
    /// Whether a loss needs a later entry, for its end offset or for the open transactions.
    pub(super) needs_checkpoint: bool,
}

/// The progress of the verification, whose rate all replicas share.
#[derive(Clone, Copy, Default)]
struct Scrubbing {
    last: LogId,
    /// The bytes that were verified ahead of that rate.
    spent_bytes: u64,
}

pub(crate) async fn inspect_all(broker: Arc<Broker>) {
    let own_id = broker.id;
    let mut scrubbing = Scrubbing::default();
    loop {
        broker.next_tick().await;
        let partitions: Vec<_> = broker.partitions.read().values().cloned().collect();
        let inspecting = broker.offload_files(move || {
            scrubbing.step(&partitions);
            for partition in &partitions {
                let findings = inspect(partition, own_id);
                *partition.findings.lock() = findings;
            }
            scrubbing
        });
        scrubbing = inspecting.await.unwrap_or_default();
    }
}

impl Scrubbing {
    /// Verifies one segment of each replica in turn, as far as the rate allows.
    fn step(&mut self, partitions: &[Arc<Partition>]) {
        self.spent_bytes = self.spent_bytes.saturating_sub(SCRUB_BYTES_PER_TICK);
        let (earlier, later) =
            partitions.split_at(partitions.partition_point(|it| it.log.id <= self.last));

        for partition in later.iter().chain(earlier) {
            if self.spent_bytes >= SCRUB_BYTES_PER_TICK {
                return;
            }
            self.spent_bytes += partition.reader.store.scrub().max(SEGMENT_COST_BYTES_MIN);
            self.last = partition.log.id;
        }
    }
}

fn inspect(partition: &Partition, own_id: NodeId) -> Findings {
    let reader = &partition.reader;
    let mut findings = Findings::default();
    for mut problem in reader.store.inspect() {
        // Without a second replica in sync, there is nothing to rebuild from.
        if let Problem::NoEqualCopy { index } = problem
            && partition.roles().in_sync.iter().eq([&own_id])
        {
            problem = Problem::NoCopy { index };
        }

        findings.has_deleted_file |= matches!(problem, Problem::Deleted { .. });
        match problem {
            Problem::NoCopy { index } if index.next() == reader.store.range().end => {
                findings.needs_checkpoint = true;
                findings.problems.push(describe_loss(partition, index));
            }
            // Refills pass the entry, so producers can continue. Its consumers get an error.
            Problem::NoCopy { index } | Problem::GivenUp { index } => {
                reader.store.give_up(index, &LOST.into());
                reader.note_lost(index);
                findings.given_up += 1;
            }
            Problem::Mended { entries } => findings.mended = entries,
            problem => findings.problems.push(problem.to_string()),
        }
    }

    // Only a later checkpoint tells which transaction a lost abort marker has ended.
    let view = partition.view();
    let may_be_abort = |index: &Index| view.checkpoint.index < *index && *index <= view.last_abort;
    findings.needs_checkpoint |= reader.lost().iter().any(may_be_abort);

    findings.problems.extend(partition.compaction_failure.lock().clone());
    findings.problems.truncate(PROBLEMS_MAX);
    let lost = reader.lost().into_iter().take(PROBLEMS_MAX);
    findings.problems.extend(lost.map(|index| describe_loss(partition, index)));
    findings
}

fn describe_loss(partition: &Partition, index: Index) -> String {
    let reader = &partition.reader;
    let place = match reader.first_readable(index.next()..reader.store.range().end) {
        Ok(Some(next)) => format!("offset {}", next.offset),
        _ => "the next batch".to_owned(),
    };
    format!(
        "entry {index} is lost, because its only copy was corrupt: consumers that get error 56 \
         there must continue at {place}"
    )
}

const SCRUB_BYTES_PER_TICK: u64 = 4 << 20;

/// Opening a segment costs about as much as verifying so many bytes.
const SEGMENT_COST_BYTES_MIN: u64 = 256 << 10;

/// A report is one line.
const PROBLEMS_MAX: usize = 8;
