//! A client sends 1,000 requests per second to a service that grows from one instance to five.

use quorate_book::{Chart, Color, Picture, assert_stated, contrast};
use quorate_resilience::rate::shared::{Config, MemoryStore};
use quorate_resilience::{Quota, SharedLimiter};
use quorate_sim::VirtualTime;

use super::{MILLI, color_of, steps};

#[test]
fn further_instances_do_not_raise_a_shared_quota() {
    contrast("shared-rate-limit", ["A bucket in each instance", "One bucket in a store"], scene);
}

struct Run {
    admitted_by_second: [u32; 10],
    store_requests: u64,
}

fn scene(is_shared: bool) -> Picture {
    let admitted = run(is_shared, 1).admitted_by_second;
    let holds = admitted.iter().all(|count| *count <= RATE + BURST);
    let last = admitted[9];

    let mut chart = Chart::new("seconds", 10.0, "admitted requests per second", 800.0);
    chart.period("five instances", Color::Orange, 4.0..10.0);
    chart.level("quota", RATE.into());
    chart.line("client", Color::Blue, steps(&admitted, 1.0));
    chart.mark("", color_of(holds), [7.5, admitted[7].into()]);
    chart.finish(holds, format!("the client gets {last} answers per second"))
}

fn run(is_shared: bool, batch: u32) -> Run {
    let time = VirtualTime::new();
    let mut config = Config::new("api", Quota::new(RATE, 1000 * MILLI, BURST).unwrap());
    config.batch = batch;
    let shared = MemoryStore::with_timer(time.timer());
    let instances = [(); 5].map(|()| {
        let store = if is_shared { shared.clone() } else { MemoryStore::with_timer(time.timer()) };
        SharedLimiter::with_timer(store, config.clone(), time.timer()).unwrap()
    });

    let mut admitted_by_second = [0; 10];
    for now in 0..10_000 {
        let running = if now < 4_000 { 1 } else { 5 };
        if time.run(instances[now % running].check("client")).is_ok() {
            admitted_by_second[now / 1000] += 1;
        }
        time.advance(MILLI);
    }

    let store_requests = instances.iter().map(|limiter| limiter.status().requests).sum();
    Run { admitted_by_second, store_requests }
}

#[test]
fn the_page_states_the_cost() {
    let [exact, batched] = [1, 10].map(|batch| run(true, batch).store_requests / 100);
    assert_stated("shared-rate-limit", &format!("{exact} requests, or {batched} with"));
}

/// In requests per second.
const RATE: u32 = 100;
const BURST: u32 = 50;
