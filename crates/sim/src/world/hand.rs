//! Faults and commands that a test applies to its world directly.

use std::time::Duration;

use quorate_core::NodeId;

use super::site::Event;
use super::{Kind, World};
use crate::bandwidth::Bandwidth;
use crate::clock::Clock;
use crate::disk::Disk;
use crate::plan::{Fault, FaultKind, Knobs};
use crate::system::{Node, System};
use crate::trace::TraceEvent;
use crate::violation::{Phase, Violation};

impl<S: System> World<S> {
    /// Runs `command` on the node `id`, and carries out all outputs that follow.
    ///
    /// # Errors
    ///
    /// The law that the command broke.
    ///
    /// # Panics
    ///
    /// If the node is down or does not exist.
    pub fn with<T>(
        &mut self,
        id: NodeId,
        command: impl FnOnce(&mut Node<S>) -> T,
    ) -> Result<T, Violation> {
        let node = self.begin(id)?;
        assert!(self.nodes.slots[node].is_some(), "{id} is down");
        self.guard(|world| {
            let live = world.nodes.slots[node].as_mut().expect("the node runs");
            live.now = world.sites[node].clock.local(world.now);
            let value = command(live);
            world.stats.events += 1;
            world.note(Kind::Command, node, || TraceEvent::StaticNote("is given a command"));
            world.settle(node).map(|()| value)
        })
    }

    /// Adds a fault to the plan. It starts after the time `after` from now, and lasts for `lasts`.
    /// Like all faults of the plan, it is skipped if the budget does not allow it.
    ///
    /// # Panics
    ///
    /// If `kind` names a node that does not exist.
    pub fn after(&mut self, after: Duration, lasts: Duration, kind: FaultKind) {
        let known = kind.nodes().iter().all(|node| self.nodes.index(*node).is_some());
        assert!(known, "{kind} names a node that this world does not have");
        let at = Duration::from_nanos(self.now) + after;
        self.plan.faults.push(Fault { at, lasts, kind });
        self.chaos.add();
        if self.is_started {
            let index = self.plan.faults.len() - 1;
            self.queue.push(crate::decision::nanos(at), Event::Fault { index });
        }
    }

    /// Crashes a node as a power cut does. The node stays down until [`restart`](Self::restart) or
    /// [`heal_all`](Self::heal_all).
    ///
    /// # Errors
    ///
    /// A law that was broken while the world started, if this is the first call.
    pub fn crash(&mut self, id: NodeId) -> Result<(), Violation> {
        let node = self.begin(id)?;
        if self.nodes.slots[node].is_some() {
            self.crash_node(node);
        }
        Ok(())
    }

    /// Starts a node that is down. Has no effect on a running node.
    ///
    /// # Errors
    ///
    /// The law that the start broke. A node that cannot start breaks one, too.
    pub fn restart(&mut self, id: NodeId) -> Result<(), Violation> {
        let node = self.begin(id)?;
        if self.nodes.slots[node].is_none() {
            self.guard(|world| world.boot(node))?;
        }
        Ok(())
    }

    /// Pauses a node until [`resume`](Self::resume). Messages and other events for it are queued. A
    /// node that was paused twice must be resumed twice.
    ///
    /// # Errors
    ///
    /// A law that was broken while the world started, if this is the first call.
    pub fn pause(&mut self, id: NodeId) -> Result<(), Violation> {
        let node = self.begin(id)?;
        self.pause_node(node);
        Ok(())
    }

    /// Ends one pause of a node. Queued events are processed with the next steps.
    ///
    /// # Errors
    ///
    /// A law that was broken while the world started, if this is the first call.
    pub fn resume(&mut self, id: NodeId) -> Result<(), Violation> {
        let node = self.begin(id)?;
        self.resume_node(node);
        Ok(())
    }

    /// Cuts the link from one node to another, in this direction only, until [`heal`](Self::heal).
    ///
    /// # Panics
    ///
    /// If one of the nodes does not exist.
    pub fn cut(&mut self, from: NodeId, to: NodeId) {
        let from = self.at(from);
        let target = self.at(to);
        self.links.cut(from, target);
        self.note(Kind::Fault, from, || TraceEvent::Note(format!("is not heard any more by {to}")));
    }

    /// Sets the bandwidth of the link from one node to another, in this direction only. Messages
    /// have the size that [`System::bytes`] returns.
    ///
    /// The bandwidth is no fault: it replaces [`Knobs::rate`] for this link, and stays when the
    /// world is healed. A further call changes it for later messages.
    ///
    /// # Panics
    ///
    /// If one of the nodes does not exist.
    pub fn throttle(&mut self, from: NodeId, to: NodeId, bandwidth: Bandwidth) {
        let from = self.at(from);
        let target = self.at(to);
        self.links.throttle(from, target, bandwidth);
        self.note(Kind::Fault, from, || TraceEvent::Note(format!("has a slow link to {to}")));
    }

    /// Cuts all links of a node in both directions, until [`heal`](Self::heal).
    ///
    /// # Panics
    ///
    /// If the node does not exist.
    pub fn isolate(&mut self, id: NodeId) {
        let node = self.at(id);
        for other in (0..self.sites.len()).filter(|other| *other != node) {
            self.links.cut(node, other);
            self.links.cut(other, node);
        }
        self.note(Kind::Fault, node, || TraceEvent::StaticNote("is isolated"));
    }

    /// Ends all cuts, partitions, clogs and resets of links.
    pub fn heal(&mut self) {
        self.links.heal();
        self.sites.iter_mut().for_each(|site| site.away = 0);
        self.note_all(Kind::Fault, || TraceEvent::StaticNote("every link is open"));
    }

    /// Ends all faults permanently: all nodes are up and connected, and no messages are lost.
    ///
    /// From then on, messages and syncs take as long as with [`Knobs::calm`]. Clocks keep their
    /// errors. Clients may start more operations than the plan has. Check the liveness of a system
    /// after this call.
    ///
    /// # Errors
    ///
    /// The law that this broke. A node that cannot start breaks one, too.
    pub fn heal_all(&mut self) -> Result<(), Violation> {
        let all = self.nodes.ids.clone();
        self.links.heal();
        self.heal_core(&all)
    }

    /// Ends all faults permanently among the nodes of `core`. The other nodes stay as they are:
    /// down, paused, or partly connected, and their links keep their faults.
    ///
    /// Use this to check that a quorum makes progress whatever state the other nodes are in.
    ///
    /// # Errors
    ///
    /// The law that this broke. A node that cannot start breaks one, too.
    pub fn heal_core(&mut self, core: &[NodeId]) -> Result<(), Violation> {
        self.guard(Self::start)?;
        self.phase = Phase::Healed;
        self.chaos.is_on = false;
        let is_core: Vec<bool> = self.nodes.ids.iter().map(|id| core.contains(id)).collect();
        self.chaos.frozen = is_core.iter().map(|is_core| !is_core).collect();
        self.links.calm(&is_core);
        self.note_all(Kind::Fault, || TraceEvent::StaticNote("the faults end"));
        for node in (0..self.sites.len()).filter(|node| is_core[*node]) {
            self.heal_node(node)?;
        }
        self.remove_operation_limit();
        Ok(())
    }

    fn heal_node(&mut self, node: usize) -> Result<(), Violation> {
        let site = &mut self.sites[node];
        (site.away, site.stalled_until) = (0, 0);
        let calm = Knobs::calm();
        (site.sync_latency, site.fetch_latency) = (calm.sync_latency, calm.fetch_latency);
        site.pauses = site.pauses.min(1);
        site.disk.fail_no_more();
        site.set_full(false);
        site.wall.break_bound(0);
        self.resume_node(node);
        if self.nodes.slots[node].is_none() && !self.sites[node].is_refusing {
            self.guard(|world| world.boot(node))?;
        }
        Ok(())
    }

    /// Returns the wall clock of a node, so that the caller can set errors on it.
    ///
    /// # Panics
    ///
    /// If the node does not exist.
    #[must_use]
    pub fn clock(&self, id: NodeId) -> Clock {
        self.sites[self.at(id)].wall.clone()
    }

    /// Returns the disk of a node, so that the caller can add faults to it.
    ///
    /// # Panics
    ///
    /// If the node does not exist.
    #[must_use]
    pub fn disk(&self, id: NodeId) -> Disk {
        self.sites[self.at(id)].disk.clone()
    }

    /// Starts the world if necessary, and returns the index of the node.
    fn begin(&mut self, id: NodeId) -> Result<usize, Violation> {
        self.guard(Self::start)?;
        Ok(self.at(id))
    }
}
