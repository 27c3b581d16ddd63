//! The nodes and clients of a run.
//!
//! The nodes replicate only the numbers of commands, and [`Replicas`] repeats each of their steps
//! with the state of the user. A state that reads a clock therefore cannot change the run that
//! exposes it, and this module is compiled once for all states.

use std::cell::{OnceCell, RefCell};
use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::LocalBoxFuture;
use parking_lot::Mutex;
use quorate::StateMachine;
use quorate::internal::NodeConfig;
use quorate::quorate_consensus::raft::{Raft, ReadPolicy, Role};
use quorate::quorate_core::{Certainty as _, Storage as _};
use quorate::simulated::{self, Application, Delivery, Event, Limits, Notes, Options, Relay};
use quorate_raft_store::RaftStore;
use quorate_sim::{
    Badge, Boot, Delay, Disk, Done, Draw, Family, Faults, Invoked, Law, Node, Nodes, OpId, Plan,
    Ratio, Refused, Reply, Suite, System,
};
use quorate_wal::RecordStore;
use serde::{Deserialize, Serialize};

use crate::finding::{Finding, LINEARIZABLE, guarded};
use crate::order::Order;
use crate::replicas::Replicas;

/// Nodes with real logs on simulated disks.
pub(crate) struct Cluster;

/// Makes the states of one run.
pub(crate) type MakeReplicas = Arc<dyn Fn() -> Box<dyn Replicas> + Send + Sync>;

/// Returns a suite whose plans still need [`adjust`].
pub(crate) fn suite(name: &'static str, make: MakeReplicas) -> Suite<Cluster> {
    Suite::new(name, Cluster)
        .clients(3)
        .faults(Faults::all().without(Family::Reconfigure))
        // All nodes are healed in the end, so that each catches up and is compared.
        .spare(|_| 0)
        .workload(|draw| match draw.below(8) {
            0 => Operation::Read,
            _ => Operation::Write { draw: draw.clone(), text: Arc::default() },
        })
        .law(Referee { make, run: None, law: LINEARIZABLE })
        .converges(Duration::from_secs(600), |world| {
            let positions = world.nodes().iter().map(|node| node.application.position());
            match positions.collect::<Vec<_>>()[..] {
                [first, second, third] if first == second && second == third => Ok(()),
                ref positions => Err(format!("the nodes have applied {positions:?} commands")),
            }
        })
        .max_shrink_runs(SHRINK_RUNS_MAX)
        .nondeterministic()
}

/// Limits the faults that last for a whole run, so that elections and requests can succeed.
pub(crate) fn adjust(plan: &mut Plan) {
    plan.max_down = 1;
    let knobs = &mut plan.knobs;
    knobs.loss = knobs.loss.min(Ratio::percent(5));
    knobs.max_extra = knobs.max_extra.min(Duration::from_nanos(DELAY_NANOS_MAX));
    let limit = |nanos: &mut u64, max: u64| *nanos = max.min(*nanos);
    for delay in [&mut knobs.delay, &mut knobs.sync_latency, &mut knobs.fetch_latency] {
        match delay {
            Delay::Bimodal { slow_nanos, .. } => limit(slow_nanos, 10 * DELAY_NANOS_MAX),
            Delay::Exponential { min_nanos, mean_nanos } => {
                limit(min_nanos, DELAY_NANOS_MAX / 2);
                limit(mean_nanos, DELAY_NANOS_MAX);
            }
            Delay::Pareto { min_nanos } => limit(min_nanos, DELAY_NANOS_MAX / 2),
            _ => {}
        }
    }
}

/// A request of a client.
#[derive(Clone)]
pub(crate) enum Operation {
    /// The command is drawn when it reaches a node. Traces are printed later, and show its `text`.
    Write {
        draw: Draw,
        text: Arc<OnceLock<String>>,
    },
    Read,
}

/// The result of a request.
#[derive(Clone)]
pub(crate) struct Returned {
    position: usize,
    /// `None` for a read.
    answer: Option<String>,
}

/// The volatile state of a node.
#[derive(Default)]
pub(crate) struct Process {
    application: Application<Sequence>,
    run: OnceCell<Arc<Mutex<Run>>>,
    requests: Vec<Request>,
}

struct Request {
    id: OpId,
    is_write: bool,
    reply: LocalBoxFuture<'static, Reply<usize>>,
}

/// The state that the nodes replicate.
#[derive(Clone, Default, Deserialize, Serialize)]
struct Sequence {
    position: usize,
    /// The writes that the state of the user has yet to apply, each with its position.
    #[serde(skip)]
    pending: RefCell<Vec<(u64, usize)>>,
}

/// The checks of one run, which outlive the crashes of nodes.
struct Run {
    replicas: Box<dyn Replicas>,
    order: Order,
    finding: Option<Finding>,
}

/// Passes the `Run` to each node that starts, and reports its finding.
#[derive(Clone)]
struct Referee {
    make: MakeReplicas,
    run: Option<Arc<Mutex<Run>>>,
    /// The name of the broken invariant.
    law: &'static str,
}

impl System for Cluster {
    type Core = Relay;
    type Storage = RaftStore<Disk>;
    type Application = Process;
    type Operation = Operation;
    type Return = Returned;

    // The messages of Raft would outnumber the steps of the state by fifty to one.
    const IS_CORE_TRACED: bool = false;

    fn boot(&self, boot: &Boot<'_, Relay>) -> Result<(Relay, RaftStore<Disk>), Refused> {
        let mut log = quorate_wal::Config::default();
        log.seed = Some(boot.seed());
        log.segment_bytes = 16 << 10;
        // No fault corrupts synced records, so the log needs no mark, which a full disk refuses.
        let (records, _) = RecordStore::open_inline(boot.disk(), log).map_err(Refused::new)?;
        let storage = RaftStore::inline(records);
        let mut config =
            NodeConfig::new(boot.id(), "", boot.ids().iter().map(|node| (*node, node)));
        config.election_timeout = Duration::from_millis(200)..Duration::from_millis(400);
        config.heartbeat_interval = Duration::from_millis(50);
        config.request_timeout = Duration::from_secs(1);
        // Snapshots are frequent, and each node that has lagged needs one.
        let limits = Limits { min_log_bytes: 100, kept_bytes: 0, ..Limits::default() };
        let options = Options { limits, notes: Notes::default() };
        let relay = simulated::start(&config, options, boot.seed(), storage.replay(), boot.now());
        Ok((relay.map_err(Refused::new)?, storage))
    }

    fn invoke(
        &self,
        node: &mut Node<Self>,
        id: OpId,
        operation: &Operation,
        done: &mut Done<Returned>,
    ) -> Invoked {
        let now = node.now();
        let process = &mut node.application;
        let request = match operation {
            Operation::Write { draw, text } => {
                process.run().lock().check(|run| {
                    _ = text.set(run.replicas.draw(node.id, draw.clone())?);
                    Ok(())
                });
                let written = process.application.write(&mut node.core, now, &id.unique());
                let reply = written.map(|result| match result {
                    Ok(Ok(position)) => Reply::Ok(position),
                    Ok(Err(error)) if error.is_definite() => Reply::Fail,
                    _ => Reply::Info,
                });
                Request { id, is_write: true, reply: reply.boxed_local() }
            }
            Operation::Read => {
                let read = process.application.read(&mut node.core, now, ReadPolicy::Lease);
                let reply = read.map(|result| match result {
                    Ok(Ok(sequence)) => Reply::Ok(sequence.position),
                    _ => Reply::Fail,
                });
                Request { id, is_write: false, reply: reply.boxed_local() }
            }
        };
        process.requests.push(request);
        process.answer(done);
        Invoked::Started
    }

    fn deliver(&self, node: &mut Node<Self>, delivery: Delivery, done: &mut Done<Returned>) {
        let now = node.now();
        let is_saved = matches!(delivery, Delivery::SnapshotDue { .. });
        let is_restored = matches!(delivery, Delivery::Snapshot { is_last: true, .. });
        let process = &mut node.application;
        process.application.deliver(&mut node.core, now, delivery);
        let (_, sequence) = process.application.state();
        process.run().lock().check(|run| {
            if is_saved {
                done.note(
                    node.id,
                    format!("writes a snapshot after command {}", sequence.position),
                );
                run.replicas.save(node.id, sequence.position)?;
            }
            if is_restored {
                done.note(
                    node.id,
                    format!("reads the snapshot after command {}", sequence.position),
                );
                run.replicas.restore(node.id, sequence.position)?;
            }
            for (write, position) in sequence.pending.take() {
                run.order.applied(write, position).map_err(own_mistake)?;
                let applied = run.replicas.apply(node.id, write, position);
                let command = run.replicas.command(position).unwrap_or_default();
                done.note(node.id, format!("applies command {position}: {command}"));
                applied?;
            }
            Ok(())
        });
        process.answer(done);
    }

    fn event(&self, node: &mut Node<Self>, event: Event, done: &mut Done<Returned>) {
        node.application.application.event(event);
        node.application.answer(done);
    }

    fn badge(&self, core: &Relay) -> Badge {
        let Some(status) = core.raft().map(Raft::status) else { return Badge::default() };
        let role = match status.role {
            Role::Leader => "leader",
            Role::Follower => "follower",
            _ => "candidate",
        };
        Badge { role, number: status.term.0 }
    }
}

impl Process {
    /// Answers the clients whose requests have ended.
    fn answer(&mut self, done: &mut Done<Returned>) {
        let run = Arc::clone(self.run());
        let mut run = run.lock();
        self.requests.retain_mut(|Request { id, is_write, reply }| {
            match reply.now_or_never() {
                None => return true,
                Some(Reply::Ok(position)) => {
                    let answer = run.replicas.answer(position).filter(|_| *is_write);
                    done.ok(*id, Returned { position, answer });
                }
                Some(Reply::Fail) => done.fail(*id),
                Some(Reply::Info) => done.info(*id),
            }
            false
        });
        if let Some(Err(error)) = self.application.ended() {
            run.check(|_| Err(own_mistake(format!("a node has ended: {error}"))));
        }
    }

    fn run(&self) -> &Arc<Mutex<Run>> {
        self.run.get().expect("the referee sets it at each start")
    }

    fn position(&self) -> usize {
        self.application.state().1.position
    }
}

impl StateMachine for Sequence {
    type Command = u64;
    type Answer = usize;

    fn apply(&mut self, write: u64) -> usize {
        self.position += 1;
        self.pending.get_mut().push((write, self.position));
        self.position
    }
}

impl Run {
    /// Runs `step` and keeps its finding, unless there is one already.
    fn check(&mut self, step: impl FnOnce(&mut Self) -> Result<(), Finding>) {
        if self.finding.is_none()
            && let Err(mut finding) = guarded("code of the test", || step(self))
        {
            finding.why.push_str(&self.replicas.story());
            self.finding = Some(finding);
        }
    }
}

impl Referee {
    fn run(&mut self) -> &Arc<Mutex<Run>> {
        self.run.get_or_insert_with(|| {
            let run = Run { replicas: (self.make)(), order: Order::default(), finding: None };
            Arc::new(Mutex::new(run))
        })
    }

    fn verdict(&mut self) -> Result<(), String> {
        let Some(finding) = self.run().lock().finding.clone() else { return Ok(()) };
        self.law = finding.law;
        Err(finding.why)
    }
}

impl Law<Cluster> for Referee {
    fn name(&self) -> &'static str {
        self.law
    }

    fn booted(&mut self, node: &Node<Cluster>) {
        let run = node.application.run.get_or_init(|| Arc::clone(self.run()));
        run.lock().check(|run| run.replicas.start(node.id));
    }

    fn invoked(&mut self, id: OpId, _: &Operation) {
        self.run().lock().order.invoked(id);
    }

    fn completed(
        &mut self,
        id: OpId,
        operation: &Operation,
        reply: &Reply<Returned>,
    ) -> Result<(), String> {
        let is_write = matches!(operation, Operation::Write { .. });
        let reply = match reply {
            Reply::Ok(returned) => Reply::Ok(returned.position),
            Reply::Fail => Reply::Fail,
            Reply::Info => Reply::Info,
        };
        let run = self.run();
        run.lock().check(|run| run.order.completed(id, is_write, &reply).map_err(own_mistake));
        self.verdict()
    }

    fn check(&mut self, _: &Nodes<Cluster>, _: &Node<Cluster>) -> Result<(), String> {
        self.verdict()
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Write { text, .. } => text.get().map_or("write", String::as_str),
            Self::Read => "read",
        })
    }
}

impl fmt::Display for Returned {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.answer {
            Some(answer) => write!(f, "{answer}, as command {}", self.position),
            None => write!(f, "the state after command {}", self.position),
        }
    }
}

fn own_mistake(why: String) -> Finding {
    Finding::new(
        LINEARIZABLE,
        why + "\n  This is a bug of quorate: please report it with the plan.",
    )
}

/// The greatest mean delay. A vote needs two messages and two syncs within an election timeout.
const DELAY_NANOS_MAX: u64 = 10_000_000;

/// Most failures need one fault and a few commands, so further runs gain little.
const SHRINK_RUNS_MAX: u32 = 400;
