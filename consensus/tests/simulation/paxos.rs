//! Registers in simulated worlds, with all faults and with lost disks.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;
use std::time::Duration;

use quorate_consensus::paxos::{Config, Message, Record, Register};
use quorate_consensus::{FetchId, Instant, NodeId, Protocol, WriteId};
use quorate_core::{Output, OutputOf, Reply, RequestId, SplitMix64, Storage};
use quorate_harness::campaign;
use quorate_sim::{
    Boot, Done, Family, FaultKind, Faults, Invoked, Knobs, Law, Node, Nodes, OpId, Plan, Records,
    Refused, Remedy, Suite, System, World,
};

use crate::paxos::cluster::Outcome;
use crate::paxos::model::{Answer, Operation, judge};
use crate::paxos::shape::Shape;

/// Registers whose quorum system follows from the number of nodes.
pub(super) struct Registers<S = Records<Core>> {
    open: fn(&Boot<'_, Core>) -> Result<S, Refused>,
    shape: fn(usize) -> Shape,
    /// Replaces the default timeout of requests.
    timeout: Option<Duration>,
}

/// The storage of a register.
pub(super) trait Log:
    Storage<Record, Query = Infallible, Answer = Infallible> + 'static
{
}

impl<S: Storage<Record, Query = Infallible, Answer = Infallible> + 'static> Log for S {}

impl Registers {
    fn new(shape: fn(usize) -> Shape) -> Self {
        Self { open: |boot| Ok(boot.records_without_fetch()), shape, timeout: None }
    }

    /// Returns registers whose requests wait for a minute.
    pub(super) fn patient() -> Self {
        Self { timeout: Some(Duration::from_secs(60)), ..Self::new(Shape::majority) }
    }
}

/// A register whose replies can be printed, as the simulator requires.
pub(super) struct Core {
    pub(super) register: Register<Shape>,
    /// Whether the node has written the record with which it votes.
    votes: bool,
    /// Whether the node has copied a value from the others in this run.
    has_adopted: bool,
}

#[derive(Clone)]
pub(super) struct Printed(Reply<Outcome>);

#[derive(Default)]
pub(super) struct Clients {
    /// The requests without a reply, each with the version that it expects.
    open: BTreeMap<RequestId, (OpId, u64)>,
    /// The version in the last reply.
    pub(super) seen: u64,
}

pub(super) fn majorities(name: &'static str) -> Suite<Registers> {
    suite(name, Shape::majority).nodes(3..=5)
}

pub(super) fn small_writes(name: &'static str) -> Suite<Registers> {
    let spare = |nodes| [0, 0, 1, 1, 2, 2][nodes - 1];
    suite(name, Shape::small_writes).nodes(1..=6).spare(spare).seeds(0..SEEDS / 2)
}

pub(super) fn grid(name: &'static str) -> Suite<Registers> {
    suite(name, |_| Shape::grid()).nodes(6..=6).spare(|_| 1).seeds(0..SEEDS / 2)
}

/// Registers on real logs, whose nodes exchange claims as the hosted ones do.
pub(super) fn with_claims(name: &'static str) -> Suite<Registers<impl Log>> {
    let open = |boot: &Boot<'_, Core>| super::guarded::open(boot, Remedy::Rebuild);
    suite_of(name, Registers { open, shape: Shape::majority, timeout: None })
        .nodes(3..=5)
        .time(Duration::from_secs(10))
        .seeds(campaign::seeds(SEEDS))
}

fn suite(name: &'static str, shape: fn(usize) -> Shape) -> Suite<Registers> {
    suite_of(name, Registers::new(shape))
        .faults(Faults::all().with(Family::Wipe))
        .adjust(limit_wipes)
        .must_see(["adopted"])
}

fn suite_of<S: Log>(name: &'static str, registers: Registers<S>) -> Suite<Registers<S>> {
    Suite::new(name, registers)
        .clients(4)
        .operations(60)
        .seeds(0..SEEDS)
        .workload(|draw| match draw.kind(3) {
            0 => Operation::Read,
            1 => Operation::Write(draw.id().unique()),
            _ => Operation::Swap(draw.id().unique()),
        })
        // A node that does not vote yet needs all others.
        .impaired(|world, id| !world.node(id).is_some_and(|node| node.core.votes))
        .law(ValidMessages::default())
        .must_see(["crash", "partition"])
        .judge(("linearizable", judge))
}

/// Moves all losses of disks to as many nodes as may be down: to one node of three, and to two of
/// five. A plan does not know when a disk is replaced, and more lost disks would stop the register.
fn limit_wipes(plan: &mut Plan) {
    let nodes = plan.nodes as u64;
    let victims = plan.max_down.max(1) as u64;
    for fault in &mut plan.faults {
        if let FaultKind::Wipe { node } = &mut fault.kind {
            node.0 = 1 + (plan.seed % nodes + node.0 % victims) % nodes;
        }
    }
}

impl<S: Log> System for Registers<S> {
    type Core = Core;
    type Storage = S;
    type Application = Clients;
    type Operation = Operation;
    type Return = Answer;

    fn boot(&self, boot: &Boot<'_, Core>) -> Result<(Core, S), Refused> {
        let storage = (self.open)(boot)?;
        let records: Vec<_> = storage.replay().collect::<Result<_, _>>().map_err(Refused::new)?;
        let mut config = Config::new(boot.id());
        if let Some(mut random) = boot.tuning() {
            config.timeout = Duration::from_millis(500 + random.below(5_000));
            config.max_requests = if random.below(2) == 0 { 1 } else { 3 };
            config.max_outputs = if random.below(2) == 0 { 8 } else { 64 };
        }
        config.timeout = self.timeout.unwrap_or(config.timeout);
        let votes = records.iter().any(is_of_a_voter);
        let shape = (self.shape)(boot.ids().len());
        let register = Register::new(config, shape, records, boot.seed(), boot.now());
        let register = register.map_err(Refused::new)?;
        Ok((Core { register, votes, has_adopted: false }, storage))
    }

    fn invoke(
        &self,
        node: &mut Node<Self>,
        id: OpId,
        operation: &Operation,
        _: &mut Done<Answer>,
    ) -> Invoked {
        let now = node.now();
        let seen = node.application.seen;
        let Ok(request) = operation.submit(&mut node.core.register, now, seen) else {
            return Invoked::BUSY;
        };
        node.application.open.insert(request, (id, seen));
        Invoked::Started
    }

    fn deliver(&self, node: &mut Node<Self>, Printed(reply): Printed, done: &mut Done<Answer>) {
        let clients = &mut node.application;
        if self.timeout.is_some() {
            // The test has made the request itself.
            clients.seen = reply.outcome.map_or(clients.seen, |state| state.version.0);
            return;
        }
        let (id, expected) = clients.open.remove(&reply.request).expect("a request has one reply");
        let Some(answer) = Answer::of(&reply.outcome, expected) else { return done.info(id) };
        clients.seen = answer.version;
        done.ok(id, answer);
    }

    fn bytes(&self, message: &Message) -> u64 {
        super::paxos_links::bytes_of(message)
    }

    fn damage(&self, message: &Message, random: &mut SplitMix64) -> Option<Message> {
        quorate_sim::damage(message, crc32fast::hash, random)
    }
}

/// No message of a correct node counts as invalid.
#[derive(Clone, Default)]
struct ValidMessages {
    saw_adoption: bool,
}

impl<S: Log> Law<Registers<S>> for ValidMessages {
    fn name(&self) -> &'static str {
        "valid messages"
    }

    fn check(
        &mut self,
        _: &Nodes<Registers<S>>,
        changed: &Node<Registers<S>>,
    ) -> Result<(), String> {
        self.saw_adoption |= changed.core.has_adopted;
        match changed.core.register.stats().invalid {
            0 => Ok(()),
            count => Err(format!("{} has counted {count} invalid messages", changed.id)),
        }
    }

    fn seen(&self) -> Vec<&'static str> {
        self.saw_adoption.then_some("adopted").into_iter().collect()
    }
}

fn is_of_a_voter(record: &Record) -> bool {
    !record.to_string().starts_with("Found")
}

impl Protocol for Core {
    type Message = Message;
    type Record = Record;
    type Query = Infallible;
    type Answer = Infallible;
    type Delivery = Printed;
    type Event = Infallible;

    fn handle_message(&mut self, now: Instant, from: NodeId, message: Message) {
        self.register.handle_message(now, from, message);
    }

    fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        self.register.handle_persisted(now, write);
    }

    fn handle_fetched(&mut self, _: Instant, _: FetchId, _: Infallible) {}

    fn first_needed(&self) -> WriteId {
        self.register.first_needed()
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.register.handle_timeout(now);
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        Some(match self.register.poll_output()? {
            Output::Send { to, message } => Output::Send { to, message },
            Output::Persist { write, record } => {
                self.has_adopted |= !self.votes && record.to_string().starts_with("Adopted");
                self.votes = self.votes || is_of_a_voter(&record);
                Output::Persist { write, record }
            }
            Output::Deliver(reply) => Output::Deliver(Printed(reply)),
        })
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.register.poll_timeout()
    }
}

impl fmt::Display for Printed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {:?}", self.0.request, self.0.outcome)
    }
}

#[test]
fn no_writer_starves_while_all_nodes_write_without_a_break() {
    for seed in 0..4 {
        let mut plan = Plan::calm(3).with_seed(seed).with_clients(6);
        plan.knobs = Knobs::calm();
        plan.knobs.think = Duration::ZERO;
        plan.knobs.client_timeout = Duration::from_secs(60);
        let mut world = World::new(Registers::new(Shape::majority), plan)
            .without_story()
            .with_workload(|draw| Operation::Write(draw.id().unique()));
        world.run_for(Duration::from_secs(12)).expect("no law is broken");
        let spans = world.history().spans();
        let open = spans.iter().filter(|span| span.outcome.returned().is_none()).count();
        assert!(1_000 < spans.len(), "seed {seed}: only {} writes", spans.len());
        assert_eq!(open, world.open_operations(), "seed {seed}: a write timed out");
    }
}

/// A suite checks `must_see` from 50 seeds on.
const SEEDS: u64 = 60;
