//! Snapshot Isolation: runs the schedules of well-known anomalies, and prints which of them each
//! level lets through.
//!
//! ```text
//! cargo example transactions_isolation
//! ```
//!
//! A run has an anomaly if no serial order of its committed transactions gives the same reads and
//! the same final data. The column `none` commits each step by itself.

use std::collections::{BTreeMap, BTreeSet};

use quorate_transactions::Bytes;
use quorate_transactions::mvcc::{Conflict, Isolation, Store, Transaction};

/// `r1x`: transaction 1 reads x. `w1x` writes it, `s1` scans all keys, `c1` commits, and `a1` rolls
/// back. A transaction begins with its first step. At first, the keys x and y exist.
const SCHEDULES: [(&str, &str); 10] = [
    ("dirty write (G0)", "w1x w2x w2y w1y c1 c2"),
    ("aborted read (G1a)", "w1x r2x a1 c2"),
    ("intermediate read (G1b)", "w1x r2x w1x c1 c2"),
    ("lost update (P4)", "r1x r2x w1x w2x c1 c2"),
    ("read skew (G-single)", "r1x w2x w2y c2 r1y c1"),
    ("phantom read (PMP)", "s1 w2z c2 s1 c1"),
    ("write skew (G2-item)", "r1x r2y w1y w2x c1 c2"),
    ("write skew on scans (G2)", "s1 s2 w1v w2z c1 c2"),
    ("read-only anomaly", "r1y w2y c2 s3 c3 w1x c1"),
    ("harmless stale read", "r1x w2x c2 w1y c1"),
];

fn main() -> Result<(), Conflict> {
    println!("{:26}{:26}{:14}{:14}serializable", "", "schedule", "none", "snapshot");
    for (name, text) in SCHEDULES {
        let steps = Vec::from_iter(text.split(' ').zip(1..).map(Step::parse));
        let none = verdict(&steps, &run_unisolated(&steps)?)?;
        let snapshot = verdict(&steps, &run(&steps, Isolation::Snapshot)?)?;
        let serializable = verdict(&steps, &run(&steps, Isolation::Serializable)?)?;
        println!("{name:26}{text:26}{none:14}{snapshot:14}{serializable}");
        assert_ne!(serializable, ANOMALY);
    }
    println!("\nok: the result is that of a serial order. refused: the same, after a conflict.");
    doctors()
}

fn doctors() -> Result<(), Conflict> {
    // book: snapshot-isolation
    let store = Store::new(Isolation::Serializable);
    store.transact(|t| {
        t.put("ada", "on call")?;
        t.put("bob", "on call")
    })?;

    // After a conflict, `transact` runs the closure again with a new snapshot.
    let leave = |doctor: &str| {
        store.transact(|t| {
            let may_leave = t.scan(..)?.len() > 1;
            if may_leave {
                t.delete(doctor)?;
            }
            Ok(may_leave)
        })
    };
    // book: end
    let [ada, bob] = std::thread::scope(|scope| {
        let threads = ["ada", "bob"].map(|doctor| scope.spawn(move || leave(doctor)));
        threads.map(|thread| thread.join().expect("no thread panics"))
    });
    let left = usize::from(ada?) + usize::from(bob?);
    println!("Two doctors on call ask to leave at the same time, and {left} may.");
    assert_eq!(left, 1);
    Ok(())
}

#[derive(Clone, Copy)]
struct Step {
    verb: u8,
    transaction: u8,
    key: u8,
    /// The position in the schedule, which is also the value of a write.
    position: u8,
}

impl Step {
    fn parse((text, position): (&str, u8)) -> Self {
        let bytes = text.as_bytes();
        let key = bytes.get(2).copied().unwrap_or_default();
        Self { verb: bytes[0], transaction: bytes[1], key, position }
    }

    /// Carries out a read or a write, and returns the values that it has seen.
    fn access(self, transaction: &mut Transaction) -> Result<Vec<Bytes>, Conflict> {
        Ok(match self.verb {
            b'r' => Vec::from_iter(transaction.get([self.key])?),
            b's' => transaction.scan(..)?.into_iter().map(|(_, value)| value).collect(),
            b'w' => {
                transaction.put([self.key], [self.position])?;
                Vec::new()
            }
            _ => Vec::new(),
        })
    }
}

#[derive(Default)]
struct Outcome {
    /// The values that each step has seen, by its position.
    seen: BTreeMap<u8, Vec<Bytes>>,
    committed: Vec<u8>,
    refused: BTreeSet<u8>,
    data: Vec<(Bytes, Bytes)>,
}

fn open(isolation: Isolation) -> Result<Store, Conflict> {
    let store = Store::new(isolation);
    store.transact(|t| ["x", "y"].iter().try_for_each(|key| t.put(key, "initial")))?;
    Ok(store)
}

fn run(steps: &[Step], isolation: Isolation) -> Result<Outcome, Conflict> {
    let store = open(isolation)?;
    let mut transactions = BTreeMap::new();
    let mut outcome = Outcome::default();
    for step in steps {
        let id = step.transaction;
        let mut transaction = transactions.remove(&id).unwrap_or_else(|| store.begin());
        match step.verb {
            b'a' => transaction.rollback(),
            b'c' => match transaction.commit() {
                Ok(_) => outcome.committed.push(id),
                Err(_) => _ = outcome.refused.insert(id),
            },
            _ => {
                // After a conflict, the commit fails in the same way.
                if let Ok(values) = step.access(&mut transaction) {
                    outcome.seen.insert(step.position, values);
                }
                transactions.insert(id, transaction);
            }
        }
    }
    outcome.data = store.transact(|t| t.scan(..))?;
    Ok(outcome)
}

fn run_unisolated(steps: &[Step]) -> Result<Outcome, Conflict> {
    let store = open(Isolation::Snapshot)?;
    let mut outcome = Outcome::default();
    for step in steps {
        outcome.seen.insert(step.position, store.transact(|t| step.access(t))?);
        if step.verb == b'c' {
            outcome.committed.push(step.transaction);
        }
    }
    outcome.data = store.transact(|t| t.scan(..))?;
    Ok(outcome)
}

fn verdict(steps: &[Step], outcome: &Outcome) -> Result<&'static str, Conflict> {
    for order in orders(&outcome.committed) {
        let steps_of = |id| steps.iter().copied().filter(move |step| step.transaction == id);
        let serial_steps = Vec::from_iter(order.into_iter().flat_map(steps_of));
        let serial = run(&serial_steps, Isolation::Snapshot)?;
        let has_same_reads = serial.seen.iter().all(|(at, values)| outcome.seen[at] == *values);
        if has_same_reads && serial.data == outcome.data {
            return Ok(if outcome.refused.is_empty() { "ok" } else { "refused" });
        }
    }
    Ok(ANOMALY)
}

/// Returns all permutations of `ids`.
fn orders(ids: &[u8]) -> Vec<Vec<u8>> {
    let [first, rest @ ..] = ids else { return vec![Vec::new()] };
    let mut all = Vec::new();
    for order in orders(rest) {
        for index in 0..=order.len() {
            all.push([&order[..index], &[*first], &order[index..]].concat());
        }
    }
    all
}

const ANOMALY: &str = "ANOMALY";
