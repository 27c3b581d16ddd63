//! Writing and syncing for all waiting callers, by one of them: the leader.
//!
//! ```text
//! lock     take the oldest chunk; if it begins a segment, encode the Seal of the previous one
//! no lock  [write the Seal, sync, create the next segment,] finish the heads, write, sync
//! lock     apply the frames to the durable content, settle the group, wake the next leader
//! ```
//!
//! Only one chunk is written at a time, so that its frames can say up to where the segment is
//! synced.

use std::io;
use std::sync::Arc;
use std::task::{Poll, Waker};

use quorate_core::Disk;

use super::Shared;
use super::job::{Failure, Job};
use super::state::{Chunk, State};
use super::tip::Tip;
use crate::config::{Config, Durability};
use crate::error::WriteError;
use crate::index::Index;
use crate::log::ack::{Group, wake};
use crate::reading::tail::Visible;
use crate::sync::{MutexGuard, Ordering, WakeUp, is_left_out, yield_now};

impl<D: Disk> Shared<D> {
    /// Blocks until `group` is settled. Becomes the leader if there is none.
    pub(crate) fn wait(&self, group: &Arc<Group>) -> Result<(), WriteError> {
        let mut state = self.state.lock();
        let mut yields = 0;
        let mut is_delayed = self.config.group_delay.is_zero() || !crate::sync::CAN_WAIT;
        loop {
            if let Some(outcome) = group.outcome() {
                return outcome;
            }
            state.want_sync(group);
            if state.can_lead() && !is_delayed {
                is_delayed = true;
                group.waiting.fetch_add(1, Ordering::Relaxed);
                group.done.wait_for(&mut state, self.config.group_delay);
                group.waiting.fetch_sub(1, Ordering::Relaxed);
                continue;
            }
            if state.can_lead() {
                // The callers of the last group were just woken and will append again. Let them run
                // for a moment, so that one sync covers all of them.
                if yields < YIELDS_MAX && state.waiting_batches() < state.last_batches {
                    yields += 1;
                    MutexGuard::unlocked(&mut state, yield_now);
                } else {
                    self.lead(&mut state);
                }
                continue;
            }
            self.want(&state, group);
            group.waiting.fetch_add(1, Ordering::Relaxed);
            group.done.wait(&mut state);
            group.waiting.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Blocks until all records that were appended before are durable.
    pub(crate) fn sync(&self) -> Result<(), WriteError> {
        let group = {
            let mut state = self.state.lock();
            if let Some(poison) = &state.poison {
                return Err(poison.clone());
            }
            state.sync_group()
        };
        group.map_or(Ok(()), |group| self.wait(&group))
    }

    /// Blocks until `group` is written. Does not wait for a sync.
    pub(crate) fn flush(&self, group: &Arc<Group>) -> Result<(), WriteError> {
        let mut state = self.state.lock();
        while state.is_unwritten(group) {
            if state.can_lead() {
                self.lead(&mut state);
                continue;
            }
            if 0 < state.io_threads {
                state.is_flush_wanted = true;
                self.io_turn.notify_one();
            }
            group.waiting.fetch_add(1, Ordering::Relaxed);
            group.done.wait(&mut state);
            group.waiting.fetch_sub(1, Ordering::Relaxed);
        }
        group.outcome().unwrap_or(Ok(()))
    }

    /// Like [`wait`](Self::wait), but registers `waker` instead of blocking while another thread
    /// leads.
    pub(crate) fn poll_wait(
        &self,
        group: &Arc<Group>,
        waker: &Waker,
    ) -> Poll<Result<(), WriteError>> {
        if let Some(outcome) = group.outcome() {
            return Poll::Ready(outcome);
        }
        let mut state = self.state.lock();
        loop {
            if let Some(outcome) = group.outcome() {
                return Poll::Ready(outcome);
            }
            state.want_sync(group);
            if !state.can_lead() {
                group.register(waker);
                self.want(&state, group);
                return Poll::Pending;
            }
            self.lead(&mut state);
        }
    }

    fn want(&self, state: &State<D>, group: &Group) {
        group.is_wanted.store(true, Ordering::Relaxed);
        if 0 < state.io_threads {
            self.io_turn.notify_one();
        }
    }

    /// Writes and syncs the oldest chunk, and settles its group.
    pub(crate) fn lead(&self, state: &mut MutexGuard<'_, State<D>>) {
        let chunk = state.queue.pop_front().expect("callers check that the queue is not empty");
        let group = Arc::clone(&chunk.group);
        state.in_flight = Some(Arc::clone(&group));
        state.flight_floor = chunk.floor;
        state.is_flight_synced = chunk.is_synced;
        let mut job = Job::new(state, chunk);
        let mut result = self.run(state, &group, &mut job);
        let has_spares = job.spare.is_some() || !state.spares.is_empty();
        if result.as_ref().is_err_and(Failure::is_full) && has_spares {
            let mut spares = std::mem::take(&mut state.spares);
            spares.extend(job.spare.take());
            MutexGuard::unlocked(state, || spares.iter().for_each(|it| it.remove(&self.disk)));
            result = self.run(state, &group, &mut job);
        }
        state.in_flight = None;
        let (chunk, file_bytes) = job.finish(state);
        let wakers = match result {
            // Another sync failed in the meantime, and this chunk may depend on it. It is in doubt
            // too.
            Ok(()) | Err(Failure::Undone(_)) if state.poison.is_some() => {
                state.poison(Some(&group), io::Error::other("the log failed"))
            }
            Ok(()) => state.succeed(&self.config, chunk, file_bytes),
            Err(Failure::Undone(error)) => state.drop_waiting(&self.config, &group, &error),
            Err(Failure::Broken(error)) => state.poison(Some(&group), error),
        };
        state.flight_floor = u64::MAX;
        let next = state.wake_next_leader();
        if 0 < state.io_threads {
            self.io_turn.notify_all();
        }
        if !wakers.is_empty() || !next.is_empty() {
            MutexGuard::unlocked(state, || wake(wakers.into_iter().chain(next)));
        }
    }
}

impl<D: Disk> Shared<D> {
    /// Runs `job` without the lock.
    fn run(
        &self,
        state: &mut MutexGuard<'_, State<D>>,
        group: &Arc<Group>,
        job: &mut Job<D::File>,
    ) -> Result<(), Failure> {
        MutexGuard::unlocked(state, || {
            let mut unwinding = Unwinding { shared: self, group, has_returned: false };
            let result = job.run(&self.disk, &self.config);
            unwinding.has_returned = true;
            result
        })
    }
}

/// Poisons the log if the disk panics, so that no caller waits forever.
struct Unwinding<'a, D: Disk> {
    shared: &'a Shared<D>,
    group: &'a Arc<Group>,
    /// Whether the disk returned without a panic.
    has_returned: bool,
}

impl<D: Disk> Drop for Unwinding<'_, D> {
    fn drop(&mut self) {
        if self.has_returned || is_left_out(WakeUp::Panic) {
            return;
        }
        let mut state = self.shared.state.lock();
        let error = io::Error::other("the disk panicked");
        state.in_flight = None;
        let wakers = state.poison(Some(self.group), error);
        state.flight_floor = u64::MAX;
        drop(state);
        wake(wakers);
    }
}

impl<D: Disk> State<D> {
    pub(crate) fn can_lead(&self) -> bool {
        self.in_flight.is_none() && self.io_threads == 0 && !self.queue.is_empty()
    }

    fn waiting_batches(&self) -> u64 {
        self.queue.iter().map(|it| it.batches).sum()
    }

    /// Updates the state after the frames of `chunk` were written, and synced if it `is_synced`.
    fn succeed(&mut self, config: &Config, chunk: Chunk, file_bytes: u64) -> Vec<Waker> {
        self.segments.apply(&chunk.frames);
        self.segments.active.file_bytes = file_bytes;
        self.synced.cut = self.synced.cut.min(chunk.cut);
        self.backlog_bytes -= chunk.frames.len();
        self.trim_tail(config);
        self.stats.records += chunk.records;
        self.stats.batches += chunk.batches;
        self.stats.groups += 1;
        self.last_batches = chunk.batches;
        if self.buffer.capacity() < chunk.frames.capacity() && chunk.frames.capacity() <= BUFFER_MAX
        {
            self.buffer = chunk.frames;
            self.buffer.clear();
        }
        if chunk.is_synced {
            self.finish_sync();
        }
        let mut wakers = if chunk.is_synced || config.durability != Durability::Always {
            chunk.group.settle(Ok(()))
        } else {
            // The chunk was only flushed. Threads that wait for its sync now request one.
            chunk.group.done.notify_all();
            let wakers = chunk.group.take_wakers();
            self.keep_unsynced(chunk.group);
            wakers
        };
        wakers.append(&mut self.watchers.take_wakers());
        wakers
    }

    /// Drops all waiting changes after the disk was full, or the next segment could not be created.
    /// The log returns to its content on the disk.
    fn drop_waiting(
        &mut self,
        config: &Config,
        group: &Arc<Group>,
        error: &WriteError,
    ) -> Vec<Waker> {
        self.cut_waiting();
        let mut groups = vec![Arc::clone(group)];
        groups.extend(self.queue.drain(..).map(|chunk| chunk.group));
        self.drops += 1;
        groups.iter().for_each(|it| it.drop_number.store(self.drops, Ordering::Relaxed));
        self.last_drop = Some(error.clone());
        self.forget_reported();
        let settled = groups.iter().flat_map(|it| it.settle(Err(error.clone())));
        let mut wakers: Vec<Waker> = settled.chain(self.watchers.take_wakers()).collect();
        self.dropped.extend(groups);
        // The drop included the sync that these groups were waiting for. Wake their callers, so
        // that one of them requests another.
        for group in &self.unsynced {
            group.done.notify_all();
            wakers.append(&mut group.take_wakers());
        }
        self.backlog_bytes = 0;
        self.tip = Tip::written(&self.segments);
        if self.synced.end != self.segments.active.content.end {
            // Written frames still need a sync, and its due time was dropped as well.
            self.timers.note_change(config);
        }
        wakers
    }

    /// Refuses all further changes after the disk failed.
    pub(crate) fn poison(&mut self, group: Option<&Arc<Group>>, error: io::Error) -> Vec<Waker> {
        self.cut_waiting();
        let since = self.synced.next_index.min(self.synced.cut).min(self.flight_floor);
        let since = Index(since);
        if since.0 < self.segments.active.content.next_index {
            // These records were written, but will not become durable.
            self.watchers.cut(Visible::Written, since.0);
        }
        let poison = WriteError::Poisoned { since, source: Arc::new(error) };
        let poison = self.poison.get_or_insert(poison).clone();
        let waiting: Vec<Chunk> = self.queue.drain(..).collect();
        let written = std::mem::take(&mut self.unsynced);
        let groups = group.into_iter().chain(&written);
        let groups = groups.chain(waiting.iter().map(|chunk| &chunk.group));
        let settled = groups.flat_map(|it| it.settle(Err(poison.clone())));
        let wakers = settled.chain(self.watchers.take_wakers()).collect();
        self.backlog_bytes = 0;
        self.tip = Tip::written(&self.segments);
        self.tip.next_index = since.0.max(self.tip.first_index);
        wakers
    }

    /// Wakes a caller that waits for a queued chunk, so that it becomes the next leader.
    fn wake_next_leader(&self) -> Vec<Waker> {
        if self.queue.is_empty() || is_left_out(WakeUp::NextLeader) {
            return Vec::new();
        }
        let groups = || self.queue.iter().map(|chunk| &chunk.group).chain(&self.unsynced);
        let waits = |group: &&Arc<Group>| 0 < group.waiting.load(Ordering::Relaxed);
        if let Some(group) = self.queue.iter().map(|chunk| &chunk.group).find(waits) {
            group.done.notify_one();
        }
        // A thread that waits only for a write may return without leading, so wake one in each
        // group.
        self.unsynced.iter().filter(waits).for_each(|group| _ = group.done.notify_one());
        // It is unknown which futures are still polled, so wake all of them. One becomes the
        // leader.
        groups().flat_map(|group| group.take_wakers()).collect()
    }
}

/// How often a leader yields before it writes. With 8 writers on 2 processors, 8 yields give groups
/// of 6 batches, and none give groups of 4. A single writer never yields.
const YIELDS_MAX: u32 = if cfg!(loom) { 1 } else { 8 };

/// Longer buffers are freed instead of being reused.
const BUFFER_MAX: usize = 1 << 20;
