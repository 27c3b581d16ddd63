//! Handles the messages of a node, and selects the method for each workload.

use std::collections::BTreeSet;
use std::io::{self, BufWriter, StdoutLock, Write as _};
use std::time::{Duration, Instant};

use quorate_crdt::{OrSet, PnCounter};
use quorate_sim::maelstrom::{Body, Message, Workload};
use serde_json::{Value, json};

use super::broadcast::Broadcast;
use super::gossip::Gossip;
use super::machine;
use super::replicated::Replicated;

pub(super) struct Node {
    output: Output,
    others: Vec<String>,
    workload: Option<Workload>,
    ids: u64,
    broadcast: Broadcast,
    /// `None` until the names of the nodes are known.
    set: Option<Gossip<OrSet<String>>>,
    counter: Option<Gossip<PnCounter>>,
    /// Created by the first request that needs it, because an idle Raft node sends heartbeats.
    replicated: Option<Replicated>,
    names: Vec<String>,
    next_round: Instant,
}

/// Writes the messages of a node to the standard output.
pub(super) struct Output {
    name: String,
    lines: BufWriter<StdoutLock<'static>>,
}

impl Node {
    pub(super) fn new(
        now: Instant,
        workload: Option<Workload>,
        output: StdoutLock<'static>,
    ) -> Self {
        Self {
            output: Output { name: String::new(), lines: BufWriter::new(output) },
            others: Vec::new(),
            workload,
            ids: 0,
            broadcast: Broadcast::default(),
            set: None,
            counter: None,
            replicated: None,
            names: Vec::new(),
            next_round: now,
        }
    }

    /// Handles a message. An error means that the output was closed.
    pub(super) fn handle(&mut self, now: Instant, message: &Message) -> io::Result<()> {
        let body = &message.body;
        match &*body.kind {
            "forward" => self.broadcast.take(now, message, &mut self.output),
            "sync" => self.broadcast.confirm(message, &mut self.output),
            "have" => self.broadcast.repeat(now, message, &mut self.output),
            "gossip" if body.field("of") == Some(&json!("set")) => {
                self.workload.get_or_insert(Workload::GSet);
                let set = self.set.as_mut();
                set.map_or(Ok(()), |it| it.take(now, message, &mut self.output))
            }
            "gossip" => {
                self.workload.get_or_insert(Workload::PnCounter);
                let counter = self.counter.as_mut();
                counter.map_or(Ok(()), |it| it.take(now, message, &mut self.output))
            }
            // The names of the nodes are unknown before `init`. The senders repeat these messages.
            "raft" | "command" if self.names.is_empty() => Ok(()),
            "raft" | "command" => {
                let (replicated, output) = self.replicated(now);
                replicated.take(now, message, output)
            }
            // An answer, but this node sends no requests.
            _ if body.msg_id.is_none() => Ok(()),
            "write"
            | "cas"
            | "send"
            | "poll"
            | "commit_offsets"
            | "list_committed_offsets"
            | "txn" => self.replicate(now, message),
            "read" if body.field("key").is_some() => self.replicate(now, message),
            _ => {
                let answer = self.answer(now, message)?;
                self.output.reply(message, answer)
            }
        }
    }

    /// Handles a request that all nodes must apply in the same order.
    fn replicate(&mut self, now: Instant, message: &Message) -> io::Result<()> {
        if let Err(name) = machine::check(&message.body) {
            return self.output.reply(message, malformed(name));
        }
        if self.names.is_empty() {
            let answer = Body::error(TEMPORARILY_UNAVAILABLE, "expected `init` first");
            return self.output.reply(message, answer);
        }
        let (replicated, output) = self.replicated(now);
        replicated.request(now, message, output)
    }

    fn answer(&mut self, now: Instant, message: &Message) -> io::Result<Body> {
        let body = &message.body;
        Ok(match &*body.kind {
            "init" => {
                let name = text(body.field("node_id"));
                let all = body.field("node_ids").and_then(Value::as_array);
                let names: Vec<String> =
                    all.into_iter().flatten().map(|it| text(Some(it))).collect();
                if !names.contains(&name)
                    || names.iter().collect::<BTreeSet<_>>().len() < names.len()
                {
                    return Ok(malformed("node_ids` with each node once, and with `node_id"));
                }
                self.output.name = name;
                self.names = names;
                let is_other = |name: &String| *name != self.output.name;
                self.others = self.names.iter().filter(|name| is_other(name)).cloned().collect();
                self.broadcast.set_neighbors(now, self.others.clone());
                let me = self.names.iter().position(|name| *name == self.output.name).unwrap_or(0);
                self.set = Some(Gossip::new("set", self.names.clone(), me, now));
                self.counter = Some(Gossip::new("counter", self.names.clone(), me, now));
                Body::new("init_ok")
            }
            "echo" => match body.field("echo") {
                Some(echo) => Body::new("echo_ok").with("echo", echo.clone()),
                None => malformed("echo"),
            },
            "generate" => {
                self.ids += 1;
                Body::new("generate_ok").with("id", format!("{}-{}", self.output.name, self.ids))
            }
            "topology" => {
                self.workload.get_or_insert(Workload::Broadcast);
                let all = body.field("topology").and_then(|it| it.get(&self.output.name));
                if let Some(neighbors) = all.and_then(Value::as_array) {
                    let names = neighbors.iter().map(|it| text(Some(it))).collect();
                    self.broadcast.set_neighbors(now, names);
                }
                Body::new("topology_ok")
            }
            "broadcast" => match body.field("message") {
                Some(value) => {
                    self.workload.get_or_insert(Workload::Broadcast);
                    self.broadcast.spread(now, value, None, &mut self.output)?;
                    Body::new("broadcast_ok")
                }
                None => malformed("message"),
            },
            "add" => self.add(now, body),
            "read" => self.read(),
            _ => Body::error(NOT_SUPPORTED, "unknown type of request"),
        })
    }

    fn add(&mut self, now: Instant, body: &Body) -> Body {
        let (Some(set), Some(counter)) = (&mut self.set, &mut self.counter) else {
            return Body::error(TEMPORARILY_UNAVAILABLE, "expected `init` first");
        };
        let written = if let Some(element) = body.field("element") {
            self.workload.get_or_insert(Workload::GSet);
            set.write(now, |set| set.add(element.to_string()))
        } else if let Some(delta) = body.field("delta").and_then(Value::as_i64) {
            self.workload.get_or_insert(Workload::PnCounter);
            counter.write(now, |counter| counter.add(delta))
        } else {
            return malformed("element` or `delta");
        };
        match written {
            Ok(()) => Body::new("add_ok"),
            Err(error) => Body::error(TEMPORARILY_UNAVAILABLE, &error.to_string()),
        }
    }

    fn read(&self) -> Body {
        let read = Body::new("read_ok");
        match (self.workload, &self.set, &self.counter) {
            (Some(Workload::Broadcast), ..) => read.with("messages", self.broadcast.values()),
            (Some(Workload::GSet), Some(set), _) => {
                let elements =
                    set.value().iter().filter_map(|it| serde_json::from_str::<Value>(it).ok());
                read.with("value", elements.collect::<Value>())
            }
            (Some(Workload::GCounter | Workload::PnCounter), _, Some(counter)) => {
                let sum = counter.value().value();
                let limit = if sum < 0 { i64::MIN } else { i64::MAX };
                read.with("value", i64::try_from(sum).unwrap_or(limit))
            }
            _ => Body::error(TEMPORARILY_UNAVAILABLE, "the workload is not known before an `add`"),
        }
    }

    /// Returns the Raft node, which is created if there is none, and the output for its messages.
    fn replicated(&mut self, now: Instant) -> (&mut Replicated, &mut Output) {
        let me = self.names.iter().position(|name| *name == self.output.name).unwrap_or(0);
        let make = || Replicated::new(self.names.clone(), me, now);
        (self.replicated.get_or_insert_with(make), &mut self.output)
    }

    /// Handles timeouts, and repeats lost messages.
    pub(super) fn tick(&mut self, now: Instant) -> io::Result<()> {
        if let Some(replicated) = &mut self.replicated {
            replicated.tick(now, &mut self.output)?;
        }
        if now < self.next_round {
            return Ok(());
        }
        self.next_round = now + ROUND;
        if let Some(replicated) = &mut self.replicated {
            replicated.repeat_commands(now, &mut self.output)?;
        }
        self.broadcast.tick(now, &mut self.output)?;
        // The first message of a value tells other nodes the workload.
        match (self.workload, &mut self.set, &mut self.counter) {
            (Some(Workload::GSet), Some(set), _) => set.tick(now, &mut self.output),
            (Some(Workload::GCounter | Workload::PnCounter), _, Some(counter)) => {
                counter.tick(now, &mut self.output)
            }
            _ => Ok(()),
        }
    }

    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.output.lines.flush()
    }
}

impl Output {
    pub(super) fn send(&mut self, dest: &str, body: Body) -> io::Result<()> {
        let message = Message { src: self.name.clone(), dest: dest.to_owned(), body };
        writeln!(self.lines, "{message}")
    }

    pub(super) fn reply(&mut self, message: &Message, body: Body) -> io::Result<()> {
        writeln!(self.lines, "{}", message.reply(body))
    }
}

pub(super) fn malformed(name: &str) -> Body {
    Body::error(MALFORMED_REQUEST, &format!("expected a field `{name}`"))
}

pub(super) fn text(value: Option<&Value>) -> String {
    value.and_then(Value::as_str).unwrap_or_default().to_owned()
}

/// The interval in which lost messages are repeated.
const ROUND: Duration = Duration::from_millis(100);
const NOT_SUPPORTED: u64 = 10;
const TEMPORARILY_UNAVAILABLE: u64 = 11;
const MALFORMED_REQUEST: u64 = 12;
