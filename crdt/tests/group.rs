//! The commands of the script module `replicator`, which show all outputs of a group of nodes.
//!
//! ```text
//! nodes 2           starts n1 and n2; `max_message_bytes=40` changes this setting
//! n1: add x         changes the set of n1
//! n1: remove x
//! run 100ms         messages take no time
//! cut n1            loses all messages from and to n1, until `heal`
//! restart n1        starts n1 again, with its log
//! ```

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::error::Error;
use std::fmt::Write as _;
use std::time::Duration;

use goldenscript::{Command, Context, Runner};
use quorate_crdt::quorate_core::{Instant, NodeId, Output, Protocol as _};
use quorate_crdt::{Config, Message, OrSet, Record, Replicator};

type Set = OrSet<String>;

#[derive(Default)]
pub(crate) struct Group {
    nodes: BTreeMap<NodeId, Node>,
    messages: VecDeque<InFlight>,
    cut: BTreeSet<NodeId>,
    now: Instant,
    /// The number of generations of all nodes. It is the seed of the latest one.
    generations: u64,
    max_message_bytes: Option<usize>,
    /// The ids of writers, in the order of their occurrence.
    ids: Vec<String>,
    output: String,
}

struct Node {
    replicator: Replicator<Set>,
    log: Vec<Record<Set>>,
}

struct InFlight {
    from: NodeId,
    to: NodeId,
    message: Message,
}

impl Group {
    fn start(&mut self, node: NodeId, log: Vec<Record<Set>>, count: u64) {
        self.generations += 1;
        let mut config = Config::new(node, (1..=count).map(NodeId));
        config.max_message_bytes = self.max_message_bytes.unwrap_or(config.max_message_bytes);
        let replicator = Replicator::new(config, log.iter().cloned(), self.generations, self.now);
        self.nodes.insert(node, Node { replicator, log });
        self.poll(node);
    }

    /// Carries out the outputs of a node, and prints them.
    fn poll(&mut self, node: NodeId) {
        let Some(Node { replicator, log }) = self.nodes.get_mut(&node) else { return };
        while let Some(output) = replicator.poll_output() {
            let line = match output {
                Output::Send { to, message } => {
                    let line = format!("-> {to} {message}");
                    self.messages.push_back(InFlight { from: node, to, message });
                    line
                }
                Output::Persist { write, record } => {
                    let line = format!("persist {write} {record}");
                    log.push(record);
                    replicator.handle_persisted(self.now, write);
                    line
                }
                Output::Deliver((element, true)) => format!("deliver {element}"),
                Output::Deliver((element, false)) => format!("deliver {element} removed"),
                Output::Event(event) => format!("event {event}"),
                Output::Fetch { query, .. } => match query {},
            };
            let line = named(&mut self.ids, &line);
            writeln!(self.output, "{node}: {line}").expect("a string has room");
        }
    }

    fn run(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.now < end {
            self.now = self.now + Duration::from_millis(10);
            for node in self.nodes.keys().copied().collect::<Vec<_>>() {
                if let Some(Node { replicator, .. }) = self.nodes.get_mut(&node) {
                    replicator.handle_timeout(self.now);
                }
                self.poll(node);
            }
            while let Some(InFlight { from, to, message }) = self.messages.pop_front() {
                let is_lost = self.cut.contains(&from) || self.cut.contains(&to);
                if !is_lost && let Some(Node { replicator, .. }) = self.nodes.get_mut(&to) {
                    replicator.handle_message(self.now, from, message);
                }
                self.poll(to);
            }
        }
    }
}

/// Replaces the random ids of writers by `r1`, `r2` and so on.
fn named(ids: &mut Vec<String>, line: &str) -> String {
    let words = line.split_inclusive([' ', ':']).map(|word| {
        let id = word.trim_end_matches([' ', ':']);
        let is_id = id.strip_prefix('r').is_some_and(|it| it.parse::<u64>().is_ok());
        if !is_id {
            return word.to_owned();
        }
        let at = ids.iter().position(|it| it == id).unwrap_or_else(|| {
            ids.push(id.to_owned());
            ids.len() - 1
        });
        format!("r{}{}", at + 1, &word[id.len()..])
    });
    words.collect()
}

fn node(name: &str) -> Result<NodeId, Box<dyn Error>> {
    Ok(NodeId(name.trim_start_matches('n').parse()?))
}

impl Runner for Group {
    type Command = Command;

    fn run(&mut self, command: &Command, context: &Context) -> Result<String, Box<dyn Error>> {
        let mut args = command.consume_args();
        let argument = args.next_pos().unwrap_or_default();
        match command.name.as_str() {
            "nodes" => {
                let count = argument.parse()?;
                self.max_message_bytes =
                    args.take_key("max_message_bytes").map(str::parse).transpose()?;
                for id in 1..=count {
                    self.start(NodeId(id), Vec::new(), count);
                }
            }
            "run" => {
                let millis = argument.trim_end_matches("ms").parse()?;
                Self::run(self, Duration::from_millis(millis));
            }
            "cut" => _ = self.cut.insert(node(argument)?),
            "heal" => self.cut.clear(),
            "restart" => {
                let node = node(argument)?;
                let count = self.nodes.len() as u64;
                let Node { log, .. } = self.nodes.remove(&node).ok_or("there is no such node")?;
                self.start(node, log, count);
            }
            verb @ ("add" | "remove") => {
                let node = node(context.prefix.as_deref().unwrap_or_default())?;
                let Node { replicator, .. } =
                    self.nodes.get_mut(&node).ok_or("there is no such node")?;
                replicator.write(self.now, |set| match verb {
                    "add" => set.add(argument.to_owned()),
                    _ => _ = set.remove(argument),
                })?;
                self.poll(node);
            }
            verb => return Err(format!("unknown command: {verb}").into()),
        }
        args.reject_next()?;
        let output = std::mem::take(&mut self.output);
        // The lines of a command with a prefix get it again.
        let prefix = context.prefix.as_ref().map(|prefix| format!("{prefix}: "));
        Ok(prefix.map_or_else(|| output.clone(), |prefix| output.replace(&prefix, "")))
    }
}
