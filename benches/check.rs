//! The time to check that the history of a register is linearizable, for each operation.

mod settings;

use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use quorate_check::models::{Register, RegisterOp, RegisterReturn};
use quorate_check::{History, Instant, Linearizable, Verdict};

fn linearizable(c: &mut Criterion) {
    let mut group = c.benchmark_group("check/register, 5 clients");
    for operations in [1_000, 10_000] {
        let history = history(operations);
        group.throughput(Throughput::Elements(operations));
        group.bench_function(BenchmarkId::from_parameter(operations), |b| {
            b.iter(|| {
                let verdict = Linearizable::whole(Register).check(&history);
                assert!(matches!(verdict, Verdict::Linearizable));
            });
        });
    }
    group.finish();
}

/// Returns a correct history. In each round, one write overlaps four reads: two of them return the
/// old value, and two the new one.
fn history(operations: u64) -> History<RegisterOp, RegisterReturn> {
    let mut history = History::new();
    // A register begins without a value.
    let first_writer = history.start();
    let write = history.invoke(first_writer, Instant::from_nanos(1), RegisterOp::Write(0.into()));
    _ = history.ok(write, Instant::from_nanos(2), RegisterReturn::Done);
    for round in 1..=operations / 5 {
        let new_value = i64::try_from(round).unwrap();
        let invoked_at = Instant::from_nanos(10 * round);
        let returned_at = Instant::from_nanos(10 * round + 5);
        let writer = history.start();
        let write = history.invoke(writer, invoked_at, RegisterOp::Write(new_value.into()));
        let mut reads = Vec::new();
        for value in [new_value - 1, new_value, new_value - 1, new_value] {
            let reader = history.start();
            reads.push((history.invoke(reader, invoked_at, RegisterOp::Read), value));
        }
        _ = history.ok(write, returned_at, RegisterReturn::Done);
        for (read, value) in reads {
            _ = history.ok(read, returned_at, RegisterReturn::Found(value.into()));
        }
    }
    history
}

criterion_group!(name = benches; config = settings::short(); targets = linearizable);
criterion_main!(benches);
