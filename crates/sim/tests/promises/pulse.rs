//! Nodes that regularly send messages to each other, with mistakes that can be added.

use std::convert::Infallible;
use std::fmt;
use std::time::Duration;

use quorate_core::{FetchId, Instant, NodeId, Output, OutputOf, Outputs, Protocol, WriteId};
use quorate_sim::{Boot, Done, Invoked, Node, OpId, Records, Refused, System};

use super::entropy;

/// The mistake of a core.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Flaw {
    None,
    /// It always has another output.
    EndlessOutputs,
    /// It replies at once, and the network has no delay.
    InstantReplies,
    MissedDeadlines,
    Panics,
    /// Its messages contain different numbers in each run.
    RandomMessages,
    /// It has outputs while it starts, and never replies to clients.
    NoReplies,
}

/// Sends a message to all other nodes every 10 ms.
#[derive(Debug)]
pub(crate) struct Pulse {
    flaw: Flaw,
    id: NodeId,
    ids: Vec<NodeId>,
    pulses: u64,
    received: u64,
    deadline: Instant,
    outputs: Outputs<Output<Beat>>,
}

#[derive(Clone, Debug)]
pub(crate) struct Beat(pub(crate) u64);

impl Pulse {
    pub(crate) fn received(node: &Node<Pulses>) -> u64 {
        node.core.received
    }
}

impl Protocol for Pulse {
    type Message = Beat;
    type Record = Infallible;
    type Query = Infallible;
    type Answer = Infallible;
    type Delivery = Infallible;
    type Event = Infallible;

    fn handle_message(&mut self, _: Instant, from: NodeId, beat: Beat) {
        self.received += 1;
        if self.flaw == Flaw::InstantReplies {
            self.outputs.send(from, beat);
        }
    }

    fn handle_persisted(&mut self, _: Instant, _: WriteId) {}

    fn handle_fetched(&mut self, _: Instant, _: FetchId, _: Infallible) {}

    fn handle_timeout(&mut self, now: Instant) {
        if now < self.deadline {
            return;
        }
        self.pulses += 1;
        assert!(self.flaw != Flaw::Panics || self.pulses < 7, "at the 7th pulse");
        if self.flaw != Flaw::MissedDeadlines {
            self.deadline = now + Duration::from_millis(10);
        }
        let beat = if self.flaw == Flaw::RandomMessages { entropy() } else { self.pulses };
        for id in self.ids.iter().filter(|id| **id != self.id) {
            self.outputs.send(*id, Beat(beat));
        }
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        let is_chatty = self.flaw == Flaw::EndlessOutputs && !self.outputs.is_ready();
        if is_chatty {
            self.outputs.send(NodeId(99), Beat(0));
        }
        self.outputs.poll()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        Some(self.deadline)
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Pulses {
    flaw: Flaw,
}

impl Pulses {
    pub(crate) fn new(flaw: Flaw) -> Self {
        Self { flaw }
    }
}

impl System for Pulses {
    type Core = Pulse;
    type Storage = Records<Pulse>;
    type Application = ();
    type Operation = u64;
    type Return = u64;

    fn boot(&self, boot: &Boot<'_, Pulse>) -> Result<(Pulse, Records<Pulse>), Refused> {
        let mut pulse = Pulse {
            flaw: self.flaw,
            id: boot.id(),
            ids: boot.ids().to_vec(),
            pulses: 0,
            received: 0,
            deadline: boot.now(),
            outputs: Outputs::default(),
        };
        if self.flaw == Flaw::NoReplies {
            pulse.outputs.send(boot.id(), Beat(0));
        }
        Ok((pulse, boot.records_without_fetch()))
    }

    fn invoke(&self, _: &mut Node<Self>, _: OpId, _: &u64, _: &mut Done<u64>) -> Invoked {
        if self.flaw == Flaw::NoReplies { Invoked::Started } else { Invoked::BUSY }
    }

    fn deliver(&self, _: &mut Node<Self>, delivery: Infallible, _: &mut Done<u64>) {
        match delivery {}
    }
}

impl fmt::Display for Beat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Beat {}", self.0)
    }
}
