//! Notices copies that have different content under the same dots, and repairs them.
//!
//! Every report has the fingerprint of its sender. If both nodes have seen the same dots, different
//! fingerprints prove a divergence. One node then sends its whole value, and the other one writes
//! the conflicting entries of both copies again: see `store/conflicts.rs`.
//!
//! Under constant writes, two nodes may never have the same dots. They then exchange *samples*:
//! fingerprints that leave out recently changed entries. A slow link can distort a sample, so the
//! whole values are compared only if the same difference appears twice in a row.

use std::time::Duration;

use quorate_core::{Instant, NodeId, Wire, exponential_backoff};

use super::message::Sample;
use super::view::View;
use super::{Event, Replicator};
use crate::dots::{self, Context};
use crate::encoding::bytes_of;
use crate::{Crdt, Delta};

/// The comparison of the content with one peer.
#[derive(Default)]
pub(super) struct Comparison {
    is_diverged: bool,
    /// Whether the peer has yet to hear of the divergence.
    is_unreported: bool,
    /// Whether the whole value is to be sent.
    must_send_value: bool,
    /// The earliest time of the next repair. A repair can fail, so there is exponential backoff.
    repair_at: Instant,
    /// The number of repairs that were planned since the copies were last equal.
    repair_attempts: u32,
    /// When to send a sample. `None` while whole fingerprints can be compared.
    sample_at: Option<Instant>,
    /// By how much the last sample of the peer has differed.
    difference: u64,
}

impl Comparison {
    pub(super) fn after_restart(&self) -> Self {
        Self { is_diverged: self.is_diverged, ..Self::default() }
    }

    pub(super) const fn mark_diverged(&mut self) {
        self.is_diverged = true;
    }

    /// Returns whether the peer has yet to hear of the divergence. The caller must tell it.
    pub(super) const fn take_unreported_divergence(&mut self) -> bool {
        std::mem::replace(&mut self.is_unreported, false)
    }

    pub(super) const fn note_value_sent(&mut self) {
        self.must_send_value = false;
    }

    pub(super) const fn is_diverged(&self) -> bool {
        self.is_diverged
    }

    pub(super) const fn must_send_value(&self) -> bool {
        self.must_send_value
    }
}

impl<T: Crdt> Replicator<T>
where
    Delta<T>: Wire,
{
    /// Compares the content with that of a peer, as far as its last report allows.
    pub(super) fn compare(&mut self, node: NodeId) {
        let Some(peer) = self.peers.get_mut(&node) else { return };
        let Some(view) = &peer.view else { return };
        if is_forked(view) {
            // No repair is needed: the usual exchange gives each node the changes of the other one.
            self.note_divergence(node);
            return;
        }

        if !view.lacks.is_empty() || !view.extra.is_empty() {
            // The nodes have seen different dots, so only a sample can be compared.
            if peer.comparison.sample_at.is_none() {
                let delay = self.config.ack_timeout.saturating_mul(2);
                peer.comparison.sample_at = Some(self.now + delay);
            }
            return;
        }

        peer.comparison.sample_at = None;
        if self.fingerprint == view.stamp.fingerprint {
            self.note_equality(node);
        } else {
            self.note_divergence(node);
            // Both nodes notice the divergence. The one with the greater id sends its value first.
            let goes_first = self.config.node > node;
            self.plan_repair(node, goes_first);
        }
    }

    /// Returns a sample for the next report to a peer, if one is due.
    pub(super) fn sample_for(&mut self, node: NodeId) -> Option<Sample> {
        let peer = self.peers.get_mut(&node)?;
        let is_due = peer.comparison.sample_at.is_some_and(|at| at <= self.now);
        if !is_due {
            return None;
        }

        let interval = self.config.ack_timeout.saturating_mul(SAMPLE_TIMEOUTS);
        peer.comparison.sample_at = Some(self.now + interval);
        let part_bytes = peer.part_bytes;
        let fresh = self.recent.fresh_dots(self.now);
        if bytes_of(&fresh) > part_bytes {
            return None;
        }
        Some(Sample { fingerprint: self.fingerprint_without(&fresh), fresh })
    }

    /// Compares a sample that has come with the last report of a peer.
    pub(super) fn compare_sample(&mut self, node: NodeId, sample: &Sample) {
        let Some(view) = self.peers.get(&node).and_then(|peer| peer.view.as_ref()) else { return };
        // The sample has entries that this node lacks.
        if !dots::is_subset(&view.extra, &sample.fresh) {
            return;
        }
        let Some(removed) = self.recent.removed_by(&view.lacks) else { return };

        // Compute the fingerprint that the peer should have. Fingerprints are sums of entry hashes.
        let mut left_out = sample.fresh.clone();
        left_out.union(&view.lacks);
        let mut expected = self.fingerprint_without(&left_out);
        // The peer has not heard of these removals yet.
        for entry in removed.filter(|entry| !left_out.contains(&entry.dot)) {
            expected = expected.wrapping_add(entry.hash);
        }

        let difference = expected.wrapping_sub(sample.fingerprint);
        let Some(peer) = self.peers.get_mut(&node) else { return };
        let before = std::mem::replace(&mut peer.comparison.difference, difference);
        if difference == 0 {
            self.note_equality(node);
        } else if difference == before {
            // The same difference has come twice, so changes in transit do not explain it.
            self.plan_repair(node, true);
        }
    }

    /// Compares the `whole` value of a peer with this one, and writes the conflicts again.
    pub(super) fn repair(&mut self, from: NodeId, whole: Delta<T>) {
        let store = self.value.store();
        let mut theirs = T::new(store.id());
        theirs.store_mut().absorb(&whole.dots, whole.entries);
        let unsent = self.recent.dots_of(&store.seen().difference(&whole.dots));
        let mut conflicts = store.conflicts(theirs.store(), unsent.as_ref());
        let is_id_shared = conflicts.dots().any(|dot| dot.by == store.id());
        if conflicts.is_empty() {
            return;
        }

        self.note_divergence(from);
        if is_id_shared {
            self.switch_to_new_id();
        }
        conflicts.retain_movable(T::is_movable);
        // The entries have passed the checks of a write before, so this cannot be refused. If it
        // is, the copies stay different, and that is reported already.
        _ = self.write_atomically(|value| value.store_mut().rewrite(conflicts));
    }

    /// Returns the fingerprint that the value would have without the entries of `dots`.
    fn fingerprint_without(&self, dots: &Context) -> u64 {
        let entries = self.value.store().entries_in(dots);
        self.fingerprint.wrapping_sub(Delta::<T>::hash_entries(entries.into_iter()))
    }

    fn note_divergence(&mut self, node: NodeId) {
        let Some(peer) = self.peers.get_mut(&node) else { return };
        if !peer.comparison.is_diverged {
            peer.comparison.mark_diverged();
            peer.comparison.is_unreported = true;
            peer.schedule_report(self.now);
            self.outputs.event(Event::Diverged { peer: node });
        }
    }

    fn note_equality(&mut self, node: NodeId) {
        let Some(peer) = self.peers.get_mut(&node) else { return };
        if peer.comparison.is_diverged {
            // The peer needs a report to come to the same result.
            peer.schedule_report(self.now);
            self.outputs.event(Event::Converged { peer: node });
        }
        let sample_at = peer.comparison.sample_at;
        peer.comparison = Comparison { sample_at, ..Comparison::default() };
    }

    /// Plans to send the whole value. Unless this node `goes_first`, it leaves the first attempt to
    /// the peer.
    fn plan_repair(&mut self, node: NodeId, goes_first: bool) {
        let Some(peer) = self.peers.get_mut(&node) else { return };
        let comparison = &mut peer.comparison;
        if self.now < comparison.repair_at {
            return;
        }

        let attempts = comparison.repair_attempts;
        comparison.must_send_value = goes_first || attempts > 0;
        comparison.repair_at = self.now + exponential_backoff(FIRST_PAUSE, Duration::MAX, attempts);
        comparison.repair_attempts = attempts.saturating_add(1);
        peer.schedule_push(self.now);
    }
}

/// Returns whether each node has changes of one writer that the other one lacks. The changes of a
/// writer arrive in order, so two copies of its directory have written them.
fn is_forked(view: &View) -> bool {
    let mut writers = view.extra.ranges().map(|(by, _)| *by);
    writers.any(|by| !dots::written_by(by, &view.lacks).is_empty())
}

/// The time between two samples, in units of `ack_timeout`.
const SAMPLE_TIMEOUTS: u32 = 10;

/// The time that the first repair gets before a second one begins.
const FIRST_PAUSE: Duration = Duration::from_secs(10);
