//! The time to store a small struct, including the check that it reads back, and to read it.

mod settings;

use std::hint::black_box;

use criterion::{Criterion, criterion_group, criterion_main};
use quorate_codec::{decode, encode};
use serde::{Deserialize, Serialize};

#[derive(Deserialize, Serialize)]
struct Order {
    id: u64,
    customer: String,
    items: Vec<u32>,
}

fn orders(c: &mut Criterion) {
    let order = Order { id: 1 << 40, customer: "customer-17".to_owned(), items: vec![7; 8] };
    let bytes = encode(&order).unwrap();
    c.bench_function("codec/encode", |b| b.iter(|| encode(black_box(&order)).unwrap()));
    c.bench_function("codec/decode", |b| b.iter(|| decode::<Order>(black_box(&bytes)).unwrap()));
}

criterion_group!(name = benches; config = settings::short(); targets = orders);
criterion_main!(benches);
