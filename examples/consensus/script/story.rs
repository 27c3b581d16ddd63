//! Runs the commands of a script on a Raft cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fmt::Write as _;

use bytes::{Bytes, BytesMut};
use quorate_consensus::raft::{Message, Raft};
use quorate_consensus::{Instant, Membership, NodeId, Protocol as _};
use quorate_core::{FetchId, Wire as _};

use super::node::{Mail, Node};
use super::words::{Words, duration, index, node_id, node_ids, zones};
use super::{change, tables};

/// The output of a command, or the reason why it failed.
pub(crate) type CommandResult = Result<String, Box<dyn Error>>;

/// The state of a script: the nodes, and the links between them.
#[derive(Debug, Default)]
pub(crate) struct Story {
    pub(super) nodes: BTreeMap<NodeId, Node>,
    /// The groups of nodes that can reach each other. Empty if all nodes can.
    sides: Vec<BTreeSet<NodeId>>,
    isolated: BTreeSet<NodeId>,
}

impl Story {
    /// Runs one line. Empty lines and comments have no output.
    pub(crate) fn run(&mut self, line: &str) -> CommandResult {
        let words = Words::parse(line)?;
        let text = self.command(&words)?;
        words.finish()?;
        Ok(text)
    }

    fn command(&mut self, words: &Words) -> CommandResult {
        match words.verb() {
            "" => Ok(String::new()),
            "cluster" => self.cluster(words),
            "node" => self.add_node(words),
            "process" => self.process_some(words),
            "stabilize" => self.stabilize(&self.named(words)?),
            "persist" => self.persist(words),
            "deliver" | "drop" | "hold" | "release" => self.move_mail(words),
            "advance" => self.advance(words),
            "timeout" => self.timeout(words),
            "partition" => self.partition(words),
            "isolate" => {
                self.isolated.insert(words.node()?);
                Ok(String::new())
            }
            "heal" => {
                self.isolated.clear();
                self.sides.clear();
                Ok(String::new())
            }
            "answer" | "crash" | "restart" | "damage" | "snapshot" | "compact" | "forget"
            | "fill" | "free" => self.disk(words),
            "state" => {
                let chosen = self.named(words)?;
                Ok(chosen.iter().map(|id| tables::state(&self.nodes[id])).collect())
            }
            "reads" => Ok(tables::reads(self.node(words)?)),
            "log" => Ok(tables::log(self.node(words)?)),
            "progress" => Ok(tables::progress(self.raft(words)?)),
            "campaign" | "step_down" | "hold_deliveries" | "resume_deliveries" | "propose"
            | "read" | "transfer" | "unreachable" | "change" | "set_zones" | "leave" => {
                self.core_command(words)
            }
            verb => Err(format!("there is no command {verb}").into()),
        }
    }

    /// Runs a command that the core of a node implements.
    fn core_command(&mut self, words: &Words) -> CommandResult {
        let node = self.node(words)?;
        let now = node.clock;
        let raft = node.raft.as_mut().ok_or("the node is down")?;
        match words.verb() {
            "campaign" => raft.campaign(now),
            "step_down" => raft.step_down(now),
            "hold_deliveries" => raft.hold_deliveries(),
            "resume_deliveries" => raft.resume_deliveries(now),
            "propose" => {
                let data = Bytes::from(words.rest());
                return Ok(format!("at {}\n", raft.propose(now, data)?.index));
            }
            "read" => {
                let policy = tables::policy(words)?;
                let read = raft.read(now, policy)?;
                node.reads.entry(read).or_insert(None);
            }
            "transfer" => {
                let to = words.key("to").map(node_id).transpose()?;
                raft.transfer_leadership(now, to)?;
            }
            "unreachable" => {
                let peer = words.key("peer").ok_or("expected a peer, such as peer=n2")?;
                raft.handle_unreachable(now, node_id(peer)?);
            }
            "change" => {
                let change = change::parse(words, raft.membership())?;
                return Ok(format!("at {}\n", raft.change_membership(now, change)?));
            }
            "set_zones" => {
                let named = words.key("zones").map(|text| zones(&text)).transpose()?;
                let named = named.unwrap_or_else(|| node.config.zones.clone());
                let min_zones = words.key("min_zones").ok_or("expected min_zones=2 or the like")?;
                raft.set_zones(now, named, min_zones.parse()?)?;
            }
            "leave" => return Ok(format!("at {}\n", raft.leave_joint(now)?)),
            verb => unreachable!("`command` passes on only the verbs above, not {verb}"),
        }
        Ok(String::new())
    }

    fn cluster(&mut self, words: &Words) -> CommandResult {
        let voters = words.all_nodes()?;
        let learners = words.key("learners").map(node_ids).transpose()?.unwrap_or_default();
        let mut founders = Membership::of(voters.iter().copied());
        founders.learners = learners.iter().copied().collect();
        self.nodes.clear();
        for id in voters.into_iter().chain(learners) {
            self.nodes.insert(id, words.make_node(id, founders.clone())?);
        }
        words.take_keys();
        self.start_all()
    }

    fn add_node(&mut self, words: &Words) -> CommandResult {
        let id = words.node()?;
        let list = |key| words.key(key).map(node_ids).transpose();
        let mut founders = Membership::of(list("voters")?.unwrap_or_default());
        founders.learners = list("learners")?.unwrap_or_default().into_iter().collect();
        founders.witnesses = list("witnesses")?.unwrap_or_default().into_iter().collect();
        founders.voters.extend(&founders.witnesses);
        self.nodes.insert(id, words.make_node(id, founders)?);
        words.take_keys();
        self.start_all()
    }

    fn start_all(&mut self) -> CommandResult {
        for node in self.nodes.values_mut().filter(|node| node.raft.is_none()) {
            node.start()?;
        }
        Ok(String::new())
    }

    fn process_some(&mut self, words: &Words) -> CommandResult {
        let mut text = String::new();
        for id in self.named(words)? {
            self.process(id, &mut text, false);
        }
        Ok(text)
    }

    /// Carries out all outputs of a node. Its messages go to the inbox of the receiver, or are lost
    /// if the link is cut.
    fn process(&mut self, id: NodeId, text: &mut String, is_brief: bool) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        for (to, message) in node.process(text, is_brief) {
            let mail = Mail { from: id, message: over_the_wire(&message), is_held: false };
            let is_connected = self.is_connected(id, to);
            if let Some(node) =
                self.nodes.get_mut(&to).filter(|it| is_connected && it.raft.is_some())
            {
                node.inbox.push_back(mail);
            }
        }
    }

    fn is_connected(&self, a: NodeId, b: NodeId) -> bool {
        let shares = |side: &BTreeSet<NodeId>| side.contains(&a) && side.contains(&b);
        let is_isolated = self.isolated.contains(&a) || self.isolated.contains(&b);
        !is_isolated && (self.sides.is_empty() || self.sides.iter().any(shares))
    }

    /// Processes outputs and delivers messages until there are none left. The time does not change.
    fn stabilize(&mut self, chosen: &[NodeId]) -> CommandResult {
        let mut text = String::new();
        for _ in 0..ROUNDS_MAX {
            for id in chosen {
                self.process(*id, &mut text, true);
                while let Some(node) = self.nodes.get_mut(id)
                    && let Some(at) = node.inbox.iter().position(|mail| !mail.is_held)
                    && let Some(mail) = node.inbox.remove(at)
                {
                    receive(node, mail);
                    self.process(*id, &mut text, true);
                }
            }
            let is_quiet = |id: &NodeId| self.nodes[id].inbox.iter().all(|mail| mail.is_held);
            if chosen.iter().all(is_quiet) {
                return Ok(text);
            }
        }
        Err("the nodes do not stop sending messages".into())
    }

    fn persist(&mut self, words: &Words) -> CommandResult {
        let node = self.node(words)?;
        let count = words.next().map(|it| it.parse()).transpose()?.unwrap_or(usize::MAX);
        node.persist(count);
        Ok(String::new())
    }

    /// Delivers, drops, holds or releases the messages in the inbox of a node, oldest first.
    fn move_mail(&mut self, words: &Words) -> CommandResult {
        let from = words.key("from").map(node_id).transpose()?;
        let kind = words.key("type");
        let count = words.key("count").map(|it| it.parse()).transpose()?.unwrap_or(usize::MAX);
        let node = self.node(words)?;
        let keeps = words.flag("keep");
        let is_selected = |mail: &Mail| {
            from.is_none_or(|from| mail.from == from)
                && kind.as_ref().is_none_or(|kind| mail.message.body.name() == kind.as_str())
        };
        let mut text = String::new();
        let mut left = count;
        for mut mail in std::mem::take(&mut node.inbox) {
            if left == 0 || !is_selected(&mail) {
                node.inbox.push_back(mail);
                continue;
            }
            left -= 1;
            match words.verb() {
                "deliver" => {
                    writeln!(text, "{} hears {} {}", node.config.id, mail.from, mail.message)?;
                    if keeps {
                        node.inbox.push_back(mail.clone());
                    }
                    receive(node, mail);
                }
                "drop" => {}
                verb => {
                    mail.is_held = verb == "hold";
                    node.inbox.push_back(mail);
                }
            }
        }
        Ok(text)
    }

    fn advance(&mut self, words: &Words) -> CommandResult {
        let time = duration(words.next().ok_or("expected a duration, such as 150ms")?)?;
        for id in self.named(words)? {
            let Some(node) = self.nodes.get_mut(&id) else { continue };
            let at = node.clock + time;
            fire(node, at);
        }
        Ok(String::new())
    }

    fn timeout(&mut self, words: &Words) -> CommandResult {
        let node = self.node(words)?;
        let raft = node.raft.as_ref().ok_or("the node is down")?;
        let at = raft.poll_timeout().ok_or("the node has no deadline")?;
        fire(node, at.max(node.clock));
        Ok(String::new())
    }

    fn partition(&mut self, words: &Words) -> CommandResult {
        let text = words.rest();
        let sides = text.split('|').map(|side| node_ids(side.trim()));
        let sides: Result<Vec<Vec<NodeId>>, _> = sides.collect();
        self.sides = sides?.into_iter().map(|side| side.into_iter().collect()).collect();
        Ok(String::new())
    }

    fn disk(&mut self, words: &Words) -> CommandResult {
        let node = self.node(words)?;
        match words.verb() {
            "answer" => {
                let fetch = words.next().map(|it| it.parse()).transpose()?;
                node.answer(fetch.map(FetchId));
            }
            "crash" => node.crash(words.key("lose").as_deref() == Some("unpersisted")),
            "restart" => {
                if node.raft.is_some() {
                    node.crash(false);
                }
                node.start()?;
            }
            "damage" => {
                let from = words.key("from").ok_or("expected an index, such as from=7")?;
                node.disk.damaged = Some(index(from)?);
            }
            "snapshot" => return Ok(format!("at {}\n", node.snapshot()?.last)),
            "forget" => return Ok(format!("{} records\n", node.forget()?)),
            "fill" => node.set_full(true)?,
            "free" => node.set_full(false)?,
            _ => {
                let to = index(words.key("to").ok_or("expected an index, such as to=17")?)?;
                let status = node.raft.as_ref().ok_or("the node is down")?.status();
                if status.snapshot_index < status.last_delivered {
                    node.snapshot()?;
                }
                let now = node.clock;
                node.raft.as_mut().ok_or("the node is down")?.compact(now, to);
            }
        }
        Ok(String::new())
    }

    /// Returns the node that the next word names.
    fn node(&mut self, words: &Words) -> Result<&mut Node, Box<dyn Error>> {
        let id = words.node()?;
        self.nodes.get_mut(&id).ok_or_else(|| format!("there is no {id}").into())
    }

    fn raft(&mut self, words: &Words) -> Result<&Raft, Box<dyn Error>> {
        Ok(self.node(words)?.raft.as_ref().ok_or("the node is down")?)
    }

    /// Returns the nodes that the remaining words name, or all if there are none.
    fn named(&self, words: &Words) -> Result<Vec<NodeId>, Box<dyn Error>> {
        let named = words.all_nodes()?;
        if let Some(id) = named.iter().find(|id| !self.nodes.contains_key(id)) {
            return Err(format!("there is no {id}").into());
        }
        Ok(if named.is_empty() { self.nodes.keys().copied().collect() } else { named })
    }
}

fn receive(node: &mut Node, mail: Mail) {
    if let Some(raft) = &mut node.raft {
        raft.handle_message(node.clock, mail.from, mail.message);
    }
}

/// Sets the clock of `node`, and handles expired deadlines.
fn fire(node: &mut Node, at: Instant) {
    node.clock = at;
    if let Some(raft) = &mut node.raft {
        raft.handle_timeout(at);
    }
}

/// Encodes and decodes a message, as a real network does.
fn over_the_wire(message: &Message) -> Message {
    let mut bytes = BytesMut::new();
    message.encode(&mut bytes);
    Message::decode(&mut bytes.freeze()).expect("an encoded message can be decoded")
}

/// A limit that detects endless exchanges. It is above the rounds that any script needs.
const ROUNDS_MAX: usize = 10_000;
