//! Starts nodes, for the first time and after crashes.

use parking_lot::Mutex;

use super::site::Event;
use super::{Kind, World};
use crate::decision::nanos;
use crate::law::{Broken, ViolationKind};
use crate::stream::Purpose;
use crate::system::{Boot, Node, System};
use crate::trace::TraceEvent;

impl<S: System> World<S> {
    /// Starts all nodes and clients, and schedules the faults. Has no effect after the first call.
    pub(super) fn start(&mut self) -> Result<(), Broken> {
        if self.is_started {
            return Ok(());
        }
        self.is_started = true;
        for index in 0..self.plan.faults.len() {
            let at = nanos(self.plan.faults[index].at);
            self.queue.push(at, Event::Fault { index });
        }
        for node in 0..self.sites.len() {
            self.boot(node)?;
        }
        self.start_clients();
        Ok(())
    }

    /// Returns [`Boot::tuning_number`], from which a law can derive the settings of this run.
    #[must_use]
    pub const fn tuning_number(&self) -> u64 {
        crate::mix(self.plan.seed, Purpose::Tuning as u64, 0)
    }

    pub(super) fn boot(&mut self, node: usize) -> Result<(), Broken> {
        self.note(Kind::Boot, node, || TraceEvent::Boots);
        let tuning_number = self.tuning_number();
        let site = &mut self.sites[node];
        let seed = site.begin(&self.plan.knobs);
        let id = self.nodes.ids[node];
        let incarnation = u64::from(site.epoch) + 1;
        let now = site.clock.local(self.now);
        let guard = Mutex::default();
        let boot = Boot {
            id,
            ids: &self.nodes.ids,
            now,
            seed,
            incarnation,
            tuning_number,
            is_tuned: self.plan.knobs.is_tuned,
            clock: &site.wall,
            disk: &site.disk,
            log: &site.log,
            accepts_loss: site.accepts_loss,
            guard: &guard,
        };
        self.stats.boots += 1;
        let strikes = site.disk.count_strikes();
        let (core, storage) = match self.system.boot(&boot) {
            Ok(parts) => parts,
            Err(refused) if strikes < site.disk.count_strikes() && !site.is_spoiled => {
                // The disk failed during the start. An operator would try again, so the node does.
                site.end();
                let epoch = site.epoch;
                let at = self.now.saturating_add(RETRY_BOOT_NANOS);
                self.queue.push(at, Event::Restart { node, epoch });
                self.note(Kind::Crash, node, || {
                    TraceEvent::Note(format!("cannot start, its disk fails: {refused}"))
                });
                return Ok(());
            }
            Err(refused) if site.is_spoiled => {
                site.is_refusing = true;
                self.stats.refused += 1;
                self.note(Kind::Crash, node, || {
                    TraceEvent::Note(format!("refuses to start, as it should: {refused}"))
                });
                return Ok(());
            }
            Err(refused) => {
                let why = format!("{id} cannot start: {refused}");
                return Err(Broken::new(ViolationKind::Start, "start", why));
            }
        };
        let application = S::Application::default();
        let live = Node { id, core, storage, application, now, incarnation };
        self.laws.iter_mut().for_each(|law| law.booted(&live));
        self.nodes.slots[node] = Some(live);
        if let Some(guard) = guard.into_inner() {
            self.start_guard(node, guard)?;
        }
        self.settle(node)
    }
}

/// The time after which a node is started again if its disk failed during the start.
const RETRY_BOOT_NANOS: u64 = 100_000_000;
