//! Short runs in which a seed chooses every step: any message, write or deadline may come next.
//!
//! A simulated world has delays from a distribution, and loses few disks. These runs keep messages
//! across several restarts, and lose any disks but the last one. The register may then stop, but it
//! must never give a wrong answer.

use std::collections::BTreeMap;

use quorate_consensus::paxos::Record;
use quorate_consensus::{Instant, NodeId};
use quorate_core::{RequestId, SplitMix64};
use quorate_sim::history::{Call, History};

use super::cluster::Cluster;
use super::model::{Answer, Operation, judge};
use super::shape::Shape;

struct Run {
    cluster: Cluster,
    random: SplitMix64,
    history: History<Operation, Answer>,
    /// The requests without a reply, each with the version that it expects.
    open: BTreeMap<(NodeId, RequestId), (Call, u64)>,
    /// The greatest version in a reply.
    seen: u64,
    steps: u64,
}

#[derive(Clone, Copy, PartialEq)]
enum Step {
    Deliver,
    Persist,
    Timeout,
    Request,
    Lose,
    /// Delivers a message, and keeps a copy in transit.
    Duplicate,
    Restart,
    Wipe,
    Delay,
}

/// Makes several runs, and returns their numbers of operations.
pub(crate) fn run(seed: u64) -> Result<String, String> {
    let mut random = SplitMix64::new(seed);
    let counts: Result<Vec<_>, _> = (0..RUNS).map(|_| run_once(random.next_u64())).collect();
    Ok(format!("{:?}", counts?))
}

fn run_once(seed: u64) -> Result<usize, String> {
    let mut random = SplitMix64::new(seed);
    let shape = match random.below(10) {
        0 => Shape::sizes(4, 2, 3),
        1 => Shape::sizes(4, 3, 2),
        2 => Shape::majority(2),
        3 | 4 => Shape::majority(5),
        _ => Shape::majority(3),
    };
    let mut cluster = Cluster::new(shape, seed >> 1, |_| {});
    if 0 < random.below(8) {
        cluster.settle();
    }
    cluster.nodes.iter_mut().for_each(|node| node.is_manual = random.below(2) == 0);
    // Each run has its own mix of steps.
    let mut mix = Vec::new();
    for (step, least, spread) in WEIGHTS {
        let weight = least + random.below(2) * random.below(spread);
        mix.extend((0..weight).map(|_| step));
    }
    let mut run =
        Run { cluster, random, history: History::new(), open: BTreeMap::new(), seen: 0, steps: 0 };
    for _ in 0..STEPS {
        let drawn = run.draw_below(mix.len());
        run.step(mix[drawn])?;
    }
    run.finish()?;
    judge(&run.history).map_err(|why| format!("not linearizable: {why}"))?;
    Ok(run.history.spans().len())
}

impl Run {
    fn step(&mut self, step: Step) -> Result<(), String> {
        let mut id = NodeId(1 + self.random.below(self.cluster.nodes.len() as u64));
        let count = self.cluster.network.len();
        match step {
            Step::Deliver | Step::Lose | Step::Duplicate | Step::Delay if count == 0 => {}
            Step::Deliver | Step::Lose | Step::Duplicate | Step::Delay => {
                // A held message is rarely chosen, so it arrives much later.
                let takes_held = self.random.below(12) == 0;
                let start = self.draw_below(count);
                let mut order = (start..count).chain(0..start);
                let Some(at) = order.find(|at| self.cluster.network[*at].is_held == takes_held)
                else {
                    return Ok(());
                };
                let mail = self.cluster.network[at].clone();
                self.cluster.network[at].is_held = true;
                if matches!(step, Step::Deliver | Step::Lose) {
                    self.cluster.network.swap_remove(at);
                }
                if matches!(step, Step::Deliver | Step::Duplicate) {
                    id = mail.to;
                    self.cluster.receive(mail);
                }
            }
            Step::Persist => {
                let writes = if self.random.below(2) == 0 { 1 } else { usize::MAX };
                self.cluster.persist(id, writes);
            }
            Step::Timeout => _ = self.cluster.timeout(id),
            Step::Request if OPEN_MAX <= self.open.len() => {}
            Step::Request => {
                let value = self.steps;
                let choices = [Operation::Read, Operation::Write(value), Operation::Swap(value)];
                let operation = choices[usize::from(self.random.next_u64().to_le_bytes()[0] % 3)];
                self.submit(id, operation);
            }
            Step::Restart | Step::Wipe => self.restart(id, step == Step::Wipe),
        }
        self.cluster.process(id);
        self.collect(id)
    }

    /// Ends the faults, and reads at each node, so that a lost write shows.
    fn finish(&mut self) -> Result<(), String> {
        for id in self.cluster.ids() {
            self.cluster.node(id).is_manual = false;
            self.cluster.persist(id, usize::MAX);
        }
        self.cluster.network.iter_mut().for_each(|mail| mail.is_held = false);
        self.cluster.settle();
        for id in self.cluster.ids() {
            self.submit(id, Operation::Read);
            for _ in 0..3 {
                self.cluster.settle();
                self.cluster.ids().into_iter().try_for_each(|id| self.collect(id))?;
                self.cluster.timeout(id);
            }
        }
        Ok(())
    }

    fn submit(&mut self, id: NodeId, operation: Operation) {
        let now = self.cluster.node(id).now;
        let request = operation.submit(self.cluster.core(id), now, self.seen);
        let process = self.history.start();
        let at = self.tick();
        let call = self.history.invoke(process, at, operation);
        self.open.insert((id, request.expect("few requests wait")), (call, self.seen));
    }

    fn restart(&mut self, id: NodeId, wipes: bool) {
        self.open.retain(|(node, _), _| *node != id);
        let mut others = self.cluster.nodes.iter().filter(|node| node.config.id != id);
        // Most runs should go on, so a second disk is rarely lost before the first is replaced.
        let may_wipe = if self.random.below(4) == 0 {
            // A disk with only this record does not show that the register exists.
            let is_founding = |record: &Record| record.to_string().starts_with("Founding");
            others.any(|node| !node.durable.iter().all(is_founding))
        } else {
            others.all(|node| !node.durable.is_empty())
        };
        if wipes && may_wipe { self.cluster.wipe(id) } else { self.cluster.restart(id) }
    }

    fn collect(&mut self, id: NodeId) -> Result<(), String> {
        for reply in std::mem::take(&mut self.cluster.node(id).replies) {
            let open = self.open.remove(&(id, reply.request));
            let (call, expected) = open.ok_or_else(|| format!("{id} repeats {reply:?}"))?;
            if let Some(answer) = Answer::of(&reply.outcome, expected) {
                self.seen = self.seen.max(answer.version);
                let at = self.tick();
                drop(self.history.ok(call, at, answer));
            }
        }
        Ok(())
    }

    fn draw_below(&mut self, end: usize) -> usize {
        usize::try_from(self.random.below(end as u64)).expect("the number is below a `usize`")
    }

    const fn tick(&mut self) -> Instant {
        self.steps += 1;
        Instant::from_nanos(self.steps)
    }
}

/// The runs of a seed, and the steps of a run.
const RUNS: usize = 8;
const STEPS: usize = 600;

/// Each step with its least weight, and the end of the range that half of the runs add to it.
const WEIGHTS: [(Step, u64, u64); 9] = [
    (Step::Deliver, 60, 60),
    (Step::Persist, 10, 30),
    (Step::Timeout, 2, 10),
    (Step::Request, 2, 10),
    (Step::Lose, 0, 8),
    (Step::Duplicate, 0, 8),
    (Step::Restart, 0, 4),
    (Step::Wipe, 0, 4),
    (Step::Delay, 0, 6),
];

/// The most requests without a reply. More make the check of the history slow.
const OPEN_MAX: usize = 4;
