//! Broadcast: a node forwards each new value to all neighbors, except the one that sent it.
//!
//! ```text
//! n1 -- forward 1, 2, 3, 4 ----------> n2      2 and 3 are lost
//! n1 <- have: below 5, missing 2, 3 -- n2      after a timeout for the gap
//! n1 -- forward 2, 3 ----------------> n2
//! n1 -- sync 5 ----------------------> n2      after a while without new values
//! n1 <- have: below 5 ---------------- n2      n1 removes all values below 5
//! ```
//!
//! The values for each neighbor are numbered. A value costs one message per link, and is not
//! acknowledged: lost values are detected by gaps, and by a `sync` after a pause.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::{Duration, Instant};

use quorate_sim::maelstrom::{Body, Message};
use serde_json::Value;

use super::node::Output;

#[derive(Default)]
pub(super) struct Broadcast {
    /// All known values. The keys are their JSON texts.
    values: BTreeMap<String, Value>,
    neighbors: BTreeMap<String, Link>,
}

/// The state of the exchange with one neighbor.
struct Link {
    /// The values that the neighbor may not have, by number.
    unconfirmed: BTreeMap<u64, Value>,
    /// The number of the next value for the neighbor.
    next: u64,
    last_sent: Instant,
    /// All values with lower numbers were received from the neighbor.
    received: u64,
    /// The numbers of received values after a gap.
    early: BTreeSet<u64>,
    /// When the gap began, or when the missing values were last requested.
    gap_since: Instant,
}

impl Broadcast {
    /// Sets the neighbors. The state of those that were neighbors before is kept.
    pub(super) fn set_neighbors(&mut self, now: Instant, names: Vec<String>) {
        let mut old = std::mem::take(&mut self.neighbors);
        let link = |name| (old.remove(&name).unwrap_or_else(|| Link::new(now)), name);
        self.neighbors = names.into_iter().map(link).map(|(link, name)| (name, link)).collect();
    }

    pub(super) fn values(&self) -> Value {
        self.values.values().cloned().collect()
    }

    /// Adds a value. If it is new, sends it to all neighbors except `from`.
    pub(super) fn spread(
        &mut self,
        now: Instant,
        value: &Value,
        from: Option<&str>,
        output: &mut Output,
    ) -> io::Result<()> {
        if self.values.insert(value.to_string(), value.clone()).is_some() {
            return Ok(());
        }
        for (name, link) in &mut self.neighbors {
            if from == Some(name) {
                continue;
            }
            let number = link.next;
            link.next += 1;
            link.last_sent = now;
            link.unconfirmed.insert(number, value.clone());
            output.send(name, forward(number, value))?;
            if UNCONFIRMED_MAX < link.unconfirmed.len() {
                output.send(name, Body::new("sync").with("next", link.next))?;
            }
        }
        Ok(())
    }

    /// Handles `forward`, a value from a neighbor.
    pub(super) fn take(
        &mut self,
        now: Instant,
        message: &Message,
        output: &mut Output,
    ) -> io::Result<()> {
        let body = &message.body;
        let from = &*message.src;
        let (Some(number), Some(value)) = (number(body, "number"), body.field("message")) else {
            return Ok(());
        };
        if let Some(link) = self.neighbors.get_mut(from) {
            link.receive(now, number);
        }
        self.spread(now, value, Some(from), output)
    }

    /// Handles `sync`: answers which values were received from the neighbor.
    pub(super) fn confirm(&self, message: &Message, output: &mut Output) -> io::Result<()> {
        let next = number(&message.body, "next");
        match (self.neighbors.get(&message.src), next) {
            (Some(link), Some(next)) => output.send(&message.src, link.have(next)),
            _ => Ok(()),
        }
    }

    /// Handles `have`: removes the values that the neighbor has, and repeats the missing ones.
    pub(super) fn repeat(
        &mut self,
        now: Instant,
        message: &Message,
        output: &mut Output,
    ) -> io::Result<()> {
        let Some(below) = number(&message.body, "below") else { return Ok(()) };
        let Some(link) = self.neighbors.get_mut(&message.src) else { return Ok(()) };
        let missing = message.body.field("missing").and_then(Value::as_array);
        let missing: BTreeSet<u64> =
            missing.into_iter().flatten().filter_map(Value::as_u64).collect();
        link.unconfirmed.retain(|number, _| below <= *number || missing.contains(number));
        for (number, value) in link.unconfirmed.range(..below) {
            link.last_sent = now;
            output.send(&message.src, forward(*number, value))?;
        }
        Ok(())
    }

    /// Sends `sync` to neighbors that got no value for a while, and `have` to neighbors whose
    /// values have a gap.
    pub(super) fn tick(&mut self, now: Instant, output: &mut Output) -> io::Result<()> {
        for (name, link) in &mut self.neighbors {
            if !link.unconfirmed.is_empty() && link.last_sent + SILENCE <= now {
                link.last_sent = now;
                output.send(name, Body::new("sync").with("next", link.next))?;
            }
            if let Some(last) = link.early.last()
                && link.gap_since + GAP <= now
            {
                link.gap_since = now;
                output.send(name, link.have(last.saturating_add(1)))?;
            }
        }
        Ok(())
    }
}

impl Link {
    fn new(now: Instant) -> Self {
        Self {
            unconfirmed: BTreeMap::new(),
            next: 0,
            last_sent: now,
            received: 0,
            early: BTreeSet::new(),
            gap_since: now,
        }
    }

    fn receive(&mut self, now: Instant, number: u64) {
        if number < self.received {
            return;
        }
        if self.early.is_empty() {
            self.gap_since = now;
        }
        self.early.insert(number);
        while self.early.remove(&self.received) {
            self.received += 1;
        }
    }

    /// Makes a `have`: which of the values below `next` were received.
    fn have(&self, next: u64) -> Body {
        let missing = (self.received..next).filter(|it| !self.early.contains(it));
        let missing: Vec<u64> = missing.take(MISSING_MAX).collect();
        // If there are more missing values than fit, the answer ends after the last one in it.
        let is_all = missing.len() < MISSING_MAX;
        let below = missing.last().filter(|_| !is_all).map_or(next, |it| it + 1);
        Body::new("have").with("below", below).with("missing", missing)
    }
}

fn forward(number: u64, value: &Value) -> Body {
    Body::new("forward").with("number", number).with("message", value.clone())
}

fn number(body: &Body, name: &str) -> Option<u64> {
    body.field(name).and_then(Value::as_u64)
}

/// The pause after which a neighbor gets a `sync`. With a shorter one, rare values would cost as
/// much as if each was acknowledged.
const SILENCE: Duration = Duration::from_secs(2);
/// The time after which missing values count as lost, and not as late.
const GAP: Duration = Duration::from_millis(500);
/// The number of missing values in a `have`.
const MISSING_MAX: usize = 1_000;
/// With more unconfirmed values than this, each new value is followed by a `sync`. No value is
/// dropped.
const UNCONFIRMED_MAX: usize = 10_000;
