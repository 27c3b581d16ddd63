//! The cost of the cores at ten times the size. There is no network and no disk: messages are
//! passed by value, and writes are durable at once.
//!
//! After each pair of sizes, a line shows the ratio of their mean times, and its limit.

mod settings;

use std::collections::VecDeque;
use std::hint::black_box;
use std::time::Duration;

use bytes::Bytes;
use criterion::{BenchmarkId, Criterion, criterion_group, criterion_main};
use quorate_core::{Instant, NodeId, Output, Protocol as _, SplitMix64};
use quorate_transactions::lock::{Answer, Mode, Table};
use quorate_transactions::mvcc::{self, Store};
use quorate_transactions::percolator::{
    ClientId, Lock, Owner, Read, Response, Row, Timestamp, Write,
};
use quorate_transactions::saga::{self, Definition, Executor, Outcome, SagaId, StepError};
use quorate_transactions::two_phase::{self, Delivery, Message};
use quorate_transactions::{TransactionId, TwoPhaseCommit, Vote};

fn sagas(c: &mut Criterion) {
    for (shape, definition) in [("chain", chain as fn(_) -> _), ("parallel", parallel)] {
        for (end, is_refused) in [("done", false), ("undone", true)] {
            compare(c, &format!("transactions/saga/{shape}_{end}"), [100, 1000], 15.0, |steps| {
                let mut config = saga::Config::new([definition(steps)]);
                // Otherwise, the finished sagas would fill the executor.
                config.retention = Duration::ZERO;
                let mut executor = Executor::new(config, [], Instant::default()).unwrap();
                let mut id = SagaId(0);
                move || {
                    id.0 += 1;
                    let outcome = run_saga(&mut executor, id, is_refused);
                    assert_eq!(matches!(outcome, Some(Outcome::Undone(_))), is_refused);
                    assert_eq!(matches!(outcome, Some(Outcome::Done(_))), !is_refused);
                }
            });
        }
    }
}

fn two_phase(c: &mut Criterion) {
    compare(c, "transactions/two_phase/among_open", [6000, 60_000], 2.0, |open| {
        let mut pair = Pair::with_open(open);
        move || pair.commit()
    });
}

fn mvcc(c: &mut Criterion) {
    compare(c, "transactions/mvcc/among_keys", [10_000, 100_000], 2.0, |keys| {
        let store = loaded(keys);
        let mut random = SplitMix64::new(1);
        move || read_and_write(&store, &mut random, keys)
    });
    // Each of these commits leaves versions for the open transaction, until a new one replaces it.
    compare(c, "transactions/mvcc/beside_a_long_one", [6000, 60_000], 2.0, |commits| {
        let store = loaded(100);
        let mut random = SplitMix64::new(1);
        let mut long = store.begin();
        let mut count = 0;
        move || {
            read_and_write(&store, &mut random, 100);
            count += 1;
            if count % commits == 0 {
                assert!(long.get(0_u64.to_be_bytes()).unwrap().is_some());
                long = store.begin();
            }
        }
    });
}

fn loaded(keys: usize) -> Store {
    let store = Store::default();
    store.transact(|t| (0..keys as u64).try_for_each(|key| t.put(key.to_be_bytes(), "0"))).unwrap();
    store
}

/// Commits a serializable transaction of 4 reads and 4 writes.
fn read_and_write(store: &Store, random: &mut SplitMix64, keys: usize) {
    let mut key = || random.below(keys as u64).to_be_bytes();
    let work = |transaction: &mut mvcc::Transaction| {
        for _ in 0..4 {
            let value = transaction.get(key())?.expect("all keys are loaded");
            transaction.put(key(), value)?;
        }
        Ok(())
    };
    store.transact(work).unwrap();
}

/// Reads an old snapshot of a row with many versions, and locks and unlocks the row.
fn percolator(c: &mut Criterion) {
    let owner = |number: u64| Owner { start: Timestamp::from_u64(2 * number), client: ClientId(1) };
    let prewrite = |owner| {
        let lock = Lock { owner, primary: None, expires: Timestamp::MAX };
        Write::Prewrite { lock, value: Some(PAYLOAD.clone()) }
    };
    compare(c, "transactions/percolator/versions", [1000, 10_000], 2.0, |versions| {
        let versions = versions as u64;
        let mut row = Row::default();
        for number in 0..versions {
            row.apply(prewrite(owner(number)));
            let at = Timestamp::from_u64(2 * number + 1);
            row.apply(Write::Commit { owner: owner(number), at });
        }
        move || {
            black_box(row.read(Read::Get { at: Timestamp::from_u64(versions) }));
            assert_eq!(row.apply(prewrite(owner(versions))), Response::Held);
            row.apply(Write::Unlock { owner: owner(versions) });
        }
    });
}

fn locks(c: &mut Criterion) {
    let lock = |table: &mut Table, number: u64| {
        let id = TransactionId { coordinator: NODES[0], generation: 1, number };
        let answer = table.acquire(id, number, number.to_be_bytes(), Mode::Exclusive);
        assert_eq!(answer, Ok(Answer::Granted));
        id
    };
    compare(c, "transactions/lock/among_held", [6000, 60_000], 2.0, |held| {
        let mut table = Table::default();
        for number in 0..held as u64 {
            lock(&mut table, number);
        }
        move || {
            let id = lock(&mut table, held as u64);
            assert!(table.release(id).is_empty());
        }
    });
}

/// Measures the operation that `prepare` returns for each size, and prints the ratio of the times.
#[expect(clippy::disallowed_methods, reason = "criterion does not return its measurements")]
fn compare<F: FnMut()>(
    c: &mut Criterion,
    name: &str,
    sizes: [usize; 2],
    max_ratio: f64,
    prepare: impl Fn(usize) -> F,
) {
    let mut group = c.benchmark_group(name);
    let means = sizes.map(|size| {
        let mut operation = None;
        let mut total = Duration::ZERO;
        let mut count = 0;
        group.bench_function(BenchmarkId::from_parameter(size), |b| {
            let operation = operation.get_or_insert_with(|| prepare(size));
            b.iter_custom(|iterations| {
                let start = std::time::Instant::now();
                (0..iterations).for_each(|_| operation());
                let elapsed = start.elapsed();
                total += elapsed;
                count += iterations;
                elapsed
            });
        });
        // A filter skips the operation, and `--test` runs it once.
        (1 < count).then(|| total.as_secs_f64() / count as f64)
    });
    group.finish();
    if let [Some(small), Some(large)] = means {
        let ratio = large / small;
        let verdict = if ratio <= max_ratio { "met" } else { "missed" };
        let [few, many] = sizes;
        println!("{name}: {many} / {few} = {ratio:.2}, at most {max_ratio}: {verdict}\n");
    }
}

/// Returns a saga in which each step comes after the one before. The last one is the pivot.
fn chain(steps: usize) -> Definition {
    let mut saga = Definition::new(NAME).step("1", &[]);
    for step in 2..steps {
        saga = saga.step(step.to_string(), &[&(step - 1).to_string()]);
    }
    saga.pivot(PIVOT, &[&(steps - 1).to_string()])
}

/// Returns a saga in which all steps before the pivot run concurrently.
fn parallel(steps: usize) -> Definition {
    let names: Vec<String> = (1..steps).map(|step| step.to_string()).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let saga = names.iter().fold(Definition::new(NAME), |saga, name| saga.step(*name, &[]));
    saga.pivot(PIVOT, &names)
}

/// Runs a saga to its end. If its pivot `is_refused`, all other steps are undone.
fn run_saga(executor: &mut Executor, id: SagaId, is_refused: bool) -> Option<Outcome> {
    let now = Instant::default();
    let mut end = executor.start(now, id, NAME, PAYLOAD.clone()).unwrap();
    while let Some(output) = executor.poll_output() {
        match output {
            Output::Persist { write, record } => {
                drop(black_box(record));
                executor.handle_persisted(now, write);
            }
            Output::Deliver(saga::Delivery::Run(task)) => {
                let is_refused = is_refused && task.step() == PIVOT;
                let result = if is_refused {
                    Err(StepError::Refused(PAYLOAD.clone()))
                } else {
                    Ok(PAYLOAD.clone())
                };
                executor.complete(now, &task, result).unwrap();
            }
            Output::Deliver(saga::Delivery::Finished { outcome, .. }) => end = Some(outcome),
            _ => unreachable!("no saga is parked or cancelled"),
        }
    }
    end
}

/// A coordinator and a participant in one thread.
struct Pair {
    nodes: [TwoPhaseCommit; 2],
    /// Messages with their sender and receiver.
    network: VecDeque<(NodeId, NodeId, Message)>,
    /// The commits that the participant has applied.
    applied: u64,
}

impl Pair {
    /// Begins transactions that stay open at both nodes, because a third node does not vote.
    fn with_open(count: usize) -> Self {
        let start = |id| TwoPhaseCommit::new(two_phase::Config::new(id), [], Instant::default());
        let nodes = NODES.map(|id| start(id).unwrap());
        let mut pair = Self { nodes, network: VecDeque::new(), applied: 0 };
        for _ in 0..count {
            let work = [(NODES[1], PAYLOAD.clone()), (NodeId(3), PAYLOAD.clone())];
            pair.nodes[0].commit(Instant::default(), work).unwrap();
            pair.settle();
        }
        assert_eq!(pair.nodes[1].in_doubt().count(), count);
        pair
    }

    /// Runs one transaction to its end, with a checkpoint.
    fn commit(&mut self) {
        let before = self.applied;
        self.nodes[0].commit(Instant::default(), [(NODES[1], PAYLOAD.clone())]).unwrap();
        self.settle();
        assert_eq!(self.applied, before + 1);
    }

    fn settle(&mut self) {
        self.drain(0);
        while let Some((from, to, message)) = self.network.pop_front() {
            if let Some(index) = NODES.iter().position(|id| *id == to) {
                self.nodes[index].handle_message(Instant::default(), from, message);
                self.drain(index);
            }
        }
    }

    /// Handles the outputs and the deadline of a node, as a driver does after each event.
    fn drain(&mut self, index: usize) {
        let now = Instant::default();
        let node = &mut self.nodes[index];
        node.handle_timeout(now);
        while let Some(output) = node.poll_output() {
            match output {
                Output::Send { to, message } => self.network.push_back((NODES[index], to, message)),
                Output::Persist { write, record } => {
                    drop(black_box(record));
                    node.handle_persisted(now, write);
                }
                Output::Deliver(Delivery::Prepare { id, work }) => {
                    node.vote(now, id, Vote::Yes(work)).unwrap();
                }
                Output::Deliver(Delivery::Commit { id, .. }) => {
                    self.applied += 1;
                    node.checkpoint(id).unwrap();
                }
                _ => {}
            }
        }
        black_box(node.poll_timeout());
    }
}

const NAME: &str = "saga";

const PIVOT: &str = "pivot";

static PAYLOAD: Bytes = Bytes::from_static(b"four");

/// The coordinator and the participant.
const NODES: [NodeId; 2] = [NodeId(1), NodeId(2)];

criterion_group!(
    name = benches;
    config = settings::short();
    targets = sagas, two_phase, mvcc, locks, percolator
);
criterion_main!(benches);
