//! Tracks the appends that a primary has accepted, and reports the outcome of each one when it has
//! enough durable copies, times out or can no longer succeed.

use std::collections::VecDeque;

use quorate_core::Instant;

use super::local::Local;
use crate::Copies;
use crate::primary::{Delivery, Index, Unfinished};

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Appends {
    queues: Vec<Queue>,
    pub(super) count: usize,
}

/// The appends with the same `Copies`. They finish in log order, so only the oldest one needs to be
/// checked.
#[derive(Clone, Debug, PartialEq)]
struct Queue {
    copies: Copies,
    waiting: VecDeque<Waiting>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Waiting {
    index: Index,
    began_at: Instant,
}

impl Appends {
    pub(super) fn push(&mut self, now: Instant, index: Index, copies: Copies) {
        let waiting = Waiting { index, began_at: now };
        match self.queues.iter_mut().find(|queue| queue.copies == copies) {
            Some(queue) => queue.waiting.push_back(waiting),
            None => self.queues.push(Queue { copies, waiting: [waiting].into() }),
        }
        self.count += 1;
    }

    /// Finishes the appends that have their copies, or cannot get them. `backups_with` returns how
    /// many in-sync backups have made an index durable.
    pub(super) fn settle(
        &mut self,
        local: &mut Local,
        in_sync: usize,
        backups_with: impl Fn(Index) -> usize,
    ) {
        self.end_while(local, |local, copies, Waiting { index, .. }| {
            let needed = needed_copies(local, copies);
            if in_sync < needed {
                return Some(Err(Unfinished::TooFewInSync { in_sync, needed }));
            }

            // A committed entry is durable on the whole in-sync set, of which any member may lead
            // next.
            if matches!(copies, Copies::Quorum | Copies::All) {
                return (index <= local.commit_index).then_some(Ok(in_sync));
            }

            // The primary's own copy is always required.
            if index > local.log.durable {
                return None;
            }
            let found = 1 + backups_with(index);
            (found >= needed).then_some(Ok(found))
        });
    }

    pub(super) fn expire(&mut self, local: &mut Local) {
        self.end_while(local, |local, _, waiting| {
            let is_overdue = waiting.began_at + local.config.append_timeout <= local.now;
            is_overdue.then_some(Err(Unfinished::TimedOut))
        });
    }

    /// Fails all appends, because this replica is no longer the primary.
    pub(super) fn abandon(&mut self, local: &mut Local) {
        self.end_while(local, |_, _, _| Some(Err(Unfinished::Deposed)));
    }

    /// Finishes the oldest appends of each queue, until `outcome_of` returns `None`.
    fn end_while(
        &mut self,
        local: &mut Local,
        outcome_of: impl Fn(&Local, Copies, Waiting) -> Option<Result<usize, Unfinished>>,
    ) {
        for queue in &mut self.queues {
            while let Some(&oldest) = queue.waiting.front()
                && let Some(outcome) = outcome_of(local, queue.copies, oldest)
            {
                queue.waiting.pop_front();
                self.count -= 1;
                local.outputs.deliver(Delivery::Appended { index: oldest.index, outcome });
            }
        }
    }
}

/// Returns the size of the smallest in-sync set that can provide these `copies`.
pub(super) fn needed_copies(local: &Local, copies: Copies) -> usize {
    match copies {
        Copies::One => 1,
        Copies::Quorum => local.roles.replicas.len() / 2 + 1,
        Copies::All => local.config.min_in_sync,
        Copies::Number(number) => number,
    }
}
