//! A coordinator at n1, whose resources are the other nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fmt;
use std::time::Duration;

use quorate_core::{Deadlines, FetchId, Instant, Output, OutputOf, Outputs, Protocol};
use quorate_core::{Storage as _, WriteId};
use quorate_sim::{Boot, Done, Fault, FaultKind, Invoked, Law, Node, NodeId, Nodes, OpId, Plan};
use quorate_sim::{Records, Refused, Suite, System, World};
use quorate_transactions::Decision;
use quorate_transactions::xa::BranchState::{self, Aborted, Committed, Pending, Unknown};
use quorate_transactions::xa::protocol::{
    Call, Config, Core, Delivery, Enlisted, Outcome, Record, Verb,
};
use quorate_transactions::xa::{Problem, Xid};

#[test]
fn all_branches_end_alike() {
    suite("all_branches_end_alike", Stores::Crashes)
        .must_see(["crash", "power cut", "commit", "abort", "inquiry", "sweep", "compacted"])
        .run();
}

#[test]
fn an_old_copy_splits_nothing_if_the_resources_know_their_states() {
    suite("an_old_copy_splits_nothing_if_the_resources_know_their_states", Stores::SecretCopies)
        .adjust(restore_the_coordinator)
        .must_see(["orphan", "inquiry"])
        .run();
}

#[test]
fn a_declared_old_copy_splits_nothing() {
    suite("a_declared_old_copy_splits_nothing", Stores::DeclaredCopies)
        .adjust(restore_the_coordinator)
        .must_see(["orphan", "in doubt"])
        .run();
}

fn suite(name: &'static str, stores: Stores) -> Suite<Stores> {
    super::suite(name, stores)
        .nodes(4..=4)
        .workload(|draw| 1 + draw.below(7))
        .law(Atomic::default())
        .converges(Duration::from_secs(60), move |world| have_ended(world, stores))
}

/// Most copies are only a few messages old. The first one is empty, like a lost log.
fn restore_the_coordinator(plan: &mut Plan) {
    plan.max_down = plan.nodes;
    let mut random = quorate_core::SplitMix64::new(plan.seed);
    for round in 0..8 {
        plan.faults.push(Fault {
            at: Duration::from_millis(1200 * round),
            lasts: Duration::from_millis(2 << random.below(9)),
            kind: FaultKind::Restore { node: NodeId(1) },
        });
    }
    plan.faults.sort_by_key(|fault| fault.at);
}

#[derive(Clone, Copy, PartialEq)]
enum Stores {
    /// Only n2 knows the states of ended branches.
    Crashes,
    /// As before, and each start has `accept_lost_records`.
    DeclaredCopies,
    /// All stores know the states, and no commit of a former run overtakes a call of a later one.
    SecretCopies,
}

#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
struct CallId {
    run: u64,
    number: u64,
}

#[derive(Clone, Debug)]
enum Message {
    Request(CallId, Delivery),
    State(CallId, Result<BranchState, String>),
    Listed(CallId, Vec<Xid>),
}

#[derive(Clone, Debug)]
enum Stored {
    Log(Record),
    Served { id: CallId, xid: Xid, state: Option<BranchState> },
}

#[derive(Default)]
struct Member {
    coordinator: Option<Core>,
    last_call: CallId,
    calls: BTreeMap<CallId, Delivery>,
    timeouts: Deadlines<CallId>,
    branches: BTreeMap<Xid, BranchState>,
    served: BTreeSet<CallId>,
    knows_states: bool,
    drops_former_commits: bool,
    outputs: Outputs<OutputOf<Self>>,
}

impl Member {
    fn serve(&mut self, id: CallId, call: &Call) -> Result<BranchState, String> {
        let before = self.branches.get(&call.xid).copied();
        let after = match call.verb {
            Verb::Prepare if id.number.is_multiple_of(13) => Some(Aborted),
            Verb::Prepare => Some(Pending),
            Verb::Finish(decision) | Verb::Sweep(decision) if before == Some(Pending) => {
                Some(state_after(decision))
            }
            _ => before,
        };
        self.apply(id, call.xid, after);
        self.outputs.persist(Stored::Served { id, xid: call.xid, state: after });

        match after {
            Some(Aborted) if call.verb == Verb::Prepare => Err("refused".to_owned()),
            Some(state) if after != before || self.knows_states => Ok(state),
            _ => Ok(Unknown),
        }
    }

    fn apply(&mut self, id: CallId, xid: Xid, state: Option<BranchState>) {
        self.served.insert(id);
        self.branches.extend(state.map(|state| (xid, state)));
    }

    fn complete(&mut self, now: Instant, id: CallId, answer: Option<Message>) {
        let Some(request) = self.calls.remove(&id) else { return };
        self.timeouts.remove(&id);
        let core = self.coordinator.as_mut().unwrap();
        match (request, answer) {
            (Delivery::Call(call), Some(Message::State(_, state))) => {
                core.handle_answer(now, &call, state);
            }
            (Delivery::Scan { resource }, Some(Message::Listed(_, listed))) => {
                core.handle_scan(now, &resource, Ok(listed));
            }
            (Delivery::Call(call), _) => core.handle_answer(now, &call, Err("timeout".into())),
            (Delivery::Scan { resource }, _) => {
                core.handle_scan(now, &resource, Err("timeout".into()));
            }
            _ => unreachable!("only calls and scans are sent"),
        }
    }

    fn prepared(&self) -> Vec<Xid> {
        self.branches.iter().filter(|(_, state)| **state == Pending).map(|(xid, _)| *xid).collect()
    }
}

impl Protocol for Member {
    type Message = Message;
    type Record = Stored;
    type Query = Infallible;
    type Answer = Infallible;
    type Delivery = Delivery;
    type Event = Infallible;

    fn handle_message(&mut self, now: Instant, from: NodeId, message: Message) {
        match message {
            Message::Request(id, Delivery::Call(call)) => {
                let is_former_commit = call.verb == Verb::Finish(Decision::Commit)
                    && self.served.last().is_some_and(|last| last.run > id.run);
                // A connection repeats no statement.
                if self.served.contains(&id) || (is_former_commit && self.drops_former_commits) {
                    return;
                }
                let state = self.serve(id, &call);
                self.outputs.send_when_durable(from, Message::State(id, state));
            }
            Message::Request(id, _) => {
                self.outputs.send_when_durable(from, Message::Listed(id, self.prepared()));
            }
            Message::State(id, _) | Message::Listed(id, _) => self.complete(now, id, Some(message)),
        }
    }

    fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        match &mut self.coordinator {
            Some(core) => core.handle_persisted(now, write),
            None => self.outputs.handle_persisted(write),
        }
    }

    fn handle_fetched(&mut self, _: Instant, _: FetchId, _: Infallible) {}

    fn handle_storage_full(&mut self, now: Instant, is_full: bool) {
        if let Some(core) = &mut self.coordinator {
            core.handle_storage_full(now, is_full);
        }
    }

    fn first_needed(&self) -> WriteId {
        self.coordinator.as_ref().map(Core::first_needed).unwrap_or_default()
    }

    fn handle_timeout(&mut self, now: Instant) {
        while let Some(id) = self.timeouts.pop_due(now) {
            self.complete(now, id, None);
        }
        if let Some(core) = &mut self.coordinator {
            core.handle_timeout(now);
        }
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        self.outputs.poll().or_else(|| match self.coordinator.as_mut()?.poll_output()? {
            Output::Persist { write, record } => {
                Some(Output::Persist { write, record: Stored::Log(record) })
            }
            Output::Deliver(delivery) => Some(Output::Deliver(delivery)),
        })
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.timeouts.earliest().into_iter().chain(self.coordinator.as_ref()?.poll_timeout()).min()
    }
}

impl System for Stores {
    type Core = Member;
    type Storage = Records<Member>;
    type Application = BTreeMap<Xid, OpId>;
    /// A bit for each store that has a branch.
    type Operation = u64;
    type Return = Xid;

    fn boot(&self, boot: &Boot<'_, Member>) -> Result<(Member, Records<Member>), Refused> {
        let storage = boot.records_without_fetch();
        let mut member = Member {
            last_call: CallId { run: boot.incarnation(), number: 0 },
            knows_states: boot.id() == NodeId(2) || *self == Self::SecretCopies,
            drops_former_commits: *self == Self::SecretCopies,
            ..Member::default()
        };
        let mut records = Vec::new();
        for stored in storage.replay() {
            match stored.map_err(Refused::new)? {
                Stored::Log(record) => records.push(record),
                Stored::Served { id, xid, state } => member.apply(id, xid, state),
            }
        }

        if boot.id() == NodeId(1) {
            let config = Config {
                timeout: TIMEOUT,
                scan_interval: Duration::from_millis(500),
                rewrite_after: if boot.tuning().is_some() { 0 } else { 10 },
                accept_lost_records: *self == Self::DeclaredCopies,
                ..Config::new(STORES, boot.seed())
            };
            member.coordinator =
                Some(Core::new(config, records, boot.now()).map_err(Refused::new)?);
        }
        Ok((member, storage))
    }

    fn invoke(&self, node: &mut Node<Self>, id: OpId, bits: &u64, _: &mut Done<Xid>) -> Invoked {
        let now = node.now();
        let Some(core) = &mut node.core.coordinator else {
            return Invoked::redirect(Some(NodeId(1)));
        };
        let stores = (0..3).filter(|index| bits >> index & 1 == 1).map(|index| STORES[index]);
        let branches = stores.map(|name| Enlisted { resource: name.into(), receipt: "".into() });
        let Ok(xid) = core.begin(now, branches.collect()) else { return Invoked::BUSY };
        node.application.insert(xid, id);
        Invoked::Started
    }

    fn deliver(&self, node: &mut Node<Self>, delivery: Delivery, done: &mut Done<Xid>) {
        let now = node.now();
        let member = &mut node.core;
        match &delivery {
            Delivery::Call(Call { resource, .. }) | Delivery::Scan { resource } => {
                member.last_call.number += 1;
                let id = member.last_call;
                member
                    .outputs
                    .send(resource.parse().unwrap(), Message::Request(id, delivery.clone()));
                member.timeouts.set(id, now + TIMEOUT);
                member.calls.insert(id, delivery);
            }
            Delivery::Answer { id, outcome } => {
                let caller = node.application.remove(id).expect("a transaction has one answer");
                match outcome {
                    Outcome::Decided(Decision::Commit) => done.ok(caller, *id),
                    Outcome::Decided(Decision::Abort) | Outcome::NotLogged => done.fail(caller),
                    Outcome::Unknown | Outcome::Mixed { .. } => done.info(caller),
                }
            }
            Delivery::Confirmed => unreachable!("there is no operator"),
        }
    }
}

/// No outcome is mixed. Also collects the answers, which `have_ended` compares with the stores.
#[derive(Clone, Debug, Default)]
struct Atomic {
    /// The answers since the last restore, which may lose a commit that no store has seen.
    answers: BTreeMap<Xid, BranchState>,
    seen: BTreeSet<&'static str>,
}

impl Law<Stores> for Atomic {
    fn name(&self) -> &'static str {
        "atomic"
    }

    fn restored(&mut self, _: NodeId) {
        self.answers.retain(|_, state| *state == Aborted);
    }

    fn delivered(&mut self, node: &Node<Stores>, delivery: &Delivery) -> Result<(), String> {
        match delivery {
            Delivery::Answer { id, outcome: Outcome::Decided(decision) } => {
                self.seen.insert(if *decision == Decision::Commit { "commit" } else { "abort" });
                self.answers.insert(*id, state_after(*decision));
            }
            Delivery::Answer { id, outcome: Outcome::NotLogged } => {
                self.answers.insert(*id, Aborted);
            }
            Delivery::Call(call) if call.verb == Verb::Inquire => _ = self.seen.insert("inquiry"),
            Delivery::Call(Call { verb: Verb::Sweep(_), .. }) => _ = self.seen.insert("sweep"),
            _ => {}
        }
        for problem in node.core.coordinator.iter().flat_map(Core::problems) {
            match problem {
                Problem::Mixed { .. } => return Err(problem.to_string()),
                Problem::Orphan { .. } => _ = self.seen.insert("orphan"),
                Problem::InDoubt { .. } => _ = self.seen.insert("in doubt"),
                _ => {}
            }
        }
        Ok(())
    }

    fn check(&mut self, _: &Nodes<Stores>, node: &Node<Stores>) -> Result<(), String> {
        self.seen.extend((node.core.first_needed().0 > 10).then_some("compacted"));
        Ok(())
    }

    fn seen(&self) -> Vec<&'static str> {
        self.seen.iter().copied().collect()
    }
}

/// The ends of all branches agree. Only after a restore may one stay prepared, as a problem.
fn have_ended(world: &World<Stores>, stores: Stores) -> Result<(), String> {
    let first = world.nodes().get(NodeId(1)).ok_or("the coordinator is down")?;
    let core = first.core.coordinator.as_ref().unwrap();
    let mut reported = BTreeSet::new();
    for problem in core.problems() {
        match problem {
            Problem::Orphan { xid, .. } | Problem::InDoubt { xid } if stores != Stores::Crashes => {
                reported.insert(xid.transaction());
            }
            other => return Err(other.to_string()),
        }
    }
    if core.unfinished() > reported.len() || !first.application.is_empty() {
        return Err("a transaction is unfinished".to_owned());
    }

    let mut ends = world.law::<Atomic>().ok_or("there is no law")?.answers.clone();
    let mut counts = BTreeMap::<Xid, usize>::new();
    for (xid, state) in world.nodes().iter().flat_map(|node| &node.core.branches) {
        let id = xid.transaction();
        *counts.entry(id).or_default() += 1;
        if *state == Pending && !reported.contains(&id) {
            return Err(format!("{xid} is still prepared"));
        }
        if *state != Pending && ends.entry(id).or_insert(*state) != state {
            return Err(format!("{id} is both committed and aborted"));
        }
    }
    for (id, state) in ends {
        let count = counts.get(&id).unwrap_or(&0);
        if state == Committed && !id.to_string().ends_with(&format!("of{count}")) {
            return Err(format!("{id} is committed, but only {count} branches were prepared"));
        }
    }
    Ok(())
}

fn state_after(decision: Decision) -> BranchState {
    if decision == Decision::Commit { Committed } else { Aborted }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

impl fmt::Display for Stored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Log(record) => record.fmt(f),
            Self::Served { xid, state, .. } => write!(f, "{xid} is {state:?}"),
        }
    }
}

const STORES: [&str; 3] = ["n2", "n3", "n4"];
const TIMEOUT: Duration = Duration::from_millis(400);
