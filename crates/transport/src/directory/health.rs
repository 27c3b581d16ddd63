//! The warnings of a running core.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use quorate_core::{Instant, NodeId, Protocol};
use quorate_wal::data_dir::{Run, Salvaged};

use crate::Application;

/// The problems of one core that need an operator. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Health(Arc<Reports>);

#[derive(Debug)]
struct Reports {
    node: NodeId,
    /// At most one for each topic.
    warnings: Mutex<BTreeMap<&'static str, String>>,
    undecodable_frames: AtomicU64,
    has_lost_records: AtomicBool,
}

/// Wraps an application, and copies the driver's problem reports into a [`Health`].
#[derive(Debug)]
pub struct Observed<A> {
    /// The wrapped application.
    pub application: A,
    health: Health,
}

impl Health {
    /// Returns the health of `node`, without any problem.
    #[must_use]
    pub fn new(node: NodeId) -> Self {
        Self(Arc::new(Reports {
            node,
            warnings: Mutex::default(),
            undecodable_frames: AtomicU64::new(0),
            has_lost_records: AtomicBool::new(false),
        }))
    }

    /// Sets or clears the warning for `topic`. The feature `tracing` logs each new one.
    pub fn set_warning(&self, topic: &'static str, warning: Option<String>) {
        let Some(warning) = warning else {
            self.0.warnings.lock().remove(topic);
            return;
        };
        let former = self.0.warnings.lock().insert(topic, warning.clone());
        if former.as_ref() != Some(&warning) {
            #[cfg(feature = "tracing")]
            tracing::warn!(node = self.0.node.0, problem = warning, "problem found");
        }
    }

    /// Refreshes the warnings about the directory that `run` watches.
    pub fn inspect(&self, run: &Run) {
        let warnings = run.warnings();
        self.set_warning("directory", (!warnings.is_empty()).then(|| warnings.join("; ")));
        self.set_warning("rebuild", run.rebuild_warning());
    }

    /// Counts a frame that could not be decoded.
    pub fn count_undecodable(&self) {
        self.0.undecodable_frames.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns `application` with reports to this value.
    pub fn observe<A>(&self, application: A) -> Observed<A> {
        Observed { application, health: self.clone() }
    }

    /// Returns the warnings by their topics, including the latest ones of the directory's `run`.
    #[must_use]
    pub fn warnings(&self, run: Option<&Run>) -> BTreeMap<&'static str, String> {
        let Some(run) = run else { return self.0.warnings.lock().clone() };
        self.inspect(run);

        let mut warnings = self.0.warnings.lock().clone();
        if run.is_stalled() {
            // The driver reports any log that refuses writes as a full disk. Here the cause is a
            // different one, and has its own warning.
            warnings.remove(DISK_FULL);
        }
        warnings
    }

    /// Returns the id of the node.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.0.node
    }

    /// Returns whether the log refuses writes.
    #[must_use]
    pub fn is_disk_full(&self) -> bool {
        self.0.warnings.lock().contains_key(DISK_FULL)
    }

    /// Returns whether this start has accepted the loss of records.
    #[must_use]
    pub fn has_lost_records(&self) -> bool {
        self.0.has_lost_records.load(Ordering::Relaxed)
    }

    pub(super) fn note_lost_records(&self) {
        self.0.has_lost_records.store(true, Ordering::Relaxed);
    }

    /// Returns the number of frames that could not be decoded.
    #[must_use]
    pub fn undecodable_frames(&self) -> u64 {
        self.0.undecodable_frames.load(Ordering::Relaxed)
    }

    pub(super) fn report_salvage(&self, salvaged: Option<Salvaged>) {
        if let Some(salvaged) = salvaged {
            self.set_warning("salvage", Some(salvaged.to_string()));
        }
    }
}

impl<P: Protocol, A: Application<P>> Application<P> for Observed<A> {
    fn deliver(&mut self, delivery: P::Delivery) {
        self.application.deliver(delivery);
    }

    fn deliver_to(&mut self, core: &mut P, now: Instant, delivery: P::Delivery) {
        self.application.deliver_to(core, now, delivery);
    }

    fn event_to(&mut self, core: &mut P, now: Instant, event: P::Event) {
        self.application.event_to(core, now, event);
    }

    fn idle(&mut self, core: &P, now: Instant) -> Option<Instant> {
        self.application.idle(core, now)
    }

    fn storage_full(&mut self, is_full: bool) {
        self.health.set_warning(DISK_FULL, is_full.then(|| "the disk is full".to_owned()));
        self.application.storage_full(is_full);
    }

    fn undecodable(&mut self, from: NodeId) {
        self.health.count_undecodable();
        self.application.undecodable(from);
    }
}

/// The topic of the warning after an accepted loss.
pub(super) const LOST_RECORDS: &str = "lost records";

/// The topic of the warning about a full disk.
const DISK_FULL: &str = "disk";
