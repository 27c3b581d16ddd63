//! A set or a counter whose copies converge, by a replicator of `quorate-crdt`.

use std::io;
use std::time::Instant;

use bytes::BytesMut;
use quorate_core::{self as core, NodeId, Output as Effect, Protocol as _, Wire};
use quorate_crdt::{Config, Crdt, Delta, Replicator, WriteError};
use quorate_sim::maelstrom::{Body, Message};
use serde_json::Value;

use super::node::Output;
use super::replicated::{from_hex, to_hex};

pub(super) struct Gossip<T: Crdt> {
    /// The name of the value in messages.
    name: &'static str,
    replicator: Replicator<T>,
    /// The names of all nodes. Their positions are the ids.
    names: Vec<String>,
    began: Instant,
}

impl<T: Crdt> Gossip<T>
where
    Delta<T>: Wire,
{
    pub(super) fn new(name: &'static str, names: Vec<String>, me: usize, now: Instant) -> Self {
        let config = Config::new(NodeId(me as u64), (0..names.len() as u64).map(NodeId));
        let replicator = Replicator::new(config, [], me as u64, core::Instant::default());
        Self { name, replicator, names, began: now }
    }

    pub(super) const fn value(&self) -> &T {
        self.replicator.value()
    }

    pub(super) fn write(
        &mut self,
        now: Instant,
        change: impl FnOnce(&mut T),
    ) -> Result<(), WriteError> {
        self.replicator.write(self.time(now), change)
    }

    /// Handles a message of another node.
    pub(super) fn take(
        &mut self,
        now: Instant,
        message: &Message,
        output: &mut Output,
    ) -> io::Result<()> {
        let from = self.names.iter().position(|name| *name == message.src);
        let bytes = message.body.field("bytes").and_then(Value::as_str).and_then(from_hex);
        let Some((from, mut bytes)) = from.zip(bytes) else { return Ok(()) };
        if let Ok(message) = quorate_crdt::Message::decode(&mut bytes) {
            self.replicator.handle_message(self.time(now), NodeId(from as u64), message);
        }
        self.flush(now, output)
    }

    /// Sends what other nodes lack.
    pub(super) fn tick(&mut self, now: Instant, output: &mut Output) -> io::Result<()> {
        self.replicator.handle_timeout(self.time(now));
        self.flush(now, output)
    }

    fn flush(&mut self, now: Instant, output: &mut Output) -> io::Result<()> {
        while let Some(effect) = self.replicator.poll_output() {
            match effect {
                Effect::Send { to, message } => {
                    let mut bytes = BytesMut::new();
                    message.encode(&mut bytes);
                    let body =
                        Body::new("gossip").with("of", self.name).with("bytes", to_hex(&bytes));
                    let to = usize::try_from(to.0).ok().and_then(|to| self.names.get(to));
                    to.map_or(Ok(()), |to| output.send(to, body))?;
                }
                // The nodes of Maelstrom have no disk, and are never started again.
                Effect::Persist { write, .. } => {
                    self.replicator.handle_persisted(self.time(now), write);
                }
                Effect::Deliver(_) | Effect::Event(_) => {}
                Effect::Fetch { query, .. } => match query {},
            }
        }
        Ok(())
    }

    fn time(&self, now: Instant) -> core::Instant {
        core::Instant::default() + now.saturating_duration_since(self.began)
    }
}
