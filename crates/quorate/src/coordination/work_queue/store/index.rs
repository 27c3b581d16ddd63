//! Finds jobs by queue, stage and timer. Snapshots do not contain it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{ENTRY_BYTES, Job, JobId, Key, Stage, Stored, Timer};

#[derive(Clone, Default)]
pub(super) struct Index {
    /// The queues that have jobs or limits.
    pub(super) queues: BTreeMap<Arc<str>, Queue>,
    pub(super) timers: BTreeSet<(Timer, Owner)>,
    /// By the name of the queue and the text of the key.
    pub(super) keys: BTreeMap<Arc<str>, BTreeMap<Arc<str>, JobId>>,
    /// The size of all jobs.
    pub(super) bytes: u64,
}

#[derive(Clone, Default)]
pub(super) struct Queue {
    pub(super) delayed: BTreeSet<JobId>,
    pub(super) ready: BTreeSet<JobId>,
    pub(super) in_flight: BTreeSet<JobId>,
    pub(super) dead: BTreeSet<JobId>,
    pub(super) bytes: u64,
}

/// The owner of a timer.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Owner {
    Job(JobId),
    Key(JobId),
}

impl Index {
    /// Also lets the jobs of each queue share one copy of its name.
    pub(super) fn of(stored: &mut Stored) -> Self {
        let mut index = Self::default();
        for name in stored.limits.keys() {
            index.open(Arc::clone(name));
        }
        for (id, job) in &mut stored.jobs {
            job.queue = index.open(Arc::clone(&job.queue));
            index.add_job(*id, job);
        }
        for (id, key) in &stored.keys {
            index.add_key(*id, key);
        }
        index
    }

    pub(super) fn open(&mut self, name: Arc<str>) -> Arc<str> {
        let entry = self.queues.entry(name);
        let shared = Arc::clone(entry.key());
        entry.or_default();
        shared
    }

    pub(super) fn add_job(&mut self, id: JobId, job: &Job) {
        let queue = self.queues.entry(Arc::clone(&job.queue)).or_default();
        queue.in_stage(&job.stage).insert(id);
        queue.bytes += bytes_of(job);
        self.bytes += bytes_of(job);
        if let Stage::Delayed { timer } | Stage::InFlight { timer, .. } = job.stage {
            self.timers.insert((timer, Owner::Job(id)));
        }
    }

    pub(super) fn remove_job(&mut self, id: JobId, job: &Job) {
        let queue = self.queues.get_mut(&job.queue).expect("a queue with a job exists");
        queue.in_stage(&job.stage).remove(&id);
        queue.bytes -= bytes_of(job);
        self.bytes -= bytes_of(job);
        if let Stage::Delayed { timer } | Stage::InFlight { timer, .. } = job.stage {
            self.timers.remove(&(timer, Owner::Job(id)));
        }
    }

    pub(super) fn add_key(&mut self, id: JobId, key: &Key) {
        self.keys.entry(Arc::clone(&key.queue)).or_default().insert(Arc::clone(&key.text), id);
        self.timers.insert((key.timer, Owner::Key(id)));
    }

    pub(super) fn remove_key(&mut self, id: JobId, key: &Key) {
        if let Some(keys) = self.keys.get_mut(&key.queue) {
            keys.remove(&key.text);
            if keys.is_empty() {
                self.keys.remove(&key.queue);
            }
        }
        self.timers.remove(&(key.timer, Owner::Key(id)));
    }

    pub(super) fn key_count(&self, name: &str) -> u64 {
        self.keys.get(name).map_or(0, |keys| keys.len() as u64)
    }

    /// Returns an empty queue for an unknown name.
    pub(super) fn queue(&self, name: &str) -> &Queue {
        static EMPTY: Queue = Queue {
            delayed: BTreeSet::new(),
            ready: BTreeSet::new(),
            in_flight: BTreeSet::new(),
            dead: BTreeSet::new(),
            bytes: 0,
        };
        self.queues.get(name).unwrap_or(&EMPTY)
    }

    pub(super) fn first_ended(&self, now_millis: u64) -> Option<Owner> {
        let least_running = (Timer::Running { end_millis: 0 }, Owner::Job(JobId(0)));
        match *self.timers.range(least_running..).next()? {
            (Timer::Running { end_millis }, owner) if end_millis <= now_millis => Some(owner),
            _ => None,
        }
    }
}

impl Queue {
    pub(super) fn dead_between(&self, first: JobId, end: JobId) -> Vec<JobId> {
        self.dead.range(first..).copied().take_while(|id| *id < end).collect()
    }

    pub(super) fn living(&self) -> Vec<JobId> {
        self.delayed.iter().chain(&self.ready).chain(&self.in_flight).copied().collect()
    }

    const fn in_stage(&mut self, stage: &Stage) -> &mut BTreeSet<JobId> {
        match stage {
            Stage::Delayed { .. } => &mut self.delayed,
            Stage::Ready => &mut self.ready,
            Stage::InFlight { .. } => &mut self.in_flight,
            Stage::Dead { .. } => &mut self.dead,
        }
    }
}

const fn bytes_of(job: &Job) -> u64 {
    job.body.len() as u64 + ENTRY_BYTES
}
