//! The time of a passing test of a small state, with six seeds. One second of it is the pause that
//! reveals a clock in `apply`.

mod settings;

use criterion::{Criterion, criterion_group, criterion_main};
use quorate::StateMachine;
use quorate_testing::Simulation;
use serde::{Deserialize, Serialize};

#[derive(Clone, Default, Deserialize, Serialize)]
struct Sum(u64);

impl StateMachine for Sum {
    type Command = u64;
    type Answer = u64;

    fn apply(&mut self, amount: u64) -> u64 {
        self.0 += amount;
        self.0
    }
}

fn seeds(c: &mut Criterion) {
    c.bench_function("testing/six seeds", |b| {
        b.iter(|| Simulation::<Sum>::new("sum", |draw, _| draw.below(9)).seeds(0..6).run());
    });
}

criterion_group!(name = benches; config = settings::short().sample_size(10); targets = seeds);
criterion_main!(benches);
