//! Carries out the outputs of a core, one after the other, and reports the results to the core.

use std::pin::pin;
use std::task::{Context, Poll, Waker};

use quorate_core::{
    FetchId, NodeId, Output, OutputOf, Protocol, SplitMix64, Storage, StorageError, WriteId,
};

use super::site::Event;
use super::{Kind, World};
use crate::decision::{Delay, Ratio, scale};
use crate::law::Broken;
use crate::links::Fate;
use crate::mistake::Mistake;
use crate::stream::Purpose;
use crate::system::{DeliveryOf, MessageOf, QueryOf, RecordOf, System};
use crate::trace::TraceEvent;

/// Polls `future` once, and returns its value. The futures of a storage in memory are always ready.
///
/// # Panics
///
/// If the future is not ready. A world cannot wait for it in virtual time.
pub fn ready<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(value) => value,
        Poll::Pending => panic!("a storage in a world must answer at once"),
    }
}

impl<S: System> World<S> {
    /// Carries out all outputs of `node`, and checks the laws.
    pub(super) fn settle(&mut self, node: usize) -> Result<(), Broken> {
        self.drain(node)?;
        self.answer_clients();
        self.set_timer(node);
        let Some(changed) = &self.nodes.slots[node] else { return Ok(()) };
        for law in &mut self.laws {
            law.check(&self.nodes, changed).map_err(|why| Broken::law(law.name(), why))?;
        }
        self.note_badge(node);
        Ok(())
    }

    /// Adds the badge of the node to the trace if it has changed.
    #[inline]
    fn note_badge(&mut self, node: usize) {
        let Some(live) = self.nodes.slots[node].as_ref().filter(|_| self.trace.is_on()) else {
            return;
        };
        let badge = self.system.badge(&live.core);
        if badge != self.sites[node].badge {
            self.sites[node].badge = badge;
            self.trace.remark(self.now, self.nodes.ids[node], TraceEvent::Badge(badge));
        }
    }

    pub(super) fn arrive(
        &mut self,
        from: usize,
        to: usize,
        message: MessageOf<S::Core>,
        id: u64,
        connection: u32,
    ) -> Result<(), Broken> {
        if let Some(why) = self.links.arrive(from, to, connection) {
            self.lose(from, to, id, why);
            return Ok(());
        }
        if self.sessions.is_on && !self.pass_session(from, to, id) {
            self.lose(from, to, id, "no session");
            return Ok(());
        }
        let Some(live) = &mut self.nodes.slots[to] else {
            self.lose(from, to, id, "dead");
            return Ok(());
        };
        self.stats.events += 1;
        self.stats.delivered += 1;
        live.now = self.sites[to].clock.local(self.now);
        let sender = self.nodes.ids[from];
        let receiver = live.id;
        self.trace.push(self.now, Kind::Received as u64, ((from as u64) << 12) ^ to as u64, || {
            (Some(receiver), TraceEvent::Received { from: sender, id, message: message.clone() })
        });
        live.core.handle_message(live.now, sender, message);
        self.settle(to)
    }

    /// Completes the running sync of `node`.
    pub(super) fn synced(&mut self, node: usize) -> Result<(), Broken> {
        let stream = self.sites[node].chance.sync;
        let epoch = self.sites[node].epoch;
        if self.wait_for_disk(node, || Event::Synced { node, epoch }) {
            return Ok(());
        }
        self.stats.events += 1;
        if self.plan.knobs.sync_cut.is_hit(stream.number(Purpose::SyncCut)) && self.may_crash() {
            self.cut_sync(node, stream.number(Purpose::Disk));
            return Ok(());
        }
        let Some(live) = &self.nodes.slots[node] else { return Ok(()) };
        let write = match ready(live.storage.sync()) {
            Ok(write) => write,
            Err(StorageError::Full) => {
                let at = self.now + FULL_RETRY_NANOS;
                self.queue.push(at, Event::Synced { node, epoch });
                return self.report_full(node, true);
            }
            Err(error) => {
                self.fail(node, &error);
                return Ok(());
            }
        };
        self.stats.syncs += 1;
        self.sites[node].sync.is_under_way = false;
        if self.mistake != Mistake::Hasty {
            // One report may cover many writes; some syncs are reported in two parts.
            let number = stream.number(Purpose::Next);
            let reported = self.sites[node].sync.reported;
            let count = write.0.saturating_sub(reported.0);
            let first = WriteId(reported.0 + scale(number << 4, count));
            if number >> 60 == 0 && reported < first {
                self.report_persisted(node, first)?;
            }
            if self.is_current(node, epoch) {
                self.report_persisted(node, write)?;
            }
        }
        if self.is_current(node, epoch) {
            self.report_full(node, false)?;
        }
        if self.is_current(node, epoch) {
            self.start_sync(node);
        }
        Ok(())
    }

    /// Reports to the core whether its storage is full, if that has changed.
    fn report_full(&mut self, node: usize, is_full: bool) -> Result<(), Broken> {
        let site = &mut self.sites[node];
        let Some(live) = &mut self.nodes.slots[node] else { return Ok(()) };
        if std::mem::replace(&mut site.sync.is_full, is_full) == is_full {
            return Ok(());
        }
        live.now = site.clock.local(self.now);
        live.core.handle_storage_full(live.now, is_full);
        let what = if is_full { "has a full disk" } else { "has room on its disk again" };
        self.note(Kind::Full, node, || TraceEvent::StaticNote(what));
        self.settle(node)
    }

    /// Postpones the answer of a stalled disk. Returns whether it was postponed.
    fn wait_for_disk(
        &mut self,
        node: usize,
        event: impl FnOnce() -> Event<S::Core, S::Return>,
    ) -> bool {
        let until = self.sites[node].stalled_until;
        let is_stalled = self.now < until;
        if is_stalled {
            self.queue.push(until, event());
        }
        is_stalled
    }

    fn report_persisted(&mut self, node: usize, write: WriteId) -> Result<(), Broken> {
        let site = &mut self.sites[node];
        let Some(live) = &mut self.nodes.slots[node] else { return Ok(()) };
        live.now = site.clock.local(self.now);
        site.sync.reported = write;
        live.core.handle_persisted(live.now, write);
        self.note(Kind::Persisted, node, || TraceEvent::Persisted(write));
        self.settle(node)
    }

    pub(super) fn fetched(
        &mut self,
        node: usize,
        fetch: FetchId,
        query: QueryOf<S::Core>,
    ) -> Result<(), Broken> {
        let epoch = self.sites[node].epoch;
        if self.now < self.sites[node].stalled_until {
            let at = self.sites[node].stalled_until;
            self.queue.push(at, Event::Fetched { node, epoch, fetch, query });
            return Ok(());
        }
        let Some(live) = &mut self.nodes.slots[node] else { return Ok(()) };
        self.stats.events += 1;
        let answer = match ready(live.storage.fetch(query)) {
            Ok(answer) => answer,
            Err(error) => {
                self.fail(node, &error);
                return Ok(());
            }
        };
        self.stats.fetches += 1;
        live.now = self.sites[node].clock.local(self.now);
        live.core.handle_fetched(live.now, fetch, answer);
        self.note(Kind::Fetched, node, || TraceEvent::Fetched(fetch));
        self.settle(node)
    }

    /// Carries out outputs until none are left, or the power fails.
    fn drain(&mut self, node: usize) -> Result<(), Broken> {
        let has_power_cuts = self.chaos.is_on && self.plan.knobs.power_cut != Ratio::NEVER;
        let is_interleaved = self.chaos.is_on && self.plan.knobs.interleave != Ratio::NEVER;
        while let Some(live) = &mut self.nodes.slots[node] {
            let Some(output) = live.core.poll_output() else { break };
            self.count_at_this_instant()?;
            if has_power_cuts
                && self.sites[node].chance.power_cut.is_hit(self.plan.knobs.power_cut)
                && self.may_crash()
            {
                self.cut_power(node);
                break;
            }
            self.perform_output(node, output)?;
            if is_interleaved
                && self.sites[node].chance.interleave.is_hit(self.plan.knobs.interleave)
            {
                self.request_between_outputs(node);
            }
        }
        Ok(())
    }

    fn perform_output(&mut self, node: usize, output: OutputOf<S::Core>) -> Result<(), Broken> {
        match output {
            Output::Send { to, message } => {
                if self.sessions.is_on
                    && let Some(peer) = self.nodes.index(to)
                {
                    self.connect(node, peer)?;
                }
                let Some(live) = &self.nodes.slots[node] else { return Ok(()) };
                let verdict = self.laws.iter_mut().try_for_each(|law| {
                    law.sent(live, to, &message).map_err(|why| Broken::law(law.name(), why))
                });
                // The trace must show the message that has broken a law.
                self.send(node, to, message);
                verdict?;
            }
            Output::Persist { write, record } => {
                self.note(Kind::Output, node, || TraceEvent::Persist {
                    write,
                    record: record.clone(),
                });
                self.append(node, write, record);
            }
            Output::Fetch { fetch, query } => {
                self.note(Kind::Output, node, || TraceEvent::Fetch { fetch, query: query.clone() });
                self.fetch(node, fetch, query);
            }
            Output::Deliver(delivery) => {
                self.note(Kind::Output, node, || TraceEvent::Deliver(delivery.clone()));
                self.deliver(node, delivery)?;
            }
            Output::Event(event) => {
                self.note(Kind::Output, node, || TraceEvent::Event(event.clone()));
                let Some(live) = &mut self.nodes.slots[node] else { return Ok(()) };
                for law in &mut self.laws {
                    law.told(live, &event).map_err(|why| Broken::law(law.name(), why))?;
                }
                self.system.event(live, event, &mut self.done);
            }
        }
        Ok(())
    }

    fn send(&mut self, from: usize, to: NodeId, message: MessageOf<S::Core>) {
        self.stats.sent += 1;
        let id = self.stats.sent;
        self.note(Kind::Output, from, || TraceEvent::Send { to, id, message: message.clone() });
        let Some(to) = self.nodes.index(to) else {
            self.stats.lost += 1;
            self.note(Kind::Lost, from, || TraceEvent::Lost { to, id, why: "nobody has this id" });
            return;
        };
        if self.sessions.is_on {
            self.send_claim(from, to, id);
        }
        match self.links.send(self.now, from, to, || self.system.bytes(&message)) {
            Fate::Lost { why } => self.lose(from, to, id, why),
            Fate::Arrives { at, again, damage, connection } => {
                if let Some(again) = again {
                    self.stats.repeated += 1;
                    let message = message.clone();
                    let copy = Event::Arrival { from, to, message, id, connection };
                    self.queue.push(again, copy);
                }
                let Some(message) = self.carry(message, damage) else {
                    _ = self.links.arrive(from, to, connection);
                    return self.lose(from, to, id, "corrupt");
                };
                self.queue.push(at, Event::Arrival { from, to, message, id, connection });
            }
        }
    }

    /// Returns the message as it arrives, or `None` if the damage makes the receiver drop it.
    #[inline]
    fn carry(
        &mut self,
        message: MessageOf<S::Core>,
        damage: Option<u64>,
    ) -> Option<MessageOf<S::Core>> {
        let Some(damage) = damage else { return Some(message) };
        self.stats.damaged += 1;
        self.system.damage(&message, &mut SplitMix64::new(damage))
    }

    fn lose(&mut self, from: usize, to: usize, id: u64, why: &'static str) {
        self.stats.lost += 1;
        let to = self.nodes.ids[to];
        self.note(Kind::Lost, from, || TraceEvent::Lost { to, id, why });
    }

    fn append(&mut self, node: usize, write: WriteId, record: RecordOf<S::Core>) {
        let live = self.nodes.slots[node].as_mut().expect("the node runs");
        if let Err(error) = live.storage.append(write, record) {
            return self.fail(node, &error);
        }
        let site = &mut self.sites[node];
        site.sync.appended = write;
        if self.mistake == Mistake::Hasty {
            live.core.handle_persisted(live.now, write);
        }
        self.start_sync(node);
    }

    /// Starts a sync, unless one is under way or there is nothing to sync.
    fn start_sync(&mut self, node: usize) {
        let site = &mut self.sites[node];
        let sync = &mut site.sync;
        if sync.is_under_way || sync.appended <= sync.covered {
            return;
        }
        (sync.is_under_way, sync.covered) = (true, sync.appended);
        site.log.lock().begin_sync();
        site.chance.sync.advance();
        let delay = site.sync_latency.draw(site.chance.sync.number(Purpose::Sync));
        let at = self.now.saturating_add(delay);
        self.queue.push(at, Event::Synced { node, epoch: site.epoch });
    }

    fn fetch(&mut self, node: usize, fetch: FetchId, query: QueryOf<S::Core>) {
        let site = &mut self.sites[node];
        if self.mistake == Mistake::DropsFetches && site.chance.mistake.is_hit(ONE_IN_FOUR) {
            return;
        }
        let delay = site.fetch_latency.draw(site.chance.fetch.next());
        let at = self.now.saturating_add(delay);
        self.queue.push(at, Event::Fetched { node, epoch: site.epoch, fetch, query });
    }

    fn deliver(&mut self, node: usize, delivery: DeliveryOf<S::Core>) -> Result<(), Broken> {
        self.stats.applied += 1;
        if self.mistake != Mistake::ReordersDeliveries {
            return self.apply_delivery(node, delivery);
        }
        let site = &mut self.sites[node];
        match site.held.take() {
            None if site.chance.mistake.is_hit(ONE_IN_FOUR) => {
                site.held = Some(delivery);
                Ok(())
            }
            None => self.apply_delivery(node, delivery),
            Some(held) => {
                self.apply_delivery(node, delivery)?;
                self.apply_delivery(node, held)
            }
        }
    }

    fn apply_delivery(&mut self, node: usize, delivery: DeliveryOf<S::Core>) -> Result<(), Broken> {
        let Some(live) = &mut self.nodes.slots[node] else { return Ok(()) };
        for law in &mut self.laws {
            law.delivered(live, &delivery).map_err(|why| Broken::law(law.name(), why))?;
        }
        self.system.deliver(live, delivery, &mut self.done);
        // The power may fail before the next output.
        self.trace_notes();
        Ok(())
    }

    /// Schedules a wake-up of `node` at its deadline or earlier.
    ///
    /// If the deadline moves to a later time, as an election timeout does with each heartbeat, the
    /// scheduled wake-up stays. It then comes early, and schedules the next one.
    #[inline]
    pub(super) fn set_timer(&mut self, node: usize) {
        let Some(live) = &self.nodes.slots[node] else { return };
        let site = &mut self.sites[node];
        let deadline = live.core.poll_timeout();
        if deadline != site.timer.deadline {
            site.timer.deadline = deadline;
            site.timer.is_forgotten = deadline.is_some()
                && self.mistake == Mistake::ForgetsDeadlines
                && site.chance.mistake.is_hit(ONE_IN_FOUR);
        }
        let Some(deadline) = deadline else { return };
        if site.timer.is_forgotten {
            return;
        }
        let mut at = site.clock.at(deadline).max(self.now);
        if site.timer.at <= at {
            return;
        }
        let late_wake = self.plan.knobs.late_wake;
        if late_wake != Ratio::NEVER && self.chaos.is_on && site.chance.late.is_hit(late_wake) {
            let late = Delay::Exponential { min_nanos: 0, mean_nanos: LATE_NANOS };
            at = at.saturating_add(late.draw(site.chance.late.number(Purpose::Late)));
        }
        (site.timer.at, site.timer.number) = (at, site.timer.number.wrapping_add(1));
        self.queue.push(at, Event::Timer { node, number: site.timer.number });
    }
}

const ONE_IN_FOUR: Ratio = Ratio::percent(25);

/// The mean delay of a late wake-up.
const LATE_NANOS: u64 = 20_000_000;

/// The time after which a driver tries a full disk again.
const FULL_RETRY_NANOS: u64 = 10_000_000;
