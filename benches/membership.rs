//! The processor time of SWIM and of a failure detector. All members run in one thread, in virtual
//! time. Every message is encoded and decoded.

#[expect(dead_code, reason = "only the tests use all of it")]
#[path = "../membership/tests/lan.rs"]
mod lan;
mod settings;

use std::hint::black_box;
use std::time::Duration;

use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use quorate_membership::{FailureDetector, Instant, PhiAccrual, Swim};

use lan::Lan;

fn swim(c: &mut Criterion) {
    let mut group = c.benchmark_group("membership/swim");
    for members in [10, 100] {
        group.throughput(Throughput::Elements(members));
        group.bench_function(BenchmarkId::new("all join", members), |b| {
            b.iter(|| cluster(members));
        });
        let mut idle = cluster(members);
        group.bench_function(BenchmarkId::new("an idle second", members), |b| {
            b.iter(|| idle.run(Duration::from_secs(1)));
        });
    }
    group.finish();
}

/// Starts `members` nodes, and runs until each one knows all others.
fn cluster(members: u64) -> Lan<Swim> {
    let mut lan = Lan::new(1);
    lan.start_all(members, |node, now| lan::joining(lan::config(node), now));
    lan.settle(Duration::from_secs(60)).unwrap();
    lan
}

fn detector(c: &mut Criterion) {
    let mut detector = FailureDetector::phi(PhiAccrual::default()).unwrap();
    let mut now = Instant::default();
    c.bench_function("membership/phi accrual/heartbeat and suspicion", |b| {
        b.iter(|| {
            detector.heartbeat(now);
            now = now + Duration::from_millis(100);
            detector.suspicion(black_box(now))
        });
    });
}

criterion_group!(name = benches; config = settings::short(); targets = swim, detector);
criterion_main!(benches);
