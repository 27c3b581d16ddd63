//! Advances the clock of the store. Each member runs this, so none has to know the leader.
//!
//! A tick counts only if it directly follows the tick from which its writer has measured. The
//! measured intervals therefore never overlap, and the clock is never faster than real time. A tick
//! starts only the timers that its writer saw before it measured, so a tick that was delayed on its
//! way shortens none.

use std::time::Duration;

use quorate_core::Timer;

use super::{QueueAnswer, QueueCommand, QueueStore};
use crate::coordination::cut_off::AGE_MAX;
use crate::coordination::working_clock::WorkingClock;
use crate::{Node, ReadError};

/// The time that this member has measured since a tick.
#[derive(Default)]
struct Measured {
    /// The number of ticks of the store. `None` before the first read.
    ticks: Option<u64>,
    elapsed: Duration,
    /// Whether this member has written the last tick.
    is_writer: bool,
    /// The value of `elapsed` when the next tick became due.
    due_since: Option<Duration>,
}

/// Writes the ticks that are due. Ends with the node.
pub(super) async fn write_ticks(node: &Node<QueueStore>, timer: &impl Timer) {
    let mut measured = Measured::default();
    let mut clock = WorkingClock::new(timer.now());
    clock.update(node, timer).await;
    loop {
        if node.wait_for(|store| store.next_tick().map(drop)).await.is_err() {
            return;
        }
        timer.sleep_until(timer.now() + INTERVAL).await;
        let read = node.read_stale(AGE_MAX, QueueStore::next_tick).await;
        // A busy member is not cut off, so its next read counts this time.
        if matches!(read, Err(ReadError::Full { .. })) {
            continue;
        }
        // The time is taken after the read, so that all timers in it are older.
        // Workers cannot acknowledge while the cluster cannot commit, so that time does not count.
        let step = clock.update(node, timer).await;
        let Ok(Some(next)) = read else { continue };
        if measured.ticks == Some(next.ticks) {
            measured.elapsed += step;
        } else {
            measured = Measured { ticks: Some(next.ticks), ..Measured::default() };
        }
        if measured.elapsed < next.due_after.min(CHECKPOINT) {
            measured.due_since = None;
            continue;
        }
        // Each change of the writer loses some time, so the last writer goes first.
        let due_since = *measured.due_since.get_or_insert(measured.elapsed);
        if !measured.is_writer && measured.elapsed < due_since + TAKEOVER {
            continue;
        }
        let millis = u64::try_from(measured.elapsed.as_millis()).unwrap_or(u64::MAX);
        let tick = QueueCommand::Tick { ticks: next.ticks, millis, last_number: next.last_number };
        if node.write(tick).await == Ok(Ok(QueueAnswer::Ticked)) {
            measured = Measured {
                ticks: Some(next.ticks.wrapping_add(1)),
                elapsed: measured.elapsed - Duration::from_millis(millis),
                is_writer: true,
                due_since: None,
            };
        }
    }
}

/// The time between two reads, and so between two ticks of a busy queue.
const INTERVAL: Duration = Duration::from_millis(200);

/// A tick is written at least so often while a timer runs. A restart loses the time since then.
const CHECKPOINT: Duration = Duration::from_secs(5);

/// The other members wait so long for a tick of the last writer.
const TAKEOVER: Duration = Duration::from_secs(1);
