//! Searches and payments share the threads of a gateway, and the search service becomes slow.

use quorate_book::{Chart, Color, Picture, assert_stated, contrast};
use quorate_core::SplitMix64;
use quorate_resilience::Bulkhead;
use quorate_resilience::bulkhead::Slot;

use super::seconds;

#[test]
fn a_slow_callee_leaves_threads_for_the_others() {
    contrast("bulkhead", ["Searches may take every thread", "Searches have a bulkhead"], scene);
}

#[derive(Default)]
struct Run {
    search_threads: Vec<[f64; 2]>,
    payments: u32,
    refused_at_millis: Vec<u32>,
    rejected_searches: u32,
}

struct Search<'a> {
    end_millis: u32,
    _slot: Option<Slot<'a>>,
}

fn scene(has_bulkhead: bool) -> Picture {
    let run = run(has_bulkhead);
    let mut chart = Chart::new("seconds", 8.0, "threads", 12.0);
    chart.period("search is slow", Color::Orange, 2.0..5.0);
    chart.level("pool size", THREADS as f64);
    chart.line("threads that wait for search", Color::Blue, run.search_threads);
    if let Some(first) = run.refused_at_millis.first() {
        chart.mark("payments begin to fail", Color::Red, [seconds(*first), THREADS as f64]);
    }
    let refused = run.refused_at_millis.len();
    chart.finish(refused == 0, format!("{refused} of {} payments find no thread", run.payments))
}

fn run(has_bulkhead: bool) -> Run {
    let bulkhead = Bulkhead::new(4, 0).unwrap();
    let mut random = SplitMix64::new(1);
    let mut searches: Vec<Search<'_>> = Vec::new();
    let mut run = Run::default();
    for now in (0..8000).step_by(100) {
        searches.retain(|search| search.end_millis > now);
        if searches.len() < THREADS {
            let end_millis = now + if (2000..5000).contains(&now) { 2000 } else { 100 };
            match has_bulkhead.then(|| bulkhead.acquire()).transpose() {
                Ok(slot) => searches.push(Search { end_millis, _slot: slot }),
                Err(_) => run.rejected_searches += 1,
            }
        }
        run.search_threads.push([seconds(now), searches.len() as f64]);
        // A payment returns its thread before the next search arrives.
        if random.below(2) == 0 {
            run.payments += 1;
            if searches.len() == THREADS {
                run.refused_at_millis.push(now);
            }
        }
    }
    run
}

#[test]
fn the_page_states_the_cost() {
    assert_stated("bulkhead", &format!("{} searches are rejected", run(true).rejected_searches));
    assert_stated("bulkhead", &format!("all {THREADS} threads"));
}

const THREADS: usize = 8;
