//! The costs of a run as numbers of allocations and bytes. They do not depend on the speed of the
//! machine.

use std::time::Duration;

use quorate_sim::{Plan, World};

#[expect(dead_code, reason = "other tests use them")]
#[path = "promises/pulse.rs"]
mod pulse;

use pulse::{Flaw, Pulses};

/// A source of entropy for the flaw that needs one. None is used here.
fn entropy() -> u64 {
    0
}

fn world() -> World<Pulses> {
    World::new(Pulses::new(Flaw::None), Plan::calm(5)).without_story()
}

#[test]
fn a_message_costs_no_allocation_once_the_world_is_warm() {
    let mut world = world();
    world.run_for(Duration::from_secs(2)).expect("the run has no laws to break");
    let before = world.stats().delivered;
    let counted = allocation_counter::measure(|| {
        world.run_for(Duration::from_secs(10)).expect("the run has no laws to break");
    });
    assert!(before + 10_000 < world.stats().delivered);
    assert_eq!(counted.count_total, 0, "{counted:?}");
}

#[test]
fn memory_does_not_grow_with_the_run() {
    let mut world = world();
    let mut peak = |seconds| {
        let run =
            || world.run_for(Duration::from_secs(seconds)).expect("the run has no laws to break");
        allocation_counter::measure(run).bytes_max
    };
    // Five nodes wake 100 times per second, and each sends a message to the four others.
    let first = peak(10);
    let rest = peak(400);
    assert!(rest < first + 1_024, "{first} bytes in 10 s, and {rest} more in 400 s");
    assert!(1_000_000 < world.stats().events, "{:?}", world.stats());
}

#[test]
fn a_trace_keeps_a_limited_number_of_events() {
    let mut world = World::new(Pulses::new(Flaw::None), Plan::calm(5));
    world.run_for(Duration::from_secs(10)).expect("the run has no laws to break");
    let counted = allocation_counter::measure(|| {
        world.run_for(Duration::from_secs(100)).expect("the run has no laws to break");
    });
    assert!(counted.bytes_max < 4_096, "{counted:?}");
    assert!(100_000 < world.trace().forgotten());
}
