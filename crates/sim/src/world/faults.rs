//! Starts and ends the faults of the plan, within the budget.
//!
//! The effect of a fault depends only on the plan. Whether the budget allows the fault also depends
//! on the nodes that are already impaired.

use quorate_core::{NodeId, Protocol as _, SplitMix64, Storage as _, StorageError};

use super::site::Event;
use super::{Kind, World};
use crate::decision::{mix, nanos};
use crate::disk::Op;
use crate::law::Broken;
use crate::plan::{Fault, FaultKind};
use crate::stream::Purpose;
use crate::system::System;
use crate::trace::TraceEvent;
use crate::world::drain::ready;

/// The state of the faults.
#[derive(Debug)]
pub(super) struct Chaos {
    /// Whether faults occur. `false` once the world is healed.
    pub(super) is_on: bool,
    /// Whether each fault of the plan is active.
    is_active: Vec<bool>,
    /// Whether each node is outside of the healed core. Such nodes stay as they are.
    pub(super) frozen: Vec<bool>,
}

impl Chaos {
    pub(super) fn new(faults: usize) -> Self {
        Self { is_on: true, is_active: vec![false; faults], frozen: Vec::new() }
    }

    /// Adds an inactive fault.
    pub(super) fn add(&mut self) {
        self.is_active.push(false);
    }

    fn is_frozen(&self, node: usize) -> bool {
        self.frozen.get(node).copied().unwrap_or_default()
    }
}

impl<S: System> World<S> {
    pub(super) fn begin_fault(&mut self, index: usize) -> Result<(), Broken> {
        if !self.chaos.is_on {
            return Ok(());
        }
        let Fault { at, lasts, kind } = self.plan.faults[index].clone();
        if !self.is_within_budget(&kind) {
            self.stats.vetoed += 1;
            return Ok(());
        }
        self.stats.faults += 1;
        self.chaos.is_active[index] = true;
        let until = self.now.saturating_add(nanos(lasts));
        self.note_all(Kind::Fault, || TraceEvent::FaultBegins { index, kind: kind.clone(), until });
        self.queue.push(until, Event::FaultEnds { index });
        if let FaultKind::Restore { node } = kind {
            self.copy_disk(index, self.at(node));
            return Ok(());
        }

        // The key is not the index: removing a fault from the plan must not change the others.
        let key = nanos(at) ^ ((kind.family() as u64) << 56);
        let number = mix(self.plan.seed, Purpose::Fault as u64, key);
        self.inflict(&kind, until, number)
    }

    /// Applies the start of a fault.
    pub(super) fn inflict(
        &mut self,
        kind: &FaultKind,
        until: u64,
        number: u64,
    ) -> Result<(), Broken> {
        match kind {
            FaultKind::Crash { node } => self.crash_until(self.at(*node), until),
            FaultKind::CrashStorm => {
                for node in 0..self.sites.len() {
                    let more = self.plan.knobs.down_for.draw(mix(number, 0, node as u64));
                    self.crash_until(node, until.saturating_add(more));
                }
            }
            FaultKind::Wipe { node } => {
                let node = self.at(*node);
                self.crash_until(node, until);
                self.wipe_node(node);
            }
            FaultKind::DeleteLog { node } => self.begin_deletion(self.at(*node)),
            FaultKind::Pause { node } => self.pause_node(self.at(*node)),
            FaultKind::Clog { from, to } => {
                self.links.clog(self.now, self.at(*from), self.at(*to), until);
            }
            FaultKind::Reset { from, to } => {
                self.links.reset(self.now, self.at(*from), self.at(*to));
            }
            FaultKind::DiskStall { node } => {
                let site = self.at(*node);
                self.sites[site].stalled_until = self.sites[site].stalled_until.max(until);
            }
            FaultKind::Step { node, by } => self.sites[self.at(*node)].wall.step(*by),
            FaultKind::BrokenBound { node, by } => {
                self.sites[self.at(*node)].wall.break_bound(*by);
            }
            FaultKind::Reconfigure { node } => return self.reconfigure(self.at(*node), number),
            FaultKind::Isolate { .. }
            | FaultKind::Split { .. }
            | FaultKind::OneWay { .. }
            | FaultKind::Bridge { .. }
            | FaultKind::Ring => self.partition(kind),
            _ => self.spoil(kind, number),
        }
        Ok(())
    }

    /// Schedules or applies a fault of a disk.
    fn spoil(&mut self, kind: &FaultKind, number: u64) {
        let nodes = kind.nodes();
        let Some(node) = nodes.first() else { return };
        let index = self.at(*node);
        let site = &mut self.sites[index];
        let disk = &site.disk;
        match kind {
            FaultKind::ReadError { .. } => disk.fail(Op::Read, 1, std::io::ErrorKind::Other),
            FaultKind::Misread { .. } => {
                disk.misread(number);
                site.is_spoiled = true;
            }
            FaultKind::SyncError { reverts: true, .. } => disk.fail_sync_reverting(1),
            FaultKind::SyncError { .. } => disk.fail(Op::Sync, 1, std::io::ErrorKind::Other),
            FaultKind::ShortWrite { .. } => disk.fail(Op::Write, 1, std::io::ErrorKind::Other),
            FaultKind::Full { .. } => site.set_full(true),
            FaultKind::Rot { .. } => {
                site.is_spoiled |= disk.rot(number);
            }
            FaultKind::Misdirect { .. } => {
                disk.misdirect_write(number);
                site.is_spoiled = true;
            }
            FaultKind::LostWrite { .. } => {
                disk.lose_write();
                site.is_spoiled = true;
            }
            _ => {}
        }
    }

    pub(super) fn end_fault(&mut self, index: usize) -> Result<(), Broken> {
        if !std::mem::take(&mut self.chaos.is_active[index]) {
            return Ok(());
        }
        let kind = self.plan.faults[index].kind.clone();
        if kind.nodes().iter().any(|node| self.chaos.is_frozen(self.at(*node))) {
            return Ok(());
        }
        self.note_all(Kind::Fault, || TraceEvent::FaultEnds { index });
        match &kind {
            FaultKind::Pause { node } => self.resume_node(self.at(*node)),
            FaultKind::Restore { .. } => self.restore_disk(index),
            FaultKind::DeleteLog { node } => self.end_deletion(self.at(*node)),
            FaultKind::Full { node } => self.sites[self.at(*node)].set_full(false),
            FaultKind::BrokenBound { node, .. } => self.sites[self.at(*node)].wall.break_bound(0),
            FaultKind::Isolate { .. }
            | FaultKind::Split { .. }
            | FaultKind::OneWay { .. }
            | FaultKind::Bridge { .. }
            | FaultKind::Ring => self.end_partition(&kind),
            _ => {}
        }
        Ok(())
    }

    fn partition(&mut self, kind: &FaultKind) {
        self.stats.partitions += 1;
        for (from, to) in self.links(kind) {
            self.links.cut(from, to);
        }
        for node in self.parted(kind) {
            self.sites[node].away += 1;
        }
    }

    fn end_partition(&mut self, kind: &FaultKind) {
        for (from, to) in self.links(kind) {
            self.links.mend(from, to);
        }
        for node in self.parted(kind) {
            self.sites[node].away = self.sites[node].away.saturating_sub(1);
        }
    }

    /// Returns the links that the partition cuts.
    fn links(&self, kind: &FaultKind) -> Vec<(usize, usize)> {
        let count = self.sites.len();
        let is_cut = |from: usize, to: usize| match kind {
            FaultKind::Isolate { node } => {
                let node = self.at(*node);
                from == node || to == node
            }
            FaultKind::Split { nodes } => self.is_in(nodes, from) != self.is_in(nodes, to),
            FaultKind::OneWay { from: speaker, to: listener } => {
                speaker.is_none_or(|node| self.at(node) == from)
                    && listener.is_none_or(|node| self.at(node) == to)
            }
            FaultKind::Bridge { node, half } => {
                let bridge = self.at(*node);
                let is_bridge = from == bridge || to == bridge;
                !is_bridge && self.is_in(half, from) != self.is_in(half, to)
            }
            FaultKind::Ring => {
                let apart = from.abs_diff(to);
                let apart = apart.min(count - apart);
                (count / 2).div_ceil(2) < apart
            }
            _ => false,
        };
        let pairs = (0..count).flat_map(|from| (0..count).map(move |to| (from, to)));
        pairs.filter(|(from, to)| from != to && is_cut(*from, *to)).collect()
    }

    /// Returns the nodes that the partition separates from a quorum.
    fn parted(&self, kind: &FaultKind) -> Vec<usize> {
        match kind {
            FaultKind::Isolate { node } => vec![self.at(*node)],
            FaultKind::Split { nodes } => nodes.iter().map(|node| self.at(*node)).collect(),
            FaultKind::OneWay { from, to } => {
                from.or(*to).into_iter().map(|node| self.at(node)).collect()
            }
            _ => Vec::new(),
        }
    }

    fn reconfigure(&mut self, node: usize, number: u64) -> Result<(), Broken> {
        let Some(live) = &mut self.nodes.slots[node] else { return Ok(()) };
        live.now = self.sites[node].clock.local(self.now);
        let what = self.system.reconfigure(live, &mut SplitMix64::new(number));
        if let Some(what) = what {
            self.note(Kind::Command, node, || TraceEvent::Note(what));
        }
        self.settle(node)
    }

    /// Ends the current run of the node. Data that is not durable may be lost.
    pub(super) fn crash_node(&mut self, node: usize) {
        // The other nodes drop their obsolete records first: they may have relied on this node.
        (0..self.sites.len()).for_each(|node| self.forget_obsolete(node));
        // Crash the disk first: a storage that writes while it is dropped must have no effect.
        self.sites[node].end();
        self.nodes.slots[node] = None;
        self.end_sessions(node);
        self.restores.note_crash(node);
        self.stats.crashes += 1;
        self.stats.events += 1;
        self.note(Kind::Crash, node, || TraceEvent::Crashes);
        self.replace_deleted_log(node);
    }

    /// Lets the storage of the node drop obsolete records at some of the crashes, as a driver does
    /// occasionally. A core that declares too many records obsolete is then restored incorrectly.
    fn forget_obsolete(&self, node: usize) {
        let site = &self.sites[node];
        let Some(live) = &self.nodes.slots[node] else { return };
        let before = live.core.first_needed().min(site.sync.reported);
        if 0 < before.0 && site.chance.disk.number(Purpose::Compact) >> 63 == 0 {
            // A failed compaction only means that more records are replayed.
            _ = ready(live.storage.compact(before));
        }
    }

    /// Crashes the node if it is up, and schedules its restart at `until`.
    fn crash_until(&mut self, node: usize, until: u64) {
        if self.nodes.slots[node].is_none() {
            return;
        }
        self.crash_node(node);
        let epoch = self.sites[node].epoch;
        self.queue.push(until, Event::Restart { node, epoch });
    }

    pub(super) fn crash_for(&mut self, node: usize, nanos: u64) {
        self.crash_until(node, self.now.saturating_add(nanos));
    }

    pub(super) fn restart_if_due(&mut self, node: usize, epoch: u32) -> Result<(), Broken> {
        let site = &self.sites[node];
        let is_due = self.nodes.slots[node].is_none() && site.epoch == epoch && !site.is_refusing;
        if is_due && !self.chaos.is_frozen(node) { self.boot(node) } else { Ok(()) }
    }

    /// Crashes the node between two outputs: the next output is not carried out.
    pub(super) fn cut_power(&mut self, node: usize) {
        self.stats.power_cuts += 1;
        let number = self.sites[node].chance.power_cut.number(Purpose::Down);
        self.crash_for(node, self.plan.knobs.down_for.draw(number));
    }

    /// Crashes the node during a sync. In half of the cases, a part of the sync reaches the disk.
    pub(super) fn cut_sync(&mut self, node: usize, number: u64) {
        if let Some(live) = self.nodes.slots[node].as_ref().filter(|_| number & 1 == 0) {
            let [.., chosen] = number.to_le_bytes();
            self.sites[node].disk.cut_power_after(CHANGES[usize::from(chosen) % CHANGES.len()]);
            _ = ready(live.storage.sync());
        }
        self.stats.power_cuts += 1;
        self.crash_for(node, self.plan.knobs.down_for.draw(mix(number, 0, 0)));
    }

    /// Crashes a node whose storage failed. A driver does the same: it stops the core, and restarts
    /// it from the durable records.
    pub(super) fn fail(&mut self, node: usize, error: &StorageError) {
        self.note(Kind::Crash, node, || TraceEvent::Note(format!("its storage fails: {error}")));
        self.sites[node].chance.disk.advance();
        let number = self.sites[node].chance.disk.number(Purpose::Down);
        self.crash_for(node, self.plan.knobs.down_for.draw(number));
    }

    pub(super) fn pause_node(&mut self, node: usize) {
        self.sites[node].pauses += 1;
        self.stats.pauses += 1;
        self.note(Kind::Pause, node, || TraceEvent::Pauses);
    }

    /// Ends one pause. After the last one, the queued events are processed in order.
    pub(super) fn resume_node(&mut self, node: usize) {
        let site = &mut self.sites[node];
        if site.pauses == 0 {
            return;
        }
        site.pauses -= 1;
        if site.pauses == 0 {
            self.note(Kind::Resume, node, || TraceEvent::Resumes);
            while let Some(event) = self.sites[node].waiting.pop_front() {
                self.queue.push(self.now, event);
            }
        }
    }

    /// Returns whether the budget allows one more node to go down.
    pub(super) fn may_crash(&self) -> bool {
        self.chaos.is_on && 0 < self.budget_left()
    }

    /// Returns whether the system should tolerate this fault in addition to the active ones.
    fn is_within_budget(&self, kind: &FaultKind) -> bool {
        let is_well = |node: &NodeId| !self.is_impaired(self.at(*node));
        let left = self.budget_left();
        match kind {
            FaultKind::Crash { node } | FaultKind::Pause { node } | FaultKind::Isolate { node } => {
                0 < left && is_well(node)
            }
            FaultKind::OneWay { from, to } => {
                0 < left && from.iter().chain(to).take(1).all(is_well)
            }
            FaultKind::Split { nodes } => nodes.len() <= left && nodes.iter().all(is_well),
            // Acknowledged data is lost on this node forever, so the other nodes must still have
            // it.
            FaultKind::Wipe { node }
            | FaultKind::Misread { node }
            | FaultKind::Rot { node }
            | FaultKind::Misdirect { node }
            | FaultKind::LostWrite { node } => {
                let site = &self.sites[self.at(*node)];
                site.is_spoiled || self.count_spoiled() < self.plan.max_down && 0 < left
            }
            _ => true,
        }
    }

    fn count_spoiled(&self) -> usize {
        self.sites.iter().filter(|site| site.is_spoiled).count()
    }

    fn budget_left(&self) -> usize {
        let impaired = (0..self.sites.len()).filter(|node| self.is_impaired(*node)).count();
        self.plan.max_down.saturating_sub(impaired)
    }

    fn is_impaired(&self, node: usize) -> bool {
        let site = &self.sites[node];
        self.nodes.slots[node].is_none() || 0 < site.pauses || 0 < site.away || site.is_spoiled
    }

    fn is_in(&self, nodes: &[NodeId], node: usize) -> bool {
        nodes.contains(&self.nodes.ids[node])
    }

    /// Returns the index of the node `id`.
    pub(super) fn at(&self, id: NodeId) -> usize {
        self.nodes.index(id).unwrap_or_else(|| panic!("this world has no node {id}"))
    }
}

/// The number of disk changes after which the power fails during a sync. Most syncs consist of one
/// write and the sync itself; a power cut between the two tears the write.
const CHANGES: [u64; 8] = [0, 1, 1, 1, 2, 2, 3, 6];
