//! Nodes of a register whose messages, disks and clocks a test moves by hand.

use bytes::{Bytes, BytesMut};
use quorate_consensus::paxos::{Config, Failed, Message, Record, Register, State};
use quorate_consensus::{Instant, NodeId, Protocol as _, WriteId};
use quorate_core::{Output, Reply, Wire};

use super::shape::Shape;

pub(crate) type Outcome = Result<State, Failed>;

#[derive(Clone, Debug)]
pub(crate) struct Cluster {
    shape: Shape,
    pub(crate) nodes: Vec<Node>,
    /// The messages in transit, oldest first.
    pub(crate) network: Vec<Mail>,
    /// One line for each output, if they are kept.
    pub(crate) lines: Option<Vec<String>>,
    /// The seed of the last start of a node.
    seed: u64,
}

#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) config: Config,
    /// `None` while the node is down.
    pub(crate) core: Option<Register<Shape>>,
    pub(crate) now: Instant,
    /// Whether writes wait for [`Cluster::persist`].
    pub(crate) is_manual: bool,
    pub(crate) durable: Vec<Record>,
    pub(crate) pending: Vec<(WriteId, Record)>,
    pub(crate) replies: Vec<Reply<Outcome>>,
}

#[derive(Clone, Debug)]
pub(crate) struct Mail {
    pub(crate) from: NodeId,
    pub(crate) to: NodeId,
    pub(crate) message: Message,
    /// Whether [`Cluster::settle`] leaves the message in transit.
    pub(crate) is_held: bool,
}

impl Cluster {
    /// Starts nodes without records. They have not exchanged a message yet.
    pub(crate) fn new(shape: Shape, seed: u64, configure: impl Fn(&mut Config)) -> Self {
        let node = |id: &NodeId| {
            let mut config = Config::new(*id);
            configure(&mut config);
            Node {
                config,
                core: None,
                now: Instant::default(),
                is_manual: false,
                durable: Vec::new(),
                pending: Vec::new(),
                replies: Vec::new(),
            }
        };
        let nodes = shape.voters.iter().map(node).collect();
        let mut cluster = Self { shape, nodes, network: Vec::new(), lines: None, seed };
        cluster.ids().into_iter().for_each(|id| cluster.restart(id));
        cluster
    }

    /// Returns a cluster in which all nodes vote.
    pub(crate) fn founded(shape: Shape, configure: impl Fn(&mut Config)) -> Self {
        let mut cluster = Self::new(shape, 0, configure);
        cluster.settle();
        cluster
    }

    pub(crate) fn node(&mut self, id: NodeId) -> &mut Node {
        &mut self.nodes[usize::try_from(id.0 - 1).expect("the id is small")]
    }

    pub(crate) fn core(&mut self, id: NodeId) -> &mut Register<Shape> {
        self.node(id).core.as_mut().expect("the node runs")
    }

    /// Stops a node. Its pending writes are lost.
    pub(crate) fn crash(&mut self, id: NodeId) {
        self.node(id).core = None;
        self.node(id).pending.clear();
    }

    pub(crate) fn restart(&mut self, id: NodeId) {
        self.crash(id);
        self.seed += 1;
        let Node { config, durable, now, .. } = self.node(id).clone();
        let core = Register::new(config, self.shape.clone(), durable, self.seed, now);
        self.node(id).core = Some(core.expect("a node accepts its own records"));
    }

    pub(crate) fn wipe(&mut self, id: NodeId) {
        self.node(id).durable.clear();
        self.restart(id);
    }

    /// Makes the oldest `count` pending writes of a node durable.
    pub(crate) fn persist(&mut self, id: NodeId, count: usize) {
        let Node { core, now, durable, pending, .. } = self.node(id);
        for (write, record) in pending.drain(..count.min(pending.len())) {
            durable.push(over_the_wire(&record));
            core.iter_mut().for_each(|core| core.handle_persisted(*now, write));
        }
    }

    /// Sets the clock of a node to `at`, unless it is later, and runs the deadlines.
    pub(crate) fn advance(&mut self, id: NodeId, at: Instant) {
        let Node { core, now, .. } = self.node(id);
        *now = at.max(*now);
        core.iter_mut().for_each(|core| core.handle_timeout(*now));
    }

    /// Advances the clock of a node to its next deadline. Returns `false` if it has none.
    pub(crate) fn timeout(&mut self, id: NodeId) -> bool {
        let deadline = self.node(id).core.as_ref().and_then(Register::poll_timeout);
        deadline.into_iter().for_each(|at| self.advance(id, at));
        deadline.is_some()
    }

    /// Carries out the outputs of a node.
    pub(crate) fn process(&mut self, id: NodeId) {
        while let Some(output) = self.node(id).core.as_mut().and_then(Register::poll_output) {
            if let Some(lines) = &mut self.lines {
                lines.push(match output.clone() {
                    Output::Send { to, message } => format!("{id} -> {to} {message}"),
                    Output::Persist { write, record } => format!("{id} persist {write} {record}"),
                    Output::Deliver(Reply { request, outcome }) => match outcome {
                        Ok(state) => format!("{id} deliver {request}: {state}"),
                        Err(failed) => format!("{id} deliver {request}: {failed}"),
                    },
                });
            }
            match output {
                Output::Send { to, message } => {
                    let message = over_the_wire(&message);
                    self.network.push(Mail { from: id, to, message, is_held: false });
                }
                Output::Persist { write, record } => {
                    self.node(id).pending.push((write, record));
                    if !self.node(id).is_manual {
                        self.persist(id, 1);
                    }
                }
                Output::Deliver(reply) => self.node(id).replies.push(reply),
            }
        }
    }

    /// Hands a message to its receiver, if that runs.
    pub(crate) fn receive(&mut self, mail: Mail) {
        let Node { core, now, .. } = self.node(mail.to);
        if let Some(core) = core {
            core.handle_message(*now, mail.from, mail.message);
        }
    }

    /// Carries out outputs and delivers messages until there are none left. No time passes.
    pub(crate) fn settle(&mut self) {
        self.settle_among(&self.ids(), |_| true);
    }

    /// Settles the nodes `ids`. Messages for which `passes` returns `false` are lost.
    pub(crate) fn settle_among(&mut self, ids: &[NodeId], passes: impl Fn(&Mail) -> bool) {
        ids.iter().for_each(|id| self.process(*id));
        for _ in 0..MESSAGES_MAX {
            self.network.retain(|mail| mail.is_held || passes(mail));
            let next = self.network.iter().position(|it| !it.is_held && ids.contains(&it.to));
            let Some(mail) = next.map(|at| self.network.remove(at)) else { return };
            let to = mail.to;
            self.receive(mail);
            self.process(to);
        }
        panic!("the nodes do not stop sending messages");
    }

    /// Writes `value` at a node, settles the cluster, and returns the outcome, if there is one.
    pub(crate) fn write(&mut self, id: NodeId, value: &'static str) -> Option<Outcome> {
        let now = self.node(id).now;
        self.core(id).write(now, Bytes::from(value)).expect("the node has room");
        self.settle();
        self.node(id).replies.pop().map(|reply| reply.outcome)
    }

    pub(crate) fn ids(&self) -> Vec<NodeId> {
        self.shape.voters.clone()
    }
}

/// Encodes and decodes a value, as a real network or disk does.
fn over_the_wire<T: Wire>(value: &T) -> T {
    let mut bytes = BytesMut::new();
    value.encode(&mut bytes);
    T::decode(&mut bytes.freeze()).expect("an encoded value can be decoded")
}

/// A limit that detects endless exchanges.
const MESSAGES_MAX: usize = 100_000;
