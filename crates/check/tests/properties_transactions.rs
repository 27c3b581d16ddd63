//! Laws of the checkers of transactions for any history: histories of a serializable store have no
//! anomalies, planted anomalies are found, and the work is proportional to the history.

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use quorate_check::history::Outcome;
use quorate_check::transactions::{
    ConsistencyModel, ListAppend, ListHistory, ListOp, RegisterHistory, RwOp, RwRegister, Verdict,
};
use quorate_check::{History, Instant};
use quorate_core::SplitMix64;

/// A store that runs one transaction after the other.
#[derive(Clone, Copy)]
struct Store {
    seed: u64,
    transactions: u64,
    processes: u64,
    /// Whether each transaction runs between its call and its return, and not at any time.
    is_strict: bool,
    /// Of 8 transactions, the number that fail.
    fails: u64,
    /// Of 8 transactions, the number with an unknown outcome.
    infos: u64,
}

impl Store {
    const fn new(seed: u64, transactions: u64) -> Self {
        Self { seed, transactions, processes: 8, is_strict: true, fails: 1, infos: 1 }
    }

    /// Returns the transactions in the order of their calls.
    fn plan(&self) -> Vec<Planned> {
        let mut random = SplitMix64::new(self.seed);
        let mut free = vec![(0, 0); usize::try_from(self.processes).expect("the number is small")];
        let mut next_process = self.processes;
        for (number, slot) in (0..).zip(&mut free) {
            slot.0 = number;
        }
        let mut planned = Vec::new();
        for number in 0..self.transactions {
            let slot = random.below(free.len() as u64);
            let slot = &mut free[usize::try_from(slot).expect("the number is small")];
            let called = slot.1 + 1 + random.below(8);
            let happens = called + random.below(8);
            let returned = happens + random.below(8);
            let end = match random.below(8) {
                it if it < self.fails => End::Fail,
                it if it < self.fails + self.infos => End::Info(random.below(2) == 0),
                _ => End::Ok,
            };
            let process = slot.0;
            slot.1 = returned;
            if matches!(end, End::Info(_)) {
                slot.0 = next_process;
                next_process += 1;
            }
            let happens = if self.is_strict { happens } else { random.below(1 << 20) };
            // Ten keys are in use at a time. After every 32 transactions, a new key replaces one of
            // them.
            let ops = (0..1 + random.below(8))
                .map(|_| (number / 32 + random.below(10), random.below(2) == 0))
                .collect();
            let order = (happens, random.below(1 << 20));
            planned.push(Planned { process, called, returned, order, ops, end });
        }
        planned
    }

    fn lists(&self) -> ListHistory {
        let mut state: BTreeMap<u64, Vec<i64>> = BTreeMap::new();
        let mut element = 0;
        self.run(|ops, is_done| {
            let mut operation = Vec::new();
            let mut returned = Vec::new();
            for (key, is_read) in ops {
                let list = state.entry(*key).or_default();
                let key = name(*key);
                if *is_read {
                    operation.push(ListOp::Read { key });
                    returned.push(list.clone());
                } else {
                    element += 1;
                    operation.push(ListOp::Append { key, element });
                    if is_done {
                        list.push(element);
                    }
                }
            }
            (operation, returned)
        })
    }

    fn registers(&self) -> RegisterHistory {
        let mut state: BTreeMap<u64, i64> = BTreeMap::new();
        let mut written = 0;
        self.run(|ops, is_done| {
            let mut operation = Vec::new();
            let mut returned = Vec::new();
            for (key, is_read) in ops {
                let name = name(*key);
                if *is_read {
                    operation.push(RwOp::Read { key: name });
                    returned.push(state.get(key).copied());
                } else {
                    written += 1;
                    operation.push(RwOp::Write { key: name, value: written });
                    if is_done {
                        state.insert(*key, written);
                    }
                }
            }
            (operation, returned)
        })
    }

    /// Runs all transactions in order, and records them in the order of their calls.
    fn run<O: Clone, R: Clone>(
        &self,
        mut execute: impl FnMut(&[(u64, bool)], bool) -> (O, R),
    ) -> History<O, R> {
        let planned = self.plan();
        let mut order: Vec<usize> = (0..planned.len()).collect();
        order.sort_by_key(|index| planned[*index].order);
        let mut results: Vec<Option<(O, R)>> = planned.iter().map(|_| None).collect();
        for index in order {
            let it = &planned[index];
            let is_done = !matches!(it.end, End::Fail | End::Info(false));
            results[index] = Some(execute(&it.ops, is_done));
        }
        let mut history = History::new();
        let mut idle: BTreeMap<u64, _> = BTreeMap::new();
        for (it, result) in planned.iter().zip(results) {
            let (operation, returned) = result.expect("all transactions ran");
            let process = idle.remove(&it.process).unwrap_or_else(|| history.start());
            let called = Instant::from_nanos(it.called);
            let at = Instant::from_nanos(it.returned);
            let call = history.invoke(process, called, operation);
            let process = match it.end {
                End::Ok => history.ok(call, at, returned),
                End::Fail => history.fail(call, at),
                End::Info(_) => {
                    history.info(call, at);
                    continue;
                }
            };
            idle.insert(it.process, process);
        }
        history
    }
}

struct Planned {
    process: u64,
    called: u64,
    returned: u64,
    /// The time at which the transaction runs, and a random number for equal times.
    order: (u64, u64),
    /// For each operation its key, and whether it is a read.
    ops: Vec<(u64, bool)>,
    end: End,
}

#[derive(Clone, Copy)]
enum End {
    Ok,
    Fail,
    /// The outcome is unknown to the client. The field is whether the transaction committed.
    Info(bool),
}

fn name(key: u64) -> quorate_check::history::Value {
    i64::try_from(key).expect("the number is small").into()
}

fn check_lists(history: &ListHistory) -> Verdict {
    ListAppend.check(history).expect("each element is appended once")
}

fn check_registers(checker: RwRegister, history: &RegisterHistory) -> Verdict {
    checker.check(history).expect("each value is written once")
}

#[test]
fn histories_of_a_strictly_serializable_store_are_valid() {
    for seed in (0..300).step_by(5) {
        let store = Store::new(seed, 20 + seed);
        let verdict = check_lists(&store.lists());
        assert_eq!(verdict.to_string(), "valid", "seed {seed}: {verdict:#}");
        for checker in [RwRegister::default(), RwRegister::with_linearizable_keys()] {
            let verdict = check_registers(checker, &store.registers());
            assert_eq!(verdict.to_string(), "valid", "seed {seed}: {verdict:#}");
        }
    }
}

#[test]
fn a_serializable_store_breaks_only_the_order_of_time() {
    let mut not_strict = 0;
    for seed in (0..300).step_by(5) {
        let store = Store { is_strict: false, ..Store::new(seed, 20 + seed) };
        let verdict = check_lists(&store.lists());
        assert!(verdict.permits(ConsistencyModel::SERIALIZABLE), "seed {seed}: {verdict:#}");
        not_strict += u64::from(!verdict.permits(ConsistencyModel::STRICT_SERIALIZABLE));
        let verdict = check_registers(RwRegister::default(), &store.registers());
        assert!(verdict.permits(ConsistencyModel::SERIALIZABLE), "seed {seed}: {verdict:#}");
    }
    assert!(57 < not_strict, "{not_strict} of 60");
}

/// Histories, each with an anomaly that must be found in it.
const PLANTED: &[(&str, &str)] = &[
    ("G0", "ap1aq1 | ap2aq2 | rp12rq21"),
    ("G0-process", "3: ap1 ; 3: ap2 ; rp21"),
    ("G0-realtime", "ap1 ; ap2 ; rp21"),
    ("G1a", "!ap1 | rp1"),
    ("G1b", "ap1ap2 | rp1"),
    ("G1c", "ap1rq1 | ap2aq1 | rp12rq1"),
    ("G1c-process", "3: rp1 ; 3: ap1"),
    ("G1c-realtime", "rp1 ; ap1"),
    ("G-single", "ap1aq1 | ap2rq- | rp12"),
    ("G-single-process", "3: ap1 ; 3: rp-"),
    ("G-single-realtime", "ap1 ; rp-"),
    ("G-nonadjacent", "ap1 | aq1 | rp1rq- | rp-rq1"),
    ("G2-item", "ap1rq- | aq1rp-"),
    ("internal", "ap1rp-"),
    ("dirty-update", "!ap1 | ap2 | rp12"),
    ("future-read", "rp1ap1"),
    ("incompatible-order", "ap1 | ap2 | rp1 | rp2"),
    ("duplicate-elements", "ap1 | rp11"),
    ("garbage-read", "rp1"),
    ("lost-update", "rp-ap1 | rp-ap2"),
];

#[test]
fn each_planted_anomaly_is_found() {
    for (name, text) in PLANTED {
        for seed in 0..20 {
            let valid = Store::new(seed, 100).lists();
            let planted = crate::transactions::laws::lists(text);
            let alone = check_lists(&planted).to_string();
            let verdict = check_lists(&merged(&valid, &planted));
            let found = verdict.to_string();
            assert!(found.split(' ').any(|it| it == *name), "{name}: {verdict:#}");
            assert_eq!(found, alone, "{name}, seed {seed}: {verdict:#}");
        }
    }
}

/// Returns one history with the transactions of both, which have no key and no process in common.
fn merged(one: &ListHistory, two: &ListHistory) -> ListHistory {
    let mut both = History::new();
    for history in [one, two] {
        let mut idle: BTreeMap<u64, _> = BTreeMap::new();
        for span in history.spans() {
            let process = idle.remove(&span.process).unwrap_or_else(|| both.start());
            let call = both.invoke(process, span.called, span.operation.clone());
            let process = match &span.outcome {
                Outcome::Ok { at, returned } => both.ok(call, *at, returned.clone()),
                Outcome::Fail { at } => both.fail(call, *at),
                Outcome::Info { at } => {
                    both.info(call, at.unwrap_or(span.called));
                    continue;
                }
            };
            idle.insert(span.process, process);
        }
    }
    both
}

#[test]
fn the_number_of_steps_is_proportional_to_the_history() {
    let steps = |transactions| {
        let store = Store { fails: 0, infos: 0, ..Store::new(1, transactions) };
        let verdict = check_lists(&store.lists());
        assert_eq!(verdict.to_string(), "valid");
        verdict.steps()
    };
    let one = steps(2_000);
    let two = steps(4_000);
    let four = steps(8_000);
    println!("steps: {one}, {two}, {four}");
    assert!(two * 10 < one * 22 && four * 10 < two * 22, "{one}, {two}, {four}");
}

#[test]
fn many_readers_before_many_writers_need_few_edges() {
    let steps = |count: i64| {
        let at = Instant::from_nanos;
        let mut history = History::new();
        for element in 0..count {
            let key = || "x".into();
            let ops =
                vec![ListOp::Read { key: key() }, ListOp::Append { key: "y".into(), element }];
            let process = history.start();
            let call = history.invoke(process, at(1), ops);
            _ = history.ok(call, at(2), vec![Vec::new()]);
            let process = history.start();
            let append = ListOp::Append { key: key(), element };
            let call = history.invoke(process, at(1), vec![append]);
            _ = history.ok(call, at(2), Vec::new());
        }
        let verdict = check_lists(&history);
        assert_eq!(verdict.to_string(), "valid");
        verdict.steps()
    };
    assert!(steps(20_000) < 20 * 20_000 * 2);
}

/// A few random transactions on two keys: for each transaction the time of its call, its duration,
/// and its operations. An operation has a key, whether it is a read, and a number that changes its
/// result.
type Drawn = Vec<(u64, u64, Vec<(u8, bool, u8)>)>;

fn drawn() -> impl Strategy<Value = Drawn> {
    let op = (0..2_u8, any::<bool>(), 0..16_u8);
    let transaction = (0..6_u64, 0..4_u64, prop::collection::vec(op, 1..=3));
    prop::collection::vec(transaction, 1..=5)
}

/// Makes a history of `drawn`. Reads return prefixes of one order of all appends. Most of them have
/// all appends before them.
fn small(drawn: &Drawn) -> ListHistory {
    let mut history = History::new();
    let mut orders: [Vec<i64>; 2] = [Vec::new(), Vec::new()];
    let mut element = 0;
    for (called, took, ops) in drawn {
        let mut operation = Vec::new();
        let mut returned = Vec::new();
        for (key, is_read, what) in ops {
            let order = &mut orders[usize::from(*key)];
            let name = name(u64::from(*key));
            if *is_read {
                operation.push(ListOp::Read { key: name });
                let cut = usize::from(what.saturating_sub(11)).min(order.len());
                returned.push(order[..order.len() - cut].to_vec());
            } else {
                element += 1;
                operation.push(ListOp::Append { key: name, element });
                let place = order.len() - usize::from(*what == 15).min(order.len());
                order.insert(place, element);
            }
        }
        let process = history.start();
        let call = history.invoke(process, Instant::from_nanos(*called), operation);
        _ = history.ok(call, Instant::from_nanos(called + took), returned);
    }
    history
}

/// Returns whether an order explains all reads. With `is_strict`, it must keep the order of real
/// time.
fn has_order(history: &ListHistory, is_strict: bool, done: u32, state: &[Vec<i64>; 2]) -> bool {
    let spans = history.spans();
    if done.count_ones() as usize == spans.len() {
        return true;
    }
    let is_left = |index: &usize| done & (1 << index) == 0;
    (0..spans.len()).filter(is_left).any(|index| {
        let span = &spans[index];
        let is_late = (0..spans.len())
            .filter(is_left)
            .any(|other| is_strict && spans[other].outcome.at() < Some(span.called));
        let mut state = state.clone();
        let mut found = span.outcome.returned().into_iter().flatten();
        let fits = !is_late
            && span.operation.iter().all(|op| {
                let key = usize::from(*op.key() != name(0));
                match op {
                    ListOp::Append { element, .. } => {
                        state[key].push(*element);
                        true
                    }
                    ListOp::Read { .. } => found.next() == Some(&state[key]),
                }
            });
        fits && has_order(history, is_strict, done | 1 << index, &state)
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(3_000))]

    /// If a search of all orders finds one, the checker must not exclude it.
    #[test]
    fn histories_with_a_serial_order_are_valid(drawn in drawn()) {
        let history = small(&drawn);
        let verdict = check_lists(&history);
        let state = [Vec::new(), Vec::new()];
        for (model, is_strict) in
            [(ConsistencyModel::SERIALIZABLE, false), (ConsistencyModel::STRICT_SERIALIZABLE, true)]
        {
            if has_order(&history, is_strict, 0, &state) {
                prop_assert!(verdict.permits(model), "{model}: {verdict:#}");
            }
        }
    }
}

/// The checker misses an anomaly only if it depends on the order of two appends that were never
/// read.
#[test]
fn at_least_99_percent_of_invalid_histories_are_found() {
    let mut runner = proptest::test_runner::TestRunner::deterministic();
    let mut invalid = 0;
    let mut found = 0;
    for _ in 0..6_000 {
        let drawn = drawn().new_tree(&mut runner).expect("the strategy rejects nothing").current();
        let history = small(&drawn);
        if !has_order(&history, true, 0, &[Vec::new(), Vec::new()]) {
            invalid += 1;
            let verdict = check_lists(&history);
            found += u32::from(!verdict.permits(ConsistencyModel::STRICT_SERIALIZABLE));
        }
    }
    println!("{found} of {invalid} invalid histories were found");
    assert!(300 < invalid && invalid * 99 < found * 100, "{found} of {invalid}");
}
